//! Metrics of the router.

use orama_proto::forward::NotStarted;
use orama_proto::metrics::Counters;
use prometheus::{Gauge, Histogram, IntCounter, IntGauge};

use super::Reason;

/// Why a node with a busy CPU ran an invocation itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LocalReason {
    /// No peer would finish clearly sooner.
    NoFasterPeer,
    /// Forwarding would cost more CPU than running.
    ForwardingCostsMore,
    /// No invocation of the version has ended here yet.
    CostUnknown,
    /// A streaming response cannot be forwarded.
    Streaming,
}

/// The labels, in the order of [`LocalReason`] and of [`Reason`].
const LOCAL_REASONS: [&str; 4] = [
    "no_faster_peer",
    "forwarding_costs_more",
    "cost_unknown",
    "streaming",
];
const REASONS: [&str; 4] = ["cpu", "slots", "module", "yield"];

/// How offering an invocation to a peer ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SentResult {
    /// The function succeeded there.
    Done,
    /// The function failed there.
    Failed,
    /// The peer had no free slot, or accepts no more calls.
    Busy,
    /// The namespace had no free slot on the peer.
    NamespaceBusy,
    /// The peer did not have the version or its module ready.
    NotReady,
    /// The peer is draining.
    Draining,
    /// The peer declined for another reason.
    Declined,
    /// There was no link to the peer.
    NotSent,
    /// There was no response, so the function may have run.
    Lost,
}

/// How an invocation from a peer ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReceivedResult {
    /// The function succeeded.
    Done,
    /// The function failed.
    Failed,
    /// The caller disconnected.
    Cancelled,
    /// The node had no free slot or memory.
    Busy,
    /// The namespace had no free slot or memory.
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

impl From<NotStarted> for ReceivedResult {
    fn from(reason: NotStarted) -> Self {
        match reason {
            NotStarted::Busy => Self::Busy,
            NotStarted::NamespaceBusy => Self::NamespaceBusy,
            NotStarted::NotReady => Self::NotReady,
            NotStarted::Draining => Self::Draining,
        }
    }
}

const SENT_LABELS: [(SentResult, &str); 9] = [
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
const RECEIVED_LABELS: [(ReceivedResult, &str); 9] = [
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

const BUCKETS: &[f64] = &[
    0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0,
    10.0, 30.0, 60.0, 300.0,
];

orama_proto::metrics! {
    /// The handles are looked up only once.
    pub(super) struct Metrics {
        /// Attempts to forward an invocation to another node, by outcome.
        _sent: Counters("orama_forwarded_out_total", &[("outcome", &SENT_LABELS.map(|(_, name)| name))]),
        forwarded: [(SentResult, IntCounter); 9] =
            SENT_LABELS.map(|(result, name)| (result, _sent.with_label_values(&[name]))),
        /// Forwarded invocations received from other nodes, by outcome.
        _received: Counters("orama_forwarded_in_total", &[("outcome", &RECEIVED_LABELS.map(|(_, name)| name))]),
        received: [(ReceivedResult, IntCounter); 9] =
            RECEIVED_LABELS.map(|(result, name)| (result, _received.with_label_values(&[name]))),
        /// Invocations that a peer ran for this node, by the reason for forwarding.
        _reasons: Counters("orama_forwarded_total", &[("reason", &REASONS)]),
        ran_elsewhere: [IntCounter; 4] = REASONS.map(|name| _reasons.with_label_values(&[name])),
        /// Invocations that this node ran although its CPU was busy, by reason. Cheap functions are not counted.
        _not_forwarded: Counters("orama_not_forwarded_total", &[("reason", &LOCAL_REASONS)]),
        ran_locally: [IntCounter; 4] = LOCAL_REASONS.map(|name| _not_forwarded.with_label_values(&[name])),
        /// Keep-alive connections closed because this node stayed much busier than a peer, or kept yielding to workers.
        pub(super) rebalanced: IntCounter("orama_connections_rebalanced_total"),
        /// SQL and cache calls of workers that wait for this member's data groups.
        pub(super) waiting_calls: IntGauge("orama_worker_calls_waiting"),
        /// Time for which this member held an invocation back, to serve the data that workers wait for.
        pub(super) yield_seconds: Histogram("orama_yield_seconds", &[0.005, 0.025, 0.1, 0.2]),
        /// Time from forwarding an invocation to receiving its response.
        pub(super) seconds: Histogram("orama_forwarded_seconds", BUCKETS),
        /// Forwarding attempts made after a peer rejected the invocation.
        pub(super) retries: IntCounter("orama_forward_retries_total"),
        /// Invocations with an Idempotency-Key that were retried after a node stopped responding.
        pub(super) repeats: IntCounter("orama_forward_repeats_total"),
        /// Members that are currently eligible for forwarded invocations.
        pub(super) eligible: IntGauge("orama_forward_eligible_peers"),
        /// Age of the oldest load report from a connected member.
        pub(super) oldest: Gauge("orama_load_report_age_seconds"),
        /// Load reports skipped because the peer has not acknowledged the previous report.
        pub(super) skipped: IntCounter("orama_load_reports_skipped_total"),
    }
}

impl Metrics {
    pub(super) fn forwarded(&self, outcome: SentResult) {
        if let Some((_, counter)) = self.forwarded.iter().find(|(out, _)| *out == outcome) {
            counter.inc();
        }
    }

    pub(super) fn ran_elsewhere(&self, reason: Reason) {
        let [cpu, slots, module, yielded] = &self.ran_elsewhere;
        match reason {
            Reason::Cpu(_) => cpu.inc(),
            Reason::Slots => slots.inc(),
            Reason::Module => module.inc(),
            Reason::Yield => yielded.inc(),
        }
    }

    pub(super) fn ran_locally(&self, why: LocalReason) {
        self.ran_locally[why as usize].inc();
    }

    pub(super) fn received(&self, outcome: ReceivedResult) {
        if let Some((_, counter)) = self.received.iter().find(|(result, _)| *result == outcome) {
            counter.inc();
        }
    }

    #[cfg(test)]
    pub(super) fn count_out(&self, outcome: SentResult) -> u64 {
        let found = self.forwarded.iter().find(|(out, _)| *out == outcome);
        found.map_or(0, |(_, counter)| counter.get())
    }

    #[cfg(test)]
    pub(super) fn count_in(&self, outcome: ReceivedResult) -> u64 {
        let found = self.received.iter().find(|(result, _)| *result == outcome);
        found.map_or(0, |(_, counter)| counter.get())
    }
}
