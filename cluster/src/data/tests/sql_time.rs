//! The time in SQLite that nodes report for metering.

use std::sync::Arc;

use parking_lot::Mutex;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn the_statements_of_a_tenant_and_of_the_platform_are_reported_once() {
    let (_sites, nodes) = start_three_nodes().await;
    settled(&nodes[0], 3).await;
    let all: Vec<&Cluster> = nodes.iter().collect();
    let id = namespace(&all, "shop").await;
    let reports = Arc::new(Mutex::new(Vec::new()));
    for node in &all {
        let reports = Arc::clone(&reports);
        node.data()
            .on_sql_time(move |id, time| reports.lock().push((id.clone(), time)));
    }
    write(all[0], &id, "CREATE TABLE t (n)").await;
    let platform_statement = SqlOp {
        kind: OpKind::Own,
        ..op("SELECT 1", Vec::new())
    };
    let platform_statement = all[0]
        .data()
        .execute(transaction(&id, vec![platform_statement]), soon(30));
    platform_statement.await.unwrap();
    // After these reads, every replica has applied both entries.
    for node in &all {
        let level = at(ReadLevel::Linearizable);
        read(node, &id, "SELECT * FROM t", level).await;
        let platform_statement = node
            .data()
            .query_own(&id, query("SELECT 1"), level, soon(30));
        platform_statement.await.unwrap();
    }
    let reports = reports.lock().clone();
    assert_eq!(reports.len(), 2 * (1 + all.len()), "{reports:?}");
    assert!(
        reports
            .iter()
            .all(|(database, time)| *database == id && !time.is_zero())
    );
    stop(nodes).await;
}
