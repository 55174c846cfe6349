//! Goodput with default settings, from clients that disconnect after a second. `OVERLOAD_SECONDS` (8) is the time for
//! each measurement.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::ensure;
use orama_benches::load::{Connection, Request};
use orama_benches::statistics::{Latencies, format_duration};
use orama_tests::{Deploy, guests, setting};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::limited_cluster::{LimitedCluster, calibrate, invocation};
use super::throughput::closed_loop;

const CLIENT_TIMEOUT: Duration = Duration::from_secs(1);
/// At 1.3 times the capacity, the first client gives up after 4.3 s.
const WARM_UP: Duration = Duration::from_secs(6);
const CAPACITY_DURATION: Duration = Duration::from_secs(5);
const NEIGHBOUR_PER_SECOND: f64 = 25.0;

pub(crate) async fn one_node() -> anyhow::Result<String> {
    section("one node", &[50]).await
}

pub(crate) async fn three_nodes() -> anyhow::Result<String> {
    section("three nodes", &[35; 3]).await
}

async fn section(title: &str, quotas: &[u64]) -> anyhow::Result<String> {
    let speed = calibrate().await?;
    let duration = Duration::from_secs(setting("OVERLOAD_SECONDS", 8));
    let cluster = LimitedCluster::start(quotas, &[]).await?;
    let nodes = cluster.addresses();
    let quiet = cluster.nodes.node(0).tenant("quiet").await;
    quiet.deploy(Deploy::new("echo", &guests::echo())).await;
    let echo = invocation(&quiet, "echo");
    let mut text = format!(
        "## Goodput under overload, {title}\n\n\
         Each node has {} % of a core. Requests arrive at a fixed rate, and a client disconnects after \
         {CLIENT_TIMEOUT:?}. Goodput is the rate of responses in time, as a share of the closed-loop capacity. It is \
         measured for {duration:?}, after {WARM_UP:?} at the same rate. The neighbour is another namespace with \
         {NEIGHBOUR_PER_SECOND} small requests a second.\n\n\
         | CPU time | Capacity/s | Load | Goodput | p99 of successful | Neighbour's p99 | Neighbour's failures |\n\
         |---|---|---|---|---|---|---|\n",
        quotas[0],
    );
    for (millis, connections_per_node) in [(1, 16), (50, 3)] {
        let name = format!("work-{millis}");
        let request = cluster.deploy(&name, speed, millis * 1_000, 0).await;
        let connections = connections_per_node * nodes.len();
        // Lets every node load the module first.
        closed_loop(&nodes, &request, nodes.len(), Duration::ZERO).await?;
        let peak = closed_loop(&nodes, &request, connections, CAPACITY_DURATION).await?;
        let capacity = peak.per_second;
        for load in [0.7, 1.3, 3.0] {
            let (busy, neighbour) = tokio::try_join!(
                open_loop(&nodes, &request, load * capacity, duration),
                open_loop(&nodes, &echo, NEIGHBOUR_PER_SECOND, duration),
            )?;
            let goodput = busy.successes.len() as f64 / duration.as_secs_f64();
            let row = format!(
                "| {millis} ms | {capacity:.1} | {load} | {:.0} % | {} | {} | {} |",
                100.0 * goodput / capacity,
                format_duration(busy.successes.percentile(0.99)),
                format_duration(neighbour.successes.percentile(0.99)),
                neighbour.failures,
            );
            eprintln!("{row}");
            writeln!(text, "{row}")?;
        }
    }
    Ok(text)
}

/// The requests that ended during a measurement.
struct Served {
    successes: Latencies,
    /// Rejections and timeouts.
    failures: usize,
}

/// A response that arrived in time.
struct Response {
    node: usize,
    connection: Connection,
    status: u16,
}

/// How one request ended.
struct Ended {
    due: Instant,
    at: Instant,
    response: Option<Response>,
}

/// Sends requests to the nodes in turn, whatever their responses, and returns when all have ended.
async fn open_loop(
    nodes: &[SocketAddr],
    request: &Request,
    per_second: f64,
    duration: Duration,
) -> anyhow::Result<Served> {
    let started_at = Instant::now();
    let window = started_at + WARM_UP..started_at + WARM_UP + duration;
    let mut idle: Vec<Vec<Connection>> = nodes.iter().map(|_| Vec::new()).collect();
    let mut nanos = Vec::new();
    let mut failures = 0;
    let mut count = |ended: Ended| {
        let status = ended.response.as_ref().map(|response| response.status);
        ensure!(
            matches!(status, None | Some(200 | 429 | 503)),
            "status {status:?}"
        );
        if window.contains(&ended.at) {
            match status {
                Some(200) => nanos.push((ended.at - ended.due).as_nanos() as u64),
                _ => failures += 1,
            }
        }
        anyhow::Ok(ended.response)
    };
    let mut requests: JoinSet<anyhow::Result<Ended>> = JoinSet::new();
    for number in 0..(per_second * (WARM_UP + duration).as_secs_f64()) as usize {
        let due = started_at + Duration::from_secs_f64(number as f64 / per_second);
        tokio::time::sleep_until(due).await;
        while let Some(ended) = requests.try_join_next() {
            if let Some(response) = count(ended??)? {
                idle[response.node].push(response.connection);
            }
        }
        let node = number % nodes.len();
        let address = nodes[node];
        let connection = idle[node].pop();
        let request = request.clone();
        let exchange = async move {
            let mut connection = match connection {
                Some(connection) => connection,
                None => Connection::open(address).await?,
            };
            let status = connection.status_of(&request).await?;
            anyhow::Ok(Response {
                node,
                connection,
                status,
            })
        };
        requests.spawn(async move {
            // The timeout drops the exchange, which closes its connection.
            let response = tokio::time::timeout_at(due + CLIENT_TIMEOUT, exchange).await;
            anyhow::Ok(Ended {
                due,
                at: Instant::now(),
                response: response.ok().transpose()?,
            })
        });
    }
    while let Some(ended) = requests.join_next().await {
        count(ended??)?;
    }
    Ok(Served {
        successes: Latencies::new(nanos),
        failures,
    })
}
