//! Master keys and everything that they wrap: the check at start, rotation, status.

use std::collections::BTreeMap;
use std::sync::Arc;

use orama_cluster::{NamespaceEntry, ProposeError};
use orama_proto::api::MasterKeyStatus;
use orama_proto::command::{MetaCommand, MetaRejection};
use orama_proto::sealed::WrappedKey;
use orama_proto::{ApiError, ErrorCode, RequestId};

use super::Admin;
use crate::auth::identity::PlatformKeys;
use crate::errors;
use crate::secrets::vault::{DataKeys, Purpose, VaultError, unwrap_bytes, wrap, wrapped_by};
use crate::secrets::{self, MasterKeys};

/// Checks that the given master keys can unwrap every stored key.
///
/// # Errors
/// When a key cannot be opened. The error names the master key's id.
pub(crate) fn check(
    masters: &MasterKeys,
    namespaces: &[Arc<NamespaceEntry>],
    platform: Option<&WrappedKey>,
) -> Result<(), VaultError> {
    if let Some(wrapped) = platform {
        PlatformKeys::unwrap(masters, wrapped)?;
    }
    for entry in namespaces {
        DataKeys::unwrap(masters, &entry.name, &entry.data_key)?;
    }
    Ok(())
}

/// The new wrapping to replace `old`; `None` when the active key wraps it already.
fn rewrapped(
    masters: &MasterKeys,
    purpose: Purpose<'_>,
    old: &WrappedKey,
) -> Result<Option<WrappedKey>, VaultError> {
    if wrapped_by(masters, purpose, old) == Some(&masters.active().id) {
        return Ok(None);
    }
    let plain = unwrap_bytes(masters, purpose, old)?;
    wrap(masters, purpose, plain.as_slice()).map(Some)
}

