//! Parses `function.yaml` strictly.
//!
//! An unknown key is an error with a suggestion, because a misspelt key that is ignored is noticed only in
//! production.

mod class_migrations;
mod values;

pub(crate) use self::values::FromYaml;
use crate::api::DeployMetadata;
use crate::durable_objects::ClassMigrations;
use crate::environment::{is_production, section_meant_by};
use crate::function::settings::{NOT_OFFERED, Range};
use crate::function::{FunctionSpec, KnownOptions};
use crate::trigger::TriggerSource;
use crate::yaml::{self, Mapping, Yaml};
use crate::{FunctionName, TopicPattern};

pub const FILE_NAME: &str = "function.yaml";

/// A `function.yaml` is not valid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ManifestError {
    /// It is not YAML, or not a mapping.
    #[error("failed to parse function.yaml: {0}")]
    Syntax(String),
    /// It has an unknown key.
    #[error("function.yaml: unknown key '{key}'{}", suggestion.as_ref().map(|s| format!(", did you mean '{s}'?")).unwrap_or_default())]
    UnknownKey {
        /// The key as it is written, with its parent.
        key: String,
        /// The known key that is most similar.
        suggestion: Option<String>,
    },
    /// A value has the wrong type or is out of range.
    #[error("function.yaml: '{key}' {problem}")]
    Value {
        /// The key with its parent.
        key: String,
        /// The rule, and the value.
        problem: String,
    },
    #[error("function.yaml: 'name' is required")]
    NameMissing,
}

/// The settings for `orama function build`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BuildSettings {
    /// `go` or `tinygo`; without it, the command chooses.
    pub language: Option<String>,
    /// A shell command that creates `function.wasm`.
    pub command: Option<String>,
    /// Further arguments for the compiler.
    pub flags: Vec<String>,
    /// Whether a script gets the extended engine, whatever its code shows.
    pub has_extended_engine: bool,
    /// Whether `optimize: false` leaves a Go module without the CLI's optimizations.
    pub is_plain: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest {
    pub name: FunctionName,
    /// The settings that are deployed.
    pub spec: FunctionSpec,
    /// The function's triggers. `None` keeps the existing ones.
    pub triggers: Option<Vec<TriggerSource>>,
    /// The changes to the function's Durable Object classes.
    pub class_migrations: ClassMigrations,
    pub build: BuildSettings,
    /// The stage whose overrides were applied, if any.
    pub stage: Option<String>,
    /// The stage for production, if there is one.
    pub production_stage: Option<String>,
}

/// The key of the per-environment overrides.
const STAGES: &str = "stages";

/// The top-level keys other than [`KnownOptions::KEYS`].
const KEYS: &[&str] = &[
    "name",
    "public",
    "internal",
    "memory",
    "timeout",
    "retry",
    "env",
    "triggers",
    "build",
    "reactor",
    class_migrations::KEY,
];

impl Manifest {
    pub fn parse(text: &str) -> Result<Self, ManifestError> {
        Self::parse_for(text, None)
    }

    /// Parses the settings for an environment: the values under `stages.ENVIRONMENT` override the top-level values. The
    /// other stages must be valid too.
    pub fn parse_for(text: &str, environment: Option<&str>) -> Result<Self, ManifestError> {
        Self::parse_over("{}", text, environment)
    }

    /// Like [`Self::parse_for`], with the settings of `defaults` where `text` has none.
    pub fn parse_over(
        defaults: &str,
        text: &str,
        environment: Option<&str>,
    ) -> Result<Self, ManifestError> {
        let read = |text: &str| yaml::read_mapping(text).map_err(ManifestError::Syntax);
        let mut map = with_overrides(&read(defaults)?, &read(text)?);
        let stages = map.remove(STAGES).filter(|stages| *stages != Yaml::Nothing);
        let mut chosen = Self::from_mapping(&map)?;
        let Some(stages) = stages else {
            return Ok(chosen);
        };
        let stages = mapping(STAGES, &stages)?;
        if let Some(environment) = environment
            && let Some(meant) = section_meant_by(environment, stages.keys().map(String::as_str))
        {
            let problem = format!(
                "has {meant}, but nothing for the environment {environment}. Name them alike, or add `{environment}: {{}}` \
                 to deploy the top-level settings"
            );
            return Err(invalid(STAGES, problem));
        }
        for (name, settings) in stages {
            let stage = format!("{STAGES}.{name}");
            let settings = mapping(&stage, settings)?;
            if settings.contains_key("name") {
                let problem = "is the same in all stages and cannot be overridden";
                return Err(invalid(&format!("{stage}.name"), problem.into()));
            }
            let stage_manifest = Self::from_mapping(&with_overrides(&map, settings))
                .map_err(|error| error.within(&stage))?;
            if environment == Some(name) {
                chosen = stage_manifest;
                chosen.stage = Some(name.clone());
            }
        }
        chosen.production_stage = stages.keys().find(|name| is_production(name)).cloned();
        Ok(chosen)
    }

