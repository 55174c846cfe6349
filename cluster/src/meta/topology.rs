//! Applies the commands for members and placements.
//!
//! Each command works on a copy of the topology, and replaces the shared value at the end. A rejected command therefore
//! leaves no trace, and readers never see a partial change.

use std::collections::BTreeSet;
use std::sync::Arc;

use orama_proto::command::{MetaCommand, MetaResponse};
use orama_proto::limits;
use orama_proto::topology::{
    AddedGroups, ClusterId, Member, NodeState, Placement, Release, Topology,
};
use orama_proto::{GroupId, NodeId};

use super::apply::{ApplyError, Outcome, check_limit, conflict, exists, missing, put, remove};
use super::keys::{self, TopologyRecord};
use orama_raft::Change;

/// Applies a topology command. Every change raises the epoch, except adding or removing workers, which does not affect
/// placements.
pub(super) fn apply(
    shared: &mut Arc<Topology>,
    command: MetaCommand,
    changes: &mut Vec<Change>,
) -> Outcome {
    let mut draft = Draft {
        topology: Topology::clone(shared),
        changes: Vec::new(),
    };
    let is_about_workers = matches!(
        command,
        MetaCommand::PutWorker { .. } | MetaCommand::RemoveWorker { .. }
    );
    let changed = match command {
        MetaCommand::InitCluster {
            cluster,
            data_groups,
            first_voters,
        } => draft.init(cluster, data_groups, first_voters)?,
        MetaCommand::PutMember { member, replaces } => draft.put_member(member, replaces)?,
        MetaCommand::SetMemberState { node, state } => draft.set_state(node, state)?,
        MetaCommand::RemoveMember { node } => draft.remove_member(node)?,
        MetaCommand::PlaceGroup {
            group,
            placement,
            epoch,
        } => draft.place(group, placement, epoch)?,
        MetaCommand::GrowDataGroups { total, open } => draft.grow(total, open)?,
        MetaCommand::PutWorker { worker } => draft.put_worker(worker)?,
        MetaCommand::RemoveWorker { node } => draft.remove_worker(node),
        other => {
            let name = super::command_name(&other);
            return Err(ApplyError::Fault(format!("{name} is no topology command")));
        }
    };
    if !changed {
        return Ok(MetaResponse::Unchanged);
    }
    // Stored logs have entries that this rule rejected: nodes before 0.2.17 located every namespace by hash.
    let topology = &draft.topology;
    let lacks_added_groups = |node: &Member| node.is_recorded_before(Release(0, 2, 17));
    if topology.added_groups.is_some() && topology.all_nodes().any(lacks_added_groups) {
        return Err(conflict("the release of a node"));
    }
    if !is_about_workers {
        let topology = &mut draft.topology;
        topology.epoch = topology.epoch.saturating_add(1);
        let record = TopologyRecord {
            cluster: topology.cluster,
            data_groups: topology.data_groups,
            first_voters: topology.first_voters,
            epoch: topology.epoch,
        };
        put(&mut draft.changes, keys::TOPOLOGY.to_vec(), &record)?;
    }
    changes.append(&mut draft.changes);
    *shared = Arc::new(draft.topology);
    Ok(MetaResponse::Done)
}

/// Whether this placement depends on a member. The founder only matters until the group is formed.
fn depends_on(placement: &Placement, node: NodeId) -> bool {
    placement.replicas.contains(&node) || (!placement.formed && placement.founder == node)
}

fn check_sizes(member: &Member) -> Result<(), ApplyError> {
    let check_length =
        |what: &str, text: &str| check_limit(what, text.len(), limits::ADDRESS_MAX_BYTES + 1);
    check_length("bytes of a member's name", &member.name)?;
    check_length("bytes of a member's version", &member.version)?;
    for address in &member.addresses {
        check_length("bytes of an address", address)?;
    }
    let count = member.addresses.len();
    check_limit(
        "addresses of a member",
        count,
        limits::ADDRESSES_PER_MEMBER + 1,
    )
}

