//! The metrics that a node records for each namespace and function.

use std::time::{Duration, Instant};

use orama_tests::sql::Database;
use orama_tests::{Deploy, Node, PATIENCE, Socket, Subscriber, guests};
use reqwest::Method;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const NAP: Duration = Duration::from_millis(500);
const LARGE: usize = 300_000;

/// The value of a series that belongs to the namespace `shop`; 0 while there is none.
async fn shop_metric(node: &Node, metric: &str) -> f64 {
    series(
        node,
        &format!("orama_namespace_{metric}{{namespace=\"shop\"}}"),
    )
    .await
}

async fn function_metric(node: &Node, metric: &str, name: &str) -> f64 {
    series(
        node,
        &format!("orama_function_{metric}{{function=\"shop/{name}\"}}"),
    )
    .await
}

async fn attempts(node: &Node, name: &str, status: &str) -> f64 {
    let labels = format!("function=\"shop/{name}\",status=\"{status}\"");
    series(node, &format!("orama_function_seconds_count{{{labels}}}")).await
}

async fn series(node: &Node, name: &str) -> f64 {
    let text = node.metrics_text().await;
    let value = text.lines().find_map(|line| line.strip_prefix(name));
    value.map_or(0.0, |value| value.trim().parse().unwrap())
}

async fn until(description: &str, mut condition: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !condition().await {
        assert!(Instant::now() < deadline, "{description}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Returns at once without input, and never ends with input.
fn usually_cheap() -> Vec<u8> {
    guests::wat(
        r#"(module
            (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
            (memory (export "memory") 1)
            (func (export "_start")
                (i32.store (i32.const 0) (i32.const 512))
                (i32.store (i32.const 4) (i32.const 512))
                (drop (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 8)))
                (loop $again (br_if $again (i32.load (i32.const 8))))))"#,
    )
}

/// Invokes the function `burn` with input.
fn caller() -> Vec<u8> {
    guests::wat(
        r#"(module
            (import "env" "function_invoke" (func $invoke (param i32 i32 i32 i32) (result i64)))
            (memory (export "memory") 1)
            (data (i32.const 16) "burn")
            (func (export "orama_alloc") (param i32) (result i32) (i32.const 1024))
            (func (export "_start") (drop (call $invoke (i32.const 16) (i32.const 4) (i32.const 16) (i32.const 4)))))"#,
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn cpu_time_is_billed_to_the_function_that_computes() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let nap = guests::sleeper(NAP.as_millis() as u64);
    for (name, module) in [
        ("burn", usually_cheap()),
        ("caller", caller()),
        ("nap", nap),
    ] {
        shop.deploy(Deploy::new(name, &module).timeout(120)).await;
    }
    let cpu = async |name| function_metric(&node, "cpu_seconds_total", name).await;
    for _ in 0..100 {
        shop.invoke("burn", "").await.expect(200);
    }
    assert_eq!(attempts(&node, "burn", "success").await, 100.0);
    let before = cpu("burn").await;
    assert!(before > 0.0);

    tokio::select! {
        reply = shop.invoke("caller", "") => panic!("{reply:?}"),
        () = until("a running invocation is billed", async || cpu("burn").await > before + 0.3) => {}
    }
    until("both invocations are cancelled", async || {
        attempts(&node, "burn", "failed").await + attempts(&node, "caller", "failed").await == 2.0
    })
    .await;
    shop.invoke("nap", "").await.expect(200);
    let burn = cpu("burn").await;
    let caller = cpu("caller").await;
    let nap = cpu("nap").await;
    assert!(caller < 0.15 && nap < 0.15, "{caller} {nap}");
    let namespace_cpu = shop_metric(&node, "cpu_seconds_total").await;
    assert!(
        (namespace_cpu - burn - caller - nap).abs() < 1e-4,
        "{namespace_cpu}"
    );
    assert!(shop_metric(&node, "memory_mib_seconds_total").await >= NAP.as_secs_f64());

    shop.call(Method::DELETE, "/v1/functions/nap", "")
        .await
        .expect(200);
    let text = node.metrics_text().await;
    assert!(text.contains("shop/burn") && !text.contains("shop/nap"));
    node.admin(Method::DELETE, "/v1/admin/namespaces/shop", None)
        .await
        .expect(200);
    let text = node.metrics_text().await;
    // Ignore the storage gauges, which are updated only by periodic sampling.
    let is_sampled = |line: &str| line.starts_with("orama_namespace_storage_");
    let mut metered = text.lines().filter(|line| !is_sampled(line));
    assert_eq!(metered.find(|line| line.contains("\"shop")), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_traffic_sql_and_messages_are_counted() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let script = guests::script(
        r#"import { db, publish } from "orama";
        export default {
          async fetch() {
            await db.query("SELECT 1");
            await publish("news", "one");
            return new Response("done");
          },
          frame(socket, data) { return data; },
        };"#,
    );
    let app = Deploy::new("app", &script).metadata("ws_persistent", json!(true));
    shop.deploy(app).await;
    shop.deploy(Deploy::new("plain", &script)).await;
    let requests = shop_metric(&node, "requests_total").await;
    assert_eq!(requests, 2.0);

    // Rejected requests count too, but only if they name an existing namespace.
    for (path, status) in [
        ("/v1/invoke/shop/plain", 401),
        ("/v1/invoke/nobody/plain", 404),
    ] {
        node.anonymous(Method::POST, path, "").await.expect(status);
    }
    let invalid_key = shop.with_credential("not-a-key");
    invalid_key
        .call(Method::POST, "/v1/invoke/shop/plain", "")
        .await
        .expect(401);
    assert_eq!(shop_metric(&node, "requests_total").await, requests + 2.0);
    assert!(!node.metrics_text().await.contains("nobody"));

    shared_connection_is_metered_per_request(&node).await;

    assert_eq!(shop_metric(&node, "sql_seconds_total").await, 0.0);
    shop.invoke("plain", "").await.expect(200);
    assert!(function_metric(&node, "sql_wait_seconds_total", "plain").await > 0.0);
    let seconds_after_read = shop_metric(&node, "sql_seconds_total").await;
    assert!(seconds_after_read > 0.0);
    Database::for_tenant(&shop)
        .exec("CREATE TABLE t (n)", vec![])
        .await
        .done();
    assert!(shop_metric(&node, "sql_seconds_total").await > seconds_after_read);
    let mut subscriber = Subscriber::open(&shop, "news").await;
    subscriber.send("two").await;
    until("both messages are counted", async || {
        shop_metric(&node, "messages_total").await == 2.0
    })
    .await;

    let traffic = async || {
        let received = shop_metric(&node, "received_bytes_total").await;
        (received, shop_metric(&node, "sent_bytes_total").await)
    };
    let (received, sent) = traffic().await;
    let mut socket = Socket::open(&shop, "app").await;
    assert_eq!(socket.exchange("x".repeat(LARGE)).await.len(), LARGE);
    until("the frames and their invocations are counted", async || {
        let now = traffic().await;
        now.0 > received + LARGE as f64
            && now.1 > sent + LARGE as f64
            && attempts(&node, "app", "success").await == 2.0
    })
    .await;
    assert!(function_metric(&node, "cpu_seconds_total", "app").await > 0.0);
}

/// A proxy sends the requests of different tenants, and its health checks, on one connection.
async fn shared_connection_is_metered_per_request(node: &Node) {
    let blog = node.tenant("blog").await;
    let wiki = node.tenant("wiki").await;
    let mut connection = TcpStream::connect(node.addr()).await.unwrap();
    let mut exchange = async |path: &str, key: &str| {
        let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nX-API-Key: {key}\r\n\r\n");
        connection.write_all(request.as_bytes()).await.unwrap();
        let mut response = Vec::new();
        while !response.trim_ascii_end().ends_with(b"}") {
            assert!(connection.read_buf(&mut response).await.unwrap() > 0);
        }
        [request.len() as f64, response.len() as f64]
    };
    exchange("/v1/version", "").await;
    let blog_bytes = exchange("/v1/functions", &blog.credential).await;
    let wiki_bytes = exchange("/v1/functions?limit=1", &wiki.credential).await;
    exchange("/v1/version", "").await;
    for (namespace, bytes) in [("blog", blog_bytes), ("wiki", wiki_bytes)] {
        for (metric, bytes) in ["received", "sent"].into_iter().zip(bytes) {
            let name = format!("orama_namespace_{metric}_bytes_total{{namespace=\"{namespace}\"}}");
            assert_eq!(series(node, &name).await, bytes, "{name}");
        }
    }
}
