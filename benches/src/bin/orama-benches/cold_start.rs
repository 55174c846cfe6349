//! The first invocations after a deploy and after a restart, compared with later invocations.
//!
//! `COLD_START_ROUNDS` (3) is the number of deploys and of restarts. `COLD_START_MODULE` names a module that accepts
//! any JSON, to replace the Go function.

mod first_deploy;

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use orama_benches::load::{self, Connection, Request};
use orama_benches::statistics::{format_duration, median};
use orama_tests::{Deploy, Node, Tenant, guests, setting};

const BODY: &[u8] = br#"{"name":"World"}"#;
/// The connections of the other tenant, which generates the background load.
const CONNECTIONS: usize = 8;

pub(crate) async fn section() -> anyhow::Result<String> {
    let rounds = setting("COLD_START_ROUNDS", setting("FIRST_CALLS_ROUNDS", 3));
    let module = match std::env::var("COLD_START_MODULE").ok() {
        Some(file) => std::fs::read(&file).context(file)?,
        None => guests::go("spec_minimal"),
    };
    let builder = Node::builder().env("ORAMA_HTTP_THREADS", "2");
    let mut node = builder.env("ORAMA_LOG", "warn").start().await;
    let tenant = node.tenant("bench").await;
    let other = node.tenant("other").await;
    other.deploy(Deploy::new("f", &guests::echo())).await;
    let mut table = format!(
        "## Cold start\n\n\
         A Go function of {:.1} MB is invoked sequentially on one connection. On the busy node, another namespace \
         invokes an echo on {CONNECTIONS} connections. Medians of {rounds} deploys or restarts. The ratio of the \
         last two latencies is computed per round, and is noisy.\n\n\
         | After | Node | Deploy or restart time | First invocation | Invocations 2 to 16 | Invocations 1,000 to \
         1,015 | Ratio |\n|---|---|---|---|---|---|---|\n",
        module.len() as f64 / 1e6
    );
    let mut versions = 0;
    for busy in [false, true] {
        for event in ["a deploy", "a restart"] {
            let mut columns: [Vec<f64>; 5] = Default::default();
            for _ in 0..rounds {
                let mut elapsed = Duration::ZERO;
                if event == "a restart" {
                    node.stop().await;
                    elapsed = node.start_again().await;
                }
                let address = node.addr();
                let request = invocation(&other);
                let load = busy.then(|| tokio::spawn(keep_busy(address, request)));
                if event == "a deploy" {
                    versions += 1;
                    let tenant = node.client_for(&tenant);
                    let started_at = Instant::now();
                    tenant
                        .deploy(Deploy::new("f", &unique_module(&module, versions)))
                        .await;
                    elapsed = started_at.elapsed();
                }
                let times = invocation_times(&node, &tenant).await?;
                if let Some(load) = load {
                    anyhow::ensure!(!load.is_finished(), "the load has ended: {:?}", load.await);
                    load.abort();
                    // The load's connections close at the end of their current step.
                    tokio::time::sleep(2 * LOAD_STEP).await;
                }
                let [early, late] = [&times[1..16], &times[999..]].map(|t| median(t.to_vec()));
                let row = [elapsed.as_secs_f64(), times[0], early, late, early / late];
                for (column, value) in columns.iter_mut().zip(row) {
                    column.push(value);
                }
            }
            let [times @ .., ratio] = columns.map(median);
            let times = times.map(|time| format_duration(Duration::from_secs_f64(time)));
            let state = if busy { "busy" } else { "idle" };
            writeln!(
                table,
                "| {event} | {state} | {} | **{ratio:.2}** |",
                times.join(" | ")
            )?;
        }
    }
    node.stop().await;
    table += &first_deploy::table(&module, rounds).await?;
    Ok(table)
}

fn invocation(tenant: &Tenant) -> Request {
    Request::post("/v1/functions/f/invoke", &tenant.credential, BODY)
}

/// The load runs in steps of this duration, so that it ends soon after it is aborted.
const LOAD_STEP: Duration = Duration::from_millis(200);

async fn keep_busy(address: std::net::SocketAddr, request: Request) -> anyhow::Result<()> {
    loop {
        load::measure(address, &request, CONNECTIONS, LOAD_STEP).await?;
    }
}

/// Returns the latencies of 1,015 sequential invocations, in seconds.
async fn invocation_times(node: &Node, tenant: &Tenant) -> anyhow::Result<Vec<f64>> {
    let mut connection = Connection::open(node.addr()).await?;
    let request = invocation(tenant);
    let mut times = Vec::new();
    for _ in 0..1_015 {
        let started_at = Instant::now();
        connection.exchange(&request).await?;
        times.push(started_at.elapsed().as_secs_f64());
    }
    Ok(times)
}

/// Appends a numbered custom section, so that the node cannot reuse an earlier compilation.
fn unique_module(module: &[u8], number: u32) -> Vec<u8> {
    [module, &[0, 6, 1, b'n'], &number.to_le_bytes()].concat()
}
