//! Metrics of the SQL databases on a node. Their labels never contain a namespace or a statement.

use orama_proto::metrics::Counters;
use prometheus::{Histogram, HistogramOpts, IntCounter, IntGauge, Registry};

use super::DataError;

/// Metrics of all data groups.
#[derive(Debug, Clone)]
pub(super) struct Metrics {
    transactions: Counters,
    pub(super) write_seconds: Histogram,
    pub(super) writes_under_way: IntGauge,
    pub(super) share_waits: Counters,
    pub(super) databases_limited: IntGauge,
    pub(super) waiting_bytes: IntGauge,
    reads: Counters,
    pub(super) read_seconds: Histogram,
    pub(super) reads_waiting: IntGauge,
    pub(super) rows: IntCounter,
    pub(super) bytes: IntCounter,
    pub(super) divergences: IntCounter,
    rebuilds: Counters,
    pub(super) dropped: IntCounter,
    pub(super) exports: IntCounter,
    pub(super) restore_copies: IntGauge,
    pub(super) transfers: IntGauge,
    pub(super) put_off_seconds: IntGauge,
}

/// 20 µs to about 10 s.
fn seconds() -> Vec<f64> {
    (0..20).map(|i| 20e-6 * f64::from(1 << i)).collect()
}

/// Every [`label`].
const LABELS: [&str; 10] = [
    "no_group",
    "differs",
    "unavailable",
    "unknown",
    "limit",
    "stale",
    "fenced",
    "full",
    "busy",
    "stopped",
];

fn label(error: &DataError) -> &'static str {
    match error {
        DataError::NoGroup(_) => "no_group",
        DataError::Differs(_) => "differs",
        DataError::Unavailable(_) => "unavailable",
        DataError::Unknown(_) => "unknown",
        DataError::Limit { .. } => "limit",
        DataError::Stale(_) => "stale",
        DataError::Fenced(_) => "fenced",
        DataError::Full(_) => "full",
        DataError::Busy(_) => "busy",
        DataError::Stopped { .. } => "stopped",
    }
}

impl Metrics {
    pub(super) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let counters = |name: &str, help: &str, labels: &[(&str, &[&str])]| {
            Counters::register(registry, name, help, labels)
        };
        let counter = |name: &str, help: &str| {
            let counter = IntCounter::new(name, help)?;
            registry.register(Box::new(counter.clone()))?;
            Ok::<_, prometheus::Error>(counter)
        };
        let gauge = |name: &str, help: &str| {
            let gauge = IntGauge::new(name, help)?;
            registry.register(Box::new(gauge.clone()))?;
            Ok::<_, prometheus::Error>(gauge)
        };
        let histogram = |name: &str, help: &str| {
            let options = HistogramOpts::new(name, help).buckets(seconds());
            let histogram = Histogram::with_opts(options)?;
            registry.register(Box::new(histogram.clone()))?;
            Ok::<_, prometheus::Error>(histogram)
        };
        Ok(Self {
            transactions: counters(
                "orama_sql_transactions_total",
                "Write transactions requested on this node, by result.",
                &[(
                    "result",
                    &[&["committed", "rolled_back"], &LABELS[..]].concat(),
                )],
            )?,
            write_seconds: histogram(
                "orama_sql_write_seconds",
                "Latency of a write transaction, until it is durable on a quorum and applied on this node.",
            )?,
            writes_under_way: gauge(
                "orama_sql_writes_under_way",
                "Write transactions in flight on this node.",
            )?,
            share_waits: counters(
                "orama_sql_share_waits_total",
                "Transactions throttled by this leader's fair write scheduler, by result: waited, \
                 late (timed out), refused, or crowded (the node's queue was full).",
                &[("result", &["waited", "late", "refused", "crowded"])],
            )?,
            databases_limited: gauge(
                "orama_sql_databases_limited",
                "Databases whose transactions are being throttled by this leader.",
            )?,
            waiting_bytes: gauge(
                "orama_sql_waiting_bytes",
                "Bytes of transactions queued in this leader's write scheduler.",
            )?,
            reads: counters(
                "orama_sql_reads_total",
                "Reads requested on this node, by consistency level and result.",
                &[
                    ("level", &["none", "weak", "linearizable"]),
                    ("result", &[&["ok"], &LABELS[..]].concat()),
                ],
            )?,
            read_seconds: histogram(
                "orama_sql_read_seconds",
                "Latency of a read on this node's replica, including time spent waiting.",
            )?,
            reads_waiting: gauge(
                "orama_sql_reads_waiting",
                "Reads and database copies that are waiting for a concurrency slot.",
            )?,
            rows: counter("orama_sql_rows_answered_total", "Rows returned by reads.")?,
            bytes: counter(
                "orama_sql_bytes_answered_total",
                "Bytes of rows returned by reads.",
            )?,
            divergences: counter(
                "orama_sql_divergences_total",
                "Databases on this node that diverged from the other replicas.",
            )?,
            rebuilds: counters(
                "orama_sql_rebuilds_total",
                "Databases rebuilt on this node, by source of the copy.",
                &[("from", &["local", "replica", "failed"])],
            )?,
            dropped: counter(
                "orama_sql_dropped_total",
                "Databases of deleted namespaces that this node dropped as leader.",
            )?,
            exports: counter(
                "orama_sql_exports_total",
                "Full database copies made by this node for other replicas or for clients.",
            )?,
            restore_copies: gauge(
                "orama_sql_restore_copies",
                "Past copies of databases that this node keeps to apply or replay restores.",
            )?,
            put_off_seconds: gauge(
                "orama_sql_snapshots_put_off_seconds",
                "Longest time for which a group's snapshot has been postponed by a fenced database.",
            )?,
            transfers: gauge(
                "orama_sql_parcels",
                "Large results and database copies that other nodes have yet to fetch in chunks.",
            )?,
        })
    }

    pub(super) fn transaction<T>(&self, result: &Result<T, DataError>, committed: bool) {
        let label = match result {
            Ok(_) if committed => "committed",
            Ok(_) => "rolled_back",
            Err(error) => label(error),
        };
        self.transactions.with_label_values(&[label]).inc();
    }

    pub(super) fn read<T>(&self, level: &str, result: &Result<T, DataError>) {
        let label = result.as_ref().map_or_else(label, |_| "ok");
        self.reads.with_label_values(&[level, label]).inc();
    }

    pub(super) fn rebuilt(&self, from: &str) {
        self.rebuilds.with_label_values(&[from]).inc();
    }
}
