//! Stages the rows of an import. Any node can do that, because they belong to no object until its owner publishes them.

use orama_cluster::ACTOR_PART_BYTES;
use orama_proto::sql::{DatabaseId, SqlError, SqlOp, SqlValue};
use serde::{Deserialize, Serialize};

use super::entries::{
    ABANDON, BATCH_BYTES_MAX, BATCH_ROWS_MAX, CHECK_STAGED, COUNT_BATCH, ROW_OVERHEAD_BYTES,
};
use super::{Store, random_id};
use crate::database::tables::{Headroom, committed, params, platform_op, violating_statement};

const INSERT: &str = "INSERT INTO _orama_actor_values VALUES (?1, ?2, ?3, ?4)";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StagedRows {
    pub(crate) storage: i64,
    pub(crate) batches: usize,
}

/// All that an import gives an object.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct StagedObject {
    pub(crate) rows: StagedRows,
    pub(crate) name: Option<String>,
    /// In milliseconds since 1970.
    pub(crate) alarm: Option<i64>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum StagingError {
    #[error("keys.jsonl has the same key twice")]
    Duplicate,
    #[error("the upload paused for so long that its first part has expired")]
    Expired,
    #[error(
        "the object is larger than the {0} bytes that are left of the Durable Objects' share of the database"
    )]
    TooLarge(u64),
    #[error(transparent)]
    Sql(#[from] SqlError),
}

/// Dropping it hands its rows to the sweeper, unless they were published.
pub(crate) struct Staging {
    store: Store,
    database: DatabaseId,
    rows: StagedRows,
    batch: Vec<SqlOp>,
    batch_bytes: usize,
    stored_bytes: u64,
    max_bytes: u64,
}

impl Staging {
    pub(crate) fn new(store: Store, database: DatabaseId, max_bytes: u64) -> Self {
        Self {
            store,
            database,
            rows: StagedRows {
                storage: random_id(),
                batches: 0,
            },
            batch: Vec::new(),
            batch_bytes: 0,
            stored_bytes: 0,
            max_bytes,
        }
    }

    pub(crate) async fn add_page(&mut self, number: u32, page: &[u8]) -> Result<(), StagingError> {
        self.add_row(
            SqlValue::Integer(number.into()),
            number.to_string().len(),
            0,
            page,
        )
        .await
    }

    pub(crate) async fn add_key(&mut self, key: &[u8], value: &[u8]) -> Result<(), StagingError> {
        for (part, bytes) in value.chunks(ACTOR_PART_BYTES).enumerate() {
            self.add_row(SqlValue::Blob(key.to_vec()), key.len(), part, bytes)
                .await?;
        }
        Ok(())
    }

    async fn add_row(
        &mut self,
        key: SqlValue,
        key_bytes: usize,
        part: usize,
        value: &[u8],
    ) -> Result<(), StagingError> {
        self.stored_bytes += super::stored_size(key_bytes, value.len());
        if self.stored_bytes > self.max_bytes {
            return Err(StagingError::TooLarge(self.max_bytes));
        }
        let bytes = ROW_OVERHEAD_BYTES + key_bytes + value.len();
        if self.batch.len() == BATCH_ROWS_MAX || self.batch_bytes + bytes > BATCH_BYTES_MAX {
            self.flush().await?;
        }
        self.batch_bytes += bytes;
        self.batch.push(platform_op(
            INSERT,
            params![self.rows.storage, key, part, value],
        ));
        Ok(())
    }

    /// Writes the rows that were added, and returns all that is staged.
    pub(crate) async fn flush(&mut self) -> Result<StagedRows, StagingError> {
        if self.batch.is_empty() {
            return Ok(self.rows);
        }
        let StagedRows { storage, batches } = self.rows;
        let mut ops = vec![
            platform_op(CHECK_STAGED, params![storage, batches]),
            platform_op(COUNT_BATCH, params![storage, batches]),
        ];
        ops.append(&mut self.batch);
        self.batch_bytes = 0;
        self.rows.batches += 1;
        let written = self
            .store
            .write_with(&self.database, ops, Headroom::None)
            .await?;
        match violating_statement(&written.outcome) {
            Some(0) => return Err(StagingError::Expired),
            Some(_) => return Err(StagingError::Duplicate),
            None => committed(written.outcome)?,
        };
        Ok(self.rows)
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        if self.rows.batches == 0 {
            return;
        }
        let store = self.store.clone();
        let database = self.database.clone();
        let abandon = platform_op(ABANDON, params![self.rows.storage]);
        // Without a runtime, or if the write fails, the rows expire.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move {
                let _ = store.write(&database, vec![abandon]).await;
                store.request_sweep(&database);
            });
        }
    }
}
