//! The pool of read connections. A database may have several, all groups share one limit, and idle connections are
//! closed. It also keeps idle private connections. Those in use do not count, so that they never make a read wait.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use super::super::connection::Connection;
use super::super::{EngineFault, Reader};
use super::handles::{Handles, Node, difference};
use super::metrics::Metrics;
use super::slot::Slot;

/// A connection that is idle for this long is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The same for all but the most recently used connection of a database, so that a burst's page caches are freed soon.
const SPARE_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a caller that waits for a connection checks whether the read was cancelled.
const CANCEL_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The read connections of a node.
#[derive(Default)]
pub(super) struct Pool {
    connections: Mutex<Connections>,
    free: Condvar,
}

#[derive(Default)]
struct Connections {
    /// The number of open connections, those in use included.
    open: usize,
    /// Idle connections, the least recently used first.
    idle: VecDeque<Idle>,
}

/// The read connections of a group.
pub(super) struct Readers {
    node: Arc<Node>,
    group: u64,
    /// Read and written under the pool's lock.
    closed: AtomicBool,
    metrics: Metrics,
}

struct Idle {
    /// The number of its group.
    group: u64,
    /// The file; `None` for readers of databases that do not exist.
    slot: Option<Arc<Slot>>,
    conn: Connection,
    since: Instant,
}

impl Idle {
    fn reads(&self, slot: Option<&Arc<Slot>>) -> bool {
        same(self.slot.as_ref(), slot) && !self.conn.is_private()
    }
}

/// A connection in use. Dropping it without `release` closes it.
pub(super) struct PooledReader<'a> {
    readers: &'a Readers,
    slot: Option<Arc<Slot>>,
    reader: Option<Reader>,
    /// Whether dropping this must decrement the count of open connections.
    counted: bool,
}

/// Why no connection is available.
pub(super) enum ReaderError {
    /// All connections were in use until the deadline, or the read was cancelled.
    TimedOut,
    Fault(EngineFault),
}

fn same(a: Option<&Arc<Slot>>, b: Option<&Arc<Slot>>) -> bool {
    a.map(Arc::as_ptr) == b.map(Arc::as_ptr)
}

impl Pool {
    /// Closes the idle connections that match, and returns their number. Visits the most recently used first.
    fn close_idle(&self, metrics: &Metrics, mut should_close: impl FnMut(&Idle) -> bool) -> usize {
        let mut closing = Vec::new();
        let mut pool = self.connections.lock();
        let idle = std::mem::take(&mut pool.idle);
        for connection in idle.into_iter().rev() {
            if should_close(&connection) {
                closing.push(connection);
            } else {
                pool.idle.push_front(connection);
            }
        }
        pool.set_open(metrics, |open| open - closing.len());
        drop(pool);
        if !closing.is_empty() {
            self.free.notify_all();
        }
        closing.len()
    }

    /// Closes all idle connections, and returns their number.
    pub(super) fn close_all(&self, metrics: &Metrics) -> usize {
        self.close_idle(metrics, |_| true)
    }
}

impl Connections {
    /// Changes the count of open connections, and updates the gauge.
    fn set_open(&mut self, metrics: &Metrics, change: impl FnOnce(usize) -> usize) {
        let before = self.open;
        self.open = change(before);
        metrics.readers.add(difference(before, self.open));
    }
}

impl Readers {
    pub(super) fn new(handles: &Handles, metrics: &Metrics) -> Self {
        Self {
            node: Arc::clone(&handles.node),
            group: handles.group,
            closed: AtomicBool::new(false),
            metrics: metrics.clone(),
        }
    }

