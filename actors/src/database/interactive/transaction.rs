//! One interactive transaction, as the node of its invocation sees it.

use std::time::{Duration, Instant};

use orama_cluster::{SqlErrorKind, SqlQuery, TransactionError, Written};
use orama_proto::limits::{
    SQL_LOCK_IDLE_MAX_MILLIS, SQL_REQUEST_MAX_BYTES, SQL_TRANSACTION_OPS_MAX,
};
use orama_proto::sql::{OpKind, SavepointOp, SqlCode, SqlError, SqlOp, SqlOutcome};

use super::savepoints::Savepoints;
use crate::database::failure::{NOTHING_CHANGED, write_timeout};
use crate::database::metrics::Kind;
use crate::database::{
    DEADLINE_GRACE, Rewritten, Sql, SqlCaller, check, failure_label, fence, until_deadline,
    write_failed,
};
use crate::instrumentation::telemetry::Span;

/// For this long after it got the lock, a transaction's guest runs before other long guests.
const URGENT_FOR: Duration = Duration::from_millis(SQL_LOCK_IDLE_MAX_MILLIS);

/// Dropping it rolls it back.
pub(super) struct Transaction {
    pub(super) id: u64,
    sql: Sql,
    /// The error is why it has ended. It then rejects everything, so that no later statement commits alone.
    state: Result<orama_cluster::Transaction, SqlError>,
    pub(super) options: Options,
    pub(super) savepoints: Savepoints,
    /// The ops that its entry has so far, and their size.
    ops: usize,
    bytes: usize,
    /// Set until the function's log has the warning.
    pub(super) lost_lock: bool,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Options {
    pub(super) is_read_only: bool,
    /// Whether a failed statement that no savepoint undid fails the commit.
    pub(super) is_strict: bool,
    /// Whether `SAVEPOINT` began it, so that releasing that one commits.
    pub(super) began_with_savepoint: bool,
}

fn sql_error(error: TransactionError) -> SqlError {
    let with_code = |code| SqlError::new(code, format!("{error}; {NOTHING_CHANGED}"));
    match error {
        TransactionError::TooLong => with_code(SqlCode::DeadlineExceeded),
        TransactionError::Lost => with_code(SqlCode::Unavailable),
        TransactionError::Data(error) => write_failed(error),
        TransactionError::Rejected(error) => error,
    }
}

/// The label of a transaction that has ended with this error.
fn ending(error: &SqlError) -> &'static str {
    match error.code {
        _ if SqlErrorKind::of(&error.message) == Some(SqlErrorKind::Conflict) => "conflict",
        SqlCode::DeadlineExceeded => "too_long",
        SqlCode::TooManyStatements | SqlCode::PayloadTooLarge => "too_large",
        SqlCode::Unavailable | SqlCode::OutcomeUnknown | SqlCode::Stale => "unavailable",
        _ => "failed",
    }
}

fn caused_by(what: &str, cause: &SqlError) -> SqlError {
    SqlError::new(cause.code, format!("{what}: {cause}"))
}

pub(super) fn failed_at(position: usize, error: SqlError) -> SqlOutcome {
    SqlOutcome::RolledBack {
        failed: u32::try_from(position).unwrap_or(u32::MAX),
        error,
        before: Vec::new(),
    }
}

impl Transaction {
    pub(super) async fn begin(
        sql: &Sql,
        caller: SqlCaller<'_>,
        options: Options,
        deadline: Instant,
    ) -> Result<Self, SqlError> {
        let database = sql.database(caller.namespace, deadline).await?;
        let no_cluster = || SqlError::new(SqlCode::Internal, "there are no data groups");
        let groups = sql.0.databases.groups().ok_or_else(no_cluster)?;
        let limits = sql.limits_of(caller.namespace);
        let request_id = caller.request_id.clone();
        let open = groups.transaction(database, request_id, limits, !options.is_read_only);
        // It is random, because native tests outlive a node, and fits into a number of JavaScript.
        let id = rand::random_range(1..1 << 53);
        Ok(Self::new(sql, id, Ok(open), options))
    }

