//! The reconciliation loop on the `meta` leader. It manages the members of `meta`, and the placements and leaders
//! of data groups. It observes, takes one step and observes again, so a new leader can take over at any point.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::command::MetaCommand;
use orama_proto::topology::{NodeState, Topology};
use orama_proto::{GroupId, NodeId};

use super::core::Core;
use super::histories::{self, GroupHistories};
use super::locations::{self, Locations};
use super::placement::{Action, ClusterView, plan};
use super::quorum::{MembershipPlanner, Step};
use super::{handover, network_health, replicas, reports, status, workers};
use orama_raft::Group;

/// How often the leader checks the cluster when no change is announced.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Pause between two steps.
const STEP_DELAY: Duration = Duration::from_millis(20);
/// How long one change of a group's members may take.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a group is left alone after its leader was moved.
const MOVED_LEADER_DELAY: Duration = Duration::from_secs(10);
/// How long members may take to report the state of their groups.
const VIEWS_TIMEOUT: Duration = Duration::from_secs(1);
/// For how long a survey of the histories holds back a move, before they are surveyed again.
const HISTORIES_TTL: Duration = Duration::from_secs(10);

/// What the controller remembers while it leads.
struct Leadership {
    since: Instant,
    leader_moved_at: BTreeMap<GroupId, Instant>,
    /// When each stopped replica was first seen stopped.
    stopped_since: BTreeMap<(GroupId, NodeId), Instant>,
    /// The last survey of the histories, unless it has expired or a placement has changed since.
    histories: BTreeMap<GroupId, GroupHistories>,
    histories_surveyed_at: Instant,
}

impl Leadership {
    fn new() -> Self {
        Self {
            since: Instant::now(),
            leader_moved_at: BTreeMap::new(),
            stopped_since: BTreeMap::new(),
            histories: BTreeMap::new(),
            histories_surveyed_at: Instant::now(),
        }
    }

    /// Records the replicas that are stopped now, and returns those that have been stopped for `replace_after`.
    fn failed(
        &mut self,
        stopped: &BTreeSet<(GroupId, NodeId)>,
        replace_after: Duration,
    ) -> BTreeSet<(GroupId, NodeId)> {
        self.stopped_since
            .retain(|replica, _| stopped.contains(replica));
        let mut failed = stopped.clone();
        failed.retain(|replica| {
            let since = self
                .stopped_since
                .entry(*replica)
                .or_insert_with(Instant::now);
            since.elapsed() >= replace_after
        });
        failed
    }
}

/// Runs as long as the node; idle on all but the leader of `meta`.
pub(super) async fn run(core: Arc<Core>) {
    let mut changes = core.meta.changes();
    let mut views = core.meta_group.views();
    let mut leadership: Option<Leadership> = None;
    loop {
        let view = core.meta_group.view();
        core.metrics
            .voters
            .set(i64::try_from(view.voters.len()).unwrap_or(i64::MAX));
        if view.leader != Some(core.node) || view.stopped {
            leadership = None;
            // This cannot fail, because `core` holds the sender.
            let _ = views.changed().await;
            continue;
        }
        let leadership = leadership.get_or_insert_with(Leadership::new);
        leadership
            .leader_moved_at
            .retain(|_, at| at.elapsed() < MOVED_LEADER_DELAY);
        if reconcile(&core, leadership).await {
            tokio::time::sleep(STEP_DELAY).await;
            continue;
        }
        tokio::select! {
            _ = changes.changed() => tokio::time::sleep(STEP_DELAY).await,
            _ = views.changed() => {}
            () = tokio::time::sleep(CHECK_INTERVAL) => {}
        }
    }
}

