//! Workers: nodes that run functions and hold no data. They follow the metadata as learners that never vote.
//!
//! The `meta` leader admits them, and removes them when they announce their shutdown or stay silent too long. A
//! restarted worker has a new id, so it inherits nothing from its earlier run. A worker that was removed during a
//! network partition rejoins with the same id.

use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::command::MetaCommand;
use orama_proto::topology::{Member, NodeState, Release, Topology};
use orama_proto::{NodeId, Timestamp};

use super::core::{Core, REMOVED};
use super::join::{self, confirm_leadership, joined_response};
use super::wire::Response;
use crate::meta::ProposeError;
use crate::pubsub::REMOVED_PUBLISHER_KEPT;
use orama_mesh::Mesh;

/// How long a worker may be unreachable before it is removed.
const REMOVE_AFTER: Duration = Duration::from_secs(30);
/// How often a worker notes that it still follows a leader.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Admits a worker, if this node leads. The request is idempotent.
pub(super) async fn admit(core: &Core, from: NodeId, worker: Member) -> Response {
    if let Err(response) = confirm_leadership(core).await {
        return response;
    }
    let topology = core.meta.topology();
    if let Some(why) = rejection_reason(&topology, from, &worker) {
        tracing::warn!(node = %from, name = worker.name, why, "rejected a worker's request to join");
        return Response::Rejected(why);
    }
    let name = worker.name.clone();
    let existing = topology.workers.get(&from);
    let worker = Member {
        state: NodeState::Active,
        joined_at: existing.map_or_else(Timestamp::now, |existing| existing.joined_at),
        ..worker
    };
    match core.propose(MetaCommand::PutWorker { worker }).await {
        Ok(_) => {
            tracing::info!(node = %from, name, "a worker joined");
            joined_response(core)
        }
        Err(ProposeError::Rejected(rejection)) => Response::Rejected(rejection.to_string()),
        Err(error) => Response::RetryLater(error.to_string()),
    }
}

fn rejection_reason(topology: &Topology, from: NodeId, worker: &Member) -> Option<String> {
    if worker.id != from {
        return Some("the member record does not belong to the caller".into());
    }
    // A member whose record is too old is not running, and returns only with a newer release.
    let members = topology
        .nodes
        .values()
        .filter(|member| !Release::is_too_old(&member.version));
    let oldest = members.min_by_key(|member| member.release())?;
    // Reject a worker that is older than the oldest member, because it may be unable to read the metadata.
    if worker.release() < oldest.release() {
        return Some(format!(
            "version {} is not compatible with version {} of the members",
            worker.version, oldest.version
        ));
    }
    None
}

/// Runs on a worker, and joins again after the leader has removed it.
pub(super) async fn rejoin_when_removed(core: Arc<Core>, mesh: Mesh) {
    let mut removals = core.meta.resync().removals();
    let mut followed_at = Instant::now();
    loop {
        let removal = tokio::time::timeout(CHECK_INTERVAL, removals.changed());
        if removal.await.is_err() {
            if core.meta_group.has_leader() {
                followed_at = Instant::now();
            }
            continue;
        }
        tracing::info!("this worker was removed while it was unreachable; it joins again");
        // Rejoin only while the other nodes still remember this worker's pub/sub positions. After that they would
        // redeliver its old messages, so the worker must restart with a new id.
        let deadline = followed_at + REMOVED_PUBLISHER_KEPT / 2;
        let joined = tokio::time::timeout_at(deadline.into(), join::request(&core, &mesh, false));
        if Instant::now() >= deadline || !matches!(joined.await, Ok(Ok(_))) {
            return core.expel(REMOVED);
        }
    }
}

/// Removes workers that have been unreachable for too long. Returns whether there were any.
pub(super) async fn remove_unreachable(core: &Core, topology: &Topology) -> bool {
    let linked = core.linked_nodes(topology);
    let workers = topology.workers.keys().copied();
    let silent =
        workers.filter(|n| !linked.contains(n) && core.peers.unreachable_for(*n) >= REMOVE_AFTER);
    let removed = silent.map(|node| remove(core, node, MetaCommand::RemoveSilentWorker { node }));
    futures::future::join_all(removed).await.contains(&true)
}

/// Removes a worker that announced its shutdown. Only the leader acts on the announcement.
pub(super) fn remove_stopping(core: &Arc<Core>, node: NodeId) {
    let leads = core.meta_group.view().leader == Some(core.node);
    if leads && core.meta.topology().workers.contains_key(&node) {
        let core = Arc::clone(core);
        tokio::spawn(async move { remove(&core, node, MetaCommand::RemoveWorker { node }).await });
    }
}

async fn remove(core: &Core, node: NodeId, command: MetaCommand) -> bool {
    match core.propose(command).await {
        Ok(_) => {
            tracing::info!(%node, "removed a worker that is gone");
            true
        }
        Err(error) => {
            tracing::info!(%node, %error, "cannot remove a worker that is gone; will retry");
            false
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: u64, version: &str) -> Member {
        Member {
            id: NodeId(id),
            name: format!("n{id}"),
            addresses: Vec::new(),
            version: version.into(),
            state: NodeState::Active,
            joined_at: Timestamp(1),
        }
    }

    #[test]
    fn a_worker_with_an_older_release_is_rejected() {
        let members = |versions: [&str; 2]| Topology {
            nodes: (1..)
                .zip(versions)
                .map(|(id, version)| (NodeId(id), node(id, version)))
                .collect(),
            ..Topology::default()
        };
        let rejected = |versions, worker| {
            let rejection = rejection_reason(&members(versions), NodeId(9), &node(9, worker));
            rejection.is_some()
        };
        assert!(rejected(["0.4.0", "0.4.0"], "0.3.23"));
        assert!(!rejected(["0.3.23", "0.4.0"], "0.3.23"));
        assert!(!rejected(["0.3.23", "0.3.23"], "0.4.0"));
        // The record of a dead member decides nothing.
        assert!(!rejected(["0.1.0", "0.4.0"], "0.4.0"));
        assert!(rejected(["0.3.15", "0.4.0"], "0.3.23"));
    }
}
