//! The files of one database's history.
//!
//! ```text
//! INDEX.SINCE.SUM.base   the database after the entry INDEX, as it was from the time SINCE; empty if INDEX is 0
//! INDEX.log              a segment: the entries that follow the entry INDEX; a new one begins at every base
//! changes                the list of notable changes
//! corrections            when entries were found to be dated in the future
//! ```

mod dates;
mod load;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use orama_proto::Timestamp;
use orama_proto::sql::SqlOutcome;
use serde::Serialize;

use super::super::group_db::Saved;
use super::changes::Changes;
use super::corrections::Corrections;
use super::record::Pin;
use super::segment::{self, Record};
use super::{HistoryOptions, no_space};
use crate::{Applied, Item, Mark, disk};

/// Entries are buffered until the next maintenance, or until they have this size.
const BUFFER_BYTES: usize = 64 << 10;
/// A segment is closed at this size.
const SEGMENT_BYTES: u64 = 4 << 20;
/// This many of the largest bases are exempt from the size limit, so that a large database has a history too.
const UNCOUNTED_BASES: usize = 3;
/// A base is taken when replaying from the last one would take this long.
const REPLAY_TIME: Duration = Duration::from_secs(10);
/// Bases are not taken for age or replay time beyond this number.
const BASES_MAX: usize = 64;
const CHANGES: &str = "changes";
const CORRECTIONS: &str = "corrections";

/// Where a new base comes from.
pub(super) enum Source<'a> {
    Empty,
    /// A backup of a snapshot.
    Link(&'a Path, &'a Saved),
    Pinned(Pin),
}

#[derive(Clone, Copy)]
pub(super) struct Base {
    pub(super) index: u64,
    pub(super) since: Timestamp,
    pub(super) bytes: u64,
    /// The file's checksum; `None` until the file is written.
    pub(super) sum: Option<u128>,
}

impl Base {
    fn parse(name: &str, bytes: u64) -> Option<Self> {
        let mut parts = name.strip_suffix(".base")?.split('.');
        Some(Self {
            index: parts.next()?.parse().ok()?,
            since: Timestamp(parts.next()?.parse().ok()?),
            sum: Some(u128::from_str_radix(parts.next()?, 16).ok()?),
            bytes,
        })
    }
    pub(super) fn path(&self, dir: &Path) -> PathBuf {
        let sum = self.sum.unwrap_or(0);
        dir.join(format!("{}.{}.{sum:x}.base", self.index, self.since.0))
    }
}

#[derive(Clone, Copy)]
pub(super) struct Segment {
    pub(super) after: u64,
    bytes: u64,
}

impl Segment {
    pub(super) fn path(&self, dir: &Path) -> PathBuf {
        dir.join(format!("{}.log", self.after))
    }
}

/// One database's history. Until it has a base, it has no files and only the present state is known.
#[derive(Default)]
pub(super) struct Store {
    pub(super) dir: PathBuf,
    /// The last entry that was seen.
    pub(super) last: u64,
    /// The earliest time that is after that entry.
    pub(super) next_at: Timestamp,
    pub(super) bases: Vec<Base>,
    pub(super) segments: Vec<Segment>,
    pub(super) changes: Changes,
    pub(super) corrections: Corrections,
    corrections_unwritten: bool,
    /// The clock at the last check of the dates.
    checked_at: Option<Timestamp>,
    /// The first entry since a jump of the clock that may still be corrected, and the last reading of that clock.
    unsettled: Option<(u64, Timestamp)>,
    /// Files and directories that were changed since the last sync.
    pub(super) unsynced: BTreeSet<PathBuf>,
    /// Set from a failure until recording starts again.
    pub(super) paused_until: Option<Instant>,
    pins: Vec<(u64, Pin)>,
    buffer: Vec<u8>,
    /// The entry before those in the buffer.
    last_written: u64,
    changes_unwritten: bool,
    /// When the newest base was taken, and how long the entries since then took.
    last_base_at: Timestamp,
    replay_time: Duration,
    /// Whether files remain that could not be deleted.
    has_leftover_files: bool,
}

