//! Whether adding a node adds capacity: one member and up to seven workers, each with a CPU quota. Appends to
//! `benches/RESULTS.md`.
//!
//! `cargo build --release --workspace --bins && cargo run --release -p orama-benches --bin scaling`
//!
//! It needs root, to create cgroups. Arguments choose sections, which are then only printed: `sizes`, `unequal`,
//! `overload`, `connections`, `echo`. The last needs `ORAMA_OLDER`, the binary to compare with. `SCALING_SECONDS` (6)
//! is the time for each figure. `SCALING_NODES` and `SCALING_MICROS` restrict `sizes` to one cluster size and one CPU
//! time, and `SCALING_PERCENT` sets its quota in percent of a core.

#[path = "scaling/connections.rs"]
mod connections;
#[path = "scaling/echo.rs"]
mod echo;
#[path = "scaling/limited_cluster.rs"]
mod limited_cluster;
#[path = "scaling/overload.rs"]
mod overload;
#[path = "scaling/throughput.rs"]
mod throughput;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, bail};
use orama_benches::report::Report;
use orama_tests::setting;

const SECTIONS: [&str; 5] = ["sizes", "unequal", "overload", "connections", "echo"];

fn main() -> ExitCode {
    orama_benches::run("scaling", all())
}

/// How long each figure is measured.
fn length() -> Duration {
    Duration::from_secs(setting("SCALING_SECONDS", 6))
}

async fn all() -> anyhow::Result<()> {
    let chosen: Vec<String> = std::env::args().skip(1).collect();
    let sections = match chosen.is_empty() {
        true => SECTIONS.to_vec(),
        false => chosen.iter().map(String::as_str).collect(),
    };
    let mut report = Report::new("Scaling: nodes with CPU quotas on one machine", "scaling");
    let speed = limited_cluster::calibrate().await;
    for name in sections {
        let section = match name {
            "sizes" => throughput::sizes(speed).await,
            "unequal" => throughput::unequal(speed).await,
            "overload" => overload::section(speed).await,
            "connections" => connections::section().await,
            "echo" => echo::section().await,
            other => bail!("no section is named {other:?}; there are {SECTIONS:?}"),
        };
        report.push(&section.with_context(|| name.to_owned())?);
    }
    report.print();
    match chosen.is_empty() {
        true => report.append(),
        false => Ok(()),
    }
}
