//! Workers: nodes that run functions and hold no data. They follow the metadata as learners that never vote.
//!
//! The `meta` leader admits them, and removes them when they announce their shutdown or stay silent too long. A
//! restarted worker has a new id, so it inherits nothing from its earlier run. One that was only cut off joins again.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use orama_proto::command::MetaCommand;
use orama_proto::topology::{Member, NodeState, Release, Topology};
use orama_proto::{NodeId, Timestamp};

use super::ClusterError;
use super::core::{Core, REMOVED};
use super::join::{self, compatible, joined, leads};
use super::wire::Response;
use crate::meta::ProposeError;
use crate::pubsub::REMOVED_PUBLISHER_KEPT;
use orama_mesh::{Mesh, Peer};

/// How long a worker may be out of contact before it is forgotten.
const FORGET_AFTER: Duration = Duration::from_secs(30);
/// How often a worker checks whether it was removed.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Refuses to wait for members that do not know workers.
///
/// # Errors
/// [`ClusterError::Refused`].
pub(super) fn check_releases(peers: &[Peer]) -> Result<(), ClusterError> {
    let mut members = peers.iter().filter(|peer| peer.cluster.is_some());
    match members.find(|peer| Release::of(&peer.version) < Release::WORKERS) {
        Some(older) => Err(ClusterError::Refused(format!(
            "{} runs release {}, which does not support workers: upgrade all members first",
            older.name, older.version
        ))),
        None => Ok(()),
    }
}

/// Lets a worker in, if this node leads. The request may be repeated at any time.
pub(super) async fn admit(core: &Core, from: NodeId, worker: Member) -> Response {
    if let Err(answer) = leads(core).await {
        return answer;
    }
    let topology = core.meta.topology();
    if let Some(why) = refusal(&topology, from, &worker) {
        tracing::warn!(node = %from, name = worker.name, why, "rejected a worker's request to join");
        return Response::Refused(why);
    }
    let (name, known) = (worker.name.clone(), topology.workers.get(&from));
    let record = Member {
        state: NodeState::Active,
        joined_at: known.map_or_else(Timestamp::now, |known| known.joined_at),
        ..worker
    };
    match core
        .propose(MetaCommand::PutWorker { worker: record })
        .await
    {
        Ok(_) => {
            tracing::info!(node = %from, name, "a worker joined");
            joined(core)
        }
        Err(ProposeError::Refused(refusal)) => Response::Refused(refusal.to_string()),
        Err(error) => Response::Later(error.to_string()),
    }
}

fn refusal(topology: &Topology, from: NodeId, worker: &Member) -> Option<String> {
    if worker.id != from {
        return Some("the member record does not belong to the caller".into());
    }
    let release = |member: &Member| Release::of(&member.version);
    let oldest = topology.nodes.values().min_by_key(|m| release(m))?;
    if release(oldest) < Release::WORKERS {
        return Some(format!(
            "{} runs release {}, which does not support workers: upgrade all members first",
            oldest.name, oldest.version
        ));
    }
    // The metadata may have what only the members' release can read.
    if release(worker) < release(oldest) || !compatible(&worker.version, &oldest.version) {
        return Some(format!(
            "version {} is not compatible with version {} of the members",
            worker.version, oldest.version
        ));
    }
    join::lacks_added_groups(topology, worker)
}

/// Runs on a worker, and joins again after the leader has removed it.
pub(super) async fn stay(core: Arc<Core>, mesh: Mesh) {
    let mut followed_at = Instant::now();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if !core.must_rejoin.swap(false, Ordering::Relaxed) {
            if core.meta_group.has_leader() {
                followed_at = Instant::now();
            }
            continue;
        }
        tracing::info!("this worker was removed while it was unreachable; it joins again");
        // Later, the other nodes would deliver its old messages again. It needs a new id then.
        let deadline = followed_at + REMOVED_PUBLISHER_KEPT / 2;
        let joined = tokio::time::timeout_at(deadline.into(), join::request(&core, &mesh, false));
        if Instant::now() >= deadline || !matches!(joined.await, Ok(Ok(_))) {
            return core.turn_out(REMOVED);
        }
    }
}

/// Forgets workers that were out of contact for too long. Answers whether there were any.
pub(super) async fn forget_silent(core: &Core, topology: &Topology) -> bool {
    let linked = core.everyone_linked(topology);
    let workers = topology.workers.keys().copied();
    let silent = workers.filter(|n| !linked.contains(n) && core.silent_for(*n) >= FORGET_AFTER);
    let forgotten = silent.map(|node| forget(core, node));
    let forgotten = futures::future::join_all(forgotten).await;
    forgotten.into_iter().any(|done| done)
}

/// Forgets a worker that stops, if this node leads; otherwise another one does.
pub(super) fn forget_at_once(core: &Arc<Core>, node: NodeId) {
    let leads = core.meta_group.view().leader == Some(core.node);
    if leads && core.meta.topology().workers.contains_key(&node) {
        let core = Arc::clone(core);
        tokio::spawn(async move { forget(&core, node).await });
    }
}

async fn forget(core: &Core, node: NodeId) -> bool {
    match core.propose(MetaCommand::RemoveWorker { node }).await {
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
    fn a_worker_needs_members_that_know_it_and_at_least_their_release() {
        let members = |versions: [&str; 2]| Topology {
            nodes: (1..)
                .zip(versions)
                .map(|(id, version)| (NodeId(id), node(id, version)))
                .collect(),
            ..Topology::default()
        };
        let refused = |versions, worker| {
            let refusal = refusal(&members(versions), NodeId(9), &node(9, worker));
            refusal.is_some()
        };
        assert!(refused(["0.2.8", "0.2.7"], "0.2.8"));
        assert!(refused(["0.2.9", "0.2.9"], "0.2.8"));
        assert!(refused(["0.2.8", "0.2.8"], "0.4.0"));
        assert!(!refused(["0.2.8", "0.2.9"], "0.2.8"));
        assert!(!refused(["0.2.8", "0.2.8"], "0.2.9"));
    }
}
