//! Classifies SQLite errors as statement failures, which are the same on every replica, or faults of this machine.

use orama_proto::limits::{SQL_INTERACTIVE_MAX_BYTES, SQL_VALUE_MAX_BYTES};
use orama_proto::sql::{SqlCode, SqlError, SqlHint};
use rusqlite::{Error, ffi};

use super::super::raw::{self, Denied};
use super::super::{EngineFault, authorizer};
use super::budget::Ended;
use super::setup::PATTERN_MAX;
use super::{Connection, Failure, Mode, PAGE_BYTES};

/// The error for a text with several statements.
pub(super) fn multiple_statements() -> SqlError {
    let error = SqlError::new(
        SqlCode::TooManyStatements,
        "sql: more than one statement; each must be an op of its own",
    );
    error.with_hint(SqlHint::Transaction)
}

const INDEX_OUT_OF_STEP: &str = "a full-text index does not match its content, because a row changed without it or a \
    'delete' command had other values than were indexed: run its 'rebuild' or 'delete-all' command";
const MALFORMED_MATCH: &str = "malformed MATCH expression: check its syntax and column names, and put text with \
    punctuation in double quotes";

/// Longer messages are truncated.
const MESSAGE_MAX_BYTES: usize = 1024;

impl Connection {
    /// Classifies an SQLite error, taking the budget, the deadline and a full disk into account.
    pub(in super::super) fn failure(&self, error: Error) -> Failure {
        let (code, message) = match error {
            Error::SqliteFailure(error, message) => (
                error.extended_code,
                message.unwrap_or_else(|| error.to_string()),
            ),
            Error::SqlInputError { error, msg, .. } => (error.extended_code, msg),
            Error::MultipleStatement => return multiple_statements().into(),
            other => return Failure::Statement(SqlError::invalid(truncated(other.to_string()))),
        };
        let disk_full = raw::take_disk_full();
        let denied = self.denied.take();
        // SQLITE_NOMEM can mean that the host is out of memory, that our allocator denied a request, or that a request
        // exceeded SQLite's own limit.
        let hit_memory_limit = code & 0xff == ffi::SQLITE_NOMEM
            && (denied.is_some() || !raw::take_failed_allocation());
        if let Some(fault) = fault(code, &message, disk_full, self.tenant)
            && !hit_memory_limit
        {
            return Failure::Fault(fault);
        }
        // This overrides the actual error, which may result from random rowids that differ between replicas.
        if self.changes.lock().largest_rowid {
            return Failure::Statement(largest_rowid());
        }
        // A denied allocation overrides the error that SQLite reports.
        if let Some(denied) = denied {
            return Failure::Statement(self.out_of_memory(denied));
        }
        Failure::Statement(self.statement_error(code, message))
    }

    fn statement_error(&self, code: i32, message: String) -> SqlError {
        let mut hint = None;
        let (code, message) = match code & 0xff {
            _ if self.interrupted_search() => (SqlCode::DeadlineExceeded, self.interrupted()),
            _ if code == raw::TOO_MANY_PAGES => (
                SqlCode::PayloadTooLarge,
                format!(
                    "the transaction changes more than {} MiB of pages: split it, or send its statements as a list",
                    SQL_INTERACTIVE_MAX_BYTES >> 20
                ),
            ),
            ffi::SQLITE_CORRUPT => (SqlCode::InvalidArgument, INDEX_OUT_OF_STEP.into()),
            ffi::SQLITE_AUTH | ffi::SQLITE_ERROR => match self.shared.take_denied() {
                Some(denied) => {
                    hint = match denied.as_str() {
                        authorizer::CHANGES => Some(SqlHint::Execute),
                        authorizer::TRANSACTION_CONTROL => Some(SqlHint::Transaction),
                        _ => None,
                    };
                    (SqlCode::InvalidArgument, denied)
                }
                None => (SqlCode::InvalidArgument, without_values(message)),
            },
            ffi::SQLITE_CONSTRAINT => (SqlCode::ConstraintViolation, message),
            ffi::SQLITE_TOOBIG => (
                SqlCode::PayloadTooLarge,
                format!("a text, blob or row may have at most {SQL_VALUE_MAX_BYTES} bytes"),
            ),
            ffi::SQLITE_INTERRUPT => (SqlCode::DeadlineExceeded, self.interrupted()),
            ffi::SQLITE_FULL => match self.scratch.borrow().exhausted() {
                Some(transient @ (Denied::Reads | Denied::Disk)) => {
                    return self.out_of_memory(transient);
                }
                Some(_) => (
                    SqlCode::PayloadTooLarge,
                    "sorting, joining or undoing this takes more room than a statement may have"
                        .into(),
                ),
                None => (
                    SqlCode::StorageQuotaExceeded,
                    format!(
                        "the database is full: it may have {} bytes, or a table has no more row numbers",
                        u64::from(self.pages.get()) * PAGE_BYTES
                    ),
                ),
            },
            ffi::SQLITE_NOMEM => (
                SqlCode::PayloadTooLarge,
                "the statement makes a program or a value that is larger than any may be".into(),
            ),
            ffi::SQLITE_READONLY => {
                hint = Some(SqlHint::Execute);
                (SqlCode::InvalidArgument, authorizer::CHANGES.into())
            }
            _ => (SqlCode::InvalidArgument, message),
        };
        SqlError {
            hint,
            ..SqlError::new(code, truncated(message))
        }
    }

