//! The node-wide memory budget for queued writes of all groups and databases.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use prometheus::IntGauge;

use super::super::metrics::Metrics;

/// Memory that a waiting write takes beside its own bytes.
const WAITER_BYTES: usize = 1 << 10;

/// Counts the waiting writes and their bytes.
pub(in crate::data) struct QueueBudget {
    limit: usize,
    used: AtomicUsize,
    gauge: IntGauge,
}

/// A queued write's share of the budget, which is released when this is dropped.
pub(super) struct Reservation {
    budget: Arc<QueueBudget>,
    /// Bytes of the write itself.
    bytes: usize,
}

impl QueueBudget {
    pub(in crate::data) fn new(limit: usize, metrics: &Metrics) -> Arc<Self> {
        Arc::new(Self {
            limit,
            used: AtomicUsize::new(0),
            gauge: metrics.waiting_bytes.clone(),
        })
    }

    /// Reserves memory for a write of this many bytes; `None` if the budget is exhausted.
    pub(super) fn enter(self: &Arc<Self>, bytes: usize) -> Option<Reservation> {
        let cost = bytes.saturating_add(WAITER_BYTES);
        let fits = |used: usize| used.checked_add(cost).filter(|sum| *sum <= self.limit);
        self.used
            .fetch_update(Ordering::AcqRel, Ordering::Acquire, fits)
            .ok()?;
        self.gauge.add(i64::try_from(cost).unwrap_or(i64::MAX));
        let budget = Arc::clone(self);
        Some(Reservation { budget, bytes })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let cost = self.bytes.saturating_add(WAITER_BYTES);
        self.budget.used.fetch_sub(cost, Ordering::AcqRel);
        self.budget
            .gauge
            .sub(i64::try_from(cost).unwrap_or(i64::MAX));
    }
}
