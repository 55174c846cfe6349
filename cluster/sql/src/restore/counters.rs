//! Keeps `AUTOINCREMENT` from issuing an id again after a restore. Tokens, runs and other systems may still hold it.

use std::collections::BTreeMap;

use rusqlite::{Connection as Sqlite, OptionalExtension};

use super::merge::table_names;
use crate::connection::SAVED_COUNTERS;

/// An empty table that keeps `sqlite_sequence` alive. A compaction drops all counters if no table uses `AUTOINCREMENT`.
pub(crate) const ANCHOR: (&str, &str) = (
    "_orama_counters",
    "CREATE TABLE _orama_counters (id INTEGER PRIMARY KEY AUTOINCREMENT)",
);

/// The largest issued id of each table, with the table's spelling, by its name in lower case.
fn counters(sqlite: &Sqlite) -> rusqlite::Result<BTreeMap<String, (String, i64)>> {
    if !table_names(sqlite)?.contains("sqlite_sequence") {
        return Ok(BTreeMap::new());
    }
    let sql = "SELECT lower(name), name, max(seq) FROM sqlite_sequence
        WHERE typeof(name) = 'text' AND typeof(seq) = 'integer' GROUP BY 1";
    let mut statement = sqlite.prepare(sql)?;
    let rows = statement.query_map([], |row| Ok((row.get(0)?, (row.get(1)?, row.get(2)?))))?;
    rows.collect()
}

/// Raises the counters of `merged` to those of `current_db`. A dropped table keeps its counter, which SQLite finds
/// by name when the table is created again.
pub(super) fn keep(merged: &Sqlite, current_db: &Sqlite) -> rusqlite::Result<()> {
    let current_tables = table_names(current_db)?;
    let merged_tables = table_names(merged)?;
    let mut updates = counters(current_db)?;
    let merged_counters = counters(merged)?;
    // A migration or an import has dropped these tables.
    if current_tables.contains(SAVED_COUNTERS.0) {
        let sql = "SELECT seq FROM _orama_saved_counters WHERE name = ?1";
        let mut saved = current_db.prepare(sql)?;
        for name in &merged_tables {
            if let Some(id) = saved.query_row([name], |row| row.get(0)).optional()? {
                let counter = updates.entry(name.clone()).or_insert((name.clone(), id));
                counter.1 = counter.1.max(id);
            }
        }
    }
    // A table that the restore brings back may have been renamed since, so it inherits the highest counter of the
    // tables that the restore drops.
    let dropped = &current_tables - &merged_tables;
    let inherited_id = dropped
        .iter()
        .filter_map(|name| Some(updates.get(name)?.1))
        .max();
    let sql =
        "SELECT lower(name) FROM sqlite_schema WHERE type = 'table' AND sql LIKE '%autoincrement%'";
    for name in super::merge::texts(merged, sql, [])? {
        if let Some(inherited_id) = inherited_id.filter(|_| !current_tables.contains(&name)) {
            let counter = updates.entry(name.clone()).or_insert((name, inherited_id));
            counter.1 = counter.1.max(inherited_id);
        }
    }
    updates.retain(|name, (_, id)| {
        merged_counters
            .get(name)
            .is_none_or(|(_, merged_id)| merged_id < id)
    });
    let needs_anchor = updates.keys().any(|name| !merged_tables.contains(name))
        || !updates.is_empty() && !merged_tables.contains("sqlite_sequence");
    if needs_anchor && !merged_tables.contains(ANCHOR.0) {
        merged.execute(ANCHOR.1, [])?;
    }
    // Reinsert the counters of dropped tables last. A later rename to such a name leaves two rows, and SQLite uses the
    // first.
    for (name, counter) in merged_counters {
        if !merged_tables.contains(&name) {
            updates.entry(name).or_insert(counter);
        }
    }
    let mut updates = Vec::from_iter(updates);
    updates.sort_by_key(|(name, _)| !merged_tables.contains(name));
    for (name, (spelling, id)) in updates {
        merged.execute(
            "DELETE FROM sqlite_sequence WHERE lower(name) = ?1",
            [&name],
        )?;
        let insert = "INSERT INTO sqlite_sequence VALUES
            (ifnull((SELECT name FROM sqlite_schema WHERE type = 'table' AND lower(name) = ?1), ?2), ?3)";
        merged.execute(insert, (name, spelling, id))?;
    }
    Ok(())
}
