//! Tests of healthy replicas: writes, reads, membership changes, leadership transfers and restarts.

use super::*;
use crate::log::RaftLog;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_writes_and_reads_its_own_writes() {
    let net = Arc::<FakeNetwork>::default();
    let nodes = cluster(&net, 3, 1000).await;
    for (n, node) in nodes.iter().enumerate() {
        let key = format!("k{n}");
        node.set(&key, "1").await.unwrap();
        assert_eq!(node.registers.get(&key).unwrap(), b"1", "visible at once");
        let old = node.set(&key, "2").await.unwrap();
        assert_eq!(old.reply, b"1");
        for other in &nodes {
            assert_eq!(other.get(&key).await.unwrap(), b"2");
        }
    }
    assert!(nodes[1].counter_value("orama_raft_forwarded_total", "ok") >= 2.0);
    let large = vec![b'='; 1 + (1 << 20)];
    let rejected = nodes[1].group.propose(large).await;
    assert!(matches!(rejected, Err(ProposeFault::TooLarge(_))));
    assert_same_state(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_reads_share_read_index_requests() {
    let net = Arc::<FakeNetwork>::default();
    let nodes = cluster(&net, 3, 1000).await;
    let before = nodes[1].counter_value("orama_raft_read_rounds_total", "");
    let reads = (0..200).map(|_| nodes[1].group.confirm(deadline_in(10)));
    for read in futures::future::join_all(reads).await {
        read.unwrap();
    }
    let rounds = nodes[1].counter_value("orama_raft_read_rounds_total", "") - before;
    assert!((1.0..20.0).contains(&rounds), "{rounds} rounds");
    assert!(nodes[1].counter_value("orama_raft_reads_total", "ok") >= 200.0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[allow(
    clippy::disallowed_methods,
    reason = "a rule is synchronous, and gives up its worker first"
)]
async fn a_distant_voter_can_take_over_under_steady_writes() {
    const DISTANT: NodeId = NodeId(3);
    let net = Arc::<FakeNetwork>::default();
    let nodes = cluster(&net, 3, 100_000).await;
    net.rule(|packet| {
        if packet.to == DISTANT && packet.lane == Lane::Consensus {
            tokio::task::block_in_place(|| std::thread::sleep(Duration::from_millis(50)));
        }
        CallOutcome::Arrives
    });
    let leader = &nodes[0];
    let write = async {
        loop {
            leader.set("a", "1").await.unwrap();
        }
    };
    let wait = async {
        while leader.group.view().caught_up(DISTANT, 0) {
            tokio::task::yield_now().await;
        }
        let deadline = deadline_in(30);
        leader.group.wait_for_successor(DISTANT, deadline).await
    };
    tokio::select! {
        () = write => unreachable!(),
        ready = wait => ready.unwrap(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_reach_the_new_leader_after_a_leadership_transfer() {
    let net = Arc::<FakeNetwork>::default();
    let nodes = cluster(&net, 3, 1000).await;
    let mut views = nodes[0].group.views();
    views.borrow_and_update();
    nodes[0]
        .group
        .transfer(NodeId(2), deadline_in(10))
        .await
        .unwrap();
    let announced =
        tokio::time::timeout_at(deadline_in(TIMEOUT_SECS).into(), views.changed()).await;
    assert!(matches!(announced, Ok(Ok(()))), "views announce the leader");
    for node in &nodes {
        node.set("a", "1").await.unwrap();
    }
    assert_eq!(leader_of(&nodes).unwrap().id, NodeId(2));
    let rejected = nodes[0].group.transfer(NodeId(3), deadline_in(1)).await;
    assert!(matches!(rejected, Err(ProposeFault::NoLeader)));
    let rejected = nodes[0].group.add_learner(NodeId(9)).await;
    assert!(matches!(rejected, Err(ProposeFault::NoLeader)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replaced_voter_can_delete_its_data_and_rejoin() {
    let net = Arc::<FakeNetwork>::default();
    let mut nodes = cluster(&net, 3, 1000).await;
    for n in 0..50 {
        nodes[0].set(&format!("k{n}"), "x").await.unwrap();
    }
    nodes.push(Node::start(&net, 4, StartMode::Wait, 1000).await);
    admit(&nodes[0], NodeId(4)).await;
    let leader = &nodes[0].group;
    let voters = BTreeSet::from([NodeId(1), NodeId(2), NodeId(4)]);
    leader.set_voters(voters.clone()).await.unwrap();
    let view = leader.view();
    assert_eq!(view.voters, voters);
    assert_eq!(
        view.learners,
        BTreeSet::from([NodeId(3)]),
        "the replaced voter becomes a learner"
    );
    assert!(!view.changing);
    leader.remove_learner(NodeId(3)).await.unwrap();
    assert!(leader.view().learners.is_empty());

    // The node that was removed starts again: its directory is still its own.
    let removed = nodes.remove(2);
    let dir = removed.stop().await;
    let removed = Node::start_in(dir, &net, NodeId(3), StartMode::Wait, 1000).await;
    assert!(!removed.groups.is_pristine(GROUP).unwrap());
    removed.groups.remove(GROUP).await.unwrap();
    assert!(removed.groups.get(GROUP).is_none());
    assert!(removed.groups.is_pristine(GROUP).unwrap());
    let dir = removed.stop().await;
    let rejoined = Node::start_in(dir, &net, NodeId(3), StartMode::Wait, 1000).await;
    assert_eq!(rejoined.registers.len(), 0);
    admit(&nodes[0], NodeId(3)).await;
    assert_eq!(rejoined.get("k7").await.unwrap(), b"x");
    nodes.push(rejoined);
    assert_same_state(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_nodes_restart_and_nothing_is_lost() {
    let net = Arc::<FakeNetwork>::default();
    let mut nodes = cluster(&net, 3, 20).await;
    for n in 0..90 {
        nodes[n % 3].set(&format!("k{n}"), "x").await.unwrap();
    }
    assert_same_state(&nodes).await;
    let mut dirs = Vec::new();
    for node in nodes.drain(..) {
        dirs.push((node.id, node.stop().await));
    }
    for (id, dir) in dirs {
        nodes.push(Node::start_in(dir, &net, id, StartMode::Wait, 20).await);
    }
    for node in &nodes {
        assert_eq!(node.get("k89").await.unwrap(), b"x");
        assert_eq!(node.registers.len(), 90);
    }
    nodes[2].set("after", "1").await.unwrap();
    assert_same_state(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn groups_on_a_single_node_are_independent() {
    let net = Arc::<FakeNetwork>::default();
    let node = Node::start(&net, 1, StartMode::Bootstrap, 1000).await;
    node.group.confirm(deadline_in(1)).await.unwrap();
    let mut others = Vec::new();
    for id in 6..12 {
        let registers = Arc::<Registers>::default();
        let group = node
            .groups
            .start(
                GroupId(id),
                pairs(&registers),
                &options(100),
                StartMode::Bootstrap,
            )
            .await
            .unwrap();
        group.propose(set("a", &id.to_string())).await.unwrap();
        others.push(registers);
    }
    for (registers, id) in others.iter().zip(6..) {
        assert_eq!(registers.get("a").unwrap(), format!("{id}").into_bytes());
    }
    assert!(node.registers.get("a").is_none());
    node.groups.remove(GroupId(7)).await.unwrap();
    assert!(node.groups.is_pristine(GroupId(7)).unwrap());
    assert!(!node.groups.is_pristine(GroupId(8)).unwrap());
    let id = node.id;
    let dir = node.stop().await;
    // Simulate a removal that is interrupted after erasing the log.
    let metrics = || Metrics::register(&prometheus::Registry::new()).unwrap();
    let log = RaftLog::open(&Node::paths(&dir).log, &metrics()).unwrap();
    log.erase(GroupId(9)).await.unwrap();
    log.close().await.unwrap();
    let groups = Groups::with_links(&Node::paths(&dir), id, None, metrics())
        .await
        .unwrap();
    for (id, value) in [(8, Some("8")), (9, None)] {
        let registers = Arc::<Registers>::default();
        groups
            .start(
                GroupId(id),
                pairs(&registers),
                &options(100),
                StartMode::Bootstrap,
            )
            .await
            .unwrap();
        assert_eq!(registers.get("a").as_deref(), value.map(str::as_bytes));
    }
    groups.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_completes_an_interrupted_membership_change() {
    let net = Arc::<FakeNetwork>::default();
    let nodes = cluster(&net, 3, 1000).await;
    let leader = &nodes[0].group;
    // The caller drives both steps of a joint consensus. This is what remains if it dies between them.
    let voters = vec![BTreeSet::from([1, 2, 3]), BTreeSet::from([1, 2])];
    let joint = crate::types::RaftMembers::new_with_defaults(voters, []);
    let raft = &leader.inner.raft;
    let appended = raft.append_membership(joint, openraft::EntryPayload::Blank, []);
    appended.await.unwrap();
    until("the membership change completes", || {
        let view = leader.view();
        !view.changing && view.voters.len() == 2
    })
    .await;
    leader
        .set_voters((1..=3).map(NodeId).collect())
        .await
        .unwrap();
}
