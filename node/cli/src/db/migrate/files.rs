//! Lists and reads the files of a directory of migrations.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::contents::Contents;
use super::{glob, layout, names};
use crate::error::{CliError, Result};

/// The end of the path that Prisma and Drizzle use, with one directory per migration.
pub(super) const NESTED_FILE: &str = "/migration.sql";
/// The same for Diesel and rusqlite_migration.
pub(super) const NESTED_UP_FILE: &str = "/up.sql";
/// The extensions of migrations that are programs: of goose, refinery and pop.
const CODE_EXTENSIONS: [&str; 3] = [".go", ".rs", ".fizz"];
/// Wrangler's default, relative to the directory.
const DEFAULT_PATTERN: &str = "*.sql";

/// A directory of migrations.
#[derive(Clone)]
pub(crate) struct Migrations {
    pub(crate) dir: PathBuf,
    /// Set if the directory belongs to a D1 database.
    pub(crate) d1: Option<D1Rules>,
}

/// What Wrangler's configuration says about migrations.
#[derive(Clone)]
pub(crate) struct D1Rules {
    /// `migrations_pattern`, relative to the directory.
    pub(crate) pattern: Option<String>,
    /// `migrations_table`
    pub(crate) table: Option<String>,
}

/// What happens to a file that the database has not recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Migration,
    /// It never runs.
    Undo,
    /// Its tool leaves it out too, for this reason.
    Ignored(&'static str),
    /// It stops the command, for this reason.
    Rejected(&'static str),
}

/// How the directory's tool treats a migration.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ToolRules {
    /// It applies none that sorts before an applied one.
    pub(super) keeps_order: bool,
    /// Whether it has foreign keys on depends on the application.
    pub(super) has_unknown_keys: bool,
}

/// A file of the directory.
pub(super) struct Migration {
    /// The name in `orama_migrations`.
    pub(super) name: String,
    /// The path within the directory, which Wrangler records and sorts by.
    pub(super) relative: String,
    pub(super) role: Role,
    pub(super) rules: ToolRules,
    pub(super) contents: Contents,
}

impl Migration {
    fn read(dir: &Path, relative: String) -> Result<Self> {
        Ok(Self {
            name: relative
                .strip_suffix(NESTED_FILE)
                .unwrap_or(&relative)
                .to_owned(),
            role: Role::Migration,
            rules: ToolRules::default(),
            contents: Contents::read(&dir.join(&relative))?,
            relative,
        })
    }

    pub(super) fn is_sql(&self) -> bool {
        is_sql(&self.relative)
    }
}

/// The files of a directory.
pub(super) struct Found {
    chosen: Vec<Migration>,
    /// Files that Wrangler's default pattern omits, but that releases before 0.2.19 applied.
    omitted: Vec<Migration>,
}

impl Found {
    /// The files in order. The omitted ones are migrations too if the project relies on them: it has no others, or the
    /// database already has one of them.
    pub(super) fn select(mut self, applied: &BTreeMap<String, String>) -> Vec<Migration> {
        if self.omitted.is_empty() {
            return self.chosen;
        }
        let is_relied_on = self.chosen.iter().all(|it| it.role == Role::Undo)
            || self.omitted.iter().any(|it| applied.contains_key(&it.name));
        for file in self
            .omitted
            .iter_mut()
            .filter(|it| !is_relied_on && it.role != Role::Undo)
        {
            file.role = Role::Ignored(
                "as in Wrangler: without a migrations_pattern, migrations are the regular files *.sql",
            );
        }
        self.chosen.append(&mut self.omitted);
        sort_like_wrangler(&mut self.chosen);
        self.chosen
    }
}

impl Migrations {
    pub(super) fn is_empty(&self) -> Result<bool> {
        Ok(list_migrations(&self.dir)?.is_empty())
    }

