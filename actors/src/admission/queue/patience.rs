//! How long the clients of a function wait before they disconnect.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// So many clients must give up before the order changes. A single closed browser tab proves nothing.
const GIVE_UPS_MIN: u32 = 3;
/// For how long a disconnect is remembered, besides twice the patience.
const MEMORY: Duration = Duration::from_secs(5);
/// The highest age from which a waiter is at risk, so that one very patient client does not hide the others.
const AT_RISK_MAX: Duration = Duration::from_millis(250);

/// The recent disconnects of a function's waiting clients.
#[derive(Default)]
pub(crate) struct Patience(Mutex<Option<GiveUps>>);

#[derive(Clone, Copy)]
struct GiveUps {
    count: u32,
    last_at: Instant,
    /// The greatest recent age at which a client gave up.
    longest: Duration,
    longest_at: Instant,
}

impl GiveUps {
    fn is_recent(&self, at: Instant, now: Instant) -> bool {
        now.saturating_duration_since(at) < MEMORY + 2 * self.longest
    }
}

impl Patience {
    /// The patience of clients that have just given up at this age.
    #[cfg(test)]
    pub(crate) fn of(age: Duration) -> std::sync::Arc<Self> {
        let patience = Self::default();
        for _ in 0..GIVE_UPS_MIN {
            patience.gave_up(age, Instant::now());
        }
        patience.into()
    }

    /// Records that a client disconnected after waiting for `age`.
    pub(crate) fn gave_up(&self, age: Duration, now: Instant) {
        let mut state = self.0.lock();
        let mut next = GiveUps {
            count: 1,
            last_at: now,
            longest: age,
            longest_at: now,
        };
        if let Some(earlier) = *state
            && earlier.is_recent(earlier.last_at, now)
        {
            next.count = earlier.count.saturating_add(1);
            if earlier.longest > age && earlier.is_recent(earlier.longest_at, now) {
                next.longest = earlier.longest;
                next.longest_at = earlier.longest_at;
            }
        }
        *state = Some(next);
    }

    fn recent(&self, now: Instant) -> Option<GiveUps> {
        self.0
            .lock()
            .filter(|seen| seen.count >= GIVE_UPS_MIN && seen.is_recent(seen.last_at, now))
    }

    /// Whether clients are giving up.
    pub(crate) fn is_exceeded(&self, now: Instant) -> bool {
        self.recent(now).is_some()
    }

    /// Whether a client that has waited for `age` is likely to leave before its response. A client that has outlasted
    /// the others by half has proved to be patient.
    pub(crate) fn is_at_risk(&self, age: Duration, now: Instant) -> bool {
        let Some(seen) = self.recent(now) else {
            return false;
        };
        let from = (seen.longest / 4).min(AT_RISK_MAX);
        let until = seen.longest * 3 / 2;
        (from..until).contains(&age)
    }
}
