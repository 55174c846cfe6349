//! All SQL on the `_orama_actor*` tables, which `cluster/sql/src/durable_object_tables.rs` defines.
//!
//! | File | Methods of [`Store`] |
//! |---|---|
//! | `classes.rs` | `class`, `class_by_name`, `classes`, `applied_tags`, `change_classes` |
//! | `shards.rs` | `shards`, `claim`, `release` |
//! | `usage.rs` | `room`, `has_room`, `ceiling` |
//! | `objects.rs` | `load`, `due_alarms` |
//! | `values.rs` | `get`, `list`, `pages` |
//! | `commit.rs`, with `entries.rs`, `attachments.rs` and `merge.rs` | `commit` |
//! | `inspect.rs` | `class_summaries`, `objects`, `inspect`, `start_export`, `export_pages` |
//! | `sweeper.rs` | `start`, `sweep` |

mod attachments;
mod classes;
mod commit;
mod entries;
mod import;
mod inspect;
mod merge;
mod objects;
mod shards;
mod sweeper;
#[cfg(test)]
mod tests;
mod usage;
mod values;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_cluster::{SqlQuery, Written};
use orama_proto::RequestId;
use orama_proto::sql::{DatabaseId, ReadLevel, ReadOptions, Rows, SqlCode, SqlError, SqlOp};
use parking_lot::Mutex;
use prometheus::{IntCounter, Registry};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use tokio::sync::Notify;

use crate::database::Sql;
use crate::database::tables::{Headroom, blob, read_rows};

pub(crate) use attachments::{AttachedSize, Attachment, AttachmentError};
pub(crate) use classes::{Class, ClassChange, ClassError};
pub(crate) use commit::{Changes, Commit, CommitError};
pub(crate) use import::{StagedObject, StagedRows, Staging, StagingError};
pub(crate) use inspect::{ClassSummary, EXPORT_BATCH_PAGES, ObjectSummary};
pub(crate) use objects::{Alarm, ObjectRow, StorageId};
pub(crate) use shards::{Claim, ShardTable};
pub(crate) use usage::{Usage, stored_size};
pub(crate) use values::KeyRange;

/// The timeout of one read or one attempt to write.
const TIMEOUT: Duration = Duration::from_secs(10);

orama_proto::metrics! {
    struct Metrics {
        /// Commits of Durable Objects that were too large for one log entry.
        staged: IntCounter("orama_durable_object_staged_commits_total"),
        /// Writes of Durable Objects that were repeated because the database was unavailable.
        retries: IntCounter("orama_durable_object_write_retries_total"),
        /// Rows of deleted Durable Objects and abandoned commits that this node has removed.
        swept: IntCounter("orama_durable_object_swept_rows_total"),
    }
}

/// The stored state of Durable Objects. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Store(Arc<Inner>);

struct Inner {
    sql: Sql,
    metrics: Metrics,
    sizes: Mutex<HashMap<DatabaseId, usage::Measurement>>,
    /// The databases in which this node has left rows for the sweeper.
    unswept: Mutex<HashSet<DatabaseId>>,
    wake_sweeper: Notify,
}

impl Store {
    pub(crate) fn new(sql: Sql, registry: &Registry) -> Result<Self, prometheus::Error> {
        Ok(Self(Arc::new(Inner {
            sql,
            metrics: Metrics::register(registry)?,
            sizes: Mutex::default(),
            unswept: Mutex::default(),
            wake_sweeper: Notify::new(),
        })))
    }

    /// Runs queries on one snapshot, and returns one complete result for each.
    async fn snapshot<const N: usize>(
        &self,
        database: &DatabaseId,
        queries: [SqlQuery; N],
        read: ReadOptions,
    ) -> Result<[Rows; N], SqlError> {
        let deadline = Instant::now() + TIMEOUT;
        let sql = &self.0.sql;
        let results = sql
            .query_in(database, queries.into(), read, deadline)
            .await?;
        let incomplete = || SqlError::new(SqlCode::Internal, "a read returned only some rows");
        if results.iter().any(|rows| rows.truncated) {
            return Err(incomplete());
        }
        results.try_into().map_err(|_| incomplete())
    }

    async fn rows<T: DeserializeOwned>(
        &self,
        database: &DatabaseId,
        query: SqlQuery,
        read: ReadOptions,
    ) -> Result<Vec<T>, SqlError> {
        let [rows] = self.snapshot(database, [query], read).await?;
        read_rows(&rows)
    }

    /// Proposes one entry. It may exceed the size limit, because quotas are checked before a guest's write is accepted.
    async fn write(&self, database: &DatabaseId, ops: Vec<SqlOp>) -> Result<Written, SqlError> {
        self.write_with(database, ops, Headroom::Platform).await
    }

    async fn write_with(
        &self,
        database: &DatabaseId,
        ops: Vec<SqlOp>,
        headroom: Headroom,
    ) -> Result<Written, SqlError> {
        let deadline = Instant::now() + TIMEOUT;
        let request_id = RequestId::random();
        let sql = &self.0.sql;
        sql.execute_in(database, &request_id, ops, headroom, deadline)
            .await
    }
}

/// Reads the nearest replica, once it has applied the entry `at_least`.
fn local(at_least: u64) -> ReadOptions {
    ReadOptions {
        level: ReadLevel::None,
        at_least,
        ..ReadOptions::default()
    }
}

fn linearizable() -> ReadOptions {
    ReadOptions::default()
}

/// A positive number that can be a rowid. The engine rejects the largest one.
fn random_id() -> i64 {
    rand::random_range(1..i64::MAX)
}

/// Reads a BLOB column of 32 bytes.
fn blob_32<'de, D: Deserializer<'de>>(column: D) -> Result<[u8; 32], D::Error> {
    let bytes: Bytes = blob(column)?;
    <[u8; 32]>::try_from(&bytes[..]).map_err(serde::de::Error::custom)
}

/// The index of the last entry that a snapshot includes.
const APPLIED: &str = "SELECT applied AS number FROM _orama_state WHERE id = 1";

/// The result of a query that selects one column named `number`, or 0 if it has no row.
fn number(rows: &Rows) -> Result<u64, SqlError> {
    #[derive(Deserialize)]
    struct Row {
        number: u64,
    }
    Ok(read_rows::<Row>(rows)?.first().map_or(0, |row| row.number))
}
