//! Reading and restoring the past across nodes.

use std::sync::atomic::{AtomicBool, Ordering};

use orama_proto::Timestamp;
use orama_proto::sql_history::ChangeKind;

use super::*;
use crate::data::history::restore::FILES_MAX;
use crate::{ClusterOptions, HistoryError, Restored};

const SUM: &str = "SELECT sum(n) AS s FROM t";

/// Retries errors that guarantee the request had no effect, as during an election.
async fn retried<T, F>(request: impl Fn() -> F) -> Result<T, HistoryError>
where
    F: Future<Output = Result<T, HistoryError>>,
{
    let deadline = soon(40);
    loop {
        match request().await {
            Err(HistoryError::Data(DataError::Unavailable(_))) if Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            result => return result,
        }
    }
}

async fn restore(
    node: &Cluster,
    id: &DatabaseId,
    at: Timestamp,
    tables: &[&str],
) -> Result<Restored, HistoryError> {
    let limits = transaction(id, Vec::new()).limits;
    let names = || tables.iter().map(|table| (*table).to_owned()).collect();
    retried(|| {
        node.data()
            .histories()
            .restore(id, at, names(), limits, soon(60))
    })
    .await
}

async fn sum_at(node: &Cluster, id: &DatabaseId, at: Timestamp) -> String {
    let response = retried(|| {
        node.data()
            .histories()
            .query_at(id, at, query(SUM), soon(60))
    })
    .await;
    let rows = response.unwrap().results.remove(0).unwrap();
    String::from_utf8(rows.json).unwrap()
}

async fn sum(node: &Cluster, id: &DatabaseId) -> String {
    read(node, id, SUM, ReadOptions::default()).await
}

/// The number of files in a directory below `databases/`.
fn files_in(site: &TestNode, dir: &str) -> usize {
    let dir = site.dir.path().join("databases").join(dir);
    std::fs::read_dir(dir).map_or(0, Iterator::count)
}

