//! Metrics of the audit log.

use orama_proto::metrics::Counters;
use prometheus::{IntCounter, IntGauge, Registry};

pub(super) struct Metrics {
    pub(super) unauthorized: IntCounter,
    pub(super) forbidden: IntCounter,
    pub(super) omitted: IntCounter,
    pub(super) dropped: IntCounter,
    in_outbox: IntGauge,
    buffered: IntGauge,
}

impl Metrics {
    pub(super) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let rejected = Counters::register(
            registry,
            "orama_rejected_credentials_total",
            "Requests whose credential was missing or invalid (401), or did not permit the route (403).",
            &[("reason", &["unauthorized", "forbidden"])],
        )?;
        let skipped = Counters::register(
            registry,
            "orama_audit_skipped_records_total",
            "Audit records that were not stored, because they were sampled out or the node's buffer was full.",
            &[("reason", &["sampling", "buffer_full"])],
        )?;
        let gauge = |name: &str, help: &str| {
            let gauge = IntGauge::new(name, help)?;
            registry.register(Box::new(gauge.clone()))?;
            Ok::<_, prometheus::Error>(gauge)
        };
        Ok(Self {
            unauthorized: rejected.with_label_values(&["unauthorized"]),
            forbidden: rejected.with_label_values(&["forbidden"]),
            omitted: skipped.with_label_values(&["sampling"]),
            dropped: skipped.with_label_values(&["buffer_full"]),
            in_outbox: gauge(
                "orama_audit_outbox_records",
                "Audit records in the replicated metadata that wait for the platform's database.",
            )?,
            buffered: gauge(
                "orama_audit_buffered_records",
                "Audit records in this node's memory that wait for the platform's database.",
            )?,
        })
    }

    pub(super) fn waiting(&self, in_outbox: usize, buffered: usize) {
        for (gauge, count) in [(&self.in_outbox, in_outbox), (&self.buffered, buffered)] {
            gauge.set(i64::try_from(count).unwrap_or(i64::MAX));
        }
    }
}
