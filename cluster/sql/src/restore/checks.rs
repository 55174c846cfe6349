//! Rejects a restore of single tables that would leave the database inconsistent.

use std::path::Path;

use orama_proto::sql::SqlError;
use rusqlite::Connection as Sqlite;

use super::RestoreError;
use super::merge::{Names, definitions, stays_current, table_names, texts};
use crate::connection::{Connection, Failure};

fn rejected(message: String) -> Result<(), RestoreError> {
    Err(SqlError::invalid(message).into())
}

/// Each name must be a tenant's table, now or in the past.
pub(super) fn tables(now: &Sqlite, then: &Sqlite, names: &Names) -> Result<(), RestoreError> {
    for name in names {
        if stays_current(name) || name.starts_with("sqlite_") {
            return rejected(format!(
                "table {name:?} belongs to the platform and cannot be restored"
            ));
        }
        let sql = "SELECT type FROM pragma_table_list(?1)";
        let kinds = [texts(now, sql, [name])?, texts(then, sql, [name])?].concat();
        if kinds.is_empty() {
            return rejected(format!("there is no table {name:?}, now or at that time"));
        }
        if kinds.iter().any(|kind| kind == "view") {
            return rejected(format!("{name:?} is a view: restore its tables instead"));
        }
        if kinds.iter().any(|kind| kind == "shadow") {
            return rejected(format!(
                "table {name:?} is part of a full-text table: restore that table instead"
            ));
        }
    }
    Ok(())
}

/// The mixed schema must pass the checks that follow any schema change.
pub(super) fn schema_limits(merged: &Path) -> Result<(), RestoreError> {
    let conn = Connection::reader(merged)?;
    // Marks the schema as changed.
    conn.rolled_back();
    conn.verify_entry().map_err(|failure| match failure {
        Failure::Statement(error) => error.into(),
        Failure::Fault(fault) => fault.into(),
    })
}

/// Checks the foreign keys between a restored table and a current one. The others hold as well as they did before.
pub(super) fn foreign_keys(merged: &Sqlite, restored: &Names) -> Result<(), RestoreError> {
    for child in table_names(merged)? {
        let parents =
            "SELECT DISTINCT lower(\"table\") FROM pragma_foreign_key_list(?1) ORDER BY 1";
        for parent in texts(merged, parents, [&child])? {
            let missing = match (restored.contains(&child), restored.contains(&parent)) {
                (true, false) => &parent,
                (false, true) => &child,
                _ => continue,
            };
            let broken = "SELECT EXISTS (SELECT 1 FROM pragma_foreign_key_check(?1) WHERE lower(parent) = ?2)";
            if merged.query_row(broken, [&child, &parent], |row| row.get::<_, bool>(0))? {
                return rejected(format!(
                    "a foreign key of {child:?} would refer to missing rows of {parent:?}: restore table {missing:?} too"
                ));
            }
        }
    }
    Ok(())
}

/// An external-content index must be restored together with the table that it indexes.
pub(super) fn full_text_indexes(merged: &Sqlite, restored: &Names) -> Result<(), RestoreError> {
    let tables = table_names(merged)?;
    let sql =
        "SELECT lower(name) FROM sqlite_schema WHERE type = 'table' AND rootpage = 0 ORDER BY 1";
    for index in texts(merged, sql, [])? {
        let create = definitions(merged, "table", &index)?.concat();
        let Some(content) = content_option(&create.to_ascii_lowercase()) else {
            continue;
        };
        // The content may be a view. A word in its text is a close enough guess at the tables that it reads.
        let view = definitions(merged, "view", &content)?.concat();
        let mut words = view.split(|c: char| !c.is_alphanumeric() && c != '_');
        let content_restored = restored.contains(&content)
            || words.any(|word| restored.contains(&word.to_ascii_lowercase()));
        let missing = match (restored.contains(&index), content_restored) {
            (false, true) => &index,
            (true, false) if tables.contains(&content) => &content,
            _ => continue,
        };
        return rejected(format!(
            "the full-text index {index:?} would not match {content:?}: restore table {missing:?} too"
        ));
    }
    Ok(())
}

/// The table that `content=` names in the arguments of a virtual table.
fn content_option(create: &str) -> Option<String> {
    let mut options = create
        .split(['(', ',', ')'])
        .filter_map(|argument| argument.split_once('='));
    let (_, table) = options.find(|(key, _)| key.trim() == "content")?;
    let table = table.trim().trim_matches(['\'', '"', '`', '[', ']']);
    (!table.is_empty()).then(|| table.to_owned())
}
