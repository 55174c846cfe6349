//! Where invocation records are kept: one redb file of this node, not replicated.
//!
//! See `OVERVIEW.md` beside this file.

mod append;
mod chunk;
mod file;
#[cfg(test)]
mod golden_tests;
mod prune;
mod query;
mod rewrite;
mod tables;
#[cfg(test)]
mod tests;
mod uses;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use orama_proto::invocation::{InvocationRecord, first_id_at};
use orama_proto::journal::{JournalQuery, JournalRange, Used};
use orama_proto::limits::LOGS_MAX;
use orama_proto::{Namespace, Timestamp};
use parking_lot::RwLock;

use self::file::JournalFile;
use self::prune::{BEHIND_ALL, Cut};
use self::rewrite::Rewrite;
use crate::disk::{BULK_RESERVED_BYTES, leaves};

/// What is added before the oldest records are removed, as a part of what may be kept.
const GROWTH_PART: u64 = 16;
/// Stored bytes a query answers; the records beyond it, the oldest ones, are left out.
pub const QUERY_MAX_BYTES: usize = 16 * 1024 * 1024;
/// Records removed in one transaction, up to a chunk more, so that appends wait for milliseconds only.
pub const PRUNE_BATCH: usize = 10_000;

/// The journal's file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// The storage engine failed.
    #[error("journal: {0}")]
    Storage(String),
    /// The disk is full, or so full that the rest is kept for the metadata.
    #[error("journal: no space left")]
    Full,
}

/// What a search found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Found {
    /// Newest first.
    pub records: Vec<InvocationRecord>,
    /// Everything from this id on was searched. `None` when there is nothing older.
    pub next: Option<String>,
    /// The time of the oldest record that is kept of the namespace or of the function, to about 100 ms.
    pub since: Option<Timestamp>,
}

/// What the journal holds and what happened to it, for metrics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct JournalStats {
    /// Functions with at least one record.
    pub functions: u64,
    pub records: u64,
    /// Their stored bytes, without the engine's overhead.
    pub bytes: u64,
    /// Records skipped by queries because they did not decode, since the start.
    pub unreadable: u64,
    /// Damaged files set aside, since the start.
    pub set_aside: u64,
}

/// The records of this node. Cheap to clone. All calls block; use them from a blocking thread.
#[derive(Debug, Clone)]
pub struct JournalStore {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    file: JournalFile,
    rewrite: Rewrite,
    /// Held shared while records are removed, and exclusively during a rewrite.
    removing: RwLock<()>,
    /// The path of the file, and the space that must stay free there.
    dir: PathBuf,
    reserve: u64,
    /// The bytes of records that are kept.
    most_bytes: u64,
    /// Bytes that were added since the last check of that.
    added: AtomicU64,
    unreadable: Unreadable,
}

impl JournalStore {
    /// Opens or creates the file. A file that fails its check is set aside
    /// under a dated name, and a new one begun: records are history, not state.
    /// The same is done when damage shows later.
    ///
    /// It keeps `most_bytes` of records. The functions with the most of them lose their oldest ones first.
    ///
    /// # Errors
    /// When neither works, or another process has the file open.
    pub fn open(file: &Path, most_bytes: u64) -> Result<Self, JournalError> {
        Self::open_with(file, most_bytes, BULK_RESERVED_BYTES)
    }

    fn open_with(file: &Path, most_bytes: u64, reserve: u64) -> Result<Self, JournalError> {
        Ok(Self {
            inner: Arc::new(Inner {
                file: JournalFile::open(file)?,
                rewrite: Rewrite::default(),
                removing: RwLock::default(),
                dir: file.parent().unwrap_or(Path::new(".")).to_owned(),
                reserve,
                most_bytes,
                // The limit may have been another one.
                added: AtomicU64::new(most_bytes),
                unreadable: Unreadable::default(),
            }),
        })
    }

    /// Appends records in one commit. A record that is there already (same function and id) is replaced, so a batch
    /// may be tried again.
    ///
    /// # Errors
    /// On error, none of the records was stored.
    pub fn append(&self, records: &[InvocationRecord]) -> Result<(), JournalError> {
        if records.is_empty() {
            return Ok(());
        }
        let parts = append::parts(records)?;
        let bytes = parts.iter().map(append::Part::bytes).sum();
        if !leaves(&self.inner.dir, bytes, self.inner.reserve) {
            return Err(JournalError::Full);
        }
        let Inner { file, rewrite, .. } = &*self.inner;
        rewrite.add(file, |db| append::append(db, &parts))?;
        self.inner.added.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }

    /// The newest matching records, newest first. The search ends after about the time `within`, wherever it is;
    /// [`Found::next`] says where the next one goes on.
    pub fn search(&self, query: &JournalQuery, within: Duration) -> Result<Found, JournalError> {
        let limit = query.limit.min(LOGS_MAX);
        if limit == 0 {
            return Ok(Found::default());
        }
        let until = Instant::now() + within;
        self.inner
            .file
            .with(|db| query::search(db, query, limit, until, &self.inner.unreadable))
    }

    /// Whether so much was added that [`Self::prune`] is due.
    pub fn has_grown(&self) -> bool {
        self.inner.added.load(Ordering::Relaxed) >= self.inner.most_bytes / GROWTH_PART
    }

