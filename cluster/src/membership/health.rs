//! Members' reports on their disks, clocks and metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::topology::Topology;
use orama_proto::{GroupId, NodeId, Timestamp};

use super::core::Core;
use super::wire::{Request, Response};
use orama_sql::disk::free_bytes;

/// How often the `meta` leader collects reports.
const CHECK_INTERVAL: Duration = Duration::from_secs(15);
/// How long members may take to respond.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// The health of one member.
#[derive(Debug, Default)]
pub(super) struct Health {
    pub(super) free_bytes: Option<u64>,
    pub(super) needed_bytes: Option<u64>,
    /// How far the member's clock is ahead of this node's. `None` without a response.
    pub(super) clock_ahead_ms: Option<i64>,
    /// Whether the member's metadata differs from this node's at the same log index.
    pub(super) metadata_differ: bool,
}

/// Collects a report from every reachable member.
pub(super) async fn gather(core: &Core, within: Duration) -> BTreeMap<NodeId, Health> {
    let topology = core.meta.topology();
    let comparable = comparable(core, &topology);
    let linked = core.linked(&topology);
    let responses = linked.iter().map(|node| async {
        if *node == core.node {
            let local = Health {
                free_bytes: free_bytes(&core.disk),
                needed_bytes: space_needed(core),
                clock_ahead_ms: Some(0),
                metadata_differ: false,
            };
            return (*node, local);
        }
        let (mut health, needed, metadata_differ) = tokio::join!(
            disk_and_clock(core, *node, within),
            core.call(*node, &Request::SpaceNeeded, within),
            async { comparable.contains(node) && metadata_differs(core, *node, within).await }
        );
        health.metadata_differ = metadata_differ;
        if let Ok(Response::SpaceNeeded(bytes)) = needed {
            health.needed_bytes = bytes;
        }
        (*node, health)
    });
    let responses = futures::future::join_all(responses).await;
    responses.into_iter().collect()
}

/// The free disk space that this node's replicas need to catch up, while it has less.
pub(super) fn space_needed(core: &Core) -> Option<u64> {
    let ids = (0..=core.meta.topology().data_groups).map(GroupId);
    let needs = ids.filter_map(|id| core.groups.get(id)?.space_needed());
    needs.reduce(u64::saturating_add)
}

async fn disk_and_clock(core: &Core, node: NodeId, within: Duration) -> Health {
    let began = Instant::now();
    let sent_at = Timestamp::of_machine();
    match core.call(node, &Request::Health, within).await {
        Ok(Response::Health { free_bytes, now }) => {
            // Assume that the peer read its clock halfway through the round trip.
            let local_time = sent_at.0 + began.elapsed().as_micros() as u64 / 2;
            Health {
                free_bytes,
                clock_ahead_ms: Some((now.0 as i64 - local_time as i64) / 1_000),
                ..Health::default()
            }
        }
        _ => Health::default(),
    }
}

/// The members whose metadata hash must equal this node's. Another release may encode the same state differently.
fn comparable(core: &Core, topology: &Topology) -> BTreeSet<NodeId> {
    let linked = core.linked_others(topology);
    let has_same_version = |node: &NodeId| {
        let member = topology.nodes.get(node);
        member.is_some_and(|m| m.version == core.options.version)
    };
    linked.into_iter().filter(has_same_version).collect()
}

async fn metadata_differs(core: &Core, node: NodeId, within: Duration) -> bool {
    let (after, hash) = core.meta_group.latest_hash();
    let request = Request::MetadataHash { after };
    let response = core.call(node, &request, within).await;
    matches!(response, Ok(Response::MetadataHash(Some(peer_hash))) if peer_hash != hash)
}

/// On the `meta` leader, monitors the clocks and metadata of all members for alerts.
pub(super) async fn run(core: Arc<Core>) {
    let mut logged = BTreeSet::new();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let healths = if core.meta_group.view().leader == Some(core.node) {
            gather(&core, CHECK_TIMEOUT).await
        } else {
            BTreeMap::new()
        };
        let clocks = || healths.values().filter_map(|h| h.clock_ahead_ms);
        let skew = clocks().max().unwrap_or(0) - clocks().min().unwrap_or(0);
        core.metrics.clocks_apart.set(skew as f64 / 1_000.0);
        let differing: BTreeSet<NodeId> = healths
            .iter()
            .filter(|(_, health)| health.metadata_differ)
            .map(|(node, _)| *node)
            .collect();
        core.metrics
            .metadata_differ
            .set(i64::try_from(differing.len()).unwrap_or(i64::MAX));
        for node in differing.difference(&logged) {
            tracing::error!(%node, "a member's metadata differs from that of this node, the leader: restart whichever \
                node is wrong with an empty data directory");
        }
        logged = differing;
    }
}
