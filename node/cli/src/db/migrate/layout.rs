//! Tells from a directory's files which tool it is for, and so which of them run, and in which order.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::Deserialize;

use super::files::{Migration, NESTED_FILE, NESTED_UP_FILE, Role, ToolRules};
use super::names::{self, Direction, Order, Siblings};
use crate::db::markers::Tool;
use crate::error::{CliError, Result};

/// Where Drizzle before 1.0 lists its migrations in order.
const DRIZZLE_JOURNAL: &str = "meta/_journal.json";
/// Where Atlas lists its migrations.
const ATLAS_SUM: &str = "atlas.sum";
/// The starts of the names of Flyway's callbacks.
const FLYWAY_CALLBACKS: [&str; 3] = ["before", "after", "createSchema"];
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

/// Whether its number is a time such as `20240131120000`, as sqlx writes it.
fn has_timestamp(file: &Migration) -> bool {
    names::version(&file.name).is_some_and(|it| it.checked_ilog10() == Some(13))
}

fn any_version(file: &Migration) -> Option<Vec<u128>> {
    let lettered = names::lettered_version(&file.name).map(|(_, numbers)| numbers);
    lettered.or_else(|| Some(vec![names::version(&file.name)?]))
}

/// Whether a path in a subfolder has a name such as `V1__users.sql` or `R__views.sql`.
pub(super) fn is_lettered_below(path: &str) -> bool {
    path.rsplit_once('/')
        .is_some_and(|(_, name)| name.starts_with("R__") || names::lettered_version(name).is_some())
}

/// The tool that a directory is for.
enum Layout {
    /// Drizzle before 1.0, with the place of each file in its journal.
    Journal(BTreeMap<String, usize>),
    /// The files that `atlas.sum` lists.
    Atlas(BTreeSet<String>),
    Markers(Tool),
    /// golang-migrate, pop or sqlx.
    UpFiles,
    /// Flyway or refinery.
    Lettered,
    /// Prisma, or Drizzle from 1.0.
    Nested,
    /// Diesel or rusqlite_migration.
    NestedUp,
    /// No tool, or sqlx.
    Plain,
}

impl Layout {
    /// Blocks.
    fn of(dir: &Path, files: &[Migration]) -> Result<Self> {
        if let Some(places) = read_journal(&dir.join(DRIZZLE_JOURNAL))? {
            return Ok(Self::Journal(places));
        }
        if let Some(sum) = read_text(&dir.join(ATLAS_SUM))? {
            let names = sum.lines().filter_map(|line| line.rsplit_once(" h1:"));
            return Ok(Self::Atlas(
                names.map(|(name, _)| name.to_owned()).collect(),
            ));
        }
        let has_numbers = files.iter().any(|it| names::version(&it.name).is_some());
        let votes = |layout: &Self| {
            let is_typical = |file: &&Migration| match layout {
                Self::Markers(tool) => file.contents.tool() == Some(*tool) && layout.runs(file),
                Self::UpFiles => is_up_file(file) && file.contents.tool().is_none(),
                Self::Lettered if is_lettered_below(&file.name) => !has_numbers,
                Self::Lettered => matches!(names::lettered_version(&file.name), Some(('V', _))),
                _ => layout.runs(file),
            };
            files.iter().filter(is_typical).count()
        };
        // A stray file of another tool must not decide. Of layouts with equal votes, the last one wins.
        let tools = [Tool::SqlMigrate, Tool::Dbmate, Tool::Goose].map(Self::Markers);
        let others = [Self::Lettered, Self::UpFiles, Self::NestedUp, Self::Nested];
        let best = tools.into_iter().chain(others).max_by_key(votes);
        Ok(best.filter(|it| votes(it) > 0).unwrap_or(Self::Plain))
    }

    fn order(&self, files: &[Migration]) -> Order {
        match self {
            Self::Atlas(_) | Self::Markers(Tool::Dbmate) | Self::Nested => Order::Text,
            Self::NestedUp
                if files
                    .iter()
                    .any(|it| names::diesel_version(&it.name).is_some()) =>
            {
                Order::Text
            }
            Self::Markers(_) | Self::UpFiles => Order::Number,
            Self::Journal(_) | Self::Lettered | Self::NestedUp | Self::Plain => Order::NumberOrDate,
        }
    }

    /// Whether the tool takes this file for a migration.
    fn runs(&self, file: &Migration) -> bool {
        let is_marked = file.contents.tool().is_some();
        match self {
            Self::Journal(places) => places.contains_key(&file.name),
            Self::Atlas(listed) => listed.contains(&file.name),
            Self::Markers(Tool::SqlMigrate) => is_marked,
            Self::Markers(_) => is_marked && names::version(&file.name).is_some(),
            // sqlx allows both kinds in one folder.
            Self::UpFiles => is_up_file(file) || has_timestamp(file),
            Self::Lettered => matches!(names::lettered_version(&file.name), Some(('V' | 'U', _))),
            Self::Nested => file.relative.ends_with(NESTED_FILE),
            Self::NestedUp => file.relative.ends_with(NESTED_UP_FILE),
            Self::Plain => !is_lettered_below(&file.name),
        }
    }

