//! A function and its versions, as they are stored and as the API shows them.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::error::ApiError;
use crate::journal::FunctionCalls;
use crate::limits::{self, MIB};
use crate::pages::PagesArchive;
use crate::topology::Release;
use crate::trigger::TriggerSource;
use crate::{ContentId, FunctionName, Namespace, Timestamp};

/// The settings of one version, which never change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FunctionSpec {
    /// Whether everybody may invoke it, without a credential.
    pub is_public: bool,
    /// Whether only the platform and other functions may invoke it.
    pub is_internal: bool,
    /// The limit of its linear memory.
    pub memory_limit_mb: u32,
    /// The timeout of one attempt, from the guest's start.
    pub timeout_seconds: u32,
    /// The number of further attempts after a failed one.
    pub retry_count: u32,
    /// The pause before the first retry. It doubles with each further one.
    pub retry_delay_seconds: u32,
    /// Environment variables, which `get_env` returns.
    pub env_vars: BTreeMap<String, String>,
    /// Settings that later releases have added. They are stored and replicated separately, because the layout
    /// of the others is fixed.
    #[serde(skip)]
    pub options: FunctionOptions,
}

/// Settings of a version that later releases have added. They are replicated and stored as JSON text, of which
/// a release keeps the settings that it does not know.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FunctionOptions {
    text: String,
    /// Boxed, so that commands with a version in them do not grow with every setting.
    known: Box<KnownOptions>,
}

/// The settings in [`FunctionOptions`] that this release knows.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct KnownOptions {
    /// A topic for notices of events that the function failed to handle.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dlq_topic: Option<String>,
    /// Most events of the function that run at once in the whole cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub concurrency: Option<u32>,
    /// Whether the function may set status, headers and body of its response.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub raw_http_response: bool,
    /// With `false`, every call starts the program from its beginning.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<bool>,
    #[serde(flatten)]
    pub sockets: SocketOptions,
    /// Whether the function answers the requests to the namespace's own host.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub site: bool,
    /// Whether the function may send its answer while it runs.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub stream: bool,
    /// Whether the function answers `OPTIONS`, and says itself which other origins may read its answers.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub own_cors: bool,
    /// The static pages that are served in front of the function.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pages: Option<PagesArchive>,
    /// Where the version comes from. Releases before 0.2.7 did not note it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<Origin>,
}

/// Who deployed a version, and the triggers that came with it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Origin {
    /// The label of the API key, or its id when it has none.
    pub by: String,
    /// The topics that the deploy named; `None` when it left them as they were.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topics: Option<Vec<String>>,
    /// The schedules, with the same rule.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedules: Option<Vec<String>>,
    /// For a script, the release whose engine it carries.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub engine: Option<String>,
}

impl Origin {
    /// What the deploy named.
    pub fn triggers(&self) -> impl Iterator<Item = TriggerSource> {
        let topics = self.topics.iter().flatten().cloned();
        let schedules = self.schedules.iter().flatten().cloned();
        let topics = topics.map(TriggerSource::Topic);
        topics.chain(schedules.map(TriggerSource::Schedule))
    }
}

/// The settings for a function's WebSockets.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SocketOptions {
    /// Whether every connection gets an instance of its own, for as long as it is open.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ws_persistent: bool,
    /// A connection is closed after so many seconds without a frame; 0: never.
    #[serde(skip_serializing_if = "is_zero")]
    pub ws_idle_timeout_sec: u32,
    /// Most bytes in a frame of a client; 0: the largest allowed.
    #[serde(skip_serializing_if = "is_zero")]
    pub ws_max_frame_bytes: u32,
    /// Most frames of a client that wait while one is handled; 0: 64.
    #[serde(skip_serializing_if = "is_zero")]
    pub ws_max_inflight_per_conn: u32,
    /// The subprotocols that the function speaks. A client gets the first of its own that is one of them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ws_protocols: Vec<String>,
}

fn is_zero(number: &u32) -> bool {
    *number == 0
}

