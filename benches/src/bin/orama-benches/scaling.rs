//! Whether adding a node adds capacity: one member and up to seven workers, each with a CPU quota.
//!
//! It needs root, to create cgroups. `SCALING_SECONDS` (3) is the time for each measurement, and `SCALING_FULL=1` adds
//! more cluster sizes, functions and overload cases. `SCALING_NODES` and `SCALING_MICROS` restrict `scaling/sizes` to
//! one cluster size and one CPU time, and `SCALING_PERCENT` sets its quota in percent of a core.

pub(crate) mod connections;
pub(crate) mod goodput;
mod limited_cluster;
pub(crate) mod new_worker;
pub(crate) mod older;
pub(crate) mod overload;
pub(crate) mod throughput;
pub(crate) mod with_sql;

use std::time::Duration;

use orama_tests::setting;

fn duration() -> Duration {
    Duration::from_secs(setting("SCALING_SECONDS", 3))
}

/// Whether to measure the cases that the default run leaves out.
fn full() -> bool {
    setting("SCALING_FULL", 0) != 0
}
