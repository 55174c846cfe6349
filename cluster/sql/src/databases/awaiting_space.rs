//! Fences a database whose rewrite lacks disk space, and resumes it later. Its file stays intact.
//!
//! The fence is only in memory, so it costs no write to the full disk. In exchange the floor stays before the skipped
//! entries: the log keeps them, and a restart replays them.

use std::io::{self, ErrorKind};

use orama_proto::sql::DatabaseId;

use super::Databases;
use super::apply::WriterError;
use super::slot::Slot;
use crate::{EngineFault, Item, disk};

const REASON: &str = "it waits for disk space for a compaction, scrub or restore";

impl Databases {
    /// Fences a slot until its entries from `index` on can be applied. The caller holds its `work` lock.
    pub(super) fn await_space(&self, slot: &Slot, index: u64) -> WriterError {
        self.table.change(slot, |info| {
            info.fenced = Some(REASON.into());
            info.resume_at = Some(index);
        });
        self.metrics.fences.inc();
        tracing::warn!(database = %slot.id, index, "a database is fenced until there is disk space to rewrite it");
        WriterError::Fenced(REASON.to_owned())
    }

    /// The entry at which a database continues, if it is fenced for lack of disk space.
    pub fn resume_at(&self, id: &DatabaseId) -> Option<u64> {
        self.table.get(id)?.info.lock().resume_at
    }

    /// Fails while a database waits for disk space. The floor cannot be raised then, and no snapshot can be taken.
    pub fn check_none_awaits_space(&self) -> io::Result<()> {
        let slots = self.table.all();
        slots.iter().try_for_each(|slot| check_not_waiting(slot))
    }

    /// Applies entries that a database skipped while it waited for disk space. The caller passes all of them in order,
    /// beginning at [`Self::resume_at`]. The database stays fenced.
    pub fn apply_skipped(&self, id: &DatabaseId, items: &[Item<'_>]) -> Result<(), EngineFault> {
        let not_waiting = || EngineFault::Io("it no longer waits for disk space".into());
        let slot = self.table.get(id).ok_or_else(not_waiting)?;
        let mut work = slot.work.lock();
        self.check_open()?;
        if slot.retired() || slot.info.lock().resume_at.is_none() {
            return Err(not_waiting());
        }
        // A backlog must not take the space that the other databases need.
        if !disk::leaves_free(&self.dir, 0, disk::REWRITE_ABORT_BYTES) {
            return Err(EngineFault::Full);
        }
        match self.write_items(&slot, &mut work, items) {
            Ok(_) => {}
            Err(WriterError::Fault(fault)) => return Err(fault),
            Err(WriterError::Fenced(why)) => return Err(EngineFault::Damaged(why)),
        }
        if let Some(last) = items.last() {
            let mut info = slot.info.lock();
            info.resume_at = info.resume_at.max(Some(last.index + 1));
        }
        Ok(())
    }

    /// Lifts the fence of a database that has applied all its skipped entries, and returns whether it did.
    pub fn resume(&self, id: &DatabaseId) -> bool {
        let Some(slot) = self.table.get(id) else {
            return false;
        };
        let _work = slot.work.lock();
        self.table.change(&slot, |info| {
            let has_caught_up = info.resume_at.is_some_and(|next| next > info.missed);
            if has_caught_up {
                info.fenced = None;
                info.resume_at = None;
            }
            has_caught_up && !info.retired
        })
    }
}

/// Fails if the slot waits for disk space.
pub(super) fn check_not_waiting(slot: &Slot) -> io::Result<()> {
    if slot.info.lock().resume_at.is_none() {
        return Ok(());
    }
    let message = format!("the database {} waits for disk space", slot.id);
    Err(io::Error::new(ErrorKind::StorageFull, message))
}
