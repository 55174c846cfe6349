//! Decides when this node closes HTTP keep-alive connections, so that the load balancer moves clients to other nodes.

use std::sync::atomic::{AtomicU32, Ordering};

/// The CPU utilization, in percent, at which a node starts closing connections.
pub(super) const BUSY_PERCENT: u32 = 70;
/// A peer is much less busy when its utilization is below this percentage of this node's.
const MUCH_LESS_PERCENT: u32 = 60;
/// The number of report rounds (2 s) that the imbalance must last.
const SUSTAINED_ROUNDS: u32 = 8;
/// A round in which invocations have yielded counts this often, because their clients are already being slowed down.
const YIELDED_ROUND_WEIGHT: u32 = 3;
/// Connections that are closed in one round: 20 a second.
const CLOSED_PER_ROUND: u32 = 5;

#[derive(Default)]
pub(super) struct Rebalancer {
    busier_rounds: AtomicU32,
    /// Connections that may still be closed in this round.
    allowance: AtomicU32,
}

impl Rebalancer {
    /// Begins a round, given the utilization of this node and of its least busy peer, and whether invocations have
    /// yielded to the data of workers.
    pub(super) fn round(
        &self,
        local_percent: u8,
        lowest_peer_percent: Option<u8>,
        has_yielded: bool,
    ) {
        let local_percent = u32::from(local_percent);
        let is_much_less_busy =
            |peer: u8| u32::from(peer) * 100 < local_percent * MUCH_LESS_PERCENT;
        let earlier = self.busier_rounds.load(Ordering::Relaxed);
        let rounds = if local_percent < BUSY_PERCENT {
            0
        } else if has_yielded {
            earlier.saturating_add(YIELDED_ROUND_WEIGHT)
        } else if lowest_peer_percent.is_some_and(is_much_less_busy) {
            earlier.saturating_add(1)
        } else {
            0
        };
        self.busier_rounds.store(rounds, Ordering::Relaxed);
        let allowance = u32::from(rounds > SUSTAINED_ROUNDS) * CLOSED_PER_ROUND;
        self.allowance.store(allowance, Ordering::Relaxed);
    }

    /// Whether one more connection is to be closed now.
    pub(super) fn take(&self) -> bool {
        let decrement = |left: u32| left.checked_sub(1);
        self.allowance
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, decrement)
            .is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the connections closed over `rounds` rounds of 100 responses each.
    fn closed(
        rebalancer: &Rebalancer,
        rounds: u32,
        local_percent: u8,
        lowest_peer_percent: Option<u8>,
    ) -> u32 {
        let round = |_| {
            rebalancer.round(local_percent, lowest_peer_percent, false);
            (0..100).map(|_| u32::from(rebalancer.take())).sum::<u32>()
        };
        (0..rounds).map(round).sum()
    }

    #[test]
    fn a_node_that_stays_much_busier_closes_at_a_bounded_rate() {
        let node = Rebalancer::default();
        assert_eq!(closed(&node, SUSTAINED_ROUNDS, 100, Some(5)), 0);
        assert_eq!(closed(&node, 4, 100, Some(5)), 4 * CLOSED_PER_ROUND);
        assert_eq!(closed(&node, 1, 100, Some(80)), 0);
        assert_eq!(closed(&node, SUSTAINED_ROUNDS, 100, Some(5)), 0);
    }

    #[test]
    fn a_member_that_keeps_yielding_closes_although_its_peers_are_busy() {
        let member = Rebalancer::default();
        for _ in 0..3 {
            assert!(!member.take());
            member.round(85, Some(95), true);
        }
        assert!(member.take());
    }

    #[test]
    fn a_node_with_spare_cpu_or_without_peers_closes_nothing() {
        assert_eq!(closed(&Rebalancer::default(), 100, 60, Some(0)), 0);
        assert_eq!(closed(&Rebalancer::default(), 100, 100, None), 0);
    }
}
