//! WebSocket clients: how any node reaches a client, and the state that a client owns while it is connected.
//!
//! A client's id names its node, and only that node knows its connection and topics. State that other clients can see
//! is kept in the cluster's live state, tagged with the client's id. It is removed when the client disconnects, by the
//! leaders of that state when the client's node dies, and by the node itself when it restarts.

mod client_entries;
mod events;
pub(crate) mod host;
mod metrics;
mod outbox;
mod presence;
mod requests;
mod users;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_cluster::Cluster;
use orama_cluster::live::DisconnectedClients;
use orama_cluster::pubsub::{Delivery, Topics};
use orama_proto::backoff::Backoff;
use orama_proto::host_error::{HostError, HostErrorCode};
use orama_proto::limits::SOCKET_TOPICS_MAX;
use orama_proto::{ClientId, GroupId, Namespace, Timestamp, Topic};
use parking_lot::Mutex;
use prometheus::Registry;
use serde_bytes::ByteBuf;
use tokio::sync::Semaphore;
use tokio::task::AbortHandle;

use client_entries::ClientEntries;

use crate::admission::quotas::Quotas;
use crate::database::Sql;
use crate::instrumentation::metering::Metering;
use metrics::Metrics;
use outbox::{Outbox, OutboxReceiver};

pub use users::DISCONNECTED;

/// The timeout of one call to live state.
const LIVE_STATE_TIMEOUT: Duration = Duration::from_secs(5);
/// How often the presence of clients is renewed. This restores it after a network partition, in which the other nodes
/// considered this node's clients disconnected.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(60);
/// Clients whose presence is renewed at the same time.
const RENEWAL_CONCURRENCY: usize = 64;
/// The pause before removing a client's data is retried.
const CLEANUP_RETRY_DELAY: Duration = Duration::from_secs(1);
/// The maximum backoff between cleanup attempts.
const CLEANUP_RETRY_DELAY_MAX: Duration = Duration::from_secs(60);

/// Holds this node's clients, and routes requests to the clients of other nodes. Cheap to clone.
#[derive(Clone)]
pub struct Clients(Arc<Inner>);

struct Inner {
    cluster: Cluster,
    metering: Metering,
    quotas: Quotas,
    sql: Sql,
    /// Distinguishes clients of this process from those before a restart.
    start: u64,
    next: AtomicU64,
    local_clients: Mutex<ClientsById>,
    /// Includes clients that have left, while their queued frames still run.
    by_user: Mutex<HashMap<(Namespace, String), ClientsById>>,
    metrics: Metrics,
}

type ClientsById = HashMap<ClientId, Arc<Client>>;

struct Client {
    id: ClientId,
    namespace: Namespace,
    user: Option<String>,
    /// Closed when the user is disconnected.
    disconnected: Semaphore,
    /// Set before the close frame is queued, which the client may answer at once.
    is_disconnected: AtomicBool,
    outbox: Outbox,
    /// Whether the last received frame was binary. Responses default to the same type.
    last_frame_binary: AtomicBool,
    topics: Topics,
    owned: tokio::sync::Mutex<ClientEntries>,
}

/// An item to send to a client.
#[derive(Debug)]
pub enum Outgoing {
    Frame {
        frame: Bytes,
        /// Whether it is a binary frame. Otherwise it is a text if the bytes are UTF-8.
        binary: bool,
    },
    /// A message on one of its topics.
    Message(Arc<Delivery>),
    /// The number of messages on its topics that were lost before they reached this node.
    Dropped(u64),
    /// Close the connection with this code and reason.
    Close(u16, &'static str),
}

/// A socket's handle to its client. Dropping it disconnects the client. [`Self::leave`] removes the client's data.
pub struct ClientConnection {
    clients: Clients,
    client: Arc<Client>,
    receiver: tokio::sync::Mutex<OutboxReceiver>,
    /// Closed once the function has accepted the client.
    accepted: Semaphore,
    /// Whether all data of the client has been removed.
    is_cleaned_up: AtomicBool,
}

impl Clients {
    pub(crate) fn new(
        cluster: Cluster,
        metering: Metering,
        quotas: Quotas,
        sql: Sql,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let clients = Self(Arc::new(Inner {
            cluster,
            metering,
            quotas,
            sql,
            start: Timestamp::now().0,
            next: AtomicU64::new(1),
            local_clients: Mutex::default(),
            by_user: Mutex::default(),
            metrics: Metrics::register(registry)?,
        }));
        requests::serve(&clients.0);
        users::serve(&clients.0);
        Ok(clients)
    }

