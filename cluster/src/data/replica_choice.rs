//! Chooses the replica that a worker reads from: the one with the lowest recent latency times reads in flight.
//!
//! So a worker prefers a follower that is near, leaves one that lags or is paused, and spreads slow queries over all
//! replicas. A latency fades with time, so that every replica is tried again.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use orama_proto::{GroupId, NodeId};
use parking_lot::Mutex;

use super::DataGroups;

/// A read on the leader needs a round of heartbeats, and the leader has the writes too.
const LEADER_FACTOR: f64 = 4.0;
/// Makes the reads in flight count on a replica whose latency is unknown.
const LATENCY_MIN_SECS: f64 = 0.000_1;
const SAMPLE_WEIGHT: f64 = 0.2;
/// The time constant with which the latency of an unused replica fades.
const FADE: Duration = Duration::from_secs(2);
/// The latency that a failed read counts as, at least.
const FAILURE: Duration = Duration::from_secs(1);
/// A replica is forgotten after this long without a read.
const FORGET_AFTER: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct ReadLatencies(Mutex<HashMap<NodeId, Recent>>);

#[derive(Debug, Clone, Copy)]
struct Recent {
    seconds: f64,
    in_flight: u32,
    /// The last response, or the start of a read while none was in flight.
    updated_at: Instant,
}

impl Recent {
    fn new(now: Instant) -> Self {
        Self {
            seconds: 0.0,
            in_flight: 0,
            updated_at: now,
        }
    }

    fn latency(&self, now: Instant) -> f64 {
        let passed = now.saturating_duration_since(self.updated_at);
        if self.in_flight > 0 {
            self.seconds.max(passed.as_secs_f64())
        } else {
            self.seconds * (-passed.div_duration_f64(FADE)).exp()
        }
    }

    fn cost(&self, now: Instant) -> f64 {
        self.latency(now).max(LATENCY_MIN_SECS) * f64::from(self.in_flight + 1)
    }

    fn begin(&mut self, now: Instant) {
        if self.in_flight == 0 {
            self.seconds = self.latency(now);
            self.updated_at = now;
        }
        self.in_flight += 1;
    }

    fn end(&mut self, took: Duration, now: Instant) {
        self.in_flight -= 1;
        self.seconds += (took.as_secs_f64() - self.seconds) * SAMPLE_WEIGHT;
        self.updated_at = now;
    }
}

/// A read in flight. Dropping it records its latency.
pub(super) struct Read<'a> {
    latencies: &'a ReadLatencies,
    node: NodeId,
    started_at: Instant,
    at_least: Duration,
}

impl Read<'_> {
    pub(super) fn failed(mut self) {
        self.at_least = FAILURE;
    }
}

impl Drop for Read<'_> {
    fn drop(&mut self) {
        let now = Instant::now();
        if let Some(recent) = self.latencies.0.lock().get_mut(&self.node) {
            recent.end((now - self.started_at).max(self.at_least), now);
        }
    }
}

impl ReadLatencies {
    pub(super) fn begin(&self, node: NodeId) -> Read<'_> {
        let now = Instant::now();
        let mut nodes = self.0.lock();
        if !nodes.contains_key(&node) {
            nodes.retain(|_, it| it.in_flight > 0 || now < it.updated_at + FORGET_AFTER);
        }
        nodes.entry(node).or_insert(Recent::new(now)).begin(now);
        Read {
            latencies: self,
            node,
            started_at: now,
            at_least: Duration::ZERO,
        }
    }

    /// Of equal replicas, the first.
    fn cheapest(
        &self,
        replicas: &[NodeId],
        leader: Option<NodeId>,
        now: Instant,
    ) -> Option<NodeId> {
        let nodes = self.0.lock();
        let cost = |node: NodeId| {
            let cost = nodes
                .get(&node)
                .map_or(LATENCY_MIN_SECS, |recent| recent.cost(now));
            cost * if Some(node) == leader {
                LEADER_FACTOR
            } else {
                1.0
            }
        };
        let replicas = replicas.iter().copied();
        replicas.min_by(|a, b| cost(*a).total_cmp(&cost(*b)))
    }
}

impl DataGroups {
    /// Like [`Self::peers_with_replica`]. A worker begins with the replica of its open burst, or else the cheapest.
    pub(super) fn peers_for_read(&self, group: GroupId) -> Vec<NodeId> {
        let mut nodes = self.peers_with_replica(group);
        let (Some(bursts), Some(mesh), Some(&first)) =
            (&self.0.bursts, &self.0.mesh, nodes.first())
        else {
            return nodes;
        };
        let topology = self.0.meta.topology();
        let placement = topology.groups.get(&group);
        let is_candidate = |node: &&NodeId| {
            mesh.is_healthy(**node) && placement.is_some_and(|it| it.replicas.contains(node))
        };
        let candidates = &nodes[..nodes.iter().take_while(is_candidate).count()];
        let chosen = bursts
            .replica_of(group)
            .filter(|node| candidates.contains(node))
            .or_else(|| {
                let leader = self.presumed_leader(group, first);
                let latencies = &self.0.read_latencies;
                latencies.cheapest(candidates, leader, Instant::now())
            });
        if let Some(at) = nodes.iter().position(|node| Some(*node) == chosen) {
            nodes[..=at].rotate_right(1);
        }
        nodes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEADER: NodeId = NodeId(0);
    const REPLICAS: [NodeId; 3] = [LEADER, NodeId(1), NodeId(2)];
    const STEP: Duration = Duration::from_millis(1);

    /// The reads that each replica gets from `clients` in ten seconds, given its latency in milliseconds.
    fn reads(clients: usize, latency_ms: [u32; 3]) -> [u32; 3] {
        let latencies = ReadLatencies::default();
        let mut now = Instant::now();
        let mut in_flight: Vec<(NodeId, Instant)> = Vec::new();
        let mut reads = [0; 3];
        for _ in 0..10_000 {
            let has_ended = |(node, at): &mut (NodeId, Instant)| {
                now >= *at + latency_ms[node.0 as usize] * STEP
            };
            for (node, at) in in_flight.extract_if(.., has_ended) {
                latencies
                    .0
                    .lock()
                    .get_mut(&node)
                    .unwrap()
                    .end(now - at, now);
            }
            while in_flight.len() < clients {
                let node = latencies.cheapest(&REPLICAS, Some(LEADER), now).unwrap();
                let mut nodes = latencies.0.lock();
                nodes.entry(node).or_insert(Recent::new(now)).begin(now);
                in_flight.push((node, now));
                reads[node.0 as usize] += 1;
            }
            now += STEP;
        }
        reads
    }

    #[test]
    fn one_client_reads_from_the_nearest_follower() {
        let [leader, near, far] = reads(1, [1, 1, 5]);
        assert!(near > 50 * (leader + far), "{leader} {near} {far}");
        assert!(leader > 1 && far > 1, "the others are tried again");
    }

    #[test]
    fn many_slow_queries_use_all_replicas() {
        let [leader, first, second] = reads(24, [50; 3]);
        assert!(first.abs_diff(second) < first / 4, "{first} {second}");
        assert!((first / 8..first / 2).contains(&leader), "{leader} {first}");
    }

    #[test]
    fn a_paused_follower_is_left_before_any_read_has_timed_out() {
        let [_, paused, other] = reads(8, [1, 60_000, 1]);
        assert!(paused < 8 && other > 10_000, "{paused} {other}");
    }
}