impl SocketOptions {
    /// The numeric settings, with their largest values.
    pub const LIMITS: [(&str, u32); 3] = [
        ("ws_idle_timeout_sec", limits::SOCKET_IDLE_MAX_SECS),
        ("ws_max_frame_bytes", limits::SOCKET_FRAME_MAX_BYTES as u32),
        ("ws_max_inflight_per_conn", limits::SOCKET_QUEUE_MAX),
    ];

    /// Most bytes in a frame of a client.
    pub fn frame_max(&self) -> usize {
        match self.ws_max_frame_bytes {
            0 => limits::SOCKET_FRAME_MAX_BYTES,
            bytes => bytes as usize,
        }
    }

    /// Most frames of a client that wait.
    pub fn queue(&self) -> usize {
        match self.ws_max_inflight_per_conn {
            0 => limits::SOCKET_QUEUE,
            frames => frames as usize,
        }
    }

    fn validate(&self) -> Result<(), ApiError> {
        let given = [
            self.ws_idle_timeout_sec,
            self.ws_max_frame_bytes,
            self.ws_max_inflight_per_conn,
        ];
        for ((name, most), given) in Self::LIMITS.into_iter().zip(given) {
            if given > most {
                let text = format!("{name} must be between 0 and {most} (got {given})");
                return Err(ApiError::validation(text));
            }
        }
        // The characters of a token in HTTP (RFC 9110, section 5.6.2).
        let of_token = |b: u8| b.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&b);
        let is_name = |name: &String| {
            (1..=limits::SOCKET_PROTOCOL_MAX_BYTES).contains(&name.len())
                && name.bytes().all(of_token)
        };
        let wrong = self.ws_protocols.iter().find(|name| !is_name(name));
        if wrong.is_some() || self.ws_protocols.len() > limits::SOCKET_PROTOCOLS_MAX {
            return Err(ApiError::validation(format!(
                "ws_protocols must be up to {} names such as graphql-transport-ws, without spaces (got {:?})",
                limits::SOCKET_PROTOCOLS_MAX,
                wrong.map_or_else(|| self.ws_protocols.len().to_string(), String::clone)
            )));
        }
        Ok(())
    }
}

impl KnownOptions {
    /// The release that every member must have before a version with these settings is deployed.
    pub fn since(&self) -> Release {
        match () {
            () if self.concurrency.is_some() => Release::EVENT_CONCURRENCY,
            () if self.stream || self.own_cors || self.pages.is_some() => Release::PAGES,
            () if self.site => Release::SITES,
            () if !self.sockets.ws_protocols.is_empty() => Release::SOCKET_KINDS,
            () => Release::EVENTS,
        }
    }

    /// # Errors
    /// An error that names the setting.
    pub fn validate(&self) -> Result<(), ApiError> {
        self.sockets.validate()?;
        let most = limits::EVENT_CONCURRENCY_MAX;
        if let Some(given) = self.concurrency.filter(|n| !(1..=most).contains(n)) {
            return Err(ApiError::validation(format!(
                "concurrency must be between 1 and {most} events (got {given})"
            )));
        }
        let Some(topic) = &self.dlq_topic else {
            return Ok(());
        };
        let topic = crate::Topic::parse(topic)
            .map_err(|error| ApiError::validation(format!("dlq_topic: {error}")))?;
        match topic.is_reserved() {
            true => Err(ApiError::validation(
                "dlq_topic: topics that begin with _orama/ are the platform's",
            )),
            false => Ok(()),
        }
    }
}

