//! Wallet sign-in: challenge, verification, refresh and logout.
//!
//! Anyone can create a wallet, and an end user's token can invoke functions that are not public. Wallet sign-in is
//! therefore disabled until the namespace's owner enables it.

use orama_proto::api::TokenResponse;
use orama_proto::api::auth::{
    Challenge, ChallengeRequest, LogoutRequest, SetWalletsRequest, VerifyRequest, WalletSession,
    WalletSettings,
};
use orama_proto::invocation::Principal;
use orama_proto::{ApiError, ErrorCode, Namespace, RequestId, Timestamp};

use super::Auth;
use super::access_rules::{Rule, rules};
use super::identity::{RefreshToken, SignInMessage, Wallet};
use super::wallet_sessions::{RefreshOutcome, Sessions};
use crate::database::SqlCaller;

const NONCE_TTL_SECS: u64 = 5 * 60;
/// The maximum number of domains per namespace, and the maximum length of a domain.
const DOMAINS_MAX: usize = 16;
const DOMAIN_MAX_BYTES: usize = 260;

impl Rule for WalletSettings {
    const PREFIX: &str = "wallets.";
    const PLURAL: &str = "settings for wallets";
    const MAX: usize = 1;

    fn key(&self) -> &str {
        ""
    }
}

/// Where a request to sign in comes from.
pub struct SignInSite<'a> {
    /// The namespace that the host name selects.
    pub namespace: Option<&'a Namespace>,
    /// The scheme and host of the page, as in `https://shop.example`, if a browser sends the request.
    pub origin: Option<&'a str>,
    /// The request's host.
    pub host: &'a str,
}

impl Auth {
    pub fn wallet_settings(&self, namespace: &Namespace) -> WalletSettings {
        rules(&self.meta, namespace).pop().unwrap_or_default()
    }

    pub async fn set_wallet_settings(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        request: SetWalletsRequest,
    ) -> Result<WalletSettings, ApiError> {
        let SetWalletsRequest {
            enabled,
            domains,
            any_site,
        } = request;
        if enabled && domains.is_empty() != any_site {
            return Err(ApiError::validation(
                "wallet sign-in needs either domains (--domain), or any_site (--any-site), with which a phishing site \
                 can ask a user to sign in too",
            ));
        }
        if domains.len() > DOMAINS_MAX || !domains.iter().all(|domain| is_domain(domain)) {
            return Err(ApiError::validation(format!(
                "domains must be hosts without a scheme or path, such as shop.example or localhost:3000, and at most {DOMAINS_MAX}"
            )));
        }
        let settings = WalletSettings { enabled, domains };
        self.put_rule(request_id, namespace, &settings).await?;
        Ok(settings)
    }

    /// Makes a nonce and the message to sign.
    pub fn challenge(
        &self,
        site: &SignInSite<'_>,
        request: ChallengeRequest,
    ) -> Result<Challenge, ApiError> {
        let namespace = site.namespace(request.namespace.as_deref(), None)?;
        let settings = self.enabled_wallets(&namespace)?;
        let wallet = wallet(&request.wallet)?;
        let chain_id = wallet.chain_id(request.chain_id.as_ref()).ok_or_else(|| {
            ApiError::validation(
                "chain_id must be a number for Ethereum, and mainnet, testnet, devnet or localnet for Solana",
            )
        })?;
        let origin = site.origin.and_then(|origin| origin.split_once("://"));
        let (scheme, domain) = match (origin, settings.domains.first()) {
            (Some((scheme @ ("http" | "https"), host)), _) if accepts(&settings, host) => {
                (scheme, host)
            }
            (_, Some(first)) => ("https", first.as_str()),
            _ if is_domain(site.host) => ("https", site.host),
            _ => {
                return Err(ApiError::validation(
                    "the Origin or Host header does not name a site",
                ));
            }
        };
        let at = |seconds: u64| Timestamp(seconds * 1_000_000);
        let now = Timestamp::now().secs();
        let expires_at = now + NONCE_TTL_SECS;
        let identity = self.credentials.current();
        let nonce = identity.new_nonce(&namespace, &wallet, expires_at);
        let message = SignInMessage {
            domain,
            wallet,
            nonce: &nonce,
            namespace: Some(namespace.clone()),
            not_before: None,
            expires_at: Some(at(expires_at)),
        };
        Ok(Challenge {
            message: message.text(scheme, &chain_id, at(now)),
            wallet: request.wallet,
            namespace: namespace.into(),
            nonce,
            purpose: request.purpose.unwrap_or_default(),
            expires_at: at(expires_at),
        })
    }

