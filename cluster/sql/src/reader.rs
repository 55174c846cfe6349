//! Runs queries on a read-only connection.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use orama_proto::sql::{RowFormat, Rows, SessionState, SqlCode, SqlError, SqlHint, SqlValue};

use super::connection::{Connection, Failure};
use super::rows::{self, Caps};
use super::statements::Ran;
use super::{EngineFault, raw};

/// The error for a statement that would change something.
const CHANGES: &str = "this statement changes data";

/// The largest result of an inline read, far below the limits of any other read.
const INLINE_CAPS: Caps = Caps {
    rows: 1000,
    bytes: 64 << 10,
};

/// Bytes of rows that are handed out at a time.
const HANDED_BYTES: usize = 1 << 20;
/// The time for a query on a file of one's own.
const FILE_READ_MAX: Duration = Duration::from_secs(3600);

#[derive(Debug, Clone)]
pub struct Query {
    pub sql: String,
    /// The arguments, in the order of the parameters.
    pub args: Vec<SqlValue>,
    /// Whether the platform asks, which may read its own tables.
    pub own: bool,
}

/// A read-only connection. Blocks.
pub(crate) struct Reader {
    conn: Connection,
}

impl Reader {
    pub(crate) fn open(path: &Path) -> Result<Self, EngineFault> {
        Connection::reader(path).map(|conn| Self { conn })
    }

    /// A reader of a database that was never written to.
    pub(crate) fn empty() -> Result<Self, EngineFault> {
        Connection::empty().map(|conn| Self { conn })
    }

    /// Runs the queries in one read transaction: all see the same moment. Each is answered for
    /// itself; `bytes` are shared by all. A query that would write is refused with a
    /// hint of the way.
    pub(crate) fn run(
        &mut self,
        queries: &[Query],
        rows: usize,
        bytes: usize,
        deadline: Instant,
        cancelled: &Arc<AtomicBool>,
    ) -> Result<Vec<Result<Rows, SqlError>>, EngineFault> {
        if !self.conn.transaction_gone() {
            self.internal("ROLLBACK")?;
        }
        // Also for one: it is weighed by the schema that it sees.
        self.internal("BEGIN")?;
        self.conn.begin_read(deadline, Arc::clone(cancelled));
        let answers = self.answers(queries, Caps { rows, bytes }, deadline, cancelled);
        self.conn.end_read();
        if !self.conn.transaction_gone() {
            let ended = self.internal("COMMIT");
            return answers.and_then(|answers| ended.map(|()| answers));
        }
        answers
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
        let answers = queries.map(|(sql, args)| {
            // Short queries are over before SQLite looks at the clock.
            if Instant::now() >= deadline {
                return None;
            }
            let rows = conn.query_inline(sql, args, caps)?;
            caps.bytes = caps.bytes.saturating_sub(rows::bytes_of(&rows));
            Some(rows)
        });
        raw::without_waiting(deadline, || {
            self.internal("BEGIN").ok()?;
            let answers: Option<Vec<Rows>> = match conn.begin_inline(deadline) {
                true => answers.collect(),
                false => None,
            };
            conn.end_read();
            if !conn.transaction_gone() {
                self.internal("COMMIT").ok()?;
            }
            answers
        })
    }

    /// What the queries took since this was last asked.
    pub(crate) fn take_notes(&self) -> Vec<Ran> {
        self.conn.take_notes()
    }

