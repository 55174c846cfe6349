//! Tests the requests, results and log lines of the SQL host functions, against a fake database.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use Arg::{At, Text};
use bytes::Bytes;
use orama_proto::ContentId;
use orama_proto::invocation::LogLevel;
use orama_proto::sql::{OpKind, ReadLevel, SqlValue};

use super::fake_database::FakeDatabase;
use crate::database::SqlStore;
use crate::runtime::tests::{Node, lines};
use crate::runtime::{GuestError, Outcome};

/// An argument of a call: a string, or a raw pointer and length.
enum Arg<'a> {
    Text(&'a str),
    At(i64, i64),
}

/// A module that makes the calls in order and writes each result on a line: `none` for 0, and the last digit
/// for db_execute.
fn guest(malloc: &str, calls: &[(&str, &[Arg<'_>])]) -> String {
    let mut text = String::from(
        r#"(module
  (import "env" "db_query" (func $db_query (param i32 i32 i32 i32) (result i64)))
  (import "host" "db_execute" (func $db_execute (param i32 i32 i32 i32) (result i32)))
  (import "orama" "db_query_v2" (func $db_query_v2 (param i32 i32 i32 i32) (result i64)))
  (import "env" "db_execute_v2" (func $db_execute_v2 (param i32 i32 i32 i32) (result i64)))
  (import "env" "db_transaction" (func $db_transaction (param i32 i32) (result i64)))
  (import "env" "db_query_batch" (func $db_query_batch (param i32 i32) (result i64)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 2)
  (data (i32.const 256) "none\n") (data (i32.const 270) "\ff\fe")
  (func $line (param $p i64)
    (i32.store (i32.const 0) (i32.wrap_i64 (i64.shr_u (local.get $p) (i64.const 32))))
    (i32.store (i32.const 4) (i32.wrap_i64 (local.get $p)))
    (i32.store (i32.const 8) (i32.const 260)) (i32.store (i32.const 12) (i32.const 1))
    (if (i64.eqz (local.get $p)) (then
      (i32.store (i32.const 0) (i32.const 256)) (i32.store (i32.const 4) (i32.const 4))))
    (drop (call $write (i32.const 1) (i32.const 0) (i32.const 2) (i32.const 16))))
"#,
    );
    text.push_str(malloc);
    let mut at = 1024;
    let mut data = String::new();
    let mut body = String::new();
    for (name, args) in calls {
        let mut params = String::new();
        for arg in *args {
            let (ptr, len) = match arg {
                At(ptr, len) => (*ptr, *len),
                Text(text) => {
                    let bytes: String = text.bytes().map(|b| format!("\\{b:02x}")).collect();
                    data.push_str(&format!("(data (i32.const {at}) \"{bytes}\")\n"));
                    let slice = (at, text.len() as i64);
                    at += slice.1;
                    slice
                }
            };
            params.push_str(&format!("(i32.const {ptr}) (i32.const {len}) "));
        }
        let call = format!("(call ${name} {params})");
        body.push_str(&match *name {
            "db_execute" => format!(
                "(i32.store8 (i32.const 32) (i32.add (i32.const 48) (i32.rem_u {call} (i32.const 10))))
                 (call $line (i64.const {}))\n",
                (32i64 << 32) | 1
            ),
            _ => format!("(call $line {call})\n"),
        });
    }
    text.push_str(&data);
    text.push_str(&format!("(func (export \"_start\") {body}))"));
    text
}

const MALLOC: &str = r#"(func (export "malloc") (param i32) (result i32) (i32.const 65536))"#;

async fn run(database: &Arc<FakeDatabase>, wat: &str) -> Outcome {
    let node = Node::serving(Arc::clone(database) as Arc<dyn SqlStore>);
    node.run(wat, b"").await
}

/// The results of the calls as lines, and the log.
async fn run_calls(
    database: &Arc<FakeDatabase>,
    calls: &[(&str, &[Arg<'_>])],
) -> (Vec<String>, Vec<String>) {
    let outcome = run(database, &guest(MALLOC, calls)).await;
    let output = outcome.result.as_ref().unwrap();
    let output = std::str::from_utf8(output).unwrap();
    let warnings = lines(&outcome, LogLevel::Warn);
    (
        output.lines().map(str::to_owned).collect(),
        warnings.into_iter().map(str::to_owned).collect(),
    )
}

#[tokio::test]
async fn each_sql_host_function_returns_its_result() {
    let database = Arc::default();
    let ops = r#"{"ops":[{"kind":"exec","sql":"a","args":[1]},{"kind":"query","sql":"b"}]}"#;
    let batch = r#"{"ops":[{"sql":"a","args":["x"]},{"sql":"fail"}],"consistency":"none","freshness":"2s"}"#;
    let (results, warnings) = run_calls(
        &database,
        &[
            ("db_query", &[Text("select"), Text("[1,\"x\"]")]),
            ("db_execute", &[Text("insert"), At(0, 0)]),
            ("db_query_v2", &[Text("select"), At(-1, 0)]),
            ("db_execute_v2", &[Text("insert"), Text("null")]),
            ("db_transaction", &[Text(ops)]),
            ("db_query_batch", &[Text(batch)]),
        ],
    )
    .await;
    assert_eq!(
        results,
        [
            r#"[{"a":1}]"#,
            "3",
            r#"{"rows":[{"a":1}]}"#,
            r#"{"rows_affected":3,"last_insert_id":7}"#,
            r#"{"results":[{"kind":"exec","rows_affected":3,"last_insert_id":7},{"kind":"query","rows":[{"a":1}]}],"committed":true}"#,
            r#"{"results":[{"kind":"query","rows":[{"a":1}]},{"kind":"query","rows":[],"error":"no such table: t","code":"INVALID_ARGUMENT"}]}"#,
        ]
    );
    assert_eq!(
        warnings,
        ["db_query_batch: ops[1]: INVALID_ARGUMENT: no such table: t"]
    );
    let writes = database.writes.lock();
    let kinds: Vec<_> = writes.iter().flatten().map(|op| op.kind).collect();
    assert_eq!(
        kinds,
        [OpKind::Exec, OpKind::Exec, OpKind::Exec, OpKind::Query]
    );
    let reads = database.reads.lock();
    assert_eq!(
        reads[0].0[0].args,
        [SqlValue::Integer(1), SqlValue::Text("x".into())]
    );
    // A function reads its own writes at every consistency level.
    let at_least: Vec<_> = reads
        .iter()
        .map(|(_, read)| (read.level, read.at_least))
        .collect();
    assert_eq!(
        at_least,
        [
            (ReadLevel::Linearizable, 0),
            (ReadLevel::Linearizable, 101),
            (ReadLevel::None, 103)
        ]
    );
}

#[tokio::test]
async fn sql_failures_are_logged_and_return_zero_or_an_envelope() {
    let database = Arc::default();
    let failing = r#"{"ops":[{"kind":"exec","sql":"a"},{"kind":"exec","sql":"fail"}]}"#;
    let (results, warnings) = run_calls(
        &database,
        &[
            ("db_query", &[Text("fail"), At(0, 0)]),
            ("db_query", &[Text("cut"), At(0, 0)]),
            ("db_query", &[Text("a"), Text("[[1]]")]),
            ("db_execute", &[Text("fail"), At(0, 0)]),
            ("db_query_v2", &[Text("fail"), At(0, 0)]),
            ("db_query_v2", &[Text("cut"), At(0, 0)]),
            ("db_execute_v2", &[Text("lost"), At(0, 0)]),
            ("db_transaction", &[Text(failing)]),
            ("db_transaction", &[Text("{")]),
            ("db_query_batch", &[Text(r#"{"ops":[{"sql":"stale"}]}"#)]),
        ],
    )
    .await;
    let prefixes = [
        "none",
        "none",
        "none",
        "0",
        r#"{"rows":[],"error":"no such table: t","code":"INVALID_ARGUMENT"}"#,
        r#"{"rows":[{"a":1}],"error":"the rows are too large"#,
        r#"{"rows_affected":0,"error":"not known","code":"UNAVAILABLE","outcome_unknown":true}"#,
        r#"{"results":[{"kind":"exec","rows_affected":3,"last_insert_id":7},{"kind":"exec","error":"UNIQUE constraint failed: t.a","code":"CONSTRAINT_VIOLATION"}],"committed":false,"failed_index":1,"error":"UNIQUE"#,
        r#"{"results":[],"committed":false,"error":"the request: not valid JSON"#,
        r#"{"results":[],"stale_rejected":true,"stale_detail":"9 s behind","error""#,
    ];
    assert_eq!(results.len(), prefixes.len());
    for (result, start) in results.iter().zip(prefixes) {
        assert!(result.starts_with(start), "{result}");
    }
    let expected = [
        "db_query: INVALID_ARGUMENT: no such table: t",
        "db_query: PAYLOAD_TOO_LARGE: ",
        "db_query: INVALID_ARGUMENT: args[0]: an array",
        "db_execute: CONSTRAINT_VIOLATION: UNIQUE",
        "db_query_v2: INVALID_ARGUMENT: ",
        "db_execute_v2: UNAVAILABLE: not known",
        "db_transaction: ops[1]: CONSTRAINT_VIOLATION: ",
        "db_transaction: INVALID_ARGUMENT: the request",
        "db_query_batch: UNAVAILABLE: 9 s behind",
    ];
    assert_eq!(warnings.len(), expected.len(), "{warnings:?}");
    for (line, start) in warnings.iter().zip(expected) {
        assert!(line.starts_with(start), "{line}");
    }
}

#[tokio::test]
async fn invalid_pointers_never_reach_the_database() {
    let database = Arc::default();
    for (sql, args, expected_error) in [
        (
            At(131_070, 10),
            At(0, 0),
            "sql: not within the function's memory",
        ),
        (At(-1, 1), At(0, 0), "sql: not within the function's memory"),
        (
            At(0, 262_145),
            At(0, 0),
            "sql has 262145 bytes, the limit is 262144",
        ),
        (At(0, -1), At(0, 0), "sql has 4294967295 bytes"),
        (At(270, 2), At(0, 0), "sql: not UTF-8 at byte 0"),
        (
            Text("a"),
            At(131_072, 1),
            "the arguments: not within the function's memory",
        ),
        (
            Text("a"),
            At(0, 4_194_305),
            "the arguments: 4194305 bytes, the limit is 4194304",
        ),
        (Text("a"), At(270, 2), "the arguments: not UTF-8 at byte 0"),
    ] {
        let pair = [sql, args];
        let (results, warnings) = run_calls(
            &database,
            &[
                ("db_query", &pair[..]),
                ("db_execute", &pair[..]),
                ("db_query_v2", &pair[..]),
                ("db_execute_v2", &pair[..]),
            ],
        )
        .await;
        assert_eq!(results[..2], ["none", "0"]);
        assert!(
            results[2].starts_with(&format!(r#"{{"rows":[],"error":"{expected_error}"#)),
            "{results:?}"
        );
        assert!(
            results[3].starts_with(&format!(r#"{{"rows_affected":0,"error":"{expected_error}"#)),
            "{results:?}"
        );
        assert_eq!(warnings.len(), 4, "{warnings:?}");
    }
    for slice in [At(131_070, 10), At(-1, -1), At(270, 2), At(0, 0)] {
        let slice = [slice];
        let (results, _) = run_calls(
            &database,
            &[
                ("db_transaction", &slice[..]),
                ("db_query_batch", &slice[..]),
            ],
        )
        .await;
        assert!(
            results[0].contains(r#""committed":false,"error":"the request: "#),
            "{results:?}"
        );
        assert!(
            results[1].starts_with(r#"{"results":[],"error":"the request: "#),
            "{results:?}"
        );
    }
    assert!(database.writes.lock().is_empty() && database.reads.lock().is_empty());
}

#[tokio::test]
async fn result_too_large_for_the_guest_omits_its_rows() {
    let database: Arc<FakeDatabase> = Arc::default();
    let calls: &[(&str, &[Arg<'_>])] = &[
        ("db_query_v2", &[Text("large"), At(0, 0)]),
        ("db_execute_v2", &[Text("large"), At(0, 0)]),
        ("db_query", &[Text("large"), At(0, 0)]),
    ];
    let (results, _) = run_calls(&database, calls).await;
    let code = r#""code":"PAYLOAD_TOO_LARGE"}"#;
    assert!(
        results[0].starts_with(r#"{"rows":[],"error":"#) && results[0].ends_with(code),
        "{results:?}"
    );
    // The result of the write is still reported.
    assert_eq!(
        results[1],
        r#"{"rows_affected":3,"last_insert_id":7,"rows":[],"rows_cut":true}"#
    );
    assert_eq!(results[2], "none");
}

#[tokio::test]
async fn guest_timeout_cancels_its_read() {
    let database: Arc<FakeDatabase> = Arc::default();
    let calls: &[(&str, &[Arg<'_>])] = &[("db_query_v2", &[Text("never"), At(0, 0)])];
    let outcome = run(&database, &guest(MALLOC, calls)).await;
    assert!(
        matches!(outcome.result, Err(GuestError::Timeout { .. })),
        "{outcome:?}"
    );
    assert_eq!(database.dropped.load(Ordering::SeqCst), 1);
    let last = outcome.logs.last().map(|line| line.message.as_str());
    assert_eq!(last, Some("it timed out while running: never"));
}

#[actix::test]
async fn guest_timeout_cancels_and_logs_an_async_read() {
    let database: Arc<FakeDatabase> = Arc::default();
    let ops = r#"{"ops":[{"sql":"never"}]}"#;
    let data = ops.replace('"', "\\22");
    let start = format!(
        "(call $start (i32.const 0) (i32.const 0) (i32.const {}))",
        ops.len()
    );
    // The second start is rejected, because the first is not finished.
    let wat = format!(
        r#"(module (import "env" "db_start" (func $start (param i32 i32 i32) (result i32)))
        (import "env" "db_finish" (func $finish (result i64)))
        (memory (export "memory") 2) (data (i32.const 0) "{data}") {MALLOC}
        (func (export "_start") (drop {start}) (if {start} (then unreachable)) (drop (call $finish))))"#
    );
    let outcome = run(&database, &wat).await;
    let last = outcome.logs.last().map(|line| line.message.as_str());
    assert_eq!(last, Some("it timed out while running: never"));
    assert!(!outcome.sql_wait.is_zero());
    while database.dropped.load(Ordering::SeqCst) == 0 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn without_an_allocator_only_db_execute_may_be_imported() {
    let database: Arc<FakeDatabase> = Arc::default();
    let node = Node::serving(database.clone());
    let execute = r#"(module (import "env" "db_execute" (func $e (param i32 i32 i32 i32) (result i32)))
        (memory (export "memory") 1)
        (func (export "_start") (drop (call $e (i32.const 0) (i32.const 1) (i32.const 0) (i32.const 0)))))"#;
    let outcome = node.run(execute, b"").await;
    assert!(outcome.result.is_ok(), "{outcome:?}");
    assert_eq!(database.writes.lock().len(), 1);
    let wasm = Bytes::from(wat::parse_str(guest("", &[])).unwrap());
    let error = node
        .runtime
        .prepare(ContentId::of(&wasm), wasm)
        .await
        .unwrap_err()
        .to_string();
    assert!(error.contains("db_query returns bytes"), "{error}");
}

#[tokio::test]
async fn a_function_that_fails_in_a_loop_does_not_fill_its_log() {
    let database: Arc<FakeDatabase> = Arc::default();
    let calls: Vec<(&str, &[Arg<'_>])> = (0..150)
        .map(|_| ("db_execute", &[At(0, 0), At(-1, 1)][..]))
        .collect();
    let (_, warnings) = run_calls(&database, &calls).await;
    assert_eq!(warnings.len(), 101);
    assert!(warnings[100].contains("not shown"), "{warnings:?}");
}

#[tokio::test]
async fn sql_is_rejected_during_reactor_initialization() {
    let database: Arc<FakeDatabase> = Arc::default();
    let outcome = run(
        &database,
        r#"(module (import "env" "db_execute" (func $e (param i32 i32 i32 i32) (result i32)))
        (memory (export "memory") 1) (data (i32.const 0) "insert")
        (func $call (drop (call $e (i32.const 0) (i32.const 6) (i32.const 0) (i32.const 0))))
        (func (export "_initialize") (call $call))
        (func (export "handle") (param i32 i32) (result i64) (call $call) (i64.const 0)))"#,
    )
    .await;
    assert!(outcome.result.is_ok(), "{outcome:?}");
    let warnings = lines(&outcome, LogLevel::Warn);
    assert!(
        warnings.len() == 1 && warnings[0].contains("initialises"),
        "{warnings:?}"
    );
    assert_eq!(database.writes.lock().len(), 1);
}
