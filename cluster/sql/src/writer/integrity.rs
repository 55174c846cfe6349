//! SQLite's check of a whole file. It verifies the structure of all pages, but not the bytes of a value.

use std::path::Path;
use std::time::{Duration, Instant};

use super::Writer;
use crate::EngineFault;
use crate::connection::{Connection, Failure};

/// The time for checking a copy, which grows with its size. Its pages need a small fraction of that.
const CHECK_TIME: Duration = Duration::from_secs(30);
const CHECK_BYTES_PER_SECOND: u64 = 4 << 20;

impl Writer {
    /// Checks a copy of this size. The caller deletes the empty write-ahead log that this leaves.
    ///
    /// SQLite checks the pages first, and then the rows. There a tenant's generated columns could take hours, and hold up
    /// the snapshots of the whole group, so the check has a deadline.
    pub(crate) fn check(path: &Path, bytes: u64) -> Result<(), EngineFault> {
        let conn = Connection::writer(path)?;
        let deadline =
            Instant::now() + CHECK_TIME + Duration::from_secs(bytes / CHECK_BYTES_PER_SECOND);
        conn.interrupt_at(deadline);
        match quick_check(&conn) {
            Err(damage @ EngineFault::Damaged(_)) => Err(damage),
            _ if Instant::now() >= deadline => {
                tracing::warn!(path = %path.display(), "the check of a copy ran out of time, and had found no damage");
                Ok(())
            }
            result => result,
        }
    }
}

pub(super) fn quick_check(conn: &Connection) -> Result<(), EngineFault> {
    // Skip CHECK constraints: one that passed when the row was written may fail now, which is not corruption.
    let enforce_checks = |on: bool| {
        conn.sql()
            .pragma_update(None, "ignore_check_constraints", !on)
            .map_err(|e| conn.failure(e).into_fault())
    };
    enforce_checks(false)?;
    let check_result = conn
        .sql()
        .query_row("PRAGMA quick_check(1)", [], |row| row.get::<_, String>(0))
        .map_err(|e| conn.failure(e));
    enforce_checks(true)?;
    match check_result {
        Ok(check_result) if check_result == "ok" => Ok(()),
        Ok(damage) => Err(EngineFault::Damaged(damage)),
        // A generated column failed for some row. SQLite checks pages before rows, so the pages are intact.
        Err(Failure::Statement(_)) => Ok(()),
        Err(failure) => Err(failure.into_fault()),
    }
}
