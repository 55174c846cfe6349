//! The read side of the open log: which entries exist, and their bytes.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use orama_proto::GroupId;
use parking_lot::Mutex;

use super::appender::Appender;
use super::files::{Directory, Files, SegmentFile};
use super::index::Index;
use super::record;
use super::segment::Sizes;
use super::tail::Tail;
use crate::fault::StorageFault;
use crate::types::{Position, RaftEntry, VoteRecord};

/// Adjacent entries are fetched in one read of at most this many bytes.
const READ_BYTES: usize = 1 << 20;

/// One change of the log.
#[derive(Debug)]
pub(super) enum Op {
    /// Appends consecutive entries, replacing any entries from `first` on.
    Append {
        group: GroupId,
        first: u64,
        /// The records, already encoded by the caller.
        records: Vec<u8>,
    },
    Vote {
        group: GroupId,
        vote: VoteRecord,
    },
    /// Sets the commit mark.
    Committed {
        group: GroupId,
        at: Position,
    },
    /// Removes every entry from this index on.
    Truncate {
        group: GroupId,
        from: u64,
    },
    /// Removes every entry up to this position, and records the purge mark.
    Purge {
        group: GroupId,
        upto: Position,
    },
    /// Removes everything of a group.
    Erase {
        group: GroupId,
    },
    /// Starts compacting and deleting the segments below this number. The operation itself is not written to the log.
    Vacate {
        below: u32,
    },
}

/// The open log. Cloned readers share it; only the writer thread changes it.
#[derive(Clone)]
pub(super) struct Engine {
    pub(super) index: Arc<Mutex<Index>>,
    /// The log's directory, for error messages.
    path: Arc<PathBuf>,
}

/// Adjacent entries in one segment.
struct Run {
    file: Arc<dyn SegmentFile>,
    segment: u32,
    offset: u32,
    entries: Vec<(u64, u32)>,
    bytes: usize,
}

impl Engine {
    /// Opens or creates the directory and verifies all of it. Blocks.
    pub(super) fn open(path: &Path) -> Result<(Self, Appender), StorageFault> {
        let files = Directory::open(path)?;
        Self::with_files(path, Arc::new(files), Sizes::default())
    }

    /// Like [`Self::open`], with a custom file layer.
    pub(super) fn with_files(
        path: &Path,
        files: Arc<dyn Files>,
        sizes: Sizes,
    ) -> Result<(Self, Appender), StorageFault> {
        let (index, appender) = Appender::open(files, sizes)?;
        Ok((Self::read_only(path, index), appender))
    }

    /// Creates a read-only engine.
    pub(super) fn read_only(path: &Path, index: Arc<Mutex<Index>>) -> Self {
        Self {
            index,
            path: Arc::new(path.to_owned()),
        }
    }

    /// Whether the log has no vote, purge mark or entry of the group.
    pub(super) fn is_pristine(&self, group: GroupId) -> bool {
        let index = self.index.lock();
        index.groups.get(&group).is_none_or(|group_index| {
            group_index.vote.is_none()
                && group_index.purged.is_none()
                && group_index.entries.is_empty()
        })
    }

    /// The state of a group's log. Reads its last entry.
    pub(super) fn tail(&self, group: GroupId) -> Result<Tail, StorageFault> {
        let (vote, purged, committed, first, end) = {
            let index = self.index.lock();
            let Some(group_index) = index.groups.get(&group) else {
                return Ok(Tail::default());
            };
            (
                group_index.vote.map(|(vote, _)| vote),
                group_index.purged.map(|(at, _)| at),
                group_index.committed.map(|(at, _)| at),
                group_index.first,
                group_index.end(),
            )
        };
        if purged.is_none() && first > 0 {
            return Err(StorageFault::LogRecord {
                group,
                record: "entry 0".into(),
                what: format!("it is missing, but entry {first} exists"),
            });
        }
        let mut last = purged;
        if end > first {
            self.visit(group, end - 1, end, |entry, _| {
                last = Some(entry.log_id.into());
                true
            })?;
        }
        Ok(Tail::loaded(vote, purged, committed, last))
    }

    /// Calls `visit` with each existing entry in `from..to` and its record size, until it returns false. Blocks.
    pub(super) fn visit(
        &self,
        group: GroupId,
        mut from: u64,
        to: u64,
        mut visit: impl FnMut(RaftEntry, usize) -> bool,
    ) -> Result<(), StorageFault> {
        let mut bytes = Vec::new();
        while from < to
            && let Some(run) = self.run(group, from, to)
        {
            let damaged = |index: u64, what: String| StorageFault::LogRecord {
                group,
                record: format!("entry {index}"),
                what: format!(
                    "{what} (segment {:08x} of {}, from byte {})",
                    run.segment,
                    self.path.display(),
                    run.offset
                ),
            };
            bytes.resize(run.bytes, 0);
            let read = run.file.read_at(u64::from(run.offset), &mut bytes);
            read.map_err(|e| damaged(from, e.to_string()))?;
            let mut rest = &bytes[..];
            for &(index, length) in &run.entries {
                let (raw, after) = rest
                    .split_at_checked(length as usize)
                    .ok_or_else(|| damaged(index, "it is truncated".into()))?;
                rest = after;
                let (parsed, _) = record::parse(raw).map_err(|e| damaged(index, e.to_string()))?;
                if parsed.group != group || parsed.at.index != index {
                    let what = format!("it is entry {} of group {}", parsed.at.index, parsed.group);
                    return Err(damaged(index, what));
                }
                let entry = parsed.entry().map_err(|e| damaged(index, e.to_string()))?;
                if !visit(entry, raw.len()) {
                    return Ok(());
                }
                from = index + 1;
            }
        }
        Ok(())
    }

    /// The first entries of a range that can be read at once.
    fn run(&self, group: GroupId, from: u64, to: u64) -> Option<Run> {
        let index = self.index.lock();
        let group_index = index.groups.get(&group)?;
        let from = from.max(group_index.first);
        let to = to.min(group_index.end());
        let first = group_index.entry(from).filter(|_| from < to)?;
        let mut run = Run {
            file: Arc::clone(&index.segment(first.segment)?.file),
            segment: first.segment,
            offset: first.offset,
            entries: Vec::new(),
            bytes: 0,
        };
        for at in from..to {
            let Some(location) = group_index.entry(at) else {
                break;
            };
            let is_adjacent = location.segment == run.segment
                && u64::from(location.offset) == u64::from(run.offset) + run.bytes as u64;
            let fits = run.entries.is_empty() || run.bytes + location.length as usize <= READ_BYTES;
            if !is_adjacent || !fits {
                break;
            }
            run.entries.push((at, location.length));
            run.bytes += location.length as usize;
        }
        Some(run)
    }
}
