//! Backups: the database copies that make up local Raft snapshots.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use orama_proto::sql::DatabaseId;

use super::super::EngineFault;
use super::awaiting_space::check_not_waiting;
use super::group_db::{Durable, Saved};
use super::manifest::{Entry, Manifest, Pair, Pairs};
use super::slot::Slot;
use super::{Backup, Databases, SaveFault, files, layout, points};
use crate::disk::{self, has_room, remove_file, sync_dir};

/// Serial numbers of backups. Its lock is held while backups are made and deleted.
pub(super) struct Backups {
    next: u64,
    /// The backups of the last unpacked snapshot. `keep` preserves them, because its caller may not have their manifest
    /// yet.
    pub(super) unpacked: BTreeSet<String>,
}

impl Backups {
    /// Continues numbering after the existing files and after `highest`.
    pub(super) fn new(names: &BTreeSet<String>, highest: u64) -> Self {
        let existing = names.iter().filter_map(|n| layout::serial(n)).max();
        Self {
            next: existing.unwrap_or(0).max(highest).saturating_add(1),
            unpacked: BTreeSet::new(),
        }
    }
    pub(super) fn serial(&mut self) -> u64 {
        let serial = self.next;
        self.next = self.next.saturating_add(1);
        serial
    }
}

/// The result of saving one database.
enum Outcome {
    Gone,
    Entry(Entry),
    /// The database is empty.
    Empty,
}

impl Databases {
    /// The size of the databases that changed since the last [`Self::save`], which the next save writes.
    pub fn unsaved_bytes(&self) -> u64 {
        self.table.unsaved()
    }

    /// Copies the databases that changed since the last save with SQLite's backup API. Returns the manifest, which
    /// lists every register and every backup with its checksum. Writes continue meanwhile, so each copy records its own
    /// index, which is at least the database's index at the time of the call.
    ///
    /// Fails if it finds new damage, so that the earlier snapshots and the log stay for a rebuild. A database that is
    /// known to be damaged is saved as it is.
    pub fn save(&self) -> Result<Pairs, SaveFault> {
        let mut backups = self.backups.lock();
        self.check_open()?;
        let reserved = self.restore_files().reserved_bytes();
        if reserved > 0 && !has_room(&self.dir, reserved + self.unsaved_bytes()) {
            return Err(io::Error::other("a restore needs the free disk space").into());
        }
        let slots = self.table.all();
        let mut manifest = Manifest::default();
        {
            let registers = self.table.registers.lock();
            manifest.registers = registers.values.clone();
            manifest.registers_applied = registers.applied;
        }
        let mut new_backups = Vec::new();
        let saved = self.save_all(&mut backups, &slots, &mut manifest, &mut new_backups);
        let result = saved.and_then(|()| {
            sync_dir(&layout::backups(&self.dir))?;
            points::reached("backups synced");
            let written: Vec<Arc<Slot>> = new_backups.iter().map(|(s, _)| Arc::clone(s)).collect();
            for (slot, saved) in &new_backups {
                let saved = Box::new(saved.clone());
                self.table.change(slot, |info| info.saved = Some(saved));
            }
            Ok(self.table.write_rows(Durable::Later, &written, |_| {})?)
        });
        if let Err(fault) = result {
            for (slot, saved) in &new_backups {
                self.table.change(slot, |info| {
                    info.saved.take_if(|known| known.serial == saved.serial);
                });
                // The next `keep` deletes leftovers.
                let _ = remove_file(&self.backup_path(&slot.id, saved));
            }
            return Err(fault);
        }
        Ok(manifest.pairs()?)
    }