impl Store {
    /// An empty history of a database that has been at the entry `last` since that time.
    pub(super) fn new(dir: PathBuf, last: u64, since: Timestamp) -> Self {
        Self {
            dir,
            last,
            next_at: since,
            ..Self::default()
        }
    }

    pub(super) fn is_recording(&self) -> bool {
        !self.bases.is_empty()
    }

    /// The earliest time whose state is known.
    pub(super) fn since(&self) -> Timestamp {
        let first = self.bases.first();
        first.map_or(self.next_at, |base| self.since_of(base))
    }

    pub(super) fn bytes(&self) -> u64 {
        self.base_bytes() + self.log_bytes_after(0)
    }

    fn base_bytes(&self) -> u64 {
        self.bases.iter().map(|base| base.bytes).sum()
    }

    fn log_bytes_after(&self, index: u64) -> u64 {
        let later = self.segments.iter().rev().take_while(|s| s.after >= index);
        later.map(|s| s.bytes).sum::<u64>() + self.buffer.len() as u64
    }

    fn exceeds_limit(&self, options: &HistoryOptions) -> bool {
        let mut sizes: Vec<u64> = self.bases.iter().map(|base| base.bytes).collect();
        sizes.sort_unstable();
        let uncounted: u64 = sizes.iter().rev().take(UNCOUNTED_BASES).sum();
        self.bytes() - uncounted > options.limit(sizes.pop().unwrap_or(0))
    }

    /// Appends the entries that are not recorded yet. `mark` is the database's mark after the last item.
    pub(super) fn append(
        &mut self,
        items: &[Item<'_>],
        applied: &[Applied],
        mark: Mark,
    ) -> io::Result<()> {
        let mut result = Ok(());
        let confidence = orama_proto::clock::confidence();
        for (item, applied) in items.iter().zip(applied) {
            if item.index <= self.last {
                continue;
            }
            let at = self.date(item.index, item.stamp.clock, confidence);
            let previous = std::mem::replace(&mut self.last, item.index);
            self.next_at = Timestamp(at.0.saturating_add(1));
            if !self.is_recording() || result.is_err() {
                continue;
            }
            let outcome = applied.outcome.as_ref();
            self.changes_unwritten |=
                self.changes
                    .record_entry(item.index, at, item.transaction, outcome);
            self.replay_time += applied.took;
            let record = Record {
                previous,
                index: item.index,
                at,
                stamp: (item.stamp.clock, item.stamp.seed, item.stamp.rules),
                hash: (outcome.is_some() || item.index == mark.applied).then_some(applied.hash),
                failed: matches!(outcome, Some(SqlOutcome::RolledBack { .. })),
                transaction: Cow::Borrowed(item.transaction),
            };
            result = segment::write(&record, &mut self.buffer);
            if result.is_ok() && self.buffer.len() >= BUFFER_BYTES {
                result = self.write_buffer();
            }
        }
        result
    }

    /// Writes the buffer without syncing it.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        // Write the change list before the entries: replay after a crash cannot recover its row counts.
        if std::mem::take(&mut self.changes_unwritten) {
            self.unsynced
                .extend(replace_file(&self.dir, CHANGES, &self.changes)?);
        }
        if std::mem::take(&mut self.corrections_unwritten) {
            self.unsynced
                .extend(replace_file(&self.dir, CORRECTIONS, &self.corrections)?);
        }
        self.write_buffer()?;
        self.buffer = Vec::new();
        Ok(())
    }

