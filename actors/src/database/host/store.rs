//! The database interface that the SQL host functions use.

use std::time::Instant;

use futures::future::BoxFuture;
use orama_cluster::{QueryResponse, SqlQuery, Written};
use orama_proto::sql::{ReadOptions, SqlCode, SqlError, SqlOp};

use crate::database::{ReadOrWrite, Sql, SqlCaller};

/// The databases of the namespaces. The default methods refuse, for tests that need no database.
pub trait SqlStore: Send + Sync + 'static {
    /// Commits a transaction in the caller's database. See [`Sql::execute`].
    fn execute<'a>(
        &'a self,
        caller: SqlCaller<'a>,
        ops: Vec<SqlOp>,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Written, SqlError>> {
        let _ = (caller, ops, deadline);
        Box::pin(async { Err(no_databases()) })
    }

    /// Runs queries on the caller's database. Dropping the future cancels them. See [`Sql::query`].
    fn query<'a>(
        &'a self,
        caller: SqlCaller<'a>,
        queries: Vec<SqlQuery>,
        read: ReadOptions,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<QueryResponse, SqlError>> {
        let _ = (caller, queries, read, deadline);
        Box::pin(async { Err(no_databases()) })
    }

    /// Runs statements as queries if none of them writes, and otherwise as a transaction. Rows are arrays.
    fn run_statements<'a>(
        &'a self,
        caller: SqlCaller<'a>,
        texts: Vec<SqlQuery>,
        read: ReadOptions,
        deadline: Instant,
    ) -> BoxFuture<'a, ReadOrWrite> {
        let _ = (caller, texts, read, deadline);
        Box::pin(async { ReadOrWrite::Read(Err(no_databases())) })
    }
}

impl SqlStore for Sql {
    fn execute<'a>(
        &'a self,
        caller: SqlCaller<'a>,
        ops: Vec<SqlOp>,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Written, SqlError>> {
        Box::pin(Sql::execute(self, caller, ops, deadline))
    }

    fn query<'a>(
        &'a self,
        caller: SqlCaller<'a>,
        queries: Vec<SqlQuery>,
        read: ReadOptions,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<QueryResponse, SqlError>> {
        Box::pin(Sql::query(self, caller, queries, read, deadline))
    }

    fn run_statements<'a>(
        &'a self,
        caller: SqlCaller<'a>,
        texts: Vec<SqlQuery>,
        read: ReadOptions,
        deadline: Instant,
    ) -> BoxFuture<'a, ReadOrWrite> {
        Box::pin(Sql::run_statements(self, caller, texts, read, deadline))
    }
}

fn no_databases() -> SqlError {
    SqlError::new(SqlCode::Unavailable, "no databases here")
}
