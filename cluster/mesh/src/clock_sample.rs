//! A peer's clock, as the last probe has read it.

use std::time::Instant;

use orama_proto::Timestamp;

/// This machine's clock at an instant.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reading {
    pub(super) at: Instant,
    clock: Timestamp,
}

impl Reading {
    pub(super) fn now() -> Self {
        Self {
            at: Instant::now(),
            clock: Timestamp::of_machine(),
        }
    }

    fn has_jumped_since(self, earlier: Self) -> bool {
        let expected = run(earlier.clock, earlier.at, self.at);
        self.clock.is_far_ahead_of(expected) || expected.is_far_ahead_of(self.clock)
    }
}

/// What a clock shows at `to`, if it has run since `from`.
fn run(clock: Timestamp, from: Instant, to: Instant) -> Timestamp {
    let passed = to.saturating_duration_since(from).as_micros() as u64;
    Timestamp(clock.0.saturating_add(passed))
}

#[derive(Debug, Clone, Copy)]
pub(super) struct ClockSample {
    sent: Reading,
    /// The middle of the round trip.
    at: Instant,
    peer: Timestamp,
}

impl ClockSample {
    /// `None` if this machine's clock has jumped during the probe.
    pub(super) fn new(sent: Reading, peer: Timestamp, received: Reading) -> Option<Self> {
        let at = sent.at + received.at.saturating_duration_since(sent.at) / 2;
        (!received.has_jumped_since(sent)).then_some(Self { sent, at, peer })
    }

    /// How far the peer is ahead. That is unknown after this machine's clock was corrected towards the `trusted` time:
    /// the peer's may have been corrected too, and its old reading would bring the wrong time back.
    pub(super) fn ahead_ms(self, now: Reading, trusted: Option<Timestamp>) -> Option<i64> {
        let peer = run(self.peer, self.at, now.at).0;
        let is_closer =
            |trusted: Timestamp| now.clock.0.abs_diff(trusted.0) < peer.abs_diff(trusted.0);
        let is_outdated = now.has_jumped_since(self.sent) && trusted.is_some_and(is_closer);
        (!is_outdated).then(|| peer.wrapping_sub(now.clock.0).cast_signed() / 1_000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: i64 = 3_600_000;

    /// Each argument is a clock's error in hours.
    fn ahead_hours(own_before: i64, peer: i64, own_now: i64) -> Option<i64> {
        let at = Instant::now();
        let time = |error: i64| Timestamp(((1_000 + error) * HOUR_MS * 1_000).cast_unsigned());
        let reading = |error| Reading {
            at,
            clock: time(error),
        };
        let sample = ClockSample::new(reading(own_before), time(peer), reading(own_before))?;
        let ahead_ms = sample.ahead_ms(reading(own_now), Some(time(0)))?;
        Some(ahead_ms / HOUR_MS)
    }

    #[test]
    fn a_jump_shows_at_once_and_a_correction_waits_for_the_next_probe() {
        for error in [2, -2] {
            assert_eq!(ahead_hours(0, 0, error), Some(-error));
            assert_eq!(ahead_hours(0, error, 0), Some(error));
            assert_eq!(ahead_hours(error, 0, 0), Some(0));
            assert_eq!(ahead_hours(error, error, 0), None);
        }
    }
}
