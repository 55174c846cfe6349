//! Operations on whole files: checkpoints, copies, checksums, and the list of files that a database
//! has.
//!
//! Never open a database file directly while SQLite has it open in this process: closing any descriptor of it would
//! drop SQLite's POSIX locks. Write-ahead logs are safe to open, because they carry no locks (`nolockIoMethods` in
//! SQLite's `os_unix.c`).

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::path::Path;
use std::time::Duration;

use parking_lot::Mutex;
use rusqlite::backup::{Backup as Copying, StepResult};
use rusqlite::config::DbConfig;
use rusqlite::{Connection, OpenFlags, ffi};
use xxhash_rust::xxh3::Xxh3;

use super::super::{EngineFault, Mark, file_swap, raw};
use super::{Backup, SaveFault};
use crate::connection::{PAGE_BYTES, STATE_TABLE};
pub(super) use crate::disk::sidecar;
use crate::disk::{self, remove_file};
use crate::file_swap::OpenFile;

/// How long to wait for a lock that another connection holds during recovery or while closing.
const BUSY_TIMEOUT: Duration = Duration::from_secs(2);
/// Bytes that are read at once.
pub(super) const CHUNK: usize = 128 << 10;
/// Suffixes of the files beside a database.
const SIDECAR_SUFFIXES: [&str; 4] = ["-wal", "-shm", "-journal", file_swap::PENDING_SUFFIX];

/// Converts the error of an internal statement to a fault, because such a statement is always valid.
pub(crate) fn fault(error: &rusqlite::Error) -> EngineFault {
    let disk_full = raw::take_disk_full();
    let code = error.sqlite_error().map(|e| e.extended_code & 0xff);
    match code {
        Some(ffi::SQLITE_FULL) => EngineFault::Full,
        Some(_) if disk_full => EngineFault::Full,
        // SQLite falls back to read-only if it cannot open a file for writing.
        Some(ffi::SQLITE_CANTOPEN | ffi::SQLITE_IOERR | ffi::SQLITE_READONLY)
            if raw::take_no_handles() =>
        {
            EngineFault::Handles
        }
        Some(ffi::SQLITE_CORRUPT | ffi::SQLITE_NOTADB) => EngineFault::Damaged(error.to_string()),
        _ => EngineFault::Io(error.to_string()),
    }
}

/// Converts a file system error to a fault.
pub(crate) fn io_fault(path: &Path, error: &io::Error) -> EngineFault {
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => EngineFault::Full,
        _ if raw::is_no_handles(error.raw_os_error()) => EngineFault::Handles,
        _ => EngineFault::Io(format!("{}: {error}", path.display())),
    }
}

/// An error that names a corrupt file.
pub(super) fn damaged(path: &Path, why: &str) -> io::Error {
    let text = format!("{}: {why}", path.display());
    io::Error::new(ErrorKind::InvalidData, text)
}

/// Opens an existing file for maintenance. Closing the connection never checkpoints, so checkpoints happen only when
/// this module requests them.
pub(super) fn open(path: &Path, write: bool) -> Result<OpenFile, EngineFault> {
    let mode = if write {
        OpenFlags::SQLITE_OPEN_READ_WRITE
    } else {
        OpenFlags::SQLITE_OPEN_READ_ONLY
    };
    open_with(path, mode)
}

/// Opens or creates a file.
pub(super) fn create(path: &Path) -> Result<OpenFile, EngineFault> {
    open_with(
        path,
        OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_CREATE,
    )
}

fn open_with(path: &Path, mode: OpenFlags) -> Result<OpenFile, EngineFault> {
    raw::register()?;
    raw::take_disk_full();
    raw::take_no_handles();
    file_swap::open(path, mode, BUSY_TIMEOUT).map_err(|e| fault(&e))
}

/// Bytes of a database file and of its write-ahead log.
pub(super) fn sizes(path: &Path) -> (u64, u64) {
    let size = |path: &Path| fs::metadata(path).map_or(0, |m| m.len());
    (size(path), size(&sidecar(path, "-wal")))
}

/// Deletes a database's sidecar files, and then the database.
pub fn remove(path: &Path) -> io::Result<()> {
    remove_sidecars(path)?;
    remove_file(path)
}

pub(super) fn remove_sidecars(path: &Path) -> io::Result<()> {
    for suffix in SIDECAR_SUFFIXES.into_iter().rev() {
        remove_file(&sidecar(path, suffix))?;
    }
    Ok(())
}

