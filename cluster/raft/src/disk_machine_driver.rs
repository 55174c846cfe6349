//! Drives a group's disk machine: applies entries, builds snapshots, packs them for other replicas and installs
//! theirs. Each operation is ordered so that a crash leaves either the old or the new state. Everything here
//! blocks.
//!
//! A local snapshot is a manifest that lists the machine's files; [`SnapshotStore`] stores it as pairs. The machine
//! deletes files that no manifest lists ([`DiskMachineDriver::forget`]). A manifest is therefore written before
//! anything depends on it, and pinned while it is in use.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use orama_proto::GroupId;
use parking_lot::{Mutex, RwLock};

use super::container::{self, Header, is_spoiled};
use super::disk_machine::{CommittedEntry, DiskMachine, Manifest, Resumed};
use super::outgoing_snapshots::{Body, OutgoingSnapshots};
use super::snapshot::{SnapshotFile, SnapshotStore};
use orama_sql::disk;

/// How long closing waits for a snapshot that is being built.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(20);

/// The index and the time at which the last snapshot was begun.
#[derive(Debug, Clone, Copy)]
struct Since {
    index: u64,
    at: Instant,
}

/// Places where tests cut the power.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// Saved, and no manifest says so.
    Saved,
    /// Its manifest is written, files of older ones are still there.
    Written,
    /// A leader's snapshot is unpacked, nothing names it.
    Unpacked,
    /// Its manifest is written, the state is the old one.
    Named,
    /// The state is the new one, older manifests are there.
    Adopted,
    /// Older manifests are gone, their files are not.
    Forgotten,
}

/// A disk machine, with the operations that its group performs on it.
pub(super) struct DiskMachineDriver {
    group: GroupId,
    dir: PathBuf,
    pub(super) keeper: Arc<dyn DiskMachine>,
    snapshots: Arc<SnapshotStore>,
    outgoing: OutgoingSnapshots,
    /// Shared while entries are applied, exclusive while the state is replaced; false when it is closed.
    open: RwLock<bool>,
    /// Held while a snapshot is built or installed: one at a time.
    saving: Mutex<()>,
    /// Manifests in use, whose files stay even if the store does not name them (any more, or yet).
    /// Held while files appear that no manifest names yet, and while such files are deleted.
    pins: Mutex<Vec<Weak<Manifest>>>,
    since: Mutex<Since>,
    /// The newest snapshot proved damaged: another one is due.
    spoiled: AtomicBool,
    #[cfg(test)]
    pub(super) crash: Mutex<Option<Step>>,
}

/// Bytes of commands that may gather while a snapshot is being sent.
const SENDING_BYTES: u64 = 4 << 30;

fn closed() -> io::Error {
    io::Error::new(io::ErrorKind::BrokenPipe, "the state is closed")
}

/// Whether something failed because the state was closed before.
pub(super) fn is_closed(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::BrokenPipe
}

impl DiskMachineDriver {
    pub(super) fn new(
        group: GroupId,
        dir: &Path,
        keeper: Arc<dyn DiskMachine>,
        snapshots: Arc<SnapshotStore>,
    ) -> Self {
        let index = snapshots.newest().and_then(|s| s.header.at);
        Self {
            group,
            dir: dir.to_owned(),
            keeper,
            snapshots,
            outgoing: OutgoingSnapshots::new(dir, group),
            open: RwLock::new(true),
            saving: Mutex::default(),
            pins: Mutex::default(),
            since: Mutex::new(Since {
                index: index.map_or(0, |at| at.index),
                at: Instant::now(),
            }),
            spoiled: AtomicBool::new(false),
            #[cfg(test)]
            crash: Mutex::default(),
        }
    }

    #[cfg(test)]
    fn passes(&self, step: Step) -> io::Result<()> {
        match *self.crash.lock() == Some(step) {
            true => Err(io::Error::other(format!("killed at {step:?}"))),
            false => Ok(()),
        }
    }

