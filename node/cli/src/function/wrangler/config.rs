//! Finds and parses Wrangler's configuration file, and applies one of its environments.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::super::project::read_text;
use super::unsupported::binding_names;
use crate::error::{CliError, Result};

/// In Wrangler's order of precedence.
pub const FILES: [&str; 3] = ["wrangler.json", "wrangler.jsonc", "wrangler.toml"];
/// Points to the configuration that a framework's build has generated.
pub const REDIRECT: &str = ".wrangler/deploy/config.json";
/// An environment inherits neither these keys nor bindings.
const NOT_INHERITED: [&str; 4] = ["vars", "define", "queues", "secrets"];

/// The name of Wrangler's configuration file, if the directory has one.
pub fn wrangler_file(dir: &Path) -> Option<&'static str> {
    FILES.into_iter().find(|file| dir.join(file).is_file())
}

/// The settings of a configuration file for one environment.
pub struct Config {
    pub file: PathBuf,
    /// The `env.NAME` that was applied, if any.
    pub environment: Option<String>,
    pub(super) keys: Map<String, Value>,
}

impl Config {
    /// The configuration to deploy: the generated file if there is one, else the author's.
    pub fn find(dir: &Path, environment: Option<&str>) -> Result<Option<Self>> {
        if !dir.join(REDIRECT).is_file() {
            return Self::find_original(dir, environment);
        }
        let redirect = Self::read(dir.join(REDIRECT))?;
        let target: String = redirect.get("configPath")?;
        let file = redirect
            .path(&target)
            .canonicalize()
            .ok()
            .filter(|file| file.is_file());
        let problem = format!("there is no file {target:?}; build the project again");
        let file = file.ok_or_else(|| redirect.invalid("configPath", problem))?;
        Self::read(file)?.select(environment).map(Some)
    }

    /// The author's configuration.
    pub fn find_original(dir: &Path, environment: Option<&str>) -> Result<Option<Self>> {
        let open = |file| Self::read(dir.join(file))?.select(environment);
        wrangler_file(dir).map(open).transpose()
    }

    fn read(file: PathBuf) -> Result<Self> {
        let text = read_text(&file)?;
        let keys = match file.extension().unwrap_or_default() == "toml" {
            true => toml::from_str(&text).map_err(|e| e.to_string()),
            false => jsonc_parser::parse_to_serde_value(&text, &Default::default())
                .map_err(|e| e.to_string()),
        };
        Ok(Self {
            keys: keys.map_err(|e| CliError::in_file(&file, e))?,
            file,
            environment: None,
        })
    }

    fn select(mut self, environment: Option<&str>) -> Result<Self> {
        // Wrangler's own variable overrides the name of the CLI's environment.
        let named = std::env::var("CLOUDFLARE_ENV")
            .ok()
            .filter(|name| !name.is_empty());
        let mut environments = self.keys.remove("env").unwrap_or_default();
        // A generated file has its environment applied already.
        let built_for: Option<String> = self.get("targetEnvironment")?;
        self.environment = built_for.filter(|name| !name.is_empty());
        let wanted = named.as_deref().or(environment);
        let Some(name) = wanted.filter(|_| wanted != self.environment.as_deref()) else {
            return Ok(self);
        };
        let key = format!("env.{name}");
        let defined: Vec<String> = self.get("definedEnvironments")?;
        if defined.iter().any(|defined| defined == name) {
            let problem =
                format!("the build is for another environment; build with CLOUDFLARE_ENV={name}");
            return Err(self.invalid(&key, problem));
        }
        let overrides = match environments.get_mut(name).map(Value::take) {
            Some(Value::Object(overrides)) => overrides,
            None if named.is_none() => return Ok(self),
            _ => return Err(self.invalid(&key, "there is no such section")),
        };
        self.keys.retain(|key, value| {
            !NOT_INHERITED.contains(&key.as_str()) && binding_names(key, value).is_empty()
        });
        if !self.is_pages()
            && let Some(Value::String(worker)) = self.keys.get_mut("name")
        {
            *worker = format!("{worker}-{name}");
        }
        self.keys.extend(overrides);
        self.environment = Some(name.to_owned());
        Ok(self)
    }

    /// The value of a key such as `build.command`, or null.
    pub fn value(&self, key: &str) -> &Value {
        let mut parts = key.split('.');
        let top = parts.next().and_then(|part| self.keys.get(part));
        parts.fold(top.unwrap_or(&Value::Null), |value, part| &value[part])
    }

    /// Parses the value of a key. An absent key has the type's default.
    pub fn get<T: DeserializeOwned + Default>(&self, key: &str) -> Result<T> {
        let value = serde_json::from_value::<Option<T>>(self.value(key).clone());
        Ok(value.map_err(|e| self.invalid(key, e))?.unwrap_or_default())
    }

    /// Whether a key is set and not empty. Generated files list every key.
    pub fn has(&self, key: &str) -> bool {
        match self.value(key) {
            Value::Array(items) => !items.is_empty(),
            Value::Object(entries) => !entries.is_empty(),
            value => !value.is_null() && *value != "",
        }
    }

    pub fn is_pages(&self) -> bool {
        self.has("pages_build_output_dir")
    }

    /// Resolves a path, which is relative to the file.
    pub fn path(&self, path: &str) -> PathBuf {
        self.file.with_file_name(path).components().collect()
    }

    /// Resolves the path that a key holds.
    pub fn path_at(&self, key: &str) -> Option<PathBuf> {
        self.value(key).as_str().map(|path| self.path(path))
    }

    pub fn invalid(&self, key: &str, problem: impl Display) -> CliError {
        CliError::Failed(format!("{}: '{key}': {problem}", self.file.display()))
    }
}

/// The items of a list, or a single value as one item.
pub fn items(value: &Value) -> &[Value] {
    match value {
        Value::Null => &[],
        Value::Array(items) => items,
        single => std::slice::from_ref(single),
    }
}

/// The first of these fields that is not empty. Templates leave ids empty.
pub fn field<'a>(entry: &'a Value, names: &[&str]) -> Option<&'a str> {
    let mut texts = names.iter().filter_map(|name| entry[*name].as_str());
    texts.find(|text| !text.is_empty())
}
