//! Metrics of reusable instances.

use orama_proto::metrics::Counters;
use prometheus::{IntCounter, IntGauge};

/// Why a reusable instance ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Discard {
    Failure,
    Timeout,
    /// Its client left, or its I/O was unfinished.
    Cancelled,
    /// The guest did not ask for another invocation.
    Exit,
    Growth,
    Secret,
    Idle,
    /// Its version was deleted or disabled.
    Undeployed,
    /// Its module was unloaded.
    Unloaded,
    Memory,
    Slots,
    /// It has left a change in `/tmp`, or an open file.
    Files,
}

/// The label of each [`Discard`], in the same order.
const REASONS: [&str; 12] = [
    "failure",
    "timeout",
    "cancelled",
    "exit",
    "growth",
    "secret",
    "idle",
    "undeployed",
    "unloaded",
    "memory",
    "slots",
    "files",
];

orama_proto::metrics! {
    pub(super) struct Metrics {
        /// Instances of functions with `reuse: true` that wait for an invocation.
        pub(super) idle: IntGauge("orama_runtime_idle_instances"),
        /// Part of the memory budget that idle instances hold until something else needs it.
        pub(super) idle_bytes: IntGauge("orama_runtime_idle_memory_bytes"),
        /// Invocations that ran in an instance that had served an earlier one.
        pub(super) reused: IntCounter("orama_runtime_instances_reused_total"),
        /// Instances of functions with `reuse: true` that ended, by reason.
        _discarded: Counters("orama_runtime_instances_discarded_total", &[("reason", &REASONS)]),
        pub(super) discarded: [IntCounter; REASONS.len()] = REASONS.map(|name| _discarded.with_label_values(&[name])),
    }
}
