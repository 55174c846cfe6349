//! Point-in-time recovery: base copies of a database and the entries after them, kept by each replica.
//!
//! A failure here never fails a write: the history is deleted, and starts again with a later write. The crate's
//! `OVERVIEW.md` explains the files and what happens in a crash.

mod changes;
mod corrections;
mod past;
mod record;
mod segment;
mod selection;
mod space;
mod store;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fs, io};

use orama_proto::Timestamp;
use orama_proto::sql::DatabaseId;
use orama_proto::sql_history::DatabaseHistory;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};

pub use self::past::PastError;
pub(super) use self::space::Space;
use self::space::Usage;
use self::store::Store;
use super::metrics::{Metrics, Share};
use super::slot::Slot;
use super::{Databases, DatabasesOptions, files, layout};
use crate::disk;

/// After a failure, a database has no history for this long.
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// File times come from a coarse clock, which lags by up to this many microseconds.
const FILE_TIME_LAG: u64 = 10_000;

/// How much history each database keeps. Zero in either field turns history off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HistoryOptions {
    /// How far back a database can be restored.
    pub max_age: Duration,
    /// The size limit per database. Its three largest base copies do not count.
    /// `None` is 1 GiB, or half of the database if that is more.
    pub max_bytes: Option<u64>,
}

impl Default for HistoryOptions {
    fn default() -> Self {
        Self {
            max_age: Duration::from_secs(24 * 3600),
            max_bytes: None,
        }
    }
}

impl HistoryOptions {
    fn is_on(&self) -> bool {
        self.max_bytes != Some(0) && !self.max_age.is_zero()
    }
    /// The size limit beside a base copy of this size. A base is taken whenever half of the limit is logged, so with a
    /// fixed limit, filling a large database takes quadratic time.
    fn limit(&self, base_bytes: u64) -> u64 {
        self.max_bytes.unwrap_or((base_bytes / 2).max(1 << 30))
    }
    fn max_age_micros(&self) -> u64 {
        u64::try_from(self.max_age.as_micros()).unwrap_or(u64::MAX)
    }
    /// The earliest time that is retained at `now`.
    fn horizon(&self, now: Timestamp) -> Timestamp {
        Timestamp(now.0.saturating_sub(self.max_age_micros()))
    }
}

/// State that the histories of one group share.
pub(super) struct HistoryState {
    options: HistoryOptions,
    dir: PathBuf,
    pub(super) space: Arc<Space>,
    /// How many base copies of the node may wait to be written. Each holds a connection.
    pins_max: usize,
    /// Whether there may be directories that belong to no database.
    needs_sweep: AtomicBool,
    bytes: Share,
}

impl HistoryState {
    pub(super) fn new(dir: &Path, options: &DatabasesOptions, metrics: &Metrics) -> Self {
        Self {
            options: options.history,
            dir: dir.to_owned(),
            space: Arc::clone(&options.history_space),
            pins_max: options.node.readers_max.div_ceil(2),
            needs_sweep: AtomicBool::new(true),
            bytes: Share::new(&metrics.history_bytes),
        }
    }
}

impl Drop for HistoryState {
    fn drop(&mut self) {
        self.space.remove_group(&self.dir);
    }
}

/// The history of one slot. Lock order: the slot's `work`, `syncing`, `store`, the slot's `info`.
pub(super) struct History {
    /// The database's last durable entry when the slot was created. Every later entry is applied or replayed.
    start: u64,
    /// Held during slow file operations, so that writes need not wait for them.
    syncing: Mutex<()>,
    /// Loaded on first use.
    store: Mutex<Option<Box<Store>>>,
}

impl History {
    pub(super) fn new(start: u64) -> Self {
        Self {
            start,
            syncing: Mutex::new(()),
            store: Mutex::new(None),
        }
    }
}

/// Records, expires and replays the histories of a group's databases. All methods may block.
pub struct Histories<'a> {
    databases: &'a Databases,
    state: &'a HistoryState,
}

impl Databases {
    /// The point-in-time histories of these databases.
    pub fn histories(&self) -> Histories<'_> {
        Histories {
            databases: self,
            state: &self.history_state,
        }
    }
}

