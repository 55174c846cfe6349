//! Credentials: API keys, end users' JWTs, OIDC tokens, wallets, the admin token and operators' tokens.
//!
//! They depend on the platform keys: a pepper for hashing credentials, and the signing keys. These are replicated,
//! wrapped by the master key, so that all nodes accept the same credentials.

mod api_key;
mod headers;
mod jwt;
mod keys;
mod oidc_token;
pub(crate) mod operator_token;
mod passwords;
mod sign_in_message;
#[cfg(test)]
mod tests;
mod token_grant;
mod token_keys;
mod wallet;
mod wallet_tokens;

pub use api_key::mask_key;
pub use token_grant::{TokenGrant, TokenRevoked};

pub(crate) use api_key::{new_key, new_key_id};
pub(crate) use keys::PlatformKeys;
pub(crate) use oidc_token::{IssuerKey, OidcRejection, OidcToken};
pub(crate) use passwords::{PasswordError, Passwords};
pub(crate) use sign_in_message::SignInMessage;
pub(crate) use wallet::Wallet;
pub(crate) use wallet_tokens::RefreshToken;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use orama_proto::api::WhoAmI;
use orama_proto::api::signing::SigningKeyInfo;
use orama_proto::command::ApiKeyRecord;
use orama_proto::credentials::{OperatorRecord, Revocations, Signed};
use orama_proto::invocation::{KEY_CLAIM, Principal};
use orama_proto::limits::CREDENTIAL_MAX_BYTES;
use orama_proto::{ApiError, ErrorCode, KeyLimits, Namespace, Timestamp};
use ring::hmac;
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use jwt::Claims;
pub(crate) use jwt::TokenBinding;
use token_keys::TokenKeys;

use crate::metadata::{Provenance, Standing};
use crate::secrets::vault::VaultError;

/// The purpose of the hashes of limited API keys.
const LIMITED_KEY: &str = "limited key";

/// Why a credential is rejected. A client learns no more than this.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
enum Rejection {
    #[error("invalid API key or token")]
    Invalid,
    #[error("the API key or token has expired")]
    Expired,
}

impl From<Rejection> for ApiError {
    fn from(rejection: Rejection) -> Self {
        Self {
            credential_expired: rejection == Rejection::Expired,
            ..Self::new(ErrorCode::Unauthorized, rejection.to_string())
        }
    }
}

/// The metadata that checking a credential needs.
pub(crate) trait Directory {
    fn api_key(&self, hash: &[u8; 32]) -> Option<Arc<ApiKeyRecord>>;
    fn has_key(&self, namespace: &Namespace, id: &str) -> bool;
    fn operator(&self, hash: &[u8; 32]) -> Option<Arc<OperatorRecord>>;
    /// Reads when the namespace was created and what it has revoked, if it exists.
    fn read_issuer<T>(
        &self,
        namespace: &Namespace,
        read: impl FnOnce(Timestamp, &Revocations) -> T,
    ) -> Option<T>;
}

impl Directory for orama_cluster::MetaStore {
    fn api_key(&self, hash: &[u8; 32]) -> Option<Arc<ApiKeyRecord>> {
        orama_cluster::MetaStore::api_key(self, hash)
    }
    fn has_key(&self, namespace: &Namespace, id: &str) -> bool {
        self.has_api_key(namespace, id)
    }
    fn operator(&self, hash: &[u8; 32]) -> Option<Arc<OperatorRecord>> {
        self.operator_by_hash(hash)
    }
    fn read_issuer<T>(
        &self,
        namespace: &Namespace,
        read: impl FnOnce(Timestamp, &Revocations) -> T,
    ) -> Option<T> {
        orama_cluster::MetaStore::read_issuer(self, namespace, read)
    }
}

/// Checks and creates credentials.
pub(crate) struct Identity {
    pepper: hmac::Key,
    /// Hashes of the admin tokens. There are several during a rotation.
    admin: Vec<[u8; 32]>,
    tokens: TokenKeys,
}

/// Why a node cannot check credentials.
#[derive(Debug, thiserror::Error)]
pub(crate) enum IdentityError {
    #[error("ORAMA_ADMIN_TOKEN must have 1 to {CREDENTIAL_MAX_BYTES} bytes")]
    AdminToken,
    #[error("the cluster's signing key is not usable")]
    SigningKey,
    #[error(transparent)]
    Vault(#[from] VaultError),
}

impl Identity {
    pub(crate) fn new(keys: &PlatformKeys, admin_tokens: &str) -> Result<Self, IdentityError> {
        let tokens = || admin_tokens.split_whitespace();
        if tokens().next().is_none() || tokens().any(|token| token.len() > CREDENTIAL_MAX_BYTES) {
            return Err(IdentityError::AdminToken);
        }
        let pepper = hmac::Key::new(hmac::HMAC_SHA256, keys.pepper());
        let admin = tokens().map(|token| keyed_hash(&pepper, token)).collect();
        Ok(Self {
            admin,
            pepper,
            tokens: TokenKeys::new(keys)?,
        })
    }

