//! Spreads the closing of sockets over time, so that their clients do not all reconnect at once.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// 500 sockets a second.
const INTERVAL: Duration = Duration::from_millis(2);
const DELAY_MAX: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct RestartPacer {
    next: Mutex<Option<Instant>>,
}

impl RestartPacer {
    /// How long the next socket waits before it is closed.
    pub(super) fn delay(&self, now: Instant) -> Duration {
        let mut next = self.next.lock();
        let delay = next.map_or(Duration::ZERO, |next| next.saturating_duration_since(now));
        if delay >= DELAY_MAX {
            // The period is full, so further sockets are spread evenly over it.
            let fraction = f64::from(getrandom::u32().unwrap_or_default()) / f64::from(u32::MAX);
            return DELAY_MAX.mul_f64(fraction);
        }
        *next = Some(now + delay + INTERVAL);
        delay
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_grow_up_to_the_limit_and_start_again_afterwards() {
        let pacer = RestartPacer::default();
        let now = Instant::now();
        for earlier in 0..5_000 {
            assert_eq!(pacer.delay(now), INTERVAL * earlier);
        }
        for _ in 0..5_000 {
            assert!(pacer.delay(now) <= DELAY_MAX);
        }
        assert_eq!(pacer.delay(now + DELAY_MAX), Duration::ZERO);
    }
}
