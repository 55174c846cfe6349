//! Metrics of the consensus layer. Most are labelled with the group's name.

use orama_proto::metrics::{Counters, LATER};
use prometheus::{Histogram, HistogramVec, IntGauge, IntGaugeVec};

use super::fault::ProposeFault;

/// A counter with this label must also be listed in [`Metrics::begin`].
const GROUP: (&str, &[&str]) = ("group", LATER);

orama_proto::metrics! {
    /// Metrics of the log and of every group of the node.
    #[derive(Debug, Clone)]
    pub struct Metrics {
        /// Index of the last applied log entry.
        pub applied_index: IntGaugeVec("orama_raft_applied_index", &["group"]),
        /// Committed entries that are queued for their database or being applied.
        pub queued_entries: IntGaugeVec("orama_raft_apply_queue_entries", &["group"]),
        /// Index of the last entry in the Raft log.
        pub last_log_index: IntGaugeVec("orama_raft_last_log_index", &["group"]),
        /// Current term.
        pub term: IntGaugeVec("orama_raft_term", &["group"]),
        /// Raft proposals, by result.
        pub proposals: Counters("orama_raft_proposals_total", &[GROUP, ("result", &with_faults(&["ok"]))]),
        /// Latency from proposing a change until it is durable and applied.
        pub commit_seconds: HistogramVec("orama_raft_commit_seconds", &latencies(), &["group"]),
        /// Operations per fsync of the Raft log (group commit batch size).
        pub batch_operations: Histogram("orama_raft_log_batch_operations", &powers_of_two(11)),
        /// Entries per fsync of the Raft log.
        pub batch_entries: Histogram("orama_raft_log_batch_entries", &powers_of_two(13)),
        /// Disk space used by the Raft log's segments, in bytes.
        pub log_bytes: IntGauge("orama_raft_log_bytes"),
        /// Duration of one write and fsync of the Raft log.
        pub sync_seconds: Histogram("orama_raft_log_sync_seconds", &latencies()),
        /// Snapshots built, by result.
        pub snapshots: Counters(
            "orama_raft_snapshots_total",
            &[GROUP, ("result", &["built", "overtaken", "failed", "put_off"])],
        ),
        /// Rebuilds of a group's state from its snapshot and log.
        pub rebuilds: Counters("orama_raft_state_rebuilds_total", &[GROUP]),
        /// 1 if this node is the group's leader, otherwise 0.
        pub leading: IntGaugeVec("orama_raft_leading", &["group"]),
        /// Leader changes seen by this node, including a leader's return after a period without one.
        pub elections: Counters("orama_raft_elections_total", &[GROUP]),
        /// Proposals forwarded to a leader on another node, by result.
        pub forwarded: Counters(
            "orama_raft_forwarded_total",
            &[GROUP, ("result", &with_faults(&["not_leader", "ok"]))],
        ),
        /// Linearizable read confirmations, by result.
        pub reads: Counters("orama_raft_reads_total", &[GROUP, ("result", &["ok", "no_leader", "stopped"])]),
        /// Read index requests. Concurrent reads share one request.
        pub read_rounds: Counters("orama_raft_read_rounds_total", &[GROUP]),
        /// Snapshot bytes transferred between nodes, by direction.
        pub snapshot_bytes: Counters(
            "orama_raft_snapshot_bytes_total",
            &[GROUP, ("direction", &["sent", "received"])],
        ),
    }
}

/// 50 µs to about 1.6 s.
fn latencies() -> Vec<f64> {
    (0..16).map(|i| 50e-6 * f64::from(1 << i)).collect()
}

fn powers_of_two(count: u32) -> Vec<f64> {
    (0..count).map(|i| f64::from(1 << i)).collect()
}

/// These result labels, followed by the labels of failed proposals.
fn with_faults(results: &[&'static str]) -> Vec<&'static str> {
    [results, &ProposeFault::LABELS].concat()
}

impl Metrics {
    /// Removes the gauges of a group that has left this node, so that it does not appear to lag.
    pub fn end(&self, group: &str) {
        for gauge in [
            &self.applied_index,
            &self.queued_entries,
            &self.last_log_index,
            &self.term,
            &self.leading,
        ] {
            // The series may never have been set.
            let _ = gauge.remove_label_values(&[group]);
        }
    }

    /// Creates the series of a group that starts on this node.
    pub fn begin(&self, group: &str) {
        for counters in [
            &self.proposals,
            &self.snapshots,
            &self.rebuilds,
            &self.elections,
            &self.forwarded,
            &self.reads,
            &self.read_rounds,
            &self.snapshot_bytes,
        ] {
            counters.begin(group);
        }
        self.commit_seconds.with_label_values(&[group]);
    }
}
