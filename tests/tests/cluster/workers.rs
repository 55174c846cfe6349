//! Workers run functions and hold no data: they come and go without a trace.

use std::time::{Duration, Instant};

use orama_proto::invocation::InvocationStatus;
use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::{Deploy, Heard, Socket, Subscriber, await_record, guests};
use reqwest::Method;
use serde_json::json;

const WHOLE: Convergence = Convergence {
    members: 3,
    voters: 3,
};

/// What a member's status lacks until it has so many workers.
fn knows_workers(count: usize) -> impl Fn(&orama_proto::api::ClusterStatus) -> Option<String> {
    move |status| {
        let known = status.workers.len();
        (known != count).then(|| format!("{known} workers are known, and not {count}"))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_reaches_everything_and_leaves_nothing_but_its_records() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    cluster.converged(WHOLE).await;
    let worker = cluster.add_worker().await;
    cluster.wait_until(0, knows_workers(1)).await;
    let tenant = cluster.node(0).tenant("shop").await;
    let through = cluster.node(worker).tenant_of(&tenant);

    // Functions that were deployed through the worker run there, with the database and secrets.
    through
        .deploy(Deploy::new("database", &guests::c("database")))
        .await;
    through
        .deploy(Deploy::new("reader", &guests::secret_reader(&["malloc"])))
        .await;
    tenant.set_secret("KEY", "sésame").await;
    let before = cluster.node(worker).metric("orama_invocations_total").await;
    let reply = through.invoke("database", "").await.expect(200);
    assert!(reply.text().contains("two"), "{reply:?}");
    let secret = through.invoke("reader", "KEY").await.expect(200);
    assert!(secret.text().contains("sésame"), "{secret:?}");
    let after = cluster.node(worker).metric("orama_invocations_total").await;
    assert_eq!(after - before, 2.0, "they ran elsewhere");

    // The cache is the same everywhere.
    for (count, node) in [(1, &through), (2, &tenant), (3, &through)] {
        let visit = json!({"dmap": "counts", "key": "visits"});
        let counted = node.json(Method::POST, "/v1/cache/incr", &visit).await;
        assert_eq!(counted.expect(200).json()["value"], count);
    }

    // Messages in both directions, and a socket to a function.
    let mut here = Subscriber::open(&through, "news").await;
    let mut there = Subscriber::open(&tenant, "news").await;
    for (subscriber, text) in [(true, "from the worker"), (false, "from a member")] {
        let sender = if subscriber { &mut here } else { &mut there };
        sender.send(text).await;
        for hears in [&mut here, &mut there] {
            assert_eq!(hears.next().await, Heard::Message(text.into()));
        }
    }
    tenant.deploy(Deploy::new("room", &guests::c("room"))).await;
    let mut socket = Socket::open(&through, "room").await;
    socket.send("echo 7").await;
    assert_eq!(socket.json().await["output"], 7);

    // It dies. Nobody waits for it, and its records are on members.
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
    cluster.converged(WHOLE).await;
    let status = cluster.status(0).await;
    assert!(status.silent.is_empty() && status.groups[0].learners.is_empty());

    // The same machine comes back as another worker, and one that stops is forgotten at once.
    cluster.start_node(worker).await;
    cluster.wait_until(0, knows_workers(1)).await;
    assert_eq!(through.invoke("two", "").await.output(), b"2");
    cluster.stop(worker).await;
    cluster
        .wait_at_most(Duration::from_secs(5), 0, knows_workers(0))
        .await;
}

/// All start together, as a chart starts them.
#[tokio::test(flavor = "multi_thread")]
async fn a_worker_waits_for_the_cluster_and_does_not_help_to_form_it() {
    let mut cluster = Cluster::begin_all(3, Options::default());
    let workers = [cluster.begin_worker(), cluster.begin_worker()];
    for node in (0..3).chain(workers) {
        cluster.await_ready(node).await;
    }
    cluster.wait_until(0, knows_workers(2)).await;
    cluster.converged(WHOLE).await;
}
