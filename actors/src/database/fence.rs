//! Rejects the writes of an attempt that has been superseded. Its transactions end with a statement that fails unless
//! its fencing token is still current.

use orama_cluster::Written;
use orama_proto::invocation::Fence;
use orama_proto::sql::{SqlCode, SqlError, SqlOp, SqlOutcome, SqlValue};

use super::platform_op;

/// SQLite's error when a token is not current. Only this text identifies it: the code and the statement index are also
/// those of a deferred foreign key, and replicas send nothing else.
const SUPERSEDED: &str = "NOT NULL constraint failed: _orama_dispatch.epoch";

/// Fails if another node has taken over the queue, or if the event has ended or been postponed.
pub(super) fn check_attempt(fence: Fence) -> SqlOp {
    let args = [
        fence.row,
        fence.due.cast_signed(),
        fence.epoch.cast_signed(),
    ];
    platform_op(
        "UPDATE _orama_dispatch SET epoch = NULL WHERE epoch <> ?3 \
         OR NOT EXISTS (SELECT 1 FROM _orama_events WHERE id = ?1 AND due = ?2)",
        args.map(SqlValue::Integer).into(),
    )
}

/// Fails if another node has taken over the queue.
pub(crate) fn check_epoch(epoch: u64) -> SqlOp {
    platform_op(
        "UPDATE _orama_dispatch SET epoch = NULL WHERE epoch <> ?1",
        vec![SqlValue::Integer(epoch.cast_signed())],
    )
}

/// Whether one of these checks has failed. A tenant's trigger can raise the same text, and only fails itself.
pub(crate) fn is_superseded(error: &SqlError) -> bool {
    error.code == SqlCode::ConstraintViolation && error.message.contains(SUPERSEDED)
}

/// Removes the check from the result of a transaction with `count` other statements.
pub(super) fn without_check(mut written: Written, count: usize) -> Result<Written, SqlError> {
    match &mut written.outcome {
        SqlOutcome::Committed(done) => done.truncate(count),
        SqlOutcome::RolledBack { error, failed, .. }
            if *failed as usize == count && is_superseded(error) =>
        {
            let message =
                "this attempt was superseded by a later one, or cancelled; nothing was changed";
            return Err(SqlError::new(SqlCode::Unavailable, message));
        }
        SqlOutcome::RolledBack { failed, before, .. } => {
            // A deferred foreign key fails at the last statement.
            let last = u32::try_from(count.saturating_sub(1)).unwrap_or(u32::MAX);
            *failed = last.min(*failed);
            before.truncate(*failed as usize);
        }
    }
    Ok(written)
}
