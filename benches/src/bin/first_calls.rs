//! The first calls after a deploy and after a restart, beside later ones. Appends to `benches/RESULTS.md`.
//!
//! `cargo build --release --workspace --bins && cargo run --release -p orama-benches --bin first_calls [FILE.wasm]`
//!
//! The module must answer any JSON; without one it is the specification's first function in stock Go.
//! `FIRST_CALLS_ROUNDS` (10) is the number of deploys, and of restarts.

use std::fmt::Write as _;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use orama_benches::figures::{median, shown};
use orama_benches::load::{self, Connection, Request};
use orama_benches::report::Report;
use orama_tests::{Deploy, Node, Tenant, guests, setting};

const BODY: &[u8] = br#"{"name":"World"}"#;
/// Connections of the other tenant, which keeps a busy node busy.
const CONNECTIONS: usize = 8;

fn main() -> ExitCode {
    orama_benches::run("first_calls", measure())
}

async fn measure() -> anyhow::Result<()> {
    let rounds = setting("FIRST_CALLS_ROUNDS", 10);
    let module = match std::env::args().nth(1) {
        Some(file) => std::fs::read(&file).context(file)?,
        None => guests::go("spec_minimal"),
    };
    let builder = Node::builder().env("ORAMA_WORKERS", "2");
    let mut node = builder.env("ORAMA_LOG", "warn").start().await;
    let (tenant, other) = (node.tenant("bench").await, node.tenant("other").await);
    other.deploy(Deploy::new("f", &guests::echo())).await;
    let mut table = format!(
        "## Calls 2 to 16 beside calls 1,000 to 1,015\n\nA module of {:.1} MB, one call after the other on one connection; medians of {rounds} deploys or restarts. On the busy node another tenant calls an echo on {CONNECTIONS} connections, also during the deploys. Goal: at most 1.3.\n\n| after | node | which took | call 1 | calls 2 to 16 | calls 1,000 to 1,015 | ratio |\n|---|---|---|---|---|---|---|\n",
        module.len() as f64 / 1e6
    );
    let mut versions = 0;
    for busy in [false, true] {
        for event in ["a deploy", "a restart"] {
            let mut columns: [Vec<f64>; 5] = Default::default();
            for _ in 0..rounds {
                let mut took = Duration::ZERO;
                if event == "a restart" {
                    node.stop().await;
                    took = node.start_again().await;
                }
                let (address, request) = (node.addr(), invocation(&other));
                let load = busy.then(|| tokio::spawn(keep_busy(address, request)));
                if event == "a deploy" {
                    versions += 1;
                    let (tenant, began) = (node.tenant_of(&tenant), Instant::now());
                    tenant
                        .deploy(Deploy::new("f", &numbered(&module, versions)))
                        .await;
                    took = began.elapsed();
                }
                let times = calls(&node, &tenant).await?;
                if let Some(load) = load {
                    anyhow::ensure!(!load.is_finished(), "the load has ended: {:?}", load.await);
                    load.abort();
                    // Its connections end by themselves.
                    tokio::time::sleep(2 * LOAD_STEP).await;
                }
                let [early, late] = [&times[1..16], &times[999..]].map(|t| median(t.to_vec()));
                let row = [took.as_secs_f64(), times[0], early, late, early / late];
                for (column, value) in columns.iter_mut().zip(row) {
                    column.push(value);
                }
            }
            let [times @ .., ratio] = columns.map(median);
            let times = times.map(|time| shown(Duration::from_secs_f64(time)));
            let state = if busy { "busy" } else { "idle" };
            writeln!(
                table,
                "| {event} | {state} | {} | **{ratio:.2}** |",
                times.join(" | ")
            )?;
        }
    }
    let mut report = Report::new("The first calls: one node", "first_calls");
    report.push(&table);
    report.print();
    report.append()
}

fn invocation(tenant: &Tenant) -> Request {
    Request::post("/v1/functions/f/invoke", &tenant.credential, BODY)
}

/// The load comes in steps of this length, so that it ends soon after it is stopped.
const LOAD_STEP: Duration = Duration::from_millis(200);

async fn keep_busy(address: std::net::SocketAddr, request: Request) -> anyhow::Result<()> {
    loop {
        load::measure(address, &request, CONNECTIONS, LOAD_STEP).await?;
    }
}

/// The seconds that each of 1,015 calls takes.
async fn calls(node: &Node, tenant: &Tenant) -> anyhow::Result<Vec<f64>> {
    let (mut connection, request) = (Connection::open(node.addr()).await?, invocation(tenant));
    let mut times = Vec::new();
    for _ in 0..1_015 {
        let began = Instant::now();
        connection.exchange(&request).await?;
        times.push(began.elapsed().as_secs_f64());
    }
    Ok(times)
}

/// The module with a custom section of its own, so that the node has never seen it.
fn numbered(module: &[u8], number: u32) -> Vec<u8> {
    [module, &[0, 6, 1, b'n'], &number.to_le_bytes()].concat()
}
