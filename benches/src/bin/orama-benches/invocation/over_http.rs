//! Invocations over HTTP compared with a static response, and next to one infinite loop per core.

use std::fmt::Write as _;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use orama_benches::static_server;
use orama_benches::statistics::{format_duration, median};
use orama_tests::{Deploy, Node, NodeBuilder, Tenant, guests};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use super::{BODY, CONNECTIONS, WORKERS};

/// One run of the generator.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Run {
    pub(crate) per_second: f64,
    p50: Duration,
    pub(crate) p99: Duration,
}

/// Configures a node with as many HTTP threads as the baseline.
pub(crate) fn settings() -> NodeBuilder {
    Node::builder()
        .env("ORAMA_HTTP_THREADS", WORKERS.to_string())
        .env("ORAMA_LOG", "warn")
}

/// Starts a node with [`settings`], and deploys the echo in a new namespace.
pub(crate) async fn node(namespace: &str) -> anyhow::Result<(Node, Tenant)> {
    let node = settings().start().await;
    let tenant = node.tenant(namespace).await;
    tenant.deploy(Deploy::new("echo", &guests::echo())).await;
    let reply = tenant.invoke("echo", BODY).await;
    ensure!(reply.output() == BODY, "the echo returned {reply:?}");
    Ok((node, tenant))
}

pub(crate) async fn generator(
    address: &str,
    path: &str,
    credential: Option<&str>,
    seconds: f64,
) -> anyhow::Result<Run> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["--load", address, path, &seconds.to_string()]);
    if let Some(credential) = credential {
        command.env("INVOCATION_KEY", credential);
    }
    let output = command.output().await?;
    ensure!(
        output.status.success(),
        "the generator failed: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    let stdout = String::from_utf8(output.stdout)?;
    let mut words = stdout.split_whitespace();
    let mut next = || {
        words
            .next()
            .context("the output of the generator is incomplete")
    };
    Ok(Run {
        per_second: next()?.parse()?,
        p50: Duration::from_nanos(next()?.parse()?),
        p99: Duration::from_nanos(next()?.parse()?),
    })
}

async fn start_baseline() -> anyhow::Result<(Child, String)> {
    let mut child = Command::new(std::env::current_exe()?)
        .arg("--static-server")
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let stdout = child.stdout.take().context("the peer's stdout")?;
    let address = BufReader::new(stdout).lines().next_line().await?;
    Ok((child, address.context("the peer's address")?))
}

/// The median of each figure.
fn medians(runs: &[Run]) -> Run {
    let median_of = |figure: fn(&Run) -> f64| median(runs.iter().map(figure).collect());
    Run {
        per_second: median_of(|run| run.per_second),
        p50: Duration::from_secs_f64(median_of(|run| run.p50.as_secs_f64())),
        p99: Duration::from_secs_f64(median_of(|run| run.p99.as_secs_f64())),
    }
}

pub(crate) async fn section() -> anyhow::Result<String> {
    let rounds = super::rounds();
    let seconds = super::seconds();
    let (node, tenant) = node("bench").await?;
    for (name, module) in [("c", guests::c("echo")), ("go", guests::go("echo"))] {
        tenant.deploy(Deploy::new(name, &module)).await;
        let reply = tenant.invoke(name, BODY).await;
        ensure!(reply.output() == BODY, "{name} returned {reply:?}");
    }
    let node_address = node.addr().to_string();
    let (baseline_process, baseline_address) = start_baseline().await?;
    let key = Some(tenant.credential.as_str());
    let echo = "/v1/functions/echo/invoke";
    let targets = [
        (
            "Static response to a GET",
            &baseline_address,
            static_server::PATH,
            None,
        ),
        (
            "Static response to the POST",
            &baseline_address,
            static_server::PATH,
            key,
        ),
        ("WAT echo", &node_address, echo, key),
        ("C echo", &node_address, "/v1/functions/c/invoke", key),
        ("Go echo", &node_address, "/v1/functions/go/invoke", key),
    ];
    let mut runs: [Vec<Run>; 5] = Default::default();
    // The first round is the warm-up.
    for round in 0..=rounds {
        for ((_, address, path, key), runs) in targets.iter().zip(&mut runs) {
            let run = generator(address, path, *key, seconds).await?;
            runs.extend((round > 0).then_some(run));
        }
    }
    drop(baseline_process);
    let results = runs.map(|runs| medians(&runs));

    let cores = std::thread::available_parallelism()?.get();
    tenant
        .deploy(Deploy::new("endless", &guests::endless()).timeout(300))
        .await;
    let loops: Vec<_> = (0..cores)
        .map(|_| {
            let tenant = tenant.with_own_connections();
            tokio::spawn(async move { tenant.invoke_if_alive("endless", "").await })
        })
        .collect();
    tokio::time::sleep(Duration::from_secs(1)).await;
    let mut contended = Vec::new();
    for round in 0..=rounds {
        let run = generator(&node_address, echo, key, seconds).await?;
        contended.extend((round > 0).then_some(run));
    }
    ensure!(
        loops.iter().all(|l| !l.is_finished()),
        "the loops ended before the measurement did"
    );
    for task in loops {
        task.abort();
    }

    let mut text = format!(
        "## Invocation over HTTP\n\n\
         One node echoes a POST of {} bytes on {CONNECTIONS} keep-alive connections. The baseline is actix-web \
         with a static response, and both have {WORKERS} threads. Medians of {rounds} rounds of {seconds} s.\n\n\
         | Handler | Requests/s | p50 | p99 | Ratio to the GET |\n|---|---|---|---|---|\n",
        BODY.len()
    );
    let baseline = results[0].per_second;
    let rows = targets.iter().map(|target| target.0).zip(results);
    for (name, run) in rows.chain([(
        "WAT echo, with an infinite loop on each core",
        medians(&contended),
    )]) {
        writeln!(
            text,
            "| {name} | {:.0} | {} | {} | {:.2} |",
            run.per_second,
            format_duration(run.p50),
            format_duration(run.p99),
            run.per_second / baseline,
        )?;
    }
    Ok(text)
}
