//! The in-memory state of one database file. A rebuilt database gets a new slot, and the old slot is marked `retired`
//! so that its holders look the database up again.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;

use orama_proto::sql::DatabaseId;
use parking_lot::Mutex;
use xxhash_rust::xxh3::Xxh3;

use super::super::statements::Statements;
use super::super::{Applied, Mark, Writer};
use super::DatabaseInfo;
use super::group_db::{Row, Saved};
use super::history::History;

/// How many entries' effect hashes are remembered.
const RECENT_HASHES_MAX: usize = 64;
/// The number of log entries between *boundaries*, at which a database's hash is remembered for longer. A busy database
/// is never at the same index on two replicas, but both have passed the same boundaries.
const BOUNDARY: u64 = 1024;
/// How many boundaries are remembered.
const BOUNDARIES_MAX: usize = 32;
/// Replicas compare this many boundaries back, because another replica may not have reached the latest.
const BOUNDARY_BACK: usize = 2;

/// One database in one file. A few hundred bytes while it is not open.
pub(super) struct Slot {
    pub(super) id: DatabaseId,
    pub(super) generation: u64,
    pub(super) path: PathBuf,
    /// Held while the database or its file is changed, which may take long.
    pub(super) work: Mutex<Work>,
    /// Held briefly. It may be locked while `work` is held.
    pub(super) info: Mutex<Info>,
    /// Statement statistics. Held briefly, while no other lock is taken.
    pub(super) statements: Mutex<Statements>,
    pub(super) history: History,
}

/// State that needs exclusive access to the file.
#[derive(Default)]
pub(super) struct Work {
    pub(super) writer: Option<Box<Writer>>,
    /// Its key in the node's LRU order of open writers.
    pub(super) last_use: u64,
}

/// State that can be read while the file is in use.
#[derive(Debug, Default)]
pub(super) struct Info {
    /// Whether it has a row in `group.db`. Until then it is invisible to other threads.
    pub(super) named: bool,
    /// Whether the file was removed or replaced.
    pub(super) retired: bool,
    /// Whether the file was opened and validated since startup.
    pub(super) verified: bool,
    /// See [`Row::hardened`].
    pub(super) hardened: bool,
    pub(super) mark: Mark,
    /// The last mark that is known to be durable.
    pub(super) safe: Mark,
    /// See [`Row::required`].
    pub(super) required: u64,
    /// The last entry that was skipped because it is fenced.
    pub(super) missed: u64,
    pub(super) bytes: u64,
    pub(super) log_bytes: u64,
    /// Whether the next group checkpoint must sync it.
    pub(super) dirty: bool,
    /// The size of the write-ahead log at the last warning that readers block its truncation.
    pub(super) blocked: u64,
    /// Whether pages from before a scrub may remain, in a replaced file or behind an older release's write-ahead log.
    pub(super) may_have_scrubbed_pages: bool,
    pub(super) fenced: Option<Box<str>>,
    /// Set while it is fenced only because a rewrite lacks disk space: the entry at which applying continues. Such a
    /// fence is not stored.
    pub(super) resume_at: Option<u64>,
    pub(super) saved: Option<Box<Saved>>,
    /// The serial number of the last backup that has passed its check since startup. Releases before 0.3.13 checked none.
    pub(super) checked_backup: Option<u64>,
    /// How often the writer has changed the schema or the statistics since startup.
    pub(super) schema_changes: u64,
    pub(super) recent: VecDeque<(u64, u128)>,
    /// Recent boundaries (see [`BOUNDARY`]), each with the database's hash at that index.
    pub(super) boundaries: VecDeque<(u64, u128)>,
}

