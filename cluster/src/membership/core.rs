//! What all parts of membership share: the node's identity, its services, and handles of the state that tasks own.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures::future::join_all;
use orama_proto::command::{MetaCommand, MetaResponse};
use orama_proto::topology::{Member, NodeState, Placement, Topology};
use orama_proto::{GroupId, NodeId, RequestId, limits};
use tokio::sync::watch;

use super::diverged::{self, DivergedMembers};
use super::handover::{Handovers, Waiting};
use super::metrics::Metrics;
use super::peers::{self, Peers};
use super::progress::NodeProgress;
use super::quorum::round_down_to_odd;
use super::replicas::FailedReplicas;
use super::start::{StartingNode, open_error};
use super::starts::Starts;
use super::tasks::{self, Tasks};
use super::wire::{self, NodeAddresses, Request, Response};
use super::{ClusterError, ClusterOptions};
use crate::data::{DataGroups, DataOptions};
use crate::erasure::Erasure;
use crate::live::LiveState;
use crate::meta::{MetaMachine, MetaStore, ProposeError};
use crate::pubsub::PubSub;
use orama_mesh::{Mesh, MeshError};
use orama_raft::{Group, GroupOptions, Groups, StartMode};

/// How long one change of the topology may take.
pub(super) const PROPOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a node waits for its peers to confirm that its data directory is current. The wait is limited because a
/// member may be down, or may itself be starting.
const START_CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(10);

/// A replica's failure is remembered for this multiple of `replace_after`, which is an hour by default.
const FAILURE_MEMORY_FACTOR: u32 = 12;

/// The reason why a removed node must stop.
pub(super) const REMOVED: &str =
    "it was removed from the cluster; to rejoin it needs an empty data directory";

/// The maximum number of nodes whose addresses are stored or sent: all members and workers.
pub(super) const KNOWN_MAX: usize = limits::MEMBERS_MAX + limits::WORKERS_MAX;

/// Why a peer's response is missing.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct NoResponse(pub(super) String);

/// This node's part in the cluster.
pub(super) struct Core {
    pub(super) node: NodeId,
    pub(super) options: ClusterOptions,
    pub(super) groups: Groups,
    pub(super) meta: MetaStore,
    pub(super) meta_group: Group,
    pub(super) data: DataGroups,
    pub(super) pubsub: PubSub,
    pub(super) live: LiveState,
    pub(super) mesh: Option<Mesh>,
    pub(super) metrics: Metrics,
    /// A directory on the disk that holds the node's data.
    pub(super) disk: PathBuf,
    /// The data directory.
    pub(super) dir: PathBuf,
    pub(super) erasure: Erasure,
    pub(super) tasks: Tasks,
    pub(super) starts: Starts,
    pub(super) peers: Peers,
    pub(super) diverged: DivergedMembers,
    pub(super) handovers: Handovers,
    pub(super) progress: Arc<NodeProgress>,
    failed_replicas: watch::Receiver<FailedReplicas>,
    confirmed_at: watch::Receiver<Instant>,
    removed: watch::Sender<bool>,
    expelled: OnceLock<&'static str>,
}

/// The writing side of the state that [`Core`] reads. Each field moves into the one task that changes that state.
pub(super) struct Owners {
    pub(super) diverged: diverged::Owner,
    pub(super) peers: peers::Owner,
    pub(super) handovers: watch::Sender<Waiting>,
    pub(super) confirmed_at: watch::Sender<Instant>,
    pub(super) failed_replicas: watch::Sender<FailedReplicas>,
}

impl Core {
    /// Runs the metadata group, and creates the services on top of it.
    pub(super) async fn start(
        starting: StartingNode,
        mode: StartMode,
    ) -> Result<(Arc<Self>, Owners), ClusterError> {
        let node = starting.node;
        let options = starting.options;
        let groups = starting.groups;
        let mesh = starting.mesh;
        let registry = &starting.registry;
        let group_options = GroupOptions {
            snapshot_every: options.snapshot_every,
            ready_within: options.ready_within,
            heartbeat: options.raft_heartbeat,
        };
        groups.limit_log_cache(options.storage_cache_bytes / 4);
        let machine = Arc::<MetaMachine>::default();
        let backend = Arc::clone(&machine) as Arc<dyn orama_raft::Machine>;
        let backend = orama_raft::Backend::Pairs(backend);
        let group = groups
            .start(GroupId::META, backend, &group_options, mode)
            .await
            .map_err(open_error)?;
        let meta = MetaStore::new(group.clone(), machine);
        let mut data_options = DataOptions::new(starting.databases.clone(), group_options);
        data_options.connection_bytes = options.storage_cache_bytes / 4 * 3;
        data_options.is_worker = options.worker;
        data_options.history = options.database_history;
        data_options.drop_every = data_options.drop_every.min(options.erasure_deadline / 8);
        let data = DataGroups::new(
            node,
            groups.clone(),
            meta.clone(),
            mesh.clone(),
            data_options,
            registry,
        )
        .map_err(MeshError::Metrics)?;
        let pubsub =
            PubSub::new(node, mesh.clone(), meta.clone(), registry).map_err(MeshError::Metrics)?;
        let live = LiveState::new(
            node,
            groups.clone(),
            data.clone(),
            meta.clone(),
            mesh.clone(),
            options.live_bytes,
            registry,
        )
        .map_err(MeshError::Metrics)?;
        let (diverged, diverged_owner) = tasks::channels();
        let (peers, peers_owner) = tasks::channels();
        let owners = Owners {
            diverged: diverged_owner,
            peers: peers_owner,
            handovers: watch::Sender::default(),
            confirmed_at: watch::Sender::new(Instant::now()),
            failed_replicas: watch::Sender::default(),
        };
        let core = Self {
            node,
            erasure: Erasure::new(options.erasure_deadline),
            options,
            groups,
            meta,
            meta_group: group,
            data,
            pubsub,
            live,
            mesh,
            metrics: starting.metrics,
            disk: starting.databases,
            dir: starting.dir,
            starts: starting.starts,
            diverged,
            peers,
            removed: watch::Sender::new(false),
            expelled: OnceLock::new(),
            confirmed_at: owners.confirmed_at.subscribe(),
            progress: Arc::default(),
            handovers: Handovers::new(owners.handovers.subscribe()),
            failed_replicas: owners.failed_replicas.subscribe(),
            tasks: starting.tasks,
        };
        Ok((Arc::new(core), owners))
    }

