//! One lock per database, held while its entries are applied and while a rebuild swaps its file. It also records how
//! far the database is ahead of its group.

use std::collections::HashMap;

use orama_proto::sql::DatabaseId;
use parking_lot::{Condvar, Mutex};

#[derive(Default)]
pub(in crate::data) struct DatabaseLocks {
    /// Databases that are locked, or ahead of the group's applied index.
    states: Mutex<HashMap<DatabaseId, LockState>>,
    released: Condvar,
}

#[derive(Default)]
struct LockState {
    is_locked: bool,
    /// The last entry that the database has applied, or skipped while it was fenced.
    last: u64,
}

/// Keeps a database locked.
pub(in crate::data) struct DatabaseGuard<'a> {
    locks: &'a DatabaseLocks,
    id: &'a DatabaseId,
}

impl DatabaseLocks {
    /// Blocks while the database is locked.
    pub(in crate::data) fn lock<'a>(&'a self, id: &'a DatabaseId) -> DatabaseGuard<'a> {
        let mut states = self.states.lock();
        while states.get(id).is_some_and(|state| state.is_locked) {
            self.released.wait(&mut states);
        }
        states.entry(id.clone()).or_default().is_locked = true;
        DatabaseGuard { locks: self, id }
    }

    #[cfg(test)]
    pub(in crate::data) fn is_locked(&self, id: &DatabaseId) -> bool {
        let states = self.states.lock();
        states.get(id).is_some_and(|state| state.is_locked)
    }

    pub(super) fn last(&self, id: &DatabaseId) -> u64 {
        self.states.lock().get(id).map_or(0, |state| state.last)
    }

    /// Forgets the databases that are not ahead of the group's applied index.
    pub(super) fn forget_up_to(&self, index: u64) {
        let mut states = self.states.lock();
        states.retain(|_, state| state.is_locked || state.last > index);
    }
}

impl DatabaseGuard<'_> {
    /// Records that the database has applied or skipped its entries up to this one.
    pub(in crate::data) fn passed(&self, index: u64) {
        if let Some(state) = self.locks.states.lock().get_mut(self.id) {
            state.last = index;
        }
    }
}

impl Drop for DatabaseGuard<'_> {
    fn drop(&mut self) {
        if let Some(state) = self.locks.states.lock().get_mut(self.id) {
            state.is_locked = false;
        }
        self.locks.released.notify_all();
    }
}
