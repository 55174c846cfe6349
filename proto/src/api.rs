//! Bodies of the HTTP API, which the gateway writes and the command line reads. The HTTP reference is generated
//! from their comments.

mod access;
pub mod cache;
mod cluster;
pub mod database;
pub mod events;
pub mod host_call;
pub mod node;
pub mod people;
pub mod push;
pub mod sites;
pub mod storage;

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::function::FunctionInfo;
use crate::invocation::{InvocationRecord, LogLine};
use crate::{Timestamp, Topic};
pub use access::{
    CreateKeyRequest, CreateKeyResponse, CreateNamespaceRequest, CreateNamespaceResponse,
    CreateTokenRequest, KeyInfo, KeyList, MasterKeyStatus, NamespaceInfo, NamespaceList,
    NamespaceState, NamespaceUsage, RestoredKeys, RestoredModule, RestoredNamespace, TokenResponse,
    UsageList, WhoAmI,
};
pub use cluster::{
    ActorInfo, ActorList, ClusterGroup, ClusterNode, ClusterStatus, DrainRequest, LeaveResponse,
    RegisterValue, TransferRequest,
};

/// The `metadata` part of a deploy form. Every field may also be a form field of its own, which then has
/// priority.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DeployMetadata {
    /// The function's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The namespace; it must be that of the credential.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The memory limit in MiB. 0 is refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_limit_mb: Option<u32>,
    /// The timeout in seconds; 0 means the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_seconds: Option<u32>,
    /// Whether everybody may invoke it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub is_public: Option<bool>,
    /// Whether only functions may invoke it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub is_internal: Option<bool>,
    /// The number of further attempts after a failed one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_count: Option<u32>,
    /// The pause before the first retry in seconds; 0 means the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_delay_seconds: Option<u32>,
    /// Environment variables, which `get_env` returns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub env_vars: Option<BTreeMap<String, String>>,
    /// Topics and patterns whose messages start the function. If absent, existing ones stay; an empty list
    /// removes them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pubsub_topics: Option<Vec<String>>,
    /// Schedules that start the function, with the same rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cron_expressions: Option<Vec<String>>,
    /// A topic for notices of events that the function failed to handle.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dlq_topic: Option<String>,
    /// Most events of the function that run at once in the whole cluster; absent: as many as the cluster can run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub concurrency: Option<u32>,
    /// Whether the function may set status, headers and body of its response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub raw_http_response: Option<bool>,
    /// Whether the function answers the requests to the namespace's own host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<bool>,
    /// Whether the function may send its answer while it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stream: Option<bool>,
    /// Whether the function answers `OPTIONS`, and says itself which other origins may read its answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub own_cors: Option<bool>,
    /// With `false`, every call starts the program from its beginning.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<bool>,
    /// Whether every WebSocket connection gets an instance of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ws_persistent: Option<bool>,
    /// A connection is closed after so many seconds without a frame; 0 or absent: never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ws_idle_timeout_sec: Option<u32>,
    /// Most bytes in a frame of a client; 0 or absent: the largest allowed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ws_max_frame_bytes: Option<u32>,
    /// Most frames of a client that wait while one is handled; 0 or absent: 64.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ws_max_inflight_per_conn: Option<u32>,
    /// The subprotocols that the function speaks. A client gets the first of its own that is one of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ws_protocols: Vec<String>,
}

/// The form of `POST /v1/functions`. Its fields have priority over the same ones in `metadata`.
#[derive(Debug, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct DeployForm {
    /// The module as a file.
    #[schemars(extend("contentMediaType" = "application/wasm"))]
    pub wasm: String,
    /// The static pages of the version: a tar archive of up to 32 MiB.
    #[schemars(extend("contentMediaType" = "application/x-tar"))]
    pub pages: Option<String>,
    /// The settings as JSON. Some settings can only be given here.
    pub metadata: Option<DeployMetadata>,
    /// The function's name; required here or in `metadata`.
    pub name: Option<String>,
    /// The namespace; it must be that of the credential.
    pub namespace: Option<String>,
    /// The memory limit in MiB, 1 to 256; 64 when absent.
    pub memory_limit_mb: Option<u32>,
    /// The timeout in seconds, 1 to 300; 30 when 0 or absent.
    pub timeout_seconds: Option<u32>,
    /// Whether everybody may invoke it.
    pub is_public: Option<bool>,
    /// Whether only functions may invoke it.
    pub is_internal: Option<bool>,
    /// The number of further attempts after a failed one, 0 to 5.
    pub retry_count: Option<u32>,
    /// The pause before the first retry in seconds; 5 when 0 or absent.
    pub retry_delay_seconds: Option<u32>,
}

