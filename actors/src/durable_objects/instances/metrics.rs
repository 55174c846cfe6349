//! Metrics of live objects and their events.

use orama_proto::metrics::Counters;
use prometheus::{IntCounter, IntGauge};

use super::Rejected;
use super::lifetime::StopReason;
use super::sockets::CloseCause;
use crate::invoke::nested::CallFailure;

const KINDS: [&str; 3] = ["call", "alarm", "socket"];
const RESULTS: [&str; 3] = ["success", "exception", "reset"];

/// In the order of [`KINDS`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EventKind {
    Call,
    Alarm,
    Socket,
}

/// How an event ended, in the order of [`RESULTS`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EventResult {
    Success,
    /// Its handler threw, or its streamed body failed.
    Exception,
    /// Its instance stopped first.
    Reset,
}

/// The limit for which a call is rejected.
#[derive(Debug, Clone, Copy)]
pub(super) enum Overload {
    Mailbox,
    Memory,
    Instances,
}

impl Overload {
    const ALL: [Self; 3] = [Self::Mailbox, Self::Memory, Self::Instances];

    fn label(self) -> &'static str {
        match self {
            Self::Mailbox => "mailbox",
            Self::Memory => "memory",
            Self::Instances => "instances",
        }
    }

    fn reason(self) -> &'static str {
        match self {
            Self::Mailbox => "too many requests are queued",
            Self::Memory => "its node has no more memory for the namespace",
            Self::Instances => "its node has too many active objects",
        }
    }
}

orama_proto::metrics! {
    pub(super) struct Metrics {
        /// Durable Objects that have an instance on this node.
        pub(super) live: IntGauge("orama_durable_objects_live"),
        /// Instances of Durable Objects that were started.
        pub(super) starts: IntCounter("orama_durable_object_starts_total"),
        /// Instances of Durable Objects that were stopped, by reason.
        stops: Counters("orama_durable_object_stops_total", &[("reason", &StopReason::ALL.map(StopReason::label))]),
        /// Instances of Durable Objects that were stopped with pending timers or background work.
        pub(super) dropped_work: IntCounter("orama_durable_object_dropped_work_total"),
        /// Calls, alarms and WebSocket events of Durable Objects that ended.
        _events: Counters("orama_durable_object_events_total", &[("kind", &KINDS), ("result", &RESULTS)]),
        events: Vec<[IntCounter; 3]> = KINDS
            .map(|kind| RESULTS.map(|result| _events.with_label_values(&[kind, result])))
            .to_vec(),
        /// Times that calls to a Durable Object were rejected as overloaded, by the limit that was reached.
        rejected: Counters("orama_durable_object_overloads_total", &[("limit", &Overload::ALL.map(Overload::label))]),
        /// Calls that an overloaded Durable Object did not start, because their callers had given up.
        pub(super) shed: IntCounter("orama_durable_object_calls_shed_total"),
        /// WebSockets that the Durable Objects of this node have accepted, and that are open.
        pub(super) sockets: IntGauge("orama_durable_object_sockets"),
        /// Open WebSockets whose Durable Object hibernates, and has no instance.
        pub(super) hibernating_sockets: IntGauge("orama_durable_object_hibernating_sockets"),
        /// WebSockets of Durable Objects that were closed, by reason.
        socket_closes: Counters("orama_durable_object_socket_closes_total", &[("reason", &CloseCause::ALL.map(CloseCause::label))]),
    }
}

impl Metrics {
    pub(super) fn stopped(&self, reason: StopReason) {
        self.stops.with_label_values(&[reason.label()]).inc();
    }

    pub(super) fn event_ended(&self, kind: EventKind, result: EventResult) {
        self.events[kind as usize][result as usize].inc();
    }

    pub(super) fn socket_closed(&self, cause: CloseCause) {
        self.sockets.dec();
        self.socket_closes.with_label_values(&[cause.label()]).inc();
    }

    /// Counts a rejection, and returns its error.
    pub(super) fn reject(&self, limit: Overload) -> Rejected {
        self.rejected.with_label_values(&[limit.label()]).inc();
        CallFailure::overloaded(limit.reason()).into()
    }

    pub(super) fn events_handled(&self) -> u64 {
        self.events.iter().flatten().map(IntCounter::get).sum()
    }

    pub(super) fn failed_instances(&self) -> u64 {
        let failed = StopReason::Failed.label();
        self.stops.with_label_values(&[failed]).get()
    }
}
