//! The parts of the invoker that Durable Objects use. They hold no concurrency slot, because their callers do.

use std::sync::Arc;
use std::time::Duration;

use orama_proto::invocation::InvocationRecord;

use super::invoke::Invoker;
use crate::runtime::SlowLane;

impl Invoker {
    /// The slow lane of the calling thread.
    pub(crate) fn slow_lane(&self) -> Arc<SlowLane> {
        Arc::clone(&self.workers.here().slow_lane)
    }

    /// Counts an event of an object as an invocation, and hands over its record.
    pub(crate) fn record_event(&self, record: InvocationRecord, took: Duration) {
        self.metrics.ended(record.status, record.trigger_type, took);
        self.record(record);
    }
}
