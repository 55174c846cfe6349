//! Request and response bodies of the HTTP API, shared by the gateway and the CLI. Their doc comments become the
//! OpenAPI descriptions and the HTTP reference.

mod access;
pub mod affected;
pub mod auth;
pub mod cache;
pub mod canary;
mod cluster;
pub mod data_keys;
pub mod database;
pub mod durable_objects;
pub mod events;
pub mod host_call;
mod keys;
pub mod kv_and_r2;
pub mod node;
pub mod operators;
pub mod push;
pub mod quotas;
pub mod signing;
pub mod sites;
pub mod stats;
pub mod storage;
pub mod usage;
pub mod warnings;
pub mod workflows;

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::durable_objects::AppliedClassChanges;
use crate::function::FunctionInfo;
pub use crate::function::settings::DeployMetadata;
use crate::invocation::{InvocationRecord, LogLine};
use crate::{Timestamp, Topic};
pub use access::{
    CreateNamespaceRequest, CreateNamespaceResponse, CreateTokenRequest, MasterKeyStatus,
    NamespaceInfo, NamespaceList, NamespaceState, NamespaceUsage, RestoredKeys, RestoredModule,
    RestoredNamespace, Revocation, TokenResponse, UsageList, WhoAmI,
};
pub use cluster::{
    ActorInfo, ActorList, ClusterGroup, ClusterNode, ClusterStatus, DataGroupsRequest,
    DrainRequest, LeaveRequest, LeaveResponse, NetworkProblems, NodeFault, RegisterValue,
    ReplicaDefect, TransferRequest, UnusableReplica,
};
pub use keys::{
    CreateKeyRequest, CreateKeyResponse, KeyInfo, KeyList, KeyRevocation, RevokeKeyRequest,
};

/// The multipart form of `POST /v1/functions`. Its fields take precedence over the same fields in `metadata`.
#[derive(Debug, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct DeployForm {
    /// The module as a file.
    #[schemars(extend("contentMediaType" = "application/wasm"))]
    pub wasm: String,
    /// The version's static assets: a tar archive of up to 64 MiB.
    #[schemars(extend("contentMediaType" = "application/x-tar"))]
    pub pages: Option<String>,
    /// The settings as JSON. Some settings can only be given here.
    pub metadata: Option<DeployMetadata>,
    /// The function's name; required here or in `metadata`.
    pub name: Option<String>,
    /// The namespace. It must match the credential's namespace.
    pub namespace: Option<String>,
    /// The memory limit in MiB, 1 to 256. Default: 64.
    pub memory_limit_mb: Option<u32>,
    /// The timeout in seconds, 1 to 300. If 0 or absent: 30.
    pub timeout_seconds: Option<u32>,
    /// Whether the function can be invoked without authentication.
    pub is_public: Option<bool>,
    /// Whether only triggers, other functions and keys with the scope `admin` may invoke the function.
    pub is_internal: Option<bool>,
    /// The number of retries after a failed attempt, 0 to 5.
    pub retry_count: Option<u32>,
    /// The delay before the first retry in seconds. If 0 or absent: 5.
    pub retry_delay_seconds: Option<u32>,
}

/// The response to a deploy or a rollback.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct DeployResponse {
    /// A human-readable message.
    pub message: String,
    /// The new version.
    pub function: FunctionInfo,
    /// The previously current version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<u64>,
    /// The nodes that are ready to run the new version.
    #[serde(default)]
    pub ready_nodes: Vec<String>,
    /// The nodes that may still run the old version, or forward calls to other nodes.
    #[serde(default)]
    pub late_nodes: Vec<LateNode>,
    /// Problems that did not prevent the change, such as a trigger that the script has no handler for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The changes that were made to Durable Object classes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub class_changes: Vec<AppliedClassChanges>,
}

/// The response to a rollback.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RollbackResponse {
    /// The new version, as in the response to a deploy.
    #[serde(flatten)]
    pub deployed: DeployResponse,
    /// The changes to the function's triggers. Absent if an older release deployed the version without recording
    /// them. The triggers are then left unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub triggers: Option<TriggerChanges>,
}

/// The changes that a rollback made to a function's topic and cron triggers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TriggerChanges {
    /// The triggers that were restored from the earlier version.
    pub back: Vec<String>,
    /// The triggers that were removed because a later version had added them.
    pub gone: Vec<String>,
    /// The triggers that are unchanged.
    pub stay: Vec<String>,
}

/// The response to `POST /v1/modules`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ModuleStored {
    /// The content id of the module.
    pub wasm_cid: String,
    /// Proof that the namespace uploaded the module, for `POST /v1/deployments`.
    pub proof: String,
}

/// The body of `POST /v1/deployments`, which deploys several functions atomically.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PublishTogetherRequest {
    /// The functions to deploy: at most 100, without duplicates.
    pub functions: Vec<Publication>,
    /// Whether to validate the functions without publishing them. `if_version` is not checked.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// A function version to publish.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Publication {
    /// The function's name and settings.
    pub metadata: DeployMetadata,
    /// The content id of its module.
    pub wasm_cid: String,
    /// The `proof` returned by `POST /v1/modules`. Not needed if a function of the namespace already uses the module.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proof: Option<String>,
    /// Its static assets, as returned by `POST /v1/pages`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pages: Option<sites::PagesStored>,
    /// Publish only if this is the function's latest version; 0 means that the function must not exist. If the
    /// condition fails, no function is published.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub if_version: Option<u64>,
    /// Publishes the version as a canary for this percentage of clients, 0 to 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub canary: Option<u8>,
}

