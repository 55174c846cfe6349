//! KV reads that may be as old as their `cacheTtl`, and therefore need no quorum.
//!
//! They use SQL's read sessions, but a node shares one session among its invocations. A linearizable read starts it, and
//! its bookmark covers every write that was acknowledged before that read began. Any replica that has applied the
//! bookmark is at least that fresh, whatever has happened to its links since.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::api::kv_and_r2::{Store, StoreKind};
use orama_proto::sql::{DatabaseId, ReadLevel, ReadOptions, SqlValue};
use orama_proto::{Namespace, Timestamp};
use parking_lot::Mutex;
use prometheus::IntGauge;
use serde::de::DeserializeOwned;

use crate::database::SqlCaller;
use crate::database::tables::{platform_query, read_rows};
use crate::storage::record::DATABASE_TIMEOUT;
use crate::storage::{Inner, StorageError};

/// Caps `cacheTtl` well below the hour for which the files of a replaced value stay readable.
const AGE_MAX: Duration = Duration::from_secs(300);
/// Beyond this number of namespaces, all sessions end. That costs each namespace one linearizable read.
const SESSIONS_MAX: usize = 10_000;

/// A moment by both clocks. The wall clock may be set back, and the monotonic one stops while a machine is suspended.
#[derive(Clone, Copy)]
struct Moment {
    monotonic: Instant,
    wall: Timestamp,
}

impl Moment {
    fn now() -> Self {
        Self {
            monotonic: Instant::now(),
            // The node's corrected time follows the monotonic clock while the members cannot be reached.
            wall: Timestamp::of_machine(),
        }
    }

    fn since(self, earlier: Self) -> Duration {
        let by_wall = Duration::from_micros(self.wall.0.saturating_sub(earlier.wall.0));
        by_wall.max(self.monotonic.saturating_duration_since(earlier.monotonic))
    }
}

/// What a linearizable read has proved.
#[derive(Clone, Copy)]
struct Confirmation {
    /// Tells the database from an earlier one of the same name, whose log indexes mean nothing here.
    created_at: Timestamp,
    /// When the read began. Its response may have been delayed for any time.
    began: Moment,
    bookmark: u64,
}

#[derive(Default)]
struct Session(Mutex<Option<Confirmation>>);

impl Session {
    /// The options of a read that sees every write acknowledged more than `max_age` before `now`.
    fn options(&self, database: &DatabaseId, now: Moment, max_age: Duration) -> ReadOptions {
        let confirmation = self.0.lock().filter(|confirmation| {
            confirmation.created_at == database.created_at
                && now.since(confirmation.began) < max_age.min(AGE_MAX)
        });
        ReadOptions {
            level: confirmation.map_or(ReadLevel::SessionStart, |_| ReadLevel::Session),
            at_least: confirmation.map_or(0, |confirmation| confirmation.bookmark),
            ..ReadOptions::default()
        }
    }

    fn confirm(&self, database: &DatabaseId, began: Moment, bookmark: u64) {
        *self.0.lock() = Some(Confirmation {
            created_at: database.created_at,
            began,
            bookmark,
        });
    }
}

/// This node's read session of each namespace.
pub(in crate::storage) struct ReadSessions {
    sessions: Mutex<HashMap<Namespace, Arc<Session>>>,
    count: IntGauge,
}

impl ReadSessions {
    pub(in crate::storage) fn new(count: IntGauge) -> Self {
        Self {
            sessions: Mutex::default(),
            count,
        }
    }

    fn join(&self, namespace: &Namespace) -> Arc<Session> {
        let mut sessions = self.sessions.lock();
        if let Some(session) = sessions.get(namespace) {
            return Arc::clone(session);
        }
        if sessions.len() >= SESSIONS_MAX {
            sessions.clear();
            self.count.set(0);
        }
        self.count.inc();
        Arc::clone(sessions.entry(namespace.clone()).or_default())
    }

    /// Makes the next read linearizable. A read in progress can confirm only the session that has ended.
    fn end(&self, namespace: &Namespace) {
        let mut sessions = self.sessions.lock();
        if sessions.remove(namespace).is_some() {
            self.count.dec();
        }
    }

    /// Lets this node's later reads see a write. Call it after the commit, and before the write is acknowledged.
    pub(super) fn note_write(&self, namespace: &Namespace, store: &Store) {
        if store.kind == StoreKind::Kv {
            self.end(namespace);
        }
    }
}

