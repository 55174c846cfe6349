//! Watches a WebSocket's credential. The socket closes when the credential expires, is revoked or is rejected by its
//! OIDC provider, or when the namespace is deleted or suspended. A client whose token has expired gets a grace period
//! to send a new token.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use actix_ws::{CloseCode, CloseReason};
use bytes::Bytes;
use orama_actors::Platform;
use orama_actors::auth::TokenGrant;
use orama_proto::invocation::Principal;
use orama_proto::{ErrorCode, KeyLimits, Namespace, Timestamp};
use parking_lot::RwLock;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::Notify;
use tokio::time::sleep;
use zeroize::Zeroizing;

use super::close_reason;
use crate::gateway::credential::{self, Credentials};
use crate::gateway::pipeline::Call;

/// How long a client may take to renew a token that has expired.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(120);
/// The pause between two checks of a key while the metadata changes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The close codes that clients know.
const EXPIRED: CloseCode = CloseCode::Other(4401);
const REVOKED: CloseCode = CloseCode::Other(4403);

const RENEW: &str = "auth.refresh";

/// A token renewal frame: `{"__orama":"auth.refresh","jwt":"…"}`. Some clients spell the key `_orama`.
#[derive(Deserialize)]
struct Renewal<'a> {
    #[serde(borrow, rename = "__orama", alias = "_orama")]
    kind: Cow<'a, str>,
    #[serde(borrow)]
    jwt: Option<Cow<'a, str>>,
}

pub(crate) struct SocketCredential {
    platform: Platform,
    namespace: Namespace,
    /// Whether the caller is a named operator, whose token can be revoked.
    is_named_operator: bool,
    operator_expires_at: Option<Timestamp>,
    /// How long the client may take to renew a token that has expired.
    renewal_timeout: Duration,
    current: RwLock<Current>,
    renewed: Notify,
}

#[derive(Clone)]
struct Current {
    principal: Arc<Principal>,
    /// `None` for a client that needs no credential.
    credential: Option<Zeroizing<String>>,
    /// Set if the credential is one of the cluster's own tokens. Shared, because idle sockets hold several copies.
    grant: Option<Arc<TokenGrant>>,
    /// When the token expires, in Unix seconds. `None` if the credential is not a token.
    expires_at: Option<u64>,
}

impl Current {
    fn new(platform: &Platform, principal: Arc<Principal>, credential: Option<String>) -> Self {
        let is_token = matches!(*principal, Principal::Jwt { .. });
        let token = credential.as_deref().filter(|_| is_token);
        let grant = token.and_then(|token| platform.auth().token_grant(token));
        // If `describe_token` fails, the token has expired or its key has retired since authentication, so its expiry
        // is set to 0.
        let identity = token.map(|token| platform.auth().describe_token(token).unwrap_or_default());
        Self {
            principal,
            grant: grant.map(Arc::new),
            expires_at: identity.map(|identity| identity.expires_at.unwrap_or(0)),
            credential: credential.map(Zeroizing::new),
        }
    }

    /// Waits until the API key expires, or until the token has expired and was not renewed in time.
    async fn expires(&self, renewal_timeout: Duration) {
        let key_expiry = self.principal.key_limits().and_then(KeyLimits::expires_at);
        let token_expiry = self.expires_at.map(|at| {
            let seconds = at.saturating_add(renewal_timeout.as_secs());
            Timestamp(seconds.saturating_mul(1_000_000))
        });
        sleep_until(key_expiry.into_iter().chain(token_expiry).min()).await;
    }
}

/// Waits for a time on the wall clock, or for ever.
async fn sleep_until(time: Option<Timestamp>) {
    let Some(time) = time else {
        return std::future::pending().await;
    };
    while let remaining @ 1.. = time.0.saturating_sub(Timestamp::now().0) {
        sleep(Duration::from_micros(remaining)).await;
    }
}

pub(super) fn expired() -> CloseReason {
    close_reason(EXPIRED, "the credential has expired")
}

