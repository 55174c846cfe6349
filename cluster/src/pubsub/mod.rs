//! Pub/sub: a message reaches the current subscribers of its topic on every node, and is not stored. This module's
//! `OVERVIEW.md` explains the design.

mod budget;
mod follow;
mod frame;
#[cfg(test)]
mod golden_tests;
mod liveness;
mod mailbox;
mod metrics;
mod network;
mod origin;
mod sequence;
mod subscribers;
#[cfg(test)]
mod tests;
mod wire;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use orama_proto::limits::MESSAGE_MAX_BYTES;
use orama_proto::{Namespace, NodeId, Timestamp, Topic};
use parking_lot::Mutex;

use crate::meta::MetaStore;
use budget::{QueueBudget, Reservation};
use mailbox::Mailbox;
use metrics::Metrics;
use network::Network;
use orama_mesh::Mesh;
use subscribers::Subscribers;

pub use budget::NODE_BYTES;
pub(crate) use follow::REMOVED_PUBLISHER_KEPT;
pub use mailbox::{SUBSCRIBER_BYTES, SUBSCRIBER_MESSAGES};

/// The number of buckets into which all topics are divided. A node follows the buckets of its
/// subscribers' topics. The number cannot be changed in a running cluster.
const BUCKETS: u32 = 64;

/// A message to be published.
#[derive(Debug, Clone)]
pub struct Message {
    pub topic: Topic,
    pub data: Bytes,
    /// Who the message is from.
    pub kind: MessageKind,
}

/// Who a message is from. Publishers of a namespace cannot imitate the platform.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MessageKind {
    /// A message that was published by a function or a client.
    Plain,
    /// A platform notification about the topic's clients: joins, leaves and state changes.
    Event,
    /// A message from a function that is delivered only to the topic's WebSocket clients.
    Broadcast,
}

impl Message {
    /// An ordinary message from a function or a client.
    pub fn new(topic: Topic, data: impl Into<Bytes>) -> Self {
        Self {
            topic,
            data: data.into(),
            kind: MessageKind::Plain,
        }
    }
}

/// A delivered message, which all local subscribers share.
#[derive(Debug)]
pub struct Delivery {
    pub topic: Topic,
    pub data: Bytes,
    /// Who the message is from.
    pub kind: MessageKind,
    /// When the message was published, by its origin's clock.
    pub at: Timestamp,
    encoded: OnceLock<Bytes>,
    _reservation: Reservation,
}

impl Delivery {
    fn new(message: Message, at: Timestamp, budget: &QueueBudget) -> Self {
        let Message { topic, data, kind } = message;
        Self {
            _reservation: budget.reserve(data.len()),
            topic,
            data,
            kind,
            at,
            encoded: OnceLock::new(),
        }
    }

    /// The message as encoded for clients. It is encoded once for all subscribers on this node.
    pub fn encoded(&self, encode: impl FnOnce(&Self) -> Bytes) -> Bytes {
        self.encoded.get_or_init(|| encode(self)).clone()
    }
}

/// An event for a subscriber.
#[derive(Debug, Clone)]
pub enum Event {
    /// The next message.
    Message(Arc<Delivery>),
    /// About this many messages are missing here, because the subscriber was slow or they were lost between nodes.
    /// Losses between nodes may include other topics. 0 means an unknown number, after the loss of a node.
    Dropped(u64),
}

/// Why a message was not published.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PublishError {
    /// The message is too long.
    #[error("the message has {bytes} bytes, the limit is {MESSAGE_MAX_BYTES}")]
    TooLarge { bytes: usize },
    #[error("the namespace was deleted")]
    NamespaceDeleted,
}

struct Inner {
    meta: MetaStore,
    subscribers: Arc<Subscribers>,
    metrics: Metrics,
    /// `None` on a standalone node.
    network: Option<Arc<Network>>,
}

/// The handle for publishing and subscribing across the cluster. Cheap to clone.
#[derive(Clone)]
pub struct PubSub(Arc<Inner>);

impl PubSub {
    pub(crate) fn new(
        node: NodeId,
        mesh: Option<Mesh>,
        meta: MetaStore,
        registry: &prometheus::Registry,
    ) -> Result<Self, prometheus::Error> {
        let metrics = Metrics::register(registry)?;
        let subscribers = Arc::new(Subscribers::new(metrics.clone()));
        let network = mesh.map(|mesh| {
            let subscribers = Arc::clone(&subscribers);
            let metrics = metrics.clone();
            Network::new(node, mesh, meta.clone(), subscribers, metrics)
        });
        Ok(Self(Arc::new(Inner {
            meta,
            subscribers,
            metrics,
            network,
        })))
    }

    /// Exchanges messages with other nodes. Runs as long as this node is a member of its cluster.
    pub(crate) async fn run(self) {
        if let Some(network) = &self.0.network {
            network.run().await;
        }
    }

