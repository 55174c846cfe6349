//! Finds and parses Wrangler's configuration file, and applies one of its environments.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use orama_proto::environment::{is_production, section_meant_by};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use super::super::project::read_text;
use super::build_output;
use super::findings::{self, Findings, binding_names, is_in_use};
use super::keys::KEYS;
use super::settings::Settings;
use crate::environments::is_local;
use crate::error::{CliError, Result};

/// In Wrangler's order of precedence.
pub const FILES: [&str; 3] = ["wrangler.json", "wrangler.jsonc", "wrangler.toml"];
/// Points to the configuration that a framework's build has generated.
pub const REDIRECT: &str = ".wrangler/deploy/config.json";

/// The keys of a file or of one of its sections, before they become [`Settings`].
pub(super) type Table = Map<String, Value>;

/// The name of Wrangler's configuration file, if the directory has one.
pub fn wrangler_file(dir: &Path) -> Option<&'static str> {
    FILES.into_iter().find(|file| dir.join(file).is_file())
}

/// The settings of a configuration file for one environment.
pub struct Config {
    pub file: PathBuf,
    /// The `env.NAME` that was applied, if any.
    pub environment: Option<String>,
    /// The `env.NAME` for production, if there is one.
    pub production: Option<String>,
    pub settings: Settings,
    /// The keys that `settings` leaves out, and that a deploy must report.
    pub(super) findings: Findings,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Redirect {
    config_path: String,
}

/// The keys that decide which environment applies.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Environments {
    env: Option<Table>,
    /// The environment that a generated file has applied already.
    target_environment: Option<String>,
    /// The sections of the file that it was generated from.
    defined_environments: Option<Vec<String>>,
}

impl Environments {
    fn names(&self) -> impl Iterator<Item = &str> {
        let sections = self.env.iter().flat_map(Table::keys);
        sections
            .chain(self.defined_environments.iter().flatten())
            .map(String::as_str)
    }

    fn defines(&self, name: &str) -> bool {
        self.names().any(|defined| defined == name)
    }
}

impl Config {
    /// The configuration to deploy: the generated file if there is one, else the author's.
    pub fn find(dir: &Path, environment: Option<&str>) -> Result<Option<Self>> {
        match generated_file(dir)? {
            Some(file) => Self::open(file, environment).map(Some),
            None if uses_build_output(dir) => Err(CliError::NotFound(format!(
                "{} is deployed from its build output, but there is no {}: run the project's build, or `npx {}`",
                build_output::SOURCE,
                build_output::WORKER_FILE,
                build_output::BUILD_COMMAND
            ))),
            None => Self::find_original(dir, environment),
        }
    }

    /// The generated configuration, whichever environment it was built for.
    pub fn find_generated(dir: &Path) -> Result<Option<Self>> {
        let Some(file) = generated_file(dir)? else {
            return Ok(None);
        };
        let keys = read_keys(&file, &mut Findings::default())?;
        Self::from_keys(file, keys, None, Findings::default()).map(Some)
    }

    /// The author's configuration.
    pub fn find_original(dir: &Path, environment: Option<&str>) -> Result<Option<Self>> {
        let open = |file| Self::open(dir.join(file), environment);
        wrangler_file(dir).map(open).transpose()
    }

    fn open(file: PathBuf, environment: Option<&str>) -> Result<Self> {
        let mut findings = Findings::default();
        let mut keys = read_keys(&file, &mut findings)?;
        findings.add_unknown_keys(&keys, is_toml(&file));
        let sections: Environments = parse(&file, keys.clone())?;
        let production = sections.names().find(|name| is_production(name));
        let environment = select(&file, &mut keys, environment, &mut findings)?;
        Ok(Self {
            production: production.map(str::to_owned),
            ..Self::from_keys(file, keys, environment, findings)?
        })
    }

    fn from_keys(
        file: PathBuf,
        mut keys: Table,
        environment: Option<String>,
        mut findings: Findings,
    ) -> Result<Self> {
        findings.add_unsupported_keys(&keys);
        remove_blanks(&mut keys);
        let mut settings: Settings = parse(&file, keys)?;
        findings.add_unsupported_flags(&settings.compatibility_flags);
        let date = &mut settings.compatibility_date;
        if let Some(date) = date.take_if(|date| !findings::is_date(date)) {
            findings.warn(format!(
                "'compatibility_date' is ignored, because {date:?} is not a date of the form YYYY-MM-DD"
            ));
        }
        let mut config = Self {
            file,
            environment,
            production: None,
            settings,
            findings,
        };
        super::site::apply(&mut config)?;
        Ok(config)
    }

