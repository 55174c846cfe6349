//! Metrics of the journal.

use orama_proto::metrics::Counters;
use prometheus::{Histogram, IntCounter, IntGauge, exponential_buckets};

orama_proto::metrics! {
    pub(super) struct Metrics {
        /// Invocation records written to disk since the node started.
        pub(super) written: IntCounter("orama_journal_records_total"),
        /// Invocation records removed by retention.
        pub(super) pruned: IntCounter("orama_journal_pruned_total"),
        /// Invocation records not yet on disk.
        pub(super) queued: IntGauge("orama_journal_queued"),
        /// Size of the invocation records not yet on disk.
        pub(super) queued_bytes: IntGauge("orama_journal_queued_bytes"),
        /// Time to write one batch of invocation records to disk.
        pub(super) commit_seconds: Histogram("orama_journal_commit_seconds", &exponential_buckets(0.0005, 2.0, 14)?),
        /// Failed writes of a batch that was kept for a retry.
        pub(super) commit_failures: IntCounter("orama_journal_commit_failures_total"),
        /// Invocation records lost, by reason.
        _dropped: Counters("orama_journal_dropped_total", &[("reason", &["queue_full", "bytes_full", "not_written"])]),
        pub(super) queue_full: IntCounter = _dropped.with_label_values(&["queue_full"]),
        pub(super) bytes_full: IntCounter = _dropped.with_label_values(&["bytes_full"]),
        pub(super) not_written: IntCounter = _dropped.with_label_values(&["not_written"]),
    }
}

impl Metrics {
    /// All lost records.
    pub(super) fn dropped(&self) -> u64 {
        self.queue_full.get() + self.bytes_full.get() + self.not_written.get()
    }
}
