//! Remembers when a history was found to have entries that are dated in the future, or that a wrong clock has dated.
//!
//! The entries keep their dates. A correction only says that they were applied before a certain time, and lets later
//! entries have their true dates.

use orama_proto::Timestamp;
use serde::{Deserialize, Serialize};

/// Beyond this number, the last correction is extended.
const CORRECTIONS_MAX: usize = 64;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Correction {
    /// Every entry through this one was applied before `at`.
    index: u64,
    at: Timestamp,
    /// The latest date of those entries.
    dated: Timestamp,
    state: State,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum State {
    /// The clock is before `dated`.
    Pending,
    /// The clock has run past `dated`.
    Confirmed,
    /// The clock has jumped past `dated`, so it may have been behind, and the entries' dates right.
    Doubted,
}

/// Entries that were applied while this node's clock was wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Undated {
    first: u64,
    last: u64,
    /// When the clock was right again.
    before: Option<Timestamp>,
}

/// Oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Corrections {
    list: Vec<Correction>,
    undated: Vec<Undated>,
}

impl Corrections {
    pub(super) fn add(&mut self, index: u64, at: Timestamp, dated: Timestamp) {
        let is_full = self.list.len() >= CORRECTIONS_MAX;
        let replaced = self.list.pop_if(|_| is_full);
        self.list.push(Correction {
            index,
            at,
            dated: replaced.map_or(dated, |it| it.dated.max(dated)),
            state: State::Pending,
        });
    }

    /// Adds entries whose dates are unusable. [`Self::end_undated`] ends the range.
    pub(super) fn add_undated(&mut self, first: u64, last: u64) {
        let is_full = self.undated.len() >= CORRECTIONS_MAX;
        let continued = self.undated.pop_if(|it| is_full || it.before.is_none());
        self.undated.push(Undated {
            first: continued.map_or(first, |it| it.first),
            last,
            before: None,
        });
    }

    pub(super) fn end_undated(&mut self, now: Timestamp) {
        if let Some(last) = self.undated.last_mut() {
            last.before.get_or_insert(now);
        }
    }

    pub(super) fn is_undated(&self, index: u64) -> bool {
        let mut ranges = self.undated.iter();
        ranges.any(|it| (it.first..=it.last).contains(&index))
    }

    /// A time before which this entry is known to have been applied.
    pub(super) fn bound(&self, index: u64) -> Option<Timestamp> {
        let trusted = self.list.iter().filter(|it| it.state != State::Doubted);
        let later = trusted.filter(|it| it.index >= index);
        let undated = self.undated.iter().filter(|it| it.last >= index);
        later
            .map(|it| it.at)
            .chain(undated.filter_map(|it| it.before))
            .min()
    }

    /// The time from which the entry after `index` may be dated, if a correction has just set it back.
    pub(super) fn at_end(&self, index: u64) -> Option<Timestamp> {
        let last = self.list.last().filter(|it| it.index == index)?;
        (last.state != State::Doubted).then_some(last.at)
    }

    /// Updates the states by the clock, whose last reading was `previous`, a moment ago. Returns the latest date of a
    /// correction that has become doubted, because that date stands again.
    pub(super) fn review(
        &mut self,
        previous: Option<Timestamp>,
        now: Timestamp,
    ) -> Option<Timestamp> {
        let has_run = previous.is_some_and(|previous| !now.is_far_ahead_of(previous));
        let mut restored = None;
        for correction in &mut self.list {
            correction.state = match correction.state {
                State::Confirmed => State::Confirmed,
                _ if now < correction.dated => State::Pending,
                State::Pending if has_run => State::Confirmed,
                State::Pending => {
                    restored = restored.max(Some(correction.dated));
                    State::Doubted
                }
                State::Doubted => State::Doubted,
            };
        }
        restored
    }

    /// Drops the corrections that end outside of the recorded entries.
    pub(super) fn keep_between(&mut self, first: u64, last: u64) {
        self.list.retain(|it| (first..=last).contains(&it.index));
        self.undated.retain(|it| it.last >= first);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000_000;

    /// The bound of an entry that is dated at hour 3 and was corrected at hour 1, after these readings of the clock.
    fn bound(readings: &[u64]) -> Option<Timestamp> {
        let mut corrections = Corrections::default();
        corrections.add(7, Timestamp(HOUR), Timestamp(3 * HOUR));
        for pair in readings.windows(2) {
            corrections.review(Some(Timestamp(pair[0])), Timestamp(pair[1]));
        }
        corrections.bound(7)
    }

    #[test]
    fn a_correction_is_ignored_while_the_clock_has_jumped_past_it() {
        let corrected = Some(Timestamp(HOUR));
        assert_eq!(bound(&[3 * HOUR - 1, 3 * HOUR, 9 * HOUR]), corrected);
        assert_eq!(bound(&[HOUR, 3 * HOUR, 3 * HOUR + 1]), None);
        assert_eq!(bound(&[HOUR, 3 * HOUR, HOUR + 1]), corrected);
    }
}
