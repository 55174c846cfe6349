//! The CPU time of a Go function without the SDK and without `reuse`, with and without the CLI's optimizations.
//!
//! `PLAIN_GO_ROUNDS` (5) and `PLAIN_GO_MILLIS` (1500) set the length.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use orama_benches::compiled;
use orama_benches::load::{Request, measure};
use orama_benches::report::Comparison;
use orama_benches::runtimes::Runtime;
use orama_benches::statistics::{format_duration, median};
use orama_tests::{Deploy, Node, Tenant, http_client, orama_binary, setting};
use serde_json::{Value, json};

use crate::cluster::idle::cpu_seconds;
use crate::sql;

pub(crate) const FUNCTION: &str = include_str!("../../../plain-go/function.go");
const WORKER: &str = include_str!("../../../plain-go/workerd.js");
const SCHEMA: [&str; 3] = [
    "CREATE TABLE devices (owner TEXT PRIMARY KEY, token TEXT, platform TEXT)",
    "INSERT INTO devices VALUES ('user-07', 'token', 'ios')",
    "CREATE TABLE calls (callee TEXT, caller TEXT)",
];
const PATH: &str = "/v1/functions/ring/invoke";
const CONNECTIONS: usize = 8;
const COMPARISON: Comparison = Comparison {
    measure: "CPU time, lower is better",
    baseline: "workerd",
    method: "[A fresh instance for each call](#go-without-the-sdk)",
};

/// Each row's name, input and output.
fn cases() -> [(&'static str, Value, Value); 4] {
    let call = |n: u32| json!({"callee": format!("user-{n:02}"), "caller": "Ada Lovelace", "kind": "video"});
    let event = |topic| json!({"topic": topic, "data": call(7)});
    let rung = json!({"callee": "user-07", "platform": "ios"});
    [
        (
            "Minimal",
            json!({"name": "World", "sizes": [1, 2, 3]}),
            json!({"result": "Hello!"}),
        ),
        (
            "A secret, a query and a publish",
            event("read"),
            rung.clone(),
        ),
        ("The same with an insert", event("write"), rung),
        (
            "100 records, sorted",
            (0..100).map(|n| call(n * 37 % 100)).collect(),
            (0..100).map(call).collect(),
        ),
    ]
}

/// A node with the function, which the same binary has built.
struct Subject {
    node: Node,
    tenant: Tenant,
}

impl Subject {
    async fn start(binary: &Path, build_settings: &str) -> anyhow::Result<Self> {
        let node = Node::builder()
            .binary(binary)
            .env("ORAMA_LOG", "warn")
            .start()
            .await;
        let tenant = node.tenant("calls").await;
        tenant.set_secret("KEY", "secret").await;
        for statement in SCHEMA {
            sql::run(&tenant, statement).await?;
        }
        let module = compiled::go_with(binary, FUNCTION, build_settings)?;
        tenant.deploy(Deploy::new("ring", &module)).await;
        compiled::wait_for_snapshot(&tenant, "ring", async || tenant.invoke("ring", "{}").await)
            .await?;
        Ok(Self { node, tenant })
    }
}

pub(crate) async fn section() -> anyhow::Result<String> {
    let plain = Subject::start(&orama_binary(), "language: go, optimize: false").await?;
    compare_with(&plain, "With `optimize: false`").await
}

/// Compares with the CLI and the node of the binary in `ORAMA_OLDER`.
pub(crate) async fn older() -> anyhow::Result<String> {
    let binary = std::env::var_os("ORAMA_OLDER").context("ORAMA_OLDER is not set")?;
    let older = Subject::start(binary.as_ref(), "language: go").await?;
    compare_with(&older, "Older binary").await
}

async fn compare_with(other: &Subject, label: &str) -> anyhow::Result<String> {
    let rounds = setting("PLAIN_GO_ROUNDS", 5).max(1);
    let duration = Duration::from_millis(setting("PLAIN_GO_MILLIS", 1_500));
    let workerd = Runtime::workerd_with_database(WORKER).await?;
    for statement in SCHEMA {
        let setup = http_client().post(format!("http://{}/", workerd.addr));
        setup
            .json(&json!({"topic": "setup", "data": statement}))
            .send()
            .await?
            .error_for_status()?;
    }
    let own = Subject::start(&orama_binary(), "language: go").await?;
    let servers = [
        (own.node.addr(), own.node.pid(), &own.tenant.credential),
        (
            other.node.addr(),
            other.node.pid(),
            &other.tenant.credential,
        ),
        (workerd.addr, workerd.pid(), &own.tenant.credential),
    ];
    let mut text = format!(
        "## Go without the SDK\n\n\
         [This function](plain-go/function.go) gets a fresh instance for each call. workerd runs \
         [the same in JavaScript](plain-go/workerd.js) in one isolate, without the secret and the publish. The figures are \
         the CPU time of the server's process on {CONNECTIONS} connections: medians of {rounds} interleaved rounds of \
         {duration:?}, after one round to warm up.\n\n\
         | CPU time per call | Orama | {label} | Ratio | workerd | Ratio |\n|---|---|---|---|---|---|\n"
    );
    let mut headlines = String::new();
    for (name, input, output) in cases() {
        let mut samples = servers.map(|_| Vec::new());
        for round in 0..=rounds {
            for ((addr, pid, credential), samples) in servers.into_iter().zip(&mut samples) {
                let request = Request::post(PATH, credential, input.to_string().as_bytes())
                    .expecting(output.to_string().as_bytes());
                let before = cpu_seconds(pid)?;
                let count = measure(addr, &request, CONNECTIONS, duration)
                    .await?
                    .latencies
                    .len();
                if round > 0 {
                    samples.push((cpu_seconds(pid)? - before) / count as f64);
                }
            }
        }
        let seconds = samples.map(median);
        let of_other = seconds[0] / seconds[1];
        let of_workerd = seconds[0] / seconds[2];
        let [own, other, baseline] = seconds.map(|it| format_duration(Duration::from_secs_f64(it)));
        writeln!(
            text,
            "| {name} | {own} | {other} | {of_other:.2} | {baseline} | {of_workerd:.2} |"
        )?;
        headlines += &COMPARISON.headline(&format!("Go without the SDK: {name}"), of_workerd);
    }
    Ok(format!("{text}\n{headlines}"))
}
