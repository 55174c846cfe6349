//! Forming a cluster, joining it, growing and shrinking it, leaving it.
//!
//! [`Cluster`] gives the rest of the node access to the metadata, the data groups and the mesh.
//! `OVERVIEW.md` beside this file explains how it works.

mod backup_age;
mod bootstrap;
mod changes;
mod controller;
mod core;
mod damage;
mod diverged;
mod erased;
mod erasure;
#[cfg(test)]
mod golden_tests;
mod handover;
mod health;
mod histories;
mod join;
mod link_maintenance;
mod locations;
mod metrics;
mod network_health;
mod networked;
mod older_members;
mod operations;
mod peers;
mod placement;
#[cfg(test)]
mod placement_tests;
mod progress;
mod quorum;
#[cfg(test)]
mod quorum_tests;
mod readiness;
mod replicas;
mod reports;
mod seed_search;
mod seeds;
mod server;
mod single_node;
mod staleness;
mod start;
mod starts;
mod status;
mod stop;
pub mod stored;
mod survey;
#[cfg(test)]
mod survey_tests;
mod tasks;
#[cfg(test)]
pub(crate) mod tests;
mod wire;
mod workers;

use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::api::ClusterStatus;
use orama_proto::topology::{Location, Member, Release, Topology};
use orama_proto::{NodeId, boxed_future};

use crate::data::DataGroups;
use crate::data_dir::{DataDir, recovery_marker};
use crate::erasure::Erasure;
use crate::live::LiveState;
use crate::meta::MetaStore;
use crate::pubsub::PubSub;
use core::Core;
pub use diverged::Divergence;
pub use erased::Deletions;
pub use locations::{Crowding, Locations, crowding};
use orama_mesh::{ClusterSecrets, Mesh};
pub use progress::NodeProgress;
use server::MembershipServer;
pub(crate) use start::random_cluster_id;
use stored::{NodeData, NodeStore};

pub use seeds::Seed;

/// The mesh settings of a node.
#[derive(Debug, Clone)]
pub struct LinkOptions {
    /// Multiaddresses to listen on.
    pub listen: Vec<String>,
    /// Multiaddresses to advertise to peers. If empty, the listen addresses are used.
    pub advertise: Vec<String>,
    /// The secrets that admit nodes to the mesh.
    pub secrets: ClusterSecrets,
    /// The seeds at which to look for members.
    pub join: Vec<Seed>,
    /// The number of fresh nodes that must see each other before they form a new cluster. With 0 (the default with
    /// `join`), this node never forms a cluster. Ignored on a node that already has state.
    pub bootstrap_expect: u32,
}

/// Settings of a node's part in a cluster.
#[derive(Debug, Clone)]
pub struct ClusterOptions {
    /// The node's display name, unique in the cluster.
    pub name: String,
    pub version: String,
    /// `None` for a standalone node, which has no mesh.
    pub links: Option<LinkOptions>,
    /// Whether the node is a worker: it holds no data, and its data directory is new at every start. It needs
    /// links.
    pub worker: bool,
    /// Where the node runs.
    pub location: Location,
    /// The number of data groups to create if this node founds the cluster.
    pub data_groups: u32,
    /// The number of replicas per data group, if there are enough nodes.
    pub replicas: usize,
    /// The maximum number of voters in the metadata group. Must be odd.
    pub voters_max: usize,
    /// A voter or replica is replaced when its node has been unreachable for this long and another node can take over.
    pub replace_after: Duration,
    /// The interval of Raft's heartbeats, from which its other timeouts follow.
    pub raft_heartbeat: Duration,
    /// The metadata counts as stale when no quorum has confirmed it for this long.
    pub max_staleness: Option<Duration>,
    /// A snapshot is made after this many entries.
    pub snapshot_every: u64,
    /// How much history each database keeps for point-in-time recovery.
    pub database_history: orama_sql::HistoryOptions,
    /// The memory for database connections and for the newest entries of the Raft log.
    pub storage_cache_bytes: usize,
    /// How long deleted data may stay in this node's files.
    pub erasure_deadline: Duration,
    /// Memory for the caches of all namespaces.
    pub live_bytes: u64,
    /// The startup timeout of a standalone node. A node with peers waits for them indefinitely.
    pub ready_within: Duration,
}

impl Default for ClusterOptions {
    fn default() -> Self {
        Self {
            name: "node".into(),
            version: env!("CARGO_PKG_VERSION").into(),
            links: None,
            worker: false,
            location: Location::default(),
            data_groups: 4,
            replicas: 3,
            voters_max: 5,
            replace_after: Duration::from_secs(300),
            raft_heartbeat: orama_raft::HEARTBEAT_DEFAULT,
            max_staleness: None,
            snapshot_every: 5_000,
            database_history: orama_sql::HistoryOptions::default(),
            storage_cache_bytes: usize::MAX,
            erasure_deadline: Erasure::DEFAULT_DEADLINE,
            live_bytes: orama_proto::limits::CACHE_MEMORY_BYTES as u64,
            ready_within: Duration::from_secs(10),
        }
    }
}

