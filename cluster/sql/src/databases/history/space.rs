//! Bounds the disk space and the connections that the histories of all groups of a node use together.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use orama_proto::Timestamp;
use parking_lot::Mutex;

use super::no_space;
use crate::disk;

/// How long histories may exceed their share of the disk, so that a recovery's temporary copies do not evict the
/// history that it reads.
const GRACE_MICROS: u64 = 10 * 60 * 1_000_000;

/// The sizes of one group's histories.
#[derive(Clone, Copy)]
pub(super) struct Usage {
    pub(super) total: u64,
    pub(super) largest: u64,
}

/// Shared by all groups of a node.
#[derive(Default)]
pub(in crate::databases) struct Space {
    /// By the group's directory.
    groups: Mutex<BTreeMap<PathBuf, Usage>>,
    exceeded_since: Mutex<Option<Timestamp>>,
    /// Has one more reference for each base copy that waits to be written.
    pub(super) pins: Arc<()>,
    #[cfg(test)]
    pub(in crate::databases) simulated_spare: Mutex<Option<u64>>,
}

impl Space {
    /// The free bytes that history may use.
    fn spare(&self, dir: &Path) -> u64 {
        #[cfg(test)]
        if let Some(spare) = *self.simulated_spare.lock() {
            return spare;
        }
        let reserve = disk::reserve_for_files(dir);
        disk::free_bytes(dir).map_or(u64::MAX, |free| free.saturating_sub(reserve))
    }

    pub(super) fn fits(&self, dir: &Path, bytes: u64) -> bool {
        bytes < self.spare(dir)
    }

    /// Runs `write` if its bytes fit beside those of the node's other copies and rewrites.
    pub(super) fn copy<T>(
        &self,
        dir: &Path,
        bytes: u64,
        write: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        let _reservation = disk::reserve(dir, bytes, disk::reserve_for_files(dir))?;
        if !self.fits(dir, bytes) {
            return Err(no_space());
        }
        write()
    }

    /// Records a group's usage, and returns whether its largest history must shrink. Histories may use half of the
    /// space available to them, because snapshots, restores and uploads need room too.
    pub(super) fn must_shrink(&self, dir: &Path, usage: Usage, now: Timestamp) -> bool {
        let spare = self.spare(dir);
        let mut groups = self.groups.lock();
        groups.insert(dir.to_owned(), usage);
        let total: u64 = groups.values().map(|group| group.total).sum();
        let mut exceeded_since = self.exceeded_since.lock();
        if total <= spare {
            *exceeded_since = None;
            return false;
        }
        let since = *exceeded_since.get_or_insert(now);
        let is_largest = groups.values().all(|group| group.largest <= usage.largest);
        spare == 0 || (is_largest && now.0.saturating_sub(since.0) >= GRACE_MICROS)
    }

    pub(super) fn remove_group(&self, dir: &Path) {
        self.groups.lock().remove(dir);
    }
}
