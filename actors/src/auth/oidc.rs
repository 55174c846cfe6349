//! OIDC providers whose tokens a namespace accepts, such as Auth0 or Keycloak.
//!
//! Their tokens do not name a namespace, and two namespaces may use the same provider. The request must therefore name
//! the namespace, and only that namespace's providers are considered.

use std::time::Duration;

use orama_proto::api::auth::Issuer;
use orama_proto::invocation::Principal;
use orama_proto::limits::ISSUERS_PER_NAMESPACE;
use orama_proto::{ApiError, ErrorCode, Namespace, RequestId, Timestamp};
use tokio::time::sleep;

use super::Auth;
use super::access_rules::{Rule, rules};
use super::identity::{OidcRejection, OidcToken};

const NAME_MAX_BYTES: usize = 32;
/// The maximum size of an issuer's URL, audience and JWKS URL.
const TEXT_MAX_BYTES: usize = 1024;
/// The shortest and the longest pause between two checks of the token behind an open connection.
const RECHECK_MIN: Duration = Duration::from_secs(1);
const RECHECK_MAX: Duration = Duration::from_secs(60);

impl Rule for Issuer {
    const PREFIX: &str = "issuer.";
    const PLURAL: &str = "issuers";
    const MAX: usize = ISSUERS_PER_NAMESPACE;

    fn key(&self) -> &str {
        &self.name
    }
}

impl Auth {
    pub fn issuers(&self, namespace: &Namespace) -> Vec<Issuer> {
        rules(&self.meta, namespace)
    }

    /// Adds an issuer, or replaces the issuer with the same name. Its keys are fetched once, to detect mistakes early.
    /// `authorize` runs after that, because the caller decides how long it takes.
    pub async fn put_issuer(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        mut issuer: Issuer,
        authorize: impl Future<Output = Result<(), ApiError>>,
    ) -> Result<(), ApiError> {
        let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        if !(1..=NAME_MAX_BYTES).contains(&issuer.name.len())
            || !issuer.name.chars().all(is_allowed)
        {
            return Err(ApiError::validation(format!(
                "name must have 1 to {NAME_MAX_BYTES} lower-case letters, digits and hyphens"
            )));
        }
        check_text("issuer", &issuer.issuer)?;
        check_text("audience", &issuer.audience)?;
        issuer.audience_claim.take_if(|claim| claim == "aud");
        if let Some(claim) = &issuer.audience_claim {
            check_text("audience_claim", claim)?;
        }
        let address = match issuer.jwks_uri.take() {
            Some(address) => address,
            None => {
                let discovery = self.issuer_keys.discover(namespace, &issuer.issuer).await;
                discovery.map_err(|reason| {
                    ApiError::validation(format!("the issuer's keys cannot be found: {reason}"))
                })?
            }
        };
        check_text("jwks_uri", &address)?;
        let keys = self.issuer_keys.fetch(namespace, &address).await;
        keys.map_err(|reason| {
            ApiError::validation(format!("the issuer's keys cannot be used: {reason}"))
        })?;
        issuer.jwks_uri = Some(address);
        authorize.await?;
        self.put_rule(request_id, namespace, &issuer).await
    }

    pub async fn delete_issuer(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        name: &str,
    ) -> Result<(), ApiError> {
        self.delete_rule::<Issuer>(request_id, namespace, name)
            .await
    }

    /// Like [`Self::authenticate_confirmed`], but also accepts tokens of the namespace's OIDC providers. May fetch the
    /// provider's JWKS.
    ///
    /// # Errors
    /// `UNAUTHORIZED`; `SERVICE_UNAVAILABLE` when it is not known whether the credential is valid.
    pub async fn authenticate_in(
        &self,
        namespace: Option<&Namespace>,
        credential: &str,
    ) -> Result<Principal, ApiError> {
        let Some(token) = OidcToken::parse(credential) else {
            return self.authenticate_confirmed(credential).await;
        };
        let namespace = namespace.ok_or_else(|| {
            let text = "invalid API key or token: for a token of an OIDC provider, the path, the host or \
             `?namespace=` must name the namespace";
            ApiError::new(ErrorCode::Unauthorized, text)
        })?;
        let namespace = &self.meta.bind(namespace.clone());
        let issuers = self.issuers(namespace);
        let (issuer, address) = issuer_of(&token, &issuers, namespace)?;
        let keys = &self.issuer_keys;
        let (cached, is_due) = keys.cached(namespace, address).unwrap_or_default();
        let mut result = token.verify(issuer, &cached, Timestamp::now().secs());
        // If tokens have no `kid`, a wrong signature is the only sign of a new key.
        let key_may_be_new = matches!(
            result,
            Err(OidcRejection::UnknownKey | OidcRejection::Signature)
        );
        if key_may_be_new || (is_due && result.is_ok()) {
            keys.refresh(namespace, address, &issuers).await;
            let (cached, _) = keys.cached(namespace, address).ok_or_else(|| {
                let text = format!(
                    "the keys of the issuer {} cannot be fetched now",
                    issuer.name
                );
                ApiError::new(ErrorCode::ServiceUnavailable, text).caused_by_tenant()
            })?;
            result = token.verify(issuer, &cached, Timestamp::now().secs());
        }
        match result {
            Ok((subject, claims)) => Ok(Principal::Jwt {
                namespace: namespace.clone(),
                subject,
                claims,
            }),
            Err(rejection @ OidcRejection::Audience) => {
                let claim = issuer.audience_claim();
                let parties = token.parties();
                let text = format!(
                    "{rejection}: the claim `{claim}` is compared, and the token has {parties}"
                );
                Err(ApiError::new(ErrorCode::Unauthorized, text))
            }
            Err(rejection) => Err(rejection.into()),
        }
    }

