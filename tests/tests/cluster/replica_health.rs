//! A replica that is stopped or fenced counts as unusable, and a node whose log has failed exits.

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::disk_faults::{Area, DiskFaults};
use orama_tests::sql::{Database, SqlOutcome};
use orama_tests::{Acknowledged, Node, PATIENCE, Tenant, eventually, http_client};
use reqwest::Method;
use serde_json::json;

/// The only data group.
const GROUP: u32 = 1;
/// Every part of a node may complain about a broken disk.
const ANY_ERROR: &str = "";
const INSERT: &str = "INSERT INTO visits VALUES (?)";

/// Creates the database of `shop`, and waits until every member has it.
async fn create_shop(cluster: &Cluster) -> Tenant {
    let shop = cluster.node(0).tenant("shop").await;
    let database = Database::for_tenant(&shop);
    for sql in [
        "CREATE TABLE visits(id INTEGER PRIMARY KEY)",
        "CREATE TABLE trap AS SELECT 1 AS n",
    ] {
        database.exec(sql, vec![]).await.done();
    }
    let members = cluster.len();
    cluster.replicas_equal(0, "shop", members, false).await;
    shop
}

fn database_via(cluster: &Cluster, i: usize, tenant: &Tenant) -> Database {
    Database::for_tenant(&cluster.node(i).client_for(tenant))
}

/// Corrupts the table `trap` on one node, and prevents rebuilds there. The node notices nothing until [`fence`].
async fn set_trap(cluster: &mut Cluster, faults: &DiskFaults, i: usize) {
    cluster.stop(i).await;
    let node = cluster.node(i);
    let live = node.data_dir().join(format!("databases/{GROUP:08x}/live"));
    let mut files = live.read_dir().unwrap().map(|file| file.unwrap().path());
    let path = files
        .find(|path| {
            let name = path.file_name().unwrap().to_string_lossy();
            name.starts_with("shop.") && name.ends_with(".db")
        })
        .expect("the database of shop");
    let connection = rusqlite::Connection::open(&path).unwrap();
    let sql = "SELECT (rootpage - 1) * page_size FROM sqlite_master, pragma_page_size WHERE name = 'trap'";
    let offset: u32 = connection.query_row(sql, [], |row| row.get(0)).unwrap();
    // Closing moves all pages from the write-ahead log into the file.
    connection.close().unwrap();
    let file = File::options().write(true).open(&path).unwrap();
    file.write_all_at(&[0xa5; 32], offset.into()).unwrap();

    node.allow_error("a database is damaged");
    node.allow_error("a database is fenced");
    faults.fail(node, Area::Rebuilds(GROUP));
    cluster.start_node(i).await;
}

/// Makes a node read its corrupt table, and waits until it has fenced the database.
async fn fence(cluster: &Cluster, i: usize, shop: &Tenant) {
    let database = database_via(cluster, i, shop);
    eventually(async || {
        let read = database
            .query_at("none", "SELECT n FROM trap", vec![])
            .await;
        let replicas = cluster.replicas_of(i, GROUP, "shop").await;
        if replicas.iter().any(|replica| replica.fenced.is_some()) {
            Ok(())
        } else {
            Err(format!("not fenced after {read:?}: {replicas:?}"))
        }
    })
    .await;
}

async fn visits(database: &Database) -> BTreeSet<u64> {
    let sql = "SELECT id FROM visits";
    let attempt = async || match database.query(sql, vec![]).await {
        SqlOutcome::Done(rows) => Ok(rows),
        failed => Err(format!("{failed:?}")),
    };
    let rows = eventually(attempt).await;
    rows.iter().map(|row| row["id"].as_u64().unwrap()).collect()
}

async fn await_log(node: &Node, words: &str) {
    let is_logged = || node.log().contains(words).then_some(());
    eventually(async || is_logged().ok_or(format!("{words:?} is not logged"))).await;
}

