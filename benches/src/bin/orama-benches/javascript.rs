//! JavaScript functions compared with `workerd`, and the cost of many functions on one node.
//!
//! `JAVASCRIPT_ROUNDS` (5), `JAVASCRIPT_SECONDS` (2) and `JAVASCRIPT_SCRIPTS` (200) set the length.

use std::fmt::Write as _;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::ensure;
use orama_benches::load::{self, Request};
use orama_benches::report::Comparison;
use orama_benches::runtimes::Runtime;
use orama_benches::statistics::{format_duration, median};
use orama_tests::{Deploy, Node, guests, setting};

const CONNECTIONS: usize = 32;
const BODY: &[u8] = br#"{"name":"World"}"#;
const MIB: u64 = 1024 * 1024;
const COMPARISON: Comparison = Comparison {
    measure: "requests/s",
    baseline: "workerd",
    method: "[Two threads against one](#javascript)",
};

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

async fn start_node() -> Node {
    let builder = Node::builder().env("ORAMA_HTTP_THREADS", "2");
    builder.env("ORAMA_LOG", "warn").start().await
}

pub(crate) async fn section() -> anyhow::Result<String> {
    let node = start_node().await;
    let tenant = node.tenant("bench").await;
    let rounds = setting("JAVASCRIPT_ROUNDS", 5);
    let duration = Duration::from_secs(setting("JAVASCRIPT_SECONDS", 2));
    let mut table = format!(
        "## JavaScript\n\n\
         A node with two threads and a workerd process with one run the same code on {CONNECTIONS} keep-alive \
         connections. Medians of {rounds} rounds of {} s.\n\n\
         | Function | Requests/s | workerd | Ratio |\n|---|---|---|---|\n",
        duration.as_secs()
    );
    let mut headlines = String::new();
    for (name, source, baseline) in [
        ("JSON echo, `fetch` handler", ECHO, ECHO),
        ("JSON echo, plain function", PLAIN_ECHO, ECHO),
        ("Primes below 30,000", PRIMES, PRIMES),
    ] {
        let workerd = Runtime::workerd(baseline).await?;
        tenant
            .deploy(Deploy::new("script", &guests::script(source)))
            .await;
        let to_node = Request::post("/v1/functions/script/invoke", &tenant.credential, BODY);
        let to_workerd = Request::send("POST", "/", None, BODY);
        let mut rates = Vec::new();
        let mut baseline_rates = Vec::new();
        let mut ratios = Vec::new();
        for _ in 0..rounds {
            let baseline = load::measure(workerd.addr, &to_workerd, CONNECTIONS, duration).await?;
            let measured = load::measure(node.addr(), &to_node, CONNECTIONS, duration).await?;
            rates.push(measured.per_second);
            baseline_rates.push(baseline.per_second);
            ratios.push(measured.per_second / baseline.per_second);
        }
        let [rate, baseline, ratio] = [rates, baseline_rates, ratios].map(median);
        writeln!(
            table,
            "| {name} | {rate:.0} | {baseline:.0} | **{ratio:.2}** |"
        )?;
        headlines += &COMPARISON.headline(&format!("JavaScript: {name}"), ratio);
    }
    Ok(format!("{table}\n{headlines}"))
}

pub(crate) async fn many_scripts() -> anyhow::Result<String> {
    let node = start_node().await;
    let tenant = node.tenant("bench").await;
    let started_at = Instant::now();
    tenant
        .deploy(Deploy::new("first", &guests::script(ECHO)))
        .await;
    let first_deploy = format_duration(started_at.elapsed());

    let count = setting("JAVASCRIPT_SCRIPTS", 200);
    // Use a fresh namespace, because each is limited to 1,000 functions.
    let tenant = node.tenant("many").await;
    let call = async |n: u64| {
        let started_at = Instant::now();
        let reply = tenant.invoke(&format!("f{n}"), BODY).await;
        ensure!(reply.body == BODY, "f{n} returned {reply:?}");
        Ok(started_at.elapsed().as_secs_f64())
    };
    let mut deploys = vec![];
    let mut first_calls = vec![];
    let mut second_calls = vec![];
    let mut rounds = vec![];
    for n in 0..count {
        let module = guests::script(&format!("export const n = {n};\n{ECHO}"));
        let started_at = Instant::now();
        tenant.deploy(Deploy::new(&format!("f{n}"), &module)).await;
        deploys.push(started_at.elapsed().as_secs_f64());
        first_calls.push(call(n).await?);
        second_calls.push(call(n).await?);
    }
    for n in 0..count {
        rounds.push(call(n).await?);
    }
    let times = [deploys, first_calls, second_calls, rounds].map(median);
    let [deploy, first, second, round] =
        times.map(|time| format_duration(Duration::from_secs_f64(time)));
    let memory = node.resident_bytes() / MIB;
    let disk = disk_bytes(node.data_dir())? / MIB;
    Ok(format!(
        "## Many JavaScript functions\n\n\
         Each of {count} functions is deployed to one node and invoked twice over HTTP. Then all are invoked in \
         turn. Times are medians.\n\n| Measurement | Result |\n|---|---|\n\
         | First deploy on the node, which compiles the engine | {first_deploy} |\n| Later deploys | {deploy} |\n\
         | First invocation | {first} |\n| Second invocation | {second} |\n\
         | Invocation after all other functions have run | {round} |\n| Resident memory | {memory} MiB |\n\
         | Data directory | {disk} MiB |\n"
    ))
}

fn disk_bytes(dir: &Path) -> std::io::Result<u64> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        bytes += match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => disk_bytes(&entry.path())?,
            Ok(metadata) => metadata.blocks() * 512,
            // The node has removed it meanwhile.
            Err(_) => 0,
        };
    }
    Ok(bytes)
}
