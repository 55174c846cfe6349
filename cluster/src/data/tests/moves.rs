//! Replicas that come and go, restarts, namespaces that are deleted.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_moves_takes_the_databases_with_it() {
    let (sites, mut nodes) = start_three_nodes().await;
    settled(&nodes[0], 3).await;
    let all: Vec<&Cluster> = nodes.iter().collect();
    let id = namespace(&all, "acme").await;
    let group = group_of(&nodes[0], &id);
    write(
        &nodes[0],
        &id,
        "CREATE TABLE t (n INTEGER, r INTEGER DEFAULT (random()))",
    )
    .await;
    for n in 0..20 {
        write(
            &nodes[n % 3],
            &id,
            &format!("INSERT INTO t (n) VALUES ({n})"),
        )
        .await;
    }
    let sum = "SELECT count(*) AS c, sum(r % 1000) AS s FROM t";
    let before = read(&nodes[0], &id, sum, ReadOptions::default()).await;
    let spare = TestNode::new("d");
    nodes.push(spare.join(&[&sites[0]]).await);
    let dead = nodes.remove(2);
    let dead_id = dead.node_id();
    kill(dead).await;
    until("the replicas moved", || {
        let topology = nodes[0].topology();
        topology
            .groups
            .values()
            .all(|p| !p.replicas.contains(&dead_id))
    })
    .await;
    settled(&nodes[0], 3).await;
    replicas_agree(&nodes[0], group, 3).await;
    for node in &nodes {
        assert_eq!(read(node, &id, sum, ReadOptions::default()).await, before);
    }
    write(&nodes[2], &id, "INSERT INTO t (n) VALUES (100)").await;
    replicas_agree(&nodes[0], group, 3).await;
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_survives_a_full_cluster_restart() {
    let (sites, nodes) = start_three_nodes().await;
    settled(&nodes[0], 3).await;
    let all: Vec<&Cluster> = nodes.iter().collect();
    let id = namespace(&all, "acme").await;
    let group = group_of(&nodes[0], &id);
    write(&nodes[0], &id, "CREATE TABLE t (n INTEGER)").await;
    for n in 0..10 {
        write(&nodes[n % 3], &id, &format!("INSERT INTO t VALUES ({n})")).await;
    }
    for node in nodes {
        kill(node).await;
    }
    let starts = sites.iter().map(|s| s.start(s.options(&[], 0)));
    let nodes: Vec<Cluster> = futures::future::join_all(starts)
        .await
        .into_iter()
        .map(Result::unwrap)
        .collect();
    settled(&nodes[0], 3).await;
    for node in &nodes {
        let found = read(
            node,
            &id,
            "SELECT sum(n) AS s FROM t",
            ReadOptions::default(),
        )
        .await;
        assert_eq!(found, r#"[{"s":45}]"#);
    }
    replicas_agree(&nodes[1], group, 3).await;
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleting_a_namespace_drops_its_database_on_every_replica() {
    let (sites, nodes) = start_three_nodes().await;
    settled(&nodes[0], 3).await;
    let all: Vec<&Cluster> = nodes.iter().collect();
    let id = namespace(&all, "acme").await;
    let group = group_of(&nodes[0], &id);
    write(&nodes[0], &id, "CREATE TABLE t (n INTEGER)").await;
    replicas_agree(&nodes[0], group, 3).await;
    let command = MetaCommand::DeleteNamespace {
        namespace: id.namespace.clone(),
    };
    change(&nodes[1], command).await;
    let recreated = namespace(&all, "acme").await;
    assert_ne!(id, recreated);
    let table_count = read(
        &nodes[0],
        &recreated,
        "SELECT count(*) AS c FROM sqlite_master",
        ReadOptions::default(),
    );
    assert_eq!(
        table_count.await,
        r#"[{"c":0}]"#,
        "the recreated namespace has no old tables"
    );
    until("the old database's files are deleted", || {
        sites.iter().all(|s| files_of(s, group).is_empty())
    })
    .await;
    // Write to the old database, as a node with stale metadata would.
    for node in &nodes {
        let deadline = soon(30);
        loop {
            match try_write(node, &id, "CREATE TABLE late (n INTEGER)").await {
                Err(DataError::Stale(why)) if why.contains("recreated") => break,
                // Retry after a timeout or an election.
                Err(DataError::Unavailable(_) | DataError::Unknown(_))
                    if Instant::now() < deadline => {}
                other => panic!("{}: {other:?}", node.name()),
            }
        }
    }
    assert!(sites.iter().all(|s| files_of(s, group).is_empty()));
    write(&nodes[0], &recreated, "CREATE TABLE u (n INTEGER)").await;
    replicas_agree(&nodes[0], group, 3).await;
    stop(nodes).await;
}
