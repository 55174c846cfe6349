//! Workflows: the cost of sleeping runs, how late timers wake, and the cost of steps and of large runs.
//!
//! `WORKFLOWS_SLEEPING` (100000) is the number of sleeping runs, and `WORKFLOWS_IDLE_SECONDS` (10) the time for which
//! the CPU of idle nodes is measured.

pub(crate) mod retention;

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use orama_benches::nodes::start_cluster;
use orama_benches::statistics::{Latencies, format_duration, median};
use orama_proto::Timestamp;
use orama_tests::cluster::Cluster;
use orama_tests::sql::Database;
use orama_tests::{Deploy, Tenant, guests, setting};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::cluster::idle::cpu_seconds;

const NAMESPACE: &str = "flows";
const RUNS: &str = "/v1/functions/app/runs";
const CLIENTS: usize = 64;
/// The maximum number of invocations on the node that has no sleeping runs.
const PLAIN_MAX: u64 = 50_000;
/// Timers of each kind, and the time between two of them.
const WAKES: usize = 250;
const WAKE_INTERVAL: Duration = Duration::from_millis(20);
const STEPS: u64 = 200;
const ROUNDS: usize = 7;
const MIB: f64 = 1_048_576.0;

struct WorkflowNode {
    cluster: Cluster,
    tenant: Tenant,
}

impl WorkflowNode {
    async fn start(module: &[u8]) -> Self {
        let cluster = start_cluster(1, &[]).await;
        let tenant = cluster.node(0).tenant(NAMESPACE).await;
        for table in ["writes (n)", "wakes (kind, millis)"] {
            let sql = format!("CREATE TABLE {table}");
            Database::for_tenant(&tenant)
                .exec(&sql, Vec::new())
                .await
                .done();
        }
        let deploy = Deploy::new("app", module).metadata("reuse", json!(true));
        tenant.deploy(deploy.timeout(60)).await;
        Self { cluster, tenant }
    }

    async fn start_run(&self, input: Value) -> anyhow::Result<String> {
        let reply = self.tenant.json(Method::POST, RUNS, &input).await;
        ensure!(reply.status == 202, "{reply:?}");
        Ok(reply.json()["id"].as_str().context("no id")?.to_owned())
    }

    async fn has_runs(&self, status: &str) -> bool {
        let path = format!("/v1/runs?status={status}&limit=1");
        self.tenant.get(&path).await.expect(200).json()["runs"] != json!([])
    }

    /// Starts runs, and waits until all of them sleep.
    async fn fill(&self, count: u64) -> anyhow::Result<()> {
        let mut starts = stream::iter(0..count)
            .map(|_| self.start_run(json!({"task": "sleep"})))
            .buffer_unordered(CLIENTS);
        while starts.try_next().await?.is_some() {}
        while self.has_runs("running").await {
            sleep(Duration::from_millis(500)).await;
        }
        let has_failed_runs = self.has_runs("failed").await;
        ensure!(
            !has_failed_runs && self.has_runs("sleeping").await,
            "runs failed"
        );
        Ok(())
    }

    /// Warms the caches that grow under any traffic, such as those of the Raft log and the function logs.
    async fn warm_caches(&self, count: u64) -> anyhow::Result<()> {
        let input = r#"{"task": "write", "count": 2}"#;
        let mut replies = stream::iter(0..count)
            .map(|_| self.tenant.invoke("app", input))
            .buffer_unordered(CLIENTS);
        while let Some(reply) = replies.next().await {
            ensure!(reply.status == 200, "{reply:?}");
        }
        Ok(())
    }

    /// The mean time of a plain write or of a kind of step, in microseconds.
    async fn time(&self, task: &str) -> anyhow::Result<f64> {
        let input = json!({ "task": task, "count": STEPS });
        if task == "write" {
            let reply = self.tenant.invoke("app", input.to_string()).await;
            return Ok(serde_json::from_slice(&reply.expect(200).body)?);
        }
        let path = format!("/v1/runs/{}", self.start_run(input).await?);
        loop {
            sleep(Duration::from_millis(250)).await;
            let details = self.tenant.get(&path).await.expect(200).json();
            if details["run"]["ended_at"].is_string() {
                return details["output"].as_f64().context(details["run"].clone());
            }
        }
    }