/// The response to `POST /v1/deployments`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct PublishTogetherResponse {
    /// The new versions, each with the version that it replaces.
    pub published: Vec<NewVersion>,
    /// The functions that had no changes and keep their version.
    pub unchanged: Vec<FunctionInfo>,
    /// The nodes that are ready to run the new versions.
    pub ready_nodes: Vec<String>,
    /// The nodes that may still run old versions, or forward calls to other nodes.
    pub late_nodes: Vec<LateNode>,
    /// Problems that did not prevent the change, such as a trigger that the script has no handler for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The changes that were made to Durable Object classes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub class_changes: Vec<AppliedClassChanges>,
}

/// A version that was published.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct NewVersion {
    /// The new version.
    pub function: FunctionInfo,
    /// The previously current version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<u64>,
}

/// A node that was not ready to run a new version in time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LateNode {
    /// The node's name.
    pub name: String,
    /// The reason.
    pub reason: String,
}

/// The response to `GET /v1/functions`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct FunctionList {
    /// The latest version of each function, sorted by name.
    pub functions: Vec<FunctionInfo>,
    /// The number of functions.
    pub count: usize,
    /// With `?calls=1`: the nodes that did not respond, by name. Their invocations are not counted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<String>,
}

/// The response to `GET /v1/functions/{name}/versions`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct VersionList {
    /// The versions, newest first.
    pub versions: Vec<FunctionInfo>,
    /// The number of versions.
    pub count: usize,
    /// With `?sizes=1`, by version number: the bytes of static assets that no earlier version in this list has. Their sum
    /// is what each member stores. A node that lacks one of the archives omits it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub added_asset_bytes: BTreeMap<String, u64>,
}

/// The response to `GET /v1/functions/{name}/logs`.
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
    /// The nodes that did not respond, by name. Their invocations are missing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<String>,
    /// The cursor of the next page: pass it as `before`. Absent if there are no older invocations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The time of the function's oldest retained invocation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
}

/// The response to `GET /v1/logs`.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct LogsPage {
    /// The invocations, newest first. A page may be short or empty even if there is a next page.
    pub invocations: Vec<InvocationRecord>,
    /// The number of invocations.
    pub count: usize,
    /// The cursor of the next page: pass it as `before`. Absent if there are no older invocations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The time of the oldest retained invocation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// The nodes that did not respond, by name. Their invocations are missing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<String>,
}

/// The response to `DELETE /v1/logs`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct LogsDeleted {
    /// The number of invocations that were deleted.
    pub deleted: u64,
    /// The nodes that did not respond, by name. They may still hold matching invocations: repeat the request when they
    /// are back.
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
#[serde(deny_unknown_fields)]
pub struct SetSecretRequest {
    /// The secret's name.
    #[serde(default)]
    pub name: String,
    /// The secret's value.
    #[serde(default)]
    pub value: String,
}

/// The response to `GET /v1/functions/secrets`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct SecretList {
    /// The names of all secrets, sorted.
    pub secrets: Vec<String>,
    /// The number of secrets.
    pub count: usize,
    /// With `?used=1`: when a function last read each secret. A secret without a recorded read is omitted.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub last_used: BTreeMap<String, Timestamp>,
    /// With `?used=1`: the nodes that did not respond, by name. They may have seen later reads.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<String>,
    /// With `?revisions=1`, and only from `orama dev`: a text for each secret that changes whenever it is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revisions: Option<BTreeMap<String, String>>,
}

/// The response to `GET /v1/pubsub/topics`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct TopicList {
    /// Topics that have subscribers now, sorted.
    pub topics: Vec<Topic>,
}

/// The response to `GET /v1/pubsub/presence`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct PresenceList {
    /// The topic.
    pub topic: Topic,
    /// The members that are present now, sorted by id.
    pub members: Vec<PresentMember>,
    /// The number of members.
    pub count: usize,
}

/// A member that is present on a topic. Two fields are repeated in camel case for client compatibility.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct PresentMember {
    /// The id that the member chose.
    pub member_id: String,
    /// When the member joined, in seconds since 1970.
    pub joined_at: u64,
    /// The same as `member_id`.
    #[serde(rename = "memberId")]
    pub member_id_again: String,
    /// The same as `joined_at`.
    #[serde(rename = "joinedAt")]
    pub joined_at_again: u64,
    /// The metadata that the member supplied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub meta: Option<serde_json::Value>,
}

/// The response after a secret was set or deleted.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct SecretResponse {
    /// A human-readable message.
    pub message: String,
    /// The secret's name.
    pub name: String,
    /// The namespace.
    pub namespace: String,
}

/// A response that has only a message.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct Message {
    /// A human-readable message.
    pub message: String,
}

/// The response to `enable` and `disable`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct EnabledResponse {
    /// Always `ok`.
    pub status: String,
    /// The function's name.
    pub function: String,
    /// Whether the function is enabled now.
    pub enabled: bool,
    /// The number of events queued for the function. Absent if it is disabled and its events are discarded, or if it is
    /// enabled and they cannot be counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting: Option<u64>,
}

/// The body of `POST /v1/functions/{name}/rollback`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RollbackRequest {
    /// The version to copy.
    pub version: u64,
    /// Whether the copy may admit callers whom the current version rejects, for example by being public.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub widen_access: bool,
    /// Returns 409, and changes nothing, unless this is the current version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub if_version: Option<u64>,
}
