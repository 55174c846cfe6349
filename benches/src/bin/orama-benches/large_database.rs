//! A backup, a point-in-time restore, a new member and a returning one, for one large database under writes.
//!
//! `LARGE_DATABASE_MB` (200) is the larger of two sizes. The run needs ten times as much disk space.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::ensure;
use orama_benches::nodes::start_cluster;
use orama_proto::Timestamp;
use orama_tests::cluster::Cluster;
use orama_tests::sql::Database;
use orama_tests::{Orama, Tenant, setting};
use tokio::time::sleep;

use crate::sql::{run, tenant_with_table};

const BACKUP_KEY: &str = "BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=";
const INSERT_MEGABYTE: &str = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 244) \
     INSERT INTO t(v) SELECT i || random() || zeroblob(4000) FROM n";
const INSERT_ROW: &str = "INSERT INTO t(v) VALUES ('row')";
/// The pause between writes, and between samples.
const PAUSE: Duration = Duration::from_millis(20);

pub(crate) async fn section() -> anyhow::Result<String> {
    let mut text = String::from(
        "## A large database\n\n\
         One node has a database with rows of 4 KB, and a client inserts a row every 20 ms. Disk is the peak \
         size of a data directory and its growth, as multiples of the database. A second figure is the other member's.\n\n\
         | Database | Operation | Time | Longest gap between writes | Peak memory, MiB | Peak disk |\n\
         |---|---|---|---|---|---|\n",
    );
    let largest = setting("LARGE_DATABASE_MB", 200).max(10);
    for megabytes in [largest / 10, largest] {
        measure_size(megabytes, &mut text).await?;
    }
    Ok(text)
}

async fn measure_size(megabytes: u64, text: &mut String) -> anyhow::Result<()> {
    let mut row = |operation: &str, cells: String| {
        eprintln!("{megabytes} MB, {operation}: {cells}");
        writeln!(text, "| {megabytes} MB | {operation} | {cells} |")
    };
    let mut cluster = start_cluster(1, &["--database-max-bytes", "1024GiB"]).await;
    let tenant = tenant_with_table(&cluster, "large").await?;
    for _ in 0..megabytes {
        run(&tenant, INSERT_MEGABYTE).await?;
    }
    let at = Timestamp::now().to_string();
    let node = cluster.node(0);
    while node.metric("orama_sql_log_bytes").await > 10e6 {
        sleep(PAUSE).await;
    }

    let operator = Orama::new()
        .env("ORAMA_API_URL", node.url())
        .env("ORAMA_ADMIN_TOKEN", node.admin_token())
        .env("ORAMA_BACKUP_KEY", BACKUP_KEY);
    let backup = operator.ok(&["backup", "./backup"]);
    row(
        "Backup",
        observe(&processes(&cluster), &tenant, megabytes, backup).await,
    )?;
    drop(operator);

    let developer = Orama::for_tenant(&tenant);
    let args = ["db", "restore", "--at", at.as_str(), "--yes"];
    let restore = developer.ok(&args);
    row(
        "Restore",
        observe(&processes(&cluster), &tenant, megabytes, restore).await,
    )?;

    purge_log(&mut cluster, &tenant).await?;
    let member = cluster.add_later();
    row(
        "New member",
        feed(&mut cluster, member, &tenant, megabytes).await?,
    )?;

    cluster.stop(member).await;
    purge_log(&mut cluster, &tenant).await?;
    row(
        "Returning member",
        feed(&mut cluster, member, &tenant, megabytes).await?,
    )?;
    Ok(())
}

/// Starts a member that needs a snapshot, and returns the cells of its row.
async fn feed(
    cluster: &mut Cluster,
    member: usize,
    tenant: &Tenant,
    megabytes: u64,
) -> anyhow::Result<String> {
    let tenant = cluster.node(0).client_for(tenant);
    cluster.spawn(member);
    let nodes = processes(cluster);
    let cells = observe(&nodes, &tenant, megabytes, catch_up(cluster, member)).await;
    let sent = cluster.node(0).metric("orama_raft_snapshot_bytes_total");
    ensure!(
        sent.await > megabytes as f64 * 0.9e6,
        "no snapshot was sent"
    );
    Ok(cells)
}

/// Waits until a starting member is less than a quarter of a second behind.
async fn catch_up(cluster: &mut Cluster, member: usize) {
    cluster.await_ready(member).await;
    loop {
        let applied = cluster.node(0).metric("orama_raft_applied_index").await;
        sleep(Duration::from_millis(250)).await;
        if cluster
            .node(member)
            .metric("orama_raft_applied_index")
            .await
            >= applied
        {
            return;
        }
    }
}

