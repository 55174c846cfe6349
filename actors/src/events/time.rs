//! Arithmetic on due times, which follow the wall clock.

use std::time::Duration;

use orama_proto::Timestamp;

/// A recorded time that is further in the future than this was read from a wrong clock.
pub(super) const CLOCK_ERROR_MIN: Duration = Duration::from_secs(30);

/// The time `pause` after `now`.
pub(super) fn after(now: Timestamp, pause: Duration) -> Timestamp {
    let pause = u64::try_from(pause.as_micros()).unwrap_or(u64::MAX);
    Timestamp(now.0.saturating_add(pause))
}

/// Whether `at` was read from a clock that was ahead.
pub(super) fn is_ahead(at: Timestamp, now: Timestamp) -> bool {
    at.0.saturating_sub(now.0) > CLOCK_ERROR_MIN.as_micros() as u64
}