    /// Rejects a build for `env.local` if the gateway is only known by its URL. `orama dev` leaves such a build behind
    /// unasked, whereas a build for any other section was requested.
    pub fn reject_dev_build(&self, target: Option<&str>) -> Result<()> {
        match &self.environment {
            Some(section) if is_local(section) && target.is_none() && named_section().is_none() => {
                let problem = format!(
                    "the build is for env.{section}, as `orama dev` makes it, but the target is a URL; build again \
                     without CLOUDFLARE_ENV, or set CLOUDFLARE_ENV={section} if that section is meant for this URL"
                );
                Err(self.invalid("targetEnvironment", problem))
            }
            _ => Ok(()),
        }
    }

    pub fn is_pages(&self) -> bool {
        self.settings.pages_build_output_dir.is_some()
    }

    /// Resolves a path, which is relative to the file.
    pub fn path(&self, path: &str) -> PathBuf {
        self.file.with_file_name(path).components().collect()
    }

    /// The entry point that `main` names.
    pub fn main(&self) -> Option<PathBuf> {
        Some(self.path(self.settings.main.as_ref()?))
    }

    /// The output directory of a Pages project.
    pub fn pages_dir(&self) -> Option<PathBuf> {
        Some(self.path(self.settings.pages_build_output_dir.as_ref()?))
    }

    /// The directory that `assets` names.
    pub fn assets_dir(&self) -> Option<PathBuf> {
        Some(self.path(self.settings.assets.as_ref()?.directory.as_ref()?))
    }

    pub fn invalid(&self, key: &str, problem: impl Display) -> CliError {
        invalid(&self.file, key, problem)
    }
}

/// Whether the project is configured by `cloudflare.config.ts`. Wrangler's own file takes precedence.
pub fn uses_build_output(dir: &Path) -> bool {
    wrangler_file(dir).is_none() && build_output::is_used_in(dir)
}

fn read_keys(file: &Path, findings: &mut Findings) -> Result<Table> {
    if file.ends_with("default/worker.config.json") {
        build_output::keys(file, findings)
    } else {
        read(file)
    }
}

/// The build output's configuration, or else the file that [`REDIRECT`] points to.
fn generated_file(dir: &Path) -> Result<Option<PathBuf>> {
    if uses_build_output(dir)
        && let Some(file) = build_output::worker_file(dir)
    {
        return Ok(Some(file));
    }
    let pointer = dir.join(REDIRECT);
    if !pointer.is_file() {
        return Ok(None);
    }
    let redirect: Redirect = parse(&pointer, read(&pointer)?)?;
    let target = redirect.config_path;
    let file = pointer.with_file_name(&target).canonicalize().ok();
    let Some(file) = file.filter(|file| file.is_file()) else {
        let problem = format!("there is no file {target:?}; build the project again");
        return Err(invalid(&pointer, "configPath", problem));
    };
    Ok(Some(file))
}

/// Wrangler's own variable, which overrides the name of the CLI's environment.
fn named_section() -> Option<String> {
    let named = std::env::var("CLOUDFLARE_ENV").ok();
    named.filter(|name| !name.is_empty())
}

fn invalid(file: &Path, key: &str, problem: impl Display) -> CliError {
    CliError::Failed(format!("{}: '{key}': {problem}", file.display()))
}

fn is_toml(file: &Path) -> bool {
    file.extension().unwrap_or_default() == "toml"
}

pub(super) fn read(file: &Path) -> Result<Table> {
    let text = read_text(file)?;
    if is_toml(file) {
        let table = toml::from_str(&text).map_err(|e| CliError::in_file(file, e))?;
        return Ok(table_from_toml(table));
    }
    jsonc_parser::parse_to_serde_value(&text, &Default::default())
        .map_err(|e| CliError::in_file(file, e))
}

fn table_from_toml(table: toml::Table) -> Table {
    let entries = table.into_iter();
    entries
        .map(|(key, value)| (key, from_toml(value)))
        .collect()
}

/// JSON has no dates, so a date becomes its text.
fn from_toml(value: toml::Value) -> Value {
    match value {
        toml::Value::String(text) => json!(text),
        toml::Value::Integer(number) => json!(number),
        toml::Value::Float(number) => json!(number),
        toml::Value::Boolean(flag) => json!(flag),
        toml::Value::Datetime(date) => json!(date.to_string()),
        toml::Value::Array(items) => items.into_iter().map(from_toml).collect(),
        toml::Value::Table(table) => Value::Object(table_from_toml(table)),
    }
}