impl FunctionOptions {
    /// Parses a stored text.
    pub fn read(text: String) -> Self {
        let known = serde_json::from_str(&text).unwrap_or_default();
        Self { text, known }
    }
    /// The same options with this origin. Those that this release does not know stay.
    pub fn with_origin(&self, origin: &Origin) -> Self {
        let mut options: serde_json::Map<String, serde_json::Value> =
            serde_json::from_str(&self.text).unwrap_or_default();
        options.insert("origin".to_owned(), serde_json::json!(origin));
        Self::read(serde_json::Value::Object(options).to_string())
    }
    /// The known options with these pages, for a version that is being deployed.
    pub fn with_pages(&self, pages: PagesArchive) -> Self {
        let mut known = KnownOptions::clone(&self.known);
        known.pages = Some(pages);
        known.into()
    }
    /// The text that is stored. It is empty when all options have their defaults.
    pub fn text(&self) -> &str {
        &self.text
    }
}

impl From<KnownOptions> for FunctionOptions {
    fn from(known: KnownOptions) -> Self {
        let text = match known == KnownOptions::default() {
            true => String::new(),
            // A struct of texts and flags is always JSON.
            false => serde_json::to_string(&known).unwrap_or_default(),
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
        let range = |field: &str, unit: &str, given: u32, low: u32, high: u32| {
            if (low..=high).contains(&given) {
                Ok(())
            } else {
                Err(ApiError::validation(format!(
                    "{field} must be between {low} and {high}{unit} (got {given})"
                )))
            }
        };
        range(
            "memory_limit_mb",
            " MB",
            self.memory_limit_mb,
            limits::MEMORY_MIN_MB,
            limits::MEMORY_MAX_MB,
        )?;
        range(
            "timeout_seconds",
            " seconds",
            self.timeout_seconds,
            limits::TIMEOUT_MIN_SECS,
            limits::TIMEOUT_MAX_SECS,
        )?;
        range("retry_count", "", self.retry_count, 0, limits::RETRY_MAX)?;
        range(
            "retry_delay_seconds",
            " seconds",
            self.retry_delay_seconds,
            1,
            limits::RETRY_DELAY_MAX_SECS,
        )?;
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
                "env_vars holds {total} bytes, the limit is {}",
                limits::ENV_TOTAL_MAX_BYTES
            )));
        }
        self.options.validate()
    }

    /// Whether a function works the same with both, whoever deployed them.
    pub fn works_like(&self, other: &Self) -> bool {
        let bare = |spec: &Self| {
            let options = KnownOptions {
                origin: None,
                ..KnownOptions::clone(&spec.options)
            };
            Self {
                options: options.into(),
                ..spec.clone()
            }
        };
        bare(self) == bare(other)
    }

    pub fn memory_limit_bytes(&self) -> usize {
        self.memory_limit_mb as usize * MIB
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum FunctionStatus {
    /// It may be invoked.
    Active,
    /// It was disabled, and may be enabled again.
    Inactive,
    /// It was deleted, which is final.
    Deleted,
    /// It was disabled, and its events wait until it is enabled again. Clients see it as `inactive`.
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
    /// The blobs that the version consists of, with their sizes: its module, and its pages if it has any.
    pub fn blobs(&self) -> impl Iterator<Item = (ContentId, u64)> + use<> {
        self.blobs_with(&self.spec.options)
    }

    /// The same where the options are kept apart from the version.
    pub(crate) fn blobs_with(
        &self,
        options: &KnownOptions,
    ) -> impl Iterator<Item = (ContentId, u64)> + use<> {
        let pages = options.pages.map(|pages| (pages.cid, pages.bytes));
        std::iter::once((self.wasm_cid, self.wasm_bytes)).chain(pages)
    }
}

/// A version as the API shows it. It has the names of environment variables but not their values.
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
    /// The size of the module.
    #[serde(default)]
    pub wasm_bytes: u64,
    /// The memory limit in MiB.
    pub memory_limit_mb: u32,
    /// The timeout in seconds.
    pub timeout_seconds: u32,
    /// Whether everybody may invoke it.
    pub is_public: bool,
    /// Whether only functions may invoke it.
    #[serde(default)]
    pub is_internal: bool,
    /// The number of further attempts after a failed one.
    pub retry_count: u32,
    /// The pause before the first retry in seconds.
    pub retry_delay_seconds: u32,
    /// The topic for notices of events that the function failed to handle.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dlq_topic: Option<String>,
    /// Most events of the function that run at once in the whole cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub concurrency: Option<u32>,
    /// Whether the function may set status, headers and body of its response.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub raw_http_response: bool,
    /// Whether the function answers the requests to the namespace's own host.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub site: bool,
    /// Whether the function may send its answer while it runs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stream: bool,
    /// Whether the function answers `OPTIONS`, and says itself which other origins may read its answers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub own_cors: bool,
    /// The content id of the archive with its static pages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pages_cid: Option<String>,
    /// The settings for its WebSockets.
    #[serde(flatten)]
    pub sockets: SocketOptions,
    /// The names of the environment variables.
    #[serde(default)]
    pub env_keys: Vec<String>,
    /// With `?settings=1`, what else belongs to the version.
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
    /// The label of the API key that deployed it, or its id when it has none. Absent for versions of releases
    /// before 0.2.7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deployed_by: Option<String>,
    /// For a function in JavaScript, the release whose engine it was deployed with, and keeps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub engine: Option<String>,
    /// The earlier version of which this one is a copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rolled_back_from: Option<u64>,
    /// How calls start on the node that answers. Lists do not have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<StartInfo>,
    /// How it was called in the last day, in lists that were asked for it with `?calls=1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calls: Option<FunctionCalls>,
    /// When it was last called, in the same lists. Absent when it was not called since release 0.2.8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_used: Option<Timestamp>,
}

