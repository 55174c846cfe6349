//! Builds a copy of a database as of an earlier time, by replaying recorded entries into a base copy.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use orama_proto::Timestamp;
use orama_proto::sql::DatabaseId;

use super::super::durability::LOG_BYTES;
use super::super::slot::Slot;
use super::super::{SaveFault, files, io_error};
use super::segment::{self, Record};
use super::selection::{Dates, Selection, Selector, is_beyond_skew};
use super::store::Base;
use super::{Histories, gap, no_space};
use crate::{EngineFault, Mark, Writer, disk, restores};

/// Entries that are replayed in one transaction, between two checks for cancellation.
const BATCH: usize = 64;
/// How often building a copy is attempted. A concurrent write or expiry can invalidate an attempt.
const ATTEMPTS: usize = 3;

/// Why a database's past state is not available from this replica.
#[derive(Debug, thiserror::Error)]
pub enum PastError {
    /// The time is before the history, which begins at the given time if there is one.
    #[error("the history does not reach that far back")]
    Before(Option<Timestamp>),
    #[error("the time is in the future")]
    Future,
    #[error("a wrong clock has dated the entries around that time")]
    Ambiguous,
    /// Replaying this entry had another effect than applying it had.
    #[error("entry {0} had a different effect when it was replayed")]
    Diverged(u64),
    #[error("it was cancelled")]
    Cancelled,
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl From<EngineFault> for PastError {
    fn from(fault: EngineFault) -> Self {
        Self::Io(io_error(fault))
    }
}

fn check_range(at: Timestamp, since: Timestamp) -> Result<(), PastError> {
    if at < since {
        Err(PastError::Before(Some(since)))
    } else if is_beyond_skew(at, Timestamp::now()) {
        Err(PastError::Future)
    } else {
        Ok(())
    }
}

/// The files that lead to a past state.
struct Replay {
    base: Base,
    /// The base copy, kept open so that it stays readable if it expires.
    file: File,
    segments: Vec<PathBuf>,
    /// The last entry to replay.
    target: u64,
}

impl Histories<'_> {
    /// Writes the database as it was before the first entry at or after `at` to the file `to`, which is not synced.
    /// It runs tenants' statements, so the thread needs a stack of [`crate::SQL_STACK_BYTES`].
    pub fn write_past(
        &self,
        id: &DatabaseId,
        at: Timestamp,
        to: &Path,
        cancelled: &AtomicBool,
    ) -> Result<Mark, PastError> {
        for _ in 0..ATTEMPTS {
            let since = self.describe(id)?.since.ok_or(PastError::Before(None))?;
            let built = match self.databases.table.get(id) {
                Some(slot) => self.build_past(&slot, at, to, cancelled),
                None => check_range(at, since).and_then(|()| self.write_empty(to).map(Some)),
            };
            if let Ok(Some(mark)) = built {
                return Ok(mark);
            }
            files::remove(to)?;
            built?;
        }
        Err(io::Error::other("the history is incomplete, or changed while it was read").into())
    }

    fn write_empty(&self, to: &Path) -> Result<Mark, PastError> {
        drop(self.databases.template.make(&self.state.dir, to)?);
        files::merge_log(to)?;
        Ok(Mark::default())
    }

    /// `None`: the history has changed meanwhile.
    fn build_past(
        &self,
        slot: &Slot,
        at: Timestamp,
        to: &Path,
        cancelled: &AtomicBool,
    ) -> Result<Option<Mark>, PastError> {
        self.sync(slot);
        let Some(target) = self.select(slot, at, cancelled)? else {
            return Ok(None);
        };
        let store = self.store(slot);
        let Some(base) = store
            .bases
            .iter()
            .rfind(|base| base.index <= target)
            .copied()
        else {
            drop(store);
            return self.copy_unchanged(slot, target, to);
        };
        if base.sum.is_none() {
            return Ok(None);
        }
        let segments = store.segments.iter().filter(|s| s.after >= base.index);
        let replay = Replay {
            base,
            file: File::open(base.path(&store.dir))?,
            segments: segments.map(|s| s.path(&store.dir)).collect(),
            target,
        };
        drop(store);
        match self.replay(replay, to, cancelled) {
            Err(PastError::Io(error)) if error.kind() == ErrorKind::NotFound => Ok(None),
            built => built.map(Some),
        }
    }