    fn save_all(
        &self,
        backups: &mut Backups,
        slots: &[Arc<Slot>],
        manifest: &mut Manifest,
        new_backups: &mut Vec<(Arc<Slot>, Saved)>,
    ) -> Result<(), SaveFault> {
        for slot in slots {
            let count_before = new_backups.len();
            match self.save_one(backups, slot, new_backups)? {
                Outcome::Entry(entry) => {
                    manifest.databases.insert(slot.id.clone(), entry);
                }
                // The database was removed or replaced during the call, so use its current slot.
                Outcome::Gone if new_backups.len() == count_before => {
                    let current_slot = self.table.get(&slot.id).filter(|s| !Arc::ptr_eq(s, slot));
                    if let Some(current_slot) = current_slot
                        && let Outcome::Entry(entry) =
                            self.save_one(backups, &current_slot, new_backups)?
                    {
                        manifest.databases.insert(slot.id.clone(), entry);
                    }
                }
                Outcome::Gone | Outcome::Empty => {}
            }
        }
        Ok(())
    }

    fn save_one(
        &self,
        backups: &mut Backups,
        slot: &Arc<Slot>,
        new_backups: &mut Vec<(Arc<Slot>, Saved)>,
    ) -> Result<Outcome, SaveFault> {
        if let Err(why) = self.ready_to_save(slot)? {
            // A snapshot must not omit an intact database.
            check_not_waiting(slot)?;
            let required = slot.info.lock().reached();
            return Ok(Outcome::Entry(Entry::Fenced { required, why }));
        }
        let current = {
            let info = slot.info.lock();
            if info.retired || !info.named {
                return Ok(Outcome::Gone);
            }
            if info.incomplete() {
                return Ok(Outcome::Entry(Entry::Fenced {
                    required: info.reached(),
                    why: "it was being rebuilt".into(),
                }));
            }
            if info.mark.applied == 0 {
                return Ok(Outcome::Empty);
            }
            info.saved.clone().filter(|saved| saved.mark() == info.mark)
        };
        let was_damaged = self.is_damaged(&slot.id);
        if let Some(saved) = current
            && (was_damaged || self.is_intact(slot, &saved))
        {
            return Ok(Outcome::Entry(Entry::Saved(*saved)));
        }
        let serial = backups.serial();
        let temp_path = layout::backups(&self.dir).join(format!("{serial}.part"));
        let (copied, damage) = match self.copy_and_check(slot, &temp_path, true) {
            // Even a successful copy is invalid: the write-ahead log may have been deleted before it was read.
            _ if slot.retired() => {
                files::remove(&temp_path)?;
                Self::wait_until_removed(slot);
                return Ok(Outcome::Gone);
            }
            Ok(copied) => copied,
            Err(fault) => {
                let _ = files::remove(&temp_path);
                return self.handle_save_fault(slot, fault);
            }
        };
        if damage.is_none() {
            slot.info.lock().checked_backup = Some(serial);
        } else if !was_damaged {
            files::remove(&temp_path)?;
            let message = format!(
                "the database {} is damaged, so the earlier snapshots are kept",
                slot.id
            );
            return Err(io::Error::other(message).into());
        }
        let saved = Saved {
            serial,
            applied: copied.mark.applied,
            hash: copied.mark.hash,
            bytes: copied.bytes,
            sum: copied.sum,
        };
        std::fs::rename(&temp_path, self.backup_path(&slot.id, &saved))?;
        points::reached("backup written");
        new_backups.push((Arc::clone(slot), saved.clone()));
        Ok(Outcome::Entry(Entry::Saved(saved)))
    }

    /// Whether a backup can be part of another snapshot. One from before this start is checked first.
    fn is_intact(&self, slot: &Slot, saved: &Saved) -> bool {
        if slot.info.lock().checked_backup == Some(saved.serial) {
            return true;
        }
        let path = self.backup_path(&slot.id, saved);
        let is_intact =
            files::sizes(&path).0 == saved.bytes && matches!(self.find_damage(&path), Ok(None));
        if is_intact {
            slot.info.lock().checked_backup = Some(saved.serial);
        }
        is_intact
    }

    /// Validates a file that was not used since an unclean shutdown, because rebuilds rely on its backup.
    fn ready_to_save(&self, slot: &Arc<Slot>) -> Result<Result<(), String>, EngineFault> {
        let has_current_backup = {
            let info = slot.info.lock();
            info.saved.as_ref().is_some_and(|s| s.mark() == info.mark)
        };
        let has_no_row = !slot.info.lock().named;
        if has_current_backup || has_no_row {
            Ok(slot.fence().map_or(Ok(()), Err))
        } else {
            self.ready(slot)
        }
    }

