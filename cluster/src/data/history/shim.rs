//! Forwards to [`super::Histories`].
// SHIM: in actors/src/admin/history.rs, call `.histories().describe`, `.query_at`, `.export_at` and `.restore`. Then
// delete this file and its `mod` line.

use std::time::Instant;

use orama_proto::Timestamp;
use orama_proto::sql::{DatabaseId, SqlLimits};
use orama_proto::sql_history::DatabaseHistory;

use super::{DataGroups, Export, HistoryError, QueryResponse, Restored, SqlQuery};

impl DataGroups {
    /// See [`super::Histories::describe`].
    pub async fn history(
        &self,
        database: &DatabaseId,
        deadline: Instant,
    ) -> Result<DatabaseHistory, HistoryError> {
        self.histories().describe(database, deadline).await
    }

    /// See [`super::Histories::export_at`].
    pub async fn export_at(
        &self,
        database: &DatabaseId,
        at: Timestamp,
        deadline: Instant,
    ) -> Result<Export, HistoryError> {
        self.histories().export_at(database, at, deadline).await
    }

    /// See [`super::Histories::query_at`].
    pub async fn query_at(
        &self,
        database: &DatabaseId,
        at: Timestamp,
        queries: Vec<SqlQuery>,
        deadline: Instant,
    ) -> Result<QueryResponse, HistoryError> {
        self.histories()
            .query_at(database, at, queries, deadline)
            .await
    }

    /// See [`super::Histories::restore`].
    pub async fn restore(
        &self,
        database: &DatabaseId,
        at: Timestamp,
        tables: Vec<String>,
        limits: SqlLimits,
        deadline: Instant,
    ) -> Result<Restored, HistoryError> {
        self.histories()
            .restore(database, at, tables, limits, deadline)
            .await
    }
}
