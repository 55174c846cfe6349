//! Operator commands: drain, leave, add data groups and transfer leadership.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use orama_proto::command::{MetaCommand, MetaRejection};
use orama_proto::topology::{Member, NodeState, Topology};
use orama_proto::{GroupId, NodeId, RequestId, boxed_future};

use super::core::Core;
use super::quorum::has_quorum;
use super::{Cluster, Departure, OperationError};
use super::{handover, histories, replicas, status};
use crate::meta::ProposeError;

/// How long it may take to confirm the topology before an operation is decided.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);

async fn confirmed(core: &Core) -> Result<std::sync::Arc<Topology>, OperationError> {
    let deadline = Instant::now() + CONFIRM_TIMEOUT;
    let confirmed = core.meta.confirm(deadline).await;
    confirmed.map_err(|e| OperationError::Unavailable(e.to_string()))?;
    Ok(core.meta.topology())
}

/// Finds a member by its id, its name, or an unambiguous prefix of its id.
fn find<'a>(topology: &'a Topology, text: &str) -> Result<&'a Member, OperationError> {
    let members = || topology.nodes.values();
    if let Some(member) = members().find(|m| m.name == text || m.id.to_string() == text) {
        return Ok(member);
    }
    let mut matches = members().filter(|m| text.len() >= 4 && m.id.to_string().starts_with(text));
    match (matches.next(), matches.next()) {
        (Some(member), None) => Ok(member),
        _ => Err(OperationError::Missing(format!("node {text:?}"))),
    }
}

fn operation_error(error: ProposeError) -> OperationError {
    match error {
        ProposeError::Rejected(MetaRejection::Missing { what, name }) => {
            OperationError::Missing(format!("{what} {name}"))
        }
        ProposeError::Rejected(rejection) => OperationError::Rejected(rejection.to_string()),
        other => OperationError::Unavailable(other.to_string()),
    }
}

async fn set_state(
    core: &Core,
    request_id: &RequestId,
    node: NodeId,
    state: NodeState,
) -> Result<(), OperationError> {
    let command = MetaCommand::SetMemberState { node, state };
    let proposed = core.meta.propose(request_id, command).await;
    proposed.map(drop).map_err(operation_error)
}

/// Records that nothing waits for an unreachable member; see [`Member::is_abandoned`].
async fn abandon(
    core: &Core,
    request_id: &RequestId,
    member: &Member,
) -> Result<(), OperationError> {
    let command = MetaCommand::PutMember {
        member: Member {
            addresses: Vec::new(),
            ..member.clone()
        },
        replaces: Some(member.id),
    };
    match core.meta.propose(request_id, command).await {
        // It may have been removed meanwhile.
        Ok(_) | Err(ProposeError::Rejected(MetaRejection::Missing { .. })) => Ok(()),
        Err(error) => Err(operation_error(error)),
    }
}

/// Why a member must stay, or `None` if it may leave. `voters` covers `meta` and the data groups that a member reports.
pub(super) fn reason_to_stay(
    topology: &Topology,
    voters: &BTreeMap<GroupId, BTreeSet<NodeId>>,
    linked: &BTreeSet<NodeId>,
    node: NodeId,
) -> Option<String> {
    let is_staying = |m: &&Member| m.id != node && m.state != NodeState::Leaving;
    let staying: Vec<&Member> = topology.nodes.values().filter(is_staying).collect();
    if staying.is_empty() {
        return Some("it is the last node".into());
    }
    let can_take_over = |m: &Member| m.state == NodeState::Active && linked.contains(&m.id);
    if !staying.into_iter().any(can_take_over) {
        return Some("no other active node can be reached".into());
    }
    let meta_voters = voters.get(&GroupId::META);
    if !meta_voters.is_some_and(|v| has_quorum(v, linked)) {
        return Some("too few voters of meta can be reached".into());
    }
    for (group, placement) in &topology.groups {
        let votes = voters
            .get(group)
            .is_some_and(|voters| voters.contains(&node));
        if !placement.replicas.contains(&node) && !votes {
            continue;
        }
        // Use the actual voters if they are known, because not all replicas vote: a group of two has one voter.
        let can_decide = match voters.get(group) {
            Some(voters) => has_quorum(voters, linked),
            None => has_quorum(&placement.replicas.iter().copied().collect(), linked),
        };
        if placement.formed && !can_decide {
            return Some(format!("too few replicas of {group} can be reached"));
        }
    }
    None
}

