//! Swaps the file of a fenced database, or all files of a group. The new files are complete and synced before one
//! transaction of `group.db` switches to them.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use orama_proto::sql::DatabaseId;

use super::super::{Applied, EngineFault, Item, Mark, Writer};
use super::backups::verify;
use super::group_db::{Change, Durable, GroupDb, Row, Saved, State};
use super::manifest::{Entry, Manifest, Pair};
use super::slot::{Info, Slot};
use super::table::Registers;
use super::{Databases, Floor, SaveFault, files, layout, points, remove_erased};
use crate::disk;
use crate::disk::{make_subdir, remove_file, sync_dir};

/// The write-ahead log of a staged file is emptied at this length.
const STAGED_LOG_BYTES: u64 = 8 << 20;

/// A replacement for a database file, which catches up while the old file stays in place. It is deleted on drop unless
/// it was installed. All methods block.
pub struct Staged {
    id: DatabaseId,
    path: PathBuf,
    /// The slot that it replaces.
    old: Option<Arc<Slot>>,
    writer: Option<Box<Writer>>,
    mark: Mark,
    installed: bool,
}

/// The result of replacing a file.
pub enum Exchanged {
    /// The new file is in place.
    Done,
    /// The floor is being raised; nothing was done.
    Busy(Staged),
}

impl Staged {
    /// The applied index and hash, both read from the file.
    pub fn mark(&self) -> Mark {
        self.mark
    }

    /// The old database's last entry, if this file does not have it yet.
    pub fn lacks(&self) -> Option<u64> {
        let reached = self.old.as_ref().map_or(0, |old| old.info.lock().reached());
        (reached > self.mark.applied).then_some(reached)
    }

    /// Applies entries in order, skipping any that are applied already.
    pub fn apply(&mut self, items: &[Item<'_>]) -> Result<Vec<Applied>, EngineFault> {
        let writer = match &mut self.writer {
            Some(writer) => writer,
            none => none.insert(Box::new(Writer::open(&self.path, false)?)),
        };
        let applied = writer.apply(items);
        self.mark = writer.mark();
        if files::sizes(&self.path).1 >= STAGED_LOG_BYTES {
            files::checkpoint(&self.path)?;
        }
        applied
    }

    /// Brings the whole write-ahead log into the file and syncs it, so that the file can be moved.
    /// It can still be written to afterwards.
    pub fn seal(&mut self) -> Result<(), SaveFault> {
        if self.writer.take().is_none() {
            return Ok(());
        }
        // That was the only connection, so the write-ahead log can be removed.
        files::merge_log(&self.path)?;
        File::open(&self.path)?.sync_all()?;
        Ok(())
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        self.writer = None;
        if !self.installed
            && let Err(error) = files::remove(&self.path)
        {
            tracing::warn!(database = %self.id, %error, "cannot delete an unused copy; it stays until the next start");
        }
    }
}

impl Databases {
    /// Fences a database, durably, until [`Self::replace`].
    pub fn fence(&self, id: &DatabaseId, why: &str) -> Result<(), EngineFault> {
        loop {
            let slot = self.table.get(id).filter(|slot| slot.info.lock().named);
            let Some(slot) = slot else { return Ok(()) };
            let mut work = slot.work.lock();
            self.check_open()?;
            if !slot.retired() {
                return self.fence_slot(&slot, &mut work, why).map(drop);
            }
        }
    }

    /// Bytes of a database's file, and of the copy in this node's last snapshot, whichever is more.
    pub fn bytes_of(&self, id: &DatabaseId) -> u64 {
        self.table.get(id).map_or(0, |slot| {
            let info = slot.info.lock();
            info.bytes.max(info.saved.as_ref().map_or(0, |s| s.bytes))
        })
    }

    /// Stages a verified copy, or an empty database for `None`, and checks its integrity. This may be slow, but blocks
    /// no other work.
    pub fn stage(&self, id: &DatabaseId, copy: Option<&Path>) -> Result<Staged, SaveFault> {
        self.check_open()?;
        let dir = layout::staged(&self.dir);
        make_subdir(&dir)?;
        let mut staged = Staged {
            id: id.clone(),
            path: dir.join(layout::staged_name()),
            old: self.table.get(id),
            writer: None,
            mark: Mark::default(),
            installed: false,
        };
        if let Some(copy) = copy {
            let bytes = fs::metadata(copy)?.len();
            let reservation = disk::reserve(&dir, bytes, disk::BULK_RESERVED_BYTES)?;
            files::copy_file(copy, &staged.path)?;
            drop(reservation);
            let writer = Writer::open(&staged.path, true)?;
            staged.mark = writer.mark();
            staged.writer = Some(Box::new(writer));
        }
        points::reached("copy staged");
        Ok(staged)
    }

