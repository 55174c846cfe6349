//! Makes writes durable: WAL checkpoints, group checkpoints (raising the floor) and clean shutdown.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use orama_proto::Timestamp;

use super::super::EngineFault;
use super::group_db::Durable;
use super::slot::Slot;
use super::{Databases, Floor, SaveFault, files, layout, points};
use crate::disk::sync_dir;

/// Maintenance checkpoints a write-ahead log from this size.
pub(super) const LOG_BYTES: u64 = 8 << 20;
/// A log of this size is truncated even if writes have to wait briefly for readers.
const LOG_LONG_BYTES: u64 = 64 << 20;
/// How long applying waits for readers to end.
const READERS_TIMEOUT: Duration = Duration::from_millis(250);
/// How long emptying a log waits for a running entry. The other databases' logs grow meanwhile.
const WRITER_TIMEOUT: Duration = Duration::from_secs(2);
/// A warning is logged when a log reaches this size, and whenever it has doubled. Slow transactions then have to end.
pub(super) const LOG_WARN_BYTES: u64 = 256 << 20;
/// Databases that are checkpointed at the same time when the floor is raised.
const PARALLEL_SYNCS: usize = 4;

impl Databases {
    /// Checkpoints everything written since the last floor, then records the new floor. Writes continue meanwhile. All
    /// entries up to `floor.index` must be applied before the call. Fails while a database waits for disk space.
    pub fn raise_floor(&self, floor: &Floor) -> Result<(), SaveFault> {
        let _floor = self.floor.lock();
        self.check_open()?;
        self.check_none_awaits_space()?;
        let _timed = self.metrics.harden_seconds.start_timer();
        self.sync_dirty(|state| state.set_floor(Some(floor)))?;
        Ok(())
    }

    /// Syncs all dirty databases, then commits their rows together with `change`.
    fn sync_dirty(&self, change: impl FnOnce(&mut super::State)) -> Result<(), EngineFault> {
        let slots = self.table.take_dirty();
        let result = self
            .sync_all(&slots)
            .and_then(|()| {
                // Syncs the names of files that were made since the last floor.
                let live = layout::live(&self.dir);
                sync_dir(&live).map_err(|e| files::io_fault(&live, &e))
            })
            .and_then(|()| {
                for slot in &slots {
                    self.table.change(slot, |info| {
                        info.hardened |= info.damage().is_none() && info.safe.applied > 0;
                        // A database that waits for disk space gets its skipped entries from the replay.
                        if info.resume_at.is_none() {
                            info.required = info.required.max(info.missed);
                        }
                    });
                }
                points::reached("files synced");
                self.table.write_rows(Durable::Now, &slots, change)
            });
        if result.is_err() {
            for slot in slots.iter().filter(|slot| !slot.retired()) {
                self.table.mark_dirty(slot);
            }
        }
        result
    }

    /// Syncs several files in parallel, which takes little longer than syncing one.
    fn sync_all(&self, slots: &[Arc<Slot>]) -> Result<(), EngineFault> {
        if slots.len() <= PARALLEL_SYNCS {
            return slots.iter().try_for_each(|slot| self.sync_slot(slot));
        }
        let next = AtomicUsize::new(0);
        let work = || {
            let next_slot = || slots.get(next.fetch_add(1, Ordering::Relaxed));
            std::iter::from_fn(next_slot).try_for_each(|slot| self.sync_slot(slot))
        };
        std::thread::scope(|scope| {
            let workers: Vec<_> = (0..PARALLEL_SYNCS).map(|_| scope.spawn(work)).collect();
            let results = workers.into_iter().map(|worker| {
                let panicked = |_| Err(EngineFault::Io("a checkpoint panicked".into()));
                worker.join().unwrap_or_else(panicked)
            });
            results.fold(Ok(()), Result::and)
        })
    }

    /// Syncs a database's files.
    fn sync_slot(&self, slot: &Arc<Slot>) -> Result<(), EngineFault> {
        let mark = {
            let info = slot.info.lock();
            if info.retired || info.damage().is_some() {
                return Ok(());
            }
            info.mark
        };
        if mark.applied == 0 {
            return Ok(());
        }
        // Sync the history too, because entries up to the new floor are never replayed.
        self.histories().sync(slot);
        let _timed = self.metrics.checkpoint_seconds.start_timer();
        let synced = self.handles.open_with_retry(|| {
            if files::checkpoint(&slot.path)? {
                Self::remove_log_if_closed(slot)?;
            }
            Ok(())
        });
        match synced {
            _ if slot.retired() => {
                Self::wait_until_removed(slot);
                Ok(())
            }
            Ok(()) => {
                self.metrics.checkpoints.inc();
                self.measure(slot);
                self.table.change(slot, |info| info.safe = mark);
                Ok(())
            }
            Err(fault) => self.handle_checkpoint_fault(slot, fault),
        }
    }