impl Cluster {
    /// Stops a member from leading and from taking forwarded work; `undo` makes it active again.
    #[boxed_future]
    pub async fn drain(
        &self,
        request_id: &RequestId,
        node: &str,
        undo: bool,
    ) -> Result<(), OperationError> {
        let core = &*self.core;
        let topology = confirmed(core).await?;
        let member = find(&topology, node)?;
        let name = &member.name;
        if member.state == NodeState::Leaving {
            return Err(OperationError::Rejected(format!("{name} is leaving")));
        }
        let mut others = topology.nodes.values().filter(|m| m.id != member.id);
        if !undo && !others.any(|m| m.state == NodeState::Active) {
            return Err(OperationError::Rejected(format!(
                "{name} is the only active node"
            )));
        }
        let state = if undo {
            NodeState::Active
        } else {
            NodeState::Draining
        };
        set_state(core, request_id, member.id, state).await
    }

    /// Fails if a point-in-time history reaches further back on this member than on any other that stays.
    #[boxed_future]
    pub async fn check_histories_without(&self, node: &str) -> Result<(), OperationError> {
        let topology = confirmed(&self.core).await?;
        let member = find(&topology, node)?;
        let namespaces = histories::shortened_without(&self.core, &topology, member.id).await;
        // `leave` has a better reason for the only member.
        if namespaces.is_empty() || member.state == NodeState::Leaving || topology.nodes.len() == 1
        {
            return Ok(());
        }
        Err(OperationError::Rejected(format!(
            "without {}, the point-in-time history of {} would become shorter. Wait until the other members have all of \
             it, which takes the retention period at most, or repeat this with --accept-data-loss",
            member.name,
            namespaces.join(", ")
        )))
    }

    /// Moves all replicas off a member and removes it. Returns when that is done, or at the deadline, after which the
    /// removal continues in the background. `node` is an id or a name.
    ///
    /// An unreachable member is abandoned. If it may have the only copy of anything, that needs `accept_data_loss`.
    #[boxed_future]
    pub async fn leave(
        &self,
        request_id: &RequestId,
        node: &str,
        accept_data_loss: bool,
        deadline: Instant,
    ) -> Result<Departure, OperationError> {
        let core = &*self.core;
        let topology = confirmed(core).await?;
        let member = find(&topology, node)?;
        let id = member.id;
        let is_reachable = core.linked(&topology).contains(&id);
        // A member that died while it was leaving may still be needed for a quorum.
        if member.state != NodeState::Leaving || !(is_reachable || member.is_abandoned()) {
            let views = status::views(core, CONFIRM_TIMEOUT)
                .await
                .best()
                .into_iter();
            let mut voters =
                BTreeMap::from_iter(views.map(|(group, (_, view))| (group, view.voters)));
            voters.retain(|_, voters| !voters.is_empty());
            voters.insert(GroupId::META, core.meta_group.view().voters);
            if let Some(why) = reason_to_stay(&topology, &voters, &core.linked(&topology), id) {
                let why = format!("{} cannot leave: {why}", member.name);
                return Err(OperationError::Rejected(why));
            }
        }
        // A reachable member's handover verifies every copy.
        let verify_for = if is_reachable {
            Duration::ZERO
        } else {
            handover::VERIFY_TIME
        };
        let copies = handover::copies(core, id, verify_for).await;
        let lost = if is_reachable {
            Vec::new()
        } else {
            copies.only_there
        };
        if !lost.is_empty() && !accept_data_loss && !member.is_abandoned() {
            return Err(OperationError::Rejected(format!(
                "{} cannot be reached, and removing it would lose {}. Start it again, or repeat this with \
                 --accept-data-loss",
                member.name,
                lost.join(", ")
            )));
        }
        let shortened_histories = histories::shortened_without(core, &topology, id).await;
        if member.state != NodeState::Leaving {
            set_state(core, request_id, id, NodeState::Leaving).await?;
        }
        if !is_reachable && !member.is_abandoned() {
            abandon(core, request_id, member).await?;
        }
        let lacking = copies.lacking;
        if !lost.is_empty() || !lacking.is_empty() {
            tracing::warn!(
                node = member.name,
                ?lost,
                ?lacking,
                "a member leaves without handing over all of its data"
            );
        }
        let mut changes = core.meta.changes();
        let mut removed = core.removed();
        let departure = async {
            while core.meta.topology().nodes.contains_key(&id) {
                tokio::select! {
                    changed = changes.changed() => if changed.is_err() { return false },
                    // Also watch the removal signal, because a node that removes itself may never apply the final entry.
                    signal = removed.wait_for(|removed| *removed) => return signal.is_ok(),
                }
            }
            true
        };
        // After the deadline, the removal continues in the background.
        let departure = tokio::time::timeout_at(deadline.into(), departure).await;
        let has_left = departure.unwrap_or(false);
        Ok(Departure {
            id,
            has_left,
            lacking,
            lost,
            shortened_histories,
        })
    }

