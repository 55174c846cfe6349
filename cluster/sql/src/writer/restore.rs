//! Applies a restore or adoption entry. The new contents are built in a separate file, which replaces the old one
//! together with the mark. A crash therefore leaves the old state or the new one.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use orama_proto::sql::{OpDone, OpKind, SqlCode, SqlError, SqlOutcome};

use super::{Applied, Item, Writer, advance_mark, entry};
use crate::EngineFault;
use crate::databases::{claim_restore_file, io_fault, scrub_version};
use crate::restore::{Adoption, Restore, RestoreError, RestoreFile, adopts, merge};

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
        let op = transaction.ops.first();
        let malformed = || SqlError::invalid("the restore entry is malformed");
        let file = if adopts(transaction) {
            let adoption = op.and_then(Adoption::from_op).ok_or_else(malformed)?;
            if adoption.after != self.mark.applied {
                let message = "the database changed during the upload; nothing was restored";
                return Err(SqlError::new(SqlCode::Unavailable, message).into());
            }
            let backup = self.claim(item, adoption.file)?;
            // Copy it, because a replay of the log needs the original.
            std::fs::copy(backup, merged).map_err(|error| io_fault(merged, &error))?;
            adoption.file
        } else {
            let restore = op.and_then(Restore::from_op).ok_or_else(malformed)?;
            let past = self.claim(item, restore.file)?;
            let quota = transaction.limits.pages;
            let rules = item.stamp.rules;
            merge(&self.path, &past, &restore.tables, quota, rules, merged)?;
            restore.file
        };
        let outcome = SqlOutcome::Committed(vec![OpDone {
            kind: OpKind::Own,
            rows_affected: 0,
            last_insert_id: item.stamp.clock.0.cast_signed(),
            rows: None,
        }]);
        let mut mark = self.mark;
        let applied = advance_mark(&mut mark, item, file.sum, outcome, Duration::ZERO);
        self.install(merged, mark)?;
        Ok(applied)
    }

    /// Finds the file that an entry names, unless it is outdated.
    fn claim(&self, item: &Item<'_>, file: RestoreFile) -> Result<PathBuf, RestoreError> {
        if item.stamp.clock > file.expires {
            let message = "the restore took too long, or the nodes' clocks differ; nothing changed";
            return Err(SqlError::new(SqlCode::DeadlineExceeded, message).into());
        }
        if file.version != scrub_version(&self.path)? {
            let message = "the database was scrubbed during the restore; nothing was restored";
            return Err(SqlError::invalid(message).into());
        }
        let database = &item.transaction.database;
        Ok(claim_restore_file(&self.path, database, file, item.index)?)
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
