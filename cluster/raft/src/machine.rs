//! A group's state machine as openraft sees it: applies entries in batches,
//! builds and installs snapshots.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use futures::{Stream, TryStreamExt};
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, Membership, OptionalSend, StoredMembership};
use orama_proto::{GroupId, NodeId};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::acknowledgements::AckTracker;
use super::apply_pool::{Applier, ApplyPool};
use super::apply_queues::{ApplyQueues, State};
use super::build::{Builder, Source};
use super::disk_machine::{Backend, CommittedEntry, ResumePoint};
use super::disk_machine_driver::{DiskMachineDriver, is_closed};
use super::fault::{HaltReason, is_full};
use super::hashes::RecentHashes;
use super::log::GroupLog;
use super::metrics::Metrics;
use super::pairs_state::{Change, PairsState};
use super::snapshot::{SnapshotFile, SnapshotStore};
use super::types::{
    MembershipRecord, Position, RaftEntry, RaftLogId, RaftMembership, RaftSnapshot,
    RaftSnapshotMeta, Reply, Types,
};
use orama_sql::disk;

/// How many entries are applied at once at most.
const BATCH_ENTRIES: usize = 512;

/// The result of applying a command.
#[derive(Debug, Default)]
pub struct Applied {
    /// The reply to the caller who proposed the command.
    pub reply: Vec<u8>,
    /// Changes of the stored state.
    pub changes: Vec<Change>,
}

/// A replicated key-value state machine. Both methods must be deterministic, so that the same calls produce the same
/// changes on every replica.
pub trait Machine: Send + Sync + 'static {
    /// Replaces the whole state with these pairs.
    fn load(&self, pairs: &mut dyn Iterator<Item = (&[u8], &[u8])>) -> Result<(), String>;

    /// Applies one command.
    ///
    /// # Errors
    /// An error stops the group, because continuing would make the replicas diverge.
    fn apply(&self, command: &[u8]) -> Result<Applied, String>;

    /// Whether a full disk accepts a command, because it frees space or reads need it. The bytes are untrusted.
    fn may_use_reserve(&self, _command: &[u8]) -> bool {
        false
    }
}

pub(super) fn load_pairs<B: AsRef<[u8]>>(
    machine: &dyn Machine,
    pairs: &[(B, B)],
) -> Result<(), String> {
    machine.load(&mut pairs.iter().map(|(k, v)| (k.as_ref(), v.as_ref())))
}

/// The part of the state that readers may see while entries are applied.
#[derive(Default)]
pub struct Published {
    /// Every entry up to this index has been applied. Individual queues of a disk machine may be ahead of it.
    pub applied: watch::Sender<u64>,
    pub queues: ApplyQueues,
    pub pool: ApplyPool,
    /// Hashes of the pairs after the latest entries. A disk machine computes its own hash.
    pub hashes: Mutex<RecentHashes>,
    /// Bytes of commands applied since a snapshot was last started or postponed.
    pub unsaved: AtomicU64,
    /// Set while openraft loads the initial state. Only then does it accept that there is no snapshot.
    pub is_starting: AtomicBool,
}

/// The state of a group, in sled or in a disk machine's files.
pub enum Store {
    /// Key-value pairs in sled, and the machine that interprets them.
    Pairs {
        state: PairsState,
        machine: Arc<dyn Machine>,
    },
    /// Files of a disk machine, and the last entry that was dispatched to its queues.
    Files {
        driver: Arc<DiskMachineDriver>,
        resumed: ResumePoint,
    },
}

impl Store {
    pub fn at(&self) -> Option<Position> {
        match self {
            Self::Pairs { state, .. } => state.at,
            Self::Files { resumed, .. } => resumed.at,
        }
    }

    pub fn membership(&self) -> &MembershipRecord {
        match self {
            Self::Pairs { state, .. } => &state.membership,
            Self::Files { resumed, .. } => &resumed.membership,
        }
    }

