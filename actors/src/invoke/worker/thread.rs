//! The worker of each thread that runs functions: the state that its invocations use, and its actor.
//!
//! A request runs on the HTTP thread that received it, and accesses that thread's [`WorkerState`] directly. All other
//! work is a message to the [`InvocationWorker`] of a background thread.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use actix::{Addr, Arbiter, ArbiterHandle, Supervisor};
use orama_proto::api::ActorInfo;
use parking_lot::Mutex;

use super::actor::{InvocationWorker, Mailbox, WorkerAddress};
use crate::runtime::SlowLane;

/// A thread that was silent for this long is reported as stopped.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(10);

/// The sampling interval for invocations of cheap functions. It is prime, so that alternating functions are all
/// sampled.
const SAMPLE_EVERY: u64 = 61;

static NEXT_NODE: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// This thread's worker for each platform of the process. Only tests have more than one.
    static THREAD_WORKERS: RefCell<Vec<ThreadWorker>> = const { RefCell::new(Vec::new()) };
}

struct ThreadWorker {
    node: u64,
    state: Arc<WorkerState>,
    /// The actor of an HTTP thread gets no messages, but a supervisor restarts it only while its address is held.
    _actor: Option<Addr<InvocationWorker>>,
}

/// The state of a thread that its invocations use.
pub(super) struct WorkerState {
    name: String,
    /// Lets only one long-running guest run at a time, so that short invocations are not delayed.
    pub(super) slow_lane: Arc<SlowLane>,
    running: AtomicU64,
    handled: AtomicU64,
    /// An estimate of the median duration of this thread's attempts. Only its own thread writes it.
    median_us: AtomicU32,
    mailbox: Arc<Mailbox>,
    pub(super) restarts: AtomicU64,
    pub(super) supervised: AtomicBool,
    created_at: Instant,
    /// Milliseconds from `created_at` to the last heartbeat.
    last_heartbeat_ms: AtomicU64,
}

impl WorkerState {
    fn new(name: String) -> Self {
        Self {
            name,
            slow_lane: Arc::default(),
            running: AtomicU64::new(0),
            handled: AtomicU64::new(0),
            median_us: AtomicU32::new(0),
            mailbox: Arc::default(),
            restarts: AtomicU64::new(0),
            supervised: AtomicBool::new(false),
            created_at: Instant::now(),
            last_heartbeat_ms: AtomicU64::new(0),
        }
    }

    pub(super) fn record_heartbeat(&self) {
        let millis = u64::try_from(self.created_at.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.last_heartbeat_ms.store(millis, Ordering::Relaxed);
    }

    /// Counts a guest as running here until the guard is dropped.
    pub(super) fn busy(self: &Arc<Self>) -> Busy {
        self.running.fetch_add(1, Ordering::Relaxed);
        Busy(Arc::clone(self))
    }

    /// Whether to measure the next cheap invocation. These are only sampled, because reading the CPU clock is a system
    /// call.
    pub(super) fn takes_sample(&self) -> bool {
        self.handled
            .load(Ordering::Relaxed)
            .is_multiple_of(SAMPLE_EVERY)
    }

    /// Adds the duration of an attempt. The estimate moves up or down by a sixteenth, so that it settles where
    /// as many attempts are longer as are shorter.
    pub(super) fn took(&self, time: Duration) {
        let sample = u32::try_from(time.as_micros()).unwrap_or(u32::MAX);
        let estimate = self.median_us.load(Ordering::Relaxed);
        let step = estimate / 16 + 1;
        let next = match sample.cmp(&estimate) {
            _ if estimate == 0 => sample,
            std::cmp::Ordering::Greater => estimate.saturating_add(step).min(sample),
            std::cmp::Ordering::Less => estimate.saturating_sub(step).max(sample),
            std::cmp::Ordering::Equal => estimate,
        };
        self.median_us.store(next, Ordering::Relaxed);
    }

    fn info(&self) -> ActorInfo {
        let last_heartbeat = Duration::from_millis(self.last_heartbeat_ms.load(Ordering::Relaxed));
        let is_silent =
            self.created_at.elapsed().saturating_sub(last_heartbeat) > HEARTBEAT_TIMEOUT;
        let state = match self.running.load(Ordering::Relaxed) {
            _ if is_silent && self.supervised.load(Ordering::Relaxed) => "stopped",
            0 => "idle",
            _ => "running",
        };
        ActorInfo {
            name: self.name.clone(),
            state: state.to_owned(),
            mailbox: self.mailbox.depth() as u64,
            handled: self.handled.load(Ordering::Relaxed),
            restarts: self.restarts.load(Ordering::Relaxed),
        }
    }
}

/// Counts as a running guest until dropped.
pub(super) struct Busy(Arc<WorkerState>);

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.running.fetch_sub(1, Ordering::Relaxed);
        self.0.handled.fetch_add(1, Ordering::Relaxed);
    }
}

