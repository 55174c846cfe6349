//! Deletes what is left of dropped databases and scrubbed rows outside of snapshots.

use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{Databases, SaveFault, files, layout};
use crate::disk;

/// How long a database's writes wait for its readers to end.
const READERS_TIMEOUT: Duration = Duration::from_millis(250);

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

    /// Checkpoints and truncates all write-ahead logs. Until then a scrubbed database has its old pages in its file,
    /// and older ones in its log.
    pub fn truncate_logs(&self) -> Result<(), SaveFault> {
        for slot in self.table.all() {
            if slot.fence().is_some() || files::sizes(&slot.path).1 == 0 {
                continue;
            }
            let _floor = self.floor.lock();
            self.check_open()?;
            // Most pages are written before writes have to wait.
            let copied = self.handles.opening(|| files::checkpoint(&slot.path));
            let _work = slot.work.lock();
            if slot.gone() {
                continue;
            }
            copied?;
            let truncate = || files::truncate_log(&slot.path, READERS_TIMEOUT);
            if !self.handles.opening(truncate)? {
                let why = format!("readers hold the write-ahead log of {}", slot.id);
                return Err(io::Error::other(why).into());
            }
            self.measure(&slot);
        }
        Ok(())
    }
}
