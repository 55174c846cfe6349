//! A function and its versions, as they are stored and as the API shows them.

mod queue_consumer;
pub(crate) mod settings;
mod urls;

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::asset_archive::AssetArchive;
use crate::error::ApiError;
use crate::journal::FunctionCalls;
use crate::limits::{self, MIB};
use crate::topology::Release;
use crate::trigger::TriggerSource;
use crate::{ContentId, FunctionName, Namespace, Timestamp};
pub use queue_consumer::QueueConsumer;
pub use settings::{Compatibility, KnownOptions, ReadConsistency};
use settings::{InvalidSetting, Range};
pub use urls::FunctionUrls;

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
        known.into()
    }
    /// The release that can store a version with these options.
    pub fn since(&self) -> Release {
        let canary = self.canary().map_or(Release::OLDEST, |_| Release::CANARIES);
        self.known.since().max(canary)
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

/// A version of a function. It lists the names of the environment variables but not their values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FunctionInfo {
    /// A UUID that all versions of the function share.
    pub id: String,
    /// The function's name.
    pub name: String,
    /// The namespace.
    pub namespace: String,
    /// The version's number.
    pub version: u64,
    /// The content id of the module.
    pub wasm_cid: String,
    /// The SHA-256 of the module, in hex.
    #[serde(default)]
    pub wasm_sha256: String,
    /// The size of the module in bytes.
    #[serde(default)]
    pub wasm_bytes: u64,
    /// The memory limit in MiB.
    pub memory_limit_mb: u32,
    /// The timeout in seconds.
    pub timeout_seconds: u32,
    /// Whether the function can be invoked without authentication.
    pub is_public: bool,
    /// Whether only triggers and other functions may invoke the function.
    #[serde(default)]
    pub is_internal: bool,
    /// The number of retries after a failed attempt.
    pub retry_count: u32,
    /// The delay before the first retry in seconds.
    pub retry_delay_seconds: u32,
    /// The optional settings. `snapshot` is in `settings` instead.
    #[serde(flatten)]
    pub options: KnownOptions,
    /// The content id of the archive of static assets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pages_cid: Option<String>,
    /// The names of the environment variables.
    #[serde(default)]
    pub env_keys: Vec<String>,
    /// With `?settings=1`: the version's remaining settings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settings: Option<VersionSettings>,
    /// `active`, `inactive` or `deleted`.
    pub status: FunctionStatus,
    /// When this version was deployed.
    pub created_at: Timestamp,
    /// When its status last changed.
    pub updated_at: Timestamp,
    /// The namespace whose credential deployed it.
    pub created_by: String,
    /// The label of the API key that deployed it, or the key's id if it has no label. Absent for versions deployed
    /// before release 0.2.7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deployed_by: Option<String>,
    /// For a JavaScript function: the release whose engine it was deployed with. The version keeps that engine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub engine: Option<String>,
    /// For a rollback: the earlier version that was copied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rolled_back_from: Option<u64>,
    /// Present if this version was deployed as a canary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub canary: Option<Canary>,
    /// The version of the function's running canary. Absent in lists of versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub canary_version: Option<u64>,
    /// How invocations start on the responding node. Absent in lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<StartInfo>,
    /// In lists with `?calls=1`: the invocation statistics for the last 24 hours.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calls: Option<FunctionCalls>,
    /// In lists with `?calls=1`: when the function was last invoked. This is tracked since release 0.2.8; absent if
    /// there was no invocation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_used: Option<Timestamp>,
    /// With `?urls=1`: where clients reach the function.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub urls: Option<FunctionUrls>,
}

/// The settings of a version that are returned only with `?settings=1`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct VersionSettings {
    /// The environment variables.
    #[serde(default)]
    pub env_vars: BTreeMap<String, String>,
    /// If `false`, every invocation starts the program from the beginning instead of from a snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<bool>,
    /// The topics set by the deploy. Absent if it left them unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pubsub_topics: Option<Vec<String>>,
    /// The cron schedules set by the deploy. Absent if it left them unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cron_expressions: Option<Vec<String>>,
}

impl From<&FunctionSpec> for VersionSettings {
    fn from(spec: &FunctionSpec) -> Self {
        let origin = spec.options.origin.clone().unwrap_or_default();
        Self {
            env_vars: spec.env_vars.clone(),
            snapshot: spec.options.snapshot,
            pubsub_topics: origin.topics,
            cron_expressions: origin.schedules,
        }
    }
}

/// How a function's invocations start on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StartInfo {
    /// Whether invocations start from a snapshot taken after the language runtime has initialised. Otherwise the
    /// program starts from the beginning.
    pub snapshot: bool,
    /// The startup time until the function's own code runs, in microseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub micros: Option<u64>,
    /// Why there is no snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

impl From<&FunctionVersion> for FunctionInfo {
    fn from(v: &FunctionVersion) -> Self {
        let origin = v.spec.options.origin.as_ref();
        let digest = v.wasm_cid.digest();
        Self {
            id: v.function_id.clone(),
            name: v.name.to_string(),
            namespace: v.namespace.to_string(),
            version: v.version,
            wasm_cid: v.wasm_cid.to_string(),
            wasm_sha256: digest.map(|byte| format!("{byte:02x}")).concat(),
            wasm_bytes: v.wasm_bytes,
            memory_limit_mb: v.spec.memory_limit_mb,
            timeout_seconds: v.spec.timeout_seconds,
            is_public: v.spec.is_public,
            is_internal: v.spec.is_internal,
            retry_count: v.spec.retry_count,
            retry_delay_seconds: v.spec.retry_delay_seconds,
            options: KnownOptions {
                snapshot: None,
                pages: None,
                origin: None,
                ..KnownOptions::clone(&v.spec.options)
            },
            pages_cid: v.spec.options.pages.map(|pages| pages.cid.to_string()),
            env_keys: v.spec.env_vars.keys().cloned().collect(),
            settings: None,
            status: match v.status {
                FunctionStatus::Paused => FunctionStatus::Inactive,
                other => other,
            },
            created_at: v.created_at,
            updated_at: v.updated_at,
            created_by: v.created_by.clone(),
            deployed_by: origin.map(|origin| origin.by.clone()),
            engine: origin.and_then(|origin| origin.engine.clone()),
            rolled_back_from: v.rolled_back_from,
            canary: v.canary(),
            canary_version: None,
            start: None,
            calls: None,
            last_used: None,
            urls: None,
        }
    }
}
