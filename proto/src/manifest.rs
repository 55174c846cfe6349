//! Parses `function.yaml` strictly.
//!
//! An unknown key is an error with a suggestion, because a misspelt key that is ignored is noticed only in
//! production.

use crate::function::{FunctionSpec, KnownOptions, SocketOptions};
use crate::trigger::TriggerSource;
use crate::yaml::{self, Mapping, Yaml};
use crate::{FunctionName, TopicPattern, limits};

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
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest {
    pub name: FunctionName,
    /// The settings that are deployed.
    pub spec: FunctionSpec,
    /// The function's triggers. `None` keeps the existing ones.
    pub triggers: Option<Vec<TriggerSource>>,
    pub build: BuildSettings,
    /// The stage whose settings these are, if the file has it.
    pub stage: Option<String>,
}

/// The mapping of settings that hold in one environment only.
const STAGES: &str = "stages";

const KEYS: &[&str] = &[
    "name",
    "public",
    "internal",
    "memory",
    "timeout",
    "retry",
    "env",
    "triggers",
    "dlq_topic",
    "concurrency",
    "raw_http_response",
    "site",
    "stream",
    "own_cors",
    "snapshot",
    "ws_persistent",
    "ws_idle_timeout_sec",
    "ws_max_frame_bytes",
    "ws_max_inflight_per_conn",
    "ws_protocols",
    "build",
];

impl Manifest {
    /// # Errors
    /// [`ManifestError`] naming the first key that is wrong.
    pub fn parse(text: &str) -> Result<Self, ManifestError> {
        Self::parse_for(text, None)
    }

    /// The settings for an environment: what the file says under `stages` and the environment's name comes before
    /// what it says for all. The other stages must be valid too.
    ///
    /// # Errors
    /// [`ManifestError`] naming the first key that is wrong.
    pub fn parse_for(text: &str, environment: Option<&str>) -> Result<Self, ManifestError> {
        let mut map = yaml::read_mapping(text).map_err(ManifestError::Syntax)?;
        let stages = map.remove(STAGES).filter(|stages| *stages != Yaml::Nothing);
        let mut chosen = Self::of(&map)?;
        let Some(stages) = stages else {
            return Ok(chosen);
        };
        for (name, settings) in mapping(STAGES, &stages)? {
            let stage = format!("{STAGES}.{name}");
            let settings = mapping(&stage, settings)?;
            if settings.contains_key("name") {
                let problem = "is the same in all stages: the environment says where it goes";
                return Err(wrong(&format!("{stage}.name"), problem.into()));
            }
            let own = Self::of(&over(&map, settings)).map_err(|error| error.within(&stage))?;
            if environment == Some(name) {
                chosen = own;
                chosen.stage = Some(name.clone());
            }
        }
        Ok(chosen)
    }

