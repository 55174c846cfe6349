//! The in-memory index of live entries and marks, at twelve bytes per entry.
//!
//! The writer updates it when a batch is durable, and readers look up record locations. It also tracks the live
//! bytes of every segment.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use orama_proto::GroupId;

use super::files::SegmentFile;
use crate::types::{Position, VoteRecord};

/// The location of a record in the segments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RecordLocation {
    pub(super) segment: u32,
    pub(super) offset: u32,
    pub(super) length: u32,
}

/// The marks of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Mark {
    Vote,
    Purged,
    Committed,
}

/// The live entries and marks of a group.
#[derive(Debug, Default)]
pub(super) struct GroupIndex {
    pub(super) vote: Option<(VoteRecord, RecordLocation)>,
    pub(super) purged: Option<(Position, RecordLocation)>,
    pub(super) committed: Option<(Position, RecordLocation)>,
    /// Index of the first entry.
    pub(super) first: u64,
    pub(super) entries: VecDeque<RecordLocation>,
}

impl GroupIndex {
    /// The index after the last entry.
    pub(super) fn end(&self) -> u64 {
        self.first + self.entries.len() as u64
    }

    pub(super) fn entry(&self, index: u64) -> Option<RecordLocation> {
        let nth = usize::try_from(index.checked_sub(self.first)?).ok()?;
        self.entries.get(nth).copied()
    }

    pub(super) fn mark(&self, mark: Mark) -> Option<RecordLocation> {
        match mark {
            Mark::Vote => self.vote.map(|(_, location)| location),
            Mark::Purged => self.purged.map(|(_, location)| location),
            Mark::Committed => self.committed.map(|(_, location)| location),
        }
    }

    /// The locations of all live records of the group.
    pub(super) fn locations(&self) -> impl Iterator<Item = RecordLocation> + '_ {
        let marks = [Mark::Vote, Mark::Purged, Mark::Committed]
            .into_iter()
            .filter_map(|mark| self.mark(mark));
        marks.chain(self.entries.iter().copied())
    }
}

/// An open segment.
pub(super) struct Segment {
    pub(super) file: Arc<dyn SegmentFile>,
    pub(super) size: u64,
    /// Bytes of live records in the segment.
    pub(super) live: u64,
}

/// The segments, and the live records of all groups.
pub(super) struct Index {
    /// Number of the first of `segments`.
    base: u32,
    segments: VecDeque<Segment>,
    pub(super) groups: HashMap<GroupId, GroupIndex>,
    live: u64,
    disk: u64,
}

impl Index {
    pub(super) fn new(base: u32) -> Self {
        Self {
            base,
            segments: VecDeque::new(),
            groups: HashMap::new(),
            live: 0,
            disk: 0,
        }
    }

    pub(super) fn base(&self) -> u32 {
        self.base
    }
    /// The number after that of the last segment.
    pub(super) fn end(&self) -> u32 {
        self.base.saturating_add(self.segments.len() as u32)
    }
    /// Bytes of live records.
    pub(super) fn live(&self) -> u64 {
        self.live
    }
    /// Bytes of all segments.
    pub(super) fn disk(&self) -> u64 {
        self.disk
    }

    pub(super) fn segment(&self, number: u32) -> Option<&Segment> {
        let nth = number.checked_sub(self.base)?;
        self.segments.get(nth as usize)
    }

    /// Adds the segment after the last one.
    pub(super) fn add_segment(&mut self, file: Arc<dyn SegmentFile>, size: u64) {
        self.disk += size;
        self.segments.push_back(Segment {
            file,
            size,
            live: 0,
        });
    }

    /// Forgets the oldest segment.
    pub(super) fn drop_oldest(&mut self) {
        if let Some(removed) = self.segments.pop_front() {
            self.disk -= removed.size;
            self.base += 1;
        }
    }

    /// The oldest segment with a live record, but at most `until`.
    pub(super) fn first_live_segment(&self, until: u32) -> u32 {
        let dead = self.segments.iter().take_while(|s| s.live == 0).count();
        self.base.saturating_add(dead as u32).min(until)
    }

