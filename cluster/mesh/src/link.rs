//! One connection to a peer, from admission until it closes.
//!
//! The handshake is complete when all lanes are open, the peer has sent its hello, and it has acknowledged ours.
//! Outbound calls wait for that. Inbound calls are accepted only after the peer's hello.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use libp2p::Multiaddr;
use libp2p::swarm::ConnectionId;
use orama_proto::{ClusterId, NodeId};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::hello::Hello;
use super::lane::{Client, Failure, Server};
use super::metrics::Metrics;
use super::shared::Shared;
use super::{CallError, DialError, Lane, Peer, Service};

/// Why a link ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CloseReason {
    /// The metric label.
    pub(super) reason: &'static str,
    /// The message for the log.
    pub(super) text: String,
    /// Whether the link was ended on purpose.
    pub(super) intentional: bool,
}

impl CloseReason {
    const OTHER_CLUSTER: &str = "foreign";
    /// All reason labels, including the labels of [`FrameError`](super::frame::FrameError).
    pub(super) const REASONS: [&str; 17] = [
        "broken",
        "closed",
        "stalled",
        "silent",
        "surplus",
        "forgotten",
        "shutdown",
        "stopping",
        "lane_refused",
        "not_introduced",
        "hello",
        "refused",
        Self::OTHER_CLUSTER,
        "greeting_malformed",
        "frame_too_long",
        "frame_malformed",
        "frame_unexpected",
    ];

    pub(super) fn failure(reason: &'static str, text: impl Into<String>) -> Self {
        Self {
            reason,
            text: text.into(),
            intentional: false,
        }
    }
    fn intentional(reason: &'static str, text: &str) -> Self {
        Self {
            intentional: true,
            ..Self::failure(reason, text)
        }
    }
    pub(super) fn broken(text: String) -> Self {
        Self::failure("broken", text)
    }
    /// A stream cannot be written to.
    pub(super) fn unwritable(error: &std::io::Error) -> Self {
        match error.kind() {
            std::io::ErrorKind::TimedOut => Self::failure("stalled", error.to_string()),
            _ => Self::broken(error.to_string()),
        }
    }
    pub(super) fn closed() -> Self {
        Self::failure("closed", "the connection was closed")
    }
    /// The peer has announced its shutdown.
    pub(super) fn stopping() -> Self {
        Self::intentional("stopping", "the peer is shutting down")
    }
    pub(super) fn other_cluster() -> Self {
        Self::failure(Self::OTHER_CLUSTER, DialError::OtherCluster.to_string())
    }
    pub(super) fn duplicate_process() -> Self {
        Self::failure(
            "refused",
            "another process with this node's identity is running",
        )
    }
    pub(super) fn silent() -> Self {
        Self::failure("silent", "the peer does not respond")
    }
    pub(super) fn surplus() -> Self {
        Self::intentional("surplus", "there is a newer link")
    }
    pub(super) fn forgotten() -> Self {
        Self::intentional("forgotten", "the node is no longer needed")
    }
    pub(super) fn shutdown() -> Self {
        Self::intentional("shutdown", "this node is shutting down")
    }
}

impl From<CloseReason> for DialError {
    fn from(close: CloseReason) -> Self {
        match close.reason {
            CloseReason::OTHER_CLUSTER => Self::OtherCluster,
            _ => Self::Failed(close.text),
        }
    }
}

#[derive(Debug, Clone)]
enum State {
    Handshaking,
    Established,
    Ended(CloseReason),
}