struct Draft {
    topology: Topology,
    changes: Vec<Change>,
}

impl Draft {
    fn init(
        &mut self,
        cluster: ClusterId,
        data_groups: u32,
        first_voters: u32,
    ) -> Result<bool, ApplyError> {
        if self.topology.cluster.is_some() {
            return Ok(false);
        }
        check_limit(
            "data groups",
            data_groups as usize,
            limits::DATA_GROUPS_MAX + 1,
        )?;
        self.topology.cluster = Some(cluster);
        self.topology.data_groups = data_groups;
        self.topology.first_voters = first_voters;
        Ok(true)
    }

    fn grow(&mut self, total: u32, open: u32) -> Result<bool, ApplyError> {
        self.require_cluster()?;
        check_limit("data groups", total as usize, limits::DATA_GROUPS_MAX + 1)?;
        let topology = &mut self.topology;
        if total <= topology.data_groups && open <= topology.open_groups() {
            return Ok(false);
        }
        let is_formed = |id| topology.groups.get(&GroupId(id)).is_some_and(|p| p.formed);
        if !(topology.open_groups() + 1..=open).all(is_formed) {
            return Err(conflict("placement"));
        }
        let added = AddedGroups {
            original: topology.hashed_groups(),
            open: open.max(topology.open_groups()),
        };
        topology.data_groups = total.max(topology.data_groups);
        topology.added_groups = Some(added);
        put(&mut self.changes, keys::ADDED_GROUPS.to_vec(), &added)?;
        Ok(true)
    }

    fn require_cluster(&self) -> Result<(), ApplyError> {
        match self.topology.cluster {
            Some(_) => Ok(()),
            None => Err(missing("cluster", "")),
        }
    }

    fn member(&mut self, node: NodeId) -> Result<&mut Member, ApplyError> {
        let member = self.topology.nodes.get_mut(&node);
        member.ok_or_else(|| missing("member", node))
    }

    fn put_member(
        &mut self,
        mut member: Member,
        replaces: Option<NodeId>,
    ) -> Result<bool, ApplyError> {
        self.require_cluster()?;
        check_sizes(&member)?;
        let existing = self.topology.nodes.get(&member.id);
        if replaces == Some(member.id) && existing.is_none() {
            return Err(missing("member", member.id));
        }
        // If the old member is missing, an earlier attempt of this join has replaced it.
        let replaced = replaces
            .filter(|old| *old != member.id)
            .and_then(|old| self.topology.nodes.get(&old));
        if replaced.is_some_and(|old| old.name != member.name) {
            return Err(conflict("member"));
        }
        let replaced = replaced.map(|old| old.id);
        let mut others = self.topology.nodes.values();
        if others.any(|m| m.name == member.name && m.id != member.id && Some(m.id) != replaced) {
            return Err(exists("member", &member.name));
        }
        match existing {
            Some(existing) => {
                // Keep the stored state, because a node that updates its own record may not know yet that it is
                // draining.
                member.state = existing.state;
                member.joined_at = existing.joined_at;
                if replaced.is_none() && *existing == member {
                    return Ok(false);
                }
            }
            None => {
                let count = self.topology.nodes.len() - usize::from(replaced.is_some());
                check_limit("members", count, limits::MEMBERS_MAX)?;
            }
        }
        if let Some(old) = replaced {
            self.topology.nodes.remove(&old);
            remove(&mut self.changes, keys::member(old));
            self.substitute(old, member.id)?;
        }
        put(&mut self.changes, keys::member(member.id), &member)?;
        self.topology.nodes.insert(member.id, member);
        Ok(true)
    }

    /// Replaces `old` with `new` in all placements.
    fn substitute(&mut self, old: NodeId, new: NodeId) -> Result<(), ApplyError> {
        for (group, placement) in &mut self.topology.groups {
            if !depends_on(placement, old) {
                continue;
            }
            placement.replicas.retain(|n| *n != new);
            for node in &mut placement.replicas {
                if *node == old {
                    *node = new;
                }
            }
            if !placement.formed && placement.founder == old {
                placement.founder = new;
            }
            put(&mut self.changes, keys::placement(*group), placement)?;
        }
        Ok(())
    }

