//! Serves other nodes' membership requests.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use orama_proto::{NodeId, Timestamp, limits};
use parking_lot::Mutex;

use super::bootstrap::Fresh;
use super::core::Core;
use super::wire::{self, MemberStatus, NodeAddresses, Phase, Request, Response};
use super::{
    damage, diverged, handover, histories, join, network_health, peers, progress, replicas,
    reports, status, workers,
};
use orama_mesh::{Callers, Declined, Mesh};
use orama_sql::disk::free_bytes;

/// How long the leader may take to confirm that a caller is not a member.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);

/// The startup state of this node.
pub(super) enum State {
    Starting,
    Fresh(Fresh),
    Joining,
    /// The node looks for a cluster, and takes no part in a bootstrap.
    OnlyJoins,
    /// Weak, so that the server does not keep a stopped core alive.
    Member(Weak<Core>),
}

/// The handler of `Service::Membership`.
pub(super) struct MembershipServer {
    node: NodeId,
    mesh: Mesh,
    state: Mutex<State>,
    /// Linked nodes that only join. A bootstrap does not count them.
    only_join: Mutex<BTreeSet<NodeId>>,
}

impl MembershipServer {
    pub(super) fn new(mesh: &Mesh) -> Arc<Self> {
        Arc::new(Self {
            node: mesh.node_id(),
            mesh: mesh.clone(),
            state: Mutex::new(State::Starting),
            only_join: Mutex::default(),
        })
    }

    pub(super) fn set(&self, state: State) {
        *self.state.lock() = state;
    }

    /// Releases the core, and responds as a starting node from now on.
    pub(super) fn close(&self) {
        self.set(State::Starting);
    }

    /// Records the linked nodes that only join.
    pub(super) fn set_only_join(&self, nodes: BTreeSet<NodeId>) {
        *self.only_join.lock() = nodes;
    }

    /// Whether this node may support `candidate`; see [`Fresh::agree`].
    pub(super) fn agree(&self, candidate: NodeId, expect: u32) -> Result<(), String> {
        let peers = self.mesh.peers();
        if let Some(member) = peers.iter().find(|p| p.cluster.is_some()) {
            return Err(format!("{} belongs to a cluster already", member.name));
        }
        let only_join = self.only_join.lock().clone();
        let fresh: Vec<NodeId> = peers
            .iter()
            .map(|p| p.id)
            .chain([self.node])
            .filter(|node| !only_join.contains(node))
            .collect();
        match &mut *self.state.lock() {
            State::Fresh(state) => state.agree(candidate, expect, &fresh, Instant::now()),
            _ => Err("this node is not new".into()),
        }
    }

    fn linked(&self) -> Vec<NodeAddresses> {
        let peers = self.mesh.peers();
        peers
            .into_iter()
            .take(limits::MEMBERS_MAX)
            .map(|peer| NodeAddresses {
                node: peer.id,
                addresses: peer.addresses,
            })
            .collect()
    }

    fn core(&self) -> Option<Arc<Core>> {
        match &*self.state.lock() {
            State::Member(core) => core.upgrade(),
            _ => None,
        }
    }

    fn phase(&self) -> Phase {
        match &*self.state.lock() {
            State::Starting => Phase::Starting,
            State::Fresh(_) => Phase::Fresh,
            State::Joining => Phase::Joining,
            State::OnlyJoins => Phase::OnlyJoins,
            State::Member(core) => core
                .upgrade()
                .and_then(|core| core.meta.topology().cluster)
                .map_or(Phase::Joining, Phase::Member),
        }
    }

