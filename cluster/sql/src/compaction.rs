//! Reclaims free space by rewriting a database without its free pages.
//!
//! SQLite's `VACUUM` may renumber rows that have no explicit rowid. `VACUUM INTO` preserves rowids, so a new file
//! is built and then copied over the old contents in one transaction.

use std::path::Path;

use rusqlite::backup::{Backup as Copying, StepResult};
use rusqlite::{Connection as Sqlite, OpenFlags};

use super::connection::PAGE_BYTES;
use super::{disk, raw};

/// The platform's statement that compacts a database. It is alone in its transaction, and every replica runs it at the
/// same log index, because pages must stay identical. Since
/// [`SqlRules::LargeSorts`](orama_proto::sql::SqlRules::LargeSorts).
pub const COMPACT: &str = "VACUUM";
/// The page cache size during a compaction.
const CACHE_KIB: i64 = 8192;
/// Pages that [`take_contents`] copies before it frees their disk space.
const STEP_PAGES: u16 = 512;

/// Writes a database to a new file without its free pages.
pub(super) fn write_compact(from: &Path, to: &Path) -> rusqlite::Result<()> {
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let source = Sqlite::open_with_flags_and_vfs(from, flags, raw::VFS)?;
    // VACUUM recompiles the schema, which may use the vector functions.
    crate::functions::vector::install(&source)?;
    source.pragma_update(None, "cache_size", -CACHE_KIB)?;
    source.pragma_update(None, "synchronous", "OFF")?;
    source
        .execute("VACUUM INTO ?1", [to.to_string_lossy()])
        .map(drop)
}

/// Writes the mark into a new file, so that it is installed in the same transaction as the contents.
pub(super) fn set_mark(path: &Path, mark: crate::Mark) -> rusqlite::Result<()> {
    let file = Sqlite::open(path)?;
    file.execute_batch("PRAGMA journal_mode=OFF; PRAGMA synchronous=OFF")?;
    let hash = mark.hash.to_be_bytes();
    let update = "UPDATE _orama_state SET applied = ?1, hash = ?2 WHERE id = 1";
    file.execute(update, (mark.applied.cast_signed(), hash.as_slice()))
        .map(drop)
}

/// Replaces a database's contents with a file's, in one transaction. This destroys the file: its disk space is freed as
/// the write-ahead log grows.
pub(super) fn take_contents(from: &Path, to: &mut Sqlite) -> rusqlite::Result<StepResult> {
    to.flush_prepared_statement_cache();
    let source = Sqlite::open_with_flags_and_vfs(from, OpenFlags::SQLITE_OPEN_READ_ONLY, raw::VFS)?;
    // One read transaction spans all steps, so that SQLite never restarts the copy.
    source.execute_batch("BEGIN")?;
    source.query_row("PRAGMA schema_version", [], |_| Ok(()))?;
    let (copying, mut copied_bytes) = (Copying::new(&source, to)?, 0);
    loop {
        match copying.step(STEP_PAGES.into())? {
            StepResult::More => copied_bytes += u64::from(STEP_PAGES) * PAGE_BYTES,
            result => return Ok(result),
        }
        // The first page has the file's header.
        disk::punch_hole(from, PAGE_BYTES, copied_bytes - PAGE_BYTES);
    }
}
