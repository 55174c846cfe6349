//! Invalidates tokens and signed URLs in bulk: by rotating the cluster's signing keys, or for one namespace.

use std::time::Duration;

use orama_cluster::ProposeError;
use orama_proto::api::signing::SigningKeyInfo;
use orama_proto::command::{MetaCommand, MetaRejection};
use orama_proto::credentials::{CredentialCommand, Signed};
use orama_proto::{ApiError, ErrorCode, Namespace, RequestId, Timestamp};

use super::Auth;
use super::identity::PlatformKeys;
use crate::{errors, secrets};

/// How often a rotation starts again after another change has replaced the key record.
const ATTEMPTS: usize = 5;

impl Auth {
    /// The keys that still verify tokens and URLs, newest first for each kind.
    pub fn signing_keys(&self) -> Result<Vec<SigningKeyInfo>, ApiError> {
        let keys = self.credentials.current();
        let url_keys = keys
            .url_keys
            .iter()
            .map(|key| &key.info)
            .filter(|info| !info.is_retired());
        Ok(keys.token_keys().chain(url_keys).cloned().collect())
    }

    /// Adds a signing key for each kind, in one change. The key that was signing retires after `retire_after`.
    /// Zero retires all earlier keys. For tokens, the switch and that period begin after `sign_after`.
    pub async fn rotate_signing_keys(
        &self,
        request_id: &RequestId,
        kinds: &[Signed],
        sign_after: Duration,
        retire_after: Duration,
    ) -> Result<(), ApiError> {
        for _ in 0..ATTEMPTS {
            self.meta.catch_up().await?;
            let command = self.rotation(kinds, sign_after, retire_after)?;
            match self.meta.propose_everywhere(request_id, command).await {
                Ok(_) => {
                    tracing::info!(%request_id, ?kinds, ?retire_after, "signing keys rotated");
                    return Ok(());
                }
                Err(ProposeError::Rejected(MetaRejection::Conflict { .. })) => {}
                Err(error) => return Err(errors::propose(error)),
            }
        }
        let text = "other rotations are changing the cluster's keys: try again";
        Err(ApiError::new(ErrorCode::Conflict, text))
    }

    fn rotation(
        &self,
        kinds: &[Signed],
        sign_after: Duration,
        retire_after: Duration,
    ) -> Result<MetaCommand, ApiError> {
        let Some(record) = self.meta.platform_keys() else {
            return Err(errors::unexpected("the cluster has no keys"));
        };
        let masters = self.vaults.masters();
        let mut keys =
            PlatformKeys::unwrap(masters, &record).map_err(|error| secrets::api_error(&error))?;
        let now = Timestamp::now();
        for kind in kinds {
            let sign_after = match kind {
                Signed::Tokens => sign_after,
                // Only the cluster verifies them.
                Signed::Urls => Duration::ZERO,
            };
            let rotated = keys.rotate_later(*kind, now, sign_after, retire_after);
            rotated.map_err(|error| ApiError::new(ErrorCode::Conflict, error.to_string()))?;
        }
        let sealed = keys.wrap(masters);
        Ok(MetaCommand::RewrapPlatformKeys {
            replaces: (*record).clone(),
            sealed: sealed.map_err(|error| secrets::api_error(&error))?,
        })
    }

    /// Invalidates all tokens, or all signed URLs, that a namespace has issued.
    pub async fn revoke_issued(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        kind: Signed,
    ) -> Result<(), ApiError> {
        let command = CredentialCommand::RevokeIssued {
            namespace: namespace.clone(),
            kind,
        };
        let command = MetaCommand::Credentials(command);
        self.meta.change(request_id, command).await
    }
}
