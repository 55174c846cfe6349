//! Keeps `AUTOINCREMENT` from issuing an id again after a restore. Tokens, runs and other systems may still hold it.

use std::collections::BTreeMap;

use rusqlite::Connection as Sqlite;

use super::merge::table_names;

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

/// Raises the counters of `merged` to those of `now`. A dropped table keeps its counter, which SQLite finds by name
/// when the table is created again.
pub(super) fn keep(merged: &Sqlite, now: &Sqlite) -> rusqlite::Result<()> {
    let (before, after) = (table_names(now)?, table_names(merged)?);
    let (mut wanted, present) = (counters(now)?, counters(merged)?);
    // A table that the restore brings back may have been renamed since, so it inherits the highest counter of the
    // tables that the restore drops.
    let dropped = &before - &after;
    let renamed = dropped.iter().filter_map(|name| Some(wanted.get(name)?.1));
    let renamed = renamed.max();
    let sql =
        "SELECT lower(name) FROM sqlite_schema WHERE type = 'table' AND sql LIKE '%autoincrement%'";
    for name in super::merge::texts(merged, sql, [])? {
        if let Some(renamed) = renamed.filter(|_| !before.contains(&name)) {
            let counter = wanted.entry(name.clone()).or_insert((name, renamed));
            counter.1 = counter.1.max(renamed);
        }
    }
    wanted.retain(|name, (_, id)| present.get(name).is_none_or(|(_, kept)| kept < id));
    let needs_anchor = wanted.keys().any(|name| !after.contains(name))
        || !wanted.is_empty() && !after.contains("sqlite_sequence");
    if needs_anchor && !after.contains(ANCHOR.0) {
        merged.execute(ANCHOR.1, [])?;
    }
    // Reinsert the counters of dropped tables last. A later rename to such a name leaves two rows, and SQLite uses the
    // first.
    for (name, counter) in present {
        if !after.contains(&name) {
            wanted.entry(name).or_insert(counter);
        }
    }
    let mut wanted = Vec::from_iter(wanted);
    wanted.sort_by_key(|(name, _)| !after.contains(name));
    for (name, (spelling, id)) in wanted {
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
