//! Metrics of reusable instances.

use orama_proto::metrics::Counters;
use prometheus::{IntCounter, IntGauge, Registry};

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
}

/// The label of each [`Discard`], in the same order.
const REASONS: [&str; 11] = [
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
];

pub(super) struct Metrics {
    pub(super) idle: IntGauge,
    pub(super) idle_bytes: IntGauge,
    pub(super) reused: IntCounter,
    pub(super) discarded: [IntCounter; REASONS.len()],
}

impl Metrics {
    pub(super) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let discarded = Counters::register(
            registry,
            "orama_runtime_instances_discarded_total",
            "Instances of functions with `reuse: true` that ended, by reason.",
            &[("reason", &REASONS)],
        )?;
        let metrics = Self {
            idle: IntGauge::new(
                "orama_runtime_idle_instances",
                "Instances of functions with `reuse: true` that wait for an invocation.",
            )?,
            idle_bytes: IntGauge::new(
                "orama_runtime_idle_memory_bytes",
                "Part of the memory budget that idle instances hold until something else needs it.",
            )?,
            reused: IntCounter::new(
                "orama_runtime_instances_reused_total",
                "Invocations that ran in an instance that had served an earlier one.",
            )?,
            discarded: REASONS.map(|reason| discarded.with_label_values(&[reason])),
        };
        registry.register(Box::new(metrics.idle.clone()))?;
        registry.register(Box::new(metrics.idle_bytes.clone()))?;
        registry.register(Box::new(metrics.reused.clone()))?;
        Ok(metrics)
    }
}
