//! `/v1/auth/…` for end users: wallet sign-in, and the OIDC providers whose tokens a namespace accepts.

use actix_web::http::header::ORIGIN;
use orama_actors::auth::SignInSite;
use orama_proto::api::auth::{
    Issuer, IssuerList, LogoutRequest, RefreshRequest, SetWalletsRequest,
};
use orama_proto::limits::KIB;
use orama_proto::{ApiError, Namespace};
use serde::de::DeserializeOwned;
use serde_json::json;

use super::{Api, HttpResult};
use crate::gateway::json_body::parse_json;
use crate::gateway::pipeline::{Call, host};
use crate::gateway::respond;

/// The size limit of these bodies. It is small because some of the endpoints need no credential.
const BODY_MAX_BYTES: usize = 16 * KIB;

impl Api {
    pub(super) async fn challenge(&self, mut call: Call) -> HttpResult {
        let request = read(&mut call, "challenge").await?;
        respond::ok(&self.platform.auth().challenge(&site(&call), request)?)
    }

    pub(super) async fn sign_in(&self, mut call: Call) -> HttpResult {
        let request = read(&mut call, "verify").await?;
        let auth = self.platform.auth();
        let session = auth
            .sign_in(&call.request_id, &site(&call), &request)
            .await?;
        respond::ok(&session)
    }

    pub(super) async fn refresh_session(&self, mut call: Call) -> HttpResult {
        let RefreshRequest { refresh_token, .. } = read(&mut call, "refresh").await?;
        let auth = self.platform.auth();
        let session = auth.refresh_session(&call.request_id, &refresh_token);
        respond::ok(&session.await?)
    }

    pub(super) async fn log_out(&self, mut call: Call) -> HttpResult {
        let request: LogoutRequest = read(&mut call, "logout").await?;
        let auth = self.platform.auth();
        auth.log_out(&call.request_id, &call.principal, &request)
            .await?;
        respond::ok(&json!({"status": "ok"}))
    }

    pub(super) async fn wallet_settings(&self, call: &Call) -> HttpResult {
        self.await_consistency(call).await?;
        respond::ok(&self.platform.auth().wallet_settings(&call.namespace()?))
    }

    pub(super) async fn set_wallet_settings(&self, mut call: Call) -> HttpResult {
        let namespace = call.namespace()?;
        let request: SetWalletsRequest = read(&mut call, "wallets").await?;
        self.reauthenticate(&call).await?;
        let auth = self.platform.auth();
        let settings = auth.set_wallet_settings(&call.request_id, &namespace, request);
        respond::ok(&settings.await?)
    }

    pub(super) async fn list_issuers(&self, call: &Call) -> HttpResult {
        self.await_consistency(call).await?;
        self.issuers(&call.namespace()?)
    }

    pub(super) async fn put_issuer(&self, mut call: Call) -> HttpResult {
        let namespace = call.namespace()?;
        let issuer: Issuer = read(&mut call, "issuer").await?;
        super::audited::name_resource(&issuer.name);
        let auth = self.platform.auth();
        auth.put_issuer(
            &call.request_id,
            &namespace,
            issuer,
            self.reauthenticate(&call),
        )
        .await?;
        self.issuers(&namespace)
    }

    pub(super) async fn delete_issuer(&self, call: &Call) -> HttpResult {
        let namespace = call.namespace()?;
        let auth = self.platform.auth();
        auth.delete_issuer(&call.request_id, &namespace, call.capture(0))
            .await?;
        self.issuers(&namespace)
    }

    fn issuers(&self, namespace: &Namespace) -> HttpResult {
        let issuers = self.platform.auth().issuers(namespace);
        respond::ok(&IssuerList { issuers })
    }
}

fn site(call: &Call) -> SignInSite<'_> {
    let origin = call.request.headers().get(ORIGIN);
    SignInSite {
        namespace: call.host_namespace.as_ref(),
        origin: origin.and_then(|origin| origin.to_str().ok()),
        host: host(&call.request),
    }
}

async fn read<T: DeserializeOwned>(call: &mut Call, body_name: &str) -> Result<T, ApiError> {
    parse_json(body_name, &call.read_uncompressed(BODY_MAX_BYTES).await?)
}
