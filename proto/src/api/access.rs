//! Request and response bodies for namespaces and tokens.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::credentials::OperatorScope;
use crate::{Scope, Timestamp};

/// The body of `POST /v1/admin/namespaces`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateNamespaceRequest {
    /// The name of the new namespace.
    pub name: String,
}

/// The response to `POST /v1/admin/namespaces`.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct CreateNamespaceResponse {
    /// The name of the new namespace.
    pub namespace: String,
    /// The namespace's first API key. It is shown only once.
    pub api_key: String,
}

/// A namespace in a list.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct NamespaceInfo {
    /// The namespace's name.
    pub name: String,
    /// When it was created.
    pub created_at: Timestamp,
    /// The number of its functions.
    pub functions: u64,
    /// The number of its secrets.
    pub secrets: u64,
    /// The number of its API keys.
    pub api_keys: u64,
    /// Whether cron schedules, triggers and queued events invoke its functions.
    pub state: NamespaceState,
    /// Whether it was already paused in the backup that it was restored from. Resuming it clears this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused_in_backup: bool,
    /// Whether the operator has stopped all of its traffic.
    pub suspended: bool,
    /// The number of the data group that holds its database.
    pub data_group: Option<u32>,
}

/// The response to a change that takes access away.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct Revocation {
    /// A human-readable message, which names the unconfirmed nodes too.
    pub message: String,
    /// The nodes that did not confirm the change, by name. If they are running, they may grant access until they
    /// reconnect.
    pub unconfirmed_nodes: Vec<String>,
}

/// The response to `GET /v1/admin/usage`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct UsageList {
    /// The namespaces, largest first.
    pub namespaces: Vec<NamespaceUsage>,
    /// The number of entries.
    pub count: usize,
    /// The nodes that did not report the size of their invocation records.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<String>,
}

/// The disk usage of a namespace. Databases, files and modules are counted once, however many replicas they have.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct NamespaceUsage {
    /// The namespace.
    pub name: String,
    /// The size of the SQL database, including its write-ahead log.
    pub database_bytes: u64,
    /// The size of the files in file storage.
    pub file_bytes: u64,
    /// The size of the modules of all function versions.
    pub module_bytes: u64,
    /// The size of the invocation records and their logs, summed over all nodes.
    pub record_bytes: u64,
}

impl NamespaceUsage {
    /// The total in bytes.
    pub fn total(&self) -> u64 {
        self.database_bytes + self.file_bytes + self.module_bytes + self.record_bytes
    }
}

/// Whether the platform invokes a namespace's functions for triggers, schedules and queued events.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum NamespaceState {
    /// Triggers, schedules and queued events invoke functions as usual.
    #[default]
    Active,
    /// Only direct calls invoke functions. Events stay queued until the namespace is resumed.
    Paused,
    /// Parts of the backup have not been restored yet, so the namespace serves nobody.
    Restoring,
}

impl NamespaceState {
    /// The name shown in CLI tables.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Paused => "paused",
            Self::Restoring => "restoring",
        }
    }
}

/// The response to `POST /v1/admin/restore/keys`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RestoredKeys {
    /// Whether the API keys in the backup are valid on this cluster.
    pub valid: bool,
}

/// The response to `POST /v1/admin/restore/modules`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RestoredModule {
    /// The module's content id.
    pub cid: String,
}

/// The response to `POST /v1/admin/restore/namespaces/{ns}`.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct RestoredNamespace {
    /// The restored namespace.
    pub namespace: String,
    /// A new API key, shown only once. Absent if the API keys in the backup are valid on this cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api_key: Option<String>,
    /// Always true. The CLI of release 0.3.23 reads it.
    pub accepts_database_file: bool,
}

/// The response to `GET /v1/admin/namespaces`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct NamespaceList {
    /// The namespaces, sorted by name.
    pub namespaces: Vec<NamespaceInfo>,
    /// The number of namespaces.
    pub count: usize,
    /// The cluster's id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// With `?diverged=1`: the members that have acknowledged changes which this cluster lacks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub diverged: Vec<String>,
    /// With `?diverged=1`: the members that this node cannot reach, which may have diverged too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreachable: Vec<String>,
}

/// The body of `POST /v1/auth/tokens`, which issues a JWT for an end user. It is meant for backends that authenticate
/// users themselves.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateTokenRequest {
    /// The `sub` claim: the user's name, id or wallet.
    pub subject: String,
    /// The `custom` claims.
    #[serde(default)]
    pub custom: BTreeMap<String, String>,
    /// Seconds until the token expires. Default: 900.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_in: Option<u64>,
}

/// A response with an access token.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct TokenResponse {
    /// The JWT.
    pub access_token: String,
    /// Always `Bearer`.
    pub token_type: String,
    /// Seconds until the token expires.
    pub expires_in: u64,
    /// The namespace.
    pub namespace: String,
}

/// The response to `GET` and `POST /v1/admin/master-key/rotate`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct MasterKeyStatus {
    /// The id of the master key that wraps new keys.
    pub active: String,
    /// The number of keys that each master key wraps.
    pub wrapped_by: BTreeMap<String, u64>,
    /// The number of keys that this request rewrapped.
    pub rewrapped: u64,
    /// When the oldest data key of any namespace was created. Absent if there are no namespaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest_data_key_at: Option<Timestamp>,
    /// The namespaces whose data key rotation is running or was interrupted.
    pub unfinished_rotations: Vec<String>,
    /// After a rotation: the nodes that could not be asked whether they have the active key.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unconfirmed_nodes: Vec<String>,
    /// The connected nodes that lack the active key.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes_without_key: Vec<String>,
}

/// The response to `GET /v1/auth/whoami`.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct WhoAmI {
    /// Whether the request had a credential.
    pub authenticated: bool,
    /// `api_key`, `jwt`, `admin` for the admin token and named operators, or empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub method: String,
    /// The credential's namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The API key, masked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api_key: Option<String>,
    /// The scopes of the API key, or of the key that the token was issued for. It omits `keys`: see `manages_keys`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "crate::unknown_values::skip")]
    pub scopes: Vec<Scope>,
    /// Whether the API key also has the scope `keys`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub manages_keys: bool,
    /// The name of a named operator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operator: Option<String>,
    /// The scopes of a named operator.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "crate::unknown_values::skip")]
    pub operator_scopes: Vec<OperatorScope>,
    /// The token's `sub`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// The token's `iss`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer: Option<String>,
    /// The token's `aud`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audience: Option<String>,
    /// When the token was issued, in Unix seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issued_at: Option<u64>,
    /// When the token becomes valid, in Unix seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_before: Option<u64>,
    /// When the token or API key expires, in Unix seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<u64>,
}
