//! `fetch` and `WebSocket` as asynchronous operations.

use orama_tests::{Deploy, Node, Reply, Tenant, guests};
use reqwest::Method;
use serde_json::json;

use crate::streaming_server::{StreamingServer, TOKENS};

const CASES: &str = include_str!("../../../guests/scripts/fetch.js");

fn cases(name: &str, server: &StreamingServer) -> Deploy {
    let deploy = Deploy::new(name, &guests::script(CASES));
    deploy.env("UPSTREAM", &server.url).memory(32).timeout(120)
}

async fn deploy(tenant: &Tenant) -> StreamingServer {
    let server = StreamingServer::start().await;
    tenant.deploy(cases("workers", &server)).await;
    server
}

async fn run(tenant: &Tenant, case: &str) -> Reply {
    tenant.get(&format!("/v1/invoke/shop/workers/{case}")).await
}

#[track_caller]
fn assert_has(reply: &Reply, words: &str) {
    assert!(reply.text().contains(words), "{}", reply.text());
}

pub async fn fetch_requests_run_concurrently_and_stream(node: &Node, tenant: &Tenant) {
    let server = deploy(tenant).await;
    a_proxy_streams_tokens(tenant, &server).await;
    let parallel = run(tenant, "parallel").await;
    assert_eq!(parallel.json(), json!(["ok", "ok", "ok", "ok", "ok"]));
    assert_eq!(
        run(tenant, "cancelled").await.json(),
        json!(["Error: early", "AbortError", "TimeoutError"])
    );
    let redirect = r#"the response is a redirect (307), and `redirect` is "error""#;
    let heads = json!({
        "followed": [201, "X", true, "/echo"],
        "echo": ["PUT k é", "a=1", "b=2"],
        "manual": [307, false, "/echo", "moved"],
        "error": format!("TypeError: fetch failed: {redirect}"),
        "head": null,
        "data": ["a é", "hi"],
    });
    assert_eq!(run(tenant, "heads").await.json(), heads);

    websockets_connect(tenant).await;
    limits_hold(node, tenant, &server).await;
    super::timing::records_split_the_time_by_kind_of_wait(tenant).await;
}

async fn a_proxy_streams_tokens(tenant: &Tenant, server: &StreamingServer) {
    let proxy = |path| {
        let path = format!("/v1/invoke/shop/workers/proxy?{path}");
        tenant.request(Method::POST, &path).body("prompt").send()
    };
    let mut response = proxy("/tokens").await.unwrap();
    assert_eq!(response.headers()["content-type"], "text/event-stream");
    for (number, token) in TOKENS.into_iter().enumerate() {
        if number > 0 {
            server.next_token();
        }
        assert_eq!(response.chunk().await.unwrap().unwrap(), token);
    }
    assert_eq!(response.chunk().await.unwrap(), None);

    let echo = proxy("/echo").await.unwrap();
    assert_eq!(echo.headers().get_all("set-cookie").iter().count(), 2);
    assert_eq!(echo.text().await.unwrap(), "POST  prompt");
    // The proxied body is decompressed, so the upstream's Content-Length and Content-Encoding must be dropped.
    let decoded = proxy("/gzip").await.unwrap().text().await.unwrap();
    assert_eq!(decoded, "z".repeat(1000));

    let mut abandoned = proxy("/stalled?left").await.unwrap();
    assert_eq!(abandoned.chunk().await.unwrap().unwrap(), "first");
    drop(abandoned);
    server.until("closed left").await;
}

async fn websockets_connect(tenant: &Tenant) {
    assert_eq!(
        run(tenant, "sockets").await.json(),
        json!([
            ["open b", "k", "é", [0, 255], 4000, "done", true],
            ["open b", "k", 1005, "", true],
        ])
    );
    let broken = run(tenant, "brokenSockets").await.json();
    let reasons = [
        "without closing handshake",
        "too long",
        "responded with 200",
    ];
    for (number, reason) in reasons.into_iter().enumerate() {
        let events = broken[number].to_string();
        assert!(events.contains(reason), "{events}");
        assert!(events.ends_with(r#"1006,"",false]"#), "{events}");
    }
}

async fn limits_hold(node: &Node, tenant: &Tenant, server: &StreamingServer) {
    // The node may reach only 127.0.0.1.
    let private = StreamingServer::at("127.0.0.2:0").await;
    for case in ["blocked", "redirectedAway", "blockedSocket"] {
        let reply = run(tenant, &format!("{case}?{}", private.url)).await;
        assert_has(&reply, "closed to functions");
    }
    assert_has(&run(tenant, "cut").await, "was cut off");
    assert_eq!(run(tenant, "long").await.json(), 9_000_000);
    assert_eq!(run(tenant, "unread").await.json(), json!([100, 400_000]));
    server.until("closed unread").await;

    assert_has(&run(tenant, "bomb").await, "memory limit exceeded");
    server.until("closed bomb").await;
    assert_has(&run(tenant, "uploads").await, "pending requests");
    let flood = run(tenant, "flood").await;
    assert_has(&flood, "too many open operations");
    // The runtime uses one of the allowed operations to watch for a client disconnect.
    assert_eq!(flood.json()[0][1], 201);

    let rejected = "orama_runtime_operations_rejected_total";
    assert!(node.metric(rejected).await > 201.0);
    for gauge in ["orama_runtime_operations_open", "orama_egress_running"] {
        while node.metric(gauge).await > 0.0 {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    }
}
