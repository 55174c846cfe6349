//! Rotation of the signing keys, and revocation of all tokens or signed URLs of a namespace.

use std::time::Duration;

use orama_actors::reports::audit::AuditScope;
use orama_proto::ApiError;
use orama_proto::api::signing::{RotateSigningRequest, SigningKeyList, SigningRotation};
use orama_proto::credentials::Signed;
use orama_proto::limits::JSON_BODY_MAX_BYTES;

use super::{Api, HttpResult};
use crate::gateway::json_body::parse_json;
use crate::gateway::pipeline::Call;
use crate::gateway::respond;

const DAY_SECS: u64 = 24 * 60 * 60;
/// As long as a wallet session lasts without a refresh, so that a routine rotation ends none.
const DEFAULT_RETIRE_AFTER_SECS: u64 = 30 * DAY_SECS;
const RETIRE_AFTER_MAX_SECS: u64 = 3650 * DAY_SECS;
const SIGN_AFTER_MAX_SECS: u64 = 30 * DAY_SECS;

fn sign_after(request: &RotateSigningRequest) -> Result<Duration, ApiError> {
    let seconds = request.sign_after.unwrap_or(0);
    if seconds > SIGN_AFTER_MAX_SECS {
        return Err(ApiError::validation(format!(
            "sign_after must be at most {SIGN_AFTER_MAX_SECS} seconds (got {seconds})"
        )));
    }
    if seconds > 0 && request.kind == Some(Signed::Urls) {
        return Err(ApiError::validation(
            "sign_after applies only to the key for tokens",
        ));
    }
    if seconds > 0 && request.retire_after == Some(0) {
        return Err(ApiError::validation(
            "with sign_after, the earlier keys cannot retire at once",
        ));
    }
    Ok(Duration::from_secs(seconds))
}

impl Api {
    pub(super) async fn signing_keys(&self, call: &Call) -> HttpResult {
        self.await_consistency(call).await?;
        let keys = self.platform.auth().signing_keys()?;
        respond::ok(&SigningKeyList { keys })
    }

    pub(super) async fn rotate_signing_keys(&self, mut call: Call) -> HttpResult {
        let body = call.read_uncompressed(JSON_BODY_MAX_BYTES).await?;
        // Every field has a default, so the body may be empty.
        let request = if body.is_empty() {
            RotateSigningRequest::default()
        } else {
            parse_json("rotation", &body)?
        };
        let seconds = request.retire_after.unwrap_or(DEFAULT_RETIRE_AFTER_SECS);
        if seconds > RETIRE_AFTER_MAX_SECS {
            return Err(ApiError::validation(format!(
                "retire_after must be at most {RETIRE_AFTER_MAX_SECS} seconds (got {seconds})"
            )));
        }
        let sign_after = sign_after(&request)?;
        let (kinds, resource) = match request.kind {
            Some(kind) => (vec![kind], kind.to_string()),
            None => (vec![Signed::Tokens, Signed::Urls], "tokens,urls".to_owned()),
        };
        super::audited::name_resource(&resource);
        AuditScope::describe(|record| record.detail("retire_after", seconds));
        if let Some(seconds) = request.sign_after {
            AuditScope::describe(|record| record.detail("sign_after", seconds));
        }
        let auth = self.platform.auth();
        auth.rotate_signing_keys(
            &call.request_id,
            &kinds,
            sign_after,
            Duration::from_secs(seconds),
        )
        .await?;
        let revocation = self.revocation("Signing keys rotated").await;
        respond::ok(&SigningRotation {
            message: revocation.message,
            unconfirmed_nodes: revocation.unconfirmed_nodes,
            keys: auth.signing_keys()?,
        })
    }

    pub(super) async fn revoke_issued(&self, call: &Call, kind: Signed) -> HttpResult {
        let namespace = call.namespace()?;
        let auth = self.platform.auth();
        auth.revoke_issued(&call.request_id, &namespace, kind)
            .await?;
        let what = match kind {
            Signed::Tokens => "tokens",
            Signed::Urls => "signed URLs",
        };
        let text = format!("All {what} of namespace \"{namespace}\" revoked");
        self.revoked(&text).await
    }
}