impl SocketCredential {
    /// The credential of a request that has been authorized for a namespace.
    pub(crate) fn new(platform: &Platform, namespace: &Namespace, call: &Call) -> Arc<Self> {
        let in_query = credential::in_query(call.request.query_string());
        let credential = match in_query {
            Ok(Some(text)) => Some(text.into_owned()),
            _ => {
                let found = Credentials::find(call.request.headers()).unwrap_or_default();
                found.first.map(str::to_owned)
            }
        };
        Self::with(platform, namespace, call, credential, RENEWAL_TIMEOUT)
    }

    /// For a socket whose frames all belong to an application, so that it closes as soon as its token expires.
    /// `credential` is the one that has identified the caller.
    pub(crate) fn without_renewal(
        platform: &Platform,
        namespace: &Namespace,
        call: &Call,
        credential: Option<String>,
    ) -> Arc<Self> {
        Self::with(platform, namespace, call, credential, Duration::ZERO)
    }

    fn with(
        platform: &Platform,
        namespace: &Namespace,
        call: &Call,
        credential: Option<String>,
        renewal_timeout: Duration,
    ) -> Arc<Self> {
        let principal = Arc::clone(&call.principal);
        let operator_name = call.operator.as_deref();
        let operator = operator_name.and_then(|name| platform.meta().operator(name));
        Arc::new(Self {
            platform: platform.clone(),
            namespace: platform.meta().bind(namespace.clone()),
            is_named_operator: operator_name.is_some(),
            operator_expires_at: operator.and_then(|operator| operator.expires_at),
            renewal_timeout,
            current: RwLock::new(Current::new(platform, principal, credential)),
            renewed: Notify::new(),
        })
    }

    pub(crate) fn principal(&self) -> Arc<Principal> {
        Arc::clone(&self.current.read().principal)
    }

    /// The response to a frame by which a client renews its token; `None` for any other frame.
    pub(crate) async fn handle_renewal(&self, frame: &[u8]) -> Option<Bytes> {
        let text = std::str::from_utf8(frame).ok()?;
        // This check rules out most frames without parsing them.
        if !text.trim_ascii_start().starts_with('{') || !text.contains(RENEW) {
            return None;
        }
        let Renewal { kind, jwt } = serde_json::from_str(text).ok()?;
        if kind != RENEW {
            return None;
        }
        let result = match jwt {
            // Boxed, so that idle sockets do not hold memory for this large future.
            Some(token) => Box::pin(self.renew(&token)).await,
            None => Err("`jwt` is missing"),
        };
        let response = match result {
            Ok(subject) => json!({ "__orama_ack": RENEW, "ok": true, "subject": subject }),
            Err(error) => json!({ "__orama_ack": RENEW, "ok": false, "error": error }),
        };
        Some(response.to_string().into())
    }

