//! Dates a history's entries, so that one from a clock that was ahead does not push all later ones into the future.

use std::fs;
use std::time::Duration;

use orama_proto::Timestamp;
use orama_proto::clock::{self, Confidence};
use orama_proto::limits::CLOCK_SKEW_MAX_MS;

use super::super::segment;
use super::super::selection::is_beyond_skew;
use super::{Base, CORRECTIONS, Store};

const SKEW: Duration = Duration::from_millis(CLOCK_SKEW_MAX_MS);

impl Store {
    /// The time of the next entry, whose leader had this clock. `confidence` is that of this node's clock.
    pub(super) fn date(
        &mut self,
        index: u64,
        clock: Timestamp,
        confidence: Confidence,
    ) -> Timestamp {
        if confidence == Confidence::Behind {
            self.corrections.add_undated(index, index);
            self.corrections_unwritten = self.is_recording();
            return self.next_at.max(clock);
        }
        if self.unsettled.is_some() && confidence == Confidence::Settled {
            self.check_dates(Timestamp::now());
        }
        if is_beyond_skew(self.next_at, clock) {
            // The leader's clock may be behind instead, so this node's must agree.
            let now = Timestamp::now();
            if is_beyond_skew(self.next_at, now) {
                self.correct(clock.max(now.minus(SKEW)));
            }
        }
        if confidence == Confidence::MaybeAhead {
            let first = self.unsettled.map_or(index, |(first, _)| first);
            self.unsettled = Some((first, Timestamp::now()));
        }
        self.next_at.max(clock)
    }

    /// Corrects the history if it ends far after `now` or the clock was set back, and reviews the earlier corrections.
    pub(in super::super) fn check_dates(&mut self, now: Timestamp) {
        let confidence = clock::confidence();
        if confidence == Confidence::Behind {
            return;
        }
        let before = self.corrections.clone();
        let previous = self.checked_at.replace(now);
        if let Some(dated) = self.corrections.review(previous, now) {
            self.next_at = self.next_at.max(dated);
        }
        let unsettled = self.unsettled.take();
        let was_set_back = unsettled.is_some_and(|(_, reading)| is_beyond_skew(reading, now));
        match unsettled {
            Some((first, _)) if was_set_back => self.corrections.add_undated(first, self.last),
            Some((first, _)) if confidence == Confidence::MaybeAhead => {
                self.unsettled = Some((first, now))
            }
            _ => {}
        }
        if was_set_back || !is_beyond_skew(self.next_at, now) {
            self.corrections.end_undated(now);
        }
        self.corrections_unwritten |= self.is_recording() && self.corrections != before;
        if self.next_at.is_far_ahead_of(now) || (was_set_back && self.next_at > now) {
            self.correct(now);
        }
    }

    fn correct(&mut self, now: Timestamp) {
        self.corrections.add(self.last, now, self.next_at);
        self.corrections_unwritten = self.is_recording();
        self.next_at = now;
        self.last_base_at = self.last_base_at.min(now);
    }

    pub(super) fn load_corrections(&mut self) {
        let bytes = fs::read(self.dir.join(CORRECTIONS)).unwrap_or_default();
        self.corrections = segment::read(&mut &bytes[..]).unwrap_or_default();
        let first = self.bases.first().map_or(0, |base| base.index);
        self.corrections.keep_between(first, self.last);
        self.next_at = self.corrections.at_end(self.last).unwrap_or(self.next_at);
        self.last_base_at = self.last_base_at.min(self.next_at);
    }

    /// The time from which the database was as in this base copy.
    pub(in super::super) fn since_of(&self, base: &Base) -> Timestamp {
        let bound = self.corrections.bound(base.index);
        bound.map_or(base.since, |bound| bound.min(base.since))
    }
}
