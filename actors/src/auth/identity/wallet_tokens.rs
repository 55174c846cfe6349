//! Nonces and refresh tokens for wallet sign-in. A keyed hash proves that this cluster issued them. Issuing a nonce
//! therefore stores nothing, a forged one never reaches a database, and the sessions table holds no secret.

use orama_proto::Namespace;
use subtle::ConstantTimeEq;

use super::wallet::from_hex;
use super::{Identity, Wallet};
use crate::secrets::vault::{hex, random};

const NONCE: &str = "nonce";
const REFRESH: &str = "refresh token";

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

impl Identity {
    /// A nonce in hex: 5 bytes of expiry time, 11 random bytes, and a 16-byte MAC over these, the namespace and the
    /// wallet.
    pub(crate) fn new_nonce(
        &self,
        namespace: &Namespace,
        wallet: &Wallet,
        expires_at: u64,
    ) -> String {
        let mut body = random::bytes::<16>();
        body[..5].copy_from_slice(&expires_at.to_be_bytes()[3..]);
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
            expires_at: body[..5]
                .iter()
                .fold(0, |expires_at, byte| expires_at << 8 | u64::from(*byte)),
        })
    }

    fn nonce_mac(&self, namespace: &Namespace, wallet: &Wallet, body: &[u8]) -> [u8; 32] {
        let text = format!("{namespace} {} {}", wallet.subject(), hex(body));
        self.mac(NONCE, text.as_bytes())
    }

    /// `rt_NAMESPACE_SESSION_GENERATION_HASH`.
    pub(crate) fn write_refresh_token(&self, token: &RefreshToken) -> String {
        let RefreshToken {
            namespace,
            session,
            generation,
        } = token;
        let body = format!("rt_{namespace}_{session}_{generation}");
        format!("{body}_{}", hex(&self.mac(REFRESH, body.as_bytes())))
    }

    pub(crate) fn read_refresh_token(&self, text: &str) -> Option<RefreshToken> {
        let (body, mac) = text.rsplit_once('_')?;
        let is_authentic = self
            .mac(REFRESH, body.as_bytes())
            .ct_eq(&from_hex::<32>(mac)?);
        let mut parts = bool::from(is_authentic).then(|| body.split('_').skip(1))?;
        Some(RefreshToken {
            namespace: Namespace::parse(parts.next()?).ok()?,
            session: parts.next()?.to_owned(),
            generation: parts.next()?.parse().ok()?,
        })
    }
}

#[cfg(test)]
mod tests {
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

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn tampered_nonces_and_refresh_tokens_are_rejected(expires_at in 0..1u64 << 40, generation: u32, position: prop::sample::Index) {
            let identity = Identity::new(&PlatformKeys::generate(), "operator").unwrap();
            let [shop, other] = ["shop", "other"].map(|name| Namespace::parse(name).unwrap());
            let wallet = Wallet::Ethereum([1; 20]);
            let text = identity.new_nonce(&shop, &wallet, expires_at);
            let nonce = identity.read_nonce(&shop, &wallet, &text).unwrap();
            prop_assert_eq!(nonce.expires_at, expires_at);
            prop_assert_eq!(identity.read_nonce(&other, &wallet, &text), None);
            prop_assert_eq!(identity.read_nonce(&shop, &Wallet::Ethereum([2; 20]), &text), None);
            prop_assert_eq!(identity.read_nonce(&shop, &wallet, &tampered(&text, position)), None);

            let token = RefreshToken { namespace: shop, session: nonce.session, generation };
            let text = identity.write_refresh_token(&token);
            prop_assert_eq!(identity.read_refresh_token(&text), Some(token));
            prop_assert_eq!(identity.read_refresh_token(&tampered(&text, position)), None);
        }
    }
}
