//! One Raft group on this node, with openraft hidden: startup and shutdown. Its operations are in `propose`, `read`
//! and `members`.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver;
use openraft::storage::RaftLogStorageExt;
use openraft::{Config, EntryPayload, Membership, Raft, SnapshotPolicy};
use orama_proto::{GroupId, NodeId};
use prometheus::IntCounter;
use tokio::sync::{Semaphore, watch};

use super::acknowledgements::AckTracker;
use super::apply_pool::ApplyPool;
use super::disk_machine_driver::DiskMachineDriver;
use super::divergence::History;
use super::fault::{Halt, HaltReason, StorageFault};
use super::freshness::LeaderContact;
use super::groups::Begin;
use super::link::Links;
use super::log::GroupLog;
use super::machine::{GroupMachine, Published};
use super::metrics::Metrics;
use super::network::Network;
use super::quorum_contact::QuorumContact;
use super::read::Readers;
use super::receive::Incoming;
use super::recover::{Recovered, Storage};
use super::snapshot::SnapshotStore;
use super::timing::Timing;
use super::types::{Position, RaftEntry, Types};
use super::watch::Observer;
use orama_sql::disk;

/// The size limit of a proposal.
pub const ENTRY_MAX_BYTES: usize = 1 << 20;
/// The capacity of openraft's proposal queue. Further proposals wait.
const PROPOSAL_QUEUE_LEN: u64 = 4096;

/// Settings of a group.
#[derive(Debug, Clone)]
pub struct GroupOptions {
    /// A snapshot is made after this many entries, or 64 MiB of them. A disk machine decides itself.
    pub snapshot_every: u64,
    /// Opening fails when the group has no leader after this long.
    pub ready_within: Duration,
    /// The interval of a leader's heartbeats. The other timeouts follow from it.
    pub heartbeat: Duration,
}

/// A group cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenFault {
    #[error(transparent)]
    Storage(#[from] StorageFault),
    #[error("no leader after {0:?}")]
    NotReady(Duration),
}

/// A proposal failed, or its outcome is unknown.
#[derive(Debug, thiserror::Error)]
pub enum ProposeFault {
    #[error("there is no leader")]
    NoLeader,
    #[error("the disk is full")]
    Full,
    #[error("the group has stopped: {0}")]
    Stopped(String),
    /// The proposal was submitted, but no response arrived in time. It may still be committed.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
    #[error("{0} bytes exceed the size limit of a log entry")]
    TooLarge(usize),
    /// The leader's disk machine rejected the command. Nothing was appended.
    #[error("the leader rejected the change: {0}")]
    // RENAME Refused Rejected
    Refused(String),
    /// The leader did not admit the command in time, and nothing was appended. Contains the retry delay.
    #[error("the leader is throttling writes")]
    Busy(Duration),
}

impl ProposeFault {
    /// Every [`label`](Self::label).
    pub(super) const LABELS: [&str; 7] = [
        "no_leader",
        "full",
        "stopped",
        "unknown",
        "too_large",
        "refused",
        "busy",
    ];

    pub(super) fn label(&self) -> &'static str {
        match self {
            Self::NoLeader => "no_leader",
            Self::Full => "full",
            Self::Stopped(_) => "stopped",
            Self::Unknown(_) => "unknown",
            Self::TooLarge(_) => "too_large",
            Self::Refused(_) => "refused",
            Self::Busy(_) => "busy",
        }
    }
}

/// A read index was not obtained, or not reached here in time.
#[derive(Debug, thiserror::Error)]
pub enum ReadFault {
    #[error("no leader could be reached in time")]
    NoLeader,
    #[error("the group has stopped: {0}")]
    Stopped(String),
}

/// A group as this replica sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupView {
    pub leader: Option<NodeId>,
    pub term: u64,
    pub last: u64,
    pub applied: u64,
    pub voters: BTreeSet<NodeId>,
    pub learners: BTreeSet<NodeId>,
    /// A membership change is in progress (joint configuration).
    pub changing: bool,
    /// On the leader: how far each other member's log is known to match.
    pub matched: BTreeMap<NodeId, u64>,
    /// The group has stopped on this node.
    pub stopped: bool,
}

impl GroupView {
    /// Whether a member's log is close enough to the leader's to vote: at most this many entries behind.
    pub fn caught_up(&self, node: NodeId, within: u64) -> bool {
        self.matched
            .get(&node)
            .is_some_and(|at| at.saturating_add(within) >= self.last)
    }
}

