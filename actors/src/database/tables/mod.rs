//! How the platform uses its own SQL tables: events, workflows, files, KV and R2, push devices, usage and the audit log.
//!
//! Most of them are in the namespace's database, where tenants cannot name them. So the platform's writes can share a
//! transaction with those of a function, and need no other store. `orama-sql` creates these tables, because every
//! replica must have the same schema.
//!
//! | To | Use |
//! |---|---|
//! | build a statement | [`platform_op`], [`exec_op`] or [`platform_query`], with [`params!`] |
//! | write text that `orama-sql` recognises | [`orama_proto::platform_sql!`] |
//! | read rows | a struct that derives `Deserialize`, with [`read_rows`] or [`returned_rows`] |
//! | commit only if a precondition holds | a [`GuardedTransaction`], with an enum of its guards |

mod guard;
mod params;
mod rows;

use std::time::Instant;

use orama_cluster::{SqlErrorKind, SqlQuery, Written};
use orama_proto::sql::{
    DatabaseId, OpDone, OpKind, ReadOptions, Rows, SqlError, SqlLimits, SqlOp, SqlOutcome,
    SqlTransaction, SqlValue,
};
use orama_proto::{Namespace, RequestId};
use serde::de::DeserializeOwned;

use super::failure::{read_failed, read_timeout};
use super::{DEADLINE_GRACE, PAGE_BYTES, Sql, SqlCaller, until_deadline};

pub(crate) use guard::{GuardedTransaction, WriteError, violating_statement};
pub(crate) use params::{IntoSqlValue, params};
pub(crate) use rows::{blob, optional_blob, read_rows, returned_row, returned_rows};

/// Pages of 4 KiB that the platform may use in a full database. A few are enough, because its rows are short-lived.
const SPARE_PAGES: u32 = 4096;

/// How far a write may take a database beyond its size limit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Headroom {
    None,
    /// [`SPARE_PAGES`] beyond the namespace's limit.
    Reserve,
    /// [`SPARE_PAGES`] beyond the node's limit, for small rows. The database may be far larger than the namespace's own
    /// limit, if that was lowered.
    Platform,
}

/// A statement on the platform's tables. The SQL is static, so it cannot contain user input.
pub(crate) fn platform_op(sql: &'static str, args: Vec<SqlValue>) -> SqlOp {
    SqlOp {
        kind: OpKind::Own,
        sql: sql.to_owned(),
        args,
    }
}

/// A statement on an ordinary table that the platform creates itself, such as those of its own database.
pub(crate) fn exec_op(sql: &'static str, args: Vec<SqlValue>) -> SqlOp {
    SqlOp {
        kind: OpKind::Exec,
        ..platform_op(sql, args)
    }
}

/// A query of the platform's tables.
pub(crate) fn platform_query(sql: &'static str, args: Vec<SqlValue>) -> SqlQuery {
    SqlQuery {
        sql: sql.to_owned(),
        args,
    }
}

/// The results of a transaction's statements, or the cause of its rollback.
pub(crate) fn committed(outcome: SqlOutcome) -> Result<Vec<OpDone>, SqlError> {
    match outcome {
        SqlOutcome::Committed(results) => Ok(results),
        SqlOutcome::RolledBack { error, .. } => Err(error),
    }
}

/// Whether a query names a table that does not exist. The platform's tables are created by their first write.
pub(crate) fn is_missing_table(error: &SqlError) -> bool {
    matches!(
        SqlErrorKind::of(&error.message),
        Some(SqlErrorKind::NoSuchTable(_))
    )
}

impl Sql {
    /// The size to which any database may grow.
    pub(crate) fn max_bytes(&self) -> u64 {
        u64::from(self.0.limits.pages) * PAGE_BYTES
    }

    /// The size limit of a namespace's database, which may be lower than the node's.
    pub(crate) fn max_bytes_of(&self, namespace: &Namespace) -> u64 {
        self.0.databases.max_bytes(namespace, self.max_bytes())
    }

    pub(crate) fn limits_of(&self, namespace: &Namespace) -> SqlLimits {
        let pages = u32::try_from(self.max_bytes_of(namespace) / PAGE_BYTES);
        SqlLimits {
            pages: pages.unwrap_or(u32::MAX).max(1),
            ..self.0.limits
        }
    }

