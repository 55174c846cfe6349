//! Metrics of the databases of a node. Gauges are sums over its groups.

use std::sync::atomic::{AtomicI64, Ordering};

use super::super::raw;
use prometheus::{Histogram, IntCounter, IntGauge, PullingGauge};

/// The buckets of all durations.
const SECONDS: &[f64] = &[0.001, 0.005, 0.02, 0.1, 0.5, 2.0, 10.0, 60.0];

orama_proto::metrics! {
    /// The metrics of all groups, registered once per node.
    #[derive(Debug, Clone)]
    pub struct Metrics {
        /// Databases on this node.
        pub(super) databases: IntGauge("orama_sql_databases"),
        /// Size of the databases on this node, including their write-ahead logs, in bytes.
        pub(super) bytes: IntGauge("orama_sql_bytes"),
        /// Size of the databases' write-ahead logs (WAL), in bytes.
        pub(super) log_bytes: IntGauge("orama_sql_log_bytes"),
        /// Open write connections, one per database.
        pub(super) open: IntGauge("orama_sql_open_databases"),
        /// Open read connections.
        pub(super) readers: IntGauge("orama_sql_open_readers"),
        /// Reads that were cheap enough to run on the calling thread instead of a reader thread.
        pub(super) inline_reads: IntCounter("orama_sql_inline_reads_total"),
        /// Databases that are fenced: damaged or diverged, and offline until rebuilt.
        pub(super) fenced: IntGauge("orama_sql_fenced"),
        /// Databases whose copy has failed the integrity check, and that are not rebuilt yet.
        pub(super) damaged: IntGauge("orama_sql_damaged"),
        /// Times the integrity check of a copy found that a database is damaged.
        pub(super) damage_found: IntCounter("orama_sql_damage_found_total"),
        /// Duration of the integrity check of one copy of a database.
        pub(super) check_seconds: Histogram("orama_sql_check_seconds", SECONDS),
        /// Damaged or diverged database files that were set aside.
        pub(super) quarantined: IntGauge("orama_sql_quarantined_files"),
        /// Times a database was fenced because it was damaged or had diverged.
        pub(super) fences: IntCounter("orama_sql_fenced_total"),
        /// Database files replaced by a rebuilt copy.
        pub(super) replaced: IntCounter("orama_sql_rebuilt_total"),
        /// Write connections closed to stay within the limit of open connections.
        pub(super) evicted: IntCounter("orama_sql_evictions_total"),
        /// Times the first attempt to open a database failed for lack of file descriptors.
        pub(super) exhausted: IntCounter("orama_sql_handles_exhausted_total"),
        /// WAL checkpoints of databases.
        pub(super) checkpoints: IntCounter("orama_sql_checkpoints_total"),
        /// Checkpoints that could not truncate the write-ahead log because of active readers.
        pub(super) checkpoints_blocked: IntCounter("orama_sql_checkpoints_blocked_total"),
        /// Duration of one database's WAL checkpoint.
        pub(super) checkpoint_seconds: Histogram("orama_sql_checkpoint_seconds", SECONDS),
        /// Duration of a group checkpoint, which makes all of a data group's databases durable.
        pub(super) harden_seconds: Histogram("orama_sql_harden_seconds", SECONDS),
        /// Database copies written for Raft snapshots.
        pub(super) backups: IntCounter("orama_sql_backups_total"),
        /// Bytes of database copies written for Raft snapshots.
        pub(super) backup_bytes: IntCounter("orama_sql_backup_bytes_total"),
        /// Duration of copying one database for a Raft snapshot.
        pub(super) backup_seconds: Histogram("orama_sql_backup_seconds", SECONDS),
        /// Size of the databases' histories for point-in-time recovery on this node, in bytes.
        pub(super) history_bytes: IntGauge("orama_sql_history_bytes"),
        /// Times a database's history was discarded because of low disk space, an I/O error or missing entries.
        pub(super) history_lost: IntCounter("orama_sql_history_lost_total"),
        /// Memory held by running queries (large values, sorts, intermediate results), in bytes.
        _read_memory: PullingGauge("orama_sql_read_memory_bytes", Box::new(|| raw::read_memory() as f64)),
        /// Disk space used by sorts and intermediate results that spilled from memory, in bytes.
        _scratch: PullingGauge("orama_sql_sort_disk_bytes", Box::new(|| raw::scratch_on_disk() as f64)),
    }
}

/// One group's contribution to a gauge, which is subtracted when the group closes.
#[derive(Debug)]
pub(super) struct Share {
    gauge: IntGauge,
    contribution: AtomicI64,
}

impl Share {
    pub(super) fn new(gauge: &IntGauge) -> Self {
        Self {
            gauge: gauge.clone(),
            contribution: AtomicI64::new(0),
        }
    }
    pub(super) fn set(&self, value: impl TryInto<i64>) {
        let value = value.try_into().unwrap_or(i64::MAX);
        let before = self.contribution.swap(value, Ordering::Relaxed);
        self.gauge.add(value - before);
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set(0);
    }
}
