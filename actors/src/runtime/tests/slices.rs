//! Time limits and fairness, all on one thread.

use std::time::{Duration, Instant};

use super::*;
use crate::runtime::GuestError;

const TIMEOUT: Duration = Duration::from_secs(1);

fn assert_timed_out(outcome: &Outcome) {
    assert_eq!(
        outcome.result,
        Err(GuestError::Timeout { after: TIMEOUT }),
        "{outcome:?}"
    );
    assert!(
        outcome.duration >= TIMEOUT - Duration::from_millis(5),
        "{outcome:?}"
    );
    assert!(outcome.duration < TIMEOUT * 2, "{outcome:?}");
}

#[tokio::test]
async fn computing_and_waiting_guests_time_out() {
    let node = Node::new();
    let spin = node.prepare(LOOP).await;
    let sleep = node.prepare(&sleeper(60_000)).await;
    let secret = node
        .prepare(
            r#"(module (import "env" "get_secret" (func $get (param i32 i32) (result i64)))
            (memory (export "memory") 1) (data (i32.const 0) "NEVER")
            (func (export "malloc") (param i32) (result i32) unreachable)
            (func (export "_start") (drop (call $get (i32.const 0) (i32.const 5)))))"#,
        )
        .await;
    let (spin, sleep, secret) = tokio::join!(
        node.runtime.run(&spin, node.call(b"")),
        node.runtime.run(&sleep, node.call(b"")),
        node.runtime.run(&secret, node.call(b""))
    );
    assert_timed_out(&spin);
    assert_timed_out(&sleep);
    assert_timed_out(&secret);
}

#[tokio::test]
async fn guests_sleep_concurrently() {
    let node = Node::new();
    let module = node.prepare(&sleeper(300)).await;
    let started = Instant::now();
    let calls = (0..100).map(|_| node.runtime.run(&module, node.call(b"")));
    for outcome in futures::future::join_all(calls).await {
        assert!(outcome.result.is_ok(), "{outcome:?}");
        assert!(outcome.duration >= Duration::from_millis(300));
    }
    assert!(
        started.elapsed() < Duration::from_secs(5),
        "{:?}",
        started.elapsed()
    );
}

#[tokio::test]
async fn busy_loops_do_not_starve_short_invocations() {
    let node = Node::new();
    let spin = node.prepare(LOOP).await;
    let echo = node.prepare(ECHO).await;
    let loops = futures::future::join_all((0..4).map(|_| node.runtime.run(&spin, node.call(b""))));
    // An echo that waited for the loops to time out would miss this deadline.
    let end = Instant::now() + TIMEOUT / 2;
    let echoes = async {
        let mut slowest = Duration::ZERO;
        let mut done = 0;
        while Instant::now() < end {
            let started = Instant::now();
            // Yields first, as a new request would.
            tokio::task::yield_now().await;
            let outcome = node.runtime.run(&echo, node.call(b"x")).await;
            assert_eq!(outcome.result.unwrap(), "x");
            slowest = slowest.max(started.elapsed());
            done += 1;
        }
        (done, slowest)
    };
    let (loops, (done, slowest)) = tokio::join!(loops, echoes);
    loops.iter().for_each(assert_timed_out);
    // Each loop had a quarter of the thread, and the rest must not look like its own work.
    for outcome in &loops {
        let timing = outcome.timing;
        assert!(timing.queue_us > timing.cpu_us, "{timing:?}");
        assert_eq!(u128::from(timing.total_us()), outcome.duration.as_micros());
    }
    // Two echoes are one slice apart, plus any delay on a busy machine.
    assert!(done > 20, "{done} echoes, slowest {slowest:?}");
    assert!(slowest < Duration::from_millis(500), "{slowest:?}");
}

