//! Records entries while they are applied, and decides when a base copy is taken.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io};

use orama_proto::Timestamp;
use orama_proto::sql::SqlOutcome;

use super::super::slot::Slot;
use super::super::{files, io_error, points};
use super::store::{Source, Store};
use super::{Histories, gap, no_space};
use crate::{Applied, EngineFault, Item, Mark, Writer, file_swap, restores, scrubs};

/// How long a restore waits for the disk space of the replaced file.
const READERS_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// An open read transaction that preserves the state for a base copy, so that writes need not wait for the copy.
pub(super) struct Pin {
    connection: file_swap::OpenFile,
    /// The expected size of the copy.
    pub(super) bytes: u64,
    _counted: Arc<()>,
}

impl Pin {
    /// Writes the copy and syncs it. Returns its length and checksum.
    pub(super) fn write(self, to: &Path) -> io::Result<(u64, u128)> {
        files::copy_pages(&self.connection, to).map_err(io_error)?;
        drop(self);
        fs::File::open(to)?.sync_all()?;
        files::sum(to)
    }
}

impl Histories<'_> {
    /// Applies entries as [`Writer::apply`] does, and adds them to the history.
    pub(in crate::databases) fn apply_and_record(
        &self,
        slot: &Slot,
        writer: &mut Writer,
        items: &[Item<'_>],
    ) -> Result<Vec<Applied>, EngineFault> {
        if !self.is_enabled(&slot.id) {
            return writer.apply(items);
        }
        // Split the batch where a base copy may be needed: after replayed entries, a restore or a scrub.
        let applied_index = writer.mark().applied;
        let share_batch = |a: &Item<'_>, b: &Item<'_>| {
            (a.index <= applied_index) == (b.index <= applied_index)
                && !restores(a.transaction)
                && !scrubs(a.transaction)
        };
        let mut results = Vec::new();
        for items in items.chunk_by(share_batch) {
            let first = &items[0];
            let last = &items[items.len() - 1];
            let before = writer.mark();
            self.with_store(slot, |store| self.prepare(slot, store, before, first));
            let applied = writer.apply(items)?;
            let mark = writer.mark();
            self.with_store(slot, |store| store.append(items, &applied, mark));
            if scrubs(last.transaction) {
                self.with_store(slot, |store| store.forget(last.index));
            } else if restores(last.transaction) {
                points::reached("restore applied");
                let outcome = applied.last().and_then(|entry| entry.outcome.as_ref());
                if mark.applied == last.index
                    && !matches!(outcome, Some(SqlOutcome::RolledBack { .. }))
                {
                    self.wait_for_space(slot);
                    self.with_store(slot, |store| self.base_after_restore(slot, store, mark));
                    // The earlier states are only those of the empty database that waited for the backup.
                    if crate::restore::adopts(last.transaction) {
                        self.with_store(slot, |store| store.forget(last.index));
                    }
                }
                self.sync(slot);
            }
            if results.is_empty() {
                results = applied;
            } else {
                results.extend(applied);
            }
        }
        Ok(results)
    }

    /// Takes a base copy before `next` is applied to a database at `mark`, if one is needed or due.
    fn prepare(
        &self,
        slot: &Slot,
        store: &mut Store,
        mark: Mark,
        next: &Item<'_>,
    ) -> io::Result<()> {
        if next.index <= store.last {
            return Ok(());
        }
        if next.index > mark.applied && store.last != mark.applied {
            if store.is_recording() {
                self.discard_after_error(slot, store, &gap());
            }
            store.last = mark.applied;
            store.next_at = next.stamp.clock;
        }
        if !store.is_recording() {
            if store.paused_until.is_some_and(|end| Instant::now() < end) {
                return Ok(());
            }
            // Start no later than this entry. `next_at` may come from the file's mtime or the local clock, which can be
            // later.
            store.next_at = store.next_at.min(next.stamp.clock);
            return self.add_base(slot, store, mark, next.stamp.clock);
        }
        let bytes = slot.info.lock().bytes;
        if store.wants_base(&self.state.options, next.stamp.clock, bytes) && self.base_fits(bytes) {
            self.add_base(slot, store, mark, next.stamp.clock)?;
        }
        Ok(())
    }

    /// Adds a base copy as of the store's last entry, unless that state is not available.
    fn add_base(
        &self,
        slot: &Slot,
        store: &mut Store,
        mark: Mark,
        now: Timestamp,
    ) -> io::Result<()> {
        let (bytes, saved) = {
            let info = slot.info.lock();
            // An unchecked backup may only start a history, where it replaces no other base.
            let saved = info
                .saved
                .clone()
                .filter(|saved| info.checked_backup == Some(saved.serial) || !store.is_recording());
            (info.bytes, saved)
        };
        if !self.base_fits(bytes) {
            return Err(no_space());
        }
        store.flush()?;
        if store.last == 0 {
            return store.add_base(Source::Empty, now);
        }
        if let Some(saved) = saved.filter(|saved| saved.applied == store.last) {
            let path = self.databases.backup_path(&slot.id, &saved);
            // Fall through if linking fails: the backup may just have been deleted, or hard links may be unsupported.
            if store.add_base(Source::Link(&path, &saved), now).is_ok() {
                return Ok(());
            }
        }
        let pins = Arc::strong_count(&self.state.space.pins) - 1;
        if store.last == mark.applied
            && pins < self.state.pins_max
            && !self.databases.is_damaged(&slot.id)
        {
            store.add_base(Source::Pinned(self.pin(slot, bytes)?), now)?;
        }
        Ok(())
    }

    fn base_fits(&self, bytes: u64) -> bool {
        let reserved = self.databases.restore_files().reserved_bytes();
        self.state.space.fits(&self.state.dir, bytes + reserved)
    }

    /// Waits for the readers of the file that a restore replaced, if the base copy needs that file's disk space.
    #[expect(clippy::disallowed_methods, reason = "it runs on a blocking thread")]
    fn wait_for_space(&self, slot: &Slot) {
        self.databases.readers.close_old();
        let started_at = Instant::now();
        let bytes = files::sizes(&slot.path).0;
        while !self.state.space.fits(&self.state.dir, bytes)
            && file_swap::has_stale_connections(&slot.path)
            && started_at.elapsed() < READERS_TIMEOUT
        {
            std::thread::sleep(RETRY_DELAY);
        }
    }

    fn pin(&self, slot: &Slot, bytes: u64) -> io::Result<Pin> {
        let opened = self
            .databases
            .handles
            .open_with_retry(|| files::begin_read(&slot.path));
        Ok(Pin {
            connection: opened.map_err(io_error)?.0,
            bytes,
            _counted: Arc::clone(&self.state.space.pins),
        })
    }

    /// A restore cannot be replayed, so its result is copied before anything else is applied. After a crash in
    /// between, the database is still at that entry when the log replays it.
    fn base_after_restore(&self, slot: &Slot, store: &mut Store, mark: Mark) -> io::Result<()> {
        if store.last != mark.applied || !store.lacks_base() {
            return Ok(());
        }
        let (file, log) = files::sizes(&slot.path);
        let bytes = file.max(log);
        let now = store.next_at;
        store.flush()?;
        store.add_base(Source::Pinned(self.pin(slot, bytes)?), now)
    }
}
