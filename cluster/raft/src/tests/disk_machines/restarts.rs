//! Tests of restarts with already applied entries, corrupt files and outdated logs.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restart_replays_the_log_from_the_last_checkpoint() {
    let net = Arc::<FakeNetwork>::default();
    let node = DiskNode::start(&net, 1, StartMode::Bootstrap, NEVER).await;
    for n in 0..30 {
        node.set(&format!("k{n}"), "x").await.unwrap();
    }
    assert_eq!(node.set("k0", "y").await.unwrap().reply, b"x");
    let stamps = node.file_machine.stamps.load(Ordering::Acquire);
    assert!(stamps >= 31 && node.file_machine.stamp_of("k29").unwrap() > 0);
    let before = node.group.state_hash();

    let node = node.restart(NEVER).await;
    assert_eq!(node.get("k0").await.as_deref(), Some("y"));
    assert_eq!(node.group.state_hash(), before);
    assert!(node.file_machine.duplicates.load(Ordering::Acquire) >= 31);
    assert_eq!(node.file_machine.rebuilds.load(Ordering::Acquire), 0);
    assert!(node.snapshots().is_empty(), "startup built a snapshot");

    // Applied commands can be read back, but only within the log's bounds.
    let log = node.file_machine.log.lock().clone().unwrap();
    let last = node.group.applied_index();
    let mut seen = Vec::new();
    let mut collect_command = |index, command: &[u8]| {
        seen.push((index, command[STAMP_BYTES..].to_vec()));
        Ok(())
    };
    log.commands(1, last, &mut collect_command).unwrap();
    assert_eq!(seen.len(), 31);
    assert!(seen.windows(2).all(|w| w[0].0 < w[1].0));
    assert_eq!(seen.last().unwrap().1, b"k0=y");
    assert!(log.commands(1, last + 1, &mut |_, _| Ok(())).is_err());
    let stopped = log.commands(1, last, &mut |_, _| Err(io::ErrorKind::Interrupted.into()));
    assert_eq!(stopped.unwrap_err().kind(), io::ErrorKind::Interrupted);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_files_are_rebuilt_from_snapshot_and_log() {
    let net = Arc::<FakeNetwork>::default();
    let node = DiskNode::start(&net, 1, StartMode::Bootstrap, NEVER).await;
    node.set("a", "1").await.unwrap();
    fs::write(node.file_machine.live_file(), b"torn").unwrap();
    let node = node.restart(15).await;
    assert_eq!(node.get("a").await.as_deref(), Some("1"));
    assert_eq!(node.file_machine.rebuilds.load(Ordering::Acquire), 1);

    node.write_until_purged("x").await;
    until("two snapshots are retained", || {
        node.snapshots().len() == 2 && node.file_machine.copies().len() == 2
    })
    .await;
    let log = node.file_machine.log.lock().clone().unwrap();
    let purged_read = log.commands(0, 5, &mut |_, _| Ok(()));
    assert_eq!(purged_read.unwrap_err().kind(), io::ErrorKind::NotFound);
    let before = node.group.state_hash();
    let value = node.file_machine.get("k3");
    fs::write(node.file_machine.live_file(), b"torn").unwrap();
    let node = node.restart(NEVER).await;
    assert_eq!(node.get("k3").await, value);
    assert_eq!(node.group.state_hash(), before);

    // If the newest snapshot is corrupt too, the older snapshot and the log are used.
    fs::write(node.file_machine.live_file(), b"torn").unwrap();
    fs::write(node.file_machine.copies().last().unwrap(), b"rotten").unwrap();
    let node = node.restart(NEVER).await;
    assert_eq!(node.group.state_hash(), before);

    for copy in node.file_machine.copies() {
        fs::write(copy, b"rotten").unwrap();
    }
    fs::write(node.file_machine.live_file(), b"torn").unwrap();
    let dir = node.stop().await;
    let rejected = open(&dir, &net, NodeId(1), StartMode::Wait, NEVER).await;
    let Err(OpenFault::Storage(fault @ StorageFault::SnapshotGap { .. })) = rejected else {
        panic!("the node started without its state");
    };
    assert!(fault.to_string().contains("the copy is damaged"), "{fault}");
}

