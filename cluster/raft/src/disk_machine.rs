//! The interface of an on-disk state machine, which manages its own files, as the SQL databases of a data group do.
//!
//! The other kind of state machine ([`super::Machine`]) returns the key-value pairs that a command changes, and
//! this crate stores them in sled. A disk machine stores its own state and reports its applied index. It may report
//! less than it has: entries are replayed after a restart, and it skips those that it has already applied.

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
    /// A command; neither for an entry that only marks a new leader.
    pub command: Option<Vec<u8>>,
    /// Whether somebody waits for the reply. If not, only the effect matters.
    pub asked: bool,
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
    /// After the earlier entries of this queue.
    Queue(QueueKey),
    /// After the earlier entries of this queue and of the group's own, and before all later entries.
    Exclusive(QueueKey),
}

impl Route {
    /// The queue.
    pub fn key(self) -> QueueKey {
        let (Self::Queue(key) | Self::Exclusive(key)) = self;
        key
    }
}

/// How far a disk machine's state is on disk.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resumed {
    pub at: Option<Position>,
    pub membership: MembershipRecord,
}

/// Pairs that describe a snapshot: small, and kept by the consensus layer as its snapshot file.
pub type Manifest = Vec<(Vec<u8>, Vec<u8>)>;

/// Reads commands that are applied already back from the group's log. Blocks.
pub trait CommandLog: Send + Sync {
    /// Hands the commands with an index in `after + 1 ..= to` to `each`, in order. An error when
    /// the log does not reach back that far.
    fn commands(
        &self,
        after: u64,
        to: u64,
        each: &mut dyn FnMut(u64, &[u8]) -> io::Result<()>,
    ) -> io::Result<()>;
}

/// A machine that keeps its own state. Its methods are called on blocking threads and may block, unless they say
/// that they do not wait. `apply` and `adopt` are never called at the same time, nor two of `apply` for
/// one queue, nor `save` and `adopt`, nor two of `save`; `keep` never during an `unpack`.
/// Everything else may be called while they run.
pub trait DiskMachine: Send + Sync + 'static {
    /// Opens what is on disk. The inner error is why it cannot be trusted: then [`Self::rebuild`]
    /// is called. Called once, before anything else.
    fn open(&self, log: Arc<dyn CommandLog>) -> Result<Result<Resumed, String>, StorageFault>;

    /// Throws everything away and begins from a snapshot of this node, or from nothing. Errors
    /// of the kinds named at [`Self::write_body`] say that the snapshot's files are damaged:
    /// then it is called again with the older one.
    fn rebuild(&self, snapshot: Option<(&Manifest, &Resumed)>) -> io::Result<()>;

    /// The last entry that anything in the files has. After a kill they may have more than
    /// [`Self::open`] said, and more than the log. Called after `open`, while nothing is applied.
    fn reach(&self) -> io::Result<u64>;

    /// The queue of a command, which may be anybody's bytes. Does not wait.
    fn route(&self, _command: &[u8]) -> Route {
        Route::Queue(QueueKey::GROUP)
    }

    /// Applies entries of one queue; answers a reply for each. What is answered is in the files (not
    /// synced: the log is). An error stops the group on this node.
    fn apply(&self, entries: Vec<CommittedEntry>) -> io::Result<Vec<Vec<u8>>>;

    /// Every entry up to `at` has been applied, in all queues. Only such a position may become the
    /// floor. Does not wait.
    fn finished(&self, _at: Option<Position>, _membership: &MembershipRecord) {}

    /// Hash of the whole state, equal on replicas with the same applied index whose queues are
    /// empty. Does not wait.
    fn hash(&self) -> u128;

    /// Makes everything up to `at` safe on disk, so that a restart goes on there at least,
    /// and the snapshot that a manifest describes. `at` was applied before the call.
    fn save(&self, at: &Resumed) -> io::Result<Manifest>;

    /// Forgets what belongs to no snapshot any more; these are kept. Also called after `open`.
    fn keep(&self, manifests: &[Manifest]) -> io::Result<()>;

    /// Whether a snapshot is worth its cost: `entries` and `bytes` of commands and `seconds` since the last.
    fn due(&self, entries: u64, bytes: u64, seconds: u64) -> bool;

    /// Bytes that [`Self::save`] will write at most, beside the manifest.
    fn save_bytes(&self) -> u64;

    /// Bytes that [`Self::write_body`] writes.
    fn body_bytes(&self, manifest: &Manifest) -> io::Result<u64>;
    /// Writes the whole snapshot, files included, for another replica. `InvalidData`,
    /// `UnexpectedEof` and `NotFound` say that its files are damaged: it is set aside then.
    fn write_body(&self, manifest: &Manifest, out: &mut dyn io::Write) -> io::Result<()>;

    /// Takes a whole snapshot from another replica beside the present state; answers its
    /// manifest. The present state changes only at [`Self::adopt`].
    fn unpack(&self, body: &mut dyn io::Read) -> io::Result<Manifest>;
    /// Replaces the present state by a snapshot that was unpacked. Atomic over crashes. Also
    /// called after `open`, for one that a crash kept from being adopted.
    fn adopt(&self, manifest: &Manifest, at: &Resumed) -> io::Result<()>;

    /// Called on the leader right before a command is appended: it adds what only a leader may
    /// decide. The command may be anybody's bytes. Called again, on the bytes as they were
    /// proposed, when the command is tried again. Does not wait. An error, which says why: it must
    /// not get into the log, where it could not be taken out again.
    fn stamp(&self, command: &mut Vec<u8>) -> Result<(), String>;

    /// Asked on the leader of this term before a command is appended, which may be anybody's
    /// bytes: whether its turn has come. Does not wait.
    fn admit(&self, _command: &[u8], _term: u64) -> Admission {
        Admission::Now(None)
    }

    /// Closes the files; what was held back is written. Also called when opening failed.
    fn close(&self);
    /// Deletes everything. Called after `close`, or without anything being open.
    fn erase(&self) -> io::Result<()>;
}

/// The place where a group's state is kept.
#[derive(Clone)]
pub enum Backend {
    /// Pairs in sled, and a machine that gives its changes away.
    Pairs(Arc<dyn Machine>),
    /// Files of its own.
    Files(Arc<dyn DiskMachine>),
}