/// A proposal that is durable on a quorum and applied on this node.
#[derive(Debug)]
pub struct Committed {
    pub index: u64,
    pub reply: Vec<u8>,
}

/// Handle of a running group. Cheap to clone.
#[derive(Clone)]
pub struct Group {
    pub(super) inner: Arc<Inner>,
}

/// State that all groups of a node share.
#[derive(Clone)]
pub(super) struct Shared {
    pub(super) node: NodeId,
    pub(super) links: Links,
    pub(super) metrics: Metrics,
    /// Limits the total bytes of proposals in flight.
    pub(super) proposal_budget: Arc<Semaphore>,
    pub(super) pool: ApplyPool,
    /// Whether this node may vote and be elected where there are other voters.
    pub(super) votes: Arc<watch::Sender<bool>>,
}

pub(super) struct Inner {
    pub(super) id: GroupId,
    pub(super) shared: Shared,
    pub(super) raft: Raft<Types, GroupMachine>,
    pub(super) halt: HaltReason,
    /// Why the log of all groups stopped.
    pub(super) log_halt: HaltReason,
    pub(super) published: Arc<Published>,
    pub(super) history: History,
    /// The positions that other replicas have acknowledged to this node.
    pub(super) acks: Arc<AckTracker>,
    pub(super) disk: PathBuf,
    /// Present if the group has a disk machine.
    pub(super) driver: Option<Arc<DiskMachineDriver>>,
    pub(super) readers: Readers,
    /// Readers whose index is confirmed by the leader's lease.
    pub(super) weak: Readers,
    /// Whether this node has proposed another member since the group started here.
    pub(super) has_grown: AtomicBool,
    /// This group's series of two counters, which every read increments.
    pub(super) reads_confirmed: IntCounter,
    pub(super) read_rounds: IntCounter,
    pub(super) leader_contact: LeaderContact,
    pub(super) quorum: QuorumContact,
    pub(super) timing: Timing,
    pub(super) incoming: Incoming,
    pub(super) snapshots: Arc<SnapshotStore>,
    pub(super) views: watch::Sender<u64>,
    /// Whether leadership is being transferred because the disk is full.
    pub(super) stepping_down: AtomicBool,
    /// Whether entries are being rejected because the disk is full. Used to log once per episode.
    pub(super) rejecting_entries: AtomicBool,
    /// The last term in which this node started a leadership transfer.
    pub(super) transfer_term: AtomicU64,
    /// Whether shutdown was requested.
    pub(super) stopping: Arc<AtomicBool>,
}

/// Initializes the log of a new group with the entry that makes this node its only member.
///
/// `Raft::initialize` writes the same entry, but starts an election before it is durable, which usually logs a spurious
/// warning. A crash between this entry and the election is safe, because every startup campaigns.
pub(super) async fn begin(mut log: GroupLog, node: NodeId) -> io::Result<()> {
    let members = BTreeSet::from([node.0]);
    let first = Position {
        term: 0,
        leader: node.0,
        index: 0,
    };
    let entry = RaftEntry {
        log_id: first.into(),
        payload: EntryPayload::Membership(Membership::new_with_defaults(
            vec![members.clone()],
            members,
        )),
    };
    log.blocking_append([entry]).await.map_err(io::Error::other)
}

fn config(
    id: GroupId,
    options: &GroupOptions,
    has_disk_machine: bool,
) -> Result<Arc<Config>, StorageFault> {
    // A disk machine decides when a snapshot is due.
    let snapshot_policy = match has_disk_machine {
        true => SnapshotPolicy::Never,
        false => SnapshotPolicy::LogsSinceLast(options.snapshot_every.max(1)),
    };
    let timing = Timing::new(options.heartbeat);
    let millis = |time: Duration| time.as_millis() as u64;
    let [election_timeout_min, election_timeout_max] = timing.election().map(millis);
    Config {
        cluster_name: id.to_string(),
        heartbeat_interval: millis(timing.heartbeat),
        election_timeout_min,
        election_timeout_max,
        enable_pre_vote: Some(true),
        // A restarted leader must be elected again, so that its first entry commits its whole log. With restored
        // leadership, it could serve a state that lags behind the log.
        enable_leader_restore: Some(false),
        // A leader without responses from a quorum pauses its heartbeats, so that the followers that still receive them
        // elect a new leader.
        quorum_loss_probe_interval: Some(millis(timing.silence())),
        // Without this, the leader panics when a replica has lost synced entries, instead of replicating them again.
        allow_log_reversion: Some(true),
        snapshot_policy,
        // The observer purges the log instead, up to the older of two snapshots. A replica that was briefly offline
        // then catches up from the log and needs no snapshot.
        max_in_snapshot_log_to_keep: u64::MAX,
        max_payload_entries: 1024,
        api_channel_size: Some(PROPOSAL_QUEUE_LEN),
        ..Config::default()
    }
    .validate()
    .map(Arc::new)
    .map_err(|e| StorageFault::Start {
        group: id,
        what: e.to_string(),
    })
}

