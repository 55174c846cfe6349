//! Full snapshots of a disk machine, packed into files for sending. A file is built when a replica needs it, shared
//! by all receivers, and deleted when it is no longer used.
//!
//! The files are next to the snapshots, with a suffix that is cleaned up at startup. A group has one at a time.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::GroupId;
use parking_lot::Mutex;

use super::container::Header;
use super::snapshot::SnapshotFile;
use super::types::Position;

/// How long a file is kept after the last request for it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);
/// How often the log warns that no snapshot can be made for sending.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// An open packed snapshot. While it is held, its contents do not change and it does not expire.
pub(super) struct Body {
    pub(super) file: File,
    _in_use: Arc<()>,
}

struct PackedFile {
    header: Arc<Header>,
    path: PathBuf,
    last_used: Instant,
}

/// The snapshot that a group sends at present, if there is one.
pub(super) struct OutgoingSnapshots {
    group: GroupId,
    dir: PathBuf,
    /// Locked while a snapshot is packed, so that concurrent requests wait for the same file.
    packed: Mutex<Option<PackedFile>>,
    /// Each transfer holds a clone, also if its file was replaced or deleted meanwhile.
    in_use: Arc<()>,
    warned_at: Mutex<Option<Instant>>,
}

impl OutgoingSnapshots {
    pub(super) fn new(dir: &Path, group: GroupId) -> Self {
        Self {
            group,
            dir: dir.to_owned(),
            packed: Mutex::default(),
            in_use: Arc::default(),
            warned_at: Mutex::default(),
        }
    }

    /// Opens the packed form of a snapshot. Calls `pack` to write the file unless it is cached. Blocks.
    pub(super) fn open(
        &self,
        snapshot: &SnapshotFile,
        pack: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<Body> {
        let in_use = Arc::clone(&self.in_use);
        let mut packed = self.packed.lock();
        if let Some(packed) = packed
            .as_mut()
            .filter(|packed| packed.header == snapshot.header)
        {
            packed.last_used = Instant::now();
            return Ok(Body {
                file: File::open(&packed.path)?,
                _in_use: in_use,
            });
        }
        if let Some(old) = packed.take() {
            remove(&old.path);
        }
        let index = snapshot.header.at.map_or(0, |at| at.index);
        let name = format!("{:08x}-outgoing-{index:020}.tmp", self.group.0);
        let path = self.dir.join(name);
        // Unlink instead of overwriting, because a transfer may still be reading a file of this name.
        remove(&path);
        if let Err(error) = pack(&path) {
            remove(&path);
            self.warn(&error);
            return Err(error);
        }
        let body = Body {
            file: File::open(&path)?,
            _in_use: in_use,
        };
        *packed = Some(PackedFile {
            header: Arc::clone(&snapshot.header),
            path,
            last_used: Instant::now(),
        });
        Ok(body)
    }

    fn warn(&self, error: &io::Error) {
        let mut warned_at = self.warned_at.lock();
        if warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *warned_at = Some(Instant::now());
            tracing::warn!(group = %self.group, %error, "cannot build the snapshot that a replica needs; will retry");
        }
    }

    /// Whether a snapshot is being packed or sent. Does not block.
    pub(super) fn is_in_use(&self) -> bool {
        Arc::strong_count(&self.in_use) > 1
    }

    /// Deletes the body of an outdated snapshot. Waits if a snapshot is being packed.
    pub(super) fn delete_old(&self, newest: Option<Position>) -> io::Result<()> {
        match self
            .packed
            .lock()
            .take_if(|packed| packed.header.at != newest)
        {
            Some(old) => fs::remove_file(old.path),
            None => Ok(()),
        }
    }

    /// Deletes an outdated or idle body. Blocks on I/O, but returns at once if a snapshot is being packed.
    pub(super) fn delete_unused_body(&self, newest: Option<Position>) {
        let Some(mut slot) = self.packed.try_lock() else {
            return;
        };
        let Some(packed) = slot.as_mut() else { return };
        if self.is_in_use() {
            packed.last_used = Instant::now();
        }
        if packed.header.at != newest || packed.last_used.elapsed() >= IDLE_TIMEOUT {
            remove(&packed.path);
            *slot = None;
        }
    }
}