/// Why a node cannot become or stay a member, in words for the operator.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    /// The log, the state or the snapshots cannot be used.
    #[error("{0}")]
    Storage(String),
    /// No leader in time, for a node without peers.
    #[error("the metadata group has no leader after {0:?}")]
    NotReady(Duration),
    #[error(transparent)]
    Mesh(#[from] orama_mesh::MeshError),
    /// The cluster rejects this node: its name is in use, or its version is incompatible.
    #[error("the cluster refuses this node: {0}")]
    Rejected(String),
    /// A running node of the cluster is too old for this release, and the cluster has not been upgraded without it.
    #[error(
        "{name} runs release {version}, but this release forms a cluster only with {oldest} and later. Nothing was \
         upgraded, so this node can return to its previous release. Then upgrade every node to {oldest} first, or stop \
         all nodes before you start any with this release",
        oldest = Release::OLDEST
    )]
    OlderMember { name: String, version: String },
    /// A stopped member is too old for this release, and the running members would still accept it.
    #[error(
        "{name} is down and last ran release {version}, but this release forms a cluster only with {oldest} and \
         later. Nothing was upgraded, so this node can return to its previous release. Then upgrade {name} to {oldest}, \
         or remove it",
        oldest = Release::OLDEST
    )]
    StoppedOlderMember { name: String, version: String },
    /// The cluster has confirmed that this node is no longer a member.
    #[error("the cluster refuses this node: {}", core::REMOVED)]
    Removed,
    /// The settings are invalid, or conflict with the data directory.
    #[error("{0}")]
    Settings(String),
}

/// The result of asking a member to leave.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Departure {
    /// The member's id, resolved in metadata that a quorum had confirmed.
    pub id: NodeId,
    /// Whether it has left already. If not, its removal continues in the background.
    pub has_left: bool,
    /// What the member should have had but lacks. This does not hold it back.
    pub lacking: Vec<String>,
    /// What only this unreachable member may have had.
    pub lost: Vec<String>,
    /// The namespaces whose history reaches furthest back on this member.
    pub shortened_histories: Vec<String>,
}

/// Why an operation on the cluster was not carried out.
#[derive(Debug, thiserror::Error)]
pub enum OperationError {
    /// No such node or group.
    #[error("there is no {0}")]
    Missing(String),
    /// The operation would endanger the cluster, or has no effect now.
    #[error("{0}")]
    Rejected(String),
    /// No leader could be reached in time.
    #[error("{0}")]
    Unavailable(String),
}

/// Handle of this node's part in the cluster. Cheap to clone.
#[derive(Clone)]
pub struct Cluster {
    core: Arc<Core>,
    server: Option<Arc<MembershipServer>>,
    _stop_tasks: Arc<StopTasks>,
}

/// Stops the background tasks when the last handle is dropped. `Core` cannot do this on drop, because the tasks keep it
/// alive.
struct StopTasks(tasks::Tasks);

