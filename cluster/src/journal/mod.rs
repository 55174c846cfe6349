//! The store of invocation records: one redb file per node, which is not replicated.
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
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use orama_proto::invocation::{InvocationRecord, first_id_at};
use orama_proto::journal::{JournalQuery, JournalRange, KeyUse, UsedResource};
use orama_proto::limits::LOGS_MAX;
use orama_proto::{Namespace, Timestamp};
use parking_lot::RwLock;

use self::file::JournalFile;
use self::prune::{AFTER_ALL_IDS, PruneRule};
use self::rewrite::Rewrite;
use orama_sql::disk::{BULK_RESERVED_BYTES, leaves_free};

/// Pruning is due after `max_bytes / PRUNE_GROWTH_DIVISOR` bytes have been appended.
const PRUNE_GROWTH_DIVISOR: u64 = 16;
/// The maximum stored size of a query's results. Older records beyond it are omitted.
pub const QUERY_MAX_BYTES: usize = 16 * 1024 * 1024;
/// Records removed per transaction, plus at most one chunk. This keeps appends from waiting more than milliseconds.
pub const PRUNE_BATCH: usize = 10_000;

/// The journal's file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// The storage engine failed.
    #[error("journal: {0}")]
    Storage(String),
    /// The disk is full, except perhaps for the space reserved for the metadata.
    #[error("journal: no space left")]
    Full,
}

/// The result of a search.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SearchPage {
    /// Newest first.
    pub records: Vec<InvocationRecord>,
    /// The cursor: this id and all newer ids were searched. `None` if there is nothing older.
    pub next: Option<String>,
    /// The time of the oldest stored record of the namespace or function, accurate to about 100 ms.
    pub since: Option<Timestamp>,
}

/// The journal's size and error counts, for metrics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct JournalStats {
    /// Functions with at least one record.
    pub functions: u64,
    pub records: u64,
    /// The stored size of the records, without redb's overhead.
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
    /// The space that must stay free in the file's directory.
    reserve: u64,
    /// The size limit of all records.
    max_bytes: u64,
    /// The bytes added since the last pruning.
    added: AtomicU64,
    unreadable: UnreadableCounter,
}

impl JournalStore {
    /// Opens or creates the file. Whenever the file turns out to be damaged, it is set aside under a dated name and
    /// replaced with an empty file. This is safe because no state depends on the records.
    ///
    /// The journal keeps `max_bytes` of records. The functions that use the most space lose their oldest records
    /// first.
    ///
    /// # Errors
    /// Fails if the file can be neither opened nor replaced, or if another process has it open.
    pub fn open(file: &Path, max_bytes: u64) -> Result<Self, JournalError> {
        Self::open_with(file, max_bytes, BULK_RESERVED_BYTES)
    }

    fn open_with(file: &Path, max_bytes: u64, reserve: u64) -> Result<Self, JournalError> {
        Ok(Self {
            inner: Arc::new(Inner {
                file: JournalFile::open(file)?,
                rewrite: Rewrite::default(),
                removing: RwLock::default(),
                reserve,
                max_bytes,
                // The limit may have changed since the last run, so pruning is due at once.
                added: AtomicU64::new(max_bytes),
                unreadable: UnreadableCounter::default(),
            }),
        })
    }

    fn check_space(&self, bytes: u64) -> Result<(), JournalError> {
        let has_space = leaves_free(self.inner.file.dir(), bytes, self.inner.reserve);
        has_space.then_some(()).ok_or(JournalError::Full)
    }

    /// Appends records in one commit. An existing record with the same function and id is replaced, so a batch can be
    /// retried.
    ///
    /// # Errors
    /// On error, none of the records was stored.
    pub fn append(&self, records: &[InvocationRecord]) -> Result<(), JournalError> {
        if records.is_empty() {
            return Ok(());
        }
        let parts = append::parts(records)?;
        let bytes = parts.iter().map(append::Part::bytes).sum();
        self.check_space(bytes)?;
        let Inner { file, rewrite, .. } = &*self.inner;
        rewrite.add(file, |db| append::append(db, &parts))?;
        self.inner.added.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }

    /// The newest matching records, newest first. The search stops after about `within`, and the next search can
    /// continue from [`SearchPage::next`].
    pub fn search(
        &self,
        query: &JournalQuery,
        within: Duration,
    ) -> Result<SearchPage, JournalError> {
        let limit = query.limit.min(LOGS_MAX);
        if limit == 0 {
            return Ok(SearchPage::default());
        }
        let until = Instant::now() + within;
        self.inner
            .file
            .with(|db| query::search(db, query, limit, until, &self.inner.unreadable))
    }

    /// Whether enough has been added that [`Self::prune`] is due.
    pub fn has_grown(&self) -> bool {
        self.inner.added.load(Ordering::Relaxed) >= self.inner.max_bytes / PRUNE_GROWTH_DIVISOR
    }