impl Slot {
    pub(super) fn new(id: DatabaseId, generation: u64, path: PathBuf, info: Info) -> Arc<Self> {
        Arc::new(Self {
            id,
            generation,
            path,
            history: History::new(info.safe.applied),
            work: Mutex::default(),
            info: Mutex::new(info),
            statements: Mutex::default(),
        })
    }
    /// The state of the database as others may see it; `None` before it has a row, and after it was
    /// removed.
    pub(super) fn public_info(&self) -> Option<DatabaseInfo> {
        let info = self.info.lock();
        (info.named && !info.retired).then(|| DatabaseInfo {
            id: self.id.clone(),
            mark: info.mark,
            passed: info.passed(),
            bytes: info.bytes,
            fenced: info.fenced.as_deref().map(str::to_owned),
        })
    }
    pub(super) fn retired(&self) -> bool {
        self.info.lock().retired
    }
    pub(super) fn fence(&self) -> Option<String> {
        self.info.lock().fenced.as_deref().map(str::to_owned)
    }
}

impl Info {
    pub(super) fn from_row(row: &Row) -> Self {
        let mark = Mark {
            applied: row.applied,
            hash: row.hash,
        };
        Self {
            named: true,
            hardened: row.hardened,
            mark,
            safe: mark,
            required: row.required,
            bytes: row.bytes,
            fenced: row.fenced.as_deref().map(Box::from),
            saved: row.saved.clone().map(Box::new),
            ..Self::default()
        }
    }

    pub(super) fn row(&self, generation: u64) -> Row {
        Row {
            generation,
            hardened: self.hardened,
            applied: self.safe.applied,
            hash: self.safe.hash,
            required: self.required,
            bytes: self.bytes,
            fenced: self.damage().map(str::to_owned),
            saved: self.saved.as_deref().cloned(),
        }
    }

    /// Why its file must be replaced. `None` for an intact file, even if it is fenced for lack of disk space.
    pub(super) fn damage(&self) -> Option<&str> {
        self.fenced.as_deref().filter(|_| self.resume_at.is_none())
    }

    /// The entry that the file must have reached when it is opened.
    pub(super) fn at_least(&self) -> u64 {
        self.required.max(self.mark.applied)
    }
    /// The last entry that this database has applied or skipped.
    pub(super) fn reached(&self) -> u64 {
        self.at_least().max(self.missed)
    }
    /// Whether it lacks entries that a running rebuild has yet to apply.
    pub(super) fn incomplete(&self) -> bool {
        self.required > self.mark.applied
    }

    pub(super) fn remember(&mut self, mark: Mark) {
        if mark.applied == 0
            || self
                .recent
                .back()
                .is_some_and(|(at, _)| *at == mark.applied)
        {
            return;
        }
        if self.recent.len() >= RECENT_HASHES_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back((mark.applied, mark.hash));
    }
    pub(super) fn remember_all(&mut self, applied: &[Applied]) {
        let new_entries = applied.iter().filter(|a| a.outcome.is_some());
        let mut previous = self.recent.back().copied();
        for entry in new_entries.clone() {
            // Record the last boundary before this entry, unless the previous entry was past it too.
            let boundary = entry.index.saturating_sub(1) / BOUNDARY * BOUNDARY;
            if let Some((_, hash)) = previous.filter(|(at, _)| *at <= boundary) {
                if self.boundaries.len() >= BOUNDARIES_MAX {
                    self.boundaries.pop_front();
                }
                self.boundaries.push_back((boundary, hash));
            }
            previous = Some((entry.index, entry.hash));
        }
        let skip = new_entries
            .clone()
            .count()
            .saturating_sub(RECENT_HASHES_MAX);
        for entry in new_entries.skip(skip) {
            self.remember(Mark {
                applied: entry.index,
                hash: entry.hash,
            });
        }
    }
    pub(super) fn hash_at(&self, index: u64) -> Option<u128> {
        if self.mark.applied == index && index > 0 {
            return Some(self.mark.hash);
        }
        let known = self.recent.iter().rev().chain(&self.boundaries);
        known
            .copied()
            .find(|(at, _)| *at == index)
            .map(|(_, hash)| hash)
    }
    /// The boundary at which replicas compare this database, and the hash at that index.
    pub(super) fn passed(&self) -> Option<Mark> {
        let at = self.boundaries.len().saturating_sub(BOUNDARY_BACK + 1);
        let (applied, hash) = self.boundaries.get(at).copied()?;
        Some(Mark { applied, hash })
    }