/// Removes a file. After a failure, the next startup removes it.
fn remove(path: &Path) {
    if let Err(error) = orama_sql::disk::remove_file(path) {
        tracing::debug!(path = %path.display(), %error, "cannot delete an outgoing snapshot file yet");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::snapshot::SnapshotStore;
    use crate::types::MembershipRecord;
    use std::io::Read;

    #[test]
    fn packed_snapshot_is_shared_and_stays_readable_when_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = SnapshotStore::open(dir.path(), GroupId(4)).unwrap();
        let snapshot = |index| {
            let at = Some(Position {
                term: 1,
                leader: 1,
                index,
            });
            let no_pairs: [(Vec<u8>, Vec<u8>); 0] = [];
            store
                .write(at, MembershipRecord::default(), &no_pairs)
                .unwrap()
        };
        let count = || {
            let names = fs::read_dir(dir.path()).unwrap().flatten();
            names
                .filter(|e| e.file_name().to_string_lossy().contains("outgoing"))
                .count()
        };
        let first = snapshot(1);
        let second = snapshot(2);
        let outgoing = OutgoingSnapshots::new(dir.path(), GroupId(4));
        let failed = outgoing.open(&first, |_| Err(io::ErrorKind::StorageFull.into()));
        assert!(failed.is_err() && count() == 0);
        let mut one = outgoing
            .open(&first, |path| fs::write(path, "one"))
            .unwrap();
        let again = outgoing.open(&first, |_| unreachable!("the packed file is cached"));
        drop(again.unwrap());
        outgoing.delete_unused_body(first.header.at);
        assert_eq!(count(), 1);
        let mut two = outgoing
            .open(&second, |path| fs::write(path, "two"))
            .unwrap();
        for (body, expected) in [(&mut one, "one"), (&mut two, "two")] {
            let mut text = String::new();
            body.file.read_to_string(&mut text).unwrap();
            assert_eq!(text, expected);
        }
        assert_eq!(count(), 1);
        // A newer snapshot makes this body outdated.
        outgoing.delete_unused_body(None);
        assert_eq!(count(), 0);
        drop(two);
        assert!(outgoing.is_in_use(), "the first transfer continues");
        drop(one);
        assert!(!outgoing.is_in_use());
        // Startup removes a body that a crashed process left.
        drop(
            outgoing
                .open(&first, |path| fs::write(path, "one"))
                .unwrap(),
        );
        SnapshotStore::open(dir.path(), GroupId(4)).unwrap();
        assert_eq!(count(), 0);
    }

    #[test]
    fn packed_snapshot_expires_only_when_idle() {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = SnapshotStore::open(dir.path(), GroupId(4)).unwrap();
        let no_pairs: [(Vec<u8>, Vec<u8>); 0] = [];
        let at = Some(Position {
            term: 1,
            leader: 1,
            index: 9,
        });
        let snapshot = store
            .write(at, MembershipRecord::default(), &no_pairs)
            .unwrap();
        let outgoing = OutgoingSnapshots::new(dir.path(), GroupId(4));
        let path = || {
            outgoing
                .packed
                .lock()
                .as_ref()
                .map(|packed| packed.path.clone())
        };
        let age = |by: Duration| {
            if let Some(packed) = outgoing.packed.lock().as_mut() {
                packed.last_used = packed.last_used.checked_sub(by).unwrap();
            }
        };
        let body = outgoing
            .open(&snapshot, |path| fs::write(path, "one"))
            .unwrap();
        let packed = path().unwrap();
        age(IDLE_TIMEOUT);
        outgoing.delete_unused_body(at);
        assert!(packed.exists(), "the file has a reader");
        drop(body);
        // The idle time counts from the last check that found a reader.
        age(IDLE_TIMEOUT - Duration::from_secs(60));
        outgoing.delete_unused_body(at);
        assert!(packed.exists());
        age(Duration::from_secs(60));
        outgoing.delete_unused_body(at);
        assert!(!packed.exists() && path().is_none());
    }
}
