//! Stores encrypted secrets and settings, while the namespace's data key may be rotating.

use std::sync::Arc;

use orama_cluster::{NamespaceEntry, ProposeError};
use orama_proto::command::{MetaCommand, MetaRejection};
use orama_proto::credentials::{CredentialCommand, SealedSlot};
use orama_proto::{ApiError, Namespace, RequestId, SecretName};
use zeroize::Zeroizing;

use super::api_error;
use super::vault::Vaults;
use crate::errors;
use crate::metadata::Metadata;

/// A rotation changes the stored data key twice, so only rotations in a tight loop can use up these attempts.
const ATTEMPTS_MAX: usize = 32;

/// Encrypts a value with the namespace's current data key, and stores it. It does not wait for the other nodes: call
/// [`Metadata::settle`] after the last value.
pub(crate) async fn store_sealed(
    meta: &Metadata,
    vaults: &Vaults,
    request_id: &RequestId,
    namespace: &Namespace,
    slot: SealedSlot,
    name: &SecretName,
    value: &Zeroizing<Vec<u8>>,
) -> Result<(), ApiError> {
    let mut entry = meta.namespace_confirmed(namespace).await?;
    for _ in 0..ATTEMPTS_MAX {
        let sealed = vaults
            .seal(&entry, name, value)
            .await
            .map_err(|error| api_error(&error))?;
        let command = MetaCommand::Credentials(CredentialCommand::PutSealed {
            namespace: entry.name.clone(),
            data_key: entry.data_key.clone(),
            slot,
            name: name.clone(),
            value: sealed,
            replaces: None,
        });
        match meta.propose(request_id, command).await {
            Err(ProposeError::Rejected(MetaRejection::Conflict { .. })) => {
                entry = entry_after_conflict(meta, &entry).await?;
            }
            result => return result.map(drop).map_err(errors::propose),
        }
    }
    Err(errors::unavailable(
        "the namespace's data key is being rotated repeatedly; nothing was changed",
    ))
}

/// The entry that has replaced `stale`. A namespace that was deleted and created again counts as missing.
async fn entry_after_conflict(
    meta: &Metadata,
    stale: &NamespaceEntry,
) -> Result<Arc<NamespaceEntry>, ApiError> {
    if meta.existing_namespace(&stale.name)?.data_key == stale.data_key {
        meta.catch_up().await?;
    }
    let entry = meta
        .namespace(&stale.name)
        .filter(|entry| entry.created_at == stale.created_at);
    entry.ok_or_else(|| errors::not_found("namespace", stale.name.as_str()))
}