/// The database file that a file in a directory belongs to, by its name.
pub(super) fn owner(name: &str) -> &str {
    let stripped = SIDECAR_SUFFIXES
        .iter()
        .find_map(|suffix| name.strip_suffix(suffix));
    stripped.unwrap_or(name)
}

/// Makes all commits durable, either in the database file or in the synced write-ahead log. It neither waits for
/// readers nor blocks a writer. Returns whether the whole log was copied to the file.
///
/// `walCheckpoint` (SQLite 3.54.1) syncs the log before it copies the first page, and the file after the last page if
/// there was no concurrent write. Only then does the log restart. If a reader or another checkpoint prevents the copy,
/// this function syncs the log.
pub(super) fn checkpoint(path: &Path) -> Result<bool, EngineFault> {
    let conn = open(path, true)?;
    let counts = checkpoint_if_it_fits(&conn, path, "PRAGMA wal_checkpoint(PASSIVE)")?;
    if counts.is_some_and(|(busy, log, copied)| busy == 0 && log >= 0 && copied >= log) {
        return Ok(true);
    }
    let wal = sidecar(path, "-wal");
    match File::open(&wal).and_then(|file| file.sync_data()) {
        Err(e) if e.kind() != ErrorKind::NotFound => Err(io_fault(&wal, &e)),
        _ => Ok(false),
    }
}

/// Truncates the write-ahead log, waiting up to `wait` for readers. Returns whether it succeeded. The caller must
/// prevent concurrent writes.
pub(super) fn truncate_log(path: &Path, wait: Duration) -> Result<bool, EngineFault> {
    let conn = open(path, true)?;
    conn.busy_timeout(wait).map_err(|e| fault(&e))?;
    let counts = checkpoint_if_it_fits(&conn, path, "PRAGMA wal_checkpoint(TRUNCATE)")?;
    Ok(counts.is_some_and(|(busy, ..)| busy == 0))
}

/// A checkpoint stores new pages a second time. The logs of a few databases would thus use up the disk's reserve.
fn checkpoint_if_it_fits(
    conn: &Connection,
    path: &Path,
    sql: &str,
) -> Result<Option<(i64, i64, i64)>, EngineFault> {
    /// Keeps checkpoints on a nearly full disk from counting on the same bytes.
    static SCARCE_SPACE: Mutex<()> = Mutex::new(());

    let (bytes, log_bytes) = sizes(path);
    if disk::has_space_for_files(path, log_bytes) {
        return run_checkpoint(conn, sql).map(Some);
    }
    let _alone = SCARCE_SPACE.lock();
    let pages: u32 = conn
        .query_row("PRAGMA page_count", [], |row| row.get(0))
        .map_err(|e| fault(&e))?;
    let growth = (u64::from(pages) * PAGE_BYTES).saturating_sub(bytes);
    if growth > 0 && !disk::leaves_free(path, growth, disk::CHECKPOINT_RESERVED_BYTES) {
        return Ok(None);
    }
    run_checkpoint(conn, sql).map(Some)
}

/// Merges the write-ahead log into a file that has no other connection, and deletes the log.
pub(super) fn merge_log(path: &Path) -> Result<(), EngineFault> {
    if !truncate_log(path, BUSY_TIMEOUT)? {
        let why = format!(
            "{}: its write-ahead log cannot be truncated",
            path.display()
        );
        return Err(EngineFault::Io(why));
    }
    for suffix in SIDECAR_SUFFIXES {
        let sidecar = sidecar(path, suffix);
        remove_file(&sidecar).map_err(|e| io_fault(&sidecar, &e))?;
    }
    Ok(())
}

/// Checkpoints the write-ahead log, and deletes it if the file has no other connection. The caller must prevent
/// concurrent writes.
pub(super) fn remove_log(path: &Path) -> Result<(), EngineFault> {
    close_and_remove_log(open(path, true)?)
}

/// Like [`remove_log`] for an open maintenance connection, which it closes.
pub(super) fn close_and_remove_log(conn: OpenFile) -> Result<(), EngineFault> {
    // Checkpoint explicitly, so that errors are reported. Closing then only deletes the log.
    run_checkpoint(&conn, "PRAGMA wal_checkpoint(PASSIVE)")?;
    let no_checkpoint_on_close = DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE;
    conn.set_db_config(no_checkpoint_on_close, false)
        .map_err(|e| fault(&e))?;
    conn.sqlite.close().map_err(|(_, e)| fault(&e))
}

fn run_checkpoint(conn: &Connection, sql: &str) -> Result<(i64, i64, i64), EngineFault> {
    let result = conn.query_row(sql, [], |row| Ok((row.get(0)?, row.get(1)?, row.get(2)?)));
    result.map_err(|e| fault(&e))
}

