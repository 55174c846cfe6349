//! Delays between retries.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};

/// Delays that double up to a maximum, and never run out. The caller decides when to give up.
#[derive(Debug)]
pub struct Backoff {
    delays: ExponentialBackoff,
    max: Duration,
}

impl Backoff {
    pub fn new(first: Duration, max: Duration) -> Self {
        let delays = ExponentialBuilder::new()
            .with_min_delay(first)
            .with_max_delay(max)
            .without_max_times()
            .build();
        Self { delays, max }
    }

    pub fn next_delay(&mut self) -> Duration {
        // The library does not limit its first delay.
        self.delays.next().unwrap_or(self.max).min(self.max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn millis(first: u64, max: u64) -> Vec<f64> {
        let mut backoff = Backoff::new(Duration::from_millis(first), Duration::from_millis(max));
        let delays = (0..200).map(|_| backoff.next_delay().as_secs_f64());
        delays.map(|secs| (secs * 1000.0).round()).collect()
    }

    #[test]
    fn delays_double_and_stay_at_the_maximum() {
        let delays = millis(10, 50);
        assert_eq!(delays[..3], [10.0, 20.0, 40.0]);
        assert_eq!(delays[3..], [50.0; 197]);
        assert_eq!(millis(80, 50), [50.0; 200]);
    }
}
