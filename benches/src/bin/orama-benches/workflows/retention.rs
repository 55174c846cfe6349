//! The size of a database while runs start and expire at a constant rate. This takes 20 minutes, and little CPU time.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use orama_tests::Deploy;
use serde_json::json;

use super::{MIB, WorkflowNode, app};

const RUNS_PER_SECOND: u32 = 10;
const RETENTION_SECS: u32 = 60;
const STEPS: u32 = 5;
const INPUT_BYTES: usize = 1_024;
/// The time between two sweeps of expired runs.
const PERIOD_SECS: u32 = 300;
const PERIODS: u32 = 4;

/// Returns MiB without the WAL, whose size depends on the time since the last checkpoint.
async fn file_size(node: &WorkflowNode) -> anyhow::Result<f64> {
    // Both gauges must come from one scrape.
    let metrics = node.cluster.node(0).metrics_text().await;
    let gauge = |name: &'static str| {
        let value = |line: &str| line.strip_prefix(name)?.trim().parse::<f64>().ok();
        metrics.lines().find_map(value).context(name)
    };
    Ok((gauge("orama_sql_bytes")? - gauge("orama_sql_log_bytes")?) / MIB)
}

pub(crate) async fn section() -> anyhow::Result<String> {
    let module = app()?;
    let default = WorkflowNode::start(&module).await;
    let short = WorkflowNode::start(&module).await;
    let deploy = Deploy::new("app", &module)
        .metadata("reuse", json!(true))
        .metadata("run_retention", json!(RETENTION_SECS));
    short.tenant.deploy(deploy).await;

    let mut text = format!(
        "## Retention of workflow runs\n\n\
         Two single nodes each start {RUNS_PER_SECOND} runs a second, with {STEPS} steps and an input of {INPUT_BYTES} \
         bytes. The sizes exclude the WAL.\n\n\
         | Minute | Completed runs | Database with `run_retention: {RETENTION_SECS}` | With the default |\n\
         |--:|--:|--:|--:|\n"
    );
    let input = json!({ "task": "do", "count": STEPS, "padding": "x".repeat(INPUT_BYTES) });
    let mut ticks = tokio::time::interval(Duration::from_secs(1) / RUNS_PER_SECOND);
    let started_at = Instant::now();
    for _ in 0..PERIODS {
        for _ in 0..PERIOD_SECS * RUNS_PER_SECOND {
            ticks.tick().await;
            tokio::try_join!(
                short.start_run(input.clone()),
                default.start_run(input.clone())
            )?;
        }
        ensure!(!short.has_runs("failed").await, "runs failed");
        let completed = r#"orama_workflow_runs_total{status="completed"}"#;
        writeln!(
            text,
            "| {:.1} | {} | {:.1} MiB | {:.1} MiB |",
            started_at.elapsed().as_secs_f64() / 60.0,
            short.cluster.node(0).metric(completed).await,
            file_size(&short).await?,
            file_size(&default).await?
        )?;
    }
    Ok(text)
}