    pub fn driver(&self) -> Option<Arc<DiskMachineDriver>> {
        match self {
            Self::Pairs { .. } => None,
            Self::Files { driver, .. } => Some(Arc::clone(driver)),
        }
    }

    pub(super) fn backend(&self) -> Backend {
        match self {
            Self::Pairs { machine, .. } => Backend::Pairs(Arc::clone(machine)),
            Self::Files { driver, .. } => Backend::Files(Arc::clone(&driver.disk_machine)),
        }
    }
}

/// One group's implementation of openraft's state machine.
pub struct GroupMachine {
    pub group: GroupId,
    pub store: Store,
    pub snapshots: Arc<SnapshotStore>,
    pub snapshot_dir: PathBuf,
    pub log: GroupLog,
    pub published: Arc<Published>,
    pub acks: Arc<AckTracker>,
    pub halt: HaltReason,
    pub metrics: Metrics,
}

type Batch = Vec<(RaftEntry, Option<ApplyResponder<Types>>)>;

/// Converts a membership entry to its stored form.
fn membership_record(at: RaftLogId, members: Membership<u64, ()>) -> MembershipRecord {
    MembershipRecord::from(&StoredMembership::new(Some(at), members))
}

/// Runs `work` on a blocking thread, and converts a panic into an error.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work)
        .await
        .unwrap_or_else(|e| Err(io::Error::other(e)))
}

/// Logs the failure with the advice for the operator, and keeps the reason for later callers.
pub(super) fn report_stop(group: GroupId, halt: &HaltReason, message: &str, error: &io::Error) {
    halt.set_io(error);
    if is_closed(error) {
        // Do not log an error during shutdown. The entries are replayed from the log at the next start.
        return;
    }
    let advice = if is_full(error) {
        "the disk is full: free up space, then restart the node; it does not resume automatically"
    } else {
        "restart the node: it verifies the state and, if necessary, rebuilds it from the \
             snapshot and the log"
    };
    tracing::error!(%group, %error, advice, "{message}; the group stops on this node");
}

impl GroupMachine {
    /// Publishes the current state to readers. A disk machine's queues must be drained.
    pub fn publish(&self) {
        let index = self.store.at().map_or(0, |at| at.index);
        match &self.store {
            Store::Pairs { state, .. } => self.published.hashes.lock().push(index, state.hash),
            Store::Files { resumed, .. } => self.published.queues.restart(resumed),
        }
        self.published.applied.send_replace(index);
    }

    /// The position up to which every entry has been applied.
    fn finished(&self) -> ResumePoint {
        let before = self.published.queues.inspect(State::before_unfinished);
        before.unwrap_or_else(|| ResumePoint {
            at: self.store.at(),
            membership: self.store.membership().clone(),
        })
    }

    /// Captures the source of a snapshot. No entry is dispatched while this is awaited.
    async fn source(&self) -> Source {
        match &self.store {
            Store::Pairs { state, .. } => {
                let copied = state.clone();
                Source::Pairs {
                    pairs: blocking(move || copied.pairs()).await,
                    db: state.db(),
                }
            }
            Store::Files { driver, .. } => Source::Files(Arc::clone(driver)),
        }
    }

    fn builder(&self, source: Source) -> Builder {
        Builder {
            group: self.group,
            source: Some(source),
            resumed: self.finished(),
            snapshots: Arc::clone(&self.snapshots),
            log: self.log.clone(),
            metrics: self.metrics.clone(),
        }
    }

    pub(super) async fn apply_batch(&mut self, batch: Batch) -> io::Result<()> {
        for (entry, _) in &batch {
            if let EntryPayload::Membership(members) = &entry.payload {
                let members = members.nodes().map(|(id, _)| NodeId(*id));
                self.acks.set_members(members.collect());
            }
        }
        match &mut self.store {
            Store::Pairs { state, machine } => {
                let replies = apply_pairs(state, machine.as_ref(), &self.published, batch)?;
                self.publish();
                for (responder, reply) in replies {
                    responder.send(reply);
                }
                Ok(())
            }
            Store::Files { .. } => self.apply_files(batch).await,
        }
    }