impl Inner {
    /// Like [`Self::rows`], but it may miss other nodes' writes of the last `max_age`.
    pub(super) async fn recent_rows<T: DeserializeOwned>(
        &self,
        caller: SqlCaller<'_>,
        sql: &'static str,
        args: Vec<SqlValue>,
        max_age: Duration,
    ) -> Result<Vec<T>, StorageError> {
        let database = self.database(caller).await?;
        let session = self.read_sessions.join(caller.namespace);
        let began = Moment::now();
        let read = session.options(&database, began, max_age);
        let queries = vec![platform_query(sql, args)];
        let deadline = began.monotonic + DATABASE_TIMEOUT;
        let response = self
            .sql
            .query_with_bookmark(&database, queries, read, deadline);
        let (results, bookmark) = response.await.map_err(|error| {
            // After a recovery from the loss of a quorum, no replica may ever reach the bookmark.
            if read.level == ReadLevel::Session {
                self.read_sessions.end(caller.namespace);
            }
            StorageError::Record(error)
        })?;
        if let (ReadLevel::SessionStart, Some(bookmark)) = (read.level, bookmark) {
            session.confirm(&database, began, bookmark);
        }
        let rows = results.first().map_or(Ok(Vec::new()), read_rows);
        rows.map_err(StorageError::Record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Duration = Duration::from_secs(30);

    fn database(name: &str, created_at: u64) -> DatabaseId {
        DatabaseId {
            namespace: Namespace::parse(name).unwrap(),
            created_at: Timestamp(created_at),
        }
    }

    fn sessions() -> ReadSessions {
        ReadSessions::new(IntGauge::new("sessions", "help").unwrap())
    }

    #[test]
    fn a_confirmation_expires_by_either_clock() {
        let shop = database("shop", 1);
        let session = Session::default();
        let began = Moment::now();
        let level = |monotonic: u64, wall: i64, ttl: Duration| {
            let now = Moment {
                monotonic: began.monotonic + Duration::from_secs(monotonic),
                wall: Timestamp(began.wall.0.saturating_add_signed(wall * 1_000_000)),
            };
            session.options(&shop, now, ttl).level
        };
        assert_eq!(level(0, 0, TTL), ReadLevel::SessionStart);
        session.confirm(&shop, began, 7);
        assert_eq!(session.options(&shop, began, TTL).at_least, 7);
        assert_eq!(level(29, 29, TTL), ReadLevel::Session);
        assert_eq!(level(30, -100, TTL), ReadLevel::SessionStart);
        assert_eq!(level(0, 30, TTL), ReadLevel::SessionStart);
        assert_eq!(level(299, 299, Duration::MAX), ReadLevel::Session);
        assert_eq!(level(300, 300, Duration::MAX), ReadLevel::SessionStart);
    }

    #[test]
    fn a_namespace_that_was_restored_or_recreated_is_confirmed_again() {
        let session = Session::default();
        let now = Moment::now();
        session.confirm(&database("shop", 1), now, 7);
        let read = session.options(&database("shop", 2), now, TTL);
        assert_eq!((read.level, read.at_least), (ReadLevel::SessionStart, 0));
    }

    #[test]
    fn a_read_that_began_before_a_kv_write_confirms_nothing() {
        let shop = database("shop", 1);
        let sessions = sessions();
        let now = Moment::now();
        for (kind, expected) in [
            (StoreKind::R2, ReadLevel::Session),
            (StoreKind::Kv, ReadLevel::SessionStart),
        ] {
            let in_progress = sessions.join(&shop.namespace);
            let name = "data".to_owned();
            sessions.note_write(&shop.namespace, &Store { kind, name });
            in_progress.confirm(&shop, now, 7);
            let next = sessions.join(&shop.namespace);
            assert_eq!(next.options(&shop, now, TTL).level, expected);
        }
    }

    #[test]
    fn the_number_of_sessions_is_limited() {
        let sessions = sessions();
        for number in 0..=SESSIONS_MAX {
            sessions.join(&database(&format!("shop-{number}"), 1).namespace);
        }
        assert_eq!(sessions.sessions.lock().len(), 1);
        assert_eq!(sessions.count.get(), 1);
    }
}
