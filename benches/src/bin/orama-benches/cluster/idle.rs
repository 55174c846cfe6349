//! The cost of an idle Raft group, from two clusters that differ only in their number of data groups.

use std::fmt::Write as _;
use std::time::Duration;

use orama_benches::nodes::start_cluster;
use orama_tests::cluster::Cluster;

const FEW_GROUPS: u32 = 4;
const MANY_GROUPS: u32 = 64;

/// Resource usage, summed over all nodes.
struct Cost {
    resident: u64,
    cpu_seconds: f64,
    mesh_bytes: f64,
}

/// Returns the user and system time of a process, in seconds.
pub(crate) fn cpu_seconds(pid: u32) -> anyhow::Result<f64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // The name in parentheses may contain spaces. User and system time are the 12th and 13th fields after it, in ticks
    // of 10 ms.
    let rest = stat.rsplit_once(')').map_or("", |(_, rest)| rest);
    let ticks: u64 = rest
        .split_whitespace()
        .skip(11)
        .take(2)
        .filter_map(|field| field.parse::<u64>().ok())
        .sum();
    Ok(ticks as f64 / 100.0)
}

async fn cost(cluster: &Cluster) -> anyhow::Result<Cost> {
    let mut sum = Cost {
        resident: 0,
        cpu_seconds: 0.0,
        mesh_bytes: 0.0,
    };
    for i in 0..cluster.len() {
        let node = cluster.node(i);
        sum.resident += node.resident_bytes();
        sum.cpu_seconds += cpu_seconds(node.pid())?;
        sum.mesh_bytes += node.metric("orama_mesh_bytes_total").await;
    }
    Ok(sum)
}

/// Returns an idle cluster's resident bytes, and its CPU time and mesh bytes per second.
async fn idle(groups: u32) -> anyhow::Result<(f64, f64, f64)> {
    let cluster = start_cluster(3, &["--data-groups", &groups.to_string()]).await;
    // Wait for the initial elections and snapshots to finish.
    tokio::time::sleep(Duration::from_secs(5)).await;
    let duration = super::duration() * 2;
    let before = cost(&cluster).await?;
    tokio::time::sleep(duration).await;
    let after = cost(&cluster).await?;
    let seconds = duration.as_secs_f64();
    Ok((
        after.resident as f64,
        (after.cpu_seconds - before.cpu_seconds) / seconds,
        // Each byte is counted by its sender and its receiver.
        (after.mesh_bytes - before.mesh_bytes) / seconds / 2.0,
    ))
}

pub(crate) async fn section() -> anyhow::Result<String> {
    let few = idle(FEW_GROUPS).await?;
    let many = idle(MANY_GROUPS).await?;
    let mut text = String::from(
        "## Idle Raft groups\n\n\
         Totals of three idle nodes. The last row is the cost of one more group with its three replicas.\n\n\
         | Data groups | Memory | CPU, millicores | Traffic between nodes |\n|---|---|---|---|\n",
    );
    let mut row = |name: String, (bytes, cpu, mesh): (f64, f64, f64)| {
        writeln!(
            text,
            "| {name} | {:.2} MiB | {:.2} | {mesh:.0} bytes/s |",
            bytes / 1_048_576.0,
            cpu * 1_000.0
        )
    };
    row(FEW_GROUPS.to_string(), few)?;
    row(MANY_GROUPS.to_string(), many)?;
    let groups = f64::from(MANY_GROUPS - FEW_GROUPS);
    let per_group = (
        (many.0 - few.0) / groups,
        (many.1 - few.1) / groups,
        (many.2 - few.2) / groups,
    );
    row("Per group".into(), per_group)?;
    Ok(text)
}
