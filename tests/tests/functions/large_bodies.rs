//! Large request bodies: the size limit, the shared memory budget, and forwarding.

use std::time::{Duration, Instant};

use orama_proto::error::ErrorCode;
use orama_proto::limits::MIB;
use orama_tests::cluster::Cluster;
use orama_tests::{Deploy, Node, Reply, Tenant, gate, guests};
use reqwest::{Body, Method};

/// A JSON string of the given size.
fn text(bytes: usize) -> Vec<u8> {
    let mut text = vec![b'x'; bytes];
    text[0] = b'"';
    text[bytes - 1] = b'"';
    text
}

/// A command for the `ops` guest, padded with spaces to the given size.
fn padded(command: &str, bytes: usize) -> Vec<u8> {
    let mut text = command.as_bytes().to_vec();
    text.resize(bytes, b' ');
    text
}

#[tokio::test(flavor = "multi_thread")]
async fn bodies_of_up_to_10_mib_are_accepted() {
    let node = Node::start().await;
    let tenant = node.tenant("bodies").await;
    tenant.deploy(Deploy::new("echo", &guests::c("ops"))).await;
    let largest = text(10 * MIB);
    let reply = tenant.invoke("echo", largest.clone()).await;
    assert!(reply.output() == largest, "the echo differs");

    // The same body with chunked encoding.
    let chunked = async |body: &[u8]| {
        let chunks: Vec<_> = body.chunks(100_000).map(<[u8]>::to_vec).collect();
        let stream = futures::stream::iter(chunks.into_iter().map(Ok::<_, std::io::Error>));
        let request = tenant.request(Method::POST, "/v1/functions/echo/invoke");
        let response = request
            .body(Body::wrap_stream(stream))
            .send()
            .await
            .expect("a response");
        Reply {
            status: response.status().as_u16(),
            headers: response.headers().clone(),
            body: response.bytes().await.expect("a body").to_vec(),
        }
    };
    assert!(chunked(&largest).await.output() == largest);

    let longer = text(10 * MIB + 1);
    for rejected in [
        tenant.invoke("echo", longer.clone()).await,
        chunked(&longer).await,
    ] {
        rejected.expect_error(ErrorCode::PayloadTooLarge, &["10 MiB", "10485760"]);
    }
    assert_eq!(node.metric("orama_bodies_bytes").await, 0.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn total_memory_for_bodies_is_limited() {
    let node = Node::builder()
        .arg("--body-max-bytes=6MiB")
        .arg("--body-memory-bytes=8MiB")
        .start()
        .await;
    let tenant = node.tenant("bodies").await;
    tenant.deploy(Deploy::new("ops", &guests::c("ops"))).await;
    tenant.deploy(gate::function("held", "")).await;
    let held = tokio::spawn({
        let tenant = tenant.clone();
        async move { tenant.invoke("held", text(6 * MIB)).await }
    });
    gate::await_guests(&tenant, 1).await;
    assert!(node.metric("orama_bodies_bytes").await >= (6 * MIB) as f64);
    // This request waits for memory, and is then rejected with the reason.
    let rejected = tenant.invoke("ops", padded("sleep 1", 3 * MIB)).await;
    rejected.expect_error(ErrorCode::ServiceUnavailable, &["bodies", "8 MiB"]);
    assert_eq!(node.metric("orama_bodies_refused_total").await, 1.0);
    // A body of 1 MiB still fits, and small bodies do not count against the budget.
    for bytes in [MIB, 100] {
        let reply = tenant.invoke("ops", padded("sleep 1", bytes)).await;
        assert_eq!(reply.output(), br#"{"slept":1}"#);
    }
    gate::release(&tenant).await;
    held.await.unwrap().output();
    let reply = tenant.invoke("ops", padded("sleep 1", 6 * MIB)).await;
    reply.output();
}

#[tokio::test(flavor = "multi_thread")]
async fn large_body_is_forwarded_to_a_node_with_a_free_slot() {
    let cluster = Cluster::with_one_slot_each().await;
    let tenant = cluster.node(0).tenant("bodies").await;
    tenant.deploy(Deploy::new("echo", &guests::c("ops"))).await;
    tenant
        .deploy(Deploy::new("slow", &guests::sleeper(3_000)))
        .await;
    // A node accepts forwarded invocations only for modules that it has loaded.
    for i in 0..3 {
        let via: Tenant = cluster.node(i).client_for(&tenant);
        via.invoke("echo", "1").await.output();
    }
    let largest = text(10 * MIB);
    let began = Instant::now();
    // Load reports lag, so this may take several attempts.
    loop {
        let busy = tokio::spawn({
            let tenant = tenant.clone();
            async move { tenant.invoke("slow", "").await }
        });
        while cluster.node(0).metric("orama_invocations_running").await < 1.0 {
            assert!(began.elapsed() < Duration::from_secs(30));
        }
        let reply = tenant.invoke("echo", largest.clone()).await;
        assert!(reply.output() == largest, "the echo differs");
        let ran_on = reply.header("x-orama-node").to_owned();
        busy.await.unwrap().output();
        if ran_on != cluster.name(0) {
            break;
        }
        assert!(began.elapsed() < Duration::from_secs(30), "never forwarded");
    }
}
