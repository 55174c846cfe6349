//! Reconciles this node's data group replicas with the topology: starts them, moves the groups that it leads
//! towards their placement, and deletes a replica once both the group and the topology no longer need it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::api::ReplicaDefect;
use orama_proto::topology::{Placement, Topology};
use orama_proto::{GroupId, NodeId};
use tokio::sync::watch;

use super::changes::Changes;
use super::core::Core;
use super::locations::Locations;
use super::quorum::{MembershipPlanner, Step};
use super::wire::{Request, Response};
use super::{controller, handover, network_health, reports, status};
use crate::meta::ProposeError;
use orama_raft::{Group, OpenFault, ProposeFault, StartMode};

/// How often the replicas are checked for what changes with time: a learner's lag, a silent leader, a member's health.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Pause between two steps.
const STEP_DELAY: Duration = Duration::from_millis(20);
/// How long it may take to confirm the topology before a replica is founded or deleted.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the replicas may take to report before an operator or the controller moves a group's leadership.
const LEADER_SURVEY_TIMEOUT: Duration = Duration::from_secs(1);
/// How long handing over a group's leadership may take.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(3);

/// When each replica that does not run here last failed to start, or was deleted after it had stopped.
pub(super) type FailedReplicas = BTreeMap<GroupId, Instant>;

/// Runs as long as the node.
pub(super) async fn run(core: Arc<Core>, publisher: watch::Sender<FailedReplicas>) {
    let mut changes = Changes::subscribe(&core);
    loop {
        let topology = core.meta.topology();
        start_replicas(&core, &topology, &publisher).await;
        announce_founded(&core).await;
        let mut has_changed = reconcile_members(&core).await;
        has_changed |= drop_replicas(&core, &publisher).await;
        update_metrics(&core);
        if has_changed {
            tokio::time::sleep(STEP_DELAY).await;
        } else {
            changes.next_within(CHECK_INTERVAL).await;
        }
    }
}

fn placed_on(topology: &Topology, node: NodeId) -> impl Iterator<Item = (GroupId, &Placement)> {
    let groups = topology.groups.iter();
    groups
        .filter(move |(_, p)| p.replicas.contains(&node))
        .map(|(g, p)| (*g, p))
}

/// Whether this node stores any data of the group. Returns true if the check fails.
fn stored(core: &Core, group: GroupId) -> bool {
    !core.groups.is_pristine(group).unwrap_or(false)
}

/// Starts the replicas that are placed here, and any others that are still stored here. Such a leftover replica may
/// have to vote until its group removes it.
async fn start_replicas(core: &Core, topology: &Topology, failed: &watch::Sender<FailedReplicas>) {
    let groups = (1..=topology.data_groups).map(GroupId);
    let missing = groups.filter(|g| core.groups.get(*g).is_none());
    let starts = missing
        .filter_map(|group| {
            let placement = topology.groups.get(&group);
            let is_placed_here = placement.is_some_and(|p| p.replicas.contains(&core.node));
            let is_founder = placement.is_some_and(|p| !p.formed && p.founder == core.node);
            (is_placed_here || stored(core, group)).then_some((group, is_founder))
        })
        .map(|(group, is_founder)| async move {
            let result = if is_founder && !stored(core, group) {
                found_group(core, group).await
            } else {
                core.data.start(group, StartMode::Wait).await.map(drop)
            };
            match result {
                Ok(()) => failed.send_modify(|failed| {
                    failed.remove(&group);
                }),
                Err(error) => {
                    failed.send_modify(|failed| {
                        failed.insert(group, Instant::now());
                    });
                    tracing::error!(%group, %error, "a replica cannot be started");
                }
            }
        });
    futures::future::join_all(starts).await;
}

/// Initializes a group's log, but only if the confirmed topology says that the group is not formed. Otherwise a node
/// with a stale topology could initialize it a second time.
async fn found_group(core: &Core, group: GroupId) -> Result<(), OpenFault> {
    if core.mesh.is_some() {
        if !confirm_metadata(core).await {
            return Ok(());
        }
        let topology = core.meta.topology();
        let placement = topology.groups.get(&group);
        if !placement.is_some_and(|p| !p.formed && p.founder == core.node) {
            return Ok(());
        }
    }
    core.data.start(group, StartMode::Bootstrap).await.map(drop)
}

async fn confirm_metadata(core: &Core) -> bool {
    let deadline = Instant::now() + CONFIRM_TIMEOUT;
    core.meta.confirm(deadline).await.is_ok()
}

