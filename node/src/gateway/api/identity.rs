//! `/v1/auth/…`: information about a credential, tokens, and the keys that verify them.

use std::time::Duration;

use orama_actors::auth::mask_key;
use orama_proto::api::{CreateTokenRequest, TokenResponse, WhoAmI};
use orama_proto::invocation::Principal;
use orama_proto::{KeyLimits, Scope, Timestamp};

use super::keys::scopes_without_keys;
use super::{Api, HttpResult};
use crate::gateway::credential::{Credentials, forbidden};
use crate::gateway::pipeline::Call;
use crate::gateway::respond;

/// The TTL of a token that is issued for an API key, in seconds.
const TOKEN_TTL_SECS: u64 = 900;

impl Api {
    pub(super) fn who_am_i(&self, call: &Call) -> HttpResult {
        if let Some(name) = &call.operator {
            return respond::ok(&self.describe_operator(name)?);
        }
        let credential = Credentials::find(call.request.headers())?
            .first
            .unwrap_or_default();
        let namespace = call.principal.namespace().map(ToString::to_string);
        let limits = call.principal.key_limits();
        let identity_for = |method: &str| WhoAmI {
            authenticated: true,
            method: method.to_owned(),
            namespace: namespace.clone(),
            ..WhoAmI::default()
        };
        let identity = match &*call.principal {
            Principal::Anonymous | Principal::System => WhoAmI::default(),
            Principal::Admin | Principal::Operator { .. } => identity_for("admin"),
            Principal::ApiKey { .. } => WhoAmI {
                api_key: Some(mask_key(credential)),
                expires_at: limits.and_then(KeyLimits::expires_at).map(Timestamp::secs),
                ..identity_for("api_key")
            },
            Principal::Jwt { subject, .. } => WhoAmI {
                subject: Some(subject.clone()),
                namespace: namespace.clone(),
                ..self
                    .platform
                    .auth()
                    .describe_token(credential)
                    .unwrap_or_else(|| identity_for("jwt"))
            },
        };
        respond::ok(&WhoAmI {
            scopes: limits.map(scopes_without_keys).unwrap_or_default(),
            manages_keys: limits.is_some_and(|limits| limits.allow(Scope::Keys)),
            ..identity
        })
    }

    /// Issues a token for the API key itself. Its subject is the namespace, and it has the limits of the key.
    pub(super) async fn issue_token(&self, call: &Call) -> HttpResult {
        let Principal::ApiKey { key_id, .. } = &*call.principal else {
            return Err(forbidden(
                "a token is issued for an API key, not for a token",
            ));
        };
        let namespace = call.namespace()?;
        self.reauthenticate_signer(call).await?;
        let expiry = KeyLimits::from_id(key_id).expires_at();
        let remaining = expiry.map_or(u64::MAX, |expiry| {
            expiry.secs().saturating_sub(Timestamp::now().secs())
        });
        let ttl = Duration::from_secs(remaining.clamp(1, TOKEN_TTL_SECS));
        let token = self.platform.auth().token_of_key(&namespace, key_id, ttl)?;
        respond::ok(&TokenResponse {
            access_token: token.as_str().to_owned(),
            token_type: "Bearer".into(),
            expires_in: ttl.as_secs(),
            namespace: namespace.into(),
        })
    }

    /// Issues a token for an end user whom the namespace's own backend has authenticated.
    pub(super) async fn issue_users_token(&self, mut call: Call) -> HttpResult {
        let namespace = call.namespace()?;
        let request: CreateTokenRequest = call.json("token").await?;
        super::audited::name_resource(&request.subject);
        self.reauthenticate_signer(&call).await?;
        let issuer = call.principal.key_id();
        let token = self
            .platform
            .auth()
            .issue_token(&namespace, issuer, request)?;
        respond::created(&token)
    }

    pub(super) fn jwks(&self) -> HttpResult {
        respond::ok(&self.platform.auth().jwks())
    }
}
