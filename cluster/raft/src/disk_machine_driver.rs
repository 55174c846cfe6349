//! Drives a group's disk machine: applies entries, builds snapshots, packs them for other replicas and installs
//! theirs. Each operation is ordered so that a crash leaves either the old or the new state. Everything here
//! blocks.
//!
//! A local snapshot is a manifest that lists the machine's files; [`SnapshotStore`] stores it as pairs. The machine
//! deletes files that no manifest lists ([`DiskMachineDriver::delete_unreferenced`]). A manifest is therefore written before
//! anything depends on it, and pinned while it is in use.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use orama_proto::GroupId;
use parking_lot::{Mutex, RwLock};

use super::container::{self, Header, is_missing_or_corrupt};
use super::disk_machine::{CommittedEntry, DiskMachine, Manifest, ResumePoint};
use super::outgoing_snapshots::{Body, OutgoingSnapshots};
use super::snapshot::{SnapshotFile, SnapshotStore};
use orama_sql::disk;

/// How long closing waits for a snapshot that is being built.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(20);

/// The index and the time at which the last snapshot was begun.
#[derive(Debug, Clone, Copy)]
struct LastSnapshot {
    index: u64,
    at: Instant,
}

/// Points at which tests inject a crash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// The snapshot's files are saved, but its manifest is not written.
    Saved,
    /// The manifest is written, and the files of older snapshots still exist.
    Written,
    /// The leader's snapshot is unpacked, but its manifest is not written.
    Unpacked,
    /// The manifest of the leader's snapshot is written, but the state is not replaced.
    ManifestStored,
    /// The state is replaced, and older manifests still exist.
    Adopted,
    /// Older manifests are deleted, but their files still exist.
    OldManifestsDeleted,
}

/// A disk machine, with the operations that its group performs on it.
pub(super) struct DiskMachineDriver {
    group: GroupId,
    dir: PathBuf,
    pub(super) disk_machine: Arc<dyn DiskMachine>,
    snapshots: Arc<SnapshotStore>,
    outgoing: OutgoingSnapshots,
    /// False once the state is closed. Applying entries takes the read lock, and replacing the state takes the write
    /// lock.
    open: RwLock<bool>,
    /// Serializes building and installing snapshots.
    saving: Mutex<()>,
    /// Manifests in use, whose files are retained even if the store does not list them. The lock is held while unlisted
    /// files are created or deleted.
    pins: Mutex<Vec<Weak<Manifest>>>,
    last_snapshot: Mutex<LastSnapshot>,
    /// The newest snapshot is corrupt, so a new snapshot is due.
    corrupt: AtomicBool,
    #[cfg(test)]
    pub(super) crash: Mutex<Option<Step>>,
}

/// While a snapshot is being sent, new snapshots are postponed until this many command bytes have accumulated.
const SENDING_BYTES: u64 = 4 << 30;
/// How long an overdue snapshot waits after a start or a failed attempt.
const RETRY_DELAY: Duration = Duration::from_secs(15 * 60);

fn closed() -> io::Error {
    io::Error::new(io::ErrorKind::BrokenPipe, "the state is closed")
}

/// Whether the error means that the state was already closed.
pub(super) fn is_closed(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::BrokenPipe
}

impl DiskMachineDriver {
    pub(super) fn new(
        group: GroupId,
        dir: &Path,
        disk_machine: Arc<dyn DiskMachine>,
        snapshots: Arc<SnapshotStore>,
    ) -> Self {
        let index = snapshots.newest().and_then(|s| s.header.at);
        Self {
            group,
            dir: dir.to_owned(),
            disk_machine,
            snapshots,
            outgoing: OutgoingSnapshots::new(dir, group),
            open: RwLock::new(true),
            saving: Mutex::default(),
            pins: Mutex::default(),
            last_snapshot: Mutex::new(LastSnapshot {
                index: index.map_or(0, |at| at.index),
                at: Instant::now(),
            }),
            corrupt: AtomicBool::new(false),
            #[cfg(test)]
            crash: Mutex::default(),
        }
    }

    #[cfg(test)]
    fn crash_point(&self, step: Step) -> io::Result<()> {
        if *self.crash.lock() == Some(step) {
            Err(io::Error::other(format!("killed at {step:?}")))
        } else {
            Ok(())
        }
    }