/// The answer of a deploy or a rollback.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct DeployResponse {
    /// A sentence for people.
    pub message: String,
    /// The new version.
    pub function: FunctionInfo,
    /// The version that was current before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<u64>,
    /// The nodes that have the new version ready.
    #[serde(default)]
    pub ready_nodes: Vec<String>,
    /// The nodes that may still run the old version, or forward calls to other nodes.
    #[serde(default)]
    pub late_nodes: Vec<LateNode>,
}

/// The answer of a rollback.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RollbackResponse {
    /// The new version, as a deploy answers it.
    #[serde(flatten)]
    pub deployed: DeployResponse,
    /// What became of the function's triggers. Absent when the version does not say which it had, because a release
    /// before 0.2.7 deployed it, and while a member has such a release: then triggers stay as they are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub triggers: Option<TriggerChanges>,
}

/// Topics and schedules that start a function, before and after a rollback.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TriggerChanges {
    /// Those that the version had, and the function has again.
    pub back: Vec<String>,
    /// Those that came with a later version, and are gone.
    pub gone: Vec<String>,
    /// Those that the function has as before.
    pub stay: Vec<String>,
}

/// The answer of `POST /v1/modules`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ModuleStored {
    /// The content id of the module.
    pub wasm_cid: String,
    /// Shows that the namespace has the module.
    pub proof: String,
}

/// The body of `POST /v1/deployments`.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PublishTogetherRequest {
    /// The functions, each once; 100 at most.
    pub functions: Vec<Publication>,
}

/// A version of a function that is to be published.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Publication {
    /// The function's name and settings.
    pub metadata: DeployMetadata,
    /// The content id of its module.
    pub wasm_cid: String,
    /// What `POST /v1/modules` answered; not needed for a module that a function of the namespace has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proof: Option<String>,
    /// Its static pages, as `POST /v1/pages` answered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pages: Option<sites::PagesStored>,
    /// The version that must be the newest until then, 0 for a function that must not exist. Otherwise nothing is
    /// published.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub if_version: Option<u64>,
}

/// The answer of `POST /v1/deployments`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct PublishTogetherResponse {
    /// The new versions, each with the one that was current before.
    pub published: Vec<NewVersion>,
    /// Functions that would have stayed the same, and keep their version.
    pub unchanged: Vec<FunctionInfo>,
    /// The nodes that have the new versions ready.
    pub ready_nodes: Vec<String>,
    /// The nodes that may still run old versions, or forward calls to other nodes.
    pub late_nodes: Vec<LateNode>,
}

/// A version that was published.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct NewVersion {
    /// The new version.
    pub function: FunctionInfo,
    /// The version that was current before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<u64>,
}

/// A node that did not get ready for a version in time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LateNode {
    /// The node's name.
    pub name: String,
    /// The reason.
    pub reason: String,
}

/// The answer of `GET /v1/functions`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct FunctionList {
    /// The latest version of each function, by name.
    pub functions: Vec<FunctionInfo>,
    /// The number of functions.
    pub count: usize,
    /// With `?calls=1`, the names of nodes that did not answer. Their calls are not counted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<String>,
}

/// The answer of `GET /v1/functions/{name}/versions`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct VersionList {
    /// The versions, newest first.
    pub versions: Vec<FunctionInfo>,
    /// The number of versions.
    pub count: usize,
}

