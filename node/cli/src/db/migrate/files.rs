//! Chooses and orders the migration files of a directory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::glob;
use crate::error::{CliError, Result};

/// The suffix of down migrations, which are ignored.
const DOWN_SUFFIX: &str = ".down.sql";
/// The end of the path that tools with one directory per migration use.
pub(super) const NESTED_FILE: &str = "/migration.sql";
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

/// A migration file.
pub(super) struct Migration {
    /// The name in `orama_migrations`.
    pub(super) name: String,
    /// The path within the directory, which Wrangler records and sorts by.
    pub(super) relative: String,
    pub(super) path: PathBuf,
}

impl Migration {
    fn new(dir: &Path, relative: String) -> Self {
        Self {
            name: relative
                .strip_suffix(NESTED_FILE)
                .unwrap_or(&relative)
                .to_owned(),
            path: dir.join(&relative),
            relative,
        }
    }
}

/// The files of a directory.
pub(super) struct Found {
    chosen: Vec<Migration>,
    /// Files that Wrangler's default pattern omits, but that releases before 0.2.19 applied.
    omitted: Vec<Migration>,
}

impl Found {
    /// The migrations in order, and the omitted files. Those are migrations too if the project relies on them: it has
    /// no others, or the database already has one of them.
    pub(super) fn select(
        mut self,
        applied: &BTreeMap<String, String>,
    ) -> (Vec<Migration>, Vec<Migration>) {
        let is_relied_on =
            self.chosen.is_empty() || self.omitted.iter().any(|it| applied.contains_key(&it.name));
        if is_relied_on && !self.omitted.is_empty() {
            self.chosen.append(&mut self.omitted);
            sort_like_wrangler(&mut self.chosen);
        }
        (self.chosen, self.omitted)
    }
}

impl Migrations {
    /// Lists the directory. Blocks.
    pub(super) fn find(&self) -> Result<Found> {
        let dir = &self.dir;
        let mut omitted = Vec::new();
        let Some(rules) = &self.d1 else {
            let chosen = in_name_order(dir)?;
            if chosen.is_empty() {
                return Err(CliError::Usage(format!(
                    "{} has no migrations: expected files such as 001_users.sql",
                    dir.display()
                )));
            }
            return Ok(Found { chosen, omitted });
        };
        let pattern = rules.pattern.as_deref().unwrap_or(DEFAULT_PATTERN);
        if !glob::is_supported(pattern) {
            return Err(CliError::Failed(format!(
                "migrations_pattern {pattern:?} has a named class or a range in braces, which are not supported: \
                 use a class such as [0-9]"
            )));
        }
        let depth = if pattern.contains("**") {
            usize::MAX
        } else {
            pattern.matches('/').count()
        };
        let mut paths = Vec::new();
        list_files(dir, "", depth, &mut paths)?;
        paths.retain(|path| glob::matches(pattern, path) && !path.ends_with(DOWN_SUFFIX));
        if rules.pattern.is_none() {
            omitted = in_name_order(dir)?;
            omitted.retain(|it| !paths.contains(&it.relative) && !it.name.starts_with('.'));
        }
        let mut chosen = Vec::from_iter(paths.into_iter().map(|path| Migration::new(dir, path)));
        sort_like_wrangler(&mut chosen);
        Ok(Found { chosen, omitted })
    }
}

/// The files `NAME.sql` and `NAME/migration.sql`, in the order of their names.
fn in_name_order(dir: &Path) -> Result<Vec<Migration>> {
    let read_error = || CliError::file("cannot read", dir);
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).map_err(read_error())? {
        let Ok(name) = entry.map_err(read_error())?.file_name().into_string() else {
            continue;
        };
        let nested = format!("{name}{NESTED_FILE}");
        if name.to_ascii_lowercase().ends_with(".sql") && !name.ends_with(DOWN_SUFFIX) {
            found.push(Migration::new(dir, name));
        } else if dir.join(&nested).is_file() {
            found.push(Migration::new(dir, nested));
        }
    }
    found.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(found)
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
    let key = |part: &str| {
        let digits = part.split(|c: char| !c.is_ascii_digit()).next();
        let number = digits.and_then(|digits| digits.parse::<u128>().ok());
        (number.unwrap_or(u128::MAX), part.to_owned())
    };
    migrations.sort_by_cached_key(|it| Vec::from_iter(it.relative.split('/').map(key)));
}
