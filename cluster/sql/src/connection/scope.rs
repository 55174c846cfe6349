//! Begins and ends entries and reads: sets their clock, seed and limits, and resets the state of earlier entries.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use orama_proto::sql::{SqlLimits, SqlRules, Stamp};
use rusqlite::config::DbConfig;
use rusqlite::limits::Limit;

use super::{Connection, Mode, SCRATCH_MAX, SCRATCH_MEMORY_MAX, UNDO_MAX, failure, setup};
use crate::EngineFault;
use crate::raw::{self, ScratchLimits};

impl Connection {
    /// Starts a log entry with its clock, random seed and step budget. Resets all connection state through which a
    /// statement could observe earlier entries.
    pub(crate) fn begin_entry(&self, stamp: &Stamp, limits: &SqlLimits) -> Result<(), EngineFault> {
        let fault = |error| self.failure(error).into_fault();
        self.enter_thread(stamp, self.scratch_of_entry(stamp.rules));
        self.denied.set(None);
        if self.foreign_keys_off.get() {
            self.enforce_foreign_keys(true)?;
        }
        let limits_analyze = stamp.rules >= SqlRules::Objects;
        self.shared.limits_analyze.store(limits_analyze, Relaxed);
        let used_search = self.shared.search.begin_entry(stamp.rules);
        if self.shared.take_schema_changed() || used_search {
            // The cached schema (such as statistics of dropped indexes) may differ from a new connection's, and both
            // must choose the same plans.
            self.reload_schema().map_err(fault)?;
            self.expansion_cache.take();
        }
        if self.pages.get() != limits.pages {
            let pragma = format!("PRAGMA max_page_count={}", limits.pages.max(1));
            let set = self.conn.query_row(&pragma, [], |row| row.get::<_, i64>(0));
            set.map_err(fault)?;
            self.pages.set(limits.pages);
        }
        raw::set_last_insert_rowid(&self.conn, 0);
        self.generator.lock().seed(stamp.seed);
        self.changes.lock().begin(stamp.rules);
        self.limit_programs(setup::INSTRUCTIONS_MAX)
            .map_err(fault)?;
        self.shared.begin_entry(limits.steps);
        Ok(())
    }

    /// Sets this thread's clock and scratch limits for an entry.
    pub(super) fn enter_thread(&self, stamp: &Stamp, scratch: ScratchLimits) {
        raw::set_clock(Some(
            i64::try_from(stamp.clock.0 / 1000).unwrap_or(i64::MAX),
        ));
        raw::take_disk_full();
        raw::take_failed_allocation();
        *self.scratch.borrow_mut() = raw::limit_scratch(scratch);
    }

    pub(super) fn leave_thread(&self) {
        raw::set_clock(None);
        *self.scratch.borrow_mut() = raw::limit_scratch(ScratchLimits::none(self.dir.clone()));
    }

    /// Installs or removes the vector functions before an entry begins. A change invalidates the schema, because SQLite
    /// resolves functions when it loads the schema.
    pub(crate) fn offer_vectors(&self, is_offered: bool) -> Result<(), EngineFault> {
        let changed = match (self.has_vectors.get(), is_offered) {
            (false, true) => crate::functions::vector::install(&self.conn),
            (true, false) => crate::functions::vector::remove(&self.conn),
            _ => return Ok(()),
        };
        changed.map_err(|error| failure::open_fault(&error))?;
        self.has_vectors.set(is_offered);
        self.shared.invalidate_schema();
        Ok(())
    }

    pub(super) fn scratch_of_entry(&self, rules: SqlRules) -> ScratchLimits {
        let sorts_on_disk = rules >= SqlRules::LargeSorts;
        ScratchLimits {
            all: if sorts_on_disk {
                SCRATCH_MAX
            } else {
                SCRATCH_MEMORY_MAX
            },
            memory: SCRATCH_MEMORY_MAX,
            journal: UNDO_MAX,
            read: false,
            dir: self.dir.clone(),
        }
    }

    fn limit_programs(&self, instructions: i32) -> rusqlite::Result<()> {
        let limit = Limit::SQLITE_LIMIT_VDBE_OP;
        self.conn.set_limit(limit, instructions).map(drop)
    }

    /// Ends an entry. Internal statements then use the system clock and have no budget.
    pub(crate) fn end_entry(&self) {
        self.shared.end();
        // This fails only on a closed connection.
        let _ = self.limit_programs(i32::MAX);
        self.leave_thread();
    }

    /// Turns foreign keys on or off until the next entry. The PRAGMA has no effect inside a transaction. Violations
    /// that were already counted still fail the entry.
    pub(crate) fn enforce_foreign_keys(&self, on: bool) -> Result<(), EngineFault> {
        self.conn
            .set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY, on)
            .map_err(|error| failure::open_fault(&error))?;
        // Flush the cache, because foreign key checks are compiled into statements. A stale statement would recompile
        // while it runs, and use up steps only on the replicas that had cached it.
        self.conn.flush_prepared_statement_cache();
        self.foreign_keys_off.set(!on);
        Ok(())
    }

    /// Ends an entry's `PRAGMA defer_foreign_keys` and resets SQLite's violation count, after [`Self::verify_entry`]
    /// has read it. SQLite does both only at COMMIT, but other entries may share the transaction. With orphan rows from
    /// an entry without foreign keys, the count can even be negative, which COMMIT would reject.
    pub(crate) fn settle_foreign_keys(&self) -> Result<(), EngineFault> {
        let _open = self.shared.mode(Mode::Open);
        // Only compile the PRAGMA, which is enough to apply it. Running it would invalidate all cached statements.
        self.conn
            .prepare("PRAGMA defer_foreign_keys=OFF")
            .map(drop)
            .map_err(|error| failure::open_fault(&error))
    }

    /// Starts a read, whose statements are interrupted at the deadline or when `cancelled` is set.
    pub(crate) fn begin_read(&self, deadline: Instant, cancelled: Arc<AtomicBool>) {
        raw::set_clock(None);
        raw::take_disk_full();
        raw::take_failed_allocation();
        *self.scratch.borrow_mut() = raw::limit_scratch(ScratchLimits {
            all: SCRATCH_MAX,
            memory: SCRATCH_MEMORY_MAX,
            journal: SCRATCH_MEMORY_MAX,
            read: true,
            dir: self.dir.clone(),
        });
        let _ = self.limit_programs(setup::INSTRUCTIONS_MAX);
        self.generator.lock().seed_from_entropy();
        self.shared.begin_read(deadline, cancelled);
    }

    pub(crate) fn end_read(&self) {
        self.shared.end();
        let _ = self.limit_programs(i32::MAX);
        *self.scratch.borrow_mut() = raw::limit_scratch(ScratchLimits::none(self.dir.clone()));
    }
}
