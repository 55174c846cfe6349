//! The class of every key of Wrangler's schema, as `keys.toml` lists them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use serde::Deserialize;

/// The tests fail if the file cannot be parsed.
pub static KEYS: LazyLock<Keys> =
    LazyLock::new(|| toml::from_str(include_str!("keys.toml")).unwrap_or_default());
static PATHS: LazyLock<BTreeSet<String>> =
    LazyLock::new(|| KEYS.groups.iter().flat_map(Group::paths).collect());

#[derive(Default, Deserialize)]
pub struct Keys {
    /// Wrangler does not read these keys in a section `env.NAME`.
    pub top_level_only: BTreeSet<String>,
    /// A section `env.NAME` does not get these keys from the top level.
    pub not_inherited: BTreeSet<String>,
    /// The keys that are known although the schema lacks them, such as those that a framework's build adds.
    pub generated: BTreeSet<String>,
    pub groups: Vec<Group>,
}

/// Keys that are treated alike.
#[derive(Deserialize)]
pub struct Group {
    pub class: Class,
    pub note: String,
    /// The path of each key, and the keys below it that share its class.
    pub keys: BTreeMap<String, Vec<String>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Class {
    Honoured,
    /// It does not change how a deployed Worker behaves.
    NoEffect,
    /// It fails the deploy, because an application that misses a binding may fall back to an insecure default.
    Unsupported,
    /// It gets a warning.
    UnsupportedButSafe,
}

impl Group {
    /// The full paths of the keys and of their options.
    pub fn paths(&self) -> Vec<String> {
        let mut paths = Vec::new();
        for (key, options) in &self.keys {
            paths.push(key.clone());
            paths.extend(options.iter().map(|option| format!("{key}.{option}")));
        }
        paths
    }
}

/// Whether the schema has a key such as `queues.consumers.max_retries`.
pub fn is_known(path: &str) -> bool {
    PATHS.contains(path)
}

/// Whether the schema has keys below this one. If not, the author chooses them, as in `vars`.
pub fn has_options(path: &str) -> bool {
    let prefix = format!("{path}.");
    PATHS.iter().any(|known| known.starts_with(&prefix))
}