    /// The name, settings and triggers as a deploy sends them.
    pub fn metadata(&self) -> DeployMetadata {
        let sources = |wants_topics: bool| {
            let all = self.triggers.as_ref()?.iter();
            let of_kind =
                all.filter(|source| matches!(source, TriggerSource::Topic(_)) == wants_topics);
            Some(of_kind.map(|source| source.as_str().to_owned()).collect())
        };
        let spec = &self.spec;
        DeployMetadata {
            name: Some(self.name.to_string()),
            is_public: Some(spec.is_public),
            is_internal: spec.is_internal.then_some(true),
            memory_limit_mb: Some(spec.memory_limit_mb),
            timeout_seconds: Some(spec.timeout_seconds),
            retry_count: Some(spec.retry_count),
            retry_delay_seconds: Some(spec.retry_delay_seconds),
            env_vars: (!spec.env_vars.is_empty()).then(|| spec.env_vars.clone()),
            pubsub_topics: sources(true),
            cron_expressions: sources(false),
            class_migrations: (!self.class_migrations.is_empty())
                .then(|| self.class_migrations.clone()),
            ..DeployMetadata::from_options(&spec.options)
        }
    }

    fn from_mapping(map: &Mapping) -> Result<Self, ManifestError> {
        for (key, reason) in NOT_OFFERED {
            if present(map, key).is_some_and(|value| !matches!(value.text(), Some("" | "false"))) {
                return Err(invalid(key, reason.into()));
            }
        }
        if present(map, "private_versions").is_some_and(|value| value.text() == Some("false")) {
            let problem = "cannot be false: older versions always need an API key. To keep serving old clients, \
                deploy their code under another name";
            return Err(invalid("private_versions", problem.into()));
        }
        if present(map, "asset_rules").is_some_and(|value| value.text() == Some("false")) {
            let problem = "cannot be false: `_headers` and `_redirects` always apply. To omit them, list them in \
                public/.assetsignore";
            return Err(invalid("asset_rules", problem.into()));
        }
        let keys = map
            .keys()
            .filter(|key| NOT_OFFERED.iter().all(|(other, _)| other != key));
        check_keys(keys, &[KEYS, KnownOptions::KEYS].concat(), "")?;
        // `reactor` is accepted for compatibility with Orama Network, but ignored: reactors are detected by their
        // exports.
        setting::<bool>(map, "reactor", Range::ANY)?;
        let name = text_of(map, "name", "")?.ok_or(ManifestError::NameMissing)?;
        let name = FunctionName::parse(name)
            .map_err(|e| invalid("name", format!("{} is not valid: {}", e.given, e.rule)))?;
        let mut spec = FunctionSpec {
            is_public: setting(map, "public", Range::ANY)?,
            is_internal: setting(map, "internal", Range::ANY)?,
            ..FunctionSpec::default()
        };
        if let Some(value) = present(map, "memory") {
            spec.memory_limit_mb = u32::from_yaml("memory", value, Range::MEMORY)?;
        }
        if let Some(value) = present(map, "timeout") {
            spec.timeout_seconds = u32::from_yaml("timeout", value, Range::TIMEOUT)?;
        }
        if let Some(value) = present(map, "retry") {
            let retry = mapping("retry", value)?;
            check_keys(retry.keys(), &["count", "delay"], "retry.")?;
            if let Some(count) = present(retry, "count") {
                let Range(low, high, _) = Range::RETRIES;
                let range = Range(low, high, " attempts");
                spec.retry_count = u32::from_yaml("retry.count", count, range)?;
            }
            if let Some(delay) = present(retry, "delay") {
                // 0 means the default.
                let Range(_, high, unit) = Range::RETRY_DELAY;
                let given = u32::from_yaml("retry.delay", delay, Range(0, high, unit))?;
                if given > 0 {
                    spec.retry_delay_seconds = given;
                }
            }
        }
        if let Some(value) = present(map, "env") {
            for (key, value) in mapping("env", value)? {
                let text = match value {
                    Yaml::Nothing => "",
                    value => scalar(&format!("env.{key}"), value)?,
                };
                spec.env_vars.insert(key.clone(), text.to_owned());
            }
        }
        // Other lists may be a single name, but nobody splits this one at its spaces.
        if let Some(Yaml::Text(_)) = map.get("args") {
            return Err(invalid(
                "args",
                "must be a list, such as [-port, \"80\"]".into(),
            ));
        }
        spec.options = KnownOptions::from_manifest(map)?.into();
        let triggers = map.get("triggers").map(triggers).transpose()?;
        let mut build = BuildSettings::default();
        if let Some(value) = present(map, "build") {
            let settings = mapping("build", value)?;
            check_keys(
                settings.keys(),
                &["language", "command", "flags", "engine", "optimize"],
                "build.",
            )?;
            build.language = text_of(settings, "language", "build.")?.map(str::to_owned);
            build.command = text_of(settings, "command", "build.")?.map(str::to_owned);
            let flags = text_of(settings, "flags", "build.")?.unwrap_or_default();
            build.flags = flags.split_whitespace().map(str::to_owned).collect();
            build.has_extended_engine = match text_of(settings, "engine", "build.")? {
                None => false,
                Some("extended") => true,
                Some(other) => {
                    let problem = format!("must be 'extended' (got {other:?})");
                    return Err(invalid("build.engine", problem));
                }
            };
            if let Some(value) = present(settings, "optimize") {
                build.is_plain = !bool::from_yaml("build.optimize", value, Range::ANY)?;
            }
            if build.command.is_some() && !build.flags.is_empty() {
                let problem = "is for compilers that the CLI runs; put the flags in build.command";
                return Err(invalid("build.flags", problem.into()));
            }
            if let Some(language) = &build.language
                && !["go", "tinygo", "rust"].contains(&language.as_str())
            {
                return Err(invalid(
                    "build.language",
                    format!(
                        "must be 'go', 'tinygo' or 'rust' (got {language:?}); use build.command for any other"
                    ),
                ));
            }
        }
        spec.validate_settings()
            .map_err(|setting| invalid(setting.key, setting.error.message))?;
        let class_migrations = match present(map, class_migrations::KEY) {
            Some(value) => class_migrations::parse(value, &spec.options.durable_objects)?,
            None => ClassMigrations::default(),
        };
        Ok(Self {
            name,
            spec,
            triggers,
            class_migrations,
            build,
            stage: None,
            production_stage: None,
        })
    }
}

