//! The keys that sign and verify tokens: the active key, and earlier keys until they retire.

use orama_proto::ApiError;
use orama_proto::api::signing::SigningKeyInfo;
use orama_proto::credentials::Signed;
use ring::hmac;

use super::IdentityError;
use super::jwt::{Claims, KEY_ID_BYTES, Tokens};
use super::wallet::from_hex;
use super::{PlatformKeys, Rejection};
use crate::errors;

pub(super) struct TokenKey {
    pub(super) info: SigningKeyInfo,
    pub(super) jwt: Tokens,
    /// Signs the refresh tokens of wallet sessions, and the proofs of uploads.
    pub(super) mac: hmac::Key,
}

/// Newest first. Empty on a node that cannot unwrap the cluster's keys.
#[derive(Default)]
pub(super) struct TokenKeys(Vec<TokenKey>);

impl TokenKeys {
    pub(super) fn new(keys: &PlatformKeys) -> Result<Self, IdentityError> {
        let mut derived = Vec::new();
        for key in keys.signing_keys(Signed::Tokens) {
            let jwt = Tokens::new(key.secret.as_slice())?;
            let secret = hmac::Key::new(hmac::HMAC_SHA256, key.secret.as_slice());
            let mac = hmac::sign(&secret, b"refresh tokens");
            derived.push(TokenKey {
                info: SigningKeyInfo {
                    kind: Signed::Tokens,
                    id: jwt.kid.clone(),
                    created_at: key.created_at,
                    retires_at: key.retires_at,
                },
                jwt,
                mac: hmac::Key::new(hmac::HMAC_SHA256, mac.as_ref()),
            });
        }
        Ok(Self(derived))
    }

    /// The key that signs.
    pub(super) fn active(&self) -> Result<&TokenKey, ApiError> {
        let begun = self.verifying().find(|key| !key.info.is_pending());
        // This node's clock may be behind that of the node that retired all other keys.
        begun.or(self.0.first()).ok_or_else(errors::no_signing_key)
    }

    /// The keys that have not retired.
    pub(super) fn verifying(&self) -> impl Iterator<Item = &TokenKey> {
        self.0.iter().filter(|key| !key.info.is_retired())
    }

    /// The claims of a token, and the key that signed it.
    pub(super) fn check(&self, token: &str) -> Result<(Claims, &TokenKey), Rejection> {
        let key = match self.0.as_slice() {
            // Verifying compares the key id too, so the usual case parses the header only once.
            [only] => Some(only),
            _ => key_id(token).and_then(|id| self.verifying().find(|key| key.info.id == id)),
        };
        let key = key.ok_or(Rejection::Invalid)?;
        Ok((key.jwt.check(token)?, key))
    }

    pub(super) fn verify(&self, token: &str) -> Option<Claims> {
        self.check(token).ok().map(|(claims, _)| claims)
    }

    /// Whether a token names a key that this node does not know, and that a rotation may have just added.
    pub(super) fn lacks_key_of(&self, token: &str) -> bool {
        key_id(token).is_some_and(|id| self.0.iter().all(|key| key.info.id != id))
    }
}

/// The unverified id of the key that signed a token, if it has the form of the cluster's key ids.
fn key_id(token: &str) -> Option<String> {
    let header = jsonwebtoken::decode_header(token).ok()?;
    header
        .kid
        .filter(|id| from_hex::<KEY_ID_BYTES>(id).is_some())
}
