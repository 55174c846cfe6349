//! Replica placement for data groups: a pure function from the `meta` leader's view to the next change.
//!
//! - A placement changes when a member joins, leaves or is removed, or when a replica has long been unreachable or
//!   stopped and another member can replace it. Lost contact alone changes nothing.
//! - A group's replicas are spread over as many zones as possible, then over as many machines. Balancing replica
//!   counts across members comes last, and never shortens a database's point-in-time history.
//! - A group moves one replica at a time, and only after its Raft membership matches the previous placement.
//! - Leadership moves only to reduce an imbalance of at least two groups.
//! - A large cluster gets a data group for each member. A new group gets namespaces once it has all its voters.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use orama_proto::topology::{NodeState, Placement, Topology};
use orama_proto::{GroupId, NodeId};

use super::histories::GroupHistories;
use super::locations::{Locations, crowding};
use super::quorum::{MAX_LAG, round_down_to_odd};
use orama_raft::GroupView;

/// The cluster size from which data groups are added automatically. In a smaller cluster, the default four groups
/// already give each member at least two replicas.
const MEMBERS_TO_GROW: usize = 7;

/// The state of the cluster as the leader of `meta` knows it.
#[derive(Debug)]
pub(super) struct ClusterView<'a> {
    pub(super) topology: &'a Topology,
    pub(super) meta: &'a GroupView,
    /// The data groups as their leaders see them. Groups without a leader are omitted.
    pub(super) groups: &'a BTreeMap<GroupId, GroupView>,
    /// Members that can be reached, this node among them.
    pub(super) linked: &'a BTreeSet<NodeId>,
    /// Members out of contact for so long that they are replaced.
    pub(super) gone: &'a BTreeSet<NodeId>,
    /// The replicas that are not usable, in the groups that were surveyed.
    pub(super) unusable: &'a BTreeSet<(GroupId, NodeId)>,
    /// The replicas that have stopped. Their nodes get further replicas only if no other member can take them.
    pub(super) stopped: &'a BTreeSet<(GroupId, NodeId)>,
    /// The replicas that have been stopped for so long that they are replaced.
    pub(super) failed: &'a BTreeSet<(GroupId, NodeId)>,
    /// Members that are given no leadership, because of their links or clocks.
    pub(super) unfit: &'a BTreeSet<NodeId>,
    pub(super) locations: &'a Locations,
    /// The histories of the groups that were surveyed.
    pub(super) histories: &'a BTreeMap<GroupId, GroupHistories>,
    /// Groups whose leader was moved recently.
    pub(super) recently_moved: &'a BTreeSet<GroupId>,
    /// Replicas that a group should have if there are enough nodes.
    pub(super) replicas: usize,
    /// Whether enough voters have joined to complete the bootstrap.
    pub(super) complete: bool,
}

/// A change that the cluster needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Action {
    /// Remove a member without any replica from the topology.
    Remove(NodeId),
    /// Write a new placement of a group.
    Place(GroupId, Placement),
    /// Move the leadership of a group to another node.
    Lead {
        group: GroupId,
        from: NodeId,
        to: NodeId,
    },
    /// Add data groups, or open them for namespaces.
    Grow { total: u32, open: u32 },
}

impl Action {
    /// Every [`label`](Self::label).
    pub(super) const LABELS: [&str; 4] =
        ["remove_member", "place_group", "move_leader", "grow_groups"];

    pub(super) fn label(&self) -> &'static str {
        match self {
            Self::Remove(_) => "remove_member",
            Self::Place(..) => "place_group",
            Self::Lead { .. } => "move_leader",
            Self::Grow { .. } => "grow_groups",
        }
    }
}

/// The changes that are due now: every possible removal, and at most one change of each other kind.
pub(super) fn plan(view: &ClusterView<'_>) -> Vec<Action> {
    let mut actions: Vec<Action> = view.removals().collect();
    actions.extend(view.grow());
    match view.place() {
        Some(action) => actions.push(action),
        None => actions.extend(view.balance_leaders()),
    }
    actions
}