impl ManifestError {
    /// Prefixes the error's key with its parent key.
    fn within(self, parent: &str) -> Self {
        let with_parent = |key: String| format!("{parent}.{key}");
        match self {
            Self::UnknownKey { key, suggestion } => Self::UnknownKey {
                key: with_parent(key),
                suggestion: suggestion.map(with_parent),
            },
            Self::Value { key, problem } => Self::Value {
                key: with_parent(key),
                problem,
            },
            other => other,
        }
    }
}

/// Applies a stage's overrides. Mappings such as `env` are merged key by key.
fn with_overrides(base: &Mapping, settings: &Mapping) -> Mapping {
    let mut merged = base.clone();
    for (key, value) in settings {
        match (merged.get_mut(key), value) {
            (Some(Yaml::Mapping(existing)), Yaml::Mapping(overrides)) => {
                existing.extend(overrides.clone());
            }
            _ => {
                merged.insert(key.clone(), value.clone());
            }
        }
    }
    merged
}

/// Parses a list of `topic: TEXT` and `cron: TEXT` entries; `cron` may have a `timezone: TEXT`. An empty list removes
/// all triggers.
fn triggers(value: &Yaml) -> Result<Vec<TriggerSource>, ManifestError> {
    let entries = match value {
        Yaml::List(entries) => entries.as_slice(),
        Yaml::Nothing => &[],
        other => {
            let problem = format!("must be a list of 'topic: …' and 'cron: …' (got {other})");
            return Err(invalid("triggers", problem));
        }
    };
    let trigger = |(index, entry): (usize, &Yaml)| {
        let key = format!("triggers[{index}]");
        let map = mapping(&key, entry)?;
        let parent = format!("{key}.");
        check_keys(map.keys(), &["topic", "cron", "timezone"], &parent)?;
        let invalid_field = |field: &str, problem| invalid(&format!("{key}.{field}"), problem);
        match (
            text_of(map, "topic", &parent)?,
            text_of(map, "cron", &parent)?,
            text_of(map, "timezone", &parent)?,
        ) {
            (Some(topic), None, None) => {
                TopicPattern::parse(topic).map_err(|problem| {
                    invalid_field("topic", format!("is not valid: {problem}"))
                })?;
                Ok(TriggerSource::Topic(topic.to_owned()))
            }
            (None, Some(cron), None) => Ok(TriggerSource::Schedule(cron.to_owned())),
            (None, Some(cron), Some(zone)) => TriggerSource::schedule_in(zone, cron)
                .map_err(|problem| invalid_field("timezone", format!("is redundant: {problem}"))),
            (Some(_), None, Some(_)) => {
                let problem = "is only for schedules ('cron'), not for 'topic'";
                Err(invalid_field("timezone", problem.into()))
            }
            _ => Err(invalid(&key, "must have either 'topic' or 'cron'".into())),
        }
    };
    entries.iter().enumerate().map(trigger).collect()
}

