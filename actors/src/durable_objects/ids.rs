//! The ids of a class's objects: 16 bytes that are random or derived from a name, and 16 bytes that authenticate them.
//!
//! The derivation decides where an object's data is found, so it must never change.

use orama_proto::durable_objects::ObjectId;
use ring::hmac;
use subtle::ConstantTimeEq;

const HALF: usize = 16;
/// These prefixes keep a chosen name from revealing the second half of another id.
const NAME_PREFIX: &[u8] = b"name:";
const CHECK_PREFIX: &[u8] = b"check:";

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum IdError {
    #[error("Durable Object ID is not valid for this namespace.")]
    OtherClass,
    #[error("the Durable Object ID was not derived from its name")]
    OtherName,
}

/// Creates and checks the ids of one class.
pub(super) struct Ids(hmac::Key);

impl Ids {
    pub(super) fn new(class_key: &[u8; 32]) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, class_key))
    }

    pub(super) fn unique(&self) -> ObjectId {
        self.complete(&rand::random::<u128>().to_le_bytes())
    }

    pub(super) fn named(&self, name: &[u8]) -> ObjectId {
        self.complete(&self.hash(NAME_PREFIX, name))
    }

    /// Checks that an id belongs to this class, and to `name` if that is given.
    pub(super) fn check(&self, id: ObjectId, name: Option<&str>) -> Result<(), IdError> {
        let (base, check) = id.0.split_at(HALF);
        if !bool::from(check.ct_eq(&self.hash(CHECK_PREFIX, base)[..])) {
            return Err(IdError::OtherClass);
        }
        if name.is_some_and(|name| *base != self.hash(NAME_PREFIX, name.as_bytes())) {
            return Err(IdError::OtherName);
        }
        Ok(())
    }

    fn complete(&self, base: &[u8; HALF]) -> ObjectId {
        let mut id = [0; 2 * HALF];
        id[..HALF].copy_from_slice(base);
        id[HALF..].copy_from_slice(&self.hash(CHECK_PREFIX, base));
        ObjectId(id)
    }

    fn hash(&self, prefix: &[u8], bytes: &[u8]) -> [u8; HALF] {
        let mut context = hmac::Context::with_key(&self.0);
        context.update(prefix);
        context.update(bytes);
        let mut hash = [0; HALF];
        hash.copy_from_slice(&context.sign().as_ref()[..HALF]);
        hash
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn id_of_a_name_never_changes() {
        assert_eq!(
            Ids::new(&[7; 32]).named(b"room").to_string(),
            "709c9e1f3e99c69e97fb476bba001edda5efb28649f0ef56537aa04c1dcfd169"
        );
    }

    proptest! {
        #[test]
        fn id_is_valid_only_for_its_class_and_name(name: String, bit in 0usize..256) {
            let ids = Ids::new(&[1; 32]);
            let mut id = ids.named(name.as_bytes());
            prop_assert_eq!(ids.check(id, Some(&name)), Ok(()));
            prop_assert_eq!(ids.check(ids.unique(), None), Ok(()));
            prop_assert_eq!(ids.check(ids.unique(), Some(&name)), Err(IdError::OtherName));
            prop_assert_eq!(Ids::new(&[2; 32]).check(id, None), Err(IdError::OtherClass));
            id.0[bit / 8] ^= 1 << (bit % 8);
            prop_assert_eq!(ids.check(id, None), Err(IdError::OtherClass));
        }
    }
}
