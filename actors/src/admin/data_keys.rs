//! Rotation of a namespace's data key. The vault's `OVERVIEW.md` explains why no read or write fails meanwhile.

use std::sync::Arc;

use orama_cluster::{NamespaceEntry, ProposeError};
use orama_proto::api::data_keys::DataKeyRotation;
use orama_proto::command::{MetaCommand, MetaRejection};
use orama_proto::credentials::{CredentialCommand, SealedSlot};
use orama_proto::sealed::SealedValue;
use orama_proto::{ApiError, Namespace, RequestId, SecretName, Timestamp};

use super::Admin;
use crate::errors;
use crate::secrets;
use crate::secrets::vault::{DataKeys, VaultError};

/// A rotation takes at most five steps, and one more for each concurrent change of the stored key.
const STEPS_MAX: usize = 32;
/// How many values are encrypted and proposed at once.
const BATCH_VALUES: usize = 16;

/// The keys and the encrypted values of a namespace, from one read of the metadata.
struct VaultContents {
    entry: Arc<NamespaceEntry>,
    keys: DataKeys,
    values: Vec<(SealedSlot, SecretName, Arc<SealedValue>)>,
}

impl Admin {
    /// Replaces a namespace's data key, encrypts its values with the new key, and drops the old one. An interrupted
    /// rotation is finished first.
    pub async fn rotate_data_key(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
    ) -> Result<DataKeyRotation, ApiError> {
        let mut contents = self.vault_contents(namespace).await?;
        let retiring = self.data_keys(&contents.entry)?;
        // Each step depends only on the stored state, so concurrent rotations share the work.
        for _ in 0..STEPS_MAX {
            match self.advance_rotation(request_id, &contents).await {
                Ok(()) => {}
                Err(StepError::Propose(ProposeError::Rejected(MetaRejection::Conflict {
                    ..
                }))) => {}
                Err(StepError::Propose(error)) => return Err(errors::propose(error)),
                Err(StepError::Vault(error)) => return Err(secrets::api_error(&error)),
            }
            contents = self.vault_contents(namespace).await?;
            if !contents.keys.includes_key_of(&retiring) {
                self.vaults.close(namespace);
                tracing::info!(%namespace, "data key rotated");
                return Ok(report(&contents).await);
            }
        }
        Err(errors::unavailable(
            "the namespace's data key keeps changing; repeat the rotation",
        ))
    }

    async fn vault_contents(&self, namespace: &Namespace) -> Result<VaultContents, ApiError> {
        self.meta.catch_up().await?;
        let Some((entry, values)) = self.meta.sealed_values(namespace) else {
            return Err(errors::not_found("namespace", namespace.as_str()));
        };
        Ok(VaultContents {
            keys: self.data_keys(&entry)?,
            entry,
            values,
        })
    }

    fn data_keys(&self, entry: &NamespaceEntry) -> Result<DataKeys, ApiError> {
        let keys = DataKeys::unwrap(self.vaults.masters(), &entry.name, &entry.data_key);
        keys.map_err(|error| secrets::api_error(&error))
    }

    /// Adds a new key, or encrypts values with it, or drops the previous key once no value needs it.
    async fn advance_rotation(
        &self,
        request_id: &RequestId,
        contents: &VaultContents,
    ) -> Result<(), StepError> {
        if contents.keys.is_rotating() && self.reseal_values(request_id, contents).await? > 0 {
            return Ok(());
        }
        let entry = &contents.entry;
        let next = contents.keys.next_step(Timestamp::now());
        let command = MetaCommand::RewrapDataKey {
            namespace: entry.name.clone(),
            replaces: entry.data_key.clone(),
            data_key: next.wrap(self.vaults.masters(), &entry.name)?,
        };
        self.meta.propose(request_id, command).await?;
        Ok(())
    }

    /// Encrypts the values that need the previous key with the current one. Returns how many there were.
    async fn reseal_values(
        &self,
        request_id: &RequestId,
        contents: &VaultContents,
    ) -> Result<usize, StepError> {
        let entry = &contents.entry;
        let mut count = 0;
        for batch in contents.values.chunks(BATCH_VALUES) {
            let mut proposals = Vec::new();
            for (slot, name, sealed) in batch {
                let value = match contents.keys.reseal(&entry.name, name, sealed) {
                    Ok(Some(value)) => value,
                    // A value that no key opens must not keep a leaked key in use.
                    Ok(None) | Err(VaultError::Damaged(_)) => continue,
                    Err(error) => return Err(error.into()),
                };
                let command = MetaCommand::Credentials(CredentialCommand::PutSealed {
                    namespace: entry.name.clone(),
                    data_key: entry.data_key.clone(),
                    slot: *slot,
                    name: name.clone(),
                    value,
                    replaces: Some(sealed.version),
                });
                proposals.push(self.meta.propose(request_id, command));
            }
            count += proposals.len();
            for result in futures::future::join_all(proposals).await {
                result?;
            }
            // A namespace can hold 64 MiB of secrets, and this thread also serves requests.
            tokio::task::yield_now().await;
        }
        Ok(count)
    }
}

#[derive(Debug, thiserror::Error)]
enum StepError {
    #[error(transparent)]
    Propose(#[from] ProposeError),
    #[error(transparent)]
    Vault(#[from] VaultError),
}

async fn report(contents: &VaultContents) -> DataKeyRotation {
    let namespace = &contents.entry.name;
    let mut rotation = DataKeyRotation {
        namespace: namespace.to_string(),
        values: 0,
        damaged: Vec::new(),
    };
    for batch in contents.values.chunks(BATCH_VALUES) {
        for (_, name, sealed) in batch {
            if contents.keys.open(namespace, name, sealed).is_ok() {
                rotation.values += 1;
            } else {
                rotation.damaged.push(name.to_string());
            }
        }
        tokio::task::yield_now().await;
    }
    rotation
}
