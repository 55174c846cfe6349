//! The Raft groups of this node: one log, one state database, one network for all of them.

use std::collections::{BTreeSet, HashMap};
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use orama_proto::{GroupId, NodeId, boxed_future};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use super::apply_pool::ApplyPool;
use super::disk_machine::Backend;
use super::divergence::LogDivergence;
use super::fault::{OpenFault, StorageFault};
use super::group::{Group, GroupOptions, Shared, close};
use super::link::Links;
use super::metrics::Metrics;
use super::propose::IN_FLIGHT_BYTES_MAX;
use super::recover::{Paths, Storage, erase_files, recover};
use super::serve::{GroupService, RaftService};
use super::snapshot::SnapshotStore;
use orama_mesh::{Handler, Mesh, Service};

/// How long to wait for an earlier handle in this process to release the files.
const BUSY_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause before a file that is still held is tried again.
const BUSY_RETRY_DELAY: Duration = Duration::from_millis(5);

/// How to start a group that has no data on this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartMode {
    /// Initialize the log, with this node as the only voter.
    Bootstrap,
    /// Wait until its leader makes this node a learner.
    Wait,
}

/// Handle of the node's groups. Cheap to clone.
#[derive(Clone)]
pub struct Groups {
    inner: Arc<Inner>,
}

pub(super) struct Inner {
    storage: Arc<Storage>,
    shared: Shared,
    running: Mutex<HashMap<GroupId, Group>>,
}

/// Looks up a running group for an RPC handler.
pub(super) fn running(groups: &Weak<Inner>, id: GroupId) -> Option<Group> {
    groups.upgrade()?.running.lock().get(&id).cloned()
}

/// Runs `work` on a blocking thread.
pub(super) async fn blocking<T: Send + 'static>(
    group: GroupId,
    work: impl FnOnce() -> Result<T, StorageFault> + Send + 'static,
) -> Result<T, StorageFault> {
    let joined = tokio::task::spawn_blocking(work).await;
    joined.map_err(|e| StorageFault::start(group, e))?
}

impl Groups {
    /// Opens the log and the state database, and serves the groups' messages on the mesh.
    #[boxed_future]
    pub async fn open(
        paths: &Paths,
        node: NodeId,
        mesh: Option<Mesh>,
        metrics: Metrics,
    ) -> Result<Self, StorageFault> {
        let links: Links = mesh.clone().map(|mesh| Arc::new(mesh) as _);
        let groups = Self::with_links(paths, node, links, metrics).await?;
        if let Some(mesh) = mesh {
            let (raft, group) = groups.handlers();
            mesh.serve(Service::Raft, raft);
            mesh.serve(Service::Group, group);
        }
        Ok(groups)
    }

    /// Like [`Self::open`], with a custom transport. The caller must serve [`Self::handlers`].
    pub(super) async fn with_links(
        paths: &Paths,
        node: NodeId,
        links: Links,
        metrics: Metrics,
    ) -> Result<Self, StorageFault> {
        let start = Instant::now();
        let storage = loop {
            let paths = paths.clone();
            let metrics = metrics.clone();
            let open = move || Storage::open(&paths, node, &metrics);
            match blocking(GroupId::META, open).await {
                Err(StorageFault::Busy { .. }) if start.elapsed() < BUSY_TIMEOUT => {
                    tokio::time::sleep(BUSY_RETRY_DELAY).await;
                }
                other => break other?,
            }
        };
        let shared = Shared {
            node,
            links,
            metrics,
            proposal_budget: Arc::new(Semaphore::new(IN_FLIGHT_BYTES_MAX)),
            pool: ApplyPool::default(),
            votes: Arc::new(watch::Sender::new(true)),
            divergence_found: watch::Sender::default(),
            is_suspended: Arc::default(),
            full_peers: Arc::default(),
        };
        Ok(Self {
            inner: Arc::new(Inner {
                storage: Arc::new(storage),
                shared,
                running: Mutex::default(),
            }),
        })
    }

    /// The handlers of [`Service::Raft`] and [`Service::Group`]. They do not keep the groups open.
    pub(super) fn handlers(&self) -> (Arc<dyn Handler>, Arc<dyn Handler>) {
        let raft = RaftService(Arc::downgrade(&self.inner));
        let group = GroupService(Arc::downgrade(&self.inner));
        (Arc::new(raft), Arc::new(group))
    }

    /// Whether nothing was ever written for the group here.
    pub fn is_pristine(&self, id: GroupId) -> Result<bool, StorageFault> {
        self.inner.storage.log.is_pristine(id)
    }

