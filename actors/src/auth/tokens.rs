//! Issues JWTs and hashes passwords for end users, on behalf of functions.

use std::sync::Arc;
use std::time::Duration;

use orama_cluster::MetaStore;
use orama_proto::api::{CreateTokenRequest, TokenResponse};
use orama_proto::{ApiError, Namespace};

use super::credentials::Credentials;
use super::identity::{Passwords, TokenBinding};
use crate::errors;

/// The lifetime of a token whose request does not set one.
const DEFAULT_TOKEN_TTL: Duration = Duration::from_secs(15 * 60);

/// Issues tokens and hashes passwords for functions. Errors are messages for the function's author.
pub struct EndUsers {
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) meta: MetaStore,
    pub(crate) passwords: Passwords,
}

/// Signs a token for an end user of the namespace.
pub(super) fn issue(
    credentials: &Credentials,
    meta: &MetaStore,
    namespace: &Namespace,
    request: CreateTokenRequest,
) -> Result<TokenResponse, ApiError> {
    if request.subject == namespace.as_str() {
        return Err(ApiError::validation(
            "subject must not be the name of the namespace: such a token stands for its API key",
        ));
    }
    let entry = meta.namespace(namespace);
    let entry = entry.ok_or_else(|| errors::not_found("namespace", namespace.as_str()))?;
    let binding = TokenBinding {
        born: entry.created_at,
        key_id: None,
    };
    let ttl = request
        .expires_in
        .map_or(DEFAULT_TOKEN_TTL, Duration::from_secs);
    let identity = credentials.current();
    let token = identity.mint(namespace, binding, &request.subject, request.custom, ttl)?;
    Ok(TokenResponse {
        access_token: token.as_str().to_owned(),
        token_type: "Bearer".into(),
        expires_in: ttl.as_secs(),
        namespace: namespace.to_string(),
    })
}
