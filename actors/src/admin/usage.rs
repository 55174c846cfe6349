//! Disk usage by namespace.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use futures::StreamExt;
use orama_proto::api::{NamespaceUsage, UsageList};
use orama_proto::sql::DatabaseId;
use orama_proto::{ApiError, GroupId, Namespace, RequestId};

use super::Admin;
use crate::database::SqlCaller;
use crate::errors;
use crate::metadata::NamespaceFlag;

/// How long a node may take to say how large its databases are.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Namespaces whose files are counted at the same time.
const COUNTED_AT_ONCE: usize = 16;

/// The replicated data of a namespace, counted once.
pub(crate) struct Stored {
    pub(crate) id: DatabaseId,
    pub(crate) database_bytes: u64,
    pub(crate) file_bytes: u64,
    pub(crate) module_bytes: u64,
}

impl Stored {
    pub(crate) fn total(&self) -> u64 {
        self.database_bytes + self.file_bytes + self.module_bytes
    }
}

impl Admin {
    /// What each namespace takes, the largest first. What is there several times counts once, but for records of
    /// invocations, which each node has of its own.
    pub async fn usage(&self, request_id: &RequestId) -> Result<UsageList, ApiError> {
        let records = self.gather.sizes(&self.cluster).await;
        let (records, silent) = records.map_err(|error| errors::journal(&error))?;
        let (stored, _) = self.stored(request_id).await;
        let namespaces = stored.into_iter().map(|one| NamespaceUsage {
            database_bytes: one.database_bytes,
            file_bytes: one.file_bytes,
            module_bytes: one.module_bytes,
            record_bytes: records.get(&one.id.namespace).copied().unwrap_or(0),
            name: one.id.namespace.into(),
        });
        let mut namespaces: Vec<NamespaceUsage> = namespaces.collect();
        namespaces.sort_by(|a, b| (b.total(), &a.name).cmp(&(a.total(), &b.name)));
        Ok(UsageList {
            count: namespaces.len(),
            namespaces,
            silent,
        })
    }

    /// What each namespace stores, and the size of the platform's database. Data that cannot be reached counts as 0.
    pub(crate) async fn stored(&self, request_id: &RequestId) -> (Vec<Stored>, u64) {
        let databases = self.database_sizes().await;
        let size = |id: &DatabaseId| databases.get(id).copied().unwrap_or(0);
        let mut counting = Vec::new();
        for entry in self.meta.namespace_entries() {
            let id = DatabaseId {
                namespace: entry.name.clone(),
                born: entry.created_at,
            };
            let database_bytes = size(&id);
            counting.push(async move {
                Stored {
                    database_bytes,
                    file_bytes: self.file_bytes(&id.namespace, request_id).await,
                    module_bytes: self.module_bytes(&id.namespace),
                    id,
                }
            });
        }
        let counted = futures::stream::iter(counting).buffer_unordered(COUNTED_AT_ONCE);
        (counted.collect().await, size(&DatabaseId::platform()))
    }

    async fn file_bytes(&self, namespace: &Namespace, request_id: &RequestId) -> u64 {
        // This avoids opening the database of every idle namespace.
        let flag = NamespaceFlag::FILES.name();
        if flag.is_some_and(|flag| self.meta.setting(namespace, &flag).is_none()) {
            return 0;
        }
        let caller = SqlCaller::new(namespace, request_id);
        self.storage.used(caller).await.unwrap_or(0)
    }

    /// The largest copy of each database.
    async fn database_sizes(&self) -> BTreeMap<DatabaseId, u64> {
        let data = self.cluster.data();
        let groups = 1..=self.cluster.topology().data_groups;
        let listed = groups.map(|group| data.databases(GroupId(group), RESPONSE_TIMEOUT));
        let mut sizes = BTreeMap::new();
        for database in futures::future::join_all(listed)
            .await
            .into_iter()
            .flatten()
            .flatten()
        {
            let size = sizes.entry(database.database).or_insert(0);
            *size = database.bytes.max(*size);
        }
        sizes
    }

    /// Versions of a function often have the same module.
    fn module_bytes(&self, namespace: &Namespace) -> u64 {
        let meta = &self.meta;
        let functions = meta.functions(namespace).into_iter();
        let versions = functions.filter_map(|function| meta.versions(namespace, &function.name));
        let modules: HashMap<_, _> = versions
            .flatten()
            .flat_map(|version| version.blobs())
            .collect();
        modules.values().sum()
    }
}