    /// Adds a replayed group and counts its live bytes.
    pub(super) fn adopt(&mut self, group: GroupId, group_index: GroupIndex) {
        let (state, mut counter) = self.edit(group);
        *state = group_index;
        state.locations().for_each(|location| counter.add(location));
    }

    fn edit(&mut self, group: GroupId) -> (&mut GroupIndex, LiveBytes<'_>) {
        let counter = LiveBytes {
            base: self.base,
            segments: &mut self.segments,
            live: &mut self.live,
        };
        (self.groups.entry(group).or_default(), counter)
    }

    /// Appends an entry, replacing any entries from its index on.
    pub(super) fn append(&mut self, group: GroupId, index: u64, location: RecordLocation) {
        let (state, mut counter) = self.edit(group);
        truncate_entries(state, &mut counter, index);
        if state.entries.is_empty() {
            state.first = index;
        }
        counter.add(location);
        state.entries.push_back(location);
    }

    /// Updates an entry's location, unless the entry has been replaced or removed.
    pub(super) fn move_entry(
        &mut self,
        group: GroupId,
        index: u64,
        from: RecordLocation,
        to: RecordLocation,
    ) {
        let (state, mut counter) = self.edit(group);
        let nth = index.checked_sub(state.first).unwrap_or(u64::MAX);
        let nth = usize::try_from(nth).unwrap_or(usize::MAX);
        if let Some(location) = state.entries.get_mut(nth)
            && *location == from
        {
            *location = to;
            counter.replace(Some(from), to);
        }
    }

    pub(super) fn set_vote(&mut self, group: GroupId, vote: VoteRecord, location: RecordLocation) {
        let (state, mut counter) = self.edit(group);
        let old = state.vote.replace((vote, location));
        counter.replace(old.map(|(_, location)| location), location);
    }

    pub(super) fn set_committed(&mut self, group: GroupId, at: Position, location: RecordLocation) {
        let (state, mut counter) = self.edit(group);
        let old = state.committed.replace((at, location));
        counter.replace(old.map(|(_, location)| location), location);
    }

    /// Removes the entries up to and including `upto`.
    pub(super) fn purge(&mut self, group: GroupId, upto: Position, location: RecordLocation) {
        let (state, mut counter) = self.edit(group);
        let old = state.purged.replace((upto, location));
        counter.replace(old.map(|(_, location)| location), location);
        while state.first <= upto.index
            && let Some(removed) = state.entries.pop_front()
        {
            counter.remove(removed);
            state.first += 1;
        }
    }

    /// Removes the entries from `from` on.
    pub(super) fn truncate(&mut self, group: GroupId, from: u64) {
        let (state, mut counter) = self.edit(group);
        truncate_entries(state, &mut counter, from);
    }

    /// Removes all entries and marks of the group.
    pub(super) fn erase(&mut self, group: GroupId) {
        let (state, mut counter) = self.edit(group);
        for location in state.locations() {
            counter.remove(location);
        }
        self.groups.remove(&group);
    }
}

fn truncate_entries(state: &mut GroupIndex, counter: &mut LiveBytes<'_>, from: u64) {
    while state.end() > from
        && let Some(removed) = state.entries.pop_back()
    {
        counter.remove(removed);
    }
}

/// Updates the counts of live bytes while a group is edited.
struct LiveBytes<'a> {
    base: u32,
    segments: &'a mut VecDeque<Segment>,
    live: &'a mut u64,
}

impl LiveBytes<'_> {
    fn segment(&mut self, location: RecordLocation) -> Option<&mut Segment> {
        let nth = location.segment.checked_sub(self.base)?;
        self.segments.get_mut(nth as usize)
    }
    fn add(&mut self, location: RecordLocation) {
        if let Some(segment) = self.segment(location) {
            segment.live += u64::from(location.length);
        }
        *self.live += u64::from(location.length);
    }
    fn remove(&mut self, location: RecordLocation) {
        if let Some(segment) = self.segment(location) {
            segment.live = segment.live.saturating_sub(u64::from(location.length));
        }
        *self.live = self.live.saturating_sub(u64::from(location.length));
    }
    fn replace(&mut self, old: Option<RecordLocation>, new: RecordLocation) {
        if let Some(old) = old {
            self.remove(old);
        }
        self.add(new);
    }
}