/// The answer of `GET /v1/functions/{name}/logs`. It has the fields that clients of both generations read.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct LogsResponse {
    /// The function's name.
    pub name: String,
    /// The namespace.
    pub namespace: String,
    /// The invocations, newest first.
    #[serde(default)]
    pub invocations: Vec<InvocationRecord>,
    /// Their log lines, newest first.
    #[serde(default)]
    pub logs: Vec<LogLine>,
    /// The length of `invocations`, or of `logs` with `?wasm_only=1`.
    pub count: usize,
    /// The names of nodes that did not answer. Their invocations are missing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<String>,
    /// The value of `before` for the next page. It is absent when there is nothing older.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The time of the function's oldest invocation that is kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
}

/// The answer of `GET /v1/logs`.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct LogsPage {
    /// The invocations, newest first. There may be fewer than asked for, or none, although there is a next page.
    pub invocations: Vec<InvocationRecord>,
    /// The number of invocations.
    pub count: usize,
    /// The value of `before` for the next page. It is absent when there is nothing older.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The time of the oldest invocation that is kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// The names of nodes that did not answer. Their invocations are missing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<String>,
}

/// The answer of `DELETE /v1/logs`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct LogsDeleted {
    /// The number of invocations that were deleted.
    pub deleted: u64,
    /// The names of nodes that did not answer. They may still have some: repeat the request when they are back.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<String>,
}

/// A successful invocation whose output is not JSON.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct InvokeText {
    /// The request's id.
    pub request_id: String,
    /// The output, with U+FFFD where it is not UTF-8.
    pub output: String,
    /// The exact output in base64, if it is not UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output_base64: Option<String>,
    /// Always `success`.
    pub status: String,
    /// The duration in milliseconds.
    pub duration_ms: u64,
}

/// The body of `PUT /v1/functions/secrets`.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct SetSecretRequest {
    /// The secret's name.
    #[serde(default)]
    pub name: String,
    /// The secret's value.
    #[serde(default)]
    pub value: String,
}

/// The answer of `GET /v1/functions/secrets`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct SecretList {
    /// The names of all secrets, sorted.
    pub secrets: Vec<String>,
    /// The number of secrets.
    pub count: usize,
    /// With `?used=1`, when functions last read each secret. One that was not read since release 0.2.8 is not here.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub last_used: BTreeMap<String, Timestamp>,
    /// With `?used=1`, the names of nodes that did not answer and may have seen later uses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<String>,
}

/// The answer of `GET /v1/pubsub/topics`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct TopicList {
    /// Topics that have subscribers now, sorted.
    pub topics: Vec<Topic>,
}

/// The answer of `GET /v1/pubsub/presence`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct PresenceList {
    /// The topic.
    pub topic: Topic,
    /// The members that are present now, sorted by id.
    pub members: Vec<PresentMember>,
    /// The number of members.
    pub count: usize,
}

/// A member that is present on a topic. Two fields have a second name, for clients of another generation.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct PresentMember {
    /// The id that the member gave.
    pub member_id: String,
    /// When the member joined, in seconds since 1970.
    pub joined_at: u64,
    /// The same as `member_id`.
    #[serde(rename = "memberId")]
    pub member_id_again: String,
    /// The same as `joined_at`.
    #[serde(rename = "joinedAt")]
    pub joined_at_again: u64,
    /// The data that the member gave about itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub meta: Option<serde_json::Value>,
}

/// The answer after a secret was set or deleted.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct SecretResponse {
    /// A sentence for people.
    pub message: String,
    /// The secret's name.
    pub name: String,
    /// The namespace.
    pub namespace: String,
}

/// An answer that is only a sentence.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct Message {
    /// A sentence for people.
    pub message: String,
}

/// The answer of `enable` and `disable`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct EnabledResponse {
    /// Always `ok`.
    pub status: String,
    /// The function's name.
    pub function: String,
    /// Whether the function is enabled now.
    pub enabled: bool,
    /// How many events wait for the function. Absent when it is disabled and its events are thrown away, and when it
    /// is enabled while they cannot be counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting: Option<u64>,
}

/// The body of `POST /v1/functions/{name}/rollback`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RollbackRequest {
    /// The version to copy.
    pub version: u64,
}
