//! The handle of one Raft group on this node: its shared state, progress and shutdown. Its other operations are in
//! `start`, `propose`, `read` and `members`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use openraft::Raft;
use openraft::async_runtime::watch::WatchReceiver;
use orama_proto::{GroupId, NodeId, boxed_future};
use prometheus::IntCounter;
use serde::{Deserialize, Serialize};
use tokio::sync::{Semaphore, watch};

use super::acknowledgements::AckTracker;
use super::apply_pool::ApplyPool;
use super::disk_machine::Backend;
use super::disk_machine_driver::DiskMachineDriver;
use super::divergence::History;
use super::fault::{Halt, HaltReason, ProposeFault};
use super::freshness::LeaderContact;
use super::link::Links;
use super::machine::{GroupMachine, Published};
use super::metrics::Metrics;
use super::quorum_contact::QuorumContact;
use super::read::Readers;
use super::receive::Incoming;
use super::snapshot::SnapshotStore;
use super::timing::Timing;
use super::types::Types;
use orama_sql::disk;

/// The size limit of a proposal.
pub const ENTRY_MAX_BYTES: usize = 1 << 20;
/// Settings of a group.
#[derive(Debug, Clone)]
pub struct GroupOptions {
    /// A snapshot is taken after this many entries, or 64 MiB of commands. Disk machines use their own policy instead.
    pub snapshot_every: u64,
    /// Opening fails when the group has no leader after this long.
    pub ready_within: Duration,
    /// The interval of a leader's heartbeats. The other timeouts follow from it.
    pub heartbeat: Duration,
}

/// A group as this replica sees it. Members exchange it, so its fields and their order are a wire format.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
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
    /// Announces that a replica has diverged from its leader.
    pub(super) divergence_found: watch::Sender<()>,
    /// See [`super::Groups::set_suspended`].
    pub(super) is_suspended: Arc<AtomicBool>,
    /// See [`super::Groups::set_full_peers`].
    pub(super) full_peers: Arc<parking_lot::RwLock<BTreeSet<NodeId>>>,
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
    pub(super) backend: Backend,
    /// Present if the group has a disk machine.
    pub(super) driver: Option<Arc<DiskMachineDriver>>,
    pub(super) readers: Readers,
    /// Readers whose index is confirmed by the leader's lease.
    pub(super) weak: Readers,
    /// Whether this node has proposed adding a member since the group started on this node.
    pub(super) has_grown: AtomicBool,
    /// This counter and `read_rounds` are cached to avoid a label lookup on every read.
    pub(super) reads_confirmed: IntCounter,
    pub(super) read_rounds: IntCounter,
    pub(super) leader_contact: LeaderContact,
    pub(super) quorum: QuorumContact,
    pub(super) timing: Timing,
    pub(super) incoming: Incoming,
    pub(super) snapshots: Arc<SnapshotStore>,
    pub(super) views: watch::Sender<u64>,
    /// Whether entries are being rejected because the disk is full. Used to log once per episode.
    pub(super) rejecting_entries: AtomicBool,
    /// The last term in which this node started a leadership transfer.
    pub(super) transfer_term: AtomicU64,
    /// Whether shutdown was requested.
    pub(super) stopping: Arc<AtomicBool>,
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

    /// Why the group or the node's log has failed. A full disk is no failure.
    pub fn failure(&self) -> Option<String> {
        let halts = [self.inner.log_halt.get(), self.inner.halt.get()];
        if halts.contains(&Some(&Halt::Full)) || self.inner.stopping.load(Ordering::Relaxed) {
            return None;
        }
        if let Some(Halt::Broken(what)) = halts.into_iter().flatten().next() {
            return Some(what.clone());
        }
        let state = self
            .inner
            .raft
            .metrics()
            .borrow_watched()
            .running_state
            .clone();
        let fatal = state.err().filter(|_| self.has_disk_space())?;
        Some(fatal.to_string())
    }

    /// Waits until there is a [`Self::failure`].
    pub async fn failed(&self) -> String {
        const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(100);
        let mut views = self.views();
        let stopped = async { while !self.is_stopped() && views.changed().await.is_ok() {} };
        tokio::select! {
            // An idle group does not notice that the log has failed.
            () = self.inner.log_halt.wait() => {}
            () = self.inner.halt.wait() => {}
            () = stopped => {}
        }
        loop {
            if let Some(cause) = self.failure() {
                return cause;
            }
            // A stop on a full disk may prove to be a failure once there is space.
            tokio::time::sleep(SPACE_CHECK_INTERVAL).await;
        }
    }

    /// Whether the disk has enough free space for this replica to accept entries.
    pub fn has_disk_space(&self) -> bool {
        disk::has_room(&self.inner.disk, 0)
    }

    /// The free disk space that this replica needs to catch up from a snapshot, while it has less.
    pub fn space_needed(&self) -> Option<u64> {
        self.inner.incoming.space_needed()
    }

    /// Whether the replica cannot accept entries, or the snapshot that it needs.
    pub fn lacks_disk_space(&self) -> bool {
        !self.has_disk_space() || self.space_needed().is_some()
    }

    /// The last entry that this replica's newest snapshot includes.
    pub fn snapshot_index(&self) -> u64 {
        let kept = self.inner.snapshots.kept();
        kept.first().map_or(0, super::erase::index_of)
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
    #[boxed_future]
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
