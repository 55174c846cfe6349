//! Runs queries on a read-only connection.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use orama_proto::sql::{RowFormat, Rows, SessionState, SqlCode, SqlError, SqlHint, SqlValue};

use super::connection::{Connection, Failure};
use super::rows::{self, Caps};
use super::statements::StatementTiming;
use super::{EngineFault, durable_object_tables, raw};

/// The error for a statement that would change something.
pub(super) const CHANGES: &str = "this statement changes data";

/// The largest result of an inline read, far below the limits of any other read.
const INLINE_CAPS: Caps = Caps {
    rows: 1000,
    bytes: 64 << 10,
};

/// The size of each batch of streamed rows.
const STREAM_BATCH_BYTES: usize = 1 << 20;
/// The timeout of a query on an exported file.
const FILE_READ_MAX: Duration = Duration::from_secs(3600);

#[derive(Debug, Clone)]
pub struct Query {
    pub sql: String,
    /// The arguments, in the order of the parameters.
    pub args: Vec<SqlValue>,
    /// Whether the query may read the platform's tables.
    pub own: bool,
}

/// A read-only connection. Blocks.
#[derive(derive_more::From)]
pub(crate) struct Reader {
    conn: Connection,
}

impl Reader {
    pub(crate) fn into_connection(self) -> Connection {
        self.conn
    }

    pub(crate) fn open(path: &Path) -> Result<Self, EngineFault> {
        Connection::reader(path).map(|conn| Self { conn })
    }

    /// A reader of a database that was never written to.
    pub(crate) fn empty() -> Result<Self, EngineFault> {
        Connection::empty().map(|conn| Self { conn })
    }

    /// Runs the queries in one read transaction. Each has its own result, and all share the limit of `bytes`. A query
    /// that would write is rejected with a hint.
    pub(crate) fn run(
        &mut self,
        queries: &[Query],
        rows: usize,
        bytes: usize,
        deadline: Instant,
        cancelled: &Arc<AtomicBool>,
    ) -> Result<Vec<Result<Rows, SqlError>>, EngineFault> {
        if !self.conn.is_autocommit() {
            self.internal("ROLLBACK")?;
        }
        // Even one query needs a transaction, so that its expansion is checked against the schema that it runs on.
        self.internal("BEGIN")?;
        self.conn.begin_read(deadline, Arc::clone(cancelled));
        let results = self.run_queries(queries, Caps { rows, bytes }, deadline, cancelled);
        self.conn.end_read();
        if !self.conn.is_autocommit() {
            let commit_result = self.internal("COMMIT");
            return results.and_then(|results| commit_result.map(|()| results));
        }
        results
    }

