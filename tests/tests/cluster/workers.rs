//! Workers run functions and hold no data, so they can join and leave at any time.

use std::time::{Duration, Instant};

use orama_proto::invocation::InvocationStatus;
use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::{Deploy, Socket, Subscriber, SubscriberEvent, await_record, guests};
use reqwest::Method;
use serde_json::json;

const THREE_NODES: Convergence = Convergence {
    members: 3,
    voters: 3,
};

/// A condition for `wait_until`: the status lists `count` workers.
fn knows_workers(count: usize) -> impl Fn(&orama_proto::api::ClusterStatus) -> Option<String> {
    move |status| {
        let known = status.workers.len();
        (known != count).then(|| format!("{known} workers are known, and not {count}"))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn worker_can_use_all_services_and_its_records_outlive_it() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    cluster.converged(THREE_NODES).await;
    let worker = cluster.add_worker().await;
    cluster.wait_until(0, knows_workers(1)).await;
    let tenant = cluster.node(0).tenant("shop").await;
    let via = cluster.node(worker).client_for(&tenant);

    // Functions that were deployed through the worker run there, with the database and secrets.
    via.deploy(Deploy::new("database", &guests::c("database")))
        .await;
    via.deploy(Deploy::new("reader", &guests::secret_reader(&["malloc"])))
        .await;
    tenant.set_secret("KEY", "sésame").await;
    let before = cluster.node(worker).metric("orama_invocations_total").await;
    let reply = via.invoke("database", "").await.expect(200);
    assert!(reply.text().contains("two"), "{reply:?}");
    let secret = via.invoke("reader", "KEY").await.expect(200);
    assert!(secret.text().contains("sésame"), "{secret:?}");
    let after = cluster.node(worker).metric("orama_invocations_total").await;
    assert_eq!(after - before, 2.0, "both calls must run on the worker");

    // The cache is the same everywhere.
    for (count, node) in [(1, &via), (2, &tenant), (3, &via)] {
        let visit = json!({"dmap": "counts", "key": "visits"});
        let counted = node.json(Method::POST, "/v1/cache/incr", &visit).await;
        assert_eq!(counted.expect(200).json()["value"], count);
    }

    // Pub/sub works in both directions, and so does a WebSocket to a function.
    let mut on_worker = Subscriber::open(&via, "news").await;
    let mut on_member = Subscriber::open(&tenant, "news").await;
    for (from_worker, text) in [(true, "from the worker"), (false, "from a member")] {
        let sender = if from_worker {
            &mut on_worker
        } else {
            &mut on_member
        };
        sender.send(text).await;
        for receiver in [&mut on_worker, &mut on_member] {
            assert_eq!(receiver.next().await, SubscriberEvent::Message(text.into()));
        }
    }
    tenant.deploy(Deploy::new("room", &guests::c("room"))).await;
    let mut socket = Socket::open(&via, "room").await;
    socket.send("echo 7").await;
    assert_eq!(socket.json().await["output"], 7);

    // After the worker is killed, deploys do not wait for it, and the members still have its records.
    cluster.kill(worker);
    let began = Instant::now();
    let constant = Deploy::new("two", &guests::constant("2"));
    let deployed = tenant.try_deploy(constant).await.expect(201).json();
    assert!(began.elapsed() < Duration::from_secs(10));
    assert!(
        deployed["late_nodes"].as_array().is_none_or(Vec::is_empty),
        "{deployed}"
    );
    let record = await_record(&tenant, "database", &reply.request_id()).await;
    assert_eq!(record.status, InvocationStatus::Success);
    cluster.wait_until(0, knows_workers(0)).await;
    cluster.converged(THREE_NODES).await;
    let status = cluster.status(0).await;
    assert!(status.silent.is_empty() && status.groups[0].learners.is_empty());

    // The restarted node joins as a new worker. After a graceful stop, it is removed at once.
    cluster.start_node(worker).await;
    cluster.wait_until(0, knows_workers(1)).await;
    assert_eq!(via.invoke("two", "").await.output(), b"2");
    cluster.stop(worker).await;
    cluster
        .wait_at_most(Duration::from_secs(5), 0, knows_workers(0))
        .await;
}

/// All nodes start together, as they do with the Helm chart.
#[tokio::test(flavor = "multi_thread")]
async fn a_worker_waits_for_the_cluster_and_does_not_help_to_form_it() {
    let mut cluster = Cluster::spawn_all(3, Options::default());
    let workers = [cluster.spawn_worker(), cluster.spawn_worker()];
    for node in (0..3).chain(workers) {
        cluster.await_ready(node).await;
    }
    cluster.wait_until(0, knows_workers(2)).await;
    cluster.converged(THREE_NODES).await;
}