/// A connection and its lanes.
pub(super) struct Link {
    /// The connection's sequence number. Newer connections have higher numbers.
    pub(super) order: u64,
    pub(super) connection: ConnectionId,
    pub(super) node: NodeId,
    pub(super) address: Multiaddr,
    /// The peer's [`Shared::process_id`], once it has acknowledged this node's hello.
    pub(super) process_id: OnceLock<Bytes>,
    clients: [Client; 4],
    servers: [Arc<Server>; 4],
    handshake: Mutex<Handshake>,
    state: watch::Sender<State>,
    /// Counts the reads from the peer.
    read_count: AtomicU64,
    retired: AtomicBool,
    /// When the probe that is in flight was sent.
    probe: Mutex<Option<Instant>>,
    has_passed_probe: AtomicBool,
    /// Whether this node dialled the address to reach another node.
    pub(super) is_unexpected: AtomicBool,
    /// The reason for an upcoming close. It takes precedence, whichever side closes the link first.
    pending_close: Mutex<Option<CloseReason>>,
}

/// The completed steps of the handshake.
#[derive(Default)]
pub(super) struct Handshake {
    pub(super) hello: Option<Arc<Hello>>,
    pub(super) hello_acknowledged: bool,
    pub(super) opened: [bool; 4],
    done: bool,
}

impl Link {
    pub(super) fn new(
        order: u64,
        connection: ConnectionId,
        node: NodeId,
        address: Multiaddr,
        metrics: &Metrics,
    ) -> Arc<Self> {
        Arc::new(Self {
            order,
            connection,
            node,
            address,
            process_id: OnceLock::new(),
            clients: Lane::ALL.map(|lane| Client::new(lane, metrics.lane(lane).clone())),
            servers: Lane::ALL.map(|lane| Arc::new(Server::new(lane, metrics))),
            handshake: Mutex::default(),
            state: watch::Sender::new(State::Handshaking),
            read_count: AtomicU64::new(0),
            retired: AtomicBool::new(false),
            probe: Mutex::default(),
            has_passed_probe: AtomicBool::new(false),
            is_unexpected: AtomicBool::new(false),
            pending_close: Mutex::default(),
        })
    }

    pub(super) fn client(&self, lane: Lane) -> &Client {
        &self.clients[lane as usize]
    }

    pub(super) fn server(&self, lane: Lane) -> &Arc<Server> {
        &self.servers[lane as usize]
    }

    pub(super) async fn call(
        &self,
        lane: Lane,
        service: Service,
        body: Bytes,
        deadline: Instant,
    ) -> Result<Bytes, CallError> {
        let node = self.node;
        let result = self.client(lane).call(service, body, deadline).await;
        result.map_err(|failure| match failure {
            Failure::NotSent => CallError::NotSent(node),
            Failure::Busy => CallError::Busy(node),
            Failure::Declined(why) => CallError::Declined { node, why },
            Failure::Lost => CallError::Lost(node),
            Failure::Deadline => CallError::Deadline(node),
        })
    }

    /// Records a step of the handshake. After the last step, calls may use the link.
    pub(super) fn advance(self: &Arc<Self>, shared: &Shared, step: impl FnOnce(&mut Handshake)) {
        let established = {
            let mut handshake = self.handshake.lock();
            step(&mut handshake);
            let complete = handshake.hello.is_some()
                && handshake.hello_acknowledged
                && handshake.opened.iter().all(|opened| *opened);
            complete && !std::mem::replace(&mut handshake.done, true)
        };
        if established {
            // Update the table first, because tasks that wait for the state look the link up next.
            shared.links.mark_established(Arc::clone(self));
            self.state.send_if_modified(|state| {
                let is_handshaking = matches!(state, State::Handshaking);
                if is_handshaking {
                    *state = State::Established;
                }
                is_handshaking
            });
            if let Some(peer) = self.peer() {
                tracing::info!(node = %self.node, name = peer.name, address = %self.address, "connected to a node");
            }
        }
    }

    /// Whether the peer has sent its hello.
    pub(super) fn has_peer_hello(&self) -> bool {
        self.handshake.lock().hello.is_some()
    }

    /// The cluster that the peer says it belongs to.
    pub(super) fn cluster(&self) -> Option<ClusterId> {
        self.handshake.lock().hello.as_ref()?.cluster
    }