/// Asserts that the CLI reports the replica on n2, and lets only n2 be stopped.
async fn assert_only_n2_may_stop(cluster: &Cluster, problem: &str, defect: &str) {
    for other in [0, 2] {
        eventually(async || {
            let refusal = cluster.status_without(0, other).await.expect_code(1).stderr;
            let is_explained = refusal.contains(&format!("a replica on n2 {defect}"));
            is_explained.then_some(()).ok_or(refusal)
        })
        .await;
    }
    let operator = cluster.operator(0);
    eventually(async || {
        let status = operator.run(&["cluster", "status"]).await.expect_code(1);
        let is_reported = status.stdout.contains(problem);
        is_reported.then_some(()).ok_or(status.stdout)
    })
    .await;
    cluster.await_may_stop(0, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_replica_does_not_stand_in_for_another() {
    let faults = DiskFaults::default();
    let cluster = Cluster::start(3, faults.options(1)).await;
    let shop = create_shop(&cluster).await;
    cluster.make_leader(0, GROUP, 0).await;
    cluster.node(1).allow_error(ANY_ERROR);
    faults.fail(cluster.node(1), Area::Replica(GROUP));
    let database = Database::for_tenant(&shop);
    database.exec(INSERT, vec![json!(1)]).await.done();
    await_log(cluster.node(1), "the group stops on this node").await;

    let problem = "n2 has stopped its replica of data-1";
    assert_only_n2_may_stop(&cluster, problem, "has stopped").await;
    let log = cluster.node(1).log();
    assert!(!log.contains("the group has stopped;"), "logged twice");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fenced_replica_does_not_stand_in_for_another_but_fails_no_probe() {
    let faults = DiskFaults::default();
    let mut cluster = Cluster::start(3, faults.options(1)).await;
    let shop = create_shop(&cluster).await;
    set_trap(&mut cluster, &faults, 1).await;
    fence(&cluster, 1, &shop).await;

    let problem = "n2 has fenced the database of shop";
    assert_only_n2_may_stop(&cluster, problem, "has a fenced database").await;
    let node = cluster.node(1);
    let probes = ["livez", "readyz", "quorumz"].map(|it| format!("{}/{it}", node.metrics_url()));
    for url in probes.into_iter().chain([format!("{}/health", node.url())]) {
        let response = http_client().get(&url).send().await.unwrap();
        assert_eq!(response.status(), 200, "{url}");
    }

    faults.heal_all();
    cluster.await_may_stop(0, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fenced_leader_hands_over_and_cannot_be_made_leader_again() {
    let faults = DiskFaults::default();
    let mut cluster = Cluster::start(3, faults.options(1)).await;
    let shop = create_shop(&cluster).await;
    set_trap(&mut cluster, &faults, 0).await;
    cluster.make_leader(1, GROUP, 0).await;

    let next_id = AtomicU64::new(0);
    let is_done = AtomicBool::new(false);
    let write = async |via: usize| {
        let database = database_via(&cluster, via, &shop);
        let mut outcomes = Vec::new();
        while !is_done.load(Ordering::SeqCst) {
            let id = next_id.fetch_add(1, Ordering::SeqCst);
            outcomes.push((id, database.exec(INSERT, vec![json!(id)]).await));
        }
        outcomes
    };
    let await_writes = async || {
        let target = next_id.load(Ordering::SeqCst) + 10;
        let has_advanced = || (next_id.load(Ordering::SeqCst) > target).then_some(());
        eventually(async || has_advanced().ok_or("the writes hang".to_owned())).await;
    };
    let disturb = async {
        await_writes().await;
        fence(&cluster, 0, &shop).await;
        eventually(async || match cluster.leader(1, GROUP).await {
            Some(1 | 2) => Ok(()),
            leader => Err(format!("the leader is {leader:?}")),
        })
        .await;
        eventually(async || {
            let path = format!("/groups/{GROUP}/transfer");
            let reply = cluster.operate(1, &path, json!({"node": "n1"})).await;
            assert_ne!(reply.status, 200, "a fenced replica was made leader");
            let is_explained = reply.text().contains("has a fenced database");
            is_explained.then_some(()).ok_or(format!("{reply:?}"))
        })
        .await;
        await_writes().await;
        is_done.store(true, Ordering::SeqCst);
    };
    let (via_n2, via_n3, ()) = tokio::join!(write(1), write(2), disturb);

    let committed = visits(&database_via(&cluster, 1, &shop)).await;
    for outcomes in [via_n2, via_n3] {
        let mut misreported = outcomes;
        misreported.retain(|(id, outcome)| outcome.is_done() != committed.contains(id));
        // A client has one write in flight, which may have been in the log when the fence fell.
        assert!(
            matches!(misreported[..], [] | [(_, SqlOutcome::Unknown(_))]),
            "{misreported:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fenced_leader_commits_no_forwarded_write_that_it_reports_as_failed() {
    let faults = DiskFaults::default();
    // Of two members only one votes, so the leader has no successor.
    let mut cluster = Cluster::founder(faults.options(1)).await;
    cluster.add().await;
    let shop = create_shop(&cluster).await;
    set_trap(&mut cluster, &faults, 0).await;
    let via_follower = database_via(&cluster, 1, &shop).timeout(PATIENCE);
    assert_eq!(visits(&via_follower).await, BTreeSet::new());
    fence(&cluster, 0, &shop).await;

    let outcome = via_follower.exec(INSERT, vec![json!(1)]).await;
    let expected = match outcome {
        SqlOutcome::Done(_) => BTreeSet::from([1]),
        SqlOutcome::Rejected(_) => BTreeSet::new(),
        _ => panic!("the write must succeed or be rejected: {outcome:?}"),
    };
    assert_eq!(visits(&via_follower).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_disk_fails_rejects_a_revoked_key_and_exits_and_is_replaced() {
    let faults = DiskFaults::default();
    let options = Options {
        args: vec!["--replace-after".into(), "3s".into()],
        ..faults.options(1)
    };
    let mut cluster = Cluster::start(3, options).await;
    let spare = cluster.add().await;
    let four_nodes = Convergence {
        members: 4,
        voters: 3,
    };
    cluster.converged(four_nodes).await;
    cluster.make_leader(0, 0, 0).await;
    let mut shop = Acknowledged::create(cluster.node(0), "shop").await;
    let keys = "/v1/admin/namespaces/shop/keys";
    let label = Some(json!({"label": "leaked"}));
    let key = cluster
        .node(0)
        .admin(Method::POST, keys, label)
        .await
        .expect(201)
        .json();
    let leaked = shop
        .client
        .with_credential(key["api_key"].as_str().unwrap());
    let broken = 1;
    let leaked = database_via(&cluster, broken, &leaked);
    let insert = "INSERT INTO by_leaked_key VALUES (1)";
    for sql in ["CREATE TABLE by_leaked_key(n)", insert] {
        leaked.exec(sql, vec![]).await.done();
    }
    let broken_id = cluster.id_of(broken).await;
    let spare_id = cluster.id_of(spare).await;

    cluster.node(broken).allow_error(ANY_ERROR);
    faults.fail(cluster.node(broken), Area::Disk);
    let revoke = format!("{keys}/{}", key["id"].as_str().unwrap());
    let revoked = cluster.node(0).admin(Method::DELETE, &revoke, None).await;
    revoked.expect(200);
    eventually(async || {
        let has_failed = !cluster.node(broken).is_ready().await;
        has_failed.then_some(()).ok_or("n2 is ready".to_owned())
    })
    .await;
    assert!(!leaked.exec(insert, vec![]).await.is_done());
    let exit = cluster.node_mut(broken).wait(PATIENCE).await;
    assert!(exit.code().is_some_and(|code| code != 0), "{exit}");

    cluster
        .wait_until(0, |status| {
            let kept = status.groups.iter().find(|group| {
                group.voters.contains(&broken_id) || !group.voters.contains(&spare_id)
            });
            kept.map(|group| format!("n4 has not replaced n2 in {}", group.name))
        })
        .await;
    shop.verify().await;
    let count = "SELECT count(*) FROM by_leaked_key";
    let database = Database::for_tenant(&shop.client);
    assert_eq!(database.value(count, vec![]).await, 1);
}