    /// Removes records older than `before`, and the oldest ones of the functions with the most bytes when there are
    /// more bytes than are kept. Returns how many.
    ///
    /// A record's age is the time in its id (UUID v7, whole milliseconds). Exact to the record, except that a
    /// damaged chunk goes as a whole, with its newest record.
    pub fn prune(&self, before: Timestamp) -> Result<u64, JournalError> {
        let Inner { file, added, .. } = &*self.inner;
        // Appends may wait for pruning, so it does not wait for a rewrite.
        let Some(_removing) = self.inner.removing.try_read() else {
            return Ok(0);
        };
        added.store(0, Ordering::Relaxed);
        let old = Cut::between(&[], first_id_at(before.0 / 1_000).as_bytes());
        let removed = prune::remove(file, &[], &old)?;
        let too_much = Cut {
            most_bytes: prune::fair_share(file, self.inner.most_bytes)?,
            ..Cut::between(&[], &[])
        };
        Ok(removed + prune::remove(file, &[], &too_much)?)
    }

    /// Removes the records of a time.
    ///
    /// # Errors
    /// On error, some records may already have been removed.
    pub fn delete(&self, range: &JournalRange) -> Result<u64, JournalError> {
        let start = match &range.function {
            Some(function) => tables::prefix(&range.namespace, function),
            None => tables::namespace_prefix(&range.namespace),
        };
        let from = range.from.as_deref().unwrap_or_default().as_bytes();
        let to = range.before.as_deref().map_or(BEHIND_ALL, str::as_bytes);
        let _removing = self.inner.removing.read();
        prune::remove(&self.inner.file, &start, &Cut::between(from, to))
    }

    /// Removes everything of a namespace.
    ///
    /// # Errors
    /// On error, some records may already have been removed.
    pub fn delete_namespace(&self, namespace: &Namespace) -> Result<u64, JournalError> {
        self.delete(&JournalRange {
            namespace: namespace.clone(),
            function: None,
            from: None,
            before: None,
        })
    }

    /// Removes every byte of deleted namespaces, by rewriting the file and deleting damaged ones. `born` returns when
    /// a namespace was created, or `None` if it does not exist. Older records belong to an earlier one of its name.
    ///
    /// # Errors
    /// [`JournalError::Full`] without room for the new file. The journal stays usable.
    pub fn erase(
        &self,
        born: impl Fn(&Namespace) -> Option<Timestamp>,
    ) -> Result<(), JournalError> {
        let Inner { file, rewrite, .. } = &*self.inner;
        file.remove_damaged()?;
        for namespace in self.sizes()?.into_keys() {
            self.delete(&JournalRange {
                before: born(&namespace).map(|at| first_id_at(at.0 / 1_000)),
                namespace,
                function: None,
                from: None,
            })?;
        }
        let _alone = self.inner.removing.write();
        // redb rounds the size of a page up to a power of two.
        let bytes = self.stats()?.bytes.saturating_mul(2);
        if !leaves(&self.inner.dir, bytes, self.inner.reserve) {
            return Err(JournalError::Full);
        }
        rewrite.run(file, |name, at| {
            let born = Namespace::parse(name).ok().and_then(|name| born(&name));
            born.is_some_and(|born| at >= born)
        })
    }

    /// Whether there are records or uses of a namespace that does not exist.
    pub fn has_deleted(&self, exists: impl Fn(&Namespace) -> bool) -> Result<bool, JournalError> {
        let is_deleted = |name: &str, _| Namespace::parse(name).is_ok_and(|name| !exists(&name));
        let uses = self.inner.file.with(|db| uses::rows(db, is_deleted))?;
        Ok(!uses.is_empty() || !self.sizes()?.keys().all(exists))
    }

    /// The bytes of the records of each namespace. Reads one small row per function.
    pub fn sizes(&self) -> Result<BTreeMap<Namespace, u64>, JournalError> {
        self.inner.file.with(tables::sizes)
    }

    /// Notes when functions, secrets and files were last used, in one commit. They are remembered for longer than
    /// records are kept.
    ///
    /// # Errors
    /// On error, nothing was recorded.
    pub fn note_uses(&self, uses: &[(Namespace, Used, Timestamp)]) -> Result<(), JournalError> {
        if !leaves(&self.inner.dir, 0, self.inner.reserve) {
            return Err(JournalError::Full);
        }
        let Inner { file, rewrite, .. } = &*self.inner;
        rewrite.add(file, |db| uses::note(db, uses))
    }

    /// When a namespace last used what it has, as far as this node saw it.
    pub fn uses(&self, namespace: &Namespace) -> Result<Vec<(Used, Timestamp)>, JournalError> {
        self.inner.file.with(|db| uses::of(db, namespace))
    }

    /// The number and size of the records. Reads one small row per function.
    pub fn stats(&self) -> Result<JournalStats, JournalError> {
        let mut stats = self.inner.file.with(tables::sum)?;
        stats.unreadable = self.inner.unreadable.0.load(Ordering::Relaxed);
        stats.set_aside = self.inner.file.set_aside_count();
        Ok(stats)
    }
}

/// Records that queries met and could not read.
#[derive(Debug, Default)]
struct Unreadable(AtomicU64);

impl Unreadable {
    fn note(&self, count: u64, key: &[u8], error: &dyn std::fmt::Display) {
        // Once: a damaged page holds many records, and each query meets them again.
        if self.0.fetch_add(count, Ordering::Relaxed) == 0 {
            let key = String::from_utf8_lossy(key).replace('\0', "/");
            tracing::warn!(record = %key, %error, "skipping unreadable journal records; further ones are only counted");
        }
    }
}
