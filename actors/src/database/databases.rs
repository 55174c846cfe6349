//! The cluster operations that this module uses, as a trait so that tests need no cluster.

use std::time::Instant;

use futures::future::BoxFuture;
use orama_cluster::{DataError, DataGroups, Export, MetaStore, QueryResponse, SqlQuery, Written};
use orama_proto::quotas::Limit;
use orama_proto::sql::{DatabaseId, ReadOptions, SqlTransaction};
use orama_proto::{Namespace, Timestamp};

pub(super) trait Databases: Send + Sync + 'static {
    /// When the namespace was created, as this node knows it.
    fn created_at(&self, namespace: &Namespace) -> Option<Timestamp>;

    /// See [`MetaStore::size_limit`].
    fn max_bytes(&self, _namespace: &Namespace, ceiling: u64) -> u64 {
        ceiling
    }

    /// See [`MetaStore::confirm`]. The error message is only logged.
    fn confirm(&self, deadline: Instant) -> BoxFuture<'_, Result<(), String>>;

    /// See [`DataGroups::execute`].
    fn execute(
        &self,
        transaction: SqlTransaction,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Written, DataError>>;

    /// The groups that run interactive transactions. Without a cluster there are none.
    fn groups(&self) -> Option<&DataGroups> {
        None
    }

    /// See [`DataGroups::query`].
    fn query<'a>(
        &'a self,
        database: &'a DatabaseId,
        queries: Vec<SqlQuery>,
        read: ReadOptions,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<QueryResponse, DataError>>;

    /// See [`DataGroups::query_own`].
    fn query_own<'a>(
        &'a self,
        database: &'a DatabaseId,
        queries: Vec<SqlQuery>,
        read: ReadOptions,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<QueryResponse, DataError>>;

    /// See [`DataGroups::export`], or [`DataGroups::export_whole`] if `with_platform_tables` is set.
    fn export<'a>(
        &'a self,
        database: &'a DatabaseId,
        with_platform_tables: bool,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Export, DataError>>;
}

/// The implementation for a real node.
pub(super) struct Node {
    pub(super) data: DataGroups,
    pub(super) meta: MetaStore,
}

impl Databases for Node {
    fn groups(&self) -> Option<&DataGroups> {
        Some(&self.data)
    }

    fn max_bytes(&self, namespace: &Namespace, ceiling: u64) -> u64 {
        self.meta
            .size_limit(namespace, Limit::DatabaseBytes, ceiling)
    }

    fn created_at(&self, namespace: &Namespace) -> Option<Timestamp> {
        self.meta.namespace(namespace).map(|entry| entry.created_at)
    }

    fn confirm(&self, deadline: Instant) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let confirmed = self.meta.confirm(deadline).await;
            confirmed.map_err(|error| error.to_string())
        })
    }

    fn execute(
        &self,
        transaction: SqlTransaction,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Written, DataError>> {
        Box::pin(self.data.execute(transaction, deadline))
    }

    fn query<'a>(
        &'a self,
        database: &'a DatabaseId,
        queries: Vec<SqlQuery>,
        read: ReadOptions,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<QueryResponse, DataError>> {
        Box::pin(self.data.query(database, queries, read, deadline))
    }

    fn query_own<'a>(
        &'a self,
        database: &'a DatabaseId,
        queries: Vec<SqlQuery>,
        read: ReadOptions,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<QueryResponse, DataError>> {
        Box::pin(self.data.query_own(database, queries, read, deadline))
    }

    fn export<'a>(
        &'a self,
        database: &'a DatabaseId,
        with_platform_tables: bool,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Export, DataError>> {
        if with_platform_tables {
            Box::pin(self.data.export_whole(database, deadline))
        } else {
            Box::pin(self.data.export(database, deadline))
        }
    }
}
