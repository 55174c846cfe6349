//! A planned change of the leader leaves no change with an unknown outcome.

use super::super::requests::pause;
use super::*;

fn announce(world: &World, term: u64, node: usize) {
    let node = id(node);
    let leadership = Leadership { term, node };
    *world.leader.lock() = leadership;
    for node in world.nodes.lock().iter_mut() {
        node.known_leader = leadership;
    }
}

/// A cluster with a counter, and its leader.
async fn idle_leader() -> (Arc<World>, Arc<Local>) {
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
    (world, local)
}

async fn add(local: &Local) -> Response {
    let key = LiveKey::from_text("n\0c\0late");
    let add = Change::Add { key, by: 1 };
    let deadline = Instant::now() + HEAL_TIMEOUT;
    decide(local, Some(add.into()), deadline.into_std()).await
}

#[tokio::test]
async fn a_change_is_not_made_under_a_leadership_that_has_ended() {
    let (world, local) = idle_leader().await;
    announce(&world, 2, 1);
    let response = add(&local).await;
    assert!(matches!(response, Response::NotLeader(_)), "{response:?}");
}

/// Moves the leadership from `local` to the third node, while a change arrives.
async fn assert_change_waits(world: &World, local: &Local, publishes: bool) {
    let paused = pause(local, publishes).await.expect("a pause");
    let transfer = async {
        // A leader that is not paused starts the change now.
        tokio::task::yield_now().await;
        announce(world, 3, 2);
        drop(paused);
    };
    let (response, ()) = tokio::join!(add(local), transfer);
    assert!(matches!(response, Response::NotLeader(_)), "{response:?}");
}

#[tokio::test]
async fn changes_wait_during_a_transfer_also_without_client_state() {
    for publishes in [true, false] {
        let (world, local) = idle_leader().await;
        assert_change_waits(&world, &local, publishes).await;
    }
}

#[tokio::test]
async fn changes_wait_during_a_transfer_right_after_an_election() {
    let (world, _) = idle_leader().await;
    announce(&world, 2, 1);
    let local = world.nodes.lock()[1].local.clone();
    assert_change_waits(&world, &local, true).await;
}