    #[cfg(not(test))]
    #[expect(
        clippy::unused_self,
        clippy::unnecessary_wraps,
        reason = "tests crash here"
    )]
    fn crash_point(&self, _: Step) -> io::Result<()> {
        Ok(())
    }

    /// Applies entries and returns a reply for each.
    pub(super) fn apply(&self, entries: Vec<CommittedEntry>) -> io::Result<Vec<Vec<u8>>> {
        let open = self.open.read();
        if !*open {
            return Err(closed());
        }
        let count = entries.len();
        let replies = self.disk_machine.apply(entries)?;
        if replies.len() == count {
            Ok(replies)
        } else {
            Err(io::Error::other(format!(
                "{count} entries were applied, but {} replies were returned",
                replies.len()
            )))
        }
    }

    /// Whether a snapshot is due.
    pub(super) fn is_due(&self, applied: u64, bytes: u64) -> bool {
        if self.corrupt.load(Ordering::Acquire) {
            return true;
        }
        let last_snapshot = *self.last_snapshot.lock();
        let entries = applied.saturating_sub(last_snapshot.index);
        // Postpone new snapshots during a transfer. Two more would purge log entries that the receiver needs next.
        let is_postponed = self.is_sending() && bytes < SENDING_BYTES;
        entries > 0
            && !is_postponed
            && self.disk_machine.is_snapshot_due(
                entries,
                bytes,
                self.snapshot_age(last_snapshot.at.elapsed()).as_secs(),
            )
    }

    pub(super) fn is_sending(&self) -> bool {
        self.outgoing.is_in_use()
    }

    /// Frees the space of the older snapshot, before the leader's one replaces both. Does nothing during a save.
    pub(super) fn drop_older_snapshot(&self) -> io::Result<()> {
        let Some(_saving) = self.saving.try_lock() else {
            return Ok(());
        };
        if self.snapshots.kept().len() > 1 {
            self.snapshots.keep_newest_only()?;
            self.delete_unreferenced();
        }
        Ok(())
    }

    /// The age that decides whether a snapshot is due. A restart or a failed attempt delays the next snapshot by only
    /// [`RETRY_DELAY`], because a large state's whole interval might never pass between two restarts.
    fn snapshot_age(&self, since_attempt: Duration) -> Duration {
        if since_attempt < RETRY_DELAY {
            return since_attempt;
        }
        let since_written = self.snapshots.newest().and_then(|newest| {
            let written_at = newest.path.metadata().ok()?.modified().ok()?;
            written_at.elapsed().ok()
        });
        since_attempt.max(since_written.unwrap_or_default())
    }

    /// Restarts the snapshot interval at this index, after a snapshot was started or postponed.
    pub(super) fn reset_snapshot_interval(&self, index: u64) {
        self.corrupt.store(false, Ordering::Release);
        *self.last_snapshot.lock() = LastSnapshot {
            index,
            at: Instant::now(),
        };
    }

    /// Checks the disk space for the next snapshot. The error is the number of bytes needed.
    pub(super) fn has_room(&self) -> Result<(), u64> {
        let bytes = self.disk_machine.save_bytes();
        if disk::has_room(&self.dir, bytes) {
            Ok(())
        } else {
            Err(bytes)
        }
    }

    /// Builds a snapshot, concurrently with applying. Returns `None` if a newer snapshot from the leader was installed
    /// first.
    ///
    /// It writes the machine's files, then the manifest, and then deletes the files of older snapshots. A crash before
    /// the manifest leaves unreferenced files, which the next startup deletes.
    pub(super) fn build(&self, at: &ResumePoint) -> io::Result<Option<SnapshotFile>> {
        let _saving = self.saving.lock();
        if !*self.open.read() {
            return Err(closed());
        }
        let newest = self.snapshots.newest().filter(|s| s.path.exists());
        if newest.and_then(|s| s.header.at) >= at.at {
            return Ok(None);
        }
        let manifest = self.disk_machine.save(at)?;
        self.crash_point(Step::Saved)?;
        let file = self
            .snapshots
            .write(at.at, at.membership.clone(), &manifest)?;
        self.crash_point(Step::Written)?;
        self.delete_unreferenced();
        self.delete_unused_body();
        Ok(Some(file))
    }

    /// Deletes the disk machine's files that no manifest names.
    fn try_delete_unreferenced(&self) -> io::Result<()> {
        let mut pins = self.pins.lock();
        pins.retain(|pin| pin.strong_count() > 0);
        let mut manifests = Vec::new();
        for file in self.snapshots.kept() {
            // An unreadable manifest may list any file, so nothing is deleted.
            manifests.push(file.pairs()?);
        }
        let pinned = pins.iter().filter_map(Weak::upgrade);
        manifests.extend(pinned.map(|manifest| (*manifest).clone()));
        self.disk_machine.retain_snapshots(&manifests)
    }

    /// Deletes the packed body and the files of older snapshots, once they are no longer in use.
    pub(super) fn sweep(&self) -> io::Result<()> {
        let newest = self.snapshots.newest().and_then(|s| s.header.at);
        self.outgoing.delete_old(newest)?;
        let _saving = self.saving.lock();
        self.try_delete_unreferenced()
    }

    /// Like [`Self::try_delete_unreferenced`], but only logs a failure.
    pub(super) fn delete_unreferenced(&self) {
        if let Err(error) = self.try_delete_unreferenced() {
            tracing::warn!(group = %self.group, %error, "cannot delete the files of older snapshots; retrying after the next snapshot");
        }
    }

    /// Deletes the packed body if no replica needs it any more.
    pub(super) fn delete_unused_body(&self) {
        self.outgoing
            .delete_unused_body(self.snapshots.newest().and_then(|s| s.header.at));
    }

    /// Packs a snapshot into one file for another replica.
    pub(super) fn body(&self, snapshot: &SnapshotFile) -> io::Result<Body> {
        self.outgoing.open(snapshot, |path| {
            let manifest = self.pin(snapshot)?;
            // A replica is waiting, so a corrupt snapshot is set aside: the older one is sent while a new one is built.
            let corrupt = |error: io::Error| {
                if is_missing_or_corrupt(&error) {
                    self.snapshots.set_aside(snapshot, &error);
                    self.corrupt.store(true, Ordering::Release);
                }
                error
            };
            let body = self.disk_machine.body_bytes(&manifest).map_err(corrupt)?;
            if !disk::has_space_for_bulk(&self.dir, body) {
                return Err(io::Error::new(
                    io::ErrorKind::StorageFull,
                    format!("not enough disk space for a snapshot of {body} bytes"),
                ));
            }
            let header = Header {
                body,
                ..(*snapshot.header).clone()
            };
            container::write_with_body(path, &header, |out| {
                self.disk_machine
                    .write_body(&manifest, out)
                    .map_err(corrupt)
            })
        })
    }

    /// Loads a stored manifest. Its files are retained until the result is dropped.
    fn pin(&self, snapshot: &SnapshotFile) -> io::Result<Arc<Manifest>> {
        let mut pins = self.pins.lock();
        if !self.snapshots.contains(snapshot) {
            let message = "a newer snapshot has replaced it";
            return Err(io::Error::new(io::ErrorKind::NotFound, message));
        }
        let manifest = Arc::new(snapshot.pairs()?);
        pins.push(Arc::downgrade(&manifest));
        Ok(manifest)
    }

    /// Unpacks the leader's snapshot next to the current files. Corruption and disk errors surface here, while the
    /// snapshot can still be declined.
    pub(super) fn unpack(&self, mut packed: SnapshotFile) -> io::Result<SnapshotFile> {
        let mut pins = self.pins.lock();
        if !*self.open.read() {
            return Err(closed());
        }
        let unpack = || self.disk_machine.unpack(&mut packed.body()?);
        // A panic must not leave the slot for incoming snapshots occupied.
        let manifest = catch_unwind(AssertUnwindSafe(unpack))
            .unwrap_or_else(|_| Err(io::Error::other("unpacking it panicked")))?;
        // The new state needs its disk space.
        disk::remove_file(&packed.path)?;
        let manifest = Arc::new(manifest);
        pins.push(Arc::downgrade(&manifest));
        packed.unpacked = Some(manifest);
        Ok(packed)
    }

    /// Replaces the state with the leader's snapshot. A crash after any step is safe:
    ///
    /// - [`Self::unpack`] has written the files. After a crash they are unreferenced, and the old state remains.
    /// - The manifest is written. After a crash, startup finds a snapshot ahead of the state and adopts it first.
    /// - The machine adopts the snapshot atomically. After a crash, the log is purged up to the snapshot.
    /// - Older manifests are deleted, then their files. After a crash, the next snapshot or startup deletes the rest.
    pub(super) fn install(&self, snapshot: &SnapshotFile) -> io::Result<ResumePoint> {
        let _saving = self.saving.lock();
        let resumed = snapshot.resumed();
        let manifest = match &snapshot.unpacked {
            Some(manifest) => {
                self.crash_point(Step::Unpacked)?;
                self.snapshots
                    .write(resumed.at, resumed.membership.clone(), manifest)?;
                Arc::clone(manifest)
            }
            None => self.pin(snapshot)?,
        };
        self.crash_point(Step::ManifestStored)?;
        let open = self.open.write();
        if !*open {
            return Err(closed());
        }
        self.disk_machine.adopt(&manifest, &resumed)?;
        drop(open);
        self.crash_point(Step::Adopted)?;
        self.snapshots.keep_newest_only()?;
        self.crash_point(Step::OldManifestsDeleted)?;
        self.delete_unreferenced();
        self.delete_unused_body();
        self.reset_snapshot_interval(resumed.at.map_or(0, |at| at.index));
        Ok(resumed)
    }

    /// Closes the files, once; nothing is applied afterwards.
    pub(super) fn close(&self) {
        let _saving = self.saving.try_lock_for(CLOSE_TIMEOUT);
        let mut open = self.open.write();
        if std::mem::replace(&mut *open, false) {
            self.disk_machine.close();
        }
    }
}
