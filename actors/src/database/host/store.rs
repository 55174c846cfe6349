//! The database interface that the SQL host functions use.

use std::time::Instant;

use async_trait::async_trait;
use orama_cluster::{QueryResponse, SqlQuery, Written};
use orama_proto::sql::{ReadOptions, SqlError, SqlOp};

use crate::database::{InteractiveRequest, Ran, ReadOrWrite, Sql, SqlCaller, TransactionSlot};

/// The SQL operations that host functions use. Unit tests fake them.
#[async_trait]
pub trait SqlStore: Send + Sync + 'static {
    /// Commits a transaction in the caller's database. See [`Sql::execute`].
    async fn execute(
        &self,
        caller: SqlCaller<'_>,
        ops: Vec<SqlOp>,
        deadline: Instant,
    ) -> Result<Written, SqlError>;

    /// Runs queries on the caller's database. Dropping the future cancels them. See [`Sql::query`].
    async fn query(
        &self,
        caller: SqlCaller<'_>,
        queries: Vec<SqlQuery>,
        read: ReadOptions,
        deadline: Instant,
    ) -> Result<QueryResponse, SqlError>;

    /// Runs statements as queries if none of them writes, and otherwise as a transaction.
    async fn run_statements(
        &self,
        caller: SqlCaller<'_>,
        texts: Vec<SqlQuery>,
        read: ReadOptions,
        deadline: Instant,
    ) -> ReadOrWrite;

    /// Runs statements that may begin, continue or end the transaction in `slot`.
    async fn run_interactive(
        &self,
        caller: SqlCaller<'_>,
        slot: &TransactionSlot,
        request: InteractiveRequest,
        deadline: Instant,
    ) -> Ran;
}

#[async_trait]
impl SqlStore for Sql {
    async fn execute(
        &self,
        caller: SqlCaller<'_>,
        ops: Vec<SqlOp>,
        deadline: Instant,
    ) -> Result<Written, SqlError> {
        Sql::execute(self, caller, ops, deadline).await
    }

    async fn query(
        &self,
        caller: SqlCaller<'_>,
        queries: Vec<SqlQuery>,
        read: ReadOptions,
        deadline: Instant,
    ) -> Result<QueryResponse, SqlError> {
        Sql::query(self, caller, queries, read, deadline).await
    }

    async fn run_statements(
        &self,
        caller: SqlCaller<'_>,
        texts: Vec<SqlQuery>,
        read: ReadOptions,
        deadline: Instant,
    ) -> ReadOrWrite {
        Sql::run_statements(self, caller, texts, read, deadline).await
    }

    async fn run_interactive(
        &self,
        caller: SqlCaller<'_>,
        slot: &TransactionSlot,
        request: InteractiveRequest,
        deadline: Instant,
    ) -> Ran {
        Sql::run_interactive(self, caller, slot, request, deadline).await
    }
}
