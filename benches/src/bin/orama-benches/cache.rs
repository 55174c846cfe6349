//! The cache on three nodes, compared with `redis-server`.

use std::time::Duration;

use anyhow::Context as _;
use orama_benches::fixed_load::Exchange;
use orama_benches::load::{self, Measurement, Request};
use orama_benches::nodes;
use orama_benches::redis::Redis;
use orama_benches::report::Comparison;
use orama_benches::statistics::median;
use orama_tests::cluster::Cluster;
use reqwest::Method;
use serde_json::json;

const CONNECTIONS: usize = 32;
const ROUND_DURATION: Duration = Duration::from_secs(1);
const ROUNDS: usize = 5;
/// The size of each cached value.
const VALUE_BYTES: usize = 64;
const COMPARISON: Comparison = Comparison {
    measure: "requests/s",
    baseline: "Redis",
    method: "[Leader of three nodes against one process](#cache)",
};

/// A cache request, and the equivalent Redis command.
struct Operation {
    name: &'static str,
    request: Request,
    baseline: Exchange,
}

pub(crate) async fn section() -> anyhow::Result<String> {
    let cluster = nodes::start_cluster(3, &[]).await;
    let redis = Redis::start().await?.context("no redis-server on PATH")?;
    let tenant = cluster.node(0).tenant("cache").await;
    let value = "v".repeat(VALUE_BYTES);
    let call = async |operation: &str, body: serde_json::Value| {
        let path = format!("/v1/cache/{operation}");
        tenant.json(Method::POST, &path, &body).await.expect(200)
    };
    call("put", json!({ "dmap": "m", "key": "k", "value": value })).await;
    // The counter starts high so that increments do not change the response's length.
    call(
        "put",
        json!({ "dmap": "m", "key": "n", "value": 1_000_000_000 }),
    )
    .await;
    for words in [&["SET", "k", &value][..], &["SET", "n", "1000000000"]] {
        redis
            .command(words, 5)
            .measure(1, Duration::from_millis(10))
            .await?;
    }
    let post = |operation: &str, body: serde_json::Value| {
        let path = format!("/v1/cache/{operation}");
        Request::post(&path, &tenant.credential, body.to_string().as_bytes())
    };
    let operations = [
        Operation {
            name: "get",
            request: post("get", json!({ "dmap": "m", "key": "k" })),
            baseline: redis.command(&["GET", "k"], VALUE_BYTES + 7),
        },
        Operation {
            name: "set",
            request: post("put", json!({ "dmap": "m", "key": "k", "value": value })),
            baseline: redis.command(&["SET", "k", &value], 5),
        },
        Operation {
            name: "increment",
            request: post("incr", json!({ "dmap": "m", "key": "n" })),
            baseline: redis.command(&["INCR", "n"], 13),
        },
    ];
    let mut text = format!(
        "## Cache\n\nThree nodes serve values of {VALUE_BYTES} bytes over HTTP on {CONNECTIONS} connections, and \
         replicate each write in memory before they respond. Followers forward to the key's leader, which is \
         taken to be the fastest node. The baseline is `{}` without persistence. Medians of {ROUNDS} rounds of \
         {ROUND_DURATION:?}, with the latencies of the fastest round.\n\n\
         | Operation | Leader, requests/s | p50 | p99 | Follower | Redis | Leader to Redis |\n\
         |---|---|---|---|---|---|---|\n",
        redis.version
    );
    let mut headlines = String::new();
    for operation in &operations {
        let (row, ratio) = row(&cluster, operation).await?;
        text += &row;
        headlines += &COMPARISON.headline(&format!("Cache: {}", operation.name), ratio);
    }
    Ok(format!("{text}\n{headlines}"))
}

/// Returns a table row and the leader's ratio to Redis.
async fn row(cluster: &Cluster, operation: &Operation) -> anyhow::Result<(String, f64)> {
    let mut baseline = Vec::new();
    let mut nodes = vec![Vec::new(); cluster.len()];
    let mut best: Option<Measurement> = None;
    for _ in 0..ROUNDS {
        baseline.push(
            operation
                .baseline
                .measure(CONNECTIONS, ROUND_DURATION)
                .await?
                .per_second,
        );
        for (i, rates) in nodes.iter_mut().enumerate() {
            let to = cluster.node(i).addr();
            let measured =
                load::measure(to, &operation.request, CONNECTIONS, ROUND_DURATION).await?;
            rates.push(measured.per_second);
            if best
                .as_ref()
                .is_none_or(|best| best.per_second < measured.per_second)
            {
                best = Some(measured);
            }
        }
    }
    let baseline = median(baseline);
    let mut nodes: Vec<f64> = nodes.into_iter().map(median).collect();
    nodes.sort_by(f64::total_cmp);
    let leader = nodes[nodes.len() - 1];
    let follower = nodes[0];
    let columns = best.map_or_else(String::new, |best| best.columns());
    let latencies = columns.split_once(" | ").map_or("", |(_, rest)| rest);
    let name = operation.name;
    let ratio = leader / baseline;
    let row = format!(
        "| {name} | {leader:.0} | {latencies} | {follower:.0} | {baseline:.0} | **{ratio:.2}** |\n"
    );
    Ok((row, ratio))
}
