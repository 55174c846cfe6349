//! Joining a cluster: the request of the new node, and the leader's decision about it.

use std::time::{Duration, Instant};

use orama_proto::backoff::Backoff;
use orama_proto::command::{MetaCommand, MetaRejection};
use orama_proto::topology::{ClusterId, Member, NodeState, Topology};
use orama_proto::{GroupId, NodeId, Timestamp, limits};

use super::ClusterError;
use super::core::{Core, call};
use super::wire::{NodeAddresses, Request, Response};
use super::{handover, peers, status};
use crate::meta::ProposeError;
use orama_mesh::Mesh;

/// How long a member must be unreachable before another node may take over its name. A brief outage is not enough.
const NAME_TAKEOVER_DELAY: Duration = Duration::from_secs(5);
/// How long the leader may take to confirm that it leads.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// How long one request to join may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// How often the node logs why it is waiting.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Admits a node to the cluster, if this node leads and all checks pass. The request is idempotent.
pub(super) async fn admit(core: &Core, from: NodeId, member: Member, pristine: bool) -> Response {
    let name = member.name.clone();
    let response = check_and_admit(core, from, member, pristine).await;
    let result = match &response {
        Response::Joined { .. } => {
            tracing::info!(node = %from, name, "a node joined");
            "joined"
        }
        Response::Redirect(_) => "elsewhere",
        Response::Rejected(why) => {
            tracing::warn!(node = %from, name, why, "rejected a node's request to join");
            "refused"
        }
        _ => "later",
    };
    core.metrics.joins.with_label_values(&[result]).inc();
    response
}

/// Confirms that this node leads `meta`. The error is the response for the caller.
pub(super) async fn confirm_leadership(core: &Core) -> Result<(), Response> {
    let topology = core.meta.topology();
    match core.meta_group.view().leader {
        Some(leader) if leader == core.node => {}
        Some(leader) => {
            let member = topology.nodes.get(&leader);
            let addresses = member
                .map(|m| core.peers.addresses_of(m))
                .unwrap_or_default();
            return Err(Response::Redirect(NodeAddresses {
                node: leader,
                addresses,
            }));
        }
        None => return Err(Response::RetryLater("the cluster has no leader".into())),
    }
    let confirmed = core.meta.confirm(Instant::now() + CONFIRM_TIMEOUT).await;
    confirmed.map_err(|error| Response::RetryLater(error.to_string()))
}

async fn check_and_admit(core: &Core, from: NodeId, member: Member, pristine: bool) -> Response {
    if let Err(response) = confirm_leadership(core).await {
        return response;
    }
    let view = core.meta_group.view();
    let topology = core.meta.topology();
    if member.id != from || member.name.is_empty() {
        return Response::Rejected("the member record does not belong to the caller".into());
    }
    // An older node could not read what the members have stored since they passed the gate. Nothing is stored before the
    // groups are placed.
    let is_older = topology
        .nodes
        .values()
        .all(|it| member.release() < it.release());
    if is_older && !topology.groups.is_empty() {
        return Response::Rejected(format!(
            "all members run a newer release than {}: install version {}",
            member.version, core.options.version
        ));
    }
    let existing = topology.nodes.get(&from);
    if existing.is_some_and(|m| m.state == NodeState::Leaving) {
        return Response::Rejected("the node is leaving the cluster".into());
    }
    if pristine && existing.is_some() {
        if let Some(group) = dependent_group(core, from).await {
            return Response::Rejected(format!(
                "{group} depends on data that this node stored, but its disk is empty: remove the \
                 whole data directory, so that it rejoins as a new node"
            ));
        }
        // The node has lost its metadata, so its earlier acknowledgements are void.
        if view.learners.contains(&from)
            && view.matched.contains_key(&from)
            && let Err(error) = core.meta_group.remove_learner(from).await
        {
            return Response::RetryLater(error.to_string());
        }
    }
    let replaces = match member_to_replace(core, &topology, from, &member.name) {
        Ok(replaces) => replaces,
        Err(response) => return response,
    };
    if let Some(old) = replaces {
        let lost = handover::copies(core, old, Duration::ZERO).await.only_there;
        if !lost.is_empty() {
            tracing::warn!(node = %old, name = member.name, ?lost, "a member is replaced by a node with an empty disk, and no other reachable member has some of its data");
        }
    }
    let record = Member {
        state: NodeState::Active,
        joined_at: Timestamp::now(),
        ..member
    };
    let command = MetaCommand::PutMember {
        member: record,
        replaces,
    };
    match core.propose(command).await {
        Ok(_) => joined_response(core),
        Err(ProposeError::Rejected(rejection @ MetaRejection::Conflict { .. })) => {
            Response::RetryLater(rejection.to_string())
        }
        Err(ProposeError::Rejected(rejection)) => Response::Rejected(rejection.to_string()),
        Err(error) => Response::RetryLater(error.to_string()),
    }
}

