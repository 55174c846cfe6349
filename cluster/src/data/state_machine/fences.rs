//! Handles damaged or diverged databases: fences them, and rebuilds them immediately or hands them to the repair
//! task.

use std::collections::BTreeSet;
use std::io;

use orama_proto::sql::DatabaseId;

use super::super::rebuild;
use super::DataStateMachine;
use orama_sql::Databases;

impl DataStateMachine {
    /// Fences a database for good: until somebody rebuilds it.
    pub(in crate::data) fn fence(&self, id: &DatabaseId, why: &str) -> io::Result<()> {
        self.given_up.lock().insert(id.clone());
        let done = self
            .opened()?
            .fence(id, why)
            .map_err(super::super::apply::fault);
        self.fenced.notify_one();
        done
    }

    /// A database proved damaged to somebody who read it, and is fenced: it is rebuilt from now on.
    pub(in crate::data) fn noticed(&self, id: &DatabaseId) {
        let mut given_up = self.given_up.lock();
        // Looked at under the lock that whoever mends it takes afterwards: one that is sound
        // again must not be noted, for nobody would take it out.
        let fenced = self.databases().is_some_and(|d| d.is_fenced(id));
        if fenced && given_up.insert(id.clone()) {
            self.fenced.notify_one();
        }
    }

    /// A fenced database is sound again.
    pub(in crate::data) fn mark_repaired(&self, id: &DatabaseId) {
        self.given_up.lock().remove(id);
    }

    /// Whether a database waits to be rebuilt.
    pub(in crate::data) fn is_fenced(&self, id: &DatabaseId) -> bool {
        self.given_up.lock().contains(id)
    }

    /// How many databases wait to be rebuilt.
    pub(in crate::data) fn fenced_count(&self) -> usize {
        self.given_up.lock().len()
    }

    /// The databases that wait to be rebuilt, and why. Blocks.
    pub(in crate::data) fn all_fenced(&self) -> Vec<(DatabaseId, String)> {
        let Some(databases) = self.databases() else {
            return Vec::new();
        };
        let listed = databases.list();
        let mut given_up = self.given_up.lock();
        // One that is deleted needs nobody any more. One that is being fenced at this moment
        // stays: only who mends it takes it out.
        let there: BTreeSet<&DatabaseId> = listed.iter().map(|d| &d.id).collect();
        given_up.retain(|id| there.contains(id));
        let fenced: Vec<_> = listed
            .iter()
            .filter_map(|d| Some((d.id.clone(), d.fenced.clone()?)))
            .collect();
        given_up.extend(fenced.iter().map(|(id, _)| id.clone()));
        fenced
    }

    /// A database proved damaged while the entry `index` was to be applied: rebuilds it from
    /// what this node has, when that is enough. Called with the database locked.
    pub(super) fn try_repair(
        &self,
        databases: &Databases,
        id: &DatabaseId,
        why: &str,
        index: u64,
    ) -> bool {
        if self.given_up.lock().contains(id) {
            return false;
        }
        tracing::error!(group = %self.group, database = %id, why, "a database is damaged; rebuilding it");
        match rebuild::on_the_spot(self, databases, id, index.saturating_sub(1)) {
            Ok(from) => {
                self.metrics.rebuilt("local");
                tracing::warn!(group = %self.group, database = %id, from, "a damaged database was rebuilt from its last copy and the log");
                true
            }
            Err(error) => {
                tracing::warn!(group = %self.group, database = %id, %error, "a damaged database cannot be rebuilt immediately; it stays fenced until it is rebuilt");
                self.noticed(id);
                false
            }
        }
    }
}
