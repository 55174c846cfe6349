//! Estimates the cluster's current CPU capacity for a function.

use std::time::Duration;

use orama_proto::function::FunctionVersion;
use orama_proto::load::CpuLoad;

use super::Router;
use super::by_load::Job;
use super::metrics::LocalReason;
use crate::admission::cpu::{Cost, FunctionCost};
use crate::invoke::worker::Request;

/// How much CPU work events may queue on each node. It must cover a CPU throttling period (100 ms) and the time that
/// the leader takes to read more events.
const EVENT_QUEUE: Duration = Duration::from_millis(200);
/// Extra events per node, so that the next event starts as soon as a long one ends.
const EVENTS_PER_NODE: usize = 2;

impl Router {
    /// The invocation as a job for a peer.
    ///
    /// # Errors
    /// The reason why it must run locally, however busy this node is.
    pub(crate) fn job(
        &self,
        request: &Request,
        cost: &FunctionCost,
        input_bytes: usize,
    ) -> Result<Job, LocalReason> {
        if request.streams() {
            return Err(LocalReason::Streaming);
        }
        let cost = cost.mean().ok_or(LocalReason::CostUnknown)?;
        self.job_of(cost, input_bytes)
            .ok_or(LocalReason::ForwardingCostsMore)
    }

    fn job_of(&self, cost: Cost, input_bytes: usize) -> Option<Job> {
        let peers = self.0.shared.peers.as_ref()?;
        Job::new(cost, input_bytes, !peers.is_worker())
    }

    /// Whether a peer would finish an invocation clearly sooner than this node.
    pub(crate) fn has_faster_peer(
        &self,
        request: &Request,
        cost: &FunctionCost,
        input_bytes: usize,
    ) -> bool {
        let job = self.job(request, cost, input_bytes);
        job.is_ok_and(|job| self.0.shared.faster_peer(&job, request, &[]).is_some())
    }

    pub(crate) fn count_local(&self, why: LocalReason) {
        self.0.shared.metrics.ran_locally(why);
    }

    /// The shortest queueing delay of the peers that could take an invocation.
    pub(crate) fn shortest_delay(&self, request: &Request) -> Option<Duration> {
        let function = &request.function;
        let target = (&function.wasm_cid, &function.namespace);
        let loads = self.0.shared.peer_loads.cpu_loads(Some(target));
        loads.iter().map(CpuLoad::delay).min()
    }

    /// How many events of a function keep the cluster busy when they run at once.
    pub(crate) fn event_capacity(&self, function: &FunctionVersion) -> usize {
        let shared = &self.0.shared;
        let cost = shared.cpu.costs.for_function(function);
        let mean = cost.mean();
        let mut nodes = match mean.and_then(|mean| self.job_of(mean, 0)) {
            Some(_) => shared
                .peer_loads
                .cpu_loads(Some((&function.wasm_cid, &function.namespace))),
            None => Vec::new(),
        };
        nodes.push(shared.cpu.node.now());
        events_at_once(mean, cost.waiting_now(), &nodes)
    }
}

/// The event concurrency by Little's law: throughput times the latency of an event.
fn events_at_once(cost: Option<Cost>, waiting_now: usize, nodes: &[CpuLoad]) -> usize {
    let Some(cost) = cost else {
        // The cost is unknown until an event completes, so raise concurrency only as events block on I/O.
        return 2 * (waiting_now + EVENTS_PER_NODE);
    };
    let cores: f64 = nodes.iter().map(CpuLoad::cores).sum();
    let rate = cores / cost.cpu.as_secs_f64().max(1e-6);
    // The current count exceeds the average when a service that the function calls has just become slow.
    let waiting = (rate * cost.waiting.as_secs_f64()).max(waiting_now as f64);
    let queued = rate * EVENT_QUEUE.as_secs_f64();
    // Allow at least one event per core, even for long computations.
    let running = cores.ceil() + (EVENTS_PER_NODE * nodes.len()) as f64;
    (waiting + queued + running) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at_once(cost_ms: Option<(u64, u64)>, waiting_now: usize, nodes: usize) -> usize {
        let node = CpuLoad {
            work_us: 0,
            millicores: 1_000,
            utilization_percent: 0,
        };
        let cost = cost_ms.map(|(cpu, waiting)| Cost {
            cpu: Duration::from_millis(cpu),
            waiting: Duration::from_millis(waiting),
            ..Cost::default()
        });
        events_at_once(cost, waiting_now, &vec![node; nodes])
    }

    #[test]
    fn more_nodes_and_longer_waits_allow_more_events() {
        assert_eq!(at_once(Some((4, 0)), 0, 1), 53);
        assert_eq!(at_once(Some((4, 0)), 0, 4), 212);
        assert_eq!(at_once(Some((10_000, 0)), 0, 4), 12);
        assert_eq!(at_once(Some((4, 1_000)), 0, 1), 303);
        assert_eq!(
            at_once(Some((4, 0)), 53, 1),
            106,
            "blocked events raise the limit"
        );
    }

    #[test]
    fn concurrency_grows_with_blocked_events_if_cost_is_unknown() {
        assert_eq!(at_once(None, 0, 1), 4);
        assert_eq!(at_once(None, 4, 1), 12);
    }
}
