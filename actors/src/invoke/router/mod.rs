//! Spreads invocations over the cluster: nodes send each other load reports, and a busy node forwards invocations
//! to its peers. See `OVERVIEW.md`.

mod by_load;
mod capacity;
mod choose;
mod gossip;
mod incoming;
mod messages;
mod metrics;
mod offer;
mod peer_load;
mod peers;
mod rebalance;
mod relay;
#[cfg(test)]
mod tests;
mod threads;
mod yielding;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Instant;

use orama_cluster::{Cluster, Service};
use orama_proto::api::ActorInfo;
use orama_proto::load::LoadReport;
use orama_proto::{ApiError, ErrorCode, NodeId};
use parking_lot::Mutex;
use prometheus::Registry;

use super::worker::{Invoker, Undelivered, WorkerMessage};
use super::{Invoke, InvokeOutput};
use crate::admission::cpu::Cpu;
use incoming::{Invocations, LoadingSet, Loads};
use messages::RunEvent;
use metrics::Metrics;
use peer_load::PeerLoadTable;
use peers::{Members, Peers};
use rebalance::Rebalancer;
use relay::Relays;
use threads::Threads;
use yielding::Yielding;

pub(crate) use offer::{Offer, OfferResult, Reason};
pub(crate) use yielding::Place;

const NOT_RUNNING: &str = "this node is starting or shutting down";

/// The router. Cheap to clone; its threads end with the last handle.
#[derive(Clone)]
pub(crate) struct Router(Arc<Parts>);

struct Parts {
    shared: Arc<Shared>,
    /// The thread of the actor; `None` for a node without peers.
    thread: Mutex<Option<actix::Arbiter>>,
}

/// The state that the handle, the actor and the handlers share.
struct Shared {
    node: NodeId,
    name: Arc<str>,
    peers: Option<Arc<dyn Peers>>,
    peer_loads: PeerLoadTable,
    cpu: Arc<Cpu>,
    rebalancer: Rebalancer,
    yielding: Yielding,
    metrics: Metrics,
    /// Set once at the start. Weak, because the invoker holds the router.
    invoker: OnceLock<Weak<Invoker>>,
    threads: OnceLock<Threads>,
    loading: LoadingSet,
    relays: Relays,
    /// Whether this member may take forwarded invocations, as the topology says.
    active: AtomicBool,
    /// Whether the node is shutting down, and so accepts no forwarded invocations.
    leaving: AtomicBool,
    /// Whether the node still loads its modules after its start, and so asks for no work.
    warming_up: AtomicBool,
    rounds: AtomicU64,
    restarts: AtomicU64,
    stopped: AtomicBool,
}

impl Router {
    /// Creates a router that neither forwards nor accepts invocations until [`Self::start`].
    pub(crate) fn new(
        cluster: &Cluster,
        cpu: &Arc<Cpu>,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let peers = Members::new(cluster).map(|members| Arc::new(members) as Arc<dyn Peers>);
        let router = Self::with_peers(cluster.node_id(), cluster.name(), peers, cpu, registry)?;
        router.0.shared.warming_up.store(true, Ordering::Relaxed);
        Ok(router)
    }

    fn with_peers(
        node: NodeId,
        name: &str,
        peers: Option<Arc<dyn Peers>>,
        cpu: &Arc<Cpu>,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        Ok(Self(Arc::new(Parts {
            shared: Arc::new(Shared {
                node,
                name: Arc::from(name),
                peers,
                peer_loads: PeerLoadTable::default(),
                cpu: Arc::clone(cpu),
                rebalancer: Rebalancer::default(),
                yielding: Yielding::default(),
                metrics: Metrics::register(registry)?,
                invoker: OnceLock::new(),
                threads: OnceLock::new(),
                loading: LoadingSet::default(),
                relays: Relays::default(),
                active: AtomicBool::new(true),
                leaving: AtomicBool::new(false),
                warming_up: AtomicBool::new(false),
                rounds: AtomicU64::new(0),
                restarts: AtomicU64::new(0),
                stopped: AtomicBool::new(false),
            }),
            thread: Mutex::new(None),
        })))
    }

    /// Starts the threads for invocations that have no HTTP thread and, on a node with peers, the actor and the
    /// handlers that exchange load reports. Called once.
    pub(crate) fn start(&self, invoker: &Arc<Invoker>) -> std::io::Result<()> {
        let shared = &self.0.shared;
        if shared.invoker.set(Arc::downgrade(invoker)).is_err() {
            return Ok(());
        }
        let threads = Threads::start(&invoker.workers)?;
        // Cannot fail, because only the call that set the invoker gets here.
        let _ = shared.threads.set(threads);
        let Some(peers) = &shared.peers else {
            return Ok(());
        };
        let loads = Loads(Arc::downgrade(shared));
        peers.serve(Service::Load, Arc::new(loads));
        let invocations = Invocations(Arc::downgrade(shared));
        peers.serve(Service::Invoke, Arc::new(invocations));
        let thread = actix::Arbiter::try_new()?;
        let for_actor = Arc::clone(shared);
        thread.spawn_fn(move || {
            actix::spawn(gossip::supervise(for_actor));
        });
        *self.0.thread.lock() = Some(thread);
        Ok(())
    }

