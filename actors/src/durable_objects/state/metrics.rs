//! Metrics of the storage of Durable Objects.

use orama_proto::metrics::Counters;
use prometheus::{Histogram, IntCounter};

const SECONDS: &[f64] = &[0.0005, 0.001, 0.0025, 0.005, 0.01, 0.05, 0.25, 1.0, 5.0];

orama_proto::metrics! {
    pub(crate) struct StateMetrics {
        /// Duration of the commits of Durable Objects, retries included.
        pub(super) commit_seconds: Histogram("orama_durable_object_commit_seconds", SECONDS),
        /// Bytes of the keys, values and pages that Durable Objects have committed.
        pub(super) committed_bytes: IntCounter("orama_durable_object_committed_bytes_total"),
        /// Times that a Durable Object confirmed its ownership with a read, because it had nothing to commit.
        pub(super) confirmations: IntCounter("orama_durable_object_confirmations_total"),
        /// Turns of Durable Objects that waited because earlier turns were not committed yet.
        pub(super) backpressure: IntCounter("orama_durable_object_backpressure_total"),
        /// Durable Objects that were reset because a commit or a confirmation failed.
        pub(super) broken: Counters("orama_durable_object_commit_failures_total", &[("reason", &["lost", "rejected", "full", "commit_with"])]),
        /// Writes of Durable Objects that were rejected at a limit.
        pub(super) rejected_writes: Counters("orama_durable_object_writes_rejected_total", &[("limit", &["namespace", "turn", "value", "commit_with"])]),
        /// Times that an alarm had to wait, because its class has no handler or its constructor failed.
        pub(super) unstarted_alarms: IntCounter("orama_durable_object_alarms_unstarted_total"),
        /// Alarms of Durable Objects whose last retry failed.
        pub(super) abandoned_alarms: IntCounter("orama_durable_object_alarms_abandoned_total"),
    }
}
