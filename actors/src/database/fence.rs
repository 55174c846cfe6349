//! Rejects the writes of an attempt that has been superseded. Its transactions end with a statement that fails unless
//! its fencing token is still current.

use orama_cluster::Written;
use orama_proto::invocation::Fence;
use orama_proto::sql::{SqlCode, SqlError, SqlOp, SqlOutcome, SqlValue};

use super::platform_op;

/// SQLite's error for a stale fencing token. It is matched by text, because a deferred foreign key violation has the
/// same error code and statement index.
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

/// Whether a fencing check failed. A tenant's trigger can raise the same text, but that only fails its own transaction.
pub(crate) fn is_superseded(error: &SqlError) -> bool {
    error.code == SqlCode::ConstraintViolation && error.message.contains(SUPERSEDED)
}

/// Removes the check from the result of a transaction with `count` other statements.
pub(super) fn without_check(mut written: Written, count: usize) -> Result<Written, SqlError> {
    match &mut written.outcome {
        SqlOutcome::Committed(results) => results.truncate(count),
        SqlOutcome::RolledBack { error, failed, .. }
            if *failed as usize == count && is_superseded(error) =>
        {
            let message =
                "this attempt was superseded by a later one, or cancelled; nothing was changed";
            return Err(SqlError::new(SqlCode::Unavailable, message));
        }
        SqlOutcome::RolledBack { failed, before, .. } => {
            // A deferred foreign key violation is reported at the appended check. Attribute it to the caller's last
            // statement.
            let last = u32::try_from(count.saturating_sub(1)).unwrap_or(u32::MAX);
            *failed = last.min(*failed);
            before.truncate(*failed as usize);
        }
    }
    Ok(written)
}
