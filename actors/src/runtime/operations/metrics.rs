//! Metrics of operations. They are global, so that an invocation needs no handle to them.

use std::sync::OnceLock;

use orama_proto::metrics::Counters;
use prometheus::{IntGauge, Registry};

static METRICS: OnceLock<Metrics> = OnceLock::new();

orama_proto::metrics! {
    pub(super) struct Metrics {
        /// Asynchronous operations (fetches, WebSockets, SQL calls, invocations) that functions have open.
        pub(super) open: IntGauge("orama_runtime_operations_open"),
        /// Asynchronous operations that wait for one of their invocation's concurrency slots.
        pub(super) queued: IntGauge("orama_runtime_operations_queued"),
        /// Asynchronous operations that failed at a limit: too many open descriptors, or memory for buffers.
        rejected: Counters("orama_runtime_operations_rejected_total", &[("limit", &["descriptors", "memory"])]),
    }
}

pub(crate) fn register(registry: &Registry) -> Result<(), prometheus::Error> {
    let metrics = Metrics::register(registry)?;
    // Keep the first runtime's metrics. Only tests create a second runtime.
    METRICS.get_or_init(|| metrics);
    Ok(())
}

pub(super) fn rejected(limit: &str) {
    if let Some(metrics) = METRICS.get() {
        metrics.rejected.with_label_values(&[limit]).inc();
    }
}

/// Raises a gauge while it exists.
pub(super) struct GaugeGuard(Option<&'static IntGauge>);

impl GaugeGuard {
    pub(super) fn new(gauge: fn(&'static Metrics) -> &'static IntGauge) -> Self {
        Self(METRICS.get().map(gauge).inspect(|gauge| gauge.inc()))
    }
}

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        if let Some(gauge) = self.0 {
            gauge.dec();
        }
    }
}
