//! Finds the value of a setting: in a flag, the environment or the file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use orama_proto::manifest::nearest;
use orama_proto::node_settings::{Flags, Mode, SETTINGS, Setting, variable};
use orama_proto::yaml::{self, Yaml};

use super::ConfigError;

/// The size limit of the configuration file.
const FILE_MAX_BYTES: u64 = 1024 * 1024;
/// The former name of `http_threads`. It is rejected, because ignoring it would change the number of threads.
const RENAMED: &str = "workers";

/// Looks up an environment variable. It is a closure so that tests need not change the process.
pub type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

/// A value with its origin, for errors.
pub(super) struct FoundValue {
    /// The text as it was written.
    pub(super) text: String,
    /// `--flag`, `VARIABLE` or `key in FILE`.
    pub(super) origin: String,
}

impl FoundValue {
    /// The error for an invalid value.
    pub(super) fn invalid(&self, rule: &str) -> ConfigError {
        let excerpt: String = self.text.chars().take(80).collect();
        ConfigError::Value {
            origin: self.origin.clone(),
            problem: format!("{rule} (got {excerpt:?})"),
        }
    }
}

/// The three sources of settings, in order of precedence.
pub(super) struct Layers<'a> {
    mode: Mode,
    flags: &'a Flags,
    environment: Environment<'a>,
    file: BTreeMap<String, String>,
    file_name: String,
}

impl<'a> Layers<'a> {
    /// Reads the file, if there is one.
    ///
    /// # Errors
    /// When the file cannot be read, is not a mapping, or has an unknown key, or a setting has its former name.
    pub(super) fn new(
        mode: Mode,
        flags: &'a Flags,
        environment: Environment<'a>,
    ) -> Result<Self, ConfigError> {
        if environment(&variable(RENAMED)).is_some_and(|text| !text.is_empty()) {
            return Err(ConfigError::Value {
                origin: variable(RENAMED),
                problem: "was renamed to ORAMA_HTTP_THREADS".into(),
            });
        }
        let path = flags
            .config
            .clone()
            .or_else(|| environment("ORAMA_CONFIG").map(PathBuf::from))
            .unwrap_or_default();
        let file_name = path.display().to_string();
        let file = if file_name.is_empty() {
            BTreeMap::new()
        } else {
            read(&path, &file_name)?
        };
        Ok(Self {
            mode,
            flags,
            environment,
            file,
            file_name,
        })
    }

    /// The value from the first source that sets it. An empty variable counts as unset, because Helm charts and compose
    /// files often leave variables empty.
    pub(super) fn find(&self, name: &str) -> Option<FoundValue> {
        if let Some(text) = self.flags.get(name).map(str::to_owned) {
            return Some(FoundValue {
                text,
                origin: format!("--{}", name.replace('_', "-")),
            });
        }
        self.in_environment(name).or_else(|| self.in_file(name))
    }

    fn in_environment(&self, name: &str) -> Option<FoundValue> {
        let origin = variable(name);
        let text = (self.environment)(&origin).filter(|text| !text.is_empty())?;
        Some(FoundValue { text, origin })
    }

    fn in_file(&self, name: &str) -> Option<FoundValue> {
        self.file.get(name).map(|text| FoundValue {
            text: text.clone(),
            origin: format!("{name} in {}", self.file_name),
        })
    }

    pub(super) fn is_set(&self, name: &str) -> bool {
        self.find(name).is_some()
    }

    /// The configured text, or else the default from the settings table.
    pub(super) fn value(&self, name: &str) -> Option<String> {
        let default = || Some(Setting::find(name)?.default_for(self.mode)?.to_owned());
        self.find(name).map(|found| found.text).or_else(default)
    }

    /// Like [`Self::value`], with the origin. The text is empty if there is no value.
    pub(super) fn find_or_default(&self, name: &str) -> FoundValue {
        self.find(name).unwrap_or_else(|| FoundValue {
            text: self.value(name).unwrap_or_default(),
            origin: format!("default of --{}", name.replace('_', "-")),
        })
    }

    /// The error for a setting whose value breaks a rule.
    pub(super) fn invalid(&self, name: &str, rule: &str) -> ConfigError {
        self.find_or_default(name).invalid(rule)
    }
}

fn read(path: &Path, file: &str) -> Result<BTreeMap<String, String>, ConfigError> {
    let problem = |problem: String| ConfigError::File {
        file: file.to_owned(),
        problem,
    };
    let metadata = std::fs::metadata(path).map_err(|e| problem(e.to_string()))?;
    let size = metadata.len();
    if size > FILE_MAX_BYTES {
        return Err(problem(format!(
            "it has {size} bytes, the limit is {FILE_MAX_BYTES}"
        )));
    }
    let bytes = std::fs::read(path).map_err(|e| problem(e.to_string()))?;
    let text = orama_proto::text::decode(&bytes).map_err(|e| problem(e.to_string()))?;
    let mut settings = BTreeMap::new();
    for (key, value) in yaml::read_mapping(&text).map_err(problem)? {
        let Some(setting) = Setting::find(&key) else {
            if key == RENAMED {
                return Err(problem(format!("'{key}' was renamed to 'http_threads'")));
            }
            let is_secret = ["master_key", "admin_token", "cluster_secret"].contains(&key.as_str());
            if is_secret {
                return Err(problem(format!(
                    "'{key}' may not be written here; use {key}_file or the environment"
                )));
            }
            let names: Vec<_> = SETTINGS.iter().map(|setting| setting.name).collect();
            return Err(ConfigError::UnknownKey {
                file: file.to_owned(),
                suggestion: nearest(&key, &names).map(str::to_owned),
                key: key.chars().take(80).collect(),
            });
        };
        let text = match value {
            Yaml::Nothing => continue,
            Yaml::Text(text) => Some(text),
            Yaml::List(items) if setting.is_list() => {
                let texts: Option<Vec<&str>> = items.iter().map(Yaml::text).collect();
                texts.map(|texts| texts.join(","))
            }
            Yaml::List(_) | Yaml::Mapping(_) => None,
        };
        match text {
            Some(text) => settings.insert(key, text),
            None => return Err(problem(format!("'{key}' must be a single value"))),
        };
    }
    Ok(settings)
}
