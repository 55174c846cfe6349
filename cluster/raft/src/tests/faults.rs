//! Tests with dead leaders, partitions and lost responses. Acknowledged writes must survive, uncertain outcomes must be
//! reported as unknown, and confirmed reads must not be stale.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::*;
use crate::ReadFault;
use crate::wire::GroupResponse;

/// Retries a write while there is no leader or the outcome is unknown.
async fn set_with_retries(node: &Node, key: &str, value: &str) {
    let deadline = deadline_in(TIMEOUT_SECS);
    while let Err(error) = node.set(key, value).await {
        let retryable = matches!(error, ProposeFault::Unknown(_) | ProposeFault::NoLeader);
        assert!(retryable && Instant::now() < deadline, "{error}");
    }
}

/// Retries a write during an election. It must fail with `NoLeader`, never with an unknown outcome.
async fn set_after_election(node: &Node, key: &str, value: &str) {
    let deadline = deadline_in(TIMEOUT_SECS);
    while let Err(error) = node.set(key, value).await {
        let retryable = matches!(error, ProposeFault::NoLeader);
        assert!(retryable && Instant::now() < deadline, "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_continue_after_the_leader_dies() {
    let net = Arc::<FakeNetwork>::default();
    let mut nodes = cluster(&net, 3, 1000).await;
    for n in 0..20 {
        nodes[1].set(&format!("k{n}"), "x").await.unwrap();
    }
    let dead = nodes.remove(0);
    assert_eq!(dead.group.view().leader, Some(dead.id));
    let dir = dead.stop().await;
    set_after_election(&nodes[0], "after", "1").await;
    for node in &nodes {
        assert_eq!(node.get("after").await.unwrap(), b"1");
        assert_eq!(node.registers.len(), 21);
    }
    let restarted = Node::start_in(dir, &net, NodeId(1), StartMode::Wait, 1000).await;
    assert_eq!(restarted.get("after").await.unwrap(), b"1");
    nodes.push(restarted);
    assert_same_state(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn isolated_leader_fails_reads_and_reports_writes_as_unknown() {
    let net = Arc::<FakeNetwork>::default();
    let nodes = cluster(&net, 3, 1000).await;
    nodes[0].set("a", "old").await.unwrap();
    net.isolate(NodeId(1));
    // The old leader accepts this write while its lease lasts, but cannot commit it.
    let pending_write = nodes[0].group.clone();
    let pending_write = tokio::spawn(async move { pending_write.propose(set("a", "lost")).await });
    // The old leader must not confirm any read, because a new leader may have accepted writes.
    let stop = Arc::new(AtomicBool::new(false));
    let reader = {
        let group = nodes[0].group.clone();
        let stop = Arc::clone(&stop);
        tokio::spawn(async move {
            while !stop.load(Ordering::Acquire) {
                let read = group
                    .confirm(Instant::now() + Duration::from_millis(200))
                    .await;
                assert!(matches!(read, Err(ReadFault::NoLeader)), "{read:?}");
            }
        })
    };
    set_with_retries(&nodes[1], "a", "new").await;
    assert_eq!(nodes[2].get("a").await.unwrap(), b"new");
    let rejected = nodes[0].set("a", "late").await;
    assert!(
        matches!(
            rejected,
            Err(ProposeFault::NoLeader | ProposeFault::Unknown(_))
        ),
        "{rejected:?}"
    );
    stop.store(true, Ordering::Release);
    reader.await.unwrap();
    net.heal();
    assert_eq!(nodes[0].get("a").await.unwrap(), b"new");
    let pending_write = pending_write.await.unwrap();
    assert!(
        matches!(pending_write, Err(ProposeFault::Unknown(_))),
        "{pending_write:?}"
    );
    assert_same_state(&nodes).await;
}

/// In a group of three, a voter and the leader form a quorum, so the voter's read needs no heartbeat round. The
/// shortcut ends once the voter has voted for another leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_read_in_a_group_of_three_needs_no_heartbeat_round() {
    let net = Arc::<FakeNetwork>::default();
    let nodes = cluster(&net, 3, 1000).await;
    nodes[0].set("a", "old").await.unwrap();
    assert_eq!(nodes[1].get("a").await.unwrap(), b"old");
    // Drop all Raft messages, so that heartbeat rounds fail.
    net.rule(|packet| match packet.service {
        Service::Raft => CallOutcome::Lost,
        _ => CallOutcome::Arrives,
    });
    let short_deadline = || Instant::now() + Duration::from_secs(1);
    let (follower_read, leader_read) = tokio::join!(
        nodes[1].group.confirm(short_deadline()),
        nodes[0].group.confirm(short_deadline())
    );
    assert!(follower_read.is_ok(), "{follower_read:?}");
    assert!(
        matches!(leader_read, Err(ReadFault::NoLeader)),
        "{leader_read:?}"
    );

    let before = nodes[1].group.vouch(NodeId(1)).await;
    assert!(before.is_some());
    // The old leader does not learn of the election, and still handles read requests.
    net.rule(|packet| match (packet.service, packet.from) {
        (Service::Raft, NodeId(1)) => CallOutcome::Lost,
        _ => CallOutcome::Arrives,
    });
    net.cut(NodeId(2), NodeId(1));
    net.cut(NodeId(3), NodeId(1));
    set_with_retries(&nodes[2], "a", "new").await;
    assert_eq!(nodes[1].group.vouch(NodeId(1)).await, None);
    // Either of the others may lead now, and the one that does not may hear of it a moment later.
    let deadline = deadline_in(10);
    let (from, new_vote) = loop {
        let pairs = [(&nodes[1], &nodes[2]), (&nodes[2], &nodes[1])];
        if let Some((leader, follower)) = pairs.into_iter().find(|(a, _)| leader_of([*a]).is_some())
            && let Some(vote) = follower.group.vouch(leader.id).await
        {
            break (follower.id, vote);
        }
        assert!(Instant::now() < deadline, "no node follows a new leader");
        tokio::time::sleep(Duration::from_millis(10)).await;
    };
    let response = nodes[0].group.serve_vouched_index(from, new_vote);
    let response = tokio::time::timeout(Duration::from_secs(1), response).await;
    assert!(
        !matches!(response, Ok(GroupResponse::ReadIndex(_))),
        "a deposed leader has no read index: {response:?}"
    );
    net.clear_rule();
    net.heal();
    for node in &nodes {
        assert_eq!(node.get("a").await.unwrap(), b"new");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proposal_with_a_lost_response_is_not_retried() {
    let net = Arc::<FakeNetwork>::default();
    let nodes = cluster(&net, 3, 1000).await;
    let requests = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&requests);
    net.rule(move |packet| match packet.service {
        Service::Group => {
            counter.fetch_add(1, Ordering::AcqRel);
            CallOutcome::ResponseLost
        }
        _ => CallOutcome::Arrives,
    });
    let unknown = nodes[1].set("a", "1").await;
    assert!(
        matches!(unknown, Err(ProposeFault::Unknown(_))),
        "{unknown:?}"
    );
    assert_eq!(requests.load(Ordering::Acquire), 1);
    net.clear_rule();
    assert_eq!(
        nodes[2].get("a").await.unwrap(),
        b"1",
        "the write was committed"
    );

    // A request that was never sent fails with `NoLeader`, not with an unknown outcome.
    net.stop(NodeId(1));
    set_after_election(&nodes[1], "b", "1").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_stay_consistent_under_asymmetric_partitions() {
    let net = Arc::<FakeNetwork>::default();
    let nodes = cluster(&net, 3, 1000).await;
    // The leader can receive but not send.
    net.cut(NodeId(1), NodeId(2));
    net.cut(NodeId(1), NodeId(3));
    set_with_retries(&nodes[1], "a", "1").await;
    assert_eq!(nodes[2].get("a").await.unwrap(), b"1");
    net.heal();
    nodes[0].set("a", "2").await.unwrap();
    // The leader can send, but receives from only one follower.
    let leader = leader_of(&nodes).unwrap().id;
    let muted = nodes.iter().find(|n| n.id != leader).unwrap().id;
    net.cut(muted, leader);
    for n in 0..20 {
        nodes[(leader.0 - 1) as usize]
            .set(&format!("k{n}"), "x")
            .await
            .unwrap();
    }
    net.heal();
    for node in &nodes {
        assert_eq!(node.get("k19").await.unwrap(), b"x");
    }
    assert_same_state(&nodes).await;
    // The leader can send but not receive. It pauses its heartbeats, so that the followers elect a new leader.
    let leader = leader_of(&nodes).unwrap().id;
    let others: Vec<&Node> = nodes.iter().filter(|n| n.id != leader).collect();
    for other in &others {
        net.cut(other.id, leader);
    }
    set_with_retries(others[0], "b", "1").await;
    assert_eq!(others[1].get("b").await.unwrap(), b"1");
    net.heal();
    assert_same_state(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_writes_survive_20_percent_message_loss() {
    let net = Arc::<FakeNetwork>::default();
    let nodes = cluster(&net, 3, 1000).await;
    let mut seed = 7u64;
    net.rule(move |_| {
        seed = seed
            .wrapping_mul(6364136223846793005)
            .wrapping_add(1442695040888963407);
        match (seed >> 33) % 10 {
            0 => CallOutcome::Lost,
            1 => CallOutcome::ResponseLost,
            _ => CallOutcome::Arrives,
        }
    });
    let mut acknowledged = Vec::new();
    for n in 0..60 {
        let key = format!("k{n}");
        if nodes[n % 3].set(&key, "x").await.is_ok() {
            acknowledged.push(key);
        }
    }
    net.clear_rule();
    assert!(acknowledged.len() > 20, "{}", acknowledged.len());
    for node in &nodes {
        for key in &acknowledged {
            assert_eq!(node.get(key).await.unwrap(), b"x", "{key}");
        }
    }
    assert_same_state(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spoofed_and_malformed_messages_are_declined() {
    use crate::types::VoteRecord;
    use crate::wire::{self, Ballot, RaftRequest};
    use orama_mesh::Incoming;
    let net = Arc::<FakeNetwork>::default();
    let nodes = cluster(&net, 1, 1000).await;
    let (raft, _) = nodes[0].groups.handlers();
    let term = nodes[0].group.view().term;
    let message = RaftRequest::Vote(Ballot {
        vote: VoteRecord::new(term + 9, 3, false),
        last: None,
        transfer: true,
    });
    let call = |body: bytes::Bytes| {
        raft.call(Incoming {
            from: NodeId(2),
            deadline: deadline_in(5),
            body,
        })
    };
    let body = wire::request(GROUP, &message).unwrap();
    let rejected = call(body).await.unwrap_err();
    assert!(rejected.0.contains("a different node"), "{rejected}");
    for body in [&b""[..], b"\x01", b"\x09abc", &[255; 64]] {
        call(bytes::Bytes::copy_from_slice(body)).await.unwrap_err();
    }
    let message = RaftRequest::Vote(Ballot {
        vote: VoteRecord::new(1, 2, false),
        last: None,
        transfer: false,
    });
    let body = wire::request(GroupId(99), &message).unwrap();
    let rejected = call(body).await.unwrap_err();
    assert!(rejected.0.contains("does not run"), "{rejected}");
    assert_eq!(nodes[0].group.view().term, term);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn heartbeats_and_votes_have_a_lane_of_their_own() {
    let net = Arc::<FakeNetwork>::default();
    let nodes = cluster(&net, 3, 1000).await;
    let misrouted = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&misrouted);
    net.rule(move |packet| {
        let is_expected_lane = match packet.lane {
            Lane::Heartbeat => packet.service == Service::Raft && packet.body.len() < 1000,
            Lane::Consensus => packet.service == Service::Raft && packet.from == NodeId(1),
            Lane::Calls => packet.service == Service::Group,
            Lane::Bulk => false,
        };
        counter.fetch_add(u64::from(!is_expected_lane), Ordering::AcqRel);
        CallOutcome::Arrives
    });
    for n in 0..10 {
        nodes[n % 3].set("a", &"x".repeat(2000)).await.unwrap();
    }
    nodes[1].get("a").await.unwrap();
    assert_eq!(misrouted.load(Ordering::Acquire), 0);
}