/// Checks the cluster once. Returns whether a step was taken.
async fn reconcile(core: &Core, leadership: &mut Leadership) -> bool {
    let topology = core.meta.topology();
    if topology.cluster.is_none() {
        return false;
    }
    if workers::remove_unreachable(core, &topology).await {
        return true;
    }
    let gone = core.replaceable(&topology, Some(leadership.since));
    let (locations, views) = tokio::join!(
        locations::gather(core, &topology, VIEWS_TIMEOUT),
        status::views(core, VIEWS_TIMEOUT)
    );
    let stopped = views.stopped();
    let failed = leadership.failed(&stopped, core.options.replace_after);
    let mut gone_from_meta = gone.clone();
    gone_from_meta.extend(nodes_of(&failed, GroupId::META));
    if reconcile_meta_members(core, &topology, &gone_from_meta, &locations).await {
        return true;
    }
    let groups = views.of_leaders();
    // The topology may have changed while the members were queried. That is safe: each placement carries the topology
    // epoch that it was planned for, and is rejected if that epoch is outdated.
    let linked = core.linked(&topology);
    let meta = core.meta_group.view();
    if leadership.histories_surveyed_at.elapsed() >= HISTORIES_TTL {
        leadership.histories.clear();
    }
    let view = ClusterView {
        topology: &topology,
        meta: &meta,
        groups: &groups,
        linked: &linked,
        gone: &gone,
        unusable: &BTreeSet::new(),
        stopped: &stopped,
        failed: &failed,
        unfit: &network_health::unfit_for_balancing(core, &topology),
        locations: &locations,
        histories: &leadership.histories,
        recently_moved: &leadership.leader_moved_at.keys().copied().collect(),
        replicas: core.options.replicas,
        complete: !topology.groups.is_empty() || meta.voters.len() >= core.initial_voters(),
    };
    let mut actions = plan_with_surveys(core, &view).await;
    // An earlier survey can only hold a move back. The replacement of a dead member waits for none.
    if actions
        .iter()
        .filter_map(|action| outgoing(&topology, action))
        .any(|(_, node)| linked.contains(&node))
    {
        let histories = histories::gather(core, &topology).await;
        actions = plan_with_surveys(
            core,
            &ClusterView {
                histories: &histories,
                ..view
            },
        )
        .await;
        leadership.histories = histories;
        leadership.histories_surveyed_at = Instant::now();
    }
    let mut has_changed = false;
    for action in actions {
        if let Action::Remove(node) = action
            && !handover::may_remove(core, &topology, node).await
        {
            continue;
        }
        let label = action.label();
        match execute(
            core,
            &topology,
            action.clone(),
            &mut leadership.leader_moved_at,
        )
        .await
        {
            Ok(()) => {
                core.metrics.actions.with_label_values(&[label]).inc();
                tracing::info!(?action, "the cluster was changed");
                if let Some((group, node)) = outgoing(&topology, &action)
                    && let Some(histories) = std::mem::take(&mut leadership.histories).get(&group)
                {
                    report_shortened(core, group, node, histories);
                }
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

/// The replica that an action takes out of its placement.
fn outgoing(topology: &Topology, action: &Action) -> Option<(GroupId, NodeId)> {
    let Action::Place(group, next) = action else {
        return None;
    };
    let node = topology
        .groups
        .get(group)?
        .replicas
        .iter()
        .find(|node| !next.replicas.contains(node))?;
    Some((*group, *node))
}

fn report_shortened(core: &Core, group: GroupId, node: NodeId, histories: &GroupHistories) {
    let databases = histories.longest_on(node).count() as u64;
    if databases > 0 {
        core.metrics.histories_shortened.inc_by(databases);
        tracing::warn!(%group, %node, databases, "the replica with the longest point-in-time history is moving, so that history may become shorter");
    }
}

fn nodes_of(
    replicas: &BTreeSet<(GroupId, NodeId)>,
    group: GroupId,
) -> impl Iterator<Item = NodeId> {
    let of_group = replicas.iter().filter(move |(id, _)| *id == group);
    of_group.map(|(_, node)| *node)
}

/// Plans the next changes. A group is surveyed only when its placement is about to change.
async fn plan_with_surveys(core: &Core, view: &ClusterView<'_>) -> Vec<Action> {
    let mut surveyed = BTreeSet::new();
    let mut unusable = BTreeSet::new();
    loop {
        let actions = plan(&ClusterView {
            unusable: &unusable,
            ..*view
        });
        let placed = actions.iter().find_map(|action| match action {
            Action::Place(group, _) => view.groups.get_key_value(group),
            _ => None,
        });
        let Some((group, of_leader)) = placed.filter(|(group, _)| surveyed.insert(**group)) else {
            return actions;
        };
        let survey = reports::survey(core, *group, of_leader, reports::SURVEY_TIMEOUT).await;
        let members = of_leader.voters.union(&of_leader.learners);
        let defective = members.filter(|node| survey.defect(**node).is_some());
        unusable.extend(defective.map(|node| (*group, *node)));
    }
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
    let linked = core.linked_nodes(topology);
    let active = network_health::may_lead(core, topology);
    let plan = |usable: &BTreeSet<NodeId>| {
        let planner = MembershipPlanner {
            me: core.node,
            view: &view,
            want: &want,
            hold: &hold,
            linked: &linked,
            gone,
            active: &active,
            usable,
            // Every member keeps its replica of `meta` until it is removed from the topology.
            may_release: true,
            locations,
            voters_max: core.options.voters_max,
        };
        planner.step()
    };
    let mut presumed = linked.clone();
    if reports::own_fault(core, GroupId::META).is_some() {
        presumed.remove(&core.node);
    }
    let mut step = plan(&presumed);
    if let Some(Step::SetVoters(_) | Step::HandOver(_)) = step {
        let survey = reports::survey(core, GroupId::META, &view, reports::SURVEY_TIMEOUT).await;
        step = plan(&survey.usable());
    }
    match step {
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
                replicas::transfer(core, id, group, to, MOVED_LEADER_DELAY / 2).await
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
