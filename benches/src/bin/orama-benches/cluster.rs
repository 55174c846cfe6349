//! Forwarding and idle Raft groups on three nodes.
//!
//! `CLUSTER_SECONDS` (2) is the time for each measurement.

pub(crate) mod forwarding;
pub(crate) mod idle;

use std::time::Duration;

use orama_tests::setting;

fn duration() -> Duration {
    Duration::from_secs(setting("CLUSTER_SECONDS", setting("MANY_NODES_SECONDS", 2)))
}
