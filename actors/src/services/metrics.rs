//! Metrics of service bindings.

use orama_proto::metrics::Counters;
use prometheus::{IntCounter, IntGauge};

use super::error::ServiceError;

orama_proto::metrics! {
    pub(super) struct Metrics {
        /// Calls through a service binding or `ctx.exports`.
        pub(super) calls: IntCounter("orama_service_calls_total"),
        /// Service calls that ended without a complete reply, by cause. An exception in an RPC method is a reply.
        failures: Counters("orama_service_call_failures_total", &[("cause", &["overloaded", "other"])]),
        /// Callees of service bindings that run in a spare slot, because no concurrency slot was free.
        pub(super) spare_slots: IntGauge("orama_service_spare_slots_used"),
    }
}

impl Metrics {
    pub(super) fn count_failure(&self, error: &ServiceError) {
        let cause = if error.is_overload() {
            "overloaded"
        } else {
            "other"
        };
        self.failures.with_label_values(&[cause]).inc();
    }
}
