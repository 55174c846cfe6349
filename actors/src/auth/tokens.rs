//! Issues JWTs and hashes passwords for end users, on behalf of functions.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use orama_cluster::MetaStore;
use orama_proto::api::{CreateTokenRequest, TokenResponse};
use orama_proto::{ApiError, Namespace};
use zeroize::Zeroizing;

use super::EndUsers;
use super::credentials::Credentials;
use super::host::SlowHash;
use super::identity::{Passwords, TokenBinding};
use crate::errors;

/// How long a token is valid when nobody says.
const TOKEN_LIFE: Duration = Duration::from_secs(15 * 60);

pub(crate) struct NodeEndUsers {
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) meta: MetaStore,
    pub(crate) passwords: Passwords,
}

impl EndUsers for NodeEndUsers {
    fn issue(
        &self,
        namespace: &Namespace,
        asked: CreateTokenRequest,
    ) -> Result<TokenResponse, String> {
        let issued = issue(&self.credentials, &self.meta, namespace, asked);
        issued.map_err(|error| error.message)
    }

    fn hash<'a>(
        &'a self,
        namespace: &'a Namespace,
        password: Zeroizing<String>,
    ) -> BoxFuture<'a, Result<String, String>> {
        Box::pin(self.passwords.hash(namespace, password))
    }

    fn check<'a>(
        &'a self,
        namespace: &'a Namespace,
        password: Zeroizing<String>,
        hash: String,
    ) -> BoxFuture<'a, Result<bool, String>> {
        Box::pin(self.passwords.check(namespace, password, hash))
    }

    fn derive<'a>(
        &'a self,
        namespace: &'a Namespace,
        work: SlowHash,
    ) -> BoxFuture<'a, Result<Vec<u8>, String>> {
        Box::pin(async move { self.passwords.compute(namespace, work).await? })
    }
}

/// Signs a token for an end user of the namespace.
pub(super) fn issue(
    credentials: &Credentials,
    meta: &MetaStore,
    namespace: &Namespace,
    asked: CreateTokenRequest,
) -> Result<TokenResponse, ApiError> {
    if asked.subject == namespace.as_str() {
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
    let life = asked.expires_in.map_or(TOKEN_LIFE, Duration::from_secs);
    let identity = credentials.now();
    let token = identity.mint(namespace, binding, &asked.subject, asked.custom, life)?;
    Ok(TokenResponse {
        access_token: token.as_str().to_owned(),
        token_type: "Bearer".into(),
        expires_in: life.as_secs(),
        namespace: namespace.to_string(),
    })
}