    /// Removes records older than `before`. Above the size limit, it also removes the oldest records of the functions
    /// that use the most space. Returns the number of removed records.
    ///
    /// A record's age is the time in its id (UUID v7, whole milliseconds). The cutoff is exact, except that a damaged
    /// chunk is removed as a whole when its newest record expires.
    pub fn prune(&self, before: Timestamp) -> Result<u64, JournalError> {
        let Inner { file, added, .. } = &*self.inner;
        // Skip pruning during a rewrite. Waiting would also stall any appends that are queued behind this call.
        let Some(_removing) = self.inner.removing.try_read() else {
            return Ok(0);
        };
        added.store(0, Ordering::Relaxed);
        let expired = PruneRule::between(&[], first_id_at(before.0 / 1_000).as_bytes());
        let removed = prune::remove(file, &[], &expired)?;
        let over_limit = PruneRule {
            max_bytes: prune::fair_share(file, self.inner.max_bytes)?,
            ..PruneRule::between(&[], &[])
        };
        Ok(removed + prune::remove(file, &[], &over_limit)?)
    }

    /// Removes the records in a time range.
    ///
    /// # Errors
    /// On error, some records may already have been removed.
    pub fn delete(&self, range: &JournalRange) -> Result<u64, JournalError> {
        let start = match &range.function {
            Some(function) => tables::prefix(&range.namespace, function),
            None => tables::namespace_prefix(&range.namespace),
        };
        let from = range.from.as_deref().unwrap_or_default().as_bytes();
        let to = range.before.as_deref().map_or(AFTER_ALL_IDS, str::as_bytes);
        let _removing = self.inner.removing.read();
        prune::remove(&self.inner.file, &start, &PruneRule::between(from, to))
    }

    /// Removes every byte of deleted namespaces, by rewriting the file and deleting damaged files. `created_at` returns when
    /// a namespace was created, or `None` if it does not exist. Older records belong to a deleted namespace of the same
    /// name.
    ///
    /// # Errors
    /// [`JournalError::Full`] if there is no space for the new file. The journal stays usable.
    pub fn erase(
        &self,
        created_at: impl Fn(&Namespace) -> Option<Timestamp>,
    ) -> Result<(), JournalError> {
        let Inner { file, rewrite, .. } = &*self.inner;
        file.remove_damaged()?;
        for namespace in self.sizes()?.into_keys() {
            self.delete(&JournalRange {
                before: created_at(&namespace).map(|at| first_id_at(at.0 / 1_000)),
                namespace,
                function: None,
                from: None,
            })?;
        }
        let _exclusive = self.inner.removing.write();
        // Require twice the records' size, because redb rounds page sizes up to a power of two.
        let bytes = self.stats()?.bytes.saturating_mul(2);
        self.check_space(bytes)?;
        rewrite.run(file, |name, at| {
            let created_at = Namespace::parse(name)
                .ok()
                .and_then(|name| created_at(&name));
            created_at.is_some_and(|created_at| at >= created_at)
        })
    }

    /// Whether the journal still has records or last-use times of a deleted namespace.
    pub fn has_deleted(&self, exists: impl Fn(&Namespace) -> bool) -> Result<bool, JournalError> {
        let is_deleted = |name: &str, _| Namespace::parse(name).is_ok_and(|name| !exists(&name));
        let uses = self.inner.file.with(|db| uses::rows(db, is_deleted))?;
        Ok(!uses.is_empty() || !self.sizes()?.keys().all(exists))
    }

    /// The bytes of the records of each namespace. Reads one small row per function.
    pub fn sizes(&self) -> Result<BTreeMap<Namespace, u64>, JournalError> {
        self.inner.file.with(tables::sizes)
    }

    /// Records when functions, secrets and files were last used, in one commit. These times are kept longer than
    /// invocation records.
    ///
    /// # Errors
    /// On error, nothing was recorded.
    pub fn record_uses(
        &self,
        uses: &[(Namespace, UsedResource, Timestamp)],
    ) -> Result<(), JournalError> {
        self.check_space(0)?;
        let Inner { file, rewrite, .. } = &*self.inner;
        rewrite.add(file, |db| uses::record_last_uses(db, uses))
    }

    /// When each function, secret and file of a namespace was last used on this node.
    pub fn uses(
        &self,
        namespace: &Namespace,
    ) -> Result<Vec<(UsedResource, Timestamp)>, JournalError> {
        self.inner.file.with(|db| uses::list(db, namespace))
    }

    /// When each API key of one namespace, or of all, was last used on this node.
    pub fn key_uses(&self, namespace: Option<&Namespace>) -> Result<Vec<KeyUse>, JournalError> {
        self.inner.file.with(|db| uses::list_keys(db, namespace))
    }

    /// The number and size of the records. Reads one small row per function.
    pub fn stats(&self) -> Result<JournalStats, JournalError> {
        let mut stats = self.inner.file.with(tables::sum)?;
        stats.unreadable = self.inner.unreadable.0.load(Ordering::Relaxed);
        stats.set_aside = self.inner.file.set_aside_count();
        Ok(stats)
    }
}

/// Counts the records that queries could not read.
#[derive(Debug, Default)]
struct UnreadableCounter(AtomicU64);

impl UnreadableCounter {
    fn count_and_warn(&self, count: u64, key: &[u8], error: &dyn std::fmt::Display) {
        // Log only once, because a damaged page holds many records and every query finds them again.
        if self.0.fetch_add(count, Ordering::Relaxed) == 0 {
            let key = String::from_utf8_lossy(key).replace('\0', "/");
            tracing::warn!(record = %key, %error, "skipping unreadable journal records; further ones are only counted");
        }
    }
}
