//! Tests with full queues, cancelled callers and a draining node.

use super::*;
use crate::admission::queue::{Patience, QueueMetrics};
use futures::stream::{FuturesUnordered, StreamExt};
use orama_proto::ErrorCode;
use prometheus::Registry;

/// The memory that a guest needs in these tests. The budget is 1,000 times as large.
const SMALL: usize = 1 << 20;

static WAITER: Waiter<'static> = Waiter::without_client();

fn setup(running: usize, per_namespace: usize, queued: usize, wait_ms: u64) -> Arc<Admission> {
    let registry = Registry::new();
    let metrics = Arc::new(Metrics::register(&registry).unwrap());
    let memory = MemoryBudget::register(1_000 * SMALL, &registry).unwrap();
    let limits = Limits {
        running,
        per_namespace,
        queued_per_namespace: queued,
        wait: Duration::from_millis(wait_ms),
    };
    Admission::new(limits, memory, metrics)
}

fn ns(text: &str) -> Namespace {
    Namespace::parse(text).unwrap()
}

fn is_idle(admission: &Admission) -> bool {
    admission.tenants.lock().map.is_empty()
        && admission.node.taken() == 0
        && admission.metrics.running.get() == 0
        && admission.metrics.queued.get() == 0
        && admission.node_waiting.load(Ordering::Relaxed) == 0
}

/// Polls a future once.
async fn is_blocked<F: Future + Unpin>(future: &mut F) -> bool {
    futures::poll!(future).is_pending()
}

#[tokio::test]
async fn dropping_the_last_slot_removes_the_namespace_entry() {
    let admission = setup(2, 1, 1, 1_000);
    let slot = admission
        .acquire_slot(&ns("aa"), SMALL, &WAITER)
        .await
        .unwrap();
    assert_eq!(admission.metrics.running.get(), 1);
    drop(slot);
    assert!(is_idle(&admission));
}

#[tokio::test]
async fn try_acquire_neither_waits_nor_jumps_the_queue() {
    let admission = setup(2, 1, 9, 1_000);
    let first = admission.try_acquire_slot(&ns("aa"), SMALL);
    assert!(first.is_some());
    assert!(
        admission.try_acquire_slot(&ns("aa"), SMALL).is_none(),
        "its namespace's limit"
    );
    let second = admission.try_acquire_slot(&ns("bb"), SMALL);
    assert!(second.is_some() && admission.try_acquire_slot(&ns("cc"), SMALL).is_none());
    assert_eq!(
        (admission.load(), admission.metrics.rejections()),
        ((2, 0), 0)
    );
    drop((first, second));
    assert!(is_idle(&admission));
    // A queued invocation takes priority over a new one.
    let held = admission
        .acquire_slot(&ns("aa"), SMALL, &WAITER)
        .await
        .unwrap();
    let name = ns("aa");
    let mut waiting = Box::pin(admission.acquire_slot(&name, SMALL, &WAITER));
    assert!(is_blocked(&mut waiting).await);
    drop(held);
    assert!(admission.try_acquire_slot(&name, SMALL).is_none());
    drop(waiting);
    let mut closing = Box::pin(admission.closing());
    assert!(is_blocked(&mut closing).await && !admission.is_closed());
    admission.close();
    closing.await;
    assert!(admission.is_closed() && admission.try_acquire_slot(&name, SMALL).is_none());
}

#[tokio::test]
async fn a_namespaces_queue_is_bounded_in_length_and_time() {
    let admission = setup(9, 1, 1, 30);
    let held = admission
        .acquire_slot(&ns("aa"), SMALL, &WAITER)
        .await
        .unwrap();
    let name = ns("aa");
    let mut waiting = Box::pin(admission.acquire_slot(&name, SMALL, &WAITER));
    assert!(is_blocked(&mut waiting).await);
    assert_eq!(admission.metrics.queued.get(), 1);
    let rejected = admission.acquire_slot(&name, SMALL, &WAITER).await.err();
    assert_eq!(rejected, Some(Rejection::NamespaceQueueFull));
    assert!(
        admission
            .acquire_slot(&ns("bb"), SMALL, &WAITER)
            .await
            .is_ok(),
        "other namespaces are unaffected"
    );
    assert_eq!(waiting.await.err(), Some(Rejection::NamespaceBusy));
    assert_eq!(admission.metrics.rejections(), 2);
    drop(held);
    assert!(is_idle(&admission));
}