/// The error for a group that stopped on a full disk. It needs a restart even after space is freed.
fn disk_full_fault(has_space_again: bool) -> ProposeFault {
    if has_space_again {
        ProposeFault::Stopped(
            "the disk was full when the log or the state was written; space is available again: \
             restart the node"
                .into(),
        )
    } else {
        ProposeFault::Full
    }
}

/// Closes a disk machine's files.
pub(super) async fn close(group: GroupId, driver: Arc<DiskMachineDriver>) {
    let closed = tokio::task::spawn_blocking(move || driver.close()).await;
    if let Err(error) = closed {
        tracing::warn!(%group, %error, "the state was not closed cleanly");
    }
}

impl Group {
    /// Starts a group over its recovered storage. See [`super::Groups::start`].
    pub(super) async fn start(
        storage: &Storage,
        shared: Shared,
        id: GroupId,
        recovered: Recovered,
        options: &GroupOptions,
        begin_with: Begin,
    ) -> Result<Self, OpenFault> {
        let start = Instant::now();
        let node = shared.node;
        shared.metrics.begin(&id.to_string());
        if recovered.rebuilt {
            let labels = [id.to_string()];
            shared.metrics.rebuilds.with_label_values(&labels).inc();
        }
        let failed = |what: String| OpenFault::Storage(StorageFault::Start { group: id, what });
        let pristine = recovered.log.is_pristine();
        if pristine && begin_with == Begin::Found {
            begin(recovered.log.clone(), node)
                .await
                .map_err(|e| failed(e.to_string()))?;
        }
        let (_, last) = recovered.log.ends();
        let history = History::new(&recovered);
        let acks = Arc::<AckTracker>::default();
        let published = Arc::new(Published {
            pool: shared.pool.clone(),
            ..Published::default()
        });
        let halt = HaltReason::default();
        let snapshot_dir = storage.paths.snapshots.clone();
        let driver = recovered.store.driver();
        // While it is installed the state takes as much again, and a disk machine's unpacked files too.
        let copies = if driver.is_some() { 3 } else { 2 };
        let incoming = Incoming::new(&snapshot_dir, id, copies);
        let machine = GroupMachine {
            group: id,
            store: recovered.store,
            snapshots: Arc::clone(&recovered.snapshots),
            snapshot_dir,
            log: recovered.log.clone(),
            published: Arc::clone(&published),
            acks: Arc::clone(&acks),
            halt: halt.clone(),
            metrics: shared.metrics.clone(),
        };
        machine.publish();
        let network = Network {
            group: id,
            node,
            links: shared.links.clone(),
            metrics: shared.metrics.clone(),
            driver: driver.clone(),
            acks: Arc::clone(&acks),
            published: Arc::clone(&published),
        };
        let config = config(id, options, driver.is_some())?;
        let log = recovered.log.clone();
        let raft = Raft::new(node.0, config, network, recovered.log, machine)
            .await
            .map_err(|e| failed(e.to_string()))?;
        let disk = storage.paths.log.parent();
        let (metrics, label) = (&shared.metrics, id.to_string());
        let reads_confirmed = metrics.reads.with_label_values(&[label.as_str(), "ok"]);
        let read_rounds = metrics.read_rounds.with_label_values(&[label]);
        let inner = Inner {
            id,
            shared,
            raft,
            halt,
            log_halt: storage.log.halt().clone(),
            published,
            history,
            acks,
            disk: disk.map_or_else(PathBuf::new, PathBuf::from),
            driver,
            readers: Readers::default(),
            weak: Readers::default(),
            has_grown: AtomicBool::new(false),
            reads_confirmed,
            read_rounds,
            leader_contact: LeaderContact::default(),
            quorum: QuorumContact::new(),
            timing: Timing::new(options.heartbeat),
            incoming,
            snapshots: recovered.snapshots,
            views: watch::Sender::new(0),
            stepping_down: AtomicBool::new(false),
            rejecting_entries: AtomicBool::new(false),
            transfer_term: AtomicU64::new(0),
            stopping: Arc::default(),
        };
        let group = Self {
            inner: Arc::new(inner),
        };
        Observer::spawn(&group, log);
        group.stop_when_a_queue_fails();
        if let Err(error) = group
            .campaign(last.map(|l| l.index), options.ready_within)
            .await
        {
            group.shutdown().await;
            return Err(error);
        }
        tracing::info!(
            group = %id,
            index = group.applied_index(),
            millis = start.elapsed().as_millis() as u64,
            "the Raft group started"
        );
        Ok(group)
    }

