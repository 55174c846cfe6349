//! The `signature` parameter of a public URL.
//!
//! Its form is `KEY.EPOCH[.API_KEY]….MAC`: the id of the signing key, the URL's provenance, and a MAC over these and
//! the URL's other fields. A bare MAC stands for the cluster's original key and an empty provenance.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use orama_proto::Timestamp;
use orama_proto::api::signing::SigningKeyInfo;
use orama_proto::credentials::Signed;
use ring::hmac;
use subtle::ConstantTimeEq;

use super::{PublicUrl, StorageError};
use crate::metadata::Provenance;

/// The length to which the MAC is truncated.
const MAC_BYTES: usize = 16;
const KEY_ID_BYTES: usize = 4;

/// A key that signs or verifies URLs.
pub(crate) struct UrlKey {
    pub(crate) info: SigningKeyInfo,
    key: hmac::Key,
}

impl UrlKey {
    pub(crate) fn new(
        secret: &[u8],
        created_at: Option<Timestamp>,
        retires_at: Option<Timestamp>,
    ) -> Self {
        let key = hmac::Key::new(hmac::HMAC_SHA256, secret);
        let fingerprint = hmac::sign(&key, b"\xFFkey id");
        let info = SigningKeyInfo {
            kind: Signed::Urls,
            id: data_encoding::HEXLOWER.encode(&fingerprint.as_ref()[..KEY_ID_BYTES]),
            created_at,
            retires_at,
        };
        Self { info, key }
    }

    pub(super) fn sign(&self, url: PublicUrl<'_>, provenance: &Provenance) -> String {
        if self.info.is_original() && provenance.is_empty() {
            return self.mac(url, None);
        }
        let mut prefix = format!("{}.{}", self.info.id, provenance.epoch);
        for key in &provenance.keys {
            prefix.push('.');
            prefix.push_str(key);
        }
        format!("{prefix}.{}", self.mac(url, Some(&prefix)))
    }

    fn mac(&self, url: PublicUrl<'_>, prefix: Option<&str>) -> String {
        let PublicUrl {
            namespace,
            cid,
            content_type,
            until,
        } = url;
        // No field of an issued URL contains a newline, so the signed text is unambiguous. It also differs from every
        // credential, which is hashed under the original key.
        let until = until.map_or(String::new(), |until| until.to_string());
        let text = match prefix {
            None => format!("file\n{namespace}\n{cid}\n{content_type}\n{until}"),
            Some(prefix) => format!("url\n{prefix}\n{namespace}\n{cid}\n{content_type}\n{until}"),
        };
        URL_SAFE_NO_PAD.encode(&hmac::sign(&self.key, text.as_bytes()).as_ref()[..MAC_BYTES])
    }
}

/// Checks a signature, and returns the provenance in it.
pub(super) fn verify(
    keys: &[UrlKey],
    url: PublicUrl<'_>,
    signature: &str,
) -> Result<Provenance, StorageError> {
    let (prefix, mac) = match signature.rsplit_once('.') {
        Some((prefix, mac)) => (Some(prefix), mac),
        None => (None, signature),
    };
    let (key, provenance) = match prefix {
        None => {
            let original = keys.iter().find(|key| key.info.is_original());
            (original.ok_or_else(mismatch)?, Provenance::default())
        }
        Some(prefix) => {
            let (id, provenance) = parse(prefix).ok_or_else(mismatch)?;
            let key = keys.iter().find(|key| key.info.id == id);
            (key.ok_or(StorageError::UnknownSignature)?, provenance)
        }
    };
    let is_authentic = key.mac(url, prefix).as_bytes().ct_eq(mac.as_bytes());
    if bool::from(is_authentic) && !key.info.is_retired() {
        Ok(provenance)
    } else {
        Err(mismatch())
    }
}

fn parse(prefix: &str) -> Option<(&str, Provenance)> {
    let mut parts = prefix.split('.');
    let id = parts.next().filter(|id| id.len() == 2 * KEY_ID_BYTES)?;
    let provenance = Provenance {
        epoch: parts.next()?.parse().ok()?,
        keys: parts.map(str::to_owned).collect(),
    };
    Some((id, provenance))
}

fn mismatch() -> StorageError {
    StorageError::Address(
        "the signature does not match this URL, or its key was retired: use the URL exactly as it was issued",
    )
}

#[cfg(test)]
mod tests {
    use orama_proto::Namespace;
    use proptest::prelude::*;

    use super::*;

    fn url(namespace: &Namespace) -> PublicUrl<'_> {
        PublicUrl {
            namespace,
            cid: "cid",
            content_type: "image/png",
            until: Some(7),
        }
    }

    #[test]
    fn bare_signature_is_that_of_older_releases_and_works_until_its_key_retires() {
        let shop = Namespace::parse("shop").unwrap();
        let pepper = hmac::Key::new(hmac::HMAC_SHA256, &[1; 32]);
        let mac = hmac::sign(&pepper, b"file\nshop\ncid\nimage/png\n7");
        let signature = URL_SAFE_NO_PAD.encode(&mac.as_ref()[..16]);
        let original = |retires_at| UrlKey::new(&[1; 32], None, retires_at);
        let newer = || UrlKey::new(&[2; 32], Some(Timestamp(1)), None);
        assert_eq!(
            original(None).sign(url(&shop), &Provenance::default()),
            signature
        );
        let is_valid = |keys: &[UrlKey]| verify(keys, url(&shop), &signature).is_ok();
        assert!(is_valid(&[newer(), original(Some(Timestamp(u64::MAX)))]));
        assert!(!is_valid(&[newer(), original(Some(Timestamp(2)))]));
        assert!(!is_valid(&[newer()]));
        let from_newer = newer().sign(url(&shop), &Provenance::default());
        let unknown = verify(&[original(None)], url(&shop), &from_newer);
        assert!(matches!(unknown, Err(StorageError::UnknownSignature)));
    }

    proptest! {
        #[test]
        fn provenance_cannot_be_changed_or_removed(
            epoch: u64,
            keys in prop::collection::vec("key_[0-9a-f]{12}", 0..=4),
            cut: (prop::sample::Index, prop::sample::Index),
            inserted in "[0-9a-f._]{0,3}",
        ) {
            let shop = Namespace::parse("shop").unwrap();
            let url_keys = [UrlKey::new(&[1; 32], None, None)];
            let provenance = Provenance { epoch, keys };
            let signature = url_keys[0].sign(url(&shop), &provenance);
            prop_assert_eq!(verify(&url_keys, url(&shop), &signature).ok(), Some(provenance));
            let other = PublicUrl { until: None, ..url(&shop) };
            prop_assert!(verify(&url_keys, other, &signature).is_err());

            let mut range = [cut.0.index(signature.len()), cut.1.index(signature.len())];
            range.sort_unstable();
            let mut changed = signature.clone();
            changed.replace_range(range[0]..range[1], &inserted);
            prop_assert_eq!(verify(&url_keys, url(&shop), &changed).is_ok(), changed == signature);
        }
    }
}