fn copy(from: &std::path::Path, to: &std::path::Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().flatten() {
        let to = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &to);
        } else {
            fs::copy(entry.path(), to).unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_rejects_a_leader_that_lacks_committed_entries() {
    let net = Arc::<FakeNetwork>::default();
    let nodes = three_voters(&net, NEVER).await;
    nodes[0].set("a", "1").await.unwrap();
    assert_converged(&nodes).await;
    let mut dirs = Vec::new();
    for node in nodes {
        dirs.push((node.id, node.stop().await));
    }
    // Two nodes will be restored from these copies.
    let old: Vec<TempDir> = dirs[..2]
        .iter()
        .map(|(_, dir)| {
            let old = tempfile::tempdir().unwrap();
            copy(dir.path(), old.path());
            old
        })
        .collect();
    let mut nodes = Vec::new();
    for (id, dir) in dirs {
        nodes.push(DiskNode::start_in(dir, &net, id, StartMode::Wait, NEVER, None).await);
    }
    for n in 0..20 {
        write(&nodes, &format!("lost{n}")).await;
    }
    assert_converged(&nodes).await;
    let mut dirs = Vec::new();
    let lost_term = nodes[2].group.view().term;
    for node in nodes {
        dirs.push((node.id, node.stop().await));
    }
    let (third, newest) = dirs.pop().unwrap();

    let mut nodes = Vec::new();
    for ((id, _), dir) in dirs.iter().zip(old) {
        nodes.push(DiskNode::start_in(dir, &net, *id, StartMode::Wait, NEVER, None).await);
    }
    // If its entries had the later leader, the third would win an election, and the other two would diverge from it.
    let deadline = deadline_in(TIMEOUT_SECS);
    while nodes[0].group.view().term <= lost_term {
        assert!(Instant::now() < deadline, "the term does not rise");
        for (from, to) in [(0, 1), (1, 0)] {
            // Only the leader succeeds.
            let _ = nodes[from]
                .group
                .transfer(nodes[to].id, deadline_in(10))
                .await;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    write(&nodes, "b").await;
    let third = DiskNode::start_in(newest, &net, third, StartMode::Wait, NEVER, None).await;
    until("the third node detects the divergence", || {
        third.group.divergence().is_some()
    })
    .await;
    let why = third.group.divergence().unwrap().to_string();
    assert!(why.contains("is committed on this node"), "{why}");
    write(&nodes, "c").await;
    assert_eq!(third.file_machine.get("lost19").as_deref(), Some("x"));
    assert_eq!(
        third.file_machine.get("c"),
        None,
        "the histories were mixed"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_that_lost_acknowledged_entries_is_excluded_until_it_rejoins() {
    let net = Arc::<FakeNetwork>::default();
    let mut nodes = three_voters(&net, NEVER).await;
    nodes[0].set("a", "1").await.unwrap();
    assert_converged(&nodes).await;
    let third = nodes.pop().unwrap().stop().await;
    let old = tempfile::tempdir().unwrap();
    copy(third.path(), old.path());
    nodes.push(DiskNode::start_in(third, &net, NodeId(3), StartMode::Wait, NEVER, None).await);
    for n in 0..20 {
        nodes[0].set(&format!("b{n}"), "2").await.unwrap();
    }
    assert_converged(&nodes).await;
    // One more write, so that all earlier entries are acknowledged as committed.
    nodes[0].set("c", "3").await.unwrap();
    assert_converged(&nodes).await;
    nodes.pop().unwrap().stop().await;
    let third = DiskNode::start_in(old, &net, NodeId(3), StartMode::Wait, NEVER, None).await;
    until("the leader detects the lost entries", || {
        nodes[0].groups.lost_acknowledged(NodeId(3))
    })
    .await;
    nodes[0].set("d", "4").await.unwrap();
    assert_eq!(third.file_machine.get("d"), None);
    assert!(!nodes[0].groups.lost_acknowledged(NodeId(2)));

    // A removed node may rejoin with an empty directory, even under the same id.
    third.stop().await;
    let voters = (1..=2).map(NodeId).collect();
    nodes[0].group.set_voters(voters).await.unwrap();
    nodes[0].group.remove_learner(NodeId(3)).await.unwrap();
    nodes.push(DiskNode::start(&net, 3, StartMode::Wait, NEVER).await);
    admit_disk_node(&nodes[0], NodeId(3)).await;
    assert_converged(&nodes).await;
}

/// Retries a write until there is a leader.
async fn write(nodes: &[DiskNode], key: &str) {
    let deadline = deadline_in(TIMEOUT_SECS);
    while let Err(error) = nodes[0].set(key, "x").await {
        assert!(Instant::now() < deadline, "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sole_voter_does_not_start_when_its_log_is_behind_its_state() {
    let net = Arc::<FakeNetwork>::default();
    let node = DiskNode::start(&net, 1, StartMode::Bootstrap, 15).await;
    let log = node.dir.path().join("raft").join("log");
    node.set("a", "1").await.unwrap();
    let dir = node.stop().await;
    let old: Vec<_> = fs::read_dir(&log)
        .unwrap()
        .flatten()
        .map(|file| (file.path(), fs::read(file.path()).unwrap()))
        .collect();
    let node = DiskNode::start_in(dir, &net, NodeId(1), StartMode::Wait, 15, None).await;
    node.write_until_purged("x").await;
    let dir = node.stop().await;
    fs::remove_dir_all(&log).unwrap();
    fs::create_dir(&log).unwrap();
    for (path, bytes) in old {
        fs::write(path, bytes).unwrap();
    }
    let rejected = open(&dir, &net, NodeId(1), StartMode::Wait, 15).await;
    assert!(
        matches!(
            rejected,
            Err(OpenFault::Storage(StorageFault::LogShort { .. }))
        ),
        "the node started with acknowledged entries missing"
    );
}