    /// An identity that neither accepts nor signs tokens.
    pub(crate) fn without_token_keys(&self) -> Self {
        Self {
            pepper: self.pepper.clone(),
            admin: self.admin.clone(),
            tokens: TokenKeys::default(),
        }
    }

    /// Checks a credential. A text with exactly two dots is a token; anything else is the admin token, an
    /// operator's token or an API key.
    ///
    /// # Errors
    /// `UNAUTHORIZED`, the same for every reason but expiry.
    pub(crate) fn authenticate(
        &self,
        directory: &impl Directory,
        credential: &str,
    ) -> Result<Principal, ApiError> {
        if credential.is_empty() || credential.len() > CREDENTIAL_MAX_BYTES {
            return Err(unauthorized());
        }
        let token = looks_like_token(credential).then(|| self.tokens.check(credential));
        if let Some(Err(Rejection::Expired)) = token {
            return Err(Rejection::Expired.into());
        }
        if let Some(Ok((mut claims, _))) = token {
            let name = Namespace::parse(&claims.namespace).map_err(|_| unauthorized())?;
            let created_at = match &claims.binding {
                Some(binding) => Some(binding.born),
                None => directory.read_issuer(&name, |created_at, _| created_at),
            };
            let namespace = name.bound_to(created_at.ok_or_else(unauthorized)?);
            if standing(directory, &namespace, &claims) != Standing::Valid {
                return Err(unauthorized());
            }
            let limits = claims.binding.as_ref().map(TokenBinding::key_limits);
            if limits.is_some_and(KeyLimits::have_expired) {
                return Err(Rejection::Expired.into());
            }
            if let Some(key_id) = claims.binding.and_then(|binding| binding.key_id) {
                claims.custom.insert(KEY_CLAIM.to_owned(), key_id);
            }
            return Ok(Principal::Jwt {
                namespace,
                subject: claims.sub,
                claims: claims.custom,
            });
        }
        // One keyed hash serves both comparisons, and comparing hashes gives
        // away neither the length of the operator's token nor where it differs.
        let hash = self.hash(credential);
        if self.is_admin_hash(&hash) {
            return Ok(Principal::Admin);
        }
        if operator_token::is_well_formed(credential) {
            return authenticate_operator(directory, credential);
        }
        let limited = || directory.api_key(&self.mac(LIMITED_KEY, credential.as_bytes()));
        match directory.api_key(&hash).or_else(limited) {
            Some(key) if key.limits().have_expired() => Err(Rejection::Expired.into()),
            Some(key) => Ok(Principal::ApiKey {
                namespace: key.namespace.clone(),
                key_id: key.id.clone(),
            }),
            None => Err(unauthorized()),
        }
    }

    fn is_admin_hash(&self, hash: &[u8; 32]) -> bool {
        self.admin.iter().any(|admin| hash.ct_eq(admin).into())
    }

    fn is_admin_token(&self, text: &str) -> bool {
        self.is_admin_hash(&self.hash(text))
    }

    /// Like [`Self::authenticate`], but retries after `confirm` if the credential may have just been created on another
    /// node. `current` returns the node's identity, which catching up may replace.
    ///
    /// # Errors
    /// `UNAUTHORIZED`, or the error of `confirm`.
    pub(crate) async fn authenticate_confirmed<F>(
        current: impl Fn() -> Arc<Self>,
        directory: &impl Directory,
        credential: &str,
        confirm: impl FnOnce() -> F,
    ) -> Result<Principal, ApiError>
    where
        F: Future<Output = Result<(), ApiError>>,
    {
        // This comes first: a change that arrives between the two checks must not make a valid credential look old.
        let may_be_new = current().may_be_new(directory, credential);
        match current().authenticate(directory, credential) {
            Err(error) if may_be_new && !error.credential_expired => {
                confirm().await?;
                current().authenticate(directory, credential)
            }
            result => result,
        }
    }

    /// Whether a credential may depend on something that this node does not know yet: an API key, operator,
    /// namespace, signing key or epoch. It is false for malformed credentials, wrong signatures and wrong admin tokens.
    fn may_be_new(&self, directory: &impl Directory, credential: &str) -> bool {
        if credential.len() > CREDENTIAL_MAX_BYTES {
            return false;
        }
        if !looks_like_token(credential) {
            return api_key::is_well_formed(credential)
                || operator_token::is_well_formed(credential);
        }
        let Some(claims) = self.tokens.verify(credential) else {
            return self.tokens.lacks_key_of(credential);
        };
        Namespace::parse(&claims.namespace)
            .is_ok_and(|namespace| standing(directory, &namespace, &claims) == Standing::Ahead)
    }

    /// The hash under which an API key is stored. A limited key is hashed differently, so that releases without key
    /// limits never find it in a backup.
    pub(crate) fn key_hash(&self, key: &str, limits: KeyLimits) -> [u8; 32] {
        if limits == KeyLimits::NONE {
            self.hash(key)
        } else {
            self.mac(LIMITED_KEY, key.as_bytes())
        }
    }

