//! Which leaders' logs are compared with a replica's committed entries.

use super::*;
use crate::types::{Position, VoteRecord};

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
    let compare = |leader| {
        let leader_position = Position {
            term,
            leader,
            index,
        };
        let vote = VoteRecord::new(term, leader, true);
        node.group
            .compare_positions(vote, [leader_position].into_iter())
    };
    assert!(compare(1).await.is_ok());
    assert!(node.group.divergence().is_none());
    assert!(compare(3).await.is_err());
    assert!(node.group.divergence().is_some());
}
