//! A metadata group without a cluster around it, for tests.

use std::sync::Arc;
use std::time::Duration;

use orama_proto::{GroupId, NodeId};
use orama_raft::{Backend, GroupOptions, Groups, Machine, Metrics, OpenFault, Paths, StartMode};

use super::{MetaMachine, MetaStore};

/// Settings of the metadata group.
#[derive(Debug, Clone)]
pub struct MetaOptions {
    /// A snapshot is taken after this many entries, or after 64 MiB of entries.
    pub snapshot_every: u64,
    /// Opening fails when the group has no leader after this long.
    pub ready_within: Duration,
}

impl Default for MetaOptions {
    fn default() -> Self {
        Self {
            snapshot_every: 5_000,
            ready_within: Duration::from_secs(10),
        }
    }
}

/// The metadata group cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The disk failed, or the state is damaged and cannot be rebuilt from a snapshot and the log.
    #[error("{0}")]
    Storage(String),
    /// No leader in time.
    #[error("the metadata group has no leader after {0:?}")]
    NotReady(Duration),
}

impl MetaStore {
    /// Opens the storage and starts a single-node group. Returns when it leads and has applied all acknowledged
    /// changes.
    pub(crate) async fn open_paths(
        paths: &Paths,
        node: NodeId,
        options: &MetaOptions,
        registry: &prometheus::Registry,
    ) -> Result<Self, OpenError> {
        let metrics = Metrics::register(registry)
            .map_err(|e| OpenError::Storage(format!("the metrics: {e}")))?;
        let machine = Arc::<MetaMachine>::default();
        let options = GroupOptions {
            snapshot_every: options.snapshot_every,
            ready_within: options.ready_within,
            heartbeat: orama_raft::HEARTBEAT_DEFAULT,
        };
        let backend = Backend::Pairs(Arc::clone(&machine) as Arc<dyn Machine>);
        let groups = Groups::open(paths, node, None, metrics)
            .await
            .map_err(|fault| OpenError::Storage(fault.to_string()))?;
        let group = match groups
            .start(GroupId::META, backend, &options, StartMode::Bootstrap)
            .await
        {
            Ok(group) => group,
            Err(fault) => {
                groups.shutdown().await;
                return Err(match fault {
                    OpenFault::Storage(fault) => OpenError::Storage(fault.to_string()),
                    OpenFault::NotReady(after) => OpenError::NotReady(after),
                });
            }
        };
        Ok(Self {
            group,
            machine,
            resync: Arc::default(),
            size_limits: Arc::default(),
            owned_groups: Some(groups),
        })
    }

    /// Stops the group and flushes.
    pub async fn shutdown(&self) {
        match &self.owned_groups {
            Some(groups) => groups.shutdown().await,
            None => self.group.shutdown().await,
        }
    }
}
