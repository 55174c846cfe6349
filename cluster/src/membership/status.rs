//! The state of the groups, as this node and as all members see it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use orama_proto::api::{ClusterGroup, ClusterNode, ClusterStatus, UnusableReplica};
use orama_proto::topology::{Member, NodeState, Topology};
use orama_proto::{GroupId, NodeId};

use super::core::Core;
use super::survey::Survey;
use super::wire::{Request, Response};
use super::{
    damage, diverged, erasure, handover, health, locations, network_health, progress, reports,
};
use orama_raft::GroupView;

/// How long members may take to report their groups.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// The groups that run here or have failed recently, `meta` first.
pub(super) fn local_views(core: &Core) -> Vec<(GroupId, GroupView)> {
    let groups = (1..=core.meta.topology().data_groups).map(GroupId);
    let data = groups.filter_map(|id| match core.groups.get(id) {
        Some(group) => Some((id, group.view())),
        None if core.has_failed(id) => {
            let view = GroupView {
                stopped: true,
                ..GroupView::default()
            };
            Some((id, view))
        }
        None => None,
    });
    let meta = (GroupId::META, core.meta_group.view());
    std::iter::once(meta).chain(data).collect()
}

/// Each member's view of each group.
pub(super) struct Views {
    all: Vec<(NodeId, GroupId, GroupView)>,
    /// The members that did not respond.
    silent: BTreeSet<NodeId>,
}

/// Collects the views of all members.
pub(super) async fn views(core: &Core, within: Duration) -> Views {
    let topology = core.meta.topology();
    let others = core.linked_others(&topology);
    let responses = core.call_all(&others, &Request::Views, within).await;
    let mut silent = BTreeSet::from_iter(topology.nodes.keys().copied());
    let mut all = Vec::new();
    let own = (core.node, Response::Views(local_views(core)));
    for (node, response) in std::iter::once(own).chain(responses) {
        if let Response::Views(views) = response {
            all.extend(views.into_iter().map(|(group, view)| (node, group, view)));
            silent.remove(&node);
        }
    }
    Views { all, silent }
}

impl Views {
    /// The replicas that have stopped.
    pub(super) fn stopped(&self) -> BTreeSet<(GroupId, NodeId)> {
        let stopped = self.all.iter().filter(|(_, _, view)| view.stopped);
        stopped.map(|(node, group, _)| (*group, *node)).collect()
    }

    /// Picks the most reliable view of each group. A running replica is preferred, since a stopped one keeps its last
    /// view for ever. Then comes a leader's own view, and then the highest term.
    pub(super) fn best(&self) -> BTreeMap<GroupId, (NodeId, GroupView)> {
        let mut best: BTreeMap<GroupId, (NodeId, GroupView)> = BTreeMap::new();
        let rank =
            |node: NodeId, v: &GroupView| (!v.stopped, v.leader == Some(node), v.term, v.applied);
        for (node, group, view) in &self.all {
            let current = best.get(group);
            if current.is_none_or(|(other, current)| rank(*node, view) > rank(*other, current)) {
                best.insert(*group, (*node, view.clone()));
            }
        }
        best
    }

    /// Data groups as their leaders see them.
    pub(super) fn of_leaders(&self) -> BTreeMap<GroupId, GroupView> {
        let best = self.best().into_iter();
        let led = best.filter(|(group, (node, view))| {
            *group != GroupId::META && view.leader == Some(*node) && !view.stopped
        });
        led.map(|(group, (_, view))| (group, view)).collect()
    }
}

/// Data groups as their leaders see them.
pub(super) async fn leaders(core: &Core, within: Duration) -> BTreeMap<GroupId, GroupView> {
    views(core, within).await.of_leaders()
}

/// The best view of each group with its survey, and the members that did not respond.
async fn survey_groups(
    core: &Core,
    within: Duration,
) -> (
    BTreeMap<GroupId, GroupView>,
    BTreeMap<GroupId, Survey>,
    BTreeSet<NodeId>,
) {
    let views = views(core, within).await;
    let stopped = views.stopped();
    let mut best = BTreeMap::new();
    for (group, (_, mut view)) in views.best() {
        // Followers name a stopped leader until they have elected another.
        view.leader = view
            .leader
            .filter(|leader| !stopped.contains(&(group, *leader)));
        best.insert(group, view);
    }
    // No member that responded has a replica of the other groups.
    for group in core.meta.topology().groups.keys() {
        best.entry(*group).or_default();
    }
    let surveys = reports::survey_all(core, &best, within).await;
    (best, surveys, views.silent)
}

