//! The data key of a namespace, together with the previous one while a rotation is unfinished.
//!
//! Both are wrapped as one value, so that a single compare-and-swap changes them. Until the first rotation, that value
//! is the 32 bytes of the key. From then on it is longer:
//!
//! | Bytes | Content |
//! |---|---|
//! | 1 | [`FORMAT`] |
//! | 8 | when the current key was created, little-endian |
//! | 32 | the current key |
//! | 0 or 32 | the previous key |

use orama_proto::sealed::{SealedValue, WrappedKey};
use orama_proto::{Namespace, SecretName, Timestamp};
use zeroize::Zeroizing;

use super::envelope::{self, DataKey, Purpose};
use super::master::{KEY_BYTES, MasterKeys};
use super::{VaultError, random};

const FORMAT: u8 = 1;
const ENCODED_MAX_BYTES: usize = 1 + size_of::<u64>() + 2 * KEY_BYTES;

/// The unwrapped data keys of one namespace.
pub(crate) struct DataKeys {
    current: DataKey,
    /// `None` for the key that the namespace was created with.
    rotation: Option<Rotation>,
}

struct Rotation {
    at: Timestamp,
    /// Kept until no value is encrypted with it.
    previous: Option<DataKey>,
}

impl DataKeys {
    /// A new key, in the short form.
    pub(crate) fn generate() -> Self {
        Self {
            current: envelope::new_data_key(),
            rotation: None,
        }
    }

    /// # Errors
    /// [`VaultError::MasterKey`] if no master key decrypts it, and [`VaultError::Damaged`] for an unknown format.
    pub(crate) fn unwrap(
        masters: &MasterKeys,
        namespace: &Namespace,
        wrapped: &WrappedKey,
    ) -> Result<Self, VaultError> {
        let purpose = Purpose::DataKey(namespace);
        let bytes = envelope::unwrap_bytes(masters, purpose, wrapped)?;
        Self::decode(&bytes).ok_or_else(|| VaultError::Damaged(purpose.description()))
    }

    /// Wraps the keys with the active master key.
    pub(crate) fn wrap(
        &self,
        masters: &MasterKeys,
        namespace: &Namespace,
    ) -> Result<WrappedKey, VaultError> {
        envelope::wrap(masters, Purpose::DataKey(namespace), &self.encode())
    }

    /// Encrypts a value with the current key, as a new version.
    pub(crate) fn seal(
        &self,
        namespace: &Namespace,
        name: &SecretName,
        value: &[u8],
    ) -> Result<SealedValue, VaultError> {
        envelope::seal(&self.current, namespace, name, random::number(), value)
    }

    /// Decrypts a value with the current key or the previous one.
    pub(crate) fn open(
        &self,
        namespace: &Namespace,
        name: &SecretName,
        sealed: &SealedValue,
    ) -> Result<Zeroizing<Vec<u8>>, VaultError> {
        let opened = envelope::open(&self.current, namespace, name, sealed);
        match self.previous() {
            Some(previous) if opened.is_err() => envelope::open(previous, namespace, name, sealed),
            _ => opened,
        }
    }

    /// Encrypts a value again with the current key, keeping its version. Returns `None` if it uses that key already.
    ///
    /// # Errors
    /// [`VaultError::Damaged`] if neither key decrypts it.
    pub(crate) fn reseal(
        &self,
        namespace: &Namespace,
        name: &SecretName,
        sealed: &SealedValue,
    ) -> Result<Option<SealedValue>, VaultError> {
        let Err(error) = envelope::open(&self.current, namespace, name, sealed) else {
            return Ok(None);
        };
        let previous = self.previous().ok_or(error)?;
        let value = envelope::open(previous, namespace, name, sealed)?;
        envelope::seal(&self.current, namespace, name, sealed.version, &value).map(Some)
    }

    /// When the current key was created, unless it is as old as the namespace.
    pub(crate) fn rotated_at(&self) -> Option<Timestamp> {
        self.rotation.as_ref().map(|rotation| rotation.at)
    }

    /// Whether values may still be encrypted with the previous key.
    pub(crate) fn is_rotating(&self) -> bool {
        self.previous().is_some()
    }

    /// Whether the current key of `earlier` is still one of these keys.
    pub(crate) fn includes_key_of(&self, earlier: &Self) -> bool {
        self.current == earlier.current || self.previous() == Some(&earlier.current)
    }

    /// The keys after the next step of a rotation: without the previous key if there is one, otherwise with a new
    /// current key. The caller must [reseal](Self::reseal) every value before the previous key is dropped.
    pub(crate) fn next_step(&self, now: Timestamp) -> Self {
        match &self.rotation {
            Some(rotation) if rotation.previous.is_some() => Self {
                current: self.current.clone(),
                rotation: Some(Rotation {
                    at: rotation.at,
                    previous: None,
                }),
            },
            _ => Self {
                current: envelope::new_data_key(),
                rotation: Some(Rotation {
                    at: now,
                    previous: Some(self.current.clone()),
                }),
            },
        }
    }

    fn previous(&self) -> Option<&DataKey> {
        self.rotation.as_ref()?.previous.as_ref()
    }

