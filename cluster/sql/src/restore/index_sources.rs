//! Rejects a restore that separates a full-text index from its tables, in the ways that `checks` overlooks. Replicas of
//! different releases must agree on those checks, so this one runs only in the rehearsal.

use std::path::Path;

use orama_proto::sql::SqlError;
use rusqlite::{Connection as Sqlite, OpenFlags};

use super::RestoreError;
use super::merge::{Names, definitions, open, table_names, texts};
use crate::used_tables;

/// `merged` is the result of restoring `tables` into `current`.
pub(crate) fn check_index_sources(
    current: &Path,
    merged: &Path,
    tables: &[String],
) -> Result<(), RestoreError> {
    let restored = Names::from_iter(tables.iter().map(|table| table.to_ascii_lowercase()));
    let current = open(current, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
    let merged = open(merged, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
    let sql =
        "SELECT lower(name) FROM sqlite_schema WHERE type = 'table' AND rootpage = 0 ORDER BY 1";
    let triggers = [trigger_uses(&merged)?, trigger_uses(&current)?].concat();
    let tables = table_names(&merged)?;
    let indexes = Names::from_iter(texts(&merged, sql, [])?);
    for index in &indexes {
        let mut sources = content_of(&merged, index)?;
        if sources.is_empty() {
            for (table, used) in triggers.iter().filter(|(_, used)| used.contains(index)) {
                if tables.contains(table) {
                    sources.insert(table.clone());
                } else {
                    // A view's trigger writes the rows itself.
                    sources.extend(used - &indexes);
                }
            }
        }
        let is_restored = restored.contains(index);
        let mut sources = sources.intersection(&tables);
        let Some(source) = sources.find(|table| restored.contains(*table) != is_restored) else {
            continue;
        };
        let missing = if is_restored { source } else { index };
        return Err(SqlError::invalid(format!(
            "the full-text index {index:?} would not match {source:?}: restore table {missing:?} too"
        ))
        .into());
    }
    Ok(())
}

/// The table of each trigger, with the tables that the trigger uses.
fn trigger_uses(sqlite: &Sqlite) -> rusqlite::Result<Vec<(String, Names)>> {
    let sql = "SELECT lower(tbl_name), sql FROM sqlite_schema WHERE type = 'trigger'";
    let mut statement = sqlite.prepare(sql)?;
    let rows = statement.query_map([], |row| {
        Ok((row.get(0)?, used_tables(&row.get::<_, String>(1)?)))
    })?;
    rows.collect()
}

/// An index's external content, and all that it reads if it is a view.
fn content_of(sqlite: &Sqlite, index: &str) -> rusqlite::Result<Names> {
    let mut found = Names::new();
    let mut unread = definitions(sqlite, "table", index)?;
    while let Some(create) = unread.pop() {
        for name in used_tables(&create) {
            if found.insert(name.clone()) {
                unread.extend(definitions(sqlite, "view", &name)?);
            }
        }
    }
    Ok(found)
}
