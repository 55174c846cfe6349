//! One connection to a database file, set up so that a tenant's statements can
//! do no harm and do the same everywhere: limits, authorizer, functions, clock, step budget.
//!
//! How to run an entry (all on one thread, the clock is the thread's):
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
//! Between `begin_…` and `end_…` whatever is prepared is judged as a tenant's, but for [`Connection::internal`].
//! Outside of them, everything is allowed. Reads: `begin_read`, prepare and step (also in `run_tenant`), `end_read`.

mod budget;
mod changes;
mod expansion;
mod failure;
mod inline;
mod search;
mod setup;
#[cfg(test)]
mod tests;

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use orama_proto::limits::SQL_STATEMENT_MAX_BYTES;
use orama_proto::sql::{SqlCode, SqlError, SqlHint, SqlLimits, SqlRules, Stamp};
use parking_lot::Mutex;
use rusqlite::StatementStatus;
use rusqlite::config::DbConfig;
use rusqlite::limits::Limit;

use self::budget::Shared;
use self::changes::Changes;
use super::authorizer::{self, FirstWord, Mode};
use super::dump::sql_pieces;
use super::functions::Generator;
use super::raw::{RowChange, RowObserver as _, ScratchLimits};
use super::statements::Ran;
use super::{EngineFault, meter, own_tables, raw};

/// The table in which a file says how far it is. Tenants cannot name it.
pub(super) const STATE_TABLE: &str = "_orama_state";

/// Bytes of one page of every database.
pub(super) const PAGE_BYTES: u64 = 4096;
/// Bytes that sorts and results in between of a transaction, or of the queries of one read, may hold in memory
/// at a time. What is more goes to the disk.
pub(super) const SCRATCH_MEMORY_MAX: u64 = 64 << 20;
/// Bytes that they may hold in all. By rules before [`SqlRules::LargeSorts`] a transaction has what fits into memory.
pub(super) const SCRATCH_MAX: u64 = 1 << 30;
/// Bytes that a statement of a transaction may hold in large values and buffers at a time. Which statement
/// is refused follows from it, as from all of these: other numbers make another state machine.
pub(super) const MEMORY_WRITE_MAX: u64 = 128 << 20;
/// The same for a query. All reads of the process together are limited by [`raw::READS_MAX`].
pub(super) const MEMORY_READ_MAX: u64 = 64 << 20;
/// Bytes of old pages that a transaction may keep in memory to be able to go back.
pub(super) const UNDO_MAX: u64 = 128 << 20;

/// Why a statement did not succeed.
#[derive(Debug)]
pub(super) enum Failure {
    /// The statement is to blame: it fails like this on every replica.
    Statement(SqlError),
    /// The replica is to blame.
    Fault(EngineFault),
}

impl From<EngineFault> for Failure {
    fn from(fault: EngineFault) -> Self {
        Self::Fault(fault)
    }
}

/// A connection with everything installed.
pub(super) struct Connection {
    conn: rusqlite::Connection,
    shared: Arc<Shared>,
    changes: Arc<Mutex<Changes>>,
    generator: Arc<Mutex<Generator>>,
    /// By which rules statements of tenants are judged.
    tenant: Mode,
    /// The page quota that is set at present.
    pages: Cell<u32>,
    /// Whether foreign keys are not enforced, for the entry that runs.
    unchecked: Cell<bool>,
    /// Whether the vector functions are installed.
    has_vectors: Cell<bool>,
    scratch: RefCell<Arc<raw::Scratch>>,
    /// The directory of the database, for sorts that do not fit into memory.
    dir: Option<Arc<Path>>,
    /// How much memory a statement may hold.
    memory: Cell<raw::Allowance>,
    /// Why the statement that ran last got no more memory.
    denied: Cell<Option<raw::Denied>>,
    /// This engine's statements with the token, by their texts.
    texts: RefCell<HashMap<&'static str, Arc<str>>>,
    /// What statements took since this was last taken, and whether it is noted.
    ran: RefCell<Vec<Ran>>,
    notes: Cell<bool>,
    /// What is known of views, and which statements were found short enough.
    weighed: RefCell<expansion::ExpansionCache>,
}

