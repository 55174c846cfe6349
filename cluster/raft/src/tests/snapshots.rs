//! Replicas that are too far behind for the log get a snapshot, over bad links too.

use std::sync::atomic::{AtomicU64, Ordering};

use openraft::async_runtime::watch::WatchReceiver;

use super::*;

/// Writes until the start of the log is purged.
async fn write_until_purged(leader: &Node, value: &str) {
    for n in 0..60 {
        leader.set(&format!("k{}", n % 12), value).await.unwrap();
    }
    let metrics = leader.group.inner.raft.metrics();
    let started_at = Instant::now();
    while metrics.borrow_watched().purged.is_none_or(|p| p.index < 20) {
        assert!(
            started_at.elapsed() < Duration::from_secs(60),
            "the log is never purged"
        );
        leader.set("more", value).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_transfer_resumes_after_lost_and_corrupt_chunks() {
    let net = Arc::<FakeNetwork>::default();
    let mut nodes = cluster(&net, 1, 15).await;
    write_until_purged(&nodes[0], &"v".repeat(700_000)).await;
    let bulk = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&bulk);
    net.rule(move |packet| {
        if packet.lane != Lane::Bulk {
            return CallOutcome::Arrives;
        }
        match counter.fetch_add(1, Ordering::AcqRel) % 6 {
            2 => CallOutcome::Lost,
            3 if packet.body.len() > 100_000 => CallOutcome::Damaged,
            5 => CallOutcome::ResponseLost,
            _ => CallOutcome::Arrives,
        }
    });
    nodes.push(Node::start(&net, 2, StartMode::Wait, 15).await);
    admit(&nodes[0], NodeId(2)).await;
    net.clear_rule();
    assert_same_state(&nodes).await;
    assert!(bulk.load(Ordering::Acquire) > 10);
    let received = nodes[1].counter_value("orama_raft_snapshot_bytes_total", "received");
    let sent = nodes[0].counter_value("orama_raft_snapshot_bytes_total", "sent");
    let size = 13.0 * 700_000.0;
    assert!(
        received > size * 0.9 && sent < size * 2.5,
        "{sent} sent, {received} received"
    );

    // The node can restart from the installed snapshot.
    let node = nodes.remove(1);
    let dir = node.stop().await;
    let remaining_files = std::fs::read_dir(dir.path().join("snapshots")).unwrap();
    assert!(remaining_files.flatten().all(|e| {
        e.path()
            .extension()
            .is_some_and(|x| x == "snap" || x == "terms")
    }));
    nodes.push(Node::start_in(dir, &net, NodeId(2), StartMode::Wait, 15).await);
    nodes[1].set("after", "1").await.unwrap();
    assert_same_state(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_was_away_too_long_gets_a_snapshot() {
    let net = Arc::<FakeNetwork>::default();
    let mut nodes = cluster(&net, 3, 15).await;
    nodes[0].set("a", "1").await.unwrap();
    let dir = nodes.remove(2).stop().await;
    write_until_purged(&nodes[0], "away").await;
    let restarted = Node::start_in(dir, &net, NodeId(3), StartMode::Wait, 15).await;
    assert_eq!(restarted.get("k3").await.unwrap(), b"away");
    nodes.push(restarted);
    assert_same_state(&nodes).await;
    // The state, snapshot and log are still consistent after a restart.
    let dir = nodes.remove(2).stop().await;
    nodes.push(Node::start_in(dir, &net, NodeId(3), StartMode::Wait, 15).await);
    nodes[2].set("b", "1").await.unwrap();
    assert_same_state(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_one_snapshot_behind_catches_up_from_the_log() {
    let net = Arc::<FakeNetwork>::default();
    let mut nodes = cluster(&net, 3, 15).await;
    while nodes[0].counter_value("orama_raft_snapshots_total", "built") < 1.0 {
        nodes[0].set("a", "1").await.unwrap();
    }
    assert_same_state(&nodes).await;
    let offline = nodes.pop().unwrap();
    let dir = offline.stop().await;
    nodes[0].set("b", "2").await.unwrap();
    while nodes[0].counter_value("orama_raft_snapshots_total", "built") < 2.0 {
        nodes[0].set("a", "2").await.unwrap();
    }
    let restarted = Node::start_in(dir, &net, NodeId(3), StartMode::Wait, 15).await;
    assert_eq!(restarted.get("b").await.unwrap(), b"2");
    assert_eq!(
        restarted.counter_value("orama_raft_snapshot_bytes_total", "received"),
        0.0
    );
    nodes.push(restarted);
    assert_same_state(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_that_cannot_be_written_does_not_stop_the_group() {
    let net = Arc::<FakeNetwork>::default();
    let nodes = cluster(&net, 1, 15).await;
    let dir = nodes[0].dir.path().join("snapshots");
    std::fs::remove_dir_all(&dir).unwrap();
    std::fs::write(&dir, b"in the way").unwrap();
    for n in 0..40 {
        nodes[0].set(&format!("k{n}"), "x").await.unwrap();
    }
    until("a snapshot fails", || {
        nodes[0].counter_value("orama_raft_snapshots_total", "failed") >= 1.0
    })
    .await;
    assert!(!nodes[0].group.view().stopped);
    std::fs::remove_file(&dir).unwrap();
    std::fs::create_dir(&dir).unwrap();
    let mut n = 0;
    while nodes[0].counter_value("orama_raft_snapshots_total", "built") < 1.0 {
        n += 1;
        assert!(n < 500, "snapshots did not resume");
        nodes[0].set("more", "x").await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_restarts_after_a_crash_between_snapshot_install_and_log_purge() {
    let net = Arc::<FakeNetwork>::default();
    let mut nodes = cluster(&net, 3, 15).await;
    let dir = nodes.remove(2).stop().await;
    let log = dir.path().join("raft").join("log");
    let old: Vec<_> = std::fs::read_dir(&log)
        .unwrap()
        .flatten()
        .map(|file| (file.path(), std::fs::read(file.path()).unwrap()))
        .collect();
    write_until_purged(&nodes[0], "away").await;
    let restarted = Node::start_in(dir, &net, NodeId(3), StartMode::Wait, 15).await;
    restarted.get("k3").await.unwrap();
    let dir = restarted.stop().await;
    // A node that crashed at that point would not have acknowledged any later entry.
    for node in &nodes {
        node.group.inner.acks.clear();
    }
    // Restore the old log, but keep the new state and snapshot.
    std::fs::remove_dir_all(&log).unwrap();
    std::fs::create_dir(&log).unwrap();
    for (path, bytes) in old {
        std::fs::write(path, bytes).unwrap();
    }
    let restarted = Node::start_in(dir, &net, NodeId(3), StartMode::Wait, 15).await;
    nodes.push(restarted);
    for n in 0..20 {
        nodes[n % 3].set(&format!("n{n}"), "x").await.unwrap();
    }
    assert_same_state(&nodes).await;
    let dir = nodes.remove(2).stop().await;
    let restarted = Node::start_in(dir, &net, NodeId(3), StartMode::Wait, 15).await;
    assert_eq!(restarted.get("n19").await.unwrap(), b"x");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lagging_follower_catches_up_from_the_log_after_an_erasure() {
    let net = Arc::<FakeNetwork>::default();
    let mut nodes = cluster(&net, 1, 1000).await;
    let no_op = set("no-op", "");
    nodes.push(Node::start(&net, 2, StartMode::Wait, 1000).await);
    admit(&nodes[0], NodeId(2)).await;
    nodes[0].set("a", "deletedvalue").await.unwrap();
    let index = nodes[0].set("a", "").await.unwrap().index;
    let is_caught_up = || nodes[0].group.view().caught_up(NodeId(2), 0);
    until("the leader's metrics have the entry", || {
        let metrics = nodes[0].group.inner.raft.metrics();
        let last = metrics.borrow_watched().last_log_index;
        last == Some(index)
    })
    .await;
    until("the learner has acknowledged it", is_caught_up).await;
    let dir = nodes.remove(1).stop().await;

    let Node { group, groups, .. } = &nodes[0];
    let first = group.snapshot_through(index, &no_op, deadline_in(60));
    first.await.unwrap();
    nodes[0].set("b", "missed").await.unwrap();
    let purged = groups.purge_through(group, index, &no_op, deadline_in(60));
    purged.await.unwrap();
    let has_value = || {
        let files = std::fs::read_dir(Node::paths(&nodes[0].dir).log).unwrap();
        let mut contents = files.flatten().flat_map(|file| std::fs::read(file.path()));
        contents.any(|bytes| String::from_utf8_lossy(&bytes).contains("deletedvalue"))
    };
    assert!(has_value());
    groups.rewrite_log(deadline_in(60)).await.unwrap();
    assert!(!has_value());

    nodes.push(Node::start_in(dir, &net, NodeId(2), StartMode::Wait, 1000).await);
    assert_same_state(&nodes).await;
    let received = nodes[1].counter_value("orama_raft_snapshot_bytes_total", "received");
    assert!(received < 1.0, "the follower needed a snapshot");
}
