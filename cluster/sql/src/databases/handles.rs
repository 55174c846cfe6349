//! Limits the open writers and readers of a node. Beyond the limit, the least recently used writers are closed. All
//! groups share both limits, because the process has one limit of open files.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::process::{Resource, getrlimit};

use super::super::{EngineFault, Writer};
use super::history::{HistoryOptions, Space};
use super::metrics::Metrics;
use super::readers::Pool;
use super::slot::{Slot, Work};

/// The limit of write connections, if the open file limit allows that many.
const WRITERS_MAX: usize = 512;
/// The limit of read connections, if the open file limit allows that many.
const READERS_MAX: usize = 256;
/// The lowest limit for each kind of connection, regardless of the open file limit.
const CONNECTIONS_MIN: usize = 8;
/// Files that a connection has open: the database, its log, the log's index.
const FILES_PER_CONNECTION: u64 = 3;
/// Database connections get the open file limit divided by this. The rest is for clients, peers, logs and blobs.
const FILE_LIMIT_DIVISOR: u64 = 2;
/// The memory of a connection's full page cache, and of the connection without it.
const CACHE_BYTES: usize = 2 << 20;
const CONNECTION_BYTES: usize = 128 << 10;
/// A writer that is busy when it should free its cache gets this many chances.
const RELEASE_ATTEMPTS: usize = 8;
/// Running out of file descriptors is logged at most this often.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The connection and history limits of a node. Clones share them between groups.
#[derive(Clone)]
pub struct DatabasesOptions {
    pub(super) node: Arc<Node>,
    pub(super) history: HistoryOptions,
    pub(super) history_space: Arc<Space>,
}

/// The open writers of a node.
pub(super) struct Node {
    writers_max: usize,
    pub(super) readers_max: usize,
    /// How many of the writers, and of the idle readers, keep their page cache.
    pub(super) caches_max: usize,
    /// The last number that was given to a group.
    groups: AtomicU64,
    writers: Mutex<Writers>,
    pub(super) readers: Pool,
    last_warned_at: Mutex<Option<Instant>>,
}

#[derive(Default)]
struct Writers {
    last_use: u64,
    /// The slots with an open writer, by when they were used last, with the number of their group.
    slots: BTreeMap<u64, (u64, Arc<Slot>)>,
}

impl DatabasesOptions {
    /// Limits the numbers of open writers and readers.
    pub fn new(writers_max: usize, readers_max: usize) -> Self {
        Self::with_caches(writers_max, readers_max, usize::MAX)
    }

    /// Limits the connections by the open file limit, and by their memory. Half of that is for page caches.
    pub fn for_memory(bytes: usize) -> Self {
        let (writers, readers) = bounds(getrlimit(Resource::Nofile).current);
        let third = (bytes / 2 / CONNECTION_BYTES / 3).max(CONNECTIONS_MIN);
        Self::with_caches(
            writers.min(2 * third),
            readers.min(third),
            (bytes / 4 / CACHE_BYTES).max(2),
        )
    }

    fn with_caches(writers_max: usize, readers_max: usize, caches_max: usize) -> Self {
        Self {
            node: Arc::new(Node {
                writers_max: writers_max.max(1),
                readers_max: readers_max.max(1),
                caches_max,
                groups: AtomicU64::new(0),
                writers: Mutex::default(),
                readers: Pool::default(),
                last_warned_at: Mutex::default(),
            }),
            history: HistoryOptions::default(),
            history_space: Arc::default(),
        }
    }

    /// Sets how much history each database keeps.
    pub fn with_history(self, history: HistoryOptions) -> Self {
        Self { history, ..self }
    }
}

impl Default for DatabasesOptions {
    /// Derives the limits from the process's current open file limit.
    fn default() -> Self {
        Self::for_memory(usize::MAX)
    }
}

impl fmt::Debug for DatabasesOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DatabasesOptions")
            .field("writers_max", &self.node.writers_max)
            .field("readers_max", &self.node.readers_max)
            .finish_non_exhaustive()
    }
}

/// Writers and readers that fit a limit of open files (`None`: there is none).
fn bounds(limit: Option<u64>) -> (usize, usize) {
    let connections = limit.unwrap_or(u64::MAX) / FILE_LIMIT_DIVISOR / FILES_PER_CONNECTION;
    let readers = connections / 3;
    let fit = |wanted: u64, max: usize| {
        usize::try_from(wanted)
            .unwrap_or(max)
            .clamp(CONNECTIONS_MIN, max)
    };
    (
        fit(connections - readers, WRITERS_MAX),
        fit(readers, READERS_MAX),
    )
}