    /// Waits until this OIDC token stops authenticating `subject` because its provider was removed or changed, or
    /// withdrew the key. Expiry is ignored. Never returns for other kinds of credentials.
    pub async fn oidc_token_rejected(
        &self,
        namespace: &Namespace,
        credential: &str,
        subject: &str,
    ) -> ApiError {
        if OidcToken::parse(credential).is_none() {
            return std::future::pending().await;
        }
        let mut changes = self.meta.changes();
        let mut withdrawals = self.issuer_keys.withdrawals();
        let mut verified_with = None;
        loop {
            // Verifying a signature is expensive, so skip it while the provider and the key are unchanged.
            let current = self.provider_and_key(namespace, credential);
            if current.is_none() || current != verified_with {
                match Box::pin(self.authenticate_in(Some(namespace), credential)).await {
                    Ok(principal) if principal.jwt_subject() != subject => {
                        return ApiError::new(
                            ErrorCode::Unauthorized,
                            "the token now has another subject",
                        );
                    }
                    Err(error) if !error.credential_expired => return error,
                    _ => verified_with = current,
                }
            }
            sleep(RECHECK_MIN).await;
            tokio::select! {
                Ok(()) = changes.changed() => {}
                Ok(()) = withdrawals.changed() => {}
                // Also recheck periodically, because otherwise only requests refresh the JWKS.
                () = sleep(RECHECK_MAX) => {}
            }
        }
    }

    /// The provider's settings and the fingerprint of the key that would verify a token now. `None` if either is
    /// missing, or if it is time to fetch the keys.
    fn provider_and_key(
        &self,
        namespace: &Namespace,
        credential: &str,
    ) -> Option<(Issuer, Vec<u8>)> {
        let token = OidcToken::parse(credential)?;
        let issuers = self.issuers(namespace);
        let (issuer, address) = issuer_of(&token, &issuers, namespace).ok()?;
        let (keys, is_due) = self.issuer_keys.cached(namespace, address)?;
        let key = token.key(&keys).ok().filter(|_| !is_due)?;
        Some((issuer.clone(), key.fingerprint.clone()))
    }
}

/// The issuer that a token names, and its JWKS URL. One provider may be configured with several audiences.
fn issuer_of<'a>(
    token: &OidcToken<'_>,
    issuers: &'a [Issuer],
    namespace: &Namespace,
) -> Result<(&'a Issuer, &'a str), ApiError> {
    let candidates = issuers.iter().filter(|issuer| token.is_from(issuer));
    let issuer = candidates
        .min_by_key(|issuer| !token.is_for(issuer))
        .ok_or_else(|| {
            let text = format!(
                "invalid API key or token: its issuer is not configured for namespace {namespace}; the token has {}",
                token.parties()
            );
            ApiError::new(ErrorCode::Unauthorized, text)
        })?;
    Ok((issuer, issuer.jwks_uri.as_deref().unwrap_or_default()))
}

fn check_text(field: &str, text: &str) -> Result<(), ApiError> {
    if text.trim() != text {
        Err(ApiError::validation(format!(
            "{field} must not begin or end with white space"
        )))
    } else if (1..=TEXT_MAX_BYTES).contains(&text.len()) {
        Ok(())
    } else {
        Err(ApiError::validation(format!(
            "{field} must have 1 to {TEXT_MAX_BYTES} bytes"
        )))
    }
}
