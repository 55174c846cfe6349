//! The reconciliation loop on the `meta` leader. It manages the members of `meta`, and the placements and leaders
//! of data groups. It observes, takes one step and observes again, so a new leader can take over at any point.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::command::MetaCommand;
use orama_proto::topology::{NodeState, Topology};
use orama_proto::{GroupId, NodeId};

use super::core::Core;
use super::locations::{self, Locations};
use super::placement::{Action, ClusterView, plan};
use super::quorum::{MembershipPlanner, Step};
use super::wire::{Request, Response};
use super::{network_health, replicas, status, workers};
use orama_raft::Group;

/// How often the cluster is checked when no change is announced.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Pause between two steps.
const STEP_DELAY: Duration = Duration::from_millis(20);
/// How long one change of a group's members may take.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a group is left alone after its leader was moved.
const MOVED_LEADER_DELAY: Duration = Duration::from_secs(10);
/// How long members may take to report the state of their groups.
const VIEWS_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs as long as the node; idle on all but the leader of `meta`.
pub(super) async fn run(core: Arc<Core>) {
    let mut changes = core.meta.changes();
    let mut views = core.meta_group.views();
    let mut leading_since: Option<Instant> = None;
    let mut leader_moved_at: BTreeMap<GroupId, Instant> = BTreeMap::new();
    loop {
        let view = core.meta_group.view();
        core.metrics
            .voters
            .set(i64::try_from(view.voters.len()).unwrap_or(i64::MAX));
        if view.leader == Some(core.node) && !view.stopped {
            let since = *leading_since.get_or_insert_with(Instant::now);
            leader_moved_at.retain(|_, at| at.elapsed() < MOVED_LEADER_DELAY);
            if reconcile(&core, since, &mut leader_moved_at).await {
                tokio::time::sleep(STEP_DELAY).await;
                continue;
            }
        } else {
            leading_since = None;
        }
        tokio::select! {
            _ = changes.changed() => tokio::time::sleep(STEP_DELAY).await,
            _ = views.changed() => {}
            () = tokio::time::sleep(CHECK_INTERVAL) => {}
        }
    }
}

/// Checks the cluster once. Returns whether a step was taken.
async fn reconcile(
    core: &Core,
    since: Instant,
    leader_moved_at: &mut BTreeMap<GroupId, Instant>,
) -> bool {
    let topology = core.meta.topology();
    if topology.cluster.is_none() {
        return false;
    }
    if workers::remove_unreachable(core, &topology).await {
        return true;
    }
    let gone = core.replaceable(&topology, Some(since));
    let locations = locations::gather(core, &topology, VIEWS_TIMEOUT).await;
    if reconcile_meta_members(core, &topology, &gone, &locations).await {
        return true;
    }
    let groups = status::leaders(core, VIEWS_TIMEOUT).await;
    // The topology may have changed while the members were queried. That is safe: each placement carries the topology
    // epoch that it was planned for, and is rejected if that epoch is outdated.
    let linked = core.linked(&topology);
    let meta = core.meta_group.view();
    let view = ClusterView {
        topology: &topology,
        meta: &meta,
        groups: &groups,
        linked: &linked,
        gone: &gone,
        unfit: &network_health::unfit_for_balancing(core, &topology),
        locations: &locations,
        recently_moved: &leader_moved_at.keys().copied().collect(),
        replicas: core.options.replicas,
        complete: !topology.groups.is_empty() || meta.voters.len() >= core.initial_voters(),
    };
    let mut has_changed = false;
    for action in plan(&view) {
        if let Action::Remove(node) = action
            // An unreachable node is removed anyway, because its data cannot be copied.
            && let Ok(Response::RetryLater(why)) = core.call(node, &Request::Needed, STEP_TIMEOUT).await
        {
            tracing::debug!(%node, why, "a leaving node is still needed");
            continue;
        }
        let label = action.label();
        match execute(core, &topology, action.clone(), leader_moved_at).await {
            Ok(()) => {
                core.metrics.actions.with_label_values(&[label]).inc();
                tracing::info!(?action, "the cluster was changed");
                has_changed = true;
            }
            Err(why) => tracing::info!(?action, why, "a cluster change is postponed"),
        }
        // The remaining actions were planned on a topology that is now outdated.
        if has_changed {
            break;
        }
    }
    has_changed
}

/// Brings the members of `meta` in line with the topology.
async fn reconcile_meta_members(
    core: &Core,
    topology: &Topology,
    gone: &BTreeSet<NodeId>,
    locations: &Locations,
) -> bool {
    let hold: BTreeSet<NodeId> = topology.all_nodes().map(|node| node.id).collect();
    let members = topology.nodes.values();
    let staying = members.filter(|m| matches!(m.state, NodeState::Active | NodeState::Draining));
    let want: BTreeSet<NodeId> = staying.map(|m| m.id).collect();
    let view = core.meta_group.view();
    let planner = MembershipPlanner {
        me: core.node,
        view: &view,
        want: &want,
        hold: &hold,
        linked: &core.linked_nodes(topology),
        gone,
        active: &network_health::may_lead(core, topology),
        locations,
        voters_max: core.options.voters_max,
    };
    match planner.step() {
        Some(step) => take_step(core, GroupId::META, &core.meta_group, step).await,
        None => false,
    }
}

/// Takes a step in a group that this node leads. Returns whether it succeeded.
pub(super) async fn take_step(core: &Core, id: GroupId, group: &Group, step: Step) -> bool {
    let label = step.label();
    let step_text = format!("{step:?}");
    let deadline = Instant::now() + STEP_TIMEOUT;
    let work = async {
        match step {
            Step::AddLearner(node) => group.add_learner(node).await,
            Step::SetVoters(voters) => group.set_voters(voters).await,
            Step::RemoveLearner(node) => group.remove_learner(node).await,
            Step::HandOver(to) => {
                let _paused = core.live.pause(id).await;
                group
                    .transfer(to, Instant::now() + MOVED_LEADER_DELAY / 2)
                    .await
            }
        }
    };
    match tokio::time::timeout_at(deadline.into(), work).await {
        Ok(Ok(())) => {
            core.metrics.actions.with_label_values(&[label]).inc();
            tracing::info!(group = %id, step = step_text, "the group's members were changed");
            true
        }
        Ok(Err(error)) => {
            tracing::info!(group = %id, step = step_text, %error, "a change of the group's members is postponed");
            false
        }
        Err(_) => {
            tracing::info!(group = %id, step = step_text, "a change of the group's members is taking a long time");
            false
        }
    }
}

async fn execute(
    core: &Core,
    topology: &Topology,
    action: Action,
    leader_moved_at: &mut BTreeMap<GroupId, Instant>,
) -> Result<(), String> {
    let proposed = match action {
        Action::Remove(node) => core.propose(MetaCommand::RemoveMember { node }).await,
        Action::Grow { total, open } => {
            let command = MetaCommand::GrowDataGroups { total, open };
            core.propose(command).await
        }
        Action::Place(group, placement) => core.place(group, placement, topology.epoch).await,
        Action::Lead { group, from, to } => {
            leader_moved_at.insert(group, Instant::now());
            return replicas::move_leader(core, group, from, to, STEP_TIMEOUT).await;
        }
    };
    proposed.map(drop).map_err(|e| e.to_string())
}