    /// Stands for a transaction that this node does not have.
    pub(super) fn gone(sql: &Sql, id: u64) -> Self {
        let why = "the transaction has already ended, or was left open at the end of an invocation or event";
        Self::new(sql, id, Err(SqlError::invalid(why)), Options::default())
    }

    fn new(
        sql: &Sql,
        id: u64,
        state: Result<orama_cluster::Transaction, SqlError>,
        options: Options,
    ) -> Self {
        Self {
            id,
            sql: sql.clone(),
            state,
            options,
            savepoints: Savepoints::default(),
            ops: 0,
            bytes: 0,
            lost_lock: false,
        }
    }

    pub(super) fn is_open(&self) -> bool {
        self.state.as_ref().is_ok_and(|open| !open.has_expired())
    }

    pub(super) fn is_urgent(&self) -> bool {
        let holder = self.state.as_ref().ok().filter(|open| open.holds_lock());
        let began_at = holder.and_then(orama_cluster::Transaction::began_at);
        began_at.is_some_and(|at| at.elapsed() < URGENT_FOR)
    }

    pub(super) fn release_lock(&mut self) {
        if let Ok(open) = &mut self.state {
            open.release_lock();
        }
    }

    /// Fails if it has ended, or has just passed a limit.
    pub(super) fn check(&mut self) -> Result<(), SqlError> {
        let open = self.state.as_ref().map_err(SqlError::clone)?;
        if open.has_expired() {
            return Err(self.fail(sql_error(TransactionError::TooLong)));
        }
        self.check_size(&[])
    }

    fn check_size(&mut self, next: &[SqlOp]) -> Result<(), SqlError> {
        let new_ops = || self.savepoints.unsent.iter().chain(next);
        let count = self.ops + self.savepoints.unsent.len() + next.len();
        let (code, limit) = if count > SQL_TRANSACTION_OPS_MAX {
            let limit = format!("{SQL_TRANSACTION_OPS_MAX} statements and savepoints");
            (SqlCode::TooManyStatements, limit)
        } else if self.bytes + new_ops().map(SqlOp::log_bytes).sum::<usize>()
            > SQL_REQUEST_MAX_BYTES
        {
            let limit = format!("{SQL_REQUEST_MAX_BYTES} bytes of statements and arguments");
            (SqlCode::PayloadTooLarge, limit)
        } else {
            return Ok(());
        };
        let message = format!("a transaction may have at most {limit}; {NOTHING_CHANGED}");
        Err(self.fail(SqlError::new(code, message)))
    }

    /// Rolls it back because of this error, which it returns.
    pub(super) fn fail(&mut self, error: SqlError) -> SqlError {
        self.end(ending(&error), &error);
        error
    }

    pub(super) fn roll_back(mut self) {
        self.end("rolled_back", &SqlError::invalid("by its function"));
    }

    fn end(&mut self, result: &str, cause: &SqlError) {
        if self.state.is_ok() {
            self.sql.0.metrics.transaction_ended(result);
            self.state = Err(caused_by("the transaction was rolled back", cause));
        }
    }

    /// Runs statements, of which all have an effect or none.
    pub(super) async fn run(
        &mut self,
        caller: SqlCaller<'_>,
        statements: Vec<SqlQuery>,
        deadline: Instant,
    ) -> SqlOutcome {
        let started_at = Instant::now();
        let texts = statements.iter().map(|statement| &statement.sql);
        let span = Span::sql(caller.request_id, caller.namespace, texts);
        let result = self.try_run(caller, statements, &span, deadline).await;
        let outcome = result.unwrap_or_else(|error| failed_at(0, error));
        let error = match &outcome {
            SqlOutcome::Committed(_) => None,
            SqlOutcome::RolledBack { error, .. } => Some(error),
        };
        if let Some(error) = error {
            self.savepoints.note_failure(error);
        }
        let label = error.map_or("answered", failure_label);
        self.sql.0.metrics.ended(Kind::Read, label, started_at);
        span.end(error.map(|error| error.code.as_str()));
        outcome
    }

