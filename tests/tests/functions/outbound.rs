//! Outbound HTTP requests from functions.

use orama_proto::invocation::LogLevel;
use orama_tests::{Deploy, Node, Upstream, await_record, guests};
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn function_can_proxy_an_upstream_response() {
    let upstream = Upstream::start(|_| (418, "tea".into())).await;
    let allow_loopback = vec!["--egress-allow".into(), "127.0.0.1".into()];
    let node = Node::builder().args(allow_loopback).start().await;
    let tenant = node.tenant("proxies").await;
    let proxy = || Deploy::new("proxy", &guests::go("proxy"));
    let url = format!("{}/pot?size=1", upstream.url);

    tenant
        .deploy(proxy().metadata("raw_http_response", json!(true)))
        .await;
    let reply = tenant.invoke("proxy", url.clone()).await;
    assert_eq!((reply.status, reply.text()), (418, "tea"));
    assert!(!reply.header("x-duration-ms").is_empty());
    assert_eq!(upstream.take()[0].line, "GET /pot?size=1");

    // Without `raw_http_response`, the normal output is returned, and the log has a warning.
    tenant.deploy(proxy()).await;
    let reply = tenant.invoke("proxy", url).await.expect(200);
    assert_eq!(reply.json()["status"], 418);
    let record = await_record(&tenant, "proxy", &reply.request_id()).await;
    let has_warning = |text: &str| {
        let lines = record.wasm_logs.iter();
        lines
            .filter(|line| line.level == LogLevel::Warn)
            .any(|line| line.message.contains(text))
    };
    assert!(has_warning("raw_http_response"), "{record:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn loopback_addresses_are_blocked_by_default() {
    let upstream = Upstream::start(|_| (200, "secret".into())).await;
    let node = Node::start().await;
    let tenant = node.tenant("curious").await;
    tenant
        .deploy(Deploy::new("proxy", &guests::go("proxy")))
        .await;
    let reply = tenant
        .invoke("proxy", upstream.url.clone())
        .await
        .expect(200);
    let error = reply.json()["error"].as_str().unwrap().to_owned();
    assert!(
        error.contains("127.0.0.1 is closed to functions: that is a loopback address"),
        "{error}"
    );
    assert!(upstream.take().is_empty());
}
