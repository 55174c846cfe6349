//! A voter must not help to elect another node while its leader may still serve reads from its lease.

use super::*;
use crate::timing::LEASE;
use crate::types::{Position, VoteRecord};
use crate::wire::{self, Ballot, RaftRequest, RaftResponse};

/// Its id is the highest, so its vote outranks every other vote of the same term.
const CANDIDATE: NodeId = NodeId(9);

/// A ballot of a candidate whose log is ahead, so that only a lease can be the reason to reject it.
fn ballot(term: u64, transfer: bool) -> Ballot {
    Ballot {
        vote: VoteRecord::new(term, CANDIDATE.0, false),
        last: Some(Position {
            term,
            leader: CANDIDATE.0,
            index: 1_000,
        }),
        transfer,
    }
}

async fn grants(voter: &Node, request: RaftRequest) -> bool {
    let port = Port {
        net: Arc::clone(&voter.net),
        me: CANDIDATE,
    };
    let body = wire::request(GROUP, &request).unwrap();
    let deadline = deadline_in(TIMEOUT_SECS);
    let response = port.call(voter.id, Lane::Heartbeat, Service::Raft, body, deadline);
    let response = wire::read_response(&response.await.unwrap()).unwrap();
    let RaftResponse::Vote { granted, .. } = response else {
        panic!("unexpected response: {response:?}");
    };
    granted
}

/// Stops a group and restarts one follower. Returns it with its term, and a time before the restart.
async fn restarted_follower() -> (Node, u64, Instant) {
    let net = Arc::<FakeNetwork>::default();
    let mut nodes = cluster(&net, 3, 1000).await;
    nodes[2].set("a", "1").await.unwrap();
    let follower = nodes.remove(2);
    let id = follower.id;
    let term = follower.group.term();
    let dir = follower.stop().await;
    for node in nodes {
        node.stop().await;
    }
    let restarted_at = Instant::now();
    let follower = Node::start_in(dir, &net, id, StartMode::Wait, 1000).await;
    (follower, term, restarted_at)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_voter_honours_its_leaders_lease() {
    let deadline = deadline_in(TIMEOUT_SECS);
    // An attempt proves nothing if a busy machine lets the lease expire during it.
    loop {
        assert!(Instant::now() < deadline, "no attempt fit into the lease");
        let (voter, term, restarted_at) = restarted_follower().await;
        let pre_vote = grants(&voter, RaftRequest::PreVote(ballot(term + 1, false))).await;
        let vote = grants(&voter, RaftRequest::Vote(ballot(term + 1, false))).await;
        // The leader of the previous term started this transfer, so it says nothing about the current lease.
        let stale_transfer = grants(&voter, RaftRequest::Vote(ballot(term, true))).await;
        if restarted_at.elapsed() >= LEASE {
            voter.stop().await;
            continue;
        }
        assert_eq!([pre_vote, vote, stale_transfer], [false; 3]);
        while !grants(&voter, RaftRequest::Vote(ballot(term + 1, false))).await {
            assert!(Instant::now() < deadline, "the lease never expires");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        assert!(restarted_at.elapsed() >= LEASE);
        voter.stop().await;
        return;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_transfer_overrides_the_lease() {
    let (voter, term, _) = restarted_follower().await;
    assert!(grants(&voter, RaftRequest::Vote(ballot(term + 1, true))).await);
    voter.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_sole_voter_leads_after_one_election() {
    let net = Arc::<FakeNetwork>::default();
    let node = Node::start(&net, 1, StartMode::Bootstrap, 1000).await;
    let term = node.group.term();
    let dir = node.stop().await;
    let node = Node::start_in(dir, &net, NodeId(1), StartMode::Wait, 1000).await;
    assert_eq!(node.group.lease(), Some(term + 1));
    node.stop().await;
}
