//! The shards that this process holds in one namespace, from their claim to their release.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use orama_proto::durable_objects::Shard;
use tokio::sync::watch;

use super::confirm::TABLE_MAX_AGE;

/// A handover stops waiting for leases after this long. Objects get five seconds, and then settle their last commit.
pub(super) const STOP_TIMEOUT: Duration = Duration::from_secs(8);

/// A shard only moves forward through these phases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Owned,
    Stopping,
    Lost,
}

/// One claim of this process. Every reference outside [`Holdings`] is a lease.
pub(super) struct HeldShard {
    pub(super) token: i64,
    /// The number of its [watched leases](super::WatchedLease).
    pub(super) watchers: AtomicUsize,
    phase: watch::Sender<Phase>,
}

impl HeldShard {
    pub(super) fn is_stopping(&self) -> bool {
        *self.phase.borrow() >= Phase::Stopping
    }

    pub(super) fn is_lost(&self) -> bool {
        *self.phase.borrow() == Phase::Lost
    }

    pub(super) fn advance(&self, to: Phase) {
        self.phase.send_if_modified(|phase| {
            let is_later = to > *phase;
            *phase = to.max(*phase);
            is_later
        });
    }

    pub(super) async fn reached(&self, wanted: Phase) {
        let mut phases = self.phase.subscribe();
        // This cannot fail, because `self` has the sender.
        let _ = phases.wait_for(|phase| *phase >= wanted).await;
    }
}

/// Why a shard is handed over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HandoverReason {
    /// This node is draining or stopping.
    Drain,
    /// This node is no longer a replica.
    Moved,
    /// The preferred node has returned.
    Rebalance,
    /// The namespace's objects have not been used for a long time.
    Idle,
}

struct Holding {
    held: Arc<HeldShard>,
    claimed_at: Instant,
    handover: Option<(HandoverReason, Instant)>,
}

/// The shards that ended since the last [`Holdings::collect_ended`].
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Ended {
    pub(super) handed_over: Vec<HandoverReason>,
    pub(super) lost: u64,
}

#[derive(Default)]
pub(super) struct Holdings {
    held: BTreeMap<Shard, Holding>,
    /// Tokens that this process no longer uses, and that rows may still have.
    unreleased: BTreeMap<Shard, i64>,
    /// When shards were given up for their preferred node.
    offered_at: BTreeMap<Shard, Instant>,
    /// Lost shards that were claimed again before they were collected.
    replaced: u64,
    is_closed: bool,
}

impl Holdings {
    /// A shard that is owned or being handed over.
    pub(super) fn get(&self, shard: Shard) -> Option<&Arc<HeldShard>> {
        let held = &self.held.get(&shard)?.held;
        (!held.is_lost()).then_some(held)
    }

    pub(super) fn count(&self) -> usize {
        self.held.len()
    }

    pub(super) fn tokens(&self) -> Vec<(Shard, i64)> {
        let all = self.held.iter();
        all.map(|(shard, it)| (*shard, it.held.token)).collect()
    }

    /// Adds a committed claim. Returns `None` if the namespace was closed meanwhile.
    pub(super) fn insert(
        &mut self,
        shard: Shard,
        token: i64,
        now: Instant,
    ) -> Option<Arc<HeldShard>> {
        if self.is_closed {
            return None;
        }
        let held = Arc::new(HeldShard {
            token,
            watchers: AtomicUsize::new(0),
            phase: watch::Sender::new(Phase::Owned),
        });
        let holding = Holding {
            held: Arc::clone(&held),
            claimed_at: now,
            handover: None,
        };
        if let Some(former) = self.held.insert(shard, holding) {
            former.held.advance(Phase::Lost);
            self.replaced += 1;
        }
        self.unreleased.remove(&shard);
        Some(held)
    }

    /// Marks a shard as lost, unless it has been claimed again with another token.
    pub(super) fn lose(&self, shard: Shard, token: i64) {
        if let Some(held) = self.get(shard).filter(|held| held.token == token) {
            held.advance(Phase::Lost);
        }
    }

    pub(super) fn lose_all(&self) {
        for holding in self.held.values() {
            holding.held.advance(Phase::Lost);
        }
    }

    /// The shards that have a watched lease.
    pub(super) fn watched(&self) -> impl Iterator<Item = &HeldShard> {
        let all = self.held.values().map(|holding| &*holding.held);
        all.filter(|held| held.watchers.load(Ordering::Relaxed) > 0)
    }

    /// Loses all shards, and accepts no more claims.
    pub(super) fn close(&mut self) {
        self.is_closed = true;
        self.lose_all();
    }

    /// Starts the handover of each owned shard for which `reason` returns one. It gets the age of the claim.
    pub(super) fn start_handovers(
        &mut self,
        now: Instant,
        reason: impl Fn(Shard, Duration) -> Option<HandoverReason>,
    ) {
        for (shard, holding) in &mut self.held {
            let age = now.saturating_duration_since(holding.claimed_at);
            if !holding.held.is_stopping()
                && let Some(reason) = reason(*shard, age)
            {
                holding.handover = Some((reason, now));
                holding.held.advance(Phase::Stopping);
            }
        }
    }