    #[cfg(not(test))]
    #[expect(
        clippy::unused_self,
        clippy::unnecessary_wraps,
        reason = "tests crash here"
    )]
    fn passes(&self, _: Step) -> io::Result<()> {
        Ok(())
    }

    /// Applies entries; answers a reply for each.
    pub(super) fn apply(&self, entries: Vec<CommittedEntry>) -> io::Result<Vec<Vec<u8>>> {
        let open = self.open.read();
        if !*open {
            return Err(closed());
        }
        let count = entries.len();
        let replies = self.keeper.apply(entries)?;
        match replies.len() == count {
            true => Ok(replies),
            false => Err(io::Error::other(format!(
                "{count} entries were applied, but {} replies were returned",
                replies.len()
            ))),
        }
    }

    /// Whether a snapshot is due.
    pub(super) fn is_due(&self, applied: u64, bytes: u64) -> bool {
        if self.spoiled.load(Ordering::Acquire) {
            return true;
        }
        let since = *self.since.lock();
        let entries = applied.saturating_sub(since.index);
        // Whoever is being sent one goes on from there by the log, which the next but one would end.
        let waits = self.outgoing.is_wanted() && bytes < SENDING_BYTES;
        entries > 0
            && !waits
            && self
                .keeper
                .due(entries, bytes, since.at.elapsed().as_secs())
    }

    /// A snapshot of this index was begun, or put off: the next one is due after as much again.
    pub(super) fn begun(&self, index: u64) {
        self.spoiled.store(false, Ordering::Release);
        *self.since.lock() = Since {
            index,
            at: Instant::now(),
        };
    }

    /// Whether there is room for the next snapshot; else how many bytes it needs.
    pub(super) fn has_room(&self) -> Result<(), u64> {
        let bytes = self.keeper.save_bytes();
        match disk::has_room(&self.dir, bytes) {
            true => Ok(()),
            false => Err(bytes),
        }
    }

    /// Builds a snapshot; applying goes on meanwhile. `None` when a leader's newer one was
    /// installed before it was its turn.
    ///
    /// The disk machine's files come first, then the manifest, then the files of older manifests go.
    /// A crash before the manifest leaves files that nothing names; they go at the next start.
    pub(super) fn build(&self, at: &Resumed) -> io::Result<Option<SnapshotFile>> {
        let _saving = self.saving.lock();
        if !*self.open.read() {
            return Err(closed());
        }
        let newest = self.snapshots.newest().filter(|s| s.path.exists());
        if newest.and_then(|s| s.header.at) >= at.at {
            return Ok(None);
        }
        let manifest = self.keeper.save(at)?;
        self.passes(Step::Saved)?;
        let file = self
            .snapshots
            .write(at.at, at.membership.clone(), &manifest)?;
        self.passes(Step::Written)?;
        self.forget();
        self.tidy();
        Ok(Some(file))
    }

    /// Deletes the disk machine's files that no manifest names.
    fn try_forget(&self) -> io::Result<()> {
        let mut pins = self.pins.lock();
        pins.retain(|pin| pin.strong_count() > 0);
        let mut manifests = Vec::new();
        for file in self.snapshots.kept() {
            // A manifest that cannot be read may name anything: nothing is deleted then.
            manifests.push(file.pairs()?);
        }
        let pinned = pins.iter().filter_map(Weak::upgrade);
        manifests.extend(pinned.map(|manifest| (*manifest).clone()));
        self.keeper.keep(&manifests)
    }

    /// Deletes the body and the files of older snapshots, after waiting for whoever still needs them.
    pub(super) fn sweep(&self) -> io::Result<()> {
        let newest = self.snapshots.newest().and_then(|s| s.header.at);
        self.outgoing.delete_old(newest)?;
        let _saving = self.saving.lock();
        self.try_forget()
    }

    /// [`Self::try_forget`] for callers that go on after a failure.
    pub(super) fn forget(&self) {
        if let Err(error) = self.try_forget() {
            tracing::warn!(group = %self.group, %error, "cannot delete the files of older snapshots; retrying after the next snapshot");
        }
    }

    /// Deletes the body that nobody wants any more.
    pub(super) fn tidy(&self) {
        self.outgoing
            .tidy(self.snapshots.newest().and_then(|s| s.header.at));
    }

    /// The whole of a snapshot as one file, for another replica.
    pub(super) fn body(&self, of: &SnapshotFile) -> io::Result<Body> {
        self.outgoing.open(of, |path| {
            let manifest = self.pin(of)?;
            // Somebody needs it now: the older one goes out, and a new one is built.
            let spoiled = |error: io::Error| {
                if is_spoiled(&error) {
                    self.snapshots.set_aside(of, &error);
                    self.spoiled.store(true, Ordering::Release);
                }
                error
            };
            let body = self.keeper.body_bytes(&manifest).map_err(spoiled)?;
            if !disk::has_space_for_bulk(&self.dir, body) {
                return Err(io::Error::new(
                    io::ErrorKind::StorageFull,
                    format!("not enough disk space for a snapshot of {body} bytes"),
                ));
            }
            let header = Header {
                body,
                ..(*of.header).clone()
            };
            container::write_around(path, &header, |out| {
                self.keeper.write_body(&manifest, out).map_err(spoiled)
            })
        })
    }

    /// A manifest of the store whose files stay as long as this is held.
    fn pin(&self, of: &SnapshotFile) -> io::Result<Arc<Manifest>> {
        let mut pins = self.pins.lock();
        if !self.snapshots.holds(of) {
            let what = "a newer snapshot has replaced it";
            return Err(io::Error::new(io::ErrorKind::NotFound, what));
        }
        let manifest = Arc::new(of.pairs()?);
        pins.push(Arc::downgrade(&manifest));
        Ok(manifest)
    }

    /// Takes a leader's whole snapshot apart, into files beside the present ones. Whatever is
    /// wrong with it, or with the disk, is found here, where it can still be declined.
    pub(super) fn unpack(&self, mut whole: SnapshotFile) -> io::Result<SnapshotFile> {
        let mut pins = self.pins.lock();
        if !*self.open.read() {
            return Err(closed());
        }
        let unpack = || self.keeper.unpack(&mut whole.body()?);
        // A panic must not keep the place of incoming snapshots for ever.
        let manifest = catch_unwind(AssertUnwindSafe(unpack))
            .unwrap_or_else(|_| Err(io::Error::other("unpacking it panicked")))?;
        let manifest = Arc::new(manifest);
        pins.push(Arc::downgrade(&manifest));
        whole.unpacked = Some(manifest);
        Ok(whole)
    }

    /// Makes a leader's snapshot the state.
    ///
    /// 1. [`Self::unpack`] wrote its files. A crash: nothing names them, the state is the old one.
    /// 2. Its manifest is written, and so a snapshot of this node. A crash: the next start finds
    ///    a snapshot ahead of the state, and does 3 before anything else.
    /// 3. The disk machine adopts it, at once or not at all. A crash: the state is that of the newest
    ///    snapshot, beyond the log, and the log is purged up to it.
    /// 4. Older manifests go, then the files that only they named. A crash: the next snapshot,
    ///    or the next start, deletes what is left.
    pub(super) fn install(&self, snapshot: &SnapshotFile) -> io::Result<Resumed> {
        let _saving = self.saving.lock();
        let resumed = snapshot.resumed();
        let manifest = match &snapshot.unpacked {
            Some(manifest) => {
                self.passes(Step::Unpacked)?;
                self.snapshots
                    .write(resumed.at, resumed.membership.clone(), manifest)?;
                Arc::clone(manifest)
            }
            None => self.pin(snapshot)?,
        };
        self.passes(Step::Named)?;
        let open = self.open.write();
        if !*open {
            return Err(closed());
        }
        self.keeper.adopt(&manifest, &resumed)?;
        drop(open);
        self.passes(Step::Adopted)?;
        self.snapshots.keep_newest_only()?;
        self.passes(Step::Forgotten)?;
        self.forget();
        self.tidy();
        self.begun(resumed.at.map_or(0, |at| at.index));
        Ok(resumed)
    }

    /// Closes the files, once; nothing is applied afterwards.
    pub(super) fn close(&self) {
        let _saving = self.saving.try_lock_for(CLOSE_TIMEOUT);
        let mut open = self.open.write();
        if std::mem::replace(&mut *open, false) {
            self.keeper.close();
        }
    }
}