    /// The database's share of the group's totals.
    pub(super) fn part(&self, id: &DatabaseId) -> Part {
        if !self.named || self.retired {
            return Part::default();
        }
        let saved = self.saved.as_ref().is_some_and(|s| s.mark() == self.mark);
        Part {
            hash: database_hash(id, self.mark),
            databases: 1,
            bytes: self.bytes,
            log_bytes: self.log_bytes,
            unsaved: if saved { 0 } else { self.bytes },
            fenced: usize::from(self.fenced.is_some()),
        }
    }
}

/// A database's share of the totals.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Part {
    pub(super) hash: u128,
    pub(super) databases: usize,
    pub(super) bytes: u64,
    pub(super) log_bytes: u64,
    pub(super) unsaved: u64,
    pub(super) fenced: usize,
}

/// The hash of a database in the group's hash. A database to which nothing was applied counts as
/// missing.
fn database_hash(id: &DatabaseId, mark: Mark) -> u128 {
    if mark.applied == 0 {
        return 0;
    }
    let mut sum = Xxh3::new();
    sum.update(b"database\0");
    sum.update(id.namespace.as_str().as_bytes());
    sum.update(&[0]);
    sum.update(&id.created_at.0.to_be_bytes());
    sum.update(&mark.hash.to_be_bytes());
    sum.digest128()
}

/// A register's share of the group's hash.
pub(super) fn register_hash(key: &str, value: &str) -> u128 {
    let mut sum = Xxh3::new();
    sum.update(b"register\0");
    sum.update(&(key.len() as u64).to_be_bytes());
    sum.update(key.as_bytes());
    sum.update(value.as_bytes());
    sum.digest128()
}

#[cfg(test)]
mod tests {
    use super::*;
    use orama_proto::sql::SqlOutcome;

    fn applied(index: u64) -> Applied {
        Applied {
            index,
            outcome: Some(SqlOutcome::Committed(Vec::new())),
            hash: u128::from(index) * 3,
            took: std::time::Duration::ZERO,
        }
    }

    #[test]
    fn hashes_at_boundaries_do_not_depend_on_how_batches_are_cut() {
        let entries: Vec<u64> = (1..200).map(|n| n * 307).collect();
        let mut infos = [1, 7, 64, 1000].map(|batch_size| {
            let mut info = Info::default();
            for batch in entries.chunks(batch_size) {
                let batch: Vec<_> = batch.iter().map(|index| applied(*index)).collect();
                info.remember_all(&batch);
            }
            info
        });
        let last = entries[entries.len() - 1];
        for info in &mut infos {
            assert_eq!(info.boundaries.len(), BOUNDARIES_MAX);
            for boundary in (1..=20).map(|back| last / BOUNDARY * BOUNDARY - back * BOUNDARY) {
                let previous = entries.iter().rev().find(|e| **e <= boundary).unwrap();
                assert_eq!(info.hash_at(boundary), Some(u128::from(*previous) * 3));
            }
            let passed = info.passed().unwrap();
            assert_eq!(passed.applied % BOUNDARY, 0);
            assert!(passed.applied + 2 * BOUNDARY < last);
        }
        // A rarely written database records only the last boundary before each write.
        let mut rarely_written = Info::default();
        rarely_written.remember_all(&[applied(10), applied(5000)]);
        assert_eq!(
            (rarely_written.hash_at(4096), rarely_written.hash_at(2048)),
            (Some(30), None)
        );
        assert_eq!(rarely_written.passed().map(|p| p.applied), Some(4096));
    }
}