    /// Starts the background tasks, and removes the state of this node's clients from before a restart.
    pub(crate) fn start(&self) -> [AbortHandle; 4] {
        let notices = self.0.cluster.live().notices();
        let publisher = events::publish_notices(self.0.cluster.pubsub().clone(), notices);
        let cluster = self.0.cluster.clone();
        let start = self.0.start;
        let remove_stale_clients = async move {
            let node = cluster.node_id();
            leave(&cluster, DisconnectedClients::Before { node, start }, None).await;
        };
        let renewal = presence::renew(Arc::downgrade(&self.0));
        let removals = self.0.cluster.meta().resync().removals();
        let disconnects = users::disconnect_when_removed(Arc::downgrade(&self.0), removals);
        [
            tokio::spawn(disconnects).abort_handle(),
            tokio::spawn(publisher).abort_handle(),
            tokio::spawn(remove_stale_clients).abort_handle(),
            tokio::spawn(renewal).abort_handle(),
        ]
    }

    /// Registers a client, which has no topics yet. Functions can also address it as the end user `user`.
    pub fn connect(&self, namespace: &Namespace, user: Option<&str>) -> ClientConnection {
        let id = ClientId {
            node: self.0.cluster.node_id(),
            start: self.0.start,
            number: self.0.next.fetch_add(1, Ordering::Relaxed),
        };
        let (outbox, receiver) = outbox::new();
        let client = Arc::new(Client {
            id,
            namespace: namespace.clone(),
            user: user.map(str::to_owned),
            disconnected: Semaphore::new(0),
            is_disconnected: AtomicBool::new(false),
            outbox,
            last_frame_binary: AtomicBool::new(false),
            topics: self.0.cluster.pubsub().topics_of(namespace),
            owned: tokio::sync::Mutex::default(),
        });
        self.0.local_clients.lock().insert(id, Arc::clone(&client));
        self.0.add_to_user(&client);
        self.0.metrics.clients.inc();
        ClientConnection {
            clients: self.clone(),
            client,
            receiver: tokio::sync::Mutex::new(receiver),
            accepted: Semaphore::new(0),
            is_cleaned_up: AtomicBool::new(false),
        }
    }
}

/// Removes the data of disconnected clients, and retries until it succeeds.
async fn leave(cluster: &Cluster, gone: DisconnectedClients, groups: Option<BTreeSet<GroupId>>) {
    let mut backoff = Backoff::new(CLEANUP_RETRY_DELAY, CLEANUP_RETRY_DELAY_MAX);
    loop {
        let deadline = Instant::now() + LIVE_STATE_TIMEOUT;
        match cluster.live().leave(gone, groups.as_ref(), deadline).await {
            Ok(()) => return,
            Err(error) => {
                tracing::debug!(?gone, %error, "the state of disconnected clients is not removed yet");
            }
        }
        // Many clients may leave while a group has no quorum, so the pause grows.
        tokio::time::sleep(backoff.next_delay()).await;
    }
}

impl Inner {
    fn client(&self, namespace: &Namespace, id: ClientId) -> Option<Arc<Client>> {
        let client = self.local_clients.lock().get(&id).cloned();
        client.filter(|client| client.namespace == *namespace)
    }

    fn unbridge(&self, client: &Client, topic: &Topic) {
        if client.topics.remove(topic) {
            self.metrics.bridged.dec();
        }
    }

    async fn bridge(&self, client: &Client, topic: &Topic) -> Result<(), HostError> {
        if client.topics.len() >= SOCKET_TOPICS_MAX && !client.topics.contains(topic) {
            let message = format!("a client may have {SOCKET_TOPICS_MAX} topics");
            return Err(HostError::new(HostErrorCode::RateLimited, message));
        }
        let (is_new, subscribed) = client.topics.subscribe(topic);
        if is_new {
            self.metrics.bridged.inc();
        }
        subscribed.await;
        Ok(())
    }
}

impl ClientConnection {
    /// The id by which other nodes reach the client.
    pub fn id(&self) -> ClientId {
        self.client.id
    }

