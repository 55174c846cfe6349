//! Serves the contents of a backup to the CLI. Keys never leave the node unencrypted: the CLI sends a backup key, and
//! the node wraps the other keys with it. A backup never has a live data key or token key.

use std::sync::Arc;

use bytes::Bytes;
use orama_cluster::{BlobError, Export};
use orama_proto::backup::{BACKUP_VERSION, NamespaceRecord};
use orama_proto::sealed::WrappedKey;
use orama_proto::{ApiError, ContentId, Namespace, record};

use super::Admin;
use super::backup_credentials::BackupCredentials;
use crate::auth::identity::PlatformKeys;
use crate::database::{self, SqlCaller};
use crate::errors;
use crate::secrets::vault::{DataKeys, VaultError};
use crate::secrets::{self, MasterKeys};

/// The keyed hash of this text identifies the cluster's keys. It cannot collide with a credential.
const FINGERPRINT_INPUT: &str = "\0issuer of API keys";

impl Admin {
    /// The keys that hash the cluster's API keys and sign its URLs, wrapped by the backup's key.
    pub async fn backup_keys(&self, backup: &MasterKeys) -> Result<Vec<u8>, ApiError> {
        self.reject_second_cluster()?;
        self.meta.catch_up().await?;
        let wrapped = self.stored_keys()?;
        let keys = PlatformKeys::unwrap(self.vaults.masters(), &wrapped);
        let wrapped = keys.and_then(|keys| keys.for_backup().wrap(backup));
        encode(&wrapped.map_err(|error| secrets::api_error(&error))?)
    }

    /// All metadata of a namespace, with secrets that only the backup key can decrypt.
    pub async fn backup_namespace(
        &self,
        namespace: &Namespace,
        backup: &MasterKeys,
    ) -> Result<Vec<u8>, ApiError> {
        self.meta.catch_up().await?;
        let mut record = self
            .meta
            .namespace_record(namespace)
            .ok_or_else(|| errors::not_found("namespace", namespace.as_str()))?;
        record.key_issuer = self.key_issuer();
        replace_data_key(&mut record, self.vaults.masters(), backup)
            .map_err(|error| secrets::api_error(&error))?;
        BackupCredentials::add_to(&mut record, &self.meta)?;
        self.back_up_defaults(&mut record)?;
        encode(&record)
    }

    /// A consistent snapshot of a namespace's database, including the platform's tables.
    pub async fn backup_database(&self, caller: SqlCaller<'_>) -> Result<Export, ApiError> {
        let export = self.sql.export_whole(caller).await;
        export.map_err(|error| database::api_error(&error))
    }

    /// The platform's database, with usage and the audit log.
    pub async fn backup_platform_database(&self) -> Result<Export, ApiError> {
        let export = self.platform_db.export().await;
        export.map_err(|error| database::api_error(&error))
    }

    /// The module of a function.
    pub async fn backup_module(&self, module: ContentId) -> Result<Bytes, ApiError> {
        self.blobs.get(module).await.map_err(|error| match error {
            BlobError::Missing(_) => errors::not_found("module", &module.to_string()),
            error => errors::unexpected(&format!("a module cannot be read for a backup: {error}")),
        })
    }

    pub(super) fn stored_keys(&self) -> Result<Arc<WrappedKey>, ApiError> {
        let keys = self.meta.platform_keys();
        keys.ok_or_else(|| errors::unexpected("the cluster has no keys"))
    }

    /// A fingerprint that is equal on clusters that accept the same API keys.
    pub(super) fn key_issuer(&self) -> [u8; 32] {
        self.auth.credentials.current().hash(FINGERPRINT_INPUT)
    }
}

/// Encrypts the record's values with a new data key, so that the backup cannot decrypt what the namespace stores later.
fn replace_data_key(
    record: &mut NamespaceRecord,
    masters: &MasterKeys,
    backup: &MasterKeys,
) -> Result<(), VaultError> {
    let namespace = &record.name;
    let live = DataKeys::unwrap(masters, namespace, &record.data_key)?;
    let throwaway = DataKeys::generate();
    for values in [&mut record.secrets, &mut record.settings] {
        for (name, sealed) in std::mem::take(values) {
            // A setting without a nonce is not encrypted.
            if sealed.nonce.is_empty() {
                values.push((name, sealed));
            } else if let Ok(value) = live.open(namespace, &name, &sealed) {
                let sealed = throwaway.seal(namespace, &name, &value)?;
                values.push((name, sealed));
            } else {
                // Functions cannot read it either, and it must not keep the namespace's other data out of the backup.
                tracing::warn!(%namespace, %name, "a damaged secret is left out of a backup: set it again");
            }
        }
    }
    record.data_key = throwaway.wrap(backup, namespace)?;
    Ok(())
}

fn encode<T: serde::Serialize>(value: &T) -> Result<Vec<u8>, ApiError> {
    record::encode(BACKUP_VERSION, value)
        .map_err(|error| errors::unexpected(&format!("a backup's record: {error}")))
}

#[cfg(test)]
mod tests {
    use orama_proto::sealed::SealedValue;
    use orama_proto::{SecretName, Timestamp};

    use super::*;

    #[test]
    fn a_backup_during_a_rotation_has_every_readable_value_and_no_live_key() {
        let masters = MasterKeys::parse(&MasterKeys::generate()).unwrap();
        let backup = MasterKeys::parse(&MasterKeys::generate()).unwrap();
        let shop = Namespace::parse("shop").unwrap();
        let name = SecretName::parse("TOKEN").unwrap();
        let previous = DataKeys::generate();
        let rotating = previous.next_step(Timestamp(1));
        let old_value = previous.seal(&shop, &name, b"old").unwrap();
        let new_value = rotating.seal(&shop, &name, b"new").unwrap();
        let flag = (SecretName::parse("paused").unwrap(), SealedValue::flag());
        let damaged = (SecretName::parse("DAMAGED").unwrap(), old_value.clone());
        let mut record = NamespaceRecord {
            name: shop.clone(),
            created_at: Timestamp(1),
            data_key: rotating.wrap(&masters, &shop).unwrap(),
            key_issuer: [0; 32],
            functions: Vec::new(),
            secrets: vec![damaged, (name.clone(), old_value.clone())],
            settings: vec![(name.clone(), new_value.clone()), flag.clone()],
            triggers: Vec::new(),
            api_keys: Vec::new(),
        };

        replace_data_key(&mut record, &masters, &backup).unwrap();

        assert!(!record.data_key.has_rotated());
        let keys = DataKeys::unwrap(&backup, &shop, &record.data_key).unwrap();
        let open = |sealed: &SealedValue| keys.open(&shop, &name, sealed);
        assert_eq!(open(&record.secrets[0].1).unwrap().as_slice(), b"old");
        assert_eq!(open(&record.settings[0].1).unwrap().as_slice(), b"new");
        assert_eq!(record.secrets.len(), 1);
        assert_eq!(record.settings[1], flag);
        assert!(open(&old_value).is_err());
        assert!(open(&new_value).is_err());
    }
}
