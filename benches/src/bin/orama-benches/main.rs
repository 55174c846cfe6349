//! Runs benchmarks. `benches/run` installs the baselines, builds the binaries and starts this program.
//!
//! `orama-benches NAME...` runs and prints the named benchmarks, or groups such as `sql`. Without a name, it runs all
//! of `PAGE` and writes `benches/RESULTS.md`. Each module lists the environment variables for longer runs.
//! `BENCHES_TIMEOUT_SECONDS` (1800) limits each benchmark.

mod breadth;
mod cache;
mod cluster;
mod cold_start;
mod durable_objects;
mod events;
mod idle;
mod instructions;
mod invocation;
mod javascript;
mod languages;
mod large_database;
mod limits;
mod log_engine;
mod messenger;
mod pages;
mod plain_go;
mod pubsub;
mod restore;
mod save;
mod scaling;
mod shop;
mod sql;
mod storage;
mod websockets;
mod workflows;

use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use futures::future::LocalBoxFuture;
use orama_benches::report::{Page, Run};
use orama_tests::{raise_open_files, setting};

/// A name, and the function that measures and returns Markdown.
type Benchmark = (
    &'static str,
    fn() -> LocalBoxFuture<'static, anyhow::Result<String>>,
);

/// The benchmarks in `benches/RESULTS.md`, in order. Those with a row in its summary run twice.
const PAGE: &[Benchmark] = &[
    ("shop", || Box::pin(shop::section())),
    ("plain_go", || Box::pin(plain_go::section())),
    ("breadth", || Box::pin(breadth::section())),
    ("pages", || Box::pin(pages::section())),
    ("cold_start", || Box::pin(cold_start::section())),
    ("save", || Box::pin(save::section())),
    ("javascript", || Box::pin(javascript::section())),
    ("sql/writes", || Box::pin(sql::writes::section())),
    ("sql/databases", || Box::pin(sql::databases::section())),
    ("cache", || Box::pin(cache::section())),
    ("storage", || Box::pin(storage::section())),
    ("events", || Box::pin(events::section())),
    ("workflows", || Box::pin(workflows::section())),
    ("durable_objects/calls", || {
        Box::pin(durable_objects::calls::section())
    }),
    ("durable_objects/memory", || {
        Box::pin(durable_objects::memory::section())
    }),
    ("durable_objects/sockets", || {
        Box::pin(durable_objects::sockets::section())
    }),
    ("idle", || Box::pin(idle::section())),
    ("messenger", || Box::pin(messenger::section())),
    ("pubsub/fan_out", || Box::pin(pubsub::fan_out::section())),
    ("scaling/sizes", || Box::pin(scaling::throughput::sizes())),
    ("scaling/sql", || Box::pin(scaling::with_sql::section())),
    ("scaling/new_worker", || {
        Box::pin(scaling::new_worker::section())
    }),
];

/// The benchmarks that run only by name.
const BY_NAME: &[Benchmark] = &[
    ("invocation/http", || {
        Box::pin(invocation::over_http::section())
    }),
    ("invocation/in_process", || {
        Box::pin(invocation::in_process::section())
    }),
    ("invocation/waiting", || {
        Box::pin(invocation::waiting::sleeping())
    }),
    ("instructions", || Box::pin(instructions::section())),
    ("instructions/http", || {
        Box::pin(instructions::http::section())
    }),
    ("invocation/restart", || {
        Box::pin(invocation::waiting::restart())
    }),
    ("languages", || Box::pin(languages::section())),
    ("javascript/many", || Box::pin(javascript::many_scripts())),
    ("websockets", || Box::pin(websockets::section())),
    ("sql/migration", || Box::pin(sql::migration::section())),
    ("sql/reads", || Box::pin(sql::reads::section())),
    ("sql/search", || Box::pin(sql::search::section())),
    ("sql/transfers", || Box::pin(sql::transfers::section())),
    ("workflows/steps", || Box::pin(workflows::steps())),
    ("workflows/retention", || {
        Box::pin(workflows::retention::section())
    }),
    ("cluster/forwarding", || {
        Box::pin(cluster::forwarding::section())
    }),
    ("cluster/idle", || Box::pin(cluster::idle::section())),
    ("limits", || Box::pin(limits::section())),
    ("scaling/unequal", || {
        Box::pin(scaling::throughput::unequal())
    }),
    (
        "scaling/overload",
        || Box::pin(scaling::overload::section()),
    ),
    ("overload/one", || Box::pin(scaling::goodput::one_node())),
    ("overload/three", || {
        Box::pin(scaling::goodput::three_nodes())
    }),
    ("scaling/connections", || {
        Box::pin(scaling::connections::section())
    }),
    ("large/database", || Box::pin(large_database::section())),
    ("restore", || Box::pin(restore::section())),
    ("log_engine", || Box::pin(log_engine::section())),
    (
        "invocation/older",
        || Box::pin(invocation::older::section()),
    ),
    ("plain_go/older", || Box::pin(plain_go::older())),
    ("scaling/older", || Box::pin(scaling::older::section())),
    ("sql/older", || Box::pin(sql::older::section())),
];

