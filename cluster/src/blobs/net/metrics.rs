//! Metrics of transfers between nodes.

use orama_proto::metrics::Counters;
use prometheus::{Histogram, HistogramOpts, IntCounter, Registry};

/// Handles of the metrics of transfers.
#[derive(Debug, Clone)]
pub(super) struct Metrics {
    pub(super) fetches: Counters,
    pub(super) fetch_seconds: Histogram,
    pub(super) received: IntCounter,
    pub(super) served: IntCounter,
    /// Transfers whose bytes were not what was asked for.
    pub(super) wrong: IntCounter,
    pub(super) spreads: Counters,
    pub(super) spread_seconds: Histogram,
}

impl Metrics {
    pub(super) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let buckets = || vec![0.002, 0.01, 0.05, 0.2, 1.0, 5.0, 30.0];
        let metrics = Self {
            fetches: Counters::register(
                registry,
                "orama_blob_fetches_total",
                "Blobs fetched from other nodes, by result.",
                &[("result", &["ok", "missing", "full", "failed"])],
            )?,
            fetch_seconds: Histogram::with_opts(
                HistogramOpts::new(
                    "orama_blob_fetch_seconds",
                    "Time to fetch a blob from other nodes and store it.",
                )
                .buckets(buckets()),
            )?,
            received: IntCounter::new(
                "orama_blob_received_bytes_total",
                "Bytes of blobs received from other nodes.",
            )?,
            served: IntCounter::new(
                "orama_blob_served_bytes_total",
                "Bytes of blobs sent to other nodes.",
            )?,
            wrong: IntCounter::new(
                "orama_blob_wrong_transfers_total",
                "Blob transfers whose content did not match the requested hash.",
            )?,
            spreads: Counters::register(
                registry,
                "orama_blob_spreads_total",
                "Blob replications to a quorum of voters, by result.",
                &[("result", &["ok", "too_few"])],
            )?,
            spread_seconds: Histogram::with_opts(
                HistogramOpts::new(
                    "orama_blob_spread_seconds",
                    "Time to replicate a blob to a quorum of voters.",
                )
                .buckets(buckets()),
            )?,
        };
        registry.register(Box::new(metrics.fetch_seconds.clone()))?;
        registry.register(Box::new(metrics.received.clone()))?;
        registry.register(Box::new(metrics.served.clone()))?;
        registry.register(Box::new(metrics.wrong.clone()))?;
        registry.register(Box::new(metrics.spread_seconds.clone()))?;
        Ok(metrics)
    }
}