impl ClusterView<'_> {
    fn state(&self, node: NodeId) -> Option<NodeState> {
        self.topology.nodes.get(&node).map(|m| m.state)
    }

    /// Whether the node may get further replicas.
    fn eligible(&self, node: NodeId) -> bool {
        self.state(node) == Some(NodeState::Active) && self.linked.contains(&node)
    }

    /// Whether a replica has stopped on the node recently, so that its disk may be bad.
    fn is_suspect(&self, node: NodeId) -> bool {
        self.stopped
            .iter()
            .any(|(_, stopped_on)| *stopped_on == node)
    }

    fn grow(&self) -> Option<Action> {
        let topology = self.topology;
        if topology.groups.is_empty() {
            return None;
        }
        let members = topology.nodes.keys().filter(|n| self.eligible(**n)).count();
        let wanted_groups = u32::try_from(members)
            .ok()
            .filter(|_| members >= MEMBERS_TO_GROW);
        let total = topology.data_groups.max(wanted_groups.unwrap_or(0));
        let is_replicated = |id: &u32| {
            let view = self.groups.get(&GroupId(*id));
            let placement = topology.groups.get(&GroupId(*id));
            let voters = round_down_to_odd(self.replicas.min(topology.nodes.len()));
            placement.is_some_and(|p| p.formed)
                && view.is_some_and(|v| !v.changing && v.voters.len() >= voters)
        };
        let closed = topology.open_groups() + 1..=topology.data_groups;
        let last_ready = closed.take_while(is_replicated).last();
        let open = last_ready.unwrap_or(0);
        (total > topology.data_groups || last_ready.is_some())
            .then_some(Action::Grow { total, open })
    }

    /// Plans the removal of the leaving members that no group needs any more.
    fn removals(&self) -> impl Iterator<Item = Action> {
        let leaving = self.topology.nodes.values();
        leaving
            .filter(|m| m.state == NodeState::Leaving)
            .map(|m| m.id)
            .filter(|id| !self.meta.voters.contains(id) && !self.holds(*id))
            .filter(|_| !self.meta.changing)
            .map(Action::Remove)
    }

    /// Whether a data group needs the node or may still count on it.
    fn holds(&self, node: NodeId) -> bool {
        self.topology.groups.iter().any(|(group, placement)| {
            let in_placement = placement.replicas.contains(&node)
                || (!placement.formed && placement.founder == node);
            let in_group = match self.groups.get(group) {
                Some(view) => view.voters.contains(&node) || view.learners.contains(&node),
                // Without a leader to query, assume that the group still includes the node.
                None => placement.formed,
            };
            in_placement || in_group
        })
    }

    fn counts(&self) -> BTreeMap<NodeId, usize> {
        let mut counts: BTreeMap<_, _> = self.topology.nodes.keys().map(|n| (*n, 0)).collect();
        for placement in self.topology.groups.values() {
            for node in &placement.replicas {
                *counts.entry(*node).or_default() += 1;
            }
        }
        counts
    }

    /// The best member for a new replica, which may replace `in_place_of`. It shares the fewest zones and machines with
    /// the remaining replicas, and then has the fewest replicas. Suspect members, and those with an
    /// unknown location, come last.
    fn best_candidate(&self, replicas: &[NodeId], in_place_of: Option<NodeId>) -> Option<NodeId> {
        let staying = || replicas.iter().filter(|n| Some(**n) != in_place_of);
        let counts = self.counts().into_iter();
        counts
            .filter(|(node, _)| self.eligible(*node) && !replicas.contains(node))
            .min_by_key(|(node, count)| {
                let is_unknown = !self.locations.contains_key(node);
                let crowding = crowding(self.locations, *node, staying());
                (self.is_suspect(*node), is_unknown, crowding, *count, *node)
            })
            .map(|(node, _)| node)
    }

    /// The first placement that should change.
    fn place(&self) -> Option<Action> {
        if !self.complete {
            return None;
        }
        let all = (1..=self.topology.data_groups).map(GroupId);
        for group in all {
            let next = match self.topology.groups.get(&group) {
                None => self.initial_placement(),
                Some(current) if !current.formed => self.replace_founder(current),
                Some(current) => self.repair(group, current),
            };
            if let Some(next) = next {
                return Some(Action::Place(group, next));
            }
        }
        self.spread()
    }

    fn initial_placement(&self) -> Option<Placement> {
        let mut replicas = Vec::new();
        for _ in 0..self.replicas.max(1) {
            replicas.extend(self.best_candidate(&replicas, None));
        }
        let groups_founded = |node: &NodeId| {
            let placements = self.topology.groups.values();
            placements.filter(|p| p.founder == *node).count()
        };
        let founder = *replicas.iter().min_by_key(|n| (groups_founded(n), **n))?;
        Some(Placement {
            replicas,
            founder,
            formed: false,
        })
    }

    /// Replaces a founder that is leaving and unreachable. This is safe because the group was never used, and a leaving
    /// node cannot return to initialize it.
    fn replace_founder(&self, current: &Placement) -> Option<Placement> {
        let is_leaving = self.state(current.founder) == Some(NodeState::Leaving);
        (is_leaving && !self.linked.contains(&current.founder)).then(|| self.initial_placement())?
    }

    /// Whether the group's members match its placement.
    fn settled(&self, group: GroupId, current: &Placement) -> bool {
        self.groups.get(&group).is_some_and(|view| {
            let in_group: BTreeSet<_> = view.voters.union(&view.learners).collect();
            let in_placement: BTreeSet<_> = current.replicas.iter().collect();
            view.leader.is_some() && !view.changing && in_group == in_placement
        })
    }

    fn repair(&self, group: GroupId, current: &Placement) -> Option<Placement> {
        let view = self.groups.get(&group).filter(|v| v.leader.is_some())?;
        let settled = self.settled(group, current);
        let in_group = |n: &NodeId| view.voters.contains(n) || view.learners.contains(n);
        let is_leaving = |n: &NodeId| matches!(self.state(*n), Some(NodeState::Leaving) | None);
        let is_lost = |n: &NodeId| {
            (self.gone.contains(n) && !self.linked.contains(n))
                || self.failed.contains(&(group, *n))
        };
        // A replica that does not vote can be replaced during a pending change, which may be waiting for that replica.
        let outgoing = current
            .replicas
            .iter()
            .filter(|n| settled || !view.voters.contains(n))
            .find(|n| is_leaving(n) || is_lost(n));
        let mut replicas = current.replicas.clone();
        if let Some(outgoing) = outgoing {
            match self.best_candidate(&current.replicas, Some(*outgoing)) {
                Some(other) => {
                    for node in replicas.iter_mut().filter(|node| **node == *outgoing) {
                        *node = other;
                    }
                }
                // The group shrinks only for a member that leaves permanently, and only if an up-to-date replica
                // remains.
                None if is_leaving(outgoing) => replicas.retain(|n| n != outgoing),
                None => return None,
            }
            let is_up_to_date = |n: &NodeId| {
                in_group(n)
                    && self.linked.contains(n)
                    && !self.unusable.contains(&(group, *n))
                    && (view.leader == Some(*n) || view.caught_up(*n, MAX_LAG))
            };
            if !replicas.iter().any(is_up_to_date) {
                // This is the only up-to-date replica, so add another before removing it.
                let has_joined = !view.changing && current.replicas.iter().all(in_group);
                let can_grow = has_joined && current.replicas.len() < self.replicas.max(2);
                replicas = current.replicas.clone();
                let candidate = self.best_candidate(&current.replicas, Some(*outgoing));
                replicas.push(candidate.filter(|_| can_grow)?);
            }
        } else if settled && current.replicas.len() < self.replicas {
            replicas.push(self.best_candidate(&current.replicas, None)?);
        } else {
            return None;
        }
        Some(Placement {
            replicas,
            ..current.clone()
        })
    }

    /// Moves one replica, once all groups are settled. A move must spread the group over more zones or machines. If the
    /// spread stays the same, the target member must have at least two fewer replicas than the source, and the
    /// other replicas must have every history.
    fn spread(&self) -> Option<Action> {
        let groups = &self.topology.groups;
        if !groups.iter().all(|(g, p)| p.formed && self.settled(*g, p)) {
            return None;
        }
        let is_located = |node: &NodeId| self.locations.contains_key(node);
        let mut counts = self.counts();
        counts
            .retain(|node, _| self.eligible(*node) && is_located(node) && !self.is_suspect(*node));
        let mut moves = Vec::new();
        for (group, current) in groups {
            if !current.replicas.iter().all(is_located) {
                continue;
            }
            let leader = self.groups.get(group).and_then(|view| view.leader);
            let histories = self.histories.get(group);
            let complete_replicas = histories.map_or(0, GroupHistories::complete_replicas);
            for (from, from_count) in counts.iter().filter(|(n, _)| current.replicas.contains(n)) {
                let keeps_histories = histories.is_none_or(|it| it.can_spare(*from));
                let staying = || current.replicas.iter().filter(|n| *n != from);
                let before = crowding(self.locations, *from, staying());
                for (to, to_count) in counts.iter().filter(|(n, _)| !current.replicas.contains(n)) {
                    let after = crowding(self.locations, *to, staying());
                    let balances = after == before && *from_count >= to_count + 2;
                    if after < before || (balances && keeps_histories) {
                        // Prefer moving a follower's replica to moving the leader's.
                        let is_leader = leader == Some(*from);
                        let rank = (
                            after == before,
                            after,
                            !keeps_histories,
                            *to_count,
                            Reverse(*from_count),
                            Reverse(complete_replicas),
                            is_leader,
                        );
                        moves.push((rank, *group, *from, *to));
                    }
                }
            }
        }
        let (_, group, from, to) = moves.into_iter().min()?;
        let mut next = groups.get(&group)?.clone();
        for node in next.replicas.iter_mut().filter(|node| **node == from) {
            *node = to;
        }
        Some(Action::Place(group, next))
    }

    fn balance_leaders(&self) -> Option<Action> {
        let members = self.topology.nodes.keys();
        let fit = members.filter(|n| self.eligible(**n) && !self.unfit.contains(n));
        let mut leader_counts: BTreeMap<NodeId, usize> = fit.map(|n| (*n, 0)).collect();
        for view in self.groups.values() {
            if let Some(count) = view.leader.and_then(|n| leader_counts.get_mut(&n)) {
                *count += 1;
            }
        }
        for (group, placement) in &self.topology.groups {
            let Some(view) = self.groups.get(group) else {
                continue;
            };
            if self.recently_moved.contains(group) || !self.settled(*group, placement) {
                continue;
            }
            // Skip a draining or unstable leader, because it transfers its leadership itself.
            let Some((from, from_count)) =
                view.leader.and_then(|n| Some((n, *leader_counts.get(&n)?)))
            else {
                continue;
            };
            let to = view
                .voters
                .iter()
                .filter(|n| **n != from && view.caught_up(**n, MAX_LAG))
                .filter_map(|n| Some((*leader_counts.get(n)?, *n)))
                .min();
            if let Some((count, to)) = to
                && from_count >= count + 2
            {
                let group = *group;
                return Some(Action::Lead { group, from, to });
            }
        }
        None
    }
}
