//! A session, and the task that sends its batches, one at a time, until the peer is gone.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use orama_proto::NodeId;
use orama_proto::metrics::Counters;
use parking_lot::Mutex;
use prometheus::IntCounter;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::Endpoint;
use super::table::Table;
use super::wire::{Batch, CHANNEL, Request, Response};
use crate::link_health::Route;
use crate::{CallError, Mesh};

/// A session ends when a batch has not been accepted for this long.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(3);
/// A side with nothing to send checks on its peer this often.
const PING_INTERVAL: Duration = Duration::from_millis(500);
const RESEND_DELAY: Duration = Duration::from_millis(50);
/// A session ends when it has had no stream for this long.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// Why a session ended.
#[derive(Debug, Clone, Copy)]
enum Reason {
    Idle,
    Unreachable,
    UnknownToPeer,
    Invalid,
    Stopped,
}

impl Reason {
    const LABELS: [&str; 5] = [
        "idle",
        "unreachable",
        "unknown_to_peer",
        "invalid",
        "stopped",
    ];
}

orama_proto::metrics! {
    pub(super) struct Metrics {
        /// Batches of stream messages sent to other nodes, without repetitions and empty ones.
        batches: IntCounter("orama_mesh_channel_batches_total"),
        /// Batches of stream messages that were sent again.
        resent: IntCounter("orama_mesh_channel_resent_total"),
        /// Ended sessions of streams between two nodes, by reason. A session's streams break with it.
        ended: Counters("orama_mesh_channel_sessions_ended_total", &[("reason", &Reason::LABELS)]),
    }
}

/// The streams that one node has opened to another, on either of the two.
pub(super) struct Session {
    table: Mutex<Table>,
    has_items: Notify,
}

impl Session {
    /// Starts a session in which this node opens streams.
    pub(super) fn connect(endpoint: &Arc<Endpoint>, peer: NodeId) -> Arc<Self> {
        let task = Task::new(endpoint, peer);
        let session = Arc::clone(&task.session);
        endpoint.mesh.runtime.spawn(async move {
            match task.connect().await {
                Ok(id) => {
                    task.register(id);
                    task.run(id).await;
                }
                Err(reason) => task.end(reason),
            }
        });
        session
    }

    /// Starts a session in which the peer opens streams.
    pub(super) fn accept(endpoint: &Arc<Endpoint>, peer: NodeId, id: u64) {
        let task = Task::new(endpoint, peer);
        task.register(id);
        let runtime = &endpoint.mesh.runtime;
        runtime.spawn(async move { task.run(id).await });
    }

    /// Changes the streams, and wakes the task if there is something to send.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut Table) -> T) -> T {
        let mut table = self.table.lock();
        let had_items = table.has_items();
        let result = change(&mut table);
        let should_wake = !had_items && table.has_items();
        drop(table);
        if should_wake {
            self.has_items.notify_one();
        }
        result
    }
}

/// Only this task breaks a session's streams, and never during a call, so it knows what may have been delivered.
struct Task {
    session: Arc<Session>,
    peer: NodeId,
    mesh: Mesh,
    endpoint: Weak<Endpoint>,
    metrics: Arc<Metrics>,
}

impl Task {
    fn new(endpoint: &Arc<Endpoint>, peer: NodeId) -> Self {
        Self {
            session: Arc::new(Session {
                table: Mutex::new(Table::new(Arc::clone(&endpoint.limits))),
                has_items: Notify::new(),
            }),
            peer,
            mesh: endpoint.mesh.clone(),
            endpoint: Arc::downgrade(endpoint),
            metrics: Arc::clone(&endpoint.metrics),
        }
    }

    async fn connect(&self) -> Result<u64, Reason> {
        let deadline = Instant::now() + UNREACHABLE_AFTER;
        match self.call(&Request::Connect, deadline).await {
            Ok(Response::Connected { session }) => Ok(session),
            Ok(_) => Err(Reason::Invalid),
            Err(_) => Err(Reason::Unreachable),
        }
    }

