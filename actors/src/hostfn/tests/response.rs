//! Responses over HTTP that functions choose.

use std::sync::Arc;

use orama_proto::function::KnownOptions;
use orama_proto::invocation::LogLevel;

use crate::runtime::tests::{Node, lines};

fn setter(status: u32, headers: &str) -> String {
    let escaped = headers.replace('\\', "\\5c").replace('"', "\\22");
    format!(
        r#"(module
  (import "env" "set_http_response" (func $set (param i32 i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1) (data (i32.const 0) "{escaped}") (data (i32.const 2048) "body")
  (func (export "_start")
    (drop (call $set (i32.const {status}) (i32.const 0) (i32.const {}) (i32.const 2048) (i32.const 4)))))"#,
        headers.len()
    )
}

#[tokio::test]
async fn valid_response_is_set_and_invalid_response_is_logged() {
    let node = Node::new();
    let run = async |is_raw: bool, status: u32, headers: &str| {
        let module = node.prepare(&setter(status, headers)).await;
        let mut call = node.call(b"");
        Arc::make_mut(&mut call.function).spec.options = KnownOptions {
            raw_http_response: is_raw,
            ..KnownOptions::default()
        }
        .into();
        node.runtime.run(&module, call).await
    };
    let outcome = run(true, 201, r#"{"A":"1","B":["2","3"]}"#).await;
    assert_eq!(outcome.result.as_ref().unwrap(), "body");
    let head = outcome.http.unwrap();
    let pairs: Vec<_> = head
        .headers
        .iter()
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    assert_eq!(
        (head.status, pairs),
        (201, vec!["A=1".into(), "B=2".into(), "B=3".to_owned()])
    );

    for (is_raw, status, headers, expected_warning) in [
        (false, 200, "", "raw_http_response"),
        (true, 199, "", "200 to 599"),
        (true, 70_000, "", "200 to 599"),
        (true, 200, "[1]", "must be a JSON object"),
        (true, 200, r#"{"A":"1\r\nB: 2"}"#, "has a line end"),
        (true, 200, r#"{"A B":"1"}"#, "not a valid header name"),
    ] {
        let outcome = run(is_raw, status, headers).await;
        assert!(outcome.http.is_none() && outcome.result.as_ref().unwrap().is_empty());
        let warnings = lines(&outcome, LogLevel::Warn);
        assert!(
            warnings.len() == 1 && warnings[0].contains(expected_warning),
            "{warnings:?}"
        );
    }
}
