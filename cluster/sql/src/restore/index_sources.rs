//! Finds the tables that a full-text index must be restored with, also where `checks` overlooks them. Replicas of
//! different releases must agree on those checks, so only the rehearsal and the preview of a restore use this.

use std::path::Path;

use orama_proto::sql::SqlError;
use rusqlite::OpenFlags;

use super::RestoreError;
use super::merge::{Names, open};
use crate::statement_tables::used_tables;

/// The names of a schema's tables in lower case, with the statements that relate them to each other.
#[derive(Default)]
pub struct SchemaUses {
    /// Ordinary and virtual tables.
    tables: Names,
    indexes: Vec<(String, Names)>,
    views: Vec<(String, Names)>,
    /// Each by the name of its table or view.
    triggers: Vec<(String, Names)>,
}

impl SchemaUses {
    pub fn add_table(&mut self, name: &str) {
        self.tables.insert(name.to_owned());
    }

    pub fn add_index(&mut self, name: &str, sql: &str) {
        self.add_table(name);
        self.indexes.push((name.to_owned(), used_tables(sql)));
    }

    pub fn add_view(&mut self, name: &str, sql: &str) {
        self.views.push((name.to_owned(), used_tables(sql)));
    }

    pub fn add_trigger(&mut self, table: &str, sql: &str) {
        self.triggers.push((table.to_owned(), used_tables(sql)));
    }

    /// Pairs each full-text index with the tables that it takes its content from, or else whose triggers maintain it.
    pub fn indexed_tables(&self) -> Vec<(String, String)> {
        let mut pairs = Vec::new();
        for (index, content) in &self.indexes {
            let sources = if content.is_empty() {
                self.writers_of(index)
            } else {
                self.through_views(content)
            };
            let sources = sources.intersection(&self.tables);
            pairs.extend(sources.map(|table| (index.clone(), table.clone())));
        }
        pairs
    }

    fn writers_of(&self, index: &str) -> Names {
        let indexes = Names::from_iter(self.indexes.iter().map(|(name, _)| name.clone()));
        let mut writers = Names::new();
        for (table, used) in self.triggers.iter().filter(|it| it.1.contains(index)) {
            if self.tables.contains(table) {
                writers.insert(table.clone());
            } else {
                // A view's trigger writes the rows itself.
                writers.extend(used - &indexes);
            }
        }
        writers
    }

    fn through_views(&self, names: &Names) -> Names {
        let mut found = Names::new();
        let mut unread = Vec::from_iter(names);
        while let Some(name) = unread.pop() {
            if found.insert(name.clone()) {
                let views = self.views.iter().filter(|(view, _)| view == name);
                unread.extend(views.flat_map(|(_, used)| used));
            }
        }
        found
    }

    fn of_file(path: &Path) -> Result<Self, RestoreError> {
        let sqlite = open(path, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
        let sql = "SELECT type, lower(tbl_name), sql, rootpage FROM sqlite_schema WHERE type <> 'index' ORDER BY 2";
        let mut statement = sqlite.prepare(sql)?;
        let mut rows = statement.query([])?;
        let mut schema = Self::default();
        while let Some(row) = rows.next()? {
            let (kind, name, sql, root_page): (String, String, String, i64) = row.try_into()?;
            match kind.as_str() {
                "view" => schema.add_view(&name, &sql),
                "trigger" => schema.add_trigger(&name, &sql),
                _ if root_page == 0 => schema.add_index(&name, &sql),
                _ => schema.add_table(&name),
            }
        }
        Ok(schema)
    }
}

/// Rejects a restore that separates an index from its tables. `merged` is the result of restoring `tables` into
/// `current`.
pub(crate) fn check_index_sources(
    current: &Path,
    merged: &Path,
    tables: &[String],
) -> Result<(), RestoreError> {
    let restored = Names::from_iter(tables.iter().map(|table| table.to_ascii_lowercase()));
    let mut schema = SchemaUses::of_file(merged)?;
    let current_triggers = SchemaUses::of_file(current)?.triggers;
    schema.triggers.extend(current_triggers);
    for (index, source) in schema.indexed_tables() {
        let missing = match (restored.contains(&index), restored.contains(&source)) {
            (true, false) => &source,
            (false, true) => &index,
            _ => continue,
        };
        return Err(SqlError::invalid(format!(
            "the full-text index {index:?} would not match {source:?}: restore table {missing:?} too"
        ))
        .into());
    }
    Ok(())
}
