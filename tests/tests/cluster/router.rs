//! Invocations are forwarded to nodes with a free slot, and are never repeated silently.

use std::time::{Duration, Instant};

use orama_proto::invocation::InvocationRecord;
use orama_tests::cluster::Cluster;
use orama_tests::{Deploy, PATIENCE, Reply, Tenant, gate, guests};
use reqwest::Method;

/// The header that names the node that ran an invocation.
const RAN_ON: &str = "x-orama-node";

/// Starts three nodes with one concurrency slot each, and deploys a function that sleeps.
async fn single_slot_cluster(sleep_ms: u64) -> (Cluster, Vec<Tenant>) {
    let cluster = Cluster::with_one_slot_each().await;
    let tenant = cluster.node(0).tenant("router").await;
    let tenants: Vec<Tenant> = (0..3)
        .map(|i| cluster.node(i).client_for(&tenant))
        .collect();
    tenant
        .deploy(Deploy::new("slow", &guests::sleeper(sleep_ms)))
        .await;
    tenant.deploy(Deploy::new("echo", &guests::echo())).await;
    // Load the modules on every node, because a peer accepts only invocations of loaded modules.
    for via in &tenants {
        via.invoke("echo", "1").await.output();
        via.invoke("slow", "").await.output();
    }
    (cluster, tenants)
}

/// The index of the node that ran an invocation.
async fn ran_on(cluster: &Cluster, reply: &Reply) -> usize {
    let header = reply.header(RAN_ON).to_owned();
    let status = cluster.status(cluster.running()[0]).await;
    let node = status
        .nodes
        .iter()
        .find(|n| n.name == header || n.id == header)
        .unwrap_or_else(|| panic!("{RAN_ON}: {header:?} is no member"));
    cluster.index(&node.name)
}

async fn records(tenant: &Tenant, function: &str, request: &str) -> Vec<InvocationRecord> {
    let logs = tenant.logs(function).await;
    let all = logs.invocations.into_iter();
    all.filter(|r| r.request_id.as_str() == request).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn invocation_without_a_free_slot_is_forwarded() {
    let (cluster, tenants) = single_slot_cluster(1).await;
    tenants[0].deploy(gate::function("held", "")).await;
    let streams = Deploy::new("streams", &guests::echo()).metadata("stream", true.into());
    tenants[0].deploy(streams).await;
    await_idle(&cluster).await;
    let reply = tenants[0].invoke("echo", "2").await;
    assert_eq!(
        ran_on(&cluster, &reply).await,
        0,
        "an idle node must run the call itself"
    );
    await_idle(&cluster).await;
    let busy = tokio::spawn({
        let tenant = tenants[0].clone();
        async move { tenant.invoke("held", "").await }
    });
    // Wait until `held` has the slot. If `echo` got it first, `held` would be forwarded.
    gate::await_guests(&tenants[0], 1).await;
    // Retry on 429: without a fresh load report from an idle peer, the invocation queues locally and times out.
    let began = Instant::now();
    let forwarded = loop {
        let reply = tenants[0].invoke("echo", "3").await;
        if reply.status != 429 {
            break reply.expect(200);
        }
        assert!(
            began.elapsed() < PATIENCE,
            "no peer accepted the invocation"
        );
    };
    assert_ne!(ran_on(&cluster, &forwarded).await, 0);
    // A streaming response cannot be forwarded, so this invocation waits for the slot.
    let streamed = tokio::spawn({
        let tenant = tenants[0].clone();
        async move { tenant.invoke("streams", "4").await }
    });
    while !streamed.is_finished() && cluster.node(0).metric("orama_invocations_queued").await == 0.0
    {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    gate::release(&tenants[0]).await;
    assert_eq!(ran_on(&cluster, &busy.await.unwrap()).await, 0);
    assert_eq!(ran_on(&cluster, &streamed.await.unwrap()).await, 0);
    // The record is found through any node.
    let began = Instant::now();
    loop {
        let found = records(&tenants[1], "echo", &forwarded.request_id()).await;
        if found.len() == 1 {
            break;
        }
        assert!(began.elapsed() < PATIENCE, "{found:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Sends a slow invocation to n1 while its slot is taken, and kills the peer that runs it. Returns n1's response.
async fn kill_peer_during_invocation(key: Option<&str>) -> (Cluster, Vec<Tenant>, Reply) {
    let (mut cluster, tenants) = single_slot_cluster(4_000).await;
    await_idle(&cluster).await;
    let busy = tokio::spawn({
        let tenant = tenants[0].clone();
        async move { tenant.invoke("slow", "").await }
    });
    await_busy(&cluster, 0).await;
    let mut request = tenants[0].request(Method::POST, "/v1/functions/slow/invoke");
    if let Some(key) = key {
        request = request.header("Idempotency-Key", key);
    }
    let forwarded = tokio::spawn(async move {
        let response = request.body("").send().await.expect("a response");
        Reply {
            status: response.status().as_u16(),
            headers: response.headers().clone(),
            body: response.bytes().await.expect("a body").to_vec(),
        }
    });
    let began = Instant::now();
    let victim = loop {
        if let Some(peer) = find_busy_node(&cluster, &[1, 2]).await {
            break peer;
        }
        assert!(
            began.elapsed() < Duration::from_secs(3),
            "the invocation runs on no peer"
        );
    };
    cluster.kill(victim);
    let reply = forwarded.await.unwrap();
    busy.await.unwrap().output();
    (cluster, tenants, reply)
}

async fn find_busy_node(cluster: &Cluster, among: &[usize]) -> Option<usize> {
    let status = cluster.status(0).await;
    among.iter().copied().find(|i| {
        let name = cluster.name(*i);
        let node = status.nodes.iter().find(|n| n.name == name);
        node.and_then(|n| n.load)
            .is_some_and(|load| load.running > 0)
    })
}

/// Waits until no node reports a running guest. Load reports lag, and a slot is released shortly after the response.
async fn await_idle(cluster: &Cluster) {
    let began = Instant::now();
    while find_busy_node(cluster, &[0, 1, 2]).await.is_some() {
        assert!(began.elapsed() < PATIENCE, "a guest is still running");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn await_busy(cluster: &Cluster, i: usize) {
    let began = Instant::now();
    while find_busy_node(cluster, &[i]).await.is_none() {
        assert!(
            began.elapsed() < Duration::from_secs(3),
            "the node runs no invocation"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invocation_on_a_killed_peer_fails_and_is_not_repeated() {
    let (cluster, tenants, reply) = kill_peer_during_invocation(None).await;
    assert!(reply.status >= 500, "{reply:?}");
    let text = reply.text().to_lowercase();
    assert!(
        text.contains("may have"),
        "the error must say that the function may have run: {reply:?}"
    );
    // The invocation is not repeated on another node, either now or in the next seconds.
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(5) {
        for i in cluster.running() {
            let found = records(&tenants[i], "slow", &reply.request_id()).await;
            let finished = found.iter().filter(|r| r.error_message.is_empty()).count();
            assert_eq!(finished, 0, "a second run: {found:?}");
        }
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invocation_with_an_idempotency_key_is_retried_when_the_peer_dies() {
    let (_cluster, _tenants, reply) = kill_peer_during_invocation(Some("order-4711")).await;
    assert_eq!(reply.output(), b"1");
}
