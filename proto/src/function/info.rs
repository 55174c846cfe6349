//! A version of a function, as the API shows it.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Canary, FunctionSpec, FunctionStatus, FunctionUrls, FunctionVersion, KnownOptions};
use crate::Timestamp;
use crate::journal::FunctionCalls;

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
    /// Whether only triggers, other functions and keys with the scope `admin` may invoke the function.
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
    /// The label of the API key that deployed it, or the key's id if it has no label. Absent if an older release
    /// deployed the version without recording it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deployed_by: Option<String>,
    /// For a JavaScript function: the release whose engine it was deployed with. The version keeps that engine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub engine: Option<String>,
    /// For a Worker: a description of each binding, unless together they exceed 4 KiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bindings: Option<BTreeMap<String, String>>,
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
    /// In lists with `?calls=1`: when the function was last invoked. Absent if no invocation was recorded.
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
            bindings: origin.and_then(|origin| origin.bindings.clone()),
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