    /// Describes the data of which no other reachable member has a usable copy. `node` is an id or a name.
    #[boxed_future]
    pub async fn only_copies_on(
        &self,
        node: &str,
    ) -> Result<(NodeId, Vec<String>), OperationError> {
        let id = find(&self.topology(), node)?.id;
        Ok((
            id,
            handover::copies(&self.core, id, handover::VERIFY_TIME)
                .await
                .only_there,
        ))
    }

    /// Raises the number of data groups. Returns whether the new groups are ready for namespaces by the deadline. If
    /// not, their setup continues in the background.
    #[boxed_future]
    pub async fn grow_data_groups(
        &self,
        request_id: &RequestId,
        total: u32,
        deadline: Instant,
    ) -> Result<bool, OperationError> {
        let core = &*self.core;
        let current = confirmed(core).await?.data_groups;
        if total < current {
            let why =
                format!("the cluster has {current} data groups, and groups cannot be removed");
            return Err(OperationError::Rejected(why));
        }
        if total > current {
            if core.mesh.is_none() {
                let why = "a standalone node gains nothing from more data groups";
                return Err(OperationError::Rejected(why.into()));
            }
            let command = MetaCommand::GrowDataGroups { total, open: 0 };
            let proposed = core.meta.propose(request_id, command).await;
            proposed.map_err(operation_error)?;
        }
        let mut changes = core.meta.changes();
        let all_open = async {
            while core.meta.topology().open_groups() < total && changes.changed().await.is_ok() {}
        };
        Ok(tokio::time::timeout_at(deadline.into(), all_open)
            .await
            .is_ok())
    }

    /// Makes `node` lead a group.
    #[boxed_future]
    pub async fn transfer(
        &self,
        request_id: &RequestId,
        group: GroupId,
        node: &str,
        deadline: Instant,
    ) -> Result<(), OperationError> {
        tracing::info!(%request_id, %group, node, "leadership transfer requested");
        let core = &*self.core;
        // This is best effort, because a transfer must also work while `meta` has no leader.
        let confirm_by = Instant::now() + CONFIRM_TIMEOUT / 3;
        let _ = core.meta.confirm(confirm_by).await;
        let topology = core.meta.topology();
        if group.0 > topology.data_groups {
            return Err(OperationError::Missing(format!("group {}", group.0)));
        }
        let member = find(&topology, node)?;
        let to = member.id;
        let name = &member.name;
        if member.state != NodeState::Active {
            return Err(OperationError::Rejected(format!(
                "{name} is {} and cannot lead a group",
                member.state.as_str()
            )));
        }
        let view = match replicas::running(core, group).map(|g| g.view()) {
            Some(view) if view.leader.is_some() => Some(view),
            _ => {
                let within = deadline.saturating_duration_since(Instant::now());
                let views = status::leaders(core, within.min(Duration::from_secs(1))).await;
                views.get(&group).cloned()
            }
        };
        let leader = view.as_ref().and_then(|v| v.leader);
        let (Some(view), Some(leader)) = (view, leader) else {
            return Err(OperationError::Unavailable(format!(
                "{group} has no leader"
            )));
        };
        if leader == to {
            return Ok(());
        }
        if !view.voters.contains(&to) {
            return Err(OperationError::Rejected(format!(
                "{name} is not a voter of {group}"
            )));
        }
        let within = deadline.saturating_duration_since(Instant::now());
        let moved = replicas::move_leader(core, group, leader, to, within).await;
        moved.map_err(OperationError::Unavailable)
    }
}

