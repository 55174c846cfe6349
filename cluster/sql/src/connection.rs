//! A connection on which a tenant's statements are sandboxed and deterministic. It sets up the limits, authorizer,
//! functions, clock and step budget.
//!
//! An entry runs on one thread, because the clock is thread-local:
//!
//! ```text
//! begin_entry(stamp, limits)
//!   internal("UPDATE _orama_state …"), internal("SAVEPOINT …")
//!   per statement: prepare, bind, run_tenant(|| …), verify_statement, flush_search
//!   verify_entry                       before the savepoint is released
//!   internal("RELEASE …") or internal("ROLLBACK TO …")
//!   settle_foreign_keys
//! end_entry
//! ```
//!
//! Between `begin_…` and `end_…`, every statement except [`Connection::internal`] is authorized as a tenant's. Outside,
//! everything is allowed. A read calls `begin_read`, `prepare`, `run_tenant` and `end_read`.

mod budget;
mod changes;
mod counters;
mod expansion;
mod failure;
mod inline;
mod private;
mod scope;
mod search;
mod setup;
mod table_use;
#[cfg(test)]
mod tests;
mod verify;

pub(crate) use self::counters::{Counter, SAVED_COUNTERS};
pub(crate) use self::table_use::SchemaObject;

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use orama_proto::limits::SQL_STATEMENT_MAX_BYTES;
use orama_proto::sql::{SqlCode, SqlError, SqlHint, SqlRules};
use parking_lot::Mutex;
use rusqlite::StatementStatus;

use self::budget::Shared;
use self::changes::Changes;
use super::authorizer::{self, FirstWord, Mode};
use super::dump::sql_statements;
use super::functions::Generator;
use super::raw::ScratchLimits;
use super::statements::StatementTiming;
use super::{EngineFault, meter, own_tables, raw};

/// The table that stores a file's applied index and hash. Tenants cannot access it.
pub(super) const STATE_TABLE: &str = "_orama_state";

/// Bytes of one page of every database.
pub(super) const PAGE_BYTES: u64 = 4096;
/// The memory for sorts and intermediate results of a transaction or a read. The excess spills to disk.
pub(super) const SCRATCH_MEMORY_MAX: u64 = 64 << 20;
/// The limit for sorts and intermediate results in memory and on disk together. Before [`SqlRules::LargeSorts`], a
/// transaction cannot spill.
pub(super) const SCRATCH_MAX: u64 = 1 << 30;
/// The memory for large values and buffers of a write statement. Like the other limits here, it decides which
/// statements fail, so changing it changes the replicated state machine.
pub(super) const MEMORY_WRITE_MAX: u64 = 128 << 20;
/// The same for a query. All reads of the process together are limited by [`raw::READS_MAX`].
pub(super) const MEMORY_READ_MAX: u64 = 64 << 20;
/// The memory for original pages that a transaction keeps for rollback.
pub(super) const UNDO_MAX: u64 = 128 << 20;

/// Why a statement did not succeed.
#[derive(Debug, derive_more::From)]
pub(super) enum Failure {
    /// The statement fails in the same way on every replica.
    Statement(SqlError),
    /// Only this replica failed.
    Fault(EngineFault),
}

impl Failure {
    /// Converts an internal statement's failure to a replica fault, because internal statements are always valid.
    pub(super) fn into_fault(self) -> EngineFault {
        match self {
            Self::Fault(fault) => fault,
            Self::Statement(error) => EngineFault::Io(error.message),
        }
    }
}

