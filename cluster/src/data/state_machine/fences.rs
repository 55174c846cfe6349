//! Handles damaged or diverged databases: fences them, and rebuilds them immediately or hands them to the repair
//! task.

use std::collections::BTreeSet;
use std::io;
use std::time::{Duration, Instant};

use orama_proto::sql::DatabaseId;

use super::super::{apply, rebuild};
use super::DataStateMachine;
use orama_sql::Databases;

/// How often the repair of an irreparable database is tried again. Each attempt makes every replica copy it.
const IRREPARABLE_RETRY_INTERVAL: Duration = Duration::from_secs(3600);

impl DataStateMachine {
    /// Whether a copy of a database has failed its check. It is fenced only once an intact copy is found.
    pub(in crate::data) fn is_damaged(&self, id: &DatabaseId) -> bool {
        self.databases()
            .is_some_and(|databases| databases.is_damaged(id))
    }

    /// The damaged databases for which an intact copy may exist.
    pub(in crate::data) fn repairable(&self) -> BTreeSet<DatabaseId> {
        let mut damaged = self.databases().map(|it| it.damaged()).unwrap_or_default();
        let mut irreparable = self.irreparable.lock();
        irreparable
            .retain(|id, at| damaged.contains(id) && at.elapsed() < IRREPARABLE_RETRY_INTERVAL);
        damaged.retain(|id| !irreparable.contains_key(id));
        damaged
    }

    /// Records that no replica has an intact copy of a damaged database.
    pub(in crate::data) fn mark_irreparable(&self, id: &DatabaseId) {
        self.irreparable.lock().insert(id.clone(), Instant::now());
    }

    /// Fences a database until it is rebuilt.
    pub(in crate::data) fn fence(&self, id: &DatabaseId, why: &str) -> io::Result<()> {
        self.awaiting_repair.lock().insert(id.clone());
        let result = self.opened()?.fence(id, why).map_err(apply::fault);
        self.node.fenced.notify_one();
        result
    }

    /// Deletes the files of a deleted namespace's database. It stays fenced until its drop is applied.
    pub(in crate::data) fn release(&self, id: &DatabaseId) -> io::Result<()> {
        let _paused = self.locks.lock(id);
        self.awaiting_repair.lock().insert(id.clone());
        self.opened()?.release(id).map_err(apply::fault)
    }

    /// Queues a database for repair if it is fenced or damaged, such as after a read found damage.
    pub(in crate::data) fn queue_repair(&self, id: &DatabaseId) {
        let mut awaiting_repair = self.awaiting_repair.lock();
        // Check under the lock that a finished repair takes. Otherwise a repaired database could be added, and would
        // never be removed.
        let fenced = self.databases().is_some_and(|d| d.is_fenced(id));
        if (fenced && awaiting_repair.insert(id.clone())) || self.is_damaged(id) {
            self.node.fenced.notify_one();
        }
    }

    /// Records that a fenced database was rebuilt.
    pub(in crate::data) fn mark_repaired(&self, id: &DatabaseId) {
        self.awaiting_repair.lock().remove(id);
        self.unrecoverable.lock().remove(id);
    }

    /// Records that this node's own copies and log do not suffice to rebuild a fenced database.
    pub(in crate::data) fn mark_unrecoverable(&self, id: &DatabaseId) {
        if self.is_fenced(id) {
            self.unrecoverable.lock().insert(id.clone());
        }
    }

    /// The databases that wait to be rebuilt, and those of them that need another replica's copy.
    pub(in crate::data) fn fences(&self) -> (BTreeSet<DatabaseId>, BTreeSet<DatabaseId>) {
        let mut fenced = self.repairable();
        fenced.extend(self.awaiting_repair.lock().iter().cloned());
        let mut unrecoverable = self.unrecoverable.lock();
        unrecoverable.retain(|id| fenced.contains(id));
        (fenced, unrecoverable.clone())
    }

    /// Whether a database waits to be rebuilt.
    pub(in crate::data) fn is_fenced(&self, id: &DatabaseId) -> bool {
        self.awaiting_repair.lock().contains(id)
    }

    /// Whether a database is intact, and fenced only until there is disk space to rewrite it.
    pub(in crate::data) fn awaits_space(&self, id: &DatabaseId) -> bool {
        let databases = self.databases();
        databases.is_some_and(|databases| databases.resume_at(id).is_some())
    }

    /// How many databases wait to be rebuilt.
    pub(in crate::data) fn fenced_count(&self) -> usize {
        self.fences().0.len()
    }

    /// The databases that wait to be rebuilt, and why. Blocks.
    pub(in crate::data) fn all_fenced(&self) -> Vec<(DatabaseId, String)> {
        let Some(databases) = self.databases() else {
            return Vec::new();
        };
        let listed = databases.list();
        let mut awaiting_repair = self.awaiting_repair.lock();
        // Forget deleted databases. Keep a database that is just being fenced: only its repair removes it.
        let existing: BTreeSet<&DatabaseId> = listed.iter().map(|d| &d.id).collect();
        awaiting_repair.retain(|id| existing.contains(id));
        let fenced: Vec<_> = listed
            .iter()
            .filter_map(|d| Some((d.id.clone(), d.fenced.clone()?)))
            .collect();
        awaiting_repair.extend(fenced.iter().map(|(id, _)| id.clone()));
        fenced
    }

    /// Tries to rebuild, from local data, a database that proved damaged while the entry `index` was applied. Called
    /// with the database locked.
    pub(in crate::data) fn try_repair(
        &self,
        databases: &Databases,
        id: &DatabaseId,
        why: &str,
        index: u64,
    ) -> bool {
        if self.awaiting_repair.lock().contains(id) {
            return false;
        }
        if self.awaits_space(id) {
            self.queue_repair(id);
            return false;
        }
        tracing::error!(group = %self.group, database = %id, why, "a database is damaged; rebuilding it");
        match rebuild::immediately(self, databases, id, index.saturating_sub(1)) {
            Ok(from) => {
                self.node.metrics.rebuilt("local");
                tracing::warn!(group = %self.group, database = %id, from, "a damaged database was rebuilt from its last copy and the log");
                true
            }
            Err(error) => {
                tracing::warn!(group = %self.group, database = %id, %error, "a damaged database cannot be rebuilt immediately; it stays fenced until it is rebuilt");
                self.queue_repair(id);
                false
            }
        }
    }
}
