//! The latest load report of each connected member, and the invocations forwarded to it since.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use orama_proto::load::{CpuLoad, LoadMessage, LoadReport};
use orama_proto::{ContentId, Namespace, NodeId};
use parking_lot::Mutex;

use super::by_load::Candidate;
use super::choose::Load;
use super::peers::ConnectedPeer;

/// Older reports are ignored. This is eight report intervals.
pub(super) const REPORT_MAX_AGE: Duration = Duration::from_secs(2);
/// The maximum number of missing modules, and of busy namespaces, to remember until a peer's next report.
const REJECTIONS_MAX: usize = 16;

/// The loads of the linked members.
#[derive(Default)]
pub(super) struct PeerLoadTable {
    /// Replaced as a whole by each round of gossip, and read without a lock.
    members: ArcSwap<Vec<Arc<PeerLoad>>>,
}

/// The last known load of one member.
pub(super) struct PeerLoad {
    pub(super) id: NodeId,
    pub(super) name: Arc<str>,
    pub(super) is_worker: bool,
    active: AtomicBool,
    /// Whether the last report that was sent to this member is still unacknowledged.
    report_in_flight: AtomicBool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    report: Option<(LoadReport, Instant)>,
    /// The newest CPU load from a report or a response, plus the work that was sent since.
    cpu: Option<CpuLoad>,
    /// The worker's calls that waited for this node's data groups at its report.
    waiting_calls: u32,
    /// The shortest recent round trip of a report.
    round_trip: Option<Duration>,
    /// Incremented with each report, so that invocations sent before the report do not decrement `sent`.
    round: u64,
    /// Invocations that were sent since the report and have not ended.
    sent: u32,
    /// Whether the member rejected all work since its report.
    full: bool,
    /// Modules that the member has reported missing since its last load report.
    missing_modules: Vec<ContentId>,
    /// Namespaces that the member has reported at their limit since its last load report.
    busy_namespaces: Vec<Namespace>,
}

impl PeerLoadTable {
    /// Sets the members that have a link now, and forgets others. Returns all of them.
    pub(super) fn set_linked(&self, linked: Vec<ConnectedPeer>) -> Arc<Vec<Arc<PeerLoad>>> {
        let known = self.members.load();
        let members = linked
            .into_iter()
            .map(|member| {
                let is_same_peer =
                    |p: &&Arc<PeerLoad>| p.id == member.id && *p.name == *member.name;
                match known.iter().find(is_same_peer) {
                    Some(peer) => {
                        peer.active.store(member.active, Ordering::Relaxed);
                        Arc::clone(peer)
                    }
                    None => Arc::new(PeerLoad {
                        id: member.id,
                        name: Arc::from(member.name),
                        is_worker: member.is_worker,
                        active: AtomicBool::new(member.active),
                        report_in_flight: AtomicBool::new(false),
                        state: Mutex::default(),
                    }),
                }
            })
            .collect();
        let members = Arc::new(members);
        self.members.store(Arc::clone(&members));
        members
    }

    pub(super) fn members(&self) -> Arc<Vec<Arc<PeerLoad>>> {
        self.members.load_full()
    }

    /// Records a member's newest report. A report of an unknown node is dropped: the next round of gossip adds
    /// the node, and its next report follows.
    pub(super) fn report(&self, from: NodeId, message: LoadMessage, now: Instant) {
        if let Some(peer) = self.members.load().iter().find(|p| p.id == from) {
            let mut state = peer.state.lock();
            *state = State {
                report: Some((message.report, now)),
                cpu: message.cpu,
                waiting_calls: message.waiting_calls,
                round_trip: state.round_trip,
                round: state.round + 1,
                ..State::default()
            };
        }
    }

    /// The CPU loads of the eligible peers. See [`PeerLoad::eligible`].
    pub(super) fn cpu_loads(&self, target: Option<(&ContentId, &Namespace)>) -> Vec<CpuLoad> {
        let members = self.members.load();
        let now = Instant::now();
        let candidates = members.iter().filter_map(|p| p.candidate(target, now));
        candidates.map(|peer| peer.load).collect()
    }

    /// The calls of all workers that wait for this node's data groups.
    pub(super) fn waiting_calls(&self, now: Instant) -> u32 {
        let members = self.members.load();
        let calls = members.iter().filter_map(|peer| {
            let state = peer.state.lock();
            state.fresh(now).map(|_| state.waiting_calls)
        });
        calls.fold(0, u32::saturating_add)
    }

    /// The reports that are not too old.
    pub(super) fn fresh(&self, now: Instant) -> Vec<(NodeId, LoadReport)> {
        let members = self.members.load();
        let reports = members.iter().filter_map(|p| Some((p.id, p.fresh(now)?)));
        reports.collect()
    }
}

impl PeerLoad {
    fn fresh(&self, now: Instant) -> Option<LoadReport> {
        self.state.lock().fresh(now)
    }

