//! Decides when a group's snapshot is due or postponed, and tracks the local snapshots.

use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use super::DataStateMachine;
use orama_raft::Manifest;
use orama_sql::disk;

/// The manifest key under which this module stores the group's applied index.
pub(super) const AT: &[u8] = b"\0at";
/// A snapshot is due once new log entries are as large as the data it would write, clamped to this range.
/// See [`thresholds`] for very large snapshots.
const SNAPSHOT_BYTES: RangeInclusive<u64> = (64 << 20)..=(1 << 30);
/// A snapshot is due after this long, when there is anything new.
const SNAPSHOT_SECONDS: u64 = 15 * 60;
/// Snapshots are postponed while a database is fenced, because its rebuild may need the older backups. Postponing stops
/// at this multiple of `snapshot_entries`.
const POSTPONE_MAX_FACTOR: u64 = 10;
/// Postponing also stops at this many bytes of commands.
const POSTPONE_MAX_BYTES: u64 = 4 << 30;
/// Postponing also stops if the snapshot would leave less free space than this. The log grows meanwhile, and on a full
/// disk neither the log nor a snapshot can be written.
pub(in crate::data) const POSTPONE_MIN_FREE_BYTES: u64 = 512 << 20;

/// A local snapshot, with everything before `at` in it.
#[derive(Clone)]
pub(in crate::data) struct Saved {
    pub(in crate::data) at: u64,
    pub(in crate::data) pairs: Manifest,
}

impl Saved {
    pub(super) fn read(manifest: &Manifest) -> Self {
        let pair = manifest.iter().find(|(key, _)| key == AT);
        let at =
            pair.and_then(|(_, value)| Some(u64::from_be_bytes(value.as_slice().try_into().ok()?)));
        Self {
            at: at.unwrap_or(0),
            pairs: without_index(manifest),
        }
    }
}

/// The manifest without the [`AT`] pair.
pub(super) fn without_index(manifest: &Manifest) -> Manifest {
    let pairs = manifest.iter().filter(|(key, _)| key != AT);
    pairs.cloned().collect()
}

/// The entries and the bytes of commands after which a snapshot of `unsaved` bytes is due. Both grow with a large
/// snapshot, or filling a database would take quadratic time.
fn thresholds(usual_entries: u64, unsaved: u64) -> (u64, u64) {
    let (min, max) = SNAPSHOT_BYTES.into_inner();
    let entries = usual_entries.saturating_mul((unsaved / max).max(1));
    (entries, unsaved.clamp(min, max).max(unsaved / 4))
}

impl DataStateMachine {
    /// Whether a snapshot is due and not postponed.
    pub(super) fn snapshot_due(&self, entries: u64, bytes: u64, seconds: u64) -> bool {
        let unsaved = self.databases().map_or(0, |d| d.unsaved_bytes());
        let (entries_due, bytes_due) = thresholds(self.options.snapshot_entries, unsaved);
        let due = entries >= entries_due
            || bytes >= bytes_due
            || (entries > 0 && seconds >= SNAPSHOT_SECONDS);
        due && !self.should_postpone(entries, bytes, unsaved)
    }

    /// Whether a snapshot that is due waits for a fenced database.
    fn should_postpone(&self, entries: u64, bytes: u64, unsaved: u64) -> bool {
        let fenced = self.fenced_count();
        let stop_reason = match fenced {
            0 => Some(""),
            _ => self.reason_to_stop_postponing(entries, bytes, unsaved),
        };
        let mut postponed = self.postponed.lock();
        if let Some(why) = stop_reason {
            if postponed.take().is_some() && fenced > 0 {
                tracing::warn!(group = %self.group, fenced, why, "taking a snapshot without the fenced databases; their last copies are kept");
            }
            return false;
        }
        if postponed.is_none() {
            *postponed = Some(Instant::now());
            tracing::warn!(group = %self.group, fenced, "snapshots are postponed until fenced databases are rebuilt; the log grows meanwhile");
        }
        true
    }

    /// The reason why a snapshot can no longer be postponed, if any.
    fn reason_to_stop_postponing(
        &self,
        entries: u64,
        bytes: u64,
        unsaved: u64,
    ) -> Option<&'static str> {
        let usual_entries = self.options.snapshot_entries;
        if entries >= usual_entries.saturating_mul(POSTPONE_MAX_FACTOR) {
            return Some("too many entries since the last snapshot");
        }
        if bytes >= POSTPONE_MAX_BYTES {
            return Some("too many bytes of entries since the last snapshot");
        }
        // The log is on the same disk.
        let has_room = disk::leaves_free(&self.dir, unsaved, self.options.postpone_min_free);
        (!has_room).then_some("the disk is nearly full")
    }

    /// How long the due snapshot has been postponed.
    pub(in crate::data) fn postponed_for(&self) -> Duration {
        let mut postponed = self.postponed.lock();
        if self.fenced_count() == 0 {
            *postponed = None;
        }
        postponed.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshots_copy_a_bounded_multiple_of_an_import() {
        const STEP: u64 = 8 << 20;
        for (entry_bytes, multiple) in [(1 << 20, 5), (1 << 10, 22)] {
            let (mut logged, mut copied) = (0, 0);
            for size in (1..=(1 << 40) / STEP).map(|steps| steps * STEP) {
                logged += STEP;
                let (entries_due, bytes_due) = thresholds(100_000, size);
                if logged / entry_bytes >= entries_due || logged >= bytes_due {
                    (logged, copied) = (0, copied + size);
                }
                assert!(copied <= multiple * size, "{copied} bytes at {size}");
                assert!(logged <= (size / 4).max(1 << 30), "a log of {logged} bytes");
            }
        }
    }
}