    /// Checks a signature, and begins a session.
    pub async fn sign_in(
        &self,
        request_id: &RequestId,
        site: &SignInSite<'_>,
        request: &VerifyRequest,
    ) -> Result<WalletSession, ApiError> {
        let message = request
            .message
            .as_deref()
            .map(SignInMessage::parse)
            .transpose()
            .map_err(|reason| {
                ApiError::validation(format!("message does not follow EIP-4361: {reason}"))
            })?;
        let (wallet, nonce) = match (&message, &request.wallet, &request.nonce) {
            (Some(message), _, _) => (message.wallet, message.nonce),
            (None, Some(address), Some(nonce)) => (wallet(address)?, nonce.as_str()),
            _ => {
                return Err(ApiError::validation(
                    "message, or wallet and nonce, are required",
                ));
            }
        };
        let in_message = message
            .as_ref()
            .and_then(|message| message.namespace.as_ref());
        let namespace = site.namespace(request.namespace.as_deref(), in_message)?;
        check_message(&self.enabled_wallets(&namespace)?, message.as_ref())?;
        let decoded = self
            .credentials
            .current()
            .read_nonce(&namespace, &wallet, nonce)
            .ok_or_else(|| {
                unauthorized("the nonce was not issued for this wallet and namespace")
            })?;
        if decoded.expires_at < Timestamp::now().secs() {
            return Err(unauthorized(
                "the nonce has expired: ask for a new challenge",
            ));
        }
        let signed_text = request.message.as_deref().unwrap_or(nonce);
        if !wallet.has_signed(signed_text, &request.signature) {
            return Err(unauthorized("the signature is not this wallet's"));
        }
        let subject = wallet.subject();
        // This comes first, so that its failure leaves the nonce unused.
        let token = self.access_token(request_id, &namespace, &subject).await?;
        let sessions = self.sessions(request_id, &namespace);
        if !sessions.begin(&decoded.session, &subject).await? {
            return Err(unauthorized(
                "the nonce was used before: ask for a new challenge",
            ));
        }
        let first = RefreshToken {
            namespace,
            session: decoded.session,
            generation: 0,
        };
        Ok(WalletSession {
            nonce: Some(nonce.to_owned()),
            ..self.session_tokens(token, &first, subject)?
        })
    }

    /// Exchanges a refresh token for the next tokens of its session.
    pub async fn refresh_session(
        &self,
        request_id: &RequestId,
        text: &str,
    ) -> Result<WalletSession, ApiError> {
        let mut token = self.refresh_token(text).await?;
        let sessions = self.sessions(request_id, &token.namespace);
        // The provider runs first, so that its failure leaves the refresh token valid. A reused token skips it.
        let mut access = None;
        if self.has_claims_provider(&token.namespace)
            && let Some(wallet) = sessions.wallet(&token).await?
        {
            access = Some(
                self.access_token(request_id, &token.namespace, &wallet)
                    .await?,
            );
        }
        match sessions.refresh(&token).await? {
            RefreshOutcome::Rotated(wallet) => {
                let access = match access {
                    Some(access) => access,
                    None => {
                        self.access_token(request_id, &token.namespace, &wallet)
                            .await?
                    }
                };
                token.generation = token.generation.saturating_add(1);
                let session = self.session_tokens(access, &token, wallet)?;
                // Otherwise, a refresh that overlaps a revocation would carry the session into the next epoch.
                let is_still_valid = self.read_refresh_token(&token.namespace, text).is_some();
                is_still_valid
                    .then_some(session)
                    .ok_or_else(invalid_refresh_token)
            }
            RefreshOutcome::Reused => Err(unauthorized(
                "the refresh token was used before, so its session has ended: sign in again",
            )),
            RefreshOutcome::Ended => Err(invalid_refresh_token()),
        }
    }

    /// Revokes one session, or all sessions of the caller.
    pub async fn log_out(
        &self,
        request_id: &RequestId,
        principal: &Principal,
        request: &LogoutRequest,
    ) -> Result<(), ApiError> {
        let end_user = principal.namespace().zip(principal.end_user());
        match (request.all, end_user, &request.refresh_token) {
            (true, Some((namespace, subject)), _) => {
                self.enabled_wallets(namespace)?;
                self.sessions(request_id, namespace).end_all(subject).await
            }
            (true, None, _) => Err(unauthorized("`all` needs an end user's token")),
            (false, _, Some(token)) => {
                let token = self.refresh_token(token).await?;
                self.sessions(request_id, &token.namespace)
                    .end(&token.session)
                    .await
            }
            (false, _, None) => Err(ApiError::validation("refresh_token or all is required")),
        }
    }

