//! [`MetaStore`], the handle through which the rest of the node reads and changes the metadata.

#[cfg(test)]
pub(super) mod standalone;

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use orama_proto::command::{COMMAND_VERSION, MetaCommand, MetaEnvelope, MetaResponse};
use orama_proto::topology::Topology;
use orama_proto::{NodeId, RequestId, Timestamp, record};

use super::catalog::Catalog;
use super::machine::{MetaMachine, decode_response};
use super::{ConfirmError, ProposeError, Resync, SizeLimits, command_name};
use orama_raft::{ENTRY_MAX_BYTES, Group, ProposeFault, ReadFault};

/// Handle of the metadata group. Cheap to clone. Reads never leave local
/// memory and never wait for consensus.
#[derive(Clone)]
pub struct MetaStore {
    group: Group,
    machine: Arc<MetaMachine>,
    resync: Arc<Resync>,
    pub(super) size_limits: Arc<OnceLock<SizeLimits>>,
    /// Set if this store opened the groups itself, and so must shut them down.
    #[cfg(test)]
    owned_groups: Option<orama_raft::Groups>,
}

impl MetaStore {
    /// Wraps a running metadata group and its state machine.
    pub(crate) fn new(group: Group, machine: Arc<MetaMachine>) -> Self {
        Self {
            group,
            machine,
            resync: Arc::default(),
            size_limits: Arc::default(),
            #[cfg(test)]
            owned_groups: None,
        }
    }

    /// Proposes a command as it is. Unlike [`Self::propose`], it adds no audit record.
    pub(super) async fn propose_at(
        &self,
        request_id: &RequestId,
        at: Timestamp,
        command: MetaCommand,
    ) -> Result<MetaResponse, ProposeError> {
        let name = command_name(&command);
        let min_release = command.since();
        if !self.topology().all_nodes_support(min_release) {
            return Err(ProposeError::UpgradeRequired(min_release));
        }
        let envelope = MetaEnvelope {
            request_id: request_id.clone(),
            at,
            command: bind_to_namespace(command),
        };
        let bytes = record::encode(COMMAND_VERSION, &envelope)
            .map_err(|e| ProposeError::Stopped(e.to_string()))?;
        drop(envelope);
        let committed = self.group.propose(bytes).await.map_err(|fault| {
            tracing::debug!(request_id = %request_id, command = name, error = %fault, "the change was not made");
            match fault {
                ProposeFault::NoLeader | ProposeFault::Busy(_) => ProposeError::NoLeader,
                ProposeFault::Full => ProposeError::Full,
                ProposeFault::Stopped(why) | ProposeFault::Rejected(why) => {
                    ProposeError::Stopped(why)
                }
                ProposeFault::Unknown(why) => ProposeError::Unknown(why),
                ProposeFault::TooLarge(bytes) => ProposeError::TooLarge {
                    bytes,
                    limit: ENTRY_MAX_BYTES,
                },
            }
        })?;
        let reply = decode_response(&committed.reply).map_err(ProposeError::Stopped)?;
        let refused = matches!(reply, MetaResponse::Rejected(_));
        tracing::debug!(request_id = %request_id, command = name, index = committed.index, refused, "applied");
        match reply {
            MetaResponse::Rejected(rejection) => Err(rejection.into()),
            reply => Ok(reply),
        }
    }

    /// Like [`Self::confirm`], for work that continues without a quorum.
    pub async fn try_to_confirm(&self) {
        const TIMEOUT: Duration = Duration::from_secs(2);
        if !self.is_cut_off() {
            let _ = self.confirm(Instant::now() + TIMEOUT).await;
        }
    }

    /// Waits until every change that any node acknowledged before this call is visible here. It gets the leader's read
    /// index, in one call for all concurrent waiters, and waits until that index is applied. A single node makes no
    /// call.
    pub async fn confirm(&self, deadline: Instant) -> Result<(), ConfirmError> {
        self.group
            .confirm(deadline)
            .await
            .map_err(|fault| match fault {
                ReadFault::NoLeader => ConfirmError::NoLeader,
                ReadFault::Stopped(why) => ConfirmError::Stopped(why),
            })
    }

    /// Whether this node has been without a quorum for longer than an election takes.
    pub fn is_cut_off(&self) -> bool {
        self.group.is_cut_off()
    }

    /// Whether the leader may have removed this node without its knowledge.
    pub(crate) fn may_be_removed(&self) -> bool {
        self.resync.is_pending() || !self.group.has_leader()
    }

    pub fn resync(&self) -> &Arc<Resync> {
        &self.resync
    }

    /// The members and placements, read from local memory.
    pub fn topology(&self) -> Arc<Topology> {
        self.read(|c| Arc::clone(&c.topology))
    }

    /// Announces every change of the topology, but no other change of the metadata.
    pub(crate) fn topology_changes(&self) -> tokio::sync::watch::Receiver<Arc<Topology>> {
        self.machine.topology.subscribe()
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&Catalog) -> T) -> T {
        read(&self.machine.catalog.read())
    }

    /// The node that leads the metadata group, as far as this node knows.
    pub fn leader(&self) -> Option<NodeId> {
        self.group.view().leader
    }

    /// Index of the last applied entry.
    pub fn applied_index(&self) -> u64 {
        self.group.applied_index()
    }

    /// Hash of the whole state, equal on replicas that applied the same entries.
    pub fn state_hash(&self) -> u128 {
        self.group.state_hash()
    }

    /// Announces the applied index after every change.
    pub fn changes(&self) -> tokio::sync::watch::Receiver<u64> {
        self.group.changes()
    }
}

impl std::fmt::Debug for MetaStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MetaStore")
            .field("applied_index", &self.applied_index())
            .finish_non_exhaustive()
    }
}

/// Keeps a command for a bound name from changing a later namespace. Only the log can decide that, because this node
/// may not know of the deletion yet.
fn bind_to_namespace(command: MetaCommand) -> MetaCommand {
    let bound = command
        .namespace()
        .and_then(|name| Some((name.clone(), name.binding()?)));
    match bound {
        Some((namespace, created_at)) => MetaCommand::InNamespace {
            namespace,
            created_at,
            command: Box::new(command),
        },
        None => command,
    }
}
