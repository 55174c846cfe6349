//! Nonces and refresh tokens for wallet sign-in. A keyed hash proves that this cluster issued them. Issuing a nonce
//! therefore stores nothing, a forged one never reaches a database, and the sessions table holds no secret.
//!
//! A refresh token is signed with a token key, together with its namespace's epoch. Releases before 0.3.1 used the
//! pepper instead, which every backup contains. That signature is therefore accepted only for sessions that began under
//! such a release, and only until the original token key retires or the epoch changes.

use orama_proto::{ApiError, Namespace, Timestamp};
use ring::hmac;
use subtle::ConstantTimeEq;

use super::token_keys::TokenKey;
use super::wallet::from_hex;
use super::{Identity, Wallet};
use crate::secrets::vault::{hex, random};

const NONCE: &str = "nonce";
const REFRESH: &str = "refresh token";
/// Set in the first byte of a nonce, and so of its session's id, unless the session is old enough for the pepper.
const UPGRADED: u8 = 0x80;

/// The contents of a valid nonce.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Nonce {
    /// The id of the session that it starts. Session ids are unique, so a nonce can be used only once.
    pub(crate) session: String,
    /// The expiry time, in Unix seconds.
    pub(crate) expires_at: u64,
}

/// The contents of a valid refresh token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RefreshToken {
    pub(crate) namespace: Namespace,
    pub(crate) session: String,
    /// How often the session had been refreshed when the token was made.
    pub(crate) generation: u32,
}

impl RefreshToken {
    /// The contents of a text in the form of a refresh token. They are unverified.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (body, _) = text.strip_prefix("rt_")?.rsplit_once('_')?;
        let mut parts = body.split('_');
        Some(Self {
            namespace: Namespace::parse(parts.next()?).ok()?,
            session: parts.next()?.to_owned(),
            generation: parts.next()?.parse().ok()?,
        })
    }

    fn began_before_upgrade(&self) -> bool {
        from_hex::<16>(&self.session).is_some_and(|id| id[0] & UPGRADED == 0)
    }

    fn body(&self) -> String {
        format!("rt_{}_{}_{}", self.namespace, self.session, self.generation)
    }
}

impl Identity {
    /// A nonce in hex: 5 bytes of expiry time with the flag [`UPGRADED`], 11 random bytes, and a 16-byte MAC over
    /// these, the namespace and the wallet.
    pub(crate) fn new_nonce(
        &self,
        namespace: &Namespace,
        wallet: &Wallet,
        expires_at: u64,
    ) -> String {
        let mut body = random::bytes::<16>();
        body[..5].copy_from_slice(&expires_at.to_be_bytes()[3..]);
        body[0] |= UPGRADED;
        hex(&body) + &hex(&self.nonce_mac(namespace, wallet, &body)[..16])
    }

    /// Decodes a nonce, if it was issued for this namespace and wallet.
    pub(crate) fn read_nonce(
        &self,
        namespace: &Namespace,
        wallet: &Wallet,
        nonce: &str,
    ) -> Option<Nonce> {
        let bytes = from_hex::<32>(nonce)?;
        let (body, mac) = bytes.split_at(16);
        let is_authentic = self.nonce_mac(namespace, wallet, body)[..16].ct_eq(mac);
        bool::from(is_authentic).then(|| Nonce {
            session: hex(body),
            expires_at: body[1..5]
                .iter()
                .fold(u64::from(body[0] & !UPGRADED), |expires_at, byte| {
                    expires_at << 8 | u64::from(*byte)
                }),
        })
    }

    fn nonce_mac(&self, namespace: &Namespace, wallet: &Wallet, body: &[u8]) -> [u8; 32] {
        let text = format!("{namespace} {} {}", wallet.subject(), hex(body));
        self.mac(NONCE, text.as_bytes())
    }

    /// `rt_NAMESPACE_SESSION_GENERATION_HASH`.
    pub(crate) fn write_refresh_token(
        &self,
        token: &RefreshToken,
        epoch: Timestamp,
    ) -> Result<String, ApiError> {
        let body = token.body();
        let mac = hex(refresh_mac(self.tokens.active()?, &body, epoch).as_ref());
        Ok(format!("{body}_{mac}"))
    }

    /// Decodes a refresh token, if it is valid in `epoch`, the current token epoch of the namespace that it names.
    pub(crate) fn read_refresh_token(&self, text: &str, epoch: Timestamp) -> Option<RefreshToken> {
        let token = RefreshToken::parse(text)?;
        let (body, mac) = text.rsplit_once('_')?;
        let mac = from_hex::<32>(mac)?;
        let matches = |expected: &[u8]| bool::from(expected.ct_eq(mac.as_slice()));
        let may_use_pepper = token.began_before_upgrade() && epoch == Timestamp(0);
        let is_authentic = self.tokens.verifying().any(|key| {
            matches(refresh_mac(key, body, epoch).as_ref())
                || (may_use_pepper
                    && key.info.is_original()
                    && matches(self.mac(REFRESH, body.as_bytes()).as_slice()))
        });
        is_authentic.then_some(token)
    }
}

