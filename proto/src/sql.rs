//! SQL types shared by modules and nodes: statements with arguments, their results, and read consistency levels.
//!
//! Rows are the JSON text that guests and clients receive. They are encoded once, next to SQLite, and only copied
//! afterwards.

mod database_id;
mod interactive;
mod prefixes;
mod schema_checks;

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::limits::{SQL_INDEX_MAX_SECS, SQL_STEPS_MAX, SQL_WRITE_MAX_SECS};
use crate::topology::Release;
use crate::{RequestId, Timestamp};
pub use database_id::DatabaseId;
pub use interactive::{CommitCheck, SavepointOp};
pub use prefixes::{RowFormat, SessionState};
pub use schema_checks::{Counters, MigrationChecks, SchemaChecks};

/// An argument of a statement.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub enum SqlValue {
    Null,
    /// INTEGER, exact to 64 bits.
    Integer(i64),
    Real(f64),
    Text(String),
    Blob(#[serde(with = "serde_bytes")] Vec<u8>),
}

impl SqlValue {
    /// An upper bound on the value's size in a log entry.
    pub fn log_bytes(&self) -> usize {
        /// A tag, and a length or a number.
        const FRAME_BYTES: usize = 10;
        match self {
            Self::Null | Self::Integer(_) | Self::Real(_) => FRAME_BYTES,
            Self::Text(text) => FRAME_BYTES + text.len(),
            Self::Blob(bytes) => FRAME_BYTES + bytes.len(),
        }
    }
}

// Prints only the type, to keep tenants' data out of logs.
impl fmt::Debug for SqlValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Null => "Null",
            Self::Integer(_) => "Integer",
            Self::Real(_) => "Real",
            Self::Text(_) => "Text",
            Self::Blob(_) => "Blob",
        })
    }
}

/// What a statement may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OpKind {
    /// It may write, and may return rows (`RETURNING`).
    Exec,
    /// It only reads. In a transaction it sees the changes of earlier statements.
    Query,
    /// A statement of the platform, on tables that tenants do not see. It reads or writes, and its text never
    /// comes from a request. Since [`SqlRules::OwnTables`].
    Own,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct SqlOp {
    pub kind: OpKind,
    /// Exactly one statement.
    pub sql: String,
    /// Positional arguments, one for each parameter.
    pub args: Vec<SqlValue>,
}

impl SqlOp {
    /// An upper bound on the size of its text and arguments in a log entry.
    pub fn log_bytes(&self) -> usize {
        self.sql.len() + self.args.iter().map(SqlValue::log_bytes).sum::<usize>()
    }
}

impl fmt::Debug for SqlOp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = self.sql.len();
        let args = self.args.len();
        write!(f, "{:?}({bytes} bytes, {args} arguments)", self.kind)
    }
}

/// The limits of one transaction. They are replicated with it, so that every replica aborts at the same step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SqlLimits {
    /// The maximum size of the database in pages of 4096 bytes.
    pub pages: u32,
    /// The maximum steps of SQLite's virtual machine for all statements together.
    pub steps: u64,
}

impl SqlLimits {
    /// How long the transaction may take until it is acknowledged.
    pub fn time(&self) -> Duration {
        Duration::from_secs(if self.steps > SQL_STEPS_MAX {
            SQL_INDEX_MAX_SECS
        } else {
            SQL_WRITE_MAX_SECS
        })
    }
}

/// A transaction, which is applied completely or not at all.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SqlTransaction {
    pub database: DatabaseId,
    /// The request that caused it.
    pub request_id: RequestId,
    pub limits: SqlLimits,
    /// Its statements, in order.
    pub ops: Vec<SqlOp>,
}

/// Values that the leader adds to a transaction, so that it has the same effect on every replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stamp {
    /// The leader's clock, which `now` returns in SQL.
    pub clock: Timestamp,
    /// The seed of `random()`.
    pub seed: [u8; 16],
    /// The rules for the transaction.
    pub rules: SqlRules,
}

