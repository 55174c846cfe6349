//! Envelope encryption: master keys wrap data keys, and data keys seal values.
//!
//! A ciphertext's namespace, name and version are length-prefixed parts of its associated data. So it cannot be
//! decrypted in any other context.

use aes_gcm::Aes256Gcm;
use chacha20poly1305::XChaCha20Poly1305;
use chacha20poly1305::aead::{Aead, KeyInit, Payload};
use orama_proto::sealed::{SealedValue, WrappedKey};
use orama_proto::{Namespace, SecretName};
use zeroize::Zeroizing;

use super::VaultError;
use super::master::{KEY_BYTES, MasterKey, MasterKeys};
use super::random;

const XNONCE_BYTES: usize = 24;
const NONCE_BYTES: usize = 12;

pub(super) type DataKey = Zeroizing<[u8; KEY_BYTES]>;

pub(super) fn new_data_key() -> DataKey {
    Zeroizing::new(random::bytes())
}

/// The purpose of a wrapped key, which is part of its associated data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose<'a> {
    DataKey(&'a Namespace),
    Platform,
    RequestHead(&'a Namespace),
}

impl Purpose<'_> {
    fn associated(self) -> Vec<u8> {
        match self {
            Self::DataKey(namespace) => encode_aad(&[b"data-key", namespace.as_str().as_bytes()]),
            Self::Platform => encode_aad(&[b"platform-keys", b""]),
            Self::RequestHead(namespace) => {
                encode_aad(&[b"request-head", namespace.as_str().as_bytes()])
            }
        }
    }
    /// The key's description for the operator.
    pub(crate) fn description(self) -> String {
        match self {
            Self::DataKey(namespace) => format!("the data key of namespace {namespace:?}"),
            Self::Platform => "the cluster's own key record".to_owned(),
            Self::RequestHead(namespace) => format!("a queued request of namespace {namespace:?}"),
        }
    }
}

fn encode_aad(parts: &[&[u8]]) -> Vec<u8> {
    let mut out = b"orama/1".to_vec();
    for part in parts {
        out.extend_from_slice(&(part.len() as u64).to_le_bytes());
        out.extend_from_slice(part);
    }
    out
}

/// Wraps a key with the active master key.
///
/// # Errors
/// [`VaultError::Unavailable`] if the input is too long for the cipher.
pub(crate) fn wrap(
    masters: &MasterKeys,
    purpose: Purpose<'_>,
    plaintext: &[u8],
) -> Result<WrappedKey, VaultError> {
    let master = masters.active();
    let nonce = random::bytes::<XNONCE_BYTES>();
    let msg = plaintext;
    let aad = &purpose.associated();
    let ciphertext = XChaCha20Poly1305::new(&(*master.key).into())
        .encrypt(&nonce.into(), Payload { msg, aad })
        .map_err(|_| {
            VaultError::Unavailable(format!("{} cannot be wrapped", purpose.description()))
        })?;
    Ok(WrappedKey {
        master_key_id: master.id.clone(),
        nonce: nonce.to_vec(),
        ciphertext,
    })
}

/// Opens a wrapped key with whichever master key wrapped it.
///
/// # Errors
/// [`VaultError::MasterKey`] if no master key decrypts it, or if it is corrupt.
pub(crate) fn unwrap_bytes(
    masters: &MasterKeys,
    purpose: Purpose<'_>,
    wrapped: &WrappedKey,
) -> Result<Zeroizing<Vec<u8>>, VaultError> {
    opened(masters, purpose, wrapped)
        .map(|(_, plaintext)| plaintext)
        .ok_or_else(|| VaultError::MasterKey {
            what: purpose.description(),
            key_id: wrapped.master_key_id.clone(),
        })
}

/// The currently configured id of the master key that wrapped a key.
pub(crate) fn wrapped_by<'m>(
    masters: &'m MasterKeys,
    purpose: Purpose<'_>,
    wrapped: &WrappedKey,
) -> Option<&'m str> {
    opened(masters, purpose, wrapped).map(|(master, _)| master.id.as_str())
}

fn opened<'m>(
    masters: &'m MasterKeys,
    purpose: Purpose<'_>,
    wrapped: &WrappedKey,
) -> Option<(&'m MasterKey, Zeroizing<Vec<u8>>)> {
    let nonce = <[u8; XNONCE_BYTES]>::try_from(wrapped.nonce.as_slice()).ok()?;
    let aad = purpose.associated();
    masters
        .by_likelihood(&wrapped.master_key_id)
        .find_map(|master| {
            let payload = Payload {
                msg: &wrapped.ciphertext,
                aad: &aad,
            };
            let cipher = XChaCha20Poly1305::new(&(*master.key).into());
            let plaintext = cipher.decrypt(&nonce.into(), payload).ok()?;
            Some((master, Zeroizing::new(plaintext)))
        })
}

fn value_aad(namespace: &Namespace, name: &SecretName, version: u64) -> Vec<u8> {
    encode_aad(&[
        b"secret",
        namespace.as_str().as_bytes(),
        name.as_str().as_bytes(),
        &version.to_le_bytes(),
    ])
}

/// Encrypts a secret with its namespace's data key.
///
/// # Errors
/// [`VaultError::Unavailable`] if the input is too long for the cipher.
pub(super) fn seal(
    key: &DataKey,
    namespace: &Namespace,
    name: &SecretName,
    version: u64,
    value: &[u8],
) -> Result<SealedValue, VaultError> {
    let nonce = random::bytes::<NONCE_BYTES>();
    let msg = value;
    let aad = &value_aad(namespace, name, version);
    let ciphertext = Aes256Gcm::new(&(**key).into())
        .encrypt(&nonce.into(), Payload { msg, aad })
        .map_err(|_| VaultError::Unavailable(format!("secret {name:?} cannot be sealed")))?;
    Ok(SealedValue {
        version,
        nonce: nonce.to_vec(),
        ciphertext,
    })
}