    /// Checks out a connection to this file. Waits while the pool is exhausted.
    pub(super) fn checkout(
        &self,
        slot: Option<&Arc<Slot>>,
        deadline: Instant,
        cancelled: &AtomicBool,
    ) -> Result<PooledReader<'_>, ReaderError> {
        let mut pooled = self.acquire(slot, deadline, cancelled)?;
        pooled.reader.take_if(|reader| reader.is_stale());
        if pooled.reader.is_none() {
            let opened = self.node.open_with_retry(&self.metrics, || match slot {
                Some(slot) => Reader::open(&slot.path),
                None => Reader::empty(),
            });
            pooled.reader = Some(opened.map_err(ReaderError::Fault)?);
        }
        Ok(pooled)
    }

    /// Checks out the most recently used idle connection to this file, without waiting or opening one.
    pub(super) fn checkout_idle(&self, slot: &Arc<Slot>) -> Option<PooledReader<'_>> {
        let mut pool = self.node.readers.connections.lock();
        let is_same_file = |idle: &Idle| idle.reads(Some(slot)) && !idle.conn.is_stale();
        let at = pool.idle.iter().rposition(is_same_file)?;
        let idle = pool.idle.remove(at)?;
        Some(PooledReader {
            readers: self,
            slot: idle.slot,
            reader: Some(Reader::from(idle.conn)),
            counted: true,
        })
    }

    /// Reserves capacity in the pool, with an idle connection to this file if there is one.
    fn acquire(
        &self,
        slot: Option<&Arc<Slot>>,
        deadline: Instant,
        cancelled: &AtomicBool,
    ) -> Result<PooledReader<'_>, ReaderError> {
        let pooled = |reader| PooledReader {
            readers: self,
            slot: slot.cloned(),
            reader,
            counted: true,
        };
        let shared = &self.node.readers;
        let mut pool = shared.connections.lock();
        loop {
            if self.closed.load(Ordering::Relaxed) {
                return Err(ReaderError::Fault(super::table::closed()));
            }
            let found = pool.idle.iter().rposition(|idle| idle.reads(slot));
            if let Some(idle) = found.and_then(|at| pool.idle.remove(at)) {
                return Ok(pooled(Some(Reader::from(idle.conn))));
            }
            if pool.open < self.node.readers_max {
                pool.set_open(&self.metrics, |open| open + 1);
                return Ok(pooled(None));
            }
            if let Some(evicted) = pool.idle.pop_front() {
                drop(pool);
                drop(evicted);
                return Ok(pooled(None));
            }
            let now = Instant::now();
            if now >= deadline || cancelled.load(Ordering::Relaxed) {
                return Err(ReaderError::TimedOut);
            }
            shared
                .free
                .wait_until(&mut pool, deadline.min(now + CANCEL_CHECK_INTERVAL));
        }
    }

    /// Takes an idle private connection to this file out of the pool, or opens one.
    pub(super) fn take_private(&self, slot: &Arc<Slot>) -> Result<Connection, EngineFault> {
        let mut pool = self.node.readers.connections.lock();
        let is_usable = |idle: &Idle| {
            same(idle.slot.as_ref(), Some(slot)) && idle.conn.is_private() && !idle.conn.is_stale()
        };
        let found = pool.idle.iter().rposition(is_usable);
        if let Some(idle) = found.and_then(|at| pool.idle.remove(at)) {
            pool.set_open(&self.metrics, |open| open - 1);
            return Ok(idle.conn);
        }
        drop(pool);
        let open = || Connection::private(&slot.path);
        self.node.open_with_retry(&self.metrics, open)
    }

    /// Adds a private connection to the idle ones, if the pool has or can make room.
    pub(super) fn keep_private(&self, slot: Arc<Slot>, conn: Connection) {
        let mut pool = self.node.readers.connections.lock();
        let mut evicted = None;
        if pool.open < self.node.readers_max {
            pool.set_open(&self.metrics, |open| open + 1);
        } else {
            evicted = pool.idle.pop_front();
            if evicted.is_none() {
                return;
            }
        }
        drop(pool);
        drop(evicted);
        let pooled = PooledReader {
            readers: self,
            slot: Some(slot),
            reader: Some(Reader::from(conn)),
            counted: true,
        };
        pooled.release();
    }

    /// Closes idle connections to this file.
    pub(super) fn forget(&self, slot: &Arc<Slot>) {
        let is_same_file = |idle: &Idle| idle.slot.as_ref().is_some_and(|s| Arc::ptr_eq(s, slot));
        self.node.readers.close_idle(&self.metrics, is_same_file);
    }

    /// Closes the idle connections of all groups that have timed out, or that keep a replaced file on disk.
    pub(super) fn close_old(&self) {
        let mut seen = HashSet::new();
        let is_expired = |idle: &Idle| {
            let is_first =
                seen.insert((idle.slot.as_ref().map(Arc::as_ptr), idle.conn.is_private()));
            let timeout = if is_first {
                IDLE_TIMEOUT
            } else {
                SPARE_TIMEOUT
            };
            idle.conn.is_stale() || idle.since.elapsed() >= timeout
        };
        self.node.readers.close_idle(&self.metrics, is_expired);
    }

    /// Closes this group's connections. Connections in use are closed when they are released.
    pub(super) fn close(&self) {
        let shared = &self.node.readers;
        {
            let _pool = shared.connections.lock();
            self.closed.store(true, Ordering::Relaxed);
        }
        shared.close_idle(&self.metrics, |idle| idle.group == self.group);
        // Wake the waiting readers, so that they see `closed`.
        shared.free.notify_all();
    }

    #[cfg(test)]
    pub(super) fn idle_of_retired(&self) -> usize {
        let pool = self.node.readers.connections.lock();
        let retired = |idle: &&Idle| idle.slot.as_ref().is_some_and(|slot| slot.retired());
        pool.idle.iter().filter(retired).count()
    }
    /// Makes idle connections look as if they had not been used for this long.
    #[cfg(test)]
    pub(super) fn age(&self, by: Duration) {
        for idle in &mut self.node.readers.connections.lock().idle {
            idle.since = idle.since.checked_sub(by).unwrap();
        }
    }
    #[cfg(test)]
    pub(super) fn count(&self) -> usize {
        self.node.readers.connections.lock().open
    }
}

impl Drop for Readers {
    fn drop(&mut self) {
        self.close();
    }
}

impl PooledReader<'_> {
    pub(super) fn reader(&mut self) -> Option<&mut Reader> {
        self.reader.as_mut()
    }

    /// Returns the connection to the pool.
    pub(super) fn release(mut self) {
        let readers = self.readers;
        let mut pool = readers.node.readers.connections.lock();
        // Check under the lock: a deletion first retires the slot, and then closes its idle connections.
        let retired = self.slot.as_ref().is_some_and(|slot| slot.retired());
        let is_stale = self.reader.as_ref().is_some_and(Reader::is_stale);
        if readers.closed.load(Ordering::Relaxed) || retired || is_stale {
            // Unlock first, because dropping `self` locks the pool.
            drop(pool);
            return;
        }
        let Some(reader) = self.reader.take() else {
            return;
        };
        pool.idle.push_back(Idle {
            group: readers.group,
            slot: self.slot.take(),
            conn: reader.into_connection(),
            since: Instant::now(),
        });
        if let Some(older) = pool.idle.iter().rev().nth(readers.node.caches_max) {
            older.conn.release_cache();
        }
        // The idle connection still counts as open.
        self.counted = false;
    }
}

impl Drop for PooledReader<'_> {
    fn drop(&mut self) {
        // Close it before another connection may be opened.
        self.reader = None;
        let shared = &self.readers.node.readers;
        if self.counted {
            let mut pool = shared.connections.lock();
            pool.set_open(&self.readers.metrics, |open| open - 1);
        }
        shared.free.notify_one();
    }
}
