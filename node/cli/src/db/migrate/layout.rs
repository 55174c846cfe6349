//! Tells from a directory's files which tool it is for, and so which of them run, and in which order.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::Deserialize;

use super::files::{Migration, NESTED_FILE, Role};
use super::names::{self, Direction, Order, Siblings};
use crate::db::markers::Tool;
use crate::error::{CliError, Result};

/// Where Drizzle before 1.0 lists its migrations in order.
const DRIZZLE_JOURNAL: &str = "meta/_journal.json";
/// How pop names the database that a file is for, as in `1_users.postgres.up.sql`.
const OTHER_DIALECTS: [&str; 4] = [".postgres.", ".mysql.", ".mariadb.", ".cockroach."];
const SQLITE_DIALECTS: [&str; 2] = [".sqlite3.", ".sqlite."];

pub(super) fn mark_undo_files(files: &mut [Migration]) {
    let siblings = Siblings::new(
        files
            .iter()
            .filter(|it| it.is_sql())
            .map(|it| it.relative.as_str()),
    );
    for file in files.iter_mut().filter(|it| it.is_sql()) {
        file.role = match siblings.direction(&file.relative) {
            Direction::Forward => Role::Migration,
            Direction::Undo => Role::Undo,
            Direction::Unclear => Role::Rejected(
                "may undo the other file with its number: end its name in .down.sql if it does, or else give it a number of its own",
            ),
        };
    }
}

/// Whether a file is named as golang-migrate names it.
pub(super) fn is_up_file(file: &Migration) -> bool {
    names::version(&file.name).is_some() && file.name.contains(".up.")
}

/// Sorts the files of a directory that is not Wrangler's, and marks those that do not run. Blocks.
pub(super) fn arrange(dir: &Path, files: &mut [Migration]) -> Result<()> {
    let tool = files.iter().find_map(|it| it.contents.tool());
    let has_up_files = files.iter().any(is_up_file);
    let is_sorted_as_text = |it: &Migration| {
        it.relative.ends_with(NESTED_FILE) || names::diesel_version(&it.name).is_some()
    };
    let order = if dir.join("atlas.sum").exists()
        || tool == Some(Tool::Dbmate)
        || files.iter().all(is_sorted_as_text)
    {
        Order::Text
    } else if tool.is_some() || has_up_files {
        Order::Number
    } else {
        Order::NumberOrDate
    };
    files.sort_by_cached_key(|it| order.key(&it.name));

    let has_lettered_files = files
        .iter()
        .any(|it| matches!(names::lettered_version(&it.name), Some(('V', _))));
    let replaced_by_dialect = BTreeSet::from_iter(
        files
            .iter()
            .filter(|it| is_up_file(it))
            .flat_map(|it| SQLITE_DIALECTS.map(|dialect| (it, dialect)))
            .filter(|(it, dialect)| it.name.contains(dialect))
            .map(|(it, dialect)| it.name.replace(dialect, ".")),
    );
    for file in files.iter_mut().filter(|it| it.role == Role::Migration) {
        let name = &file.name;
        let is_for_other_dialect =
            is_up_file(file) && OTHER_DIALECTS.iter().any(|it| name.contains(it));
        let is_baseline = matches!(names::lettered_version(name), Some(('B', _)));
        if is_for_other_dialect || replaced_by_dialect.contains(name) {
            file.role = Role::Ignored("because it is for other databases than SQLite");
        } else if !file.is_sql() {
            file.role = Role::Rejected(
                "is a program, and only SQL can be applied: replace it with an SQL file, or import a database that your application has migrated",
            );
        } else if has_lettered_files && (name.starts_with("R__") || is_baseline) {
            file.role = Role::Rejected(
                "is a repeatable or baseline migration, which is not supported: give it a version",
            );
        } else if (tool.is_some() || has_up_files)
            && file.contents.tool().is_none()
            && names::version(name).is_none()
        {
            file.role =
                Role::Ignored("because its name has no number, as the other migrations have");
        }
    }
    follow_journal(&dir.join(DRIZZLE_JOURNAL), files)
}

/// Orders the files that Drizzle's journal lists as it does. Other files keep their places.
fn follow_journal(path: &Path, files: &mut [Migration]) -> Result<()> {
    #[derive(Deserialize)]
    struct Journal {
        entries: Vec<Entry>,
    }
    #[derive(Deserialize)]
    struct Entry {
        tag: String,
    }
    if !path.exists() {
        return Ok(());
    }
    let bytes = std::fs::read(path).map_err(CliError::file("cannot read", path))?;
    let text = crate::text::decode(&bytes).map_err(|error| CliError::in_file(path, error))?;
    let journal: Journal =
        serde_json::from_str(&text).map_err(|error| CliError::in_file(path, error))?;
    let ranks = BTreeMap::from_iter(
        journal
            .entries
            .iter()
            .enumerate()
            .map(|(rank, it)| (format!("{}.sql", it.tag), rank)),
    );
    let mut places = Vec::new();
    for (place, file) in files.iter_mut().enumerate() {
        if ranks.contains_key(&file.name) {
            places.push(place);
        } else if file.role == Role::Migration {
            file.role = Role::Unlisted;
        }
    }
    // An insertion sort, which takes one pass if the names are in order already.
    for sorted in 1..places.len() {
        for pair in places[..=sorted].windows(2).rev() {
            if ranks[&files[pair[0]].name] < ranks[&files[pair[1]].name] {
                break;
            }
            files.swap(pair[0], pair[1]);
        }
    }
    Ok(())
}
