//! A client's disconnect cancels its invocation, even if the invocation was forwarded to another node.

use std::time::{Duration, Instant};

use orama_proto::invocation::{InvocationRecord, InvocationStatus};
use orama_tests::cluster::Cluster;
use orama_tests::{Deploy, Node, Tenant, guests, raw};
use reqwest::Method;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// How long a guest may outlive its caller. Without cancellation, it would run for a minute.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(10);
const MINUTE: u64 = 60_000;

/// Writes a row and a line of its log, then waits for a minute.
fn writes_and_waits() -> Vec<u8> {
    let sql = "INSERT INTO visits (page) VALUES ('start'), ('end')";
    guests::wat(&format!(
        r#"(module
            (import "env" "db_execute" (func $execute (param i32 i32 i32 i32) (result i32)))
            (import "env" "log_info" (func $log (param i32 i32)))
            (import "wasi_snapshot_preview1" "poll_oneoff" (func $poll (param i32 i32 i32 i32) (result i32)))
            (memory (export "memory") 1)
            (data (i32.const 1024) "{sql}")
            (data (i32.const 2048) "written")
            (func (export "_start")
                (if (i32.ne (call $execute (i32.const 1024) (i32.const {len}) (i32.const 0) (i32.const 0)) (i32.const 2))
                    (then unreachable))
                (call $log (i32.const 2048) (i32.const 7))
                (i32.store (i32.const 80) (i32.const 1))
                (i64.store (i32.const 88) (i64.const {nanos}))
                (drop (call $poll (i32.const 64) (i32.const 128) (i32.const 1) (i32.const 192)))))"#,
        len = sql.len(),
        nanos = MINUTE * 1_000_000,
    ))
}

/// Sends an invocation without waiting for the response.
async fn start_invocation(node: &Node, tenant: &Tenant, function: &str) -> TcpStream {
    let path = format!("/v1/functions/{function}/invoke");
    let request = raw::head("POST", &path, &tenant.credential, "application/json", 0);
    let mut stream = TcpStream::connect(node.addr()).await.unwrap();
    stream.write_all(&request).await.unwrap();
    stream
}

