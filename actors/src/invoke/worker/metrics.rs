//! Metrics of invocations. The handles are looked up only once, because a lookup takes a lock, which every
//! invocation would have to take.

use std::time::Duration;

use orama_proto::invocation::{InvocationStatus, Trigger};
use orama_proto::metrics::Counters;
use prometheus::{Histogram, HistogramOpts, IntCounter, IntGauge, Registry};

use super::rejection::Rejection;

const TRIGGERS: [Trigger; 6] = [
    Trigger::Http,
    Trigger::Websocket,
    Trigger::Pubsub,
    Trigger::Cron,
    Trigger::Function,
    Trigger::Workflow,
];
const STATUSES: [InvocationStatus; 3] = [
    InvocationStatus::Success,
    InvocationStatus::Error,
    InvocationStatus::Timeout,
];

pub(crate) struct Metrics {
    ended: Vec<(InvocationStatus, Trigger, IntCounter)>,
    seconds: Histogram,
    /// Guests that run.
    pub(super) running: IntGauge,
    /// Invocations that wait until they may run.
    pub(super) queued: IntGauge,
    refused: Vec<(Rejection, IntCounter)>,
    pub(super) retries: IntCounter,
    pub(super) cancelled: IntCounter,
    pub(super) unavailable: IntCounter,
}

impl Metrics {
    pub(crate) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let ended = Counters::register(
            registry,
            "orama_invocations_total",
            "Attempts that ended.",
            &[
                ("status", &STATUSES.map(InvocationStatus::as_str)),
                ("trigger", &TRIGGERS.map(Trigger::as_str)),
            ],
        )?;
        let refused = Counters::register(
            registry,
            "orama_invocations_refused_total",
            "Invocations rejected before they started, by reason.",
            &[("reason", &Rejection::ALL.map(Rejection::reason))],
        )?;
        let buckets = vec![
            0.000_1, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5,
            5.0, 10.0, 30.0, 60.0, 300.0,
        ];
        let counters = STATUSES
            .into_iter()
            .flat_map(|status| TRIGGERS.map(|trigger| (status, trigger)))
            .map(|(status, trigger)| {
                let counter = ended.with_label_values(&[status.as_str(), trigger.as_str()]);
                (status, trigger, counter)
            })
            .collect();
        let metrics = Self {
            ended: counters,
            seconds: Histogram::with_opts(
                HistogramOpts::new("orama_invocation_seconds", "Execution time of functions.")
                    .buckets(buckets),
            )?,
            running: IntGauge::new("orama_invocations_running", "Guests running now.")?,
            queued: IntGauge::new(
                "orama_invocations_queued",
                "Invocations currently waiting for a concurrency slot.",
            )?,
            refused: Rejection::ALL
                .map(|r| (r, refused.with_label_values(&[r.reason()])))
                .to_vec(),
            retries: IntCounter::new(
                "orama_invocation_retries_total",
                "Retries of failed invocations.",
            )?,
            cancelled: IntCounter::new(
                "orama_invocations_cancelled_total",
                "Attempts cancelled because the caller disconnected.",
            )?,
            unavailable: IntCounter::new(
                "orama_modules_unavailable_total",
                "Invocations whose module could not be loaded.",
            )?,
        };
        registry.register(Box::new(metrics.seconds.clone()))?;
        registry.register(Box::new(metrics.running.clone()))?;
        registry.register(Box::new(metrics.queued.clone()))?;
        registry.register(Box::new(metrics.retries.clone()))?;
        registry.register(Box::new(metrics.cancelled.clone()))?;
        registry.register(Box::new(metrics.unavailable.clone()))?;
        Ok(metrics)
    }

    pub(super) fn ended(&self, status: InvocationStatus, trigger: Trigger, took: Duration) {
        if let Some((_, _, counter)) = self
            .ended
            .iter()
            .find(|(s, t, _)| *s == status && *t == trigger)
        {
            counter.inc();
        }
        self.seconds.observe(took.as_secs_f64());
    }

    pub(super) fn refused(&self, refusal: Rejection) {
        if let Some((_, counter)) = self.refused.iter().find(|(r, _)| *r == refusal) {
            counter.inc();
        }
    }

    #[cfg(test)]
    pub(super) fn refusals(&self) -> u64 {
        self.refused.iter().map(|(_, counter)| counter.get()).sum()
    }
}
