//! Collects the damaged databases and lost files that nodes know of, for the cluster's status.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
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
    let linked = core.linked_nodes(topology);
    let calls = topology
        .all_nodes()
        .filter(|node| node.id != core.node && linked.contains(&node.id))
        .map(|node| async move {
            match core.call(node.id, &Request::Damage, within).await {
                Ok(Response::Damage(report)) => Some((node.id, report)),
                _ => None,
            }
        });
    let mut reports = BTreeMap::from_iter(join_all(calls).await.into_iter().flatten());
    reports.insert(core.node, own(core));
    reports
}
