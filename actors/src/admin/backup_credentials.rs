//! Backs up and restores a namespace's API keys with their origins, and its revocations.
//!
//! The backup format has no field for origins and revocations, so they travel as a setting in the namespace's record.

use std::collections::{BTreeMap, BTreeSet};

use orama_proto::backup::{BACKUP_VERSION, NamespaceRecord};
use orama_proto::command::{ApiKeyRecord, MetaCommand};
use orama_proto::credentials::{ApiKeyOrigin, CredentialCommand, Revocations};
use orama_proto::sealed::SealedValue;
use orama_proto::{ApiError, Namespace, SecretName, record};
use serde::{Deserialize, Serialize};

use crate::errors;
use crate::metadata::Metadata;

const SETTING: &str = "key-origins-and-revocations";

/// The value of the setting. Backups are kept for years, so its encoding must stay readable.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct BackupCredentials {
    /// By the id of the API key.
    origins: BTreeMap<String, ApiKeyOrigin>,
    revocations: Revocations,
}

impl BackupCredentials {
    /// Adds the namespace's origins and revocations to its record.
    pub(super) fn add_to(record: &mut NamespaceRecord, meta: &Metadata) -> Result<(), ApiError> {
        let namespace = &record.name;
        let mut origins = BTreeMap::new();
        record.api_keys.retain(|key| {
            if let Some(origin) = meta.api_key_origin(namespace, &key.id) {
                origins.insert(key.id.clone(), ApiKeyOrigin::clone(&origin));
            }
            // A key that was revoked since the record was read would be restored without its parent.
            meta.api_key_by_id(namespace, &key.id).is_some()
        });
        let credentials = Self {
            origins,
            revocations: Revocations::clone(&meta.revocations(namespace)),
        };
        credentials.write(&mut record.settings)
    }

    fn write(&self, settings: &mut Vec<(SecretName, SealedValue)>) -> Result<(), ApiError> {
        // A restore by an older release may have stored the setting like any other.
        settings.retain(|(name, _)| name.as_str() != SETTING);
        if self.is_empty() {
            return Ok(());
        }
        let encoded = record::encode(BACKUP_VERSION, self)
            .map_err(|error| errors::unexpected(&format!("a backup's key origins: {error}")))?;
        let value = SealedValue {
            ciphertext: encoded,
            ..SealedValue::flag()
        };
        settings.push((SecretName::parse(SETTING)?, value));
        Ok(())
    }

