//! Lists the schema, and reports which tables a statement reads or changes, including through views, triggers and foreign keys.

use std::collections::{BTreeMap, BTreeSet};

use super::changes::ChangeKinds;
use super::{Connection, Failure, Mode};
use crate::authorizer;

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

    /// Runs `work`, whose statement may list the columns of the tenant's ordinary tables.
    pub(crate) fn describing_tables<T>(
        &self,
        work: impl FnOnce() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let objects = self.schema_objects()?.into_iter();
        let tables = objects
            .filter(|it| it.kind != "trigger" && !authorizer::is_reserved(&it.name))
            .map(|it| {
                let is_ordinary = it.sql.starts_with("CREATE TABLE");
                (it.name.to_ascii_lowercase(), is_ordinary)
            });
        *self.shared.describable.lock() = Some(tables.collect());
        let result = work();
        *self.shared.describable.lock() = None;
        result
    }

    /// Runs `work`, and returns the names of the tables in which it changed a row.
    pub(crate) fn changed_tables<T>(
        &self,
        work: impl FnOnce() -> T,
    ) -> (T, BTreeMap<Vec<u8>, ChangeKinds>) {
        self.changes.lock().tables = Some(BTreeMap::new());
        let result = work();
        (
            result,
            self.changes.lock().tables.take().unwrap_or_default(),
        )
    }

    /// The first of these tables whose changes can be the action of a foreign key to one of them.
    pub(crate) fn cascaded_table(
        &self,
        changed: &BTreeMap<Vec<u8>, ChangeKinds>,
    ) -> Result<Option<String>, Failure> {
        if !changed
            .values()
            .any(|it| it.has_nested_deletes || it.has_nested_updates)
        {
            return Ok(None);
        }
        let sql = "SELECT child.name, parent.name, f.on_delete, f.on_update
            FROM main.sqlite_schema AS child, pragma_foreign_key_list(child.name) AS f, main.sqlite_schema AS parent
            WHERE child.type = 'table' AND parent.type = 'table' AND parent.name = f.\"table\" COLLATE NOCASE
            ORDER BY child.name";
        let kinds_of = |table: &str| changed.get(table.as_bytes()).copied().unwrap_or_default();
        let mut found = None;
        self.each_internal_row(sql, |row| {
            let table: String = row.get(0)?;
            let child = kinds_of(&table);
            let parent = kinds_of(&row.get::<_, String>(1)?);
            let on_delete: String = row.get(2)?;
            let on_update: String = row.get(3)?;
            let follows_delete = on_delete == "CASCADE" && child.has_nested_deletes
                || on_delete.starts_with("SET") && child.has_nested_updates;
            let follows_update = (on_update == "CASCADE" || on_update.starts_with("SET"))
                && child.has_nested_updates;
            if parent.has_deletes && follows_delete || parent.has_updates && follows_update {
                found = Some(table);
            }
            Ok(found.is_none())
        })?;
        Ok(found)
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
