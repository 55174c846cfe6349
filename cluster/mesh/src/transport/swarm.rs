//! The task that polls the libp2p swarm. It spawns a task per connection and delivers results to waiters, and does
//! no slow work itself.

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt;
use libp2p::core::transport::ListenerId;
use libp2p::core::{ConnectedPoint, Multiaddr};
use libp2p::gossipsub::Event;
use libp2p::swarm::dial_opts::DialOpts;
use libp2p::swarm::{ConnectionId, DialError, ListenError, SwarmEvent};
use libp2p::{PeerId, Swarm};
use orama_proto::error::root_cause;
use orama_proto::log_limiter::LogLimiter;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::behaviour::{MeshBehaviour, MeshBehaviourEvent};
use crate::addresses::{claim, ip_of};
use crate::gossip::{self, GossipChannels, GossipFrame};
use crate::key::node_of;
use crate::link::{CloseReason, Link};
use crate::shared::Shared;
use crate::{MeshError, link_task};
use orama_proto::NodeId;

/// The timeout for binding the listen addresses.
const BIND_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for further addresses after the first one of each listener.
const MORE_ADDRESSES_TIMEOUT: Duration = Duration::from_millis(50);
/// How long connections may take to close.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);
/// The limit of connections per node, including undetected dead connections. Beyond it, the oldest is closed.
const LINKS_PER_NODE: usize = 6;

/// A command for the swarm's task.
pub enum Command {
    /// Connects to an address. `expected` is the node that should be there.
    Dial {
        address: Multiaddr,
        expected: Option<NodeId>,
        response: oneshot::Sender<Result<Dialled, String>>,
    },
    Close(ConnectionId),
    /// Closes everything; the task ends.
    Shutdown(oneshot::Sender<()>),
}

/// The result of a dial.
pub enum Dialled {
    /// A new connection that has passed admission. The hello exchange follows.
    Link(Arc<Link>),
    /// The node was already connected, so the new connection was closed.
    Linked(NodeId),
    /// The address is this node's own.
    Itself,
}

type PendingDial = (Option<NodeId>, oneshot::Sender<Result<Dialled, String>>);

/// The task that owns and polls the swarm.
pub struct Driver {
    swarm: Swarm<MeshBehaviour>,
    shared: Arc<Shared>,
    commands: mpsc::Receiver<Command>,
    gossip: GossipChannels,
    dials: HashMap<ConnectionId, PendingDial>,
    log_limiter: LogLimiter<Option<IpAddr>>,
}

impl Driver {
    pub fn new(
        swarm: Swarm<MeshBehaviour>,
        shared: Arc<Shared>,
        commands: mpsc::Receiver<Command>,
        gossip: GossipChannels,
    ) -> Self {
        Self {
            swarm,
            shared,
            commands,
            gossip,
            dials: HashMap::new(),
            log_limiter: LogLimiter::every(crate::LOG_INTERVAL),
        }
    }

    /// Binds every address.
    pub async fn listen(&mut self, listen: &[Multiaddr]) -> Result<(), MeshError> {
        // All are claimed first, because the node's own addresses may overlap or repeat.
        let mut claims = Vec::new();
        for address in BTreeSet::from_iter(listen) {
            claims.push(claim(address).map_err(|source| MeshError::Listen {
                address: address.to_string(),
                source,
            })?);
        }
        let mut unbound: HashMap<ListenerId, &Multiaddr> = HashMap::new();
        for address in listen {
            let id = self
                .swarm
                .listen_on(address.clone())
                .map_err(|e| address_error(address, &root_cause(&e)))?;
            unbound.insert(id, address);
        }
        let bound = timeout(BIND_TIMEOUT, async {
            while !unbound.is_empty() {
                match self.swarm.select_next_some().await {
                    SwarmEvent::ListenerClosed {
                        listener_id,
                        reason,
                        ..
                    } => {
                        if let Some(address) = unbound.get(&listener_id) {
                            let why = match reason {
                                Err(e) => root_cause(&e),
                                Ok(()) => "the listener closed".to_owned(),
                            };
                            return Err(address_error(address, &why));
                        }
                    }
                    event => {
                        if let SwarmEvent::NewListenAddr { listener_id, .. } = &event {
                            unbound.remove(listener_id);
                        }
                        self.on_event(event);
                    }
                }
            }
            Ok(())
        })
        .await;
        match bound {
            Ok(result) => result?,
            Err(_) => {
                let address = unbound.values().next().map(ToString::to_string);
                return Err(MeshError::Address {
                    address: address.unwrap_or_default(),
                    problem: "binding the address timed out".into(),
                });
            }
        }
        while let Ok(event) = timeout(MORE_ADDRESSES_TIMEOUT, self.swarm.select_next_some()).await {
            self.on_event(event);
        }
        Ok(())
    }