    /// Hands entries to the disk machine's queues. They are not applied yet when this returns.
    async fn apply_files(&mut self, batch: Batch) -> io::Result<()> {
        let Store::Files { driver, resumed } = &mut self.store else {
            return Ok(());
        };
        let mut entries = Vec::with_capacity(batch.len());
        let mut bytes = 0;
        for (entry, responder) in batch {
            let at = Position::from(entry.log_id);
            let (membership, command) = match entry.payload {
                EntryPayload::Blank => (None, None),
                EntryPayload::Normal(command) => (None, Some(command.0)),
                EntryPayload::Membership(members) => {
                    (Some(membership_record(entry.log_id, members)), None)
                }
            };
            resumed.at = Some(at);
            if let Some(members) = &membership {
                resumed.membership = members.clone();
            }
            bytes += command.as_ref().map_or(0, Vec::len);
            let entry = CommittedEntry {
                at,
                membership,
                command,
                needs_reply: responder.is_some(),
            };
            entries.push((entry, responder));
        }
        let unsaved = &self.published.unsaved;
        unsaved.fetch_add(bytes as u64, Ordering::Relaxed);
        let applier = Applier {
            group: self.group,
            driver: Arc::clone(driver),
            published: Arc::clone(&self.published),
            halt: self.halt.clone(),
        };
        applier.dispatch(entries).await
    }

    fn report_failure(&self, message: &'static str, error: &io::Error) {
        // Avoid a duplicate report: a failed queue has already logged the cause.
        if !self.published.queues.has_failed() {
            report_stop(self.group, &self.halt, message, error);
        }
    }
}

fn apply_pairs(
    state: &mut PairsState,
    machine: &dyn Machine,
    published: &Published,
    batch: Batch,
) -> io::Result<Vec<(ApplyResponder<Types>, Reply)>> {
    let mut changes = Vec::new();
    let mut replies = Vec::new();
    let mut at = state.at;
    let mut membership = state.membership.clone();
    for (entry, responder) in batch {
        at = Some(Position::from(entry.log_id));
        let reply = match entry.payload {
            EntryPayload::Blank => Reply::default(),
            EntryPayload::Normal(command) => {
                let bytes = command.0.len() as u64;
                published.unsaved.fetch_add(bytes, Ordering::Relaxed);
                let applied = machine.apply(&command.0).map_err(|message| {
                    let index = entry.log_id.index;
                    io::Error::other(format!("entry {index} cannot be applied: {message}"))
                })?;
                changes.extend(applied.changes);
                Reply(applied.reply)
            }
            EntryPayload::Membership(members) => {
                membership = membership_record(entry.log_id, members);
                Reply::default()
            }
        };
        replies.extend(responder.map(|r| (r, reply)));
    }
    if let Some(at) = at {
        state.apply(changes, at, membership)?;
    }
    Ok(replies)
}

/// Replaces the pairs with the leader's snapshot.
fn install_pairs(
    mut state: PairsState,
    machine: &dyn Machine,
    snapshots: &SnapshotStore,
    snapshot: &SnapshotFile,
) -> io::Result<PairsState> {
    let pairs = snapshot.pairs()?;
    if !snapshots.contains(snapshot) {
        snapshots.adopt(snapshot)?;
        snapshots.keep_newest_only()?;
    }
    let ResumePoint { at, membership } = snapshot.resumed();
    state.replace(&pairs, at, membership)?;
    load_pairs(machine, &pairs).map_err(io::Error::other)?;
    Ok(state)
}

