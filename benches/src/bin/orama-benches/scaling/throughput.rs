//! Throughput with connections spread over all nodes, with one entry node, and for a backlog of events.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::ensure;
use futures::{StreamExt as _, stream};
use orama_benches::load::{Connection, Measurement, Request};
use orama_benches::statistics::{Latencies, format_duration};
use orama_tests::{Deploy, guests, setting};
use reqwest::Method;
use serde_json::json;
use tokio::task::JoinSet;

use super::limited_cluster::{LimitedCluster, Speed, calibrate, invocation};
use super::{duration, full};

/// Name, CPU time in microseconds, waiting time in milliseconds, connections.
type Function = (&'static str, u64, u64, usize);
const FUNCTIONS: [Function; 4] = [
    ("1 ms", 1_000, 0, 32),
    ("4 ms", 4_000, 0, 32),
    ("100 ms", 100_000, 0, 32),
    ("2 ms, waits 100 ms", 2_000, 100, 192),
];
const WARM_UP: Duration = Duration::from_secs(2);
const TABLE_HEADER: &str = "| Nodes | CPU time | Balanced, requests/s | p99 | One entry node | p99 | Ratio | \
         Events/s | Ratio | Echo p99 during events |\n|---|---|---|---|---|---|---|---|---|---|\n";

pub(crate) async fn sizes() -> anyhow::Result<String> {
    let speed = calibrate().await?;
    let cores = std::thread::available_parallelism()?.get() as u64;
    // Each node gets a tenth of the machine, so that eight nodes leave a fifth for the load generator.
    let percent = setting("SCALING_PERCENT", (cores * 10).min(100));
    let mut text = format!(
        "## Horizontal scaling\n\n\
         One member and its workers each have a cgroup quota of {percent} % of a core. Connections are balanced \
         over all nodes, or all go to one entry node, which forwards. Events drain from a backlog. Both ratios \
         are relative to balanced connections.\n\n{TABLE_HEADER}"
    );
    let is_selected = |name, value: u64, by_default: bool| match setting(name, 0) {
        0 => by_default || full(),
        only => only == value,
    };
    for count in [1, 2, 4, 8] {
        if !is_selected("SCALING_NODES", count, count != 2) {
            continue;
        }
        let cluster = LimitedCluster::start(&vec![percent; count as usize], &[]).await?;
        for function in FUNCTIONS
            .iter()
            .filter(|f| is_selected("SCALING_MICROS", f.1, f.1 == 1_000))
        {
            let row = row(&cluster, &cluster.addresses(), speed, *function).await?;
            writeln!(text, "| {count} | {row}")?;
        }
    }
    Ok(text)
}

pub(crate) async fn unequal() -> anyhow::Result<String> {
    let speed = calibrate().await?;
    let mut text = format!(
        "## Nodes of unequal size\n\n\
         The first quota is the member's. Balanced connections are distributed in proportion to the quotas.\n\n\
         {TABLE_HEADER}"
    );
    for quotas in [[15, 15, 30, 60], [60, 15, 15, 30]]
        .into_iter()
        .take(if full() { 2 } else { 1 })
    {
        let cluster = LimitedCluster::start(&quotas, &[]).await?;
        let shares = cluster.addresses().into_iter().zip(quotas);
        let spread = shares.flat_map(|(node, quota)| vec![node; quota as usize / 15]);
        let row = row(&cluster, &spread.collect::<Vec<_>>(), speed, FUNCTIONS[1]).await?;
        let quotas = quotas.map(|percent| percent.to_string()).join(", ");
        writeln!(text, "| {quotas} % | {row}")?;
    }
    Ok(text)
}

/// Returns a table row without its first cell.
async fn row(
    cluster: &LimitedCluster,
    spread: &[SocketAddr],
    speed: Speed,
    (label, micros, wait_ms, connections): Function,
) -> anyhow::Result<String> {
    let name = format!("f{micros}");
    let request = cluster.deploy(&name, speed, micros, wait_ms).await;
    // Measure slow functions for longer, to get enough samples.
    let duration = duration() * if micros > 10_000 { 3 } else { 1 };
    // Measure the single entry node first, while the workers have not loaded the function.
    let entry = closed_loop(&spread[..1], &request, connections, duration).await?;
    let spread = closed_loop(spread, &request, connections, duration).await?;
    let count = spread.per_second * (duration + WARM_UP).as_secs_f64();
    let (events, echo) = backlog(cluster, &name, count as usize).await?;
    let p99 = |measured: &Measurement| format_duration(measured.latencies.percentile(0.99));
    let row = format!(
        "{label} | {:.1} | {} | {:.1} | {} | {:.2} | {events:.1} | {:.2} | {} |",
        spread.per_second,
        p99(&spread),
        entry.per_second,
        p99(&entry),
        entry.per_second / spread.per_second,
        events / spread.per_second,
        format_duration(echo.percentile(0.99)),
    );
    eprintln!("{} nodes | {row}", cluster.nodes.len());
    Ok(row)
}

/// Repeats a request on connections spread over the nodes, and measures for `duration` after a warm-up.
pub(crate) async fn closed_loop(
    nodes: &[SocketAddr],
    request: &Request,
    connections: usize,
    duration: Duration,
) -> anyhow::Result<Measurement> {
    let from = Instant::now() + WARM_UP;
    closed_loop_in(from..from + duration, nodes, request, connections).await
}

/// Begins now, and measures in `window`. A closed connection reconnects to the next node, as through a load balancer.
pub(crate) async fn closed_loop_in(
    window: Range<Instant>,
    nodes: &[SocketAddr],
    request: &Request,
    connections: usize,
) -> anyhow::Result<Measurement> {
    let duration = window.end - window.start;
    let reconnects = Arc::new(AtomicUsize::new(0));
    let mut clients = JoinSet::new();
    for &node in nodes.iter().cycle().take(connections) {
        let nodes = nodes.to_vec();
        let reconnects = Arc::clone(&reconnects);
        let request = request.clone();
        let window = window.clone();
        clients.spawn(async move {
            let mut connection = Connection::open(node).await?;
            let mut nanos = Vec::new();
            while Instant::now() < window.end {
                let sent_at = Instant::now();
                connection.exchange(&request).await?;
                if window.contains(&Instant::now()) {
                    nanos.push(sent_at.elapsed().as_nanos() as u64);
                }
                if connection.is_closed() {
                    let turn = reconnects.fetch_add(1, Ordering::Relaxed);
                    connection = Connection::open(nodes[turn % nodes.len()]).await?;
                }
            }
            anyhow::Ok(nanos)
        });
    }
    let all: anyhow::Result<Vec<_>> = clients.join_all().await.into_iter().collect();
    let latencies = Latencies::new(all?.concat());
    Ok(Measurement {
        per_second: latencies.len() as f64 / duration.as_secs_f64(),
        latencies,
    })
}

/// Events a second while a backlog drains, and the latency of an echo on the member meanwhile.
async fn backlog(
    cluster: &LimitedCluster,
    function: &str,
    count: usize,
) -> anyhow::Result<(f64, Latencies)> {
    let tenant = &cluster.tenant;
    let member = cluster.nodes.node(0);
    tenant.deploy(Deploy::new("echo", &guests::echo())).await;
    let path = format!("/v1/functions/{function}/triggers");
    let topic = json!({"topic": function});
    tenant.json(Method::POST, &path, &topic).await.expect(201);
    let handled = async || member.metric("orama_events_total").await;
    let final_count = handled().await + count as f64;
    let message = json!({"topic": function, "data_base64": "e30="});
    let messages = vec![message; count];
    // Publishing must outpace all nodes together.
    let publish = stream::iter(messages.chunks(100)).for_each_concurrent(4, |batch| async move {
        let path = "/v1/pubsub/publish-batch";
        let body = json!({ "messages": batch });
        tenant.json(Method::POST, path, &body).await.expect(200);
    });
    cluster.with_fast_member(publish).await?;
    let first = (Instant::now(), handled().await);
    ensure!(
        final_count - first.1 > count as f64 / 3.0,
        "no backlog built up"
    );
    let mut connection = Connection::open(member.addr()).await?;
    let echo = invocation(tenant, "echo");
    let mut latest = first;
    let mut nanos = Vec::new();
    // Exclude the last quarter, in which the backlog is too short to keep all nodes busy.
    while latest.1 < final_count - count as f64 / 4.0 {
        // Reading the metrics costs the member CPU, so it is done rarely.
        for _ in 0..20 {
            tokio::time::sleep(Duration::from_millis(37)).await;
            let sent_at = Instant::now();
            connection.exchange(&echo).await?;
            nanos.push(sent_at.elapsed().as_nanos() as u64);
        }
        let count = handled().await;
        latest = (Instant::now(), count);
    }
    while handled().await < final_count {
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
    let per_second = (latest.1 - first.1) / (latest.0 - first.0).as_secs_f64();
    Ok((per_second, Latencies::new(nanos)))
}
