//! Workers run functions and hold no data, so they can join and leave at any time.

use std::time::{Duration, Instant};

use orama_proto::invocation::InvocationStatus;
use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::sql::Database;
use orama_tests::{
    Deploy, Node, Socket, Subscriber, SubscriberEvent, await_record, eventually, guests,
};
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

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_calls_the_leader_directly_and_leaves_its_statistics() {
    const CALLS: u32 = 60;
    let mut cluster = Cluster::start(3, Options::default()).await;
    cluster.converged(THREE_NODES).await;
    let worker = cluster.add_worker().await;
    let tenant = cluster.node(0).tenant("shop").await;
    let via = cluster.node(worker).client_for(&tenant);
    let database = Database::for_tenant(&via);
    let served = async |member: usize, service: &str| {
        let series = format!("orama_mesh_served_total{{service=\"{service}\"}}");
        cluster.node(member).metric(&series).await
    };
    let group = tenant_group(&cluster).await;
    for leader in [1, 2] {
        // Repeated, because a hint takes a moment to follow, and the controller may move the leader again.
        eventually(async || {
            cluster.make_leader(0, group, leader).await;
            let cache_calls = "orama_mesh_calls_total{outcome=\"ok\",service=\"live\"}";
            let sent_before = cluster.node(worker).metric(cache_calls).await;
            let writes_before = served(leader, "data").await;
            for _ in 0..CALLS {
                let visit = json!({"dmap": "counts", "key": "visits"});
                via.json(Method::POST, "/v1/cache/incr", &visit).await;
                database.exec("CREATE TABLE IF NOT EXISTS notes (text)", vec![]).await;
            }
            let per_cache_call = (cluster.node(worker).metric(cache_calls).await - sent_before) / f64::from(CALLS);
            let direct_writes = (served(leader, "data").await - writes_before) / f64::from(CALLS);
            let found = format!("{per_cache_call} calls for the cache, {direct_writes} of the writes went to the leader");
            println!("{found}");
            ((1.0..=1.1).contains(&per_cache_call) && direct_writes >= 0.9).then_some(()).ok_or(found)
        })
        .await;
    }

    tenant
        .deploy(Deploy::new("echo", &guests::echo()).metadata("stream", json!(true)))
        .await;
    for _ in 0..CALLS {
        via.invoke("echo", "1").await.expect(200);
    }
    cluster.stop(worker).await;
    let stats = tenant.get("/v1/stats").await.expect(200).json();
    assert_eq!(stats["total"]["invocations"], CALLS);
    assert_eq!(stats["functions"][0]["invocations"], CALLS);
}

async fn tenant_group(cluster: &Cluster) -> u32 {
    let list = cluster
        .node(0)
        .admin(Method::GET, "/v1/admin/namespaces", None)
        .await
        .json();
    serde_json::from_value(list["namespaces"][0]["data_group"].clone()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn saturation_follows_the_share_of_a_namespace() {
    let node = Node::builder()
        .env("ORAMA_HTTP_THREADS", "1")
        .env("ORAMA_MAX_CONNECTIONS", "64")
        .env("ORAMA_MAX_RUNNING_PER_NAMESPACE", "2")
        .start()
        .await;
    let tenant = node.tenant("shop").await;
    let connections = "orama_resource_saturation_ratio{resource=\"connections\"}";
    let mut sockets = Vec::new();
    // A namespace gets 24 of the 64 connections as WebSockets.
    for expected in [0.5, 1.0] {
        for _ in 0..12 {
            sockets.push(Subscriber::open(&tenant, "news").await);
        }
        node.await_metric(connections, expected).await;
    }
    node.await_metric("orama_saturation_ratio", 1.0).await;
    let query = format!("topic=news&api_key={}", tenant.credential);
    assert_eq!(
        Subscriber::try_open(&node.url(), &query).await.err(),
        Some(429)
    );

    tenant
        .deploy(Deploy::new("sleeps", &guests::sleeper(200_000)).timeout(300))
        .await;
    let is_full = eventually(async || {
        let slots = node
            .metric("orama_resource_saturation_ratio{resource=\"slots\"}")
            .await;
        (slots > 0.6).then_some(()).ok_or(format!("{slots}"))
    });
    tokio::select! {
        () = is_full => {}
        reply = tenant.invoke("sleeps", "") => panic!("{reply:?}"),
        reply = tenant.invoke("sleeps", "") => panic!("{reply:?}"),
    }
}
