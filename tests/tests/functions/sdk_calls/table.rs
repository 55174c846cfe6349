//! The SDK calls, with what each does when it is refused and when the cluster has no quorum.

use std::collections::BTreeSet;

use serde_json::{Value, json};

/// Stands for the content ID of a stored file.
pub(super) const STORED_FILE: &str = "$file";
const INVALID: &str = "INVALID_ARGUMENT";
const TOO_LARGE: &str = "PAYLOAD_TOO_LARGE";
const NOT_FOUND: &str = "NOT_FOUND";

#[derive(Clone, Copy, PartialEq)]
pub(super) enum WithoutQuorum {
    Unavailable,
    /// The call needs only its own node.
    Works,
    /// The call needs a WebSocket client, a workflow or a server.
    NotTried,
}

pub(super) struct Row {
    pub(super) call: &'static str,
    host_functions: &'static str,
    /// Arguments that the call accepts.
    pub(super) valid: Value,
    /// Arguments that replace some of the valid ones, and the code with which they are refused.
    pub(super) refused: (Value, &'static str),
    pub(super) without_quorum: WithoutQuorum,
}

impl Row {
    pub(super) fn is_durable_request(&self) -> bool {
        self.host_functions == "durable_request"
    }

    /// The input of the functions, with `changes` to the valid arguments.
    pub(super) fn input(&self, changes: &Value) -> Value {
        let mut input = self.valid.clone();
        input["call"] = self.call.into();
        for (name, value) in changes.as_object().unwrap() {
            input[name] = value.clone();
        }
        input
    }
}

#[rustfmt::skip]
pub(super) fn rows() -> Vec<Row> {
    use WithoutQuorum::{NotTried, Unavailable, Works};
    let name = |name: &str| json!({"name": name});
    let text = |name: &str| json!({"name": name, "type": "text", "value": "v"});
    let pair = |name: &str, other: &str| json!({"name": name, "other": other});
    let long_key = || (name(&"k".repeat(1025)), TOO_LARGE);
    let long_name = || (name(&"k".repeat(70_000)), INVALID);
    let no_name = || (name(""), INVALID);
    let missing = || (name("missing"), NOT_FOUND);
    let bad_sql = || (name("SELEKT"), INVALID);
    let client = || (name("nobody"), INVALID);
    let insert = || pair("INSERT INTO notes DEFAULT VALUES", "notes");
    let rows = [
        ("cache_set", "cache_put", text("key"), long_key(), Unavailable),
        ("cache_set_if_absent", "cache_put_if_absent", text("key"), long_key(), Unavailable),
        ("cache_get", "cache_get", text("key"), long_key(), Unavailable),
        ("cache_delete", "cache_delete", name("key"), long_key(), Unavailable),
        ("cache_add", "cache_incr_by", json!({"name": "n", "value": "1"}), long_key(), Unavailable),
        ("cache_add", "cache_incr_ttl", json!({"name": "n", "value": "1", "ttl": 60}), long_key(), Unavailable),
        ("storage_put", "storage_put", text("a.txt"), long_name(), Unavailable),
        ("storage_get", "storage_get", name(STORED_FILE), long_name(), Unavailable),
        ("storage_size", "storage_size", name(STORED_FILE), long_name(), Unavailable),
        ("storage_url", "storage_url", name(STORED_FILE), long_name(), Unavailable),
        ("storage_delete_shared", "storage_delete", name(STORED_FILE), long_name(), Unavailable),
        ("storage_delete", "storage_delete_unshared", name(STORED_FILE), long_name(), Unavailable),
        ("secret", "get_secret", name("KEY"), (name("no name!"), INVALID), Works),
        ("publish", "pubsub_publish", text(super::TOPIC), no_name(), Unavailable),
        ("publish_batch", "pubsub_publish_batch", text(super::TOPIC), no_name(), Unavailable),
        ("broadcast", "ws_broadcast", text("room"), no_name(), Works),
        ("invoke", "function_invoke function_invoke_start", text("js"), (name("no name!"), INVALID), Works),
        ("invoke_async", "function_invoke_async", name("js"), missing(), Unavailable),
        ("invoke_later", "durable_request", json!({"name": "js", "ttl": 600}), missing(), Unavailable),
        ("cancel_invocation", "durable_request", name("missing"), missing(), Unavailable),
        ("workflow_start", "durable_request", name("js"), missing(), NotTried),
        ("workflow_get", "durable_request", name("missing"), missing(), Unavailable),
        ("workflow_cancel", "durable_request", name("missing"), missing(), Unavailable),
        ("workflow_signal", "durable_request", pair("missing", "go"), missing(), Unavailable),
        ("issue_token", "issue_token", name("ada"), no_name(), Works),
        ("hash_password", "hash_password", text(""), (json!({"value": ""}), INVALID), Works),
        ("check_password", "check_password", text(""), (json!({"other": "no hash"}), INVALID), Works),
        ("push", "push_send_v2", text("ada"), no_name(), Unavailable),
        ("fetch", "http_fetch_bytes", name(""), (name("ftp://127.0.0.1/"), INVALID), NotTried),
        ("send", "ws_send ws_send_as", text(""), client(), NotTried),
        ("bridge", "ws_pubsub_bridge", pair("", "room"), client(), NotTried),
        ("unbridge", "ws_pubsub_unbridge", pair("", "room"), client(), NotTried),
        ("disconnect_user", "ws_disconnect_user", name("ada"), no_name(), Unavailable),
        ("unbridge_user", "ws_pubsub_unbridge_user", pair("ada", "room"), no_name(), Unavailable),
        ("set_state", "ephemeral_state_set", text("room"), no_name(), NotTried),
        ("clear_state", "ephemeral_state_clear", name("room"), (json!({"other": "k".repeat(70_000)}), INVALID), NotTried),
        ("states", "ephemeral_state_list", name("room"), no_name(), Unavailable),
        ("db_query", "db_query_batch db_start db_finish", text("SELECT ?"), bad_sql(), Unavailable),
        ("db_execute", "db_transaction", insert(), bad_sql(), Unavailable),
        ("db_transaction", "db_transaction", insert(), bad_sql(), Unavailable),
        ("db_begin", "db_interactive", insert(), bad_sql(), Unavailable),
        ("db_batch", "db_query_batch", name("SELECT 1"), bad_sql(), Unavailable),
        ("exec_and_publish", "exec_and_publish", insert(), bad_sql(), Unavailable),
    ];
    let row = |(call, host_functions, valid, refused, without_quorum)| Row {
        call, host_functions, valid, refused, without_quorum,
    };
    rows.into_iter().map(row).collect()
}

/// The host functions that are no call of all three SDKs, by the reason.
const WITHOUT_ROW: [(&str, &str); 8] = [
    (
        "no SDK binds them",
        "anon_fetch anyone_fetch cache_incr cache_set db_execute db_execute_v2 db_query db_query_v2
         http_fetch push_send",
    ),
    (
        "they only read the invocation, or write its log",
        "check_event find_env find_variable get_caller_claim get_caller_jwt_subject get_caller_wallet get_env get_http_request
         get_request_id get_time_left get_trigger get_ws_client_id last_error log_error log_handler_failure log_info
         log_stdout log_warn message_bytes",
    ),
    (
        "they send the response, which the tests of responses and reuse cover",
        "finish_response http_disconnect_start http_writable_start next_invocation set_http_response
         stream_http_response",
    ),
    (
        "they serve Web APIs and Cloudflare's bindings, whose errors the suite `workers` covers",
        "assets_fetch assets_read crypto_sign
         db_statements derive_from_password fetch_start object_start response_cache_start service_call_start
         service_reply tcp_send tcp_start web_call web_result websocket_accept_start websocket_pair websocket_pair_send
         websocket_release websocket_respond websocket_send websocket_start websocket_take",
    ),
    (
        "they serve Go's standard library, which `go_differential` and `go_process` cover",
        "ca_certificates dns_start fetch_exact_start send_response tcp_stream_start tcp_stream_write",
    ),
    ("it serves Go's Tables", "db_typed_statements"),
    ("it needs a workflow run", "workflow_step"),
    (
        "they need a Durable Object",
        "durable_abort durable_body_start durable_call_start durable_commit_with durable_delete durable_delete_all
         durable_get durable_get_alarm durable_id durable_list durable_mailbox_start durable_next_event durable_put
         durable_read_pages durable_reply durable_reply_socket durable_reply_start durable_seal durable_self
         durable_set_alarm durable_socket_accept durable_socket_attach durable_socket_configuration
         durable_socket_configure durable_socket_describe durable_socket_list durable_socket_send durable_sync_start
         durable_transaction durable_write_page",
    ),
];

#[test]
fn each_host_function_has_a_row() {
    // This table is generated from the declarations.
    let reference = include_str!("../../../../docs/reference/host-functions.md");
    let (_, table) = reference
        .split_once("| Function | Result | Failure |")
        .unwrap();
    let lines = table.lines().take_while(|line| !line.is_empty());
    let declared: BTreeSet<&str> = lines
        .filter_map(|line| Some(line.strip_prefix("| `")?.split_once('(')?.0))
        .collect();
    let in_rows = rows().into_iter().map(|row| row.host_functions);
    let names = in_rows.chain(WITHOUT_ROW.map(|(_, names)| names));
    let listed: BTreeSet<&str> = names.flat_map(str::split_whitespace).collect();
    let differing = Vec::from_iter(declared.symmetric_difference(&listed));
    assert!(
        differing.is_empty(),
        "add or remove the rows of {differing:?}"
    );
}
