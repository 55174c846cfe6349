//! The keys with which this node checks and issues credentials. They are derived from the cluster's key record, which a
//! rotation or a restore replaces at runtime.

use std::ops::Deref;
use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use orama_cluster::MetaStore;
use orama_proto::credentials::Signed;
use orama_proto::sealed::WrappedKey;
use parking_lot::Mutex;
use zeroize::Zeroizing;

use super::identity::{Identity, IdentityError, PlatformKeys};
use crate::secrets::MasterKeys;
use crate::storage::UrlKey;

/// Holds the current keys.
pub(crate) struct Credentials {
    derived: ArcSwap<DerivedKeys>,
    /// Held while keys are derived, so that an older record never replaces a newer one.
    deriving: Mutex<()>,
    meta: MetaStore,
    masters: MasterKeys,
    admin_token: Zeroizing<String>,
}

/// Everything that is derived from one key record. Dereferences to the identity.
pub(crate) struct DerivedKeys {
    record: Option<Arc<WrappedKey>>,
    pub(super) identity: Arc<Identity>,
    /// Newest first.
    pub(crate) url_keys: Arc<[UrlKey]>,
}

impl Deref for DerivedKeys {
    type Target = Identity;

    fn deref(&self) -> &Identity {
        &self.identity
    }
}

impl DerivedKeys {
    fn new(keys: &PlatformKeys, admin_token: &str) -> Result<Self, IdentityError> {
        let url_keys = keys
            .signing_keys(Signed::Urls)
            .iter()
            .map(|key| UrlKey::new(key.secret.as_slice(), key.created_at, key.retires_at));
        Ok(Self {
            record: None,
            identity: Arc::new(Identity::new(keys, admin_token)?),
            url_keys: url_keys.collect(),
        })
    }

    fn is_from(&self, record: &Arc<WrappedKey>) -> bool {
        let own = self.record.as_ref();
        own.is_some_and(|own| Arc::ptr_eq(own, record))
    }

    /// The keys that replace these once `record` is stored.
    fn successor(&self, masters: &MasterKeys, admin_token: &str, record: Arc<WrappedKey>) -> Self {
        let keys = PlatformKeys::unwrap(masters, &record).map_err(IdentityError::from);
        let derived = keys
            .and_then(|keys| Self::new(&keys, admin_token))
            .unwrap_or_else(|error| {
                if PlatformKeys::is_rotated_record(&record) {
                    // The record may have retired the keys that this node has. The pepper never rotates.
                    tracing::error!(
                        %error,
                        "the cluster's new keys cannot be used: this node rejects tokens and URLs"
                    );
                    Self {
                        record: None,
                        identity: Arc::new(self.identity.without_token_keys()),
                        url_keys: Vec::new().into(),
                    }
                } else {
                    tracing::error!(
                        %error,
                        "the cluster's new keys cannot be used: this node keeps the previous keys"
                    );
                    Self {
                        record: None,
                        identity: Arc::clone(&self.identity),
                        url_keys: Arc::clone(&self.url_keys),
                    }
                }
            });
        Self {
            record: Some(record),
            ..derived
        }
    }
}

impl Credentials {
    pub(crate) fn new(
        keys: &PlatformKeys,
        meta: MetaStore,
        masters: MasterKeys,
        admin_token: Zeroizing<String>,
    ) -> Result<Self, IdentityError> {
        Ok(Self {
            derived: ArcSwap::from_pointee(DerivedKeys::new(keys, &admin_token)?),
            deriving: Mutex::new(()),
            meta,
            masters,
            admin_token,
        })
    }

    /// The keys of the record that this node has applied last. Each call compares the record, so a node never uses a
    /// key after it has confirmed that key's retirement.
    pub(crate) fn current(&self) -> Guard<Arc<DerivedKeys>> {
        let derived = self.derived.load();
        match self.meta.platform_keys() {
            Some(record) if !derived.is_from(&record) => self.derive(),
            _ => derived,
        }
    }

    #[cold]
    fn derive(&self) -> Guard<Arc<DerivedKeys>> {
        let _deriving = self.deriving.lock();
        let previous = self.derived.load_full();
        if let Some(record) = self.meta.platform_keys()
            && !previous.is_from(&record)
        {
            let next = previous.successor(&self.masters, &self.admin_token, record);
            self.derived.store(Arc::new(next));
        }
        self.derived.load()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use orama_proto::Timestamp;

    use super::*;

    fn masters() -> MasterKeys {
        MasterKeys::parse(&MasterKeys::generate()).unwrap()
    }

    #[test]
    fn credential_hashes_follow_the_record() {
        let masters = masters();
        let keys = PlatformKeys::generate();
        let first = DerivedKeys::new(&keys, "operator").unwrap();
        let record = Arc::new(PlatformKeys::generate().wrap(&masters).unwrap());
        let second = first.successor(&masters, "operator", Arc::clone(&record));
        assert!(second.is_from(&record) && !first.is_from(&record));
        assert_ne!(second.hash("key"), first.hash("key"));
        let record = Arc::new(keys.wrap(&masters).unwrap());
        let third = second.successor(&masters, "operator", record);
        assert_eq!(third.hash("key"), first.hash("key"));
    }

    #[test]
    fn unreadable_record_disables_the_signing_keys_only_if_they_have_rotated() {
        let mut keys = PlatformKeys::generate();
        let first = DerivedKeys::new(&keys, "operator").unwrap();
        for expected_keys in [1, 0] {
            let record = Arc::new(keys.wrap(&masters()).unwrap());
            let next = first.successor(&masters(), "operator", record);
            assert_eq!(next.hash("key"), first.hash("key"));
            assert_eq!(next.token_keys().count(), expected_keys);
            assert_eq!(next.url_keys.len(), expected_keys);
            keys.rotate(Signed::Tokens, Timestamp::now(), Duration::ZERO)
                .unwrap();
        }
    }
}
