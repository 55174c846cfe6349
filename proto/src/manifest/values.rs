//! Parses the value of a setting according to its type.

use super::{ManifestError, check_keys, invalid, mapping, present, scalar, setting};
use crate::function::settings::Range;
use crate::function::{Compatibility, QueueConsumer, ReadConsistency};
use crate::rate_limit::{self, RateLimit, RateLimitRule};
use crate::yaml::Yaml;

/// A type that a setting can have.
pub(crate) trait FromYaml: Default {
    /// Parses the value of `key`. Only numbers use `range`.
    fn from_yaml(key: &str, value: &Yaml, range: Range) -> Result<Self, ManifestError>;
}

impl FromYaml for bool {
    fn from_yaml(key: &str, value: &Yaml, _: Range) -> Result<Self, ManifestError> {
        match value.text().map(str::to_ascii_lowercase).as_deref() {
            Some("true" | "yes" | "on" | "y") => Ok(true),
            Some("false" | "no" | "off" | "n") => Ok(false),
            _ => Err(invalid(key, format!("must be true or false (got {value})"))),
        }
    }
}

impl FromYaml for u32 {
    fn from_yaml(key: &str, value: &Yaml, range: Range) -> Result<Self, ManifestError> {
        let number = value.text().and_then(|text| text.parse().ok());
        let problem = || format!("must be {range}, a plain number (got {value})");
        let number = number.filter(|number| range.contains(*number));
        number.ok_or_else(|| invalid(key, problem()))
    }
}

impl FromYaml for String {
    fn from_yaml(key: &str, value: &Yaml, _: Range) -> Result<Self, ManifestError> {
        scalar(key, value).map(str::to_owned)
    }
}

/// A list of names, or a single name.
impl FromYaml for Vec<String> {
    fn from_yaml(key: &str, value: &Yaml, _: Range) -> Result<Self, ManifestError> {
        let name = |entry: &Yaml| match entry {
            Yaml::Text(name) => Ok(name.clone()),
            other => Err(invalid(
                key,
                format!("must be a list of strings; put {other} in quotes if it is one"),
            )),
        };
        match value {
            Yaml::List(names) => names.iter().map(name).collect(),
            single => Ok(vec![name(single)?]),
        }
    }
}

impl FromYaml for Vec<QueueConsumer> {
    fn from_yaml(key: &str, value: &Yaml, range: Range) -> Result<Self, ManifestError> {
        let Yaml::List(entries) = value else {
            return Err(invalid(key, format!("must be a list (got {value})")));
        };
        let consumer = |entry: &Yaml| {
            let map = mapping(key, entry)?;
            let mut it = QueueConsumer::default();
            for name in map.keys() {
                match name.as_str() {
                    "queue" => it.queue = setting(map, name, range)?,
                    "max_batch_size" => it.max_batch_size = setting(map, name, range)?,
                    "max_batch_timeout" => it.max_batch_timeout = setting(map, name, range)?,
                    "max_retries" => it.max_retries = setting(map, name, range)?,
                    "retry_delay" => it.retry_delay = setting(map, name, range)?,
                    "dead_letter_queue" => it.dead_letter_queue = setting(map, name, range)?,
                    _ => return Err(invalid(key, format!("has the unknown key {name:?}"))),
                }
            }
            Ok(it)
        };
        entries.iter().map(consumer).collect()
    }
}

impl FromYaml for Compatibility {
    fn from_yaml(key: &str, value: &Yaml, _: Range) -> Result<Self, ManifestError> {
        match value.text() {
            Some("workers") => Ok(Self::Workers),
            Some("orama") => Err(invalid(
                key,
                "can no longer be orama: remove the line. JavaScript's I/O is then concurrent; the changelog of \
                 0.4.0 lists the differences"
                    .into(),
            )),
            _ => Err(invalid(key, format!("must be workers (got {value})"))),
        }
    }
}

impl FromYaml for ReadConsistency {
    fn from_yaml(key: &str, value: &Yaml, _: Range) -> Result<Self, ManifestError> {
        let problem = || format!("must be linearizable or session (got {value})");
        match value.text() {
            Some("linearizable") => Ok(Self::Linearizable),
            Some("session") => Ok(Self::Session),
            _ => Err(invalid(key, problem())),
        }
    }
}

impl FromYaml for RateLimit {
    fn from_yaml(key: &str, value: &Yaml, _: Range) -> Result<Self, ManifestError> {
        if matches!(value.text(), Some("" | "false")) {
            return Ok(Self::default());
        }
        let rules = mapping(key, value)?;
        check_keys(rules.keys(), &["per_caller", "per_ip"], &format!("{key}."))?;
        let rule = |name: &str| {
            let rule = present(rules, name);
            rule.map(|rule| rate_limit_rule(&format!("{key}.{name}"), rule))
        };
        Ok(Self {
            per_caller: rule("per_caller").transpose()?,
            per_ip: rule("per_ip").transpose()?,
        })
    }
}

/// Parses one rate limit rule. Instead of `window` it may have `window_seconds`, which the API and `orama function
/// download` write.
fn rate_limit_rule(key: &str, value: &Yaml) -> Result<RateLimitRule, ManifestError> {
    const FIELDS: [&str; 3] = ["requests", "window", "window_seconds"];
    let rule = mapping(key, value)?;
    let key_of = |field: &str| format!("{key}.{field}");
    check_keys(rule.keys(), &FIELDS, &key_of(""))?;
    let (requests, window_seconds) = match FIELDS.map(|field| present(rule, field)) {
        [Some(requests), Some(window), None] => {
            let problem =
                format!("must be whole seconds from 1s to 24h, such as 30s or 1m (got {window})");
            let seconds = window
                .text()
                .and_then(rate_limit::parse_window)
                .ok_or_else(|| invalid(&key_of("window"), problem))?;
            (requests, seconds)
        }
        [Some(requests), None, Some(seconds)] => {
            let seconds = u32::from_yaml(&key_of("window_seconds"), seconds, rate_limit::WINDOW)?;
            (requests, seconds)
        }
        _ => return Err(invalid(key, "must have 'requests' and one 'window'".into())),
    };
    Ok(RateLimitRule {
        requests: u32::from_yaml(&key_of("requests"), requests, rate_limit::REQUESTS)?,
        window_seconds,
    })
}

impl<T: FromYaml> FromYaml for Option<T> {
    fn from_yaml(key: &str, value: &Yaml, range: Range) -> Result<Self, ManifestError> {
        T::from_yaml(key, value, range).map(Some)
    }
}