impl Histories<'_> {
    /// How far back this replica can restore a database, and its notable changes.
    pub fn describe(&self, id: &DatabaseId) -> io::Result<DatabaseHistory> {
        self.databases.check_open().map_err(super::io_error)?;
        if !self.is_enabled(id) || self.databases.is_fenced(id) {
            return Ok(DatabaseHistory::default());
        }
        let horizon = self.state.options.horizon(Timestamp::settled());
        let Some(slot) = self.databases.table.get(id) else {
            return Ok(DatabaseHistory {
                since: Some(id.created_at.min(Timestamp::now()).max(horizon)),
                ..DatabaseHistory::default()
            });
        };
        let store = self.store(&slot);
        let since = store.since().max(horizon);
        Ok(DatabaseHistory {
            since: Some(since),
            bytes: store.bytes(),
            changes: store.changes.since(since),
        })
    }

    /// The earliest time to which this replica can restore each database. It is zero for a history that covers the whole
    /// retention or the database's whole life, so that replicas can be compared whatever their clocks say.
    pub fn starts(&self) -> BTreeMap<DatabaseId, Timestamp> {
        let horizon = self.state.options.horizon(Timestamp::settled());
        let mut starts = BTreeMap::new();
        for slot in self.databases.table.all() {
            if self.is_enabled(&slot.id) && slot.info.lock().damage().is_none() {
                let since = self.store(&slot).since();
                let is_whole = since <= horizon.max(slot.id.created_at);
                starts.insert(slot.id.clone(), if is_whole { Timestamp(0) } else { since });
            }
        }
        starts
    }

    fn is_enabled(&self, id: &DatabaseId) -> bool {
        self.state.options.is_on() && !id.is_platform()
    }

    fn history_dir(&self, slot: &Slot) -> PathBuf {
        layout::history(&self.state.dir).join(layout::history_name(&slot.id, slot.generation))
    }

    fn store<'a>(&self, slot: &'a Slot) -> MappedMutexGuard<'a, Store> {
        MutexGuard::map(slot.history.store.lock(), |store| {
            &mut **store.get_or_insert_with(|| {
                let start = slot.history.start;
                let since = match start {
                    0 => slot.id.created_at,
                    _ => unchanged_since(&slot.path),
                };
                let mut store = Box::new(Store::new(self.history_dir(slot), start, since));
                if let Err(error) = store.load() {
                    self.discard_after_error(slot, &mut store, &error);
                }
                store
            })
        })
    }

    /// Changes a history, and discards it if that fails.
    fn with_store<T>(
        &self,
        slot: &Slot,
        change: impl FnOnce(&mut Store) -> io::Result<T>,
    ) -> Option<T> {
        let mut store = self.store(slot);
        let changed = change(&mut store).inspect_err(|error| {
            self.discard_after_error(slot, &mut store, error);
            store.paused_until = Some(Instant::now() + RETRY_AFTER);
        });
        changed.ok()
    }

    fn discard_after_error(&self, slot: &Slot, store: &mut Store, error: &io::Error) {
        if store.paused_until.is_none() && !slot.retired() {
            self.databases.metrics.history_lost.inc();
            tracing::warn!(database = %slot.id, %error, "a database's history was discarded; this node cannot restore it to an earlier time");
        }
        // The store remembers a failure, and maintenance tries again.
        let _ = store.clear();
    }

    /// Syncs the recorded entries and the pending base copies.
    pub(super) fn sync(&self, slot: &Slot) {
        if !self.is_enabled(&slot.id) {
            return;
        }
        let _syncing = slot.history.syncing.lock();
        if let Err(error) = self.write_bases(slot).and_then(|()| self.sync_store(slot)) {
            self.with_store(slot, |_| Err::<(), _>(error));
        }
    }

    fn sync_store(&self, slot: &Slot) -> io::Result<()> {
        let unsynced = self.with_store(slot, |store| {
            store.flush()?;
            Ok(std::mem::take(&mut store.unsynced))
        });
        for path in unsynced.unwrap_or_default() {
            match fs::File::open(path) {
                // The file has expired and was deleted.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                file => file?.sync_all()?,
            }
        }
        Ok(())
    }

    /// Writes the base copies for which a read transaction is held open.
    fn write_bases(&self, slot: &Slot) -> io::Result<()> {
        loop {
            let Some((index, pin)) = self.store(slot).take_pin() else {
                return Ok(());
            };
            let staged = layout::staged(&self.state.dir);
            disk::make_subdir(&staged)?;
            let temp_path = staged.join(layout::staged_name());
            let space = &self.state.space;
            let written = space
                .copy(&self.state.dir, pin.bytes, || pin.write(&temp_path))
                .and_then(|(bytes, sum)| {
                    let damage = self
                        .databases
                        .find_damage(&temp_path)
                        .map_err(super::io_error)?;
                    if let Some(why) = damage.as_ref().filter(|_| !slot.retired()) {
                        self.databases.record_damage(&slot.id, why);
                    }
                    self.with_store(slot, |store| match damage {
                        None => store.place_base(index, &temp_path, bytes, sum),
                        Some(_) => store.withdraw_base(index),
                    });
                    Ok(())
                });
            files::remove(&temp_path)?;
            written?;
        }
    }

    /// Notices the histories whose last entries a wrong clock has dated in the future.
    pub(super) fn check_dates(&self, now: Timestamp) {
        for slot in self.databases.table.all() {
            if self.is_enabled(&slot.id) {
                self.store(&slot).check_dates(now);
            }
        }
    }

    /// Writes buffered entries and pending base copies, and enforces the age and size limits.
    pub(super) fn maintain(&self, now: Timestamp) {
        self.sweep();
        let mut total = 0;
        let mut largest: Option<(u64, Arc<Slot>)> = None;
        for slot in self.databases.table.all() {
            if !self.is_enabled(&slot.id) {
                continue;
            }
            if self.store(&slot).has_pin() {
                self.sync(&slot);
            }
            let mut options = self.state.options;
            if self.databases.is_damaged(&slot.id) {
                // Its oldest base may be its last intact copy.
                options.max_age = Duration::MAX;
            }
            self.delete_files(&slot, |store| {
                store.flush()?;
                store.expire(&options, now)
            });
            let bytes = self.store(&slot).bytes();
            total += bytes;
            if bytes > largest.as_ref().map_or(0, |(size, _)| *size) {
                largest = Some((bytes, slot));
            }
        }
        let HistoryState { bytes, space, .. } = self.state;
        bytes.set(total);
        let usage = Usage {
            total,
            largest: largest.as_ref().map_or(0, |(size, _)| *size),
        };
        if space.must_shrink(&self.state.dir, usage, now)
            && let Some((_, slot)) = largest
        {
            self.delete_files(&slot, Store::shrink);
        }
    }

    /// Deletes the files that `remove` takes out of a history, without its lock: deleting large files is slow.
    fn delete_files(
        &self,
        slot: &Slot,
        remove: impl FnOnce(&mut Store) -> io::Result<Vec<PathBuf>>,
    ) {
        let removed = self.with_store(slot, remove).unwrap_or_default();
        if let Err(error) = removed.iter().try_for_each(|path| disk::remove_file(path)) {
            self.with_store(slot, |_| Err::<(), _>(error));
        }
    }

    /// Gives the history of a file to its replacement, if that has the same entries. The caller pauses applying.
    pub(super) fn pass_on(&self, old: &Slot, new: &Slot) {
        let mark = new.info.lock().mark;
        if !self.is_enabled(&old.id) || old.info.lock().mark != mark {
            return;
        }
        let _syncing = old.history.syncing.lock();
        let synced = self.sync_store(old);
        self.with_store(old, |store| {
            synced?;
            disk::ignore_missing(fs::rename(&store.dir, self.history_dir(new)))
        });
    }

    /// Deletes the history of a retired slot.
    pub(super) fn discard(&self, slot: &Slot) {
        let empty = Store::new(self.history_dir(slot), 0, Timestamp::now());
        let mut store = slot.history.store.lock();
        if store.insert(Box::new(empty)).clear().is_err() {
            self.state.needs_sweep.store(true, Ordering::Release);
        }
    }

    /// Deletes the directories of databases that were dropped or replaced, or all if history is off.
    pub(super) fn sweep(&self) {
        if !self.state.needs_sweep.swap(false, Ordering::AcqRel) {
            return;
        }
        let dir = layout::history(&self.state.dir);
        // Listed before the slots, so that a database that is created meanwhile keeps its directory.
        let swept = layout::names(&dir).and_then(|names| {
            let slots = self.databases.table.all().into_iter();
            let live_names: BTreeSet<_> = slots
                .filter(|slot| self.is_enabled(&slot.id))
                .map(|slot| layout::history_name(&slot.id, slot.generation))
                .collect();
            let mut orphans = names.iter().filter(|name| !live_names.contains(*name));
            orphans.try_for_each(|name| fs::remove_dir_all(dir.join(name)))
        });
        if let Err(error) = swept {
            self.state.needs_sweep.store(true, Ordering::Release);
            tracing::debug!(%error, "cannot delete the history of a former database; will retry");
        }
    }
}

/// A time after the last write to a database.
fn unchanged_since(path: &Path) -> Timestamp {
    let modified = |path: &Path| {
        // Opening a database creates an empty write-ahead log.
        let file = fs::metadata(path).ok().filter(|file| file.len() > 0)?;
        let time = file.modified().ok()?.duration_since(std::time::UNIX_EPOCH);
        u64::try_from(time.ok()?.as_micros()).ok()
    };
    let last = modified(path).max(modified(&files::sidecar(path, "-wal")));
    let after = last.map_or(u64::MAX, |last| last.saturating_add(FILE_TIME_LAG));
    Timestamp(after).min(Timestamp::now())
}

fn no_space() -> io::Error {
    io::Error::new(io::ErrorKind::StorageFull, "the disk is nearly full")
}

fn gap() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "entries are missing from it")
}
