//! The keys that sign tokens and URLs.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::credentials::Signed;

/// The body of `POST /v1/admin/signing-keys/rotate`.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RotateSigningRequest {
    /// The kind of key to rotate. Default: both.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<Signed>,
    /// The seconds after which the key that was signing retires. Earlier keys keep their time, except that 0 retires
    /// all of them at once. Default: 30 days.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retire_after: Option<u64>,
    /// The seconds for which a new token key is in the JWKS before it signs. `retire_after` counts from then.
    /// Default: 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sign_after: Option<u64>,
}

/// The response to `POST /v1/admin/signing-keys/rotate`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct SigningRotation {
    /// A human-readable message, which names the unconfirmed nodes too.
    pub message: String,
    /// The nodes that did not confirm the rotation, by name. If they are running, they may accept the earlier keys
    /// until they reconnect.
    pub unconfirmed_nodes: Vec<String>,
    /// The keys that verify after the rotation.
    pub keys: Vec<SigningKeyInfo>,
}

/// The response to `GET /v1/admin/signing-keys`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct SigningKeyList {
    /// The keys that have not retired, newest first for each kind.
    pub keys: Vec<SigningKeyInfo>,
}

/// A signing key, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SigningKeyInfo {
    /// What it signs.
    pub kind: Signed,
    /// Its public id. For tokens, this is the `kid` in the JWKS.
    pub id: String,
    /// When a rotation or a restore created it, or with `sign_after` when it begins to sign.
    /// Null for the cluster's original key.
    pub created_at: Option<Timestamp>,
    /// When it stops verifying. Null for the newest key.
    pub retires_at: Option<Timestamp>,
}

impl SigningKeyInfo {
    pub fn is_original(&self) -> bool {
        self.created_at.is_none()
    }

    /// Whether it is published, and does not sign yet.
    pub fn is_pending(&self) -> bool {
        self.kind == Signed::Tokens && self.created_at.is_some_and(|at| at > Timestamp::now())
    }

    pub fn is_retired(&self) -> bool {
        self.retires_at.is_some_and(|at| at <= Timestamp::now())
    }
}