/// What a leaving member waits for in its groups.
fn waiting_in_groups(
    core: &Core,
    topology: &Topology,
    node: NodeId,
    views: &BTreeMap<GroupId, GroupView>,
    surveys: &BTreeMap<GroupId, Survey>,
) -> Vec<String> {
    let mut waiting = Vec::new();
    for ((group, view), survey) in views.iter().zip(surveys.values()) {
        let reasons = if *group != GroupId::META {
            handover::waiting_in_group(core, topology, node, *group, view, survey)
        } else if view.voters.contains(&node) {
            handover::waiting_in_meta(topology, survey)
        } else {
            Vec::new()
        };
        for reason in reasons {
            if !waiting.contains(&reason) {
                waiting.push(reason);
            }
        }
    }
    waiting
}

fn unusable_replicas(view: &GroupView, survey: &Survey) -> Vec<UnusableReplica> {
    let members = view.voters.union(&view.learners);
    let unusable = members.filter_map(|node| {
        Some(UnusableReplica {
            node: node.to_string(),
            defect: survey.defect(*node)?,
            fenced: handover::describe_fenced(survey, *node),
        })
    });
    unusable.collect()
}

/// The cluster's status as operators see it.
pub(super) async fn status(core: &Core, deadline: Instant) -> ClusterStatus {
    let within = deadline
        .saturating_duration_since(Instant::now())
        .min(REQUEST_TIMEOUT);
    let initial_topology = core.meta.topology();
    let (
        groups,
        mut handovers,
        mut healths,
        mut locations,
        mut overdue,
        mut faults,
        mut damage,
        network,
        diverged,
    ) = tokio::join!(
        survey_groups(core, within),
        handover::gather(core, &initial_topology, within),
        health::gather(core, within),
        locations::gather(core, &initial_topology, within),
        erasure::gather(core, &initial_topology, within),
        progress::gather(core, &initial_topology, within),
        damage::gather(core, &initial_topology, within),
        network_health::problems(core, &initial_topology, within),
        async { diverged::gather(core, within).await.diverged }
    );
    let (best, surveys, silent) = groups;
    let topology = core.meta.topology();
    let linked = core.linked_nodes(&topology);
    // The leader's view takes priority over this node's last known leader.
    let meta = best.get(&GroupId::META).cloned().unwrap_or_default();
    let mut describe = |m: &Member| {
        let health = healths.remove(&m.id).unwrap_or_default();
        let location = locations.remove(&m.id).unwrap_or_default();
        let damage = damage.remove(&m.id).unwrap_or_default();
        let mut waiting_for = Vec::new();
        if m.state == NodeState::Leaving {
            if !linked.contains(&m.id) && !m.is_abandoned() {
                waiting_for.push(format!("{name} to return and hand over its data, or a new `orama cluster leave {name}` to give up on it", name = m.name));
            }
            waiting_for.extend(waiting_in_groups(core, &topology, m.id, &best, &surveys));
            waiting_for.extend(handovers.remove(&m.id).unwrap_or_default());
        }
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
            needed_bytes: health.needed_bytes,
            clock_ahead_ms: health.clock_ahead_ms,
            metadata_differ: health.metadata_differ,
            fault: faults.remove(&m.id),
            erasure_overdue: overdue.remove(&m.id).unwrap_or_default(),
            waiting_for,
            only_copy_of: Vec::new(),
            damaged: damage.damaged,
            lost_files: damage.lost_files,
            lacks_master_key: false,
        }
    };
    let mut nodes: Vec<ClusterNode> = topology.nodes.values().map(&mut describe).collect();
    nodes.sort_by(|a, b| a.name.cmp(&b.name));
    let mut workers: Vec<ClusterNode> = topology.workers.values().map(&mut describe).collect();
    workers.sort_by(|a, b| a.name.cmp(&b.name));
    let groups = (0..=topology.data_groups).map(GroupId).map(|group| {
        let mut view = best.get(&group).cloned().unwrap_or_default();
        let survey = surveys.get(&group).cloned().unwrap_or_default();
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
            unusable: unusable_replicas(&view, &survey),
            lost: survey.lost().iter().map(handover::describe).collect(),
        }
    });
    let name = |n: &NodeId| topology.nodes.get(n).map(|m| m.name.clone());
    let mut silent: Vec<String> = silent.iter().filter_map(name).collect();
    silent.sort();
    ClusterStatus {
        diverged,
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
