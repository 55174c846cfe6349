//! Command-level tests of `orama function`.

use crate::error::Exit;
use crate::harness::{run, run_mocked};
use crate::scripted::ScriptedGateway;

fn function(version: u64) -> String {
    format!(
        r#"{{"id":"i","name":"f","namespace":"default","version":{version},"wasm_cid":"bafk","wasm_bytes":8,"memory_limit_mb":64,"timeout_seconds":30,"is_public":true,"retry_count":0,"retry_delay_seconds":5,"status":"active","created_at":"2026-01-02T03:04:05.678901Z","updated_at":"2026-01-02T03:04:05Z","created_by":"default"}}"#
    )
}

#[tokio::test]
async fn list_prints_a_table_or_raw_json() {
    let called = r#","calls":{"count":4,"failed":1,"errors":1,"total_ms":6000,"slowest_ms":3000},"last_used":"2026-12-24T20:00:00.5Z"}"#;
    let called = function(3).replace('}', called);
    let body = format!(r#"{{"functions":[{called}],"count":1}}"#);
    let server = ScriptedGateway::start(vec![(200, body.clone()), (200, body.clone())]).await;
    let outcome = run(&server.url, &["function", "list"]).await;
    outcome.result.unwrap();
    assert_eq!(
        outcome.out,
        "NAME  VERSION  STATUS  MEMORY  TIMEOUT  PUBLIC  CALLS  ERRORS  MEAN   SLOWEST  LAST USED\n\
         f     3        active  64MB    30s      yes     4      1       1.5 s  3.0 s    2026-12-24T20:00:00Z\n\n\
         Total: 1 function(s); calls are those of the last 24 hours\n"
    );
    let outcome = run(&server.url, &["function", "list", "--json"]).await;
    assert_eq!(outcome.out, format!("{body}\n"));
    let empty = r#"{"functions":[],"count":0}"#.to_owned();
    let server = ScriptedGateway::start(vec![(200, empty)]).await;
    let outcome = run(&server.url, &["function", "list"]).await;
    assert_eq!(outcome.out, "No functions deployed.\n");
}

#[tokio::test]
async fn an_invocation_prints_id_duration_and_output() {
    let server = ScriptedGateway::start(vec![(200, "{\"a\":1}".into()), (200, "1".into())]).await;
    let words = ["function", "invoke", "f@2", "--data", "{\"name\": \"W\"}"];
    let outcome = run(&server.url, &words).await;
    outcome.result.unwrap();
    assert_eq!(
        outcome.out,
        "Request ID:  hdr\nDuration:    7 ms\nOutput:\n{\"a\":1}\n"
    );
    assert_eq!(outcome.err, "Invoking function \"f@2\"...\n");
    assert!(server.requests()[0].starts_with("POST /v1/functions/f@2/invoke "));
    assert!(server.requests()[0].ends_with("{\"name\": \"W\"}"));
    let words = [
        "function",
        "invoke",
        "f",
        "--namespace",
        "default",
        "--json",
    ];
    let outcome = run(&server.url, &words).await;
    assert_eq!(outcome.out, "1\n");
    assert!(server.requests()[1].starts_with("POST /v1/invoke/default/f "));
    assert!(
        server.requests()[1].ends_with("\r\n\r\n{}"),
        "the default input"
    );
}

#[tokio::test]
async fn failed_invocation_exits_with_1_and_hints_at_its_log() {
    for (status, code) in [(500, "FUNCTION_EXECUTION_FAILED"), (504, "TIMEOUT")] {
        let body = format!(
            r#"{{"ok":false,"error":{{"code":"{code}","message":"boom","retryable":false,"request_id":"r9"}}}}"#
        );
        let server = ScriptedGateway::start(vec![(status, body)]).await;
        let outcome = run(&server.url, &["function", "invoke", "f@1"]).await;
        let error = outcome.result.unwrap_err();
        assert_eq!(error.exit(), Some(Exit::Error));
        assert_eq!(
            error.to_string(),
            format!("API error ({status}): boom [{code}] (request r9)")
        );
        let hint = error.hint().unwrap();
        // The hint targets the same gateway.
        let command = format!(
            "orama --api-url {} function logs f --request-id r9",
            server.url
        );
        assert!(hint.contains(&command), "{hint}");
        assert_eq!(outcome.out, "");
    }
}

#[tokio::test]
async fn deploy_sends_the_documented_form_fields() {
    let dir = tempfile::tempdir().unwrap();
    let yaml = "name: f\nmemory: 128\ninternal: true\nenv:\n  A: \"1\"\n";
    std::fs::write(dir.path().join("function.yaml"), yaml).unwrap();
    std::fs::write(dir.path().join("function.wasm"), b"\0asm\x01\0\0\0").unwrap();
    let body = format!(
        r#"{{"message":"Function deployed successfully","function":{}}}"#,
        function(1)
    );
    let server = ScriptedGateway::start(vec![(201, body)]).await;
    let path = dir.path().to_str().unwrap();
    let outcome = run(&server.url, &["function", "deploy", path]).await;
    outcome.result.unwrap();
    assert!(
        outcome.out.starts_with("Deployed f version 1 (8 bytes)\n"),
        "{}",
        outcome.out
    );
    let command = format!("orama --api-url {} function invoke f", server.url);
    assert!(outcome.out.contains("bafk") && outcome.out.contains(&command));
    let request = &server.requests()[0];
    assert!(request.starts_with("POST /v1/functions?urls=1 HTTP/1.1"));
    let mut from = 0;
    for part in [
        "name=\"name\"\r\n\r\nf\r\n",
        "name=\"is_public\"\r\n\r\nfalse\r\n",
        "name=\"memory_limit_mb\"\r\n\r\n128\r\n",
        "name=\"timeout_seconds\"\r\n\r\n30\r\n",
        "name=\"retry_count\"\r\n\r\n0\r\n",
        "name=\"retry_delay_seconds\"\r\n\r\n5\r\n",
        "name=\"metadata\"\r\n\r\n{\"is_internal\":true,\"env_vars\":{\"A\":\"1\"}}\r\n",
        "name=\"wasm\"; filename=\"function.wasm\"\r\n",
    ] {
        let at = request[from..].find(part);
        from += at.unwrap_or_else(|| panic!("{part} in {request}"));
    }
    assert!(!request.contains("name=\"namespace\""));
}

#[tokio::test]
async fn deploy_is_retried_only_when_the_gateway_is_busy() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().to_str().unwrap();
    std::fs::write(dir.path().join("function.yaml"), "name: f\n").unwrap();
    std::fs::write(dir.path().join("function.wasm"), b"\0asm\x01\0\0\0").unwrap();
    let words = ["function", "deploy", path, "--no-build"];
    let rejected = |retryable: bool| {
        let error = format!(r#"{{"message":"others are at work","retryable":{retryable}}}"#);
        (503, format!(r#"{{"ok":false,"error":{error}}}"#))
    };
    let retry_after = || "retry-after: 0\r\n".to_owned();
    let success = (
        201,
        format!(r#"{{"message":"","function":{}}}"#, function(1)),
    );
    let responses = vec![rejected(true), rejected(true), success];
    let server = ScriptedGateway::with_headers(responses, retry_after()).await;
    let outcome = run(&server.url, &words).await;
    outcome.result.unwrap();
    let waited = outcome
        .err
        .matches("Waiting for the gateway: others are at work");
    assert_eq!(waited.count(), 2, "{}", outcome.err);
    assert!(
        server.requests()[2].contains("\0asm"),
        "the retry resends the module"
    );

    // The version may have been published, so the deploy is not retried.
    let server = ScriptedGateway::with_headers(vec![rejected(false)], retry_after()).await;
    let outcome = run(&server.url, &words).await;
    assert_eq!(outcome.result.unwrap_err().exit(), Some(Exit::Unavailable));
    assert_eq!(server.requests().len(), 1);
}

#[tokio::test]
async fn conflict_names_the_commands_that_end_a_running_canary() {
    let with_canary = function(3).replace('}', r#","canary_version":4}"#);
    let of_another = with_canary.replace(r#""name":"f""#, r#""name":"g""#);
    let commands = "run `orama function promote f` or `orama function abort f`";
    for (listed, expected) in [
        (with_canary, Some(commands)),
        (of_another, None),
        (function(3), None),
    ] {
        let list = format!(r#"{{"functions":[{listed}],"count":1}}"#);
        let responses = vec![(409, r#"{"error":"conflict"}"#), (200, list.as_str())];
        let outcome = run_mocked(&["function", "rollback", "f", "2"], responses).await;
        assert_eq!(outcome.result.unwrap_err().hint().as_deref(), expected);
    }
}

#[tokio::test]
async fn stale_prebuilt_module_warns_and_missing_module_fails() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().to_str().unwrap();
    std::fs::write(dir.path().join("function.wasm"), b"\0asm\x01\0\0\0").unwrap();
    let wasm = std::fs::File::options()
        .write(true)
        .open(dir.path().join("function.wasm"))
        .unwrap();
    wasm.set_modified(std::time::UNIX_EPOCH).unwrap();
    std::fs::write(dir.path().join("function.yaml"), "name: f\n").unwrap();
    let body = format!(r#"{{"message":"","function":{}}}"#, function(1));
    let server = ScriptedGateway::start(vec![(201, body)]).await;
    let outcome = run(&server.url, &["function", "deploy", path]).await;
    outcome.result.unwrap();
    assert!(
        outcome.err.contains("warning: ") && outcome.err.contains("as it is"),
        "{}",
        outcome.err
    );

    std::fs::remove_file(dir.path().join("function.wasm")).unwrap();
    let outcome = run(&server.url, &["function", "deploy", path]).await;
    let error = outcome.result.unwrap_err().to_string();
    assert!(error.contains("nothing to build"), "{error}");
    std::fs::write(dir.path().join("function.wasm"), b"\x7fELF").unwrap();
    let outcome = run(&server.url, &["function", "deploy", path, "--no-build"]).await;
    let error = outcome.result.unwrap_err().to_string();
    assert!(error.contains("not a WebAssembly module"), "{error}");
    assert_eq!(server.requests().len(), 1);
}

#[tokio::test]
async fn no_build_warns_about_a_newer_source() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().to_str().unwrap();
    let write = |name: &str, content: &[u8], second: u64| {
        std::fs::write(dir.path().join(name), content).unwrap();
        let file = std::fs::File::open(dir.path().join(name)).unwrap();
        let time = std::time::UNIX_EPOCH + std::time::Duration::from_secs(second);
        file.set_modified(time).unwrap();
    };
    write("function.yaml", b"name: f\n", 1);
    write("function.wasm", b"\0asm\x01\0\0\0", 2);
    for (second, expects_warning) in [(1, false), (3, true)] {
        write("function.go", b"package main\n", second);
        let body = format!(r#"{{"message":"","function":{}}}"#, function(1));
        let server = ScriptedGateway::start(vec![(201, body)]).await;
        let outcome = run(&server.url, &["function", "deploy", path, "--no-build"]).await;
        outcome.result.unwrap();
        let warning = "function.go is newer than function.wasm";
        assert_eq!(
            outcome.err.contains(warning),
            expects_warning,
            "{}",
            outcome.err
        );
    }
}

fn record(id: &str, status: &str, error: &str) -> String {
    format!(
        r#"{{"id":"{id}","request_id":"r{id}","namespace":"default","function":"f","version":1,"attempt":1,"trigger_type":"http","caller_wallet":"","input_size":2,"output_size":3,"started_at":"2026-01-02T03:04:05.678901Z","completed_at":"2026-01-02T03:04:05.7Z","duration_ms":4,"status":"{status}","error_message":"{error}","memory_used_mb":1,"wasm_logs":[{{"level":"info","message":"hi\u001b[2J","timestamp":"2026-01-02T03:04:05.68Z"}}],"dropped_log_lines":0}}"#
    )
}

fn logs(records: &[String]) -> String {
    format!(
        r#"{{"name":"f","namespace":"default","invocations":[{}],"logs":[],"count":{}}}"#,
        records.join(","),
        records.len()
    )
}

#[tokio::test]
async fn logs_are_printed_oldest_first() {
    let body = logs(&[record("2", "error", "boom"), record("1", "success", "")]);
    let server = ScriptedGateway::start(vec![(200, body.clone()), (200, body)]).await;
    let outcome = run(&server.url, &["function", "logs", "f", "--request-id", "x"]).await;
    outcome.result.unwrap();
    let lines: Vec<&str> = outcome.out.lines().collect();
    assert_eq!(
        lines[0],
        "[2026-01-02T03:04:05.678Z] success  request=r1 duration=4ms version=1 trigger=http input=2B output=3B memory=1MB"
    );
    assert_eq!(lines[1], "    [2026-01-02T03:04:05.68Z] info: hi\\u{1b}[2J");
    assert_eq!(lines[3], "    error: boom");
    assert_eq!(lines.last(), Some(&"Showing 2 invocation(s)"));
    assert!(server.requests()[0].contains("/v1/functions/f/logs?limit=50&request_id=x "));
    let outcome = run(&server.url, &["function", "logs", "f", "--wasm-only"]).await;
    assert!(
        outcome.out.ends_with("\nShowing 2 log(s)\n"),
        "{}",
        outcome.out
    );
}

#[tokio::test]
async fn follow_survives_an_outage_without_duplicates() {
    let unavailable = r#"{"error":{"code":"SERVICE_UNAVAILABLE","message":"draining"}}"#;
    let server = ScriptedGateway::start(vec![
        (
            200,
            logs(&[record("2", "success", ""), record("1", "success", "")]),
        ),
        (503, unavailable.into()),
        (503, unavailable.into()),
        (
            200,
            logs(&[record("3", "timeout", "function execution timeout")]),
        ),
        (
            404,
            r#"{"error":{"code":"NOT_FOUND","message":"deleted"}}"#.into(),
        ),
    ])
    .await;
    let outcome = run(&server.url, &["--json", "function", "logs", "f", "-f"]).await;
    assert_eq!(outcome.result.unwrap_err().exit(), Some(Exit::NotFound));
    let ids: Vec<String> = outcome
        .out
        .lines()
        .map(|l| serde_json::from_str::<serde_json::Value>(l).unwrap()["id"].to_string())
        .collect();
    assert_eq!(ids, ["\"1\"", "\"2\"", "\"3\""]);
    assert_eq!(
        outcome.err.matches("draining").count(),
        1,
        "{}",
        outcome.err
    );
    let requests: Vec<String> = server
        .requests()
        .iter()
        .map(|r| r.lines().next().unwrap_or("").to_owned())
        .collect();
    assert!(requests[0].contains("?limit=50 "), "{requests:?}");
    assert!(requests[1].contains("?limit=500&after=2 "), "{requests:?}");
    assert!(requests[4].contains("?limit=500&after=3 "), "{requests:?}");

    // A failure of the first request is not retried.
    let server = ScriptedGateway::start(vec![(503, unavailable.into())]).await;
    let outcome = run(&server.url, &["function", "logs", "f", "-f"]).await;
    assert_eq!(outcome.result.unwrap_err().exit(), Some(Exit::Unavailable));
}

#[tokio::test]
async fn each_rollback_goes_further_back() {
    let copy = |version, of: u64| {
        function(version).replace('}', &format!(r#","rolled_back_from":{of}}}"#))
    };
    let mut all = vec![function(1), function(2), function(3)];
    for (newest, target) in [(copy(4, 2), 1), (function(5), 4), (copy(6, 4), 1)] {
        all.push(newest);
        let versions = format!(r#"{{"versions":[{}],"count":0}}"#, all.join(","));
        let rollback = run_mocked(
            &["function", "rollback", "f"],
            vec![(200, &versions), (201, "{}")],
        )
        .await;
        assert!(
            rollback.requests[1].contains(&format!(r#"{{"version":{target},"#)),
            "{:?}",
            rollback.requests
        );
    }
}

#[tokio::test]
async fn rollback_and_delete_report_the_new_live_version() {
    let all = [function(1), function(2), function(4)].join(",");
    let versions = format!(r#"{{"versions":[{all}],"count":3}}"#);
    let deployed = format!(r#"{{"message":"","function":{}}}"#, function(5));
    let rollback = vec![(200, &versions[..]), (201, &deployed)];
    let rollback = run_mocked(&["function", "rollback", "f"], rollback).await;
    assert!(
        rollback.out.contains("is a copy of version 2"),
        "{}",
        rollback.out
    );
    assert!(rollback.requests[1].contains(r#"{"version":2,"if_version":4}"#));
    let deleted = r#"{"message":"Function deleted successfully"}"#;
    for (version, is_reported) in [("f@4", true), ("f@1", false)] {
        let no_runs = (200, r#"{"runs":[]}"#);
        let responses = vec![(200, &versions[..]), no_runs, no_runs, (200, deleted)];
        let output = run_mocked(&["function", "delete", version, "-f"], responses).await;
        let next = "Now version 2 is live.";
        assert_eq!(output.out.contains(next), is_reported, "{}", output.out);
    }
}