    fn encode(&self) -> Zeroizing<Vec<u8>> {
        // Allocated with its final size, because a growing buffer would leave copies of the keys in memory.
        let mut bytes = Zeroizing::new(Vec::with_capacity(ENCODED_MAX_BYTES));
        if let Some(rotation) = &self.rotation {
            bytes.push(FORMAT);
            bytes.extend_from_slice(&rotation.at.0.to_le_bytes());
        }
        bytes.extend_from_slice(self.current.as_slice());
        if let Some(previous) = self.previous() {
            bytes.extend_from_slice(previous.as_slice());
        }
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        if let Some(current) = key_from(bytes) {
            return Some(Self {
                current,
                rotation: None,
            });
        }
        let rest = bytes.strip_prefix(&[FORMAT])?;
        let (at, rest) = rest.split_first_chunk::<8>()?;
        let (current, rest) = rest.split_at_checked(KEY_BYTES)?;
        let previous = if rest.is_empty() {
            None
        } else {
            Some(key_from(rest)?)
        };
        Some(Self {
            current: key_from(current)?,
            rotation: Some(Rotation {
                at: Timestamp(u64::from_le_bytes(*at)),
                previous,
            }),
        })
    }
}

fn key_from(bytes: &[u8]) -> Option<DataKey> {
    <[u8; KEY_BYTES]>::try_from(bytes).ok().map(Zeroizing::new)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn namespace() -> Namespace {
        Namespace::parse("acme").unwrap()
    }

    fn name() -> SecretName {
        SecretName::parse("KEY").unwrap()
    }

    #[test]
    fn stored_layouts_are_stable() {
        let original = DataKeys::decode(&[8; 32]).unwrap();
        assert_eq!(*original.current, [8; 32]);
        assert_eq!(original.rotated_at(), None);

        let mut bytes = vec![1, 0x02, 0x01, 0, 0, 0, 0, 0, 0];
        bytes.extend([9; 32]);
        let finished = DataKeys::decode(&bytes).unwrap();
        assert_eq!(*finished.current, [9; 32]);
        assert_eq!(finished.rotated_at(), Some(Timestamp(0x0102)));
        assert!(!finished.is_rotating());

        bytes.extend([8; 32]);
        let rotating = DataKeys::decode(&bytes).unwrap();
        assert_eq!(*rotating.current, [9; 32]);
        assert!(rotating.includes_key_of(&original));
        assert_eq!(*rotating.next_step(Timestamp(7)).encode(), bytes[..41]);
    }

    #[test]
    fn only_rotated_keys_are_wrapped_in_the_longer_form() {
        let masters = MasterKeys::parse(&MasterKeys::generate()).unwrap();
        let mut keys = DataKeys::generate();
        assert!(!keys.wrap(&masters, &namespace()).unwrap().has_rotated());
        for step in 0..4 {
            keys = keys.next_step(Timestamp(step));
            let wrapped = keys.wrap(&masters, &namespace()).unwrap();
            assert!(wrapped.has_rotated());
            let unwrapped = DataKeys::unwrap(&masters, &namespace(), &wrapped).unwrap();
            assert_eq!(unwrapped.encode(), keys.encode());
        }
    }

    #[test]
    fn a_damaged_value_is_not_resealed() {
        let old = DataKeys::generate();
        let mut sealed = old.seal(&namespace(), &name(), b"value").unwrap();
        sealed.ciphertext[0] ^= 1;
        let rotating = old.next_step(Timestamp(1));
        let resealed = rotating.reseal(&namespace(), &name(), &sealed);
        assert!(matches!(resealed, Err(VaultError::Damaged(_))));
    }

    proptest! {
        #[test]
        fn only_the_three_layouts_decode(format in 0u8..3, rest in vec(any::<u8>(), 0..80)) {
            let mut bytes = vec![format];
            bytes.extend(rest);
            let is_valid = bytes.len() == 32 || (format == FORMAT && [41, 73].contains(&bytes.len()));
            let encoded = DataKeys::decode(&bytes).map(|keys| keys.encode().to_vec());
            prop_assert_eq!(encoded, is_valid.then_some(bytes));
        }

        #[test]
        fn a_value_survives_rotations_and_old_keys_do_not_open_it(
            value in vec(any::<u8>(), 0..200),
            rotations in 1u64..4,
        ) {
            let namespace = namespace();
            let name = name();
            let mut keys = DataKeys::generate();
            let mut sealed = keys.seal(&namespace, &name, &value).unwrap();
            for rotation in 0..rotations {
                let rotating = keys.next_step(Timestamp(rotation));
                prop_assert_eq!(rotating.open(&namespace, &name, &sealed).unwrap().to_vec(), value.clone());
                let written = rotating.seal(&namespace, &name, b"later").unwrap();
                prop_assert!(keys.open(&namespace, &name, &written).is_err());

                let resealed = rotating.reseal(&namespace, &name, &sealed).unwrap().unwrap();
                prop_assert_eq!(resealed.version, sealed.version);
                prop_assert_eq!(rotating.reseal(&namespace, &name, &resealed), Ok(None));
                prop_assert!(keys.open(&namespace, &name, &resealed).is_err());

                let finished = rotating.next_step(Timestamp(99));
                prop_assert_eq!(finished.rotated_at(), Some(Timestamp(rotation)));
                prop_assert!(!finished.includes_key_of(&keys));
                prop_assert!(finished.open(&namespace, &name, &sealed).is_err());
                prop_assert_eq!(finished.open(&namespace, &name, &resealed).unwrap().to_vec(), value.clone());
                keys = finished;
                sealed = resealed;
            }
        }
    }
}