    fn limits_with(&self, namespace: &Namespace, headroom: Headroom) -> SqlLimits {
        let mut limits = self.limits_of(namespace);
        limits.pages = match headroom {
            Headroom::None => limits.pages,
            Headroom::Reserve => limits.pages.saturating_add(SPARE_PAGES),
            Headroom::Platform => self.0.limits.pages.saturating_add(SPARE_PAGES),
        };
        limits
    }

    /// Like [`Self::execute`], for transactions that include platform statements. It is not counted in the SQL call
    /// metrics.
    pub(crate) async fn execute_internal(
        &self,
        caller: SqlCaller<'_>,
        ops: Vec<SqlOp>,
        headroom: Headroom,
        deadline: Instant,
    ) -> Result<Written, SqlError> {
        let limits = self.limits_with(caller.namespace, headroom);
        self.write(caller, ops, limits, deadline).await
    }

    /// Like [`Self::execute_internal`], but a rollback is an error, which names the guard that has failed.
    pub(crate) async fn execute_guarded<G: Copy>(
        &self,
        caller: SqlCaller<'_>,
        transaction: GuardedTransaction<G>,
        headroom: Headroom,
        deadline: Instant,
    ) -> Result<Vec<OpDone>, WriteError<G>> {
        let (ops, guards) = transaction.into_parts();
        let written = self.execute_internal(caller, ops, headroom, deadline);
        guards.interpret(written.await?.outcome)
    }

    /// Commits a transaction in exactly this database, and not in a later one of the same name.
    pub(crate) async fn execute_in(
        &self,
        database: &DatabaseId,
        request_id: &RequestId,
        ops: Vec<SqlOp>,
        headroom: Headroom,
        deadline: Instant,
    ) -> Result<Written, SqlError> {
        let limits = self.limits_with(&database.namespace, headroom);
        let transaction = SqlTransaction {
            database: database.clone(),
            request_id: request_id.clone(),
            limits,
            ops,
        };
        self.commit(transaction, deadline).await
    }

    /// Runs the platform's queries on one snapshot of the database. Missing tables have no rows.
    ///
    /// # Errors
    /// `UNAVAILABLE`, or the error of a query.
    pub(crate) async fn query_internal(
        &self,
        caller: SqlCaller<'_>,
        queries: Vec<SqlQuery>,
        read: ReadOptions,
        deadline: Instant,
    ) -> Result<Vec<Rows>, SqlError> {
        let database = self.database(caller.namespace, deadline).await?;
        self.query_in(&database, queries, read, deadline).await
    }

    /// Whether this node knows the database's namespace, and not a later one of the same name.
    pub(crate) fn exists(&self, database: &DatabaseId) -> bool {
        self.0.databases.created_at(&database.namespace) == Some(database.created_at)
    }

    /// Like [`Self::query_internal`], in exactly this database.
    pub(crate) async fn query_in(
        &self,
        database: &DatabaseId,
        queries: Vec<SqlQuery>,
        read: ReadOptions,
        deadline: Instant,
    ) -> Result<Vec<Rows>, SqlError> {
        let response = self.query_with_bookmark(database, queries, read, deadline);
        Ok(response.await?.0)
    }

    /// Like [`Self::query_in`], and also returns the bookmark of a session's read.
    pub(crate) async fn query_with_bookmark(
        &self,
        database: &DatabaseId,
        queries: Vec<SqlQuery>,
        read: ReadOptions,
        deadline: Instant,
    ) -> Result<(Vec<Rows>, Option<u64>), SqlError> {
        let databases = &self.0.databases;
        let read = databases.query_own(database, queries, read, deadline);
        let response = until_deadline(deadline + DEADLINE_GRACE, read)
            .await
            .ok_or_else(read_timeout)?
            .map_err(read_failed)?;
        let rows = |result: Result<Rows, SqlError>| match result {
            Err(error) if is_missing_table(&error) => Ok(Rows {
                json: b"[]".to_vec(),
                ..Rows::default()
            }),
            other => other,
        };
        let results = response.results.into_iter().map(rows);
        Ok((results.collect::<Result<_, _>>()?, response.bookmark))
    }

    /// Runs one query on the platform's tables and deserializes its rows.
    pub(crate) async fn internal_rows<T: DeserializeOwned>(
        &self,
        caller: SqlCaller<'_>,
        query: SqlQuery,
        read: ReadOptions,
        deadline: Instant,
    ) -> Result<Vec<T>, SqlError> {
        let results = self
            .query_internal(caller, vec![query], read, deadline)
            .await?;
        results.first().map_or(Ok(Vec::new()), read_rows)
    }
}