fn present<'a>(map: &'a Mapping, key: &str) -> Option<&'a Yaml> {
    map.get(key).filter(|value| **value != Yaml::Nothing)
}

pub(crate) fn invalid(key: &str, problem: String) -> ManifestError {
    ManifestError::Value {
        key: key.to_owned(),
        problem,
    }
}

/// Parses the value of a key. An absent or null key has the type's default.
pub(crate) fn setting<T: FromYaml>(
    map: &Mapping,
    key: &str,
    range: Range,
) -> Result<T, ManifestError> {
    present(map, key).map_or_else(|| Ok(T::default()), |value| T::from_yaml(key, value, range))
}

fn scalar<'a>(key: &str, value: &'a Yaml) -> Result<&'a str, ManifestError> {
    let problem = || format!("must be a single value (got {value})");
    value.text().ok_or_else(|| invalid(key, problem()))
}

pub(crate) fn mapping<'a>(key: &str, value: &'a Yaml) -> Result<&'a Mapping, ManifestError> {
    match value {
        Yaml::Mapping(mapping) => Ok(mapping),
        _ => Err(invalid(key, format!("must be a mapping (got {value})"))),
    }
}

fn text_of<'a>(
    map: &'a Mapping,
    key: &str,
    parent: &str,
) -> Result<Option<&'a str>, ManifestError> {
    let text = present(map, key).map(|value| scalar(&format!("{parent}{key}"), value));
    text.transpose()
}

pub(crate) fn check_keys<'a>(
    keys: impl Iterator<Item = &'a String>,
    allowed: &[&str],
    parent: &str,
) -> Result<(), ManifestError> {
    for key in keys {
        if !allowed.contains(&key.as_str()) {
            return Err(ManifestError::UnknownKey {
                key: format!("{parent}{key}"),
                suggestion: nearest(key, allowed).map(|s| format!("{parent}{s}")),
            });
        }
    }
    Ok(())
}

/// Suggests a correction for a typo: the allowed word with the smallest edit distance, if it is close enough.
pub fn nearest<'a>(word: &str, allowed: &[&'a str]) -> Option<&'a str> {
    let word: String = word.chars().take(64).flat_map(char::to_lowercase).collect();
    allowed
        .iter()
        .map(|candidate| (strsim::levenshtein(&word, candidate), *candidate))
        .min()
        .filter(|(distance, candidate)| {
            *distance <= 2.max(candidate.len() / 3) || word.starts_with(candidate)
        })
        .map(|(_, candidate)| candidate)
}

/// The end of an error message that suggests the [`nearest`] word, or nothing.
pub fn did_you_mean(word: &str, allowed: &[&str]) -> String {
    nearest(word, allowed).map_or_else(String::new, |it| format!(" (did you mean {it:?}?)"))
}

#[cfg(test)]
#[path = "manifest_tests.rs"]
mod tests;