/// The version of transaction semantics: which statements are accepted, their effects and cost, and the input of the
/// hash that compares replicas. Replicas of one database may run different releases, so any change needs a new variant,
/// and existing variants must keep their meaning. Add variants at the end, because database history stores them by
/// index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub enum SqlRules {
    /// The rules of release 0.1.
    #[default]
    First,
    /// The hash includes row numbers only where SQLite's documentation defines them. Since release 0.2.
    DefinedRowids,
    /// The platform has tables of its own in the database. Since release 0.2.1.
    OwnTables,
    /// The platform has a table for files too. Since release 0.2.2.
    Files,
    /// The table of push devices has an index by token. Since release 0.2.4.
    PushTokens,
    /// The platform counts the events of each function. Since release 0.2.6.
    EventCounts,
    /// Sorts of a transaction that do not fit into memory go to the disk. Since release 0.2.7.
    LargeSorts,
    /// The platform counts the storage that asynchronous invocations use. Since release 0.2.11.
    CallUsage,
    /// A statement may ask for [`RowFormat::Arrays`]. Since release 0.2.13.
    ArrayRows,
    /// Full-text tables, vector functions, entries that restore or scrub a database, and the platform's tables for
    /// timers and workflows. Since release 0.2.14.
    Search,
    /// A restore keeps `AUTOINCREMENT` counters, and is rejected if it breaks a trigger, a view or a search index.
    /// Since release 0.2.16.
    CheckedRestores,
    /// A statement may carry a [`SessionState`], only imports write token lists to a full-text index, and foreign keys
    /// can be turned off anywhere in a transaction. Since release 0.2.17.
    Sessions,
    /// The platform has tables for KV and R2. Since release 0.2.18.
    Objects,
    /// The platform has tables for Durable Objects. Since release 0.3.3.
    DurableObjects,
    /// An entry can replace a database with the file from a backup. Since release 0.3.4.
    Adoption,
    /// A transaction may end with [`MigrationChecks`]. Since release 0.3.17.
    Migrations,
    /// A transaction may ask to keep `AUTOINCREMENT` counters and triggers. Since release 0.3.20.
    KeptCounters,
    /// A statement may ask for [`RowFormat::TypedArrays`]. Since release 0.3.21.
    DeclaredTypes,
    /// A migration may reject cascades, and a statement may ask for [`RowFormat::TypedObjects`]. Since release 0.4.
    Cascades,
    /// A transaction may end with a [`CommitCheck`], and then has savepoints and continues after some errors. Since
    /// release 0.4.
    Interactive,
}

impl SqlRules {
    /// The newest rules that this binary knows.
    pub const NEWEST: Self = Self::Interactive;

    /// The newest rules that a member of this release knows. Every member runs at least [`Release::OLDEST`], so earlier
    /// rules occur only in stored entries and in the platform's own transactions.
    pub fn known_by(release: Release) -> Self {
        if release >= Release::V0_4 {
            Self::NEWEST
        } else {
            Self::DeclaredTypes
        }
    }
}

/// The class of an SQL error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum SqlCode {
    /// There are more statements than allowed.
    TooManyStatements,
    /// A statement, an argument or a result is over its limit.
    PayloadTooLarge,
    /// The statement ran out of time or steps.
    DeadlineExceeded,
    /// The database cannot be used now. After a write, the message says whether it may have happened.
    Unavailable,
    /// A constraint such as UNIQUE, NOT NULL, CHECK or FOREIGN KEY is violated.
    ConstraintViolation,
    /// The statement is not valid or not allowed, or has wrong arguments.
    InvalidArgument,
    /// The database would exceed its quota.
    StorageQuotaExceeded,
    /// The node failed.
    Internal,
    /// `UNAVAILABLE` for a write that may or may not have happened.
    OutcomeUnknown,
    /// `UNAVAILABLE` for a read that demanded fresher data than the node has.
    Stale,
}

impl SqlCode {
    /// The code as it is written in envelopes.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::TooManyStatements => "TOO_MANY_STATEMENTS",
            Self::PayloadTooLarge => "PAYLOAD_TOO_LARGE",
            Self::DeadlineExceeded => "DEADLINE_EXCEEDED",
            Self::Unavailable | Self::OutcomeUnknown | Self::Stale => "UNAVAILABLE",
            Self::ConstraintViolation => "CONSTRAINT_VIOLATION",
            Self::InvalidArgument => "INVALID_ARGUMENT",
            Self::StorageQuotaExceeded => "STORAGE_QUOTA_EXCEEDED",
            Self::Internal => "INTERNAL",
        }
    }
}

/// The operation to use instead of a rejected one. The SDKs, the HTTP API and the CLI each name it differently.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SqlHint {
    /// Send the statement as a write.
    Execute,
    /// Send it as a query.
    Query,
    /// Send the statements together, as a transaction.
    Transaction,
}

/// A statement failed and changed nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct SqlError {
    pub code: SqlCode,
    /// A human-readable message. It never contains an argument's value.
    pub message: String,
    /// The operation to use instead, if any.
    pub hint: Option<SqlHint>,
    /// Seconds to wait before retrying, if known. It is not sent between nodes.
    #[serde(skip)]
    pub retry_after: Option<u64>,
}