    /// Accepts another token of the same user, and returns the subject.
    async fn renew(&self, token: &str) -> Result<String, &'static str> {
        let auth = self.platform.auth();
        let new_principal = auth
            .authenticate_in(Some(&self.namespace), token)
            .await
            .map_err(|error| match error.code {
                ErrorCode::ServiceUnavailable => "the token cannot be verified now; try again",
                _ => "the token is not valid",
            })?;
        let mut current = self.current.write();
        let user = |principal: &Principal| match principal {
            Principal::Jwt {
                namespace, subject, ..
            } => Some((namespace.clone(), subject.clone())),
            _ => None,
        };
        match (user(&current.principal), user(&new_principal)) {
            (Some(_), Some(_)) if current.principal.key_limits() != new_principal.key_limits() => {
                Err("the token is another user's, or of a key with other limits")
            }
            (Some(before), Some(after)) if before == after => {
                let principal = Arc::new(new_principal);
                *current = Current::new(&self.platform, principal, Some(token.to_owned()));
                self.renewed.notify_one();
                Ok(after.1)
            }
            (None, _) => Err("this connection was not opened with a token"),
            _ => Err("the token is another user's"),
        }
    }

    /// Waits until the credential is no longer valid or the namespace is deleted.
    pub(crate) async fn until_invalid(&self) -> CloseReason {
        self.until_invalid_or_denied(|_| Ok(())).await
    }

    /// Like [`Self::until_invalid`], but also ends when `check_access` rejects the caller. It is called after each
    /// metadata change.
    pub(crate) async fn until_invalid_or_denied(
        &self,
        check_access: impl Fn(&Principal) -> Result<(), &'static str>,
    ) -> CloseReason {
        loop {
            let current = self.current.read().clone();
            tokio::select! {
                // Checks for a renewal first, so that a replaced token cannot close the socket.
                biased;
                () = self.renewed.notified() => {}
                () = current.expires(self.renewal_timeout) => return expired(),
                () = sleep_until(self.operator_expires_at) => return expired(),
                reason = self.until_revoked(&current, &check_access) => return reason,
                reason = self.until_provider_rejects(&current) => return reason,
                () = self.until_stale(&current.principal) => {
                    return close_reason(CloseCode::Again, "this node is cut off from its cluster, or behind it; reconnect");
                }
            }
        }
    }

    /// Waits until this node may have missed the end of the caller's access.
    async fn until_stale(&self, caller: &Principal) {
        let cluster = self.platform.cluster();
        if self.is_named_operator || caller.namespace().is_some() {
            cluster.wait_until_stale().await;
        } else if *caller == Principal::Anonymous {
            cluster.progress().wait_until_anonymous_is_rejected().await;
        } else {
            std::future::pending().await
        }
    }

    async fn until_provider_rejects(&self, current: &Current) -> CloseReason {
        let (Some(token), Some(subject)) = (&current.credential, current.principal.end_user())
        else {
            return std::future::pending().await;
        };
        let auth = self.platform.auth();
        let rejection = auth.oidc_token_rejected(&self.namespace, token, subject);
        match rejection.await.code {
            ErrorCode::Unauthorized => close_reason(
                REVOKED,
                "the token's OIDC provider or signing key was removed or changed",
            ),
            _ => close_reason(
                CloseCode::Again,
                "the keys of the token's OIDC provider cannot be fetched; try again",
            ),
        }
    }

    /// Waits until the credential is revoked. Expiry does not count, since a client may renew its token.
    async fn until_revoked(
        &self,
        current: &Current,
        check_access: impl Fn(&Principal) -> Result<(), &'static str>,
    ) -> CloseReason {
        let mut changes = self.platform.meta().changes();
        loop {
            if self.namespace.binding().is_none()
                || self.platform.meta().is_deleted(&self.namespace)
            {
                return close_reason(REVOKED, "the namespace was deleted");
            }
            let is_operator = *current.principal == Principal::Admin;
            if !is_operator && self.platform.meta().is_suspended(&self.namespace) {
                return close_reason(REVOKED, "the namespace is suspended");
            }
            let checked = current
                .grant
                .as_ref()
                .map(|grant| self.platform.auth().check_grant(grant));
            let key_retires_at = match checked.transpose() {
                Ok(retires_at) => retires_at.flatten(),
                Err(revoked) => return close_reason(REVOKED, revoked.reason()),
            };
            if let Err(reason) = check_access(&current.principal) {
                return close_reason(REVOKED, reason);
            }
            // Tokens are not authenticated again, because verifying a signature after each metadata change is too
            // expensive.
            if current.expires_at.is_none()
                && let Some(key) = &current.credential
                && let Err(error) = self.platform.auth().authenticate(key)
            {
                if error.credential_expired {
                    return expired();
                }
                if error.code == ErrorCode::Unauthorized {
                    return close_reason(REVOKED, "the credential was revoked");
                }
            }
            sleep(CHECK_INTERVAL).await;
            tokio::select! {
                changed = changes.changed() => {
                    if changed.is_err() {
                        return std::future::pending().await;
                    }
                }
                () = sleep_until(key_retires_at) => {}
            }
        }
    }
}
