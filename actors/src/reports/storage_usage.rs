//! Measures the databases, files and modules that each namespace stores.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use futures::StreamExt;
use orama_cluster::{Cluster, SqlQuery};
use orama_proto::quotas::Limit;
use orama_proto::sql::{DatabaseId, ReadOptions};
use orama_proto::{GroupId, Namespace, RequestId};

use crate::database::SqlCaller;
use crate::metadata::{Metadata, NamespaceFlag};
use crate::storage::Storage;

/// How long a node may take to report the sizes of its databases.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The share of its limit from which a database is opened to count its pages.
const NEAR_LIMIT: f64 = 0.75;
/// The number of namespaces that are measured concurrently.
const CONCURRENCY: usize = 16;

/// The replicated data of a namespace, counted once.
pub(crate) struct NamespaceSize {
    pub(crate) id: DatabaseId,
    pub(crate) database_bytes: u64,
    pub(crate) file_bytes: u64,
    pub(crate) module_bytes: u64,
}

impl NamespaceSize {
    pub(crate) fn total(&self) -> u64 {
        self.database_bytes + self.file_bytes + self.module_bytes
    }
}

/// The shares that a namespace uses of its size limits in force.
pub(crate) struct Fullness {
    pub(crate) database: f64,
    pub(crate) files: f64,
}

impl Fullness {
    pub(crate) fn highest(&self) -> f64 {
        self.database.max(self.files)
    }
}

#[derive(Clone)]
pub(crate) struct StorageUsage {
    /// The node's `--database-max-bytes`.
    pub(crate) database_max_bytes: u64,
    pub(crate) cluster: Cluster,
    pub(crate) meta: Metadata,
    pub(crate) storage: Storage,
}

impl StorageUsage {
    pub(crate) async fn fullness(&self, size: &NamespaceSize) -> Fullness {
        let share = |bytes: u64, limit, ceiling| {
            let limit = self.meta.size_limit(&size.id.namespace, limit, ceiling);
            bytes as f64 / limit.max(1) as f64
        };
        let of_database = |bytes| share(bytes, Limit::DatabaseBytes, self.database_max_bytes);
        let mut database = of_database(size.database_bytes);
        // The size of the files is an upper bound, which stays if the database does not respond.
        if database > NEAR_LIMIT
            && let Some(bytes) = self.bytes_in_use(&size.id).await
        {
            database = of_database(bytes);
        }
        Fullness {
            database,
            files: share(size.file_bytes, Limit::FileBytes, self.storage.max_bytes()),
        }
    }

    /// What counts toward a database's limit: neither free pages nor the write-ahead log.
    async fn bytes_in_use(&self, id: &DatabaseId) -> Option<u64> {
        let pragmas = ["page_count", "freelist_count", "page_size"];
        let queries = pragmas.map(|name| SqlQuery {
            sql: format!("PRAGMA {name}"),
            args: Vec::new(),
        });
        let deadline = Instant::now() + RESPONSE_TIMEOUT;
        let data = self.cluster.data();
        let response = data.query(id, queries.into(), ReadOptions::default(), deadline);
        let results = response.await.ok()?.results;
        let value = |at: usize| {
            let rows = results.get(at)?.as_ref().ok()?;
            let rows: serde_json::Value = serde_json::from_slice(&rows.json).ok()?;
            rows[0][pragmas[at]].as_u64()
        };
        Some(value(0)?.saturating_sub(value(1)?) * value(2)?)
    }

    /// The size of each namespace, and of the platform's database. Unreachable data counts as 0.
    pub(crate) async fn measure(&self, request_id: &RequestId) -> (Vec<NamespaceSize>, u64) {
        let databases = self.database_sizes().await;
        let size = |id: &DatabaseId| databases.get(id).copied().unwrap_or(0);
        let mut measurements = Vec::new();
        for entry in self.meta.namespace_entries() {
            let id = DatabaseId {
                namespace: entry.name.clone(),
                created_at: entry.created_at,
            };
            let database_bytes = size(&id);
            measurements.push(async move {
                NamespaceSize {
                    database_bytes,
                    file_bytes: self.file_bytes(&id.namespace, request_id).await,
                    module_bytes: self.module_bytes(&id.namespace),
                    id,
                }
            });
        }
        let sizes = futures::stream::iter(measurements).buffer_unordered(CONCURRENCY);
        (sizes.collect().await, size(&DatabaseId::platform()))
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
        let listings = groups.map(|group| data.databases(GroupId(group), RESPONSE_TIMEOUT));
        let mut sizes = BTreeMap::new();
        let listings = futures::future::join_all(listings).await;
        for database in listings.into_iter().flatten().flatten() {
            let size = sizes.entry(database.database).or_insert(0);
            *size = database.bytes.max(*size);
        }
        sizes
    }

    /// Counts each module once, although versions often share it.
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
