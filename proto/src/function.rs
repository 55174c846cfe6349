//! A function and its versions, as they are stored and as the API shows them.

mod info;
mod queue_consumer;
pub(crate) mod settings;
mod urls;
mod wrangler_rules;

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::asset_archive::AssetArchive;
use crate::error::ApiError;
use crate::limits::{self, MIB};
use crate::topology::Release;
use crate::trigger::TriggerSource;
use crate::{ContentId, FunctionName, Namespace, Timestamp};
pub use info::{FunctionInfo, StartInfo, VersionSettings};
pub use queue_consumer::QueueConsumer;
pub use settings::{Compatibility, KnownOptions, ReadConsistency};
use settings::{InvalidSetting, Range};
pub use urls::FunctionUrls;

/// A module with an export of this name gets its function's `env` as environment variables.
pub const WANTS_ENV_EXPORT: &str = "orama_wants_env";
/// A module with an export of this name also gets its namespace's secrets, when it asks WASI for its environment.
pub const WANTS_SECRETS_EXPORT: &str = "orama_wants_secrets";
/// The host function that looks up one variable or secret.
pub const FIND_VARIABLE: &str = "find_variable";

/// The immutable settings of one version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FunctionSpec {
    /// Whether the function can be invoked without authentication.
    pub is_public: bool,
    /// Whether only the platform and other functions may invoke it.
    pub is_internal: bool,
    /// The limit of its linear memory.
    pub memory_limit_mb: u32,
    /// The timeout of one attempt, from the guest's start.
    pub timeout_seconds: u32,
    /// The number of retries after a failed attempt.
    pub retry_count: u32,
    /// The delay before the first retry. It doubles with each further retry (exponential backoff).
    pub retry_delay_seconds: u32,
    /// Environment variables, which `get_env` returns.
    pub env_vars: BTreeMap<String, String>,
    /// The settings added after the first release. They are stored and replicated separately, because the binary layout
    /// of the other fields is fixed.
    #[serde(skip)]
    pub options: FunctionOptions,
}

/// The settings added after the first release. They are replicated and stored as JSON text, so that a release preserves
/// the settings that it does not know.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FunctionOptions {
    text: String,
    /// Boxed, so that adding a setting does not enlarge every command that contains a version.
    known: Box<KnownOptions>,
}

/// Who deployed a version, and the triggers that came with it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Origin {
    /// The label of the API key, or its id when it has none.
    pub by: String,
    /// The topics set by the deploy; `None` if it left them unchanged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topics: Option<Vec<String>>,
    /// The cron schedules set by the deploy. Absent if it left them unchanged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedules: Option<Vec<String>>,
    /// For a JavaScript function, the release whose engine it contains.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub engine: Option<String>,
    /// Describes the bindings of a Worker. They are only shown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bindings: Option<BTreeMap<String, String>>,
    /// Present if the version was deployed as a canary. Stored here, it is part of every snapshot and backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub canary: Option<Canary>,
}

impl Origin {
    /// The triggers set by the deploy.
    pub fn triggers(&self) -> impl Iterator<Item = TriggerSource> {
        let topics = self.topics.iter().flatten().cloned();
        let schedules = self.schedules.iter().flatten().cloned();
        let topics = topics.map(TriggerSource::Topic);
        topics.chain(schedules.map(TriggerSource::Schedule))
    }
}

/// The canary release of a version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Canary {
    /// `running`, `promoted` or `aborted`.
    pub state: CanaryState,
    /// The percentage of clients that get this version while the canary is running.
    pub percent: u8,
    /// When it was promoted or aborted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<Timestamp>,
}

/// The stage of a canary release.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum CanaryState {
    /// The version serves a share of the HTTP clients.
    Running,
    /// The version replaced the stable version.
    Promoted,
    /// The version can no longer be invoked.
    Aborted,
}

