//! Push notifications that functions send.

use orama_proto::invocation::LogLevel;
use serde_json::{Value, json};

use super::caller;
use crate::runtime::tests::{Node, lines};

const MESSAGE: &str = r#"{"title":"Grüße"}"#;

#[tokio::test]
async fn push_send_reports_the_delivery_result() {
    let node = Node::new();
    for (user, message, is_sent, warning) in [
        ("ada", MESSAGE, true, None),
        (
            "bob",
            MESSAGE,
            false,
            Some("device \"phone\": the service is down"),
        ),
        (
            "nobody",
            MESSAGE,
            true,
            Some("push notifications are not set up"),
        ),
        (
            "unknown",
            MESSAGE,
            false,
            Some("the database does not answer"),
        ),
        ("ada", "Grüße", false, Some("the message must be JSON")),
        (
            "ada",
            r#"{"badge":"many"}"#,
            false,
            Some("the message must be JSON"),
        ),
    ] {
        let outcome = node
            .run(&caller("push_send", &[user, message], "i32", 2), b"")
            .await;
        // The guest outputs the returned number as one byte.
        assert_eq!(
            outcome.result.as_ref().unwrap().as_ref(),
            [u8::from(is_sent)],
            "{user} {message}"
        );
        let warnings = lines(&outcome, LogLevel::Warn);
        assert_eq!(
            warnings.len(),
            usize::from(warning.is_some()),
            "{warnings:?}"
        );
        assert!(
            warning.is_none_or(|text| warnings[0].contains(text)),
            "{warnings:?}"
        );

        let outcome = node
            .run(&caller("push_send_v2", &[user, message], "i64", 2), b"")
            .await;
        let report: Value = serde_json::from_slice(&outcome.result.unwrap()).unwrap();
        assert_eq!(report["ok"], is_sent, "{report}");
    }
    let outcome = node
        .run(&caller("push_send_v2", &["ada", MESSAGE], "i64", 2), b"")
        .await;
    let report: Value = serde_json::from_slice(&outcome.result.unwrap()).unwrap();
    let device =
        json!({"device_id": "Grüße", "provider": "ntfy", "success": true, "http_status": 200});
    let expected = json!({"ok": true, "configured": true, "devices_attempted": 1, "devices_succeeded": 1, "results": [device]});
    assert_eq!(report, expected);
}
