//! Lists the schema, and reports which tables a statement reads or changes, including through views, triggers and foreign keys.

use std::collections::{BTreeMap, BTreeSet};

use super::{Connection, Failure, Mode};

/// A table, a view or a trigger.
pub(crate) struct SchemaObject {
    pub(crate) kind: String,
    pub(crate) name: String,
    /// The table or view that a trigger is on.
    pub(crate) table: String,
    pub(crate) sql: String,
}

impl Connection {
    /// All tables, views and triggers, in the order of their creation.
    pub(crate) fn schema_objects(&self) -> Result<Vec<SchemaObject>, Failure> {
        let sql = "SELECT type, name, tbl_name, sql FROM main.sqlite_schema WHERE type <> 'index' ORDER BY rowid";
        let mut objects = Vec::new();
        self.each_internal_row(sql, |row| {
            objects.push(SchemaObject {
                kind: row.get(0)?,
                name: row.get(1)?,
                table: row.get(2)?,
                sql: row.get(3)?,
            });
            Ok(true)
        })?;
        Ok(objects)
    }

    /// Runs `work`, and returns the names of the tables in which it changed a row.
    pub(crate) fn changed_tables<T>(&self, work: impl FnOnce() -> T) -> (T, BTreeSet<Vec<u8>>) {
        self.changes.lock().tables = Some(BTreeSet::new());
        let result = work();
        (
            result,
            self.changes.lock().tables.take().unwrap_or_default(),
        )
    }

    /// Runs `work`, and returns the tables that its statements read, in lower case. A cached statement reports none, so
    /// replicas agree only after a schema change, from which on an entry compiles every statement.
    pub(crate) fn read_tables<T>(&self, work: impl FnOnce() -> T) -> (T, BTreeSet<String>) {
        *self.shared.read_tables.lock() = Some(BTreeSet::new());
        let result = work();
        (
            result,
            self.shared.read_tables.lock().take().unwrap_or_default(),
        )
    }

    /// The names of the tenant's tables by their root page, which a rename keeps.
    pub(crate) fn tables_by_root_page(&self) -> Result<BTreeMap<i64, String>, Failure> {
        let _open = self.shared.mode(Mode::Open);
        let sql = "SELECT rootpage, name FROM main.sqlite_schema
            WHERE type = 'table' AND rootpage <> 0 AND name NOT LIKE 'sqlite\\_%' ESCAPE '\\'";
        self.conn
            .prepare_cached(&self.text(sql))
            .and_then(|mut statement| {
                statement
                    .query_map([], |row| Ok((row.get(0)?, row.get(1)?)))?
                    .collect()
            })
            .map_err(|error| self.failure(error))
    }
}
