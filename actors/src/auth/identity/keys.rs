//! The cluster's own keys: generated once, and replicated after they were wrapped by the master key.

use orama_proto::sealed::WrappedKey;
use zeroize::Zeroizing;

use crate::secrets::MasterKeys;
use crate::secrets::vault::{KEY_BYTES, Purpose, VaultError, random, unwrap_key, wrap};

const RECORD_BYTES: usize = 2 * KEY_BYTES;

/// The pepper for hashes of credentials, and the seed of the key that signs tokens. It has no `Debug`, so that
/// nothing can print it.
pub(crate) struct PlatformKeys(Zeroizing<[u8; RECORD_BYTES]>);

impl PlatformKeys {
    pub(crate) fn generate() -> Self {
        Self(Zeroizing::new(random::bytes()))
    }
    /// Encrypts the keys for replication.
    pub(crate) fn wrap(&self, masters: &MasterKeys) -> Result<WrappedKey, VaultError> {
        wrap(masters, Purpose::Platform, self.0.as_slice())
    }
    /// Reverses [`Self::wrap`].
    pub(crate) fn unwrap(masters: &MasterKeys, wrapped: &WrappedKey) -> Result<Self, VaultError> {
        unwrap_key(masters, Purpose::Platform, wrapped).map(Self)
    }
    pub(crate) fn pepper(&self) -> &[u8] {
        &self.0[..KEY_BYTES]
    }
    /// The seed of an Ed25519 key.
    pub(crate) fn seed(&self) -> &[u8] {
        &self.0[KEY_BYTES..]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_unwrap_only_with_the_same_master_key() {
        let masters = MasterKeys::parse(&MasterKeys::generate()).unwrap();
        let keys = PlatformKeys::generate();
        let wrapped = keys.wrap(&masters).unwrap();
        let unwrapped = PlatformKeys::unwrap(&masters, &wrapped).unwrap();
        assert_eq!(
            (unwrapped.pepper(), unwrapped.seed()),
            (keys.pepper(), keys.seed())
        );
        assert_ne!(keys.pepper(), keys.seed());
        let others = MasterKeys::parse(&MasterKeys::generate()).unwrap();
        assert!(PlatformKeys::unwrap(&others, &wrapped).is_err());
    }
}
