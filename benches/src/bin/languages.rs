//! Functions in several languages beside one in JavaScript on `workerd`, which must be on PATH (npm has it). Appends to
//! `benches/RESULTS.md`.
//!
//! `cargo build --release --workspace --bins && cargo run --release -p orama-benches --bin languages [NAME=FILE.wasm …]`
//!
//! Further modules, by TinyGo say, are given by their files. Each must answer any JSON with some JSON.
//! `LANGUAGES_MEMORY` is the node's `--memory-limit`; the chart has 2GiB.

use std::fmt::Write as _;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use orama_benches::figures::{median, shown};
use orama_benches::in_process::{Begin, calls};
use orama_benches::load::{self, Request};
use orama_benches::report::Report;
use orama_benches::workerd::Workerd;
use orama_proto::function::FunctionInfo;
use orama_tests::{Deploy, Node, Tenant, guests, setting};
use serde_json::json;

const CONNECTIONS: usize = 32;
/// Calls of a round in process.
const CALLS: usize = 5_000;
const ROUNDS: usize = 3;
const BODY: &[u8] = br#"{"name":"World"}"#;
/// What the specification's first function does.
const JAVASCRIPT: &str = r#"export default {
  async fetch(request) {
    await request.json();
    return new Response(JSON.stringify({ result: "Hello!" }), { headers: { "content-type": "application/json" } });
  }
};
"#;

fn main() -> ExitCode {
    orama_benches::run("languages", compare())
}

async fn compare() -> anyhow::Result<()> {
    let rounds = setting("LANGUAGES_ROUNDS", 5);
    let length = Duration::from_secs(setting("LANGUAGES_SECONDS", 3));
    let mut modules = vec![
        ("C, an echo".to_owned(), guests::c("echo")),
        ("stock Go".to_owned(), guests::go("spec_minimal")),
    ];
    for argument in std::env::args().skip(1) {
        let (name, file) = argument.split_once('=').context("NAME=FILE is expected")?;
        modules.push((
            name.to_owned(),
            std::fs::read(file).context(argument.clone())?,
        ));
    }
    // First, as nothing else runs then.
    let begins = modules.clone();
    let begins = tokio::task::spawn_blocking(move || in_process(&begins)).await??;
    let workerd = Workerd::start(JAVASCRIPT).await?;
    let mut node = Node::builder()
        .env("ORAMA_WORKERS", "2")
        .env("ORAMA_LOG", "warn");
    if let Ok(limit) = std::env::var("LANGUAGES_MEMORY") {
        node = node.env("ORAMA_MEMORY_LIMIT", limit);
    }
    let node = node.start().await;
    let tenant = node.tenant("bench").await;

    let mut report = Report::new("Languages: one node beside workerd", "languages");
    let mut table = format!(
        "## The specification's first function\n\n{}, one process, answers the same JSON from JavaScript. {CONNECTIONS} keep-alive connections, in turns, {} s each, median of {rounds}. Goals, with the package: TinyGo 1.5 of workerd, stock Go 1.0.\n\n| function | start | req/s | p50 | p99 | of workerd |\n|---|---|---|---|---|---|\n",
        workerd.version,
        length.as_secs()
    );
    let script = Request::send("POST", "/", None, BODY);
    let mut row = async |name: &str, start: &str, request: Request| {
        let (mut rates, mut ratios, mut last) = (Vec::new(), Vec::new(), String::new());
        for _ in 0..rounds {
            let peer = load::measure(workerd.addr, &script, CONNECTIONS, length).await?;
            let ours = load::measure(node.addr(), &request, CONNECTIONS, length).await?;
            rates.push(ours.per_second);
            ratios.push(ours.per_second / peer.per_second);
            last = ours.columns();
        }
        let tails = last.split_once(" | ").map_or("", |(_, tails)| tails);
        let (rate, ratio) = (median(rates), median(ratios));
        writeln!(
            table,
            "| {name} | {start} | {rate:.0} | {tails} | **{ratio:.2}** |"
        )?;
        anyhow::Ok(())
    };
    for (at, (name, module)) in modules.iter().enumerate() {
        for (kind, snapshot) in [("fast", true), ("plain", false)] {
            let function = format!("{kind}{at}");
            let deploy = Deploy::new(&function, module).metadata("snapshot", json!(snapshot));
            tenant.deploy(deploy).await;
            let start = settled(&tenant, &function).await?;
            let path = format!("/v1/functions/{function}/invoke");
            row(name, &start, Request::post(&path, &tenant.credential, BODY)).await?;
            if start == "plain" {
                // The other would be the same.
                break;
            }
        }
    }
    report.push(&table);
    report.push(&begins);
    report.print();
    report.append()
}

/// What a snapshot saves of a call itself.
fn in_process(modules: &[(String, Vec<u8>)]) -> anyhow::Result<String> {
    let mut text = format!(
        "## In process\n\nWithout HTTP, on one thread: p50 of {CALLS} calls, in turns, median of {ROUNDS} rounds. Goals: stock Go 5 times faster from a snapshot, TinyGo 6 times.\n\n| function | plain | from a snapshot | times faster |\n|---|---|---|---|\n"
    );
    for (name, module) in modules {
        let (mut plain, mut fast, mut gains) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..ROUNDS {
            let half = |begin| anyhow::Ok(calls(module, BODY, begin, CALLS)?.percentile(0.5));
            let Ok(snapshot) = half(Begin::Snapshot) else {
                break;
            };
            let whole = half(Begin::Plainly)?;
            plain.push(whole.as_secs_f64());
            fast.push(snapshot.as_secs_f64());
            gains.push(whole.as_secs_f64() / snapshot.as_secs_f64());
        }
        if gains.is_empty() {
            writeln!(text, "| {name} | | has none | |")?;
            continue;
        }
        let [plain, fast] = [plain, fast].map(|all| shown(Duration::from_secs_f64(median(all))));
        writeln!(
            text,
            "| {name} | {plain} | {fast} | **{:.1}** |",
            median(gains)
        )?;
    }
    Ok(text)
}

/// Calls a function until it is settled how it starts; answers that.
async fn settled(tenant: &Tenant, function: &str) -> anyhow::Result<String> {
    for _ in 0..2400 {
        let reply = tenant.invoke(function, BODY).await;
        ensure!(reply.status == 200, "{function} answered {reply:?}");
        let reply = tenant.get(&format!("/v1/functions/{function}")).await;
        let info: FunctionInfo = reply.expect(200).parse();
        let start = info.start.context("how it starts")?;
        let reason = start.reason.unwrap_or_default();
        if start.snapshot {
            let micros = start.micros.unwrap_or_default();
            return Ok(format!("snapshot, {micros} µs"));
        }
        if !reason.contains("being made") {
            return Ok("plain".into());
        }
        tokio::time::sleep(Duration::from_millis(25)).await;
    }
    anyhow::bail!("nothing came of the snapshot of {function}")
}