#[tokio::test]
async fn the_nodes_queue_is_bounded_in_length_and_time() {
    let admission = setup(1, 1, 0, 30);
    let held = admission
        .acquire_slot(&ns("aa"), SMALL, &WAITER)
        .await
        .unwrap();
    let names: Vec<_> = (0..4).map(|i| ns(&format!("n{i}"))).collect();
    let mut waiting: Vec<_> = names
        .iter()
        .map(|name| Box::pin(admission.acquire_slot(name, SMALL, &WAITER)))
        .collect();
    for future in &mut waiting {
        assert!(is_blocked(future).await);
    }
    let rejected = admission
        .acquire_slot(&ns("zz"), SMALL, &WAITER)
        .await
        .err();
    assert_eq!(rejected, Some(Rejection::NodeQueueFull));
    for future in waiting {
        assert_eq!(future.await.err(), Some(Rejection::NodeBusy));
    }
    drop(held);
    assert!(is_idle(&admission));
}

#[tokio::test]
async fn a_greedy_namespace_does_not_starve_another() {
    let admission = setup(2, 1, 100, 5_000);
    let greedy = ns("greedy");
    let modest = ns("modest");
    let held = admission
        .acquire_slot(&greedy, SMALL, &WAITER)
        .await
        .unwrap();
    let mut waiting = Vec::new();
    for _ in 0..50 {
        let mut future = Box::pin(admission.acquire_slot(&greedy, SMALL, &WAITER));
        assert!(is_blocked(&mut future).await);
        waiting.push(future);
    }
    assert!(
        admission
            .acquire_slot(&modest, SMALL, &WAITER)
            .await
            .is_ok()
    );
    drop(waiting);
    drop(held);
    assert!(is_idle(&admission));
}

