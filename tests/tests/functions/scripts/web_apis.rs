//! Web APIs at the top level and with bad input. `like_node` compares their ordinary use with Node.

use orama_tests::{Deploy, Tenant, guests};
use serde_json::{Value, json};

pub async fn web_apis_survive_snapshots_and_bad_input(tenant: &Tenant) {
    let module = guests::script(include_str!("../../../guests/scripts/web-apis.js"));
    tenant.deploy(Deploy::new("web", &module)).await;
    let run = async |case: &str| tenant.invoke("web", json!(case).to_string()).await;

    let reply = run("bombIsCollected").await;
    assert!(reply.text().contains("memory limit"), "{reply:?}");

    let stale = "TypeError: the compression stream has ended, or was started at the top level";
    let groups = json!({ "id": "12", "rest": "a/%C3%A9" });
    let bad_pattern = ["TypeError", "Invalid URL pattern", "pathname"];
    let too_large = "RangeError: the output is larger than 100000 bytes";
    let damaged = [
        "it is truncated",
        "other data follows its end",
        "it has no gzip header",
    ]
    .map(|reason| format!("TypeError: the compressed data is invalid: {reason}"));
    let limit =
        "RangeError: 25 compression streams are open, which is the limit: close or cancel one";
    for (case, expected) in [
        ("topLevel", json!(["日", "early", "late", "a", stale])),
        (
            "patterns",
            json!([groups, false, "/", "", true, bad_pattern]),
        ),
        ("longText", json!(true)),
        ("zlib", json!(["ab", too_large])),
        ("damaged", json!(damaged)),
        ("bombIsReadInPart", json!(true)),
        ("openStreams", json!([limit, null])),
        ("reported", json!(["reported", true, "thrown", true])),
    ] {
        let reply = run(case).await;
        let result = serde_json::from_str::<Value>(reply.text()).ok();
        assert_eq!(result, Some(expected), "{case}: {reply:?}");
    }
}
