//! Runs an interactive transaction on a private connection, which has a snapshot and keeps changed pages in its cache.
//! It takes no lock and never changes the file. The transaction's entry does that, if its results are the same.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use orama_proto::sql::{CommitCheck, SqlError, SqlLimits, SqlOp, Stamp};

use crate::EngineFault;
use crate::connection::{Connection, Failure};
use crate::raw::CacheAccount;
use crate::statements::StatementTiming;
use crate::writer::entry;
use crate::writer::interactive::{Run, StatementResult};

/// Why a private transaction cannot continue.
#[derive(Debug, thiserror::Error)]
pub enum PrivateError {
    #[error(transparent)]
    Statement(SqlError),
    #[error(transparent)]
    Fault(#[from] EngineFault),
}

/// An open transaction. Its methods block, and it holds no thread between them.
pub(crate) struct Private {
    conn: Connection,
    stamp: Stamp,
    run: Run,
    steps_left: u64,
    cache: CacheAccount,
}

impl Private {
    /// Starts on the file's current state. See [`Connection::begin_snapshot`] for `schema_changes`.
    pub(crate) fn begin(
        conn: Connection,
        schema_changes: u64,
        stamp: Stamp,
        limits: &SqlLimits,
    ) -> Result<Self, EngineFault> {
        conn.begin_snapshot(schema_changes)?;
        // The same steps as in an entry, so that statements see the same connection.
        let begun = conn
            .begin_entry(&stamp, limits)
            .and_then(|()| entry::record(&conn, 0));
        let steps_left = conn.suspend_entry();
        begun?;
        Ok(Self {
            conn,
            stamp,
            run: Run::new(stamp.rules),
            steps_left,
            cache: CacheAccount::default(),
        })
    }

    /// Runs ops up to the first that fails. After an `Err`, the transaction can only be dropped.
    pub(crate) fn run(
        &mut self,
        ops: &[SqlOp],
        deadline: Instant,
        cancelled: &Arc<AtomicBool>,
    ) -> Result<Vec<StatementResult>, PrivateError> {
        let cancelled = Arc::clone(cancelled);
        self.conn
            .resume_entry(&self.stamp, self.steps_left, deadline, cancelled);
        let results = self.run_ops(ops);
        self.steps_left = self.conn.suspend_entry();
        results.map_err(|failure| match failure {
            Failure::Statement(error) => PrivateError::Statement(error),
            Failure::Fault(fault) => PrivateError::Fault(fault),
        })
    }

    fn run_ops(&mut self, ops: &[SqlOp]) -> Result<Vec<StatementResult>, Failure> {
        let mut results = Vec::with_capacity(ops.len());
        for op in ops {
            results.push(self.run.op(&self.conn, op)?);
            if results.last().is_some_and(Result::is_err) {
                break;
            }
        }
        if !self.cache.update(self.conn.sql()) {
            return Err(self.conn.out_of_memory(crate::raw::Denied::Reads).into());
        }
        Ok(results)
    }

    pub(crate) fn has_written(&self) -> bool {
        self.run.has_written()
    }

    pub(crate) fn commit_check(&self) -> CommitCheck {
        CommitCheck {
            clock: self.stamp.clock,
            seed: self.stamp.seed,
            digest: self.run.digest(),
        }
    }

    pub(crate) fn take_timings(&self) -> Vec<StatementTiming> {
        self.conn.take_timings()
    }

    /// Discards the changes, and returns the connection if it can be used again.
    pub(crate) fn end(self) -> Option<Connection> {
        self.conn.end_entry();
        self.conn.internal("ROLLBACK", &[]).ok()?;
        Some(self.conn)
    }
}
