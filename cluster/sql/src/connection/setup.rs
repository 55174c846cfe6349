//! Opens connections: settings, limits, callbacks.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use orama_proto::limits::{SQL_INTERACTIVE_MAX_BYTES, SQL_PARAMETERS_MAX, SQL_STATEMENT_MAX_BYTES};
use parking_lot::Mutex;
use rusqlite::config::DbConfig;
use rusqlite::limits::Limit;
use rusqlite::{Connection as Sqlite, OpenFlags};

use super::super::file_swap;
use super::super::functions::{self, Generator};
use super::budget::{Shared, TICK};
use super::changes::Changes;
use super::{
    Connection, EngineFault, MEMORY_READ_MAX, MEMORY_WRITE_MAX, Mode, PAGE_BYTES, ScratchLimits,
    failure, raw,
};

/// Prepared statements a connection keeps, tenants' and ours together.
const STATEMENT_CACHE_CAPACITY: usize = 64;
/// How long to wait for a lock of another connection (of a checkpoint, or of a recovery).
const BUSY_TIMEOUT: Duration = Duration::from_secs(30);
/// KiB of pages a connection caches.
const CACHE_KIB: i64 = 2048;

/// Internal statements need extra space for their token.
const TEXT_MAX: i64 = SQL_STATEMENT_MAX_BYTES as i64 + 1024;
/// The longest LIKE or GLOB pattern. One step may cost this times the text's length: up to a second for a crafted
/// megabyte.
pub(super) const PATTERN_MAX: i64 = 256;
/// The instruction limit of a compiled statement. SQLite doubles its buffer, so it fails at 1,376,256. The longest
/// ordinary statement has about 300,000, but a chain of generated columns doubles with each link. SQLite reports the
/// limit as "out of memory", which `raw::take_failed_allocation` distinguishes from a real shortage.
pub(super) const INSTRUCTIONS_MAX: i32 = 1_500_000;
/// Columns of a table, an index or a result.
const COLUMNS_MAX: i64 = 1000;
/// Tables, views, indexes and triggers together: every connection keeps them in memory.
const SCHEMA_MAX: i64 = 4000;
const TRIGGER_DEPTH_MAX: i64 = 32;
const ARGUMENTS_MAX: i64 = 200;
const COMPOUND_MAX: i64 = 200;

impl Connection {
    /// Opens or creates a file for writing, with WAL, synchronous=NORMAL, no automatic checkpoints, foreign keys and
    /// the state table.
    pub(crate) fn writer(path: &Path) -> Result<Connection, EngineFault> {
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_CREATE;
        open(path, flags, Mode::Write, |sqlite| {
            sqlite.pragma_update(None, "page_size", PAGE_BYTES as i64)?;
            sqlite.pragma_update(None, "journal_mode", "WAL")?;
            // A process crash loses nothing. After a power loss, the Raft log has the missing entries.
            sqlite.pragma_update(None, "synchronous", "NORMAL")?;
            sqlite.pragma_update(None, "wal_autocheckpoint", 0)?;
            // The plan must not depend on whether a statement was compiled before its arguments were known.
            sqlite.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
            sqlite.execute_batch(
                "BEGIN IMMEDIATE;
             CREATE TABLE IF NOT EXISTS _orama_state (
                 id INTEGER PRIMARY KEY CHECK (id = 1),
                 applied INTEGER NOT NULL,
                 hash BLOB NOT NULL,
                 version INTEGER NOT NULL);
             INSERT OR IGNORE INTO _orama_state VALUES (1, 0, zeroblob(16), 1);
             COMMIT;",
            )
        })
    }

    /// Connects a writer to the file that has replaced its own.
    pub(crate) fn reopen_writer(&mut self, path: &Path) -> Result<(), EngineFault> {
        let reopened = Self::writer(path)?;
        reopened.timings.swap(&self.timings);
        *self = reopened;
        Ok(())
    }

    /// Opens a file like a writer, but its changes stay in its cache. It cannot commit.
    pub(crate) fn private(path: &Path) -> Result<Connection, EngineFault> {
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE;
        let mut conn = open(path, flags, Mode::Write, |sqlite| {
            raw::make_private(sqlite);
            // Spilling fails, which is the limit. A larger `cache_size` would also change how statements sort.
            let pages = SQL_INTERACTIVE_MAX_BYTES as u64 / PAGE_BYTES;
            sqlite.pragma_update(None, "cache_spill", pages.cast_signed())?;
            // SQLite also takes that number's lowest byte for the switch.
            sqlite.pragma_update(None, "cache_spill", "ON")?;
            sqlite.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
            Ok(())
        })?;
        conn.memory.get_mut().kind = raw::StatementKind::Private;
        conn.record_timings(true);
        Ok(conn)
    }

    /// Opens a file for reading only.
    pub(crate) fn reader(path: &Path) -> Result<Connection, EngineFault> {
        let flags = OpenFlags::SQLITE_OPEN_READ_ONLY;
        open(path, flags, Mode::Read, |sqlite| {
            sqlite.pragma_update(None, "query_only", true)
        })
    }

    /// A reader of an empty in-memory database.
    pub(crate) fn empty() -> Result<Connection, EngineFault> {
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_CREATE;
        open(Path::new(":memory:"), flags, Mode::Read, |sqlite| {
            sqlite.pragma_update(None, "query_only", true)
        })
    }
}