    fn of(map: &Mapping) -> Result<Self, ManifestError> {
        known(map.keys(), KEYS, "")?;
        let name = text_of(map, "name", "")?.ok_or(ManifestError::NameMissing)?;
        let name = FunctionName::parse(name)
            .map_err(|e| wrong("name", format!("{} is not valid: {}", e.given, e.rule)))?;
        let mut spec = FunctionSpec::default();
        if let Some(value) = present(map, "public") {
            spec.is_public = flag("public", value)?;
        }
        if let Some(value) = present(map, "internal") {
            spec.is_internal = flag("internal", value)?;
        }
        if let Some(value) = present(map, "memory") {
            spec.memory_limit_mb = number(
                "memory",
                value,
                limits::MEMORY_MIN_MB,
                limits::MEMORY_MAX_MB,
                "MB",
            )?;
        }
        if let Some(value) = present(map, "timeout") {
            spec.timeout_seconds = number(
                "timeout",
                value,
                limits::TIMEOUT_MIN_SECS,
                limits::TIMEOUT_MAX_SECS,
                "seconds",
            )?;
        }
        if let Some(value) = present(map, "retry") {
            let retry = mapping("retry", value)?;
            known(retry.keys(), &["count", "delay"], "retry.")?;
            if let Some(count) = present(retry, "count") {
                spec.retry_count = number("retry.count", count, 0, limits::RETRY_MAX, "attempts")?;
            }
            if let Some(delay) = present(retry, "delay") {
                // 0 means the default.
                let given = number(
                    "retry.delay",
                    delay,
                    0,
                    limits::RETRY_DELAY_MAX_SECS,
                    "seconds",
                )?;
                if given > 0 {
                    spec.retry_delay_seconds = given;
                }
            }
        }
        if let Some(value) = present(map, "env") {
            for (key, value) in mapping("env", value)? {
                let text = match value {
                    Yaml::Text(text) => text.clone(),
                    Yaml::Nothing => String::new(),
                    Yaml::List(_) | Yaml::Mapping(_) => {
                        let problem = format!("must be a single value (got {value})");
                        return Err(wrong(&format!("env.{key}"), problem));
                    }
                };
                spec.env_vars.insert(key.clone(), text);
            }
        }
        let is_set = |key| present(map, key).map_or(Ok(false), |value| flag(key, value));
        let snapshot = present(map, "snapshot");
        let concurrency = present(map, "concurrency").map(|value| {
            number(
                "concurrency",
                value,
                1,
                limits::EVENT_CONCURRENCY_MAX,
                "events",
            )
        });
        let options = KnownOptions {
            concurrency: concurrency.transpose()?,
            dlq_topic: text_of(map, "dlq_topic", "")?.map(str::to_owned),
            raw_http_response: is_set("raw_http_response")?,
            site: is_set("site")?,
            stream: is_set("stream")?,
            own_cors: is_set("own_cors")?,
            pages: None,
            snapshot: snapshot.map(|value| flag("snapshot", value)).transpose()?,
            sockets: sockets(map)?,
            origin: None,
        };
        spec.options = options.into();
        let triggers = map.get("triggers").map(triggers).transpose()?;
        let mut build = BuildSettings::default();
        if let Some(value) = present(map, "build") {
            let settings = mapping("build", value)?;
            known(settings.keys(), &["language", "command", "flags"], "build.")?;
            build.language = text_of(settings, "language", "build.")?.map(str::to_owned);
            build.command = text_of(settings, "command", "build.")?.map(str::to_owned);
            let flags = text_of(settings, "flags", "build.")?.unwrap_or_default();
            build.flags = flags.split_whitespace().map(str::to_owned).collect();
            if build.command.is_some() && !build.flags.is_empty() {
                let problem = "is for compilers that are found; build.command has its own";
                return Err(wrong("build.flags", problem.into()));
            }
            if let Some(language) = &build.language
                && !["go", "tinygo", "rust"].contains(&language.as_str())
            {
                return Err(wrong(
                    "build.language",
                    format!(
                        "must be 'go', 'tinygo' or 'rust' (got {language:?}); use build.command for any other"
                    ),
                ));
            }
        }
        // The options first: what is left to be wrong then is in `env`.
        let key = match spec.options.validate() {
            Err(error) if error.message.starts_with("ws_protocols") => "ws_protocols",
            Err(_) => "dlq_topic",
            Ok(()) => "env",
        };
        spec.validate().map_err(|e| wrong(key, e.message))?;
        Ok(Self {
            name,
            spec,
            triggers,
            build,
            stage: None,
        })
    }
}

impl ManifestError {
    /// The error of a setting within another one.
    fn within(self, parent: &str) -> Self {
        let below = |key: String| format!("{parent}.{key}");
        match self {
            Self::UnknownKey { key, suggestion } => Self::UnknownKey {
                key: below(key),
                suggestion: suggestion.map(below),
            },
            Self::Value { key, problem } => Self::Value {
                key: below(key),
                problem,
            },
            other => other,
        }
    }
}

/// Settings with others over them. Of mappings such as `env` each key counts for itself.
fn over(all: &Mapping, settings: &Mapping) -> Mapping {
    let mut merged = all.clone();
    for (key, value) in settings {
        match (merged.get_mut(key), value) {
            (Some(Yaml::Mapping(before)), Yaml::Mapping(own)) => {
                before.extend(own.iter().map(|(key, value)| (key.clone(), value.clone())));
            }
            _ => {
                merged.insert(key.clone(), value.clone());
            }
        }
    }
    merged
}

/// The settings for WebSockets.
fn sockets(map: &Mapping) -> Result<SocketOptions, ManifestError> {
    let persistent = present(map, "ws_persistent");
    let persistent = persistent.map_or(Ok(false), |value| flag("ws_persistent", value))?;
    let given = SocketOptions::LIMITS.map(|(key, most)| match present(map, key) {
        Some(value) => number(key, value, 0, most, ""),
        None => Ok(0),
    });
    let [idle, frame, inflight] = given;
    Ok(SocketOptions {
        ws_persistent: persistent,
        ws_idle_timeout_sec: idle?,
        ws_max_frame_bytes: frame?,
        ws_max_inflight_per_conn: inflight?,
        ws_protocols: protocols(map)?,
    })
}

/// Parses the subprotocols: a list of names, or one.
fn protocols(map: &Mapping) -> Result<Vec<String>, ManifestError> {
    const KEY: &str = "ws_protocols";
    let wrong_value = |value: &Yaml| wrong(KEY, format!("must be a list of names (got {value})"));
    match present(map, KEY) {
        None => Ok(Vec::new()),
        Some(Yaml::Text(name)) => Ok(vec![name.clone()]),
        Some(Yaml::List(names)) => {
            let name = |entry: &Yaml| match entry {
                Yaml::Text(name) => Ok(name.clone()),
                other => Err(wrong_value(other)),
            };
            names.iter().map(name).collect()
        }
        Some(other) => Err(wrong_value(other)),
    }
}

