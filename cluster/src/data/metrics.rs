//! Metrics of the SQL databases on a node. Their labels never contain a namespace or a statement.

use orama_proto::metrics::Counters;
use prometheus::{Histogram, IntCounter, IntGauge};

use super::DataError;

orama_proto::metrics! {
    /// Metrics of all data groups.
    #[derive(Debug, Clone)]
    pub(super) struct Metrics {
        /// Write transactions requested on this node, by result.
        transactions: Counters(
            "orama_sql_transactions_total",
            &[("result", &[&["committed", "rolled_back"], &LABELS[..]].concat())],
        ),
        /// Latency of a write transaction, until it is durable on a quorum and applied on this node.
        pub(super) write_seconds: Histogram("orama_sql_write_seconds", &seconds()),
        /// Write transactions in flight on this node.
        pub(super) writes_in_flight: IntGauge("orama_sql_writes_under_way"),
        /// Transactions throttled by this leader's fair write scheduler, by result: waited, late (timed out),
        /// refused, or crowded (the node's queue was full).
        pub(super) share_waits: Counters(
            "orama_sql_share_waits_total",
            &[("result", &["waited", "late", "refused", "crowded"])],
        ),
        /// Databases whose transactions are being throttled by this leader.
        pub(super) databases_limited: IntGauge("orama_sql_databases_limited"),
        /// Bytes of transactions queued in this leader's write scheduler.
        pub(super) waiting_bytes: IntGauge("orama_sql_waiting_bytes"),
        /// Interactive transactions that are open on this leader.
        pub(super) open_transactions: IntGauge("orama_sql_interactive_open"),
        /// Interactive transactions that wait for this leader to have fewer open ones.
        pub(super) queued_transactions: IntGauge("orama_sql_interactive_queued"),
        /// Time that interactive transactions waited for their database's lock on this leader.
        pub(super) lock_wait_seconds: Histogram("orama_sql_lock_wait_seconds", &seconds()),
        /// Interactive transactions that reached a limit on this leader. With idle and hold they lost the lock. With
        /// lock_wait and open they did not begin. With log they were rolled back.
        pub(super) transaction_limits: Counters(
            "orama_sql_interactive_limits_total",
            &[("limit", &["idle", "hold", "lock_wait", "open", "log"])],
        ),
        /// Reads requested on this node, by consistency level and result.
        reads: Counters(
            "orama_sql_reads_total",
            &[("level", &["none", "weak", "linearizable", "session"]), ("result", &[&["ok"], &LABELS[..]].concat())],
        ),
        /// Latency of a read on this node's replica, including time spent waiting.
        pub(super) read_seconds: Histogram("orama_sql_read_seconds", &seconds()),
        /// Reads and database copies that are waiting for a concurrency slot.
        pub(super) reads_waiting: IntGauge("orama_sql_reads_waiting"),
        /// SQL and cache calls that this worker sent to the members together. A lone call is not counted.
        pub(super) burst_calls: Histogram("orama_worker_burst_calls", &[1.0, 2.0, 4.0, 8.0, 16.0, 24.0]),
        /// Rows returned by reads.
        pub(super) rows: IntCounter("orama_sql_rows_answered_total"),
        /// Bytes of rows returned by reads.
        pub(super) bytes: IntCounter("orama_sql_bytes_answered_total"),
        /// Databases on this node that diverged from the other replicas.
        pub(super) divergences: IntCounter("orama_sql_divergences_total"),
        /// Databases rebuilt on this node, by source of the copy.
        rebuilds: Counters("orama_sql_rebuilds_total", &[("from", &["local", "replica", "failed"])]),
        /// Databases of deleted namespaces that this node dropped as leader.
        pub(super) dropped: IntCounter("orama_sql_dropped_total"),
        /// Full database copies made by this node for other replicas or for clients.
        pub(super) exports: IntCounter("orama_sql_exports_total"),
        /// Past copies of databases that this node keeps to apply or replay restores.
        pub(super) restore_copies: IntGauge("orama_sql_restore_copies"),
        /// Large results and database copies that other nodes have yet to fetch in chunks.
        pub(super) transfers: IntGauge("orama_sql_parcels"),
        /// Longest time for which a group's snapshot has been postponed by a fenced database.
        pub(super) postponed_seconds: IntGauge("orama_sql_snapshots_put_off_seconds"),
    }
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
