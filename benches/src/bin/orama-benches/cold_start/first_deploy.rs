//! The time of a node's first deploy, and the latency of another tenant while the node compiles.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use orama_benches::load::{self, Request};
use orama_benches::statistics::{Latencies, format_duration, median};
use orama_tests::{Deploy, Node, guests};

const CONNECTIONS: usize = 8;
const LOAD_STEP: Duration = Duration::from_millis(100);
/// How long after the start of a deploy the late load begins.
const LATE_BY: Duration = Duration::from_millis(400);

/// When the other tenant's load begins.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Load {
    Never,
    Before,
    During,
}

impl Load {
    fn label(self) -> &'static str {
        match self {
            Self::Never => "none",
            Self::Before => "begins before the deploy",
            Self::During => "begins during the deploy",
        }
    }
}

/// The results of one deploy.
struct Round {
    deploy: Duration,
    p99_before: Duration,
    p99_during: Duration,
}

pub(super) async fn table(go_module: &[u8], rounds: u64) -> anyhow::Result<String> {
    let script = guests::script("export default () => 1;");
    let mut table = format!(
        "\nThe first deploy on a new node compiles the Go module, or the JavaScript engine. The load is another \
         namespace's echo on {CONNECTIONS} connections. Medians of {rounds} nodes.\n\n\
         | First deploy | Load | Deploy time | p99 of the load before | p99 during the deploy |\n\
         |---|---|---|---|---|\n"
    );
    for (language, module) in [("Go", go_module), ("JavaScript", script.as_slice())] {
        for load in [Load::Never, Load::Before, Load::During] {
            let mut results = Vec::new();
            for _ in 0..rounds {
                results.push(Box::pin(measure(module, load)).await?);
            }
            let column = |time: fn(&Round) -> Duration| {
                let seconds = results.iter().map(|round| time(round).as_secs_f64());
                format_duration(Duration::from_secs_f64(median(seconds.collect())))
            };
            let deploy = column(|round| round.deploy);
            let latencies = if load == Load::Never {
                "|".to_owned()
            } else {
                let before = column(|round| round.p99_before);
                let during = column(|round| round.p99_during);
                format!("{before} | {during}")
            };
            let load = load.label();
            writeln!(table, "| {language} | {load} | {deploy} | {latencies} |")?;
        }
    }
    Ok(table)
}

async fn measure(module: &[u8], load: Load) -> anyhow::Result<Round> {
    let builder = Node::builder().env("ORAMA_HTTP_THREADS", "2");
    let mut node = builder.env("ORAMA_LOG", "warn").start().await;
    let tenant = node.tenant("bench").await;
    let other = node.tenant("other").await;
    other.deploy(Deploy::new("f", &guests::echo())).await;
    let address = node.addr();
    let request = Request::post("/v1/functions/f/invoke", &other.credential, b"{}");
    let mut p99_before = Duration::ZERO;
    if load != Load::Never {
        // The first step warms the node up.
        load::measure(address, &request, CONNECTIONS, LOAD_STEP).await?;
        let measured = load::measure(address, &request, CONNECTIONS, 10 * LOAD_STEP).await?;
        p99_before = measured.latencies.percentile(0.99);
    }
    let is_deployed = AtomicBool::new(false);
    let deploying = async {
        let started_at = Instant::now();
        tenant.deploy(Deploy::new("f", module)).await;
        is_deployed.store(true, Ordering::Relaxed);
        started_at.elapsed()
    };
    let loading = async {
        match load {
            Load::Never => return anyhow::Ok(Duration::ZERO),
            Load::Before => {}
            Load::During => tokio::time::sleep(LATE_BY).await,
        }
        p99_until(&is_deployed, address, &request).await
    };
    let (deploy, p99_during) = tokio::join!(deploying, loading);
    node.stop().await;
    Ok(Round {
        deploy,
        p99_before,
        p99_during: p99_during?,
    })
}

async fn p99_until(
    is_done: &AtomicBool,
    address: SocketAddr,
    request: &Request,
) -> anyhow::Result<Duration> {
    let mut nanos = Vec::new();
    loop {
        let measured = load::measure(address, request, CONNECTIONS, LOAD_STEP).await?;
        nanos.extend(measured.latencies.into_nanos());
        if is_done.load(Ordering::Relaxed) {
            return Ok(Latencies::new(nanos).percentile(0.99));
        }
    }
}