    /// Removes the setting from the settings of a record, and decodes it.
    pub(super) fn take_from(
        settings: &mut Vec<(SecretName, SealedValue)>,
    ) -> Result<Self, ApiError> {
        let position = settings
            .iter()
            .position(|(name, _)| name.as_str() == SETTING);
        let Some(position) = position else {
            return Ok(Self::default());
        };
        let (_, value) = settings.remove(position);
        record::decode(BACKUP_VERSION, &value.ciphertext).map_err(|error| {
            ApiError::validation(format!(
                "the origins of the backup's API keys cannot be read: {error}"
            ))
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The commands that restore the revocations, and then each key after its parent. A key whose parent is missing
    /// was revoked during the backup, and is left out.
    pub(super) fn into_commands(
        mut self,
        namespace: &Namespace,
        mut keys: Vec<ApiKeyRecord>,
    ) -> Vec<MetaCommand> {
        let mut commands = Vec::new();
        if self.revocations != Revocations::default() {
            let command = CredentialCommand::RestoreRevocations {
                namespace: namespace.clone(),
                revocations: self.revocations.clone(),
            };
            commands.push(MetaCommand::Credentials(command));
        }
        let mut restored = BTreeSet::new();
        while let Some(position) = keys.iter().position(|key| self.is_ready(key, &restored)) {
            let key = keys.remove(position);
            restored.insert(key.id.clone());
            commands.push(match self.origins.remove(&key.id) {
                Some(origin) => {
                    MetaCommand::Credentials(CredentialCommand::IssueApiKey { key, origin })
                }
                None => MetaCommand::CreateApiKey { key },
            });
        }
        commands
    }

    fn is_ready(&self, key: &ApiKeyRecord, restored: &BTreeSet<String>) -> bool {
        let origin = self.origins.get(&key.id);
        let parent = origin.and_then(|origin| origin.parent.as_ref());
        parent.is_none_or(|parent| restored.contains(parent))
    }
}

#[cfg(test)]
mod tests {
    use orama_proto::Timestamp;
    use proptest::prelude::*;

    use super::*;

    fn shop() -> Namespace {
        Namespace::parse("shop").unwrap()
    }

    fn key(number: usize) -> ApiKeyRecord {
        ApiKeyRecord {
            id: format!("k{number}"),
            namespace: shop(),
            hash: [0; 32],
            label: String::new(),
            created_at: Timestamp(1),
        }
    }

    fn origin(parent: Option<usize>) -> ApiKeyOrigin {
        ApiKeyOrigin {
            created_by: "op".into(),
            parent: parent.map(|number| key(number).id),
            last_chars: "abcd".into(),
        }
    }

    fn setting(bytes: &[u8]) -> Vec<(SecretName, SealedValue)> {
        let value = SealedValue {
            ciphertext: bytes.to_vec(),
            ..SealedValue::flag()
        };
        vec![(SecretName::parse(SETTING).unwrap(), value)]
    }

    #[test]
    fn the_setting_keeps_the_encoding_of_existing_backups() {
        let stored = setting(b"\x01\x01\x02k1\x02op\x01\x02k0\x04abcd\x05\x06\x01\x02k9\x07");
        let credentials = BackupCredentials {
            origins: BTreeMap::from([("k1".into(), origin(Some(0)))]),
            revocations: Revocations {
                tokens_epoch: Timestamp(5),
                urls_epoch: Timestamp(6),
                leaked_keys: BTreeMap::from([("k9".into(), Timestamp(7))]),
            },
        };
        let mut settings = setting(b"stored by an older release");
        credentials.write(&mut settings).unwrap();
        assert_eq!(settings, stored);
        let read = BackupCredentials::take_from(&mut settings).unwrap();
        assert_eq!(read, credentials);
        assert!(settings.is_empty());
    }

    #[test]
    fn an_older_backup_needs_only_the_older_command() {
        let credentials = BackupCredentials::take_from(&mut Vec::new()).unwrap();
        assert!(credentials.is_empty());
        let commands = credentials.into_commands(&shop(), vec![key(0)]);
        assert_eq!(commands, [MetaCommand::CreateApiKey { key: key(0) }]);
    }

    proptest! {
        #[test]
        fn any_setting_is_removed_without_a_panic(bytes in prop::collection::vec(0..4u8, 0..40)) {
            let mut settings = setting(&bytes);
            BackupCredentials::take_from(&mut settings).ok();
            prop_assert!(settings.is_empty());
        }

        /// The parents include missing keys and cycles.
        #[test]
        fn keys_follow_their_parents_and_orphans_are_left_out(
            parents in prop::collection::vec(prop::option::of(0..10usize), 0..10),
        ) {
            let mut credentials = BackupCredentials::default();
            for (number, parent) in parents.iter().enumerate() {
                credentials.origins.insert(key(number).id, origin(*parent));
            }
            let keys = (0..parents.len()).map(key).collect();
            let mut restored = BTreeSet::new();
            for command in credentials.into_commands(&shop(), keys) {
                let MetaCommand::Credentials(CredentialCommand::IssueApiKey { key, origin }) = command else {
                    panic!("a key lost its origin");
                };
                prop_assert!(origin.parent.is_none_or(|parent| restored.contains(&parent)));
                prop_assert!(restored.insert(key.id));
            }
            for (number, parent) in parents.iter().enumerate() {
                let expected = parent.is_none_or(|parent| restored.contains(&key(parent).id));
                prop_assert_eq!(restored.contains(&key(number).id), expected);
            }
        }
    }
}
