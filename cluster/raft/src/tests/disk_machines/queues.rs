//! Tests that block one apply queue and observe the other queues, the applied index and snapshots.

use super::*;
use crate::QueueKey;
use crate::apply_pool::{SLOW_ENTRY, THREADS};
use crate::apply_queues::{State, UNFINISHED_BYTES_MAX};

/// The queues of the keys `1…` and `2…`. The tests block the first queue.
const BLOCKED_QUEUE: QueueKey = QueueKey(1);
const FREE_QUEUE: QueueKey = QueueKey(2);

fn short_deadline() -> Instant {
    Instant::now() + Duration::from_millis(100)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unfinished_entry_limits_snapshots_and_survives_an_apply_failure() {
    let net = Arc::<FakeNetwork>::default();
    let mut nodes = three_voters(&net, 5).await;
    let hold = nodes[2].file_machine.hold();
    let blocked_index = nodes[0].set("1a", "held").await.unwrap().index;
    let follower = &nodes[2];
    for n in 0..10 {
        let value = n.to_string();
        follower.set("2a", &value).await.unwrap();
        follower
            .group
            .confirm_in(FREE_QUEUE, deadline_in(10))
            .await
            .unwrap();
        assert_eq!(follower.file_machine.get("2a"), Some(value));
    }
    assert!(
        follower
            .group
            .confirm_in(BLOCKED_QUEUE, short_deadline())
            .await
            .is_err()
    );
    assert!(follower.group.confirm(short_deadline()).await.is_err());
    assert_eq!(follower.group.behind_in(FREE_QUEUE), 0);
    assert!(follower.group.behind_in(BLOCKED_QUEUE) > 0);
    assert_eq!(follower.group.backlog_in(FREE_QUEUE), None);
    let backlog = follower.group.backlog_in(BLOCKED_QUEUE).unwrap();
    assert!(!follower.group.clears_soon(BLOCKED_QUEUE, backlog).await);
    assert_eq!(follower.group.view().applied, blocked_index - 1);

    let raft = &follower.group.inner.raft;
    raft.trigger().snapshot().await.unwrap();
    let wait = raft.wait(Some(Duration::from_secs(20)));
    let built = wait.metrics(
        |now| now.snapshot.is_some_and(|at| at.index >= blocked_index - 1),
        "a snapshot",
    );
    assert_eq!(
        built.await.unwrap().snapshot.unwrap().index,
        blocked_index - 1
    );

    *follower.file_machine.fails.lock() = Some(io::ErrorKind::Other);
    drop(hold);
    until("the follower stops", || follower.group.view().stopped).await;
    assert_eq!(follower.group.applied_index(), blocked_index - 1);
    let restarted = nodes.remove(2).restart(5).await;
    assert_eq!(restarted.get("1a").await.as_deref(), Some("held"));
    nodes.push(restarted);
    assert_converged(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sole_member_waits_for_entries_that_another_leader_acknowledged() {
    let net = Arc::<FakeNetwork>::default();
    let first = DiskNode::start(&net, 1, StartMode::Bootstrap, NEVER).await;
    let successor = DiskNode::start(&net, 2, StartMode::Wait, NEVER).await;
    admit_disk_node(&first, successor.id).await;
    let both = BTreeSet::from([first.id, successor.id]);
    first.group.set_voters(both).await.unwrap();
    let hold = successor.file_machine.hold();
    first.set("1a", "acknowledged").await.unwrap();
    first
        .group
        .transfer(successor.id, deadline_in(20))
        .await
        .unwrap();
    successor.set("2a", "1").await.unwrap();
    let sole_voter = BTreeSet::from([successor.id]);
    successor.group.set_voters(sole_voter).await.unwrap();
    successor.group.remove_learner(first.id).await.unwrap();
    until("the successor is the only member", || {
        successor.group.applied_alone(None).is_some()
    })
    .await;
    successor
        .group
        .confirm_in(FREE_QUEUE, deadline_in(10))
        .await
        .unwrap();
    assert!(
        successor
            .group
            .confirm_in(BLOCKED_QUEUE, short_deadline())
            .await
            .is_err()
    );
    // The read is polled first, so it already waits when the entry finishes.
    let waiting = successor.group.confirm_in(BLOCKED_QUEUE, deadline_in(10));
    let (confirmed, ()) = futures::future::join(waiting, async move { drop(hold) }).await;
    confirmed.unwrap();
    assert_eq!(
        successor.file_machine.get("1a").as_deref(),
        Some("acknowledged")
    );

    // The new leader's own entry is not acknowledged yet, so reads do not wait for it.
    let hold = successor.file_machine.hold();
    let group = successor.group.clone();
    let write = tokio::spawn(async move { group.propose(command("1a", "own")).await });
    let queues = &successor.group.inner.published.queues;
    queues
        .until(|state| !state.is_idle(BLOCKED_QUEUE))
        .await
        .unwrap();
    successor
        .group
        .confirm_in(BLOCKED_QUEUE, deadline_in(10))
        .await
        .unwrap();
    drop(hold);
    write.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queues_are_bounded_and_slow_queues_use_separate_threads() {
    let net = Arc::<FakeNetwork>::default();
    let nodes = three_voters(&net, NEVER).await;
    let leader = &nodes[0];
    let follower = &nodes[2];
    let published = &follower.group.inner.published;
    let hold = follower.file_machine.hold();
    leader.set("1a", "slow").await.unwrap();
    until("the entry runs", || follower.file_machine.is_waiting()).await;
    tokio::time::sleep(SLOW_ENTRY).await;
    let slow_threads = published.pool.slow.acquire_many(THREADS as u32).await;
    drop(hold);
    follower.group.confirm(deadline_in(10)).await.unwrap();

    // With all threads for slow queues taken, this queue waits and the other does not.
    let large = "x".repeat(1_000_000);
    let first = leader.set("1a", &large).await.unwrap().index;
    follower.set("2a", "1").await.unwrap();
    assert_eq!(follower.file_machine.get("2a").as_deref(), Some("1"));
    assert_eq!(follower.group.applied_index(), first - 1);

    let capacity = UNFINISHED_BYTES_MAX.div_ceil(large.len());
    for _ in 0..capacity + 1 {
        leader.set("1a", &large).await.unwrap();
    }
    let last = leader.set("2a", "2").await.unwrap().index;
    let queues = &published.queues;
    queues.until(|state| !state.has_room()).await.unwrap();
    assert!(
        !follower
            .group
            .wait_applied_in(FREE_QUEUE, last, short_deadline())
            .await
    );
    assert_eq!(queues.inspect(State::unfinished), capacity);
    drop(slow_threads);
    assert_converged(&nodes).await;
}
