//! The CPU time that a new worker needs until it has run each Go function once, beside that of compiling them.
//!
//! `SCALING_FUNCTIONS` (30) is their number.

use anyhow::{Context as _, ensure};
use orama_benches::{compiled, nodes};
use orama_tests::{Deploy, setting};

use crate::plain_go::FUNCTION;

/// The CPU time of a node, with that of its compilers that have ended.
fn cpu_seconds(pid: u32) -> anyhow::Result<f64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let (_, fields) = stat.rsplit_once(')').context("no command name")?;
    let ticks: Result<f64, _> = fields
        .split_whitespace()
        .skip(11)
        .take(4)
        .map(str::parse::<f64>)
        .sum();
    Ok(ticks? / 100.0)
}

pub(crate) async fn section() -> anyhow::Result<String> {
    let count = setting("SCALING_FUNCTIONS", 30).max(1);
    let names = Vec::from_iter((0..count).map(|n| format!("function-{n}")));
    let mut cluster = nodes::start_cluster(1, &[]).await;
    let tenant = cluster.node(0).tenant("shop").await;
    for name in &names {
        let module = compiled::go(&FUNCTION.replace("Hello!", name), "go")?;
        tenant.deploy(Deploy::new(name, &module)).await;
        compiled::wait_for_snapshot(&tenant, name, async || tenant.invoke(name, "{}").await)
            .await?;
    }
    let compiling = cpu_seconds(cluster.node(0).pid())?;
    let index = cluster.add_worker().await;
    let worker = cluster.node(index);
    let tenant = worker.client_for(&tenant);
    for name in &names {
        let start =
            compiled::wait_for_snapshot(&tenant, name, async || tenant.invoke(name, "{}").await)
                .await?;
        ensure!(
            start.starts_with("snapshot"),
            "the worker has not loaded {name}"
        );
    }
    let fetching = cpu_seconds(worker.pid())?;
    Ok(format!(
        "## A new worker\n\n\
         A member compiles {count} Go functions that differ in one string. Then a worker joins, and fetches their machine \
         code. The figures are each node's CPU time from its start until it has run all functions.\n\n\
         | Worker | Member | Ratio |\n|---|---|---|\n| {fetching:.1} s | {compiling:.1} s | {:.2} |\n",
        fetching / compiling
    ))
}
