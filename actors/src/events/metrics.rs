//! Metrics of events.

use orama_proto::metrics::Counters;
use prometheus::{Gauge, Histogram, HistogramOpts, IntCounter, IntGauge, Registry};

/// How an attempt to handle an event ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AttemptResult {
    Done,
    /// The event will be tried again.
    Failed,
    Dead,
    /// There was no room for the function, so there was no attempt.
    PutOff,
    /// The function does not exist any more.
    Dropped,
}

impl AttemptResult {
    const ALL: [Self; 5] = [
        Self::Done,
        Self::Failed,
        Self::Dead,
        Self::PutOff,
        Self::Dropped,
    ];

    fn as_str(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Dead => "dead",
            Self::PutOff => "put_off",
            Self::Dropped => "dropped",
        }
    }
}

pub(super) struct Metrics {
    ended: Vec<(AttemptResult, IntCounter)>,
    pub(super) published: IntCounter,
    pub(super) refused: IntCounter,
    pub(super) over_quota: IntCounter,
    pub(super) missed: IntCounter,
    pub(super) waiting: IntGauge,
    pub(super) held: IntGauge,
    pub(super) dropped: IntCounter,
    pub(super) oldest: Gauge,
    pub(super) delay: Histogram,
    pub(super) timers: IntGauge,
    pub(super) durable_over_quota: IntCounter,
    pub(super) superseded: IntCounter,
    runs: Counters,
    steps: Counters,
}

impl Metrics {
    pub(super) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let ended = Counters::register(
            registry,
            "orama_events_total",
            "Event delivery attempts, by result.",
            &[("result", &AttemptResult::ALL.map(AttemptResult::as_str))],
        )?;
        let counter =
            |ended_as: AttemptResult| (ended_as, ended.with_label_values(&[ended_as.as_str()]));
        let metrics = Self {
            ended: AttemptResult::ALL.map(counter).to_vec(),
            runs: Counters::register(
                registry,
                "orama_workflow_runs_total",
                "Workflow runs that were started, and that ended, by status.",
                &[("status", &["started", "completed", "failed", "cancelled"])],
            )?,
            steps: Counters::register(
                registry,
                "orama_workflow_steps_total",
                "Recorded attempts of workflow steps, by result.",
                &[("result", &["done", "retried", "failed"])],
            )?,
            timers: IntGauge::new(
                "orama_timers_pending",
                "Delayed invocations and sleeping workflow runs in the databases that this node leads.",
            )?,
            durable_over_quota: IntCounter::new(
                "orama_durable_over_quota_total",
                "Workflow runs and invocations with a delay or an id that were rejected because of their quota.",
            )?,
            superseded: IntCounter::new(
                "orama_events_superseded_total",
                "Batches of results of ordered events that were discarded because another node took over the queue.",
            )?,
            published: IntCounter::new(
                "orama_messages_published_total",
                "Messages that clients and functions published through this node.",
            )?,
            refused: IntCounter::new(
                "orama_events_refused_total",
                "Messages and asynchronous invocations rejected because a function's event queue was full.",
            )?,
            over_quota: IntCounter::new(
                "orama_async_over_quota_total",
                "Asynchronous invocations rejected because their namespace's quota for results was used up.",
            )?,
            missed: IntCounter::new(
                "orama_schedules_missed_total",
                "Cron ticks that were missed.",
            )?,
            waiting: IntGauge::new(
                "orama_events_waiting",
                "Queued events in the databases that this node leads.",
            )?,
            held: IntGauge::new(
                "orama_events_held",
                "Queued events that are held because their function is disabled or keeps failing.",
            )?,
            dropped: IntCounter::new(
                "orama_dead_letters_dropped_total",
                "Dead letters deleted because their function exceeded its dead letter size limit.",
            )?,
            oldest: Gauge::new(
                "orama_events_oldest_seconds",
                "How long the oldest queued event has been due.",
            )?,
            delay: Histogram::with_opts(
                HistogramOpts::new(
                    "orama_events_delay_seconds",
                    "Time from an event being due to its function being started.",
                )
                .buckets(vec![
                    0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.5, 1.0, 5.0, 30.0, 300.0,
                ]),
            )?,
        };
        registry.register(Box::new(metrics.published.clone()))?;
        registry.register(Box::new(metrics.refused.clone()))?;
        registry.register(Box::new(metrics.over_quota.clone()))?;
        registry.register(Box::new(metrics.missed.clone()))?;
        registry.register(Box::new(metrics.waiting.clone()))?;
        registry.register(Box::new(metrics.held.clone()))?;
        registry.register(Box::new(metrics.dropped.clone()))?;
        registry.register(Box::new(metrics.oldest.clone()))?;
        registry.register(Box::new(metrics.delay.clone()))?;
        registry.register(Box::new(metrics.timers.clone()))?;
        registry.register(Box::new(metrics.durable_over_quota.clone()))?;
        registry.register(Box::new(metrics.superseded.clone()))?;
        Ok(metrics)
    }

    pub(super) fn run_became(&self, status: &str) {
        self.runs.with_label_values(&[status]).inc();
    }

    pub(super) fn step_ended(&self, result: &str) {
        self.steps.with_label_values(&[result]).inc();
    }

    pub(super) fn ended(&self, how: AttemptResult) {
        if let Some((_, counter)) = self.ended.iter().find(|(ended, _)| *ended == how) {
            counter.inc();
        }
    }
}
