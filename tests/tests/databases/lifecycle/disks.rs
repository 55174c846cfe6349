//! Modified database files and full disks. A damaged replica is fenced and rebuilt, and no read returns wrong data.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use orama_tests::cluster::{Cluster, Options, SmallDisk};
use orama_tests::sql::SqlOutcome;
use orama_tests::{Node, PATIENCE, Tenant};

use super::{THREE_NODES, all_caught_up, database_via, files_below, three};

/// The live database files of a stopped node that hold a table of this name.
fn live_files(node: &Node, table: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    files_below(node.data_dir(), &mut files);
    files.retain(|path| {
        let live = path.components().any(|part| part.as_os_str() == "live");
        live && path.extension().is_some_and(|e| e == "db") && has_table(path, table)
    });
    files
}

fn has_table(path: &Path, table: &str) -> bool {
    let Ok(file) = rusqlite::Connection::open(path) else {
        return false;
    };
    let sql = "SELECT count(*) FROM sqlite_master WHERE type = 'table' AND name = ?";
    file.query_row(sql, [table], |row| row.get::<_, i64>(0)) == Ok(1)
}

/// The ERROR messages that a node may log after its file was modified externally.
const EXPECTED_ERRORS: &[&str] = &["fenced", "damaged", "differs", "diverge", "malformed"];

/// Starts three nodes with a database of several pages. The table's name identifies the database file.
async fn with_rows(namespace: &str, table: &str) -> (Cluster, Tenant) {
    let options = Options {
        allowed: EXPECTED_ERRORS
            .iter()
            .map(|text| (*text).to_owned())
            .collect(),
        env: vec![("ORAMA_SNAPSHOT_EVERY".into(), "2".into())],
        ..Options::default()
    };
    let cluster = three(options).await;
    let tenant = cluster.node(0).tenant(namespace).await;
    let database = database_via(&cluster, 0, &tenant);
    let create = format!("CREATE TABLE {table}(id INTEGER PRIMARY KEY, v TEXT)");
    database.exec(&create, vec![]).await.done();
    for _ in 0..60 {
        let insert = format!("INSERT INTO {table}(v) VALUES (hex(randomblob(700)))");
        database.exec(&insert, vec![]).await.done();
    }
    (cluster, tenant)
}

/// Sums a counter on a node. Returns 0 if it was never incremented.
async fn counter(node: &Node, metric: &str) -> f64 {
    let text = node.metrics_text().await;
    let lines = text.lines().filter(|line| {
        line.strip_prefix(metric)
            .is_some_and(|rest| rest.starts_with([' ', '{']))
    });
    lines
        .filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok())
        .sum()
}

