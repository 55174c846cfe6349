//! Machines that return from snapshots, or are cloned, while the others have moved on.

use std::path::Path;

use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::sql::Database;
use orama_tests::{Node, Orama, PATIENCE, Tenant};
use serde_json::{Value, json};

use crate::network::until;
use crate::recovery::{copy, restore_copy, save_copy};

const THREE_NODES: Convergence = Convergence {
    members: 3,
    voters: 3,
};
const NEWEST: usize = 2;
const ALREADY_RUNNING: &str = "another process with this node's identity is running";

async fn start_shop() -> (Cluster, Tenant) {
    let mut cluster = Cluster::start(3, Options::default()).await;
    cluster.converged(THREE_NODES).await;
    for error in ["has diverged", "has acknowledged changes", ALREADY_RUNNING] {
        cluster.allow_error(error);
    }
    let shop = cluster.node(0).tenant("shop").await;
    let create = "CREATE TABLE orders (side TEXT)";
    let database = Database::for_tenant(&shop);
    database.exec(create, vec![]).await.done();
    (cluster, shop)
}

async fn insert(node: &Node, shop: &Tenant, side: &str, count: usize) {
    let database = Database::for_tenant(&node.client_for(shop));
    for _ in 0..count {
        let insert = database.exec("INSERT INTO orders VALUES (?)", vec![json!(side)]);
        insert.await.done();
    }
}

async fn sides(node: &Node, shop: &Tenant) -> Value {
    let database = Database::for_tenant(&node.client_for(shop));
    let sql = "SELECT group_concat(side || ':' || n) FROM (SELECT side, count(*) AS n FROM orders GROUP BY side)";
    database.value(sql, vec![]).await
}

/// Copies the directories of running nodes, as a snapshot of their disks does.
fn snapshot(cluster: &Cluster, nodes: &[usize], to: &Path) {
    for i in nodes {
        cluster.node(*i).pause();
        save_copy(cluster, *i, to);
        cluster.node(*i).resume();
    }
}

/// Leaves 20 acknowledged rows only on the stopped node [`NEWEST`], and has the others write 30 different ones.
async fn lose_rows() -> (Cluster, Tenant) {
    let (mut cluster, shop) = start_shop().await;
    let snapshots = tempfile::tempdir().unwrap();
    snapshot(&cluster, &[0, 1], snapshots.path());
    insert(cluster.node(NEWEST), &shop, "lost", 20).await;
    cluster.kill_all();
    for i in 0..2 {
        restore_copy(&cluster, i, snapshots.path());
        cluster.spawn(i);
    }
    for i in 0..2 {
        cluster.await_ready(i).await;
    }
    insert(cluster.node(0), &shop, "later", 30).await;
    (cluster, shop)
}

/// Starts a node, and returns its log once it has exited with an error. It may get ready first.
async fn start_and_fail(cluster: &mut Cluster, i: usize) -> String {
    cluster.spawn(i);
    let status = cluster.node_mut(i).wait(PATIENCE).await;
    assert_eq!(status.code(), Some(1), "{}", cluster.node(i).log_tail());
    cluster.node(i).log()
}

/// A cluster whose third member has stopped, because the others lack its rows.
pub(crate) async fn diverged_cluster() -> Cluster {
    let (mut cluster, _) = lose_rows().await;
    start_and_fail(&mut cluster, NEWEST).await;
    cluster
}

async fn recover(cluster: &Cluster, flags: &[&str], nodes: &[usize]) -> String {
    let mut args = [&["node", "recover"], flags, &["--data-dir"]].concat();
    args.extend(
        nodes
            .iter()
            .map(|i| cluster.node(*i).data_dir().to_str().unwrap()),
    );
    Orama::new().ok(&args).await
}

/// How many sides `node recover` lists for the shop's group. Other groups may have diverged too.
fn side_count(report: &str) -> usize {
    let heading = ": the databases of shop\n";
    let (_, rest) = report.split_once(heading).expect(report);
    rest.lines()
        .take_while(|line| line.starts_with("    up to entry"))
        .count()
}

