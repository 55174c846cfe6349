//! The state of a database that this node serves, and of its events that have ended.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use orama_proto::{ApiError, FunctionName, Namespace, Timestamp};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::Dispatcher;
use crate::events::queue::event::Event;
use crate::invoke::InvokeOutput;

/// The bytes that `_orama_event_counts` adds for each row.
const ROW_OVERHEAD: usize = 256;

/// A database that this node serves.
#[derive(Default)]
pub(super) struct DatabaseServer {
    pub(super) wakeup: Notify,
    /// How many events waited at the last read.
    pub(super) waiting: AtomicU64,
    /// How many of them wait because their function is disabled or keeps failing.
    pub(super) held: AtomicU64,
    /// The due time of the oldest event; 0 if no event is due.
    pub(super) oldest: AtomicU64,
    /// How many delayed invocations and sleeping runs there were at the last read.
    timers: AtomicU64,
    /// Whether it has had ordered events, so that its reads must be linearizable.
    pub(super) has_ordered: AtomicBool,
    /// The functions whose events were held at the last read, because they keep failing.
    pub(super) failing: Mutex<Vec<FunctionName>>,
    /// The series of the metric of usage.
    usages: Mutex<Vec<Usage>>,
}

/// How much of their limit a function's events or dead letters use.
pub(super) struct Usage {
    pub(super) function: FunctionName,
    pub(super) kind: &'static str,
    pub(super) ratio: f64,
}

/// An event whose function has ended.
pub(super) struct HandledEvent {
    pub(super) event: Event,
    /// `None` when the function's result is not known.
    pub(super) result: Option<Result<InvokeOutput, ApiError>>,
    /// False for an event that expired.
    pub(super) was_tried: bool,
    pub(super) _pending: PendingResult,
}

impl HandledEvent {
    /// An event that becomes a dead letter without another attempt.
    pub(super) fn expired(event: Event, error: ApiError, dispatcher: &Arc<Dispatcher>) -> Self {
        Self {
            event,
            result: Some(Err(error)),
            was_tried: false,
            _pending: PendingResult::new(dispatcher),
        }
    }
}

/// An event that is being recorded as a dead letter, and is announced afterwards.
pub(super) struct NewDeadLetter {
    pub(super) event: Event,
    pub(super) attempts: u32,
    pub(super) error: String,
}

impl NewDeadLetter {
    pub(super) fn new(event: &Event, attempts: u32, error: String) -> Self {
        let mut event = event.clone();
        // Each message of a batch is a dead letter of its own.
        event.batch = Vec::new();
        Self {
            event,
            attempts,
            error,
        }
    }

    /// What it adds to the size of its function's dead letters.
    pub(super) fn bytes(&self) -> u64 {
        (self.event.input.len() + self.error.len() + ROW_OVERHEAD) as u64
    }
}

/// Counts an event as handled but not yet recorded, until it is dropped.
pub(super) struct PendingResult(Arc<Dispatcher>);

impl PendingResult {
    pub(super) fn new(dispatcher: &Arc<Dispatcher>) -> Self {
        dispatcher.pending_results.fetch_add(1, Ordering::SeqCst);
        Self(Arc::clone(dispatcher))
    }
}

impl Drop for PendingResult {
    fn drop(&mut self) {
        self.0.pending_results.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Dispatcher {
    /// Updates the gauges of waiting events, held events and timers, and the due time of the oldest event.
    pub(super) fn update_gauges(
        &self,
        server: &DatabaseServer,
        (waiting, held, timers): (u64, u64, u64),
        oldest: Option<Timestamp>,
    ) {
        let change = |count: &AtomicU64, value: u64| {
            let before = count.swap(value, Ordering::Relaxed);
            i64::try_from(value).unwrap_or(i64::MAX) - i64::try_from(before).unwrap_or(0)
        };
        let metrics = &self.metrics;
        metrics.waiting.add(change(&server.waiting, waiting));
        metrics.held.add(change(&server.held, held));
        metrics.timers.add(change(&server.timers, timers));
        let oldest = oldest.map_or(0, |at| at.0);
        server.oldest.store(oldest, Ordering::Relaxed);
    }

    /// Replaces a namespace's series in the metric of usage.
    pub(super) fn update_usages(
        &self,
        server: &DatabaseServer,
        namespace: &Namespace,
        usages: Vec<Usage>,
    ) {
        let gauge = &self.metrics.usage;
        let mut reported = server.usages.lock();
        let is_kept = |old: &Usage| {
            usages
                .iter()
                .any(|it| it.function == old.function && it.kind == old.kind)
        };
        for old in reported.iter().filter(|old| !is_kept(old)) {
            // A namespace of the same name may have removed it.
            let _ =
                gauge.remove_label_values(&[namespace.as_str(), old.function.as_str(), old.kind]);
        }
        for usage in &usages {
            let labels = [namespace.as_str(), usage.function.as_str(), usage.kind];
            gauge.with_label_values(&labels).set(usage.ratio);
        }
        *reported = usages;
    }

    pub(super) fn update_oldest_metric(&self) {
        let due = |server: &Arc<DatabaseServer>| match server.oldest.load(Ordering::Relaxed) {
            0 => None,
            at => Some(at),
        };
        let oldest = self.servers.lock().values().filter_map(due).min();
        let age = oldest.map_or(0, |at| Timestamp::now().0.saturating_sub(at));
        self.metrics.oldest.set(age as f64 / 1e6);
    }
}