#[tokio::test]
async fn cancelled_waiters_leave_the_queues() {
    let admission = setup(1, 1, 10, 5_000);
    let a = ns("aa");
    let b = ns("bb");
    let held = admission.acquire_slot(&a, SMALL, &WAITER).await.unwrap();
    let mut same = Box::pin(admission.acquire_slot(&a, SMALL, &WAITER));
    let mut other = Box::pin(admission.acquire_slot(&b, SMALL, &WAITER));
    assert!(is_blocked(&mut same).await && is_blocked(&mut other).await);
    assert_eq!(admission.metrics.queued.get(), 2);
    drop((same, other));
    assert_eq!(admission.metrics.queued.get(), 0);
    drop(held);
    assert!(is_idle(&admission));
    assert!(admission.acquire_slot(&b, SMALL, &WAITER).await.is_ok());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_slot_leaks_under_concurrent_cancellation() {
    let admission = setup(3, 2, 50, 5_000);
    let tasks: Vec<_> = (0..400_u64)
        .map(|i| {
            let admission = Arc::clone(&admission);
            tokio::spawn(async move {
                let name = ns(&format!("n{}", i % 5));
                let work = async {
                    let _request = admission.begin();
                    let slot = admission.acquire_slot(&name, SMALL, &WAITER).await;
                    assert!(admission.metrics.running.get() <= 3);
                    tokio::time::sleep(Duration::from_micros(i % 700)).await;
                    drop(slot);
                };
                let _ = tokio::time::timeout(Duration::from_micros(i * 37 % 2_000), work).await;
            })
        })
        .collect();
    for task in tasks {
        task.await.unwrap();
    }
    assert!(is_idle(&admission));
    assert_eq!(admission.idle(Duration::ZERO).await, 0);
}

#[tokio::test]
async fn drain_rejects_queued_invocations_and_awaits_running_ones() {
    let admission = setup(1, 1, 10, 5_000);
    let a = ns("aa");
    let b = ns("bb");
    let request = admission.begin();
    let held = admission.acquire_slot(&a, SMALL, &WAITER).await.unwrap();
    let mut same = Box::pin(admission.acquire_slot(&a, SMALL, &WAITER));
    let mut other = Box::pin(admission.acquire_slot(&b, SMALL, &WAITER));
    let mut pause = Box::pin(admission.pause(Duration::from_secs(3_600)));
    assert!(
        is_blocked(&mut same).await && is_blocked(&mut other).await && is_blocked(&mut pause).await
    );
    admission.close();
    assert_eq!(same.await.err(), Some(Rejection::Draining));
    assert_eq!(other.await.err(), Some(Rejection::Draining));
    assert!(!pause.await, "a pause before a retry ends");
    assert_eq!(
        admission
            .acquire_slot(&ns("cc"), SMALL, &WAITER)
            .await
            .err(),
        Some(Rejection::Draining)
    );
    assert_eq!(admission.idle(Duration::from_millis(1)).await, 1);
    let mut idle = Box::pin(admission.idle(Duration::from_secs(10)));
    assert!(is_blocked(&mut idle).await);
    drop(held);
    drop(request);
    assert_eq!(idle.await, 0);
}

#[test]
fn namespace_limit_returns_429_and_node_limit_503() {
    let admission = setup(4, 2, 8, 1);
    let error = |r: Rejection| r.error(&ns("aa"), admission.limits());
    let namespace_error = error(Rejection::NamespaceQueueFull);
    assert_eq!(namespace_error.code, ErrorCode::RateLimited);
    assert!(namespace_error.message.contains("\"aa\"") && namespace_error.message.contains('2'));
    assert_eq!(
        error(Rejection::NodeBusy).code,
        ErrorCode::ServiceUnavailable
    );
    for rejection in Rejection::ALL {
        assert!(error(rejection).retry_after.is_some() && error(rejection).retryable);
    }
}

#[tokio::test]
async fn slot_is_granted_only_with_its_memory() {
    let admission = setup(10, 8, 4, 30);
    let greedy = ns("greedy");
    let modest = ns("modest");
    let held: Vec<_> = (0..3)
        .map(|_| admission.try_acquire_slot(&greedy, 250 * SMALL).unwrap())
        .collect();
    assert!(admission.try_acquire_slot(&greedy, 250 * SMALL).is_none());
    let rejected = admission
        .acquire_slot(&greedy, 250 * SMALL, &WAITER)
        .await
        .err();
    assert_eq!(rejected, Some(Rejection::NamespaceMemory));
    // This namespace holds no memory, so the shortage is attributed to the node.
    let rejected = admission
        .acquire_slot(&modest, 250 * SMALL, &WAITER)
        .await
        .err();
    assert_eq!(rejected, Some(Rejection::NodeMemory));
    assert!(
        admission
            .acquire_slot(&modest, 100 * SMALL, &WAITER)
            .await
            .is_ok()
    );
    // A nested call gets its memory without waiting, even while the node drains.
    let reserve_nested = |mib| admission.try_reserve_memory(&greedy, mib * SMALL);
    assert!(reserve_nested(0).is_ok_and(|memory| memory.is_some()));
    assert_eq!(reserve_nested(250).err(), Some(Rejection::NamespaceMemory));
    drop(held);
    assert!(is_idle(&admission));
}

#[tokio::test]
async fn waiting_for_memory_holds_no_node_slot_and_ends_on_drain() {
    let admission = setup(2, 2, 4, 60_000);
    let greedy = ns("greedy");
    let modest = ns("modest");
    let held = admission
        .acquire_slot(&greedy, 700 * SMALL, &WAITER)
        .await
        .unwrap();
    let mut waiting = Box::pin(admission.acquire_slot(&greedy, 700 * SMALL, &WAITER));
    assert!(is_blocked(&mut waiting).await);
    assert!(admission.try_acquire_slot(&modest, SMALL).is_some());
    drop(held);
    let second = waiting.await.unwrap();
    let mut waiting = Box::pin(admission.acquire_slot(&greedy, 700 * SMALL, &WAITER));
    assert!(is_blocked(&mut waiting).await);
    admission.close();
    assert_eq!(waiting.await.err(), Some(Rejection::Draining));
    drop(second);
}

#[tokio::test]
async fn every_queue_serves_the_newest_first_once_clients_give_up() {
    // The namespace's limit, the memory and the node's limit each allow one invocation in turn.
    for (running, per_namespace, bytes) in [(9, 1, SMALL), (9, 9, 700 * SMALL), (2, 9, SMALL)] {
        let admission = setup(running, per_namespace, 9, 3_600_000);
        let metrics = QueueMetrics::register(&Registry::new()).unwrap();
        let patience = Patience::of(Duration::from_secs(600));
        let name = ns("aa");
        let _other = admission.try_acquire_slot(&ns("bb"), 0).unwrap();
        let held = admission.try_acquire_slot(&name, bytes).unwrap();
        let waiters = [(); 4].map(|()| Waiter::with_client(&patience, &metrics));
        let mut waiting = Vec::new();
        for (number, waiter) in waiters.iter().enumerate() {
            let mut future = Box::pin(admission.acquire_slot(&name, bytes, waiter));
            assert!(is_blocked(&mut future).await);
            waiting.push(async move {
                let _slot = future.await.unwrap();
                number
            });
        }
        while !waiters[3].is_at_risk() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        drop(held);
        let served: FuturesUnordered<_> = waiting.into_iter().collect();
        let served: Vec<usize> = served.collect().await;
        // The first waiter was chosen on arrival to wait at the memory budget.
        let expected = if bytes > SMALL {
            [0, 3, 2, 1]
        } else {
            [3, 2, 1, 0]
        };
        assert_eq!(served, expected);
    }
}
