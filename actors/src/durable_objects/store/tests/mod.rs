//! The store's statements, on the real SQL engine.

mod attachments;
mod classes;
mod commits;
mod faults;
mod queries;

use orama_proto::durable_objects::{ClassId, ObjectId, ObjectKey};
use orama_proto::{FunctionName, NodeId};

use super::shards::ClaimError;
use super::*;
use crate::database::local_engine::LocalEngine;
use crate::database::tables::platform_query;

const TOKEN: i64 = 7;

/// A database with the class `Counter`, and one of its objects, whose shard is claimed.
struct Fixture {
    engine: Arc<LocalEngine>,
    store: Store,
    database: DatabaseId,
    key: ObjectKey,
    /// The result of the last commit.
    row: Option<ObjectRow>,
}

impl Fixture {
    async fn new() -> Self {
        Self::with_limit(256 << 20).await
    }

    async fn with_limit(max_bytes: u64) -> Self {
        let (engine, sql, database) = LocalEngine::start(max_bytes);
        let mut fixture = Self {
            engine,
            store: Store::new(sql, &Registry::new()).unwrap(),
            database,
            key: ObjectKey {
                class: ClassId(0),
                id: ObjectId([63; 32]),
            },
            row: None,
        };
        fixture.migrate("v1", create("Counter")).await.unwrap();
        fixture.key.class = fixture.class("Counter").await.unwrap().id;
        fixture.claim(None, TOKEN).await.unwrap();
        fixture
    }

    async fn migrate(&self, tag: &str, change: ClassChange) -> Result<(), ClassError> {
        self.store
            .change_classes(&self.database, &function(), &[tag.to_owned()], &[change])
            .await
    }

    async fn class(&self, name: &str) -> Option<Class> {
        let function = function();
        let class = self.store.class_by_name(&self.database, &function, name);
        class.await.unwrap()
    }

    async fn claim(&self, seen: Option<i64>, token: i64) -> Result<u64, ClaimError> {
        let claim = Claim {
            node: NodeId(u64::MAX),
            boot: 1,
            token,
        };
        let shard = self.key.id.shard();
        self.store.claim(&self.database, shard, seen, claim).await
    }

    async fn commit(&mut self, changes: &Changes) -> Result<Usage, CommitError> {
        let commit = Commit {
            ceiling: None,
            key: self.key,
            name: Some("name"),
            token: TOKEN,
            previous: self.row.as_ref(),
            changes,
        };
        let committed = self.store.commit(&self.database, commit).await?;
        self.row = committed.row;
        Ok(committed.usage)
    }

    async fn load(&self) -> Option<ObjectRow> {
        self.store.load(&self.database, self.key, 0).await.unwrap()
    }

    async fn get(&self, key: &str) -> Option<Bytes> {
        let storage = self.load().await?.storage;
        let value = self.store.get(&self.database, storage, key.as_bytes(), 0);
        value.await.unwrap()
    }

    async fn sweep(&self) {
        let deadline = Instant::now() + Duration::from_secs(60);
        assert!(self.store.sweep(&self.database, deadline).await.unwrap());
    }

    async fn number(&self, sql: &'static str) -> u64 {
        let queries = [platform_query(sql, Vec::new())];
        let snapshot = self.store.snapshot(&self.database, queries, local(0));
        let [rows] = snapshot.await.unwrap();
        number(&rows).unwrap()
    }

    /// The rows of all values, including staged and orphaned ones.
    async fn value_rows(&self) -> u64 {
        self.number("SELECT count(*) AS number FROM _orama_actor_values")
            .await
    }
}

fn function() -> FunctionName {
    FunctionName::parse("worker").unwrap()
}

fn create(name: &str) -> ClassChange {
    ClassChange::Create { name: name.into() }
}

/// A value whose parts all differ.
fn value(bytes: usize) -> Bytes {
    (0..bytes).map(|at| (at % 251) as u8).collect()
}

fn set(key: &'static str, value: Option<Bytes>) -> Changes {
    Changes {
        keys: [(Bytes::from_static(key.as_bytes()), value)].into(),
        ..Changes::default()
    }
}

/// Fills the first `count` pages with one byte.
fn fill_pages(count: u32, byte: u8) -> Changes {
    let page = Bytes::from(vec![byte; 1024]);
    Changes {
        pages: (0..count).map(|it| (it, Some(page.clone()))).collect(),
        ..Changes::default()
    }
}

fn clear() -> Changes {
    Changes {
        clear: true,
        ..Changes::default()
    }
}
