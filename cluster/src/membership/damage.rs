//! Collects the damaged databases and lost files that nodes know of, for the cluster's status.

use std::collections::BTreeMap;
use std::time::Duration;

use orama_proto::NodeId;
use orama_proto::topology::Topology;
use serde::{Deserialize, Serialize};

use super::core::Core;
use super::handover;
use super::wire::{Request, Response};

/// The length of each list. The metrics have the totals.
const LISTED_MAX: usize = 20;

/// Phrases for the operator. Nodes exchange it, so its fields and their order are a wire format.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DamageReport {
    pub(super) damaged: Vec<String>,
    pub(super) lost_files: Vec<String>,
}

pub(super) fn own(core: &Core) -> DamageReport {
    DamageReport {
        damaged: core
            .data
            .damaged()
            .iter()
            .take(LISTED_MAX)
            .map(handover::describe)
            .collect(),
        lost_files: core.handovers.lost().into_iter().take(LISTED_MAX).collect(),
    }
}

/// The reports of all members and workers that respond.
pub(super) async fn gather(
    core: &Core,
    topology: &Topology,
    within: Duration,
) -> BTreeMap<NodeId, DamageReport> {
    let peers = core.linked_peers(topology);
    let mut reports = BTreeMap::new();
    for (node, response) in core.call_all(&peers, &Request::Damage, within).await {
        if let Response::Damage(report) = response {
            reports.insert(node, report);
        }
    }
    reports.insert(core.node, own(core));
    reports
}
