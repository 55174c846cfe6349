//! Finds the entry that a database had reached at a time, from the leaders' clocks in its history.
//!
//! An entry from a wrong clock has no usable date. It lies between its neighbours, and a time between those is ambiguous.

use orama_proto::Timestamp;
use orama_proto::limits::CLOCK_SKEW_MAX_MS;

use super::corrections::Corrections;

/// Whether `time` is later than `other` by more than the clocks of two leaders may differ.
pub(super) fn is_beyond_skew(time: Timestamp, other: Timestamp) -> bool {
    time.0.saturating_sub(other.0) > CLOCK_SKEW_MAX_MS * 1_000
}

/// The dates of a recorded entry.
#[derive(Debug, Clone, Copy)]
pub(super) struct Dates {
    pub(super) previous: u64,
    pub(super) index: u64,
    /// The time under which it is listed.
    pub(super) at: Timestamp,
    pub(super) clock: Timestamp,
    pub(super) is_restore: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Selection {
    /// The time is that of a listed change or an undo, and names the entry after this one whatever the clocks said.
    Named(u64),
    /// The database was at this entry.
    Dated(u64),
    /// The database was at this entry, unless the time is among entries before it that cannot be read.
    AfterGap(u64),
    Ambiguous,
}

/// Takes the entries in order.
pub(super) struct Selector<'a> {
    time: Timestamp,
    /// No entry before this time can be named.
    horizon: Timestamp,
    corrections: &'a Corrections,
    last_seen: u64,
    /// The latest usable date, which rises with every entry.
    latest: Timestamp,
    /// Whether it is unknown if the last entry came before the time.
    is_open: bool,
    /// The result so far, and the clock of the first entry that is not before the time.
    found: Option<(Selection, Timestamp)>,
    named: Option<u64>,
}

impl<'a> Selector<'a> {
    /// `first` is the entry of the first base copy.
    pub(super) fn new(
        time: Timestamp,
        horizon: Timestamp,
        corrections: &'a Corrections,
        first: u64,
    ) -> Self {
        Self {
            time,
            horizon,
            corrections,
            last_seen: first,
            latest: Timestamp(0),
            is_open: false,
            found: None,
            named: None,
        }
    }

    pub(super) fn add(&mut self, entry: Dates) {
        let undoes = entry.is_restore && entry.clock == self.time;
        let is_listed = entry.at == self.time && self.named.is_none();
        if (undoes || is_listed) && entry.at >= self.horizon {
            self.named = Some(entry.previous);
        }
        let bound = self.corrections.bound(entry.index);
        let is_known_wrong = self.corrections.is_undated(entry.index)
            || bound.is_some_and(|bound| is_beyond_skew(entry.clock, bound));
        // Without a correction, either this clock was behind or the earlier ones were ahead.
        let is_out_of_order = !is_known_wrong && is_beyond_skew(self.latest, entry.clock);
        let is_dated = !is_known_wrong && !is_out_of_order;
        if is_dated {
            self.latest = entry.clock.max(Timestamp(self.latest.0.saturating_add(1)));
        }
        match self.found {
            Some((_, first_after))
                if is_out_of_order && is_beyond_skew(first_after, entry.clock) =>
            {
                self.found = Some((Selection::Ambiguous, first_after));
            }
            Some(_) => {}
            None if !is_dated => self.is_open = bound.is_none_or(|bound| bound > self.time),
            None if self.latest < self.time => self.is_open = false,
            None => self.found = Some((self.select(entry.previous), entry.clock)),
        }
        self.last_seen = entry.index;
    }

    /// `last` is the last entry of the history.
    pub(super) fn finish(self, last: u64) -> Selection {
        match (self.named, self.found) {
            (Some(index), _) => Selection::Named(index),
            (None, Some((selection, _))) => selection,
            (None, None) => self.select(last),
        }
    }

    fn select(&self, index: u64) -> Selection {
        if self.is_open {
            Selection::Ambiguous
        } else if index == self.last_seen {
            Selection::Dated(index)
        } else {
            Selection::AfterGap(index)
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const MINUTE: u64 = 60_000_000;
    const START: u64 = 1_000_000 * MINUTE;

    /// Entry N is written at minute 2N, by a clock with this error in minutes. With `corrects`, an entry from the future
    /// is noticed half a minute later.
    fn select(errors: &[i64], corrects: bool, time: u64) -> Selection {
        let mut corrections = Corrections::default();
        let mut entries = Vec::new();
        let mut next_at = 0;
        for (index, error) in (1..).zip(errors) {
            let true_time = START + 2 * index * MINUTE;
            let clock = true_time.saturating_add_signed(error * MINUTE.cast_signed());
            let at = clock.max(next_at);
            next_at = at + 1;
            if corrects && *error > 0 {
                next_at = true_time + MINUTE / 2;
                corrections.add(index, Timestamp(next_at), Timestamp(at));
            }
            entries.push(Dates {
                previous: index - 1,
                index,
                at: Timestamp(at),
                clock: Timestamp(clock),
                is_restore: true,
            });
        }
        let mut selector = Selector::new(Timestamp(time), Timestamp(0), &corrections, 0);
        entries.into_iter().for_each(|entry| selector.add(entry));
        selector.finish(errors.len() as u64)
    }

    /// A time between the entry `index` and the next.
    fn after(index: u64) -> u64 {
        START + (2 * index + 1) * MINUTE
    }

    fn errors(wrong: i64) -> impl Strategy<Value = Vec<i64>> {
        let errors = prop::collection::vec(prop_oneof![3 => Just(0), 1 => Just(wrong)], 0..20);
        errors.prop_map(|errors| [&[0], &errors[..], &[0]].concat())
    }

    proptest! {
        #[test]
        fn a_time_selects_its_entry_or_is_ambiguous(
            errors in prop_oneof![errors(120), errors(-120)],
            corrects: bool,
        ) {
            for index in 0..=errors.len() as u64 {
                let selection = select(&errors, corrects, after(index));
                let allowed = [Selection::Dated(index), Selection::Ambiguous];
                prop_assert!(allowed.contains(&selection), "{selection:?} after {index}");
            }
        }

        #[test]
        fn after_a_correction_only_the_time_before_a_wrong_entry_is_ambiguous(errors in errors(120)) {
            for index in (0..=errors.len()).filter(|index| errors.get(*index) != Some(&120)) {
                let index = index as u64;
                prop_assert_eq!(select(&errors, true, after(index)), Selection::Dated(index));
            }
        }

        #[test]
        fn an_undo_names_its_restore_whatever_the_clock(errors in errors(1000), corrects: bool, sign in -1i64..=1) {
            let errors = Vec::from_iter(errors.iter().map(|error| error * sign));
            for (index, error) in (1..).zip(&errors) {
                let clock = (START + 2 * index * MINUTE).saturating_add_signed(error * MINUTE.cast_signed());
                prop_assert_eq!(select(&errors, corrects, clock), Selection::Named(index - 1));
            }
        }
    }
}