/// A fully configured connection.
pub(super) struct Connection {
    conn: crate::file_swap::OpenFile,
    shared: Arc<Shared>,
    changes: Arc<Mutex<Changes>>,
    generator: Arc<Mutex<Generator>>,
    /// The authorizer mode for tenants' statements.
    tenant: Mode,
    /// The page quota that is set at present.
    pages: Cell<u32>,
    /// Whether the current entry has turned foreign keys off.
    foreign_keys_off: Cell<bool>,
    /// Whether the vector functions are installed.
    has_vectors: Cell<bool>,
    scratch: RefCell<Arc<raw::Scratch>>,
    /// The directory of the database, for sorts that do not fit into memory.
    dir: Option<Arc<Path>>,
    /// How much memory a statement may hold.
    memory: Cell<raw::Allowance>,
    /// Why the last statement was denied memory.
    denied: Cell<Option<raw::Denied>>,
    /// Caches the token-prefixed text of each internal statement.
    texts: RefCell<HashMap<&'static str, Arc<str>>>,
    /// The timings since the last `take_timings`, and whether they are recorded.
    timings: RefCell<Vec<StatementTiming>>,
    records_timings: Cell<bool>,
    /// The expanded sizes of views and of accepted statements.
    expansion_cache: RefCell<expansion::ExpansionCache>,
    /// For a private connection: the writer's count of schema changes, and the schema version of its last snapshot.
    seen_schema: Cell<Option<(u64, i64)>>,
}

impl Connection {
    /// Frees the cached pages.
    pub(super) fn release_cache(&self) {
        // It fails only for a connection that is closed.
        let _ = self.conn.release_memory();
    }