impl RaftStateMachine<Types> for GroupMachine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<RaftLogId>, RaftMembership)> {
        // openraft calls this at startup after dispatching the log, so the group starts with the replay finished.
        self.published.queues.drained().await?;
        Ok((
            self.store.at().map(Into::into),
            self.store.membership().clone().into(),
        ))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        let mut batches = entries.try_ready_chunks(BATCH_ENTRIES);
        loop {
            let batch = batches.try_next().await.map_err(|e| e.1);
            let result = match batch {
                Ok(None) => return Ok(()),
                Ok(Some(batch)) => self.apply_batch(batch).await,
                Err(error) => Err(error),
            };
            if let Err(error) = result {
                self.report_failure("entries cannot be applied", &error);
                return Err(error);
            }
        }
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        self.published.unsaved.store(0, Ordering::Relaxed);
        let source = self.source().await;
        // Postponing a snapshot is safe: the log only grows.
        let space = match &source {
            Source::Pairs { pairs, .. } => {
                let pairs = pairs.iter().flatten();
                let size = pairs.map(|(k, v)| (k.len() + v.len() + 8) as u64).sum();
                if force || disk::has_room(&self.snapshot_dir, size) {
                    Ok(())
                } else {
                    Err(size)
                }
            }
            Source::Files(driver) => {
                driver.reset_snapshot_interval(self.finished().at.map_or(0, |at| at.index));
                let driver = Arc::clone(driver);
                let space = blocking(move || Ok(driver.has_room())).await;
                if force {
                    Ok(())
                } else {
                    space.unwrap_or(Ok(()))
                }
            }
        };
        if let Err(bytes) = space {
            tracing::warn!(group = %self.group, bytes, "not enough disk space for a snapshot; postponing it");
            let labels = [self.group.to_string(), "put_off".into()];
            self.metrics.snapshots.with_label_values(&labels).inc();
            return None;
        }
        Some(self.builder(source))
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let source = self.source().await;
        self.builder(source)
    }

    async fn install_snapshot(
        &mut self,
        _: &RaftSnapshotMeta,
        snapshot: SnapshotFile,
    ) -> io::Result<()> {
        self.published.queues.drained().await?;
        let at = snapshot.header.at;
        let installed = match &self.store {
            Store::Pairs { state, machine } => {
                let state = state.clone();
                let machine = Arc::clone(machine);
                let snapshots = Arc::clone(&self.snapshots);
                let install = move || {
                    let state = install_pairs(state, machine.as_ref(), &snapshots, &snapshot)?;
                    Ok(Store::Pairs { state, machine })
                };
                blocking(install).await
            }
            Store::Files { driver, .. } => {
                let driver = Arc::clone(driver);
                let install = move || {
                    let resumed = driver.install(&snapshot)?;
                    Ok(Store::Files { driver, resumed })
                };
                blocking(install).await
            }
        };
        self.store = installed
            .inspect_err(|error| self.report_failure("a snapshot cannot be installed", error))?;
        // Reset the acknowledgements, because the snapshot may have skipped membership changes.
        self.acks.clear();
        // No older snapshot is needed as a fallback, because the leader can send the data again.
        self.log.limit_purge(super::log::PurgeLimit::Snapshot(at));
        self.publish();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<RaftSnapshot<SnapshotFile>>> {
        let (purged, _) = self.log.ends();
        let newest = self.snapshots.newest().filter(|file| {
            file.header.at.map(|at| at.index) >= purged.map(|at| at.index) && file.path.exists()
        });
        // With a complete log, startup needs no snapshot. Building one would copy all files of a disk machine.
        let is_unneeded = purged.is_none()
            && self.store.driver().is_some()
            && self.published.is_starting.load(Ordering::Acquire);
        let file = match newest {
            Some(file) => file,
            None if is_unneeded || self.store.at().is_none() => return Ok(None),
            // A replica needs purged entries, but the snapshots are corrupt or deleted, so build a new snapshot.
            None => {
                let mut builder = self.get_snapshot_builder().await;
                let written = builder.write().await.unwrap_or_else(|error| {
                    tracing::warn!(group = %self.group, %error, "cannot write the snapshot that a replica needs; will retry");
                    None
                });
                // Fall back to a concurrently built snapshot, or to an empty one, whose transfer fails and is retried.
                // openraft would stop the group on an error or on `None`.
                written
                    .or_else(|| self.snapshots.newest())
                    .unwrap_or_else(SnapshotFile::empty)
            }
        };
        Ok(Some(file.into_raft()))
    }
}
