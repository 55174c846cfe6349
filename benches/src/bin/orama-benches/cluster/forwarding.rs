//! An invocation that is forwarded for lack of a concurrency slot, compared with a local invocation.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use orama_benches::nodes::start_cluster;
use orama_benches::statistics::{Latencies, format_duration};
use orama_tests::{Deploy, Tenant, guests};

/// How long the slow guest keeps its slot.
const SLEEP_TIME: Duration = Duration::from_secs(20);
/// The concurrency slots of each node.
const SLOTS: usize = 8;

pub(crate) async fn section() -> anyhow::Result<String> {
    let slots = SLOTS.to_string();
    let cluster = start_cluster(3, &["--max-running", &slots]).await;
    let tenant = cluster.node(0).tenant("bench").await;
    tenant.deploy(Deploy::new("echo", &guests::echo())).await;
    let slow = guests::sleeper(u64::try_from(SLEEP_TIME.as_millis())?);
    tenant.deploy(Deploy::new("slow", &slow).timeout(60)).await;
    for i in 0..3 {
        let client = cluster.node(i).client_for(&tenant);
        for _ in 0..200 {
            client.invoke("echo", "[0]").await;
        }
    }
    let entry_node = tenant
        .invoke("echo", "[0]")
        .await
        .header("x-orama-node")
        .to_owned();
    let (local, excluded) = measure(&tenant, &entry_node, super::duration()).await?;
    ensure!(
        excluded.len() * 100 <= local.len(),
        "an idle node forwarded {} of {}",
        excluded.len(),
        local.len()
    );
    // Sleeping invocations occupy every slot.
    let mut busy = tokio::task::JoinSet::new();
    for _ in 0..SLOTS {
        let tenant = tenant.with_own_connections();
        busy.spawn(async move { tenant.invoke_if_alive("slow", "").await });
    }
    let started_at = Instant::now();
    loop {
        let reply = tenant.invoke("echo", "[0]").await;
        if reply.status == 200 && reply.header("x-orama-node") != entry_node {
            break;
        }
        ensure!(started_at.elapsed() < SLEEP_TIME, "nothing was forwarded");
    }
    let remaining = SLEEP_TIME
        .saturating_sub(started_at.elapsed() + Duration::from_secs(2))
        .min(super::duration());
    let (excluded, forwarded) = measure(&tenant, &entry_node, remaining).await?;
    ensure!(!forwarded.is_empty(), "nothing was forwarded");
    busy.abort_all();
    let mut text = String::from(
        "## Forwarding\n\n\
         One client invokes an echo of 3 bytes on one of three nodes. To force forwarding, sleeping invocations \
         hold all concurrency slots of that node.\n\n| Invocation | Count | p50 | p99 |\n|---|---|---|---|\n",
    );
    for (name, latencies) in [("Local", &local), ("Forwarded", &forwarded)] {
        writeln!(
            text,
            "| {name} | {} | {} | {} |",
            latencies.len(),
            format_duration(latencies.percentile(0.5)),
            format_duration(latencies.percentile(0.99))
        )?;
    }
    let overhead = |fraction| {
        let local = local.percentile(fraction);
        format_duration(forwarded.percentile(fraction).saturating_sub(local))
    };
    writeln!(
        text,
        "| Overhead | | **{}** | {} |\n\nThe forwarded row excludes {} invocations that ran locally.",
        overhead(0.5),
        overhead(0.99),
        excluded.len()
    )?;
    drop(cluster);
    Ok(text)
}

/// Returns the latencies of one client's local invocations and of its forwarded invocations.
async fn measure(
    tenant: &Tenant,
    entry_node: &str,
    duration: Duration,
) -> anyhow::Result<(Latencies, Latencies)> {
    let mut local = Vec::new();
    let mut forwarded = Vec::new();
    let started_at = Instant::now();
    while started_at.elapsed() < duration {
        let sent = Instant::now();
        let reply = tenant.invoke("echo", "[1]").await;
        let nanos = u64::try_from(sent.elapsed().as_nanos()).context("a latency")?;
        ensure!(reply.status == 200, "{reply:?}");
        if reply.header("x-orama-node") == entry_node {
            local.push(nanos);
        } else {
            forwarded.push(nanos);
        }
    }
    Ok((Latencies::new(local), Latencies::new(forwarded)))
}