    /// Starts a group, or returns it if it is already running. The group may still be catching up: see
    /// [`Group::confirm`]. A sole voter is the leader and has applied its whole log when this returns.
    #[boxed_future]
    pub async fn start(
        &self,
        id: GroupId,
        backend: Backend,
        options: &GroupOptions,
        mode: StartMode,
    ) -> Result<Group, OpenFault> {
        if let Some(group) = self.get(id) {
            return Ok(group);
        }
        let storage = Arc::clone(&self.inner.storage);
        let recovered = blocking(id, move || recover(&storage, id, &backend)).await?;
        let driver = recovered.store.driver();
        let shared = self.inner.shared.clone();
        let storage = &self.inner.storage;
        let started = Group::start(storage, shared, id, recovered, options, mode).await;
        if let (Err(_), Some(driver)) = (&started, driver) {
            close(id, driver).await;
        }
        let group = started?;
        self.inner.running.lock().insert(id, group.clone());
        Ok(group)
    }

    pub(super) fn storage(&self) -> &Storage {
        &self.inner.storage
    }

    /// The directory for the files of a group's disk machine.
    pub fn files_of(&self, id: GroupId) -> PathBuf {
        self.inner.storage.paths.files_of(id)
    }

    /// A group that runs here.
    pub fn get(&self, id: GroupId) -> Option<Group> {
        self.inner.running.lock().get(&id).cloned()
    }

    /// Sets whether this node may vote and campaign in groups with other voters. It must not while its data directory
    /// may be an older copy, which could lack acknowledged entries.
    pub fn set_votes(&self, allowed: bool) {
        let votes = &self.inner.shared.votes;
        votes.send_if_modified(|votes| std::mem::replace(votes, allowed) != allowed);
    }

    /// While suspended, this node sends no Raft messages and declines those of others, as if it were partitioned. Its
    /// heartbeats would otherwise keep it the leader although it cannot write.
    pub fn set_suspended(&self, is_suspended: bool) {
        let flag = &self.inner.shared.is_suspended;
        flag.store(is_suspended, Ordering::Relaxed);
    }

    /// Sets the other members whose disks are full. A group accepts no ordinary command while its quorum needs one.
    pub fn set_full_peers(&self, peers: BTreeSet<NodeId>) {
        *self.inner.shared.full_peers.write() = peers;
    }

    pub fn is_suspended(&self) -> bool {
        self.inner.shared.is_suspended.load(Ordering::Relaxed)
    }

    /// For how long the log's current write has been running.
    pub fn log_commit_age(&self) -> Option<Duration> {
        self.inner.storage.log.commit_age()
    }

    /// Limits the durable entries that all groups together keep in memory.
    pub fn limit_log_cache(&self, bytes: usize) {
        self.inner.storage.log.limit_cache(bytes);
    }

    /// Whether a node has lost entries that it acknowledged to this leader, so its directory is an older copy.
    pub fn lost_acknowledged(&self, node: NodeId) -> bool {
        let running = self.inner.running.lock();
        running
            .values()
            .any(|group| group.inner.acks.has_lost_entries(node))
    }

    /// The groups that have lost entries which are committed on this node.
    pub fn divergences(&self) -> Vec<LogDivergence> {
        let running = self.inner.running.lock();
        running.values().filter_map(Group::divergence).collect()
    }

    /// Waits until there are [`Self::divergences`], and returns them.
    pub async fn diverged(&self) -> Vec<LogDivergence> {
        let mut found = self.inner.shared.divergence_found.subscribe();
        // This cannot fail, because `self` holds the sender.
        let _ = found.wait_for(|()| !self.divergences().is_empty()).await;
        self.divergences()
    }

    /// Stops a group and deletes its data. The replica must already be removed from both the group and the topology.
    #[boxed_future]
    pub async fn remove(&self, id: GroupId) -> Result<(), StorageFault> {
        let group = self.inner.running.lock().remove(&id);
        let driver = group.as_ref().and_then(|g| g.inner.driver.clone());
        if let Some(group) = group {
            group.shutdown().await;
        }
        let storage = Arc::clone(&self.inner.storage);
        // Erase the log first. Startup deletes files left beside an empty log, but cannot open a log without its
        // snapshots.
        storage
            .log
            .erase(id)
            .await
            .map_err(|e| StorageFault::io(&storage.paths.log, e))?;
        blocking(id, move || {
            let dir = &storage.paths.snapshots;
            SnapshotStore::erase(dir, id).map_err(|e| StorageFault::io(dir, e))?;
            let disk_machine = driver.as_ref().map(|driver| driver.disk_machine.as_ref());
            erase_files(&storage.paths, id, disk_machine)?;
            let state = &storage.paths.state;
            storage.db.erase(id).map_err(|e| StorageFault::io(state, e))
        })
        .await
    }

    /// Stops every group, flushes buffered writes and closes the log.
    #[boxed_future]
    pub async fn shutdown(&self) {
        let running: Vec<_> = self.inner.running.lock().drain().collect();
        futures::future::join_all(running.iter().map(|(_, group)| group.shutdown())).await;
        let storage = &self.inner.storage;
        if let Err(error) = storage.log.close().await {
            tracing::warn!(%error, "the log's final vote, commit and purge records were not written");
        }
        let db = storage.db.clone();
        // A failure loses nothing, because the state can be replayed from the log.
        if let Err(error) = super::machine::blocking(move || db.flush()).await {
            tracing::warn!(%error, "the state was not flushed");
        }
    }
}
