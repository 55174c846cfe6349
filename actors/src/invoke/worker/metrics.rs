//! Metrics of invocations. The handles are looked up only once, because a lookup takes a lock, which every
//! invocation would have to take.

use std::time::Duration;

use orama_proto::invocation::{InvocationStatus, Trigger};
use orama_proto::metrics::Counters;
use prometheus::{Histogram, IntCounter, IntGauge};

use super::rejection::Rejection;

const TRIGGERS: [Trigger; 8] = [
    Trigger::Http,
    Trigger::Websocket,
    Trigger::Pubsub,
    Trigger::Cron,
    Trigger::Function,
    Trigger::Workflow,
    Trigger::Queue,
    Trigger::Object,
];
const STATUSES: [InvocationStatus; 3] = [
    InvocationStatus::Success,
    InvocationStatus::Error,
    InvocationStatus::Timeout,
];

const BUCKETS: &[f64] = &[
    0.000_1, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0,
    10.0, 30.0, 60.0, 300.0,
];

orama_proto::metrics! {
    pub(crate) struct Metrics {
        /// Attempts that ended.
        _ended: Counters(
            "orama_invocations_total",
            &[("status", &STATUSES.map(InvocationStatus::as_str)), ("trigger", &TRIGGERS.map(Trigger::as_str))],
        ),
        ended: Vec<(InvocationStatus, Trigger, IntCounter)> = STATUSES
            .into_iter()
            .flat_map(|status| TRIGGERS.map(|trigger| (status, trigger)))
            .map(|(status, trigger)| (status, trigger, _ended.with_label_values(&[status.as_str(), trigger.as_str()])))
            .collect(),
        /// Execution time of functions.
        seconds: Histogram("orama_invocation_seconds", BUCKETS),
        /// Guests running now.
        pub(super) running: IntGauge("orama_invocations_running"),
        /// Invocations currently waiting for a concurrency slot.
        pub(super) queued: IntGauge("orama_invocations_queued"),
        /// Invocations rejected before they started, by reason.
        _rejected: Counters("orama_invocations_refused_total", &[("reason", &Rejection::ALL.map(Rejection::reason))]),
        rejected: Vec<(Rejection, IntCounter)> = Rejection::ALL
            .map(|rejection| (rejection, _rejected.with_label_values(&[rejection.reason()])))
            .to_vec(),
        /// Retries of failed invocations.
        pub(super) retries: IntCounter("orama_invocation_retries_total"),
        /// Attempts whose caller disconnected before their end.
        pub(super) cancelled: IntCounter("orama_invocations_cancelled_total"),
        /// Invocations whose module could not be loaded.
        pub(super) unavailable: IntCounter("orama_modules_unavailable_total"),
    }
}

impl Metrics {
    pub(super) fn ended(&self, status: InvocationStatus, trigger: Trigger, took: Duration) {
        let mut counters = self.ended.iter();
        if let Some((_, _, counter)) = counters.find(|(s, t, _)| *s == status && *t == trigger) {
            counter.inc();
        }
        self.seconds.observe(took.as_secs_f64());
    }

    pub(super) fn rejected(&self, rejection: Rejection) {
        if let Some((_, counter)) = self.rejected.iter().find(|(r, _)| *r == rejection) {
            counter.inc();
        }
    }

    #[cfg(test)]
    pub(crate) fn rejections(&self) -> u64 {
        self.rejected.iter().map(|(_, counter)| counter.get()).sum()
    }
}
