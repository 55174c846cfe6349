//! Tokens of named operators: `op_` and 32 random bytes as base64url.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::digest;
use zeroize::Zeroizing;

use crate::secrets::vault::random;

const PREFIX: &str = "op_";
const RANDOM_BYTES: usize = 32;
const ENCODED_CHARS: usize = (RANDOM_BYTES * 4).div_ceil(3);

pub(crate) fn new_token() -> Zeroizing<String> {
    let secret = Zeroizing::new(random::bytes::<RANDOM_BYTES>());
    let text = Zeroizing::new(URL_SAFE_NO_PAD.encode(secret.as_slice()));
    Zeroizing::new([PREFIX, text.as_str()].concat())
}

/// Whether a text has the form of an operator's token.
pub(crate) fn is_well_formed(credential: &str) -> bool {
    credential
        .strip_prefix(PREFIX)
        .is_some_and(|secret| secret.len() == ENCODED_CHARS && secret.bytes().all(is_base64url))
}

/// The hash under which a token is stored. It needs no key, because the token is too random to guess.
pub(crate) fn hash(token: &str) -> [u8; 32] {
    let mut out = [0; 32];
    out.copy_from_slice(digest::digest(&digest::SHA256, token.as_bytes()).as_ref());
    out
}

/// Whether a text contains an operator's token as a whole word. An application's own credential may have the prefix
/// somewhere in its random part, and must not be mistaken for one.
pub(crate) fn occurs_in(text: &str) -> bool {
    text.contains(PREFIX)
        && text
            .split(|c: char| !u8::try_from(c).is_ok_and(is_base64url))
            .any(is_well_formed)
}

fn is_base64url(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_')
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn tokens_have_the_documented_form() {
        let token = new_token();
        let secret = token.strip_prefix("op_").unwrap();
        assert_eq!(URL_SAFE_NO_PAD.decode(secret).unwrap().len(), 32);
        assert!(is_well_formed(&token));
        assert_ne!(hash(&token), hash(&new_token()));
        let longer = format!("{}A", token.as_str());
        for malformed in [&token[1..], &token[..45], longer.as_str(), "op_", ""] {
            assert!(!is_well_formed(malformed), "{malformed}");
        }
    }

    #[test]
    fn the_stored_hash_is_sha_256() {
        assert_eq!(hash("abc")[..4], [0xba, 0x78, 0x16, 0xbf]);
    }

    proptest! {
        #[test]
        fn a_token_is_found_between_separators(
            before in "(\\PC{0,20}[ :=,\"é])?",
            after in "([ :;,\"é]\\PC{0,20})?",
        ) {
            let token = new_token();
            let text = [before.as_str(), token.as_str(), after.as_str()].concat();
            prop_assert!(occurs_in(&text));
        }

        #[test]
        fn the_prefix_inside_another_credential_is_not_a_token(
            text in "[A-Za-z0-9]{1,20}op_[A-Za-z0-9_-]{40,60}",
        ) {
            prop_assert!(!occurs_in(&text));
        }
    }
}
