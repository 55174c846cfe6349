//! `/v1/auth/…`: information about a credential, tokens, and the key that verifies them.

use std::time::Duration;

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use orama_actors::auth::mask_key;
use orama_proto::api::{CreateTokenRequest, TokenResponse, WhoAmI};
use orama_proto::invocation::Principal;
use orama_proto::{ApiError, KeyLimits, Timestamp};

use super::Api;
use super::admin::body_of;
use crate::gateway::credential::{Credentials, forbidden};
use crate::gateway::pipeline::Call;
use crate::gateway::respond;

/// How long a token that stands for an API key is valid, in seconds.
const TOKEN_LIFE_SECS: u64 = 900;

impl Api {
    pub(super) fn who_am_i(&self, call: &Call) -> Result<HttpResponse, ApiError> {
        let given = Credentials::find(call.request.headers())?
            .first
            .unwrap_or_default();
        let namespace = call.principal.namespace().map(ToString::to_string);
        let limits = call.principal.key_limits();
        let known = |method: &str| WhoAmI {
            authenticated: true,
            method: method.to_owned(),
            namespace: namespace.clone(),
            ..WhoAmI::default()
        };
        let who = match &*call.principal {
            Principal::Anonymous | Principal::System => WhoAmI::default(),
            Principal::Admin => known("admin"),
            Principal::ApiKey { .. } => WhoAmI {
                api_key: Some(mask_key(given)),
                expires_at: limits.and_then(KeyLimits::ends).map(Timestamp::secs),
                ..known("api_key")
            },
            Principal::Jwt { subject, .. } => WhoAmI {
                subject: Some(subject.clone()),
                namespace: namespace.clone(),
                ..self
                    .platform
                    .auth()
                    .describe_token(given)
                    .unwrap_or_else(|| known("jwt"))
            },
        };
        let scopes = limits.map(KeyLimits::scopes).unwrap_or_default();
        respond::ok(&WhoAmI { scopes, ..who })
    }

    /// Issues a token for the API key itself. Its subject is the namespace, and it has the limits of the key.
    pub(super) fn issue_token(&self, call: &Call) -> Result<HttpResponse, ApiError> {
        let Principal::ApiKey { key_id, .. } = &*call.principal else {
            return Err(forbidden(
                "a token is issued for an API key, not for a token",
            ));
        };
        let namespace = call.namespace()?;
        let end = KeyLimits::of_id(key_id).ends();
        let left = end.map_or(u64::MAX, |end| {
            end.secs().saturating_sub(Timestamp::now().secs())
        });
        let life = Duration::from_secs(left.clamp(1, TOKEN_LIFE_SECS));
        let token = self
            .platform
            .auth()
            .token_of_key(&namespace, key_id, life)?;
        respond::ok(&TokenResponse {
            access_token: token.as_str().to_owned(),
            token_type: "Bearer".into(),
            expires_in: life.as_secs(),
            namespace: namespace.into(),
        })
    }

    /// Issues a token for an end user, whom the namespace's own back end has recognised.
    pub(super) async fn issue_users_token(&self, call: Call) -> Result<HttpResponse, ApiError> {
        let namespace = call.namespace()?;
        let asked: CreateTokenRequest = body_of(call, "token").await?;
        super::audited::name_resource(&asked.subject);
        let token = self.platform.auth().issue_token(&namespace, asked)?;
        respond::json(StatusCode::CREATED, &token)
    }

    pub(super) fn jwks(&self) -> Result<HttpResponse, ApiError> {
        respond::ok(&self.platform.auth().jwks())
    }
}