    /// Fences a damaged database, so that the others can still be saved.
    fn handle_save_fault(&self, slot: &Arc<Slot>, fault: SaveFault) -> Result<Outcome, SaveFault> {
        let SaveFault::Engine(EngineFault::Damaged(why)) = fault else {
            return Err(fault);
        };
        let mut work = slot.work.lock();
        if slot.retired() {
            return Ok(Outcome::Gone);
        }
        self.fence_slot(slot, &mut work, &why)?;
        let required = slot.info.lock().reached();
        Ok(Outcome::Entry(Entry::Fenced { required, why }))
    }

    /// Returns the copy and its damage, which is recorded as the database's.
    fn copy_and_check(
        &self,
        slot: &Slot,
        to: &Path,
        durable: bool,
    ) -> Result<(Backup, Option<String>), SaveFault> {
        let was_damaged = self.is_damaged(&slot.id);
        let copied = self.copy(slot, to, durable)?;
        let damage = self.find_damage(to)?;
        match &damage {
            _ if slot.retired() => {}
            Some(why) => self.record_damage(&slot.id, why),
            None if was_damaged => self.forget_damage(&slot.id),
            None => {}
        }
        Ok((copied, damage))
    }

    fn copy(&self, slot: &Slot, to: &Path, durable: bool) -> Result<Backup, SaveFault> {
        let bytes = slot.info.lock().bytes;
        let _reservation = disk::reserve(&self.dir, bytes, disk::RESERVED_BYTES)?;
        let _timed = self.metrics.backup_seconds.start_timer();
        let copied = self.handles.open_with_retry(|| {
            match files::copy_database(&slot.path, to, durable) {
                Err(SaveFault::Engine(fault @ EngineFault::Handles)) => Err(fault),
                other => Ok(other),
            }
        })??;
        self.metrics.backups.inc();
        self.metrics.backup_bytes.inc_by(copied.bytes);
        Ok(copied)
    }

    pub(super) fn backup_path(&self, id: &DatabaseId, saved: &Saved) -> PathBuf {
        layout::backup_file(&self.dir, id, saved)
    }

    /// Deletes backups that none of these manifests lists. The last backup of a fenced database is kept, because newer
    /// snapshots omit that database and no other copy may exist.
    pub fn keep(&self, manifests: &[Pairs]) -> io::Result<()> {
        let mut backups = self.backups.lock();
        let mut referenced = BTreeSet::new();
        for pairs in manifests {
            for (id, saved) in Manifest::read(pairs)?.saved() {
                referenced.insert(layout::backup_name(id, saved));
            }
        }
        if backups.unpacked.is_subset(&referenced) {
            backups.unpacked.clear();
        }
        for slot in self.table.all() {
            let info = slot.info.lock();
            if let (Some(_), Some(s), false) = (&info.fenced, &info.saved, info.retired) {
                referenced.insert(layout::backup_name(&slot.id, s));
            }
        }
        let dir = layout::backups(&self.dir);
        let mut deleted = BTreeSet::new();
        for name in layout::names(&dir)? {
            if !referenced.contains(&name) && !backups.unpacked.contains(&name) {
                remove_file(&dir.join(&name))?;
                deleted.insert(name);
            }
        }
        for slot in self.table.all() {
            self.table.change(&slot, |info| {
                info.saved
                    .take_if(|s| deleted.contains(&layout::backup_name(&slot.id, s)));
            });
        }
        Ok(())
    }

    /// A fresh and checked copy of a database in the file `to`, which is not synced. `None`: it does not exist.
    pub fn backup(&self, id: &DatabaseId, to: &Path) -> Result<Option<Backup>, SaveFault> {
        match self.copy_with(id, |slot| self.copy_and_check(slot, to, false))? {
            Some((_, Some(why))) => Err(EngineFault::Damaged(why).into()),
            copied => Ok(copied.map(|(backup, _)| backup)),
        }
    }

