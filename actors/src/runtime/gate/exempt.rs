//! The imports that do not wait at the output gate. Every other import does, so a new one is safe by default.

/// Functions that neither change nor reveal anything outside the instance, apart from its log.
const WITHOUT_EFFECT: &[&str] = &[
    "anon_fetch",
    "anyone_fetch",
    "args_get",
    "args_sizes_get",
    "assets_fetch",
    "assets_read",
    "call_on_new_stack",
    "check_password",
    "clock_res_get",
    "clock_time_get",
    "crypto_digest",
    "crypto_ed25519_public_key",
    "crypto_generate_key",
    "crypto_sign",
    "crypto_verify",
    "derive_from_password",
    "durable_id",
    "environ_get",
    "environ_sizes_get",
    "fd_fdstat_get",
    "fd_fdstat_set_flags",
    "fd_filestat_get",
    "fd_prestat_dir_name",
    "fd_prestat_get",
    "fd_read",
    "fd_seek",
    "fd_tell",
    "find_env",
    "function_invoke_last_error",
    "get_caller_claim",
    "get_caller_jwt_subject",
    "get_caller_wallet",
    "get_compatibility",
    "get_env",
    "get_http_request",
    "get_request_id",
    "get_secret",
    "get_trigger",
    "get_ws_client_id",
    "hash_password",
    "log_error",
    "log_info",
    "poll_oneoff",
    "proc_raise",
    "random_get",
    "sched_yield",
    "web_call",
    "web_result",
    "websocket_accept_start",
    "websocket_pair",
    "websocket_take",
    // Others see the same when the node fails.
    "fd_close",
    "proc_exit",
    "websocket_release",
    // An object has no HTTP client.
    "finish_response",
    "service_reply",
    "set_http_response",
    "websocket_respond",
];

/// Functions that start an operation or give it data, and take a ticket for that.
const WITH_TICKET: &[&str] = &[
    "db_finish",
    "db_start",
    "durable_abort",
    "durable_body_start",
    "durable_call_start",
    "durable_reply",
    "durable_reply_socket",
    "durable_reply_start",
    "durable_socket_send",
    "durable_sync_start",
    "fd_write",
    "fetch_start",
    "function_invoke_start",
    "http_disconnect_start",
    "http_writable_start",
    "object_start",
    "response_cache_start",
    "service_call_start",
    "sock_shutdown",
    "tcp_send",
    "tcp_start",
    "websocket_pair_send",
    "websocket_send",
    "websocket_start",
];

/// An object's own storage, mailbox and sockets. `durable_request` is not among them: it schedules invocations.
const INSIDE_OBJECT: &[&str] = &[
    "durable_commit_with",
    "durable_delete",
    "durable_delete_all",
    "durable_get",
    "durable_get_alarm",
    "durable_list",
    "durable_mailbox_start",
    "durable_next_event",
    "durable_put",
    "durable_read_pages",
    "durable_seal",
    "durable_self",
    "durable_set_alarm",
    "durable_socket_accept",
    "durable_socket_attach",
    "durable_socket_configuration",
    "durable_socket_configure",
    "durable_socket_describe",
    "durable_socket_list",
    "durable_transaction",
    "durable_write_page",
];

/// Modules whose functions only report that they are not supported.
const STUB_MODULES: &[&str] = &[
    "orama_actors::hostfn::not_offered",
    "orama_actors::runtime::wasi::unsupported",
];

/// Whether the import `name`, which the Rust module `module` defines, is exempt.
pub(crate) const fn is_exempt(module: &str, name: &str) -> bool {
    contains(WITHOUT_EFFECT, name)
        || contains(WITH_TICKET, name)
        || contains(INSIDE_OBJECT, name)
        || contains(STUB_MODULES, module)
}

const fn contains(mut list: &[&str], name: &str) -> bool {
    while let [first, rest @ ..] = list {
        // `==` is not available in constants, and all names are in lower case.
        if first.as_bytes().eq_ignore_ascii_case(name.as_bytes()) {
            return true;
        }
        list = rest;
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_names_are_exempt() {
        assert!(is_exempt("", "log_info"));
        assert!(is_exempt("", "durable_write_page"));
        for name in ["durable_request", "http_fetch", "log_inf", "log_info2"] {
            assert!(!is_exempt("", name), "{name}");
        }
    }
}
