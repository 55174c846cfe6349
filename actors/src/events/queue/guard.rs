//! Guards: statements that roll their transaction back, by violating a constraint, if a precondition does not hold.
//!
//! A failed guard is identified by its position and error code. A tenant's deferred foreign key violation has the same
//! code and is reported at the last statement, so it is ruled out by SQLite's error message.

use orama_proto::sql::{OpDone, SqlCode, SqlError, SqlOp, SqlOutcome};

/// The precondition that a guard checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Guard {
    /// Timers, invocation ids and runs are within their quota.
    DurableQuota,
    /// The results of asynchronous invocations are within their quota.
    ResultQuota,
    /// The id of an invocation or a run is not in use.
    UniqueId,
    /// A run has one of the expected statuses.
    RunStatus,
}

/// Why a guarded transaction failed.
#[derive(Debug)]
pub(crate) struct WriteError {
    /// `None` if no guard caused the error.
    pub(crate) guard: Option<Guard>,
    pub(crate) error: SqlError,
}

impl From<SqlError> for WriteError {
    fn from(error: SqlError) -> Self {
        Self { guard: None, error }
    }
}

/// The statements of a transaction, some of which are guards.
#[derive(Default)]
pub(crate) struct GuardedTransaction {
    ops: Vec<SqlOp>,
    guards: Guards,
}

impl GuardedTransaction {
    pub(crate) fn push(&mut self, op: SqlOp) {
        self.ops.push(op);
    }

    pub(crate) fn extend(&mut self, ops: impl IntoIterator<Item = SqlOp>) {
        self.ops.extend(ops);
    }

    pub(crate) fn push_guard(&mut self, guard: Guard, op: SqlOp) {
        self.guards.0.push((self.ops.len(), guard));
        self.ops.push(op);
    }

    pub(crate) fn into_parts(self) -> (Vec<SqlOp>, Guards) {
        (self.ops, self.guards)
    }
}

/// The guards of a transaction, with their positions.
#[derive(Default)]
pub(crate) struct Guards(Vec<(usize, Guard)>);

impl Guards {
    /// Returns the results of the statements, or the cause of the rollback.
    pub(crate) fn interpret(&self, outcome: SqlOutcome) -> Result<Vec<OpDone>, WriteError> {
        match outcome {
            SqlOutcome::Committed(done) => Ok(done),
            SqlOutcome::RolledBack { failed, error, .. } => {
                let guard = self
                    .0
                    .iter()
                    .find(|(position, _)| *position == failed as usize)
                    .filter(|_| error.code == SqlCode::ConstraintViolation)
                    .filter(|_| !error.message.contains("FOREIGN KEY constraint failed"))
                    .map(|(_, guard)| *guard);
                Err(WriteError { guard, error })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::platform_op;

    #[test]
    fn failed_guard_is_recognised_by_position_and_code() {
        let op = || platform_op("SELECT 1", Vec::new());
        let mut transaction = GuardedTransaction::default();
        transaction.push_guard(Guard::UniqueId, op());
        transaction.push(op());
        transaction.push_guard(Guard::DurableQuota, op());
        let (_, guards) = transaction.into_parts();
        for (failed, code, expected) in [
            (0, SqlCode::ConstraintViolation, Some(Guard::UniqueId)),
            (1, SqlCode::ConstraintViolation, None),
            (2, SqlCode::ConstraintViolation, Some(Guard::DurableQuota)),
            (2, SqlCode::StorageQuotaExceeded, None),
        ] {
            // A tenant's trigger can raise the same text as a guard.
            let error = SqlError::new(code, "NOT NULL constraint failed: _orama_dispatch.bytes");
            let outcome = SqlOutcome::RolledBack {
                failed,
                error,
                before: Vec::new(),
            };
            assert_eq!(guards.interpret(outcome).unwrap_err().guard, expected);
        }
        let deferred_key = SqlOutcome::RolledBack {
            failed: 2,
            error: SqlError::new(
                SqlCode::ConstraintViolation,
                "FOREIGN KEY constraint failed",
            ),
            before: Vec::new(),
        };
        assert_eq!(guards.interpret(deferred_key).unwrap_err().guard, None);
    }
}
