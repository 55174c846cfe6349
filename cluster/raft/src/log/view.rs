//! Read-only access to a log on disk.

use std::path::Path;
use std::sync::Arc;

use openraft::EntryPayload;
use orama_proto::GroupId;
use parking_lot::Mutex;

use super::engine::Engine;
use super::files::{Directory, Files};
use super::index::Index;
use super::scan;
use crate::fault::StorageFault;
use crate::types::{Position, RaftEntry};

/// How many entries are read at once in search of the newest command.
const SEARCH_BATCH_ENTRIES: u64 = 64;

/// A read-only log.
pub struct LogView(Engine);

impl LogView {
    /// Opens the log and verifies every segment. Blocks.
    pub fn open(path: &Path) -> Result<Self, StorageFault> {
        let files = Directory::open(path)?;
        let numbers = files.list().map_err(|e| StorageFault::io(path, e))?;
        let index = if numbers.is_empty() {
            Index::new(1)
        } else {
            scan::scan(&files, &numbers)?.index
        };
        Ok(Self(Engine::read_only(path, Arc::new(Mutex::new(index)))))
    }

    /// A group's last purged position, and the position of its last entry.
    pub fn ends(
        &self,
        group: GroupId,
    ) -> Result<(Option<Position>, Option<Position>), StorageFault> {
        let tail = self.0.tail(group)?;
        Ok((tail.purged, tail.last))
    }

    /// The last entry that is known to be committed.
    pub fn committed(&self, group: GroupId) -> Result<Option<Position>, StorageFault> {
        let tail = self.0.tail(group)?;
        Ok(tail.committed.max(tail.purged))
    }

    /// The position of an entry, or of the last purged one. Blocks.
    pub fn position(&self, group: GroupId, index: u64) -> Result<Option<Position>, StorageFault> {
        let mut found = self.ends(group)?.0.filter(|at| at.index == index);
        if found.is_none() {
            self.0.visit(group, index, index + 1, |entry, _| {
                found = Some(entry.log_id.into());
                false
            })?;
        }
        Ok(found)
    }

    /// Visits a group's entries from this index on, until `visit` returns false. Blocks.
    pub fn visit(
        &self,
        group: GroupId,
        from: u64,
        mut visit: impl FnMut(RaftEntry) -> bool,
    ) -> Result<(), StorageFault> {
        self.0.visit(group, from, u64::MAX, |entry, _| visit(entry))
    }

    /// The newest command that is still in a group's log. Blocks.
    pub fn newest_command(&self, group: GroupId) -> Result<Option<Vec<u8>>, StorageFault> {
        let (purged, last) = self.ends(group)?;
        let first = purged.map_or(0, |at| at.index.saturating_add(1));
        let mut end = last.map_or(0, |at| at.index.saturating_add(1));
        while end > first {
            let from = end.saturating_sub(SEARCH_BATCH_ENTRIES).max(first);
            let mut newest = None;
            self.0.visit(group, from, end, |entry, _| {
                if let EntryPayload::Normal(command) = entry.payload {
                    newest = Some(command.0);
                }
                true
            })?;
            if newest.is_some() {
                return Ok(newest);
            }
            end = from;
        }
        Ok(None)
    }
}
