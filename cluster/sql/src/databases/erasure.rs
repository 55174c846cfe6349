//! Deletes the traces of dropped databases and scrubbed rows outside of snapshots.

use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::slot::Slot;
use super::{Databases, SaveFault, files, layout};
use crate::{disk, file_swap};

/// How long a truncation waits for the database's writer, and then for its readers.
const BUSY_TIMEOUT: Duration = Duration::from_secs(1);

impl Databases {
    /// Deletes quarantined files. Fails while a database is fenced, because its file and last backup may contain
    /// deleted rows but cannot be removed yet.
    pub fn erase_set_aside(&self) -> io::Result<()> {
        // The lock prevents concurrent file swaps.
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

    /// Fails while the old file of a scrubbed database is open. Also truncates its write-ahead log, through which older
    /// releases scrubbed. Continues with the other databases if one fails.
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
        // Checkpoint most pages before taking the lock that blocks writes.
        let copied = self
            .handles
            .open_with_retry(|| files::checkpoint(&slot.path));
        // Use a timeout, so that a long entry cannot block group checkpoints through the `floor` lock.
        let work = slot.work.try_lock_for(BUSY_TIMEOUT);
        if slot.retired() {
            return Ok(());
        }
        copied?;
        if file_swap::has_stale_connections(&slot.path) {
            let why = format!(
                "a long read holds the file of {} from before its scrub",
                slot.id
            );
            return Err(io::Error::other(why).into());
        }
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