impl Node {
    /// Calls `open`. If file descriptors have run out, closes the node's idle connections and retries once.
    pub(super) fn open_with_retry<T>(
        &self,
        metrics: &Metrics,
        open: impl Fn() -> Result<T, EngineFault>,
    ) -> Result<T, EngineFault> {
        match open() {
            Err(fault @ EngineFault::Handles) => {
                let closed = self.close_idle(metrics) + self.readers.close_all(metrics);
                metrics.exhausted.inc();
                let mut last_warned_at = self.last_warned_at.lock();
                if last_warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
                    *last_warned_at = Some(Instant::now());
                    tracing::warn!(closed, error = %fault, "idle connections to databases were closed");
                }
                drop(last_warned_at);
                open()
            }
            other => other,
        }
    }

    /// Closes the idle writers, and returns their number.
    fn close_idle(&self, metrics: &Metrics) -> usize {
        let mut closing = Vec::new();
        self.update_writers(metrics, |writers| writers.close(usize::MAX, &mut closing));
        closing.len()
    }

    /// Changes the set of open writers, and updates the gauge.
    fn update_writers(&self, metrics: &Metrics, change: impl FnOnce(&mut Writers)) {
        let mut writers = self.writers.lock();
        let before = writers.slots.len();
        change(&mut writers);
        metrics.open.add(difference(before, writers.slots.len()));
    }
}

impl Writers {
    /// Frees the caches of the writers that have just left the `kept` most recently used.
    fn release_caches(&self, kept: usize) {
        if self.slots.len() <= kept {
            return;
        }
        for (_, slot) in self.slots.values().rev().skip(kept).take(RELEASE_ATTEMPTS) {
            if let Some(work) = slot.work.try_lock()
                && let Some(writer) = &work.writer
            {
                writer.release_cache();
            }
        }
    }

    /// Removes up to `excess` idle writers, the least recently used first.
    fn close(&mut self, mut excess: usize, closing: &mut Vec<Option<Box<Writer>>>) {
        if excess == 0 {
            return;
        }
        self.slots.retain(|_, (_, candidate)| {
            let work = (excess > 0).then(|| candidate.work.try_lock()).flatten();
            let Some(mut work) = work else {
                return true;
            };
            excess -= 1;
            closing.push(work.writer.take());
            work.last_use = 0;
            false
        });
    }
}

/// The difference by which a gauge changes.
pub(super) fn difference(before: usize, after: usize) -> i64 {
    let number = |n: usize| i64::try_from(n).unwrap_or(i64::MAX);
    number(after) - number(before)
}

/// The writers of one group.
pub(super) struct Handles {
    pub(super) node: Arc<Node>,
    /// The group's number on this node.
    pub(super) group: u64,
    metrics: Metrics,
}

impl Handles {
    pub(super) fn new(node: Arc<Node>, metrics: &Metrics) -> Self {
        Self {
            group: node.groups.fetch_add(1, Ordering::Relaxed) + 1,
            node,
            metrics: metrics.clone(),
        }
    }

    /// Marks a slot's writer as recently used, and closes writers of any group that exceed the limit. Locked writers,
    /// including this slot's, are skipped. Closing is cheap, because it does not checkpoint (`NO_CKPT_ON_CLOSE`).
    pub(super) fn used(&self, slot: &Arc<Slot>, work: &mut Work) {
        let mut closing = Vec::new();
        self.node.update_writers(&self.metrics, |writers| {
            writers.slots.remove(&work.last_use);
            writers.last_use += 1;
            work.last_use = writers.last_use;
            let used = (self.group, Arc::clone(slot));
            writers.slots.insert(work.last_use, used);
            let excess = writers.slots.len().saturating_sub(self.node.writers_max);
            writers.close(excess, &mut closing);
            writers.release_caches(self.node.caches_max);
        });
        self.metrics.evicted.inc_by(closing.len() as u64);
    }

    /// Closes a slot's writer.
    pub(super) fn close(&self, work: &mut Work) {
        work.writer = None;
        self.node.update_writers(&self.metrics, |writers| {
            writers.slots.remove(&work.last_use);
        });
        work.last_use = 0;
    }

    /// Calls `open`, and retries once if file descriptors have run out.
    pub(super) fn open_with_retry<T>(
        &self,
        open: impl Fn() -> Result<T, EngineFault>,
    ) -> Result<T, EngineFault> {
        self.node.open_with_retry(&self.metrics, open)
    }

    #[cfg(test)]
    pub(super) fn count(&self) -> usize {
        self.node.writers.lock().slots.len()
    }
}

impl Drop for Handles {
    fn drop(&mut self) {
        let mut removed = Vec::new();
        self.node.update_writers(&self.metrics, |writers| {
            let slots = &mut writers.slots;
            removed.extend(slots.extract_if(.., |_, (group, _)| *group == self.group));
        });
        // Dropping the slots closes their writers, which must happen outside the lock that all groups share.
        drop(removed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_follow_the_limit_of_open_files() {
        assert_eq!(bounds(None), (WRITERS_MAX, READERS_MAX));
        assert_eq!(bounds(Some(65_536)), (WRITERS_MAX, READERS_MAX));
        assert_eq!(bounds(Some(1024)), (114, 56));
        assert_eq!(bounds(Some(0)), (CONNECTIONS_MIN, CONNECTIONS_MIN));
        for limit in (256..100_000).step_by(97) {
            let (writers, readers) = bounds(Some(limit));
            assert!(
                (writers + readers) as u64 * FILES_PER_CONNECTION <= limit / FILE_LIMIT_DIVISOR
            );
            assert!(writers <= WRITERS_MAX && readers <= READERS_MAX);
        }
    }
}
