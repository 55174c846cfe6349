//! Baselines that are measured in the same run: plain SQLite, and the work of the Raft log.

use std::path::Path;
use std::time::{Duration, Instant};

use orama_tests::cluster::Cluster;

use crate::load::Measurement;
use crate::statistics::Latencies;

/// Creates a plain SQLite database with WAL, `synchronous=FULL` and a table `t(id, v)`.
///
/// # Errors
/// Fails on an SQLite error.
pub fn sqlite(dir: &Path) -> anyhow::Result<rusqlite::Connection> {
    let conn = rusqlite::Connection::open(dir.join("alone.db"))?;
    conn.pragma_update(None, "journal_mode", "wal")?;
    conn.pragma_update(None, "synchronous", "full")?;
    conn.execute_batch("CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT)")?;
    Ok(conn)
}

/// Measures point reads from plain SQLite, on one thread.
///
/// # Errors
/// Fails on an SQLite error.
pub fn sqlite_reads(rows: usize, bytes: usize, duration: Duration) -> anyhow::Result<Measurement> {
    let dir = tempfile::tempdir()?;
    let mut conn = sqlite(dir.path())?;
    let transaction = conn.transaction()?;
    for _ in 0..rows {
        transaction.execute("INSERT INTO t(v) VALUES (?)", ["v".repeat(bytes)])?;
    }
    transaction.commit()?;
    let mut select = conn.prepare("SELECT v FROM t WHERE id = ?")?;
    let started_at = Instant::now();
    let mut nanos = Vec::new();
    let mut key = 0usize;
    while started_at.elapsed() < duration {
        let operation_start = Instant::now();
        key = (key + 7_919) % rows;
        let _value: String = select.query_row([key as i64 + 1], |row| row.get(0))?;
        nanos.push(u64::try_from(operation_start.elapsed().as_nanos()).unwrap_or(u64::MAX));
    }
    Ok(Measurement {
        per_second: nanos.len() as f64 / started_at.elapsed().as_secs_f64(),
        latencies: Latencies::new(nanos),
    })
}

/// Returns the Raft log's syncs and appended entries, summed over all nodes.
pub async fn raft_log_counts(cluster: &Cluster) -> (f64, f64) {
    let mut syncs = 0.0;
    let mut entries = 0.0;
    for i in 0..cluster.len() {
        let node = cluster.node(i);
        syncs += node.metric("orama_raft_log_sync_seconds_count").await;
        entries += node.metric("orama_raft_log_batch_entries_sum").await;
    }
    (syncs, entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn baselines_measure_nonzero_rates() -> anyhow::Result<()> {
        let duration = Duration::from_millis(30);
        assert!(!sqlite_reads(50, 100, duration)?.latencies.is_empty());
        Ok(())
    }
}