/// Marks the groups that this node has founded as formed.
async fn announce_founded(core: &Core) {
    // A concurrent change raises the epoch and causes a conflict. A few attempts are enough.
    for _ in 0..3 {
        let topology = core.meta.topology();
        let founded = placed_on(&topology, core.node).filter(|(group, p)| {
            !p.formed && p.founder == core.node && core.groups.get(*group).is_some()
        });
        let mut conflict = false;
        let mut epoch = topology.epoch;
        // The proposals are pipelined and reach the log in order, so their epochs are consecutive.
        let proposals: Vec<_> = founded
            .map(|(group, placement)| {
                let formed = Placement {
                    formed: true,
                    ..placement.clone()
                };
                let proposal = core.place(group, formed, epoch);
                epoch += 1;
                proposal
            })
            .collect();
        if proposals.is_empty() {
            return;
        }
        for result in futures::future::join_all(proposals).await {
            match result {
                Ok(_) => {}
                Err(ProposeError::Rejected(_)) => conflict = true,
                Err(error) => {
                    tracing::info!(%error, "cannot mark a new group as formed; will retry");
                    return;
                }
            }
        }
        if !conflict {
            return;
        }
    }
}

/// Brings the members of the groups this node leads in line with their placement.
async fn reconcile_members(core: &Core) -> bool {
    let topology = core.meta.topology();
    let linked = core.linked(&topology);
    let gone = core.replaceable(&topology, None);
    let active = network_health::may_lead(core, &topology);
    let formed = topology.groups.iter().filter(|(_, p)| p.formed);
    let steps = formed.map(|(id, placement)| async {
        let group = core.groups.get(*id)?;
        let view = group.view();
        let want: BTreeSet<NodeId> = placement.replicas.iter().copied().collect();
        // No locations are needed, because the placement already spreads the replicas over zones.
        let locations = Locations::new();
        let plan = |usable: &BTreeSet<NodeId>, may_release| {
            let planner = MembershipPlanner {
                me: core.node,
                view: &view,
                want: &want,
                hold: &want,
                linked: &linked,
                gone: &gone,
                active: &active,
                usable,
                may_release,
                locations: &locations,
                voters_max: want.len(),
            };
            planner.step()
        };
        // Plan for the best case first, so that a settled group costs no requests.
        let mut presumed = linked.clone();
        if reports::own_fault(core, *id).is_some() {
            presumed.remove(&core.node);
        }
        let mut step = plan(&presumed, true)?;
        if !matches!(step, Step::AddLearner(_)) {
            let survey = reports::survey(core, *id, &view, reports::SURVEY_TIMEOUT).await;
            let holders = reports::holders(core, &topology, *id);
            handover::request_snapshots(core, *id, &holders, &survey).await;
            step = plan(&survey.usable(), survey.may_release(&holders))?;
        }
        let is_outdated = core.meta.topology().groups.get(id) != Some(placement);
        Some(!is_outdated && controller::take_step(core, *id, &group, step).await)
    });
    futures::future::join_all(steps).await.contains(&Some(true))
}

/// Deletes replicas that neither the topology nor their group needs.
async fn drop_replicas(core: &Core, failed: &watch::Sender<FailedReplicas>) -> bool {
    let topology = core.meta.topology();
    let is_placed_elsewhere = |t: &Topology, g: GroupId| {
        let placement = t.groups.get(&g);
        placement.is_some_and(|p| p.formed && !p.replicas.contains(&core.node))
    };
    let mut candidates: Vec<GroupId> = topology.groups.keys().copied().collect();
    candidates.retain(|g| is_placed_elsewhere(&topology, *g) && core.groups.get(*g).is_some());
    if candidates.is_empty() || core.mesh.is_none() || !confirm_metadata(core).await {
        return false;
    }
    // Query the leaders, because this replica may lag and not know of its removal.
    let views = status::leaders(core, Duration::from_secs(1)).await;
    // Confirm the topology again, because the group may have been placed back on this node during that query.
    if !confirm_metadata(core).await {
        return false;
    }
    let topology = core.meta.topology();
    let mut has_changed = false;
    for group in candidates {
        let is_removed = views.get(&group).is_some_and(|v| {
            !v.changing && !v.voters.contains(&core.node) && !v.learners.contains(&core.node)
        });
        if !is_removed || !is_placed_elsewhere(&topology, group) {
            continue;
        }
        let leader = views.get(&group).and_then(|view| view.leader);
        let (Some(running), Some(leader)) = (core.groups.get(group), leader) else {
            continue;
        };
        // The group may have been moved by nodes that were restored without this replica's entries.
        if !running.agrees_with(leader).await {
            continue;
        }
        if running.is_stopped() {
            failed.send_modify(|failed| {
                failed.insert(group, Instant::now());
            });
        }
        match core.data.remove(group).await {
            Ok(()) => {
                tracing::info!(%group, "deleted the replica of a group that moved to other nodes");
                has_changed = true;
            }
            Err(error) => tracing::warn!(%group, %error, "cannot delete an unneeded replica"),
        }
    }
    has_changed
}