    /// The entry that the database had reached at a time. It reads all segments, because a later entry can show that
    /// the earlier dates are wrong. `None`: the entries around that time cannot be read.
    fn select(
        &self,
        slot: &Slot,
        at: Timestamp,
        cancelled: &AtomicBool,
    ) -> Result<Option<u64>, PastError> {
        let mut store = self.store(slot);
        store.check_dates(Timestamp::now());
        if let Err(error) = store.flush() {
            self.discard_after_error(slot, &mut store, &error);
        }
        let horizon = self.state.options.horizon(Timestamp::settled());
        let since = store.since().max(horizon);
        let last = store.last;
        let first = store.bases.first().map_or(last, |base| base.index);
        let earlier_base = store.bases.iter().rfind(|base| store.since_of(base) <= at);
        let earlier_base = earlier_base.map(|base| base.index);
        let segments = Vec::from_iter(store.segments.iter().map(|s| s.path(&store.dir)));
        let corrections = store.corrections.clone();
        drop(store);

        let mut selector = Selector::new(at, horizon, &corrections, first);
        for path in segments {
            if cancelled.load(Ordering::Relaxed) {
                return Err(PastError::Cancelled);
            }
            let bytes = match fs::read(path) {
                // It has just expired.
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                bytes => bytes?,
            };
            let mut rest = &bytes[..];
            let records = std::iter::from_fn(|| segment::read::<Record<'_>>(&mut rest));
            for record in records.take_while(|record| record.index <= last) {
                selector.add(Dates {
                    previous: record.previous,
                    index: record.index,
                    at: record.at,
                    clock: record.stamp.0,
                    is_restore: restores(&record.transaction),
                });
            }
        }
        let selection = selector.finish(last);
        if !matches!(selection, Selection::Named(_)) {
            check_range(at, since)?;
        }
        match selection {
            Selection::Named(index) | Selection::Dated(index) => Ok(Some(index)),
            Selection::AfterGap(index) => Ok(earlier_base.filter(|base| *base == index)),
            Selection::Ambiguous => Err(PastError::Ambiguous),
        }
    }

    /// Copies a database that has no history because it was not written to since the entry `last`.
    fn copy_unchanged(&self, slot: &Slot, last: u64, to: &Path) -> Result<Option<Mark>, PastError> {
        let mark = match self.databases.backup(&slot.id, to) {
            Ok(Some(backup)) => backup.mark,
            Ok(None) => self.write_empty(to)?,
            Err(SaveFault::Io(error)) => return Err(error.into()),
            Err(SaveFault::Engine(fault)) => return Err(fault.into()),
        };
        Ok((mark.applied == last).then_some(mark))
    }

    fn replay(
        &self,
        mut replay: Replay,
        to: &Path,
        cancelled: &AtomicBool,
    ) -> Result<Mark, PastError> {
        let base = replay.base;
        if !disk::has_space_for_bulk(&self.state.dir, base.bytes) {
            return Err(no_space().into());
        }
        if base.index == 0 {
            self.write_empty(to)?;
        } else {
            files::remove(to)?;
            io::copy(&mut replay.file, &mut File::create_new(to)?)?;
            if Some(files::sum(to)?.1) != base.sum {
                return Err(files::damaged(to, "the history's base copy is corrupt").into());
            }
        }
        let mut writer = Writer::open(to, false)?;
        for path in &replay.segments {
            if writer.mark().applied >= replay.target {
                break;
            }
            let bytes = fs::read(path)?;
            let mut rest = &bytes[..];
            let records = std::iter::from_fn(|| segment::read::<Record<'_>>(&mut rest));
            let records =
                Vec::from_iter(records.take_while(|record| record.index <= replay.target));
            let is_replayable = |record: &Record<'_>| !restores(&record.transaction);
            let runs = records.chunk_by(|a, b| is_replayable(a) && is_replayable(b));
            for batch in runs.flat_map(|run| run.chunks(BATCH)) {
                if cancelled.load(Ordering::Relaxed) {
                    return Err(PastError::Cancelled);
                }
                match batch {
                    [restore] if !is_replayable(restore) => {
                        writer = skip_failed(writer, restore, to)?;
                    }
                    _ => apply_checked(&mut writer, batch)?,
                }
                if files::sizes(to).1 >= LOG_BYTES {
                    files::checkpoint(to)?;
                    if !disk::has_space_for_bulk(&self.state.dir, 0) {
                        return Err(no_space().into());
                    }
                }
            }
        }
        let mark = writer.mark();
        if mark.applied != replay.target {
            return Err(gap().into());
        }
        drop(writer);
        files::merge_log(to)?;
        Ok(mark)
    }
}

/// Skips a rolled-back restore, whose past copy no longer exists. A successful restore is never replayed, because a
/// base is taken right after it.
fn skip_failed(writer: Writer, restore: &Record<'_>, path: &Path) -> Result<Writer, PastError> {
    let is_next_entry = restore.previous == writer.mark().applied;
    let hash = restore
        .hash
        .filter(|_| restore.failed && is_next_entry)
        .ok_or_else(gap)?
        .to_be_bytes();
    drop(writer);
    let sql = "UPDATE _orama_state SET applied = ?1, hash = ?2 WHERE id = 1";
    let updated = files::open(path, true)?.execute(sql, (restore.index.cast_signed(), hash));
    updated.map_err(|error| files::fault(&error))?;
    Ok(Writer::open(path, false)?)
}

/// Applies entries that must follow each other, and compares the hashes with the recorded ones.
fn apply_checked(writer: &mut Writer, records: &[Record<'_>]) -> Result<(), PastError> {
    let mut previous = writer.mark().applied;
    for record in records {
        if record.previous != previous {
            return Err(gap().into());
        }
        previous = record.index;
    }
    let items: Vec<_> = records.iter().map(Record::item).collect();
    for (record, applied) in records.iter().zip(writer.apply(&items)?) {
        if record.hash.is_some_and(|hash| hash != applied.hash) {
            return Err(PastError::Diverged(record.index));
        }
    }
    Ok(())
}
