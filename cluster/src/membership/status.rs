//! The state of the groups, as this node and as all members see it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use orama_proto::api::{ClusterGroup, ClusterNode, ClusterStatus};
use orama_proto::topology::Member;
use orama_proto::{GroupId, NodeId};

use super::core::Core;
use super::wire::{Request, Response};
use super::{erasure, health, locations, network_health};
use orama_raft::GroupView;

/// How long members may take to report their groups.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// The groups that run here, `meta` first.
pub(super) fn local_views(core: &Core) -> Vec<(GroupId, GroupView)> {
    let groups = (1..=core.meta.topology().data_groups).map(GroupId);
    let data = groups.filter_map(|g| Some((g, core.groups.get(g)?.view())));
    let meta = (GroupId::META, core.meta_group.view());
    std::iter::once(meta).chain(data).collect()
}

/// Collects each member's view of each group, and the members that did not respond.
async fn gather(
    core: &Core,
    within: Duration,
) -> (Vec<(NodeId, GroupId, GroupView)>, BTreeSet<NodeId>) {
    let topology = core.meta.topology();
    let members = topology.nodes.keys().copied();
    let others: Vec<NodeId> = members.filter(|n| *n != core.node).collect();
    let linked = core.linked(&topology);
    let responses = others.iter().map(|node| async {
        match linked.contains(node) {
            true => core.call(*node, &Request::Views, within).await.ok(),
            false => None,
        }
    });
    let responses = futures::future::join_all(responses).await;
    let mut silent = BTreeSet::new();
    let local_views = local_views(core).into_iter();
    let mut views: Vec<_> = local_views.map(|(g, v)| (core.node, g, v)).collect();
    for (node, response) in others.into_iter().zip(responses) {
        if let Some(Response::Views(peer_views)) = response {
            views.extend(peer_views.into_iter().map(|(g, v)| (node, g, v)));
        } else {
            silent.insert(node);
        }
    }
    (views, silent)
}

/// Picks the most reliable view of each group. A leader's own view is preferred, and then the highest term.
fn best(views: Vec<(NodeId, GroupId, GroupView)>) -> BTreeMap<GroupId, (NodeId, GroupView)> {
    let mut best: BTreeMap<GroupId, (NodeId, GroupView)> = BTreeMap::new();
    let rank = |node: NodeId, v: &GroupView| (v.leader == Some(node), v.term, v.applied);
    for (node, group, view) in views {
        let current = best.get(&group);
        if current.is_none_or(|(other, current)| rank(node, &view) > rank(*other, current)) {
            best.insert(group, (node, view));
        }
    }
    best
}

/// Data groups as their leaders see them.
pub(super) async fn leaders(core: &Core, within: Duration) -> BTreeMap<GroupId, GroupView> {
    let (views, _) = gather(core, within).await;
    best(views)
        .into_iter()
        .filter(|(group, (node, view))| *group != GroupId::META && view.leader == Some(*node))
        .map(|(group, (_, view))| (group, view))
        .collect()
}

/// The cluster's status as operators see it.
pub(super) async fn status(core: &Core, deadline: Instant) -> ClusterStatus {
    let within = deadline.saturating_duration_since(Instant::now());
    let within = within.min(REQUEST_TIMEOUT);
    let initial_topology = core.meta.topology();
    let ((views, silent), mut healths, mut locations, mut overdue, network) = tokio::join!(
        gather(core, within),
        health::gather(core, within),
        locations::gather(core, &initial_topology, within),
        erasure::gather(core, &initial_topology, within),
        network_health::problems(core, &initial_topology, within)
    );
    let mut best = best(views);
    let topology = core.meta.topology();
    let linked = core.linked_nodes(&topology);
    // The leader's view takes priority over this node's last known leader.
    let meta = best
        .get(&GroupId::META)
        .map(|(_, v)| v.clone())
        .unwrap_or_default();
    let mut describe = |m: &Member| {
        let health = healths.remove(&m.id).unwrap_or_default();
        let location = locations.remove(&m.id).unwrap_or_default();
        ClusterNode {
            id: m.id.to_string(),
            name: m.name.clone(),
            addresses: m.addresses.clone(),
            role: if meta.leader == Some(m.id) {
                "leader"
            } else if meta.voters.contains(&m.id) {
                "voter"
            } else if topology.workers.contains_key(&m.id) {
                "worker"
            } else {
                "learner"
            }
            .into(),
            state: if linked.contains(&m.id) {
                m.state.as_str().into()
            } else {
                "unreachable".into()
            },
            version: m.version.clone(),
            zone: location.zone,
            machine: location.machine,
            load: None,
            free_bytes: health.free_bytes,
            clock_ahead_ms: health.clock_ahead_ms,
            metadata_differ: health.metadata_differ,
            erasure_overdue: overdue.remove(&m.id).unwrap_or_default(),
        }
    };
    let mut nodes: Vec<ClusterNode> = topology.nodes.values().map(&mut describe).collect();
    nodes.sort_by(|a, b| a.name.cmp(&b.name));
    let mut workers: Vec<ClusterNode> = topology.workers.values().map(&mut describe).collect();
    workers.sort_by(|a, b| a.name.cmp(&b.name));
    let groups = (0..=topology.data_groups).map(GroupId);
    let groups = groups.map(|group| {
        let mut view = best.remove(&group).map(|(_, v)| v).unwrap_or_default();
        // Omit workers from the learners: they replicate the metadata, but no group depends on them.
        view.learners
            .retain(|node| !topology.workers.contains_key(node));
        let ids = |nodes: &BTreeSet<NodeId>| nodes.iter().map(NodeId::to_string).collect();
        ClusterGroup {
            id: group.0,
            name: group.to_string(),
            leader: view.leader.map(|n| n.to_string()),
            term: view.term,
            last: view.last,
            applied: view.applied,
            voters: ids(&view.voters),
            learners: ids(&view.learners),
        }
    });
    let name = |n: &NodeId| topology.nodes.get(n).map(|m| m.name.clone());
    let mut silent: Vec<String> = silent.iter().filter_map(name).collect();
    silent.sort();
    ClusterStatus {
        cluster_id: match (&core.mesh, topology.cluster) {
            (Some(_), Some(cluster)) => cluster.to_string(),
            _ => String::new(),
        },
        epoch: topology.epoch,
        answered_by: core.options.name.clone(),
        nodes,
        workers,
        groups: groups.collect(),
        silent,
        network,
    }
}
