//! Reads and writes `AUTOINCREMENT` counters for the platform. This costs no steps, so every read has a limit.

use orama_proto::sql::SqlError;
use rusqlite::types::ValueRef;

use super::{Connection, Failure};

/// The counters that wait for their table, by its name in lower case. They cannot wait in `sqlite_sequence`, where they
/// would change the IDs of the statements that follow.
pub(crate) const SAVED_COUNTERS: (&str, &str) = (
    "_orama_saved_counters",
    "CREATE TABLE _orama_saved_counters (name TEXT PRIMARY KEY, seq INTEGER NOT NULL) WITHOUT ROWID",
);
const DUE_COUNTERS: &str = "SELECT saved.name, saved.seq
    FROM main.sqlite_schema AS s CROSS JOIN _orama_saved_counters AS saved
    WHERE s.type = 'table' AND saved.name = lower(s.name)";

/// The limit of `sqlite_sequence`, which a tenant can fill. A schema has fewer tables than fit into it.
const COUNTERS_MAX_BYTES: usize = 32 << 20;
const ROW_BYTES: usize = 32;

/// A row of `sqlite_sequence`.
pub(crate) struct Counter {
    pub(crate) rowid: i64,
    pub(crate) table: String,
    pub(crate) value: i64,
}

impl Connection {
    /// All counters in the order in which SQLite searches them.
    pub(crate) fn counters(&self) -> Result<Vec<Counter>, Failure> {
        if !self.has_table("sqlite_sequence")? {
            return Ok(Vec::new());
        }
        let sql = "SELECT rowid, name, ifnull(CAST(seq AS INTEGER), 0) FROM main.sqlite_sequence ORDER BY rowid";
        let mut counters = Vec::new();
        let mut bytes = 0;
        self.each_internal_row(sql, |row| {
            bytes += ROW_BYTES;
            // SQLite matches no other type with a table's name.
            if let ValueRef::Text(name) = row.get_ref(1)? {
                bytes += name.len();
                counters.push(Counter {
                    rowid: row.get(0)?,
                    table: String::from_utf8_lossy(name).into_owned(),
                    value: row.get(2)?,
                });
            }
            Ok(bytes <= COUNTERS_MAX_BYTES)
        })?;
        if bytes > COUNTERS_MAX_BYTES {
            let message = "sqlite_sequence is too large: delete its rows that name no table";
            return Err(SqlError::invalid(message).into());
        }
        Ok(counters)
    }

    /// Sets the counter in the row `rowid`, or in a new one.
    pub(crate) fn set_counter(
        &self,
        rowid: Option<i64>,
        table: &str,
        value: i64,
    ) -> Result<(), Failure> {
        let sql = "REPLACE INTO main.sqlite_sequence(rowid, name, seq) VALUES (?1, ?2, ?3)";
        self.internal(sql, &[&rowid, &table, &value]).map(drop)
    }

    /// The saved counters whose table exists.
    pub(crate) fn due_counters(&self) -> Result<Vec<(String, i64)>, Failure> {
        let mut due = Vec::new();
        if self.has_table(SAVED_COUNTERS.0)? {
            self.each_internal_row(DUE_COUNTERS, |row| {
                due.push((row.get(0)?, row.get(1)?));
                Ok(true)
            })?;
        }
        Ok(due)
    }

    pub(crate) fn save_counter(&self, name: &str, value: i64) -> Result<(), Failure> {
        if !self.has_table(SAVED_COUNTERS.0)? {
            self.internal(SAVED_COUNTERS.1, &[])?;
            self.shared.invalidate_schema();
        }
        let sql = "INSERT INTO _orama_saved_counters VALUES (?1, ?2)
            ON CONFLICT DO UPDATE SET seq = max(seq, excluded.seq)";
        self.internal(sql, &[&name, &value]).map(drop)
    }

    pub(crate) fn delete_saved_counter(&self, name: &str) -> Result<(), Failure> {
        let sql = "DELETE FROM _orama_saved_counters WHERE name = ?1";
        self.internal(sql, &[&name]).map(drop)
    }

    fn has_table(&self, name: &str) -> Result<bool, Failure> {
        let exists = self.conn.table_exists(None::<&str>, name);
        exists.map_err(|error| self.failure(error))
    }
}
