//! Decides when Durable Objects count as long-running.
//!
//! An object lives for many events, so the number of its slices says nothing. And a tenant could spread its work over
//! many objects. So all objects of a namespace on one thread need the slow lane while together they keep it busy.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use orama_proto::Namespace;
use parking_lot::Mutex;

use super::slices::FREE_SLICES;
use super::ticker::TICK_INTERVAL;

/// The time after which one slice is forgotten. Objects that use less than a quarter of the thread stay out of the lane.
const FORGOTTEN_AFTER: Duration = TICK_INTERVAL.saturating_mul(4);
/// The most slices that are remembered.
const SLICES_MAX: u32 = 16;

/// The recent slices of one namespace's objects on one thread, as the time when all of them are forgotten.
#[derive(Debug)]
pub(super) struct RecentSlices(Mutex<Instant>);

impl RecentSlices {
    pub(super) fn count(&self, now: Instant) {
        let mut forgotten_at = self.0.lock();
        let later = now.max(*forgotten_at) + FORGOTTEN_AFTER;
        *forgotten_at = later.min(now + FORGOTTEN_AFTER * SLICES_MAX);
    }

    pub(super) fn are_many(&self, now: Instant) -> bool {
        *self.0.lock() > now + FORGOTTEN_AFTER * FREE_SLICES
    }
}

/// The [`RecentSlices`] of the namespaces that have objects on a thread.
#[derive(Debug, Default)]
pub(super) struct SlicesByNamespace(Mutex<HashMap<Namespace, Weak<RecentSlices>>>);

impl SlicesByNamespace {
    pub(super) fn get(&self, namespace: &Namespace) -> Arc<RecentSlices> {
        let mut namespaces = self.0.lock();
        if let Some(slices) = namespaces.get(namespace).and_then(Weak::upgrade) {
            return slices;
        }
        namespaces.retain(|_, slices| slices.strong_count() > 0);
        let slices = Arc::new(RecentSlices(Mutex::new(Instant::now())));
        namespaces.insert(namespace.clone(), Arc::downgrade(&slices));
        slices
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_of_a_namespace_enter_the_slow_lane_together_and_leave_it_after_a_rest() {
        let thread = SlicesByNamespace::default();
        let [first, second, other] =
            ["busy", "busy", "other"].map(|name| thread.get(&Namespace::parse(name).unwrap()));
        let mut now = Instant::now();
        for tick in 0..1000 {
            now += TICK_INTERVAL;
            if tick % 5 == 0 {
                other.count(now);
            } else {
                first.count(now);
            }
            assert!(!other.are_many(now));
        }
        assert!(second.are_many(now));
        assert!(!second.are_many(now + FORGOTTEN_AFTER * SLICES_MAX));
    }
}
