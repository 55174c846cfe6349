//! Permits, cancellation, and what counts as a client that gave up.

use std::time::Duration;

use futures::FutureExt;
use prometheus::Registry;

use super::*;

fn deadline() -> Instant {
    Instant::now() + Duration::from_secs(3_600)
}

#[test]
fn permit_of_a_cancelled_waiter_goes_to_the_next() {
    let queue = Arc::new(Queue::new(1));
    let waiter = Waiter::without_client();
    let held = Arc::clone(&queue).try_acquire().unwrap();
    let mut waiting = Vec::new();
    for _ in 0..3 {
        let mut future = Box::pin(Arc::clone(&queue).acquire(&waiter, deadline()));
        assert!(future.as_mut().now_or_never().is_none());
        waiting.push(future);
    }
    // The first leaves before its turn, and the second after it was granted the permit.
    drop(waiting.remove(0));
    drop(held);
    assert!(Arc::clone(&queue).try_acquire().is_none());
    drop(waiting.remove(0));
    let permit = waiting.remove(0).now_or_never().unwrap();
    assert_eq!(queue.taken(), 1);
    drop(permit);
    assert_eq!(queue.taken(), 0);
}

#[test]
fn forced_permit_delays_waiters_until_the_limit_is_met() {
    let queue = Arc::new(Queue::new(1));
    let waiter = Waiter::without_client();
    let held = Arc::clone(&queue).try_acquire().unwrap();
    let forced = Arc::clone(&queue).force_acquire();
    let mut waiting = Box::pin(Arc::clone(&queue).acquire(&waiter, deadline()));
    assert!(waiting.as_mut().now_or_never().is_none());
    drop(held);
    assert!(waiting.as_mut().now_or_never().is_none());
    drop(forced);
    assert!(waiting.now_or_never().is_some());
    assert_eq!(queue.taken(), 0);
}

#[test]
fn only_a_disconnect_after_a_long_wait_counts_as_giving_up() {
    let metrics = QueueMetrics::register(&Registry::new()).unwrap();
    let patience = Arc::new(Patience::default());
    let minute_ago = Instant::now() - Duration::from_secs(60);
    let waited_a_minute = || {
        let waiter = Waiter::with_client(&patience, &metrics);
        waiter.note_waiting(minute_ago);
        let full = Arc::new(Queue::new(0));
        assert!(full.acquire(&waiter, deadline()).now_or_never().is_none());
        waiter
    };

    // It never waited.
    drop(Waiter::with_client(&patience, &metrics));
    // It waited for a moment, and then ran for a minute.
    let ran_long = Waiter::with_client(&patience, &metrics);
    ran_long.note_waiting(minute_ago);
    drop(ran_long);
    // The node rejected it.
    waited_a_minute().finish();
    assert_eq!(metrics.abandoned.get(), 0);

    let stays = waited_a_minute();
    for count in 1..=3 {
        assert!(!stays.is_at_risk());
        drop(waited_a_minute());
        assert_eq!(metrics.abandoned.get(), count);
    }
    assert!(stays.is_at_risk());
}
