//! Deploys a project from Wrangler's configuration. docs/reference/wrangler.md says how each key is treated.

pub mod assets;
pub mod bindings;
mod build_output;
pub mod bundler;
pub mod class_bindings;
pub mod config;
pub mod cron;
pub mod d1;
mod durable_objects;
pub mod entry;
pub mod findings;
mod keys;
#[cfg(test)]
mod keys_tests;
pub mod open_next;
pub mod package_json;
pub mod queues;
pub mod secrets;
mod services;
pub mod settings;
pub mod site;
pub mod source_build;
#[cfg(test)]
mod source_build_tests;
#[cfg(test)]
mod tests;
mod workflows;

use std::path::{Path, PathBuf};

use orama_proto::function::FunctionInfo;
use orama_proto::limits::TIMEOUT_MAX_SECS;
use orama_proto::manifest::{FILE_NAME, Manifest};
use orama_proto::trigger::TriggerSource;
use orama_proto::yaml::{self, Yaml};
use serde_json::json;

pub use self::config::Config;
use self::config::{REDIRECT, wrangler_file};
use super::project::read_text;
use crate::error::{CliError, Result};

/// Holds everything that a build writes, and a `.gitignore` that hides it.
pub const OUTPUT_DIR: &str = ".wrangler/orama";

/// Whether the directory has Wrangler's configuration, and either no function.yaml or one that opts in.
pub fn is_project(dir: &Path) -> bool {
    let manifest = dir.join(FILE_NAME);
    let opts_in = || {
        let keys = yaml::read_mapping(&read_text(&manifest).ok()?).ok()?;
        let value = keys.get("wrangler").and_then(Yaml::text)?.to_lowercase();
        Some(matches!(&*value, "true" | "yes" | "on" | "y"))
    };
    (wrangler_file(dir).is_some() || dir.join(REDIRECT).is_file() || build_output::is_used_in(dir))
        && (!manifest.exists() || opts_in() == Some(true))
}

/// The hint for a directory that has no configuration.
pub fn advice(dir: &Path) -> &'static str {
    let entries = dir.read_dir().into_iter().flatten().flatten();
    let names = Vec::from_iter(entries.filter_map(|entry| entry.file_name().into_string().ok()));
    if names.iter().any(|name| name.starts_with("wrangler")) {
        "for a Worker, copy its example configuration to wrangler.toml or wrangler.jsonc"
    } else if dir.join("functions").is_dir() || dir.join("_worker.js").exists() {
        "a Pages project needs a wrangler.toml with its bindings and these lines:\n  name = \"my-site\"\n  \
         compatibility_date = \"2026-01-01\"\n  pages_build_output_dir = \".\" # the directory of the static assets"
    } else if has_worker_source(dir) {
        "a Worker needs a wrangler.toml with its bindings and these lines:\n  name = \"my-worker\"\n  \
         compatibility_date = \"2026-01-01\"\n  main = \"src/index.js\" # its entry point"
    } else {
        "`orama function init NAME` makes a project"
    }
}

/// Whether the directory or its `src` has a script with a Worker's handlers.
fn has_worker_source(dir: &Path) -> bool {
    let is_worker = |file: PathBuf| {
        let extension = file.extension().and_then(|it| it.to_str());
        let signs = ["export default", "addEventListener"];
        let has_handlers = |text: String| {
            signs.iter().any(|sign| text.contains(sign))
                && (text.contains("fetch") || text.contains("scheduled") || text.contains("hono"))
        };
        matches!(extension, Some("js" | "mjs" | "ts" | "tsx"))
            && read_text(&file).is_ok_and(has_handlers)
    };
    let listings = [dir.read_dir(), dir.join("src").read_dir()];
    let entries = listings.into_iter().flatten().flatten().flatten();
    entries.map(|entry| entry.path()).any(is_worker)
}

/// The function's settings. `overrides`, the text of a function.yaml, takes precedence.
pub fn manifest(config: &Config, overrides: &str, environment: Option<&str>) -> Result<Manifest> {
    let settings = &config.settings;
    let is_public = settings.workers_dev != Some(false)
        || settings.route.is_some()
        || !settings.routes.is_empty();
    let classes = durable_objects::classes(config)?;
    let defaults = json!({
        "name": settings.name,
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
        "stream_request": true,
        "long_requests": !sets_timeout(overrides, environment),
        "asset_routing": assets::routing(config)?,
        "d1_database": d1::name(config)?,
        "durable_objects": classes.names,
        "build": {"command": settings.build.command},
    });
    let mut defaults = queues::with_consumers(config, defaults)?;
    if !workflows::classes(config).is_empty() {
        // Steps are written for Cloudflare's default of 10 minutes.
        defaults["timeout"] = json!(TIMEOUT_MAX_SECS);
    }
    if let Some(seconds) = workflows::run_retention(config)? {
        defaults["run_retention"] = json!(seconds);
    }
    let parsed = Manifest::parse_over(&defaults.to_string(), overrides, environment);
    let mut manifest = parsed.map_err(|error| {
        CliError::Failed(match overrides {
            "" => error
                .to_string()
                .replace(FILE_NAME, &config.file.to_string_lossy()),
            _ => error.to_string(),
        })
    })?;
    if settings.triggers.crons.is_some() {
        let schedules = cron::schedules(config)?.into_keys();
        let triggers = manifest.triggers.get_or_insert_default();
        triggers.extend(schedules.map(TriggerSource::Schedule));
    }
    if !manifest.class_migrations.is_empty() {
        return Err(CliError::Failed(format!(
            "{FILE_NAME}: 'class_migrations' is not for a Wrangler project: use 'migrations' in {}",
            config.file.display()
        )));
    }
    manifest.class_migrations = classes.migrations;
    manifest.stage = config.environment.clone().or(manifest.stage);
    Ok(manifest)
}

/// Whether the text of a function.yaml has a `timeout`, at its top level or in the environment's stage.
fn sets_timeout(overrides: &str, environment: Option<&str>) -> bool {
    // The manifest's parser reports a syntax error.
    let keys = yaml::read_mapping(overrides).unwrap_or_default();
    let stage = match (keys.get("stages"), environment) {
        (Some(Yaml::Mapping(stages)), Some(name)) => stages.get(name),
        _ => None,
    };
    let in_stage = match stage {
        Some(Yaml::Mapping(stage)) => stage.get("timeout"),
        _ => None,
    };
    let timeout = in_stage.or(keys.get("timeout"));
    timeout.is_some_and(|value| *value != Yaml::Nothing)
}

/// States the limits that a Worker was deployed with, since no file shows them.
pub fn summary(function: &FunctionInfo) -> Option<String> {
    let options = &function.options;
    let access = match (function.is_public, options.site) {
        (true, true) => "a public site",
        (true, false) => "public",
        (false, _) => "private",
    };
    let memory = function.memory_limit_mb;
    let seconds = function.timeout_seconds;
    let time = if options.long_requests {
        format!("{seconds} s of CPU time per request")
    } else {
        format!("a timeout of {seconds} s")
    };
    let text = format!("  Worker:  {access}, with {memory} MB of memory and {time}");
    options.wrangler.then_some(text)
}
