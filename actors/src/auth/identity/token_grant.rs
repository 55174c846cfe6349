//! Watches a verified token for revocation. A socket checks after every metadata change, which would be too often to
//! verify the signature again.

use orama_proto::credentials::Signed;
use orama_proto::limits::CREDENTIAL_MAX_BYTES;
use orama_proto::{Namespace, Timestamp};

use super::{Directory, Identity};
use crate::metadata::{Provenance, Standing};

/// What the validity of one of the cluster's tokens depends on, apart from its expiry and its namespace's existence.
#[derive(Debug, Clone)]
pub struct TokenGrant {
    namespace: Namespace,
    signing_key: String,
    api_key: Option<String>,
    provenance: Provenance,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.reason())]
pub enum TokenRevoked {
    ApiKey,
    SigningKey,
    ByNamespace,
}

impl TokenRevoked {
    pub fn reason(self) -> &'static str {
        match self {
            Self::ApiKey => "the token's API key was revoked",
            Self::SigningKey => "the token's signing key was retired",
            Self::ByNamespace => "the token was revoked",
        }
    }
}

impl Identity {
    /// The grant of a token with a valid signature.
    pub(crate) fn grant(&self, token: &str) -> Option<TokenGrant> {
        if token.len() > CREDENTIAL_MAX_BYTES {
            return None;
        }
        let (claims, key) = self.tokens.check(token).ok()?;
        let mut grant = TokenGrant {
            namespace: Namespace::parse(&claims.namespace).ok()?,
            signing_key: key.info.id.clone(),
            api_key: None,
            provenance: Provenance::default(),
        };
        if let Some(binding) = claims.binding {
            grant.api_key = binding.key_id;
            grant.provenance = binding.provenance;
        }
        Some(grant)
    }

    /// Checks a grant, and returns when its signing key retires, if that is scheduled.
    pub(crate) fn check_grant(
        &self,
        directory: &impl Directory,
        grant: &TokenGrant,
    ) -> Result<Option<Timestamp>, TokenRevoked> {
        let namespace = &grant.namespace;
        let api_key = grant.api_key.as_deref();
        if api_key.is_some_and(|id| !directory.has_key(namespace, id)) {
            return Err(TokenRevoked::ApiKey);
        }
        let standing = directory.read_issuer(namespace, |_, revocations| {
            grant.provenance.standing(revocations, Signed::Tokens)
        });
        if standing != Some(Standing::Valid) {
            return Err(TokenRevoked::ByNamespace);
        }
        let key = self.token_keys().find(|key| key.id == grant.signing_key);
        key.map(|key| key.retires_at)
            .ok_or(TokenRevoked::SigningKey)
    }
}