    /// Replaces the fenced database with the staged file and lifts the fence. The caller must pause applying and bring
    /// the file up to date: the database counts as fenced until it reaches its old index. Fails if the database was
    /// dropped or replaced since staging.
    ///
    /// Raising the floor may take seconds. This waits for it up to `timeout`, and then returns `Busy`. Call
    /// [`Self::trim`] once applying has resumed.
    pub fn exchange(&self, mut staged: Staged, timeout: Duration) -> Result<Exchanged, SaveFault> {
        staged.seal()?;
        let Some(_floor) = self.floor.try_lock_for(timeout) else {
            return Ok(Exchanged::Busy(staged));
        };
        self.check_open()?;
        let id = staged.id.clone();
        let old = staged.old.clone();
        // Lock the old file, because its row is about to name the new file.
        let mut old_work = old.as_ref().map(|old| old.work.lock());
        let is_same_slot = match (&old, &self.table.get(&id)) {
            (None, None) => true,
            (Some(old), Some(current)) => Arc::ptr_eq(old, current) && !old.retired(),
            _ => false,
        };
        if !is_same_slot {
            return Err(
                io::Error::other("the database was dropped or replaced in the meantime").into(),
            );
        }
        let mut info = Info {
            named: true,
            verified: true,
            mark: staged.mark,
            safe: staged.mark,
            ..Info::default()
        };
        info.remember(staged.mark);
        if let Some(old) = &old {
            info.required = old.info.lock().reached();
        }
        let generation = self.next_generation();
        let path = layout::live_file(&self.dir, &id.namespace, generation);
        if staged.path.try_exists()? {
            fs::rename(&staged.path, &path)?;
            info.hardened = true;
            let (bytes, log_bytes) = files::sizes(&path);
            info.bytes = bytes + log_bytes;
            info.log_bytes = log_bytes;
        }
        staged.installed = true;
        points::reached("copy placed");
        let slot = self.slot(id.clone(), generation, info);
        if let Some(old) = &old {
            self.histories().pass_on(old, &slot);
        }
        let named = sync_dir(&layout::live(&self.dir))
            .map_err(SaveFault::Io)
            .and_then(|()| {
                let named = self.table.group_db(|group_db| {
                    let mut state = group_db.state().clone();
                    state.generation = state.generation.max(generation);
                    let row = slot.info.lock().row(generation);
                    group_db.commit(Durable::Now, state, &[Change::Put(&id, row)])?;
                    // Do this under the lock of `group.db`, so that no waiting thread writes the old row again.
                    self.table.put(&slot);
                    Ok(())
                });
                Ok(named?)
            });
        if let Err(fault) = named {
            let _ = files::remove(&path);
            return Err(fault);
        }
        points::reached("copy named");
        self.forget_damage(&id);
        self.metrics.replaced.inc();
        if let (Some(old), Some(work)) = (&old, old_work.as_mut()) {
            // Quarantine the old file for inspection. Only log a failure: the swap is committed, and the caller must
            // still finish the rebuild.
            if let Err(error) = self.discard(old, work, true) {
                tracing::warn!(database = %id, %error, "cannot delete a replaced file; it stays until the next start");
            }
        }
        Ok(Exchanged::Done)
    }

    /// Waits for a group checkpoint in progress.
    pub fn wait_for_floor(&self) {
        drop(self.floor.lock());
    }

    /// Deletes quarantined files beyond the limit.
    pub fn trim(&self) {
        if !self.untrimmed.swap(false, Ordering::AcqRel) {
            return;
        }
        match layout::trim_quarantine(&self.dir) {
            Ok(left) => self.quarantined.set(left),
            Err(error) => {
                self.untrimmed.store(true, Ordering::Release);
                tracing::debug!(%error, "cannot delete files that were set aside; will retry");
            }
        }
    }

    /// Simulates a group checkpoint in progress until the guard is dropped. For tests.
    pub fn lock_floor(&self) -> parking_lot::MutexGuard<'_, ()> {
        self.floor.lock()
    }

    #[cfg(test)]
    pub fn replace(&self, id: &DatabaseId, copy: Option<&Path>) -> Result<Mark, SaveFault> {
        let timeout = Duration::from_secs(60);
        let staged = self.stage(id, copy)?;
        let mark = staged.mark;
        match self.exchange(staged, timeout)? {
            Exchanged::Done => {
                self.trim();
                Ok(mark)
            }
            Exchanged::Busy(_) => Err(io::Error::other("a group checkpoint is in progress").into()),
        }
    }