    pub(super) fn peer(&self) -> Option<Peer> {
        let hello = self.handshake.lock().hello.clone()?;
        Some(Peer {
            id: self.node,
            name: hello.name.clone(),
            version: hello.version.clone(),
            addresses: hello.addresses.clone(),
            cluster: hello.cluster,
        })
    }

    pub(super) fn is_established(&self) -> bool {
        matches!(*self.state.borrow(), State::Established)
    }

    /// Waits for the handshake to complete.
    pub(super) async fn established(&self) -> Result<(), CloseReason> {
        let mut state = self.state.subscribe();
        let reached = state
            .wait_for(|state| !matches!(state, State::Handshaking))
            .await;
        match reached.as_deref() {
            Ok(State::Ended(end)) => Err(end.clone()),
            Ok(_) => Ok(()),
            // Unreachable, because `self` owns the sender.
            Err(_) => Err(CloseReason::closed()),
        }
    }

    /// Records the reason for an upcoming close.
    pub(super) fn set_close_reason(&self, why: CloseReason) {
        self.pending_close.lock().get_or_insert(why);
    }

    /// Closes the link. Its calls fail at once, and its task cleans up.
    pub(super) fn end(&self, end: CloseReason) {
        let end = self.pending_close.lock().take().unwrap_or(end);
        let ended = self.state.send_if_modified(|state| {
            let was_open = !matches!(state, State::Ended(_));
            if was_open {
                *state = State::Ended(end);
            }
            was_open
        });
        if ended {
            for client in &self.clients {
                client.close();
            }
            for server in &self.servers {
                server.close();
            }
        }
    }

    pub(super) fn has_ended(&self) -> bool {
        matches!(*self.state.borrow(), State::Ended(_))
    }

    pub(super) async fn ended(&self) -> CloseReason {
        let mut state = self.state.subscribe();
        match state
            .wait_for(|state| matches!(state, State::Ended(_)))
            .await
            .as_deref()
        {
            Ok(State::Ended(end)) => end.clone(),
            _ => CloseReason::closed(),
        }
    }

    /// Makes new calls prefer another link, if there is one.
    pub(super) fn retire(&self) {
        self.retired.store(true, Ordering::Relaxed);
    }
    pub(super) fn is_retired(&self) -> bool {
        self.retired.load(Ordering::Relaxed)
    }

    /// Whether the link has no outbound call in flight.
    pub(super) fn is_idle(&self) -> bool {
        !self.clients.iter().any(Client::is_busy)
    }

    /// Whether the link has a call in flight in either direction.
    pub(super) fn is_in_use(&self) -> bool {
        !self.is_idle() || self.servers.iter().any(|server| server.is_busy())
    }

    /// Whether a snapshot or a file may be filling the connection.
    pub(super) fn is_transferring(&self) -> bool {
        self.client(Lane::Bulk).is_busy() || self.server(Lane::Bulk).is_busy()
    }

    /// Starts a probe. Returns false if a probe is already in flight.
    pub(super) fn begin_probe(&self) -> bool {
        let mut probe = self.probe.lock();
        let is_free = probe.is_none();
        probe.get_or_insert_with(Instant::now);
        is_free
    }
    pub(super) fn end_probe(&self) {
        *self.probe.lock() = None;
        self.has_passed_probe.store(true, Ordering::Relaxed);
    }
    pub(super) fn probe_age(&self) -> Option<Duration> {
        self.probe.lock().map(|sent| sent.elapsed())
    }
    pub(super) fn has_passed_probe(&self) -> bool {
        self.has_passed_probe.load(Ordering::Relaxed)
    }

    pub(super) fn record_read(&self) {
        self.read_count.fetch_add(1, Ordering::Relaxed);
    }
    /// The number of reads from the peer, which grows while it sends anything.
    pub(super) fn read_count(&self) -> u64 {
        self.read_count.load(Ordering::Relaxed)
    }
    /// The number of responses from the peer.
    pub(super) fn response_count(&self) -> u64 {
        self.clients.iter().map(Client::responses).sum()
    }
}
