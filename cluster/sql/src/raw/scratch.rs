//! Bounded temporary files for sorts, intermediate results and savepoints. They stay in memory while small and then
//! spill to disk next to the database.
//!
//! SQLite's own temporary files are unbounded and need a temporary directory, which a container may lack. Their
//! total size is the same on every replica, because when SQLite spills depends only on the statement and the
//! connection's fixed cache size. Where the bytes are stored makes no difference.

mod content;
mod io_methods;

use std::cell::RefCell;
use std::ffi::c_int;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use rusqlite::ffi;

#[cfg(test)]
pub(crate) use self::content::deny_scratch_memory;
pub(super) use self::io_methods::{FILE_BYTES, open};
use super::alloc::{Denied, Pool, READS};
use crate::disk;

/// The disk limit of all scratch files of queries on a node. Writes count against it, but are never denied.
pub(crate) const ON_DISK_MAX: u64 = 4 << 30;
static ON_DISK: Pool = Pool::new(ON_DISK_MAX);
/// A query's file checks the free disk space whenever it has grown by this much.
const SPACE_CHECK_BYTES: u64 = 16 << 20;

/// Bytes that scratch files have on this node's disk now.
pub(crate) fn scratch_on_disk() -> u64 {
    ON_DISK.held()
}

/// How much the scratch files of a statement may hold together.
#[derive(Debug, Clone, Default)]
pub(crate) struct ScratchLimits {
    /// The total size.
    pub(crate) all: u64,
    /// The part in memory. The excess spills to disk.
    pub(crate) memory: u64,
    /// Bytes of the journal of each savepoint, which is in memory and may outlive the statement.
    pub(crate) journal: u64,
    /// Whether the statement is a read. Reads also share node-wide memory and disk limits.
    pub(crate) read: bool,
    /// The directory for files on the disk. Without one everything is in memory.
    pub(crate) dir: Option<Arc<Path>>,
}

impl ScratchLimits {
    /// No size limits, for internal statements.
    pub(crate) fn none(dir: Option<Arc<Path>>) -> Self {
        let memory = if dir.is_some() { 64 << 20 } else { u64::MAX };
        Self {
            all: u64::MAX,
            memory,
            journal: u64::MAX,
            read: false,
            dir,
        }
    }
}

/// The usage of the scratch files that one thread opens.
#[derive(Debug, Default)]
pub(crate) struct Scratch {
    limits: ScratchLimits,
    used: AtomicU64,
    in_memory: AtomicU64,
    exhausted: Mutex<Option<Denied>>,
}

impl Scratch {
    /// Why a statement was denied scratch space, if it was.
    pub(crate) fn exhausted(&self) -> Option<Denied> {
        *self.exhausted.lock()
    }

    /// Clears the last denial before a new statement.
    pub(crate) fn clear_denial(&self) {
        *self.exhausted.lock() = None;
    }

    fn deny(&self, why: Denied) -> c_int {
        self.exhausted.lock().get_or_insert(why);
        ffi::SQLITE_FULL
    }

    fn take_memory(&self, bytes: u64) -> Result<(), Denied> {
        let used = self.in_memory.fetch_add(bytes, Ordering::Relaxed);
        let denial = if used.saturating_add(bytes) > self.limits.memory {
            Err(Denied::Statement)
        } else if self.limits.read && !READS.take(bytes) {
            Err(Denied::Reads)
        } else {
            return Ok(());
        };
        self.in_memory.fetch_sub(bytes, Ordering::Relaxed);
        denial
    }

    fn release_memory(&self, bytes: u64) {
        self.in_memory.fetch_sub(bytes, Ordering::Relaxed);
        if self.limits.read {
            READS.credit(bytes);
        }
    }

    /// Reserves disk space for a file that grows to `end` bytes.
    fn take_disk(&self, bytes: u64, end: u64) -> Result<(), Denied> {
        if !self.limits.read {
            ON_DISK.add(bytes);
            return Ok(());
        }
        let must_check = end / SPACE_CHECK_BYTES != (end - bytes) / SPACE_CHECK_BYTES;
        let has_space = |dir: &Arc<Path>| disk::has_space_for_files(dir, SPACE_CHECK_BYTES);
        if (must_check && !self.limits.dir.as_ref().is_some_and(has_space)) || !ON_DISK.take(bytes)
        {
            return Err(Denied::Disk);
        }
        Ok(())
    }
}

thread_local! {
    static CURRENT: RefCell<Arc<Scratch>> = RefCell::new(Arc::new(Scratch {
        limits: ScratchLimits::none(None),
        ..Scratch::default()
    }));
}

/// Bounds the scratch files that this thread opens from here on. A file is closed when its statement ends.
pub(crate) fn limit_scratch(limits: ScratchLimits) -> Arc<Scratch> {
    let scratch = Arc::new(Scratch {
        limits,
        ..Scratch::default()
    });
    CURRENT.set(Arc::clone(&scratch));
    scratch
}