/// A group that depends on the node's stored data: `meta` if the node is a voter, or a data group with a replica on it.
async fn dependent_group(core: &Core, node: NodeId) -> Option<GroupId> {
    if core.meta_group.view().voters.contains(&node) {
        return Some(GroupId::META);
    }
    let views = status::leaders(core, Duration::from_secs(1)).await;
    let topology = core.meta.topology();
    let mut groups = topology.groups.iter().filter(|(_, p)| p.formed);
    let dependent = groups.find(|(group, placement)| match views.get(*group) {
        Some(v) => v.voters.contains(&node) || v.learners.contains(&node),
        // Without a leader to query, trust the placement. This is when the node's vote would matter most.
        None => placement.replicas.contains(&node),
    });
    dependent.map(|(group, _)| *group)
}

/// The unreachable member with the same name, which the new node replaces.
fn member_to_replace(
    core: &Core,
    topology: &Topology,
    from: NodeId,
    name: &str,
) -> Result<Option<NodeId>, Response> {
    let mut others = topology.nodes.values();
    let Some(old) = others.find(|m| m.name == name && m.id != from) else {
        return Ok(None);
    };
    let linked = core.linked(topology);
    if linked.contains(&old.id) {
        return Err(Response::Rejected(format!(
            "the name {name:?} is used by node {}, which is running",
            old.id
        )));
    }
    if core.peers.unreachable_for(old.id) < NAME_TAKEOVER_DELAY {
        return Err(Response::RetryLater(format!(
            "the name {name:?} was used by node {} a moment ago",
            old.id
        )));
    }
    let mut placements = topology.groups.iter();
    let stranded = placements.find(|(_, p)| {
        p.formed && p.replicas.contains(&old.id) && !p.replicas.iter().any(|n| linked.contains(n))
    });
    match stranded {
        Some((group, _)) => Err(Response::Rejected(format!(
            "the earlier node {name:?} holds a replica of {group}, and no other replica can be \
             reached: bring it back, or use another name"
        ))),
        None => Ok(Some(old.id)),
    }
}

pub(super) fn joined_response(core: &Core) -> Response {
    let topology = core.meta.topology();
    let Some(cluster) = topology.cluster else {
        return Response::RetryLater("the cluster is being formed".into());
    };
    let mut members: Vec<NodeAddresses> = topology
        .nodes
        .values()
        .map(|m| NodeAddresses {
            node: m.id,
            addresses: core.peers.addresses_of(m),
        })
        .collect();
    for known in core.known_addresses() {
        // Addresses from current links take priority over recorded addresses.
        if let Some(member) = members.iter_mut().find(|m| m.node == known.node) {
            let recorded = std::mem::replace(&mut member.addresses, known.addresses);
            for address in recorded {
                if !member.addresses.contains(&address) {
                    member.addresses.push(address);
                }
            }
        }
    }
    for member in &mut members {
        member.addresses.truncate(limits::ADDRESSES_PER_MEMBER);
    }
    Response::Joined { cluster, members }
}

/// Sends join requests until a leader accepts. Returns the cluster's id.
pub(super) async fn request(
    core: &Core,
    mesh: &Mesh,
    pristine: bool,
) -> Result<ClusterId, ClusterError> {
    let mut changes = mesh.changes();
    let mut leader_hint: Option<NodeId> = None;
    let mut backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
    let mut logged_at: Option<Instant> = None;
    loop {
        let peers = mesh.peers();
        let members = peers.iter().filter(|p| p.cluster.is_some()).map(|p| p.id);
        let target = leader_hint
            .take()
            .filter(|n| mesh.linked(*n))
            .or_else(|| members.min_by_key(|_| std::cmp::Reverse(rand_order())));
        let why = match target {
            None => "no member can be reached".to_owned(),
            Some(target) => {
                let member = core.member();
                let request = if core.options.worker {
                    Request::Work { worker: member }
                } else {
                    Request::Join { member, pristine }
                };
                match call(mesh, target, &request, REQUEST_TIMEOUT).await {
                    Ok(Response::Joined { cluster, members }) => {
                        for known in members.iter().filter(|k| k.node != core.node) {
                            mesh.keep_connected(known.node, &known.addresses);
                        }
                        peers::learn_addresses(core, members).await;
                        return Ok(cluster);
                    }
                    Ok(Response::Redirect(leader)) => {
                        if !leader.addresses.is_empty() && leader.is_within_limits() {
                            mesh.keep_connected(leader.node, &leader.addresses);
                        }
                        leader_hint = Some(leader.node);
                        if mesh.linked(leader.node) {
                            continue;
                        }
                        let wait = Duration::from_secs(1);
                        let _ = tokio::time::timeout(wait, changes.changed()).await;
                        format!("the leader {} cannot be reached", leader.node)
                    }
                    Ok(Response::Rejected(why)) => return Err(ClusterError::Rejected(why)),
                    Ok(Response::RetryLater(why)) => why,
                    Ok(_) => "cannot decode the response".into(),
                    Err(error) => error.to_string(),
                }
            }
        };
        if logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            logged_at = Some(Instant::now());
            tracing::info!(why, "waiting to join the cluster");
        }
        tokio::time::sleep(backoff.next_delay()).await;
    }
}

/// Spreads the requests over the members.
fn rand_order() -> u32 {
    getrandom::u32().unwrap_or_default()
}
