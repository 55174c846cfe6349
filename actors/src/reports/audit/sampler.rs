//! Admits the first records of each kind in every minute, and counts the rest.

use std::collections::HashMap;
use std::time::{Duration, Instant};

const WINDOW: Duration = Duration::from_secs(60);

/// The table is bounded, because kinds consist of existing namespaces, keys and actions, and idle kinds are evicted.
pub(super) struct Sampler {
    window_start: Instant,
    kinds: HashMap<String, Counts>,
}

#[derive(Default)]
struct Counts {
    /// In this window.
    admitted: u32,
    /// Since the last record that was admitted.
    omitted: u64,
}

impl Sampler {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            window_start: now,
            kinds: HashMap::new(),
        }
    }

    /// If the record is admitted, returns how many of its kind were omitted before it.
    pub(super) fn admit(&mut self, kind: &str, per_minute: u32, now: Instant) -> Option<u64> {
        if now.duration_since(self.window_start) >= WINDOW {
            self.window_start = now;
            self.kinds
                .retain(|_, counts| std::mem::take(&mut counts.admitted) > 0 && counts.omitted > 0);
        }
        let counts = self.kinds.entry(kind.to_owned()).or_default();
        if counts.admitted >= per_minute {
            counts.omitted += 1;
            return None;
        }
        counts.admitted += 1;
        Some(std::mem::take(&mut counts.omitted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn omitted_count_is_reported_next_minute_and_idle_kinds_are_evicted() {
        let start = Instant::now();
        let mut sampler = Sampler::new(start);
        let mut admit = |kind, secs| sampler.admit(kind, 2, start + Duration::from_secs(secs));
        let flood = [0, 1, 2, 59, 60, 61, 62].map(|secs| admit("flood", secs));
        assert_eq!(
            flood,
            [Some(0), Some(0), None, None, Some(2), Some(0), None]
        );
        assert_eq!([63, 120, 180].map(|at| admit("other", at)), [Some(0); 3]);
        assert_eq!(sampler.kinds.len(), 1);
    }
}
