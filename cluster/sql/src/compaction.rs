//! Reclaims free space by rewriting a database without its free pages.
//!
//! SQLite's `VACUUM` may renumber rows that have no explicit rowid. `VACUUM INTO` preserves rowids, so a new file
//! is built and then replaces the old one.

use std::path::Path;
use std::time::Duration;

use rusqlite::{Connection as Sqlite, OpenFlags};

use super::connection::PAGE_BYTES;
use super::{Mark, file_swap, raw};

/// The platform's statement that compacts a database. It is alone in its transaction, and every replica runs it at the
/// same log index, because pages must stay identical. Since
/// [`SqlRules::LargeSorts`](orama_proto::sql::SqlRules::LargeSorts).
pub const COMPACT: &str = "VACUUM";
/// The page cache size during a compaction.
const CACHE_KIB: i64 = 8192;
/// How long to wait for a lock that another connection holds during recovery or while closing.
pub(super) const BUSY_TIMEOUT: Duration = Duration::from_secs(5);

/// The size of a database without its free pages, which is about the size of its rewritten file. 0 if it cannot be
/// read, because the rewrite then fails with a better error.
pub(crate) fn used_bytes(path: &Path) -> u64 {
    let used_pages = || {
        let file = file_swap::open(path, OpenFlags::SQLITE_OPEN_READ_ONLY, BUSY_TIMEOUT)?;
        let count = |pragma: &str| file.query_row(pragma, [], |row| row.get::<_, u32>(0));
        let free = count("PRAGMA freelist_count")?;
        count("PRAGMA page_count").map(|total| total.saturating_sub(free))
    };
    u64::from(used_pages().unwrap_or(0)) * PAGE_BYTES
}

/// Writes a database to a new file without its free pages.
pub(super) fn write_compact(from: &Path, to: &Path) -> rusqlite::Result<()> {
    let source = file_swap::open(from, OpenFlags::SQLITE_OPEN_READ_ONLY, BUSY_TIMEOUT)?;
    // VACUUM recompiles the schema, which may use the vector functions.
    crate::functions::vector::install(&source)?;
    source.pragma_update(None, "cache_size", -CACHE_KIB)?;
    source.pragma_update(None, "synchronous", "OFF")?;
    source
        .execute("VACUUM INTO ?1", [to.to_string_lossy()])
        .map(drop)
}

/// Makes a rewritten file ready to replace `current`. It carries the mark, so that one rename installs both.
pub(super) fn prepare_replacement(current: &Path, file: &Path, mark: Mark) -> rusqlite::Result<()> {
    let current = file_swap::open(current, OpenFlags::SQLITE_OPEN_READ_ONLY, BUSY_TIMEOUT)?;
    let version: i32 = current.query_row("PRAGMA schema_version", [], |row| row.get(0))?;
    let file = Sqlite::open_with_flags_and_vfs(file, OpenFlags::SQLITE_OPEN_READ_WRITE, raw::VFS)?;
    file.execute_batch("PRAGMA journal_mode=OFF; PRAGMA synchronous=OFF")?;
    let hash = mark.hash.to_be_bytes();
    let update = "UPDATE _orama_state SET applied = ?1, hash = ?2 WHERE id = 1";
    file.execute(update, (mark.applied.cast_signed(), hash.as_slice()))?;
    // Clients use this number to detect schema changes, so a restore must not take it back.
    file.pragma_update(None, "schema_version", version.wrapping_add(1))?;
    // The change commits at the statement's end, so step past its row to see a failure.
    file.pragma(None, "journal_mode", "WAL", |_| Ok(()))
}