/// # Errors
/// [`VaultError::Damaged`] if the value was modified, or sealed with another namespace, name or key.
pub(super) fn open(
    key: &DataKey,
    namespace: &Namespace,
    name: &SecretName,
    sealed: &SealedValue,
) -> Result<Zeroizing<Vec<u8>>, VaultError> {
    let damaged = || VaultError::Damaged(format!("secret {name:?} of namespace {namespace:?}"));
    let nonce = <[u8; NONCE_BYTES]>::try_from(sealed.nonce.as_slice()).map_err(|_| damaged())?;
    let msg = &sealed.ciphertext;
    let aad = &value_aad(namespace, name, sealed.version);
    Aes256Gcm::new(&(**key).into())
        .decrypt(&nonce.into(), Payload { msg, aad })
        .map(Zeroizing::new)
        .map_err(|_| damaged())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ns(text: &str) -> Namespace {
        Namespace::parse(text).unwrap()
    }
    fn name(text: &str) -> SecretName {
        SecretName::parse(text).unwrap()
    }
    fn masters(id: &str) -> MasterKeys {
        MasterKeys::parse(&format!("{id}:{}", *MasterKeys::generate())).unwrap()
    }

    #[test]
    fn ciphertext_is_bound_to_namespace_name_and_version() {
        let key = new_data_key();
        let ns_a = ns("aa");
        let ns_b = ns("ab");
        let sealed = seal(&key, &ns_a, &name("TOKEN"), 1, b"value").unwrap();
        let opened = open(&key, &ns_a, &name("TOKEN"), &sealed).unwrap();
        assert_eq!(opened.as_slice(), b"value");
        assert!(open(&key, &ns_b, &name("TOKEN"), &sealed).is_err());
        assert!(open(&key, &ns_a, &name("TOKEM"), &sealed).is_err());
        assert!(open(&new_data_key(), &ns_a, &name("TOKEN"), &sealed).is_err());
        let mut other = sealed.clone();
        other.version ^= 1;
        assert!(open(&key, &ns_a, &name("TOKEN"), &other).is_err());
        let mut short = sealed.clone();
        short.nonce.pop();
        assert!(open(&key, &ns_a, &name("TOKEN"), &short).is_err());
        let error = open(&key, &ns_b, &name("TOKEN"), &sealed).unwrap_err();
        assert_eq!(
            error.to_string(),
            "secret \"TOKEN\" of namespace \"ab\" cannot be opened: the data is damaged"
        );
    }

    #[test]
    fn associated_data_fields_are_length_prefixed() {
        assert_ne!(encode_aad(&[b"ab", b"c"]), encode_aad(&[b"a", b"bc"]));
        let key = new_data_key();
        let sealed = seal(&key, &ns("ab"), &name("cd"), 1, b"v").unwrap();
        assert!(open(&key, &ns("abc"), &name("d"), &sealed).is_err());
    }

    #[test]
    fn decryption_fails_if_any_bit_is_flipped() {
        let key = new_data_key();
        let sealed = seal(&key, &ns("aa"), &name("K"), 1, b"0123456789").unwrap();
        for byte in 0..sealed.ciphertext.len() {
            for bit in 0..8 {
                let mut bad = sealed.clone();
                bad.ciphertext[byte] ^= 1 << bit;
                assert!(open(&key, &ns("aa"), &name("K"), &bad).is_err());
            }
        }
        for byte in 0..NONCE_BYTES {
            let mut bad = sealed.clone();
            bad.nonce[byte] ^= 1;
            assert!(open(&key, &ns("aa"), &name("K"), &bad).is_err());
        }
    }

    #[test]
    fn encrypting_a_value_twice_gives_different_ciphertexts() {
        let key = new_data_key();
        let a = seal(&key, &ns("aa"), &name("K"), 1, b"v").unwrap();
        let b = seal(&key, &ns("aa"), &name("K"), 1, b"v").unwrap();
        assert!(a.nonce != b.nonce && a.ciphertext != b.ciphertext);
    }

    #[test]
    fn a_wrapped_key_is_bound_to_purpose_namespace_and_master() {
        let masters_a = masters("a");
        let masters_b = masters("b");
        let ns_a = ns("aa");
        let ns_b = ns("ab");
        let key = new_data_key();
        let wrapped = wrap(&masters_a, Purpose::DataKey(&ns_a), key.as_slice()).unwrap();
        let opened = unwrap_bytes(&masters_a, Purpose::DataKey(&ns_a), &wrapped);
        assert_eq!(opened.unwrap().as_slice(), key.as_slice());
        for purpose in [Purpose::DataKey(&ns_b), Purpose::Platform] {
            assert!(matches!(
                unwrap_bytes(&masters_a, purpose, &wrapped),
                Err(VaultError::MasterKey { key_id, .. }) if key_id == "a"
            ));
        }
        assert!(matches!(
            unwrap_bytes(&masters_b, Purpose::DataKey(&ns_a), &wrapped),
            Err(VaultError::MasterKey { key_id, .. }) if key_id == "a"
        ));
        assert!(matches!(
            unwrap_bytes(&masters("a"), Purpose::DataKey(&ns_a), &wrapped),
            Err(VaultError::MasterKey { .. })
        ));
        let mut flipped = wrapped.clone();
        flipped.ciphertext[0] ^= 1;
        assert!(unwrap_bytes(&masters_a, Purpose::DataKey(&ns_a), &flipped).is_err());
    }
}
