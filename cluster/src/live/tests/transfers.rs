//! A leader that is replaced while it waits for requests.

use super::*;

fn announce(world: &World, term: u64, node: usize) {
    let node = id(node);
    let leadership = Leadership { term, node };
    *world.leader.lock() = leadership;
    for node in world.nodes.lock().iter_mut() {
        node.known_leader = leadership;
    }
}

/// Otherwise the replicas would fence the change, and its outcome would be unknown.
#[tokio::test]
async fn a_change_is_not_made_under_a_leadership_that_has_ended() {
    let world = World::new(1);
    for node in 0..NODES {
        world.start(node);
    }
    announce(&world, 1, 0);
    let local = world.nodes.lock()[0].local.clone();
    let until = Instant::now() + HEAL_TIMEOUT;
    while !(0..NODES).all(|node| local.holds(id(node))) {
        assert!(Instant::now() < until, "the replicas are not filled");
        sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(final_value(&world, 0).await, Some(0));

    announce(&world, 2, 1);
    let key = LiveKey::from_text("n\0c\0late");
    let add = Change::Add { key, by: 1 };
    let response = decide(&local, Some(add.into()), until.into_std()).await;
    assert!(matches!(response, Response::NotLeader(_)), "{response:?}");
}
