//! Creates and deletes namespaces.

use std::collections::HashSet;
use std::sync::Weak;
use std::time::Duration;

use orama_proto::audit::SYSTEM;
use orama_proto::command::MetaCommand;
use orama_proto::journal::JournalRange;
use orama_proto::sql::DatabaseId;
use orama_proto::{ApiError, KeyLimits, Namespace, RequestId};
use zeroize::Zeroizing;

use super::Admin;
use crate::instrumentation::journal::FLUSH_TIMEOUT;
use crate::instrumentation::metering::Metering;
use crate::metadata::record_start;
use crate::secrets::vault::DataKeys;
use crate::{errors, secrets};

/// The label of the key that is created with a namespace.
const FIRST_KEY_LABEL: &str = "first key";

impl Admin {
    /// Creates a namespace without an API key.
    async fn create_without_key(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
    ) -> Result<(), ApiError> {
        let data_key = DataKeys::generate().wrap(self.vaults.masters(), namespace);
        let command = MetaCommand::CreateNamespace {
            namespace: namespace.clone(),
            data_key: data_key.map_err(|e| secrets::api_error(&e))?,
        };
        // Do not wait for the other nodes here: the caller waits after its last command.
        let result = self.meta.propose(request_id, command).await;
        result.map_err(errors::propose)?;
        // After a failure the leader corrects it, a little later.
        if let Some(entry) = self.meta.namespace(&namespace.unbound())
            && let Err(error) = record_start::correct(&self.meta, &entry).await
        {
            tracing::debug!(%namespace, %error, "cannot correct the start of its logs");
        }
        Ok(())
    }

    /// Like [`Self::create_namespace_by`], for a namespace that the node creates itself.
    pub async fn create_namespace(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
    ) -> Result<Zeroizing<String>, ApiError> {
        self.create_namespace_by(request_id, namespace, SYSTEM)
            .await
    }

    /// Creates a namespace and its first API key, which is returned. `actor` is recorded as the key's creator.
    pub async fn create_namespace_by(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        actor: &str,
    ) -> Result<Zeroizing<String>, ApiError> {
        self.create_without_key(request_id, namespace).await?;
        match self
            .auth
            .create_key(
                request_id,
                namespace,
                FIRST_KEY_LABEL,
                KeyLimits::NONE,
                actor,
                None,
            )
            .await
        {
            Ok((_, api_key)) => Ok(api_key),
            Err(error) => Err(ApiError {
                message: format!(
                    "the namespace was created, but its first API key was not ({}); run `orama key create`",
                    error.message
                ),
                retryable: false,
                ..error
            }),
        }
    }

    /// Deletes a namespace with everything in it.
    pub async fn delete_namespace(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
    ) -> Result<(), ApiError> {
        let command = MetaCommand::DeleteNamespace {
            namespace: namespace.clone(),
        };
        self.meta.change(request_id, command).await?;
        tracing::info!(%request_id, %namespace, "namespace deleted");
        self.remove_local_data(namespace).await;
        Ok(())
    }

    /// Deletes the data that this node keeps of a deleted namespace. A failure is only logged, because
    /// `platform/erasure.rs` removes the records too.
    pub(super) async fn remove_local_data(&self, namespace: &Namespace) {
        self.vaults.close(namespace);
        self.journal.flush(FLUSH_TIMEOUT).await;
        self.remove_records(JournalRange::all_of(namespace)).await;
    }

    async fn remove_records(&self, range: JournalRange) {
        let store = self.journal_store.clone();
        let namespace = range.namespace.clone();
        let removed = tokio::task::spawn_blocking(move || store.delete(&range)).await;
        match removed {
            Ok(Ok(records)) => {
                tracing::debug!(%namespace, records, "records of a deleted namespace removed");
            }
            Ok(Err(error)) => {
                tracing::warn!(%namespace, %error, "failed to remove the records of a deleted namespace");
            }
            Err(error) => {
                tracing::error!(%namespace, %error, "removing a namespace's records was interrupted");
            }
        }
    }
}

/// Debounces the search for deleted namespaces after a change of the metadata.
const DEBOUNCE_DELAY: Duration = Duration::from_millis(200);

/// Deletes the local data of namespaces that were deleted through other nodes. If this node was offline during a
/// deletion, `LogReader::query` hides the old records and `platform/erasure.rs` removes them.
pub(crate) async fn clean_up_deleted(weak: Weak<Admin>, metering: Metering) {
    let Some(mut changes) = weak.upgrade().map(|admin| admin.meta.changes()) else {
        return;
    };
    let mut previous = HashSet::<DatabaseId>::new();
    loop {
        changes.borrow_and_update();
        let Some(admin) = weak.upgrade() else {
            return;
        };
        // Read first, so that the entries include every namespace that is active and still exists.
        let active = metering.active_namespaces();
        let entries = admin.meta.namespace_entries();
        let current = HashSet::from_iter(entries.iter().map(|entry| DatabaseId {
            namespace: entry.name.clone(),
            created_at: entry.created_at,
        }));
        for deleted in previous.difference(&current) {
            admin.storage.remove_deleted(deleted).await;
            admin.journal.flush(FLUSH_TIMEOUT).await;
            let name = deleted.namespace.unbound();
            admin.journal.remove_calls(&name);
            metering.close_accounts(&name, deleted.created_at);
            let own_records = admin.journal.take_range_of(deleted);
            if admin.meta.namespace(&name).is_none() {
                admin.remove_local_data(&deleted.namespace).await;
            } else if let Some(range) = own_records {
                // If this node was cut off, they may be newer than the namespace that has the name now.
                admin.remove_records(range).await;
            }
        }
        // A namespace may have been created, used and deleted between two searches.
        for (name, created_at) in active {
            let id = DatabaseId::new(name, created_at);
            if !current.contains(&id) && !previous.contains(&id) {
                metering.close_accounts(&id.namespace.unbound(), created_at);
            }
        }
        previous = current;
        drop((entries, admin));
        tokio::time::sleep(DEBOUNCE_DELAY).await;
        if changes.changed().await.is_err() {
            return;
        }
    }
}
