//! Bodies about namespaces, API keys and tokens.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Scope, Timestamp};

/// The body of `POST /v1/admin/namespaces`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct CreateNamespaceRequest {
    /// The new namespace.
    pub name: String,
}

/// The answer of `POST /v1/admin/namespaces`.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct CreateNamespaceResponse {
    /// The new namespace.
    pub namespace: String,
    /// Its first API key, which is shown only this once.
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
    /// Whether schedules, triggers and queued events start its functions.
    #[serde(default)]
    pub state: NamespaceState,
}

/// The answer of `GET /v1/admin/usage`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct UsageList {
    /// The namespaces, the largest first.
    pub namespaces: Vec<NamespaceUsage>,
    /// The number of entries.
    pub count: usize,
    /// Nodes that did not say how large their records of invocations are.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<String>,
}

/// What a namespace takes on the disk. Databases, files and modules are on several nodes, and count once.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct NamespaceUsage {
    /// The namespace.
    pub name: String,
    /// The SQL database with its write-ahead log.
    pub database_bytes: u64,
    /// The files in storage.
    pub file_bytes: u64,
    /// The modules of all versions of its functions.
    pub module_bytes: u64,
    /// Records of invocations and their logs, on all nodes together.
    pub record_bytes: u64,
}

impl NamespaceUsage {
    /// All of it.
    pub fn total(&self) -> u64 {
        self.database_bytes + self.file_bytes + self.module_bytes + self.record_bytes
    }
}

/// Whether the platform starts a namespace's functions by itself.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum NamespaceState {
    /// It does.
    #[default]
    Active,
    /// Only callers start functions. Events wait until the namespace is resumed.
    Paused,
    /// The same, and parts of the backup are still missing.
    Restoring,
}

impl NamespaceState {
    /// The name in tables.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Paused => "paused",
            Self::Restoring => "restoring",
        }
    }
}

/// Answer of `POST /v1/admin/restore/keys`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RestoredKeys {
    /// Whether the API keys of the backup are valid here.
    pub valid: bool,
}

/// Answer of `POST /v1/admin/restore/modules`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RestoredModule {
    /// Its content id.
    pub cid: String,
}

/// Answer of `POST /v1/admin/restore/namespaces/{ns}`.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct RestoredNamespace {
    /// The tenant.
    pub namespace: String,
    /// A new API key, shown this once. It is absent when the old ones are valid here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api_key: Option<String>,
}

/// The answer of `GET /v1/admin/namespaces`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct NamespaceList {
    /// The namespaces, by name.
    pub namespaces: Vec<NamespaceInfo>,
    /// The number of namespaces.
    pub count: usize,
}

/// The body of `POST /v1/admin/namespaces/{ns}/keys`.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct CreateKeyRequest {
    /// A label for people.
    #[serde(default)]
    pub label: String,
    /// What the key may do; everything when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scopes: Option<Vec<Scope>>,
    /// How long the key is valid, in seconds; for ever when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_in: Option<u64>,
}

/// The answer of `POST /v1/admin/namespaces/{ns}/keys`.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct CreateKeyResponse {
    /// The key's public id.
    pub id: String,
    /// The namespace.
    pub namespace: String,
    /// The API key, which is shown only this once.
    pub api_key: String,
    /// What the key may do. Releases before 0.2.9 leave this out, and know no limits of keys.
    #[serde(default)]
    pub scopes: Vec<Scope>,
    /// When the key ends, if it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
}

/// An API key in a list, without the key itself.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct KeyInfo {
    /// The key's public id.
    pub id: String,
    /// A label for people.
    pub label: String,
    /// When it was created.
    pub created_at: Timestamp,
    /// What the key may do. Releases before 0.2.9 leave this out, and know no limits of keys.
    #[serde(default)]
    pub scopes: Vec<Scope>,
    /// When the key ends, if it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
}

/// The answer of `GET /v1/admin/namespaces/{ns}/keys`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct KeyList {
    /// The API keys, oldest first.
    pub keys: Vec<KeyInfo>,
    /// The number of API keys.
    pub count: usize,
}

/// The body of `POST /v1/auth/tokens`, which signs a token for an end user. This is for back ends that authenticate
/// users themselves.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct CreateTokenRequest {
    /// The `sub` claim: the user's name, id or wallet.
    pub subject: String,
    /// The `custom` claims.
    #[serde(default)]
    pub custom: BTreeMap<String, String>,
    /// How long the token is valid, in seconds; 900 when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_in: Option<u64>,
}

/// An answer with a token.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct TokenResponse {
    /// The JWT.
    pub access_token: String,
    /// Always `Bearer`.
    pub token_type: String,
    /// How long the token is valid, in seconds.
    pub expires_in: u64,
    /// The namespace.
    pub namespace: String,
}

/// The answer of `POST /v1/admin/master-key/rotate`, and of its `GET`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct MasterKeyStatus {
    /// The id of the master key that wraps new keys.
    pub active: String,
    /// The number of keys that each master key wraps.
    pub wrapped_by: BTreeMap<String, u64>,
    /// The number of keys that this call has wrapped again.
    #[serde(default)]
    pub rewrapped: u64,
}

/// The answer of `GET /v1/auth/whoami`.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct WhoAmI {
    /// Whether a credential was given.
    pub authenticated: bool,
    /// `api_key`, `jwt`, `admin` or empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub method: String,
    /// The credential's namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The API key, masked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api_key: Option<String>,
    /// The scopes of the API key, or of the key that the token stands for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scopes: Vec<Scope>,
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
    /// The token is valid from this time on, in Unix seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_before: Option<u64>,
    /// The token or key is valid until this time, in Unix seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<u64>,
}
