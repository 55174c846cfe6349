//! Starts a node on its data directory: checks the settings, and opens mesh and log. [`super::single_node`] and
//! [`super::networked`] continue from there.

use std::path::PathBuf;
use std::sync::Arc;

use orama_proto::topology::ClusterId;
use orama_proto::{GroupId, NodeId, limits};

use super::metrics::Metrics;
use super::starts::Starts;
use super::tasks::Tasks;
use super::{Cluster, ClusterError, ClusterOptions, backup_age, erasure, networked, single_node};
use orama_mesh::{Mesh, MeshError, MeshOptions, NodeKey};
use orama_raft::{Groups, OpenFault, Paths, StorageFault};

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
    pub(super) node: NodeId,
    pub(super) options: ClusterOptions,
    pub(super) groups: Groups,
    pub(super) mesh: Option<Mesh>,
    pub(super) metrics: Metrics,
    pub(super) dir: PathBuf,
    pub(super) databases: PathBuf,
    pub(super) registry: prometheus::Registry,
    pub(super) starts: Starts,
    pub(super) tasks: Tasks,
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
        dir,
        databases: paths.databases.clone(),
        registry: registry.clone(),
        tasks: Tasks::default(),
    };
    let started = match (mesh.clone(), options.links) {
        (Some(mesh), Some(links)) => networked::start(starting, mesh, links).await,
        _ => single_node::start(starting).await.and_then(|cluster| {
            let resync = cluster.meta().resync();
            resync.watch_for_pauses(false).map_err(storage)?;
            Ok(cluster)
        }),
    };
    let started = started.and_then(|cluster| {
        backup_age::register(&cluster.core, registry).map_err(metrics_error)?;
        let core = &cluster.core;
        core.erasure.register(registry).map_err(metrics_error)?;
        super::progress::start(core).map_err(storage)?;
        core.tasks.spawn(erasure::run(Arc::clone(core)));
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
