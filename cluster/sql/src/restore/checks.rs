//! Rejects a restore of single tables that would leave the database inconsistent.

use std::collections::BTreeMap;
use std::path::Path;

use orama_proto::sql::{SqlError, quote_identifier};
use rusqlite::Connection as Sqlite;

use super::RestoreError;
use super::merge::{Names, definitions, stays_current, table_names, texts};
use crate::connection::{Connection, Failure};
use crate::dump::external_content;
use crate::tokens::Tokens;

fn rejected(message: String) -> Result<(), RestoreError> {
    Err(SqlError::invalid(message).into())
}

/// Each name must be a tenant's table, now or in the past.
pub(super) fn tables(
    current_db: &Sqlite,
    past_db: &Sqlite,
    names: &Names,
) -> Result<(), RestoreError> {
    for name in names {
        if stays_current(name) || name.starts_with("sqlite_") {
            return rejected(format!(
                "table {name:?} belongs to the platform and cannot be restored"
            ));
        }
        let sql = "SELECT type FROM pragma_table_list(?1)";
        let kinds = [
            texts(current_db, sql, [name])?,
            texts(past_db, sql, [name])?,
        ]
        .concat();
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

/// Checks the foreign keys between restored and unrestored tables. The restore cannot break other foreign keys.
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
            let has_orphans_sql = "SELECT EXISTS (SELECT 1 FROM pragma_foreign_key_check(?1) WHERE lower(parent) = ?2)";
            if merged.query_row(has_orphans_sql, [&child, &parent], |row| {
                row.get::<_, bool>(0)
            })? {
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
        let Some(content) = external_content(&create.to_ascii_lowercase()) else {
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

/// A restored trigger must not use a table that was dropped since, such as a full-text index. Writes would fail.
pub(super) fn triggers(
    merged: &Sqlite,
    past_db: &Sqlite,
    restored: &Names,
) -> Result<(), RestoreError> {
    let dropped = &table_names(past_db)? - &table_names(merged)?;
    for table in restored {
        for create in definitions(merged, "trigger", table)? {
            if let Some(missing) = dropped.iter().find(|name| uses(&create, name)) {
                return rejected(format!(
                    "a trigger of {table:?} uses a table that no longer exists: restore table {missing:?} too"
                ));
            }
        }
    }
    Ok(())
}

/// Whether a statement reads or writes a table.
fn uses(statement: &str, table: &str) -> bool {
    let tokens: Vec<_> = Tokens(statement.as_bytes()).collect();
    tokens.windows(2).any(|pair| {
        pair[0].among(&[b"into", b"update", b"from", b"join"])
            && pair[1].name() == Some(table.as_bytes())
    })
}

/// A full-text table that triggers maintain must be restored together with the table that has those triggers.
pub(super) fn indexes_fed_by_triggers(
    merged: &Sqlite,
    current_db: &Sqlite,
    restored: &Names,
) -> Result<(), RestoreError> {
    let sql =
        "SELECT lower(name) FROM sqlite_schema WHERE type = 'table' AND rootpage = 0 ORDER BY 1";
    let indexes = texts(merged, sql, [])?;
    for table in table_names(merged)? {
        let triggers = [merged, current_db]
            .map(|sqlite| definitions(sqlite, "trigger", &table))
            .into_iter()
            .collect::<Result<Vec<_>, _>>()?
            .concat()
            .join(";")
            .to_ascii_lowercase();
        for index in &indexes {
            let missing = match (restored.contains(&table), restored.contains(index)) {
                (true, false) => index,
                (false, true) => &table,
                _ => continue,
            };
            // `full_text_indexes` has already checked external-content indexes.
            let create = definitions(merged, "table", index)?.concat();
            if uses(&triggers, index) && external_content(&create.to_ascii_lowercase()).is_none() {
                return rejected(format!(
                    "the full-text index {index:?} would not match {table:?}: restore table {missing:?} too"
                ));
            }
        }
    }
    Ok(())
}

/// SQLite's error for each view that cannot be read, and for each kind of write whose triggers do not compile. The keys
/// are the table or view, and the statement's verb.
fn failures(sqlite: &Sqlite) -> Result<BTreeMap<(String, &'static str), String>, RestoreError> {
    let sql =
        "SELECT DISTINCT lower(tbl_name) FROM sqlite_schema WHERE type IN ('view', 'trigger')";
    let mut errors = BTreeMap::new();
    for name in texts(sqlite, sql, [])? {
        if stays_current(&name) {
            continue;
        }
        let table = quote_identifier(&name);
        let columns = "SELECT name FROM pragma_table_xinfo(?1) WHERE hidden = 0 ORDER BY cid";
        // Ignore the error for a broken view, because the SELECT below reports it.
        let columns = texts(sqlite, columns, [&name]).unwrap_or_default();
        let assignments: Vec<_> = columns
            .iter()
            .map(|c| quote_identifier(c) + " = NULL")
            .collect();
        for (verb, statement) in [
            ("SELECT", format!("SELECT * FROM {table}")),
            ("INSERT", format!("INSERT INTO {table} DEFAULT VALUES")),
            (
                "UPDATE",
                format!("UPDATE {table} SET {}", assignments.join(",")),
            ),
            ("DELETE", format!("DELETE FROM {table}")),
        ] {
            match sqlite.prepare(&statement).map_err(RestoreError::from) {
                Ok(_) => {}
                Err(RestoreError::Rejected(error)) => {
                    errors.insert((name.clone(), verb), error.message);
                    if columns.is_empty() {
                        break;
                    }
                }
                Err(fault) => return Err(fault),
            }
        }
    }
    Ok(errors)
}

/// Views and triggers must compile, unless they were broken before.
pub(super) fn statements_compile(
    merged: &Sqlite,
    current_db: &Sqlite,
    past_db: &Sqlite,
    restored: &Names,
) -> Result<(), RestoreError> {
    let mut earlier_failures = failures(current_db)?;
    let past = failures(past_db)?.into_iter();
    earlier_failures.extend(past.filter(|((name, _), _)| restored.contains(name)));
    let mut errors = failures(merged)?.into_iter();
    let Some(((name, verb), error)) = errors.find(|(key, _)| !earlier_failures.contains_key(key))
    else {
        return Ok(());
    };
    let sql =
        "SELECT name FROM sqlite_schema WHERE type = 'trigger' AND lower(tbl_name) = ?1 ORDER BY 1";
    let triggers = texts(merged, sql, [&name])?.join(", ");
    let advice = match (verb, restored.contains(&name)) {
        ("SELECT", _) => format!("drop the view {name:?} first"),
        (_, true) => format!("restore the tables that its triggers use too ({triggers})"),
        (_, false) => format!("restore table {name:?} too, or first drop its trigger ({triggers})"),
    };
    rejected(format!("{error}, in every {verb} on {name:?}: {advice}"))
}
