//! Metrics of the databases of a node. Gauges are sums over its groups.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Instant;

use super::super::raw;
use prometheus::{Histogram, HistogramOpts, IntCounter, IntGauge, PullingGauge, Registry};

/// Counters and gauges of all groups; registered once a node.
#[derive(Debug, Clone)]
pub struct Metrics {
    pub(super) databases: IntGauge,
    pub(super) bytes: IntGauge,
    pub(super) log_bytes: IntGauge,
    pub(super) open: IntGauge,
    pub(super) readers: IntGauge,
    pub(super) inline_reads: IntCounter,
    pub(super) fenced: IntGauge,
    pub(super) quarantined: IntGauge,
    pub(super) fences: IntCounter,
    pub(super) replaced: IntCounter,
    pub(super) evicted: IntCounter,
    pub(super) exhausted: IntCounter,
    pub(super) checkpoints: IntCounter,
    pub(super) checkpoints_blocked: IntCounter,
    pub(super) checkpoint_seconds: Histogram,
    pub(super) harden_seconds: Histogram,
    pub(super) backups: IntCounter,
    pub(super) backup_bytes: IntCounter,
    pub(super) backup_seconds: Histogram,
    pub(super) history_bytes: IntGauge,
    pub(super) history_lost: IntCounter,
}

impl Metrics {
    /// Creates and registers the metrics.
    pub fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let gauge = |name: &str, help: &str| {
            let gauge = IntGauge::new(name, help)?;
            registry.register(Box::new(gauge.clone())).map(|()| gauge)
        };
        let counter = |name: &str, help: &str| {
            let counter = IntCounter::new(name, help)?;
            registry
                .register(Box::new(counter.clone()))
                .map(|()| counter)
        };
        let seconds = |name: &str, help: &str| {
            let buckets = vec![0.001, 0.005, 0.02, 0.1, 0.5, 2.0, 10.0, 60.0];
            let histogram = Histogram::with_opts(HistogramOpts::new(name, help).buckets(buckets))?;
            registry
                .register(Box::new(histogram.clone()))
                .map(|()| histogram)
        };
        let read_memory = PullingGauge::new(
            "orama_sql_read_memory_bytes",
            "Memory held by running queries (large values, sorts, intermediate results), in bytes.",
            Box::new(|| raw::read_memory() as f64),
        )?;
        registry.register(Box::new(read_memory))?;
        let scratch = PullingGauge::new(
            "orama_sql_sort_disk_bytes",
            "Disk space used by sorts and intermediate results that spilled from memory, in bytes.",
            Box::new(|| raw::scratch_on_disk() as f64),
        )?;
        registry.register(Box::new(scratch))?;
        Ok(Self {
            databases: gauge("orama_sql_databases", "Databases on this node.")?,
            bytes: gauge(
                "orama_sql_bytes",
                "Size of the databases on this node, including their write-ahead logs, in bytes.",
            )?,
            log_bytes: gauge(
                "orama_sql_log_bytes",
                "Size of the databases' write-ahead logs (WAL), in bytes.",
            )?,
            open: gauge(
                "orama_sql_open_databases",
                "Open write connections, one per database.",
            )?,
            readers: gauge("orama_sql_open_readers", "Open read connections.")?,
            inline_reads: counter(
                "orama_sql_inline_reads_total",
                "Reads that were cheap enough to run on the calling thread instead of a reader thread.",
            )?,
            fenced: gauge(
                "orama_sql_fenced",
                "Databases that are fenced: damaged or diverged, and offline until rebuilt.",
            )?,
            quarantined: gauge(
                "orama_sql_quarantined_files",
                "Damaged or diverged database files that were set aside.",
            )?,
            fences: counter(
                "orama_sql_fenced_total",
                "Times a database was fenced because it was damaged or had diverged.",
            )?,
            replaced: counter(
                "orama_sql_rebuilt_total",
                "Database files replaced by a rebuilt copy.",
            )?,
            evicted: counter(
                "orama_sql_evictions_total",
                "Write connections closed to stay within the limit of open connections.",
            )?,
            exhausted: counter(
                "orama_sql_handles_exhausted_total",
                "Times the first attempt to open a database failed for lack of file descriptors.",
            )?,
            checkpoints: counter(
                "orama_sql_checkpoints_total",
                "WAL checkpoints of databases.",
            )?,
            checkpoints_blocked: counter(
                "orama_sql_checkpoints_blocked_total",
                "Checkpoints that could not truncate the write-ahead log because of active readers.",
            )?,
            checkpoint_seconds: seconds(
                "orama_sql_checkpoint_seconds",
                "Duration of one database's WAL checkpoint.",
            )?,
            harden_seconds: seconds(
                "orama_sql_harden_seconds",
                "Duration of a group checkpoint, which makes all of a data group's databases durable.",
            )?,
            backups: counter(
                "orama_sql_backups_total",
                "Database copies written for Raft snapshots.",
            )?,
            backup_bytes: counter(
                "orama_sql_backup_bytes_total",
                "Bytes of database copies written for Raft snapshots.",
            )?,
            history_bytes: gauge(
                "orama_sql_history_bytes",
                "Size of the databases' histories for point-in-time recovery on this node, in bytes.",
            )?,
            history_lost: counter(
                "orama_sql_history_lost_total",
                "Times a database's history was discarded because of low disk space, an I/O error or missing entries.",
            )?,
            backup_seconds: seconds(
                "orama_sql_backup_seconds",
                "Duration of copying one database for a Raft snapshot.",
            )?,
        })
    }
}

/// Observes how long something took when it is dropped.
pub(super) struct Timed(Histogram, Instant);

impl Timed {
    pub(super) fn new(histogram: &Histogram) -> Self {
        Self(histogram.clone(), Instant::now())
    }
}

impl Drop for Timed {
    fn drop(&mut self) {
        self.0.observe(self.1.elapsed().as_secs_f64());
    }
}

/// One group's part of a gauge; given back when the group closes.
#[derive(Debug)]
pub(super) struct Share {
    gauge: IntGauge,
    mine: AtomicI64,
}

impl Share {
    pub(super) fn new(gauge: &IntGauge) -> Self {
        Self {
            gauge: gauge.clone(),
            mine: AtomicI64::new(0),
        }
    }
    pub(super) fn set(&self, value: usize) {
        let value = i64::try_from(value).unwrap_or(i64::MAX);
        let before = self.mine.swap(value, Ordering::Relaxed);
        self.gauge.add(value - before);
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set(0);
    }
}
