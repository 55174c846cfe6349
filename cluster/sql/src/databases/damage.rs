//! Checks copies of databases, and remembers which databases have failed that check.
//!
//! Such a database is *damaged*, but not fenced: it may be the best that any replica has. Its folder in `salvage/`
//! records that state across restarts, and keeps the copies that would otherwise be deleted.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use orama_proto::sql::DatabaseId;

use super::manifest::{Manifest, Pairs};
use super::{Databases, files, layout};
use crate::{EngineFault, Writer, disk};

impl Databases {
    /// The databases whose last copy has failed its check.
    pub fn damaged(&self) -> BTreeSet<DatabaseId> {
        self.damaged.lock().clone()
    }

    pub fn is_damaged(&self, id: &DatabaseId) -> bool {
        self.damaged.lock().contains(id)
    }

    /// Checks a closed file without changing it, and returns the damage that it has.
    pub(super) fn find_damage(&self, copy: &Path) -> Result<Option<String>, EngineFault> {
        let _timed = self.metrics.check_seconds.start_timer();
        let failed = |error| files::io_fault(copy, &error);
        let bytes = fs::metadata(copy).map_err(failed)?.len();
        let checked = self.handles.open_with_retry(|| Writer::check(copy, bytes));
        files::remove_sidecars(copy).map_err(failed)?;
        match checked {
            Ok(()) => Ok(None),
            Err(EngineFault::Damaged(why)) => Ok(Some(why)),
            Err(fault) => Err(fault),
        }
    }

    pub(super) fn record_damage(&self, id: &DatabaseId, why: &str) {
        if !self.change_damaged(|damaged| damaged.insert(id.clone())) {
            return;
        }
        self.metrics.damage_found.inc();
        tracing::error!(database = %id, why, "a database is damaged: its copy failed the integrity check");
        if let Err(error) = self.make_salvage_dir(id) {
            tracing::warn!(database = %id, %error, "cannot record the damage; after a restart, the next copy finds it again");
        }
    }

    /// Called when a database is intact again, or deleted.
    pub(super) fn forget_damage(&self, id: &DatabaseId) {
        if self.change_damaged(|damaged| damaged.remove(id))
            && let Err(error) = disk::remove_dir(&layout::salvage_of(&self.dir, id))
        {
            tracing::warn!(database = %id, %error, "cannot delete the copies of a database that was damaged");
        }
    }

    /// Reads the state at startup, and deletes the folders of databases that no longer exist.
    pub(super) fn load_damage(&self) -> io::Result<()> {
        let dir = layout::salvage(&self.dir);
        let names = layout::names(&dir)?;
        let mut folders = BTreeSet::from_iter(names.iter().map(|name| dir.join(name)));
        for slot in self.table.all() {
            if folders.remove(&layout::salvage_of(&self.dir, &slot.id)) {
                self.change_damaged(|damaged| damaged.insert(slot.id.clone()));
            }
        }
        folders.retain(|path| path.is_dir());
        folders.iter().try_for_each(|path| disk::remove_dir(path))
    }

    /// Keeps these snapshots' copies of the damaged databases, before later snapshots replace them.
    pub fn salvage_backups(&self, manifests: &[Pairs]) -> io::Result<()> {
        for id in self.damaged() {
            let mut copies = Vec::new();
            for pairs in manifests {
                let manifest = Manifest::read(pairs)?;
                let own = manifest.saved().filter(|(other, _)| **other == id);
                copies.extend(own.map(|(_, saved)| self.backup_path(&id, saved)));
            }
            self.salvage(&id, &copies)?;
        }
        Ok(())
    }

    /// Links files into the folder of a damaged database, unless it has some. The first ones have the least damage.
    pub(super) fn salvage(&self, id: &DatabaseId, files: &[PathBuf]) -> io::Result<()> {
        let dir = self.make_salvage_dir(id)?;
        if !layout::names(&dir)?.is_empty() {
            return Ok(());
        }
        for file in files {
            let link = dir.join(file.file_name().unwrap_or_default());
            if file.try_exists()? && !link.try_exists()? && fs::hard_link(file, &link).is_err() {
                files::copy_file(file, &link)?;
            }
        }
        disk::sync_dir(&dir)
    }

    fn make_salvage_dir(&self, id: &DatabaseId) -> io::Result<PathBuf> {
        let dir = layout::salvage_of(&self.dir, id);
        disk::make_subdir(&dir)?;
        dir.ancestors()
            .skip(1)
            .take(2)
            .try_for_each(disk::sync_dir)?;
        Ok(dir)
    }

    fn change_damaged(&self, change: impl FnOnce(&mut BTreeSet<DatabaseId>) -> bool) -> bool {
        let mut damaged = self.damaged.lock();
        let has_changed = change(&mut damaged);
        self.damaged_count.set(damaged.len());
        has_changed
    }
}