    fn set_state(&mut self, node: NodeId, state: NodeState) -> Result<bool, ApplyError> {
        let others_remain = self
            .topology
            .nodes
            .values()
            .any(|m| m.id != node && m.state != NodeState::Leaving);
        let member = self.member(node)?;
        if member.state == state {
            return Ok(false);
        }
        // Concurrent departures must not empty the cluster. Leaving is final, because a leaving founder may have been
        // replaced.
        if member.state == NodeState::Leaving || (state == NodeState::Leaving && !others_remain) {
            return Err(conflict("member"));
        }
        member.state = state;
        let member = member.clone();
        put(&mut self.changes, keys::member(node), &member)?;
        Ok(true)
    }

    fn remove_member(&mut self, node: NodeId) -> Result<bool, ApplyError> {
        self.member(node)?;
        if self.topology.groups.values().any(|p| depends_on(p, node)) {
            return Err(conflict("placement"));
        }
        if self.topology.nodes.len() == 1 {
            return Err(conflict("member"));
        }
        self.topology.nodes.remove(&node);
        remove(&mut self.changes, keys::member(node));
        Ok(true)
    }

    fn put_worker(&mut self, worker: Member) -> Result<bool, ApplyError> {
        self.require_cluster()?;
        check_sizes(&worker)?;
        if self.topology.nodes.contains_key(&worker.id) {
            return Err(exists("member", worker.id));
        }
        let workers = &mut self.topology.workers;
        match workers.get(&worker.id) {
            Some(existing) if *existing == worker => return Ok(false),
            Some(_) => {}
            None => check_limit("workers", workers.len(), limits::WORKERS_MAX)?,
        }
        put(&mut self.changes, keys::worker(worker.id), &worker)?;
        workers.insert(worker.id, worker);
        Ok(true)
    }

    fn remove_worker(&mut self, node: NodeId) -> bool {
        let existed = self.topology.workers.remove(&node).is_some();
        if existed {
            remove(&mut self.changes, keys::worker(node));
        }
        existed
    }

    fn place(
        &mut self,
        group: GroupId,
        placement: Placement,
        epoch: u64,
    ) -> Result<bool, ApplyError> {
        let topology = &self.topology;
        if group == GroupId::META || group.0 > topology.data_groups {
            return Err(missing("data group", group.0));
        }
        let current = topology.groups.get(&group);
        if current == Some(&placement) {
            return Ok(false);
        }
        if epoch != topology.epoch {
            return Err(conflict("topology"));
        }
        check_limit(
            "replicas of a group",
            placement.replicas.len(),
            limits::REPLICAS_MAX + 1,
        )?;
        let distinct: BTreeSet<_> = placement.replicas.iter().collect();
        if distinct.is_empty() || distinct.len() != placement.replicas.len() {
            return Err(conflict("placement"));
        }
        if let Some(unknown) = distinct.iter().find(|n| !topology.nodes.contains_key(n)) {
            return Err(missing("member", unknown));
        }
        let founder = placement.founder;
        if !(placement.formed || placement.replicas.contains(&founder)) {
            return Err(conflict("founder"));
        }
        if let Some(current) = current {
            // The founder may change only if it is leaving or removed. Otherwise it could return and initialize the
            // group's log a second time.
            let old = topology.nodes.get(&current.founder);
            let is_founder_fixed =
                current.formed || old.is_some_and(|m| m.state != NodeState::Leaving);
            if (current.formed && !placement.formed)
                || (is_founder_fixed && founder != current.founder)
            {
                return Err(conflict("founder"));
            }
        }
        put(&mut self.changes, keys::placement(group), &placement)?;
        self.topology.groups.insert(group, placement);
        Ok(true)
    }
}