#[cfg(test)]
mod tests {
    use orama_proto::Timestamp;
    use orama_proto::topology::Placement;

    use super::*;

    fn topology(nodes: u64, replicas: &[u64]) -> Topology {
        let mut topology = Topology::default();
        for n in 1..=nodes {
            let member = Member {
                id: NodeId(n),
                name: format!("n{n}"),
                addresses: Vec::new(),
                version: "1".into(),
                state: NodeState::Active,
                joined_at: Timestamp(0),
            };
            topology.nodes.insert(NodeId(n), member);
        }
        let replicas: Vec<NodeId> = replicas.iter().map(|n| NodeId(*n)).collect();
        let placement = Placement {
            founder: replicas[0],
            replicas,
            formed: true,
        };
        topology.groups.insert(GroupId(1), placement);
        topology
    }

    fn set(nodes: &[u64]) -> BTreeSet<NodeId> {
        nodes.iter().map(|n| NodeId(*n)).collect()
    }

    #[test]
    fn a_node_cannot_leave_while_data_depends_on_it() {
        let three = topology(3, &[1, 2, 3]);
        let voters = |meta: &[u64], data: &[u64]| {
            BTreeMap::from([(GroupId::META, set(meta)), (GroupId(1), set(data))])
        };
        let all = voters(&[1, 2, 3], &[1, 2, 3]);
        let why = |t: &Topology, linked: &[u64], node| {
            reason_to_stay(t, &all, &set(linked), NodeId(node))
        };
        assert_eq!(why(&three, &[1, 2, 3], 3), None);
        assert_eq!(why(&three, &[1, 2], 3), None, "a dead node may be removed");
        assert!(why(&three, &[3], 3).is_some(), "no other node is reachable");
        assert!(why(&three, &[1], 3).unwrap().contains("meta"));
        let one = voters(&[1], &[1]);
        assert!(reason_to_stay(&topology(1, &[1]), &one, &set(&[1]), NodeId(1)).is_some());
        let two = topology(2, &[1, 2]);
        assert_eq!(reason_to_stay(&two, &one, &set(&[1, 2]), NodeId(1)), None);
        assert_eq!(
            reason_to_stay(&two, &one, &set(&[1]), NodeId(2)),
            None,
            "a learner is not needed for a quorum"
        );
        let no_leader = BTreeMap::from([(GroupId::META, set(&[1]))]);
        assert!(reason_to_stay(&two, &no_leader, &set(&[1]), NodeId(2)).is_some());
        let outgoing = voters(&[1], &[2]);
        let why = reason_to_stay(&topology(2, &[1]), &outgoing, &set(&[1]), NodeId(2));
        assert!(why.unwrap().contains("data-1"), "its only voter is dead");
        let mut drained = topology(2, &[1]);
        drained.nodes.get_mut(&NodeId(2)).unwrap().state = NodeState::Draining;
        let why = reason_to_stay(&drained, &one, &set(&[1, 2]), NodeId(1));
        assert!(why.unwrap().contains("active"));
    }

    #[test]
    fn a_member_is_found_by_name_id_or_id_prefix() {
        let topology = topology(3, &[1]);
        assert_eq!(find(&topology, "n2").unwrap().id, NodeId(2));
        let id = NodeId(3).to_string();
        assert_eq!(find(&topology, &id).unwrap().id, NodeId(3));
        assert!(find(&topology, "0000").is_err(), "the prefix is ambiguous");
        assert!(find(&topology, "n9").is_err());
    }
}
