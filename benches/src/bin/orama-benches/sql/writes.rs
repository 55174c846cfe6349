//! Single-row writes per second, and how many of them share a sync.

use std::fmt::Write as _;
use std::ops::Range;
use std::time::Duration;

use anyhow::Context as _;
use orama_benches::baseline::raft_log_counts;
use orama_benches::etcd::Etcd;
use orama_benches::load::{Measurement, combine, measure};
use orama_benches::nodes::start_cluster;
use orama_benches::report::Comparison;
use orama_benches::statistics::Latencies;
use orama_tests::Tenant;
use orama_tests::cluster::Cluster;
use serde_json::json;
use tokio::task::JoinSet;

use super::{VALUE_BYTES, exec, tenant_with_table};

/// The numbers of clients and of namespaces.
const CASES: [(usize, usize); 5] = [
    (1, 1),
    (16, 1),
    (16, NAMESPACES),
    (256, 1),
    (256, NAMESPACES),
];
/// A multiple of the three nodes, since a write through the leader is faster than one through a follower.
const ROUNDS: usize = 6;
/// Namespaces that the clients share, over all data groups.
const NAMESPACES: usize = 8;
const COMPARISON: Comparison = Comparison {
    measure: "writes/s",
    baseline: "etcd",
    method: "[Three nodes each](#sql-inserts)",
};

/// Measures inserts by clients whose numbers select their nodes and tenants.
pub(super) async fn inserts(
    cluster: &Cluster,
    tenants: &[Tenant],
    clients: Range<usize>,
    duration: Duration,
) -> anyhow::Result<Measurement> {
    let mut tasks = JoinSet::new();
    for client in clients {
        let tenant = &tenants[client % tenants.len()];
        let request = exec(
            tenant,
            "INSERT INTO t(v) VALUES (?)",
            json!(["v".repeat(VALUE_BYTES)]),
        );
        let to = cluster.node(client % cluster.len()).addr();
        tasks.spawn(async move { measure(to, &request, 1, duration).await });
    }
    combine(tasks).await
}

/// The mean rate and all latencies of rounds of equal length.
fn joined(rounds: Vec<Measurement>) -> Measurement {
    let per_second = rounds.iter().map(|it| it.per_second).sum::<f64>() / rounds.len() as f64;
    let nanos = rounds.into_iter().flat_map(|it| it.latencies.into_nanos());
    Measurement {
        per_second,
        latencies: Latencies::new(nanos.collect()),
    }
}

pub(crate) async fn section() -> anyhow::Result<String> {
    let duration = super::duration();
    let etcd = Etcd::start().await?.context("etcd is not installed")?;
    let cluster = start_cluster(3, &[]).await;
    let mut tenants = Vec::new();
    for i in 0..NAMESPACES {
        tenants.push(tenant_with_table(&cluster, &format!("writes-{i}")).await?);
    }
    let mut text = format!(
        "## SQL inserts\n\n\
         Clients insert single rows of {VALUE_BYTES} bytes into up to {NAMESPACES} namespaces, over HTTP to three \
         nodes. The baseline is `/v3/kv/put` on three members ({}). Means of {ROUNDS} interleaved rounds of \
         {duration:?}. In each round, every client uses the next node.\n\n\
         | Clients | Namespaces | Inserts/s | p50 | p99 | Inserts per fsync | etcd | p50 | p99 | Ratio |\n\
         |---|---|---|---|---|---|---|---|---|---|\n",
        etcd.version
    );
    let mut headlines = String::new();
    for (clients, namespaces) in CASES {
        let tenants = &tenants[..namespaces];
        inserts(&cluster, tenants, 0..clients, duration / 2).await?;
        etcd.puts(0..clients, VALUE_BYTES, duration / 2).await?;
        let before = raft_log_counts(&cluster).await;
        let mut own = Vec::new();
        let mut baseline = Vec::new();
        for round in 0..ROUNDS {
            own.push(inserts(&cluster, tenants, round..round + clients, duration).await?);
            baseline.push(
                etcd.puts(round..round + clients, VALUE_BYTES, duration)
                    .await?,
            );
        }
        let syncs = raft_log_counts(&cluster).await.0 - before.0;
        let own = joined(own);
        let baseline = joined(baseline);
        // Count each write once per replica, even if several writes share a log entry.
        let per_sync = (own.latencies.len() * cluster.len()) as f64 / syncs.max(1.0);
        let ratio = own.per_second / baseline.per_second;
        writeln!(
            text,
            "| {clients} | {namespaces} | {} | {per_sync:.1} | {} | **{ratio:.2}** |",
            own.columns(),
            baseline.columns()
        )?;
        headlines += &COMPARISON.headline(
            &format!("SQL inserts, clients: {clients}, namespaces: {namespaces}"),
            ratio,
        );
    }
    Ok(format!("{text}\n{headlines}"))
}
