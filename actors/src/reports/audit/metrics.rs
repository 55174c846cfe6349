//! Metrics of the audit log.

use orama_proto::metrics::Counters;
use prometheus::{IntCounter, IntGauge};

orama_proto::metrics! {
    pub(super) struct Metrics {
        /// Requests whose credential was missing or invalid (401), or did not permit the route (403).
        _rejected: Counters("orama_rejected_credentials_total", &[("reason", &["unauthorized", "forbidden"])]),
        pub(super) unauthorized: IntCounter = _rejected.with_label_values(&["unauthorized"]),
        pub(super) forbidden: IntCounter = _rejected.with_label_values(&["forbidden"]),
        /// Audit records that were not stored, because they were sampled out or the node's buffer was full.
        _skipped: Counters("orama_audit_skipped_records_total", &[("reason", &["sampling", "buffer_full"])]),
        pub(super) omitted: IntCounter = _skipped.with_label_values(&["sampling"]),
        pub(super) dropped: IntCounter = _skipped.with_label_values(&["buffer_full"]),
        /// Audit records in the replicated metadata that wait for the platform's database.
        in_outbox: IntGauge("orama_audit_outbox_records"),
        /// Audit records in this node's memory that wait for the platform's database.
        buffered: IntGauge("orama_audit_buffered_records"),
    }
}

impl Metrics {
    pub(super) fn waiting(&self, in_outbox: usize, buffered: usize) {
        for (gauge, count) in [(&self.in_outbox, in_outbox), (&self.buffered, buffered)] {
            gauge.set(i64::try_from(count).unwrap_or(i64::MAX));
        }
    }
}