    /// How late runs and delayed invocations wake.
    async fn lateness(&self) -> anyhow::Result<Vec<Latencies>> {
        let mut ticks = tokio::time::interval(WAKE_INTERVAL);
        for _ in 0..WAKES {
            ticks.tick().await;
            let millis = Timestamp::now().0 / 1_000 + 2_000;
            let input = json!({ "task": "wake", "at": millis });
            let path = "/v1/functions/app/invoke?async=1";
            let request = self
                .tenant
                .request(Method::POST, path)
                .json(&input)
                .header("Orama-At", Timestamp(millis * 1_000).to_string());
            request.send().await?.error_for_status()?;
            self.start_run(input).await?;
        }
        let database = Database::for_tenant(&self.tenant);
        let started_at = Instant::now();
        let mut latencies_by_kind = Vec::new();
        for kind in ["run", "invocation"] {
            let rows = loop {
                let sql = "SELECT millis FROM wakes WHERE kind = ?";
                let rows = database.query(sql, vec![json!(kind)]).await.done();
                if rows.len() >= WAKES {
                    break rows;
                }
                ensure!(started_at.elapsed().as_secs() < 60, "a {kind} did not wake");
                sleep(Duration::from_millis(500)).await;
            };
            let nanos = |row: &Value| Some(row["millis"].as_u64()? * 1_000_000);
            let nanos: Option<Vec<u64>> = rows.iter().map(nanos).collect();
            latencies_by_kind.push(Latencies::new(nanos.context("a timer woke early")?));
        }
        Ok(latencies_by_kind)
    }

    fn cpu_seconds(&self) -> anyhow::Result<f64> {
        cpu_seconds(self.cluster.node(0).pid())
    }

    /// Returns MiB. File-backed pages are excluded, because the kernel can drop them.
    fn anonymous_memory(&self) -> anyhow::Result<f64> {
        let pid = self.cluster.node(0).pid();
        let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
        let line = status.lines().find(|line| line.starts_with("RssAnon:"));
        let kib = line.and_then(|line| line.split_whitespace().nth(1));
        Ok(kib.context("no RssAnon")?.parse::<f64>()? / 1_024.0)
    }

    async fn database_size(&self) -> anyhow::Result<f64> {
        let group = self.cluster.group_of(0, NAMESPACE).await;
        let databases = self.cluster.databases(0, group).await.unwrap_or_default();
        let database = databases.iter().find(|found| found.namespace == NAMESPACE);
        Ok(database.context("no database")?.bytes as f64 / MIB)
    }
}

fn idle_time() -> Duration {
    Duration::from_secs(setting("WORKFLOWS_IDLE_SECONDS", 10).max(1))
}

/// Adds a row for each node.
async fn idle(
    text: &mut String,
    when: &str,
    nodes: [(&WorkflowNode, u64); 2],
) -> anyhow::Result<()> {
    let duration = idle_time();
    sleep(duration / 2).await;
    let before = [nodes[0].0.cpu_seconds()?, nodes[1].0.cpu_seconds()?];
    sleep(duration).await;
    for ((node, runs), before) in nodes.into_iter().zip(before) {
        let cpu = 100.0 * (node.cpu_seconds()? - before) / duration.as_secs_f64();
        let memory = node.anonymous_memory()?;
        let size = node.database_size().await?;
        writeln!(
            text,
            "| {when} | {runs} | {memory:.1} MiB | {cpu:.1} % | {size:.1} MiB |"
        )?;
    }
    Ok(())
}

/// Adds a table of billing runs.
async fn large_runs(text: &mut String, node: &WorkflowNode) -> anyhow::Result<()> {
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../tests/guests/scripts/billing.js"
    );
    let module = guests::script(&std::fs::read_to_string(path)?);
    let database = Database::for_tenant(&node.tenant);
    database
        .exec("CREATE TABLE totals (n)", Vec::new())
        .await
        .done();
    node.tenant.deploy(Deploy::new("billing", &module)).await;
    writeln!(
        text,
        "\nA billing run lists its customers in one step, and has two steps with results of 1 KiB for each. The table has \
         the median of 3 rounds.\n\n| Steps | 500 customers | 5,000 customers | Ratio |\n|---|---|---|---|"
    )?;
    for (name, parallel) in [("In sequence", false), ("With `Promise.all`", true)] {
        let mut times = [Vec::new(), Vec::new()];
        for (size, count) in [(0, 500), (1, 5_000)].repeat(3) {
            let input = json!({ "count": count, "parallel": parallel });
            let path = "/v1/functions/billing/runs";
            let started_at = Instant::now();
            node.tenant
                .json(Method::POST, path, &input)
                .await
                .expect(202);
            loop {
                sleep(Duration::from_millis(20)).await;
                let run = &node.tenant.get("/v1/runs?limit=1").await.json()["runs"][0];
                if run["ended_at"].is_string() {
                    ensure!(run["status"] == "completed", "{run}");
                    break;
                }
            }
            times[size].push(started_at.elapsed().as_secs_f64());
        }
        let [small, large] = times.map(median);
        writeln!(
            text,
            "| {name} | {small:.2} s | {large:.2} s | {:.1} |",
            large / small
        )?;
    }
    Ok(())
}

