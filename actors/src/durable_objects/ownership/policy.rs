//! Decides who should own a shard, as a pure function of what one node knows.

use std::cmp::Reverse;
use std::time::Duration;

use orama_proto::NodeId;
use orama_proto::durable_objects::Shard;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::holdings::HandoverReason;

/// An owner that has not responded for this long may be replaced.
pub(super) const GONE_AFTER: Duration = Duration::from_secs(3);
/// A node gets its shards back when it has been responsive and warm for this long.
pub(super) const STABLE_AFTER: Duration = Duration::from_secs(30);
/// For this long after a node has declined a free shard, calls try the other replicas first.
pub(super) const DECLINE_TTL: Duration = Duration::from_secs(3);

/// Whether a replica should own shards, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Readiness {
    Active,
    /// The member is warming up, drained or leaving, or its clock is wrong.
    Draining,
    /// The process is stopping. Only that process knows this.
    Stopping,
    /// It is this node, and its replica is unusable.
    Unable,
}

/// Whether a node responds, and for how long that has been so.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Link {
    Up(Duration),
    Down(Duration),
}

impl Link {
    /// The link of this node to itself.
    pub(super) const OWN: Self = Self::Up(Duration::MAX);

    fn up_for(self) -> Option<Duration> {
        match self {
            Self::Up(time) => Some(time),
            Self::Down(_) => None,
        }
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Replica {
    pub(super) node: NodeId,
    pub(super) readiness: Readiness,
    pub(super) link: Link,
    /// The time since its start-up warm-up has ended.
    pub(super) warm_for: Duration,
}

/// Why a shard may be claimed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ClaimReason {
    /// It has no row, or the row was released.
    Free,
    /// The row is of this node's earlier process, or of a claim that this process gave up.
    Abandoned,
    /// Its owner is no longer a replica.
    Moved,
    /// Its owner does not respond.
    Failover,
}

/// What this node does when it is asked for a shard that it does not hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Decision {
    Claim(ClaimReason),
    /// The row names this node, which should not own the shard. No other node claims it before it is released.
    Release,
    /// The owner does not respond, but may not be replaced yet.
    Wait,
    Decline,
}

/// Where a call goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Destination {
    Node(NodeId),
    /// The owner does not respond, but may not be replaced yet.
    Wait,
    Nowhere,
}

enum Occupancy {
    Owned(NodeId),
    Silent,
    Vacant(ClaimReason),
}

/// The replicas of a namespace's data group, as the node `me` sees them. It need not be one of them.
#[derive(Debug, Clone)]
pub(super) struct View {
    pub(super) me: NodeId,
    /// Differs between namespaces, so that their shards spread differently.
    pub(super) seed: u64,
    pub(super) replicas: Vec<Replica>,
}

impl View {
    /// The node that should own a shard, by rendezvous hashing.
    pub(super) fn preferred(&self, shard: Shard) -> Option<NodeId> {
        let nodes = self.candidates().map(|replica| replica.node);
        nodes.max_by_key(|node| self.weight(shard, *node))
    }

    /// Decides about a shard whose row names `owner`. Any candidate may claim, not only the preferred node, because a
    /// caller may know that the preferred node has declined.
    pub(super) fn decide(&self, owner: Option<NodeId>) -> Decision {
        if !self.is_candidate() {
            return if owner == Some(self.me) {
                Decision::Release
            } else {
                Decision::Decline
            };
        }
        match self.occupancy(owner) {
            Occupancy::Owned(node) if node == self.me => Decision::Claim(ClaimReason::Abandoned),
            Occupancy::Owned(_) => Decision::Decline,
            Occupancy::Silent => Decision::Wait,
            Occupancy::Vacant(reason) => Decision::Claim(reason),
        }
    }

    /// Where a call goes if the shard's row names `owner`. `declined_ago` tells when a node last declined the shard.
    pub(super) fn destination(
        &self,
        shard: Shard,
        owner: Option<NodeId>,
        declined_ago: impl Fn(NodeId) -> Option<Duration>,
    ) -> Destination {
        match self.occupancy(owner) {
            Occupancy::Owned(node) => Destination::Node(node),
            Occupancy::Silent => Destination::Wait,
            Occupancy::Vacant(_) => {
                // Less ready replicas are tried too, because they may not see the ones that have declined.
                let best = self.able().max_by_key(|replica| {
                    let ago = declined_ago(replica.node).unwrap_or(DECLINE_TTL);
                    let weight = self.weight(shard, replica.node);
                    (ago.min(DECLINE_TTL), Reverse(replica.readiness), weight)
                });
                best.map_or(Destination::Nowhere, |it| Destination::Node(it.node))
            }
        }
    }

    /// Whether this node should hand over a shard that it claimed `age` ago.
    pub(super) fn handover(&self, shard: Shard, age: Duration) -> Option<HandoverReason> {
        let Some(own) = self.replica(self.me) else {
            return Some(HandoverReason::Moved);
        };
        // A replica is also unusable during an election, which must move nothing.
        if own.readiness == Readiness::Unable {
            return None;
        }
        if !self.is_candidate() {
            return Some(HandoverReason::Drain);
        }
        // A preferred node that was already there at the claim has declined the shard, and might do so again. So each
        // return of a node moves a shard at most once.
        let preferred = self.replica(self.preferred(shard)?)?;
        let ready_for = preferred.link.up_for()?.min(preferred.warm_for);
        (STABLE_AFTER <= ready_for && ready_for < age).then_some(HandoverReason::Rebalance)
    }

    fn replica(&self, node: NodeId) -> Option<&Replica> {
        self.replicas.iter().find(|replica| replica.node == node)
    }

    fn able(&self) -> impl Iterator<Item = &Replica> {
        let all = self.replicas.iter();
        all.filter(|it| it.readiness != Readiness::Unable && it.link.up_for().is_some())
    }

    /// The responsive replicas with the best readiness.
    fn candidates(&self) -> impl Iterator<Item = &Replica> {
        let best = self.able().map(|replica| replica.readiness).min();
        self.able().filter(move |it| Some(it.readiness) == best)
    }

    fn is_candidate(&self) -> bool {
        self.candidates().any(|replica| replica.node == self.me)
    }

    fn weight(&self, shard: Shard, node: NodeId) -> u64 {
        let mut key = [shard.0; 9];
        key[1..].copy_from_slice(&node.0.to_le_bytes());
        xxh3_64_with_seed(&key, self.seed)
    }

    fn occupancy(&self, owner: Option<NodeId>) -> Occupancy {
        let Some(owner) = owner else {
            return Occupancy::Vacant(ClaimReason::Free);
        };
        let Some(replica) = self.replica(owner) else {
            return Occupancy::Vacant(ClaimReason::Moved);
        };
        match replica.link {
            Link::Up(_) => Occupancy::Owned(owner),
            // Silence counts only while this node reaches a quorum. Otherwise the fault may be its own.
            Link::Down(time) if time.min(self.quorum_up_for()) >= GONE_AFTER => {
                Occupancy::Vacant(ClaimReason::Failover)
            }
            Link::Down(_) => Occupancy::Silent,
        }
    }

    /// For how long a quorum of the replicas has been responsive.
    fn quorum_up_for(&self) -> Duration {
        let links = self.replicas.iter().map(|replica| replica.link);
        let mut times: Vec<Duration> = links.filter_map(Link::up_for).collect();
        times.sort_unstable_by_key(|time| Reverse(*time));
        let last_of_quorum = times.get(self.replicas.len() / 2);
        last_of_quorum.copied().unwrap_or_default()
    }
}
