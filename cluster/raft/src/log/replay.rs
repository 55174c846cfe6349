//! Replays the log's records in order to find the live entries and marks.

use std::collections::{BTreeMap, HashMap};

use orama_proto::GroupId;

use super::index::{GroupIndex, RecordLocation};
use super::record::{Record, Tag};
use crate::fault::StorageFault;

/// The state of all groups after the records replayed so far.
#[derive(Debug, Default)]
pub(super) struct Replay {
    groups: HashMap<GroupId, GroupReplay>,
}

/// One group during replay. Moved entries can follow newer entries, so there may be temporary gaps.
#[derive(Debug, Default)]
struct GroupReplay {
    marks: GroupIndex,
    entries: BTreeMap<u64, RecordLocation>,
}

impl Replay {
    /// Discards the state, because the segments replayed so far are obsolete.
    pub(super) fn clear(&mut self) {
        self.groups.clear();
    }

    /// Replays a verified record.
    pub(super) fn apply(&mut self, record: &Record<'_>, location: RecordLocation) {
        match record.tag {
            Tag::Seal | Tag::Close | Tag::Open => return,
            Tag::Erase => {
                self.groups.remove(&record.group);
                return;
            }
            _ => {}
        }
        let state = self.groups.entry(record.group).or_default();
        let index = record.at.index;
        match record.tag {
            Tag::Entry => {
                if state
                    .entries
                    .last_key_value()
                    .is_some_and(|(i, _)| *i >= index)
                {
                    drop(state.entries.split_off(&index));
                }
                state.entries.insert(index, location);
            }
            Tag::Moved => {
                state.entries.insert(index, location);
            }
            Tag::Vote => state.marks.vote = Some((record.vote(), location)),
            Tag::Committed => state.marks.committed = Some((record.at, location)),
            Tag::Truncate => drop(state.entries.split_off(&index)),
            Tag::Purged => {
                state.marks.purged = Some((record.at, location));
                state.entries = state.entries.split_off(&index.saturating_add(1));
            }
            Tag::Erase | Tag::Seal | Tag::Close | Tag::Open => {}
        }
    }

    /// Returns the index of each group. Fails if an entry is missing.
    pub(super) fn finish(self) -> Result<Vec<(GroupId, GroupIndex)>, StorageFault> {
        let mut out = Vec::with_capacity(self.groups.len());
        for (group, GroupReplay { mut marks, entries }) in self.groups {
            let purged = marks.purged.map(|(at, _)| at.index.saturating_add(1));
            let first = entries.first_key_value().map(|(index, _)| *index);
            // A log that was never purged starts at entry 0, except in tests, where it may start at any index.
            marks.first = purged.or(first).unwrap_or(0);
            for (index, location) in entries {
                let expected = marks.end();
                if index != expected {
                    return Err(StorageFault::LogRecord {
                        group,
                        record: format!("entry {expected}"),
                        what: format!("it is missing, but entry {index} exists"),
                    });
                }
                marks.entries.push_back(location);
            }
            out.push((group, marks));
        }
        Ok(out)
    }
}
