//! Instructions of a whole node for one HTTP request. With `ORAMA_OLDER`, that binary is counted too.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use anyhow::ensure;
use orama_benches::load::{Connection, Request};
use orama_benches::statistics::median;
use orama_tests::{Deploy, Node, guests, orama_binary};
use tempfile::{NamedTempFile, TempPath};
use tokio::process::Command;

use super::INPUT;

const RUNS: usize = 5;
const REQUESTS: u32 = 1_000;
const FETCH_ECHO: &str =
    "export default { fetch: async (request) => Response.json(await request.json()) };";

/// Instructions per request.
#[derive(Clone, Copy, Default)]
struct Count {
    all_threads: f64,
    /// The busiest thread, which serves the requests.
    http_thread: f64,
}

pub(crate) async fn section() -> anyhow::Result<String> {
    let mut text = format!(
        "## Instructions per HTTP request\n\n\
         Callgrind counts the instructions of a node that echoes 16 bytes on one connection. Medians of {RUNS} runs of \
         {REQUESTS} requests. The other threads work by the clock, so their share varies with the machine's speed.\n\n\
         | Binary | WAT, HTTP thread | WAT, all threads | JavaScript, HTTP thread | JavaScript, all threads |\n\
         |---|---|---|---|---|\n"
    );
    let this = count(orama_binary()).await?;
    let cells = |counts: &[f64]| String::from_iter(counts.iter().map(|it| format!(" {it:.0} |")));
    writeln!(text, "| This |{}", cells(&this))?;
    if let Some(older) = std::env::var_os("ORAMA_OLDER") {
        let older = count(older.into()).await?;
        writeln!(text, "| Older |{}", cells(&older))?;
        let ratios = this
            .iter()
            .zip(&older)
            .map(|(this, older)| format!(" **{:.3}** |", this / older));
        writeln!(text, "| Ratio |{}", String::from_iter(ratios))?;
    }
    Ok(text)
}

/// Returns a row of the table.
async fn count(binary: PathBuf) -> anyhow::Result<Vec<f64>> {
    let dumps = tempfile::tempdir()?;
    let output = format!("--callgrind-out-file={}/dump", dumps.path().display());
    // Valgrind runs one thread at a time. With its default scheduling, a node's first election can time out.
    let wrapper = [
        "valgrind",
        "--quiet",
        "--fair-sched=yes",
        "--tool=callgrind",
        "--separate-threads=yes",
        &output,
    ];
    let preload = build_preload().await?;
    let node = Node::builder()
        .own_compiler()
        .env("LD_PRELOAD", preload.display().to_string())
        .binary(binary)
        .wrapper(wrapper.map(str::to_owned).into())
        .env("ORAMA_LOG", "warn")
        .env("ORAMA_HTTP_THREADS", "1")
        // Use a small pool: each instance reserves gigabytes of address space, which is scarce under Valgrind.
        .env("TEST_ORAMA_INSTANCES", "8")
        .start()
        .await;
    let tenant = node.tenant("bench").await;
    let mut medians = Vec::new();
    for (name, module) in [
        ("wat", guests::echo()),
        ("script", guests::script(FETCH_ECHO)),
    ] {
        tenant.deploy(Deploy::new(name, &module)).await;
        let path = format!("/v1/functions/{name}/invoke");
        let request = Request::post(&path, &tenant.credential, INPUT).expecting(INPUT);
        let mut connection = Connection::open(node.addr()).await?;
        let mut runs = Vec::new();
        for _ in 0..=RUNS {
            for _ in 0..REQUESTS {
                connection.exchange(&request).await?;
            }
            runs.push(since_last_dump(&node, dumps.path()).await?);
        }
        // Discard the first run, which includes the deploy.
        let runs = &runs[1..];
        medians.push(median(Vec::from_iter(runs.iter().map(|it| it.http_thread))));
        medians.push(median(Vec::from_iter(runs.iter().map(|it| it.all_threads))));
    }
    Ok(medians)
}

async fn build_preload() -> anyhow::Result<TempPath> {
    let library = NamedTempFile::new()?.into_temp_path();
    let source = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/src/bin/orama-benches/instructions/spawn.c"
    );
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-Wall", "-Werror", source, "-ldl", "-o"]);
    let output = compiler.arg(&library).output().await?;
    ensure!(output.status.success(), "{output:?}");
    Ok(library)
}

async fn since_last_dump(node: &Node, dumps: &Path) -> anyhow::Result<Count> {
    let mut vgdb = Command::new("vgdb");
    let output = vgdb
        .arg(format!("--pid={}", node.pid()))
        .arg("dump")
        .output()
        .await?;
    ensure!(output.status.success(), "{output:?}");
    let mut total = Count::default();
    for file in std::fs::read_dir(dumps)? {
        let path = file?.path();
        let dump = std::fs::read_to_string(&path)?;
        if let Some(count) = dump.lines().find_map(|line| line.strip_prefix("totals: ")) {
            let count = count.parse::<f64>()? / f64::from(REQUESTS);
            total.all_threads += count;
            total.http_thread = total.http_thread.max(count);
        }
        std::fs::remove_file(path)?;
    }
    ensure!(total.all_threads > 0.0, "callgrind wrote no dump");
    Ok(total)
}