/// The workers of this node.
pub(crate) struct Workers {
    node: u64,
    list: Mutex<Vec<Arc<WorkerState>>>,
    next: AtomicU64,
}

impl Workers {
    pub(crate) fn new() -> Self {
        Self {
            node: NEXT_NODE.fetch_add(1, Ordering::Relaxed),
            list: Mutex::new(Vec::new()),
            next: AtomicU64::new(0),
        }
    }

    /// The worker of the calling thread, started by the first call.
    pub(super) fn here(&self) -> Arc<WorkerState> {
        THREAD_WORKERS.with(|here| {
            let mut here = here.borrow_mut();
            if let Some(worker) = here.iter().find(|h| h.node == self.node) {
                return Arc::clone(&worker.state);
            }
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            let state = self.start(format!("worker-{number}"));
            // Without an actix runtime there is no actor, which invocations do not need.
            let actor = Arbiter::try_current().map(|_| {
                let shared = Arc::clone(&state);
                Supervisor::start(move |_| InvocationWorker(shared))
            });
            here.push(ThreadWorker {
                node: self.node,
                state: Arc::clone(&state),
                _actor: actor,
            });
            state
        })
    }

    /// Starts the worker of a background thread, which gets its work as messages.
    pub(crate) fn start_forwarded(&self, number: usize, thread: &ArbiterHandle) -> WorkerAddress {
        let node = self.node;
        let state = self.start(format!("forwarded-{number}"));
        let mailbox = Arc::clone(&state.mailbox);
        let actor = Supervisor::start_in_arbiter(thread, move |_| {
            let worker = ThreadWorker {
                node,
                state: Arc::clone(&state),
                _actor: None,
            };
            THREAD_WORKERS.with_borrow_mut(|here| here.push(worker));
            InvocationWorker(state)
        });
        WorkerAddress::new(actor, mailbox)
    }

    fn start(&self, name: String) -> Arc<WorkerState> {
        let state = Arc::new(WorkerState::new(name));
        let mut list = self.list.lock();
        // If a thread has ended, only this list still has its state.
        list.retain(|state| Arc::strong_count(state) > 1);
        list.push(Arc::clone(&state));
        drop(list);
        state
    }

    /// The median of the threads' median durations; 0 before anything ran.
    pub(crate) fn median_us(&self) -> u32 {
        let list = self.list.lock();
        let mut medians: Vec<_> = list
            .iter()
            .map(|w| w.median_us.load(Ordering::Relaxed))
            .filter(|us| *us > 0)
            .collect();
        medians.sort_unstable();
        medians.get(medians.len() / 2).copied().unwrap_or(0)
    }

    /// The state of the workers, oldest first.
    pub(crate) fn info(&self) -> Vec<ActorInfo> {
        self.list.lock().iter().map(|state| state.info()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[actix::test]
    async fn a_thread_has_one_worker_per_node() {
        let node = Workers::new();
        let other = Workers::new();
        let first = node.here();
        assert!(Arc::ptr_eq(&first, &node.here()));
        assert!(!Arc::ptr_eq(&first, &other.here()));
        assert_eq!(node.info().len(), 1);
        while !first.supervised.load(Ordering::Relaxed) {
            tokio::task::yield_now().await;
        }
    }

    #[test]
    fn worker_runs_without_an_actix_arbiter() {
        let node = Workers::new();
        let state = node.here();
        let busy = state.busy();
        assert_eq!(node.info()[0].state, "running");
        drop(busy);
        let info = &node.info()[0];
        assert_eq!((info.state.as_str(), info.handled), ("idle", 1));
    }

    #[test]
    fn latency_estimate_tracks_the_median_and_ignores_outliers() {
        let node = Workers::new();
        assert_eq!(node.median_us(), 0);
        let state = node.here();
        for i in 0..2_000_u64 {
            // One in ten is a thousand times as long.
            let us = if i % 10 == 0 {
                1_000_000
            } else {
                900 + i % 200
            };
            state.took(Duration::from_micros(us));
        }
        assert!(
            (850..=1_200).contains(&node.median_us()),
            "{}",
            node.median_us()
        );
        for _ in 0..200 {
            state.took(Duration::from_micros(10));
        }
        assert_eq!(node.median_us(), 10);
    }

    #[test]
    fn workers_of_ended_threads_are_forgotten() {
        let node = Arc::new(Workers::new());
        for _ in 0..5 {
            let node = Arc::clone(&node);
            std::thread::spawn(move || drop(node.here()))
                .join()
                .unwrap();
        }
        assert_eq!(node.info().len(), 1);
    }
}
