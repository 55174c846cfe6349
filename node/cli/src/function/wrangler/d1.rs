//! A Worker's D1 database, which is the namespace's database: its name, its migrations, and conflicts with others.

use std::collections::BTreeSet;
use std::path::PathBuf;

use orama_proto::api::FunctionList;

use super::super::project::Project;
use super::bindings::store;
use super::config::{Config, field, items};
use crate::client::Client;
use crate::error::{CliError, Result};

const KEY: &str = "d1_databases";
const ADVICE: &str =
    "a namespace has one database; use a new namespace for each (`orama namespace create NAME`)";

/// Identifies the database. The name is preferred, because the ids in published projects are often placeholders.
pub fn name(config: &Config) -> Result<Option<String>> {
    let name = |entry| store(config, entry, &["database_name", "database_id"]);
    let mut names: BTreeSet<_> = items(config.value(KEY)).iter().map(name).collect();
    match names.len() {
        0 | 1 => Ok(names.pop_first()),
        _ => Err(config.invalid(KEY, format!("{names:?} are bound, but {ADVICE}"))),
    }
}

/// The directory of the migrations, if a database is bound.
pub fn migrations_dir(project: &Project) -> Result<Option<PathBuf>> {
    let (dir, Some(config)) = (&project.dir, &project.wrangler) else {
        return Ok(None);
    };
    // A generated file may repeat the author's path without adjusting it.
    let original = Config::find_original(dir, config.environment.as_deref())?;
    let config = original.as_ref().filter(|it| it.has(KEY)).unwrap_or(config);
    let mut entries = items(config.value(KEY)).iter();
    let named = entries.find_map(|entry| field(entry, &["migrations_dir"]));
    let path = named.map_or_else(|| dir.join("migrations"), |path| config.path(path));
    Ok(config.has(KEY).then_some(path))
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
