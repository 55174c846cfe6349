//! JavaScript workflows behave the same with and without `reuse`.

use orama_tests::Node;
use serde_json::json;

use super::{Shop, function};

#[tokio::test(flavor = "multi_thread")]
async fn steps_work_with_and_without_reuse() {
    let node = Node::start().await;
    let shop = Shop::on(&node).await;
    for (name, reuse) in [("plain", false), ("reused", true)] {
        let deploy = function(name, "durable-loop.js").metadata("reuse", json!(reuse));
        shop.0.deploy(deploy).await;
        let start = async |id: &str, input: &str| {
            let path = format!("/v1/functions/{name}/runs?id={id}");
            shop.post(&path, input).await.expect(202);
        };
        let nested = format!("{name}-nested");
        start(&nested, r#"{"nested":true}"#).await;
        shop.expect_failure(&nested, &["\"inner\"", "cannot be nested"])
            .await;
        for mistake in ["timout", "Response"] {
            let id = format!("{name}-{mistake}");
            start(&id, &json!({"mistake": mistake}).to_string()).await;
            shop.expect_failure(&id, &[mistake]).await;
        }
        start(name, "{}").await;
        let output = shop.output(name).await;
        assert_eq!(output, json!([1, 2, null, "down"]), "{name}");
        let notes = json!(["first", "second", "third", "slow"]);
        assert_eq!(shop.notes(name).await, notes, "{name}");
    }
}
