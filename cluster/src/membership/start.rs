//! Starts a node on its data directory: checks the settings, opens mesh and log, and runs the
//! metadata group. [`super::single_node`] and [`super::networked`] continue from there.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use orama_proto::topology::ClusterId;
use orama_proto::{GroupId, NodeId, limits};
use tokio::sync::watch;

use super::core::{Core, Owners};
use super::diverged::DivergedMembers;
use super::handover::Handovers;
use super::metrics::Metrics;
use super::peers::Peers;
use super::starts::Starts;
use super::tasks::Tasks;
use super::{Cluster, ClusterError, ClusterOptions, backup_age, erasure, networked, single_node};
use crate::data::{DataGroups, DataOptions};
use crate::erasure::Erasure;
use crate::live::LiveState;
use crate::meta::{MetaMachine, MetaStore};
use crate::pubsub::PubSub;
use orama_mesh::{Mesh, MeshError, MeshOptions, NodeKey};
use orama_raft::{GroupOptions, Groups, OpenFault, Paths, StartMode, StorageFault};

pub(super) fn storage(message: impl ToString) -> ClusterError {
    ClusterError::Storage(message.to_string())
}

pub(super) fn open_error(fault: OpenFault) -> ClusterError {
    match fault {
        OpenFault::NotReady(after) => ClusterError::NotReady(after),
        OpenFault::Storage(StorageFault::WrongNode { group, .. }) if group == GroupId::META => {
            ClusterError::Rejected("it was removed from the cluster".into())
        }
        OpenFault::Storage(fault) => storage(fault),
    }
}

fn check(options: &ClusterOptions) -> Result<(), ClusterError> {
    let settings = |message: &str| Err(ClusterError::Settings(message.into()));
    if options.name.is_empty() || options.name.len() > limits::ADDRESS_MAX_BYTES {
        return settings("the node's name must have 1 to 256 bytes");
    }
    if options.data_groups as usize > limits::DATA_GROUPS_MAX {
        return settings("there are at most 256 data groups");
    }
    if !(1..=limits::REPLICAS_MAX).contains(&options.replicas) {
        return settings("a data group has 1 to 9 replicas");
    }
    if options.voters_max.is_multiple_of(2) || options.voters_max > limits::REPLICAS_MAX {
        return settings("the number of voters must be odd and at most 9");
    }
    Ok(())
}

/// The parts of a node that are opened before the metadata group starts.
pub(super) struct StartingNode {
    node: NodeId,
    options: ClusterOptions,
    pub(super) groups: Groups,
    mesh: Option<Mesh>,
    metrics: Metrics,
    dir: PathBuf,
    databases: PathBuf,
    registry: prometheus::Registry,
    starts: Starts,
    pub(super) tasks: Tasks,
}

impl StartingNode {
    pub(super) fn is_worker(&self) -> bool {
        self.options.worker
    }

    pub(super) async fn run_meta(
        self,
        mode: StartMode,
    ) -> Result<(Arc<Core>, Owners), ClusterError> {
        let group_options = GroupOptions {
            snapshot_every: self.options.snapshot_every,
            ready_within: self.options.ready_within,
            heartbeat: self.options.raft_heartbeat,
        };
        self.groups
            .limit_log_cache(self.options.storage_cache_bytes / 4);
        let machine = Arc::<MetaMachine>::default();
        let backend = Arc::clone(&machine) as Arc<dyn orama_raft::Machine>;
        let backend = orama_raft::Backend::Pairs(backend);
        let group = self
            .groups
            .start(GroupId::META, backend, &group_options, mode)
            .await
            .map_err(open_error)?;
        let meta = MetaStore::new(group.clone(), machine);
        let mut options = DataOptions::new(self.databases.clone(), group_options);
        options.connection_bytes = self.options.storage_cache_bytes / 4 * 3;
        options.is_worker = self.is_worker();
        options.history = self.options.database_history;
        options.drop_every = options.drop_every.min(self.options.erasure_deadline / 8);
        let data = DataGroups::new(
            self.node,
            self.groups.clone(),
            meta.clone(),
            self.mesh.clone(),
            options,
            &self.registry,
        )
        .map_err(MeshError::Metrics)?;
        let pubsub = PubSub::new(self.node, self.mesh.clone(), meta.clone(), &self.registry)
            .map_err(MeshError::Metrics)?;
        let live = LiveState::new(
            self.node,
            self.groups.clone(),
            data.clone(),
            meta.clone(),
            self.mesh.clone(),
            self.options.live_bytes,
            &self.registry,
        )
        .map_err(MeshError::Metrics)?;
        let (diverged, diverged_owner) = DivergedMembers::new(self.dir);
        let (peers, peers_owner) = Peers::new();
        let owners = Owners {
            diverged: diverged_owner,
            peers: peers_owner,
            handovers: watch::Sender::default(),
            confirmed_at: watch::Sender::new(Instant::now()),
            failed_replicas: watch::Sender::default(),
        };
        let core = Core {
            node: self.node,
            erasure: Erasure::new(self.options.erasure_deadline),
            options: self.options,
            groups: self.groups,
            meta,
            meta_group: group,
            data,
            pubsub,
            live,
            mesh: self.mesh,
            metrics: self.metrics,
            disk: self.databases,
            starts: self.starts,
            diverged,
            peers,
            removed: watch::Sender::new(false),
            expelled: OnceLock::new(),
            confirmed_at: owners.confirmed_at.subscribe(),
            progress: Arc::default(),
            handovers: Handovers::new(owners.handovers.subscribe()),
            failed_replicas: owners.failed_replicas.subscribe(),
            tasks: self.tasks,
        };
        Ok((Arc::new(core), owners))
    }
}

