//! Instructions per invocation, counted by callgrind. Counts vary by one percent between runs, where times vary by a
//! third. Counts of different build profiles are not comparable.

pub(crate) mod http;

use std::fmt::Write as _;
use std::process::Command;

use anyhow::{Context as _, ensure};
use orama_benches::in_process::{StartMode, calls};
use orama_tests::guests;

/// The invocation counts of two runs. Subtracting one run's instructions from the other's removes the cost of startup.
const CALLS: [u64; 2] = [1_000, 3_000];
const INPUT: &[u8] = br#"{"name":"World"}"#;
const GUESTS: [&str; 2] = ["WAT", "C"];

pub(crate) async fn section() -> anyhow::Result<String> {
    tokio::task::spawn_blocking(count).await?
}

/// The process that callgrind counts.
pub(crate) fn call(guest: &str, count: usize) -> anyhow::Result<()> {
    let wasm = match guest {
        "C" => guests::c("echo"),
        _ => guests::echo(),
    };
    calls(&wasm, INPUT, StartMode::Initialize, count).map(drop)
}

fn count() -> anyhow::Result<String> {
    let mut text = String::from(
        "## Instructions per invocation\n\n\
         Callgrind counts an echo of 16 bytes without HTTP. Up to a third of the instructions clear untouched \
         memory, because the kernel does not report written pages under Valgrind.\n\n| Guest | Instructions |\n\
         |---|---|\n",
    );
    for guest in GUESTS {
        let [few, many] = CALLS.map(|calls| count_run(guest, calls));
        // Each run makes 10% more invocations as a warm-up.
        let calls = (CALLS[1] - CALLS[0]) * 11 / 10;
        writeln!(text, "| {guest} | {} |", (many? - few?) / calls)?;
    }
    Ok(text)
}

/// Returns the instruction count of a whole run.
fn count_run(guest: &str, calls: u64) -> anyhow::Result<u64> {
    let output = Command::new("valgrind")
        .args(["--tool=callgrind", "--callgrind-out-file=/dev/null"])
        .arg(std::env::current_exe()?)
        .args(["--invoke", guest, &calls.to_string()])
        .env("RUST_LIB_BACKTRACE", "0")
        .output()
        .context("no valgrind on PATH")?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{stderr}");
    let collected = stderr
        .lines()
        .find_map(|line| line.split("Collected :").nth(1))
        .with_context(|| format!("callgrind counted nothing: {stderr}"))?;
    Ok(collected.trim().parse()?)
}