impl FunctionOptions {
    pub fn canary(&self) -> Option<Canary> {
        self.origin.as_ref()?.canary
    }
    pub fn canary_state(&self) -> Option<CanaryState> {
        Some(self.canary()?.state)
    }
    /// Parses a stored text.
    pub fn read(text: String) -> Self {
        let known = serde_json::from_str(&text).unwrap_or_default();
        Self { text, known }
    }
    /// The same options with this origin. Options unknown to this release are preserved.
    pub fn with_origin(&self, origin: &Origin) -> Self {
        self.with("origin", serde_json::json!(origin))
    }
    /// The same options with `private_versions`. Options unknown to this release are preserved.
    pub fn with_private_versions(&self) -> Self {
        self.with("private_versions", true.into())
    }
    fn with(&self, key: &str, value: serde_json::Value) -> Self {
        let mut options: serde_json::Map<String, serde_json::Value> =
            serde_json::from_str(&self.text).unwrap_or_default();
        options.insert(key.to_owned(), value);
        Self::read(serde_json::Value::Object(options).to_string())
    }
    /// The known options with these static assets, for a version that is being deployed.
    pub fn with_assets(&self, pages: AssetArchive) -> Self {
        let mut known = KnownOptions::clone(&self.known);
        known.pages = Some(pages);
        known.asset_rules = known.asset_routing.is_none();
        known.into()
    }
    /// The text that is stored. It is empty when all options have their defaults.
    pub fn text(&self) -> &str {
        &self.text
    }
}

impl From<KnownOptions> for FunctionOptions {
    fn from(known: KnownOptions) -> Self {
        let text = if known == KnownOptions::default() {
            String::new()
        } else {
            // Serializing strings and flags cannot fail.
            serde_json::to_string(&known).unwrap_or_default()
        };
        let known = Box::new(known);
        Self { text, known }
    }
}

impl std::ops::Deref for FunctionOptions {
    type Target = KnownOptions;
    fn deref(&self) -> &KnownOptions {
        &self.known
    }
}

impl Default for FunctionSpec {
    fn default() -> Self {
        Self {
            is_public: false,
            is_internal: false,
            memory_limit_mb: limits::MEMORY_DEFAULT_MB,
            timeout_seconds: limits::TIMEOUT_DEFAULT_SECS,
            retry_count: 0,
            retry_delay_seconds: limits::RETRY_DELAY_DEFAULT_SECS,
            env_vars: BTreeMap::new(),
            options: FunctionOptions::default(),
        }
    }
}

impl FunctionSpec {
    /// Checks all numbers and the environment variables.
    ///
    /// # Errors
    /// A `VALIDATION_FAILED` that names the field, the limit and what was given.
    pub fn validate(&self) -> Result<(), ApiError> {
        Range::MEMORY.check("memory_limit_mb", self.memory_limit_mb)?;
        Range::TIMEOUT.check("timeout_seconds", self.timeout_seconds)?;
        Range::RETRIES.check("retry_count", self.retry_count)?;
        Range::RETRY_DELAY.check("retry_delay_seconds", self.retry_delay_seconds)?;
        self.validate_settings().map_err(|invalid| invalid.error)
    }

    /// Checks the environment variables and the options.
    pub(crate) fn validate_settings(&self) -> Result<(), InvalidSetting> {
        self.validate_env().map_err(InvalidSetting::at("env"))?;
        if self.options.own_auth && !self.is_public {
            return Err(InvalidSetting {
                key: "own_auth",
                error: ApiError::validation(
                    "own_auth needs a public function, because the platform authenticates the callers of a private one",
                ),
            });
        }
        self.options.validate()
    }