    /// Replaces all databases and registers with a manifest's, and sets the floor. This is atomic, even in a crash.
    pub fn reset(&self, manifest: &[Pair], floor: Option<&Floor>) -> Result<(), SaveFault> {
        let _backups = self.backups.lock();
        let _floor = self.floor.lock();
        self.check_open()?;
        let manifest = Manifest::read(manifest)?;
        let rows = install_all(&self.dir, &manifest, || self.next_generation())?;
        points::reached("copies placed");
        let slots: Vec<Arc<Slot>> = rows
            .iter()
            .map(|(id, row)| self.slot(id.clone(), row.generation, Info::from_row(row)))
            .collect();
        let damaged = self.check_received(&slots)?;
        let generation = *self.generation.lock();
        // The new rows become visible only once the old slots are retired.
        let replaced = self.table.group_db(|group_db| {
            let mut state = group_db.state().clone();
            state.generation = generation;
            state.registers_applied = manifest.registers_applied;
            state.set_floor(floor);
            let mut changes = vec![Change::Clear];
            changes.extend(rows.iter().map(|(id, row)| Change::Put(id, row.clone())));
            let registers = manifest.registers.iter();
            changes.extend(registers.map(|(k, v)| Change::Register(k, v)));
            group_db.commit(Durable::Now, state, &changes)?;
            drop(changes);
            let registers = Registers {
                values: manifest.registers,
                applied: manifest.registers_applied,
            };
            Ok(self.table.replace_all(&slots, registers))
        })?;
        points::reached("copies named");
        for id in self.damaged().difference(&damaged) {
            // A snapshot has no copy of a fenced database.
            if !self.is_fenced(id) {
                self.forget_damage(id);
            }
        }
        for old in replaced {
            let mut work = old.work.lock();
            if let Err(error) = self.discard(&old, &mut work, false) {
                tracing::warn!(database = %old.id, %error, "cannot delete an old file; it stays until the next start");
            }
        }
        Ok(())
    }

    /// Checks the files of a snapshot, and returns the damaged databases. Their present files are kept.
    fn check_received(&self, slots: &[Arc<Slot>]) -> Result<BTreeSet<DatabaseId>, SaveFault> {
        let mut damaged = BTreeSet::new();
        for slot in slots.iter().filter(|slot| slot.fence().is_none()) {
            let Some(why) = self.find_damage(&slot.path)? else {
                let mut info = slot.info.lock();
                info.checked_backup = info.saved.as_ref().map(|saved| saved.serial);
                continue;
            };
            self.record_damage(&slot.id, &why);
            if let Some(old) = self.table.get(&slot.id) {
                let mut kept = vec![old.path.clone(), files::sidecar(&old.path, "-wal")];
                let saved = old.info.lock().saved.clone();
                kept.extend(saved.map(|saved| self.backup_path(&old.id, &saved)));
                self.salvage(&old.id, &kept)?;
            }
            damaged.insert(slot.id.clone());
        }
        Ok(damaged)
    }

    /// Like [`Self::reset`] for a directory that cannot be opened. [`Self::open`] succeeds afterwards, but still fails
    /// if this was interrupted.
    pub fn reset_dir(dir: &Path, manifest: &[Pair], floor: Option<&Floor>) -> io::Result<()> {
        make_subdir(dir)?;
        remove_erased(dir)?;
        layout::make(dir)?;
        let manifest = Manifest::read(manifest)?;
        let path = layout::group_db(dir);
        let damaged = layout::group_db_damaged(dir);
        match fs::rename(&path, &damaged) {
            Err(e) if e.kind() == ErrorKind::NotFound => File::create(&damaged)?.sync_all()?,
            other => other?,
        }
        sync_dir(dir)?;
        layout::sweep(dir, &BTreeSet::new())?;
        // Delete the histories: generations restart, so an old history could be mistaken for a new file's.
        disk::remove_dir(&layout::history(dir))?;
        let mut state = State::default();
        let rows = install_all(dir, &manifest, || {
            state.generation += 1;
            state.generation
        })?;
        state.registers_applied = manifest.registers_applied;
        state.set_floor(floor);
        let mut changes = Vec::new();
        changes.extend(rows.iter().map(|(id, row)| Change::Put(id, row.clone())));
        let registers = manifest.registers.iter();
        changes.extend(registers.map(|(k, v)| Change::Register(k, v)));
        GroupDb::create(dir, &state, &changes)?;
        remove_file(&damaged)?;
        sync_dir(dir)
    }
}

/// Durably copies a manifest's backups to new live files.
fn install_all(
    dir: &Path,
    manifest: &Manifest,
    mut generation: impl FnMut() -> u64,
) -> io::Result<Vec<(DatabaseId, Row)>> {
    let mut rows = Vec::with_capacity(manifest.databases.len());
    let installed = manifest.databases.iter().try_for_each(|(id, entry)| {
        let generation = generation();
        let row = match entry {
            Entry::Saved(saved) => {
                let from = layout::backup_file(dir, id, saved);
                let to = layout::live_file(dir, &id.namespace, generation);
                rows.push((id.clone(), row(generation, saved)));
                return verify(&from, saved, || files::copy_file(&from, &to));
            }
            Entry::Fenced { required, why } => Row {
                generation,
                required: *required,
                fenced: Some(format!("the snapshot has no copy of it: {why}")),
                ..Row::default()
            },
        };
        rows.push((id.clone(), row));
        Ok(())
    });
    if let Err(error) = installed.and_then(|()| sync_dir(&layout::live(dir))) {
        for (id, row) in rows {
            // The next startup deletes leftovers.
            let _ = files::remove(&layout::live_file(dir, &id.namespace, row.generation));
        }
        return Err(error);
    }
    Ok(rows)
}

fn row(generation: u64, saved: &Saved) -> Row {
    Row {
        generation,
        hardened: true,
        applied: saved.applied,
        hash: saved.hash,
        required: saved.applied,
        bytes: saved.bytes,
        fenced: None,
        saved: Some(saved.clone()),
    }
}
