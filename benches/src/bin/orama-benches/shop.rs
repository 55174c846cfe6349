//! A small shop with SQLite on Orama, workerd and Node.js. The application is in `benches/shop`.
//!
//! `SHOP_ROUNDS` (5) and `SHOP_MILLIS` (1500) set the length, and `SHOP_NODES` (1) the sizes of the clusters, such as
//! `1,3`. `ORAMA_BIN` selects the binary.

mod routes;
mod servers;

use std::fmt::Write as _;
use std::time::Duration;

use anyhow::Context as _;
use orama_benches::load::{self, Measurement};
use orama_benches::nodes;
use orama_benches::report::Comparison;
use orama_benches::statistics::{format_duration, median};
use orama_tests::setting;

use routes::Route;
use servers::{Function, Server};

const CONNECTIONS: usize = 32;
const COMPARISON: Comparison = Comparison {
    measure: "requests/s",
    baseline: "workerd",
    method: "[One node, with `reuse`](#a-shop-with-sqlite)",
};

struct Rounds {
    count: u64,
    duration: Duration,
}

pub(crate) async fn section() -> anyhow::Result<String> {
    let rounds = Rounds {
        count: setting("SHOP_ROUNDS", 5).max(1),
        duration: Duration::from_millis(setting("SHOP_MILLIS", 1_500)),
    };
    let functions = servers::functions()?;
    let workerd = servers::workerd().await?;
    let node = servers::node().await?;
    let baselines = [
        Server::baseline("workerd", &workerd),
        Server::baseline("Node.js", &node),
    ];
    let mut text = format!(
        "## A shop with SQLite\n\n\
         The [same Hono application](shop/app.js) runs on Orama, on one process of {}, and on one of Node.js {}. \
         workerd keeps the database in a Durable Object, which it calls once per statement. Node.js uses \
         better-sqlite3 with WAL and `synchronous=FULL`. The [Go version](shop/function.go) uses `net/http`, and \
         sends its ten queries as one batch. Functions have `reuse: true` unless noted, and their reads are \
         linearizable.\n\n\
         Each route is requested on {CONNECTIONS} keep-alive connections, and every response body is checked. \
         Medians of {} interleaved rounds of {:?}, after one round to warm up. Ratios are computed per round.\n",
        workerd.version, node.version, rounds.count, rounds.duration
    );
    let sizes = std::env::var("SHOP_NODES").unwrap_or_else(|_| "1".into());
    for size in sizes.split(',') {
        let size = size.parse().context("SHOP_NODES")?;
        text += &on_cluster(size, &functions, &baselines, &rounds).await?;
    }
    Ok(text)
}

async fn on_cluster(
    size: usize,
    functions: &[Function],
    baselines: &[Server; 2],
    rounds: &Rounds,
) -> anyhow::Result<String> {
    // With one node, each function gets its own, so that its memory can be measured. Larger clusters are shared,
    // because several would compete for CPU.
    let (per_cluster, setup) = match size {
        1 => (
            1,
            "Each function has its own node. `SHOP_NODES=3 benches/run shop` measures a cluster."
                .into(),
        ),
        _ => (
            functions.len(),
            format!(
                "The functions share a cluster of {size} nodes, and the connections are spread over them. \
                 Memory is that of the largest node. The baselines are still single processes without replication."
            ),
        ),
    };
    let mut clusters = Vec::new();
    let mut servers = Vec::new();
    for functions in functions.chunks(per_cluster) {
        let cluster = nodes::start_cluster(size, &[]).await;
        servers.extend(servers::deploy(&cluster, functions).await?);
        clusters.push(cluster);
    }
    servers.extend_from_slice(baselines);
    let mut results = Vec::new();
    for route in routes::all() {
        let measured = measure(&route, &servers, rounds).await?;
        results.push((route, measured));
    }
    Ok(format!(
        "\n{setup}\n\n{}\n{}\n{}",
        throughput(&servers, &results)?,
        latency_and_memory(&servers, &results)?,
        headlines(&servers, &results)?
    ))
}

/// The rounds of each server.
type Measurements = Vec<Vec<Measurement>>;

async fn measure(
    route: &Route,
    servers: &[Server],
    rounds: &Rounds,
) -> anyhow::Result<Measurements> {
    let mut all: Measurements = servers.iter().map(|_| Vec::new()).collect();
    for round in 0..=rounds.count {
        for (server, server_rounds) in servers.iter().zip(&mut all) {
            let request = route.request(&server.prefix);
            let measured = load::spread(&server.addrs, &request, CONNECTIONS, rounds.duration)
                .await
                .with_context(|| format!("{}: {}", server.name, route.name))?;
            if round > 0 {
                server_rounds.push(measured);
            }
        }
    }
    Ok(all)
}

fn table_head(first: &str, servers: &[Server]) -> String {
    let names: Vec<_> = servers.iter().map(|server| server.name).collect();
    let rule = "|---".repeat(names.len() + 1);
    format!("| {first} | {} |\n{rule}|\n", names.join(" | "))
}

fn ratio(rounds: &[Measurement], baseline: &[Measurement]) -> f64 {
    let pairs = rounds.iter().zip(baseline);
    median(pairs.map(|(a, b)| a.per_second / b.per_second).collect())
}

fn throughput(servers: &[Server], results: &[(Route, Measurements)]) -> anyhow::Result<String> {
    let mut table = table_head("Requests/s (of workerd, of Node.js)", servers);
    for (route, measured) in results {
        let (functions, [workerd, node]) = measured.split_last_chunk().context("no baselines")?;
        let rate = |rounds: &[Measurement]| median(rounds.iter().map(|r| r.per_second).collect());
        write!(table, "| {} |", route.name)?;
        for rounds in functions {
            let workerd_ratio = ratio(rounds, workerd);
            let node_ratio = ratio(rounds, node);
            let rate = rate(rounds);
            write!(
                table,
                " {rate:.0} (**{workerd_ratio:.2}**, {node_ratio:.2}) |"
            )?;
        }
        writeln!(table, " {:.0} | {:.0} |", rate(workerd), rate(node))?;
    }
    Ok(table)
}

fn headlines(servers: &[Server], results: &[(Route, Measurements)]) -> anyhow::Result<String> {
    let mut text = String::new();
    for (index, server) in servers.iter().enumerate() {
        // Only a single node is compared, because the baselines are single processes.
        if !server.has_headlines || server.addrs.len() > 1 {
            continue;
        }
        for (route, measured) in results {
            let [workerd, _] = measured.last_chunk::<2>().context("no baselines")?;
            let work = format!("Shop in {}: {}", server.name, route.name);
            text += &COMPARISON.headline(&work, ratio(&measured[index], workerd));
        }
    }
    Ok(text)
}

fn latency_and_memory(
    servers: &[Server],
    results: &[(Route, Measurements)],
) -> anyhow::Result<String> {
    let mut table = table_head("p99 and memory", servers);
    for (route, measured) in results {
        write!(table, "| {} |", route.name)?;
        for rounds in measured {
            let p99 = |round: &Measurement| round.latencies.percentile(0.99).as_secs_f64();
            let p99 = Duration::from_secs_f64(median(rounds.iter().map(p99).collect()));
            write!(table, " {} |", format_duration(p99))?;
        }
        table.push('\n');
    }
    table += "| Peak resident memory |";
    for server in servers {
        write!(table, " {} MiB |", server.peak_mib()?)?;
    }
    Ok(table + "\n")
}