    /// Like [`Self::run`] for a tenant's queries, but on a thread that must not wait. Returns `None` unless all of
    /// them succeed within the bounds of an inline read.
    pub(crate) fn run_inline<'a>(
        &mut self,
        queries: impl Iterator<Item = (&'a str, &'a [SqlValue])> + Clone,
        deadline: Instant,
    ) -> Option<Vec<Rows>> {
        let conn = &self.conn;
        let queries = queries.map(|(sql, args)| (RowFormat::of(sql), args));
        let mut candidates = queries.clone();
        if !candidates.all(|((_, sql), args)| conn.may_run_inline(sql, args)) {
            return None;
        }
        let mut caps = INLINE_CAPS;
        let results = queries.map(|(sql, args)| {
            // Check the deadline here, because short queries finish before SQLite checks it.
            if Instant::now() >= deadline {
                return None;
            }
            let rows = conn.query_inline(sql, args, caps)?;
            caps.bytes = caps.bytes.saturating_sub(rows::bytes_of(&rows));
            Some(rows)
        });
        raw::without_waiting(deadline, || {
            self.internal("BEGIN").ok()?;
            let results: Option<Vec<Rows>> = if conn.begin_inline(deadline) {
                results.collect()
            } else {
                None
            };
            conn.end_read();
            if !conn.is_autocommit() {
                self.internal("COMMIT").ok()?;
            }
            results
        })
    }

    /// Like [`Self::run_inline`], for the platform's queries.
    pub(crate) fn run_own_inline<'a>(
        &mut self,
        queries: impl Iterator<Item = (&'a str, &'a [SqlValue])>,
        deadline: Instant,
    ) -> Option<Vec<Rows>> {
        let queries: Vec<_> = queries
            .map(|(sql, args)| (Connection::platform_text(sql), args))
            .collect();
        let borrowed = queries.iter().map(|(sql, args)| (sql.as_str(), *args));
        let results = self.run_inline(borrowed, deadline);
        // Tenants see the statistics of their own statements only.
        self.take_timings();
        results
    }

    /// Whether the file was replaced, so that this reader would return old rows.
    pub(crate) fn is_stale(&self) -> bool {
        self.conn.is_stale()
    }

    /// The query timings since the last call.
    pub(crate) fn take_timings(&self) -> Vec<StatementTiming> {
        self.conn.take_timings()
    }

    fn run_queries(
        &self,
        queries: &[Query],
        mut caps: Caps,
        deadline: Instant,
        cancelled: &AtomicBool,
    ) -> Result<Vec<Result<Rows, SqlError>>, EngineFault> {
        let mut results = Vec::with_capacity(queries.len());
        let mut last_error_code = SqlCode::PayloadTooLarge;
        for query in queries {
            // Check the deadline between queries, because short queries finish before SQLite checks it.
            let result = if self.conn.is_autocommit() {
                // SQLite rolled the transaction back when an earlier query ran out of memory.
                Err(Failure::Statement(SqlError::new(
                    last_error_code,
                    "not run: an earlier query took more memory than a read may have, which ended the moment that all queries see",
                )))
            } else if Instant::now() >= deadline || cancelled.load(Ordering::Relaxed) {
                Err(Failure::Statement(SqlError::new(
                    SqlCode::DeadlineExceeded,
                    "the time for the read is over",
                )))
            } else {
                self.run_query(query, caps)
            };
            results.push(match result {
                Ok(rows) => {
                    caps.bytes = caps.bytes.saturating_sub(rows::bytes_of(&rows));
                    Ok(rows)
                }
                Err(Failure::Statement(error)) => {
                    last_error_code = error.code;
                    Err(error)
                }
                Err(Failure::Fault(fault)) => return Err(fault),
            });
        }
        Ok(results)
    }

    fn run_query(&self, query: &Query, caps: Caps) -> Result<Rows, Failure> {
        let _platform = query.own.then(|| self.conn.as_platform());
        let (format, sql) = RowFormat::of(&query.sql);
        let (session, sql) = SessionState::of(sql);
        let mut session = session.unwrap_or_default();
        session.changes.get_or_insert(0);
        raw::begin_statement(self.conn.sql(), session, raw::TokenLists::Nowhere);
        let mut statement = if query.own {
            self.conn.prepare_platform(sql)?
        } else {
            self.conn.prepare(sql)?
        };
        if !statement.readonly() && statement.is_explain() == 0 {
            return Err(Failure::Statement(
                SqlError::invalid(CHANGES).with_hint(SqlHint::Execute),
            ));
        }
        rows::bind(&self.conn, &mut statement, &query.args)?;
        let started_at = Instant::now();
        let collect = || rows::collect(&mut statement, format, caps);
        let rows = self.conn.run_tenant(collect);
        let elapsed = started_at.elapsed();
        if !query.own {
            self.conn.add_timing(sql, &statement, started_at);
        }
        let rows = rows.map_err(|e| self.conn.failure(e))?;
        self.conn.verify_statement()?;
        if !query.own {
            self.conn.learn(sql, &statement, elapsed);
        } else if durable_object_tables::may_read_inline(sql) {
            let text = Connection::platform_text(sql);
            self.conn.learn(&text, &statement, elapsed);
        }
        Ok(rows)
    }

    fn stream(&self, query: &Query, take: impl FnMut(&Rows) -> bool) -> Result<(), Failure> {
        let mut statement = self.conn.prepare(&query.sql)?;
        if !statement.readonly() {
            return Err(Failure::Statement(SqlError::invalid(CHANGES)));
        }
        rows::bind(&self.conn, &mut statement, &query.args)?;
        self.conn
            .run_tenant(|| rows::stream(&mut statement, STREAM_BATCH_BYTES, take))
            .map_err(|e| self.conn.failure(e))?;
        self.conn.verify_statement()
    }

    fn internal(&self, sql: &'static str) -> Result<(), EngineFault> {
        self.conn.internal(sql, &[]).map_err(Failure::into_fault)?;
        Ok(())
    }
}

/// Runs a query on an exported database, and passes any number of rows to `take` in batches until it returns false.
/// Blocks.
pub fn query_file(
    path: &Path,
    query: &Query,
    take: impl FnMut(&Rows) -> bool,
) -> Result<(), SqlError> {
    let internal_error = |fault: EngineFault| SqlError::new(SqlCode::Internal, fault.to_string());
    let reader = Reader::open(path).map_err(internal_error)?;
    let deadline = Instant::now() + FILE_READ_MAX;
    let cancelled = Arc::default();
    reader.conn.begin_read(deadline, cancelled);
    let result = reader.stream(query, take);
    reader.conn.end_read();
    result.map_err(|failure| match failure {
        Failure::Statement(error) => error,
        Failure::Fault(fault) => internal_error(fault),
    })
}

#[cfg(test)]
mod inline_tests;
#[cfg(test)]
mod tests;
