//! Measures one attempt, and starts the attempts of a function a few at a time.
//!
//! If all invocations started on arrival and shared the CPU, then under overload all would be slow, hold an
//! instance, and finally time out with their work wasted. So each function has a queue on each thread, and an
//! invocation starts when few other invocations of its function are runnable there.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::{Cost, FunctionCost, NodeLoad, Work, thread_cpu_time};
use crate::admission::queue::{Permit, Queue, Waiter};
use crate::runtime::{Activity, Outcome, operations};

/// The maximum number of runnable invocations of one function on one thread.
pub(super) const ACTIVE_MAX: usize = 2;
/// The CPU time that is assumed for a function that has not run here yet.
const DEFAULT_CPU: Duration = Duration::from_millis(1);
/// The value of `Meter::turn_cpu` for a function that has not run here yet.
const DEFAULT_TURN_CPU: Duration = Duration::from_millis(100);
/// The maximum remaining CPU time that is assumed for an invocation that has exceeded its estimate.
const OVERRUN_MAX: Duration = Duration::from_millis(100);

/// Counts one attempt in the node's load until it is dropped.
pub(crate) struct Meter<'a> {
    node: &'a NodeLoad,
    function: &'a FunctionCost,
    queue: Arc<Queue>,
    activity: Arc<Activity>,
    work: Work,
    expected: Duration,
    /// After this much CPU time the attempt stops blocking the queue, so that a function's rare long invocations do not
    /// delay its short invocations.
    turn_cpu: Duration,
    used: Cost,
    /// Held while the attempt counts as runnable in its start queue.
    active: Option<Permit>,
    waiting_since: Option<Instant>,
    has_ended: bool,
}

impl<'a> Meter<'a> {
    /// Adds the expected CPU time of an attempt to the node's load.
    pub(crate) fn new(node: &'a NodeLoad, function: &'a FunctionCost) -> Self {
        let expected = Self::expected(function);
        Self {
            node,
            function,
            queue: function.queue_here(),
            activity: Arc::default(),
            work: node.runnable(expected),
            expected,
            turn_cpu: function
                .typical_cpu()
                .map_or(DEFAULT_TURN_CPU, |cpu| cpu * 2),
            used: Cost::default(),
            active: None,
            waiting_since: None,
            has_ended: false,
        }
    }

    /// The CPU time that an attempt of the function is expected to need.
    pub(crate) fn expected(function: &FunctionCost) -> Duration {
        function.mean().map_or(DEFAULT_CPU, |cost| cost.cpu)
    }

    /// The handle through which the guest reports its waits and SQL calls.
    pub(crate) fn activity(&self) -> Arc<Activity> {
        Arc::clone(&self.activity)
    }

    /// Waits until the attempt may start. The caller gives up at `deadline`.
    pub(crate) async fn wait_for_turn(&mut self, waiter: &Waiter<'_>, deadline: Instant) {
        let queued = self.node.queued(self.expected);
        self.active = Some(Arc::clone(&self.queue).acquire(waiter, deadline).await);
        drop(queued);
        // Yield so that the thread reads its sockets first: unread requests are not counted in the load.
        let _ = tokio::spawn(async {}).await;
    }

    /// Runs the guest, and records and bills its cost.
    pub(crate) async fn measure(mut self, guest: impl Future<Output = Outcome>) -> Outcome {
        let mut guest = pin!(guest);
        self.function.account.started();
        let outcome = poll_fn(|context| {
            let started_at = Instant::now();
            let before = thread_cpu_time();
            self.set_waiting(None);
            let poll = guest.as_mut().poll(context);
            let cpu = thread_cpu_time().saturating_sub(before);
            self.node.ran(cpu, started_at.elapsed());
            let cpu = cpu + operations::take_unbilled();
            self.function.account.used_cpu(cpu);
            self.used.cpu += cpu;
            self.after_poll();
            poll
        })
        .await;
        self.used.output_bytes = outcome.output_size as f64;
        self.has_ended = true;
        outcome
    }

    fn after_poll(&mut self) {
        let used = self.used.cpu;
        let is_waiting = self.activity.is_waiting();
        self.set_waiting(is_waiting.then(Instant::now));
        self.set_active(!is_waiting && used < self.turn_cpu);
        let work = if is_waiting {
            Duration::ZERO
        } else if used <= self.expected {
            self.expected - used
        } else {
            (used - self.expected).min(OVERRUN_MAX)
        };
        self.work.set(work);
    }

    fn set_waiting(&mut self, since: Option<Instant>) {
        if let Some(before) = std::mem::replace(&mut self.waiting_since, since) {
            self.used.waiting += before.elapsed();
            self.function.waiting.fetch_sub(1, Ordering::Relaxed);
        }
        if since.is_some() {
            self.function.waiting.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn set_active(&mut self, is_active: bool) {
        if !is_active {
            self.active = None;
        } else if self.active.is_none() {
            self.active = Some(Arc::clone(&self.queue).force_acquire());
        }
    }
}

impl Drop for Meter<'_> {
    fn drop(&mut self) {
        self.set_waiting(None);
        self.set_active(false);
        // The cost of a cancelled attempt is only a lower bound, so record it only if it exceeds the estimate.
        if self.has_ended || self.used.cpu > self.expected {
            self.used.sql_calls = f64::from(self.activity.sql_calls());
            self.function.record(self.used);
        }
    }
}
