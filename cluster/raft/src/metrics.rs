//! Metrics of the consensus layer. Their only label is the group's name.

use orama_proto::metrics::{Counters, LATER};
use prometheus::{Histogram, HistogramOpts, HistogramVec, IntGauge, IntGaugeVec, Opts, Registry};

use super::group::ProposeFault;

/// Metrics of the log and of every group of the node.
#[derive(Debug, Clone)]
pub struct Metrics {
    pub applied_index: IntGaugeVec,
    pub queued_entries: IntGaugeVec,
    pub last_log_index: IntGaugeVec,
    pub term: IntGaugeVec,
    pub proposals: Counters,
    pub commit_seconds: HistogramVec,
    pub batch_operations: Histogram,
    pub batch_entries: Histogram,
    pub log_bytes: IntGauge,
    pub sync_seconds: Histogram,
    pub snapshots: Counters,
    pub rebuilds: Counters,
    pub leading: IntGaugeVec,
    pub elections: Counters,
    pub forwarded: Counters,
    pub reads: Counters,
    pub read_rounds: Counters,
    pub snapshot_bytes: Counters,
    by_group: Vec<Counters>,
}

/// 50 µs to about 1.6 s.
fn latencies() -> Vec<f64> {
    (0..16).map(|i| 50e-6 * f64::from(1 << i)).collect()
}

impl Metrics {
    pub fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let gauge = |name: &str, help: &str| {
            let gauge = IntGaugeVec::new(Opts::new(name, help), &["group"])?;
            registry.register(Box::new(gauge.clone()))?;
            Ok::<_, prometheus::Error>(gauge)
        };
        let mut by_group = Vec::new();
        let mut counter = |name: &str, help: &str, labels: &[(&str, &[&str])]| {
            let labels = [&[("group", LATER)], labels].concat();
            let counters = Counters::register(registry, name, help, &labels)?;
            by_group.push(counters.clone());
            Ok::<_, prometheus::Error>(counters)
        };
        let proposed = [&["ok"], &ProposeFault::LABELS[..]].concat();
        let forwarded = [&["not_leader"], &proposed[..]].concat();
        let histogram = |name: &str, help: &str, buckets: Vec<f64>| {
            let histogram = Histogram::with_opts(HistogramOpts::new(name, help).buckets(buckets))?;
            registry.register(Box::new(histogram.clone()))?;
            Ok::<_, prometheus::Error>(histogram)
        };
        let commit_seconds = HistogramVec::new(
            HistogramOpts::new(
                "orama_raft_commit_seconds",
                "Latency from proposing a change until it is durable and applied.",
            )
            .buckets(latencies()),
            &["group"],
        )?;
        registry.register(Box::new(commit_seconds.clone()))?;
        let log_bytes = IntGauge::new(
            "orama_raft_log_bytes",
            "Disk space used by the Raft log's segments, in bytes.",
        )?;
        registry.register(Box::new(log_bytes.clone()))?;
        Ok(Self {
            applied_index: gauge(
                "orama_raft_applied_index",
                "Index of the last applied log entry.",
            )?,
            queued_entries: gauge(
                "orama_raft_apply_queue_entries",
                "Committed entries that are queued for their database or being applied.",
            )?,
            last_log_index: gauge(
                "orama_raft_last_log_index",
                "Index of the last entry in the Raft log.",
            )?,
            term: gauge("orama_raft_term", "Current term.")?,
            proposals: counter(
                "orama_raft_proposals_total",
                "Raft proposals, by result.",
                &[("result", &proposed)],
            )?,
            commit_seconds,
            batch_operations: histogram(
                "orama_raft_log_batch_operations",
                "Operations per fsync of the Raft log (group commit batch size).",
                (0..11).map(|i| f64::from(1 << i)).collect(),
            )?,
            batch_entries: histogram(
                "orama_raft_log_batch_entries",
                "Entries per fsync of the Raft log.",
                (0..13).map(|i| f64::from(1 << i)).collect(),
            )?,
            log_bytes,
            sync_seconds: histogram(
                "orama_raft_log_sync_seconds",
                "Duration of one write and fsync of the Raft log.",
                latencies(),
            )?,
            snapshots: counter(
                "orama_raft_snapshots_total",
                "Snapshots built, by result.",
                &[("result", &["built", "overtaken", "failed", "put_off"])],
            )?,
            rebuilds: counter(
                "orama_raft_state_rebuilds_total",
                "Rebuilds of a group's state from its snapshot and log.",
                &[],
            )?,
            leading: gauge(
                "orama_raft_leading",
                "1 if this node is the group's leader, otherwise 0.",
            )?,
            elections: counter(
                "orama_raft_elections_total",
                "Leader changes seen by this node, including a leader's return after a period without one.",
                &[],
            )?,
            forwarded: counter(
                "orama_raft_forwarded_total",
                "Proposals forwarded to a leader on another node, by result.",
                &[("result", &forwarded)],
            )?,
            reads: counter(
                "orama_raft_reads_total",
                "Linearizable read confirmations, by result.",
                &[("result", &["ok", "no_leader", "stopped"])],
            )?,
            read_rounds: counter(
                "orama_raft_read_rounds_total",
                "Read index requests. Concurrent reads share one request.",
                &[],
            )?,
            snapshot_bytes: counter(
                "orama_raft_snapshot_bytes_total",
                "Snapshot bytes transferred between nodes, by direction.",
                &[("direction", &["sent", "received"])],
            )?,
            by_group,
        })
    }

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
        for counters in &self.by_group {
            counters.begin(group);
        }
        self.commit_seconds.with_label_values(&[group]);
    }
}
