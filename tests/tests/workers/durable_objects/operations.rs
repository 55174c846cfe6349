//! Objects in a healthy cluster: calls between nodes, leader changes, deploys, drains, restarts and upgrades.

use std::time::Duration;

use orama_tests::cluster::Cluster;
use orama_tests::durable_objects::{Object, Workload, WorkloadOptions, deploy};
use orama_tests::{PATIENCE, Rng, Tenant, seed, size};
use serde_json::json;

use super::failover::{THREE_NODES, start_cluster};

const SHARDS_OWNED: &str = "orama_durable_object_shards_owned";
/// The successful calls between two operations.
const PROGRESS: usize = 30;

/// All calls go through a worker. It owns no objects, and stays up while the members restart.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes much CPU time; `./check --full` runs it"]
async fn calls_through_a_worker_succeed_during_planned_changes() {
    let (mut cluster, shop) = start_cluster().await;
    let worker = cluster.add_worker().await;
    let shop = cluster.node(worker).client_for(&shop);
    large_values_and_streams_cross_nodes(&shop).await;
    leader_changes_keep_the_instance(&cluster, &shop).await;
    deploy_drain_and_restarts_fail_no_call(&mut cluster, &shop).await;

    let attempts = async |owner: &str| {
        let series = format!("orama_durable_object_call_attempts_total{{owner=\"{owner}\"}}");
        cluster.node(worker).metric(&series).await
    };
    assert!(attempts("remote").await > 0.0);
    assert_eq!(attempts("local").await, 0.0);
}

async fn large_values_and_streams_cross_nodes(shop: &Tenant) {
    let echo = Object::counter(shop, "echo");
    let length = 20_000_000;
    assert_eq!(
        echo.route("value", json!([length])).await,
        Ok(json!(length))
    );
    for (chunks, chunk_bytes) in [(20, 300), (size(4, 40), 1_000_000)] {
        let received = echo.route("stream", json!([chunks, chunk_bytes])).await;
        assert_eq!(received, Ok(json!(chunks * chunk_bytes)));
    }
}

async fn leader_changes_keep_the_instance(cluster: &Cluster, shop: &Tenant) {
    let counter = Object::counter(shop, "kept");
    counter.ok("stayAwake").await;
    let instance = counter.ok("instance").await;
    let group = cluster.group_of(0, "shop").await;
    for leader in 0..3 {
        cluster.make_leader(0, group, leader).await;
        assert_eq!(counter.ok("increment").await, leader + 1);
        assert_eq!(counter.ok("instance").await, instance);
    }
}

async fn deploy_drain_and_restarts_fail_no_call(cluster: &mut Cluster, shop: &Tenant) {
    let drained = Object::counter_owned_by(cluster.node(0), shop, "drained").await;
    assert_eq!(drained.ok("increment").await, 1);
    let options = WorkloadOptions {
        clients_per_node: 6,
        pause: Duration::from_millis(size(100, 10)),
        timeout: PATIENCE,
        aborts: false,
        bookings: true,
    };
    let mut workload = Workload::start(vec![shop.clone()], options, &mut Rng::new(seed()));
    workload.await_progress(PROGRESS).await;

    assert_eq!(drained.ok("version").await, 1);
    deploy(shop, 2).await;
    assert_eq!(drained.ok("version").await, 2);
    workload.await_progress(PROGRESS).await;

    let drain = async |path: &str| cluster.operate(1, path, json!({})).await.expect(200);
    drain("/nodes/n1/drain").await;
    cluster.node(0).await_metric(SHARDS_OWNED, 0.0).await;
    assert_eq!(drained.ok("increment").await, 2);
    workload.await_progress(PROGRESS).await;
    drain("/nodes/n1/drain?undo=1").await;

    for member in 0..3 {
        cluster.converged(THREE_NODES).await;
        cluster.stop(member).await;
        workload.await_progress(PROGRESS).await;
        cluster.start_node(member).await;
    }
    workload.await_progress(PROGRESS).await;
    workload.finish().await;
    let calls = workload.calls();
    let failed = Vec::from_iter(calls.iter().filter(|call| call.error.is_some()));
    assert!(failed.is_empty(), "of {} calls: {failed:#?}", calls.len());
}
