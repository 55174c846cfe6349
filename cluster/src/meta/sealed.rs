//! A namespace's secrets and settings. No value is stored under a data key that a rotation may drop.

use std::collections::BTreeMap;
use std::sync::Arc;

use orama_proto::command::MetaResponse;
use orama_proto::credentials::SealedSlot;
use orama_proto::sealed::{SealedValue, WrappedKey};
use orama_proto::{Namespace, SecretName, limits};

use super::apply::{Applier, ApplyError, Outcome, check_limit, conflict, put};
use super::catalog::NamespaceContents;
use super::{MetaStore, NamespaceEntry, keys, pins};

/// An encrypted value, and where it is stored.
type StoredValue = (SealedSlot, SecretName, Arc<SealedValue>);

impl NamespaceContents {
    fn values(&self, slot: SealedSlot) -> &BTreeMap<SecretName, Arc<SealedValue>> {
        match slot {
            SealedSlot::Secret => &self.secrets,
            SealedSlot::Setting => &self.settings,
        }
    }

    fn check_room_for(&self, slot: SealedSlot, name: &SecretName) -> Result<(), ApplyError> {
        let values = self.values(slot);
        if values.contains_key(name) {
            return Ok(());
        }
        if slot == SealedSlot::Secret {
            let limit = limits::SECRETS_PER_NAMESPACE;
            return check_limit("secrets of a namespace", values.len(), limit);
        }
        let pinned = values.keys().filter_map(pins::pinned).count();
        if pins::pinned(name).is_some() {
            let limit = limits::PINS_PER_NAMESPACE;
            check_limit("versions that workflow runs use", pinned, limit)
        } else {
            let limit = limits::SETTINGS_PER_NAMESPACE;
            check_limit("settings of a namespace", values.len() - pinned, limit)
        }
    }
}

impl Applier<'_> {
    /// Applies `PutSecret` and `PutSetting`. They do not name the data key that encrypted the value, which is safe only
    /// while the namespace has had a single one.
    pub(super) fn put_without_data_key(
        &mut self,
        namespace: &Namespace,
        slot: SealedSlot,
        name: SecretName,
        value: SealedValue,
    ) -> Outcome {
        let contents = self.catalog.namespace_mut(namespace)?;
        let is_encrypted = slot == SealedSlot::Secret || !value.nonce.is_empty();
        if is_encrypted && contents.entry.data_key.has_rotated() {
            return Err(conflict("data key"));
        }
        self.put_value(namespace, slot, name, value)
    }

    pub(super) fn put_sealed(
        &mut self,
        namespace: &Namespace,
        data_key: &WrappedKey,
        slot: SealedSlot,
        name: SecretName,
        value: SealedValue,
        replaces: Option<u64>,
    ) -> Outcome {
        let contents = self.catalog.namespace_mut(namespace)?;
        if contents.entry.data_key != *data_key {
            return Err(conflict("data key"));
        }
        let stored_version = contents.values(slot).get(&name).map(|it| it.version);
        if replaces.is_some() && replaces != stored_version {
            return Ok(MetaResponse::Unchanged);
        }
        self.put_value(namespace, slot, name, value)
    }

    fn put_value(
        &mut self,
        namespace: &Namespace,
        slot: SealedSlot,
        name: SecretName,
        value: SealedValue,
    ) -> Outcome {
        let contents = self.catalog.namespace_mut(namespace)?;
        contents.check_room_for(slot, &name)?;
        match slot {
            SealedSlot::Secret => {
                put(self.changes, keys::secret(namespace, &name), &value)?;
                contents.secrets.insert(name, Arc::new(value));
            }
            SealedSlot::Setting => {
                put(self.changes, keys::setting(namespace, &name), &value)?;
                contents.settings.insert(name.clone(), Arc::new(value));
                self.catalog.setting_changed(&name);
            }
        }
        Ok(MetaResponse::Done)
    }
}

impl MetaStore {
    /// A secret or setting, with the entry whose data key decrypts it. Two separate reads could fall on either side of
    /// a rotation.
    pub fn sealed_value(
        &self,
        namespace: &Namespace,
        slot: SealedSlot,
        name: &SecretName,
    ) -> Option<(Arc<NamespaceEntry>, Arc<SealedValue>)> {
        self.read_namespace(namespace, |contents| {
            let value = contents.values(slot).get(name)?;
            Some((Arc::clone(&contents.entry), Arc::clone(value)))
        })
    }

    /// All encrypted secrets and settings of a namespace, with the entry whose data key decrypts them.
    pub fn sealed_values(
        &self,
        namespace: &Namespace,
    ) -> Option<(Arc<NamespaceEntry>, Vec<StoredValue>)> {
        self.read_namespace(namespace, |contents| {
            let mut encrypted = Vec::new();
            for slot in [SealedSlot::Secret, SealedSlot::Setting] {
                for (name, value) in contents.values(slot) {
                    if !value.nonce.is_empty() {
                        encrypted.push((slot, name.clone(), Arc::clone(value)));
                    }
                }
            }
            Some((Arc::clone(&contents.entry), encrypted))
        })
    }
}
