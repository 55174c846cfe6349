//! Carries the limits on chains of messages and calls through objects.
//!
//! An event's first turn has the depth of its caller, and an alarm starts a new chain. The host cannot tell which event
//! a later turn belongs to, so that has the smallest depth of the events whose callers wait for a reply. Without such an
//! event, it has the smallest depth since the object was last idle, so a call back does not deepen the timer that caused
//! it. A loop therefore ends unless other callers or timers keep its object busy. With the largest depth, concurrent
//! chains would deepen each other until harmless messages were rejected.

use orama_proto::invocation::Lineage;
use serde::{Deserialize, Serialize};

/// The part of a [`Lineage`] that passes through an object. The call to the object itself does not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Depth {
    pub(crate) triggers: u8,
    pub(crate) calls: u8,
}

impl Depth {
    pub(crate) fn of(lineage: &Lineage) -> Self {
        Self {
            triggers: lineage.trigger_depth,
            calls: lineage.call_depth,
        }
    }

    pub(super) fn apply_to(self, lineage: &mut Lineage) {
        lineage.trigger_depth = self.triggers;
        lineage.call_depth = self.calls;
    }

    /// The smallest of each count, or `None` if there are no depths.
    pub(super) fn smallest(mut depths: impl Iterator<Item = Self>) -> Option<Self> {
        let mut smallest = depths.next()?;
        // This runs after each turn, and most depths are zero.
        while smallest != Self::default()
            && let Some(depth) = depths.next()
        {
            smallest.triggers = smallest.triggers.min(depth.triggers);
            smallest.calls = smallest.calls.min(depth.calls);
        }
        Some(smallest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_chains_do_not_deepen_each_other() {
        let depth = |triggers, calls| Depth { triggers, calls };
        let running = [depth(4, 1), depth(2, 7), depth(3, 3)];
        assert_eq!(Depth::smallest(running.into_iter()), Some(depth(2, 1)));
        assert_eq!(Depth::smallest(std::iter::empty()), None);
    }
}