    fn write_buffer(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let bytes = self.buffer.len() as u64;
        // On a small disk the reserve is the lower bound, and restores and uploads may use all space above it.
        if !disk::leaves_free(&self.dir, bytes, 2 * disk::BULK_RESERVED_BYTES)
            && !disk::has_space_for_files(&self.dir, bytes)
        {
            return Err(no_space());
        }
        let base = self.bases.last().map_or(0, |base| base.index);
        let is_appendable = |s: &mut Segment| s.after >= base && s.bytes < SEGMENT_BYTES;
        let mut segment = self.segments.pop_if(is_appendable).unwrap_or_else(|| {
            self.unsynced.insert(self.dir.clone());
            Segment {
                after: self.last_written,
                bytes: 0,
            }
        });
        let path = segment.path(&self.dir);
        let mut options = OpenOptions::new();
        let mut file = options
            .append(true)
            .create(segment.bytes == 0)
            .open(&path)?;
        file.write_all(&self.buffer)?;
        segment.bytes += bytes;
        self.segments.push(segment);
        self.unsynced.insert(path);
        self.buffer.clear();
        self.last_written = self.last;
        Ok(())
    }

    /// Whether another base of this size is due. Regular bases are needed because history expires one base at a time.
    pub(super) fn wants_base(&self, options: &HistoryOptions, now: Timestamp, bytes: u64) -> bool {
        let Some(newest) = self.bases.last() else {
            return false;
        };
        if newest.index == self.last || newest.sum.is_none() {
            return false;
        }
        let half = options.limit(newest.bytes) / 2;
        let is_old = now.0.saturating_sub(self.last_base_at.0) >= options.max_age_micros() / 4;
        let fits = || self.bases.len() < BASES_MAX && self.base_bytes() + bytes <= half;
        // Reserve one of the `UNCOUNTED_BASES` for a restore, or for a log that outgrows the limit.
        self.log_bytes_after(newest.index) >= half
            || ((is_old || self.replay_time >= REPLAY_TIME)
                && (self.bases.len() + 1 < UNCOUNTED_BASES || fits()))
    }

    /// Whether entries were recorded after the newest base.
    pub(super) fn lacks_base(&self) -> bool {
        self.bases.last().is_some_and(|base| base.index < self.last)
    }

    /// Adds a base as of the last entry. The buffer must have been flushed.
    pub(super) fn add_base(&mut self, source: Source<'_>, now: Timestamp) -> io::Result<()> {
        if !self.is_recording() {
            self.clear()?;
            disk::make_subdir(&self.dir)?;
        }
        let mut base = Base {
            index: self.last,
            since: self.next_at,
            bytes: 0,
            sum: None,
        };
        match source {
            Source::Empty => {
                base.sum = Some(0);
                File::create(base.path(&self.dir))?;
            }
            Source::Link(path, saved) => {
                base.bytes = saved.bytes;
                base.sum = Some(saved.sum);
                fs::hard_link(path, base.path(&self.dir))?;
            }
            Source::Pinned(pin) => {
                base.bytes = pin.bytes;
                self.pins.push((base.index, pin));
            }
        }
        self.bases.push(base);
        self.dir_changed();
        self.last_written = self.last;
        self.paused_until = None;
        self.last_base_at = now;
        self.replay_time = Duration::ZERO;
        Ok(())
    }

    pub(super) fn has_pin(&self) -> bool {
        !self.pins.is_empty()
    }

    pub(super) fn take_pin(&mut self) -> Option<(u64, Pin)> {
        self.has_pin().then(|| self.pins.remove(0))
    }

    /// Moves the copy of a pinned base into place, unless that base was deleted meanwhile.
    pub(super) fn place_base(
        &mut self,
        index: u64,
        copy: &Path,
        bytes: u64,
        sum: u128,
    ) -> io::Result<()> {
        let mut pending = self.bases.iter_mut().filter(|base| base.sum.is_none());
        if let Some(base) = pending.find(|base| base.index == index) {
            base.bytes = bytes;
            base.sum = Some(sum);
            fs::rename(copy, base.path(&self.dir))?;
            self.dir_changed();
        }
        Ok(())
    }

