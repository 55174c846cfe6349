//! The errors of a Raft group: storage, startup, proposals and reads.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use orama_proto::{GroupId, NodeId};
use tokio::sync::SetOnce;

/// Log, state or snapshots cannot be opened or trusted.
#[derive(Debug, thiserror::Error)]
pub enum StorageFault {
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    /// Another handle in this process still has the file open.
    #[error("{path} is still open")]
    Busy { path: PathBuf },
    /// A file of the log does not verify.
    #[error(
        "the Raft log {path} is damaged: {what}. It holds acknowledged changes, so this node will \
         not start without it. If the other nodes still have a quorum, move this node's whole \
         data directory aside: it rejoins as a new node and copies their data. Otherwise restore \
         a backup of the whole directory"
    )]
    LogFile { path: PathBuf, what: String },
    /// The log is missing, but files that are created after it exist.
    #[error(
        "the Raft log {path} is gone, but {witness} exists: acknowledged changes are missing, so \
         this node will not start. If the other nodes still have a quorum, move this node's whole \
         data directory aside: it rejoins as a new node and copies their data. Otherwise restore \
         a backup of the whole directory"
    )]
    LogMissing {
        /// The log's directory.
        path: PathBuf,
        /// The file that proves that there was a log.
        witness: PathBuf,
    },
    /// One record of the log does not verify.
    #[error("the Raft log of group {group} is damaged: {record}: {what}")]
    LogRecord {
        group: GroupId,
        /// `entry 17`, `the vote` and so on.
        record: String,
        what: String,
    },
    /// The sole voter's state is ahead of its log, so the log has lost acknowledged entries.
    #[error(
        "the Raft log of group {group} ends at index {log}, but {witness} of this node reaches \
         index {reached}: acknowledged changes are missing from the log (was an older copy \
         restored?)"
    )]
    LogShort {
        group: GroupId,
        /// The last index of the log; `None` when it is empty.
        log: String,
        /// `the state` or `a snapshot`.
        witness: &'static str,
        /// The last index in the state or snapshot.
        reached: u64,
    },
    /// The state must be rebuilt, but no valid snapshot reaches the start of the log.
    #[error(
        "the state of group {group} must be rebuilt ({why}), but the log starts after index {purged} and no valid snapshot reaches that far{}",
        damaged.iter().map(|d| format!("; {d}")).collect::<String>()
    )]
    SnapshotGap {
        group: GroupId,
        /// Why the state cannot be used.
        why: String,
        /// Everything up to here was purged from the log.
        purged: u64,
        /// The reason why each snapshot was rejected.
        damaged: Vec<String>,
    },
    /// The directory belongs to another node.
    #[error("the Raft log of group {group} does not list this node ({node}) as a member")]
    WrongNode { group: GroupId, node: NodeId },
    /// The state machine cannot load the stored state.
    #[error("the state of group {group}: {what}")]
    State { group: GroupId, what: String },
    /// Anything else that keeps the group from starting.
    #[error("group {group} cannot start: {what}")]
    Start { group: GroupId, what: String },
}

impl StorageFault {
    pub(super) fn start(group: GroupId, what: impl ToString) -> Self {
        let what = what.to_string();
        Self::Start { group, what }
    }

    pub(super) fn state(group: GroupId, what: impl ToString) -> Self {
        let what = what.to_string();
        Self::State { group, what }
    }

    pub fn io(path: impl Into<PathBuf>, source: io::Error) -> Self {
        Self::Io {
            path: path.into(),
            source,
        }
    }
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
    Rejected(String),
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
            Self::Rejected(_) => "refused",
            Self::Busy(_) => "busy",
        }
    }
}

/// No read index was obtained, or this replica did not apply up to it in time.
#[derive(Debug, thiserror::Error)]
pub enum ReadFault {
    #[error("no leader could be reached in time")]
    NoLeader,
    #[error("the group has stopped: {0}")]
    Stopped(String),
}

/// Why a running group stopped. Only the first reason is recorded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Halt {
    /// No space for the log.
    Full,
    /// Anything else.
    Broken(String),
}

/// The reason why a group stopped, left by the writer or the state machine. openraft itself reports
/// only that it stopped.
#[derive(Debug, Clone, Default)]
pub struct HaltReason(Arc<SetOnce<Halt>>);

impl HaltReason {
    pub fn set(&self, halt: Halt) {
        // Only the first reason is the cause; later ones follow from it.
        let _ = self.0.set(halt);
    }
    pub fn set_io(&self, error: &io::Error) {
        self.set(if is_full(error) {
            Halt::Full
        } else {
            Halt::Broken(error.to_string())
        });
    }
    pub fn get(&self) -> Option<&Halt> {
        self.0.get()
    }
    pub async fn wait(&self) {
        self.0.wait().await;
    }
}

/// Whether the error means that the disk is full.
pub fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge
    )
}
