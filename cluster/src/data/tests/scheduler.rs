//! Databases of one group side by side, over the real mesh and groups.

use super::*;

/// Two namespaces of one group.
pub(super) async fn pair(nodes: &[&Cluster]) -> (DatabaseId, DatabaseId) {
    let first = namespace(nodes, "slow").await;
    for n in 0.. {
        let name = format!("quick{n}");
        let group = group_of(
            nodes[0],
            &DatabaseId {
                namespace: Namespace::parse(&name).unwrap(),
                ..first.clone()
            },
        );
        if group == group_of(nodes[0], &first) {
            return (first, namespace(nodes, &name).await);
        }
    }
    unreachable!()
}

/// A write that takes a few hundred milliseconds.
const LONG: &str = "INSERT INTO t SELECT sum(n) FROM (WITH RECURSIVE c(n) AS \
    (SELECT 1 UNION ALL SELECT n + 1 FROM c WHERE n < 800000) SELECT n FROM c)";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_writes_of_one_database_do_not_hold_up_another() {
    let (_sites, nodes) = start_three_nodes().await;
    settled(&nodes[0], 3).await;
    let all: Vec<&Cluster> = nodes.iter().collect();
    let (slow, quick) = pair(&all).await;
    for id in [&slow, &quick] {
        write(&nodes[0], id, "CREATE TABLE t (n INTEGER)").await;
    }
    // The leader learns the statement's cost.
    write(&nodes[0], &slow, LONG).await;
    let mut tasks = Vec::new();
    for n in 0..50 {
        let data = nodes[n % 3].data().clone();
        let id = slow.clone();
        tasks.push(tokio::spawn(async move {
            let ops = vec![op(LONG, Vec::new())];
            data.execute(transaction(&id, ops), soon(10)).await
        }));
    }
    let mut short_indexes = Vec::new();
    for n in 0..60 {
        let sql = format!("INSERT INTO t VALUES ({n})");
        let written = write(&nodes[n % 3], &quick, &sql).await;
        short_indexes.push(written.index);
    }
    let mut long_indexes = Vec::new();
    let mut rejected = 0;
    for task in tasks {
        match task.await.unwrap() {
            Ok(written) => long_indexes.push(written.index),
            Err(DataError::Busy(retry_after)) => {
                assert!(retry_after >= Duration::from_secs(1));
                rejected += 1;
            }
            Err(error) => panic!("{error}"),
        }
    }
    assert!(rejected > 0, "no long write was throttled");
    for pair in short_indexes.windows(2) {
        let between = long_indexes
            .iter()
            .filter(|at| (pair[0]..pair[1]).contains(at))
            .count();
        assert!(between <= 4, "{between} long writes between {pair:?}");
    }
    // Rejected writes had no effect.
    let count = read(
        &nodes[1],
        &slow,
        "SELECT count(*) AS c FROM t",
        ReadOptions::default(),
    )
    .await;
    assert_eq!(count, format!(r#"[{{"c":{}}}]"#, long_indexes.len() + 1));
    replicas_agree(&nodes[0], group_of(&nodes[0], &slow), 3).await;
}
