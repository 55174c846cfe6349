//! Which leaders' logs are compared with a replica's committed entries.

use std::path::Path;

use super::*;
use crate::types::{Position, VoteRecord};
use crate::wire::Append;

#[tokio::test]
async fn divergence_check_ignores_a_deposed_leader_of_the_same_term() {
    let net = Arc::<FakeNetwork>::default();
    let node = Node::start(&net, 2, StartMode::Bootstrap, 1000).await;
    let index = node.set("a", "b").await.unwrap().index;
    until("openraft reports the entry", || {
        node.group.view().applied >= index
    })
    .await;
    let term = node.group.view().term;
    // A leader has confirmed this replica's history before.
    node.group.assume_compared();
    let compare = async |leader| {
        let append = Append {
            vote: VoteRecord::new(term, leader, true),
            prev: Some(Position {
                term,
                leader,
                index,
            }),
            entries: Vec::new(),
            commit: None,
        };
        node.group.compare(&append).await
    };
    assert!(compare(1).await.is_ok());
    assert!(node.group.divergence().is_none());
    assert!(compare(3).await.is_err());
    assert!(node.group.divergence().is_some());
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().flatten() {
        let to = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &to);
        } else {
            std::fs::copy(entry.path(), to).unwrap();
        }
    }
}

async fn start_all(net: &Arc<FakeNetwork>, dirs: Vec<TempDir>, snapshot_every: u64) -> Vec<Node> {
    let mut nodes = Vec::new();
    for (id, dir) in (1..).map(NodeId).zip(dirs) {
        nodes.push(Node::start_in(dir, net, id, StartMode::Wait, snapshot_every).await);
    }
    nodes
}

async fn stop_all(nodes: Vec<Node>) -> Vec<TempDir> {
    futures::future::join_all(nodes.into_iter().map(Node::stop)).await
}

async fn write(node: &Node, value: &str, count: usize) {
    until("a leader is elected", || node.group.view().leader.is_some()).await;
    for _ in 0..count {
        while node.set("key", value).await.is_err() {}
    }
}

/// A voter and a learner write 20 entries. The voter writes `later` more without the learner, from a copy that lacks
/// the 20 if `is_restored`. It leads in the same term both times. Returns both nodes, running.
async fn learner_returns(is_restored: bool, later: usize, snapshot_every: u64) -> Vec<Node> {
    let net = Arc::<FakeNetwork>::default();
    let voter = Node::start(&net, 1, StartMode::Bootstrap, snapshot_every).await;
    let learner = Node::start(&net, 2, StartMode::Wait, snapshot_every).await;
    admit(&voter, learner.id).await;
    let dirs = stop_all(vec![voter, learner]).await;
    let backup = tempfile::tempdir().unwrap();
    copy(dirs[0].path(), backup.path());
    let nodes = start_all(&net, dirs, snapshot_every).await;
    write(&nodes[0], "first", 20).await;
    assert_same_state(&nodes).await;
    let mut dirs = stop_all(nodes).await;
    let learner_dir = dirs.remove(1);
    if is_restored {
        dirs[0] = backup;
    }
    let mut nodes = start_all(&net, dirs, snapshot_every).await;
    write(&nodes[0], "later", later).await;
    let mode = StartMode::Wait;
    nodes.push(Node::start_in(learner_dir, &net, NodeId(2), mode, snapshot_every).await);
    nodes
}

#[tokio::test]
async fn a_leader_that_has_reused_its_term_is_rejected() {
    for later in [0, 5, 40] {
        let nodes = learner_returns(true, later, 1000).await;
        let learner = &nodes[1];
        until("the divergence is found", || {
            learner.group.divergence().is_some()
        })
        .await;
        assert_eq!(learner.registers.get("key").unwrap(), b"first");
        assert!(!learner.group.agrees_with(nodes[0].id).await);
    }
}

#[tokio::test]
async fn a_replica_that_only_lags_takes_the_snapshot() {
    let nodes = learner_returns(false, 100, 10).await;
    assert_same_state(&nodes).await;
    assert!(nodes[1].group.divergence().is_none());
}

#[tokio::test]
async fn no_snapshot_replaces_entries_that_the_group_has_lost() {
    let net = Arc::<FakeNetwork>::default();
    let mut nodes = cluster(&net, 3, 10).await.into_iter();
    let [first, second, third] = [(); 3].map(|()| nodes.next().unwrap());
    // The second node is down, and the first is copied while it runs. So the later entries stay in its term.
    let second = second.stop().await;
    let backup = tempfile::tempdir().unwrap();
    copy(first.dir.path(), backup.path());
    write(&first, "first", 5).await;
    until("the third node applies", || {
        third.group.applied_index() == first.group.applied_index()
    })
    .await;
    first.stop().await;
    let third = third.stop().await;
    let restored = start_all(&net, vec![backup, second], 10).await;
    let is_purged = |node: &Node| node.groups.storage().log.purged(GROUP) > Some(30);
    while !restored.iter().all(is_purged) {
        write(&restored[0], "later", 10).await;
    }

    let third = Node::start_in(third, &net, NodeId(3), StartMode::Wait, 10).await;
    until("the divergence is found", || {
        third.group.divergence().is_some()
    })
    .await;
    assert_eq!(third.registers.get("key").unwrap(), b"first");
}
