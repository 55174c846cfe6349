//! SQLite as a deterministic state machine: one file per namespace, identical on every replica.
//!
//! This crate knows nothing of Raft or the network. [`Databases`] manages the files of one data group and applies
//! the entries that the cluster crate passes in. This crate's `OVERVIEW.md` explains determinism and durability.

mod authorizer;
mod compaction;
mod connection;
mod control;
mod databases;
pub mod disk;
mod dump;
mod durable_object_tables;
mod effects;
mod error_kind;
mod exports;
mod file_swap;
mod functions;
#[cfg(test)]
#[path = "../../../proto/src/golden.rs"]
mod golden;
mod kv_and_r2_tables;
mod meter;
mod own_tables;
mod parameters;
mod points;
mod private;
mod raw;
mod reader;
mod restore;
mod rows;
mod scrub;
mod session_use;
mod statement_tables;
mod statements;
mod tokens;
mod workflow_tables;
mod write_limit;
mod writer;

pub use authorizer::pragma_rejection;
pub use compaction::COMPACT;
pub use control::TransactionControl;
pub use databases::{
    Backup, DatabaseInfo, Databases, DatabasesOptions, Exchanged, Fenced, Floor, Histories,
    HistoryOptions, Metrics, PastError, PrivateTransaction, RestoreFiles, SaveFault, Staged,
    remove_database,
};
pub use dump::{
    Dump, DumpError, DumpStatement, KeyPragma, SqlLines, SqlSpan, SqlStatement, SqlTooLong,
    builds_index, external_content, first_word, is_search_table, split_sql, sql_statements,
    turns_foreign_keys_off, with_arguments,
};
pub use durable_object_tables::ACTOR_PART_BYTES;
pub use error_kind::SqlErrorKind;
pub use exports::{empty_file, make_plain, make_readable};
pub use own_tables::rules_for;
pub use parameters::{Parameters, number_parameters};
pub use private::PrivateError;
pub use reader::{Query, query_file};
pub use restore::{
    Adoption, BackupDatabase, RecordedFile, Restore, RestoreError, RestoreFile, SchemaUses,
    read_copy, restores,
};
pub use scrub::{SCRUB, scrubs};
pub use session_use::SessionUse;
pub use statement_tables::target_table;
pub use tokens::{is_comment, tokens_and_comments, unquoted};
pub use workflow_tables::concerns_queue;
pub use write_limit::{explain_limit_failure, rewrite_limit};
pub use writer::interactive::StatementResult;
pub use writer::{Applied, Item, Mark, is_rewrite, rewrites};

use reader::Reader;
use writer::Writer;

/// The stack size of threads that run SQLite. It compiles recursively, so deeply nested views take megabytes, and a
/// stack overflow aborts the process.
pub const SQL_STACK_BYTES: usize = 32 << 20;

/// A failure of this replica. It must not be treated as a failed statement, because the statement succeeded on other
/// replicas.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EngineFault {
    /// The file system is full.
    #[error("the disk is full")]
    Full,
    /// The process or the host has run out of file descriptors.
    #[error(
        "there are no file handles left: raise the limit of open files of the process (ulimit -n, LimitNOFILE= of the service) or of the machine (fs.file-max)"
    )]
    Handles,
    /// The file system or memory failed.
    #[error("{0}")]
    Io(String),
    /// The file is corrupt.
    #[error("the file is damaged: {0}")]
    Damaged(String),
}

/// A size of a test: `quick` in `./check`, and `full` with `ORAMA_TEST_FULL=1`.
#[cfg(test)]
fn test_size<T>(quick: T, full: T) -> T {
    match std::env::var("ORAMA_TEST_FULL").as_deref() {
        Ok("1") => full,
        _ => quick,
    }
}
