//! The in-memory state of a group's log: marks, the last index and a cache of the newest entries.
//!
//! openraft reads an entry right after appending it, before it is on disk, and again to apply it. Entries that are
//! not yet durable are always cached. Durable ones stay while there is space, so the normal path never reads the
//! file.

use std::collections::BTreeMap;

use crate::types::{Position, RaftEntry, VoteRecord};

/// Durable entries are kept up to this many bytes.
pub(super) const RECENT_BYTES: usize = 8 << 20;

/// Marks and newest entries of one group.
#[derive(Debug, Default)]
pub(super) struct Tail {
    pub(super) vote: Option<VoteRecord>,
    pub(super) purged: Option<Position>,
    pub(super) committed: Option<Position>,
    pub(super) last: Option<Position>,
    /// The first index of a log that was never purged. It is 0 except in openraft's test suite.
    first: u64,
    /// The newest entries, without gaps, and the size of each record.
    recent: BTreeMap<u64, (RaftEntry, usize)>,
    bytes: usize,
    /// The group's part of the node's cache, if that is limited.
    pub(super) share: Option<usize>,
    /// Entries below this index are on disk.
    durable: u64,
    /// The group was erased, so this handle rejects writes.
    pub(super) erased: bool,
}

/// A range of entries, split into the part on disk and the cached part.
pub(super) struct Slice {
    /// The leading indexes, which must be read from disk.
    pub(super) disk: std::ops::Range<u64>,
    /// The entries after that, with their sizes.
    pub(super) recent: Vec<(RaftEntry, usize)>,
}

impl Tail {
    /// Creates the state of a log that was loaded from disk.
    pub(super) fn loaded(
        vote: Option<VoteRecord>,
        purged: Option<Position>,
        committed: Option<Position>,
        last: Option<Position>,
    ) -> Self {
        let last = last.or(purged);
        Self {
            vote,
            purged,
            committed,
            last,
            durable: last.map_or(0, |at| at.index + 1),
            ..Self::default()
        }
    }

    /// The index after the last entry, or `None` for a new log.
    pub(super) fn next(&self) -> Option<u64> {
        self.last.map(|last| last.index + 1)
    }

    pub(super) fn append(&mut self, entry: RaftEntry, size: usize) {
        let at = Position::from(entry.log_id);
        // An index may be appended again after a truncation.
        self.durable = self.durable.min(at.index);
        if let Some((_, old)) = self.recent.insert(at.index, (entry, size)) {
            self.bytes -= old;
        }
        self.bytes += size;
        if self.last.is_none() {
            self.first = at.index;
        }
        self.last = Some(at);
    }

    /// Marks the entries up to `index` as durable, and evicts durable entries while the cache is too large.
    pub(super) fn durable_through(&mut self, index: u64) {
        self.durable = self.durable.max(index + 1);
        while self.bytes > self.share.map_or(RECENT_BYTES, |it| it.min(RECENT_BYTES))
            && let Some(first) = self.recent.first_entry()
            && *first.key() < self.durable
        {
            self.bytes -= first.remove().1;
        }
    }

    /// Drops every entry after `keep`. Returns the first dropped index.
    pub(super) fn truncate(&mut self, keep: Option<Position>) -> Option<u64> {
        let from = keep.map_or(0, |at| at.index + 1);
        if self.last.is_none_or(|last| last.index < from) {
            return None;
        }
        let removed = self.recent.split_off(&from);
        self.bytes -= removed.values().map(|(_, size)| size).sum::<usize>();
        self.durable = self.durable.min(from);
        self.last = keep.or(self.purged);
        Some(from)
    }

    /// Drops every entry up to `upto`. Returns false if they were already purged.
    pub(super) fn purge(&mut self, upto: Position) -> bool {
        if self.purged.is_some_and(|p| p.index >= upto.index) {
            return false;
        }
        let rest = self.recent.split_off(&(upto.index + 1));
        self.bytes = rest.values().map(|(_, size)| size).sum();
        self.recent = rest;
        self.purged = Some(upto);
        if self.last.is_none_or(|last| last.index <= upto.index) {
            self.last = Some(upto);
            self.durable = self.durable.max(upto.index + 1);
        }
        true
    }

    /// The entries with `from <= index < to` that exist.
    pub(super) fn slice(&self, from: u64, to: u64) -> Slice {
        let from = from.max(self.purged.map_or(self.first, |p| p.index + 1));
        let to = to.min(self.last.map_or(0, |last| last.index + 1));
        if from >= to {
            return Slice {
                disk: from..from,
                recent: Vec::new(),
            };
        }
        let recent: Vec<_> = self
            .recent
            .range(from..to)
            .map(|(_, cached)| cached.clone())
            .collect();
        let end = recent.first().map_or(to, |(entry, _)| entry.log_id.index);
        Slice {
            disk: from..end,
            recent,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use openraft::EntryPayload;

    fn at(index: u64) -> Position {
        Position {
            term: 1,
            leader: 1,
            index,
        }
    }

    fn entry(index: u64) -> RaftEntry {
        RaftEntry {
            log_id: at(index).into(),
            payload: EntryPayload::Blank,
        }
    }

    #[test]
    fn only_durable_entries_are_evicted() {
        let mut tail = Tail::default();
        let size = RECENT_BYTES / 4;
        for index in 0..8 {
            tail.append(entry(index), size);
        }
        assert_eq!(tail.slice(0, 100).recent.len(), 8, "nothing is durable yet");
        tail.durable_through(1);
        assert_eq!(
            tail.slice(0, 100).disk,
            0..2,
            "only durable entries are evicted"
        );
        tail.durable_through(7);
        let slice = tail.slice(0, 100);
        assert_eq!((slice.disk, slice.recent.len()), (0..4, 4));
    }

    #[test]
    fn truncate_and_purge_update_the_log_bounds() {
        let mut tail = Tail::default();
        for index in 0..6 {
            tail.append(entry(index), 10);
        }
        tail.durable_through(5);
        assert_eq!(tail.truncate(Some(at(9))), None);
        assert_eq!(tail.truncate(Some(at(3))), Some(4));
        assert_eq!(tail.last, Some(at(3)));
        assert!(tail.purge(at(1)) && !tail.purge(at(0)));
        assert_eq!(tail.slice(0, 100).recent.len(), 2);
        assert!(tail.purge(at(9)));
        assert_eq!((tail.last, tail.bytes), (Some(at(9)), 0));
        assert!(tail.slice(0, 100).recent.is_empty());
    }
}
