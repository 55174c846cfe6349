//! The cluster layer: membership, replicated metadata, data groups, live state, pub/sub, blobs, files and the
//! node's data directory.
//!
//! Only this crate opens sockets to peers. The SQL database files belong to `orama_sql`.

pub mod blobs;
pub mod data;
pub mod data_dir;
mod erasure;
pub mod files;
#[cfg(test)]
#[path = "../../proto/src/golden.rs"]
mod golden;
pub mod journal;
pub mod live;
pub mod membership;
pub mod meta;
pub mod pubsub;
pub mod recovery;

pub use blobs::{BlobError, BlobNet, BlobStore};
pub use data::{
    DataError, DataGroups, DatabaseStatus, Export, HistoryError, Progress, QueryResponse, Restored,
    SqlQuery, Transaction, TransactionError, Written,
};
pub use data_dir::{DataDir, DataDirError};
pub use erasure::Erasure;
pub use files::{FileError, Files};
pub use journal::{JournalError, JournalStats, JournalStore, SearchPage};
pub use live::{LiveError, LiveState};
pub use membership::{
    Cluster, ClusterError, ClusterOptions, Divergence, LinkOptions, OperationError, Seed,
};
pub use meta::{MetaStore, NamespaceEntry, ProposeError, Resync, SizeLimits};
pub use orama_mesh::{
    self as mesh, CallError, Callers, Declined, Handler, Incoming, Lane, Mesh, Rpc, Service, rpc,
};
pub use orama_raft::{HEARTBEAT_DEFAULT, HEARTBEAT_MAX};
pub use orama_sql::ACTOR_PART_BYTES;
pub use orama_sql::HistoryOptions;
pub use orama_sql::SqlErrorKind;
pub use orama_sql::disk::{free_bytes, free_ratio, has_space_for_bulk};
pub use orama_sql::{
    Dump, DumpError, DumpStatement, KeyPragma, Parameters, SQL_STACK_BYTES, SchemaUses, SessionUse,
    SqlLines, SqlSpan, SqlStatement, SqlTooLong, TransactionControl, builds_index,
    explain_limit_failure, first_word, is_comment, number_parameters, pragma_rejection,
    rewrite_limit, split_sql, sql_statements, target_table, tokens_and_comments,
    turns_foreign_keys_off, unquoted, with_arguments,
};
pub use pubsub::{PubSub, Subscription};