    /// The error for a statement that was denied memory.
    pub(crate) fn out_of_memory(&self, denied: Denied) -> SqlError {
        let mib = |bytes: u64| bytes >> 20;
        match denied {
            Denied::Statement => SqlError::new(
                SqlCode::PayloadTooLarge,
                format!(
                    "the statement holds more than {} MiB of large values at a time",
                    mib(self.memory.get().bytes)
                ),
            ),
            Denied::Reads => SqlError::new(
                SqlCode::Unavailable,
                format!(
                    "all queries of this node together may hold {} MiB of memory, and they do: try again",
                    mib(raw::READS_MAX)
                ),
            ),
            Denied::Disk => SqlError::new(
                SqlCode::Unavailable,
                "sorting this takes more room than the node's disk has for queries now: try again, or sort fewer rows",
            ),
            Denied::Steps => self.out_of_steps(),
        }
    }

    /// The error for an entry that has exhausted its step budget.
    pub(super) fn out_of_steps(&self) -> SqlError {
        let steps = self.shared.steps();
        let message = format!("the transaction takes more than {steps} steps");
        SqlError::new(SqlCode::DeadlineExceeded, message)
    }

    /// Whether a statement that may have used FTS5 was interrupted. FTS5 does not always report the interrupt.
    pub(super) fn interrupted_search(&self) -> bool {
        self.used_search() && self.shared.ended() != Ended::No
    }

    pub(super) fn interrupted(&self) -> String {
        match self.shared.ended() {
            Ended::Steps => self.out_of_steps().message,
            Ended::Deadline => "the query takes longer than it may".into(),
            Ended::Cancelled => "the query was cancelled".into(),
            Ended::No => "interrupted".into(),
        }
    }
}

/// Maps an extended result code to a fault of this machine. `None` for a statement failure.
fn fault(code: i32, message: &str, disk_full: bool, tenant: Mode) -> Option<EngineFault> {
    let io = || Some(EngineFault::Io(truncated(message.to_owned())));
    match code & 0xff {
        ffi::SQLITE_FULL | ffi::SQLITE_IOERR | ffi::SQLITE_CANTOPEN if disk_full => {
            Some(EngineFault::Full)
        }
        // SQLite falls back to read-only if it cannot open a file for writing.
        ffi::SQLITE_IOERR | ffi::SQLITE_CANTOPEN | ffi::SQLITE_READONLY
            if raw::take_no_handles() =>
        {
            Some(EngineFault::Handles)
        }
        ffi::SQLITE_READONLY if tenant == Mode::Write => io(),
        ffi::SQLITE_IOERR
        | ffi::SQLITE_CANTOPEN
        | ffi::SQLITE_NOMEM
        | ffi::SQLITE_PROTOCOL
        | ffi::SQLITE_BUSY
        | ffi::SQLITE_PERM
        | ffi::SQLITE_NOLFS
        | ffi::SQLITE_SCHEMA => io(),
        // Not a fault: the pages are intact, and a tenant's statements can cause this FTS5 error on every replica.
        ffi::SQLITE_CORRUPT if code == ffi::SQLITE_CORRUPT_VTAB => None,
        ffi::SQLITE_CORRUPT | ffi::SQLITE_NOTADB => {
            Some(EngineFault::Damaged(truncated(message.to_owned())))
        }
        _ => None,
    }
}

/// Converts a failure to open or configure a connection to a fault.
pub(super) fn open_fault(error: &Error) -> EngineFault {
    let message = error.to_string();
    let code = error
        .sqlite_error()
        .map_or(ffi::SQLITE_ERROR, |error| error.extended_code);
    fault(code, &message, raw::take_disk_full(), Mode::Write).unwrap_or(EngineFault::Io(message))
}

pub(super) fn largest_rowid() -> SqlError {
    SqlError::invalid(format!(
        "row number {} is not allowed: the table's next one would be a different one on every replica",
        i64::MAX
    ))
}

/// Rewrites the SQLite messages that may quote a value. Other messages contain only names and SQL text.
fn without_values(message: String) -> String {
    if message == "LIKE or GLOB pattern too complex" {
        return format!("a pattern of LIKE or GLOB may have at most {PATTERN_MAX} bytes");
    }
    let malformed = [
        "expected integer, got",
        "fts5: parser stack overflow",
        "fts5: syntax error",
        "unterminated string",
        "unknown special query",
    ];
    if malformed.iter().any(|start| message.starts_with(start)) {
        return MALFORMED_MATCH.into();
    }
    for prefix in ["bad JSON path", "JSON path error"] {
        if message.starts_with(prefix) {
            return prefix.to_owned();
        }
    }
    message
}

fn truncated(mut message: String) -> String {
    if message.len() > MESSAGE_MAX_BYTES {
        message.truncate(message.floor_char_boundary(MESSAGE_MAX_BYTES - 3));
        message.push('…');
    }
    message
}
