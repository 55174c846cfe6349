//! Decides when a node that has just started is ready for requests.
//!
//! By then the node is a member with current metadata (`networked`). The data groups take longer: a new cluster places
//! them in sequence, one replica founds each group, and the other replicas become voters a moment later.
//!
//! Readiness is decided once, at startup. A node stays ready during a later election, and requests wait for the new
//! leader. Otherwise an election would remove all nodes from the load balancer at once.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use orama_proto::{GroupId, NodeId};

use super::core::Core;
use super::health::space_needed;
use super::quorum::round_down_to_odd;
use orama_raft::{Group, GroupView, QueueKey};

/// How long one check of a group may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// How often the groups are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// After this long without progress, the node reports ready anyway. A group without a quorum must not make the other
/// databases and all functions unavailable.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout while other nodes serve a group and this node's replica is catching up. It is long because installing a
/// snapshot can take minutes, and reporting ready early would let a rolling restart stop one of those nodes.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(600);

/// The result of checking a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum GroupCheck {
    Usable,
    /// Other nodes serve the group, and this node's replica lags or has no vote yet. The number grows while the replica
    /// makes progress.
    Behind(u64),
    /// No node serves the group, or some of its replicas are not set up yet.
    Unsettled,
}

/// A group that is not usable yet.
struct Awaited {
    group: GroupId,
    /// The entry that the local replica must apply. It is chosen once, because under long writes the replica may never
    /// have applied the newest one.
    index: Option<u64>,
}

/// See [`super::Cluster::wait_until_usable`].
pub(super) async fn usable(core: &Core) {
    let groups = (0..=core.meta.topology().data_groups).map(GroupId);
    let mut missing = Vec::from_iter(groups.map(|group| Awaited { group, index: None }));
    let mut progress_at = Instant::now();
    let mut last_progress = None;
    loop {
        let checks = missing.iter_mut().map(|it| check_group(core, it));
        let results = futures::future::join_all(checks).await;
        let lagging = Vec::from_iter(results.iter().filter_map(|check| match check {
            GroupCheck::Behind(progress) => Some(*progress),
            _ => None,
        }));
        let missing_before = missing.len();
        let mut results = results.into_iter();
        missing.retain(|_| results.next() != Some(GroupCheck::Usable));
        if missing.is_empty() {
            return;
        }
        let timeout = if lagging.is_empty() {
            PROGRESS_TIMEOUT
        } else {
            CATCH_UP_TIMEOUT
        };
        // Being ready would let a rolling restart stop the members that serve the group.
        let awaits_room = !lagging.is_empty() && space_needed(core).is_some();
        if awaits_room || missing.len() < missing_before || last_progress.as_ref() != Some(&lagging)
        {
            progress_at = Instant::now();
            last_progress = Some(lagging);
        }
        if progress_at.elapsed() >= timeout {
            let groups: Vec<String> = missing.iter().map(|it| it.group.to_string()).collect();
            tracing::warn!(
                ?groups,
                "databases of these groups are not available yet; the node serves everything else"
            );
            return;
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Whether databases of a group can be read and written through this node.
async fn check_group(core: &Core, awaited: &mut Awaited) -> GroupCheck {
    let group = awaited.group;
    let topology = core.meta.topology();
    let linked = core.linked(&topology);
    if group == GroupId::META {
        let members = BTreeSet::from_iter(topology.nodes.keys().copied());
        let wanted = members.len().min(core.options.voters_max);
        return match check_votes(
            core.node,
            &core.meta_group.view(),
            &members,
            wanted,
            &linked,
        ) {
            // The metadata is current already, and only this node's own vote is worth waiting for.
            GroupCheck::Unsettled => GroupCheck::Usable,
            check => check,
        };
    }
    let Some(placement) = topology.groups.get(&group).filter(|p| p.formed) else {
        return GroupCheck::Unsettled;
    };
    let deadline = || Instant::now() + REQUEST_TIMEOUT;
    if !placement.replicas.contains(&core.node) {
        // There is no local replica, so test the group with a linearizable read, routed like any request.
        return match core.data.register(group, "ready", deadline()).await {
            Ok(_) => GroupCheck::Usable,
            Err(_) => GroupCheck::Unsettled,
        };
    }
    let running = core.groups.get(group);
    if running.as_ref().is_some_and(Group::is_stopped) {
        return GroupCheck::Unsettled;
    }
    if let Some(raft) = &running
        && core.data.is_current(group, deadline()).await
    {
        if awaited.index.is_none() {
            awaited.index = raft.weak_index_in(QueueKey::GROUP, deadline()).await.ok();
        }
        let replicas = BTreeSet::from_iter(placement.replicas.iter().copied());
        let votes = check_votes(core.node, &raft.view(), &replicas, replicas.len(), &linked);
        return match awaited.index {
            None => GroupCheck::Unsettled,
            Some(index) if raft.applied_index() < index => GroupCheck::Behind(raft.progress()),
            Some(_) if votes != GroupCheck::Usable => votes,
            Some(_) if core.live.is_settled(group, deadline()).await => GroupCheck::Usable,
            Some(_) => GroupCheck::Unsettled,
        };
    }
    // With a full disk, the replica will not catch up.
    let has_space = running.as_ref().is_none_or(Group::has_disk_space);
    if has_space && core.data.others_serve(group, deadline()).await {
        // The group is not running yet while it is being opened.
        GroupCheck::Behind(running.map_or(0, |group| group.progress()))
    } else {
        GroupCheck::Unsettled
    }
}

/// Whether `wanted` of a group's `holders` vote, as far as an odd number can. A rolling restart stops the next node as
/// soon as this one is ready, and a predecessor that still has a vote will never use it.
fn check_votes(
    node: NodeId,
    view: &GroupView,
    holders: &BTreeSet<NodeId>,
    wanted: usize,
    linked: &BTreeSet<NodeId>,
) -> GroupCheck {
    let needed = round_down_to_odd(wanted);
    let awaits_promotion = holders.contains(&node) && !view.voters.contains(&node);
    if view.voters.intersection(holders).count() >= needed {
        GroupCheck::Usable
    } else if awaits_promotion && linked.intersection(holders).count() >= needed {
        // Other tenants' writes are no progress here.
        GroupCheck::Behind(0)
    } else {
        GroupCheck::Unsettled
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_waits_for_its_own_vote_but_not_long_for_other_nodes() {
        let nodes = |ids: &[u64]| BTreeSet::from_iter(ids.iter().copied().map(NodeId));
        for (voters, holders, linked, expected) in [
            (
                &[1, 2, 3][..],
                &[1, 2, 3][..],
                &[1, 2][..],
                GroupCheck::Usable,
            ),
            // Node 9 is the predecessor.
            (&[9, 2, 3], &[1, 2, 3], &[1, 2, 3], GroupCheck::Behind(0)),
            (&[9, 2, 3], &[1, 2, 3], &[1, 2], GroupCheck::Unsettled),
            (&[1, 2, 9], &[1, 2, 3], &[1, 2, 3], GroupCheck::Unsettled),
            // The second of two replicas never votes.
            (&[2], &[1, 2], &[1, 2], GroupCheck::Usable),
        ] {
            let view = GroupView {
                voters: nodes(voters),
                ..GroupView::default()
            };
            let check = check_votes(
                NodeId(1),
                &view,
                &nodes(holders),
                holders.len(),
                &nodes(linked),
            );
            assert_eq!(check, expected, "{voters:?} of {holders:?}");
        }
    }
}
