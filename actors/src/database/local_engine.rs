//! The real SQL engine without a cluster, for tests of the platform's statements. It can lose and delay entries.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use futures::future::{BoxFuture, ready};
use orama_cluster::{DataError, Export, QueryResponse, SqlQuery, Written};
use orama_proto::limits::{SQL_RESULT_MAX_BYTES, SQL_ROWS_MAX};
use orama_proto::sql::{DatabaseId, ReadOptions, SqlRules, SqlTransaction, Stamp};
use orama_proto::{GroupId, Namespace, NodeId, Timestamp};
use orama_sql::{DatabasesOptions, Item, Query};
use parking_lot::Mutex;
use prometheus::Registry;

use super::Sql;
use super::databases::Databases;

const GROUP: GroupId = GroupId(1);
const CREATED_AT: Timestamp = Timestamp(1);

/// What happens to a proposed entry.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Fate {
    Applied,
    /// It is applied, but the caller gets an unknown outcome.
    ReplyLost,
    /// The caller gets an unknown outcome, and [`LocalEngine::apply_delayed`] applies it.
    Delayed,
    /// The caller waits for ever, like a process that has crashed.
    Stuck,
}

pub(crate) struct LocalEngine {
    databases: orama_sql::Databases,
    last_index: Mutex<u64>,
    /// The fates of the next entries.
    fates: Mutex<VecDeque<Fate>>,
    delayed: Mutex<Vec<SqlTransaction>>,
    _dir: tempfile::TempDir,
}

impl LocalEngine {
    /// Returns an empty database with this size limit.
    pub(crate) fn start(max_bytes: u64) -> (Arc<Self>, Sql, DatabaseId) {
        let dir = tempfile::tempdir().unwrap();
        let registry = Registry::new();
        let metrics = orama_sql::Metrics::register(&registry).unwrap();
        let path = dir.path().join("group");
        let opened =
            orama_sql::Databases::open(&path, GROUP, DatabasesOptions::default(), &metrics);
        let engine = Arc::new(Self {
            databases: opened.unwrap().unwrap(),
            last_index: Mutex::default(),
            fates: Mutex::default(),
            delayed: Mutex::default(),
            _dir: dir,
        });
        let sql = Sql::with_backend(Box::new(Arc::clone(&engine)), max_bytes, &registry);
        let database = DatabaseId {
            namespace: Namespace::parse("tenant").unwrap(),
            created_at: CREATED_AT,
        };
        (engine, sql.unwrap(), database)
    }

    pub(crate) fn plan(&self, fates: impl IntoIterator<Item = Fate>) {
        *self.fates.lock() = fates.into_iter().collect();
    }

    pub(crate) fn apply_delayed(&self) {
        let delayed = std::mem::take(&mut *self.delayed.lock());
        for transaction in &delayed {
            self.apply(transaction);
        }
    }

    fn apply(&self, transaction: &SqlTransaction) -> Written {
        let mut last_index = self.last_index.lock();
        *last_index += 1;
        let index = *last_index;
        let item = Item {
            index,
            stamp: Stamp {
                clock: Timestamp::now(),
                seed: [7; 16],
                rules: SqlRules::NEWEST,
            },
            transaction,
            needs_reply: true,
        };
        let applied = self.databases.apply(&transaction.database, &[item]);
        let outcome = applied.unwrap().unwrap().remove(0).outcome.unwrap();
        Written { index, outcome }
    }

    fn read(
        &self,
        database: &DatabaseId,
        queries: Vec<SqlQuery>,
        own: bool,
        deadline: Instant,
    ) -> QueryResponse {
        let borrowed = queries.iter().map(|query| (&*query.sql, &*query.args));
        let inline = self
            .databases
            .read_inline(database, borrowed, own, deadline);
        let results = match inline {
            Some(results) => results.into_iter().map(Ok).collect(),
            None => {
                let query = |SqlQuery { sql, args }| Query { sql, args, own };
                let queries: Vec<Query> = queries.into_iter().map(query).collect();
                let read = self.databases.read(
                    database,
                    &queries,
                    SQL_ROWS_MAX,
                    SQL_RESULT_MAX_BYTES,
                    deadline,
                    &Arc::default(),
                );
                read.unwrap().unwrap()
            }
        };
        QueryResponse {
            results,
            node: NodeId(1),
            bookmark: None,
        }
    }
}

impl Databases for Arc<LocalEngine> {
    fn created_at(&self, _: &Namespace) -> Option<Timestamp> {
        Some(CREATED_AT)
    }

    fn confirm(&self, _: Instant) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(ready(Ok(())))
    }

    fn execute(
        &self,
        transaction: SqlTransaction,
        _: Instant,
    ) -> BoxFuture<'_, Result<Written, DataError>> {
        let fate = self.fates.lock().pop_front().unwrap_or(Fate::Applied);
        match fate {
            Fate::Applied => return Box::pin(ready(Ok(self.apply(&transaction)))),
            Fate::Stuck => return Box::pin(std::future::pending()),
            Fate::ReplyLost => drop(self.apply(&transaction)),
            Fate::Delayed => self.delayed.lock().push(transaction),
        }
        Box::pin(ready(Err(DataError::Unknown(GROUP))))
    }

    fn query<'a>(
        &'a self,
        database: &'a DatabaseId,
        queries: Vec<SqlQuery>,
        _: ReadOptions,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<QueryResponse, DataError>> {
        Box::pin(ready(Ok(self.read(database, queries, false, deadline))))
    }

    fn query_own<'a>(
        &'a self,
        database: &'a DatabaseId,
        queries: Vec<SqlQuery>,
        _: ReadOptions,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<QueryResponse, DataError>> {
        Box::pin(ready(Ok(self.read(database, queries, true, deadline))))
    }

    fn export<'a>(
        &'a self,
        _: &'a DatabaseId,
        _: bool,
        _: Instant,
    ) -> BoxFuture<'a, Result<Export, DataError>> {
        Box::pin(ready(Err(DataError::Unavailable(GROUP))))
    }
}