    /// Runs until shutdown, or until the mesh's last handle is dropped.
    pub async fn run(mut self) {
        let done = loop {
            tokio::select! {
                event = self.swarm.select_next_some() => self.on_event(event),
                command = self.commands.recv() => match command {
                    Some(Command::Dial { address, expected, response }) => {
                        self.dial(address, expected, response);
                    }
                    Some(Command::Close(connection)) => {
                        self.swarm.close_connection(connection);
                    }
                    Some(Command::Shutdown(done)) => break Some(done),
                    None => break None,
                },
                Some(command) = self.gossip.commands.recv() => {
                    gossip::execute(&mut self.swarm.behaviour_mut().gossip, command);
                }
            }
        };
        let peers: Vec<PeerId> = self.swarm.connected_peers().copied().collect();
        for peer in peers {
            let _ = self.swarm.disconnect_peer_id(peer);
        }
        let _ = timeout(CLOSE_TIMEOUT, async {
            while self.swarm.network_info().num_peers() > 0 {
                self.swarm.select_next_some().await;
            }
        })
        .await;
        // Drop the swarm first, so that its listeners are closed when shutdown returns.
        drop(self.swarm);
        if let Some(done) = done {
            let _ = done.send(());
        }
    }

    fn dial(
        &mut self,
        address: Multiaddr,
        expected: Option<NodeId>,
        response: oneshot::Sender<Result<Dialled, String>>,
    ) {
        // Use a new source port. With the listener's port, simultaneous dials between two nodes would collide.
        let opts = DialOpts::unknown_peer_id()
            .address(address)
            .allocate_new_port()
            .build();
        let connection = opts.connection_id();
        match self.swarm.dial(opts) {
            Ok(()) => {
                self.dials.insert(connection, (expected, response));
            }
            // The swarm filters out its own listen addresses, so this node dialled itself.
            Err(DialError::NoAddresses) => {
                let _ = response.send(Ok(Dialled::Itself));
            }
            Err(error) => {
                let _ = response.send(Err(self.dial_failed(&error)));
            }
        }
    }

    fn on_event(&mut self, event: SwarmEvent<MeshBehaviourEvent>) {
        match event {
            SwarmEvent::Behaviour(MeshBehaviourEvent::Gossip(Event::Message {
                propagation_source,
                message,
                ..
            })) => {
                // If the queue is full, the frame is dropped and requested again later.
                let _ = self.gossip.received.try_send(GossipFrame {
                    from: node_of(&propagation_source),
                    frame: message.data.into(),
                });
            }
            SwarmEvent::ConnectionEstablished {
                peer_id,
                connection_id,
                endpoint,
                ..
            } => self.established(&peer_id, connection_id, &endpoint),
            SwarmEvent::ConnectionClosed {
                connection_id,
                cause: why,
                ..
            } => {
                if let Some(link) = self.shared.links.by_connection(connection_id) {
                    link.end(match why {
                        Some(error) => CloseReason::broken(root_cause(&error)),
                        None => CloseReason::closed(),
                    });
                }
            }
            SwarmEvent::OutgoingConnectionError {
                connection_id,
                error,
                ..
            } => {
                let Some((_, response)) = self.dials.remove(&connection_id) else {
                    return;
                };
                let _ = response.send(match error {
                    DialError::LocalPeerId { .. } | DialError::NoAddresses => Ok(Dialled::Itself),
                    error => Err(self.dial_failed(&error)),
                });
            }
            SwarmEvent::IncomingConnectionError {
                send_back_addr,
                error,
                ..
            } => self.on_inbound_failure(&send_back_addr, &error),
            SwarmEvent::NewListenAddr { address, .. } => self.shared.listening(address),
            SwarmEvent::ExpiredListenAddr { address, .. } => self.shared.not_listening(&address),
            SwarmEvent::ListenerClosed {
                addresses, reason, ..
            } => {
                tracing::warn!(?addresses, ?reason, "the mesh stopped listening");
                for address in addresses {
                    self.shared.not_listening(&address);
                }
            }
            SwarmEvent::ListenerError { error, .. } if self.log_limiter.due_for(None).is_some() => {
                tracing::warn!(%error, "a connection could not be accepted");
            }
            _ => {}
        }
    }

