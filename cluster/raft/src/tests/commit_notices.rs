//! A follower learns commits from the leader's responses, but only for entries that match the leader's log.

use super::*;
use crate::wire::{self, RaftRequest};

/// Drops the appends to a node whose commit index is above `index`.
fn hide_commits_after(net: &FakeNetwork, node: NodeId, index: u64) {
    net.rule(move |packet| match wire::read_request(&packet.body) {
        Ok((_, RaftRequest::Append(append)))
            if packet.to == node && append.commit.is_some_and(|at| at.index > index) =>
        {
            CallOutcome::Lost
        }
        _ => CallOutcome::Arrives,
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_applies_its_write_without_a_notice() {
    let net = Arc::<FakeNetwork>::default();
    let leader = Node::start(&net, 1, StartMode::Bootstrap, 1000).await;
    let learner = Node::start(&net, 2, StartMode::Wait, 1000).await;
    admit(&leader, learner.id).await;
    // An attempt proves nothing if the leader commits before it sends the entry, whose append is then dropped.
    loop {
        learner.get("a").await;
        hide_commits_after(&net, learner.id, leader.group.view().last);
        let index = learner.set("a", "1").await.unwrap().index;
        if learner.group.view().last >= index {
            assert!(learner.group.wait_applied(index, deadline_in(60)).await);
            return;
        }
        net.clear_rule();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_does_not_apply_the_entries_of_a_deposed_leader() {
    let net = Arc::<FakeNetwork>::default();
    let nodes = cluster(&net, 3, 1000).await;
    // A leader whose lease has just expired appends nothing.
    let old = loop {
        nodes[0].get("a").await;
        let Some(old) = leader_of(&nodes) else {
            continue;
        };
        let last = old.group.view().last;
        net.isolate(old.id);
        let _ = tokio::time::timeout(Duration::from_secs(1), old.set("a", "lost")).await;
        if old.group.view().last > last {
            break old;
        }
        net.heal();
    };
    let other = nodes.iter().find(|node| node.id != old.id).unwrap();
    while other.set("b", "kept").await.is_err() {}

    // The old leader gets only heartbeats that compare no entry, so it follows the new one and keeps its own entry.
    let old_id = old.id;
    net.rule(move |packet| match wire::read_request(&packet.body) {
        Ok((_, RaftRequest::Append(append)))
            if packet.to == old_id && (append.prev.is_some() || !append.entries.is_empty()) =>
        {
            CallOutcome::Lost
        }
        _ => CallOutcome::Arrives,
    });
    net.heal();
    until("the old leader follows", || {
        old.group.view().leader.is_some_and(|it| it != old.id)
    })
    .await;
    while old.set("c", "kept").await.is_err() {}
    assert_eq!(old.registers.get("a"), None);

    net.clear_rule();
    assert_eq!(old.get("c").await.unwrap(), b"kept");
    assert_same_state(&nodes).await;
}