    /// The addresses that this node advertises.
    pub(super) fn addresses(&self) -> Vec<String> {
        self.mesh.as_ref().map(Mesh::addresses).unwrap_or_default()
    }

    /// The record that the topology should have of this node.
    pub(super) fn member(&self) -> Member {
        Member {
            id: self.node,
            name: self.options.name.clone(),
            addresses: self.addresses(),
            version: self.options.version.clone(),
            state: NodeState::Active,
            joined_at: orama_proto::Timestamp::now(),
        }
    }

    /// Members that can be reached now, this node among them.
    pub(super) fn linked(&self, topology: &Topology) -> BTreeSet<NodeId> {
        let mut linked = self.linked_nodes(topology);
        linked.retain(|n| *n == self.node || topology.nodes.contains_key(n));
        linked
    }

    /// Members and workers that can be reached now, this node among them.
    pub(super) fn linked_nodes(&self, topology: &Topology) -> BTreeSet<NodeId> {
        let mut linked = BTreeSet::from([self.node]);
        if let Some(mesh) = &self.mesh {
            let nodes = topology.all_nodes().map(|node| node.id);
            linked.extend(nodes.filter(|n| mesh.linked(*n) && !self.starts.is_stale(*n)));
        }
        linked
    }

    /// See [`super::Cluster::is_impaired`].
    pub(super) fn is_impaired(&self, node: NodeId) -> bool {
        self.mesh
            .as_ref()
            .is_some_and(|mesh| mesh.is_impaired(node))
    }

    /// The other members that can be reached now.
    pub(super) fn linked_others(&self, topology: &Topology) -> Vec<NodeId> {
        let linked = self.linked(topology).into_iter();
        linked.filter(|node| *node != self.node).collect()
    }

    /// The other members and workers that can be reached now.
    pub(super) fn linked_peers(&self, topology: &Topology) -> Vec<NodeId> {
        let linked = self.linked_nodes(topology).into_iter();
        linked.filter(|node| *node != self.node).collect()
    }

    /// Whether this node still waits for a reachable member to confirm that its data directory is current.
    pub(super) fn awaits_start_confirmation(&self, topology: &Topology) -> bool {
        !self.starts.is_confirmed(START_CONFIRMATION_TIMEOUT)
            && !self.linked_others(topology).is_empty()
    }

    /// Whether this node may vote: its data directory is confirmed to be current, or no member can confirm it.
    pub(super) fn may_vote(&self, topology: &Topology) -> bool {
        self.starts.is_confirmed(START_CONFIRMATION_TIMEOUT)
            || topology.nodes.keys().all(|node| *node == self.node)
    }

    /// The members that have been unreachable long enough to be replaced. Only the time after `since` counts.
    pub(super) fn replaceable(
        &self,
        topology: &Topology,
        since: Option<Instant>,
    ) -> BTreeSet<NodeId> {
        let replace_after = self.options.replace_after;
        if since.is_some_and(|since| since.elapsed() < replace_after) {
            return BTreeSet::new();
        }
        let linked = self.linked(topology);
        let mut gone = self.peers.without_steady_link_for(replace_after);
        gone.retain(|node| topology.nodes.contains_key(node) && !linked.contains(node));
        gone
    }

    /// Whether a replica that does not run here has failed recently. It is then reported as stopped, so that rebalancing
    /// does not move it straight back to a bad disk.
    pub(super) fn has_failed(&self, group: GroupId) -> bool {
        let memory = self
            .options
            .replace_after
            .saturating_mul(FAILURE_MEMORY_FACTOR);
        let failed = self.failed_replicas.borrow();
        failed.get(&group).is_some_and(|at| at.elapsed() < memory)
    }