    /// Sends an event's invocation to a worker, and passes its result to `on_result`. If no worker starts it, the result
    /// is a 503. If it is aborted while it runs, `on_result` is dropped.
    pub(crate) fn run_in_background(
        &self,
        invoke: Invoke,
        on_result: impl FnOnce(Result<InvokeOutput, ApiError>) + Send + 'static,
    ) {
        let shared = &self.0.shared;
        match shared.invoker() {
            Some(invoker) => shared.send(RunEvent {
                invoker,
                invoke,
                on_result,
            }),
            None => on_result(Err(ApiError::new(
                ErrorCode::ServiceUnavailable,
                NOT_RUNNING,
            ))),
        }
    }

    /// `None` while the node starts or shuts down.
    pub(crate) fn invoker(&self) -> Option<Arc<Invoker>> {
        self.0.shared.invoker()
    }

    /// Sends a job to the background thread that has the fewest. A rejection may happen within this call.
    pub(crate) fn send_to_worker(&self, job: impl WorkerMessage) {
        self.0.shared.send(job);
    }

    /// Whether an invocation of the namespace can idle in its slot on this node without delaying anything.
    pub(crate) fn has_spare_slots(&self, namespace: &orama_proto::Namespace) -> bool {
        self.invoker()
            .is_some_and(|invoker| invoker.admission.has_spare_slots(namespace))
    }

    pub(crate) fn has_peers(&self) -> bool {
        self.0.shared.peers.is_some()
    }

    /// Whether the connection of the current response is to be closed, so that it moves to another node.
    pub(crate) fn sheds_connection(&self) -> bool {
        let shared = &self.0.shared;
        let should_close = shared.rebalancer.take();
        if should_close {
            shared.metrics.rebalanced.inc();
        }
        should_close
    }

    pub(crate) fn name(&self) -> &Arc<str> {
        &self.0.shared.name
    }

    /// The loads of this node and of every linked member whose last report is fresh, by id.
    pub(crate) fn loads(&self) -> Vec<(NodeId, LoadReport)> {
        let shared = &self.0.shared;
        let mut loads = shared.peer_loads.fresh(Instant::now());
        loads.extend(shared.report().map(|report| (shared.node, report)));
        loads.sort_unstable_by_key(|(node, _)| *node);
        loads
    }

    /// The state of the actor.
    pub(crate) fn info(&self) -> ActorInfo {
        let shared = &self.0.shared;
        let state = match () {
            () if shared.stopped.load(Ordering::Relaxed) => "stopped",
            () if shared.peers.is_none() => "idle",
            () => "running",
        };
        ActorInfo {
            name: "router".to_owned(),
            state: state.to_owned(),
            // The router does not use its mailbox.
            mailbox: 0,
            handled: shared.rounds.load(Ordering::Relaxed),
            restarts: shared.restarts.load(Ordering::Relaxed),
        }
    }

    /// Ends the start-up warm-up. Until then, this node's load reports say that it is closed.
    pub(crate) fn mark_warm(&self) {
        self.0.shared.warming_up.store(false, Ordering::Relaxed);
    }

    /// Takes no more invocations from other nodes, which learn that with the next round of reports.
    pub(crate) fn leave(&self) {
        self.0.shared.leaving.store(true, Ordering::Relaxed);
    }

    /// Ends the actor and the threads, and stops what still runs on them.
    pub(crate) fn stop(&self) {
        self.0.stop();
    }
}

impl Parts {
    fn stop(&self) {
        self.shared.stopped.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.lock().take() {
            thread.stop();
        }
        if let Some(threads) = self.shared.threads.get() {
            threads.stop();
        }
    }
}

impl Drop for Parts {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Shared {
    fn invoker(&self) -> Option<Arc<Invoker>> {
        self.invoker.get().and_then(Weak::upgrade)
    }

    /// Sends a message to an invocation worker.
    fn send(&self, job: impl WorkerMessage) {
        match self.threads.get() {
            Some(threads) => threads.send(job),
            None => job.reject(Undelivered::Stopped),
        }
    }

    /// Whether this node takes invocations from others.
    fn accepts_forwarding(&self) -> bool {
        self.active.load(Ordering::Relaxed) && !self.leaving.load(Ordering::Relaxed)
    }

    /// This node's load, or `None` during startup and shutdown.
    fn report(&self) -> Option<LoadReport> {
        let mut report = self.invoker()?.load();
        report.closed |= !self.accepts_forwarding() || self.warming_up.load(Ordering::Relaxed);
        Some(report)
    }
}
