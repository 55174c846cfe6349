//! Issues JWTs for end users and API keys, and hashes passwords on behalf of functions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use orama_cluster::MetaStore;
use orama_proto::api::{CreateTokenRequest, TokenResponse};
use orama_proto::credentials::Signed;
use orama_proto::{ApiError, Namespace};
use zeroize::Zeroizing;

use super::Auth;
use super::credentials::Credentials;
use super::identity::{Passwords, TokenBinding};
use crate::errors;
use crate::metadata::Provenance;

/// The lifetime of a token whose request does not set one.
const DEFAULT_TOKEN_TTL: Duration = Duration::from_secs(15 * 60);

/// Issues tokens and hashes passwords for functions. Errors are messages for the function's author.
pub struct EndUsers {
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) meta: MetaStore,
    pub(crate) passwords: Passwords,
}

impl Auth {
    /// Signs a JWT for an end user of the namespace. `issuer` is the id of the API key that asks for it, if one does.
    pub fn issue_token(
        &self,
        namespace: &Namespace,
        issuer: Option<&str>,
        request: CreateTokenRequest,
    ) -> Result<TokenResponse, ApiError> {
        issue(&self.credentials, &self.meta, namespace, issuer, request)
    }

    /// Signs a token for an API key. It is invalid once the key is revoked.
    pub fn token_of_key(
        &self,
        namespace: &Namespace,
        key_id: &str,
        ttl: Duration,
    ) -> Result<Zeroizing<String>, ApiError> {
        let identity = self.credentials.current();
        let binding = TokenBinding {
            born: self.meta.existing_namespace(namespace)?.created_at,
            key_id: Some(key_id.to_owned()),
            provenance: Provenance::now(&self.meta, namespace, Signed::Tokens, Some(key_id))?,
        };
        identity.mint(namespace, binding, namespace.as_str(), BTreeMap::new(), ttl)
    }
}

/// Signs a token for an end user of the namespace.
pub(super) fn issue(
    credentials: &Credentials,
    meta: &MetaStore,
    namespace: &Namespace,
    issuer: Option<&str>,
    request: CreateTokenRequest,
) -> Result<TokenResponse, ApiError> {
    if request.subject == namespace.as_str() {
        return Err(ApiError::validation(
            "subject must not be the name of the namespace: such a token stands for its API key",
        ));
    }
    // The signing key is taken before the API key is checked, so a revoked key gets no token from a later rotation.
    let identity = credentials.current();
    let entry = meta
        .namespace(namespace)
        .ok_or_else(|| errors::not_found("namespace", namespace.as_str()))?;
    let binding = TokenBinding {
        born: entry.created_at,
        key_id: None,
        provenance: Provenance::now(meta, namespace, Signed::Tokens, issuer)?,
    };
    let ttl = request
        .expires_in
        .map_or(DEFAULT_TOKEN_TTL, Duration::from_secs);
    let token = identity.mint(namespace, binding, &request.subject, request.custom, ttl)?;
    Ok(TokenResponse {
        access_token: token.as_str().to_owned(),
        token_type: "Bearer".into(),
        expires_in: ttl.as_secs(),
        namespace: namespace.to_string(),
    })
}