    /// Removes the shards that are lost, or whose handover has no lease left to wait for, and queues their release.
    pub(super) fn collect_ended(&mut self, now: Instant) -> Ended {
        let mut ended = Ended {
            handed_over: Vec::new(),
            lost: std::mem::take(&mut self.replaced),
        };
        self.held.retain(|shard, holding| {
            match holding.handover {
                _ if holding.held.is_lost() => ended.lost += 1,
                // A first lease is only created under the lock of `self`, so the count cannot rise from one.
                Some((reason, _)) if Arc::strong_count(&holding.held) == 1 => {
                    ended.handed_over.push(reason);
                }
                Some((_, since)) if now >= since + STOP_TIMEOUT => ended.lost += 1,
                _ => return true,
            }
            holding.held.advance(Phase::Lost);
            self.unreleased.insert(*shard, holding.held.token);
            if matches!(holding.handover, Some((HandoverReason::Rebalance, _))) {
                self.offered_at.insert(*shard, now);
            }
            false
        });
        ended
    }

    /// Whether a shard is left for its preferred node. Callers with a cached table still send its calls here.
    pub(super) fn is_offered(&self, shard: Shard, now: Instant) -> bool {
        let offered_at = self.offered_at.get(&shard);
        offered_at.is_some_and(|at| now < *at + TABLE_MAX_AGE)
    }

    pub(super) fn queue_release(&mut self, shard: Shard, token: i64) {
        self.unreleased.entry(shard).or_insert(token);
    }

    pub(super) fn unreleased(&self) -> Vec<(Shard, i64)> {
        let all = self.unreleased.iter();
        all.map(|(shard, token)| (*shard, *token)).collect()
    }

    pub(super) fn released(&mut self, tokens: &[(Shard, i64)], now: Instant) {
        for (shard, token) in tokens {
            if self.unreleased.get(shard) != Some(token) {
                continue;
            }
            self.unreleased.remove(shard);
            // Cached tables name this node until the release, so the offer counts from now.
            if self.is_offered(*shard, now) {
                self.offered_at.insert(*shard, now);
            }
        }
    }

    pub(super) fn has_leases(&self) -> bool {
        let mut all = self.held.values();
        all.any(|holding| Arc::strong_count(&holding.held) > 1)
    }

    pub(super) fn has_stopping_shards(&self) -> bool {
        self.held.values().any(|it| it.held.is_stopping())
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHARD: Shard = Shard(7);

    #[test]
    fn a_handover_releases_the_row_only_after_the_last_lease() {
        let now = Instant::now();
        let mut holdings = Holdings::default();
        let lease = holdings.insert(SHARD, 11, now).unwrap();
        holdings.start_handovers(now, |_, _| Some(HandoverReason::Rebalance));
        assert!(lease.is_stopping() && !lease.is_lost());
        assert_eq!(holdings.collect_ended(now), Ended::default());
        assert!(holdings.unreleased().is_empty());

        drop(lease);
        let ended = holdings.collect_ended(now);
        assert_eq!(ended.handed_over, [HandoverReason::Rebalance]);
        assert_eq!(holdings.unreleased(), [(SHARD, 11)]);
        holdings.released(&[(SHARD, 11)], now);
        assert!(holdings.unreleased().is_empty());
        assert!(holdings.is_offered(SHARD, now));
        assert!(!holdings.is_offered(SHARD, now + TABLE_MAX_AGE));
    }

    #[test]
    fn a_lease_that_outlasts_its_handover_is_lost() {
        let now = Instant::now();
        let mut holdings = Holdings::default();
        let lease = holdings.insert(SHARD, 11, now).unwrap();
        holdings.start_handovers(now, |_, _| Some(HandoverReason::Drain));
        assert_eq!(holdings.collect_ended(now + STOP_TIMEOUT).lost, 1);
        assert!(lease.is_lost());
        assert_eq!(holdings.unreleased(), [(SHARD, 11)]);
    }

    #[test]
    fn news_about_a_former_token_does_not_affect_a_new_claim() {
        let now = Instant::now();
        let mut holdings = Holdings::default();
        let former = holdings.insert(SHARD, 11, now).unwrap();
        holdings.lose(SHARD, 11);
        assert!(holdings.get(SHARD).is_none());
        holdings.collect_ended(now);

        let current = holdings.insert(SHARD, 12, now).unwrap();
        holdings.lose(SHARD, 11);
        assert!(former.is_lost() && !current.is_stopping());
        assert!(holdings.unreleased().is_empty());
    }

    #[test]
    fn a_closed_namespace_loses_its_shards_and_takes_no_claim() {
        let now = Instant::now();
        let mut holdings = Holdings::default();
        let lease = holdings.insert(SHARD, 11, now).unwrap();
        holdings.close();
        assert!(lease.is_lost());
        assert!(holdings.insert(SHARD, 12, now).is_none());
    }
}
