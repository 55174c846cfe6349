//! The replicated state of credentials: operators, the origins of API keys, and what a namespace has revoked.

use std::collections::BTreeMap;

use derive_more::Display;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::command::ApiKeyRecord;
use crate::sealed::{SealedValue, WrappedKey};
use crate::{Namespace, SecretName, Timestamp};

/// A change to credentials.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CredentialCommand {
    /// Adds an API key with its origin. Fails if its parent is missing, or the key would exceed the parent's limits.
    IssueApiKey {
        key: ApiKeyRecord,
        origin: ApiKeyOrigin,
    },
    /// Removes an API key and its descendants, and invalidates the tokens and URLs that they issued. The key may have
    /// been revoked before.
    RevokeLeakedKey {
        namespace: Namespace,
        key_id: String,
    },
    /// Invalidates all tokens, or all signed URLs, that a namespace has issued so far.
    RevokeIssued {
        namespace: Namespace,
        kind: Signed,
    },
    /// Replaces a namespace's revocations with those of its backup.
    RestoreRevocations {
        namespace: Namespace,
        revocations: Revocations,
    },
    /// Adds an operator. Fails with `Exists` if the name is taken.
    CreateOperator(OperatorRecord),
    RevokeOperator {
        name: String,
    },
    /// Stores an encrypted value. Fails with `Conflict` if the namespace's data key is no longer `data_key`.
    PutSealed {
        namespace: Namespace,
        /// The data key that encrypted the value.
        data_key: WrappedKey,
        slot: SealedSlot,
        name: SecretName,
        value: SealedValue,
        /// For a value that is only encrypted again: its version. Returns `Unchanged` if it was set or deleted since.
        replaces: Option<u64>,
    },
}

impl CredentialCommand {
    /// The namespace that the command changes.
    pub fn namespace(&self) -> Option<&Namespace> {
        match self {
            Self::IssueApiKey { key, .. } => Some(&key.namespace),
            Self::RevokeLeakedKey { namespace, .. }
            | Self::RevokeIssued { namespace, .. }
            | Self::RestoreRevocations { namespace, .. }
            | Self::PutSealed { namespace, .. } => Some(namespace),
            Self::CreateOperator(_) | Self::RevokeOperator { .. } => None,
        }
    }
}

/// Where a namespace stores an encrypted value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SealedSlot {
    Secret,
    Setting,
}

/// A kind of credential that the cluster signs. Each kind has its own keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Display)]
#[serde(rename_all = "lowercase")]
pub enum Signed {
    /// JWTs, and the refresh tokens of wallet sessions.
    #[display("tokens")]
    Tokens,
    /// Signed URLs of files.
    #[display("urls")]
    Urls,
}

/// Who created an API key. Keys from before release 0.3.1 have no origin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApiKeyOrigin {
    /// The actor, as in the audit log: `operator`, `operator:NAME`, `system` or the id of an API key.
    pub created_by: String,
    /// The id of the API key that created this key. Revoking the parent revokes this key too.
    pub parent: Option<String>,
    /// The last four characters of the key's random part.
    pub last_chars: String,
}

/// The tokens and signed URLs that a namespace has invalidated before their expiry.
///
/// Each token and URL carries the epoch in which it was issued, and is valid only in that epoch. The times in this
/// record strictly increase in the order of the commands, whatever the proposers' clocks say.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revocations {
    /// When all tokens were last revoked, or zero.
    pub tokens_epoch: Timestamp,
    /// When all URLs were last revoked, or zero.
    pub urls_epoch: Timestamp,
    /// When each leaked API key was revoked, by [`crate::KeyLimits::unique_part`] of its id. An entry is dropped once
    /// both epochs are later.
    pub leaked_keys: BTreeMap<String, Timestamp>,
}

impl Revocations {
    pub fn epoch(&self, kind: Signed) -> Timestamp {
        match kind {
            Signed::Tokens => self.tokens_epoch,
            Signed::Urls => self.urls_epoch,
        }
    }
}

/// A permission that an operator can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Display)]
#[serde(rename_all = "lowercase")]
#[display("{}", self.as_str())]
pub enum OperatorScope {
    /// Everything that the admin token can do.
    Admin,
    /// Read the state of the cluster, but no tenant's data.
    Read,
    /// Take backups, which contain all data and secrets.
    Backup,
}

impl OperatorScope {
    pub const ALL: [Self; 3] = [Self::Admin, Self::Read, Self::Backup];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Admin => "admin",
            Self::Read => "read",
            Self::Backup => "backup",
        }
    }

    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|scope| scope.as_str() == text)
    }

    /// The names of some scopes, for a message or a table.
    pub fn join(scopes: &[Self], separator: &str) -> String {
        let names: Vec<_> = scopes.iter().map(|scope| scope.as_str()).collect();
        names.join(separator)
    }
}

/// A named operator as it is stored, with a hash of its token. Backups do not contain operators.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperatorRecord {
    pub name: String,
    /// The SHA-256 of the token. It does not depend on the platform's keys, which a restore replaces.
    pub hash: [u8; 32],
    pub scopes: Vec<OperatorScope>,
    pub expires_at: Option<Timestamp>,
    pub created_at: Timestamp,
    /// The actor, as in the audit log.
    pub created_by: String,
    /// The last four characters of the token.
    pub last_chars: String,
}

impl OperatorRecord {
    /// Whether the operator has this scope, or `admin`.
    pub fn allows(&self, scope: OperatorScope) -> bool {
        self.scopes.contains(&scope) || self.scopes.contains(&OperatorScope::Admin)
    }

    /// The operator's name in the audit log.
    pub fn actor(&self) -> String {
        crate::audit::operator_actor(&self.name)
    }
}