/// Writes a consistent copy of a database to a new file while writes continue. With `durable` the file is synced. The
/// caller syncs the directory.
pub(super) fn copy_database(from: &Path, to: &Path, durable: bool) -> Result<Backup, SaveFault> {
    remove(to)?;
    let (source, mark) = begin_read(from)?;
    copy_pages(&source, to)?;
    drop(source);
    if durable {
        File::open(to)?.sync_all()?;
    }
    let (bytes, sum) = sum(to)?;
    Ok(Backup {
        path: to.to_owned(),
        mark,
        bytes,
        sum,
    })
}

/// Opens a read transaction, which sees the database at the returned mark until it is dropped.
pub(super) fn begin_read(path: &Path) -> Result<(OpenFile, Mark), EngineFault> {
    let conn = open(path, false)?;
    conn.execute_batch("BEGIN").map_err(|e| fault(&e))?;
    let mark = read_mark(&conn)?;
    Ok((conn, mark))
}

/// Copies what a read transaction sees to a new file.
pub(super) fn copy_pages(source: &Connection, to: &Path) -> Result<(), EngineFault> {
    let to_fault = |e: rusqlite::Error| fault(&e);
    let mut target = create(to)?;
    let settings = "PRAGMA synchronous=OFF; PRAGMA journal_mode=OFF;";
    target.execute_batch(settings).map_err(to_fault)?;
    let copied = Copying::new(source, &mut target.sqlite)
        .and_then(|copying| copying.step(-1))
        .map_err(to_fault)?;
    match copied {
        StepResult::Done => Ok(()),
        other => Err(EngineFault::Io(format!(
            "the copy did not finish: {other:?}"
        ))),
    }
}

fn read_mark(conn: &Connection) -> Result<Mark, EngineFault> {
    let sql = "SELECT applied, hash FROM _orama_state WHERE id = 1";
    let read = conn.query_row(sql, [], |row| {
        Ok((row.get::<_, i64>(0)?, row.get::<_, [u8; 16]>(1)?))
    });
    match read {
        Ok((applied, hash)) => Ok(Mark {
            applied: applied.cast_unsigned(),
            hash: u128::from_be_bytes(hash),
        }),
        Err(error @ rusqlite::Error::SqliteFailure(..)) => match fault(&error) {
            // The file was not created by this engine.
            EngineFault::Io(why) if lacks_state_table(conn) => Err(EngineFault::Damaged(why)),
            other => Err(other),
        },
        Err(other) => Err(EngineFault::Damaged(format!("its own mark: {other}"))),
    }
}

/// False if the schema cannot be read, because an I/O error does not show that the file is damaged.
fn lacks_state_table(conn: &Connection) -> bool {
    let sql = "SELECT NOT EXISTS (SELECT 1 FROM sqlite_schema WHERE name = ?1)";
    conn.query_row(sql, [STATE_TABLE], |row| row.get(0))
        .unwrap_or(false)
}

/// Length and xxh3-128 of a file that SQLite does not have open.
pub(crate) fn sum(path: &Path) -> io::Result<(u64, u128)> {
    let mut file = File::open(path)?;
    let mut bytes = 0;
    let mut sum = Xxh3::new();
    let mut chunk = vec![0; CHUNK];
    loop {
        match file.read(&mut chunk)? {
            0 => return Ok((bytes, sum.digest128())),
            n => {
                bytes += n as u64;
                sum.update(&chunk[..n]);
            }
        }
    }
}

/// Copies a closed file and syncs the copy. Returns its length and checksum. The caller syncs the directory.
pub(super) fn copy_file(from: &Path, to: &Path) -> io::Result<(u64, u128)> {
    remove(to)?;
    let mut source = File::open(from)?;
    let mut target = File::create_new(to)?;
    io::copy(&mut source, &mut target)?;
    target.sync_all()?;
    // Read the copy back, so that the checksum covers the written bytes.
    sum(to)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_without_the_state_table_is_damaged() {
        let conn = Connection::open_in_memory().unwrap();
        conn.execute_batch("CREATE TABLE notes (id)").unwrap();
        assert!(matches!(read_mark(&conn), Err(EngineFault::Damaged(_))));

        let state =
            "CREATE TABLE _orama_state AS SELECT 1 AS id, 7 AS applied, zeroblob(16) AS hash";
        conn.execute_batch(state).unwrap();
        assert!(!lacks_state_table(&conn));
        assert_eq!(read_mark(&conn).unwrap().applied, 7);
    }
}