    /// Like [`Self::backup`] without the check, for a copy that replaces no other. It may rescue rows of a damaged file.
    pub fn export(&self, id: &DatabaseId, to: &Path) -> Result<Option<Backup>, SaveFault> {
        self.copy_with(id, |slot| self.copy(slot, to, false))
    }

    /// Calls `copy` for a database that is complete, and again if its file was replaced meanwhile.
    pub(super) fn copy_with<T>(
        &self,
        id: &DatabaseId,
        copy: impl Fn(&Slot) -> Result<T, SaveFault>,
    ) -> Result<Option<T>, SaveFault> {
        loop {
            self.check_open()?;
            let slot = self.table.get(id).filter(|slot| slot.info.lock().named);
            let Some(slot) = slot else { return Ok(None) };
            if slot.retired() {
                Self::wait_until_removed(&slot);
                continue;
            }
            let incomplete = slot.info.lock().incomplete();
            let ready = match self.ready(&slot)? {
                Ok(()) if incomplete => Err("it is being rebuilt".to_owned()),
                ready => ready,
            };
            if let Err(why) = ready {
                return Err(EngineFault::Damaged(why).into());
            }
            match copy(&slot) {
                // The copy may have been read without its write-ahead log.
                _ if slot.retired() => continue,
                Ok(backup) => return Ok(Some(backup)),
                Err(fault) => {
                    // Fence a damaged database, as `save` does.
                    if let SaveFault::Engine(EngineFault::Damaged(why)) = &fault {
                        let mut work = slot.work.lock();
                        if !slot.retired() {
                            self.fence_slot(&slot, &mut work, why)?;
                        }
                    }
                    return Err(fault);
                }
            }
        }
    }

    /// Verifies and returns this node's last backup of a database if it contains all of the database's entries, even if
    /// no manifest lists it any more.
    pub fn last_copy(&self, id: &DatabaseId) -> io::Result<Option<Backup>> {
        let complete = self.table.get(id).and_then(|slot| {
            let info = slot.info.lock();
            let reached = info.reached();
            info.saved.clone().filter(|s| s.applied >= reached)
        });
        complete.map(|s| self.verified_backup(id, &s)).transpose()
    }

    /// Forgets a damaged or missing backup, so that the next save replaces it even if the database is idle.
    pub(super) fn forget_damaged_backup(&self, id: &DatabaseId, saved: &Saved, error: &io::Error) {
        use io::ErrorKind::{InvalidData, NotFound, UnexpectedEof};
        if !matches!(error.kind(), InvalidData | NotFound | UnexpectedEof) {
            return;
        }
        if let Some(slot) = self.table.get(id) {
            self.table.change(&slot, |info| {
                info.saved.take_if(|known| known.serial == saved.serial);
            });
        }
    }

    fn verified_backup(&self, id: &DatabaseId, saved: &Saved) -> io::Result<Backup> {
        let path = self.backup_path(id, saved);
        verify(&path, saved, || files::sum(&path))?;
        Ok(Backup {
            path,
            mark: saved.mark(),
            bytes: saved.bytes,
            sum: saved.sum,
        })
    }

    /// The copy of a database that a manifest names, verified.
    pub fn saved(&self, manifest: &[Pair], id: &DatabaseId) -> io::Result<Option<Backup>> {
        match Manifest::read(manifest)?.databases.get(id) {
            None => Ok(None),
            Some(Entry::Fenced { why, .. }) => Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("the snapshot has no copy of {id}: {why}"),
            )),
            Some(Entry::Saved(saved)) => self.verified_backup(id, saved).map(Some),
        }
    }
}

/// Compares the length and checksum that `read` returns with the recorded values.
pub(super) fn verify(
    path: &Path,
    saved: &Saved,
    read: impl FnOnce() -> io::Result<(u64, u128)>,
) -> io::Result<()> {
    let with_path = |e: io::Error| io::Error::new(e.kind(), format!("{}: {e}", path.display()));
    let (bytes, sum) = read().map_err(with_path)?;
    if bytes == saved.bytes && sum == saved.sum {
        Ok(())
    } else {
        Err(files::damaged(path, "the backup file is corrupt"))
    }
}
