//! A Worker's D1 database, which is the namespace's database: its name, its migrations, and conflicts with others.

use std::collections::BTreeSet;
use std::path::PathBuf;

use orama_proto::api::FunctionList;

use super::super::project::Project;
use super::bindings::store;
use super::config::Config;
use super::settings::D1Database;
use crate::client::Client;
use crate::db::migrate::{D1Rules, Migrations};
use crate::error::{CliError, Result};

const KEY: &str = "d1_databases";
const DEFAULT_DIR: &str = "migrations";
const ADVICE: &str =
    "a namespace has one database; use a new namespace for each (`orama namespace create NAME`)";

/// Identifies the database. The name is preferred, because the ids in published projects are often placeholders.
pub fn name(config: &Config) -> Result<Option<String>> {
    let name = |entry: &D1Database| {
        let id = entry.database_name.as_ref().or(entry.database_id.as_ref());
        store(config, &entry.binding, id)
    };
    let mut names: BTreeSet<_> = config.settings.d1_databases.iter().map(name).collect();
    match names.len() {
        0 | 1 => Ok(names.pop_first()),
        _ => Err(config.invalid(KEY, format!("{names:?} are bound, but {ADVICE}"))),
    }
}

/// The migrations of the project's database, if it binds one.
pub(crate) fn migrations(project: &Project) -> Result<Option<Migrations>> {
    let Some(config) = &project.wrangler else {
        return Ok(None);
    };
    // A generated file may repeat the author's path without adjusting it.
    let original = Config::find_original(&project.dir, config.environment.as_deref())?;
    let has_database = |config: &&Config| !config.settings.d1_databases.is_empty();
    let config = original.as_ref().filter(has_database).unwrap_or(config);
    // All entries bind the same database.
    let entries = &config.settings.d1_databases;
    let named = entries.iter().find_map(|it| it.migrations_dir.as_deref());
    let pattern = entries
        .iter()
        .find_map(|it| it.migrations_pattern.as_deref());
    let table = entries.iter().find_map(|it| it.migrations_table.clone());
    let pattern = pattern
        .map(|pattern| {
            let dir = named.unwrap_or(DEFAULT_DIR);
            let problem = format!(
                "migrations_pattern {pattern:?} must start with the migrations_dir {dir:?}"
            );
            pattern_within(dir, pattern).ok_or_else(|| config.invalid(KEY, problem))
        })
        .transpose()?;
    Ok(has_database(&config).then(|| Migrations {
        dir: named.map_or_else(|| project.dir.join(DEFAULT_DIR), |path| config.path(path)),
        d1: Some(D1Rules { pattern, table }),
    }))
}

/// The migrations in `dir`. If that is the `migrations_dir` of one of the projects, its rules apply.
pub(crate) fn migrations_in(dir: PathBuf, projects: &[Project]) -> Result<Migrations> {
    for project in projects {
        if let Some(own) = migrations(project)?
            && own.dir.canonicalize().ok() == dir.canonicalize().ok()
        {
            return Ok(Migrations { dir, d1: own.d1 });
        }
    }
    Ok(Migrations { dir, d1: None })
}

/// Makes a pattern relative to the directory that it starts with.
fn pattern_within(dir: &str, pattern: &str) -> Option<String> {
    fn parts(path: &str) -> Vec<&str> {
        let parts = path.split(['/', '\\']);
        parts.filter(|part| !matches!(*part, "" | ".")).collect()
    }
    Some(
        parts(pattern)
            .strip_prefix(parts(dir).as_slice())?
            .join("/"),
    )
}

/// Fails if the projects and the deployed functions bind different databases. The CLI checks this, and not the node,
/// because it must precede the migrations.
pub async fn check_single(client: &Client, projects: &[Project]) -> Result<()> {
    let manifests = projects.iter().map(|project| &project.manifest);
    let mut bound = manifests
        .filter_map(|it| Some((it.name.to_string(), it.spec.options.d1_database.clone()?)));
    let Some((name, database)) = bound.next() else {
        return Ok(());
    };
    let deployed = match client.get(&["functions"], &[]).await {
        // An API key for migrations may lack the scope to list functions.
        Err(CliError::Api(failure)) if failure.status == 403 => Vec::new(),
        response => response?.parse::<FunctionList>()?.functions,
    };
    let deployed = deployed
        .into_iter()
        .filter_map(|it| Some((it.name, it.options.d1_database?)));
    match bound.chain(deployed).find(|(_, other)| *other != database) {
        Some((owner, other)) => Err(CliError::Failed(format!(
            "{name} binds the D1 database {database:?}, but function {owner} already binds {other:?}, and {ADVICE}"
        ))),
        None => Ok(()),
    }
}