/// The process id and the data directory of each node.
fn processes(cluster: &Cluster) -> Vec<(u32, PathBuf)> {
    let nodes = (0..cluster.len()).map(|i| cluster.node(i));
    nodes
        .map(|node| (node.pid(), node.data_dir().to_owned()))
        .collect()
}

fn resident_kib(pid: u32) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let (_, rest) = status.split_once("VmRSS:")?;
    rest.split_whitespace().next()?.parse().ok()
}

/// Takes snapshots until the restore has left the Raft log, so that a new member needs a snapshot. Also deletes the
/// history, to save disk space.
async fn purge_log(cluster: &mut Cluster, tenant: &Tenant) -> anyhow::Result<()> {
    restart(cluster, "1").await;
    let tenant = cluster.node(0).client_for(tenant);
    while cluster.node(0).metric("orama_sql_backups_total").await < 4.0 {
        run(&tenant, INSERT_ROW).await?;
        sleep(PAUSE).await;
    }
    let has_past_copy = |cluster: &Cluster| {
        let mut groups = cluster
            .node(0)
            .data_dir()
            .join("databases")
            .read_dir()
            .into_iter()
            .flatten()
            .flatten();
        groups.any(|group| disk_bytes(&group.path().join("restores")) > 0)
    };
    while has_past_copy(cluster) {
        sleep(PAUSE).await;
    }
    restart(cluster, "5000").await;
    Ok(())
}

async fn restart(cluster: &mut Cluster, snapshot_every: &str) {
    cluster.stop(0).await;
    cluster.node_mut(0).reconfigure(|node| {
        node.env("ORAMA_SNAPSHOT_EVERY", snapshot_every)
            .env("ORAMA_DATABASE_HISTORY_MAX_BYTES", "0")
    });
    cluster.start_node(0).await;
}

/// Runs an operation under writes, and returns the cells of its row.
async fn observe(
    nodes: &[(u32, PathBuf)],
    tenant: &Tenant,
    megabytes: u64,
    operation: impl Future,
) -> String {
    let started_at = Instant::now();
    let took = &Cell::new(None::<Duration>);
    let operate = async {
        operation.await;
        took.set(Some(started_at.elapsed()));
    };
    let write = async {
        let database = Database::for_tenant(tenant);
        let mut written_at = started_at;
        let mut longest_gap = Duration::ZERO;
        while took.get().is_none() {
            let is_done = database.exec(INSERT_ROW, Vec::new()).await.is_done();
            longest_gap = longest_gap.max(written_at.elapsed());
            if is_done {
                written_at = Instant::now();
            }
            sleep(PAUSE).await;
        }
        longest_gap
    };
    let sample = |(pid, dir): (u32, PathBuf)| async move {
        let mut memory = 0u64;
        let mut peak = 0u64;
        let mut growth = 0u64;
        let mut lowest = u64::MAX;
        while took.get().is_none() {
            let disk = disk_bytes(&dir);
            peak = disk.max(peak);
            // The previous operation's files may still exist at first.
            lowest = disk.min(lowest);
            growth = (disk - lowest).max(growth);
            memory = resident_kib(pid).unwrap_or(0).max(memory);
            sleep(PAUSE).await;
        }
        let [peak, growth] = [peak, growth].map(|bytes| bytes as f64 / 1e6 / megabytes as f64);
        let disk = format!("{peak:.1} (+{growth:.1})");
        ((memory >> 10).to_string(), disk)
    };
    let samples = futures::future::join_all(nodes.iter().cloned().map(sample));
    let (peaks, gap, ()) = tokio::join!(samples, write, operate);
    let (memory, disk): (Vec<String>, Vec<String>) = peaks.into_iter().unzip();
    let took = took.get().unwrap_or_default();
    let memory = memory.join(", ");
    let disk = disk.join(", ");
    format!(
        "{:.1} s | {:.2} s | {memory} | {disk}",
        took.as_secs_f64(),
        gap.as_secs_f64()
    )
}

/// The allocated bytes of the files under a directory. Hard links count once.
fn disk_bytes(dir: &Path) -> u64 {
    let mut dirs = vec![dir.to_owned()];
    let mut files = BTreeMap::new();
    while let Some(dir) = dirs.pop() {
        for entry in dir.read_dir().into_iter().flatten().flatten() {
            match entry.metadata() {
                Ok(file) if file.is_dir() => dirs.push(entry.path()),
                Ok(file) => files.extend([(file.ino(), file.blocks() * 512)]),
                // It was deleted meanwhile.
                Err(_) => {}
            }
        }
    }
    files.values().sum()
}
