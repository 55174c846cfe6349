//! Messages between nodes about data groups.

use std::time::Duration;

use bytes::Bytes;
use orama_proto::durable_objects::ObjectKey;
use orama_proto::sql::{
    DatabaseId, ReadOptions, Rows, SqlError, SqlLimits, SqlOp, SqlOutcome, SqlTransaction,
    StatementStats,
};
use orama_proto::sql_history::DatabaseHistory;
use orama_proto::{GroupId, NodeId, Timestamp, record};
use orama_sql::{RestoreFile, StatementResult};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::{DatabaseStatus, Expect, SqlQuery};

/// Version of [`Request`] and [`Response`].
const WIRE_VERSION: u8 = 2;
/// A longer response is fetched in chunks, because frames have a size limit and block their lane.
pub(super) const INLINE_MAX_BYTES: usize = 4 << 20;
/// The size of a chunk.
pub(super) const CHUNK_BYTES: usize = 1 << 20;
/// How many databases one request may compare.
pub(super) const COMPARED_MAX: usize = 512;

/// The purpose of a copy. It decides which entries must be applied before the copy is made, and
/// what the copy contains.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum CopyFor {
    /// For a client: everything acknowledged before is in it.
    Client,
    /// For another replica, which has applied up to this entry.
    Replica(u64),
    /// For a backup: the same as for a client, with the platform's own tables.
    Backup,
    /// For a client: only the archive of one Durable Object.
    Object { key: ObjectKey, max_bytes: u64 },
}

/// The purpose of a point-in-time copy of a database: export, query or restore.
#[derive(Clone, Serialize, Deserialize)]
pub(super) enum PointInTimeOperation {
    Export,
    Query(Vec<SqlQuery>),
    Restore {
        tables: Vec<String>,
        limits: SqlLimits,
    },
}

/// The random id of an interactive transaction, which is also the seed of its `random()`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct TransactionId(pub(super) [u8; 16]);

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum TransactionCall {
    /// Opens it on the group's leader, and runs its first ops. Another replica responds with `Leader`.
    Begin {
        group: GroupId,
        first: SqlTransaction,
        takes_lock: bool,
    },
    Run(Vec<SqlOp>),
    /// Proposes its entry, with these ops at the end.
    Commit(Vec<SqlOp>),
    ReleaseLock,
    RollBack,
}

/// The result of an interactive transaction's ops.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Progress {
    /// One for each op, up to the first that failed.
    pub results: Vec<StatementResult>,
    /// Whether a commit needs an entry.
    pub(super) has_written: bool,
    /// Whether the lock was taken from the transaction before this call.
    pub lost_lock: bool,
    /// How long this call waited for the lock.
    pub waited: Duration,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Request {
    /// Reads a register.
    Get { group: GroupId, key: String },
    /// Sets a register.
    Set {
        group: GroupId,
        key: String,
        value: String,
        expect: Expect,
    },
    /// Executes a transaction.
    Execute {
        group: GroupId,
        transaction: SqlTransaction,
    },
    /// Runs queries on the receiver's replica.
    Query {
        group: GroupId,
        database: DatabaseId,
        queries: Vec<SqlQuery>,
        read: ReadOptions,
    },
    /// Lists the databases of the receiver's replica.
    Databases { group: GroupId },
    /// Requests the hashes of databases after these entries, at most [`COMPARED_MAX`] of them.
    Hashes {
        group: GroupId,
        of: Vec<(DatabaseId, u64)>,
    },
    /// No longer sent. It keeps the numbers of the later variants.
    Retired,
    /// Makes a copy of a database, which is fetched afterwards.
    Copy {
        group: GroupId,
        database: DatabaseId,
        copy_for: CopyFor,
    },
    /// Fetches a chunk of a transfer.
    Chunk { token: u128, offset: u64 },
    /// Deletes a transfer, which was fetched or is not wanted any more.
    Release { token: u128 },
    /// Like `Query`, with access to the platform's tables.
    QueryOwn {
        group: GroupId,
        database: DatabaseId,
        queries: Vec<SqlQuery>,
        read: ReadOptions,
    },
    /// The statistics of a database's statements on the receiver.
    Statements {
        group: GroupId,
        database: DatabaseId,
    },
    /// The history of a database on the receiver.
    History {
        group: GroupId,
        database: DatabaseId,
    },
    /// Builds a copy of a database as of `at`, and uses it.
    Past {
        group: GroupId,
        database: DatabaseId,
        at: Timestamp,
        purpose: PointInTimeOperation,
    },
    /// Has the receiver fetch the past copy for a restore from the sender.
    FetchRestoreFile {
        group: GroupId,
        database: DatabaseId,
        file: RestoreFile,
        token: u128,
        bytes: u64,
    },
    /// Checks that the receiver has the disk space to compact or scrub a database.
    RewriteSpace {
        group: GroupId,
        database: DatabaseId,
    },
    /// The leader that the receiver follows.
    Leader { group: GroupId },
    /// A step of an interactive transaction that the receiver runs. It is never sent twice.
    Transaction {
        id: TransactionId,
        call: TransactionCall,
    },
}

