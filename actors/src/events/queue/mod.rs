//! The durable event queue, which is a set of tables in each namespace's database.

pub(super) mod attempt;
pub(super) mod caller;
pub(super) mod capacity;
pub(super) mod dead_letters;
pub(super) mod due;
pub(super) mod event;
pub(super) mod guard;
mod list;
pub(super) mod request_head;
pub(super) mod statements;
pub(super) mod subject;
pub(super) mod timers;

use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_cluster::Written;
use orama_proto::sql::{
    DatabaseId, OpDone, ReadLevel, ReadOptions, Rows, SqlError, SqlOp, SqlValue,
};
use orama_proto::{ApiError, Namespace, RequestId};

use super::metrics::Metrics;
use crate::database::tables::{
    Headroom, committed, platform_query, read_rows, violating_statement,
};
use crate::database::{self, Sql, SqlCaller};
use crate::errors;
use crate::metadata::{Metadata, NamespaceFlag};
use guard::{Guard, Transaction, WriteError};

/// The timeout of a transaction or a read of these tables.
pub(super) const DATABASE_TIMEOUT: Duration = Duration::from_secs(10);

/// Reads and writes the queues of all namespaces, from any node.
#[derive(Clone)]
pub struct Queue {
    pub(super) meta: Metadata,
    pub(super) sql: Sql,
    pub(super) metrics: Arc<Metrics>,
}

impl Queue {
    /// Flags a namespace, so that every leader of its database scans it. Call this before adding the first event.
    pub(crate) async fn expect_events(&self, namespace: &Namespace) -> Result<(), ApiError> {
        let marked = NamespaceFlag::EVENTS.set(&self.meta, namespace);
        marked.await.map_err(errors::propose)
    }

    /// The current database of a namespace.
    pub(super) fn database_of(&self, namespace: &Namespace) -> Option<DatabaseId> {
        let created_at = self.meta.namespace(namespace)?.created_at;
        Some(DatabaseId::new(namespace.clone(), created_at))
    }

    /// Whether the database still belongs to a namespace.
    pub(super) fn exists(&self, database: &DatabaseId) -> bool {
        let current = self.meta.namespace(&database.namespace);
        current.is_some_and(|entry| entry.created_at == database.created_at)
    }

    /// Commits a transaction on the platform's tables. A rollback is returned as an error.
    pub(super) async fn change(
        &self,
        namespace: &Namespace,
        request_id: &RequestId,
        ops: Vec<SqlOp>,
    ) -> Result<Vec<OpDone>, SqlError> {
        committed(self.execute(namespace, request_id, ops).await?.outcome)
    }

    /// Commits a transaction that consists of [`statements::add`], each of which guards the capacity of a queue.
    pub(super) async fn add_events(
        &self,
        namespace: &Namespace,
        request_id: &RequestId,
        ops: Vec<SqlOp>,
    ) -> Result<(), WriteError> {
        let outcome = self.execute(namespace, request_id, ops).await?.outcome;
        let guard = violating_statement(&outcome).map(|_| Guard::QueueCapacity);
        let results = committed(outcome).map_err(|error| WriteError { guard, error });
        results.map(drop)
    }

    /// Like [`Self::change`], but the error names the guard that has failed.
    pub(super) async fn change_guarded(
        &self,
        namespace: &Namespace,
        request_id: &RequestId,
        transaction: Transaction,
    ) -> Result<Vec<OpDone>, WriteError> {
        let (ops, guards) = transaction.into_parts();
        let written = self.execute(namespace, request_id, ops).await?;
        guards.interpret(written.outcome)
    }

    async fn execute(
        &self,
        namespace: &Namespace,
        request_id: &RequestId,
        ops: Vec<SqlOp>,
    ) -> Result<Written, SqlError> {
        let caller = SqlCaller::new(namespace, request_id);
        let deadline = Instant::now() + DATABASE_TIMEOUT;
        self.sql
            .execute_internal(caller, ops, Headroom::None, deadline)
            .await
    }

    /// Runs a transaction in this database, never in that of a recreated namespace. Returns the cause of a rollback.
    pub(super) async fn try_commit_in(
        &self,
        database: &DatabaseId,
        request_id: &RequestId,
        transaction: Transaction,
        headroom: Headroom,
    ) -> Result<Option<WriteError>, SqlError> {
        let (ops, guards) = transaction.into_parts();
        let deadline = Instant::now() + DATABASE_TIMEOUT;
        let written = self
            .sql
            .execute_in(database, request_id, ops, headroom, deadline);
        Ok(guards.interpret(written.await?.outcome).err())
    }

    /// Like [`Self::try_commit_in`], but works in a full database and returns a rollback as an error.
    pub(super) async fn commit_in(
        &self,
        database: &DatabaseId,
        ops: Vec<SqlOp>,
    ) -> Result<(), SqlError> {
        self.try_commit_in(
            database,
            &RequestId::random(),
            ops.into(),
            Headroom::Platform,
        )
        .await?
        .map_or(Ok(()), |failure| Err(failure.error))
    }

    /// Like [`Self::rows`], but also returns whether the result was truncated.
    pub(super) async fn page<T: serde::de::DeserializeOwned>(
        &self,
        namespace: &Namespace,
        sql: &'static str,
        args: Vec<SqlValue>,
    ) -> Result<(Vec<T>, bool), SqlError> {
        let results = self.read(namespace, vec![(sql, args)], ReadLevel::Linearizable);
        match results.await?.first() {
            Some(rows) => Ok((read_rows(rows)?, rows.truncated)),
            None => Ok((Vec::new(), false)),
        }
    }

    /// Runs one linearizable query.
    pub(super) async fn rows<T: serde::de::DeserializeOwned>(
        &self,
        namespace: &Namespace,
        sql: &'static str,
        args: Vec<SqlValue>,
    ) -> Result<Vec<T>, SqlError> {
        self.page(namespace, sql, args).await.map(|(rows, _)| rows)
    }

    /// Like [`Self::rows`], with the error for a client.
    pub(super) async fn api_rows<T: serde::de::DeserializeOwned>(
        &self,
        namespace: &Namespace,
        sql: &'static str,
        args: Vec<SqlValue>,
    ) -> Result<Vec<T>, ApiError> {
        let rows = self.rows(namespace, sql, args).await;
        rows.map_err(|error| database::api_error(&error))
    }

    /// Runs queries on one snapshot.
    pub(super) async fn read(
        &self,
        namespace: &Namespace,
        queries: Vec<(&'static str, Vec<SqlValue>)>,
        level: ReadLevel,
    ) -> Result<Vec<Rows>, SqlError> {
        let request_id = RequestId::random();
        let caller = SqlCaller::new(namespace, &request_id);
        let read = ReadOptions {
            level,
            ..ReadOptions::default()
        };
        let queries = queries
            .into_iter()
            .map(|(sql, args)| platform_query(sql, args));
        let deadline = Instant::now() + DATABASE_TIMEOUT;
        self.sql
            .query_internal(caller, queries.collect(), read, deadline)
            .await
    }
}