impl SqlError {
    pub fn new(code: SqlCode, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
            hint: None,
            retry_after: None,
        }
    }
    /// Sets the hint.
    pub fn with_hint(mut self, hint: SqlHint) -> Self {
        self.hint = Some(hint);
        self
    }
    /// The message followed by the hint, for which `call` supplies the operation's name.
    pub fn message_with_hint(&self, call: impl FnOnce(SqlHint) -> &'static str) -> String {
        match self.hint {
            Some(hint) => format!("{}: use {}", self.message, call(hint)),
            None => self.message.clone(),
        }
    }
    /// The error of a transaction that violates a deferred foreign key. It is reported at the last statement, with the
    /// code of that statement's own constraints. Nodes tell the two apart by comparing with this value, so it is part of
    /// the wire format.
    pub fn deferred_violation() -> Self {
        Self::new(
            SqlCode::ConstraintViolation,
            "FOREIGN KEY constraint failed",
        )
    }
    /// An error with the code `INVALID_ARGUMENT`.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(SqlCode::InvalidArgument, message)
    }
}

/// Encoded rows.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Rows {
    /// The names of the columns in order. For [`RowFormat::Objects`] each is unique: a second `a` is `a:1`. For
    /// [`RowFormat::TypedArrays`] each is followed by its type.
    pub columns: Vec<String>,
    /// A JSON array of rows; `[]` without rows.
    #[serde(with = "serde_bytes")]
    pub json: Vec<u8>,
    /// The number of rows.
    pub count: u64,
    /// Whether there were more rows than may be returned.
    pub truncated: bool,
}

impl fmt::Debug for Rows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Rows({}, {} bytes)", self.count, self.json.len())
    }
}

/// The result of one statement of a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpDone {
    pub kind: OpKind,
    /// Rows that it inserted, changed or deleted itself (not by triggers).
    pub rows_affected: u64,
    /// The rowid of the last row that the transaction has inserted so far; 0 when there is none.
    pub last_insert_id: i64,
    /// The rows of a query, or of a write that returns some.
    pub rows: Option<Rows>,
}

/// The statistics of a statement on one node since the node started.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct StatementStats {
    /// Its text, with a `?` for every value.
    pub sql: String,
    /// How often it ran.
    pub runs: u64,
    /// Microseconds of all runs together, and of the longest.
    pub micros: u64,
    pub longest_micros: u64,
    /// The rows read in full table scans, because no index applies.
    pub scanned: u64,
}

impl StatementStats {
    /// Adds the statistics from another node.
    pub fn add(&mut self, other: &Self) {
        self.runs = self.runs.saturating_add(other.runs);
        self.micros = self.micros.saturating_add(other.micros);
        self.longest_micros = self.longest_micros.max(other.longest_micros);
        self.scanned = self.scanned.saturating_add(other.scanned);
    }
}

/// The outcome of a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SqlOutcome {
    /// All statements were applied.
    Committed(Vec<OpDone>),
    /// Nothing was changed.
    RolledBack {
        /// The index of the failed statement.
        failed: u32,
        error: SqlError,
        /// The results of the statements before it.
        before: Vec<OpDone>,
    },
}

/// The consistency level of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum ReadLevel {
    /// The read sees what this replica has.
    None,
    /// The read sees what the leader has applied. A partitioned leader may return stale data until it notices the
    /// partition.
    Weak,
    /// The read sees every write that was acknowledged before it began.
    #[default]
    Linearizable,
    /// The first read of a session: linearizable, and it returns a bookmark. Since release 0.2.18, like the next.
    SessionStart,
    /// A later read of a session: it waits only for the bookmark in `at_least`, and returns a new bookmark.
    Session,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ReadOptions {
    pub level: ReadLevel,
    /// With [`ReadLevel::None`]: reject the read if the replica has not heard from its leader for longer than this.
    pub freshness: Option<Duration>,
    /// With `freshness`: also reject it while the replica has not applied every entry that it has received.
    pub strict: bool,
    /// The index of a write that the read must see; 0 for none.
    pub at_least: u64,
}

/// Quotes the name of a table, column or other object for use in a statement.
pub fn quote_identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Whether a statement, without leading comments and its semicolon, is `PRAGMA optimize`, with or without a mask.
pub fn is_optimize_pragma(statement: &str) -> bool {
    let (keyword, rest) = statement.split_at_checked(6).unwrap_or_default();
    let name = rest.split(['=', '(', '-', '/']).next().unwrap_or_default();
    let (schema, name) = name.split_once('.').unwrap_or(("main", name));
    keyword.eq_ignore_ascii_case("pragma")
        && rest.starts_with(char::is_whitespace)
        && schema.trim().eq_ignore_ascii_case("main")
        && name.trim().eq_ignore_ascii_case("optimize")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_release_maps_to_its_sql_rules() {
        assert_eq!(SqlRules::known_by(Release::OLDEST), SqlRules::DeclaredTypes);
        let current = Release::from_version(env!("CARGO_PKG_VERSION"));
        assert_eq!(SqlRules::known_by(current), SqlRules::NEWEST);
    }
}
