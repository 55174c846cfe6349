//! The memory budget for all messages queued on this node. Subscribers share a message, so it counts once, until the
//! last subscriber has received it.

use prometheus::IntGauge;

/// The size limit of all queued messages on a node. Further messages are dropped and counted. Their encodings for
/// clients take another 4/3 of this size.
pub const NODE_BYTES: usize = 256 << 20;

#[derive(Clone)]
pub(super) struct QueueBudget(IntGauge);

/// One message's share of the budget, released on drop.
#[derive(Debug)]
pub(super) struct Reservation {
    bytes: i64,
    total: IntGauge,
}

impl QueueBudget {
    pub(super) fn new(gauge: IntGauge) -> Self {
        Self(gauge)
    }

    /// Whether a message of this length fits in the budget.
    pub(super) fn has_capacity(&self, bytes: usize) -> bool {
        let used = usize::try_from(self.0.get()).unwrap_or_default();
        used + bytes <= NODE_BYTES
    }

    pub(super) fn reserve(&self, bytes: usize) -> Reservation {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        self.0.add(bytes);
        let total = self.0.clone();
        Reservation { bytes, total }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.total.sub(self.bytes);
    }
}
