//! Metrics of transfers between nodes.

use orama_proto::metrics::Counters;
use prometheus::{Histogram, IntCounter};

const BUCKETS: &[f64] = &[0.002, 0.01, 0.05, 0.2, 1.0, 5.0, 30.0];

orama_proto::metrics! {
    #[derive(Debug, Clone)]
    pub(super) struct Metrics {
        /// Blobs fetched from other nodes, by result.
        pub(super) fetches: Counters("orama_blob_fetches_total", &[("result", &["ok", "missing", "full", "failed"])]),
        /// Time to fetch a blob from other nodes and store it.
        pub(super) fetch_seconds: Histogram("orama_blob_fetch_seconds", BUCKETS),
        /// Bytes of blobs received from other nodes.
        pub(super) received: IntCounter("orama_blob_received_bytes_total"),
        /// Bytes of blobs sent to other nodes.
        pub(super) served: IntCounter("orama_blob_served_bytes_total"),
        /// Blob transfers whose content did not match the requested hash.
        pub(super) wrong: IntCounter("orama_blob_wrong_transfers_total"),
        /// Blob replications to a quorum of voters, by result.
        pub(super) spreads: Counters("orama_blob_spreads_total", &[("result", &["ok", "too_few"])]),
        /// Time to replicate a blob to a quorum of voters.
        pub(super) spread_seconds: Histogram("orama_blob_spread_seconds", BUCKETS),
    }
}