    /// The raw connection, for uncached internal statements. During an entry or a read they have only a tenant's
    /// permissions.
    pub(super) fn sql(&self) -> &rusqlite::Connection {
        &self.conn
    }
    /// Sets a deadline for internal statements, on a connection that applies no entries.
    pub(super) fn interrupt_at(&self, deadline: std::time::Instant) {
        self.shared.interrupt_at(deadline);
    }
    /// Whether the file was replaced since it was opened.
    pub(super) fn is_stale(&self) -> bool {
        self.conn.is_stale()
    }
    /// Runs an internal statement without authorization. It is cached separately from tenants' statements.
    pub(super) fn internal(
        &self,
        sql: &'static str,
        params: &[&dyn rusqlite::ToSql],
    ) -> Result<usize, Failure> {
        let _open = self.shared.mode(Mode::Open);
        self.conn
            .prepare_cached(&self.text(sql))
            .and_then(|mut statement| statement.execute(params))
            .map_err(|error| self.failure(error))
    }
    /// Runs an internal query, and visits its rows for as long as `visit` returns true.
    fn each_internal_row(
        &self,
        sql: &'static str,
        mut visit: impl FnMut(&rusqlite::Row<'_>) -> rusqlite::Result<bool>,
    ) -> Result<(), Failure> {
        let _open = self.shared.mode(Mode::Open);
        let mut run = || -> rusqlite::Result<()> {
            let mut statement = self.conn.prepare_cached(&self.text(sql))?;
            let mut rows = statement.raw_query();
            while let Some(row) = rows.next()?
                && visit(row)?
            {}
            Ok(())
        };
        run().map_err(|error| self.failure(error))
    }
    /// Prefixes an internal statement with a secret token, so that no tenant's text matches its cache entry.
    fn text(&self, sql: &'static str) -> Arc<str> {
        let mut texts = self.texts.borrow_mut();
        let text = texts
            .entry(sql)
            .or_insert_with(|| format!("/*{:032x}*/ {sql}", setup::token()).into());
        Arc::clone(text)
    }
    /// Prepares and caches a tenant's statement. The text must contain exactly one statement.
    pub(super) fn prepare(&self, sql: &str) -> Result<rusqlite::CachedStatement<'_>, Failure> {
        let word = self.check_text(sql)?;
        // Flush the cache after a schema change. A stale statement would recompile while it runs, and use up steps only
        // on the replicas that had cached it.
        if self.shared.schema_changed() {
            self.conn.flush_prepared_statement_cache();
        }
        if word == FirstWord::Alter && self.tenant == Mode::Write {
            let called = expansion::called_functions(sql);
            authorizer::check_alter_functions(&called).map_err(SqlError::invalid)?;
            self.forget_views()?;
        }
        let literal_bytes = self.check_expansion(sql)?;
        self.denied.set(None);
        self.shared.prepare(word);
        self.shared.record_value_size(literal_bytes);
        let _tenant = self.shared.mode(self.tenant);
        let statement = self.conn.prepare_cached(sql);
        self.shared.prepared();
        let statement = statement.map_err(|error| match sql_statements(sql).nth(1) {
            // The second statement may have failed to compile only because the first has not run.
            Some(_) => Failure::Statement(failure::multiple_statements()),
            None => self.failure(error),
        })?;
        if self.begins_search() {
            drop(statement);
            // FTS5's internal statements must cost the same, whichever views the connection had already resolved.
            self.reload_and_charge()?;
            return self.prepare(sql);
        }
        // The budget counts from here, whether the statement ran before or not.
        statement.reset_status(StatementStatus::VmStep);
        Ok(statement)
    }
    /// Prepares a platform statement, which is cached separately from tenants' statements. Run it under
    /// [`Self::as_platform`].
    pub(super) fn prepare_platform(
        &self,
        sql: &str,
    ) -> Result<rusqlite::CachedStatement<'_>, Failure> {
        if self.shared.schema_changed() {
            self.conn.flush_prepared_statement_cache();
        }
        if self.tenant == Mode::Read {
            // This starts the read's snapshot. Without one, SQLite gives up if the schema changes twice while it
            // compiles. What a reader learns about inline reads also belongs to one version of the schema.
            self.refresh_expansion_cache()?;
        }
        self.denied.set(None);
        self.shared.prepare(FirstWord::Other);
        let _open = self.as_platform();
        let statement = self.conn.prepare_cached(&Self::platform_text(sql));
        self.shared.prepared();
        let statement = statement.map_err(|error| self.failure(error))?;
        statement.reset_status(StatementStatus::VmStep);
        Ok(statement)
    }
    /// The text under which a platform statement is cached, and which no tenant can guess.
    pub(super) fn platform_text(sql: &str) -> String {
        format!("/*{:032x}*/ {sql}", setup::token())
    }
    /// Disables authorization until the guard is dropped.
    pub(super) fn as_platform(&self) -> impl Drop + use<'_> {
        self.shared.mode(Mode::Open)
    }
    /// Creates the platform's tables if they are missing.
    pub(super) fn create_platform_tables(&self, rules: SqlRules) -> Result<(), Failure> {
        // Sets are created in order, so the newest one proves all. This saves several lookups in each small commit.
        if rules >= SqlRules::DurableObjects
            && let Some(newest) = own_tables::sets(rules).last()
            && self.exists(newest.first).is_ok_and(|exists| exists)
        {
            return Ok(());
        }
        for set in own_tables::sets(rules) {
            let exists = self.exists(set.first);
            if exists.map_err(|error| self.failure(error))? {
                continue;
            }
            for text in set.create_statements() {
                self.internal(text, &[])?;
            }
            // Reload the schema, as after a tenant's schema change.
            self.shared.invalidate_schema();
        }
        Ok(())
    }
    /// Whether there is a table or an index of this name.
    fn exists(&self, name: &str) -> rusqlite::Result<bool> {
        if self.conn.table_exists(None::<&str>, name)? {
            return Ok(true);
        }
        let _open = self.shared.mode(Mode::Open);
        let sql = self.text("SELECT EXISTS (SELECT 1 FROM pragma_index_info(?1))");
        let mut statement = self.conn.prepare_cached(&sql)?;
        statement.query_row([name], |row| row.get(0))
    }
    /// Reloads the schema before an ALTER, which visits all views. A connection that has already resolved a view's
    /// columns would otherwise need fewer steps and less memory.
    fn forget_views(&self) -> Result<(), Failure> {
        let _open = self.shared.mode(Mode::Open);
        self.reload_schema().map_err(|error| self.failure(error))?;
        let pages = self
            .conn
            .query_row("PRAGMA page_count", [], |row| row.get::<_, i64>(0))
            .map_err(|error| self.failure(error))?;
        self.shared
            .set_altered_pages(u64::try_from(pages).unwrap_or(0));
        Ok(())
    }
    fn reload_and_charge(&self) -> Result<(), Failure> {
        let _open = self.shared.mode(Mode::Open);
        self.reload_schema().map_err(|error| self.failure(error))?;
        self.charge_schema()
    }
    /// Charges a step per byte of the schema, as a schema change does.
    pub(super) fn charge_schema(&self) -> Result<(), Failure> {
        let _open = self.shared.mode(Mode::Open);
        let sql = "SELECT sum(length(sql)) FROM main.sqlite_schema";
        let bytes = self.conn.query_row(sql, [], |row| row.get::<_, i64>(0));
        self.charge_steps(bytes.map_err(|error| self.failure(error))?.unsigned_abs())
    }
    fn reload_schema(&self) -> rusqlite::Result<()> {
        self.conn.flush_prepared_statement_cache();
        self.conn.execute_batch("PRAGMA writable_schema=RESET")
    }
    /// Records the size of an argument of the last prepared statement.
    pub(super) fn record_value_size(&self, bytes: usize) {
        self.shared.record_value_size(bytes);
    }
    /// Checks a statement's text before SQLite sees it.
    fn check_text(&self, sql: &str) -> Result<FirstWord, SqlError> {
        if sql.len() > SQL_STATEMENT_MAX_BYTES {
            return Err(SqlError::new(
                SqlCode::PayloadTooLarge,
                format!(
                    "sql: {} bytes, a statement may have at most {SQL_STATEMENT_MAX_BYTES}",
                    sql.len()
                ),
            ));
        }
        if sql.contains('\0') {
            return Err(SqlError::invalid("sql: it holds a NUL character"));
        }
        let Some(word) = FirstWord::first(sql) else {
            return Err(SqlError::invalid("sql: there is no statement in it"));
        };
        match word {
            FirstWord::Vacuum => Err(SqlError::invalid(
                "VACUUM is not allowed: the node keeps the file itself",
            )),
            FirstWord::Explain if self.tenant == Mode::Write => Err(Self::no_explain()),
            word => Ok(word),
        }
    }
    pub(super) fn no_explain() -> SqlError {
        SqlError::invalid("EXPLAIN is not allowed in a write").with_hint(SqlHint::Query)
    }
    /// Whether the last statement exceeded the limit of scratch files.
    pub(super) fn scratch_exhausted(&self) -> bool {
        self.scratch.borrow().exhausted().is_some()
    }
    /// Runs (steps) a tenant's statement, and counts its steps and memory against the limits.
    pub(super) fn run_tenant<T>(&self, run: impl FnOnce() -> T) -> T {
        let _counting = self.shared.count();
        self.scratch.borrow().clear_denial();
        let (result, denied) = raw::watch(self.memory.get(), run);
        self.denied.set(denied);
        result
    }
    /// Turns the recording of statement timings on or off.
    pub(super) fn record_timings(&self, on: bool) {
        self.records_timings.set(on);
    }
    /// Records the timing of a tenant's statement, even if it failed.
    pub(super) fn add_timing(
        &self,
        sql: &str,
        statement: &rusqlite::Statement<'_>,
        started_at: Instant,
    ) {
        let scanned_rows = statement.reset_status(StatementStatus::FullscanStep);
        if self.records_timings.get() {
            let scanned_rows = u64::try_from(scanned_rows).unwrap_or(0);
            let timings = StatementTiming::new(sql, started_at.elapsed(), scanned_rows);
            self.timings.borrow_mut().push(timings);
        }
    }
    pub(super) fn take_timings(&self) -> Vec<StatementTiming> {
        self.timings.take()
    }
    /// Takes the sum of row changes since it was last taken (see `effects`).
    pub(super) fn take_effects(&self) -> u128 {
        self.changes.lock().take()
    }
    /// Call this after a whole transaction was rolled back, so that the next entry reloads the schema and statistics.
    pub(super) fn rolled_back(&self) {
        // Make the next entry set the quota again: SQLite never sets it below the file's size, which may have shrunk.
        self.pages.set(0);
        self.shared.invalidate_schema();
    }
    /// Whether the current or last entry may have changed the schema or the statistics.
    pub(super) fn changed_schema(&self) -> bool {
        self.shared.schema_changed()
    }
    /// Call this after a rollback to a savepoint, or a failed statement. SQLite restores its cached schema by itself
    /// only if we have not reloaded it since the change.
    pub(super) fn rolled_back_partly(&self) -> Result<(), Failure> {
        if self.changed_schema() {
            self.reload_and_charge()?;
        }
        Ok(())
    }
    /// Whether SQLite has ended the transaction by itself (autocommit is on).
    pub(super) fn is_autocommit(&self) -> bool {
        self.conn.is_autocommit()
    }
}