impl Admin {
    /// Which master keys are still in use, and the state of the data keys.
    pub fn master_key_status(&self) -> MasterKeyStatus {
        let masters = self.vaults.masters();
        // A key that this node cannot unwrap is listed under the id that was stored with it.
        let id = |purpose: Purpose<'_>, wrapped: &WrappedKey| {
            let id = wrapped_by(masters, purpose, wrapped).unwrap_or(&wrapped.master_key_id);
            id.to_owned()
        };
        let platform = self
            .meta
            .platform_keys()
            .map(|wrapped| id(Purpose::Platform, &wrapped));
        let entries = self.meta.namespace_entries();
        let data = entries
            .iter()
            .map(|entry| id(Purpose::DataKey(&entry.name), &entry.data_key));
        let mut counts = BTreeMap::new();
        for id in data.chain(platform) {
            *counts.entry(id).or_default() += 1;
        }
        let mut creation_times = Vec::new();
        let mut unfinished_rotations = Vec::new();
        for entry in &entries {
            let Ok(keys) = DataKeys::unwrap(masters, &entry.name, &entry.data_key) else {
                continue;
            };
            creation_times.push(keys.rotated_at().unwrap_or(entry.created_at));
            if keys.is_rotating() {
                unfinished_rotations.push(entry.name.to_string());
            }
        }
        MasterKeyStatus {
            active: masters.active().id.clone(),
            wrapped_by: counts,
            rewrapped: 0,
            oldest_data_key_at: creation_times.into_iter().min(),
            unfinished_rotations,
            unconfirmed_nodes: Vec::new(),
            nodes_without_key: Vec::new(),
        }
    }

    /// Rewraps every key that the active master key does not wrap yet, with one command each. After an interruption,
    /// another call resumes the rotation.
    pub async fn rotate_master_key(
        &self,
        request_id: &RequestId,
    ) -> Result<MasterKeyStatus, ApiError> {
        let Ok(_permit) = self.rotation.try_acquire() else {
            let text = "a rotation of the master key is running already";
            return Err(ApiError::new(ErrorCode::Conflict, text));
        };
        let unconfirmed_nodes = self.check_active_master_key().await?;
        let masters = self.vaults.masters();
        let mut count = 0;
        if let Some(old) = self.meta.platform_keys() {
            let new = rewrapped(masters, Purpose::Platform, &old);
            if let Some(sealed) = new.map_err(|e| secrets::api_error(&e))? {
                let replaces = (*old).clone();
                let command = MetaCommand::RewrapPlatformKeys { replaces, sealed };
                count += self.rewrap(request_id, command).await?;
            }
        }
        for entry in self.meta.namespace_entries() {
            let purpose = Purpose::DataKey(&entry.name);
            let new = rewrapped(masters, purpose, &entry.data_key);
            if let Some(data_key) = new.map_err(|e| secrets::api_error(&e))? {
                let command = MetaCommand::RewrapDataKey {
                    namespace: entry.name.clone(),
                    replaces: entry.data_key.clone(),
                    data_key,
                };
                count += self.rewrap(request_id, command).await?;
            }
        }
        let status = MasterKeyStatus {
            rewrapped: count,
            unconfirmed_nodes,
            ..self.master_key_status()
        };
        tracing::info!(
            active = status.active,
            rewrapped = count,
            "master key rotated"
        );
        Ok(status)
    }

    /// Returns the number of rewrapped keys: 0 if the key was rewrapped or deleted concurrently.
    async fn rewrap(&self, request_id: &RequestId, command: MetaCommand) -> Result<u64, ApiError> {
        match self.meta.propose(request_id, command).await {
            Ok(_) => {
                self.rewrapped_total.inc();
                Ok(1)
            }
            Err(ProposeError::Rejected(
                MetaRejection::Conflict { .. } | MetaRejection::Missing { .. },
            )) => Ok(0),
            Err(error) => Err(errors::propose(error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use orama_proto::{Namespace, Timestamp};

    fn masters(ids: &[(&str, &str)]) -> MasterKeys {
        let pairs: Vec<_> = ids.iter().map(|(id, key)| format!("{id}:{key}")).collect();
        MasterKeys::parse(&pairs.join(",")).unwrap()
    }

    fn entry(masters: &MasterKeys, name: &str) -> Arc<NamespaceEntry> {
        let name = Namespace::parse(name).unwrap();
        let data_key = wrap(masters, Purpose::DataKey(&name), &[7; 32]).unwrap();
        Arc::new(NamespaceEntry {
            name,
            data_key,
            created_at: Timestamp::now(),
        })
    }

    #[test]
    fn error_names_a_missing_or_wrong_master_key() {
        let old_key = MasterKeys::generate();
        let new_key = MasterKeys::generate();
        let old = masters(&[("old", &old_key)]);
        let entries = [entry(&old, "aa"), entry(&old, "bb")];
        let platform = PlatformKeys::generate().wrap(&old).unwrap();
        assert_eq!(check(&old, &entries, Some(&platform)), Ok(()));
        let both = masters(&[("new", &new_key), ("old", &old_key)]);
        assert_eq!(check(&both, &entries, Some(&platform)), Ok(()));
        let new = masters(&[("new", &new_key)]);
        let error = check(&new, &entries, None).unwrap_err();
        assert_eq!(
            error.to_string(),
            "the data key of namespace \"aa\" is sealed with a master key that was called \"old\", and no given key opens it: add that key to ORAMA_MASTER_KEY, by any name. If it is there, the data is damaged"
        );
        let error = check(&new, &[], Some(&platform)).unwrap_err();
        assert!(error.to_string().contains("the cluster's own key record"));
        let wrong = masters(&[("old", &new_key)]);
        let error = check(&wrong, &entries, None).unwrap_err();
        assert!(matches!(error, VaultError::MasterKey { key_id, .. } if key_id == "old"));
    }

    #[test]
    fn rewrapping_preserves_the_key_and_is_idempotent() {
        let old_key = MasterKeys::generate();
        let new_key = MasterKeys::generate();
        let old = entry(&masters(&[("old", &old_key)]), "aa");
        let both = masters(&[("new", &new_key), ("old", &old_key)]);
        let purpose = Purpose::DataKey(&old.name);
        let new = rewrapped(&both, purpose, &old.data_key).unwrap().unwrap();
        assert_eq!(new.master_key_id, "new");
        assert_eq!(rewrapped(&both, purpose, &new), Ok(None));
        let only_new = masters(&[("new", &new_key)]);
        let opened = unwrap_bytes(&only_new, purpose, &new).unwrap();
        assert_eq!(*opened, [7; 32]);
    }

    #[test]
    fn rewrapping_keeps_both_keys_of_an_unfinished_rotation() {
        let old_key = MasterKeys::generate();
        let new_key = MasterKeys::generate();
        let namespace = Namespace::parse("aa").unwrap();
        let original = DataKeys::generate();
        let rotating = original.next_step(Timestamp(1));
        let old = masters(&[("old", &old_key)]);
        let wrapped = rotating.wrap(&old, &namespace).unwrap();
        let both = masters(&[("new", &new_key), ("old", &old_key)]);
        let wrapped = rewrapped(&both, Purpose::DataKey(&namespace), &wrapped)
            .unwrap()
            .unwrap();
        let only_new = masters(&[("new", &new_key)]);
        let keys = DataKeys::unwrap(&only_new, &namespace, &wrapped).unwrap();
        assert!(keys.includes_key_of(&original));
        assert!(keys.includes_key_of(&rotating));
    }

    #[test]
    fn master_key_is_identified_by_value_not_by_name() {
        let first = MasterKeys::generate();
        let second = MasterKeys::generate();
        let third = MasterKeys::generate();
        // The first rotation, from an unnamed key, as docs/operations/key-rotation.md describes it.
        let entry = entry(&masters(&[("ignored", &first)]), "aa");
        let purpose = Purpose::DataKey(&entry.name);
        let year_1 = masters(&[("new", &second), ("old", &first)]);
        let wrapped = rewrapped(&year_1, purpose, &entry.data_key)
            .unwrap()
            .unwrap();
        assert_eq!(wrapped_by(&year_1, purpose, &wrapped), Some("new"));
        // In the second rotation, the key called "new" is renamed to "old".
        let year_2 = masters(&[("new", &third), ("old", &second)]);
        assert_eq!(wrapped_by(&year_2, purpose, &wrapped), Some("old"));
        let wrapped_again = rewrapped(&year_2, purpose, &wrapped).unwrap().unwrap();
        assert_eq!(wrapped_by(&year_2, purpose, &wrapped_again), Some("new"));
        let only_third = MasterKeys::parse(&third).unwrap();
        assert_eq!(
            *unwrap_bytes(&only_third, purpose, &wrapped_again).unwrap(),
            [7; 32]
        );
    }
}
