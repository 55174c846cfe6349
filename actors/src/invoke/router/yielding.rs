//! A member puts the data that workers wait for before its own invocations.
//!
//! Only members can serve data, and every node can run functions. So a member that spends its CPU on functions leaves
//! the workers idle.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use orama_proto::load::CpuLoad;
use orama_proto::{Namespace, NodeId};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::by_load::Job;
use super::choose::random_below;
use super::peer_load::PeerLoad;
use super::rebalance::BUSY_PERCENT;
use super::{Router, Shared};
use crate::admission::cpu::{FunctionCost, Meter};
use crate::invoke::worker::Request;
use crate::keyed_semaphore::KeyedSemaphore;

/// An invocation starts after this long in any case, so yielding fails none.
const WAIT_MAX: Duration = Duration::from_millis(200);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// A member yields while at least this many calls of workers wait for its groups, on average.
const WAITING_CALLS_MIN: f64 = 1.0;
/// With these two, yielding begins after one report of a busy worker, and ends about a second after the last.
const WAITING_CALLS_COUNTED: u32 = 4;
const SAMPLE_WEIGHT: f64 = 0.25;
/// A worker below this CPU utilization has room for a member's invocations.
const ROOM_BELOW_PERCENT: u8 = 90;

pub(super) struct Yielding {
    waiting_calls: Mutex<f64>,
    is_on: AtomicBool,
    /// Whether an invocation has found no spare CPU in this round.
    has_displaced: AtomicBool,
    /// Held by the invocation that starts next. Only one of each namespace waits for it, so namespaces take turns.
    first_in_line: Semaphore,
    namespaces: KeyedSemaphore<Namespace>,
}

impl Default for Yielding {
    fn default() -> Self {
        Self {
            waiting_calls: Mutex::default(),
            is_on: AtomicBool::new(false),
            has_displaced: AtomicBool::new(false),
            first_in_line: Semaphore::new(1),
            namespaces: KeyedSemaphore::new(1),
        }
    }
}

impl Yielding {
    /// Begins a round, given the calls that the workers have reported.
    pub(super) fn round(&self, waiting_calls: u32) {
        let mut average = self.waiting_calls.lock();
        let sample = f64::from(waiting_calls.min(WAITING_CALLS_COUNTED));
        *average += (sample - *average) * SAMPLE_WEIGHT;
        self.is_on
            .store(*average >= WAITING_CALLS_MIN, Ordering::Relaxed);
    }
}

/// Where an invocation runs that has reached a yielding member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Place {
    Here,
    Worker,
}

impl Router {
    /// Whether workers wait for this member's data.
    pub(crate) fn is_yielding(&self) -> bool {
        self.0.shared.is_yielding()
    }

    /// Waits until this member has spare CPU, or a worker has room for the invocation.
    pub(crate) async fn wait_for_place(
        &self,
        request: &Request,
        cost: &FunctionCost,
        input_bytes: usize,
    ) -> Place {
        let shared = &self.0.shared;
        let yielding = &shared.yielding;
        let expected = Meter::expected(cost);
        // SQL calls do not count against forwarding, because this member has to serve them in either place.
        let job = cost.mean().and_then(|it| Job::new(it, input_bytes, false));
        let may_forward = job.is_some() && !request.streams();
        let may_start = || !shared.is_yielding() || shared.cpu.node.take_spare(expected);
        let has_worker = || may_forward && shared.worker_with_room(request, &[]).is_some();
        if yielding.first_in_line.available_permits() > 0 && may_start() {
            return Place::Here;
        }
        yielding.has_displaced.store(true, Ordering::Relaxed);
        if has_worker() {
            return Place::Worker;
        }
        request.queued_since.get_or_init(Instant::now);
        let _timer = shared.metrics.yield_seconds.start_timer();
        let namespace = yielding.namespaces.for_key(&request.function.namespace);
        let place = async {
            // The semaphores are never closed.
            let _namespace = namespace.acquire().await;
            let _first = yielding.first_in_line.acquire().await;
            loop {
                if may_start() {
                    return Place::Here;
                }
                if has_worker() {
                    return Place::Worker;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let place = tokio::time::timeout(WAIT_MAX, place).await;
        place.unwrap_or(Place::Here)
    }
}

impl Shared {
    /// A node that stops holds nothing back, because its drain would reject it.
    pub(super) fn is_yielding(&self) -> bool {
        self.yielding.is_on.load(Ordering::Relaxed) && !self.leaving.load(Ordering::Relaxed)
    }

    /// The least loaded worker that has room, and has not been `tried`.
    pub(super) fn worker_with_room(
        &self,
        request: &Request,
        tried: &[NodeId],
    ) -> Option<Arc<PeerLoad>> {
        let now = Instant::now();
        let target = Some((&request.function.wasm_cid, &request.function.namespace));
        let peers = self.peer_loads.members();
        // Starts at a random peer, so that members do not all choose the same idle worker.
        let (before, after) = peers.split_at(random_below(peers.len()));
        after
            .iter()
            .chain(before)
            .filter(|peer| peer.is_worker && !tried.contains(&peer.id))
            .filter_map(|peer| Some((peer.candidate(target, now)?.load, peer)))
            .filter(|(load, _)| load.utilization_percent < ROOM_BELOW_PERCENT)
            .min_by_key(|(load, _)| load.delay())
            .map(|(_, peer)| Arc::clone(peer))
    }

    /// Whether clients had to wait here in the last round, and would wait less on a worker.
    pub(super) fn take_displaced(&self) -> bool {
        let now = Instant::now();
        let is_faster = |peer: &Arc<PeerLoad>| {
            let load = peer.candidate(None, now).map(|it| it.load);
            peer.is_worker && load.is_some_and(|load| load.delay() < WAIT_MAX)
        };
        self.yielding.has_displaced.swap(false, Ordering::Relaxed)
            && self.peer_loads.members().iter().any(is_faster)
    }

    /// The load that peers are told. A busy member that yields adds the wait of its own invocations, so peers forward
    /// to it only when they are further behind than that.
    pub(super) fn advertised_load(&self) -> CpuLoad {
        let mut load = self.cpu.node.now();
        if self.is_yielding() && u32::from(load.utilization_percent) >= BUSY_PERCENT {
            load.work_us += WAIT_MAX.mul_f64(load.cores()).as_micros() as u64;
        }
        load
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_on_after_each(reports: &[u32]) -> Vec<bool> {
        let yielding = Yielding::default();
        let is_on = reports.iter().map(|calls| {
            yielding.round(*calls);
            yielding.is_on.load(Ordering::Relaxed)
        });
        is_on.collect()
    }

    #[test]
    fn busy_workers_start_it_at_once_and_idle_ones_end_it_soon() {
        let mut reports = vec![500; 40];
        reports.extend([0; 6]);
        let is_on = is_on_after_each(&reports);
        assert!(is_on[..43].iter().all(|is_on| *is_on));
        assert!(!is_on[45]);
    }

    #[test]
    fn occasional_calls_do_not_start_it() {
        assert!(!is_on_after_each(&[1, 1, 0, 2, 0, 0].repeat(10)).contains(&true));
    }
}
