//! Metrics of the callers of Durable Objects.

use crate::invoke::nested::CallFailure;
use orama_proto::metrics::Counters;
use prometheus::IntCounter;

orama_proto::metrics! {
    pub(super) struct Metrics {
        /// Attempts to call a Durable Object from this node, by where its owner is.
        _attempts: Counters("orama_durable_object_call_attempts_total", &[("owner", &["local", "remote"])]),
        /// Calls to a Durable Object that were tried again because they had not started.
        pub(super) retries: IntCounter("orama_durable_object_call_retries_total"),
        /// Calls to a Durable Object that ended without its reply, by cause. An exception in the object is a reply.
        failures: Counters(
            "orama_durable_object_call_failures_total",
            &[("cause", &["unknown_outcome", "overloaded", "reset", "unavailable", "rejected"])],
        ),
        /// Calls to a Durable Object that were rejected because the object was itself waiting for them.
        pub(super) cycles: IntCounter("orama_durable_object_call_cycles_total"),
        /// Calls from a Go or Rust Durable Object that had no reply within its function's timeout, as in a deadlock.
        pub(super) timeouts: IntCounter("orama_durable_object_call_timeouts_total"),
        pub(super) local: IntCounter = _attempts.with_label_values(&["local"]),
        pub(super) remote: IntCounter = _attempts.with_label_values(&["remote"]),
    }
}

impl Metrics {
    pub(super) fn count_failure(&self, failure: &CallFailure) {
        let cause = if *failure == super::unknown_outcome() {
            "unknown_outcome"
        } else if failure.overloaded {
            "overloaded"
        } else if failure.reset {
            "reset"
        } else if failure.retryable {
            "unavailable"
        } else {
            "rejected"
        };
        self.failures.with_label_values(&[cause]).inc();
    }
}
