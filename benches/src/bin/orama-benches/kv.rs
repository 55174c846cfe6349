//! Ten KV reads in a row on three nodes, with and without `cacheTtl`.
//!
//! `KV_ROUNDS` (3) is the number of rounds, and `KV_MILLIS` (300) the length of each measurement.

use std::fmt::Write as _;
use std::time::Duration;

use orama_benches::load::{self, Request};
use orama_benches::statistics::median;
use orama_benches::{compiled, nodes};
use orama_tests::cluster::Cluster;
use orama_tests::{Orama, setting};
use serde_json::json;

const WORKER: &str = include_str!("../../../kv/worker.js");
const PATH: &str = "/v1/invoke/bench/kv/";
const NODES: usize = 3;

/// One way to read, and its latency in ms by round.
struct Variant {
    name: &'static str,
    request: Request,
    millis: Vec<f64>,
}

impl Variant {
    fn new(name: &'static str, query: &str) -> Self {
        Self {
            name,
            request: Request::get(&format!("{PATH}{query}")).expecting(b"10"),
            millis: Vec::new(),
        }
    }

    fn median(&self) -> f64 {
        median(self.millis.clone())
    }
}

async fn start() -> anyhow::Result<Cluster> {
    let cluster = nodes::start_cluster(NODES, &[]).await;
    let tenant = cluster.node(0).tenant("bench").await;
    let project = tempfile::tempdir()?;
    let config = json!({
        "name": "kv",
        "main": "worker.js",
        "kv_namespaces": [{"binding": "KV", "id": "data"}],
    });
    let overrides = "wrangler: true\nkv_local_reads: true\n";
    std::fs::write(project.path().join("worker.js"), WORKER)?;
    std::fs::write(project.path().join("wrangler.json"), config.to_string())?;
    std::fs::write(project.path().join("function.yaml"), overrides)?;
    let cli = Orama::for_tenant(&tenant);
    cli.ok_in(project.path(), &["function", "deploy"]).await;
    let fill = format!("{PATH}?fill");
    for i in 0..NODES {
        let tenant = cluster.node(i).client_for(&tenant);
        compiled::wait_for_snapshot(&tenant, "kv", async || tenant.get(&fill).await).await?;
    }
    Ok(cluster)
}

pub(crate) async fn section() -> anyhow::Result<String> {
    let rounds: u64 = setting("KV_ROUNDS", 3).max(1);
    let duration = Duration::from_millis(setting("KV_MILLIS", 300));
    let cluster = start().await?;
    let mut linearizable = Variant::new("Without `cacheTtl`", "");
    let mut local = Variant::new("With `cacheTtl: 60`", "?cacheTtl=60");
    for _ in 0..rounds {
        for variant in [&mut linearizable, &mut local] {
            // Every node takes a turn, because a quorum costs the leader and its followers different times.
            let mut sum = Duration::ZERO;
            for i in 0..NODES {
                let to = cluster.node(i).addr();
                let measured = load::measure(to, &variant.request, 1, duration).await?;
                sum += measured.latencies.percentile(0.5);
            }
            variant.millis.push(sum.as_secs_f64() * 1e3 / NODES as f64);
        }
    }

    let mut text = format!(
        "## KV reads\n\n\
         A [Worker](kv/worker.js) with `kv_local_reads` reads ten values of 100 bytes, one after another. One client \
         calls each of three nodes for {duration:?}, and their median latencies are averaged. Medians of {rounds} \
         interleaved rounds.\n\n\
         | Ten reads | Latency |\n|---|---|\n"
    );
    for variant in [&linearizable, &local] {
        writeln!(text, "| {} | {:.2} ms |", variant.name, variant.median())?;
    }
    let ratio = local.median() / linearizable.median();
    Ok(format!(
        "{text}\nWith `cacheTtl`, the request takes **{ratio:.2}** of the time.\n"
    ))
}
