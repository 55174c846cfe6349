//! Merges the staged rows of a published commit into the object's values.
//!
//! One entry could exceed the engine's limits on steps and undo space, so it takes several. They do not change the
//! object's logical state. Any node may therefore send them without a token, and any number of times.

use orama_proto::sql::{DatabaseId, SqlError};

use super::{StorageId, Store};
use crate::database::is_too_expensive;
use crate::database::tables::{committed, params, platform_op, violating_statement};

/// The keys of the next `?3` rows that are staged under `?2`.
macro_rules! next_keys {
    () => {
        "(SELECT key FROM _orama_actor_values WHERE storage = ?2 ORDER BY key LIMIT ?3)"
    };
}

const CHECK_UNMERGED: &str = "UPDATE _orama_actor_usage SET bytes = NULL \
    WHERE (SELECT unmerged FROM _orama_actors WHERE storage = ?1) IS NOT ?2";
pub(super) const DELETE_REPLACED: &str = concat!(
    "DELETE FROM _orama_actor_values WHERE storage = ?1 AND key IN ",
    next_keys!()
);
/// Rows that stand for a deletion move to storage 0, which the next statement empties.
pub(super) const MOVE: &str = concat!(
    "UPDATE _orama_actor_values SET storage = iif(value IS NULL, 0, ?1) WHERE storage = ?2 AND key IN ",
    next_keys!()
);
const DELETE_TOMBSTONES: &str = "DELETE FROM _orama_actor_values WHERE storage = 0";
const FINISH: &str = "UPDATE _orama_actors SET unmerged = NULL \
    WHERE storage = ?1 AND NOT EXISTS (SELECT 1 FROM _orama_actor_values WHERE storage = ?2)";
pub(super) const DELETE_IF_EMPTY: &str = "DELETE FROM _orama_actors WHERE storage = ?1 AND bytes = 0 AND due IS NULL AND unmerged IS NULL";
const FINISH_POSITION: usize = 4;

/// The rows that one entry merges or sweeps, unless they exceed its budget.
pub(super) const BATCH_ROWS: usize = 2000;

impl Store {
    /// Returns the index of an entry at which the merge is complete.
    pub(super) async fn merge(
        &self,
        database: &DatabaseId,
        storage: StorageId,
        staged: StorageId,
    ) -> Result<u64, SqlError> {
        let mut rows = BATCH_ROWS;
        loop {
            let ops = vec![
                platform_op(CHECK_UNMERGED, params![storage.0, staged.0]),
                platform_op(DELETE_REPLACED, params![storage.0, staged.0, rows]),
                platform_op(MOVE, params![storage.0, staged.0, rows]),
                platform_op(DELETE_TOMBSTONES, Vec::new()),
                platform_op(FINISH, params![storage.0, staged.0]),
                platform_op(DELETE_IF_EMPTY, params![storage.0]),
            ];
            let written = self.write(database, ops).await?;
            // Another node has completed the merge, or the object is deleted.
            if violating_statement(&written.outcome) == Some(0) {
                return Ok(written.index);
            }
            match committed(written.outcome) {
                Ok(results) => {
                    let finish = results.get(FINISH_POSITION);
                    if finish.is_some_and(|done| done.rows_affected > 0) {
                        return Ok(written.index);
                    }
                }
                Err(error) if is_too_expensive(&error) && rows > 1 => rows /= 2,
                Err(error) => return Err(error),
            }
        }
    }
}