async fn await_rebuild(cluster: &Cluster, tenant: &Tenant, node: usize, metric: &str) {
    let began = Instant::now();
    while counter(cluster.node(node), "orama_sql_rebuilds_total").await < 1.0 {
        // During the rebuild the node may be unavailable, but must not report an SQL error.
        let database = database_via(cluster, node, tenant);
        let response = database.query_at("none", "SELECT 1 AS one", vec![]).await;
        assert!(!matches!(response, SqlOutcome::Failed(..)), "{response:?}");
        assert!(
            began.elapsed() < PATIENCE,
            "the replica was not rebuilt:\n{}",
            cluster.node(node).log_tail()
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert!(
        counter(cluster.node(node), metric).await >= 1.0,
        "{metric} was not incremented"
    );
    for other in (0..3).filter(|i| *i != node) {
        let rebuilt = counter(cluster.node(other), "orama_sql_rebuilds_total").await;
        assert_eq!(rebuilt, 0.0, "n{} needed no rebuild", other + 1);
    }
    cluster.replicas_equal(0, &tenant.namespace, 3, true).await;
    cluster.dumps_equal(&[0, 1, 2], tenant).await;
    let log = cluster.node(node).log();
    assert!(log.contains("rebuilt"), "the rebuild was not logged");
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_with_a_modified_row_is_fenced_and_rebuilt() {
    let (mut cluster, tenant) = with_rows("changed", "changed_rows").await;
    cluster.stop(2).await;
    let files = live_files(cluster.node(2), "changed_rows");
    assert_eq!(files.len(), 1, "{files:?}");
    let file = rusqlite::Connection::open(&files[0]).unwrap();
    let sql = "UPDATE changed_rows SET v = 'somebody else was here' WHERE id = 7";
    assert_eq!(file.execute(sql, []).unwrap(), 1);
    drop(file);
    cluster.start_node(2).await;
    cluster.converged(THREE_NODES).await;
    // Updating the modified row makes this replica's hash diverge.
    database_via(&cluster, 0, &tenant)
        .exec("UPDATE changed_rows SET v = v || '!' WHERE id < 20", vec![])
        .await
        .done();
    await_rebuild(&cluster, &tenant, 2, "orama_sql_divergences_total").await;
    let sql = "SELECT count(*) AS n FROM changed_rows WHERE v LIKE 'somebody%'";
    for i in 0..3 {
        assert_eq!(
            database_via(&cluster, i, &tenant)
                .value_at("none", sql, vec![])
                .await,
            0
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_with_damaged_pages_is_fenced_and_rebuilt() {
    let (mut cluster, tenant) = with_rows("damaged", "damaged_rows").await;
    cluster.stop(1).await;
    let files = live_files(cluster.node(1), "damaged_rows");
    assert_eq!(files.len(), 1, "{files:?}");
    let mut bytes = std::fs::read(&files[0]).unwrap();
    assert!(bytes.len() > 10 * 4096, "{} bytes", bytes.len());
    // Corrupt the header of every page except the first, which holds the schema.
    for page in bytes.chunks_mut(4096).skip(1) {
        page[..32].fill(0xa5);
    }
    std::fs::write(&files[0], &bytes).unwrap();
    cluster.start_node(1).await;
    cluster.converged(THREE_NODES).await;
    // A read may fail, but must not return wrong data.
    let sum = "SELECT sum(length(v)) AS n FROM damaged_rows";
    let response = database_via(&cluster, 1, &tenant).query(sum, vec![]).await;
    if let SqlOutcome::Done(rows) = &response {
        assert_eq!(rows[0]["n"], 60 * 1400, "{rows:?}");
    }
    database_via(&cluster, 0, &tenant)
        .exec("UPDATE damaged_rows SET v = v || '!'", vec![])
        .await
        .done();
    await_rebuild(&cluster, &tenant, 1, "orama_sql_rebuilds_total").await;
    assert_eq!(
        database_via(&cluster, 1, &tenant)
            .value_at("none", sum, vec![])
            .await,
        60 * 1401
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_stops_one_replica_and_changes_nothing() {
    if !SmallDisk::is_permitted() {
        return;
    }
    let disk_full_messages = ["No space left on device", "is full"];
    let options = Options {
        small_disks: vec![(2, 256)],
        allowed: disk_full_messages
            .iter()
            .map(|text| (*text).to_owned())
            .collect(),
        ..Options::default()
    };
    let mut cluster = three(options).await;
    let tenant = cluster.node(0).tenant("full-disk").await;
    let database = database_via(&cluster, 0, &tenant);
    let create = "CREATE TABLE t(id INTEGER PRIMARY KEY, v BLOB)";
    database.exec(create, vec![]).await.done();
    cluster.replicas_equal(0, "full-disk", 3, false).await;
    cluster.disk(2).fill(1);
    // Write more than fits on that disk, even with the log's reserve. A quorum still has space.
    let insert = "INSERT INTO t(v) VALUES (randomblob(900000))";
    let mut rows = 0;
    while rows < 80 {
        match database.exec(insert, vec![]).await {
            SqlOutcome::Done(done) => assert_eq!(done.rows_affected, 1),
            SqlOutcome::Failed(status, body) => panic!("a valid statement failed: {status} {body}"),
            // Retry, because the node with the full disk may have been the leader.
            SqlOutcome::Rejected(_) => {
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
            SqlOutcome::Unknown(_) => {}
        }
        rows += 1;
    }
    let count = "SELECT count(*) AS n FROM t";
    let stored = database.value(count, vec![]).await.as_i64().unwrap_or(0);
    assert!(stored > 0 && stored <= 80, "{stored}");
    assert_eq!(
        database_via(&cluster, 1, &tenant)
            .value(count, vec![])
            .await,
        stored
    );
    // The full node either returns the correct result or is unavailable.
    let on_full_node = database_via(&cluster, 2, &tenant).timeout(Duration::from_secs(12));
    match on_full_node.query(count, vec![]).await {
        SqlOutcome::Done(rows) => assert_eq!(rows[0]["n"], stored),
        SqlOutcome::Failed(status, body) => panic!("a valid statement failed: {status} {body}"),
        SqlOutcome::Rejected(_) | SqlOutcome::Unknown(_) => {}
    }
    let group = cluster.group_of(0, "full-disk").await;
    for via in [0, 2] {
        let replicas = cluster.replicas_of(via, group, "full-disk").await;
        println!("{stored} rows; n{} sees {replicas:#?}", via + 1);
    }
    let began = Instant::now();
    while !disk_full_messages
        .iter()
        .any(|text| cluster.node(2).log().contains(text))
    {
        assert!(
            began.elapsed() < PATIENCE,
            "the node did not log that its disk is full:\n{}",
            cluster.node(2).log_tail()
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    // The others agree with each other meanwhile.
    cluster.query_results_equal(&[0, 1], &tenant, count).await;

    cluster.disk(2).free();
    cluster.kill(2);
    cluster.start_node(2).await;
    cluster.converged(THREE_NODES).await;
    all_caught_up(&cluster, &tenant).await;
    cluster.replicas_equal(0, "full-disk", 3, false).await;
    let hashes = "SELECT id, length(v) AS n, hex(substr(v, 1, 16)) AS head, hex(substr(v, -16)) AS tail FROM t";
    cluster
        .query_results_equal(&[0, 1, 2], &tenant, hashes)
        .await;
    assert_eq!(
        database_via(&cluster, 2, &tenant)
            .value_at("none", count, vec![])
            .await,
        stored
    );
}
