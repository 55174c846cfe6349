//! Committed Raft writes per second, compared with the disk and with etcd.

use std::fmt::Write as _;
use std::time::Duration;

use orama_benches::baseline::{self, raft_log_counts};
use orama_benches::etcd::Etcd;
use orama_benches::load::{Measurement, Request, combine, measure};
use orama_benches::nodes::start_cluster;
use orama_tests::cluster::Cluster;

const CLIENTS: [usize; 4] = [1, 16, 64, 256];
/// The size of each written value.
const VALUE_BYTES: usize = 100;

/// Measures writes to the registers of the data groups. Clients are spread evenly over the nodes, regardless of which
/// node leads their group.
async fn register_writes(
    cluster: &Cluster,
    clients: usize,
    duration: Duration,
) -> anyhow::Result<Measurement> {
    let groups = cluster.data_groups(0).await;
    let token = cluster.node(0).admin_token().to_owned();
    let body = format!(r#"{{"value":"{}"}}"#, "v".repeat(VALUE_BYTES));
    let mut tasks = tokio::task::JoinSet::new();
    for client in 0..clients {
        let group = groups[client % groups.len()];
        let path = format!("/v1/admin/cluster/groups/{group}/registers/c{client}");
        let request = Request::send("PUT", &path, Some(&token), body.as_bytes());
        let to = cluster.node(client % cluster.len()).addr();
        tasks.spawn(async move { measure(to, &request, 1, duration).await });
    }
    combine(tasks).await
}

pub(crate) async fn section() -> anyhow::Result<String> {
    let duration = super::duration();
    let mut text = format!(
        "## Raft writes\n\n\
         Clients write values of {VALUE_BYTES} bytes to registers in the data groups, over HTTP to three nodes, for {} \
         s per row. The baselines are `/v3/kv/put` on three etcd members, and one thread that appends to a file \
         with fdatasync.\n\n\
         | Clients | Disk syncs/s | Writes/s | p50 | p99 | Entries per fsync | etcd | p50 | p99 | Ratio to etcd \
         |\n|---|---|---|---|---|---|---|---|---|---|\n",
        duration.as_secs()
    );
    let mut rows = Vec::new();
    {
        let cluster = start_cluster(3, &[]).await;
        for clients in CLIENTS {
            let disk_sync_rate = tokio::task::spawn_blocking(move || {
                baseline::fdatasync_rate(VALUE_BYTES, duration / 4)
            })
            .await??;
            register_writes(&cluster, clients, duration / 4).await?;
            let before = raft_log_counts(&cluster).await;
            let measured = register_writes(&cluster, clients, duration).await?;
            let after = raft_log_counts(&cluster).await;
            let per_sync = (after.1 - before.1) / (after.0 - before.0).max(1.0);
            rows.push((clients, disk_sync_rate, measured, per_sync));
        }
    }
    // Start etcd only after the cluster has stopped, so that they do not compete for CPU and disk.
    let etcd = Etcd::start().await?;
    for (clients, disk_sync_rate, measured, per_sync) in rows {
        write!(
            text,
            "| {clients} | {disk_sync_rate:.0} | {} | {per_sync:.1} |",
            measured.columns(),
        )?;
        match &etcd {
            Some(etcd) => {
                etcd.puts(0..clients, VALUE_BYTES, duration / 4).await?;
                let etcd_puts = etcd.puts(0..clients, VALUE_BYTES, duration).await?;
                writeln!(
                    text,
                    " {} | **{:.2}** |",
                    etcd_puts.columns(),
                    measured.per_second / etcd_puts.per_second
                )?;
            }
            None => writeln!(text, " | | | |")?,
        }
    }
    match &etcd {
        Some(etcd) => writeln!(text, "\n{}.", etcd.version)?,
        None => writeln!(text, "\n**etcd is not installed: no comparison.**")?,
    }
    Ok(text)
}
