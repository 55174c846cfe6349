//! Who waits for an open transaction, and for how long, on members and workers.

use std::time::Duration;

use futures::future::{join_all, select_all};
use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::collector::Collector;
use orama_tests::sql::Database;
use orama_tests::{Node, Tenant, gate};
use serde_json::json;

use super::{counter, create_tables, deploy_script, expect_failure, finish, open, run};

const WORKER: usize = 3;
const NOTE: &str = "INSERT INTO notes VALUES ('meanwhile')";

async fn reached(node: &Node, limit: &str) -> f64 {
    let metric = format!("orama_sql_interactive_limits_total{{limit=\"{limit}\"}}");
    node.metric(&metric).await
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_take_turns_through_every_node() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    let members = Convergence {
        members: 3,
        voters: 3,
    };
    cluster.converged(members).await;
    let tenant = cluster.node(0).tenant("shop").await;
    let database = create_tables(&tenant).await;
    deploy_script(&tenant).await;
    assert_eq!(cluster.add_worker().await, WORKER);
    let group = cluster.group_of(0, "shop").await;
    cluster.make_leader(0, group, 0).await;
    let clients = [0, 1, 2, WORKER].map(|i| cluster.node(i).client_for(&tenant));
    for (client, n) in clients.iter().zip(1..) {
        assert_eq!(run(client, "increment").await, n);
    }

    let increments = async |client: &Tenant| {
        let add = "UPDATE counter SET n = n + 1";
        let mut conflicts = 0;
        for _ in 0..10 {
            conflicts += u32::from(!run(client, "increment").await.is_number());
            Database::for_tenant(client).exec(add, vec![]).await.done();
        }
        conflicts
    };
    let conflicts = join_all(clients.iter().chain(&clients).map(increments)).await;
    let conflicts: u32 = conflicts.iter().sum();
    // Only a machine that stalls a function for the idle limit causes one.
    let stalls = reached(cluster.node(0), "idle").await + reached(cluster.node(0), "hold").await;
    assert!(f64::from(conflicts) <= stalls, "{conflicts} conflicts");
    let mut n = 164 - conflicts;
    assert_eq!(counter(&database).await, n);

    // The commit follows the leadership.
    let running = open(&clients[WORKER], "idle").await;
    cluster.make_leader(0, group, 1).await;
    n += 1;
    assert_eq!(finish(&tenant, running).await, n);

    // A dead worker holds nobody up.
    let running = open(&clients[WORKER], "idle").await;
    running.abort();
    cluster.kill(WORKER);
    n += 1;
    assert_eq!(run(&clients[2], "increment").await, n);
    gate::release(&tenant).await;

    let running = open(&clients[2], "until a note").await;
    cluster.kill(1);
    // Ordinary writes wait for the election too.
    orama_tests::eventually(async || {
        let written = database.exec(NOTE, Vec::new()).await;
        written.ok().ok_or_else(|| "no leader".to_owned())
    })
    .await;
    let result = running.await.unwrap().to_string();
    assert!(result.contains("nothing was changed"), "{result}");
    assert_eq!(run(&clients[2], "increment").await, n + 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_transactions_delay_only_writes_and_only_within_the_limits() {
    let mut collector = Collector::start().await;
    let node = Node::builder()
        .env("OTEL_EXPORTER_OTLP_ENDPOINT", collector.url())
        .env("OTEL_BSP_SCHEDULE_DELAY", "20")
        .start()
        .await;
    let tenant = node.tenant("shop").await;
    let database = create_tables(&tenant).await;
    deploy_script(&tenant).await;
    let other = create_tables(&node.tenant("other").await).await;
    let losses = async || reached(&node, "idle").await + reached(&node, "hold").await;

    // Reads, other tenants, the platform's writes and the invocation's own do not wait for a limit.
    let running = open(&tenant, "idle").await;
    assert_eq!(counter(&database).await, 0);
    other.exec(NOTE, Vec::new()).await.done();
    let path = "/v1/functions/script/invoke?async=1";
    let queued = json!({"name": "statements", "argument": 0});
    let queued = tenant.json(reqwest::Method::POST, path, &queued).await;
    queued.expect(202);
    assert_eq!(finish(&tenant, running).await, 1);
    assert_eq!(run(&tenant, "write outside").await, 2);
    assert_eq!(losses().await, 0.0);

    // Without the lock, it commits unless its results have changed.
    assert_eq!(run(&tenant, "call a writer").await, 3);
    assert_eq!(reached(&node, "idle").await, 1.0);
    let running = open(&tenant, "busy").await;
    assert_eq!(run(&tenant, "increment").await, 4);
    assert_eq!(losses().await, 2.0);
    let result = finish(&tenant, running).await;
    expect_failure(result.as_str().unwrap(), "UNAVAILABLE", "conflicts");
    let is_wait = |it: &Collector| it.spans.iter().any(|span| span.name == "wait for lock");
    collector.until(is_wait).await;

    // Readers take no lock, and the one beyond the limit waits for nothing but room.
    let mut readers = Vec::new();
    readers.push(open(&tenant, "read only").await);
    assert_eq!(run(&tenant, "increment").await, 5);
    assert_eq!(finish(&tenant, readers.remove(0)).await, json!([4, 4]));
    assert_eq!(losses().await, 2.0);
    for _ in 0..8 {
        let caller = tenant.clone();
        readers.push(tokio::spawn(async move { run(&caller, "read only").await }));
    }
    gate::await_guests(&tenant, 8).await;
    assert_eq!(run(&tenant, "increment").await, 6);
    let result = run(&tenant, "read only").await;
    expect_failure(result.as_str().unwrap(), "UNAVAILABLE", "8 in a namespace");
    assert_eq!(reached(&node, "open").await, 1.0);

    node.await_metric("orama_sql_interactive_open", 0.0).await;
    gate::release(&tenant).await;
    for reader in readers {
        let result = reader.await.unwrap();
        expect_failure(result.as_str().unwrap(), "DEADLINE_EXCEEDED", "10 s");
    }
    assert_eq!(run(&tenant, "increment").await, 7);

    // Each of these keeps the lock for 2 s, so not all get it in time.
    let slow = Vec::from_iter((0..4).map(|_| {
        let caller = tenant.clone();
        tokio::spawn(async move { run(&caller, "busy").await })
    }));
    let (result, ..) = select_all(slow).await;
    let result = result.unwrap();
    expect_failure(result.as_str().unwrap(), "UNAVAILABLE", "lock was not free");
    assert!(reached(&node, "lock_wait").await >= 1.0);
    gate::release(&tenant).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_waits_for_room_without_the_lock() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let database = create_tables(&tenant).await;
    deploy_script(&tenant).await;
    let mut slow = Vec::new();
    for _ in 0..8 {
        slow.push(open(&tenant, "without the lock").await);
    }
    let caller = tenant.clone();
    let ninth = tokio::spawn(async move { run(&caller, "increment").await });
    // It ends at its own limit, or on a slow machine when the others have expired.
    while !ninth.is_finished() {
        database.exec(NOTE, Vec::new()).await.done();
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    ninth.await.unwrap();
    assert_eq!(reached(&node, "hold").await, 0.0);
    gate::release(&tenant).await;
    join_all(slow).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn overlapping_snapshots_do_not_let_the_log_grow_without_end() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let database = create_tables(&tenant).await;
    deploy_script(&tenant).await;
    let fill = "INSERT INTO notes SELECT '' FROM json_each('[1,2,3,4,5,6,7,8]')";
    database.exec(fill, Vec::new()).await.done();
    let mut readers = Vec::new();
    let mut rewrites = 0;
    while reached(&node, "log").await == 0.0 {
        assert!(rewrites < 200, "1.6 GB were written");
        if node.metric("orama_sql_interactive_open").await < 3.0 || rewrites % 8 == 0 {
            let caller = tenant.clone();
            readers.push(tokio::spawn(async move { run(&caller, "read only").await }));
        }
        let rewrite = "UPDATE notes SET text = randomblob(1000000)";
        database.exec(rewrite, Vec::new()).await.done();
        rewrites += 1;
    }
    let mut results = std::pin::pin!(join_all(readers));
    let results = loop {
        gate::release(&tenant).await;
        if let Ok(results) = tokio::time::timeout(Duration::from_millis(100), &mut results).await {
            break results;
        }
    };
    let results = Vec::from_iter(results.into_iter().map(|it| it.unwrap().to_string()));
    assert!(results.concat().contains("write-ahead log"), "{results:?}");
}