    /// Gives up a pinned base whose copy is damaged. Fails if no earlier base can stand in for it.
    pub(super) fn withdraw_base(&mut self, index: u64) -> io::Result<()> {
        let is_pending = |base: &Base| base.index == index && base.sum.is_none();
        if self.bases.first().is_some_and(is_pending) {
            return Err(io::Error::other("its only base copy is damaged"));
        }
        self.bases.retain(|base| !is_pending(base));
        Ok(())
    }

    /// Enforces the age and size limits. Returns the files that the caller must delete, in order.
    pub(super) fn expire(
        &mut self,
        options: &HistoryOptions,
        now: Timestamp,
    ) -> io::Result<Vec<PathBuf>> {
        let horizon = options.horizon(now);
        let mut expired = Vec::new();
        while let Some(second) = self.bases.get(1) {
            // A base that was taken while the clock was behind is no older than the one before it.
            if self.since_of(second).max(self.since()) > horizon && !self.exceeds_limit(options) {
                break;
            }
            if second.sum.is_none() {
                return Ok(expired);
            }
            self.remove_oldest(&mut expired);
        }
        // An idle database needs no history: its present state is the state at every retained time.
        let should_clear = |store: &Self| store.next_at <= horizon || store.exceeds_limit(options);
        if self.has_leftover_files || (self.is_recording() && should_clear(self)) {
            return self.clear().map(|()| Vec::new());
        }
        self.changes_unwritten |= self.changes.expire(self.since().max(horizon));
        Ok(expired)
    }

    /// Removes the oldest part to free disk space, and returns its files. Fails if that is all of the history.
    pub(super) fn shrink(&mut self) -> io::Result<Vec<PathBuf>> {
        let mut removed = Vec::new();
        let second = self.bases.get(1).ok_or_else(no_space)?;
        if second.sum.is_some() {
            self.remove_oldest(&mut removed);
        }
        Ok(removed)
    }

    /// Deletes the states before the entry `index`.
    pub(super) fn forget(&mut self, index: u64) -> io::Result<()> {
        let older = self.bases.partition_point(|base| base.index < index);
        if older == self.bases.len() {
            return self.clear();
        }
        let mut forgotten = Vec::new();
        for _ in 0..older {
            self.remove_oldest(&mut forgotten);
        }
        self.changes_unwritten |= self.changes.expire(self.since());
        self.dir_changed();
        forgotten
            .iter()
            .try_for_each(|path| disk::remove_file(path))
    }

    /// Removes the first of several bases, and the segments before the next.
    fn remove_oldest(&mut self, paths: &mut Vec<PathBuf>) {
        let base = self.bases.remove(0);
        self.pins.retain(|(index, _)| *index != base.index);
        paths.push(base.path(&self.dir));
        let next = self.bases.first().map_or(u64::MAX, |base| base.index);
        self.corrections.keep_between(next, self.last);
        let older = self.segments.partition_point(|s| s.after < next);
        paths.extend(self.segments.drain(..older).map(|s| s.path(&self.dir)));
    }

    /// Deletes all files.
    pub(super) fn clear(&mut self) -> io::Result<()> {
        *self = Self {
            paused_until: self.paused_until,
            unsynced: std::mem::take(&mut self.unsynced),
            has_leftover_files: true,
            ..Self::new(std::mem::take(&mut self.dir), self.last, self.next_at)
        };
        match fs::remove_dir_all(&self.dir) {
            Ok(()) => self.dir_changed(),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
        self.has_leftover_files = false;
        Ok(())
    }

    fn dir_changed(&mut self) {
        let dirs = self.dir.ancestors().take(3);
        self.unsynced.extend(dirs.map(Path::to_owned));
    }
}

/// Replaces a file of one frame. Returns the paths that need a sync.
fn replace_file(dir: &Path, name: &str, value: &impl Serialize) -> io::Result<[PathBuf; 2]> {
    let path = dir.join(name);
    let mut bytes = Vec::new();
    segment::write(value, &mut bytes)?;
    let part = path.with_extension("part");
    fs::write(&part, bytes)?;
    fs::rename(part, &path)?;
    Ok([path, dir.to_owned()])
}

#[cfg(test)]
mod tests;