    /// openraft cannot notice the failure itself, because its `apply` call has already returned.
    fn stop_when_a_queue_fails(&self) {
        let mut failure = self.inner.published.queues.failure.subscribe();
        let inner = Arc::downgrade(&self.inner);
        tokio::spawn(async move {
            let has_failed = failure.wait_for(Option::is_some).await.is_ok();
            if let Some(inner) = inner.upgrade().filter(|_| has_failed) {
                // The queue has logged the cause.
                let _ = inner.raft.shutdown().await;
            }
        });
    }

    pub(super) fn stopped(&self, fallback: &str) -> ProposeFault {
        let reason = self.inner.halt.get().or_else(|| self.inner.log_halt.get());
        match reason {
            Some(Halt::Full) => disk_full_fault(disk::has_room(&self.inner.disk, 0)),
            Some(Halt::Broken(what)) => ProposeFault::Stopped(what.clone()),
            None => ProposeFault::Stopped(fallback.to_owned()),
        }
    }

    /// Whether the group has stopped on this node.
    pub fn is_stopped(&self) -> bool {
        self.inner
            .raft
            .metrics()
            .borrow_watched()
            .running_state
            .is_err()
    }

    /// The index up to which every entry has been applied.
    pub fn applied_index(&self) -> u64 {
        *self.inner.published.applied.borrow()
    }

    /// A counter that grows while this replica catches up, from the log or from a snapshot.
    pub fn progress(&self) -> u64 {
        let labels = [self.inner.id.to_string(), "received".to_owned()];
        let bytes = &self.inner.shared.metrics.snapshot_bytes;
        bytes
            .with_label_values(&labels)
            .get()
            .saturating_add(self.applied_index())
    }

    /// Hash of the whole state. A disk machine may have to look at its files for it.
    pub fn state_hash(&self) -> u128 {
        match &self.inner.driver {
            Some(driver) => driver.disk_machine.hash(),
            None => self.inner.published.hashes.lock().last().1,
        }
    }

    /// The last applied index of a key-value group, and the state's hash at that index. Replicas have the same hash at
    /// the same index.
    pub fn latest_hash(&self) -> (u64, u128) {
        self.inner.published.hashes.lock().last()
    }

    /// The state's hash after a recent entry.
    pub fn hash_after(&self, entry: u64) -> Option<u128> {
        self.inner.published.hashes.lock().after(entry)
    }

    /// Subscribes to the applied index.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.inner.published.applied.subscribe()
    }

    /// Waits until this node has applied `index`. Returns false at the deadline.
    pub async fn wait_applied(&self, index: u64, deadline: Instant) -> bool {
        let mut changes = self.changes();
        let reached = changes.wait_for(|applied| *applied >= index);
        let reached = tokio::time::timeout_at(deadline.into(), reached).await;
        matches!(reached, Ok(Ok(_)))
    }

    /// Stops the group and closes a disk machine's files. Log and sled stay open:
    /// [`super::Groups::shutdown`] closes them.
    pub async fn shutdown(&self) {
        self.inner.stopping.store(true, Ordering::Relaxed);
        if let Err(error) = self.inner.raft.shutdown().await {
            tracing::warn!(group = %self.inner.id, error = %error, "the group did not stop cleanly");
        }
        if let Some(driver) = self.inner.driver.clone() {
            close(self.inner.id, driver).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_full_error_advises_a_restart_once_space_is_free() {
        assert!(matches!(disk_full_fault(false), ProposeFault::Full));
        let text = disk_full_fault(true).to_string();
        assert!(text.contains("restart"), "{text}");
    }
}