    /// Publishes messages to the current subscribers of their topics. One caller's messages arrive in order.
    ///
    /// # Errors
    /// On error, no message is published.
    pub async fn publish(
        &self,
        namespace: &Namespace,
        messages: Vec<Message>,
    ) -> Result<(), PublishError> {
        let too_large = messages.iter().find(|m| m.data.len() > MESSAGE_MAX_BYTES);
        if let Some(message) = too_large {
            let bytes = message.data.len();
            return Err(PublishError::TooLarge { bytes });
        }
        if self.0.meta.is_deleted(namespace) {
            return Err(PublishError::NamespaceDeleted);
        }
        // This is the only wait, so a cancelled call delivers on no node.
        if let Some(network) = &self.0.network {
            network.origin.wait_for_capacity().await;
        }
        let at = Timestamp::now();
        for run in messages.chunk_by(|one, next| one.topic == next.topic) {
            self.0.subscribers.deliver_local(namespace, run, at);
        }
        self.0.metrics.published.inc_by(messages.len() as u64);
        if let Some(network) = &self.0.network {
            network.publish(namespace, &messages, at);
        }
        Ok(())
    }

    /// Tells the other nodes that this one has published everything, so that its end causes no gap notice.
    pub async fn announce_stop(&self) {
        if let Some(network) = &self.0.network {
            network.announce_stop().await;
        }
    }

    /// Subscribes to a topic. Messages published on any node after this returns are delivered.
    pub async fn subscribe(&self, namespace: &Namespace, topic: &Topic) -> Subscription {
        // The subscription is created before the wait, so that cancelling this call unsubscribes.
        let subscription = Subscription {
            topics: self.topics_of(namespace),
            topic: topic.clone(),
        };
        let (_, ready) = subscription.topics.subscribe(topic);
        ready.await;
        subscription
    }

    /// Creates a stream, initially empty, that can subscribe to any number of a namespace's topics.
    pub fn topics_of(&self, namespace: &Namespace) -> Topics {
        Topics {
            pubsub: self.clone(),
            namespace: namespace.clone(),
            topics: Mutex::default(),
            mailbox: Arc::new(Mailbox::of(namespace)),
        }
    }

    /// The sorted topics of a namespace that have a subscriber on any reachable node.
    pub async fn topics(&self, namespace: &Namespace) -> Vec<Topic> {
        let mut topics = self.0.subscribers.topics(namespace, network::TOPICS_MAX);
        if let Some(network) = &self.0.network {
            topics.extend(network.topics(namespace).await);
        }
        topics.sort();
        topics.dedup();
        topics
    }
}

/// One stream of messages from several topics. Dropping it unsubscribes from all of them.
pub struct Topics {
    pubsub: PubSub,
    namespace: Namespace,
    topics: Mutex<BTreeSet<Topic>>,
    mailbox: Arc<Mailbox>,
}

impl Topics {
    /// Subscribes to a topic. Returns whether the topic is new to this stream, and a future. Messages published on any
    /// node after that future completes are delivered.
    pub fn subscribe(&self, topic: &Topic) -> (bool, impl Future<Output = ()> + use<>) {
        let subscribers = &self.pubsub.0.subscribers;
        let mut topics = self.topics.lock();
        let is_new = topics.insert(topic.clone());
        if is_new {
            subscribers.add(&self.namespace, topic, Arc::clone(&self.mailbox));
        }
        drop(topics);
        let (bucket, followed) = subscribers.bucket(&self.namespace, topic);
        let network = self.pubsub.0.network.clone().filter(|_| !followed);
        let ready = async move {
            if let Some(network) = network {
                network.follow(bucket).await;
            }
        };
        (is_new, ready)
    }

    /// Unsubscribes from a topic. Returns whether the stream was subscribed to it.
    pub fn remove(&self, topic: &Topic) -> bool {
        let mut topics = self.topics.lock();
        let removed = topics.remove(topic);
        if removed {
            let subscribers = &self.pubsub.0.subscribers;
            subscribers.remove(&self.namespace, topic, &self.mailbox);
        }
        removed
    }

    /// Unsubscribes from all topics and drops the queued messages. Returns the number of topics.
    pub fn clear(&self) -> usize {
        let topics = std::mem::take(&mut *self.topics.lock());
        for topic in &topics {
            let subscribers = &self.pubsub.0.subscribers;
            subscribers.remove(&self.namespace, topic, &self.mailbox);
        }
        while self.mailbox.take().is_some() {}
        topics.len()
    }

    /// Whether the stream subscribes to a topic.
    pub fn contains(&self, topic: &Topic) -> bool {
        self.topics.lock().contains(topic)
    }

    pub fn len(&self) -> usize {
        self.topics.lock().len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The number of events that have arrived so far.
    pub fn position(&self) -> u64 {
        self.mailbox.position()
    }

    /// The next event, if it had arrived at this [position](Self::position).
    pub fn take_before(&self, position: u64) -> Option<Event> {
        self.mailbox.take_before(position)
    }

    /// After all events were taken, resolves when there may be another.
    pub async fn filled(&self) {
        self.mailbox.filled().await;
    }

    /// Waits for the next event. Nothing is lost when the future is dropped. There must be one
    /// reader only.
    pub async fn next(&self) -> Event {
        self.mailbox.next().await
    }
}

impl Drop for Topics {
    fn drop(&mut self) {
        self.clear();
    }
}

/// A subscription to one topic. Dropping it unsubscribes.
pub struct Subscription {
    topics: Topics,
    topic: Topic,
}

impl Subscription {
    /// Waits for the next event. Nothing is lost when the future is dropped.
    pub async fn next(&mut self) -> Event {
        self.topics.next().await
    }

    /// Returns the next event if one is queued, without waiting.
    pub fn ready(&mut self) -> Option<Event> {
        self.topics.mailbox.take()
    }

    /// The topic that it subscribes to.
    pub fn topic(&self) -> &Topic {
        &self.topic
    }
}