    /// Waits for the next item to send. Call it once the previous item is being written.
    pub async fn next(&self) -> Outgoing {
        // The lock is uncontended, because only the socket's task calls this.
        let mut receiver = self.receiver.lock().await;
        receiver.next(&self.client.topics).await
    }

    /// Like [`Self::next`], but holds the messages of its topics until [`Self::accept`].
    pub async fn next_allowed(&self) -> Outgoing {
        if !self.accepted.is_closed() {
            let mut receiver = self.receiver.lock().await;
            tokio::select! {
                biased;
                _ = self.accepted.acquire() => {}
                Some(frame) = receiver.next_frame() => return frame,
            }
        }
        self.next().await
    }

    pub fn accept(&self) {
        self.accepted.close();
    }

    /// Queues a text for the client, and waits until there is room for it.
    pub async fn send(&self, text: Bytes) {
        self.client.send(text, false).await;
    }

    /// Records whether the frame that the function handles next is binary.
    pub fn set_binary(&self, binary: bool) {
        self.client
            .last_frame_binary
            .store(binary, Ordering::Relaxed);
    }

    /// Closes the connection after all queued frames.
    pub fn close(&self, code: u16, reason: &'static str) {
        self.client.close(code, reason);
    }

    /// Resolves once the client's user is disconnected. The close frame is already queued.
    pub async fn disconnected(&self) {
        let _ = self.client.disconnected.acquire().await;
    }

    pub fn is_disconnected(&self) -> bool {
        self.client.is_disconnected.load(Ordering::Acquire)
    }

    /// Drops all later frames, for a client that has left. It stays known to functions until [`Self::leave`].
    pub fn discard_frames(&self) {
        self.client.outbox.abandon();
    }

    /// Removes the client's data at once, if the nodes that have it can be reached.
    pub async fn leave(&self) {
        self.forget();
        self.client.leave(&self.clients.0.cluster).await;
        self.is_cleaned_up.store(true, Ordering::Relaxed);
    }

    /// Makes the client unreachable.
    fn forget(&self) {
        let inner = &self.clients.0;
        if inner.local_clients.lock().remove(&self.client.id).is_some() {
            self.client.outbox.abandon();
            inner.metrics.clients.dec();
            let topics = i64::try_from(self.client.topics.clear()).unwrap_or(0);
            inner.metrics.bridged.sub(topics);
        }
    }
}

impl Client {
    /// Whether to send a binary frame: the function's choice, or else the type of the last frame received.
    fn is_binary(&self, binary_override: Option<bool>) -> bool {
        binary_override.unwrap_or_else(|| self.last_frame_binary.load(Ordering::Relaxed))
    }

    /// Queues a frame without waiting. Returns false when the queue is full.
    fn try_send(&self, frame: ByteBuf, binary_override: Option<bool>) -> bool {
        let binary = self.is_binary(binary_override);
        self.outbox
            .try_send(frame.into_vec().into(), binary, self.topics.position())
    }

    async fn send(&self, frame: Bytes, binary: bool) {
        self.outbox
            .send(frame, binary, self.topics.position())
            .await;
    }

    fn close(&self, code: u16, reason: &'static str) {
        self.outbox.close(code, reason, self.topics.position());
    }

    async fn leave(&self, cluster: &Cluster) {
        let groups = self.owned.lock().await.close();
        if !groups.is_empty() {
            leave(cluster, DisconnectedClients::Client(self.id), Some(groups)).await;
        }
    }
}

impl Drop for ClientConnection {
    fn drop(&mut self) {
        self.forget();
        self.clients.0.remove_from_user(&self.client);
        // Clean up in the background if `leave` did not finish, for example because the request was cancelled.
        if !self.is_cleaned_up.load(Ordering::Relaxed)
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let client = Arc::clone(&self.client);
            let cluster = self.clients.0.cluster.clone();
            runtime.spawn(async move { client.leave(&cluster).await });
        }
    }
}
