//! Tells an object that a caller has given up: it has cancelled the call, timed out or lost its client.
//!
//! A closed reply channel does not say that, because a function may end without awaiting a call that must still run.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use tokio::sync::Notify;

use crate::admission::queue::Patience;

/// All callers of one object.
#[derive(Default)]
pub(super) struct Callers {
    pub(super) patience: Patience,
    /// Notified when the caller of a running event has given up.
    pub(super) departure: Notify,
}

/// The caller of one call.
#[derive(Default)]
pub(crate) struct CallerState {
    has_given_up: AtomicBool,
    queued: OnceLock<(Arc<Callers>, Instant)>,
    started_at: OnceLock<Instant>,
}

impl CallerState {
    pub(crate) fn give_up(&self) {
        self.has_given_up.store(true, Ordering::SeqCst);
        let Some((callers, queued_at)) = self.queued.get() else {
            return;
        };
        let now = Instant::now();
        let age = now - *queued_at;
        let waited = self.started_at.get().map_or(age, |at| *at - *queued_at);
        // Otherwise the handler is slow, which another order would not change.
        if 2 * waited >= age {
            callers.patience.gave_up(age, now);
        }
        callers.departure.notify_one();
    }

    pub(super) fn has_given_up(&self) -> bool {
        self.has_given_up.load(Ordering::SeqCst)
    }

    pub(super) fn enter(&self, callers: &Arc<Callers>, now: Instant) {
        self.queued.get_or_init(|| (Arc::clone(callers), now));
    }

    pub(super) fn age(&self, now: Instant) -> Duration {
        self.queued
            .get()
            .map_or(Duration::ZERO, |(_, at)| now - *at)
    }

    pub(super) fn start(&self, now: Instant) {
        self.started_at.get_or_init(|| now);
        if let Some((callers, _)) = self.queued.get().filter(|_| self.has_given_up()) {
            callers.departure.notify_one();
        }
    }
}