    /// The age of the newest report; `None` when there is none.
    pub(super) fn age(&self, now: Instant) -> Option<Duration> {
        let (_, at) = self.state.lock().report?;
        Some(now.saturating_duration_since(at))
    }

    /// The member's load, if it can accept an invocation now. With `target`, it must not have rejected that module or
    /// namespace.
    pub(super) fn eligible(
        &self,
        target: Option<(&ContentId, &Namespace)>,
        now: Instant,
    ) -> Option<Load> {
        if !self.active.load(Ordering::Relaxed) {
            return None;
        }
        let state = self.state.lock();
        let report = state.fresh(now)?;
        let busy = report.running.saturating_add(state.sent);
        let rejected = target.is_some_and(|(module, namespace)| {
            state.missing_modules.contains(module) || state.busy_namespaces.contains(namespace)
        });
        let has_room =
            !report.closed && !state.full && report.queued == 0 && busy < report.capacity;
        (has_room && !rejected).then_some(Load {
            busy,
            capacity: report.capacity,
            latency_us: report.latency_us,
        })
    }

    /// Like [`Self::eligible`], for routing by CPU load.
    pub(super) fn candidate(
        &self,
        target: Option<(&ContentId, &Namespace)>,
        now: Instant,
    ) -> Option<Candidate> {
        self.eligible(target, now)?;
        let state = self.state.lock();
        Some(Candidate {
            load: state.cpu?,
            round_trip: state.round_trip.unwrap_or_default(),
            is_worker: self.is_worker,
        })
    }

    /// Records the CPU load that came with a response.
    pub(super) fn set_cpu_load(&self, load: CpuLoad) {
        self.state.lock().cpu = Some(load);
    }

    /// Records how long a report took. The estimate rises slowly, because a slow report mostly shows a busy CPU,
    /// which the load already covers.
    pub(super) fn report_took(&self, time: Duration) {
        let estimate = &mut self.state.lock().round_trip;
        *estimate = Some(estimate.map_or(time, |estimate| time.min(estimate + estimate / 16)));
    }

    /// Counts an invocation as sent to the member until the guard is dropped or the member's next report
    /// includes it. Its CPU time counts until the next report or response.
    pub(super) fn send(self: &Arc<Self>, cpu: Duration) -> SentInvocation {
        let mut state = self.state.lock();
        state.sent += 1;
        if let Some(load) = &mut state.cpu {
            let micros = u64::try_from(cpu.as_micros()).unwrap_or(u64::MAX);
            load.work_us = load.work_us.saturating_add(micros);
        }
        SentInvocation {
            round: state.round,
            peer: Arc::clone(self),
        }
    }

    /// Offers the member nothing more before its next report.
    pub(super) fn mark_busy(&self) {
        self.state.lock().full = true;
    }

    /// Does not offer this module to the member before its next report.
    pub(super) fn mark_module_missing(&self, module: ContentId) {
        remember(&mut self.state.lock().missing_modules, module);
    }

    /// Does not offer functions of this namespace to the member before its next report.
    pub(super) fn mark_namespace_busy(&self, namespace: &Namespace) {
        remember(&mut self.state.lock().busy_namespaces, namespace.clone());
    }

    /// Marks a load report as in flight. Returns `None` while the previous report is unacknowledged.
    pub(super) fn begin_report(self: &Arc<Self>) -> Option<SentReport> {
        let was_idle = !self.report_in_flight.swap(true, Ordering::AcqRel);
        was_idle.then(|| SentReport(Arc::clone(self)))
    }
}

impl State {
    fn fresh(&self, now: Instant) -> Option<LoadReport> {
        let (report, at) = self.report?;
        (now.saturating_duration_since(at) <= REPORT_MAX_AGE).then_some(report)
    }
}

fn remember<T: PartialEq>(list: &mut Vec<T>, item: T) {
    if list.len() < REJECTIONS_MAX && !list.contains(&item) {
        list.push(item);
    }
}

/// An invocation that was sent to a peer and has not ended.
pub(super) struct SentInvocation {
    round: u64,
    peer: Arc<PeerLoad>,
}

impl Drop for SentInvocation {
    fn drop(&mut self) {
        let mut state = self.peer.state.lock();
        if state.round == self.round {
            state.sent = state.sent.saturating_sub(1);
        } else if let Some((report, _)) = &mut state.report {
            // A newer report counts this invocation as running, so subtract it there. If the report already excluded
            // it, the estimate is one too low, which at worst causes a rejected offer.
            report.running = report.running.saturating_sub(1);
        }
    }
}

/// A load report that the peer has not acknowledged yet.
pub(super) struct SentReport(Arc<PeerLoad>);

impl Drop for SentReport {
    fn drop(&mut self) {
        self.0.report_in_flight.store(false, Ordering::Release);
    }
}

#[cfg(test)]
#[path = "peer_load_tests.rs"]
mod tests;
