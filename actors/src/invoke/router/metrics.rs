//! Metrics of the router.

use orama_proto::metrics::Counters;
use prometheus::{Gauge, Histogram, HistogramOpts, IntCounter, IntGauge, Registry};

use super::Reason;

/// Why a node with a busy CPU ran an invocation itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kept {
    /// No peer would finish clearly sooner.
    NoFasterPeer,
    /// Forwarding would cost more CPU than running.
    ForwardingCostsMore,
    /// No invocation of the version has ended here yet.
    CostUnknown,
    /// A streaming response cannot be forwarded.
    Streaming,
}

/// The labels, in the order of [`Kept`] and of [`Reason`].
const KEPT: [&str; 4] = [
    "no_faster_peer",
    "forwarding_costs_more",
    "cost_unknown",
    "streaming",
];
const REASONS: [&str; 3] = ["cpu", "slots", "module"];

/// How offering an invocation to a peer ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SentResult {
    /// The function succeeded there.
    Done,
    /// The function failed there.
    Failed,
    /// The peer had no room, or accepts no more calls.
    Busy,
    /// The namespace had no room there.
    NamespaceBusy,
    /// The peer did not have the version or its module ready.
    NotReady,
    /// The peer is draining.
    Draining,
    /// The peer declined for another reason.
    Declined,
    /// There was no link to the peer.
    NotSent,
    /// There was no answer, so the function may have run.
    Lost,
}

/// How an invocation from a peer ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReceivedResult {
    /// The function succeeded.
    Done,
    /// The function failed.
    Failed,
    /// The caller went away.
    Cancelled,
    /// There was no room.
    Busy,
    /// The namespace had no room.
    NamespaceBusy,
    /// The version or its module was not ready.
    NotReady,
    /// This node is draining.
    Draining,
    /// The invocation had been forwarded too often.
    Hops,
    /// The request could not be read.
    Malformed,
}

const OUT: [(SentResult, &str); 9] = [
    (SentResult::Done, "done"),
    (SentResult::Failed, "failed"),
    (SentResult::Busy, "busy"),
    (SentResult::NamespaceBusy, "namespace_busy"),
    (SentResult::NotReady, "not_ready"),
    (SentResult::Draining, "draining"),
    (SentResult::Declined, "declined"),
    (SentResult::NotSent, "not_sent"),
    (SentResult::Lost, "lost"),
];
const IN: [(ReceivedResult, &str); 9] = [
    (ReceivedResult::Done, "done"),
    (ReceivedResult::Failed, "failed"),
    (ReceivedResult::Cancelled, "cancelled"),
    (ReceivedResult::Busy, "busy"),
    (ReceivedResult::NamespaceBusy, "namespace_busy"),
    (ReceivedResult::NotReady, "not_ready"),
    (ReceivedResult::Draining, "draining"),
    (ReceivedResult::Hops, "hops"),
    (ReceivedResult::Malformed, "malformed"),
];

/// The handles are looked up only once.
pub(super) struct Metrics {
    forwarded: Vec<(SentResult, IntCounter)>,
    taken: Vec<(ReceivedResult, IntCounter)>,
    ran_elsewhere: [IntCounter; 3],
    kept: [IntCounter; 4],
    /// Keep-alive connections that were closed to move them to other nodes.
    pub(super) rebalanced: IntCounter,
    /// The duration of forwarded invocations that were answered, as measured here.
    pub(super) seconds: Histogram,
    /// Offers to a second peer after a first that declined.
    pub(super) retries: IntCounter,
    /// Invocations with an idempotency key that were run again because their node did not answer.
    pub(super) repeats: IntCounter,
    /// Members that could be offered an invocation at the last round.
    pub(super) eligible: IntGauge,
    /// The age of the oldest report of a linked member at the last round, in seconds.
    pub(super) oldest: Gauge,
    /// Reports that were not sent because the one before was unanswered.
    pub(super) skipped: IntCounter,
}