/// Settings of a version that lists and answers have only when asked for them.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct VersionSettings {
    /// The environment variables.
    #[serde(default)]
    pub env_vars: BTreeMap<String, String>,
    /// With `false`, every call starts the program from its beginning.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<bool>,
    /// The topics that were deployed with the version. Absent when the deploy left them as they were.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pubsub_topics: Option<Vec<String>>,
    /// The schedules, with the same rule.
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

/// How calls of a function start on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StartInfo {
    /// Whether calls start from a snapshot after the start-up of the language's runtime. Otherwise the program
    /// starts from its beginning.
    pub snapshot: bool,
    /// How long it takes until the function's own code runs, in microseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub micros: Option<u64>,
    /// Why there is no snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

impl From<&FunctionVersion> for FunctionInfo {
    fn from(v: &FunctionVersion) -> Self {
        Self {
            id: v.function_id.clone(),
            name: v.name.to_string(),
            namespace: v.namespace.to_string(),
            version: v.version,
            wasm_cid: v.wasm_cid.to_string(),
            wasm_bytes: v.wasm_bytes,
            memory_limit_mb: v.spec.memory_limit_mb,
            timeout_seconds: v.spec.timeout_seconds,
            is_public: v.spec.is_public,
            is_internal: v.spec.is_internal,
            retry_count: v.spec.retry_count,
            retry_delay_seconds: v.spec.retry_delay_seconds,
            dlq_topic: v.spec.options.dlq_topic.clone(),
            concurrency: v.spec.options.concurrency,
            raw_http_response: v.spec.options.raw_http_response,
            site: v.spec.options.site,
            stream: v.spec.options.stream,
            own_cors: v.spec.options.own_cors,
            pages_cid: v.spec.options.pages.map(|pages| pages.cid.to_string()),
            sockets: v.spec.options.sockets.clone(),
            env_keys: v.spec.env_vars.keys().cloned().collect(),
            settings: None,
            status: match v.status {
                FunctionStatus::Paused => FunctionStatus::Inactive,
                other => other,
            },
            created_at: v.created_at,
            updated_at: v.updated_at,
            created_by: v.created_by.clone(),
            deployed_by: v
                .spec
                .options
                .origin
                .as_ref()
                .map(|origin| origin.by.clone()),
            engine: v
                .spec
                .options
                .origin
                .as_ref()
                .and_then(|origin| origin.engine.clone()),
            rolled_back_from: v.rolled_back_from,
            start: None,
            calls: None,
            last_used: None,
        }
    }
}
