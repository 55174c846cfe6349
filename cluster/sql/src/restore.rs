//! The log entry that restores a database, or some of its tables, from a past copy.
//!
//! An entry cannot hold a database, so the replicas fetch the copy beforehand and the entry names it by checksum.
//! `restore/merge.rs` builds the new contents, `writer/restore.rs` applies them, and `databases/restores.rs` keeps
//! the copies.

mod adoption;
mod backup_database;
mod checks;
mod counters;
mod index_sources;
mod merge;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use orama_proto::Timestamp;
use orama_proto::sql::{OpKind, Rows, SqlError, SqlOp, SqlOutcome, SqlTransaction, SqlValue};
use rusqlite::ffi;
use serde::{Deserialize, Serialize};

pub use self::adoption::Adoption;
pub(crate) use self::adoption::{ADOPT, adopts};
pub use self::backup_database::{BackupDatabase, RecordedFile};
pub(crate) use self::counters::ANCHOR as COUNTERS_ANCHOR;
pub use self::index_sources::SchemaUses;
pub(crate) use self::index_sources::check_index_sources;
pub(crate) use self::merge::merge;
use crate::{EngineFault, Query, Reader};

/// The platform's statement that restores a database. It is alone in its transaction. Since
/// [`SqlRules::Search`](orama_proto::sql::SqlRules::Search).
pub(crate) const RESTORE: &str = "RESTORE";

/// Identifies the past copy of one restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreFile {
    /// xxh3-128 of the file.
    pub sum: u128,
    /// An entry with a later clock is rejected, so a copy that no entry has used by then can be deleted.
    pub expires: Timestamp,
    /// The copy's `_orama_state.version`. A scrub increments the database's, which invalidates the copy too.
    pub version: u32,
}

impl RestoreFile {
    /// The first arguments of an entry that names this file.
    fn args(&self) -> Vec<SqlValue> {
        vec![
            SqlValue::Blob(self.sum.to_be_bytes().to_vec()),
            SqlValue::Integer(self.expires.0.cast_signed()),
            SqlValue::Integer(self.version.into()),
        ]
    }

    /// The inverse of [`Self::args`], with the remaining arguments.
    pub(crate) fn split_args(args: &[SqlValue]) -> Option<(Self, &[SqlValue])> {
        use SqlValue::{Blob, Integer};
        let [Blob(sum), Integer(expires), Integer(version), rest @ ..] = args else {
            return None;
        };
        let file = Self {
            sum: u128::from_be_bytes(sum.as_slice().try_into().ok()?),
            expires: Timestamp(expires.cast_unsigned()),
            version: u32::try_from(*version).ok()?,
        };
        Some((file, rest))
    }
}

/// The arguments of a restore entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restore {
    pub file: RestoreFile,
    /// The tables to restore. Empty for the whole database.
    pub tables: Vec<String>,
}

impl Restore {
    /// The only op of the entry's transaction.
    pub fn op(&self) -> SqlOp {
        let mut args = self.file.args();
        args.extend(self.tables.iter().cloned().map(SqlValue::Text));
        SqlOp {
            kind: OpKind::Own,
            sql: RESTORE.to_owned(),
            args,
        }
    }

    /// The inverse of [`Self::op`].
    pub(crate) fn from_op(op: &SqlOp) -> Option<Self> {
        let (file, tables) = RestoreFile::split_args(&op.args)?;
        let tables = tables.iter().map(|table| match table {
            SqlValue::Text(name) => Some(name.clone()),
            _ => None,
        });
        Some(Self {
            file,
            tables: tables.collect::<Option<_>>()?,
        })
    }

    /// The time to restore to in order to undo a restore. It is the entry's clock, returned in `last_insert_id`.
    pub fn undo_at(outcome: SqlOutcome) -> Result<Timestamp, SqlError> {
        match outcome {
            SqlOutcome::Committed(done) => {
                let clock = done.first().map_or(0, |done| done.last_insert_id);
                Ok(Timestamp(clock.cast_unsigned()))
            }
            SqlOutcome::RolledBack { error, .. } => Err(error),
        }
    }
}

/// Whether a transaction restores a database from a file: a past copy, or that of a backup.
pub fn restores(transaction: &SqlTransaction) -> bool {
    matches!(&transaction.ops[..], [op] if op.kind == OpKind::Own && op.sql == RESTORE)
        || adopts(transaction)
}

/// Why a restore changed nothing.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// It fails like this on every replica.
    #[error(transparent)]
    Rejected(#[from] SqlError),
    /// It failed on this replica only.
    #[error(transparent)]
    Fault(#[from] EngineFault),
}

impl From<rusqlite::Error> for RestoreError {
    fn from(error: rusqlite::Error) -> Self {
        // A full disk is a fault regardless of the error code, because other replicas may apply the entry.
        if crate::raw::take_disk_full() {
            return EngineFault::Full.into();
        }
        let code = match &error {
            rusqlite::Error::SqliteFailure(failure, _) => failure.extended_code,
            _ => ffi::SQLITE_ERROR,
        };
        let message = match &error {
            // Its `Display` would add the whole statement.
            rusqlite::Error::SqlInputError { msg, .. } => msg.clone(),
            other => other.to_string(),
        };
        let data_error_codes = [
            ffi::SQLITE_ERROR,
            ffi::SQLITE_CONSTRAINT,
            ffi::SQLITE_MISMATCH,
            ffi::SQLITE_TOOBIG,
        ];
        if data_error_codes.contains(&(code & 0xff)) || code == ffi::SQLITE_CORRUPT_VTAB {
            SqlError::invalid(format!("cannot restore: {message}")).into()
        } else {
            crate::databases::sqlite_fault(&error).into()
        }
    }
}

/// Runs queries on a past copy, under the same rules as on a live database. Blocks.
pub fn read_copy(
    path: &Path,
    queries: &[Query],
    rows: usize,
    bytes: usize,
    deadline: Instant,
    cancelled: &Arc<AtomicBool>,
) -> Result<Vec<Result<Rows, SqlError>>, EngineFault> {
    Reader::open(path)?.run(queries, rows, bytes, deadline, cancelled)
}
