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

/// An open body. The file stays what it is while this is held, and can be asked for again.
pub(super) struct Body {
    pub(super) file: File,
    _wanted: Arc<()>,
}

struct Made {
    of: Arc<Header>,
    path: PathBuf,
    used: Instant,
    wanted: Arc<()>,
}

/// The snapshot that a group sends at present, if there is one.
pub(super) struct OutgoingSnapshots {
    group: GroupId,
    dir: PathBuf,
    /// Held while one is written: whoever wants it meanwhile waits for it.
    made: Mutex<Option<Made>>,
    warned: Mutex<Option<Instant>>,
}

impl OutgoingSnapshots {
    pub(super) fn new(dir: &Path, group: GroupId) -> Self {
        Self {
            group,
            dir: dir.to_owned(),
            made: Mutex::default(),
            warned: Mutex::default(),
        }
    }

    /// The body of a snapshot, as it was made before or by `make`, who writes the file. Blocks.
    pub(super) fn open(
        &self,
        snapshot: &SnapshotFile,
        make: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<Body> {
        let mut made = self.made.lock();
        if let Some(made) = made.as_mut().filter(|made| made.of == snapshot.header) {
            made.used = Instant::now();
            return Ok(Body {
                file: File::open(&made.path)?,
                _wanted: Arc::clone(&made.wanted),
            });
        }
        if let Some(old) = made.take() {
            remove(&old.path);
        }
        let index = snapshot.header.at.map_or(0, |at| at.index);
        let name = format!("{:08x}-outgoing-{index:020}.tmp", self.group.0);
        let path = self.dir.join(name);
        // A file of that name may still be read by somebody: never written over.
        remove(&path);
        if let Err(error) = make(&path) {
            remove(&path);
            self.warn(&error);
            return Err(error);
        }
        let body = Body {
            file: File::open(&path)?,
            _wanted: Arc::default(),
        };
        *made = Some(Made {
            of: Arc::clone(&snapshot.header),
            path,
            used: Instant::now(),
            wanted: Arc::clone(&body._wanted),
        });
        Ok(body)
    }

    fn warn(&self, error: &io::Error) {
        let mut warned = self.warned.lock();
        if warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *warned = Some(Instant::now());
            tracing::warn!(group = %self.group, %error, "cannot build the snapshot that a replica needs; will retry");
        }
    }

    /// Whether one is being made or sent. Blocks for neither.
    pub(super) fn is_wanted(&self) -> bool {
        let wanted = |made: &Made| Arc::strong_count(&made.wanted) > 1;
        self.made
            .try_lock()
            .is_none_or(|made| made.as_ref().is_some_and(wanted))
    }

    /// Deletes a body that is not of the newest snapshot. Waits for one that is being made.
    pub(super) fn delete_old(&self, newest: Option<Position>) -> io::Result<()> {
        match self.made.lock().take_if(|made| made.of.at != newest) {
            Some(old) => fs::remove_file(old.path),
            None => Ok(()),
        }
    }

    /// Deletes a body that is not of the newest snapshot, or that nobody wanted for long.
    /// Blocks, but not for one that is being made.
    pub(super) fn tidy(&self, newest: Option<Position>) {
        let Some(mut place) = self.made.try_lock() else {
            return;
        };
        let Some(made) = place.as_mut() else { return };
        if Arc::strong_count(&made.wanted) > 1 {
            made.used = Instant::now();
        }
        if made.of.at != newest || made.used.elapsed() >= IDLE_TIMEOUT {
            remove(&made.path);
            *place = None;
        }
    }
}

/// What cannot be removed is removed at the next start.
fn remove(path: &Path) {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::debug!(path = %path.display(), %error, "cannot delete an outgoing snapshot file yet");
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::snapshot::SnapshotStore;
    use crate::types::MembershipRecord;
    use std::io::Read;

    #[test]
    fn one_is_made_shared_and_replaced_while_it_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = SnapshotStore::open(dir.path(), GroupId(4)).unwrap();
        let snapshot = |index| {
            let at = Some(Position {
                term: 1,
                leader: 1,
                index,
            });
            let none: [(Vec<u8>, Vec<u8>); 0] = [];
            store.write(at, MembershipRecord::default(), &none).unwrap()
        };
        let count = || {
            let names = fs::read_dir(dir.path()).unwrap().flatten();
            names
                .filter(|e| e.file_name().to_string_lossy().contains("outgoing"))
                .count()
        };
        let (first, second) = (snapshot(1), snapshot(2));
        let outgoing = OutgoingSnapshots::new(dir.path(), GroupId(4));
        let failed = outgoing.open(&first, |_| Err(io::ErrorKind::StorageFull.into()));
        assert!(failed.is_err() && count() == 0);
        let mut one = outgoing
            .open(&first, |path| fs::write(path, "one"))
            .unwrap();
        let again = outgoing.open(&first, |_| unreachable!("it is there"));
        drop(again.unwrap());
        outgoing.tidy(first.header.at);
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
        // A newer snapshot was built: nobody begins with this one any more.
        outgoing.tidy(None);
        assert_eq!(count(), 0);
        // What a dead process leaves is removed at the next start.
        drop(
            outgoing
                .open(&first, |path| fs::write(path, "one"))
                .unwrap(),
        );
        SnapshotStore::open(dir.path(), GroupId(4)).unwrap();
        assert_eq!(count(), 0);
    }

    #[test]
    fn one_that_nobody_wants_for_long_goes_and_one_that_is_read_stays() {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = SnapshotStore::open(dir.path(), GroupId(4)).unwrap();
        let none: [(Vec<u8>, Vec<u8>); 0] = [];
        let at = Some(Position {
            term: 1,
            leader: 1,
            index: 9,
        });
        let snapshot = store.write(at, MembershipRecord::default(), &none).unwrap();
        let outgoing = OutgoingSnapshots::new(dir.path(), GroupId(4));
        let path = || outgoing.made.lock().as_ref().map(|made| made.path.clone());
        let age = |by: Duration| {
            if let Some(made) = outgoing.made.lock().as_mut() {
                made.used = made.used.checked_sub(by).unwrap();
            }
        };
        let body = outgoing
            .open(&snapshot, |path| fs::write(path, "one"))
            .unwrap();
        let made = path().unwrap();
        age(IDLE_TIMEOUT);
        outgoing.tidy(at);
        assert!(made.exists(), "somebody reads it");
        drop(body);
        // The time begins when the last one was seen to read it.
        age(IDLE_TIMEOUT - Duration::from_secs(60));
        outgoing.tidy(at);
        assert!(made.exists());
        age(Duration::from_secs(60));
        outgoing.tidy(at);
        assert!(!made.exists() && path().is_none());
    }
}
