//! The Cache API.

use std::time::{Duration, Instant};

use orama_tests::{Node, PATIENCE};
use reqwest::Method;
use serde_json::json;

use crate::sockets::{deploy, run};

const MIB: f64 = (1 << 20) as f64;

async fn await_response_bytes(node: &Node, is_expected: impl Fn(f64) -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !is_expected(node.metric("orama_live_response_bytes").await) {
        assert!(Instant::now() < deadline);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_have_a_share_of_their_own() {
    let node = Node::builder()
        .env("ORAMA_CACHE_MEMORY", "16MiB")
        .start()
        .await;
    let tenants = [
        node.tenant("shop").await,
        node.tenant("blog").await,
        node.tenant("wiki").await,
    ];
    let lock = json!({"dmap": "default", "key": "lock", "value": "held", "if_absent": true});
    for tenant in &tenants {
        tenant
            .json(Method::POST, "/v1/cache/put", &lock)
            .await
            .expect(200);
        deploy(tenant, "caches").await;
    }
    run(&tenants[0], "rules", &json!({})).await;
    for tenant in &tenants {
        run(tenant, "flood", &json!({})).await;
    }
    await_response_bytes(&node, |bytes| bytes > 4.0 * MIB && bytes <= 8.0 * MIB).await;
    assert_eq!(node.metric("orama_live_evicted_total").await, 0.0);
    for tenant in &tenants {
        tenant
            .json(Method::POST, "/v1/cache/put", &lock)
            .await
            .expect(409);
        let scan = tenant
            .json(Method::POST, "/v1/cache/scan", &json!({"dmap": "default"}))
            .await;
        assert_eq!(scan.expect(200).json()["keys"], json!(["lock"]));
        let path = format!("/v1/admin/namespaces/{}", tenant.namespace);
        let deleted = node
            .admin_request(Method::DELETE, &path)
            .send()
            .await
            .unwrap();
        assert!(deleted.status().is_success(), "{deleted:?}");
    }
    await_response_bytes(&node, |bytes| bytes == 0.0).await;
}