    async fn handle(&self, from: NodeId, request: Request) -> Result<Response, String> {
        let core = self.core();
        match (request, core) {
            (Request::Probe { known }, core) => Ok(self.probe(from, known, core).await),
            (Request::Agree { expect }, _) => Ok(done_or_retry(self.agree(from, expect))),
            (Request::Stopping, core) => {
                self.mesh.expect_disconnect(from);
                if let Some(core) = core {
                    workers::remove_stopping(&core, from);
                }
                Ok(Response::Done)
            }
            (_, None) => Err("this node is not a member of a cluster yet".into()),
            (Request::Join { member, pristine }, Some(core)) => {
                // The admission has its own task, so that it finishes even if the caller disconnects.
                let work = async move { join::admit(&core, from, member, pristine).await };
                tokio::spawn(work).await.map_err(|e| e.to_string())
            }
            (Request::Work { worker }, Some(core)) => {
                let work = async move { workers::admit(&core, from, worker).await };
                tokio::spawn(work).await.map_err(|e| e.to_string())
            }
            (Request::Views, Some(core)) => Ok(Response::Views(status::local_views(&core))),
            (Request::Progress, Some(core)) => Ok(Response::Progress(progress::own(&core))),
            (Request::Diverged, Some(core)) => {
                // It has its own task, because the caller exits.
                let work = async move { diverged::record(&core, from).await };
                tokio::spawn(work).await.map_err(|e| e.to_string())?;
                Ok(Response::Done)
            }
            (Request::PeerDiverged { id, node }, Some(core)) => {
                diverged::remember(&core, id, node).await;
                Ok(Response::Done)
            }
            (Request::DivergedMembers, Some(core)) => {
                Ok(Response::DivergedMembers(core.diverged.names()))
            }
            (Request::Histories, Some(core)) => {
                Ok(Response::Histories(histories::own(&core).await))
            }
            (Request::Damage, Some(core)) => Ok(Response::Damage(damage::own(&core))),
            (Request::Location, Some(core)) => {
                Ok(Response::Location(core.options.location.clone()))
            }
            (Request::ErasureOverdue, Some(core)) => {
                Ok(Response::ErasureOverdue(core.erasure.overdue()))
            }
            (Request::Network, Some(core)) => Ok(network_health::own(&core, &self.mesh)),
            (Request::SpaceNeeded, Some(core)) => {
                Ok(Response::SpaceNeeded(super::health::space_needed(&core)))
            }
            (Request::Health, Some(core)) => Ok(Response::Health {
                free_bytes: free_bytes(&core.disk),
                now: Timestamp::of_machine(),
            }),
            (Request::Started(start), Some(core)) => {
                match core.starts.record(from, start, core.meta.topology()).await {
                    Some(true) => Ok(Response::Done),
                    Some(false) => Ok(Response::Rejected(
                        "a later start of this node is already known".into(),
                    )),
                    None => Err("this node is stopping".into()),
                }
            }
            (Request::MetadataHash { after }, Some(core)) => {
                Ok(Response::MetadataHash(core.meta_group.hash_after(after)))
            }
            (Request::Needed, Some(core)) => {
                if core.handovers.is_complete(core.node).await {
                    Ok(Response::Done)
                } else {
                    Ok(Response::RetryLater("its data is being copied".into()))
                }
            }
            (Request::Snapshot { group, through }, Some(core)) => {
                handover::start_snapshot(&core, group, through);
                Ok(Response::Done)
            }
            (Request::Handovers, Some(core)) => Ok(Response::Handovers(core.handovers.waiting())),
            (
                Request::Replicas {
                    mut groups,
                    patience,
                },
                Some(core),
            ) => {
                groups.truncate(limits::DATA_GROUPS_MAX + 1);
                let patience = patience.min(reports::SURVEY_TIMEOUT);
                Ok(Response::Replicas(
                    reports::own(&core, &groups, patience).await,
                ))
            }
            (Request::Lead { group, to }, Some(core)) => {
                Ok(done_or_retry(replicas::hand_over(&core, group, to).await))
            }
        }
    }

    async fn probe(
        &self,
        from: NodeId,
        known: Vec<NodeAddresses>,
        core: Option<Arc<Core>>,
    ) -> Response {
        let phase = self.phase();
        let Some(core) = core else {
            return Response::Probe {
                phase,
                status: MemberStatus::Unknown,
                // Fresh nodes that share only one seed find each other through this list.
                known: self.linked(),
            };
        };
        peers::learn_addresses(&core, known).await;
        let is_known = || core.meta.topology().knows(from);
        let status = if core.groups.lost_acknowledged(from) {
            MemberStatus::StaleDataDir
        } else if is_known() {
            MemberStatus::Member
        } else {
            let deadline = Instant::now() + CONFIRM_TIMEOUT;
            // Check again with confirmed metadata, because the caller may have just been admitted.
            match core.meta.confirm(deadline).await {
                _ if is_known() => MemberStatus::Member,
                Ok(()) if core.is_complete() => MemberStatus::NotMember,
                _ => MemberStatus::Unknown,
            }
        };
        Response::Probe {
            phase,
            status,
            known: core.known_addresses(),
        }
    }
}

fn done_or_retry(result: Result<(), String>) -> Response {
    result.map_or_else(Response::RetryLater, |()| Response::Done)
}

/// Serves every peer, because a node that joins is not a member yet.
pub(super) fn serve(mesh: &Mesh, server: &Arc<MembershipServer>) {
    wire::RPC.serve(mesh, server, Callers::AnyPeer, |server, call| async move {
        server.handle(call.from, call.body).await.map_err(Declined)
    });
}
