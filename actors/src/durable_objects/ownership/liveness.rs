//! Tracks how long each member has been responsive or unresponsive.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use orama_proto::NodeId;

use super::policy::Link;

/// A longer gap between observations means that this process was suspended, so a silent member may not be at fault.
pub(super) const GAP_MAX: Duration = Duration::from_secs(1);

pub(super) struct Liveness {
    /// Whether each member responds, and since when.
    members: BTreeMap<NodeId, (bool, Instant)>,
    observed_at: Instant,
}

impl Liveness {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            members: BTreeMap::new(),
            observed_at: now,
        }
    }

    /// Records whether each member responds now.
    pub(super) fn observe(&mut self, members: &[(NodeId, bool)], now: Instant) {
        let was_suspended = self.has_gap(now);
        let states = members.iter().map(|&(node, is_up)| {
            let since = match self.members.get(&node) {
                Some(&(was_up, since)) if was_up == is_up && (is_up || !was_suspended) => since,
                _ => now,
            };
            (node, (is_up, since))
        });
        self.members = states.collect();
        self.observed_at = now;
    }

    pub(super) fn link(&self, node: NodeId, now: Instant) -> Link {
        match self.members.get(&node) {
            Some(&(true, since)) => Link::Up(now.saturating_duration_since(since)),
            Some(&(false, since)) if !self.has_gap(now) => {
                Link::Down(now.saturating_duration_since(since))
            }
            _ => Link::Down(Duration::ZERO),
        }
    }

    fn has_gap(&self, now: Instant) -> bool {
        now > self.observed_at + GAP_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_for_which_this_process_was_suspended_is_not_held_against_a_member() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let members = [(NodeId(1), false), (NodeId(2), true)];
        let mut liveness = Liveness::new(start);
        for second in 0..=2 {
            liveness.observe(&members, at(second));
        }
        let two_seconds = Duration::from_secs(2);
        assert_eq!(liveness.link(NodeId(1), at(2)), Link::Down(two_seconds));

        assert_eq!(liveness.link(NodeId(1), at(60)), Link::Down(Duration::ZERO));
        liveness.observe(&members, at(60));
        assert_eq!(liveness.link(NodeId(1), at(60)), Link::Down(Duration::ZERO));
        assert_eq!(liveness.link(NodeId(2), at(60)), Link::Up(at(60) - start));
    }
}
