//! The interface of an on-disk state machine, which manages its own files, as the SQL databases of a data group do.
//!
//! The other kind of state machine ([`super::Machine`]) returns the key-value pairs that a command changes, and
//! this crate stores them in sled. A disk machine stores its own state and reports its applied index. The reported
//! index may lag: entries are replayed after a restart, and the machine skips any that it has already applied.

use std::io;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::admission::Admission;
use super::fault::StorageFault;
use super::machine::Machine;
use super::types::{MembershipRecord, Position};

/// One committed entry.
#[derive(Debug)]
pub struct CommittedEntry {
    pub at: Position,
    /// A change of members, effective from here on.
    pub membership: Option<MembershipRecord>,
    /// The command. An entry that only marks a new leader has neither a command nor a membership.
    pub command: Option<Vec<u8>>,
    /// Whether a proposer is waiting for the reply. If not, only the effect matters.
    pub needs_reply: bool,
}

/// Names a queue of entries. Entries of different queues must not depend on each other, because they are applied
/// concurrently.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct QueueKey(pub u64);

impl QueueKey {
    /// The group's own queue, which also gets the entries without a command.
    pub const GROUP: Self = Self(0);
}

/// Where a command is applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Route {
    /// The command runs after the earlier entries of this queue.
    Queue(QueueKey),
    /// The command runs after the earlier entries of this queue and of [`QueueKey::GROUP`]. Later entries of all queues
    /// wait for it.
    Exclusive(QueueKey),
}

impl Route {
    /// The queue.
    pub fn key(self) -> QueueKey {
        let (Self::Queue(key) | Self::Exclusive(key)) = self;
        key
    }
}

/// The log position and membership that a disk machine has persisted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResumePoint {
    pub at: Option<Position>,
    pub membership: MembershipRecord,
}

/// A short list of key-value pairs that describes a snapshot. This crate stores it as the snapshot file.
pub type Manifest = Vec<(Vec<u8>, Vec<u8>)>;

/// Reads already applied commands from the group's log. Blocks.
pub trait CommandLog: Send + Sync {
    /// Calls `each` for the commands in `after + 1 ..= to`, in order. Fails if any of them has been purged.
    fn commands(
        &self,
        after: u64,
        to: u64,
        each: &mut dyn FnMut(u64, &[u8]) -> io::Result<()>,
    ) -> io::Result<()>;
}

/// A state machine that stores its own state. Its methods run on blocking threads, and may block unless noted.
///
/// Calls may be concurrent, except for these pairs:
/// - `apply` and `adopt`, or two `apply` calls for one queue
/// - `save` and `adopt`, or two `save` calls
/// - `retain_snapshots` and `unpack`
pub trait DiskMachine: Send + Sync + 'static {
    /// Opens the state on disk. Called once, before any other method. The inner error explains why the state cannot be
    /// trusted, and leads to [`Self::rebuild`].
    fn open(&self, log: Arc<dyn CommandLog>) -> Result<Result<ResumePoint, String>, StorageFault>;

    /// Discards the state and restores a local snapshot, or starts empty. The error kinds listed at
    /// [`Self::write_body`] mean that the snapshot is corrupt, and the call is repeated with the older snapshot.
    fn rebuild(&self, snapshot: Option<(&Manifest, &ResumePoint)>) -> io::Result<()>;

    /// The highest index applied to any file. After a crash it may exceed both the result of [`Self::open`] and the end
    /// of the log. Called after `open`, while no entry is being applied.
    fn highest_applied_index(&self) -> io::Result<u64>;

    /// Selects the queue for a command, whose bytes are untrusted. Must not block.
    fn route(&self, _command: &[u8]) -> Route {
        Route::Queue(QueueKey::GROUP)
    }

    /// Applies entries of one queue and returns a reply for each. Their effects must be written, but need no fsync
    /// because the log is durable. An error stops the group on this node.
    fn apply(&self, entries: Vec<CommittedEntry>) -> io::Result<Vec<Vec<u8>>>;

    /// Reports that all queues have applied every entry up to `at`. Only such a position may become the floor, from
    /// which a restart replays the log. Must not block.
    fn finished(&self, _at: Option<Position>, _membership: &MembershipRecord) {}

    /// Hash of the whole state. It is equal on replicas with the same applied index and empty queues. Must not block.
    fn hash(&self) -> u128;

    /// Makes the state durable up to `at`, which is already applied, so that a restart resumes there or later. Also
    /// writes a durable snapshot and returns its manifest.
    fn save(&self, at: &ResumePoint) -> io::Result<Manifest>;

    /// Deletes the snapshot files that none of these manifests lists. Also called after `open`.
    fn retain_snapshots(&self, manifests: &[Manifest]) -> io::Result<()>;

    /// Whether a snapshot is worth its cost, given the entries, command bytes and seconds since the last snapshot.
    fn is_snapshot_due(&self, entries: u64, bytes: u64, seconds: u64) -> bool;

    /// An upper bound on the bytes that [`Self::save`] will write, excluding the manifest.
    fn save_bytes(&self) -> u64;

    /// Bytes that [`Self::write_body`] writes.
    fn body_bytes(&self, manifest: &Manifest) -> io::Result<u64>;
    /// Writes the whole snapshot, including its files, for another replica. `InvalidData`, `UnexpectedEof` and
    /// `NotFound` mean that its files are corrupt, and the snapshot is then set aside.
    fn write_body(&self, manifest: &Manifest, out: &mut dyn io::Write) -> io::Result<()>;

    /// Unpacks another replica's snapshot and returns its manifest. The current state is unchanged until
    /// [`Self::adopt`].
    fn unpack(&self, body: &mut dyn io::Read) -> io::Result<Manifest>;
    /// Replaces the current state with an unpacked snapshot, atomically even across a crash. Also called after `open`
    /// if a crash interrupted the installation.
    fn adopt(&self, manifest: &Manifest, at: &ResumePoint) -> io::Result<()>;

    /// Adds the values that only the leader may choose, just before a command is appended. The bytes are untrusted, and
    /// a retry passes the original bytes again. Invalid commands must be rejected here with an error, because they
    /// cannot be removed from the log later. Must not block.
    fn stamp(&self, command: &mut Vec<u8>) -> Result<(), String>;

    /// Decides whether the leader of this term may append a command now. The bytes are untrusted. Must not block.
    fn admit(&self, _command: &[u8], _term: u64) -> Admission {
        Admission::Now(None)
    }

    /// Whether a full disk accepts a command, because it frees space or reads need it. The bytes are untrusted.
    fn may_use_reserve(&self, _command: &[u8]) -> bool {
        false
    }

    /// Flushes buffered changes and closes the files. Also called when opening failed.
    fn close(&self);
    /// Deletes all files. Called after `close`, or if the machine was never opened.
    fn erase(&self) -> io::Result<()>;
}

/// The storage of a group's state.
#[derive(Clone)]
pub enum Backend {
    /// The machine returns its changes as key-value pairs, which this crate stores in sled.
    Pairs(Arc<dyn Machine>),
    /// The machine manages its own files.
    Files(Arc<dyn DiskMachine>),
}