/// Creates a table and deletes most of its rows. Returns a time between the two.
async fn fill_then_delete_rows(node: &Cluster, id: &DatabaseId) -> Timestamp {
    write(node, id, "CREATE TABLE t(n, pad)").await;
    // More than one chunk of a transfer.
    let rows = "INSERT INTO t VALUES (1, ''), (2, zeroblob(700000)), (4, zeroblob(700000))";
    write(node, id, rows).await;
    let before = Timestamp::now();
    write(node, id, "DELETE FROM t WHERE n > 1").await;
    before
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn history_and_restore_work_through_a_node_without_a_replica() {
    let (sites, mut nodes) = start_three_nodes().await;
    settled(&nodes[0], 3).await;
    let spare = TestNode::new("d");
    nodes.push(spare.join(&[&sites[0]]).await);
    // A replica that moves during the test would change the number of copies.
    let has_its_share = |node: &Cluster| {
        let replicas = (1..=4).filter_map(|group| node.data().replica(GroupId(group)));
        replicas.count() == 3
    };
    until("the replicas are rebalanced", || {
        nodes.iter().all(has_its_share)
    })
    .await;
    settled(&nodes[0], 3).await;
    let id = namespace(&nodes.iter().collect::<Vec<_>>(), "acme").await;
    let group = group_of(&nodes[0], &id);
    let has_no_replica = |node: &&Cluster| node.data().replica(group).is_none();
    let node = nodes.iter().find(has_no_replica).unwrap();
    let before = fill_then_delete_rows(node, &id).await;

    assert_eq!(sum_at(node, &id, before).await, r#"[{"s":7}]"#);
    let mut export = retried(|| node.data().histories().export_at(&id, before, soon(60)))
        .await
        .unwrap();
    let mut bytes = Vec::new();
    while let Some(chunk) = export.next().await.unwrap() {
        bytes.extend_from_slice(&chunk);
    }
    assert!(bytes.starts_with(b"SQLite format 3") && bytes.len() > 1_400_000);
    assert!(!bytes.windows(7).any(|window| window == b"_orama_"));

    let future = restore(node, &id, Timestamp(before.0 * 2), &[]).await;
    assert!(matches!(future, Err(HistoryError::Future)), "{future:?}");
    let early = restore(node, &id, Timestamp(1), &[]).await;
    let is_before = matches!(early, Err(HistoryError::Before(Some(since))) if since <= before);
    assert!(is_before, "{early:?}");
    let typo = restore(node, &id, before, &["u"]).await;
    assert!(matches!(typo, Err(HistoryError::Rejected(_))), "{typo:?}");

    let undo_at = restore(node, &id, before, &["t"]).await.unwrap().undo_at;
    assert_eq!(sum(node, &id).await, r#"[{"s":7}]"#);
    let history = retried(|| node.data().histories().describe(&id, soon(30))).await;
    let newest = history.unwrap().changes.remove(0);
    assert_eq!((newest.kind, newest.at), (ChangeKind::Restore, undo_at));
    restore(node, &id, undo_at, &[]).await.unwrap();
    assert_eq!(sum(node, &id).await, r#"[{"s":1}]"#);
    replicas_agree(node, group, 3).await;

    // No copy outlives the namespace.
    let restores = format!("{:08x}/restores", group.0);
    let count = |dir: &str| -> usize {
        let all = sites.iter().chain([&spare]);
        all.map(|site| files_in(site, dir)).sum()
    };
    assert_eq!(count(&restores), 6);
    let namespace = id.namespace.clone();
    change(node, MetaCommand::DeleteNamespace { namespace }).await;
    until("the copies are deleted", || {
        count(&restores) + count("copies") == 0
    })
    .await;
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copies_are_limited_and_a_scrub_deletes_them() {
    let site = TestNode::new("a");
    let options = ClusterOptions {
        data_groups: 1,
        erasure_deadline: Duration::from_secs(1),
        ..site.options(&[], 1)
    };
    let node = site.start(options).await.unwrap();
    let id = namespace(&[&node], "acme").await;
    write(&node, &id, "CREATE TABLE t(n)").await;
    let data = node.data();
    let group = group_of(&node, &id);
    let scrub = async || data.scrub(&id, &rid(), soon(30)).await.unwrap();
    let replica = data.replica(group).unwrap();
    let restores = format!("{:08x}/restores", group.0);
    scrub().await;
    let snapshots = || replica.machine.saved();
    until("the scrub is in two snapshots", || snapshots().len() == 2).await;

    // Copies of restores that failed before their entries were proposed.
    let dir = site.dir.path().join("databases").join(&restores);
    std::fs::create_dir_all(&dir).unwrap();
    for sum in 0..FILES_MAX {
        let name = format!("acme.{}.{}.2.{sum:x}", id.created_at.0, u64::MAX);
        std::fs::write(dir.join(name), "").unwrap();
    }
    let busy = restore(&node, &id, Timestamp::now(), &[]).await;
    let is_busy =
        matches!(&busy, Err(HistoryError::Rejected(e)) if e.message.contains("32 restores"));
    assert!(is_busy, "{busy:?}");
    let gauge = &data.0.metrics.restore_copies;
    until("the copies are counted", || gauge.get() == FILES_MAX as i64).await;
    let is_due = || replica.group.applied_index() > snapshots()[0].at;
    until("the idle group has an entry for its next snapshot", is_due).await;
    scrub().await;
    until("the copies are deleted", || files_in(&site, &restores) == 0).await;

    // Every concurrent write is either kept, or comes back with the undo.
    let before = Timestamp::now();
    let restored = AtomicBool::new(false);
    write(&node, &id, "INSERT INTO t VALUES (1)").await;
    let writes = async {
        for written in 2_u64.. {
            let is_last = restored.load(Ordering::Relaxed);
            write(&node, &id, "INSERT INTO t VALUES (1)").await;
            if is_last {
                return written;
            }
        }
        0
    };
    let restoring = async {
        let result = restore(&node, &id, before, &[]).await;
        restored.store(true, Ordering::Relaxed);
        result.unwrap().undo_at
    };
    let (written, undo_at) = tokio::join!(writes, restoring);
    let number = |json: String| -> u64 {
        let digits = json.trim_matches(|c: char| !c.is_ascii_digit());
        digits.parse().unwrap()
    };
    let undone = number(sum_at(&node, &id, undo_at).await);
    assert_eq!(undone + number(sum(&node, &id).await), written);

    // The used copy, and the one that was cached for the query.
    scrub().await;
    let remaining_copies = || files_in(&site, &restores) + files_in(&site, "copies");
    until("no copy is left", || remaining_copies() == 0).await;
    drop(replica);
    stop(vec![node]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_missed_the_copy_is_rebuilt() {
    let (sites, mut nodes) = start_three_nodes().await;
    settled(&nodes[0], 3).await;
    let id = namespace(&nodes.iter().collect::<Vec<_>>(), "acme").await;
    let group = group_of(&nodes[0], &id);
    let before = fill_then_delete_rows(&nodes[0], &id).await;
    replicas_agree(&nodes[0], group, 3).await;
    nodes.pop().unwrap().shutdown().await;
    restore(&nodes[0], &id, before, &[]).await.unwrap();
    write(&nodes[1], &id, "INSERT INTO t VALUES (8, '')").await;

    nodes.push(sites[2].join(&[&sites[0]]).await);
    replicas_agree(&nodes[0], group, 3).await;
    let local = read(&nodes[2], &id, SUM, at(ReadLevel::None)).await;
    assert_eq!(local, r#"[{"s":15}]"#);
    // Its own history now begins after that time, so another replica responds.
    assert_eq!(sum_at(&nodes[2], &id, before).await, r#"[{"s":7}]"#);
    stop(nodes).await;
}
