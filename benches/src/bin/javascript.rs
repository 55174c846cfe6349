//! Functions in JavaScript beside the same ones on `workerd`, which must be on PATH (npm has it), and what many of
//! them cost. Appends to `benches/RESULTS.md`.
//!
//! `cargo build --release --workspace --bins && cargo run --release -p orama-benches --bin javascript`

use std::fmt::Write as _;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::ensure;
use orama_benches::figures::{median, shown};
use orama_benches::load::{self, Request};
use orama_benches::report::Report;
use orama_benches::workerd::Workerd;
use orama_tests::{Deploy, Node, Tenant, guests, setting};

const CONNECTIONS: usize = 32;
const BODY: &[u8] = br#"{"name":"World"}"#;
const MIB: u64 = 1024 * 1024;

const ECHO: &str =
    "export default { fetch: async (request) => Response.json(await request.json()) };";
const PLAIN_ECHO: &str = "export default (input) => input;";
const PRIMES: &str = "export default {
  fetch() {
    let count = 0;
    next: for (let n = 2; n < 30000; n++) {
      for (let factor = 2; factor * factor <= n; factor++) if (n % factor === 0) continue next;
      count++;
    }
    return Response.json(count);
  },
};";

fn main() -> ExitCode {
    orama_benches::run("javascript", compare())
}

async fn compare() -> anyhow::Result<()> {
    let builder = Node::builder().env("ORAMA_WORKERS", "2");
    let node = builder.env("ORAMA_LOG", "warn").start().await;
    let tenant = node.tenant("bench").await;
    let began = Instant::now();
    tenant
        .deploy(Deploy::new("first", &guests::script(ECHO)))
        .await;
    let first = shown(began.elapsed());

    let mut report = Report::new("JavaScript: one node beside workerd", "javascript");
    report.push(&beside_workerd(&node, &tenant).await?);
    let many = many_scripts(&node).await?;
    report.push(&format!(
        "{many}| the first deploy of a script on a node, which compiles the engine | {first} |\n"
    ));
    report.print();
    report.append()
}

async fn beside_workerd(node: &Node, tenant: &Tenant) -> anyhow::Result<String> {
    let rounds = setting("JAVASCRIPT_ROUNDS", 5);
    let length = Duration::from_secs(setting("JAVASCRIPT_SECONDS", 3));
    let mut table = format!(
        "## Requests\n\n{CONNECTIONS} keep-alive connections, in turns with one process of workerd, {} s each, median of {rounds}. Goal: the echo at least 1 of workerd.\n\n| script | req/s | workerd | of workerd |\n|---|---|---|---|\n",
        length.as_secs()
    );
    for (name, own, peer) in [
        ("JSON echo by `fetch`", ECHO, ECHO),
        ("JSON echo as a function", PLAIN_ECHO, ECHO),
        ("primes below 30,000", PRIMES, PRIMES),
    ] {
        let workerd = Workerd::start(peer).await?;
        tenant
            .deploy(Deploy::new("script", &guests::script(own)))
            .await;
        let to_node = Request::post("/v1/functions/script/invoke", &tenant.credential, BODY);
        let to_peer = Request::send("POST", "/", None, BODY);
        let (mut rates, mut peers, mut ratios) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..rounds {
            let peer = load::measure(workerd.addr, &to_peer, CONNECTIONS, length).await?;
            let ours = load::measure(node.addr(), &to_node, CONNECTIONS, length).await?;
            rates.push(ours.per_second);
            peers.push(peer.per_second);
            ratios.push(ours.per_second / peer.per_second);
        }
        let [rate, peer, ratio] = [rates, peers, ratios].map(median);
        writeln!(table, "| {name} | {rate:.0} | {peer:.0} | **{ratio:.2}** |")?;
    }
    Ok(table)
}

async fn many_scripts(node: &Node) -> anyhow::Result<String> {
    let count = setting("JAVASCRIPT_SCRIPTS", 1000);
    // A namespace has at most 1,000 functions.
    let tenant = node.tenant("many").await;
    let call = async |n: u64| {
        let began = Instant::now();
        let reply = tenant.invoke(&format!("f{n}"), BODY).await;
        ensure!(reply.body == BODY, "f{n} answered {reply:?}");
        Ok(began.elapsed().as_secs_f64())
    };
    let (mut deploys, mut firsts, mut seconds, mut rounds) = (vec![], vec![], vec![], vec![]);
    for n in 0..count {
        let module = guests::script(&format!("export const n = {n};\n{ECHO}"));
        let began = Instant::now();
        tenant.deploy(Deploy::new(&format!("f{n}"), &module)).await;
        deploys.push(began.elapsed().as_secs_f64());
        firsts.push(call(n).await?);
        seconds.push(call(n).await?);
    }
    for n in 0..count {
        rounds.push(call(n).await?);
    }
    let [deploy, first, second, round] =
        [deploys, firsts, seconds, rounds].map(|all| shown(Duration::from_secs_f64(median(all))));
    let (memory, disk) = (
        node.resident_bytes() / MIB,
        disk_bytes(node.data_dir())? / MIB,
    );
    Ok(format!(
        "## {count} scripts\n\nEach is deployed and called twice; then all are called in turn. Times are medians, over HTTP. Goals: a deploy under 1 s, the first call within 5 ms, 1,000 scripts under 1 GiB of memory.\n\n| | |\n|---|---|\n| a deploy | {deploy} |\n| the first call after it | {first} |\n| the second call | {second} |\n| a call when all others were called since | {round} |\n| resident memory of the node | {memory} MiB |\n| its data directory | {disk} MiB |\n"
    ))
}

fn disk_bytes(dir: &Path) -> std::io::Result<u64> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        bytes += match entry.metadata() {
            Ok(found) if found.is_dir() => disk_bytes(&entry.path())?,
            Ok(found) => found.blocks() * 512,
            // The node has removed it meanwhile.
            Err(_) => 0,
        };
    }
    Ok(bytes)
}
