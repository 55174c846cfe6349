//! Runs one entry in several calls, on a connection that cannot commit. Each call may be on another thread.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use orama_proto::limits::SQL_INTERACTIVE_MAX_BYTES;
use orama_proto::sql::Stamp;

use super::{Connection, Failure};
use crate::raw::{self, ScratchLimits};
use crate::{EngineFault, meter};

/// The memory for original pages that savepoints keep.
const UNDO_MAX: u64 = 2 * SQL_INTERACTIVE_MAX_BYTES as u64;

impl Connection {
    pub(crate) fn is_private(&self) -> bool {
        self.memory.get().kind == raw::StatementKind::Private
    }

    /// Starts a snapshot, and lets the next entry reload the schema if the writer has changed it. `schema_changes` is the
    /// writer's count before this call. The schema version alone would miss `ANALYZE`, and the count a change that is
    /// being applied.
    pub(crate) fn begin_snapshot(&self, schema_changes: u64) -> Result<(), EngineFault> {
        self.internal("BEGIN IMMEDIATE", &[])
            .map_err(Failure::into_fault)?;
        let version = self.schema_version();
        let version = version.map_err(|error| self.failure(error).into_fault())?;
        let schema = Some((schema_changes, version));
        if self.seen_schema.replace(schema) != schema {
            self.shared.invalidate_schema();
        }
        Ok(())
    }

    /// Restores the entry's thread-local state on this thread.
    pub(crate) fn resume_entry(
        &self,
        stamp: &Stamp,
        steps_left: u64,
        deadline: Instant,
        cancelled: Arc<AtomicBool>,
    ) {
        self.enter_thread(
            stamp,
            ScratchLimits {
                journal: UNDO_MAX,
                read: true,
                ..self.scratch_of_entry(stamp.rules)
            },
        );
        meter::begin(steps_left);
        self.shared.interrupt_entry_at(deadline, cancelled);
    }

    /// Leaves this thread, and returns the steps that the entry has left.
    pub(crate) fn suspend_entry(&self) -> u64 {
        self.leave_thread();
        meter::left()
    }
}
