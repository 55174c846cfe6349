//! Merges a range of keys from the overlay's layers and the replica.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use orama_proto::limits::MIB;

use super::layer::Written;

/// The most entries that one step takes from a source.
const RUN_MAX: usize = 1000;
/// A batch ends with the entry that reaches this size.
const BATCH_BYTES: usize = MIB;

/// The part of a list that is still to be read.
#[cfg_attr(test, derive(Debug, Clone))]
pub(super) struct Listing {
    /// Inclusive.
    pub(super) start: Bytes,
    /// Exclusive.
    pub(super) end: Option<Bytes>,
    pub(super) reverse: bool,
    pub(super) limit: usize,
}

/// The first entries that one source has in a range, in the order of the list.
pub(super) struct Run {
    pub(super) entries: Vec<(Bytes, Written)>,
    /// Whether the source may have entries after the last one.
    pub(super) has_more: bool,
}

#[derive(Default)]
pub(super) struct Batch {
    pub(super) entries: Vec<(Bytes, Bytes)>,
    /// Whether the range may have keys after the last one. If so, there is at least one entry.
    pub(super) has_more: bool,
}

impl Listing {
    pub(super) fn is_empty(&self) -> bool {
        self.limit == 0 || self.end.as_ref().is_some_and(|end| *end <= self.start)
    }

    /// The first entries of a layer. The listing must not be empty.
    pub(super) fn scan(&self, keys: &BTreeMap<Bytes, Written>) -> Run {
        let end = self.end.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        let mut range = keys.range::<Bytes, _>((Bound::Included(&self.start), end));
        let mut run = Run {
            entries: Vec::new(),
            has_more: false,
        };
        let mut values = 0;
        let mut next = || {
            if self.reverse {
                range.next_back()
            } else {
                range.next()
            }
        };
        while let Some((key, value)) = next() {
            if values == self.limit || run.entries.len() == RUN_MAX {
                run.has_more = true;
                break;
            }
            values += usize::from(value.is_some());
            run.entries.push((key.clone(), value.clone()));
        }
        run
    }

    /// How many entries to read from the replica, of which `runs` may delete some.
    pub(super) fn replica_limit(&self, runs: &[Run]) -> usize {
        let entries = runs.iter().flat_map(|run| &run.entries);
        let deleted = entries.filter(|(_, value)| value.is_none()).count();
        self.limit.saturating_add(deleted).min(RUN_MAX)
    }

    fn order(&self, a: &Bytes, b: &Bytes) -> Ordering {
        if self.reverse { b.cmp(a) } else { a.cmp(b) }
    }

    /// Merges runs, newest source first. If they hold only deleted keys and the range continues, it moves past those
    /// keys and returns `None`.
    pub(super) fn merge(&mut self, runs: Vec<Run>) -> Option<Batch> {
        // Beyond the end of an incomplete run, its source could override any key.
        let incomplete = runs.iter().filter(|run| run.has_more);
        let ends = incomplete.filter_map(|run| Some(run.entries.last()?.0.clone()));
        let horizon = ends.min_by(|a, b| self.order(a, b));
        let mut entries: Vec<_> = runs.into_iter().flat_map(|run| run.entries).collect();
        if let Some(horizon) = &horizon {
            entries.retain(|(key, _)| self.order(key, horizon).is_le());
        }
        // The sort is stable, so the newest entry of each key stays.
        entries.sort_by(|(a, _), (b, _)| self.order(a, b));
        entries.dedup_by(|(a, _), (b, _)| a == b);

        let mut batch = Batch {
            entries: Vec::new(),
            has_more: horizon.is_some(),
        };
        let mut bytes = 0;
        for (key, value) in entries {
            let Some(value) = value else { continue };
            if batch.entries.len() == self.limit || bytes >= BATCH_BYTES {
                batch.has_more = true;
                break;
            }
            bytes += key.len() + value.len();
            batch.entries.push((key, value));
        }
        match horizon {
            Some(horizon) if batch.entries.is_empty() => {
                self.continue_after(horizon);
                None
            }
            _ => Some(batch),
        }
    }

    pub(super) fn continue_after(&mut self, key: Bytes) {
        if self.reverse {
            self.end = Some(key);
        } else {
            self.start = [&key[..], &[0]].concat().into();
        }
    }
}