    /// Computes a MAC for a purpose. UTF-8 never contains 0xFF, so it cannot collide with a credential's
    /// [`Self::hash`].
    fn mac(&self, purpose: &str, bytes: &[u8]) -> [u8; 32] {
        let mut mac = hmac::Context::with_key(&self.pepper);
        for part in [purpose.as_bytes(), &[0xFF], bytes] {
            mac.update(part);
        }
        let mut out = [0; 32];
        out.copy_from_slice(mac.sign().as_ref());
        out
    }

    /// The keyed hash of a credential.
    pub(crate) fn hash(&self, credential: &str) -> [u8; 32] {
        keyed_hash(&self.pepper, credential)
    }

    /// The valid proofs of a text, newest first. They rotate with the token keys. The pepper stands in for the
    /// original key.
    pub(crate) fn proofs<'a>(&'a self, text: &'a str) -> impl Iterator<Item = [u8; 32]> + 'a {
        self.tokens.verifying().map(move |key| {
            if key.info.is_original() {
                self.hash(text)
            } else {
                keyed_hash(&key.mac, text)
            }
        })
    }

    /// Signs a token for an end user of the namespace.
    ///
    /// # Errors
    /// `VALIDATION_FAILED` naming the limit that is broken.
    pub(crate) fn mint(
        &self,
        namespace: &Namespace,
        binding: TokenBinding,
        subject: &str,
        custom: BTreeMap<String, String>,
        ttl: Duration,
    ) -> Result<Zeroizing<String>, ApiError> {
        let key = self.tokens.active()?;
        key.jwt.mint(namespace, binding, subject, custom, ttl)
    }

    /// The public keys that still verify tokens, as a JWK set.
    pub(crate) fn jwks(&self) -> serde_json::Value {
        let keys: Vec<_> = self.tokens.verifying().map(|key| key.jwt.jwk()).collect();
        serde_json::json!({ "keys": keys })
    }

    /// The keys that still verify tokens, newest first.
    pub(crate) fn token_keys(&self) -> impl Iterator<Item = &SigningKeyInfo> {
        self.tokens.verifying().map(|key| &key.info)
    }

    /// The claims of a valid token, for its bearer.
    pub(crate) fn describe_token(&self, token: &str) -> Option<WhoAmI> {
        if token.len() > CREDENTIAL_MAX_BYTES {
            return None;
        }
        let claims = self.tokens.verify(token)?;
        Some(WhoAmI {
            authenticated: true,
            method: "jwt".to_owned(),
            namespace: Some(claims.namespace),
            subject: Some(claims.sub),
            issuer: Some(claims.iss),
            audience: Some(claims.aud),
            issued_at: Some(claims.iat),
            not_before: Some(claims.nbf),
            expires_at: Some(claims.exp),
            ..WhoAmI::default()
        })
    }
}

fn authenticate_operator(directory: &impl Directory, token: &str) -> Result<Principal, ApiError> {
    let operator = directory
        .operator(&operator_token::hash(token))
        .ok_or_else(unauthorized)?;
    if operator.expires_at.is_some_and(|at| at <= Timestamp::now()) {
        return Err(Rejection::Expired.into());
    }
    Ok(Principal::Operator {
        name: operator.name.clone(),
        scopes: operator.scopes.clone(),
    })
}

/// Whether the namespace of a token accepts it. A namespace or API key that is missing here may just have been created.
///
/// A token whose subject is the namespace has management rights, so it must be bound to an API key. Releases before
/// 0.2.3 issued such tokens without a binding, even to an end user with that name, so those are rejected.
fn standing(directory: &impl Directory, namespace: &Namespace, claims: &Claims) -> Standing {
    let binding = claims.binding.as_ref();
    let key_id = binding.and_then(|binding| binding.key_id.as_deref());
    if key_id.is_none() && claims.sub == namespace.as_str() {
        return Standing::Revoked;
    }
    if key_id.is_some_and(|id| !directory.has_key(namespace, id)) {
        return Standing::Ahead;
    }
    let standing = directory.read_issuer(namespace, |created_at, revocations| match binding {
        Some(binding) if binding.born == created_at => {
            binding.provenance.standing(revocations, Signed::Tokens)
        }
        Some(_) => Standing::Ahead,
        None if claims.iat + jwt::LEEWAY_SECS >= created_at.secs() => {
            Provenance::default().standing(revocations, Signed::Tokens)
        }
        None => Standing::Revoked,
    });
    standing.unwrap_or(Standing::Ahead)
}

fn keyed_hash(key: &hmac::Key, text: &str) -> [u8; 32] {
    let mut out = [0; 32];
    out.copy_from_slice(hmac::sign(key, text.as_bytes()).as_ref());
    out
}

fn looks_like_token(credential: &str) -> bool {
    credential.bytes().filter(|b| *b == b'.').count() == 2
}

fn unauthorized() -> ApiError {
    Rejection::Invalid.into()
}
