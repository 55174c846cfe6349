//! Opens private transactions on the file that is live now.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use orama_proto::sql::{CommitCheck, DatabaseId, SqlLimits, SqlOp, Stamp};

use super::durability::LOG_WARN_BYTES;
use super::slot::Slot;
use super::{Databases, Fenced};
use crate::private::{Private, PrivateError};
use crate::{EngineFault, StatementResult};

/// A transaction on a snapshot of one replica, whose changes nobody else sees. Its methods block.
pub struct PrivateTransaction {
    slot: Arc<Slot>,
    private: Private,
    /// The last applied entry when it began.
    applied: u64,
}

impl Databases {
    /// Begins a transaction in a database that exists. Its statements see the clock and seed of `stamp`.
    pub fn begin_private(
        &self,
        id: &DatabaseId,
        stamp: Stamp,
        limits: &SqlLimits,
    ) -> Result<Result<PrivateTransaction, Fenced>, EngineFault> {
        self.check_open()?;
        let fenced = |why: String| {
            let id = id.clone();
            Ok(Err(Fenced { id, why }))
        };
        let Some(slot) = self.table.get(id).filter(|slot| slot.info.lock().named) else {
            return fenced("it was deleted".into());
        };
        if let Err(why) = self.ready(&slot)? {
            return fenced(why);
        }
        let (schema_changes, applied) = {
            let info = slot.info.lock();
            (info.schema_changes, info.mark.applied)
        };
        let begun = self
            .readers
            .take_private(&slot)
            .and_then(|conn| Private::begin(conn, schema_changes, stamp, limits));
        // The snapshot may lack the write-ahead log of a file that was removed meanwhile.
        if slot.retired() {
            drop(begun);
            Self::wait_until_removed(&slot);
            return fenced("its file was replaced".into());
        }
        let private = begun?;
        Ok(Ok(PrivateTransaction {
            slot,
            private,
            applied,
        }))
    }

    /// Discards a transaction whose last call has succeeded, and keeps its connection for the next.
    pub fn end_private(&self, transaction: PrivateTransaction) {
        if let Some(conn) = transaction.private.end() {
            self.readers.keep_private(transaction.slot, conn);
        }
    }
}

impl PrivateTransaction {
    /// Runs ops up to the first that fails. After an `Err`, the transaction can only be dropped.
    pub fn run(
        &mut self,
        ops: &[SqlOp],
        deadline: Instant,
        cancelled: &Arc<AtomicBool>,
    ) -> Result<Vec<StatementResult>, PrivateError> {
        let results = self.private.run(ops, deadline, cancelled);
        let timings = self.private.take_timings();
        self.slot.statements.lock().add(timings);
        results
    }

    /// Whether its snapshot keeps a write-ahead log from being truncated that has already grown far too long.
    pub fn blocks_long_log(&self) -> bool {
        let info = self.slot.info.lock();
        info.blocked > 0 && info.log_bytes >= LOG_WARN_BYTES && info.mark.applied > self.applied
    }

    /// Whether a statement that can write has run.
    pub fn has_written(&self) -> bool {
        self.private.has_written()
    }

    /// What the entry of the statements so far must end with.
    pub fn commit_check(&self) -> CommitCheck {
        self.private.commit_check()
    }
}
