//! Tests of snapshot transfers, and of crashes while building and installing snapshots.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_transfer_succeeds_over_lossy_links() {
    let net = Arc::<FakeNetwork>::default();
    let mut nodes = vec![DiskNode::start(&net, 1, StartMode::Bootstrap, 15).await];
    nodes[0].write_until_purged(&"v".repeat(500_000)).await;
    let mut count = 0u64;
    net.rule(move |packet| {
        if packet.lane != Lane::Bulk {
            return CallOutcome::Arrives;
        }
        count += 1;
        match count % 6 {
            2 => CallOutcome::Lost,
            3 if packet.body.len() > 100_000 => CallOutcome::Damaged,
            5 => CallOutcome::ResponseLost,
            _ => CallOutcome::Arrives,
        }
    });
    nodes.push(DiskNode::start(&net, 2, StartMode::Wait, 15).await);
    admit_disk_node(&nodes[0], NodeId(2)).await;
    net.clear_rule();
    assert_converged(&nodes).await;
    assert_eq!(nodes[1].get("k3").await.unwrap().len(), 500_000);
    assert!(nodes[1].purged() >= 20, "the learner installed a snapshot");
    // The packed file is deleted once a newer snapshot exists.
    nodes[0].write_until_purged("small").await;
    let outgoing = |node: &DiskNode| {
        let names = fs::read_dir(node.dir.path().join("snapshots")).unwrap();
        names
            .flatten()
            .filter(|e| e.path().extension().is_some_and(|x| x == "tmp"))
            .count()
    };
    until("the packed snapshots are deleted", || {
        nodes.iter().all(|node| outgoing(node) == 0)
    })
    .await;
    let node = nodes.remove(1).restart(15).await;
    nodes.push(node);
    nodes[0].set("after", "1").await.unwrap();
    assert_eq!(nodes[1].get("after").await.as_deref(), Some("1"));
    assert_converged(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_snapshot_is_set_aside_and_a_valid_snapshot_is_sent() {
    for restart in [false, true] {
        let net = Arc::<FakeNetwork>::default();
        let mut node = DiskNode::start(&net, 1, StartMode::Bootstrap, 15).await;
        node.write_until_purged("x").await;
        while node.file_machine.copies().len() < 2 || node.purged() < 20 {
            node.write_until_purged("x").await;
        }
        if restart {
            node = node.restart(NEVER).await;
        }
        fs::write(node.file_machine.copies().last().unwrap(), b"rotten").unwrap();
        let mut nodes = vec![node];
        nodes.push(DiskNode::start(&net, 2, StartMode::Wait, NEVER).await);
        admit_disk_node(&nodes[0], NodeId(2)).await;
        assert_converged(&nodes).await;
        assert!(nodes[1].purged() > 0, "the learner installed a snapshot");
        assert!(!nodes[0].group.view().stopped);
        let set_aside = nodes[0].dir.path().join("snapshots");
        let set_aside = fs::read_dir(set_aside)
            .unwrap()
            .flatten()
            .filter(|e| e.path().extension().is_some_and(|x| x == "damaged"));
        assert_eq!(set_aside.count(), 1);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crash_while_installing_a_snapshot_loses_no_data() {
    let net = Arc::<FakeNetwork>::default();
    let mut nodes = three_voters(&net, 15).await;
    nodes[0].set("a", "1").await.unwrap();
    let steps = [
        Step::Unpacked,
        Step::ManifestStored,
        Step::Adopted,
        Step::OldManifestsDeleted,
    ];
    for (round, step) in steps.into_iter().enumerate() {
        let offline = nodes.remove(2);
        let applied = offline.group.applied_index();
        let dir = offline.stop().await;
        let value = format!("{step:?}");
        while nodes[0].purged() <= applied {
            nodes[0].write_until_purged(&value).await;
        }
        let restarted =
            DiskNode::start_in(dir, &net, NodeId(3), StartMode::Wait, 15, Some(step)).await;
        until("the follower crashes during the install", || {
            restarted.group.view().stopped
        })
        .await;
        let why = restarted.set("b", "1").await.unwrap_err();
        assert!(
            matches!(&why, ProposeFault::Stopped(why) if why.contains("killed at")),
            "{why}"
        );
        let restarted = restarted.restart(15).await;
        assert_eq!(restarted.get("k3").await.as_deref(), Some(value.as_str()));
        let rebuilds = restarted.file_machine.rebuilds.load(Ordering::Acquire);
        assert_eq!(rebuilds, 0, "{step:?}: no rebuild is needed");
        nodes.push(restarted);
        nodes[round % 3].set("after", &value).await.unwrap();
        assert_converged(&nodes).await;
    }
    nodes[0].write_until_purged("end").await;
    let last = &nodes[2];
    until("unreferenced files are deleted", || {
        last.file_machine.copies().len() <= 2 && last.snapshots().len() <= 2
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crash_while_building_a_snapshot_loses_no_data() {
    let net = Arc::<FakeNetwork>::default();
    let mut node = DiskNode::start(&net, 1, StartMode::Bootstrap, 15).await;
    for step in [Step::Saved, Step::Written] {
        *node.group.inner.driver.as_ref().unwrap().crash.lock() = Some(step);
        let newest = node.file_machine.copies().pop();
        let deadline = deadline_in(20);
        while node.file_machine.copies().pop() == newest {
            assert!(Instant::now() < deadline, "nothing is saved");
            node.set("a", "1").await.unwrap();
        }
        assert!(!node.group.view().stopped, "the snapshot is postponed");
        let before = node.group.state_hash();
        node = node.restart(15).await;
        assert_eq!(node.group.state_hash(), before);
        // Another snapshot may already be in progress.
        until("unreferenced files are deleted", || {
            node.file_machine.copies().len() == node.snapshots().len()
        })
        .await;
        assert_eq!(node.file_machine.rebuilds.load(Ordering::Acquire), 0);
    }
    node.write_until_purged("x").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_is_postponed_until_there_is_disk_space() {
    let net = Arc::<FakeNetwork>::default();
    let node = DiskNode::start(&net, 1, StartMode::Bootstrap, 15).await;
    node.file_machine.size.store(u64::MAX, Ordering::Release);
    let postponed = || {
        let snapshots = &node.group.inner.shared.metrics.snapshots;
        let labels = [GROUP.to_string(), "put_off".to_owned()];
        snapshots.with_label_values(&labels).get()
    };
    let deadline = deadline_in(20);
    while postponed() < 2 {
        assert!(Instant::now() < deadline, "no snapshot was due");
        node.set("a", "1").await.unwrap();
    }
    assert!(node.snapshots().is_empty() && node.file_machine.copies().is_empty());
    node.file_machine.size.store(0, Ordering::Release);
    node.write_until_purged("x").await;
    assert!(!node.snapshots().is_empty());
}