    async fn try_run(
        &mut self,
        caller: SqlCaller<'_>,
        statements: Vec<SqlQuery>,
        span: &Span,
        deadline: Instant,
    ) -> Result<SqlOutcome, SqlError> {
        self.check()?;
        let kind = if self.options.is_read_only {
            OpKind::Query
        } else {
            OpKind::Exec
        };
        let to_op = |SqlQuery { sql, args }| SqlOp { kind, sql, args };
        let mut ops = Vec::from_iter(statements.into_iter().map(to_op));
        self.check_size(&ops)?;
        check::statements(ops.iter().map(|op| (&*op.sql, &*op.args)))?;
        let rewritten = Rewritten::new(caller, &mut ops)?;
        let is_list = ops.len() > 1;
        let mut sent = std::mem::take(&mut self.savepoints.unsent);
        sent.extend(is_list.then(|| SavepointOp::Create.op()));
        let savepoint_count = sent.len();
        sent.append(&mut ops);
        self.bytes += sent.iter().map(SqlOp::log_bytes).sum::<usize>();
        let open = self.state.as_mut().map_err(|cause| cause.clone())?;
        let progress = match open.run(sent, deadline).await {
            Ok(progress) => progress,
            Err(error) => {
                let mut error = sql_error(error);
                // Only the commit can have an effect.
                if error.code == SqlCode::OutcomeUnknown {
                    error = sql_error(TransactionError::Lost);
                }
                return Err(self.fail(error));
            }
        };
        span.began_with_wait(caller.request_id, "wait for lock", progress.waited);
        self.ops += progress.results.len();
        self.lost_lock |= progress.lost_lock;
        let mut done = Vec::new();
        let mut results = progress.results.into_iter().skip(savepoint_count);
        let ran = results.try_for_each(|result| result.map(|it| done.push(it)));
        if is_list {
            let unsent = &mut self.savepoints.unsent;
            unsent.extend(ran.is_err().then(|| SavepointOp::RollBack.op()));
            unsent.push(SavepointOp::Release.op());
        }
        let mut outcome = match ran {
            Ok(()) => SqlOutcome::Committed(done),
            Err(error) => SqlOutcome::RolledBack {
                failed: u32::try_from(done.len()).unwrap_or(u32::MAX),
                error,
                before: done,
            },
        };
        rewritten.finish(caller, &mut outcome);
        Ok(outcome)
    }

    /// Ends it in any case. Returns the index of its entry, or 0 if it needed none.
    pub(super) async fn commit(
        mut self,
        caller: SqlCaller<'_>,
        deadline: Instant,
    ) -> Result<u64, SqlError> {
        self.check()?;
        if let Some(cause) = self.savepoints.failure().filter(|_| self.options.is_strict) {
            let what = "the transaction was rolled back, because one of its statements failed";
            return Err(self.fail(caused_by(what, cause)));
        }
        let open = std::mem::replace(&mut self.state, Err(write_timeout()))?;
        let started_at = Instant::now();
        let text = ["COMMIT".to_owned()];
        let span = Span::sql(caller.request_id, caller.namespace, text.iter());
        let mut last_ops = std::mem::take(&mut self.savepoints.unsent);
        let count = self.ops + last_ops.len();
        last_ops.extend(caller.fence.map(fence::check_attempt));
        let committing = open.commit(last_ops, deadline);
        let result = match until_deadline(deadline + DEADLINE_GRACE, committing).await {
            None => Err(write_timeout()),
            Some(Err(error)) => Err(sql_error(error)),
            Some(Ok(None)) => Ok(0),
            Some(Ok(Some(written))) => {
                fence::without_check(written, count).and_then(index_if_committed)
            }
        };
        let error = result.as_ref().err();
        let metrics = &self.sql.0.metrics;
        metrics.transaction_ended(error.map_or("committed", ending));
        let label = error.map_or("committed", failure_label);
        metrics.ended(Kind::Write, label, started_at);
        span.end(error.map(|error| error.code.as_str()));
        result
    }
}

fn index_if_committed(written: Written) -> Result<u64, SqlError> {
    match written.outcome {
        SqlOutcome::Committed(_) => Ok(written.index),
        SqlOutcome::RolledBack { error, .. } => Err(error),
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        if self.state.is_ok() {
            self.sql.0.metrics.transaction_ended("abandoned");
        }
    }
}
