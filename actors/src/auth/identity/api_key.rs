//! API keys: `ak_`, 18 random bytes as base64url, `:`, the namespace.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use orama_proto::{KeyLimits, Namespace};
use zeroize::Zeroizing;

use crate::secrets::vault::{hex, random};

const PREFIX: &str = "ak_";
const KEY_RANDOM_BYTES: usize = 18;
const ID_RANDOM_BYTES: usize = 6;

pub(crate) fn new_key(namespace: &Namespace) -> Zeroizing<String> {
    let secret = Zeroizing::new(random::bytes::<KEY_RANDOM_BYTES>());
    let text = Zeroizing::new(URL_SAFE_NO_PAD.encode(secret.as_slice()));
    Zeroizing::new(format!("{PREFIX}{}:{namespace}", *text))
}

/// A new public identifier: `key_`, 12 hex digits, and the limits.
pub(crate) fn new_key_id(limits: KeyLimits) -> String {
    limits.id(&format!("key_{}", hex(&random::bytes::<ID_RANDOM_BYTES>())))
}

/// Whether a text has the form of an API key.
pub(crate) fn is_well_formed(credential: &str) -> bool {
    let Some((secret, namespace)) = credential
        .strip_prefix(PREFIX)
        .and_then(|rest| rest.split_once(':'))
    else {
        return false;
    };
    let decoded = URL_SAFE_NO_PAD.decode(secret).map(Zeroizing::new);
    decoded.is_ok_and(|bytes| bytes.len() == KEY_RANDOM_BYTES)
        && Namespace::parse(namespace).is_ok()
}

/// Whether a text contains something in the form of an API key, also with the colon escaped as in a URL.
pub(super) fn occurs_in(text: &str) -> bool {
    text.match_indices(PREFIX).any(|(at, _)| {
        let rest = text[at + PREFIX.len()..].split_at_checked(KEY_RANDOM_BYTES / 3 * 4);
        rest.is_some_and(|(secret, rest)| {
            let is_base64url = |b: u8| b.is_ascii_alphanumeric() || b"-_".contains(&b);
            secret.bytes().all(is_base64url)
                && [":", "%3A", "%3a"]
                    .iter()
                    .any(|colon| rest.starts_with(colon))
        })
    })
}

/// Masks an API key for display: `ak_…last4:namespace`. Text of any other form is hidden completely.
pub fn mask_key(key: &str) -> String {
    let masked = key
        .strip_prefix(PREFIX)
        .and_then(|rest| rest.split_once(':'))
        .filter(|(secret, _)| secret.is_ascii() && secret.len() >= 16)
        .and_then(|(secret, namespace)| {
            let last = secret.get(secret.len() - 4..)?;
            Some(format!("{PREFIX}…{last}:{namespace}"))
        });
    masked.unwrap_or_else(|| "…".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_the_documented_form() {
        let ns = Namespace::parse("my-app").unwrap();
        let key = new_key(&ns);
        let (secret, namespace) = key[3..].split_once(':').unwrap();
        assert!(key.starts_with("ak_") && namespace == "my-app");
        assert_eq!(URL_SAFE_NO_PAD.decode(secret).unwrap().len(), 18);
        assert_eq!(secret.len(), 24);
        assert_ne!(*key, *new_key(&ns));
        assert!(is_well_formed(&key));
        let malformed = [&key[1..], &key[..20], "ak_", "ak_x:default", "operator"];
        assert!(malformed.iter().all(|text| !is_well_formed(text)));
        let id = new_key_id(KeyLimits::NONE);
        assert!(id.len() == 16 && id[4..].bytes().all(|b| b.is_ascii_hexdigit()));
    }

    #[test]
    fn a_masked_key_shows_four_characters() {
        assert_eq!(
            mask_key("ak_ABCDEFGHIJKLMNOPQRSTUVWX:default"),
            "ak_…UVWX:default"
        );
        for other in [
            "",
            "operator-token",
            "ak_abcd:default",
            "ak_no-namespace",
            "ak_ééééééééé:x",
        ] {
            assert_eq!(mask_key(other), "…");
        }
    }
}