    fn register(&self, id: u64) {
        if let Some(endpoint) = self.endpoint.upgrade() {
            let session = Arc::clone(&self.session);
            endpoint.sessions.lock().insert((self.peer, id), session);
        }
    }

    async fn run(&self, id: u64) {
        let reason = self.send_batches(id).await;
        if let Some(endpoint) = self.endpoint.upgrade() {
            endpoint.sessions.lock().remove(&(self.peer, id));
        }
        self.end(reason);
    }

    fn end(&self, reason: Reason) {
        if let Some(endpoint) = self.endpoint.upgrade() {
            let mut outbound = endpoint.outbound.lock();
            outbound.retain(|_, session| !Arc::ptr_eq(session, &self.session));
        }
        self.session.table.lock().end();
        let label = Reason::LABELS[reason as usize];
        self.metrics.ended.with_label_values(&[label]).inc();
        tracing::debug!(node = %self.peer, reason = label, "a session of streams ended");
    }

    async fn send_batches(&self, id: u64) -> Reason {
        let mut used_at = Instant::now();
        let mut sequence = 0;
        loop {
            // On a timeout, the batch is empty.
            let _ = timeout(PING_INTERVAL, self.wait_for_items()).await;
            if self.endpoint.strong_count() == 0 {
                return Reason::Stopped;
            }
            let items = {
                let mut table = self.session.table.lock();
                if table.is_ending() {
                    return Reason::Invalid;
                }
                if !table.is_empty() {
                    used_at = Instant::now();
                } else if used_at.elapsed() >= IDLE_MAX {
                    return Reason::Idle;
                }
                table.take_batch()
            };
            if !items.is_empty() {
                self.metrics.batches.inc();
            }
            let batch = Batch {
                session: id,
                sequence,
                items,
            };
            if let Err(reason) = self.deliver(&Request::Batch(batch)).await {
                return reason;
            }
            self.session.table.lock().mark_accepted();
            sequence += 1;
        }
    }

    async fn wait_for_items(&self) {
        while !self.session.table.lock().has_items() {
            self.session.has_items.notified().await;
        }
    }

    /// Sends a batch until it is accepted.
    async fn deliver(&self, request: &Request) -> Result<(), Reason> {
        let deadline = Instant::now() + UNREACHABLE_AFTER;
        loop {
            let result = self.call(request, deadline).await;
            let maybe_delivered = match &result {
                Ok(response) => !matches!(response, Response::UnknownSession),
                Err(error) => error.maybe_handled(),
            };
            if maybe_delivered {
                self.session.table.lock().mark_maybe_delivered();
            }
            match result {
                Ok(Response::Accepted) => return Ok(()),
                Ok(Response::UnknownSession) => return Err(Reason::UnknownToPeer),
                Ok(Response::Invalid | Response::Connected { .. }) => return Err(Reason::Invalid),
                Err(_) => sleep(RESEND_DELAY).await,
            }
            if Instant::now() >= deadline {
                return Err(Reason::Unreachable);
            }
            self.metrics.resent.inc();
        }
    }

    /// Calls the peer. Gives up when the route changes, because the call may be stuck on a link that has failed.
    async fn call(&self, request: &Request, deadline: Instant) -> Result<Response, CallError> {
        let mut changes = self.mesh.changes();
        let relay = self.relay();
        let rerouted = async { changes.wait_for(|_| self.relay() != relay).await.is_ok() };
        tokio::select! {
            biased;
            result = CHANNEL.call(&self.mesh, self.peer, request, deadline) => result,
            true = rerouted => Err(CallError::Lost(self.peer)),
        }
    }

    fn relay(&self) -> Option<NodeId> {
        match self.mesh.shared.health.route(self.peer) {
            Some(Route::Relayed { relay, .. }) => Some(relay),
            _ => None,
        }
    }
}
