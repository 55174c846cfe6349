//! Diverged or damaged replicas, including leaders, and unknown outcomes.

use super::*;

/// Has node `to` lead the group.
async fn lead(nodes: &[Cluster], group: GroupId, to: usize) {
    let deadline = soon(30);
    loop {
        let status = nodes[to].status(soon(2)).await;
        let leader = status
            .groups
            .iter()
            .find(|g| g.id == group.0)
            .and_then(|g| g.leader.clone());
        let wanted = nodes[to].node_id().to_string();
        if leader.as_ref() == Some(&wanted) {
            return;
        }
        for node in nodes {
            if Some(node.node_id().to_string()) == leader {
                let name = nodes[to].name();
                let _ = node.transfer(&rid(), group, name, soon(5)).await;
            }
        }
        assert!(Instant::now() < deadline, "{status:#?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn wait_for_divergence(node: &Cluster) {
    let metrics = &node.data().0.metrics;
    until("the divergence is detected", || {
        metrics.divergences.get() > 0
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_differs_is_found_fenced_and_rebuilt() {
    let (sites, nodes) = start_three_nodes().await;
    settled(&nodes[0], 3).await;
    let all: Vec<&Cluster> = nodes.iter().collect();
    let id = namespace(&all, "acme").await;
    let group = group_of(&nodes[0], &id);
    write(
        &nodes[0],
        &id,
        "CREATE TABLE t (k INTEGER PRIMARY KEY, n INTEGER)",
    )
    .await;
    write(&nodes[0], &id, "INSERT INTO t VALUES (1, 10), (2, 20)").await;
    replicas_agree(&nodes[0], group, 3).await;
    // A diverged leader must transfer leadership and be repaired like any replica.
    lead(&nodes, group, 1).await;
    let path = files_of(&sites[1], group).remove(0);
    tamper(&path, "UPDATE t SET n = 11 WHERE k = 1");
    write(&nodes[0], &id, "UPDATE t SET n = n + 1").await;
    wait_for_divergence(&nodes[1]).await;
    replicas_agree(&nodes[0], group, 3).await;
    for node in &nodes {
        let sum = "SELECT sum(n) AS s FROM t";
        assert_eq!(
            read(node, &id, sum, at(ReadLevel::None)).await,
            r#"[{"s":32}]"#
        );
    }
    for healthy in [0, 2] {
        assert_eq!(nodes[healthy].data().0.metrics.divergences.get(), 0);
    }
    write(&nodes[1], &id, "UPDATE t SET n = n + 1").await;
    replicas_agree(&nodes[0], group, 3).await;
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn divergence_is_detected_under_constant_writes() {
    let (sites, nodes) = start_three_nodes().await;
    settled(&nodes[0], 3).await;
    let all: Vec<&Cluster> = nodes.iter().collect();
    let id = namespace(&all, "acme").await;
    let group = group_of(&nodes[0], &id);
    write(
        &nodes[0],
        &id,
        "CREATE TABLE t (k INTEGER PRIMARY KEY, n INTEGER)",
    )
    .await;
    write(&nodes[0], &id, "INSERT INTO t VALUES (1, 10)").await;
    replicas_agree(&nodes[0], group, 3).await;
    // A fenced leader could not report the outcomes of in-flight writes.
    lead(&nodes, group, 0).await;
    let path = files_of(&sites[1], group).remove(0);
    tamper(&path, "UPDATE t SET n = 11 WHERE k = 1");
    let writers = (0..32).map(|_| async {
        while nodes[1].data().0.metrics.divergences.get() == 0 {
            write(&nodes[0], &id, "UPDATE t SET n = n + 1").await;
        }
    });
    let until_detected = futures::future::join_all(writers);
    tokio::time::timeout(Duration::from_secs(60), until_detected)
        .await
        .unwrap();
    replicas_agree(&nodes[0], group, 3).await;
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_replicas_serve_a_fenced_database() {
    let (_sites, nodes) = start_three_nodes().await;
    settled(&nodes[0], 3).await;
    let all: Vec<&Cluster> = nodes.iter().collect();
    let id = namespace(&all, "acme").await;
    let group = group_of(&nodes[0], &id);
    write(&nodes[0], &id, "CREATE TABLE t (n INTEGER)").await;
    write(&nodes[0], &id, "INSERT INTO t VALUES (7)").await;
    // A read without freshness may go to any healthy replica.
    replicas_agree(&nodes[0], group, 3).await;
    lead(&nodes, group, 2).await;
    let machine = nodes[2].data().replica(group).unwrap().machine;
    machine.fence(&id, "for a test").unwrap();
    for level in [ReadLevel::None, ReadLevel::Linearizable] {
        let rows = read(&nodes[2], &id, "SELECT n FROM t", at(level)).await;
        assert_eq!(rows, r#"[{"n":7}]"#);
    }
    write(&nodes[2], &id, "INSERT INTO t VALUES (8)").await;
    replicas_agree(&nodes[2], group, 3).await;
    assert!(!machine.is_fenced(&id));
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_rebuild_locally_when_all_are_fenced() {
    let (_sites, nodes) = start_three_nodes().await;
    settled(&nodes[0], 3).await;
    let all: Vec<&Cluster> = nodes.iter().collect();
    let id = namespace(&all, "acme").await;
    let group = group_of(&nodes[0], &id);
    write(&nodes[0], &id, "CREATE TABLE t (n INTEGER)").await;
    write(&nodes[0], &id, "INSERT INTO t VALUES (7)").await;
    replicas_agree(&nodes[0], group, 3).await;
    let machines: Vec<_> = nodes
        .iter()
        .map(|node| node.data().replica(group).unwrap().machine)
        .collect();
    std::thread::scope(|scope| {
        for machine in &machines {
            scope.spawn(|| machine.fence(&id, "for a test").unwrap());
        }
    });
    until("no replica is fenced", || {
        machines.iter().all(|machine| !machine.is_fenced(&id))
    })
    .await;
    replicas_agree(&nodes[0], group, 3).await;
    write(&nodes[1], &id, "INSERT INTO t VALUES (8)").await;
    for node in &nodes {
        let sum = "SELECT sum(n) AS s FROM t";
        let rows = read(node, &id, sum, ReadOptions::default()).await;
        assert_eq!(rows, r#"[{"s":15}]"#);
    }
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_node_rebuilds_from_its_backup_and_log() {
    let site = TestNode::new("solo");
    let options = crate::ClusterOptions {
        links: None,
        ..site.options(&[], 1)
    };
    let node = site.start(options).await.unwrap();
    let id = namespace(&[&node], "acme").await;
    let group = group_of(&node, &id);
    write(&node, &id, "CREATE TABLE t (n INTEGER)").await;
    for n in 0..10 {
        write(&node, &id, &format!("INSERT INTO t VALUES ({n})")).await;
    }
    let machine = node.data().replica(group).unwrap().machine;
    machine.fence(&id, "for a test").unwrap();
    let rejected = try_write(&node, &id, "INSERT INTO t VALUES (99)").await;
    assert!(
        matches!(rejected, Err(DataError::Fenced(_)) | Ok(_)),
        "{rejected:?}"
    );
    let extra = usize::from(rejected.is_ok());
    replicas_agree(&node, group, 1).await;
    let count = read(
        &node,
        &id,
        "SELECT count(*) AS c FROM t",
        ReadOptions::default(),
    )
    .await;
    assert_eq!(count, format!(r#"[{{"c":{}}}]"#, 10 + extra));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_with_unknown_outcome_is_not_applied_twice() {
    let (sites, mut nodes) = start_three_nodes().await;
    settled(&nodes[0], 3).await;
    let spare = TestNode::new("d");
    nodes.push(spare.join(&[&sites[0]]).await);
    let all: Vec<&Cluster> = nodes.iter().collect();
    let id = namespace(&all, "acme").await;
    write(&nodes[0], &id, "CREATE TABLE t (n INTEGER)").await;
    let writer = nodes.pop().unwrap();
    let victim = nodes.pop().unwrap();
    let mut to_kill = Some(victim);
    let mut acknowledged = 0;
    let mut unknown = 0;
    for n in 0..60 {
        if n == 20
            && let Some(victim) = to_kill.take()
        {
            tokio::spawn(kill(victim));
        }
        match try_write(&writer, &id, &format!("INSERT INTO t VALUES ({n})")).await {
            Ok(_) => acknowledged += 1,
            Err(DataError::Unknown(_)) => unknown += 1,
            Err(DataError::Unavailable(_)) => {}
            Err(error) => panic!("{error}"),
        }
    }
    let sql = "SELECT count(*) AS c, count(DISTINCT n) AS d FROM t";
    let rows: Vec<u64> = read(&nodes[0], &id, sql, ReadOptions::default())
        .await
        .split(|c: char| !c.is_ascii_digit())
        .filter_map(|n| n.parse().ok())
        .collect();
    assert_eq!(rows[0], rows[1], "no row is duplicated");
    assert!(
        (acknowledged..=acknowledged + unknown).contains(&rows[0]),
        "{rows:?}"
    );
    assert!(acknowledged >= 20);
    nodes.push(writer);
    stop(nodes).await;
}