fn open(
    path: &Path,
    flags: OpenFlags,
    tenant: Mode,
    prepare: impl FnOnce(&Sqlite) -> rusqlite::Result<()>,
) -> Result<Connection, EngineFault> {
    raw::register()?;
    raw::take_disk_full();
    raw::take_no_handles();
    let mut sqlite =
        file_swap::open(path, flags, BUSY_TIMEOUT).map_err(|error| failure::open_fault(&error))?;
    let shared = Arc::new(Shared::new());
    let generator = Arc::new(Mutex::new(Generator::default()));
    let changes = Arc::new(Mutex::new(Changes::default()));
    let rowid_observer = Arc::clone(&changes);
    let set_up = |sqlite: &mut Sqlite| {
        if tenant == Mode::Write {
            sqlite.update_hook(Some(move |action, _: &str, table: &str, rowid| {
                let deleted = action == rusqlite::hooks::Action::SQLITE_DELETE;
                rowid_observer.lock().rowid(deleted, table, rowid);
            }))?;
            let guard = Arc::clone(&shared);
            sqlite.commit_hook(Some(move || guard.rejects_commit()))?;
        }
        settings(sqlite)?;
        prepare(sqlite)?;
        limits(sqlite)?;
        functions::install(sqlite, &generator)?;
        let authorizer = Arc::clone(&shared);
        sqlite.authorizer(Some(move |context: rusqlite::hooks::AuthContext<'_>| {
            authorizer.authorize(&context)
        }))?;
        let budget = Arc::clone(&shared);
        sqlite.progress_handler(
            i32::try_from(TICK).unwrap_or(i32::MAX),
            Some(move || budget.tick()),
        )
    };
    set_up(&mut sqlite.sqlite).map_err(|error| failure::open_fault(&error))?;
    let observer: Arc<Mutex<dyn raw::RowObserver>> = changes.clone();
    if !raw::observe_search(&sqlite, Arc::clone(&shared.search.connected))
        || (tenant == Mode::Write && !raw::install_patterns(&sqlite))
        || (tenant == Mode::Write && !raw::observe_rows(&sqlite, observer))
    {
        return Err(EngineFault::Io("no memory".into()));
    }
    let dir = path.parent().filter(|dir| dir.is_dir()).map(Arc::from);
    Ok(Connection {
        conn: sqlite,
        shared,
        changes,
        generator,
        tenant,
        pages: Cell::new(0),
        foreign_keys_off: Cell::new(false),
        has_vectors: Cell::new(true),
        scratch: RefCell::new(raw::limit_scratch(ScratchLimits::none(dir.clone()))),
        dir,
        memory: Cell::new(raw::Allowance {
            bytes: match tenant {
                Mode::Read => MEMORY_READ_MAX,
                _ => MEMORY_WRITE_MAX,
            },
            kind: match tenant {
                Mode::Read => raw::StatementKind::Read,
                _ => raw::StatementKind::Write,
            },
        }),
        denied: Cell::new(None),
        texts: RefCell::new(HashMap::new()),
        timings: RefCell::default(),
        records_timings: Cell::new(tenant == Mode::Read),
        expansion_cache: RefCell::default(),
        seen_schema: Cell::new(None),
    })
}

fn settings(sqlite: &Sqlite) -> rusqlite::Result<()> {
    sqlite.set_prepared_statement_cache_capacity(STATEMENT_CACHE_CAPACITY);
    for (config, on) in [
        (DbConfig::SQLITE_DBCONFIG_DEFENSIVE, true),
        (DbConfig::SQLITE_DBCONFIG_TRUSTED_SCHEMA, false),
        (DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY, true),
        (DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER, true),
        (DbConfig::SQLITE_DBCONFIG_ENABLE_VIEW, true),
        (DbConfig::SQLITE_DBCONFIG_DQS_DML, true),
        (DbConfig::SQLITE_DBCONFIG_DQS_DDL, true),
    ] {
        sqlite.set_db_config(config, on)?;
    }
    // "File" means our scratch files, which are bounded (see `raw`).
    sqlite.pragma_update(None, "temp_store", "FILE")?;
    sqlite.pragma_update(None, "mmap_size", 0)?;
    sqlite.pragma_update(None, "cache_size", -CACHE_KIB)?;
    sqlite.pragma_update(None, "cell_size_check", true)
}

fn limits(sqlite: &Sqlite) -> rusqlite::Result<()> {
    // VDBE_OP is for tenants' statements only: see `begin_entry`.
    for (limit, value) in [
        (Limit::SQLITE_LIMIT_LENGTH, functions::LENGTH_MAX as i64),
        (Limit::SQLITE_LIMIT_SQL_LENGTH, TEXT_MAX),
        (Limit::SQLITE_LIMIT_COLUMN, COLUMNS_MAX),
        (Limit::SQLITE_LIMIT_COMPOUND_SELECT, COMPOUND_MAX),
        (Limit::SQLITE_LIMIT_FUNCTION_ARG, ARGUMENTS_MAX),
        (Limit::SQLITE_LIMIT_ATTACHED, 0),
        (Limit::SQLITE_LIMIT_LIKE_PATTERN_LENGTH, PATTERN_MAX),
        (
            Limit::SQLITE_LIMIT_VARIABLE_NUMBER,
            SQL_PARAMETERS_MAX as i64,
        ),
        (Limit::SQLITE_LIMIT_TRIGGER_DEPTH, TRIGGER_DEPTH_MAX),
        (Limit::SQLITE_LIMIT_WORKER_THREADS, 0),
        (Limit::SQLITE_LIMIT_SCHEMA, SCHEMA_MAX),
    ] {
        sqlite.set_limit(limit, i32::try_from(value).unwrap_or(i32::MAX))?;
    }
    Ok(())
}

/// A secret random number of this process.
pub(super) fn token() -> u128 {
    static TOKEN: OnceLock<u128> = OnceLock::new();
    *TOKEN.get_or_init(functions::entropy)
}