    /// Whether nothing waits for a node's data: it is no member, or an operator removed it while it was unreachable.
    pub(super) fn is_abandoned(&self, topology: &Topology, node: NodeId) -> bool {
        let is_linked =
            || node == self.node || self.mesh.as_ref().is_some_and(|it| it.linked(node));
        let member = topology.nodes.get(&node);
        member.is_none_or(|member| member.is_abandoned() && !is_linked())
    }

    /// The addresses of this node and of the nodes that it is linked with.
    pub(super) fn known_addresses(&self) -> Vec<NodeAddresses> {
        let mut known = vec![NodeAddresses {
            node: self.node,
            addresses: self.addresses(),
        }];
        if let Some(mesh) = &self.mesh {
            known.extend(mesh.peers().into_iter().map(|p| NodeAddresses {
                node: p.id,
                addresses: p.addresses,
            }));
        }
        known.retain(NodeAddresses::is_within_limits);
        known.truncate(KNOWN_MAX);
        known
    }

    pub(super) async fn call(
        &self,
        node: NodeId,
        request: &Request,
        within: Duration,
    ) -> Result<Response, NoResponse> {
        match &self.mesh {
            Some(mesh) => self::call(mesh, node, request, within).await,
            None => Err(NoResponse("this node has no mesh".into())),
        }
    }

    /// Sends a request to all `nodes` at once, and returns the responses that arrive in time.
    pub(super) async fn call_all(
        &self,
        nodes: &[NodeId],
        request: &Request,
        within: Duration,
    ) -> Vec<(NodeId, Response)> {
        let calls = nodes.iter().map(|node| async move {
            Some((*node, self.call(*node, request, within).await.ok()?))
        });
        join_all(calls).await.into_iter().flatten().collect()
    }

    /// Proposes a change of the topology.
    pub(super) async fn propose(&self, command: MetaCommand) -> Result<MetaResponse, ProposeError> {
        let id = RequestId::random();
        let proposal = self.meta.propose(&id, command);
        tokio::time::timeout(PROPOSE_TIMEOUT, proposal)
            .await
            .unwrap_or_else(|_| Err(ProposeError::Unknown("no response in time".into())))
    }

    /// Proposes a placement that was planned for the topology at `epoch`.
    pub(super) async fn place(
        &self,
        group: GroupId,
        placement: Placement,
        epoch: u64,
    ) -> Result<MetaResponse, ProposeError> {
        self.propose(MetaCommand::PlaceGroup {
            group,
            placement,
            epoch,
        })
        .await
    }

    /// How many voters a cluster needs before anything is acknowledged in it.
    pub(super) fn initial_voters(&self) -> usize {
        usize::try_from(self.meta.topology().first_voters).unwrap_or(usize::MAX)
    }

    /// The initial number of voters of a cluster that this node founds.
    pub(super) fn expected_voters(&self) -> u32 {
        let links = self.options.links.as_ref();
        let expect = links.map_or(1, |l| l.bootstrap_expect);
        let expect = usize::try_from(expect).unwrap_or(usize::MAX);
        let voters = round_down_to_odd(expect.max(1).min(self.options.voters_max.max(1)));
        u32::try_from(voters).unwrap_or(u32::MAX)
    }

    /// Whether the cluster has finished bootstrapping, so that its data groups are placed. That happens once the
    /// expected voters have joined, and is permanent.
    pub(super) fn is_complete(&self) -> bool {
        let topology = self.meta.topology();
        topology.cluster.is_some()
            && (!topology.groups.is_empty()
                || (topology.data_groups == 0
                    && self.meta_group.view().voters.len() >= self.initial_voters()))
    }

    /// When the last successful confirmation of the metadata began. Only kept with `max_staleness`.
    pub(super) fn confirmed_at(&self) -> Instant {
        *self.confirmed_at.borrow()
    }

    /// Why this node must leave the cluster.
    pub(super) fn expelled(&self) -> Option<&'static str> {
        self.expelled.get().copied()
    }

    /// Turns true once this node is [`Self::expelled`].
    pub(super) fn removed(&self) -> watch::Receiver<bool> {
        self.removed.subscribe()
    }

    /// Reacts to this node's removal from the topology.
    pub(super) fn mark_removed(&self) {
        if self.options.worker {
            self.meta.resync().announce_removal();
        } else {
            self.expel(REMOVED);
        }
    }

    /// Signals that this node must leave the cluster.
    pub(super) fn expel(&self, why: &'static str) {
        // Only the first reason is kept.
        let why = *self.expelled.get_or_init(|| why);
        let mark_removed = |removed: &mut bool| !std::mem::replace(removed, true);
        if self.removed.send_if_modified(mark_removed) {
            tracing::warn!(node = %self.node, why, "this node may not stay in the cluster");
        }
    }
}

/// Sends a membership request to a peer.
pub(super) async fn call(
    mesh: &Mesh,
    node: NodeId,
    request: &Request,
    within: Duration,
) -> Result<Response, NoResponse> {
    let call = wire::RPC.call(mesh, node, request, Instant::now() + within);
    call.await.map_err(|error| NoResponse(error.to_string()))
}