    /// Deletes the log of a database without an open writer, so that the next open need not read it. An open reader
    /// prevents the deletion.
    fn remove_log_if_closed(slot: &Slot) -> Result<(), EngineFault> {
        match slot.work.try_lock() {
            Some(work) if work.writer.is_none() && !slot.retired() => files::remove_log(&slot.path),
            _ => Ok(()),
        }
    }

    /// Handles a failed checkpoint. A damaged database is fenced, so that the others can continue.
    fn handle_checkpoint_fault(
        &self,
        slot: &Arc<Slot>,
        fault: EngineFault,
    ) -> Result<(), EngineFault> {
        let mut work = slot.work.lock();
        match fault {
            _ if slot.retired() => Ok(()),
            EngineFault::Damaged(why) => self.fence_slot(slot, &mut work, &why).map(drop),
            _ if !slot.path.exists() => {
                let why = "its file is missing";
                self.fence_slot(slot, &mut work, why).map(drop)
            }
            other => Err(other),
        }
    }

    pub(super) fn measure(&self, slot: &Slot) -> u64 {
        let (bytes, log_bytes) = files::sizes(&slot.path);
        self.table.change(slot, |info| {
            info.bytes = bytes + log_bytes;
            info.log_bytes = log_bytes;
        });
        log_bytes
    }

    /// Checkpoints long write-ahead logs. Called often.
    pub fn checkpoint(&self) -> Result<(), SaveFault> {
        self.readers.close_old();
        self.trim();
        // Skip this round if the floor is being raised, which also checkpoints the logs.
        let Some(_floor) = self.floor.try_lock() else {
            return Ok(());
        };
        self.check_open()?;
        self.histories().check_dates(Timestamp::now());
        self.histories().maintain(Timestamp::settled());
        self.table.group_db(|group_db| group_db.checkpoint())?;
        for slot in self.table.dirty() {
            let is_long = {
                let info = slot.info.lock();
                !info.retired && info.damage().is_none() && info.log_bytes >= LOG_BYTES
            };
            if is_long {
                self.truncate_long_log(&slot)?;
            }
        }
        Ok(())
    }

    /// Truncates a long log. Most pages are copied and synced while writes continue. Writes pause only for the few
    /// pages that were added meanwhile.
    fn truncate_long_log(&self, slot: &Arc<Slot>) -> Result<(), EngineFault> {
        let _timed = self.metrics.checkpoint_seconds.start_timer();
        let synced = self
            .handles
            .open_with_retry(|| files::checkpoint(&slot.path));
        if let Err(fault) = synced {
            return self.handle_checkpoint_fault(slot, fault);
        }
        self.metrics.checkpoints.inc();
        let is_long = slot.info.lock().log_bytes >= LOG_LONG_BYTES;
        let wait = if is_long {
            READERS_TIMEOUT
        } else {
            Duration::ZERO
        };
        let emptied = {
            let Some(_work) = slot.work.try_lock_for(WRITER_TIMEOUT) else {
                return Ok(());
            };
            if slot.retired() {
                return Ok(());
            }
            self.handles
                .open_with_retry(|| files::truncate_log(&slot.path, wait))
        };
        let emptied = match emptied {
            Ok(emptied) => emptied,
            Err(fault) => return self.handle_checkpoint_fault(slot, fault),
        };
        let bytes = self.measure(slot);
        if emptied {
            slot.info.lock().blocked = 0;
            return Ok(());
        }
        self.metrics.checkpoints_blocked.inc();
        let last_warned_bytes = slot.info.lock().blocked;
        if bytes >= LOG_WARN_BYTES && bytes >= last_warned_bytes.saturating_mul(2) {
            slot.info.lock().blocked = bytes;
            tracing::warn!(database = %slot.id, bytes, "readers prevent a database's write-ahead log from being truncated");
        }
        Ok(())
    }

    /// Checkpoints and closes everything.
    pub fn close(&self) {
        let _floor = self.floor.lock();
        if self.closed.swap(true, Ordering::AcqRel) {
            return;
        }
        self.readers.close();
        for slot in self.table.all() {
            // Waits for the current user of the file. Later callers see `closed`.
            self.handles.close(&mut slot.work.lock());
            // A dirty database's log is checkpointed and deleted below.
            if slot.info.lock().log_bytes > 0 {
                self.table.mark_dirty(&slot);
            }
        }
        let generation = *self.generation.lock();
        let sync_result = self.sync_dirty(|state| {
            state.clean = true;
            state.generation = generation;
        });
        if let Err(error) = sync_result {
            tracing::warn!(%error, "databases were not closed cleanly; the next start checks them");
        }
        if let Err(error) = self.table.close_group_db() {
            tracing::warn!(%error, "cannot checkpoint group.db; its write-ahead log stays until the next start");
        }
    }
}