/// A module that computes for 200 ms, sleeps, and ends.
fn burn_then_sleep(milliseconds: u64) -> String {
    format!(
        r#"(module
  (import "wasi_snapshot_preview1" "poll_oneoff" (func $poll (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "clock_time_get" (func $time (param i32 i64 i32) (result i32)))
  (memory (export "memory") 1)
  (func $now (result i64) (drop (call $time (i32.const 1) (i64.const 0) (i32.const 200))) (i64.load (i32.const 200)))
  (func (export "_start") (local $end i64)
    (local.set $end (i64.add (call $now) (i64.const 200000000)))
    (loop $l (br_if $l (i64.lt_u (call $now) (local.get $end))))
    (i32.store (i32.const 16) (i32.const 1))
    (i64.store (i32.const 24) (i64.const {}))
    (if (call $poll (i32.const 0) (i32.const 64) (i32.const 1) (i32.const 128)) (then unreachable))))"#,
        milliseconds * 1_000_000
    )
}

#[tokio::test]
async fn a_guest_that_waits_gives_up_the_slow_lane() {
    let node = Node::new();
    let module = node.prepare(&burn_then_sleep(1500)).await;
    let mut call = node.call(b"");
    let mut version = (*call.function).clone();
    version.spec.timeout_seconds = 30;
    call.function = Arc::new(version);
    let started = Instant::now();
    let guest = node.runtime.run(&module, call);
    let watch = async {
        // The guest computes for 200 ms and then sleeps. The sampling window lies well inside that sleep.
        let mut working = 0;
        let mut sleeping = 0;
        while started.elapsed() < Duration::from_millis(1200) {
            let held = node.lane.turn.available_permits() == 0;
            if started.elapsed() < Duration::from_millis(900) {
                working += u32::from(held);
            } else {
                sleeping += u32::from(held);
            }
            tokio::task::yield_now().await;
        }
        (working, sleeping)
    };
    let (outcome, (working, sleeping)) = tokio::join!(guest, watch);
    assert!(outcome.result.is_ok(), "{outcome:?}");
    assert!(working > 0, "200 ms of work need the slow lane");
    assert_eq!(sleeping, 0, "a sleeping guest must not hold the slow lane");
    assert_eq!(node.lane.turn.available_permits(), 1);
}

#[tokio::test]
async fn a_long_guest_takes_the_slow_lane_again_after_a_wait() {
    let node = Node::new();
    let module = node.prepare(&burn_then_sleep(1_000)).await;
    let mut call = node.call(b"");
    let mut version = (*call.function).clone();
    version.spec.timeout_seconds = 30;
    call.function = Arc::new(version);
    let has_ended = std::cell::Cell::new(false);
    let guest = async {
        let outcome = node.runtime.run(&module, call).await;
        has_ended.set(true);
        outcome
    };
    let watch = async {
        while node.lane.turn.available_permits() == 1 {
            tokio::task::yield_now().await;
        }
        // If the permit is free on many consecutive checks, the guest is asleep.
        let mut free_checks = 0;
        while free_checks < 20 {
            tokio::time::sleep(Duration::from_millis(2)).await;
            free_checks = if node.lane.turn.available_permits() == 1 {
                free_checks + 1
            } else {
                0
            };
        }
        let held = node.lane.turn.acquire().await.unwrap();
        assert!(!has_ended.get(), "the guest should still be asleep");
        tokio::time::sleep(Duration::from_millis(1_300)).await;
        assert!(!has_ended.get(), "it resumed without the lane");
        drop(held);
    };
    let (outcome, ()) = tokio::join!(guest, watch);
    assert!(outcome.result.is_ok(), "{outcome:?}");
    assert_eq!(node.lane.turn.available_permits(), 1);
}

#[tokio::test]
async fn idle_websocket_instance_releases_the_slow_lane() {
    let node = Node::new();
    // `ws_open` computes for 100 ms, and the instance then stays alive.
    let module = r#"(module
        (import "wasi_snapshot_preview1" "clock_time_get" (func $time (param i32 i64 i32) (result i32)))
        (memory (export "memory") 1)
        (func $now (result i64)
            (drop (call $time (i32.const 1) (i64.const 0) (i32.const 200))) (i64.load (i32.const 200)))
        (func (export "malloc") (param i32) (result i32) (i32.const 1024))
        (func (export "ws_open") (param i32 i32) (result i32) (local $end i64)
            (local.set $end (i64.add (call $now) (i64.const 100000000)))
            (loop $l (br_if $l (i64.lt_u (call $now) (local.get $end))))
            (i32.const 0))
        (func (export "ws_frame") (param i32 i32) (result i32) (i32.const 0))
        (func (export "ws_close") (param i32 i32)))"#;
    let module = node.prepare(module).await;
    let (session, outcome) = node
        .runtime
        .open_session(&module, node.call(b"hello"))
        .await;
    assert!(session.is_some(), "{outcome:?}");
    assert_eq!(node.lane.turn.available_permits(), 1);
}

#[tokio::test]
async fn cancelled_run_releases_its_instance_and_the_slow_lane() {
    let node = Node::with(Arc::new(tempfile::tempdir().unwrap()), 1, 100);
    let spin = node.prepare(LOOP).await;
    let run = node.runtime.run(&spin, node.call(b""));
    assert!(
        tokio::time::timeout(Duration::from_millis(50), run)
            .await
            .is_err()
    );
    assert_eq!(node.lane.turn.available_permits(), 1);
    assert_eq!(node.run(ECHO, b"x").await.result.unwrap(), "x");
    let families = node.registry.gather();
    let gauge = families
        .iter()
        .find(|f| f.name() == "orama_runtime_instances")
        .unwrap();
    assert_eq!(gauge.get_metric()[0].get_gauge().get_value(), 0.0);
}

#[tokio::test]
async fn idle_epoch_ticker_wakes_for_the_next_guest() {
    let node = Node::new();
    let started = Instant::now();
    while !node.runtime.inner.ticker.is_asleep() {
        assert!(started.elapsed() < Duration::from_secs(10));
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_timed_out(&node.run(LOOP, b"").await);
}

#[test]
fn an_invocation_may_move_between_threads() {
    fn send<T: Send>(_: T) {}
    fn check(runtime: &Runtime, module: &Arc<PreparedModule>, call: Call) {
        send(runtime.run(module, call));
    }
    let _ = check;
}