impl Request {
    /// Whether sending the request twice could change something twice.
    pub(super) fn is_write(&self) -> bool {
        matches!(
            self,
            Self::Set { .. }
                | Self::Execute { .. }
                | Self::Transaction {
                    call: TransactionCall::Commit(_),
                    ..
                }
        )
    }
}

/// A copy that waits to be fetched.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Copied {
    pub(super) token: u128,
    pub(super) bytes: u64,
    /// The file's xxh3-128. It is valid only in a copy for a replica.
    pub(super) sum: u128,
    /// Everything up to this entry is in it.
    pub(super) at: u64,
}

/// A response. A request that failed without any effect and may succeed on another replica is
/// declined instead, unless the caller needs the reason.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Response {
    Value(Option<String>),
    Done,
    Differs(Option<String>),
    /// The group has reached its limit of registers.
    Registers,
    Unknown,
    Full,
    Written {
        index: u64,
        outcome: SqlOutcome,
    },
    Rows(Vec<Result<Rows, SqlError>>),
    Stale(String),
    Fenced(String),
    Databases(Vec<DatabaseStatus>),
    /// In request order, with `None` for an unknown hash.
    Hashes(Vec<Option<u128>>),
    /// No longer sent. It keeps the numbers of the later variants.
    Retired,
    Copied(Copied),
    /// There is no such database up to this entry.
    NoDatabase {
        at: u64,
    },
    Chunk(ByteBuf),
    /// The response is too large for a frame, and must be fetched.
    Transfer {
        token: u128,
        bytes: u64,
    },
    /// The write was throttled, and nothing was proposed. Carries the retry delay.
    Busy(Duration),
    Statements(Vec<StatementStats>),
    History(DatabaseHistory),
    /// The receiver's history only begins at this time, or it has none.
    Before(Option<Timestamp>),
    /// A restore or an interactive transaction was rejected, and changed nothing.
    Rejected(SqlError),
    /// A restore was applied at this time.
    Restored(Timestamp),
    /// The results of a session's read, and its bookmark.
    SessionRows(Vec<Result<Rows, SqlError>>, u64),
    Leader(Option<NodeId>),
    /// The receiver cannot tell what its database held at that time.
    AmbiguousTime,
    FutureTime,
    /// An interactive transaction continues. If it cannot, the response is `Rejected`.
    Progress(Progress),
}

pub(super) fn encode<T: Serialize>(value: &T) -> Result<Bytes, String> {
    record::encode(WIRE_VERSION, value)
        .map(Bytes::from)
        .map_err(|e| e.to_string())
}

pub(super) fn read_request(bytes: &[u8]) -> Result<Request, String> {
    record::decode(WIRE_VERSION, bytes).map_err(|e| e.to_string())
}

pub(super) fn read_response(bytes: &[u8]) -> Result<Response, String> {
    record::decode(WIRE_VERSION, bytes).map_err(|e| e.to_string())
}
