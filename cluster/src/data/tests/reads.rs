//! Writing and reading on any node, whole copies, and reads that end early.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_are_visible_on_every_node() {
    let (sites, mut nodes) = start_three_nodes().await;
    settled(&nodes[0], 3).await;
    // A node without a replica.
    let spare = TestNode::new("d");
    nodes.push(spare.join(&[&sites[0]]).await);
    let all: Vec<&Cluster> = nodes.iter().collect();
    let id = namespace(&all, "acme").await;
    let group = group_of(&nodes[0], &id);
    for node in &nodes {
        let missing = read(node, &id, "SELECT 1 AS one", ReadOptions::default()).await;
        assert_eq!(
            missing, r#"[{"one":1}]"#,
            "a database that was never written to"
        );
    }
    write(
        &nodes[3],
        &id,
        "CREATE TABLE t (n INTEGER, at TEXT DEFAULT CURRENT_TIMESTAMP)",
    )
    .await;
    let mut index = 0;
    for (n, node) in nodes.iter().enumerate() {
        let written = write(node, &id, &format!("INSERT INTO t (n) VALUES ({n})")).await;
        assert!(written.index > index);
        index = written.index;
        for node in &nodes {
            let sql = "SELECT max(n) AS n FROM t";
            let expected = format!(r#"[{{"n":{n}}}]"#);
            for read_at in [
                ReadOptions::default(),
                ReadOptions {
                    at_least: index,
                    ..at(ReadLevel::None)
                },
            ] {
                assert_eq!(
                    read(node, &id, sql, read_at).await,
                    expected,
                    "{}",
                    node.name()
                );
            }
        }
    }
    let weak = read(
        &nodes[3],
        &id,
        "SELECT count(*) AS c FROM t",
        at(ReadLevel::Weak),
    )
    .await;
    assert_eq!(weak, r#"[{"c":4}]"#);
    let fresh = ReadOptions {
        freshness: Some(Duration::from_secs(5)),
        strict: true,
        ..at(ReadLevel::None)
    };
    until_read(&nodes[0], &id, fresh).await;
    let unreachable_index = ReadOptions {
        at_least: index + 1_000_000,
        ..at(ReadLevel::None)
    };
    let stale = nodes[0]
        .data()
        .query(&id, query("SELECT 1"), unreachable_index, soon(1))
        .await;
    assert!(matches!(stale, Err(DataError::Stale(_))), "{stale:?}");
    replicas_agree(&nodes[3], group, 3).await;

    let invalid = try_write(&nodes[0], &id, "INSERT INTO nowhere VALUES (1)")
        .await
        .unwrap();
    assert!(matches!(
        invalid.outcome,
        SqlOutcome::RolledBack { failed: 0, .. }
    ));
    let large = op(
        "INSERT INTO t (n) VALUES (?)",
        vec![SqlValue::Blob(vec![0; 1 << 20])],
    );
    let large = nodes[3]
        .data()
        .execute(transaction(&id, vec![large]), soon(5))
        .await;
    assert!(matches!(large, Err(DataError::Limit { .. })), "{large:?}");
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bookmark_covers_every_write_that_a_read_saw() {
    let (_sites, nodes) = start_three_nodes().await;
    settled(&nodes[0], 3).await;
    let id = namespace(&nodes.iter().collect::<Vec<_>>(), "acme").await;
    let created = write(&nodes[0], &id, "CREATE TABLE t AS SELECT 0 AS n").await;
    let is_done = std::cell::Cell::new(false);
    let writer = async {
        let mut indexes = BTreeMap::new();
        for n in 1..=100 {
            if let Ok(written) = try_write(&nodes[0], &id, &format!("UPDATE t SET n = {n}")).await {
                indexes.insert(format!(r#"[{{"n":{n}}}]"#).into_bytes(), written.index);
            }
        }
        is_done.set(true);
        indexes
    };
    let reader = async {
        let mut seen = std::collections::BTreeSet::new();
        // A constant `at_least` lets the reads overlap the batches that are being applied.
        let read = ReadOptions {
            at_least: created.index,
            ..at(ReadLevel::Session)
        };
        for node in nodes.iter().cycle().take_while(|_| !is_done.get()) {
            if let Ok(mut response) = node
                .data()
                .query(&id, query("SELECT n FROM t"), read, soon(10))
                .await
            {
                seen.insert((
                    response.results.remove(0).unwrap().json,
                    response.bookmark.unwrap(),
                ));
            }
            tokio::task::yield_now().await;
        }
        seen
    };
    let (indexes, seen) = tokio::join!(writer, reader);
    assert!(seen.iter().any(|(rows, _)| indexes.contains_key(rows)));
    for (rows, bookmark) in seen {
        let index = *indexes.get(&rows).unwrap_or(&created.index);
        assert!(
            bookmark >= index,
            "saw entry {index} with bookmark {bookmark}"
        );
    }
    stop(nodes).await;
}

/// Retries a read until the replica has caught up.
async fn until_read(node: &Cluster, id: &DatabaseId, read: ReadOptions) {
    let deadline = soon(20);
    while let Err(error) = try_read(node, id, "SELECT 1", read).await {
        assert!(Instant::now() < deadline, "{error}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_results_and_exports_transfer_between_nodes() {
    let (sites, mut nodes) = start_three_nodes().await;
    settled(&nodes[0], 3).await;
    let spare = TestNode::new("d");
    nodes.push(spare.join(&[&sites[0]]).await);
    let all: Vec<&Cluster> = nodes.iter().collect();
    let id = namespace(&all, "acme").await;
    write(
        &nodes[0],
        &id,
        "CREATE TABLE t (n INTEGER PRIMARY KEY, v TEXT)",
    )
    .await;
    let fill = "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c WHERE n < 6000)
        INSERT INTO t SELECT n, printf('%01000d', n) FROM c";
    write(&nodes[3], &id, fill).await;
    let sql = "SELECT v FROM t ORDER BY n";
    let local_rows = read(&nodes[0], &id, sql, ReadOptions::default()).await;
    let remote_rows = read(&nodes[3], &id, sql, ReadOptions::default()).await;
    assert!(local_rows.len() > super::super::wire::INLINE_MAX_BYTES && local_rows == remote_rows);

    for node in [&nodes[0], &nodes[3]] {
        let mut export = node.data().export(&id, soon(20)).await.unwrap();
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut bytes = Vec::new();
        while let Some(chunk) = export.next().await.unwrap() {
            assert!(chunk.len() <= super::super::wire::CHUNK_BYTES);
            bytes.extend_from_slice(&chunk);
        }
        assert_eq!(bytes.len() as u64, export.bytes);
        std::fs::write(file.path(), &bytes).unwrap();
        let copy = rusqlite::Connection::open(file.path()).unwrap();
        let sum = "SELECT count(*) || ':' || sum(length(v)) || ':' || max(v) FROM t";
        let sum: String = copy.query_row(sum, [], |row| row.get(0)).unwrap();
        assert!(sum.starts_with("6000:6000000:"), "{sum}");
        let names = "SELECT group_concat(name) FROM sqlite_master";
        let names: String = copy.query_row(names, [], |row| row.get(0)).unwrap();
        assert_eq!(names, "t", "it has no platform tables");
    }
    // Stalled exports use up the namespace's slots, but do not block copies for replicas.
    let group = group_of(&nodes[0], &id);
    // Otherwise the chosen replica could move to the fourth node meanwhile.
    until("the replicas are balanced", || {
        let has_share = |node: &Cluster| node.data().local_groups().len() == 3;
        nodes.iter().all(has_share)
    })
    .await;
    let has_replica = |node: &&Cluster| node.data().replica(group).is_some();
    let holder = nodes.iter().find(has_replica).expect("a replica");
    let groups = holder.data();
    let mut stalled = Vec::new();
    let copy_limits = super::super::copies::CLIENT_COPIES;
    let used_slots = || copy_limits.per_node - groups.0.copies.free_for_clients();
    // A finished export frees its slot when its file is deleted.
    until("all slots are free", || used_slots() == 0).await;
    let deadline = soon(120);
    while stalled.len() < copy_limits.per_namespace {
        assert!(Instant::now() < deadline, "this node made no copy");
        let mut export = groups.export(&id, soon(20)).await.unwrap();
        assert!(export.next().await.unwrap().is_some());
        // A node that is too busy has another one make the copy.
        if used_slots() > stalled.len() {
            stalled.push(export);
        }
    }
    let mut ids = nodes.iter().map(Cluster::node_id);
    let to = ids.find(|id| *id != holder.node_id()).unwrap();
    let copy_for = super::super::wire::CopyFor::Replica(1);
    let copied = groups.copy_for(group, &id, copy_for, to, soon(10)).await;
    assert!(
        matches!(copied, Ok(super::super::wire::Response::Copied(_))),
        "{copied:?}"
    );
    groups.0.transfers.sweep_idle(Duration::ZERO);
    for export in &mut stalled {
        let lost = export.next().await;
        assert!(matches!(lost, Err(DataError::Unavailable(_))), "{lost:?}");
    }
    until("expired exports free their slots", || {
        groups.0.copies.free_for_clients() == copy_limits.per_node
    })
    .await;
    drop(stalled);
    let unwritten = DatabaseId {
        created_at: orama_proto::Timestamp(1),
        ..id.clone()
    };
    let mut empty = nodes[3].data().export(&unwritten, soon(20)).await.unwrap();
    let chunk = empty.next().await.unwrap().unwrap();
    assert!(chunk.starts_with(b"SQLite format 3\0") && chunk.len() as u64 == empty.bytes);
    assert!(empty.next().await.unwrap().is_none());
    let copies = |site: &TestNode| {
        let dir = site.dir.path().join("databases").join("copies");
        std::fs::read_dir(dir).map_or(0, Iterator::count)
    };
    until("copies are deleted", || {
        sites.iter().all(|s| copies(s) == 0)
    })
    .await;
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_stop_on_cancellation_and_at_the_deadline() {
    let (_sites, nodes) = start_three_nodes().await;
    settled(&nodes[0], 3).await;
    let all: Vec<&Cluster> = nodes.iter().collect();
    let id = namespace(&all, "acme").await;
    write(&nodes[0], &id, "CREATE TABLE t (n INTEGER)").await;
    let endless = "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c)
        SELECT count(*) FROM c";
    // Exceed the concurrency limit, so that reads which kept running would block the next.
    for _ in 0..2 * super::super::limiter::READS.per_namespace {
        let read = nodes[0]
            .data()
            .query(&id, query(endless), at(ReadLevel::None), soon(10));
        let stopped = tokio::time::timeout(Duration::from_millis(20), read).await;
        assert!(stopped.is_err(), "the query should be endless");
    }
    let started = Instant::now();
    read(&nodes[0], &id, "SELECT 1", at(ReadLevel::None)).await;
    assert!(
        started.elapsed() < Duration::from_secs(5),
        "{:?}",
        started.elapsed()
    );
    let timed_out = nodes[0]
        .data()
        .query(&id, query(endless), at(ReadLevel::None), soon(1))
        .await
        .unwrap()
        .results
        .remove(0)
        .unwrap_err();
    assert_eq!(timed_out.code, orama_proto::sql::SqlCode::DeadlineExceeded);
    stop(nodes).await;
}
