//! Deploys a project from Wrangler's configuration. docs/reference/wrangler.md says how each key is treated.

pub mod assets;
pub mod bindings;
pub mod config;
mod cron;
pub mod d1;
pub mod entry;
mod queues;
#[cfg(test)]
mod tests;
pub mod unsupported;

use std::path::{Path, PathBuf};

use orama_proto::function::FunctionInfo;
use orama_proto::manifest::{FILE_NAME, Manifest};
use orama_proto::trigger::TriggerSource;
use orama_proto::yaml::{self, Yaml};
use serde_json::{Value, json};

pub use self::config::Config;
use self::config::{FILES, REDIRECT, items, wrangler_file};
use super::project::{Project, read_text};
use crate::environments::LOCAL;
use crate::error::{CliError, Result};

/// Holds everything that a build writes, and a `.gitignore` that hides it.
pub const OUTPUT_DIR: &str = ".wrangler/orama";
const BUNDLER_KEYS: &str = "alias define jsx_factory jsx_fragment keep_names no_bundle rules";

/// Whether the directory has Wrangler's configuration, and either no function.yaml or one that opts in.
pub fn is_project(dir: &Path) -> bool {
    let manifest = dir.join(FILE_NAME);
    let opts_in = || {
        let keys = yaml::read_mapping(&read_text(&manifest).ok()?).ok()?;
        let value = keys.get("wrangler").and_then(Yaml::text)?.to_lowercase();
        Some(matches!(&*value, "true" | "yes" | "on" | "y"))
    };
    (wrangler_file(dir).is_some() || dir.join(REDIRECT).is_file())
        && (!manifest.exists() || opts_in() == Some(true))
}

/// The hint for a directory that has no configuration.
pub fn advice(dir: &Path) -> &'static str {
    let entries = dir.read_dir().into_iter().flatten().flatten();
    let mut names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    if names.any(|name| name.starts_with("wrangler")) {
        "for a Worker, copy its example configuration to wrangler.toml or wrangler.jsonc"
    } else if dir.join("functions").is_dir() || dir.join("_worker.js").exists() {
        "a Pages project needs a wrangler.toml with its bindings and these lines:\n  name = \"my-site\"\n  \
         compatibility_date = \"2026-01-01\"\n  pages_build_output_dir = \".\" # the directory of the static assets"
    } else {
        "`orama function init NAME` makes a project"
    }
}

/// The function's settings. `overrides`, the text of a function.yaml, takes precedence.
pub fn manifest(config: &Config, overrides: &str, environment: Option<&str>) -> Result<Manifest> {
    let is_public = config.get::<Option<bool>>("workers_dev")? != Some(false)
        || config.has("routes")
        || config.has("route");
    let defaults = json!({
        "name": config.value("name"),
        "wrangler": true,
        "compatibility": "workers",
        "memory": 128,
        "reuse": true,
        "public": is_public,
        "site": is_public,
        "own_auth": is_public,
        "own_cors": true,
        "own_paths": true,
        "client_ip_header": true,
        "asset_routing": assets::routing(config)?,
        "d1_database": d1::name(config)?,
        "build": {"command": config.value("build.command")},
    });
    let defaults = queues::with_consumers(config, defaults)?;
    let parsed = Manifest::parse_over(&defaults.to_string(), overrides, environment);
    let mut manifest = parsed.map_err(|error| {
        CliError::Failed(match overrides {
            "" => error
                .to_string()
                .replace(FILE_NAME, &config.file.to_string_lossy()),
            _ => error.to_string(),
        })
    })?;
    if !config.value("triggers.crons").is_null() {
        let schedules = cron::schedules(config)?.into_keys();
        let triggers = manifest.triggers.get_or_insert_default();
        triggers.extend(schedules.map(TriggerSource::Schedule));
    }
    manifest.stage = config.environment.clone().or(manifest.stage);
    Ok(manifest)
}

/// The option `wrangler` of `bundle.mjs`. `tsconfig` and `config_dir` are absolute paths.
pub fn bundler_options(config: &Config) -> Value {
    let keys = BUNDLER_KEYS.split(' ').filter(|key| config.has(key));
    let mut options: Value = keys.map(|key| (key, config.value(key).clone())).collect();
    let paths = [
        ("config_dir", Some(config.path("."))),
        ("tsconfig", config.path_at("tsconfig")),
    ];
    for (key, path) in paths {
        if let Some(Ok(path)) = path.map(std::path::absolute) {
            options[key] = json!(path.to_string_lossy());
        }
    }
    options
}

/// States the settings that a Worker was deployed with, since no file shows them.
pub fn summary(function: &FunctionInfo) -> Option<String> {
    let (options, memory) = (&function.options, function.memory_limit_mb);
    let access = match (function.is_public, options.site) {
        (true, true) => format!("the public site at the subdomain ns-{}", function.namespace),
        (true, false) => "public".to_owned(),
        (false, _) => "not public".to_owned(),
    };
    let mut text = format!("  Worker:  {access}, in Workers mode, with {memory} MB");
    for (key, value, _) in options.entries() {
        if value == true && !matches!(key, "site" | "wrangler") {
            text += &format!(", {key}");
        }
    }
    options.wrangler.then_some(text)
}

/// The files and directories whose changes make `orama dev` deploy `dir` again.
pub fn watched_paths(dir: &Path) -> Vec<PathBuf> {
    let mut paths = vec![dir.to_owned(), dir.join(REDIRECT)];
    let project = is_project(dir).then(|| Project::open(dir, Some(LOCAL)).ok());
    let Some((config, manifest)) = project
        .flatten()
        .and_then(|it| it.wrangler.zip(Some(it.manifest)))
    else {
        return paths;
    };
    if manifest.build.command.is_some() {
        // Watching the command's output would start one build after another.
        let default = json!(["src", "functions"]);
        let named = Some(config.value("build.watch_dir")).filter(|it| !it.is_null());
        let sources = items(named.unwrap_or(&default));
        let names = sources.iter().filter_map(Value::as_str).chain(FILES);
        return names
            .chain([FILE_NAME])
            .map(|name| dir.join(name))
            .collect();
    }
    // Frameworks build into hidden directories, which are not watched otherwise.
    let outputs = ["main", "assets.directory", "pages_build_output_dir"];
    paths.extend(outputs.iter().filter_map(|key| config.path_at(key)));
    paths.extend(Some(config.path(".")).filter(|generated| generated != dir));
    paths
}
