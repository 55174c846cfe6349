//! Rewrites a database without any trace of deleted rows.
//!
//! A compaction drops free pages and the unused bytes inside pages. Deleted values also survive in live rows: an FTS5
//! index keeps their terms until its segments are merged, and `sqlite_stat4` keeps samples of index keys.

use std::path::Path;

use orama_proto::sql::{OpKind, SqlCode, SqlError, SqlTransaction, quote_identifier};
use rusqlite::{Connection as Sqlite, OpenFlags, ffi};

use super::compaction::write_compact;
use super::raw;

/// The platform's statement that scrubs a database. Like [`COMPACT`](crate::COMPACT), it is alone in its transaction.
/// Since [`SqlRules::Search`](orama_proto::sql::SqlRules::Search).
pub const SCRUB: &str = "SCRUB";

/// Lists `sqlite_stat4` and the FTS5 tables. Requiring an `_idx` shadow table excludes `fts5vocab` tables.
const TABLES: &str =
    "SELECT name FROM sqlite_schema WHERE type = 'table' AND (name = 'sqlite_stat4'
    OR (rootpage = 0 AND name || '_idx' IN (SELECT name FROM sqlite_schema))) ORDER BY name";

/// Whether a transaction is the platform's order to scrub the database.
pub fn scrubs(transaction: &SqlTransaction) -> bool {
    matches!(&transaction.ops[..], [op] if op.kind == OpKind::Own && op.sql == SCRUB)
}

/// Writes the scrubbed database to the new file `to`, by way of the new file `draft`. Returns the error of an index
/// that could not be merged, which is the same on every replica. The rest is scrubbed nevertheless.
pub(super) fn write_scrubbed(
    from: &Path,
    draft: &Path,
    to: &Path,
) -> rusqlite::Result<Option<SqlError>> {
    write_compact(from, draft)?;
    let merge_error = delete_traces(draft)?;
    write_compact(draft, to)?;
    Ok(merge_error)
}

fn delete_traces(file: &Path) -> rusqlite::Result<Option<SqlError>> {
    let conn = Sqlite::open_with_flags_and_vfs(file, OpenFlags::SQLITE_OPEN_READ_WRITE, raw::VFS)?;
    conn.pragma_update(None, "synchronous", "OFF")?;
    // A tenant's table may reference a shadow table, and its actions and triggers must not run here.
    conn.pragma_update(None, "foreign_keys", "OFF")?;
    // Invalidates the past copies of restores that are in progress.
    conn.execute("UPDATE _orama_state SET version = version + 1", [])?;
    let tables: Vec<String> = conn
        .prepare(TABLES)?
        .query_map([], |row| row.get(0))?
        .collect::<Result<_, _>>()?;
    let mut merge_error = None;
    for table in tables {
        let name = quote_identifier(&table);
        let statement = match table.as_str() {
            "sqlite_stat4" => "DELETE FROM sqlite_stat4".to_owned(),
            _ => format!("INSERT INTO {name}({name}) VALUES ('optimize')"),
        };
        match conn.execute(&statement, []) {
            Ok(_) => {}
            // FTS5 may report a failed write with any code, and other replicas do not fail here.
            Err(_) if raw::take_disk_full() => {
                let full = ffi::Error::new(ffi::SQLITE_FULL);
                return Err(rusqlite::Error::SqliteFailure(full, None));
            }
            Err(error) if is_caused_by_data(&error) => {
                let text =
                    format!("the full-text index {table} may still have deleted terms: {error}");
                merge_error = Some(SqlError::new(SqlCode::InvalidArgument, text));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(merge_error)
}

/// Whether an error was caused by the tenant's data rather than this machine. Such errors must not stop the group.
fn is_caused_by_data(error: &rusqlite::Error) -> bool {
    error.sqlite_error().is_none_or(|error| {
        let data_error_codes = [
            ffi::SQLITE_ERROR,
            ffi::SQLITE_CONSTRAINT,
            ffi::SQLITE_TOOBIG,
        ];
        error.extended_code == ffi::SQLITE_CORRUPT_VTAB
            || data_error_codes.contains(&(error.extended_code & 0xff))
    })
}
