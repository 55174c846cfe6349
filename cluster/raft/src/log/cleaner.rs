//! Log compaction: keeps the log's size proportional to its live entries.
//!
//! Segments are removed oldest first, so one entry of an idle group would pin all later segments. When the log
//! exceeds twice its live data (plus some slack), the live records of the oldest segment are rewritten, a bounded
//! amount with every batch, which frees that segment. Data erasure uses the same mechanism to free every segment.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use orama_proto::GroupId;
use parking_lot::Mutex;

use super::files::SegmentFile;
use super::index::{Index, Mark, RecordLocation};
use super::record::{self, Tag};
use super::segment::Sizes;
use crate::types::{Position, VoteRecord};

#[derive(Debug, Clone, Copy)]
enum Item {
    Entry(GroupId, u64),
    Mark(GroupId, Mark),
}

/// A live record that was copied into the current frame.
#[derive(Debug, Clone, Copy)]
enum Moved {
    Entry(GroupId, u64, RecordLocation),
    Vote(GroupId, VoteRecord),
    Purged(GroupId, Position),
    Committed(GroupId, Position),
}

/// The state of compaction.
#[derive(Debug, Default)]
pub(super) struct Cleaner {
    /// Segments below this number are emptied whatever the log's size.
    pub(super) vacate_below: u32,
    /// The segment that is being emptied.
    target: u32,
    to_move: VecDeque<Item>,
    /// The records copied into the current frame, with their offsets.
    moved: Vec<(usize, Moved)>,
    /// Set when a live record cannot be read. Compaction then stops, and the log keeps growing.
    stopped: bool,
}

impl Cleaner {
    /// Copies about `limit` bytes of live records to the front of a frame.
    pub(super) fn gather(
        &mut self,
        index: &Mutex<Index>,
        current: u32,
        sizes: &Sizes,
        limit: usize,
        frame: &mut Vec<u8>,
    ) {
        self.moved.clear();
        if self.stopped {
            return;
        }
        let end = frame.len() + limit;
        let mut reads = Vec::new();
        {
            let index = index.lock();
            if self.to_move.is_empty() {
                self.plan(&index, current, sizes);
            }
            let mut remaining = limit;
            while remaining > 0
                && frame.len() < end
                && let Some(item) = self.to_move.pop_front()
            {
                match item {
                    Item::Mark(group, mark) => self.mark(&index, group, mark, frame),
                    Item::Entry(group, at) => {
                        let location = index.groups.get(&group).and_then(|g| g.entry(at));
                        let live_location = location.filter(|p| p.segment == self.target);
                        if let (Some(location), Some(segment)) =
                            (live_location, index.segment(self.target))
                        {
                            remaining = remaining.saturating_sub(location.length as usize);
                            reads.push((group, at, location, Arc::clone(&segment.file)));
                        }
                    }
                }
            }
        }
        for (group, at, location, file) in reads {
            match read(&*file, group, at, location) {
                Ok(raw) => {
                    let moved = Moved::Entry(group, at, location);
                    self.moved.push((frame.len(), moved));
                    record::put_moved(frame, &raw);
                }
                Err(error) => {
                    tracing::error!(group = %group, index = at, %error, "cannot read an entry of the Raft log; keeping old segments");
                    self.stopped = true;
                    return;
                }
            }
        }
    }

    fn plan(&mut self, index: &Index, current: u32, sizes: &Sizes) {
        let oldest = index.first_live_segment(current);
        let disk_limit = index.live().saturating_mul(2).saturating_add(sizes.slack);
        if oldest == current || (index.disk() <= disk_limit && oldest >= self.vacate_below) {
            return;
        }
        self.target = oldest;
        for (group, group_index) in &index.groups {
            for mark in [Mark::Vote, Mark::Purged, Mark::Committed] {
                if group_index.mark(mark).is_some_and(|p| p.segment == oldest) {
                    self.to_move.push_back(Item::Mark(*group, mark));
                }
            }
            for (at, location) in (group_index.first..).zip(&group_index.entries) {
                if location.segment == oldest {
                    self.to_move.push_back(Item::Entry(*group, at));
                }
            }
        }
    }

    fn mark(&mut self, index: &Index, group: GroupId, mark: Mark, frame: &mut Vec<u8>) {
        let Some(group_index) = index.groups.get(&group) else {
            return;
        };
        if group_index
            .mark(mark)
            .is_none_or(|p| p.segment != self.target)
        {
            return;
        }
        let start = frame.len();
        let moved = match mark {
            Mark::Vote => group_index.vote.map(|(vote, _)| {
                record::put_vote(frame, group, vote);
                Moved::Vote(group, vote)
            }),
            Mark::Purged => group_index.purged.map(|(at, _)| {
                record::put_position(frame, Tag::Purged, group, at);
                Moved::Purged(group, at)
            }),
            Mark::Committed => group_index.committed.map(|(at, _)| {
                record::put_position(frame, Tag::Committed, group, at);
                Moved::Committed(group, at)
            }),
        };
        self.moved.extend(moved.map(|moved| (start, moved)));
    }

    /// Points the index at the copied records, once the frame is durable.
    pub(super) fn apply(
        &mut self,
        index: &mut Index,
        location: impl Fn(usize, usize) -> RecordLocation,
    ) {
        for (start, moved) in self.moved.drain(..) {
            let new_location = location(start, record::HEAD);
            match moved {
                Moved::Entry(group, at, old) => {
                    let to = location(start, old.length as usize);
                    index.move_entry(group, at, old, to);
                }
                Moved::Vote(group, vote) => index.set_vote(group, vote, new_location),
                Moved::Purged(group, at) => index.purge(group, at, new_location),
                Moved::Committed(group, at) => index.set_committed(group, at, new_location),
            }
        }
    }
}

/// The verified bytes of an entry.
fn read(
    file: &dyn SegmentFile,
    group: GroupId,
    index: u64,
    at: RecordLocation,
) -> io::Result<Vec<u8>> {
    let mut raw = vec![0; at.length as usize];
    file.read_at(u64::from(at.offset), &mut raw)?;
    let (parsed, _) =
        record::parse(&raw).map_err(|e| io::Error::new(io::ErrorKind::InvalidData, e))?;
    if parsed.group != group || parsed.at.index != index {
        let message = "found a different record at its offset";
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }
    Ok(raw)
}