/// The node's directories and its identity.
pub(super) struct NodeFiles {
    pub(super) dir: PathBuf,
    pub(super) paths: Paths,
    pub(super) node: NodeId,
    /// Needed by a node with a mesh.
    pub(super) key: Option<NodeKey>,
}

/// Like [`Cluster::start`], but without a data directory's lock and key file.
pub(super) async fn start_in(
    files: NodeFiles,
    options: ClusterOptions,
    registry: &prometheus::Registry,
) -> Result<Cluster, ClusterError> {
    let dir = files.dir;
    let paths = files.paths;
    let node = files.node;
    check(&options)?;
    let metrics_error = |e: prometheus::Error| ClusterError::Mesh(MeshError::Metrics(e));
    let metrics = Metrics::register(registry).map_err(metrics_error)?;
    let consensus = orama_raft::Metrics::register(registry).map_err(metrics_error)?;
    let mesh = match (&options.links, files.key) {
        (None, _) => None,
        (Some(_), None) => return Err(ClusterError::Settings("the node has no key".into())),
        (Some(links), Some(key)) => {
            if key.node_id() != node {
                return Err(ClusterError::Settings(
                    "the key on disk belongs to another node".into(),
                ));
            }
            let options = MeshOptions {
                key,
                name: options.name.clone(),
                version: options.version.clone(),
                listen: links.listen.clone(),
                advertise: links.advertise.clone(),
                secrets: links.secrets.clone(),
            };
            Some(Mesh::start(options, registry).await?)
        }
    };
    let groups = Groups::open(&paths, node, mesh.clone(), consensus).await;
    let groups = match groups {
        Ok(groups) => groups,
        Err(fault) => {
            if let Some(mesh) = &mesh {
                mesh.shutdown().await;
            }
            return Err(storage(fault));
        }
    };
    let starts = if options.worker {
        Starts::uncounted(&dir, node)
    } else {
        Starts::count(&dir, node).await
    };
    let starting = StartingNode {
        starts,
        node,
        groups: groups.clone(),
        mesh: mesh.clone(),
        metrics,
        options: options.clone(),
        dir: dir.clone(),
        databases: paths.databases.clone(),
        registry: registry.clone(),
        tasks: Tasks::default(),
    };
    let started = match (mesh.clone(), options.links) {
        (Some(mesh), Some(links)) => networked::start(starting, mesh, links).await,
        _ => single_node::start(starting).await,
    };
    let started = started.and_then(|cluster| {
        backup_age::register(&cluster.core, registry).map_err(metrics_error)?;
        let core = &cluster.core;
        core.erasure.register(registry).map_err(metrics_error)?;
        super::progress::start(core, dir.clone()).map_err(storage)?;
        core.tasks.spawn(erasure::run(Arc::clone(core), dir));
        Ok(cluster)
    });
    if started.is_err() {
        groups.shutdown().await;
        if let Some(mesh) = mesh {
            mesh.shutdown().await;
        }
    }
    started
}

/// Generates the id of a new cluster.
pub(crate) fn random_cluster_id() -> Result<ClusterId, ClusterError> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(storage)?;
    Ok(ClusterId(u128::from_be_bytes(bytes)))
}
