//! Authentication and authorization: API keys, JWTs of end users, OIDC providers, wallets and passwords.
//!
//! `identity/` defines and verifies credential formats, and depends on no node service. To add a sign-in method, add a
//! file with an `impl Auth`, like `wallet_sign_in.rs`.

mod access_rules;
mod api_keys;
pub(crate) mod credentials;
pub(crate) mod host;
pub(crate) mod identity;
mod jwks;
mod key_revocation;
mod oidc;
mod operators;
mod signing_keys;
pub(crate) mod tokens;
mod topic_access;
mod wallet_claims;
mod wallet_sessions;
mod wallet_sign_in;

use std::sync::Arc;

use orama_proto::api::WhoAmI;
use orama_proto::invocation::Principal;
use orama_proto::{ApiError, Timestamp};

pub use identity::{TokenGrant, TokenRevoked, mask_key};
pub use key_revocation::{KeySelector, RevokeKey, revoke_all_advice};
pub use tokens::EndUsers;
pub use topic_access::TopicUse;
pub use wallet_claims::CLAIMS_PROVIDER;
pub use wallet_sign_in::SignInSite;

use crate::database::Sql;
use crate::invoke::Invoker;
use crate::metadata::Metadata;
use crate::outbound::Outbound;
use crate::secrets::vault::Vaults;
use credentials::Credentials;
use identity::{Identity, OidcToken};
use jwks::IssuerKeys;

/// Checks and issues credentials.
pub struct Auth {
    meta: Metadata,
    pub(crate) credentials: Arc<Credentials>,
    issuer_keys: IssuerKeys,
    vaults: Vaults,
    sql: Sql,
    invoker: Arc<Invoker>,
}

impl Auth {
    pub(crate) fn new(
        meta: Metadata,
        credentials: Arc<Credentials>,
        outbound: Arc<Outbound>,
        vaults: Vaults,
        sql: Sql,
        invoker: Arc<Invoker>,
    ) -> Self {
        let issuer_keys = IssuerKeys::new(outbound);
        Self {
            meta,
            credentials,
            issuer_keys,
            vaults,
            sql,
            invoker,
        }
    }

    /// Checks an admin token, API key or JWT against the local metadata, which may lack a key that another node has
    /// just created. Call [`Self::authenticate_confirmed`] before rejecting a credential.
    pub fn authenticate(&self, credential: &str) -> Result<Principal, ApiError> {
        self.credentials
            .current()
            .authenticate(&*self.meta, credential)
    }

    /// Like [`Self::authenticate`], but checks a credential that may be new again after catching up with the leader.
    ///
    /// # Errors
    /// `UNAUTHORIZED`; `SERVICE_UNAVAILABLE` if the leader is needed but unreachable.
    pub async fn authenticate_confirmed(&self, credential: &str) -> Result<Principal, ApiError> {
        let current = || Arc::clone(&self.credentials.current().identity);
        Identity::authenticate_confirmed(current, &*self.meta, credential, || self.meta.catch_up())
            .await
    }

    /// Whether a header value contains a platform credential, valid or not. Such headers are hidden from functions.
    pub fn is_in_header(&self, value: &str) -> bool {
        self.credentials.current().is_in_header(value)
    }

    /// What a token's validity depends on, if the cluster signed it.
    pub fn token_grant(&self, token: &str) -> Option<TokenGrant> {
        self.credentials.current().grant(token)
    }

    /// Checks that a token has not been revoked, and returns when its signing key retires, if that is scheduled.
    pub fn check_grant(&self, grant: &TokenGrant) -> Result<Option<Timestamp>, TokenRevoked> {
        self.credentials.current().check_grant(&*self.meta, grant)
    }

    /// The public keys that verify tokens, as a JWK set.
    pub fn jwks(&self) -> serde_json::Value {
        self.credentials.current().jwks()
    }

    /// The claims of a token. Authenticate it first: the token of an OIDC provider is not verified here.
    pub fn describe_token(&self, token: &str) -> Option<WhoAmI> {
        let cluster_claims = self.credentials.current().describe_token(token);
        cluster_claims.or_else(|| Some(OidcToken::parse(token)?.describe()))
    }
}
