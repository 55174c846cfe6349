//! State shared by the mesh's tasks and handles.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use libp2p::Multiaddr;
use orama_proto::log_limiter::LogLimiter;
use orama_proto::{ClusterId, NodeId, RequestId};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{mpsc, watch};

use super::addresses;
use super::gossip::GossipHandle;
use super::hello::Hello;
use super::link_health::LinkHealth;
use super::link_table::LinkTable;
use super::metrics::Metrics;
use super::redial::Redialler;
use super::transport::Command;
use super::types::{BoxFuture, CallError, Declined, Handler, Incoming, Lane, Peer, Service};

/// The most links that one call tries. It moves to another link only if the request was not sent.
const ATTEMPTS_MAX: usize = 3;

pub(super) struct Shared {
    pub(super) id: NodeId,
    /// Tells this process from others with the same key.
    pub(super) process_id: Bytes,
    pub(super) name: String,
    pub(super) version: String,
    /// The configured addresses to advertise. If empty, the listen addresses are advertised.
    advertise: Vec<String>,
    listening: Mutex<Vec<Multiaddr>>,
    /// This node's hello. Every link resends it when it changes.
    hello: watch::Sender<Arc<Hello>>,
    services: RwLock<HashMap<Service, Arc<dyn Handler>>>,
    pub(super) links: LinkTable,
    pub(super) health: LinkHealth,
    /// See [`super::Mesh::set_impaired`].
    pub(super) impaired: watch::Sender<Vec<NodeId>>,
    /// See [`super::Mesh::sought_by_other_cluster_at`].
    pub(super) sought_at: Mutex<Option<Instant>>,
    /// See [`super::Mesh::rejected_as_duplicate_at`].
    pub(super) rejected_at: Mutex<Option<Instant>>,
    pub(super) rediallers: Mutex<HashMap<NodeId, Redialler>>,
    /// The peers that were last rejected for their release, oldest first.
    pub(super) outdated: Mutex<VecDeque<Peer>>,
    pub(super) commands: mpsc::Sender<Command>,
    pub(super) gossip: GossipHandle,
    pub(super) metrics: Metrics,
    /// Limits log lines about peers that break the protocol.
    pub(super) log_limiter: LogLimiter<(NodeId, &'static str)>,
    closed: watch::Sender<bool>,
}

impl Shared {
    pub(super) fn new(
        id: NodeId,
        name: String,
        version: String,
        advertise: Vec<String>,
        commands: mpsc::Sender<Command>,
        gossip: GossipHandle,
        metrics: Metrics,
    ) -> Self {
        let hello = Hello {
            name: name.clone(),
            version: version.clone(),
            addresses: advertise.clone(),
            cluster: None,
        };
        Self {
            id,
            process_id: Bytes::from(RequestId::random().to_string()),
            name,
            version,
            advertise,
            listening: Mutex::default(),
            hello: watch::Sender::new(Arc::new(hello.bounded())),
            services: RwLock::default(),
            links: LinkTable::new(metrics.clone()),
            health: LinkHealth::new(),
            impaired: watch::Sender::default(),
            sought_at: Mutex::default(),
            rejected_at: Mutex::default(),
            rediallers: Mutex::default(),
            outdated: Mutex::default(),
            commands,
            gossip,
            metrics,
            log_limiter: LogLimiter::every(crate::LOG_INTERVAL),
            closed: watch::Sender::new(false),
        }
    }

    pub(super) fn hello(&self) -> watch::Receiver<Arc<Hello>> {
        self.hello.subscribe()
    }

    pub(super) fn cluster(&self) -> Option<ClusterId> {
        self.hello.borrow().cluster
    }

    pub(super) fn addresses(&self) -> Vec<String> {
        self.hello.borrow().addresses.clone()
    }

    pub(super) fn set_cluster_id(&self, cluster: ClusterId) {
        self.update_hello(Some(cluster));
    }

    /// For tests.
    #[cfg(test)]
    pub(super) fn listening_on(&self) -> Vec<Multiaddr> {
        self.listening.lock().clone()
    }

    pub(super) fn listening(&self, address: Multiaddr) {
        {
            let mut listening = self.listening.lock();
            if !listening.contains(&address) {
                listening.push(address);
            }
        }
        self.update_hello(None);
    }

    pub(super) fn not_listening(&self, address: &Multiaddr) {
        self.listening.lock().retain(|other| other != address);
        self.update_hello(None);
    }

    /// Rebuilds this node's hello, and notifies the links if it has changed.
    fn update_hello(&self, cluster: Option<ClusterId>) {
        let addresses = if self.advertise.is_empty() {
            addresses::advertisable(&self.listening.lock())
        } else {
            self.advertise.clone()
        };
        self.hello.send_if_modified(|hello| {
            let new = Hello {
                name: self.name.clone(),
                version: self.version.clone(),
                addresses,
                cluster: cluster.or(hello.cluster),
            }
            .bounded();
            let differs = **hello != new;
            if differs {
                *hello = Arc::new(new);
            }
            differs
        });
    }

    pub(super) fn serve(&self, service: Service, handler: Arc<dyn Handler>) {
        self.services.write().insert(service, handler);
    }

    /// Returns the handler's future, or `None` if the service has no handler.
    pub(super) fn dispatch(
        &self,
        service: Service,
        incoming: Incoming,
    ) -> Option<BoxFuture<'static, Result<Bytes, Declined>>> {
        let handler = self.services.read().get(&service).cloned()?;
        Some(handler.call(incoming))
    }

    /// Calls a peer over a direct link.
    pub(super) async fn call_directly(
        &self,
        to: NodeId,
        lane: Lane,
        service: Service,
        body: Bytes,
        deadline: Instant,
    ) -> Result<Bytes, CallError> {
        for _ in 0..ATTEMPTS_MAX {
            let Some(link) = self.links.best(to) else {
                break;
            };
            match link.call(lane, service, body.clone(), deadline).await {
                Err(CallError::NotSent(_)) => {}
                done => return done,
            }
        }
        Err(CallError::NotSent(to))
    }

    pub(super) fn close(&self) {
        self.closed.send_replace(true);
        // Handlers may hold the mesh, so dropping them breaks the reference cycle.
        self.services.write().clear();
    }

    pub(super) fn is_closed(&self) -> bool {
        *self.closed.borrow()
    }

    /// Waits until the mesh is shut down.
    pub(super) async fn closed(&self) {
        let mut closed = self.closed.subscribe();
        // This cannot fail, because `self` owns the sender.
        let _ = closed.wait_for(|closed| *closed).await;
    }
}