fn app() -> anyhow::Result<Vec<u8>> {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/workflows/app.js");
    Ok(guests::script(&std::fs::read_to_string(path)?))
}

pub(crate) async fn section() -> anyhow::Result<String> {
    let sleeping = setting("WORKFLOWS_SLEEPING", 100_000).max(1);
    let module = app()?;
    let mut empty = WorkflowNode::start(&module).await;
    let mut full = WorkflowNode::start(&module).await;
    empty.time("do").await?;
    full.time("do").await?;
    let plain_invocations = sleeping.min(PLAIN_MAX);
    empty.warm_caches(plain_invocations).await?;
    let started_at = Instant::now();
    full.fill(sleeping).await?;
    let rate = sleeping as f64 / started_at.elapsed().as_secs_f64();

    let idle_seconds = idle_time().as_secs_f64() * 1.5;
    let at_once = full.anonymous_memory()? - empty.anonymous_memory()?;
    let mut text = format!(
        "## Workflows\n\n\
         Two single nodes have the same JavaScript function, with `reuse: true`. On one of them, {CLIENTS} clients \
         start {sleeping} runs that sleep for a month, at {rate:.0} runs/s. The other one serves {plain_invocations} \
         invocations that write two rows, since any traffic fills caches. Both nodes are measured again after a \
         restart and one more run. Memory is read after {idle_seconds} idle seconds. Before that pause, the node \
         with the runs uses {at_once:.0} MiB more than the other.\n\n\
         | Idle node | Sleeping runs | Resident anonymous memory | CPU, of one core | Files of the database |\n\
         |---|---|---|---|---|\n"
    );
    let nodes = [(&empty, 0), (&full, sleeping)];
    idle(&mut text, "After the starts", nodes).await?;
    for node in [&mut empty, &mut full] {
        node.cluster.stop(0).await;
        node.cluster.start_node(0).await;
        node.time("do").await?;
    }
    let nodes = [(&empty, 0), (&full, sleeping)];
    idle(&mut text, "After a restart", nodes).await?;

    writeln!(
        text,
        "\nBeside the sleeping runs, a run and a delayed invocation are due every {} ms, {WAKES} times. The function \
         compares its clock with the due time, in whole milliseconds.\n\n\
         | Lateness | p50 | p99 | Maximum |\n|---|---|---|---|",
        WAKE_INTERVAL.as_millis()
    )?;
    let names = ["Sleeping run", "Delayed invocation"];
    for (name, lateness) in names.into_iter().zip(full.lateness().await?) {
        let [p50, p99, max] =
            [0.5, 0.99, 1.0].map(|fraction| format_duration(lateness.percentile(fraction)));
        writeln!(text, "| {name} | {p50} | {p99} | {max} |")?;
    }

    Ok(text)
}

/// The cost of steps and of large runs.
pub(crate) async fn steps() -> anyhow::Result<String> {
    let node = WorkflowNode::start(&app()?).await;
    let mut text = String::from("## Workflow steps\n");
    let mut times = [Vec::new(), Vec::new(), Vec::new()];
    for _ in 0..ROUNDS {
        for (task, times) in ["write", "do", "transaction"].into_iter().zip(&mut times) {
            times.push(node.time(task).await?);
        }
    }
    let times = times.map(median);
    writeln!(
        text,
        "\nOn one node, a function times {STEPS} operations in a row. The plain writes are in an ordinary \
         invocation. The table has the median of {ROUNDS} rounds.\n\n\
         | Operation | Time | Ratio to a write |\n|---|---|---|"
    )?;
    let names = [
        "`db.exec` that inserts a row",
        "`step.do` that returns a number",
        "`step.transaction` that inserts a row",
    ];
    for (name, micros) in names.into_iter().zip(times) {
        let ratio = micros / times[0];
        writeln!(text, "| {name} | {micros:.0} µs | {ratio:.2} |")?;
    }

    large_runs(&mut text, &node).await?;
    Ok(text)
}
