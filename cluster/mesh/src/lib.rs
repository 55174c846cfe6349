//! Connections and RPCs between nodes. An RPC has a request, a deadline and at most one response.
//!
//! Both sides of a connection first prove that they know the cluster secret (*admission*). Each side then has one
//! long-lived stream per *lane* (traffic class), so that a snapshot never delays a heartbeat. This crate's
//! `OVERVIEW.md` explains the design.

mod addresses;
mod admission;
pub mod channel;
mod clock_sample;
mod cork;
mod duplicate_process;
#[cfg(test)]
pub mod fake_network;
mod frame;
#[cfg(test)]
#[path = "../../../proto/src/golden.rs"]
mod golden;
#[cfg(test)]
mod golden_tests;
pub mod gossip;
mod hello;
mod key;
mod lane;
mod link;
mod link_health;
mod link_table;
mod link_task;
mod metrics;
mod redial;
mod relay;
pub mod rpc;
mod secrets;
mod shared;
#[cfg(test)]
mod tests;
mod transport;
mod types;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use libp2p::Multiaddr;
use orama_proto::{ClusterId, NodeId, boxed_future};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout_at;

use link::CloseReason;
use link_health::Route;
use metrics::Metrics;
use redial::Redialler;
use shared::Shared;
use transport::{Command, Driver};

pub use cork::Cork;
pub use key::NodeKey;
pub use link_health::{LinkState, LinkStates};
pub use rpc::{Callers, Rpc};
pub use secrets::ClusterSecrets;
pub use types::{
    BoxFuture, CallError, Declined, DialError, Handler, Incoming, Lane, MeshError, MeshOptions,
    Peer, Service,
};

/// The capacity of the swarm task's command queue.
const COMMAND_QUEUE_LEN: usize = 256;
/// Each cause is logged at most this often, so that outsiders cannot flood the log.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Handle of the mesh. Cheap to clone; the mesh ends when it is shut down.
#[derive(Clone)]
pub struct Mesh {
    shared: Arc<Shared>,
    /// Runs the tasks that are started on behalf of callers on other threads.
    runtime: tokio::runtime::Handle,
}