    fn validate_env(&self) -> Result<(), ApiError> {
        if self.env_vars.len() > limits::ENV_VARS_MAX {
            return Err(ApiError::validation(format!(
                "env_vars has {} entries, the limit is {}",
                self.env_vars.len(),
                limits::ENV_VARS_MAX
            )));
        }
        if self.env_vars.keys().any(String::is_empty) {
            return Err(ApiError::validation(
                "env_vars has an entry with an empty name",
            ));
        }
        let total: usize = self.env_vars.iter().map(|(k, v)| k.len() + v.len()).sum();
        if total > limits::ENV_TOTAL_MAX_BYTES {
            return Err(ApiError::validation(format!(
                "env_vars has {total} bytes, the limit is {}",
                limits::ENV_TOTAL_MAX_BYTES
            )));
        }
        Ok(())
    }

    /// Sets `compatibility: workers` for a script whose engine has no other mode. `engine` is that engine's release.
    pub fn adapt_to_engine(&mut self, engine: Option<&str>) {
        const FIRST_WITH_ONE_MODE: Release = Release(0, 4, 0);
        if engine.and_then(Release::parse) >= Some(FIRST_WITH_ONE_MODE) {
            let options = KnownOptions {
                compatibility: Compatibility::Workers,
                ..KnownOptions::clone(&self.options)
            };
            self.options = options.into();
        }
    }

    /// Whether both have the same settings, ignoring their origin.
    pub fn has_same_settings(&self, other: &Self) -> bool {
        let without_origin = |spec: &Self| {
            let options = KnownOptions {
                origin: None,
                ..KnownOptions::clone(&spec.options)
            };
            Self {
                options: options.into(),
                ..spec.clone()
            }
        };
        without_origin(self) == without_origin(other)
    }

    pub fn memory_limit_bytes(&self) -> usize {
        self.memory_limit_mb as usize * MIB
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum FunctionStatus {
    /// The function can be invoked.
    Active,
    /// The function is disabled. It can be enabled again.
    Inactive,
    /// The function is permanently deleted.
    Deleted,
    /// The function is disabled, and its events stay queued until it is enabled. Clients see `inactive`.
    #[schemars(skip)]
    Paused,
}

/// One version of a function, as it is stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FunctionVersion {
    /// A UUID that all versions of the function share.
    pub function_id: String,
    pub namespace: Namespace,
    pub name: FunctionName,
    /// 1, 2, 3 …; never used twice for one name, not even after a delete.
    pub version: u64,
    /// The module as it was uploaded.
    pub wasm_cid: ContentId,
    pub wasm_bytes: u64,
    pub spec: FunctionSpec,
    pub status: FunctionStatus,
    /// When this version was deployed.
    pub created_at: Timestamp,
    /// When its status last changed.
    pub updated_at: Timestamp,
    /// The principal that deployed it.
    pub created_by: String,
    /// Set when this version is a copy of an earlier one.
    pub rolled_back_from: Option<u64>,
}

impl FunctionVersion {
    pub fn canary(&self) -> Option<Canary> {
        self.spec.options.canary()
    }

    /// Whether the version is a canary that is still running.
    pub fn is_canary(&self) -> bool {
        self.spec.options.canary_state() == Some(CanaryState::Running)
    }

    pub fn is_aborted(&self) -> bool {
        self.spec.options.canary_state() == Some(CanaryState::Aborted)
    }

    /// Whether the version is, or once was, the stable version.
    pub fn is_released(&self) -> bool {
        !self.is_canary() && !self.is_aborted()
    }

    /// The version's blobs with their sizes: its module, and its static assets if it has any.
    pub fn blobs(&self) -> impl Iterator<Item = (ContentId, u64)> + use<> {
        self.blobs_with(&self.spec.options)
    }

    /// Like [`Self::blobs`], for options that are stored separately from the version.
    pub(crate) fn blobs_with(
        &self,
        options: &KnownOptions,
    ) -> impl Iterator<Item = (ContentId, u64)> + use<> {
        let pages = options.pages.map(|pages| (pages.cid, pages.bytes));
        std::iter::once((self.wasm_cid, self.wasm_bytes)).chain(pages)
    }
}
