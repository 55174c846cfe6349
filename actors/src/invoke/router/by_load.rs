//! Decides whether an invocation would finish clearly sooner on a peer.

use std::time::Duration;

use orama_proto::load::CpuLoad;

use crate::admission::cpu::{CHEAP, Cost};

/// A peer must be expected to finish within this share of the local time. The margin keeps equally busy nodes from
/// trading work, and covers the age of the reports.
const CLEARLY_SOONER: f64 = 0.8;
/// A member counts as this much slower than a worker, because it also runs consensus.
const MEMBER_HANDICAP: f64 = 1.1;
/// Bytes of input and output whose copying and encryption cost as much CPU as a round trip.
const BYTES_PER_ROUND_TRIP: f64 = 65_536.0;

/// An invocation that may be forwarded.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Job {
    cpu: Duration,
    /// The round trips between nodes that forwarding adds.
    trips: f64,
    /// The CPU time that forwarding adds.
    overhead: Duration,
}

/// The load and distance of a peer that could run an invocation.
#[derive(Debug, Clone, Copy)]
pub(super) struct Candidate {
    pub(super) load: CpuLoad,
    pub(super) round_trip: Duration,
    pub(super) is_worker: bool,
}

impl Job {
    /// Returns `None` if forwarding costs more CPU than running. If this node `has_data`, each SQL call on a peer is
    /// assumed to add a round trip.
    pub(super) fn new(cost: Cost, input_bytes: usize, has_data: bool) -> Option<Self> {
        let trips = 1.0 + if has_data { cost.sql_calls } else { 0.0 };
        let bytes = input_bytes as f64 + cost.output_bytes;
        let overhead = CHEAP.mul_f64(trips + bytes / BYTES_PER_ROUND_TRIP);
        (overhead < cost.cpu).then_some(Self {
            cpu: cost.cpu,
            trips,
            overhead,
        })
    }

    /// Seconds until the job would be done on a node. One invocation uses at most one core.
    fn seconds_on(&self, load: CpuLoad) -> f64 {
        let cpu = self.cpu.as_secs_f64();
        (load.delay().as_secs_f64() + cpu / load.cores()).max(cpu)
    }

    /// The peer that would finish first, if that is clearly sooner than this node. Ties go to the first peer.
    pub(super) fn sooner<T>(
        &self,
        local_load: CpuLoad,
        peers: impl Iterator<Item = (Candidate, T)>,
    ) -> Option<T> {
        let finish_times = peers.map(|(peer, id)| {
            let handicap = if peer.is_worker { 1.0 } else { MEMBER_HANDICAP };
            let travel = self.overhead + peer.round_trip.mul_f64(self.trips);
            let seconds = self.seconds_on(peer.load) * handicap + travel.as_secs_f64();
            (seconds, id)
        });
        let (seconds, best) = finish_times.min_by(|a, b| a.0.total_cmp(&b.0))?;
        (seconds < CLEARLY_SOONER * self.seconds_on(local_load)).then_some(best)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cost(cpu_us: u64, sql_calls: f64) -> Cost {
        Cost {
            cpu: Duration::from_micros(cpu_us),
            sql_calls,
            ..Cost::default()
        }
    }

    fn load(work_ms: u64, millicores: u32) -> CpuLoad {
        CpuLoad {
            work_us: work_ms * 1_000,
            millicores,
            utilization_percent: 0,
        }
    }

    fn worker(work_ms: u64, millicores: u32) -> Candidate {
        Candidate {
            load: load(work_ms, millicores),
            round_trip: Duration::from_micros(200),
            is_worker: true,
        }
    }

    /// Where a job of 4 ms goes: the index of a peer, or `None` for here.
    fn route(local_load: CpuLoad, peers: &[Candidate]) -> Option<usize> {
        let job = Job::new(cost(4_000, 0.0), 0, true).unwrap();
        job.sooner(local_load, peers.iter().copied().zip(0..))
    }

    #[test]
    fn job_is_forwarded_only_to_a_clearly_faster_peer() {
        let busy = load(40, 1_000);
        assert_eq!(route(busy, &[]), None);
        assert_eq!(route(busy, &[worker(36, 1_000)]), None);
        assert_eq!(route(busy, &[worker(20, 1_000), worker(8, 1_000)]), Some(1));
        let free_cores = load(12, 8_000);
        assert_eq!(route(free_cores, &[worker(0, 8_000)]), None);
    }

    #[test]
    fn load_is_weighted_by_cpu_capacity() {
        let peers = [worker(8, 250), worker(30, 2_000)];
        assert_eq!(route(load(40, 1_000), &peers), Some(1));
    }

    #[test]
    fn at_equal_load_a_worker_is_preferred() {
        let member = Candidate {
            is_worker: false,
            ..worker(0, 1_000)
        };
        assert_eq!(route(load(40, 1_000), &[member, worker(0, 1_000)]), Some(1));
        assert_eq!(route(load(40, 1_000), &[member, worker(4, 1_000)]), Some(0));
    }

    #[test]
    fn sql_calls_and_bytes_are_part_of_the_cost_of_forwarding() {
        assert!(Job::new(cost(200, 0.0), 0, true).is_none());
        assert!(Job::new(cost(1_000, 0.0), 1_000, true).is_some());
        assert!(Job::new(cost(1_000, 0.0), 1 << 20, true).is_none());
        assert!(Job::new(cost(1_000, 5.0), 0, true).is_none());
        assert!(
            Job::new(cost(1_000, 5.0), 0, false).is_some(),
            "a worker makes these round trips too"
        );
        let far = Candidate {
            round_trip: Duration::from_millis(5),
            ..worker(0, 1_000)
        };
        let chosen_peer = |sql_calls| {
            let job = Job::new(cost(4_000, sql_calls), 0, true).unwrap();
            job.sooner(load(40, 1_000), [(far, ())].into_iter())
        };
        assert_eq!((chosen_peer(0.0), chosen_peer(10.0)), (Some(()), None));
    }
}
