//! A function continues after its client has disconnected, also on another node.

use std::time::{Duration, Instant};

use orama_proto::invocation::InvocationStatus;
use orama_tests::cluster::Cluster;
use orama_tests::sql::Database;
use orama_tests::{Deploy, Node, Tenant, guests, raw};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
const FIRST: &str = "INSERT INTO visits VALUES ('start')";
const SECOND: &str = "INSERT INTO visits SELECT 'end' FROM gate";

/// Writes a row, and a second one as soon as the table `gate` has a row.
fn writes_twice() -> Vec<u8> {
    guests::wat(&format!(
        r#"(module
            (import "env" "db_execute" (func $execute (param i32 i32 i32 i32) (result i32)))
            (import "wasi_snapshot_preview1" "poll_oneoff" (func $poll (param i32 i32 i32 i32) (result i32)))
            (memory (export "memory") 1)
            (data (i32.const 1024) "{FIRST}")
            (data (i32.const 2048) "{SECOND}")
            (func (export "_start")
                (drop (call $execute (i32.const 1024) (i32.const {first}) (i32.const 0) (i32.const 0)))
                (i32.store (i32.const 80) (i32.const 1))
                (i64.store (i32.const 88) (i64.const 50000000))
                (loop $again
                    (drop (call $poll (i32.const 64) (i32.const 128) (i32.const 1) (i32.const 192)))
                    (br_if $again (i32.eqz
                        (call $execute (i32.const 2048) (i32.const {second}) (i32.const 0) (i32.const 0)))))))"#,
        first = FIRST.len(),
        second = SECOND.len(),
    ))
}

fn writes_twice_in_javascript() -> Vec<u8> {
    guests::script(&format!(
        r#"import {{ db }} from "orama";
        export default {{ async fetch() {{
            await db.exec("{FIRST}");
            do await new Promise((resolve) => setTimeout(resolve, 50));
            while ((await db.exec("{SECOND}")).rowsAffected === 0);
            return new Response("done");
        }} }};"#
    ))
}

async fn execute(tenant: &Tenant, sql: &str) {
    Database::for_tenant(tenant).exec(sql, vec![]).await.done();
}

async fn create_tables(tenant: &Tenant) {
    execute(tenant, "CREATE TABLE visits (page)").await;
    execute(tenant, "CREATE TABLE gate (id)").await;
}

async fn await_rows(tenant: &Tenant, rows: u64) {
    let database = Database::for_tenant(tenant);
    until(&format!("{rows} rows are written"), async || {
        database.value("SELECT count(*) FROM visits", vec![]).await == rows
    })
    .await;
}

async fn await_disconnects(node: &Node, count: f64) {
    until("the node has seen the disconnect", async || {
        node.metric("orama_http_requests_abandoned_total").await == count
    })
    .await;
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
        assert!(began.elapsed() < WAIT_TIMEOUT, "{description}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn await_running(node: &Node, guests: f64) {
    until(&format!("{guests} guests run"), async || {
        node.metric("orama_invocations_running").await == guests
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_function_makes_its_second_write_after_a_disconnect() {
    let node = Node::builder().arg("--max-running").arg("1").start().await;
    let tenant = node.tenant("leavers").await;
    create_tables(&tenant).await;
    let wasm = writes_twice();
    let script = writes_twice_in_javascript();
    let functions = [
        Deploy::new("f", &wasm),
        Deploy::new("f", &wasm).metadata("stream", json!(true)),
        Deploy::new("f", &script).metadata("compatibility", json!("workers")),
    ];
    for (disconnects, function) in (1..).zip(functions) {
        tenant.deploy(function.timeout(90)).await;
        let stream = start_invocation(&node, &tenant, "f").await;
        await_rows(&tenant, 1).await;
        drop(stream);
        await_disconnects(&node, f64::from(disconnects)).await;
        execute(&tenant, "INSERT INTO gate VALUES (1)").await;
        await_rows(&tenant, 2).await;
        await_running(&node, 0.0).await;
        let record = tenant.logs("f").await.invocations.remove(0);
        assert_eq!(record.status, InvocationStatus::Error);
        assert_eq!(
            record.error_message,
            "the caller disconnected before the response"
        );
        execute(&tenant, "DELETE FROM gate").await;
        execute(&tenant, "DELETE FROM visits").await;
    }
    assert_eq!(node.metric("orama_invocations_cancelled_total").await, 3.0);

    // The timeout still ends it, and frees the node's only slot.
    let endless = guests::endless();
    tenant.deploy(Deploy::new("f", &endless).timeout(3)).await;
    let stream = start_invocation(&node, &tenant, "f").await;
    await_running(&node, 1.0).await;
    drop(stream);
    await_running(&node, 0.0).await;
    let record = tenant.logs("f").await.invocations.remove(0);
    assert_eq!(record.status, InvocationStatus::Timeout);
}

/// Each node has one concurrency slot, so the second invocation is forwarded.
#[tokio::test(flavor = "multi_thread")]
async fn a_forwarded_invocation_continues_after_a_disconnect() {
    let cluster = Cluster::with_one_slot_each().await;
    let tenant = cluster.node(0).tenant("leavers").await;
    create_tables(&tenant).await;
    let wasm = writes_twice();
    tenant.deploy(Deploy::new("waits", &wasm).timeout(90)).await;
    // A node accepts forwarded invocations only for modules that it has loaded.
    tenant.deploy(Deploy::new("loads", &wasm).timeout(1)).await;
    for i in 0..3 {
        let via = cluster.node(i).client_for(&tenant);
        assert_eq!(via.invoke("loads", "").await.status, 504);
    }
    execute(&tenant, "DELETE FROM visits").await;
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
    await_rows(&tenant, 2).await;
    drop((forwarded, local));
    await_disconnects(cluster.node(0), 2.0).await;
    execute(&tenant, "INSERT INTO gate VALUES (1)").await;
    await_rows(&tenant, 4).await;
    until("no invocation runs", async || guests().await == [0.0; 3]).await;
}

/// `printf … | nc -N` closes its sending side, which looks like a disconnect. Only a response that is ready at once is
/// still sent.
#[tokio::test(flavor = "multi_thread")]
async fn half_closed_connection_counts_as_a_disconnect() {
    let node = Node::start().await;
    let tenant = node.tenant("halves").await;
    let wasm = guests::sleeper(60_000);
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
    await_disconnects(&node, 1.0).await;

    let mut stream = TcpStream::connect(node.addr()).await.unwrap();
    let request = b"GET /v1/version HTTP/1.1\r\nHost: x\r\n\r\n";
    stream.write_all(request).await.unwrap();
    stream.shutdown().await.unwrap();
    stream.read_to_end(&mut response).await.unwrap();
    assert!(response.starts_with(b"HTTP/1.1 200 OK\r\n"));
}
