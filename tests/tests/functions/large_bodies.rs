//! Bodies of invocations: how large one may be, how much all of them may take
//! together, and that size is no reason to stay on a busy node.

use std::time::{Duration, Instant};

use orama_proto::error::ErrorCode;
use orama_proto::limits::MIB;
use orama_tests::cluster::Cluster;
use orama_tests::{Deploy, Node, Reply, Tenant, gate, guests};
use reqwest::{Body, Method};

/// JSON text of so many bytes.
fn text(bytes: usize) -> Vec<u8> {
    let mut text = vec![b'x'; bytes];
    (text[0], text[bytes - 1]) = (b'"', b'"');
    text
}

/// An order for the function, with blanks up to so many bytes.
fn padded(order: &str, bytes: usize) -> Vec<u8> {
    let mut text = order.as_bytes().to_vec();
    text.resize(bytes, b' ');
    text
}

#[tokio::test(flavor = "multi_thread")]
async fn ten_mebibytes_go_in_and_come_out() {
    let node = Node::start().await;
    let tenant = node.tenant("bodies").await;
    tenant.deploy(Deploy::new("echo", &guests::c("ops"))).await;
    let largest = text(10 * MIB);
    let reply = tenant.invoke("echo", largest.clone()).await;
    assert!(reply.output() == largest, "it came back changed");

    // Without a length, in pieces.
    let chunked = async |body: &[u8]| {
        let pieces: Vec<_> = body.chunks(100_000).map(<[u8]>::to_vec).collect();
        let stream = futures::stream::iter(pieces.into_iter().map(Ok::<_, std::io::Error>));
        let request = tenant.request(Method::POST, "/v1/functions/echo/invoke");
        let answer = request.body(Body::wrap_stream(stream)).send();
        let answer = answer.await.expect("an answer");
        Reply {
            status: answer.status().as_u16(),
            headers: answer.headers().clone(),
            body: answer.bytes().await.expect("a body").to_vec(),
        }
    };
    assert!(chunked(&largest).await.output() == largest);

    let longer = text(10 * MIB + 1);
    for refused in [
        tenant.invoke("echo", longer.clone()).await,
        chunked(&longer).await,
    ] {
        refused.expect_error(ErrorCode::PayloadTooLarge, &["10 MiB", "10485760"]);
    }
    assert_eq!(node.metric("orama_bodies_bytes").await, 0.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn all_bodies_together_have_a_bound() {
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
    // It waits for room, and is told why there is none.
    let refused = tenant.invoke("ops", padded("sleep 1", 3 * MIB)).await;
    refused.expect_error(ErrorCode::ServiceUnavailable, &["bodies", "8 MiB"]);
    assert_eq!(node.metric("orama_bodies_refused_total").await, 1.0);
    // There is room for this one, and small ones need none.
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
async fn a_large_body_is_handed_on_to_a_node_with_a_place() {
    let cluster = Cluster::with_one_place_each().await;
    let tenant = cluster.node(0).tenant("bodies").await;
    tenant.deploy(Deploy::new("echo", &guests::c("ops"))).await;
    tenant
        .deploy(Deploy::new("slow", &guests::sleeper(3_000)))
        .await;
    // A node takes an invocation of others only when it has loaded the module.
    for i in 0..3 {
        let through: Tenant = cluster.node(i).tenant_of(&tenant);
        through.invoke("echo", "1").await.output();
    }
    let largest = text(10 * MIB);
    let began = Instant::now();
    // What nodes know of each other's load is a moment old, so it may take a second try.
    loop {
        let busy = tokio::spawn({
            let tenant = tenant.clone();
            async move { tenant.invoke("slow", "").await }
        });
        while cluster.node(0).metric("orama_invocations_running").await < 1.0 {
            assert!(began.elapsed() < Duration::from_secs(30));
        }
        let reply = tenant.invoke("echo", largest.clone()).await;
        assert!(reply.output() == largest, "it came back changed");
        let ran_on = reply.header("x-orama-node").to_owned();
        busy.await.unwrap().output();
        if ran_on != cluster.name(0) {
            break;
        }
        assert!(began.elapsed() < Duration::from_secs(30), "it stays here");
    }
}