impl Metrics {
    pub(super) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let forwarded = Counters::register(
            registry,
            "orama_forwarded_out_total",
            "Attempts to forward an invocation to another node, by outcome.",
            &[("outcome", &OUT.map(|(_, name)| name))],
        )?;
        let taken = Counters::register(
            registry,
            "orama_forwarded_in_total",
            "Forwarded invocations received from other nodes, by outcome.",
            &[("outcome", &IN.map(|(_, name)| name))],
        )?;
        let ran_elsewhere = Counters::register(
            registry,
            "orama_forwarded_total",
            "Invocations that a peer ran for this node, by the reason for forwarding.",
            &[("reason", &REASONS)],
        )?;
        let kept = Counters::register(
            registry,
            "orama_not_forwarded_total",
            "Invocations that this node ran although its CPU was busy, by reason. Cheap functions are not counted.",
            &[("reason", &KEPT)],
        )?;
        let seconds = HistogramOpts::new(
            "orama_forwarded_seconds",
            "Time from forwarding an invocation to receiving its response.",
        )
        .buckets(vec![
            0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5,
            5.0, 10.0, 30.0, 60.0, 300.0,
        ]);
        let metrics = Self {
            forwarded: OUT
                .map(|(out, name)| (out, forwarded.with_label_values(&[name])))
                .to_vec(),
            taken: IN
                .map(|(taking, name)| (taking, taken.with_label_values(&[name])))
                .to_vec(),
            ran_elsewhere: REASONS.map(|name| ran_elsewhere.with_label_values(&[name])),
            kept: KEPT.map(|name| kept.with_label_values(&[name])),
            rebalanced: IntCounter::new(
                "orama_connections_rebalanced_total",
                "Keep-alive connections closed because this node stayed much busier than a peer.",
            )?,
            seconds: Histogram::with_opts(seconds)?,
            retries: IntCounter::new(
                "orama_forward_retries_total",
                "Forwarding attempts made after a peer rejected the invocation.",
            )?,
            repeats: IntCounter::new(
                "orama_forward_repeats_total",
                "Invocations with an Idempotency-Key that were retried after a node stopped responding.",
            )?,
            eligible: IntGauge::new(
                "orama_forward_eligible_peers",
                "Members that are currently eligible for forwarded invocations.",
            )?,
            oldest: Gauge::new(
                "orama_load_report_age_seconds",
                "Age of the oldest load report from a connected member.",
            )?,
            skipped: IntCounter::new(
                "orama_load_reports_skipped_total",
                "Load reports skipped because the peer has not acknowledged the previous report.",
            )?,
        };
        registry.register(Box::new(metrics.seconds.clone()))?;
        registry.register(Box::new(metrics.rebalanced.clone()))?;
        registry.register(Box::new(metrics.retries.clone()))?;
        registry.register(Box::new(metrics.repeats.clone()))?;
        registry.register(Box::new(metrics.eligible.clone()))?;
        registry.register(Box::new(metrics.oldest.clone()))?;
        registry.register(Box::new(metrics.skipped.clone()))?;
        Ok(metrics)
    }

    pub(super) fn forwarded(&self, how: SentResult) {
        if let Some((_, counter)) = self.forwarded.iter().find(|(out, _)| *out == how) {
            counter.inc();
        }
    }

    pub(super) fn ran_elsewhere(&self, reason: Reason) {
        let [cpu, slots, module] = &self.ran_elsewhere;
        match reason {
            Reason::Cpu(_) => cpu.inc(),
            Reason::Slots => slots.inc(),
            Reason::Module => module.inc(),
        }
    }

    pub(super) fn kept(&self, why: Kept) {
        self.kept[why as usize].inc();
    }

    pub(super) fn taken(&self, how: ReceivedResult) {
        if let Some((_, counter)) = self.taken.iter().find(|(taking, _)| *taking == how) {
            counter.inc();
        }
    }

    #[cfg(test)]
    pub(super) fn count_out(&self, how: SentResult) -> u64 {
        let found = self.forwarded.iter().find(|(out, _)| *out == how);
        found.map_or(0, |(_, counter)| counter.get())
    }

    #[cfg(test)]
    pub(super) fn count_in(&self, how: ReceivedResult) -> u64 {
        let found = self.taken.iter().find(|(taking, _)| *taking == how);
        found.map_or(0, |(_, counter)| counter.get())
    }
}