    fn rules(&self) -> ToolRules {
        let has_unknown_keys = matches!(
            self,
            Self::Atlas(_) | Self::UpFiles | Self::Lettered | Self::NestedUp
        );
        let keeps_order = matches!(
            self,
            Self::Journal(_)
                | Self::Atlas(_)
                | Self::Markers(Tool::Goose)
                | Self::UpFiles
                | Self::Lettered
        );
        ToolRules {
            keeps_order,
            has_unknown_keys,
        }
    }
}

/// Why a file that Flyway would run cannot be applied.
fn unsupported_in_flyway(file: &Migration) -> Option<&'static str> {
    let name = &file.name;
    let version = names::lettered_version(name);
    if is_lettered_below(name) {
        Some("is in a subfolder, which is not supported: move it up")
    } else if name.starts_with("R__") || matches!(version, Some(('B', _))) {
        Some("is a repeatable or baseline migration, which is not supported: give it a version")
    } else if FLYWAY_CALLBACKS.iter().any(|start| name.starts_with(start)) {
        Some("is a callback of Flyway, which is not supported: give it a version, or move it away")
    } else if version.is_some() && file.contents.has_placeholder() {
        Some(
            "has a ${placeholder}, which Flyway would replace: write its value, or '$' || '{…}' for that text",
        )
    } else {
        None
    }
}

/// Sorts the files of a directory that is not Wrangler's, and marks those that do not run. Blocks.
pub(super) fn arrange(dir: &Path, files: &mut [Migration]) -> Result<()> {
    let layout = Layout::of(dir, files)?;
    let order = layout.order(files);
    files.sort_by_cached_key(|it| {
        let place = match &layout {
            Layout::Journal(places) => places.get(&it.name).copied(),
            _ => None,
        };
        (place.unwrap_or(usize::MAX), order.key(&it.name))
    });
    let replaced_by_dialect = BTreeSet::from_iter(
        files
            .iter()
            .filter(|it| is_up_file(it))
            .flat_map(|it| SQLITE_DIALECTS.map(|dialect| (it, dialect)))
            .filter(|(it, dialect)| it.name.contains(dialect))
            .map(|(it, dialect)| it.name.replace(dialect, ".")),
    );
    let mut numbered = files
        .iter()
        .filter(|it| names::version(&it.name).is_some())
        .peekable();
    let may_be_sqlx =
        matches!(layout, Layout::Plain) && numbered.peek().is_some() && numbered.all(has_timestamp);
    for file in files.iter_mut().filter(|it| it.role == Role::Migration) {
        let name = &file.name;
        let is_for_other_dialect =
            is_up_file(file) && OTHER_DIALECTS.iter().any(|it| name.contains(it));
        let unsupported =
            unsupported_in_flyway(file).filter(|_| matches!(layout, Layout::Lettered));
        file.role = if is_for_other_dialect || replaced_by_dialect.contains(name) {
            Role::Ignored("because it is for other databases than SQLite")
        } else if !file.is_sql() {
            Role::Rejected(
                "is a program, and only SQL can be applied: replace it with an SQL file, or import a database that your application has migrated",
            )
        } else if let Some(reason) = unsupported {
            Role::Rejected(reason)
        } else if may_be_sqlx && names::version(name).is_none() {
            Role::Rejected(
                "has no timestamp like the other migrations: give it one, or move it away",
            )
        } else if layout.runs(file) {
            Role::Migration
        } else if names::version(name).is_some() {
            // Later migrations may need it, so it is not skipped either.
            Role::Rejected(
                "has a number, but the tool of the other migrations would not run it: create it with that tool, or move it away",
            )
        } else {
            Role::Ignored("because the tool of the other migrations would not run it")
        };
        file.rules = layout.rules();
    }
    if matches!(
        layout,
        Layout::Markers(Tool::Goose | Tool::Dbmate) | Layout::UpFiles | Layout::Lettered
    ) {
        reject_repeated_versions(files);
    }
    Ok(())
}

/// For tools that record only a file's version.
fn reject_repeated_versions(files: &mut [Migration]) {
    let version = |file: &Migration| any_version(file).filter(|_| file.role == Role::Migration);
    let mut counts = BTreeMap::<_, usize>::new();
    for version in files.iter().filter_map(version) {
        *counts.entry(version).or_default() += 1;
    }
    for file in files {
        if version(file).is_some_and(|it| counts[&it] > 1) {
            file.role = Role::Rejected(
                "has the version of another migration, which their tool does not allow: renumber it, or move it away",
            );
        }
    }
}

fn read_text(path: &Path) -> Result<Option<String>> {
    if !path.exists() {
        return Ok(None);
    }
    let bytes = std::fs::read(path).map_err(CliError::file("cannot read", path))?;
    let text = crate::text::decode(&bytes).map_err(|error| CliError::in_file(path, error))?;
    Ok(Some(text.into_owned()))
}

/// The place of each file in Drizzle's journal, if there is one.
fn read_journal(path: &Path) -> Result<Option<BTreeMap<String, usize>>> {
    #[derive(Deserialize)]
    struct Journal {
        entries: Vec<Entry>,
    }
    #[derive(Deserialize)]
    struct Entry {
        tag: String,
    }
    let Some(text) = read_text(path)? else {
        return Ok(None);
    };
    let journal: Journal =
        serde_json::from_str(&text).map_err(|error| CliError::in_file(path, error))?;
    let names = journal.entries.iter().map(|it| format!("{}.sql", it.tag));
    Ok(Some(names.zip(0..).collect()))
}