impl Drop for StopTasks {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

impl Cluster {
    fn new(core: Arc<Core>, server: Option<Arc<MembershipServer>>) -> Self {
        let stop_tasks = Arc::new(StopTasks(core.tasks.clone()));
        Self {
            core,
            server,
            _stop_tasks: stop_tasks,
        }
    }
    /// Opens the node's storage, and joins or forms its cluster. Returns when the node is a member and its metadata is
    /// up to date. With peers there is no timeout, and progress is logged.
    #[boxed_future]
    pub async fn start(
        dir: &DataDir,
        options: ClusterOptions,
        registry: &prometheus::Registry,
    ) -> Result<Self, ClusterError> {
        let files = start::NodeFiles {
            dir: dir.path().to_owned(),
            paths: dir.groups(),
            node: dir.node_id(),
            key: options.links.is_some().then(|| dir.key().clone()),
        };
        start::start_in(files, options, registry).await
    }
    /// Waits until the databases of every data group can be read and written through this node. It gives up with a
    /// warning if a group is unavailable for 30 s, or if this node's replicas make no progress for ten minutes. Await
    /// it once, before the node reports ready.
    pub async fn wait_until_usable(&self) {
        readiness::usable(&self.core).await;
    }
    pub fn node_id(&self) -> NodeId {
        self.core.node
    }
    pub fn name(&self) -> &str {
        &self.core.options.name
    }
    pub fn meta(&self) -> &MetaStore {
        &self.core.meta
    }
    pub fn data(&self) -> &DataGroups {
        &self.core.data
    }
    /// How much history each database keeps on this node.
    pub fn history_options(&self) -> orama_sql::HistoryOptions {
        self.core.options.database_history
    }
    /// Publishing and subscribing to messages.
    pub fn pubsub(&self) -> &PubSub {
        &self.core.pubsub
    }
    /// The erasure deadline, and the report of this node's stores.
    pub fn erasure(&self) -> &Erasure {
        &self.core.erasure
    }
    /// Caches and counters.
    pub fn live(&self) -> &LiveState {
        &self.core.live
    }
    /// Sets the store that hands over one kind of data, once. The store must not keep this cluster alive.
    pub fn register_store(&self, kind: NodeData, store: Arc<dyn NodeStore>) {
        self.core.handovers.register(kind, store);
    }
    /// Waits until this node's Raft log or metadata has failed, and returns the cause. The node must then stop serving,
    /// because it no longer learns of changes such as revoked keys. A full disk is no failure.
    pub async fn failure(&self) -> String {
        self.core.meta_group.failed().await
    }
    /// The mesh, or `None` on a standalone node.
    pub fn mesh(&self) -> Option<&Mesh> {
        self.core.mesh.as_ref()
    }
    /// The members and placements, read from local memory.
    pub fn topology(&self) -> Arc<Topology> {
        self.core.meta.topology()
    }
    /// The other members, whether they can be reached or not.
    pub fn others(&self) -> Vec<Member> {
        let topology = self.topology();
        let others = topology.nodes.values();
        others.filter(|m| m.id != self.core.node).cloned().collect()
    }
    /// The other members that have a link to this node now.
    pub fn linked(&self) -> Vec<Member> {
        let Some(mesh) = &self.core.mesh else {
            return Vec::new();
        };
        let mut others = self.others();
        others.retain(|m| mesh.linked(m.id));
        others
    }
    /// The members and workers that have a link to this node now.
    pub fn linked_nodes(&self) -> Vec<Member> {
        let Some(mesh) = &self.core.mesh else {
            return Vec::new();
        };
        let topology = self.topology();
        let linked = topology.all_nodes().filter(|node| mesh.linked(node.id));
        linked.cloned().collect()
    }
    /// Whether a node is not impaired, and calls reach it over links that neither flap nor lose packets.
    pub fn is_healthy(&self, node: NodeId) -> bool {
        if node == self.core.node {
            return !self.is_impaired(node);
        }
        self.mesh().is_some_and(|mesh| mesh.is_healthy(node))
    }
    /// The zones and machines of the members. Without `refresh`, members are queried only if a location is missing.
    pub async fn locations(&self, refresh: bool) -> Locations {
        let topology = self.topology();
        let within = Duration::from_secs(1);
        if refresh {
            locations::gather(&self.core, &topology, within).await
        } else {
            locations::known(&self.core, &topology, within).await
        }
    }
    /// The members and workers whose clocks disagree with most members, perhaps including this node.
    pub fn wrong_clocks(&self) -> std::collections::BTreeSet<NodeId> {
        network_health::wrong_clocks(&self.core)
    }
    /// Whether this node is a worker, which holds no data.
    pub fn is_worker(&self) -> bool {
        self.core.options.worker
    }
    /// The members that this node has been unable to reach for long enough that they are replaced.
    pub fn replaceable_members(&self) -> std::collections::BTreeSet<NodeId> {
        self.core.replaceable(&self.topology(), None)
    }
    /// Whether this node is the leader of the metadata group.
    pub fn leads_metadata(&self) -> bool {
        self.core.meta_group.leader() == Some(self.core.node)
    }
    /// The voters of the metadata group, this node included when it is one.
    pub fn voters(&self) -> Vec<NodeId> {
        let voters = self.core.meta_group.view().voters;
        voters.into_iter().collect()
    }
    /// Whether this node was removed from the cluster: it must stop.
    /// The watch turns true once.
    pub fn removed(&self) -> tokio::sync::watch::Receiver<bool> {
        self.core.removed()
    }
    /// Whether this node has left the cluster, so that other nodes have its data.
    pub fn has_left(&self) -> bool {
        self.core.expelled() == Some(core::REMOVED)
    }
    /// Why this node must stop although it has not left, for example because its data directory is an older copy.
    pub fn rejection(&self) -> Option<ClusterError> {
        let why = self.core.expelled().filter(|_| !self.has_left())?;
        Some(ClusterError::Rejected(why.to_owned()))
    }
    /// The state of the cluster, gathered from all reachable members. It omits the nodes' `load`.
    #[boxed_future]
    pub async fn status(&self, deadline: Instant) -> ClusterStatus {
        status::status(&self.core, deadline).await
    }
    /// The names of the members that have stopped, because this cluster lacks changes that they have acknowledged.
    #[boxed_future]
    pub async fn divergence(&self, within: Duration) -> Divergence {
        diverged::gather(&self.core, within).await
    }
    /// Whether data that the metadata does not list must be kept, as after a recovery.
    pub fn orphan_cleanup_paused(&self) -> bool {
        recovery_marker::orphan_cleanup_paused(&self.core.disk)
    }
    /// Transfers this node's leaderships to voters that have caught up. Takes at most 4 s.
    #[boxed_future]
    pub async fn step_down(&self) {
        stop::hand_over_all(&self.core).await;
    }
    /// Transfers this node's leaderships, stops and flushes the groups, and closes the links.
    #[boxed_future]
    pub async fn shutdown(&self) {
        stop::shutdown(&self.core, self.server.as_deref()).await;
    }
}
