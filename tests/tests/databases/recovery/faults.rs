//! Recovery on three nodes: during writes, and with nodes that fail, join or run an older release.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use orama_tests::cluster::{Cluster, Options};
use orama_tests::{Rng, seed};

use super::*;

const SHOP: [&str; 5] = [
    "CREATE TABLE orders(id INTEGER PRIMARY KEY, body BLOB)",
    "CREATE TABLE stock(n INTEGER)",
    "CREATE TABLE visits(n INTEGER PRIMARY KEY)",
    "INSERT INTO orders WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 500) \
     SELECT i, randomblob(4000) FROM n",
    "INSERT INTO stock VALUES(7)",
];
const MISTAKE: [&str; 2] = ["DELETE FROM orders", "UPDATE stock SET n = 0"];
const STATE: &str = "SELECT (SELECT count(*) FROM orders) || ' ' || n FROM stock";
const STATE_BEFORE_MISTAKE: &str = "500 7";
const STATE_AFTER_MISTAKE: &str = "0 0";

/// Waits until all three replicas have the same hash and the same rows. Returns [`STATE`].
async fn agreed_state(cluster: &Cluster, shop: &Tenant) -> Value {
    cluster.converged(THREE_NODES).await;
    cluster.replicas_equal(0, "shop", 3, false).await;
    let rows = "SELECT id, hex(substr(body, 1, 8)) FROM orders UNION ALL SELECT n, '' FROM visits";
    cluster.query_results_equal(&[0, 1, 2], shop, rows).await;
    value(shop, STATE).await
}

/// Like [`agreed_state`], for a replica that missed a restore and is fenced until it has been rebuilt.
async fn rebuilt_state(cluster: &Cluster, shop: &Tenant) -> Value {
    cluster.converged(THREE_NODES).await;
    cluster.replicas_equal(0, "shop", 3, true).await;
    agreed_state(cluster, shop).await
}

/// Restores while a client inserts visits. Returns `undo_at`, and the number of acknowledged inserts.
async fn restore_during_writes(shop: &Tenant, at: Timestamp, tables: &[&str]) -> (Timestamp, u64) {
    let written = AtomicU64::new(0);
    let is_done = AtomicBool::new(false);
    let count = || written.load(Ordering::SeqCst);
    let writing = async {
        while !is_done.load(Ordering::SeqCst) {
            let insert = json!({"sql": "INSERT INTO visits VALUES(?)", "args": [count() + 1]});
            post(shop, "/v1/rqlite/exec", &insert).await.expect(200);
            written.fetch_add(1, Ordering::SeqCst);
        }
    };
    let restoring = async {
        until("writes run", async || count() > 0).await;
        let undo_at = restore(shop, at, tables).await;
        let count_after_restore = count();
        until("writes continue", async || {
            count() > count_after_restore + 1
        })
        .await;
        is_done.store(true, Ordering::SeqCst);
        undo_at
    };
    let ((), undo_at) = tokio::join!(writing, restoring);
    (undo_at, count())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_is_atomic_during_writes_and_crashes() {
    let mut rng = Rng::new(seed());
    let mut cluster = Cluster::start(3, Options::default()).await;
    cluster.converged(THREE_NODES).await;
    let shop = cluster.node(0).tenant("shop").await;
    let at = write(&shop, &SHOP).await;
    write(&shop, &MISTAKE).await;

    // Each write is either applied after the restore, or included in the state at `undo_at`.
    let (undo_at, written) = restore_during_writes(&shop, at, &[]).await;
    let range = "SELECT min(n) || ' ' || max(n) || ' ' || count(*) FROM visits";
    let undone = value_at(&shop, undo_at, "SELECT count(*) FROM visits")
        .await
        .as_u64()
        .unwrap();
    let expected_range = format!("{} {written} {}", undone + 1, written - undone);
    assert_eq!(value(&shop, range).await, expected_range);
    assert_eq!(agreed_state(&cluster, &shop).await, STATE_BEFORE_MISTAKE);

    // The restore of one table loses no write to another.
    write(&shop, &[MISTAKE[0], MISTAKE[1], "DELETE FROM visits"]).await;
    let began = Instant::now();
    let (_, written) = restore_during_writes(&shop, at, &["orders"]).await;
    let took = u64::try_from(began.elapsed().as_micros()).unwrap();
    assert_eq!(value(&shop, range).await, format!("1 {written} {written}"));
    assert_eq!(agreed_state(&cluster, &shop).await, "500 0");

    // Crash once in the first half of a restore, and once in the second half.
    for half in 0..2 {
        write(&shop, &MISTAKE).await;
        let request = shop.request(Method::POST, RESTORE).json(&json!({"at": at}));
        let restoring = tokio::spawn(request.send());
        let delay = (half * took + rng.below(took)) / 2;
        tokio::time::sleep(Duration::from_micros(delay)).await;
        cluster.kill_all();
        let response = restoring.await.unwrap();
        let is_acknowledged = response.is_ok_and(|response| response.status() == 200);
        for node in 0..3 {
            cluster.spawn(node);
        }
        for node in 0..3 {
            cluster.await_ready(node).await;
        }
        let state = agreed_state(&cluster, &shop).await;
        println!("killed after {delay} of {took} µs: {state}");
        assert!(
            state == STATE_BEFORE_MISTAKE || (state == STATE_AFTER_MISTAKE && !is_acknowledged),
            "{state}"
        );
    }
    write(&shop, &MISTAKE).await;
    restore(&shop, at, &[]).await;
    assert_eq!(agreed_state(&cluster, &shop).await, STATE_BEFORE_MISTAKE);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_works_without_the_old_leader_and_through_a_new_member() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    cluster.allow_error(MISSED_RESTORE);
    cluster.converged(THREE_NODES).await;
    let shop = cluster.node(0).tenant("shop").await;
    let at = write(&shop, &SHOP).await;
    let group = cluster.group_of(0, "shop").await;
    cluster.make_leader(0, group, 1).await;
    write(&shop, &MISTAKE).await;

    // The replica that missed the restore gets it when it returns.
    cluster.kill(1);
    until("there is a new leader", async || {
        cluster.leader(0, group).await.is_some_and(|node| node != 1)
    })
    .await;
    let undo_at = restore(&shop, at, &[]).await;
    assert_eq!(value(&shop, STATE).await, STATE_BEFORE_MISTAKE);
    cluster.start_node(1).await;
    assert_eq!(rebuilt_state(&cluster, &shop).await, STATE_BEFORE_MISTAKE);

    // A member that joins with an empty disk and becomes leader can serve history from before it joined.
    cluster.kill(2);
    cluster.wipe(2);
    cluster.start_node(2).await;
    assert_eq!(rebuilt_state(&cluster, &shop).await, STATE_BEFORE_MISTAKE);
    cluster.make_leader(0, group, 2).await;
    let joined = cluster.node(2).client_for(&shop);
    assert!(history(&joined).await.since.unwrap() <= at);
    assert_eq!(value_at(&joined, at, STATE).await, STATE_BEFORE_MISTAKE);
    restore(&joined, undo_at, &[]).await;
    assert_eq!(agreed_state(&cluster, &shop).await, STATE_AFTER_MISTAKE);

    let worker = cluster.add_worker().await;
    let worker = cluster.node(worker).client_for(&shop);
    restore(&worker, at, &["stock"]).await;
    assert_eq!(value(&shop, STATE).await, "0 7");
}
