//! The recent peak memory of a function's invocations. The next invocation reserves that much before it starts.

use std::sync::atomic::{AtomicUsize, Ordering};

/// An invocation that uses less lowers the peak by this fraction of the difference.
const DECAY_DIVISOR: usize = 8;

#[derive(Debug)]
pub(crate) struct RecentPeak(AtomicUsize);

impl RecentPeak {
    pub(crate) fn new(bytes: usize) -> Self {
        Self(AtomicUsize::new(bytes))
    }

    pub(crate) fn get(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    /// Raises the peak while a call is still running, for calls that start meanwhile.
    pub(super) fn raise(&self, bytes: usize) {
        if bytes > self.get() {
            self.0.fetch_max(bytes, Ordering::Relaxed);
        }
    }

    /// Records the peak of a finished invocation. A higher value applies immediately, and a lower value gradually.
    pub(super) fn record(&self, bytes: usize) {
        let current = self.get();
        let next = match current.checked_sub(bytes) {
            Some(difference) => current - difference.div_ceil(DECAY_DIVISOR),
            None => bytes,
        };
        // Most calls take as much as the one before, so nothing is written and the cache line stays shared.
        if next != current {
            self.0.store(next, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peak_rises_immediately_and_decays_slowly() {
        let peak = RecentPeak::new(100);
        peak.raise(50);
        peak.raise(900);
        assert_eq!(peak.get(), 900);
        peak.record(900);
        peak.record(100);
        assert_eq!(peak.get(), 800);
        for _ in 0..100 {
            peak.record(100);
        }
        assert_eq!(peak.get(), 100);
    }
}