    fn established(&mut self, peer: &PeerId, connection: ConnectionId, endpoint: &ConnectedPoint) {
        let node = node_of(peer);
        let streams = self.swarm.behaviour_mut().lanes.streams(connection);
        let dial = self.dials.remove(&connection);
        let links = &self.shared.links;
        let Some(streams) = streams else {
            self.swarm.close_connection(connection);
            return;
        };
        if node == self.shared.id {
            // Either another process has this node's key, or the node ids collide.
            tracing::warn!(address = %endpoint.get_remote_address(), "rejected a peer that has this node's identity");
            self.swarm.close_connection(connection);
            if let Some((_, response)) = dial {
                let _ = response.send(Ok(Dialled::Itself));
            }
            return;
        }
        if let Some((expected, response)) = &dial {
            // Close the connection if the caller has given up, or if it reached a different node that is already
            // connected. An address can pass from one node to another.
            let surplus = *expected != Some(node) && links.is_linked(node);
            if response.is_closed() || surplus {
                self.swarm.close_connection(connection);
                if let Some((_, response)) = dial {
                    let _ = response.send(Ok(Dialled::Linked(node)));
                }
                return;
            }
        }
        let link = Link::new(
            links.next_order(),
            connection,
            node,
            endpoint.get_remote_address().clone(),
            &self.shared.metrics,
        );
        let is_unexpected = matches!(&dial, Some((Some(expected), _)) if *expected != node);
        link.is_unexpected.store(is_unexpected, Ordering::Relaxed);
        for old in links.insert(Arc::clone(&link), LINKS_PER_NODE) {
            old.end(CloseReason::surplus());
        }
        tokio::spawn(link_task::run(
            Arc::clone(&link),
            streams,
            Arc::clone(&self.shared),
        ));
        if let Some((_, response)) = dial {
            self.shared.metrics.dial("connected");
            let _ = response.send(Ok(Dialled::Link(link)));
        }
    }

    fn dial_failed(&self, error: &DialError) -> String {
        self.shared.metrics.dial("failed");
        match error {
            DialError::Transport(errors) => match errors.first() {
                Some((_, error)) => root_cause(error),
                None => "no address".into(),
            },
            other => root_cause(other),
        }
    }

    fn on_inbound_failure(&self, from: &Multiaddr, error: &ListenError) {
        if matches!(error, ListenError::Aborted) {
            return;
        }
        let reason = match error {
            ListenError::Transport(error) => root_cause(error),
            other => root_cause(other),
        };
        self.shared.metrics.rejected();
        // Limit log lines by IP address, because the port changes with every attempt.
        if let Some(suppressed) = self.log_limiter.due_for(ip_of(from)) {
            tracing::warn!(address = %from, %reason, suppressed, "a connection to the mesh was not admitted");
        }
    }
}

fn address_error(address: &Multiaddr, problem: &str) -> MeshError {
    MeshError::Address {
        address: address.to_string(),
        problem: problem.to_owned(),
    }
}