pub(super) fn parse<T: DeserializeOwned>(file: &Path, keys: Table) -> Result<T> {
    serde_path_to_error::deserialize(Value::Object(keys))
        .map_err(|error| invalid(file, &error.path().to_string(), error.inner()))
}

/// Templates leave ids empty, and generated files list every key.
fn remove_blanks(keys: &mut Table) {
    keys.retain(|_, value| {
        !value.is_null() && *value != "" && !value.as_object().is_some_and(Table::is_empty)
    });
    for (key, value) in keys {
        match value {
            _ if matches!(key.as_str(), "vars" | "define" | "alias" | "props") => {}
            Value::Object(table) => remove_blanks(table),
            Value::Array(items) => {
                let tables = items.iter_mut().filter_map(Value::as_object_mut);
                tables.for_each(remove_blanks);
            }
            _ => {}
        }
    }
}

/// Applies the section for the CLI's environment `target`, and returns the section's name.
fn select(
    file: &Path,
    keys: &mut Table,
    target: Option<&str>,
    findings: &mut Findings,
) -> Result<Option<String>> {
    let mut environments: Environments = parse(file, keys.clone())?;
    keys.remove("env");
    let named = named_section();
    if let (Some(named), Some(target)) = (&named, target)
        && named != target
        && !is_local(target)
    {
        let conflict = format!("CLOUDFLARE_ENV selects env.{named}, but the target is {target}");
        if environments.defines(target) {
            let problem = format!("{conflict}; unset the variable");
            return Err(invalid(file, &format!("env.{target}"), problem));
        }
        findings.warn(conflict);
    }
    let built_for = environments
        .target_environment
        .take()
        .filter(|name| !name.is_empty());
    let wanted = named.as_deref().or(target);
    let Some(name) = wanted.filter(|_| wanted != built_for.as_deref()) else {
        return Ok(built_for);
    };
    let key = format!("env.{name}");
    let section = environments.env.as_mut().and_then(|env| env.remove(name));
    if section.is_none() && environments.defines(name) {
        let problem =
            format!("the build is for another environment; build with CLOUDFLARE_ENV={name}");
        return Err(invalid(file, &key, problem));
    }
    match (section, built_for) {
        (Some(Value::Object(section)), _) => {
            inherit(keys, name, section, findings);
            Ok(Some(name.to_owned()))
        }
        // Any build may be tried on the developer's machine.
        (None, Some(built_for)) if named.is_none() && !is_local(name) => Err(invalid(
            file,
            "targetEnvironment",
            format!(
                "the build is for env.{built_for}, but the target is {name}; build again without CLOUDFLARE_ENV, \
                 or deploy with CLOUDFLARE_ENV={built_for} if that section is meant for {name}"
            ),
        )),
        (None, built_for) if named.is_none() => {
            // As with Wrangler's `--env=""`, an empty name selects the top level.
            let wants_top_level = std::env::var_os("CLOUDFLARE_ENV").is_some();
            match section_meant_by(name, environments.names()).filter(|_| !wants_top_level) {
                Some(meant) => {
                    let problem = format!(
                        "there is no such section, but there is env.{meant}. Set CLOUDFLARE_ENV={meant} to use that, or \
                         CLOUDFLARE_ENV= for the top level"
                    );
                    Err(invalid(file, &key, problem))
                }
                None => Ok(built_for),
            }
        }
        _ => Err(invalid(file, &key, "there is no such section")),
    }
}

/// Turns the top level's `keys` into those of the section `env.NAME`.
fn inherit(keys: &mut Table, name: &str, section: Table, findings: &mut Findings) {
    keys.retain(|key, value| {
        let is_inherited = !KEYS.not_inherited.contains(key) && binding_names(key, value).is_empty();
        if !is_inherited && is_in_use(value) && !section.contains_key(key) {
            findings.warn(format!(
                "env.{name} does not inherit '{key}' from the top level; repeat it there if it is needed"
            ));
        }
        is_inherited
    });
    let is_pages = keys.get("pages_build_output_dir").is_some_and(is_in_use);
    if !is_pages && let Some(Value::String(worker)) = keys.get_mut("name") {
        *worker = format!("{worker}-{name}");
    }
    keys.extend(section);
}
