//! Applies a restore entry. The new contents are built in a separate file, and replace the old ones in one
//! transaction together with the mark. A crash therefore leaves the old state or the new one.

use std::path::Path;
use std::time::{Duration, Instant};

use orama_proto::sql::{OpDone, OpKind, SqlCode, SqlError, SqlLimits, SqlOutcome};
use rusqlite::backup::StepResult;

use super::{Applied, Item, Writer, advance_mark, entry};
use crate::databases::{claim_restore_file, scrub_version, sqlite_fault};
use crate::restore::{Restore, RestoreError, merge};
use crate::{EngineFault, compaction};

impl Writer {
    pub(super) fn restore(&mut self, item: &Item<'_>) -> Result<Applied, EngineFault> {
        let started_at = Instant::now();
        // If a crash leaves this file behind, the next startup deletes it as unreferenced.
        let merged = self.path.with_extension("restore");
        let remove = || {
            let _ = std::fs::remove_file(&merged);
            let _ = std::fs::remove_file(merged.with_extension("restore-journal"));
        };
        remove();
        let restored = self.restore_through(item, &merged);
        remove();
        let mut applied = match restored {
            Ok(applied) => applied,
            Err(RestoreError::Rejected(error)) => self.record_rejection(item, error)?,
            Err(RestoreError::Fault(fault)) => return Err(fault),
        };
        applied.took = started_at.elapsed();
        Ok(applied)
    }

    fn restore_through(&mut self, item: &Item<'_>, merged: &Path) -> Result<Applied, RestoreError> {
        let transaction = item.transaction;
        let restore = transaction.ops.first().and_then(Restore::from_op);
        let restore = restore.ok_or_else(|| SqlError::invalid("the restore entry is malformed"))?;
        if item.stamp.clock > restore.file.expires {
            let message = "the restore took too long, or the nodes' clocks differ; nothing changed";
            return Err(SqlError::new(SqlCode::DeadlineExceeded, message).into());
        }
        if restore.file.version != scrub_version(&self.path)? {
            let message = "the database was scrubbed during the restore; nothing was restored";
            return Err(SqlError::invalid(message).into());
        }
        let past = claim_restore_file(&self.path, &transaction.database, restore.file, item.index)?;
        let quota = transaction.limits.pages;
        merge(
            &self.path,
            &past,
            &restore.tables,
            quota,
            item.stamp.rules,
            merged,
        )?;
        let outcome = SqlOutcome::Committed(vec![OpDone {
            kind: OpKind::Own,
            rows_affected: 0,
            last_insert_id: item.stamp.clock.0.cast_signed(),
            rows: None,
        }]);
        let mut mark = self.mark;
        let applied = advance_mark(&mut mark, item, restore.file.sum, outcome, Duration::ZERO);
        // Lift the page quota left by the previous entry. `merge` has already checked the size.
        let limits = SqlLimits {
            pages: u32::MAX,
            ..transaction.limits
        };
        let lift_result = self.conn.begin_entry(&item.stamp, &limits);
        self.conn.end_entry();
        lift_result?;
        // SQLite increments the schema cookie, so every connection reloads the schema.
        let copy_result = compaction::set_mark(merged, mark)
            .and_then(|()| compaction::take_contents(merged, self.conn.sql_mut()))
            .map_err(|error| sqlite_fault(&error))?;
        if copy_result != StepResult::Done {
            return Err(
                EngineFault::Io(format!("a restore did not finish: {copy_result:?}")).into(),
            );
        }
        self.mark = mark;
        self.conn.rolled_back();
        Ok(applied)
    }

    fn record_rejection(
        &mut self,
        item: &Item<'_>,
        error: SqlError,
    ) -> Result<Applied, EngineFault> {
        let outcome = SqlOutcome::RolledBack {
            failed: 0,
            error,
            before: Vec::new(),
        };
        let mut mark = self.mark;
        let applied = advance_mark(&mut mark, item, 0, outcome, Duration::ZERO);
        self.internal("BEGIN IMMEDIATE", &[])?;
        entry::record(&self.conn, item.index)?;
        self.commit(mark)?;
        Ok(applied)
    }
}