fn update_metrics(core: &Core) {
    let topology = core.meta.topology();
    let placed = placed_on(&topology, core.node).map(|(group, _)| group);
    let ids = Vec::from_iter(placed.chain([GroupId::META]));
    let gauge = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
    let replicas = ids.iter().filter_map(|id| running(core, *id));
    let leaderless = replicas.filter(|group| !group.has_leader()).count();
    core.metrics.leaderless.set(gauge(leaderless));
    let operators = core.meta.operators().len();
    core.metrics.operators.set(gauge(operators));
    let leaked_keys = core.meta.most_leaked_keys();
    core.metrics.leaked_keys.set(gauge(leaked_keys));
    let needed = super::health::space_needed(core).unwrap_or(0);
    core.metrics
        .space_needed
        .set(i64::try_from(needed).unwrap_or(i64::MAX));
    let faults = Vec::from_iter(ids.iter().filter_map(|id| reports::own_fault(core, *id)));
    for defect in ReplicaDefect::FAULTS {
        let count = faults.iter().filter(|fault| **fault == defect).count();
        let unusable = &core.metrics.unusable;
        unusable
            .with_label_values(&[defect.as_str()])
            .set(gauge(count));
    }
}

/// A group that runs here.
pub(super) fn running(core: &Core, group: GroupId) -> Option<Group> {
    if group == GroupId::META {
        return Some(core.meta_group.clone());
    }
    core.groups.get(group)
}

/// Makes the group's leader `from`, which may be this node, transfer its leadership.
pub(super) async fn move_leader(
    core: &Core,
    group: GroupId,
    from: NodeId,
    to: NodeId,
    within: Duration,
) -> Result<(), String> {
    if from == core.node {
        return hand_over(core, group, to).await;
    }
    match core.call(from, &Request::Lead { group, to }, within).await {
        Ok(Response::Done) => Ok(()),
        Ok(Response::RetryLater(why)) => Err(why),
        Ok(_) => Err("cannot decode the response".into()),
        Err(error) => Err(error.to_string()),
    }
}

/// Hands the leadership of a group from this node to `to`.
pub(super) async fn hand_over(core: &Core, group: GroupId, to: NodeId) -> Result<(), String> {
    let running = running(core, group).ok_or_else(|| format!("{group} does not run here"))?;
    let view = running.view();
    if view.leader != Some(core.node) {
        return Err(format!("this node does not lead {group}"));
    }
    let survey = reports::survey(core, group, &view, LEADER_SURVEY_TIMEOUT).await;
    // The transfer itself waits for a replica that is only slow.
    if let Some(defect) = survey.defect(to).filter(|defect| defect.is_fault()) {
        return Err(format!(
            "the replica of {group} on that node {}",
            defect.describe()
        ));
    }
    let moved = transfer(core, group, &running, to, HAND_OVER_TIMEOUT).await;
    moved.map_err(|fault| match fault {
        ProposeFault::Unknown(why) => why,
        ProposeFault::NoLeader => format!("the leader or the voters of {group} changed meanwhile"),
        fault => fault.to_string(),
    })
}

/// Transfers a leadership while the group's cache makes no change, whose outcome would be unknown.
pub(super) async fn transfer(
    core: &Core,
    id: GroupId,
    group: &Group,
    to: NodeId,
    within: Duration,
) -> Result<(), ProposeFault> {
    let deadline = Instant::now() + within;
    // The pause is short, so it begins only when the successor is ready.
    group.wait_for_successor(to, deadline).await?;
    let remaining = deadline.saturating_duration_since(Instant::now());
    let _paused = core.live.pause(id).await;
    group.transfer(to, Instant::now() + remaining).await
}
