//! The `asset_routing` setting, which routes requests between static assets and the function as Cloudflare does.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::ApiError;
use crate::function::settings::Range;
use crate::limits::{ASSET_PATTERN_MAX_BYTES, ASSET_PATTERNS_MAX};
use crate::manifest::{self, FromYaml, ManifestError};
use crate::yaml::Yaml;

/// The server's code, which frameworks put next to their assets. It is a file or a folder.
pub const WORKER: &str = "_worker.js";

/// How requests are routed between the static assets and the function of a Wrangler project.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AssetRouting {
    pub html_handling: HtmlHandling,
    pub not_found_handling: NotFoundHandling,
    /// Paths that go to the function although a file exists, such as `/api/*`. Paths after a `!` never go to it.
    pub run_worker_first: Vec<String>,
    /// Whether a browser's navigation gets the `not_found_handling` page without invoking the function.
    pub navigation_prefers_assets: bool,
    /// Whether the rules of Cloudflare Pages apply: only paths in `run_worker_first` invoke the function.
    pub pages_project: bool,
}

/// Whether the URL of an HTML file ends with a slash. With `none`, it is the file's full name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum HtmlHandling {
    #[default]
    AutoTrailingSlash,
    ForceTrailingSlash,
    DropTrailingSlash,
    None,
}

/// The response for a path without a file: an empty 404, `index.html`, or the nearest `404.html`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum NotFoundHandling {
    #[default]
    None,
    SinglePageApplication,
    #[serde(rename = "404-page")]
    Page,
}

impl AssetRouting {
    pub fn validate(&self) -> Result<(), ApiError> {
        let is_valid = |pattern: &String| {
            pattern.len() <= ASSET_PATTERN_MAX_BYTES
                && (pattern.starts_with('/') || pattern.starts_with("!/"))
        };
        let patterns = &self.run_worker_first;
        if patterns.len() <= ASSET_PATTERNS_MAX && patterns.iter().all(is_valid) {
            return Ok(());
        }
        Err(ApiError::validation(format!(
            "asset_routing: run_worker_first must be up to {ASSET_PATTERNS_MAX} patterns of up to \
             {ASSET_PATTERN_MAX_BYTES} bytes, which start with / or !/"
        )))
    }
}

impl FromYaml for AssetRouting {
    fn from_yaml(key: &str, value: &Yaml, _: Range) -> Result<Self, ManifestError> {
        let settings = manifest::mapping(key, value)?;
        manifest::check_keys(settings.keys(), KEYS, &format!("{key}."))?;
        serde_json::from_value(to_json(value))
            .map_err(|error| manifest::invalid(key, format!("is not valid: {error}")))
    }
}

/// Checked here and not by serde, because stored options may have the keys of a later release.
const KEYS: &[&str] = &[
    "html_handling",
    "not_found_handling",
    "run_worker_first",
    "navigation_prefers_assets",
    "pages_project",
];

fn to_json(value: &Yaml) -> Value {
    match value {
        Yaml::Nothing => Value::Null,
        Yaml::Text(text) => text
            .parse()
            .map_or_else(|_| text.as_str().into(), Value::Bool),
        Yaml::List(items) => items.iter().map(to_json).collect(),
        Yaml::Mapping(map) => map
            .iter()
            .map(|(key, value)| (key, to_json(value)))
            .collect(),
    }
}
