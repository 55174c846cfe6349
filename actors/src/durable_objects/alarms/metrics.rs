//! Metrics of alarms.

use prometheus::{Histogram, IntCounter, IntGauge};

orama_proto::metrics! {
    pub(super) struct Metrics {
        /// Alarms of Durable Objects that are running on this node.
        pub(super) running: IntGauge("orama_durable_object_alarms_running"),
        /// Times that a due alarm could not be started, such as because its function is disabled or the node is full.
        pub(super) postponed: IntCounter("orama_durable_object_alarms_postponed_total"),
        /// Time from an alarm being due to its object being called.
        pub(super) delay: Histogram(
            "orama_durable_object_alarm_delay_seconds",
            &[0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.5, 1.0, 5.0, 30.0, 300.0],
        ),
    }
}
