//! The order in which waiting invocations are served, before and after their function's clients give up.

use std::time::Duration;

use orama_tests::{Node, PATIENCE, Tenant, gate, raw};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const QUEUED: &str = "orama_invocations_queued";
const ABANDONED: &str = "orama_invocations_abandoned_total";
const REORDERED: &str = "orama_invocations_reordered_total";

async fn send(node: &Node, tenant: &Tenant) -> TcpStream {
    let path = "/v1/functions/gated/invoke";
    let request = raw::head("POST", path, &tenant.credential, "application/json", 0);
    let mut stream = TcpStream::connect(node.addr()).await.unwrap();
    stream.write_all(&request).await.unwrap();
    stream
}

/// Sends a request, and returns when it waits for a slot.
async fn enqueue(node: &Node, tenant: &Tenant) -> TcpStream {
    let before = node.metric(QUEUED).await;
    let stream = send(node, tenant).await;
    node.await_metric(QUEUED, before + 1.0).await;
    stream
}

/// Releases the only running guest, which must be this client's.
async fn expect_next(tenant: &Tenant, mut client: TcpStream) {
    gate::await_guests(tenant, 1).await;
    gate::release(tenant).await;
    let mut response = String::new();
    let read = tokio::time::timeout(PATIENCE, client.read_to_string(&mut response)).await;
    read.expect("another client was served first").unwrap();
    assert!(response.starts_with("HTTP/1.1 200 "), "{response}");
}

#[tokio::test(flavor = "multi_thread")]
async fn newest_invocation_goes_first_only_after_clients_gave_up() {
    let builder = Node::builder().arg("--max-running").arg("1");
    let node = builder.arg("--max-queue-wait").arg("600s").start().await;
    let tenant = node.tenant("crowd").await;
    tenant.deploy(gate::function("gated", "")).await;
    let first = send(&node, &tenant).await;
    gate::await_guests(&tenant, 1).await;
    let second = enqueue(&node, &tenant).await;
    let third = enqueue(&node, &tenant).await;
    let mut leavers = Vec::new();
    for _ in 0..3 {
        leavers.push(enqueue(&node, &tenant).await);
    }
    // Both sleeps give the waiters a minimum age. On a slow machine, the learned patience grows with their ages.
    tokio::time::sleep(Duration::from_secs(3)).await;

    // Nobody has given up, so a long queue is served in order.
    expect_next(&tenant, first).await;
    expect_next(&tenant, second).await;
    assert_eq!(node.metric(REORDERED).await, 0.0);

    let older = enqueue(&node, &tenant).await;
    tokio::time::sleep(Duration::from_millis(250)).await;
    let newer = enqueue(&node, &tenant).await;
    drop(leavers);
    node.await_metric(ABANDONED, 3.0).await;
    for client in [third, newer, older] {
        expect_next(&tenant, client).await;
    }
    assert_eq!(node.metric(REORDERED).await, 1.0);
    assert_eq!(node.metric(ABANDONED).await, 3.0);
    assert_eq!(node.metric("orama_invocations_refused_total").await, 0.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_gives_up_even_if_its_guest_outlives_it() {
    let builder = Node::builder().arg("--max-running").arg("1");
    let node = builder.arg("--max-queue-wait").arg("600s").start().await;
    let tenant = node.tenant("crowd").await;
    let function = gate::function("gated", "").metadata("compatibility", "workers".into());
    tenant.deploy(function).await;
    // A client counts only if it spent half of its time in the queue, so a slow machine needs a longer wait.
    for seconds in [1, 4, 16] {
        let first = send(&node, &tenant).await;
        gate::await_guests(&tenant, 1).await;
        let leaver = enqueue(&node, &tenant).await;
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        expect_next(&tenant, first).await;
        gate::await_guests(&tenant, 1).await;
        drop(leaver);
        node.await_metric("orama_http_requests_in_flight", 0.0)
            .await;
        gate::release(&tenant).await;
        node.await_metric("orama_invocations_running", 0.0).await;
        if node.metric(ABANDONED).await == 1.0 {
            return;
        }
    }
    panic!("the client was not counted");
}