    fn answers(
        &self,
        queries: &[Query],
        caps: Caps,
        deadline: Instant,
        cancelled: &AtomicBool,
    ) -> Result<Vec<Result<Rows, SqlError>>, EngineFault> {
        let mut answers = Vec::with_capacity(queries.len());
        let rows = caps.rows;
        let mut room = caps.bytes;
        let mut ended_by = SqlCode::PayloadTooLarge;
        for query in queries {
            // Short queries are over before SQLite looks at the clock.
            let answer = if self.conn.transaction_gone() {
                // SQLite ends a transaction in which it had no memory left.
                Err(Failure::Statement(SqlError::new(
                    ended_by,
                    "not run: an earlier query took more memory than a read may have, which ended the moment that all queries see",
                )))
            } else if Instant::now() >= deadline || cancelled.load(Ordering::Relaxed) {
                Err(Failure::Statement(SqlError::new(
                    SqlCode::DeadlineExceeded,
                    "the time for the read is over",
                )))
            } else {
                self.answer(query, Caps { rows, bytes: room })
            };
            answers.push(match answer {
                Ok(rows) => {
                    room = room.saturating_sub(rows::bytes_of(&rows));
                    Ok(rows)
                }
                Err(Failure::Statement(error)) => {
                    ended_by = error.code;
                    Err(error)
                }
                Err(Failure::Fault(fault)) => return Err(fault),
            });
        }
        Ok(answers)
    }

    fn answer(&self, query: &Query, caps: Caps) -> Result<Rows, Failure> {
        let _platform = query.own.then(|| self.conn.as_platform());
        let (format, sql) = RowFormat::of(&query.sql);
        let (session, sql) = SessionState::of(sql);
        let mut session = session.unwrap_or_default();
        session.changes.get_or_insert(0);
        raw::begin_statement(self.conn.sql(), session, raw::TokenLists::Nowhere);
        let mut statement = match query.own {
            true => self.conn.prepare_platform(sql)?,
            false => self.conn.prepare(sql)?,
        };
        if !statement.readonly() && statement.is_explain() == 0 {
            return Err(Failure::Statement(
                SqlError::invalid(CHANGES).with_hint(SqlHint::Execute),
            ));
        }
        rows::bind(&self.conn, &mut statement, &query.args)?;
        let begun = Instant::now();
        let collect = || rows::collect(&mut statement, format, caps);
        let rows = self.conn.run_tenant(collect);
        let took = begun.elapsed();
        if !query.own {
            self.conn.note(sql, &statement, begun);
        }
        let rows = rows.map_err(|e| self.conn.failure(e))?;
        self.conn.verify_statement()?;
        if !query.own {
            self.conn.learn(sql, &statement, took);
        }
        Ok(rows)
    }

    fn hand_out(&self, query: &Query, take: impl FnMut(&Rows) -> bool) -> Result<(), Failure> {
        let mut statement = self.conn.prepare(&query.sql)?;
        if !statement.readonly() {
            return Err(Failure::Statement(SqlError::invalid(CHANGES)));
        }
        rows::bind(&self.conn, &mut statement, &query.args)?;
        self.conn
            .run_tenant(|| rows::hand_out(&mut statement, HANDED_BYTES, take))
            .map_err(|e| self.conn.failure(e))?;
        self.conn.verify_statement()
    }

    fn internal(&self, sql: &'static str) -> Result<(), EngineFault> {
        match self.conn.internal(sql, &[]) {
            Ok(_) => Ok(()),
            Err(Failure::Fault(fault)) => Err(fault),
            Err(Failure::Statement(error)) => Err(EngineFault::Io(error.message)),
        }
    }
}

/// Runs a query on an exported database, and hands out any number of rows some at a time, until `take` answers
/// false. Blocks.
pub fn query_file(
    path: &Path,
    query: &Query,
    take: impl FnMut(&Rows) -> bool,
) -> Result<(), SqlError> {
    let faulty = |fault: EngineFault| SqlError::new(SqlCode::Internal, fault.to_string());
    let reader = Reader::open(path).map_err(faulty)?;
    let (deadline, cancelled) = (Instant::now() + FILE_READ_MAX, Arc::default());
    reader.conn.begin_read(deadline, cancelled);
    let done = reader.hand_out(query, take);
    reader.conn.end_read();
    done.map_err(|failure| match failure {
        Failure::Statement(error) => error,
        Failure::Fault(fault) => faulty(fault),
    })
}

#[cfg(test)]
mod inline_tests;
#[cfg(test)]
mod tests;