fn refresh_mac(key: &TokenKey, body: &str, epoch: Timestamp) -> hmac::Tag {
    hmac::sign(&key.mac, format!("{} {body}", epoch.0).as_bytes())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use orama_proto::credentials::Signed;
    use proptest::prelude::*;

    use super::super::PlatformKeys;
    use super::*;

    /// Replaces one character of the text.
    fn tampered(text: &str, position: prop::sample::Index) -> String {
        let mut bytes = text.as_bytes().to_vec();
        let byte = &mut bytes[position.index(text.len())];
        *byte = if *byte == b'0' { b'1' } else { b'0' };
        String::from_utf8(bytes).unwrap()
    }

    const FIRST_EPOCH: Timestamp = Timestamp(0);

    fn identity(keys: &PlatformKeys) -> Identity {
        Identity::new(keys, "operator").unwrap()
    }

    fn begin_session(identity: &Identity) -> RefreshToken {
        let namespace = Namespace::parse("shop").unwrap();
        let wallet = Wallet::Ethereum([1; 20]);
        let nonce = identity.new_nonce(&namespace, &wallet, 1);
        RefreshToken {
            session: identity
                .read_nonce(&namespace, &wallet, &nonce)
                .unwrap()
                .session,
            namespace,
            generation: 0,
        }
    }

    fn signed_with_pepper(identity: &Identity, token: &RefreshToken) -> String {
        let body = format!("rt_shop_{}_0", token.session);
        format!("{body}_{}", hex(&identity.mac(REFRESH, body.as_bytes())))
    }

    #[test]
    fn keys_in_a_backup_sign_for_no_session_that_began_after_the_upgrade() {
        let keys = PlatformKeys::generate();
        let cluster = identity(&keys);
        let backup = identity(&keys.for_backup());
        let token = begin_session(&cluster);
        let with_token_key = backup.write_refresh_token(&token, FIRST_EPOCH).unwrap();
        for text in [signed_with_pepper(&backup, &token), with_token_key] {
            assert_eq!(cluster.read_refresh_token(&text, FIRST_EPOCH), None);
        }
    }

    #[test]
    fn older_session_works_until_the_original_key_retires_unless_it_is_refreshed() {
        let mut keys = PlatformKeys::generate();
        let token = RefreshToken {
            session: hex(&[!UPGRADED; 16]),
            ..begin_session(&identity(&keys))
        };
        let is_valid = |keys: &PlatformKeys, text: &str, epoch| {
            identity(keys).read_refresh_token(text, epoch).is_some()
        };
        let old = signed_with_pepper(&identity(&keys), &token);
        assert!(!is_valid(&keys, &old, Timestamp(1)));
        assert!(!is_valid(&keys.clone().restored(), &old, FIRST_EPOCH));

        let hour = Duration::from_secs(3600);
        let mut past_retirement = keys.clone();
        keys.rotate(Signed::Tokens, Timestamp::now(), hour).unwrap();
        assert!(is_valid(&keys, &old, FIRST_EPOCH));
        // As the manual warns, a backup can sign for such a session until the key retires.
        let from_backup = signed_with_pepper(&identity(&keys.for_backup()), &token);
        assert_eq!(from_backup, old);

        past_retirement
            .rotate(Signed::Tokens, Timestamp::ago(2 * hour), hour)
            .unwrap();
        let refreshed = identity(&past_retirement)
            .write_refresh_token(&token, FIRST_EPOCH)
            .unwrap();
        assert!(!is_valid(&past_retirement, &old, FIRST_EPOCH));
        assert!(is_valid(&past_retirement, &refreshed, FIRST_EPOCH));
        assert!(!is_valid(&past_retirement, &refreshed, Timestamp(1)));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn tampered_nonces_and_refresh_tokens_are_rejected(
            expires_at in 0..1u64 << 39,
            generation: u32,
            position: prop::sample::Index,
        ) {
            let identity = identity(&PlatformKeys::generate());
            let [shop, other] = ["shop", "other"].map(|name| Namespace::parse(name).unwrap());
            let wallet = Wallet::Ethereum([1; 20]);
            let text = identity.new_nonce(&shop, &wallet, expires_at);
            let nonce = identity.read_nonce(&shop, &wallet, &text).unwrap();
            prop_assert_eq!(nonce.expires_at, expires_at);
            prop_assert_eq!(identity.read_nonce(&other, &wallet, &text), None);
            prop_assert_eq!(identity.read_nonce(&shop, &Wallet::Ethereum([2; 20]), &text), None);
            prop_assert_eq!(identity.read_nonce(&shop, &wallet, &tampered(&text, position)), None);

            let token = RefreshToken { namespace: shop, session: nonce.session, generation };
            let text = identity.write_refresh_token(&token, FIRST_EPOCH).unwrap();
            prop_assert_eq!(identity.read_refresh_token(&text, FIRST_EPOCH), Some(token));
            prop_assert_eq!(identity.read_refresh_token(&tampered(&text, position), FIRST_EPOCH), None);
        }
    }
}
