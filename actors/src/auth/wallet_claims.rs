//! The access tokens of wallets, with the claims that the namespace's claims provider adds.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use orama_proto::api::{CreateTokenRequest, TokenResponse};
use orama_proto::invocation::{Lineage, Principal, Trigger};
use orama_proto::invocation_kind::InvocationKind;
use orama_proto::log_limiter::LogLimiter;
use orama_proto::{ApiError, ErrorCode, FunctionName, Namespace, RequestId};
use serde_json::json;

use super::Auth;
use crate::invoke::Invoke;

/// If the namespace has a function with this name, it provides the custom claims of a wallet's tokens.
pub const CLAIMS_PROVIDER: &str = "auth-claims-provider";
const TIMEOUT: Duration = Duration::from_secs(2);

/// Why a provider gave no claims. An anonymous caller sees it, so it has none of the provider's output.
#[derive(Debug, thiserror::Error)]
enum ProviderError {
    #[error("rejected this wallet")]
    Rejected,
    #[error("failed or is disabled")]
    Failed,
    #[error("took more than {TIMEOUT:?}")]
    TimedOut,
    #[error("must return an object of at most 16 strings, with 4,096 bytes in all")]
    InvalidClaims,
}

impl Auth {
    /// A disabled provider counts too.
    pub(super) fn has_claims_provider(&self, namespace: &Namespace) -> bool {
        FunctionName::parse(CLAIMS_PROVIDER)
            .is_ok_and(|name| self.meta.function(namespace, &name, None).is_some())
    }

    /// Fails if the provider does, because a missing claim such as `banned` could grant access.
    pub(super) async fn access_token(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        wallet: &str,
    ) -> Result<TokenResponse, ApiError> {
        static FAILURES: LogLimiter = LogLimiter::new();
        let failed = |error: ProviderError| {
            let message = format!("the function {CLAIMS_PROVIDER} {error}");
            if matches!(error, ProviderError::Rejected) {
                return ApiError::new(ErrorCode::Forbidden, message);
            }
            if FAILURES.due() {
                tracing::warn!(%request_id, %namespace, "{message}");
            }
            ApiError::new(ErrorCode::ServiceUnavailable, message)
        };
        let mut custom = BTreeMap::new();
        if self.has_claims_provider(namespace) {
            custom = self
                .provided_claims(request_id, namespace, wallet)
                .await
                .map_err(failed)?;
        }
        let request = CreateTokenRequest {
            subject: wallet.to_owned(),
            custom,
            expires_in: None,
        };
        self.issue_token(namespace, None, request)
            .map_err(|error| match error.code {
                ErrorCode::ValidationFailed => failed(ProviderError::InvalidClaims),
                _ => error,
            })
    }

    async fn provided_claims(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        wallet: &str,
    ) -> Result<BTreeMap<String, String>, ProviderError> {
        let input = json!({"wallet": wallet, "namespace": namespace}).to_string();
        let invocation = Box::pin(self.invoker.invoke(Invoke {
            request_id: request_id.clone(),
            namespace: namespace.clone(),
            name: FunctionName::parse(CLAIMS_PROVIDER).map_err(|_| ProviderError::Failed)?,
            version: None,
            canary: None,
            principal: Arc::new(Principal::System),
            kind: InvocationKind::Request,
            trigger: Trigger::Http,
            lineage: Lineage::ROOT,
            http_request: None,
            http_summary: None,
            input: input.into(),
            repeatable: true,
        }));
        let completed = tokio::time::timeout(TIMEOUT, invocation)
            .await
            .map_err(|_| ProviderError::TimedOut)?
            .map_err(|_| ProviderError::Failed)?;
        match completed.http.as_ref().map(|head| head.status) {
            Some(401 | 403) => return Err(ProviderError::Rejected),
            Some(300..) => return Err(ProviderError::Failed),
            _ if completed.output.is_empty() => return Ok(BTreeMap::new()),
            _ => {}
        }
        // Go writes an empty map as null.
        let claims: Option<BTreeMap<String, Option<String>>> =
            serde_json::from_slice(&completed.output).map_err(|_| ProviderError::InvalidClaims)?;
        let claims = claims.into_iter().flatten();
        Ok(claims
            .filter_map(|(name, value)| Some((name, value?)))
            .collect())
    }
}
