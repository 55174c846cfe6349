//! Command-level tests of `orama logs` and `orama trace`.

use crate::error::Exit;
use crate::harness::run;
use crate::scripted::ScriptedGateway;

/// A record that is `ms` milliseconds after a fixed start time, with its id.
fn record(ms: u64, function: &str) -> (String, String) {
    let id = orama_proto::invocation::first_id_at(1_700_000_000_000 + ms);
    let record = format!(
        r#"{{"id":"{id}","request_id":"r{ms}","namespace":"shop","function":"{function}","version":1,"attempt":1,"trigger_type":"http","caller_wallet":"","input_size":2,"output_size":3,"started_at":"2026-01-02T03:04:05Z","completed_at":"2026-01-02T03:04:06Z","duration_ms":4,"status":"success","error_message":"","memory_used_mb":1,"wasm_logs":[],"dropped_log_lines":0}}"#
    );
    (id, record)
}

fn page(records: &[&str], next: Option<&str>) -> (u16, String) {
    let next = next.map_or(String::new(), |next| format!(r#","next":"{next}""#));
    let count = records.len();
    let records = records.join(",");
    let since = "2026-01-01T00:00:00Z";
    let page = format!(r#"{{"invocations":[{records}],"count":{count},"since":"{since}"{next}}}"#);
    (200, page)
}

fn request_lines(server: &ScriptedGateway) -> Vec<String> {
    let first_line = |request: &String| request.lines().next().unwrap_or_default().to_owned();
    server.requests().iter().map(first_line).collect()
}

#[tokio::test]
async fn search_paginates_until_the_limit() {
    let (newer, one) = record(9, "order");
    let (older, two) = record(1, "mailer");
    // A page can be empty although there is more.
    let pages = vec![
        page(&[&one], Some(&newer)),
        page(&[], Some("0190")),
        page(&[&two], Some(&older)),
    ];
    let server = ScriptedGateway::start(pages).await;
    let words = ["logs", "--text", "a b", "--limit", "2", "--since", "2h"];
    let outcome = run(&server.url, &words).await;
    outcome.result.unwrap();
    let lines: Vec<&str> = outcome.out.lines().collect();
    assert!(
        lines[0].contains("success  mailer request=r1 "),
        "{lines:?}"
    );
    assert!(lines[1].contains("success  order request=r9 "), "{lines:?}");
    assert_eq!(
        lines[3..],
        [
            "Showing 2 invocation(s); there are logs since 2026-01-01T00:00:00Z",
            &format!("Searched back to 2023-11-14T22:13:20Z; continue with --before {older}"),
        ]
    );
    let request_lines = request_lines(&server);
    assert!(
        request_lines[0].contains("/v1/logs?since=2h&text=a+b&limit=2 "),
        "{request_lines:?}"
    );
    assert!(
        request_lines[1].contains(&format!("&before={newer}&limit=1 ")),
        "{request_lines:?}"
    );
    assert!(
        request_lines[2].contains("&before=0190&limit=1 "),
        "{request_lines:?}"
    );
}

#[tokio::test]
async fn records_are_printed_in_the_order_of_their_start() {
    let (_, nested) = record(1, "nested");
    let (_, caller) = record(9, "caller");
    let caller = caller.replace("2026-01-02T03:04:05Z", "2025-12-31T23:59:59Z");
    let (status, body) = page(&[&caller, &nested], None);
    let body = body.replacen('{', r#"{"name":"caller","namespace":"shop","#, 1);
    for words in [&["logs"][..], &["function", "logs", "caller"]] {
        let server = ScriptedGateway::start(vec![(status, body.clone())]).await;
        let outcome = run(&server.url, words).await;
        outcome.result.unwrap();
        let lines: Vec<&str> = outcome.out.lines().collect();
        assert!(lines[0].contains("request=r9 "), "{lines:?}");
        assert!(lines[1].contains("request=r1 "), "{lines:?}");
        let has_since = lines[3].ends_with("there are logs since 2025-12-31T23:59:59Z");
        assert_eq!(has_since, words == ["logs"], "{lines:?}");
    }
}

#[tokio::test]
async fn follow_reads_all_pages_between_polls() {
    let records: Vec<_> = (0..4).map(|n| record(n * 10_000, "order")).collect();
    let not_found = r#"{"error":{"code":"NOT_FOUND","message":"deleted"}}"#;
    let server = ScriptedGateway::start(vec![
        page(&[&records[0].1], None),
        page(&[&records[3].1], Some(&records[3].0)),
        page(&[&records[2].1, &records[1].1], None),
        (404, not_found.into()),
    ])
    .await;
    let outcome = run(&server.url, &["logs", "-f", "--json"]).await;
    assert_eq!(outcome.result.unwrap_err().exit(), Some(Exit::NotFound));
    let ids = outcome.out.lines().map(|line| {
        let record: serde_json::Value = serde_json::from_str(line).unwrap();
        record["id"].as_str().unwrap().to_owned()
    });
    assert!(
        ids.eq(records.iter().map(|(id, _)| id.clone())),
        "{}",
        outcome.out
    );
}

#[tokio::test]
async fn follow_sends_the_duration_filter_with_every_page_and_prints_the_split() {
    let (id, old) = record(0, "order");
    let (_, new) = record(10_000, "order");
    let timing = r#"{"timing":{"queue_us":2000000,"cpu_us":1500,"sql_us":2500,"fetch_us":0,"other_us":0,"sql_calls":3,"fetch_calls":0,"other_calls":0},"#;
    let new = new.replacen('{', timing, 1);
    // A rejection must end the command.
    let unknown = r#"{"error":{"code":"VALIDATION_FAILED","message":"there is no parameter \"slower_than\""}}"#;
    let server = ScriptedGateway::start(vec![
        page(&[&old], None),
        page(&[], Some(&id)),
        page(&[&new], None),
        (400, unknown.into()),
    ])
    .await;
    let outcome = run(&server.url, &["logs", "-f", "--slower-than", "4ms"]).await;
    let error = outcome.result.unwrap_err().to_string();
    assert!(error.contains("slower_than"), "{error}");
    let lines: Vec<&str> = outcome.out.lines().collect();
    assert_eq!(
        lines[2..],
        ["    time: 2.00s = queue 2.00s + cpu 1.5ms + sql 2.5ms (3 calls)"]
    );
    for request in request_lines(&server) {
        assert!(request.contains("/v1/logs?slower_than=4ms&"), "{request}");
    }
}

#[tokio::test]
async fn trace_without_id_searches_logs() {
    let server = ScriptedGateway::start(vec![page(&[], None)]).await;
    let outcome = run(&server.url, &["trace", "--text", "4711"]).await;
    outcome.result.unwrap();
    assert_eq!(outcome.out, "No invocations found.\n");
    assert!(request_lines(&server)[0].contains("/v1/logs?text=4711&limit=500 "));
}