impl Mesh {
    /// Starts the mesh, and returns once every listen address is bound.
    #[boxed_future]
    pub async fn start(
        options: MeshOptions,
        registry: &prometheus::Registry,
    ) -> Result<Self, MeshError> {
        let listen = parse_all(&options.listen, addresses::parse_listen)?;
        let advertise = parse_all(&options.advertise, addresses::parse)?;
        let metrics = Metrics::register(registry)?;
        let pair = options.key.pair();
        let swarm = transport::build(&pair, &options.secrets, &metrics).map_err(|e| {
            MeshError::Address {
                address: options.listen.join(","),
                problem: format!("the node's key cannot be used: {e}"),
            }
        })?;
        let (commands, command_receiver) = mpsc::channel(COMMAND_QUEUE_LEN);
        let (gossip, gossip_channels) = gossip::channels();
        let shared = Arc::new(Shared::new(
            options.key.node_id(),
            options.name,
            options.version,
            advertise.iter().map(ToString::to_string).collect(),
            commands,
            gossip,
            metrics,
        ));
        let mut driver = Driver::new(
            swarm,
            Arc::clone(&shared),
            command_receiver,
            gossip_channels,
        );
        driver.listen(&listen).await?;
        tokio::spawn(driver.run());
        tokio::spawn(link_health::monitor(Arc::clone(&shared)));
        tracing::info!(node = %shared.id, addresses = ?shared.addresses(), "the mesh is listening");
        let runtime = tokio::runtime::Handle::current();
        Ok(Self { shared, runtime })
    }
    pub fn node_id(&self) -> NodeId {
        self.shared.id
    }
    pub fn name(&self) -> &str {
        &self.shared.name
    }
    /// The advertised addresses, with the ports that were actually bound.
    pub fn addresses(&self) -> Vec<String> {
        self.shared.addresses()
    }
    /// Tells peers, present and future, which cluster this node belongs to. A
    /// link to a node of another cluster is logged and closed.
    pub fn set_cluster_id(&self, cluster: ClusterId) {
        self.shared.set_cluster_id(cluster);
    }
    /// Calls of `service` go to `handler` from now on. The mesh's own
    /// [`Service::Hello`] cannot be replaced.
    pub fn serve(&self, service: Service, handler: Arc<dyn Handler>) {
        self.shared.serve(service, handler);
    }
    /// Stays connected to a node, redialling with backoff. These addresses replace earlier ones, and the addresses that
    /// the peer advertises are tried too.
    pub fn keep_connected(&self, node: NodeId, addresses: &[String]) {
        if node == self.shared.id || self.shared.is_closed() {
            return;
        }
        let mut usable = Vec::with_capacity(addresses.len());
        for text in addresses {
            match addresses::parse(text) {
                Ok(address) => usable.push(address),
                Err(why) => {
                    tracing::warn!(%node, address = text, why, "an address cannot be used");
                }
            }
        }
        let mut rediallers = self.shared.rediallers.lock();
        if let Some(redialler) = rediallers.get(&node) {
            redialler.update(usable);
            return;
        }
        let redialler = Redialler::start(Arc::clone(&self.shared), node, usable);
        if let Some(peer) = self.shared.links.peer(node) {
            redialler.learn(&peer.addresses);
        }
        rediallers.insert(node, redialler);
    }
    /// Stops redialling a node and closes its links.
    pub fn forget(&self, node: NodeId) {
        let redialler = self.shared.rediallers.lock().remove(&node);
        drop(redialler);
        for link in self.shared.links.connections(Some(node)) {
            link.end(CloseReason::forgotten());
        }
    }
    /// Records that a node has announced its shutdown, so that its disconnect is not treated as a failure.
    pub fn expect_disconnect(&self, node: NodeId) {
        for link in self.shared.links.connections(Some(node)) {
            link.set_close_reason(CloseReason::stopping());
        }
    }
    /// Whether a call from or to the node is in flight, on any link.
    pub fn is_busy(&self, node: NodeId) -> bool {
        let links = self.shared.links.connections(Some(node));
        links.iter().any(|link| link.is_in_use())
    }
    /// Dials an address whose node is unknown, and returns the peer after the handshake.
    ///
    /// # Errors
    /// The connection was refused or failed, the secret is wrong, or the address is this node's own.
    pub async fn dial(&self, address: SocketAddr, deadline: Instant) -> Result<Peer, DialError> {
        let dialling = redial::find(&self.shared, addresses::from_socket_addr(address));
        let node = timeout_at(deadline.into(), dialling)
            .await
            .map_err(|_| DialError::Failed(format!("{address} did not respond in time")))??;
        self.shared
            .links
            .peer(node)
            .ok_or_else(|| DialError::Failed(format!("the link to {address} broke")))
    }
    /// The directly connected peers, ordered by id.
    pub fn peers(&self) -> Vec<Peer> {
        self.shared.links.peers()
    }
    /// The peers whose last hello was rejected, because their release is too old to be in a cluster with this node.
    pub fn outdated_peers(&self) -> Vec<Peer> {
        self.shared.outdated.lock().iter().cloned().collect()
    }
    /// When a node of another cluster with the same secret last looked for one of its members at this node's address.
    pub fn sought_by_other_cluster_at(&self) -> Option<Instant> {
        *self.shared.sought_at.lock()
    }
    /// When a peer last rejected this process, because another one with the same key was running.
    pub fn rejected_as_duplicate_at(&self) -> Option<Instant> {
        *self.shared.rejected_at.lock()
    }
    /// Whether calls can be sent to the node now, on its own link or through a relay.
    pub fn linked(&self, node: NodeId) -> bool {
        match self.shared.health.route(node) {
            Some(Route::Relayed { .. }) => true,
            Some(Route::Blocked) => false,
            _ => self.shared.links.is_linked(node),
        }
    }
    /// Like [`Self::linked`], but also false if the link is still open and its probe is a second overdue.
    pub fn is_responsive(&self, node: NodeId) -> bool {
        self.shared.health.route(node) != Some(Route::Stalled) && self.linked(node)
    }
    /// Names the nodes that respond but make no progress, perhaps including this one. Calls still reach them.
    pub fn set_impaired(&self, nodes: Vec<NodeId>) {
        if *self.shared.impaired.borrow() != nodes {
            self.shared.impaired.send_replace(nodes);
        }
    }
    pub fn is_impaired(&self, node: NodeId) -> bool {
        self.shared.impaired.borrow().contains(&node)
    }
    /// Waits until a node turns impaired. If it is so already, it has to recover first.
    pub async fn turns_impaired(&self, node: NodeId) {
        let mut impaired = self.shared.impaired.subscribe();
        for state in [false, true] {
            // This cannot fail, because `self` holds the sender.
            let _ = impaired.wait_for(|all| all.contains(&node) == state).await;
        }
    }
    /// Whether the node is not impaired, and calls reach it over links that neither flap nor lose packets. Prefer such
    /// a node.
    pub fn is_healthy(&self, node: NodeId) -> bool {
        if self.is_impaired(node) {
            return false;
        }
        match self.shared.health.route(node) {
            None => self.shared.links.is_linked(node),
            Some(Route::Relayed { is_healthy, .. }) => is_healthy,
            Some(_) => false,
        }
    }
    /// Whether the direct link to the node has had no outage for about half a minute.
    pub fn is_stable(&self, node: NodeId) -> bool {
        self.shared.health.is_stable(node)
    }
    /// This node's view of its links.
    pub fn link_states(&self) -> LinkStates {
        self.shared.health.states()
    }
    /// The peers' views of their links, as of their last probes.
    pub fn link_states_of_peers(&self) -> BTreeMap<NodeId, Arc<LinkStates>> {
        self.shared.health.reports()
    }
    /// How far the peers' clocks are ahead of this node's. A jump of the local clock is reflected immediately, and its
    /// correction by the next probes.
    pub fn clocks_ahead_ms(&self) -> BTreeMap<NodeId, i64> {
        self.shared.health.clocks_ahead_ms()
    }
    /// Announces every change of [`Mesh::peers`] and [`Mesh::linked`].
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.shared.links.changes()
    }
    /// Calls a peer. Dropping the future tells the peer to stop.
    pub async fn call(
        &self,
        to: NodeId,
        lane: Lane,
        service: Service,
        body: Bytes,
        deadline: Instant,
    ) -> Result<Bytes, CallError> {
        let start = Instant::now();
        let result = self.try_call(to, lane, service, body, deadline).await;
        self.shared
            .metrics
            .call(lane, service, &result, start.elapsed());
        result
    }

    /// Like [`Self::call`], for a request that may be handled twice. If calls switch to a relay while it waits, a copy
    /// goes through that relay, and the first response counts.
    pub async fn call_idempotent(
        &self,
        to: NodeId,
        lane: Lane,
        service: Service,
        body: Bytes,
        deadline: Instant,
    ) -> Result<Bytes, CallError> {
        let current_relay = || self.shared.health.route(to).and_then(Route::relay);
        let mut changes = self.changes();
        let first_relay = current_relay();
        let first = self.call(to, lane, service, body.clone(), deadline);
        let copy = async {
            while current_relay().is_none_or(|relay| Some(relay) == first_relay) {
                // This cannot fail, because `self` holds the sender.
                let _ = changes.changed().await;
            }
            Box::pin(self.call(to, lane, service, body, deadline)).await
        };
        tokio::select! {
            biased;
            result = first => result,
            Ok(response) = copy => Ok(response),
        }
    }

    async fn try_call(
        &self,
        to: NodeId,
        lane: Lane,
        service: Service,
        body: Bytes,
        deadline: Instant,
    ) -> Result<Bytes, CallError> {
        let bytes = body.len();
        let limit = lane.frame_max();
        if bytes > limit {
            return Err(CallError::TooLarge { bytes, limit });
        }
        let shared = &self.shared;
        match shared.health.route(to) {
            Some(Route::Blocked) => Err(CallError::NotSent(to)),
            Some(Route::Relayed { relay, .. }) if relay::fits(lane, &body) => {
                let call = relay::call(shared, [relay, to], lane, service, body, deadline);
                // Boxed, so that the future of a direct call stays small.
                Box::pin(call).await
            }
            _ => {
                shared
                    .call_directly(to, lane, service, body, deadline)
                    .await
            }
        }
    }

    /// Closes every link and stops listening.
    pub async fn shutdown(&self) {
        self.shared.close();
        self.shared.rediallers.lock().clear();
        for link in self.shared.links.connections(None) {
            link.end(CloseReason::shutdown());
        }
        let (done, closed) = oneshot::channel();
        let sent = self.shared.commands.send(Command::Shutdown(done)).await;
        if sent.is_ok() {
            let _ = closed.await;
        }
    }
}

fn parse_all(
    texts: &[String],
    parse: impl Fn(&str) -> Result<Multiaddr, String>,
) -> Result<Vec<Multiaddr>, MeshError> {
    let parse = |text: &String| {
        parse(text).map_err(|problem| MeshError::Address {
            address: text.clone(),
            problem,
        })
    };
    texts.iter().map(parse).collect()
}
