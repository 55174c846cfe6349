//! `http_fetch`: requests arrive complete, and errors name their cause.

use orama_proto::invocation::LogLevel;
use serde_json::{Value, json};

use super::caller;
use crate::outbound::tests::{Upstream, respond};
use crate::runtime::Outcome;
use crate::runtime::tests::{Node, lines};

fn fetch_result(outcome: &Outcome) -> Value {
    serde_json::from_slice(outcome.result.as_ref().unwrap()).unwrap()
}

async fn upstream() -> Upstream {
    Upstream::start(|request| match request.split(' ').nth(1) {
        Some("/binary") => respond(200, "", b"a\xff\x00"),
        Some("/large") => respond(206, "", &[b'a'; 200_000]),
        _ => respond(
            404,
            "content-TYPE: text/plain\r\nset-cookie: a\r\nset-cookie: b\r\n",
            "nö".as_bytes(),
        ),
    })
    .await
}

#[tokio::test]
async fn fetch_bytes_returns_the_body_before_its_head() {
    let node = Node::new();
    let upstream = upstream().await;
    let texts = ["", &upstream.url("/binary"), "", ""];
    let module = caller("http_fetch_bytes", &texts, "i64", 8);
    let result = node.run(&module, b"").await.result.unwrap();
    let head = br#"{"status":200,"headers":{"Content-Length":["3"]}}"#;
    assert_eq!(result, [b"a\xff\x00\n", &head[..]].concat());
}

#[tokio::test]
async fn fetch_returns_status_headers_and_body() {
    let node = Node::new();
    let upstream = upstream().await;
    let texts = ["POST", &upstream.url("/text"), r#"{"X-A":"1"}"#, "b\0dy"];
    let outcome = node.run(&caller("http_fetch", &texts, "i64", 8), b"").await;
    assert_eq!(
        fetch_result(&outcome),
        json!({
            "status": 404,
            "headers": {"Content-Type": ["text/plain"], "Set-Cookie": ["a", "b"], "Content-Length": ["3"]},
            "body": "nö",
        })
    );
    assert!(outcome.logs.is_empty(), "{outcome:?}");
    let request = upstream.requests().remove(0);
    assert!(
        request.starts_with("POST /text ")
            && request.contains("x-a: 1\r\n")
            && request.ends_with("b\0dy"),
        "{request:?}"
    );

    let outcome = node
        .run(
            &caller(
                "http_fetch",
                &["", &upstream.url("/binary"), "null", ""],
                "i64",
                8,
            ),
            b"",
        )
        .await;
    let fetch_result = fetch_result(&outcome);
    assert_eq!(
        (&fetch_result["body"], &fetch_result["body_base64"]),
        (&json!("a\u{fffd}\0"), &json!("Yf8A"))
    );
}

#[tokio::test]
async fn fetch_errors_are_returned_and_logged() {
    let node = Node::new();
    let upstream = upstream().await;
    let url = upstream.url("/large");
    // A second loopback address, which the test client blocks.
    let blocked = Upstream::at([127, 0, 0, 2].into(), |_| respond(200, "", b"secret")).await;
    let blocked = blocked.url("/");
    for (function, texts, pages, status, error) in [
        (
            "http_fetch",
            ["GET", &blocked, "", ""],
            8,
            0,
            "127.0.0.2 is closed to functions",
        ),
        (
            "http_fetch",
            ["GET", &url, "[1]", ""],
            8,
            0,
            "the headers must be a JSON object",
        ),
        (
            "http_fetch",
            ["GET", &url, "{\"A\":1}", ""],
            8,
            0,
            "the headers must be a JSON object",
        ),
        (
            "http_fetch",
            ["GET", &url, "{\"A\":\"1\\r\\nB: 2\"}", ""],
            8,
            0,
            "has a line end",
        ),
        (
            "http_fetch",
            ["GET", &url, "", ""],
            2,
            206,
            "no memory for a response of 200",
        ),
        ("anon_fetch", ["GET", &url, "", ""], 8, 0, "not offered"),
        ("anyone_fetch", ["GET", &url, "", ""], 8, 0, "not offered"),
    ] {
        let outcome = node.run(&caller(function, &texts, "i64", pages), b"").await;
        let fetch_result = fetch_result(&outcome);
        assert_eq!(fetch_result["status"], status, "{fetch_result}");
        assert!(
            fetch_result["error"].as_str().unwrap().contains(error),
            "{fetch_result}"
        );
        let warnings = lines(&outcome, LogLevel::Warn);
        assert!(warnings.last().unwrap().contains(error), "{warnings:?}");
    }
}