    /// Lists and reads the directory. Blocks.
    pub(super) fn find(&self) -> Result<Found> {
        let dir = &self.dir;
        let read_all = |paths: Vec<String>| -> Result<Vec<Migration>> {
            let files: Result<Vec<_>> = paths
                .into_iter()
                .map(|path| Migration::read(dir, path))
                .collect();
            let mut files = files?;
            layout::mark_undo_files(&mut files);
            Ok(files)
        };
        let mut omitted = Vec::new();
        let Some(rules) = &self.d1 else {
            let mut paths = list_migrations(dir)?;
            paths.extend(lettered_files_below(dir)?);
            let mut chosen = read_all(paths)?;
            if !chosen.iter().any(|it| it.is_sql() && it.role != Role::Undo) {
                return Err(CliError::Usage(format!(
                    "{} has no migrations: expected files such as 001_users.sql",
                    dir.display()
                )));
            }
            layout::arrange(dir, &mut chosen)?;
            return Ok(Found { chosen, omitted });
        };
        let pattern = rules.pattern.as_deref().unwrap_or(DEFAULT_PATTERN);
        let glob = glob::Pattern::new(pattern)?;
        let depth = if pattern.contains("**") {
            usize::MAX
        } else {
            pattern.matches('/').count()
        };
        let mut paths = Vec::new();
        list_files(dir, "", depth, &mut paths)?;
        paths.retain(|path| glob.matches(path));
        if rules.pattern.is_none() {
            let mut others = list_migrations(dir)?;
            others.retain(|it| is_sql(it) && !paths.contains(it) && !it.starts_with('.'));
            omitted = read_all(others)?;
        }
        let mut chosen = read_all(paths)?;
        sort_like_wrangler(&mut chosen);
        Ok(Found { chosen, omitted })
    }
}

fn is_sql(path: &str) -> bool {
    path.to_ascii_lowercase().ends_with(".sql")
}

fn is_code(name: &str) -> bool {
    (names::version(name).is_some() || names::lettered_version(name).is_some())
        && CODE_EXTENSIONS
            .iter()
            .any(|extension| name.ends_with(extension))
        && !name.ends_with("_test.go")
        && !name.ends_with(".down.fizz")
}

/// The paths `NAME.sql`, `NAME/migration.sql` and `NAME/up.sql`, and those of migrations that are programs.
fn list_migrations(dir: &Path) -> Result<Vec<String>> {
    let read_error = || CliError::file("cannot read", dir);
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).map_err(read_error())? {
        let name = entry
            .map_err(read_error())?
            .file_name()
            .to_string_lossy()
            .into_owned();
        if is_sql(&name) || is_code(&name) {
            found.push(name);
        } else {
            let up_file = names::version(&name).map(|_| NESTED_UP_FILE);
            let mut nested = [NESTED_FILE]
                .into_iter()
                .chain(up_file)
                .map(|file| format!("{name}{file}"));
            found.extend(nested.find(|path| dir.join(path).is_file()));
        }
    }
    Ok(found)
}

/// Flyway and refinery also run the migrations in subfolders.
fn lettered_files_below(dir: &Path) -> Result<Vec<String>> {
    let mut paths = Vec::new();
    list_files(dir, "", usize::MAX, &mut paths)?;
    paths.retain(|path| layout::is_lettered_below(path) && is_sql(path));
    Ok(paths)
}

/// Collects the relative paths of files, up to `depth` directories down. Like Wrangler, it skips symbolic links.
fn list_files(dir: &Path, prefix: &str, depth: usize, paths: &mut Vec<String>) -> Result<()> {
    let read_error = || CliError::file("cannot read", dir);
    for entry in std::fs::read_dir(dir).map_err(read_error())? {
        let entry = entry.map_err(read_error())?;
        let kind = entry.file_type().map_err(read_error())?;
        let Ok(name) = entry.file_name().into_string() else {
            continue;
        };
        if kind.is_file() {
            paths.push(format!("{prefix}{name}"));
        } else if kind.is_dir() && depth > 0 {
            list_files(&entry.path(), &format!("{prefix}{name}/"), depth - 1, paths)?;
        }
    }
    Ok(())
}

/// Sorts by each part of the path: by its leading number, so that 9 precedes 10, and then by its text. Parts without a
/// number come last.
fn sort_like_wrangler(migrations: &mut [Migration]) {
    let key = |part: &str| (names::version(part).unwrap_or(u128::MAX), part.to_owned());
    migrations.sort_by_cached_key(|it| Vec::from_iter(it.relative.split('/').map(key)));
}
