//! Metrics of events.

use orama_proto::metrics::Counters;
use prometheus::{Gauge, GaugeVec, Histogram, IntCounter, IntGauge};

orama_proto::metrics! {
    pub(super) struct Metrics {
        /// Event delivery attempts, by result.
        attempts: Counters("orama_events_total", &[("result", &["done", "failed", "dead", "put_off", "dropped"])]),
        /// Workflow runs that were started, and that ended, by status.
        runs: Counters("orama_workflow_runs_total", &[("status", &["started", "completed", "failed", "cancelled"])]),
        /// Recorded attempts of workflow steps, by result.
        steps: Counters("orama_workflow_steps_total", &[("result", &["done", "retried", "failed"])]),
        /// Delayed invocations and sleeping workflow runs in the databases that this node leads.
        pub(super) timers: IntGauge("orama_timers_pending"),
        /// Workflow runs and invocations with a delay or an id that were rejected because of their quota.
        pub(super) durable_over_quota: IntCounter("orama_durable_over_quota_total"),
        /// Batches of results of ordered events that were discarded because another node took over the queue.
        pub(super) superseded: IntCounter("orama_events_superseded_total"),
        /// Messages that clients and functions published through this node.
        pub(super) published: IntCounter("orama_messages_published_total"),
        /// Messages and asynchronous invocations rejected because a function's event queue was full.
        pub(super) rejected: IntCounter("orama_events_refused_total"),
        /// Asynchronous invocations rejected because their namespace's quota for results was used up.
        pub(super) over_quota: IntCounter("orama_async_over_quota_total"),
        /// Cron ticks that were missed.
        pub(super) missed: IntCounter("orama_schedules_missed_total"),
        /// Queued events in the databases that this node leads.
        pub(super) waiting: IntGauge("orama_events_waiting"),
        /// Queued events that are held because their function is disabled or keeps failing.
        pub(super) held: IntGauge("orama_events_held"),
        /// How much of their limit a function's `events` or `dead_letters` use, from a half on.
        pub(super) usage: GaugeVec("orama_event_queue_usage_ratio", &["namespace", "function", "kind"]),
        /// Dead letters deleted because their function exceeded its dead letter size limit.
        pub(super) dropped: IntCounter("orama_dead_letters_dropped_total"),
        /// How long the oldest queued event has been due.
        pub(super) oldest: Gauge("orama_events_oldest_seconds"),
        /// Time from an event being due to its function being started.
        pub(super) delay: Histogram(
            "orama_events_delay_seconds",
            &[0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.5, 1.0, 5.0, 30.0, 300.0],
        ),
    }
}

impl Metrics {
    pub(super) fn count_run(&self, status: &str) {
        self.runs.with_label_values(&[status]).inc();
    }

    pub(super) fn step_ended(&self, result: &str) {
        self.steps.with_label_values(&[result]).inc();
    }

    pub(super) fn ended(&self, result: &str) {
        self.attempts.with_label_values(&[result]).inc();
    }
}
