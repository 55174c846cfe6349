//! Compiled functions compared with JavaScript on `workerd`.
//!
//! `LANGUAGES_ROUNDS` (3) and `LANGUAGES_SECONDS` (1) set the length. `LANGUAGES_MEMORY` is the `--memory-limit` of
//! the node. `LANGUAGES_MODULES` adds modules that accept any JSON, as `NAME=FILE,NAME=FILE`.

use std::fmt::Write as _;
use std::process::Command;
use std::time::Duration;

use anyhow::Context as _;
use orama_benches::compiled;
use orama_benches::in_process::{StartMode, calls};
use orama_benches::load::{self, Request};
use orama_benches::runtimes::Runtime;
use orama_benches::statistics::{format_duration, median};
use orama_tests::{Deploy, Node, guests, setting};
use serde_json::json;

const CONNECTIONS: usize = 32;
/// Invocations per in-process round.
const CALLS: usize = 2_000;
const BODY: &[u8] = br#"{"name":"World"}"#;
const HELLO: &str = include_str!("../../../hello/function.go");
/// The same function in JavaScript.
const JAVASCRIPT: &str = r#"export default {
  async fetch(request) {
    await request.json();
    return new Response(JSON.stringify({ result: "Hello!" }), { headers: { "content-type": "application/json" } });
  }
};
"#;

pub(crate) async fn section() -> anyhow::Result<String> {
    let rounds = setting("LANGUAGES_ROUNDS", 3);
    let duration = Duration::from_secs(setting("LANGUAGES_SECONDS", 1));
    let mut modules = vec![
        ("C echo".to_owned(), guests::c("echo")),
        ("Go without the SDK".to_owned(), guests::go("spec_minimal")),
        ("Go with the SDK".to_owned(), compiled::go(HELLO, "go")?),
    ];
    let has_tinygo = Command::new("tinygo").arg("version").output().is_ok();
    if has_tinygo {
        modules.push((
            "TinyGo with the SDK".to_owned(),
            compiled::go(HELLO, "tinygo")?,
        ));
    }
    let extra_modules = std::env::var("LANGUAGES_MODULES").unwrap_or_default();
    for entry in extra_modules.split_terminator(',') {
        let (name, file) = entry.split_once('=').context("NAME=FILE is expected")?;
        modules.push((
            name.to_owned(),
            std::fs::read(file).context(entry.to_owned())?,
        ));
    }
    // Measure this first, while no server is running.
    let copies = modules.clone();
    let snapshot_section = tokio::task::spawn_blocking(move || in_process(&copies)).await??;
    let workerd = Runtime::workerd(JAVASCRIPT).await?;
    let mut node = Node::builder()
        .env("ORAMA_HTTP_THREADS", "2")
        .env("ORAMA_LOG", "warn");
    if let Ok(limit) = std::env::var("LANGUAGES_MEMORY") {
        node = node.env("ORAMA_MEMORY_LIMIT", limit);
    }
    let node = node.start().await;
    let tenant = node.tenant("bench").await;

    let mut table = format!(
        "## Compiled languages\n\n\
         Each function reads and returns a small JSON object on {CONNECTIONS} keep-alive connections. The \
         baseline is the same function in JavaScript on one process of {}. Medians of {rounds} rounds of {} s, \
         with the latencies of the last round.\n\n\
         | Function | Start | Requests/s | p50 | p99 | Ratio to workerd |\n|---|---|---|---|---|---|\n",
        workerd.version,
        duration.as_secs()
    );
    let workerd_request = Request::send("POST", "/", None, BODY);
    let mut row = async |name: &str, start: &str, request: Request| {
        let mut rates = Vec::new();
        let mut ratios = Vec::new();
        let mut last_columns = String::new();
        for _ in 0..rounds {
            let baseline =
                load::measure(workerd.addr, &workerd_request, CONNECTIONS, duration).await?;
            let measured = load::measure(node.addr(), &request, CONNECTIONS, duration).await?;
            rates.push(measured.per_second);
            ratios.push(measured.per_second / baseline.per_second);
            last_columns = measured.columns();
        }
        let latency_columns = last_columns
            .split_once(" | ")
            .map_or("", |(_, latency_columns)| latency_columns);
        let rate = median(rates);
        let ratio = median(ratios);
        writeln!(
            table,
            "| {name} | {start} | {rate:.0} | {latency_columns} | **{ratio:.2}** |"
        )?;
        anyhow::Ok(())
    };
    for (index, (name, module)) in modules.iter().enumerate() {
        for (kind, snapshot) in [("fast", true), ("plain", false)] {
            let function = format!("{kind}{index}");
            let deploy = Deploy::new(&function, module).metadata("snapshot", json!(snapshot));
            tenant.deploy(deploy).await;
            let invoke = async || tenant.invoke(&function, BODY).await;
            let start = compiled::wait_for_snapshot(&tenant, &function, invoke).await?;
            let path = format!("/v1/functions/{function}/invoke");
            row(name, &start, Request::post(&path, &tenant.credential, BODY)).await?;
            if start == "no snapshot" {
                // The variant with snapshots turned off would give the same result.
                break;
            }
        }
    }
    if !has_tinygo {
        table.push_str("\nTinyGo was not installed, so its rows are left out.\n");
    }
    Ok(format!("{table}\n{snapshot_section}"))
}

/// The time that a snapshot saves in each invocation.
fn in_process(modules: &[(String, Vec<u8>)]) -> anyhow::Result<String> {
    let mut text = format!(
        "## Snapshots\n\nThe p50 of {CALLS} invocations on one thread, without HTTP.\n\n\
         | Function | Without a snapshot | With a snapshot | Speedup |\n|---|---|---|---|\n"
    );
    for (name, module) in modules {
        let p50 = |mode| anyhow::Ok(calls(module, BODY, mode, CALLS)?.percentile(0.5));
        let Ok(snapshot) = p50(StartMode::Snapshot) else {
            writeln!(text, "| {name} | | no snapshot | |")?;
            continue;
        };
        let plain = p50(StartMode::Initialize)?;
        let speedup = plain.as_secs_f64() / snapshot.as_secs_f64();
        writeln!(
            text,
            "| {name} | {} | {} | **{speedup:.1}** |",
            format_duration(plain),
            format_duration(snapshot)
        )?;
    }
    Ok(text)
}