/// Parses a list of `topic: TEXT` and `cron: TEXT`, the second perhaps with a `timezone: TEXT`. An empty one removes all triggers.
fn triggers(value: &Yaml) -> Result<Vec<TriggerSource>, ManifestError> {
    let entries = match value {
        Yaml::List(entries) => entries.as_slice(),
        Yaml::Nothing => &[],
        other => {
            let problem = format!("must be a list of 'topic: …' and 'cron: …' (got {other})");
            return Err(wrong("triggers", problem));
        }
    };
    let trigger = |(index, entry): (usize, &Yaml)| {
        let at = format!("triggers[{index}]");
        let map = mapping(&at, entry)?;
        let parent = format!("{at}.");
        known(map.keys(), &["topic", "cron", "timezone"], &parent)?;
        match (
            text_of(map, "topic", &parent)?,
            text_of(map, "cron", &parent)?,
            text_of(map, "timezone", &parent)?,
        ) {
            (Some(topic), None, None) => {
                let checked = TopicPattern::parse(topic);
                checked.map_err(|problem| {
                    wrong(&format!("{at}.topic"), format!("is not valid: {problem}"))
                })?;
                Ok(TriggerSource::Topic(topic.to_owned()))
            }
            (None, Some(cron), None) => Ok(TriggerSource::Schedule(cron.to_owned())),
            (None, Some(cron), Some(zone)) => {
                TriggerSource::schedule_in(zone, cron).map_err(|problem| {
                    wrong(
                        &format!("{at}.timezone"),
                        format!("is one too many: {problem}"),
                    )
                })
            }
            (Some(_), None, Some(_)) => {
                let problem = "is for schedules: 'topic' has none";
                Err(wrong(&format!("{at}.timezone"), problem.into()))
            }
            _ => Err(wrong(&at, "must have either 'topic' or 'cron'".into())),
        }
    };
    entries.iter().enumerate().map(trigger).collect()
}

fn present<'a>(map: &'a Mapping, key: &str) -> Option<&'a Yaml> {
    map.get(key).filter(|value| **value != Yaml::Nothing)
}

fn wrong(key: &str, problem: String) -> ManifestError {
    ManifestError::Value {
        key: key.to_owned(),
        problem,
    }
}

fn flag(key: &str, value: &Yaml) -> Result<bool, ManifestError> {
    let word = match value {
        Yaml::Text(text) => text.to_ascii_lowercase(),
        _ => String::new(),
    };
    match word.as_str() {
        "true" | "yes" | "on" | "y" => Ok(true),
        "false" | "no" | "off" | "n" => Ok(false),
        _ => Err(wrong(key, format!("must be true or false (got {value})"))),
    }
}

fn number(key: &str, value: &Yaml, low: u32, high: u32, unit: &str) -> Result<u32, ManifestError> {
    let number = match value {
        Yaml::Text(text) => text.parse().ok(),
        _ => None,
    };
    number.filter(|n| (low..=high).contains(n)).ok_or_else(|| {
        let unit = match unit {
            "" => String::new(),
            unit => format!(" {unit}"),
        };
        let rule = format!("must be between {low} and {high}{unit}, a plain number");
        wrong(key, format!("{rule} (got {value})"))
    })
}

fn mapping<'a>(key: &str, value: &'a Yaml) -> Result<&'a Mapping, ManifestError> {
    match value {
        Yaml::Mapping(mapping) => Ok(mapping),
        _ => Err(wrong(key, format!("must be a mapping (got {value})"))),
    }
}

fn text_of<'a>(
    map: &'a Mapping,
    key: &str,
    parent: &str,
) -> Result<Option<&'a str>, ManifestError> {
    match present(map, key) {
        None => Ok(None),
        Some(Yaml::Text(text)) => Ok(Some(text)),
        Some(other) => Err(wrong(
            &format!("{parent}{key}"),
            format!("must be a single value (got {other})"),
        )),
    }
}

fn known<'a>(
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

/// The allowed word with the smallest edit distance, if it is similar enough to be meant.
pub fn nearest<'a>(word: &str, allowed: &[&'a str]) -> Option<&'a str> {
    let word: String = word.chars().take(64).flat_map(char::to_lowercase).collect();
    allowed
        .iter()
        .map(|candidate| (distance(&word, candidate), *candidate))
        .min()
        .filter(|(distance, candidate)| {
            *distance <= 2.max(candidate.len() / 3) || word.starts_with(candidate)
        })
        .map(|(_, candidate)| candidate)
}

fn distance(a: &str, b: &str) -> usize {
    let b: Vec<char> = b.chars().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, ca) in a.chars().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, cb) in b.iter().enumerate() {
            let substituted = diagonal + usize::from(ca != *cb);
            diagonal = row[j + 1];
            row[j + 1] = substituted.min(row[j] + 1).min(diagonal + 1);
        }
    }
    row[b.len()]
}

#[cfg(test)]
#[path = "manifest_tests.rs"]
mod tests;