async fn assert_divergence_is_reported(cluster: &Cluster, via: usize) {
    let metric = "orama_cluster_members_diverged";
    cluster.node(via).await_metric(metric, 1.0).await;
    let status = cluster.operator(via).run(&["cluster", "status"]).await;
    let text = status.expect_code(1).all();
    assert!(
        text.contains("PROBLEM: n3 has stopped, because it has acknowledged"),
        "{text}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_copy_of_acknowledged_rows_survives_and_can_be_chosen() {
    let (mut cluster, shop) = lose_rows().await;
    let log = start_and_fail(&mut cluster, NEWEST).await;
    assert!(log.contains("Do not empty its directory"), "{log}");
    assert_divergence_is_reported(&cluster, 0).await;
    cluster.stop(1).await;
    cluster.start_node(1).await;
    assert_divergence_is_reported(&cluster, 1).await;

    // The mark stops it without its peers too.
    cluster.kill_all();
    let failure = cluster.try_start_node(NEWEST).await.unwrap_err().stderr;
    assert!(failure.contains("has diverged (in "), "{failure}");
    let report = recover(&cluster, &[], &[0, 1, NEWEST]).await;
    assert_eq!(side_count(&report), 2, "{report}");
    assert!(
        !report.contains("Start from") && !report.contains("furthest"),
        "{report}"
    );

    // The other directories have more entries in a later term, and still replace nothing.
    recover(&cluster, &["--yes"], &[NEWEST, 0]).await;
    cluster.start_node(NEWEST).await;
    assert_eq!(sides(cluster.node(NEWEST), &shop).await, "lost:20");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_worker_reports_the_divergence_and_its_backups_prune_nothing() {
    let (mut cluster, _) = lose_rows().await;
    let backups = tempfile::tempdir().unwrap();
    let backup = ["backup", backups.path().to_str().unwrap(), "--keep", "1"];
    let key = "BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=";
    cluster
        .operator(0)
        .env("ORAMA_BACKUP_KEY", key)
        .ok(&backup)
        .await;
    start_and_fail(&mut cluster, NEWEST).await;
    assert_divergence_is_reported(&cluster, 0).await;

    let worker = cluster.add_worker().await;
    until("the worker's status names the divergence", async || {
        let status = cluster.operator(worker).run(&["cluster", "status"]).await;
        status.all().contains("PROBLEM: n3 has stopped")
    })
    .await;
    let operator = cluster.operator(worker).env("ORAMA_BACKUP_KEY", key);
    let output = operator.run(&backup).await.expect_code(9).all();
    let gap = "the changes of n3, which had diverged";
    assert!(output.contains(gap), "{output}");
    assert!(output.contains("no backup was pruned"), "{output}");
    let list = ["backup", "list", backups.path().to_str().unwrap()];
    let listed = operator.run(&list).await.all();
    assert_eq!(listed.matches(gap).count(), 1, "{listed}");
    let kept = std::fs::read_dir(backups.path().join("backups")).unwrap();
    assert_eq!(kept.count(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_restored_side_can_be_kept_after_an_export_of_the_other() {
    let (mut cluster, shop) = lose_rows().await;
    // The logs show the divergence before any node has noticed it.
    cluster.kill_all();
    let report = recover(&cluster, &[], &[0, NEWEST]).await;
    assert!(report.contains("have diverged"), "{report}");
    cluster.spawn(0);
    cluster.spawn(1);
    cluster.await_ready(0).await;
    cluster.await_ready(1).await;
    start_and_fail(&mut cluster, NEWEST).await;

    let copied = cluster.add_later();
    copy(
        cluster.node(NEWEST).data_dir(),
        cluster.node(copied).data_dir(),
    );
    recover(&cluster, &["--yes"], &[copied]).await;
    let standalone = cluster.node_mut(copied);
    standalone.reconfigure(|builder| builder.without_env("ORAMA_CLUSTER_SECRET"));
    standalone.start_again().await;
    assert_eq!(sides(standalone, &shop).await, "lost:20");
    cluster.kill(copied);

    cluster.wipe(NEWEST);
    cluster.start_node(NEWEST).await;
    let status = ["cluster", "status", "--wait"];
    cluster.operator(0).ok(&status).await;
    let metric = "orama_cluster_members_diverged";
    cluster.node(0).await_metric(metric, 0.0).await;
    assert_eq!(sides(cluster.node(NEWEST), &shop).await, "later:30");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_restore_of_one_member_can_be_undone() {
    let (mut cluster, shop) = start_shop().await;
    let snapshots = tempfile::tempdir().unwrap();
    let newer = tempfile::tempdir().unwrap();
    snapshot(&cluster, &[0], snapshots.path());
    cluster.stop(1).await;
    insert(cluster.node(NEWEST), &shop, "lost", 20).await;
    cluster.kill_all();
    for i in 0..2 {
        save_copy(&cluster, i, newer.path());
    }
    restore_copy(&cluster, 0, snapshots.path());
    cluster.spawn(0);
    cluster.start_node(1).await;
    cluster.await_ready(0).await;
    insert(cluster.node(0), &shop, "later", 1).await;
    start_and_fail(&mut cluster, NEWEST).await;

    cluster.kill_all();
    for i in 0..2 {
        restore_copy(&cluster, i, newer.path());
    }
    // This directory only ends earlier, and has no entry of another term.
    let report = recover(&cluster, &[], &[1, NEWEST]).await;
    assert_eq!(side_count(&report), 2, "{report}");
    cluster.spawn(0);
    cluster.start_node(1).await;
    cluster.await_ready(0).await;
    cluster.wipe(NEWEST);
    cluster.start_node(NEWEST).await;
    let status = ["cluster", "status", "--wait"];
    cluster.operator(0).ok(&status).await;
    for i in 0..3 {
        assert_eq!(sides(cluster.node(i), &shop).await, "lost:20");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_joined_after_the_snapshot_is_reported() {
    let mut cluster = Cluster::founder(Options::default()).await;
    let snapshots = tempfile::tempdir().unwrap();
    snapshot(&cluster, &[0], snapshots.path());
    let joined = cluster.add().await;
    for error in ["has diverged", "has acknowledged changes"] {
        cluster.allow_error(error);
    }
    for number in 0..5 {
        cluster.node(joined).tenant(&format!("shop{number}")).await;
    }
    cluster.stop(joined).await;
    cluster.kill(0);
    restore_copy(&cluster, 0, snapshots.path());
    cluster.start_node(0).await;
    let log = start_and_fail(&mut cluster, joined).await;
    assert!(log.contains("Do not empty its directory"), "{log}");
    let status = cluster.operator(0).run(&["cluster", "status"]).await;
    assert!(status.expect_code(1).all().contains("n2 has stopped"));

    cluster.wipe(joined);
    cluster.start_node(joined).await;
    let metric = "orama_cluster_members_diverged";
    cluster.node(0).await_metric(metric, 0.0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clones_lose_against_the_running_members() {
    let (mut cluster, shop) = start_shop().await;
    let snapshots = tempfile::tempdir().unwrap();
    snapshot(&cluster, &[0, 1, 2], snapshots.path());
    insert(cluster.node(0), &shop, "production", 1).await;
    for original in 0..3 {
        let clone = cluster.add_later();
        cluster.node(clone).allow_error(ALREADY_RUNNING);
        let snapshot = snapshots.path().join(cluster.name(original));
        copy(&snapshot, cluster.node(clone).data_dir());
        for _ in 0..2 {
            let log = start_and_fail(&mut cluster, clone).await;
            assert!(log.contains("Stop the copy"), "{log}");
        }
        insert(cluster.node(original), &shop, "production", 1).await;
    }
    // The clones have left nothing that would keep an original from restarting.
    for i in 0..3 {
        cluster.kill(i);
        cluster.start_node(i).await;
    }
    cluster.converged(THREE_NODES).await;
    assert_eq!(sides(cluster.node(0), &shop).await, "production:4");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_replaces_a_silent_member_which_then_exits_with_an_error() {
    let (mut cluster, shop) = start_shop().await;
    cluster.allow_error("its data directory is an older copy");
    let moved = cluster.add_later();
    cluster.node(NEWEST).pause();
    copy(
        cluster.node(NEWEST).data_dir(),
        cluster.node(moved).data_dir(),
    );
    let name = cluster.name(NEWEST);
    let node = cluster.node_mut(moved);
    node.reconfigure(|builder| builder.env("ORAMA_NODE_NAME", name));
    cluster.start_node(moved).await;

    cluster.node(NEWEST).resume();
    let status = cluster.node_mut(NEWEST).wait(PATIENCE).await;
    assert_eq!(status.code(), Some(1));
    let database = Database::for_tenant(&cluster.node(moved).client_for(&shop));
    until("the copy serves writes", async || {
        let insert = database.exec("INSERT INTO orders VALUES ('moved')", vec![]);
        insert.await.is_done()
    })
    .await;
}
