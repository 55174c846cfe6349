//! A namespace's database as a whole: its version, by which a backup skips it, and its replacement in a restore.

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::{Stream, TryStreamExt};
use orama_cluster::data::AdoptionError;
use orama_proto::backup::CHECKED_VERSION_PREFIX;
use orama_proto::sql::{ReadOptions, SqlError};
use orama_proto::{ApiError, ErrorCode};
use serde::Deserialize;

use super::Admin;
use crate::database::tables::{Headroom, exec_op, platform_query};
use crate::database::{self, SqlCaller, write_failed};

const STATEMENT_TIMEOUT: Duration = Duration::from_secs(10);
const STATE: &str =
    "SELECT applied, hex(hash) AS hash, version AS scrub_version FROM _orama_state WHERE id = 1";

#[derive(Default, Deserialize)]
struct DatabaseState {
    applied: u64,
    hash: String,
    scrub_version: u32,
}

impl Admin {
    /// A text that changes with every write to a namespace's database. It covers all acknowledged writes.
    pub async fn database_version(&self, caller: SqlCaller<'_>) -> Result<String, ApiError> {
        self.meta.catch_up().await?;
        let created_at = self.meta.existing_namespace(caller.namespace)?.created_at;
        let state = self.database_state(caller).await?;
        Ok(format!(
            "{CHECKED_VERSION_PREFIX}{}.{}.{}",
            created_at.0, state.applied, state.hash
        ))
    }

    /// Replaces the database of a namespace that is being restored with the file from its backup. A later call makes
    /// an unfinished one fail.
    pub async fn restore_database(
        &self,
        caller: SqlCaller<'_>,
        announced_bytes: u64,
        mut file: impl Stream<Item = Result<Bytes, ApiError>> + Unpin,
    ) -> Result<(), ApiError> {
        let namespace = caller.namespace;
        self.must_be_restoring(namespace).await?;
        let deadline = Instant::now() + STATEMENT_TIMEOUT;
        let database = self
            .sql
            .database(namespace, deadline)
            .await
            .map_err(sql_error)?;
        // An empty write creates the database. Replicas keep the file only for a database that exists.
        let empty = vec![exec_op("SELECT 1", Vec::new())];
        let request_id = caller.request_id;
        let created = self
            .sql
            .execute_in(&database, request_id, empty, Headroom::None, deadline);
        let after = created.await.map_err(sql_error)?.index;
        // Check again, so that any write of a client comes after that index.
        self.must_be_restoring(namespace).await?;
        let scrub_version = self.database_state(caller).await?.scrub_version;

        let mut upload = self
            .cluster
            .data()
            .begin_adoption(database, announced_bytes)
            .await
            .map_err(adoption_error)?;
        while let Some(bytes) = file.try_next().await? {
            upload.write(bytes).await.map_err(adoption_error)?;
        }
        let installed = upload.install(after, scrub_version, self.sql.limits_of(namespace));
        installed.await.map_err(adoption_error)
    }

    async fn database_state(&self, caller: SqlCaller<'_>) -> Result<DatabaseState, ApiError> {
        let query = platform_query(STATE, Vec::new());
        let deadline = Instant::now() + STATEMENT_TIMEOUT;
        let rows = self
            .sql
            .internal_rows(caller, query, ReadOptions::default(), deadline);
        Ok(rows.await.map_err(sql_error)?.pop().unwrap_or_default())
    }
}

fn sql_error(error: SqlError) -> ApiError {
    database::api_error(&error)
}

fn adoption_error(error: AdoptionError) -> ApiError {
    match error {
        AdoptionError::Unusable(_) => ApiError::validation(error.to_string()),
        AdoptionError::NoSpace(_) => {
            ApiError::new(ErrorCode::StorageQuotaExceeded, error.to_string())
        }
        AdoptionError::Rejected(error) => sql_error(error),
        AdoptionError::Data(error) => sql_error(write_failed(error)),
    }
}
