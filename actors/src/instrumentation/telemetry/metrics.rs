//! Metrics that show whether the export works.

use orama_proto::metrics::Counters;
use prometheus::{IntCounter, IntGauge, IntGaugeVec, Registry};

const SIGNALS: [&str; 2] = ["traces", "logs"];
const REASONS: [&str; 4] = ["queue_full", "export_failed", "rejected", "span_limit"];

orama_proto::metrics! {
    struct Families {
        /// Spans and log records that the OpenTelemetry collector accepted.
        exported: Counters("orama_telemetry_exported_total", &[("signal", &SIGNALS)]),
        /// Spans and log records that were dropped, by reason: the queue was full, the export failed, the collector
        /// rejected a part of it, or a request had too many spans.
        dropped: Counters("orama_telemetry_dropped_total", &[("signal", &SIGNALS), ("reason", &REASONS)]),
        /// Memory of the spans and log records that wait for their export.
        queued: IntGaugeVec("orama_telemetry_queued_bytes", &["signal"]),
    }
}

/// The series of one signal.
pub(super) struct Metrics {
    pub(super) signal: &'static str,
    pub(super) exported: IntCounter,
    pub(super) queue_full: IntCounter,
    pub(super) export_failed: IntCounter,
    pub(super) rejected: IntCounter,
    pub(super) over_limit: IntCounter,
    pub(super) queued_bytes: IntGauge,
}

impl Metrics {
    /// The metrics of traces and of logs.
    pub(super) fn register(registry: &Registry) -> Result<[Self; 2], prometheus::Error> {
        let families = Families::register(registry)?;
        Ok(SIGNALS.map(|signal| {
            let [queue_full, export_failed, rejected, over_limit] =
                REASONS.map(|reason| families.dropped.with_label_values(&[signal, reason]));
            Self {
                signal,
                exported: families.exported.with_label_values(&[signal]),
                queue_full,
                export_failed,
                rejected,
                over_limit,
                queued_bytes: families.queued.with_label_values(&[signal]),
            }
        }))
    }
}