impl Connection {
    /// Opens a file for applying; makes it when it is missing. WAL, synchronous=NORMAL, no
    /// automatic checkpoints, foreign keys on, our table there.
    pub(super) fn writer(path: &Path) -> Result<Self, EngineFault> {
        setup::writer(path)
    }
    /// Opens a file for reading only.
    pub(super) fn reader(path: &Path) -> Result<Self, EngineFault> {
        setup::reader(path)
    }
    /// A reader of a database that has nothing in it (in memory).
    pub(super) fn empty() -> Result<Self, EngineFault> {
        setup::empty()
    }
    /// For statements of this engine that no tenant's text can coincide with: outside of entries and reads
    /// (inside them only what tenants may do), uncached.
    pub(super) fn sql(&self) -> &rusqlite::Connection {
        &self.conn
    }
    /// The connection itself, to replace what the database has.
    pub(super) fn sql_mut(&mut self) -> &mut rusqlite::Connection {
        &mut self.conn
    }
    /// Runs a statement of this engine (authorizer open, cached apart from tenants' statements).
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
    /// The text of a statement of this engine, with the token that no tenant knows.
    fn text(&self, sql: &'static str) -> Arc<str> {
        let mut texts = self.texts.borrow_mut();
        let text = texts.entry(sql);
        let text = text.or_insert_with(|| format!("/*{:032x}*/ {sql}", setup::token()).into());
        Arc::clone(text)
    }
    /// Prepares a tenant's statement (cached). Refuses more than one statement, and none.
    pub(super) fn prepare(&self, sql: &str) -> Result<rusqlite::CachedStatement<'_>, Failure> {
        let word = self.look_at(sql).map_err(Failure::Statement)?;
        // A statement compiled before the schema changed would be compiled again while it runs, on
        // account of the budget, and only where it was cached.
        if self.shared.schema_changed() {
            self.conn.flush_prepared_statement_cache();
        }
        if word == FirstWord::Alter && self.tenant == Mode::Write {
            let called = expansion::called(sql);
            authorizer::altering(&called)
                .map_err(|why| Failure::Statement(SqlError::invalid(why)))?;
            self.forget_views()?;
        }
        let literal = self.weigh(sql)?;
        self.denied.set(None);
        self.shared.prepare(word);
        self.shared.hold(literal);
        let _tenant = self.shared.mode(self.tenant);
        let statement = self.conn.prepare_cached(sql);
        self.shared.prepared();
        let statement = statement.map_err(|error| match sql_pieces(sql).nth(1) {
            // The second was compiled before the first had run, and failed of that.
            Some(_) => Failure::Statement(failure::several()),
            None => self.failure(error),
        })?;
        if self.begins_search() {
            drop(statement);
            self.reload_for_search()?;
            return self.prepare(sql);
        }
        // The budget counts from here, whether the statement ran before or not.
        statement.reset_status(StatementStatus::VmStep);
        Ok(statement)
    }
    /// Prepares a statement of the platform for an entry or a read (cached apart from tenants'). To be run
    /// while [`Self::as_platform`] holds.
    pub(super) fn prepare_platform(
        &self,
        sql: &str,
    ) -> Result<rusqlite::CachedStatement<'_>, Failure> {
        if self.shared.schema_changed() {
            self.conn.flush_prepared_statement_cache();
        }
        self.denied.set(None);
        self.shared.prepare(FirstWord::Other);
        let _open = self.as_platform();
        let text = format!("/*{:032x}*/ {sql}", setup::token());
        let statement = self.conn.prepare_cached(&text);
        self.shared.prepared();
        let statement = statement.map_err(|error| self.failure(error))?;
        statement.reset_status(StatementStatus::VmStep);
        Ok(statement)
    }
    /// The platform's statements run: nothing is judged until the answer is dropped.
    pub(super) fn as_platform(&self) -> impl Drop + use<'_> {
        self.shared.mode(Mode::Open)
    }
    /// Makes the platform's own tables, if they are not there yet.
    pub(super) fn make_own_tables(&self, rules: SqlRules) -> Result<(), Failure> {
        for set in own_tables::sets(rules) {
            if self
                .exists(set.first)
                .map_err(|error| self.failure(error))?
            {
                continue;
            }
            for text in set.making() {
                self.internal(text, &[])?;
            }
            // As after a tenant's change of the schema: what is in memory of it is loaded anew.
            self.shared.doubt_schema();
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
        let mut found = self.conn.prepare_cached(&sql)?;
        found.query_row([name], |row| row.get(0))
    }
    /// Before an ALTER, which goes through all views while it runs: a connection learns the columns of a view
    /// when it first needs them, and one that knows them already would do with fewer steps and less memory.
    fn forget_views(&self) -> Result<(), Failure> {
        let _open = self.shared.mode(Mode::Open);
        self.load_schema_anew()
            .map_err(|error| self.failure(error))?;
        let pages = self
            .conn
            .query_row("PRAGMA page_count", [], |row| row.get::<_, i64>(0))
            .map_err(|error| self.failure(error))?;
        self.shared.alters(u64::try_from(pages).unwrap_or(0));
        Ok(())
    }
    fn load_schema_anew(&self) -> rusqlite::Result<()> {
        self.conn.flush_prepared_statement_cache();
        self.conn.execute_batch("PRAGMA writable_schema=RESET")
    }
    /// The statement prepared last gets an argument of this many bytes.
    pub(super) fn hold(&self, bytes: usize) {
        self.shared.hold(bytes);
    }
    /// Checks a statement's text before SQLite sees it.
    fn look_at(&self, sql: &str) -> Result<FirstWord, SqlError> {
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
    /// Whether the last statement failed because scratch files may not be larger.
    pub(super) fn scratch_exhausted(&self) -> bool {
        self.scratch.borrow().exhausted().is_some()
    }
    /// From here on statements run as one entry of the log: clock, random numbers and steps are its.
    /// Everything that a statement could see of earlier entries in the connection is reset.
    pub(super) fn begin_entry(&self, stamp: &Stamp, limits: &SqlLimits) -> Result<(), EngineFault> {
        let fault = |error| match self.failure(error) {
            Failure::Fault(fault) => fault,
            Failure::Statement(error) => EngineFault::Io(error.message),
        };
        raw::set_clock(Some(
            i64::try_from(stamp.clock.0 / 1000).unwrap_or(i64::MAX),
        ));
        raw::take_disk_full();
        raw::take_failed_allocation();
        self.denied.set(None);
        *self.scratch.borrow_mut() = raw::limit_scratch(self.scratch_of_entry(stamp.rules));
        if self.unchecked.get() {
            self.enforce_foreign_keys(true)?;
        }
        let used_search = self.shared.search.begin_entry(stamp.rules);
        if self.shared.take_schema_changed() || used_search {
            // What is in memory of the schema (statistics of dropped indexes, say) may differ from
            // what a connection has that opens the file now: both have to plan alike.
            self.load_schema_anew().map_err(fault)?;
            self.weighed.take();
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
    /// Installs or removes the vector functions, before an entry begins. That entry reloads the schema, in which
    /// SQLite has resolved functions too.
    pub(super) fn offer_vectors(&self, is_offered: bool) -> Result<(), EngineFault> {
        let changed = match (self.has_vectors.get(), is_offered) {
            (false, true) => crate::functions::vector::install(&self.conn),
            (true, false) => crate::functions::vector::remove(&self.conn),
            _ => return Ok(()),
        };
        changed.map_err(|error| failure::opening(&error))?;
        self.has_vectors.set(is_offered);
        self.shared.doubt_schema();
        Ok(())
    }
    fn scratch_of_entry(&self, rules: SqlRules) -> ScratchLimits {
        let sorts_on_disk = rules >= SqlRules::LargeSorts;
        ScratchLimits {
            all: match sorts_on_disk {
                true => SCRATCH_MAX,
                false => SCRATCH_MEMORY_MAX,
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
    /// The entry ended; statements of this engine run on the machine's clock and without a budget.
    pub(super) fn end_entry(&self) {
        self.shared.end();
        // What it says: that the connection is closed, which it is not.
        let _ = self.limit_programs(i32::MAX);
        raw::set_clock(None);
        *self.scratch.borrow_mut() = raw::limit_scratch(ScratchLimits::none(self.dir.clone()));
    }
    /// Whether the entry's statements are held to foreign keys; `begin_entry` says yes. (The PRAGMA does
    /// nothing inside of a transaction. Violations that are counted by now still fail the entry.)
    pub(super) fn enforce_foreign_keys(&self, on: bool) -> Result<(), EngineFault> {
        self.conn
            .set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY, on)
            .map_err(|error| failure::opening(&error))?;
        // Whether keys are looked at is compiled in. What was compiled before would be compiled again
        // while it runs, on account of the budget, and only where it was cached.
        self.conn.flush_prepared_statement_cache();
        self.unchecked.set(!on);
        Ok(())
    }
    /// Ends what an entry began with `PRAGMA defer_foreign_keys`, and forgets the violations that SQLite has
    /// counted, after [`Self::verify_entry`] asked for them. SQLite does both at COMMIT only, and other entries
    /// may share the transaction. (Where rows are without their parent, which an entry without foreign
    /// keys can bring about, the count may even be below zero, which COMMIT would refuse.)
    pub(super) fn settle_foreign_keys(&self) -> Result<(), EngineFault> {
        let _open = self.shared.mode(Mode::Open);
        // It happens when the statement is compiled. Running it would make all others be compiled anew.
        self.conn
            .prepare("PRAGMA defer_foreign_keys=OFF")
            .map(drop)
            .map_err(|error| failure::opening(&error))
    }
    /// From here on statements are ended at the deadline, or when `cancelled`.
    pub(super) fn begin_read(&self, deadline: Instant, cancelled: Arc<AtomicBool>) {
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
    pub(super) fn end_read(&self) {
        self.shared.end();
        let _ = self.limit_programs(i32::MAX);
        *self.scratch.borrow_mut() = raw::limit_scratch(ScratchLimits::none(self.dir.clone()));
    }
    /// Runs (steps) a tenant's statement: only here an entry's steps and memory are counted.
    pub(super) fn run_tenant<T>(&self, run: impl FnOnce() -> T) -> T {
        let _counting = self.shared.count();
        self.scratch.borrow().forget_why();
        let (answer, denied) = raw::watch(self.memory.get(), run);
        self.denied.set(denied);
        answer
    }
    /// Whether it is noted from here on what statements take.
    pub(super) fn note_statements(&self, on: bool) {
        self.notes.set(on);
    }
    /// Notes what a tenant's statement took, whether it succeeded or not.
    pub(super) fn note(&self, sql: &str, statement: &rusqlite::Statement<'_>, begun: Instant) {
        let scanned = statement.reset_status(StatementStatus::FullscanStep);
        if self.notes.get() {
            let scanned = u64::try_from(scanned).unwrap_or(0);
            let ran = Ran::new(sql, begun.elapsed(), scanned);
            self.ran.borrow_mut().push(ran);
        }
    }
    pub(super) fn take_notes(&self) -> Vec<Ran> {
        self.ran.take()
    }
    /// To be asked after each statement that succeeded: whether it did something that the replicas
    /// could not all do alike after all, was denied memory and went on, or did more than it may since
    /// the last tick.
    pub(super) fn verify_statement(&self) -> Result<(), Failure> {
        let changes = self.changes.lock();
        if let Some(denied) = self.denied.take().filter(|_| !changes.largest_rowid) {
            return Err(Failure::Statement(self.out_of_memory(denied)));
        }
        if changes.lost {
            let what = "a changed row could not be read";
            return Err(Failure::Fault(EngineFault::Io(what.into())));
        }
        if changes.largest_rowid {
            return Err(Failure::Statement(failure::largest_rowid()));
        }
        if self.interrupted_search() {
            let error = SqlError::new(SqlCode::DeadlineExceeded, self.interrupted());
            return Err(Failure::Statement(error));
        }
        if self.tenant == Mode::Write && !meter::charge(0) {
            return Err(Failure::Statement(self.out_of_steps()));
        }
        Ok(())
    }
    /// To be asked after each statement that succeeded, once it is verified: sums up the rows of a table that
    /// it made from a SELECT, which SQLite reports to nobody as they come. That takes steps like any read.
    pub(super) fn observe_filled_table(&self) -> Result<(), Failure> {
        let Some(table) = self.shared.take_filled() else {
            return Ok(());
        };
        let _open = self.shared.mode(Mode::Open);
        let sql = format!("SELECT * FROM main.\"{}\"", table.replace('"', "\"\""));
        let mut statement = self.conn.prepare(&sql).map_err(|e| self.failure(e))?;
        self.run_tenant(|| {
            let columns = statement.column_count();
            let mut rows = statement.raw_query();
            while let Some(row) = rows.next()? {
                let values = (0..columns).map(|column| row.get_ref(column));
                self.changes.lock().row(&RowChange {
                    kind: b'I',
                    table: table.as_bytes(),
                    old_rowid: 0,
                    new_rowid: 0,
                    old: &[],
                    new: &values.collect::<Result<Vec<_>, _>>()?,
                });
            }
            Ok(())
        })
        .map_err(|error| self.failure(error))?;
        self.verify_statement()
    }
    /// To be asked before an entry's savepoint is released: foreign keys that are checked at the end of a
    /// transaction (the end of an entry; SQLite would ask at the end of the batch), and whether the
    /// schema refers to our table.
    pub(super) fn verify_entry(&self) -> Result<(), Failure> {
        self.verify_statement()?;
        if raw::foreign_keys_violated(&self.conn) {
            return Err(Failure::Statement(SqlError::new(
                SqlCode::ConstraintViolation,
                "FOREIGN KEY constraint failed",
            )));
        }
        if self.shared.schema_changed() && !self.schema_is_clean()? {
            return Err(Failure::Statement(SqlError::invalid(
                "names that begin with _orama_ are reserved, and so are columns like a:12, the names that SQLite makes up for equal ones: give each column a name of its own (AS)",
            )));
        }
        if self.shared.schema_changed() {
            self.weigh_schema()?;
        }
        Ok(())
    }
    /// Whether nothing but our tables has a reserved name, no foreign key refers to one, and no
    /// column has a name that SQLite drew at random (from the sixth equal one of a CREATE TABLE … AS on).
    /// The authorizer is told of neither (a table's new name, a key's target).
    fn schema_is_clean(&self) -> Result<bool, Failure> {
        let _open = self.shared.mode(Mode::Open);
        if !self.reserved_names_are_ours()? {
            return Ok(false);
        }
        let sql = "SELECT NOT EXISTS (
                SELECT 1 FROM main.sqlite_schema AS s, pragma_foreign_key_list(s.name) AS f
                WHERE s.type = 'table' AND f.\"table\" LIKE '\\_orama\\_%' ESCAPE '\\'
                UNION ALL
                SELECT 1 FROM main.sqlite_schema AS s, pragma_table_info(s.name) AS c
                WHERE s.type = 'table' AND s.rootpage <> 0 AND c.name GLOB '*:[0-9][0-9]*')";
        self.conn
            .prepare_cached(&self.text(sql))
            .and_then(|mut statement| statement.query_row([], |row| row.get(0)))
            .map_err(|error| self.failure(error))
    }
    fn reserved_names_are_ours(&self) -> Result<bool, Failure> {
        let sql = "SELECT name, sql FROM main.sqlite_schema
                WHERE name LIKE '\\_orama\\_%' ESCAPE '\\' AND name <> '_orama_state'";
        let ours = |row: &rusqlite::Row<'_>| {
            let (name, text): (String, Option<String>) = (row.get(0)?, row.get(1)?);
            Ok(own_tables::is_one(&name, text.as_deref()))
        };
        self.conn
            .prepare_cached(&self.text(sql))
            .and_then(|mut statement| {
                let mut found = statement.query_map([], ours)?;
                found.try_fold(true, |all, ours| Ok(all && ours?))
            })
            .map_err(|error| self.failure(error))
    }
    /// Takes the sum of row changes since it was last taken (see `effects`).
    pub(super) fn take_effects(&self) -> u128 {
        self.changes.lock().take()
    }
    /// A transaction was rolled back, with entries before the one that did it: what the connection
    /// remembers of their schema and statistics is loaded anew by the next entry.
    pub(super) fn rolled_back(&self) {
        // SQLite raises a quota below the file's size to that size, and the file may have shrunk since.
        self.pages.set(0);
        self.shared.doubt_schema();
    }
    /// Whether SQLite has ended the transaction by itself (autocommit is on).
    pub(super) fn transaction_gone(&self) -> bool {
        self.conn.is_autocommit()
    }
}
