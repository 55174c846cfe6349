//! Request and response bodies for API keys.

use std::collections::HashMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::limits::KEY_LINEAGE_MAX;
use crate::{Scope, Timestamp};

/// The body of `POST /v1/admin/namespaces/{ns}/keys` and `POST /v1/auth/keys`.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateKeyRequest {
    /// A human-readable label.
    #[serde(default)]
    pub label: String,
    /// The key's scopes. Default: `admin`, or the scopes of the creating key without `keys`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scopes: Option<Vec<Scope>>,
    /// Seconds until the key expires. By default it expires with the creating key, or never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_in: Option<u64>,
}

/// A new API key.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct CreateKeyResponse {
    /// The key's public id.
    pub id: String,
    /// The namespace.
    pub namespace: String,
    /// The API key. It is shown only once.
    pub api_key: String,
    /// The key's scopes.
    #[serde(default)]
    #[serde(deserialize_with = "crate::unknown_values::skip")]
    pub scopes: Vec<Scope>,
    /// When the key expires. Absent if it never does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
}

/// An API key in a list, without its secret value.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct KeyInfo {
    /// The key's public id.
    pub id: String,
    /// The key's namespace.
    #[serde(default)]
    pub namespace: String,
    /// A human-readable label.
    pub label: String,
    /// When it was created.
    pub created_at: Timestamp,
    /// The key's scopes, except `keys`: see `manages_keys`.
    #[serde(default)]
    #[serde(deserialize_with = "crate::unknown_values::skip")]
    pub scopes: Vec<Scope>,
    /// Whether the key also has the scope `keys`.
    pub manages_keys: bool,
    /// When the key expires. Absent if it never does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
    /// The last four characters before the key's colon. Absent if an older release created the key without recording it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_chars: Option<String>,
    /// The creator, as named in the audit log. Absent if an older release created the key without recording it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub created_by: Option<String>,
    /// The id of the API key that created this key. Revoking it revokes this key too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
    /// When a request last used the key or its token, to within a minute. Absent if no use is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_used: Option<Timestamp>,
}

/// A list of API keys.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct KeyList {
    /// The API keys, by namespace and then oldest first.
    pub keys: Vec<KeyInfo>,
    /// The number of API keys.
    pub count: usize,
    /// Whether a node did not report its last uses, so that a key may have been used later than listed.
    pub last_used_incomplete: bool,
}

impl KeyList {
    /// The keys that match, and their descendants, in the order of the list.
    pub fn with_descendants(&self, is_match: impl Fn(&KeyInfo) -> bool) -> Vec<KeyInfo> {
        let mut by_id = HashMap::new();
        for key in &self.keys {
            by_id.insert((key.namespace.as_str(), key.id.as_str()), key);
        }
        let mut found = Vec::new();
        for key in &self.keys {
            let lineage = std::iter::successors(Some(key), |&child| {
                let parent = child.parent.as_deref()?;
                by_id.get(&(child.namespace.as_str(), parent)).copied()
            });
            if lineage.take(KEY_LINEAGE_MAX).any(&is_match) {
                found.push(key.clone());
            }
        }
        found
    }
}

/// The body of `POST /v1/admin/keys/revoke` and `POST /v1/auth/keys/revoke`. It has either `id` or `api_key`.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RevokeKeyRequest {
    /// The key's public id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The key itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api_key: Option<String>,
    /// The key's namespace. Only an operator who gives `id` needs it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// Also invalidates the user tokens and signed URLs that the key and its descendants issued.
    #[serde(default)]
    pub leaked: bool,
}

/// The response to the revocation of an API key.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct KeyRevocation {
    /// A human-readable message, which includes the other fields.
    pub message: String,
    /// The nodes that did not confirm the change, by name. If they are running, they may grant access until they
    /// reconnect.
    pub unconfirmed_nodes: Vec<String>,
    /// The key's public id.
    pub id: String,
    /// The key's namespace.
    pub namespace: String,
    /// The ids of the keys that were revoked with it.
    pub descendants: Vec<String>,
    /// False if no key had the id: it was revoked earlier, or the id is wrong. Only `leaked` accepts such an id.
    pub existed: bool,
    /// Set with `leaked` for a key without `created_by`. The tokens and URLs that it issued under an older release name
    /// no key, and stay valid.
    pub may_have_untracked_credentials: bool,
}