async fn until(description: &str, mut condition: impl AsyncFnMut() -> bool) {
    let began = Instant::now();
    while !condition().await {
        assert!(began.elapsed() < CANCEL_TIMEOUT, "{description}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn await_running(node: &Node, guests: f64) {
    until(&format!("{guests} guests run"), async || {
        node.metric("orama_invocations_running").await == guests
    })
    .await;
}

/// Asserts that a function's only record reports a disconnect, and returns it.
async fn disconnect_record(tenant: &Tenant, function: &str) -> InvocationRecord {
    let mut records = tenant.logs(function).await.invocations;
    assert_eq!(records.len(), 1, "{records:?}");
    let record = records.remove(0);
    assert_eq!(record.status, InvocationStatus::Error);
    assert_eq!(
        record.error_message,
        "the caller disconnected before the response"
    );
    assert!(record.duration_ms < MINUTE / 2, "{record:?}");
    record
}

#[tokio::test(flavor = "multi_thread")]
async fn client_disconnect_cancels_the_invocation() {
    let node = Node::builder().arg("--max-running").arg("1").start().await;
    let tenant = node.tenant("leavers").await;
    let table = json!({ "sql": "CREATE TABLE visits (page TEXT)" });
    let created = tenant.json(Method::POST, "/v1/rqlite/exec", &table).await;
    created.expect(200);
    for (name, wasm) in [
        ("waits", guests::sleeper(MINUTE)),
        ("computes", guests::endless()),
        ("writes", writes_and_waits()),
    ] {
        tenant.deploy(Deploy::new(name, &wasm).timeout(90)).await;
    }
    tenant.deploy(Deploy::new("echo", &guests::echo())).await;

    for name in ["waits", "computes", "writes"] {
        let stream = start_invocation(&node, &tenant, name).await;
        await_running(&node, 1.0).await;
        if name == "writes" {
            until("the guest has written its rows", async || {
                rows(&tenant).await == 2
            })
            .await;
        }
        drop(stream);
        await_running(&node, 0.0).await;
        // The node's only concurrency slot is free again.
        assert_eq!(tenant.invoke("echo", "7").await.output(), b"7");
        let record = disconnect_record(&tenant, name).await;
        let lines: Vec<_> = record.wasm_logs.iter().map(|l| &*l.message).collect();
        let expected = if name == "writes" {
            vec!["written"]
        } else {
            vec![]
        };
        assert_eq!(lines, expected, "a cancelled invocation must keep its log");
    }
    assert_eq!(rows(&tenant).await, 2, "the committed write is kept");
    assert_eq!(node.metric("orama_invocations_cancelled_total").await, 3.0);
    let abandoned = node.metric("orama_http_requests_abandoned_total").await;
    assert_eq!(abandoned, 3.0);
}

/// How many rows the guest has written.
async fn rows(tenant: &Tenant) -> u64 {
    let count = json!({ "sql": "SELECT count(*) AS n FROM visits" });
    let reply = tenant.json(Method::POST, "/v1/rqlite/query", &count).await;
    reply.expect(200).json()["items"][0]["n"].as_u64().unwrap()
}

/// Each node has one concurrency slot, so the second invocation is forwarded.
#[tokio::test(flavor = "multi_thread")]
async fn client_disconnect_cancels_a_forwarded_invocation() {
    let cluster = Cluster::with_one_slot_each().await;
    let tenant = cluster.node(0).tenant("leavers").await;
    let wasm = guests::sleeper(MINUTE);
    tenant.deploy(Deploy::new("waits", &wasm).timeout(90)).await;
    // A node accepts forwarded invocations only for modules that it has loaded.
    tenant.deploy(Deploy::new("loads", &wasm).timeout(1)).await;
    for i in 0..3 {
        let via = cluster.node(i).client_for(&tenant);
        assert_eq!(via.invoke("loads", "").await.status, 504);
    }
    let guests = async || {
        let mut running = [0.0; 3];
        for (i, count) in running.iter_mut().enumerate() {
            *count = cluster.node(i).metric("orama_invocations_running").await;
        }
        running
    };
    let local = start_invocation(cluster.node(0), &tenant, "waits").await;
    until("the first invocation runs locally", async || {
        guests().await == [1.0, 0.0, 0.0]
    })
    .await;
    // Nodes report their load four times a second.
    until("the other nodes are reported as idle", async || {
        let status = cluster.status(0).await;
        let load = |i| {
            let name = cluster.name(i);
            let node = status.nodes.iter().find(|n| n.name == name);
            node.and_then(|n| n.load).map(|load| load.running)
        };
        (load(1), load(2)) == (Some(0), Some(0))
    })
    .await;
    let forwarded = start_invocation(cluster.node(0), &tenant, "waits").await;
    until("the second invocation runs on a peer", async || {
        guests().await.iter().sum::<f64>() == 2.0
    })
    .await;
    drop(forwarded);
    until("only the first invocation still runs", async || {
        guests().await == [1.0, 0.0, 0.0]
    })
    .await;
    disconnect_record(&tenant, "waits").await;
    drop(local);
    until("no invocation runs", async || guests().await == [0.0; 3]).await;
}

/// `printf … | nc -N` closes its sending side, which looks like a disconnect. Only a response that is ready at once is
/// still sent.
#[tokio::test(flavor = "multi_thread")]
async fn half_closed_connection_counts_as_a_disconnect() {
    let node = Node::start().await;
    let tenant = node.tenant("halves").await;
    let wasm = guests::sleeper(MINUTE);
    tenant.deploy(Deploy::new("waits", &wasm).timeout(90)).await;

    let mut stream = start_invocation(&node, &tenant, "waits").await;
    await_running(&node, 1.0).await;
    stream.shutdown().await.unwrap();
    let mut response = Vec::new();
    stream.read_to_end(&mut response).await.unwrap();
    assert!(
        response.is_empty(),
        "{}",
        String::from_utf8_lossy(&response)
    );
    await_running(&node, 0.0).await;
    disconnect_record(&tenant, "waits").await;

    let mut stream = TcpStream::connect(node.addr()).await.unwrap();
    let request = b"GET /v1/version HTTP/1.1\r\nHost: x\r\n\r\n";
    stream.write_all(request).await.unwrap();
    stream.shutdown().await.unwrap();
    stream.read_to_end(&mut response).await.unwrap();
    assert!(response.starts_with(b"HTTP/1.1 200 OK\r\n"));
}
