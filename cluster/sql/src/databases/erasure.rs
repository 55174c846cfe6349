//! Deletes the traces of dropped databases and scrubbed rows outside of snapshots.

use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::slot::Slot;
use super::{Databases, SaveFault, files, layout};
use crate::disk;

/// How long a truncation waits for the database's writer, and then for its readers.
const BUSY_TIMEOUT: Duration = Duration::from_secs(1);

impl Databases {
    /// Deletes the files that rebuilds set aside. Fails while a database is fenced: its file and its last copy may
    /// have deleted rows, and are needed.
    pub fn erase_set_aside(&self) -> io::Result<()> {
        // No file is exchanged meanwhile.
        let _floor = self.floor.lock();
        if let Some(fenced) = self.list().into_iter().find(|it| it.fenced.is_some()) {
            let why = format!("the database {} is fenced", fenced.id);
            return Err(io::Error::other(why));
        }
        self.untrimmed.store(true, Ordering::Release);
        disk::remove_dir(&layout::quarantine(&self.dir))
    }

    /// Lets the next [`Self::keep`] delete a snapshot that was unpacked and never installed. Only for a caller who
    /// passes the manifest of a pending installation to `keep`.
    pub fn release_unpacked(&self) {
        self.backups.lock().unpacked.clear();
    }

    /// Checkpoints and truncates the write-ahead logs of scrubbed databases. Until then their files have the old
    /// pages. A failure of one database does not hold up the others.
    pub fn truncate_scrubbed_logs(&self) -> Result<(), SaveFault> {
        let mut result = Ok(());
        for slot in self.table.all() {
            let has_old_pages = slot.info.lock().may_have_scrubbed_pages;
            if has_old_pages && slot.fence().is_none() {
                result = result.and(self.truncate_scrubbed_log(&slot));
            }
        }
        result
    }

    fn truncate_scrubbed_log(&self, slot: &Slot) -> Result<(), SaveFault> {
        let _floor = self.floor.lock();
        self.check_open()?;
        // Most pages are written before writes have to wait.
        let copied = self
            .handles
            .open_with_retry(|| files::checkpoint(&slot.path));
        // The group's checkpoints must not wait for a long entry.
        let work = slot.work.try_lock_for(BUSY_TIMEOUT);
        if slot.retired() {
            return Ok(());
        }
        copied?;
        let truncate = || files::truncate_log(&slot.path, BUSY_TIMEOUT);
        if work.is_none() || !self.handles.open_with_retry(truncate)? {
            let why = format!("a long statement holds the write-ahead log of {}", slot.id);
            return Err(io::Error::other(why).into());
        }
        slot.info.lock().may_have_scrubbed_pages = false;
        self.measure(slot);
        Ok(())
    }
}