    /// The settings, if wallet sign-in is enabled. The error does not reveal whether the namespace exists.
    fn enabled_wallets(&self, namespace: &Namespace) -> Result<WalletSettings, ApiError> {
        // Check the namespace's state here: it is named in the request body, where the gateway does not see it.
        self.invoker.quotas.check_suspended(namespace.as_str())?;
        if self.meta.is_offline(namespace.as_str()) {
            let text = format!("namespace {namespace} is offline after a restore");
            return Err(ApiError::new(ErrorCode::Forbidden, text));
        }
        let settings = Some(self.wallet_settings(namespace));
        settings.filter(|settings| settings.enabled).ok_or_else(|| {
            let text = format!(
                "wallet sign-in is disabled for namespace {namespace}: its owner can enable it with `orama auth \
                 wallets on`"
            );
            ApiError::new(ErrorCode::Forbidden, text)
        })
    }

    async fn refresh_token(&self, text: &str) -> Result<RefreshToken, ApiError> {
        let claimed = RefreshToken::parse(text).ok_or_else(invalid_refresh_token)?;
        let mut token = self.read_refresh_token(&claimed.namespace, text);
        if token.is_none() {
            // The node that signed it may have a newer key or epoch.
            self.meta.catch_up().await?;
            token = self.read_refresh_token(&claimed.namespace, text);
        }
        let token = token.ok_or_else(invalid_refresh_token)?;
        self.enabled_wallets(&token.namespace)?;
        Ok(token)
    }

    fn read_refresh_token(&self, namespace: &Namespace, text: &str) -> Option<RefreshToken> {
        let epoch = self.meta.revocations(namespace).tokens_epoch;
        self.credentials.current().read_refresh_token(text, epoch)
    }

    fn write_refresh_token(&self, token: &RefreshToken) -> Result<String, ApiError> {
        let epoch = self.meta.revocations(&token.namespace).tokens_epoch;
        let identity = self.credentials.current();
        identity.write_refresh_token(token, epoch)
    }

    fn sessions<'a>(&'a self, request_id: &'a RequestId, namespace: &'a Namespace) -> Sessions<'a> {
        Sessions {
            sql: &self.sql,
            caller: SqlCaller::new(namespace, request_id),
        }
    }

    fn session_tokens(
        &self,
        token: TokenResponse,
        refresh: &RefreshToken,
        subject: String,
    ) -> Result<WalletSession, ApiError> {
        Ok(WalletSession {
            api_key: token.access_token.clone(),
            access_token: token.access_token,
            token_type: token.token_type,
            expires_in: token.expires_in,
            refresh_token: self.write_refresh_token(refresh)?,
            wallet: subject.clone(),
            subject,
            namespace: token.namespace,
            nonce: None,
            signature_verified: true,
        })
    }
}

impl SignInSite<'_> {
    /// The namespace that body, message and host agree on.
    fn namespace(
        &self,
        in_body: Option<&str>,
        in_message: Option<&Namespace>,
    ) -> Result<Namespace, ApiError> {
        let in_body = in_body.map(Namespace::parse).transpose()?;
        let mut candidates = [in_body.as_ref(), in_message, self.namespace]
            .into_iter()
            .flatten();
        let first = candidates
            .next()
            .ok_or_else(|| ApiError::validation("namespace is required"))?;
        match candidates.find(|other| *other != first) {
            None => Ok(first.clone()),
            Some(other) => Err(ApiError::validation(format!(
                "the request names two namespaces, {first} and {other}"
            ))),
        }
    }
}

/// Checks the site and the validity period of a signed message. `None` means that a bare nonce was signed.
fn check_message(
    settings: &WalletSettings,
    message: Option<&SignInMessage<'_>>,
) -> Result<(), ApiError> {
    let now = Timestamp::now();
    let rejection = match message {
        None if !settings.domains.is_empty() => {
            "this namespace requires a signature of the challenge's message, not the bare nonce"
        }
        Some(message) if !accepts(settings, message.domain) => {
            "the message names a site that is not this namespace's"
        }
        Some(message) if message.expires_at.is_some_and(|end| end <= now) => {
            "the message has expired"
        }
        Some(message) if message.not_before.is_some_and(|begin| begin > now) => {
            "the message is not valid yet"
        }
        _ => return Ok(()),
    };
    Err(unauthorized(rejection))
}

fn accepts(settings: &WalletSettings, domain: &str) -> bool {
    let is_listed = settings
        .domains
        .iter()
        .any(|listed| listed.eq_ignore_ascii_case(domain));
    is_listed || (settings.domains.is_empty() && is_domain(domain))
}

fn is_domain(text: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || ".-:[]".contains(c);
    (1..=DOMAIN_MAX_BYTES).contains(&text.len()) && text.chars().all(is_allowed)
}

fn wallet(address: &str) -> Result<Wallet, ApiError> {
    Wallet::parse(address).ok_or_else(|| {
        ApiError::validation(
            "wallet must be an address of Ethereum (0x and 40 hex digits) or of Solana (base58)",
        )
    })
}

fn unauthorized(message: &str) -> ApiError {
    ApiError::new(ErrorCode::Unauthorized, message)
}

fn invalid_refresh_token() -> ApiError {
    unauthorized("invalid or expired refresh token")
}