fn main() -> ExitCode {
    raise_open_files();
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    match dispatch(&args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("orama-benches: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn dispatch(args: &[&str]) -> anyhow::Result<()> {
    match args {
        [] => write_page(),
        // These internal options are used when the binary starts itself as a child process.
        ["--measure", name, file] => measure(name, file),
        ["--load", address, path, seconds] => {
            runtime()?.block_on(invocation::generate(address, path, seconds))
        }
        ["--static-server"] => invocation::serve_static(),
        ["--websocket-server"] => websockets::bare(),
        ["--invoke", guest, count] => instructions::call(guest, count.parse()?),
        names => run_all(&select(names)?, run_isolated),
    }
}

fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
}

fn names(benchmarks: &[Benchmark]) -> Vec<&'static str> {
    benchmarks.iter().map(|benchmark| benchmark.0).collect()
}

/// Expands groups, and rejects unknown names before anything runs.
fn select(wanted: &[&str]) -> anyhow::Result<Vec<&'static str>> {
    let known = [names(PAGE), names(BY_NAME)].concat();
    let mut selected = Vec::new();
    for &word in wanted {
        if let Some(&name) = known.iter().find(|name| **name == word) {
            selected.push(name);
            continue;
        }
        let before = selected.len();
        let group = format!("{word}/");
        // A group leaves out the comparison that needs another binary.
        let members = known
            .iter()
            .copied()
            .filter(|name| name.starts_with(&group) && !name.ends_with("/older"));
        selected.extend(members);
        ensure!(
            selected.len() > before,
            "unknown benchmark {word:?}; choose from {}",
            known.join(", ")
        );
    }
    Ok(selected)
}

/// Prints each section as it finishes, and continues after a failure.
fn run_all(names: &[&str], section: impl Fn(&str) -> anyhow::Result<String>) -> anyhow::Result<()> {
    let mut failed = Vec::new();
    for &name in names {
        let started_at = Instant::now();
        eprintln!("{name}: running");
        match section(name) {
            Ok(text) => println!("{text}"),
            Err(error) => {
                eprintln!("{name}: FAILED: {error:#}");
                failed.push(name);
            }
        }
        eprintln!("{name}: {:.0?}", started_at.elapsed());
    }
    ensure!(failed.is_empty(), "failed: {}", failed.join(", "));
    Ok(())
}

fn write_page() -> anyhow::Result<()> {
    let page = Page::open()?;
    let names = names(PAGE);
    let run = |run, names| run_all(names, |name| page.section(name, run, || run_isolated(name)));
    let first = run(Run::First, &names);
    let mut repeated = names.clone();
    repeated.retain(|name| page.has_headlines(name));
    let outcome = first.and(run(Run::Second, &repeated));
    let draft = page.assemble(&names)?;
    outcome.with_context(|| format!("the incomplete page is {}", draft.display()))?;
    Page::publish(&draft)
}

/// Runs a benchmark in a child process, so that its panics, threads and memory do not affect the others.
fn run_isolated(name: &str) -> anyhow::Result<String> {
    let file = tempfile::NamedTempFile::new()?;
    let status = Command::new(std::env::current_exe()?)
        .args(["--measure", name])
        .arg(file.path())
        // Disable error backtraces, as a real node does.
        .env("RUST_LIB_BACKTRACE", "0")
        .status()?;
    ensure!(status.success(), "{status}");
    Ok(std::fs::read_to_string(file.path())?)
}

fn measure(name: &str, file: &str) -> anyhow::Result<()> {
    let found = PAGE
        .iter()
        .chain(BY_NAME)
        .find(|benchmark| benchmark.0 == name);
    let (_, section) = found.context("unknown benchmark")?;
    let limit = Duration::from_secs(setting("BENCHES_TIMEOUT_SECONDS", 1_800));
    let text = runtime()?.block_on(async { tokio::time::timeout(limit, section()).await })??;
    Ok(std::fs::write(file, text)?)
}
