//! The subscribers of this node, by topic.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use orama_proto::{Namespace, Timestamp, Topic};
use parking_lot::Mutex;

use super::frame::{FrameMessage, bucket_of};
use super::mailbox::Mailbox;
use super::metrics::Metrics;
use super::{BUCKETS, Delivery, Message, MessageKind};
use orama_mesh::gossip::GOSSIP_FRAME_MAX;

/// Messages up to this length may share a frame with others, and are copied out of it.
const COPIED_BYTES: usize = GOSSIP_FRAME_MAX;

pub(super) struct Subscribers {
    buckets: Vec<Mutex<Bucket>>,
    metrics: Metrics,
}

#[derive(Default)]
struct Bucket {
    topics: HashMap<Namespace, HashMap<Topic, Vec<Arc<Mailbox>>>>,
    /// Whether this node follows the bucket and knows every node's position in it.
    followed: bool,
}

impl Subscribers {
    pub(super) fn new(metrics: Metrics) -> Self {
        Self {
            buckets: (0..BUCKETS).map(|_| Mutex::default()).collect(),
            metrics,
        }
    }

    pub(super) fn add(&self, namespace: &Namespace, topic: &Topic, mailbox: Arc<Mailbox>) {
        let number = bucket_of(namespace.as_str(), topic);
        let mut bucket = self.buckets[number as usize].lock();
        let topics = bucket.topics.entry(namespace.clone()).or_default();
        topics.entry(topic.clone()).or_default().push(mailbox);
        self.metrics.subscribers.inc();
    }

    /// The topic's bucket, and whether it is followed already.
    pub(super) fn bucket(&self, namespace: &Namespace, topic: &Topic) -> (u32, bool) {
        let number = bucket_of(namespace.as_str(), topic);
        (number, self.buckets[number as usize].lock().followed)
    }

    pub(super) fn remove(&self, namespace: &Namespace, topic: &Topic, mailbox: &Arc<Mailbox>) {
        let number = bucket_of(namespace.as_str(), topic);
        let mut bucket = self.buckets[number as usize].lock();
        let Some(topics) = bucket.topics.get_mut(namespace) else {
            return;
        };
        if let Some(mailboxes) = topics.get_mut(topic) {
            mailboxes.retain(|other| !Arc::ptr_eq(other, mailbox));
            if mailboxes.is_empty() {
                topics.remove(topic);
            }
        }
        if topics.is_empty() {
            bucket.topics.remove(namespace);
        }
        self.metrics.subscribers.dec();
    }

    /// Marks a bucket as followed, so that its new subscribers need not wait.
    pub(super) fn set_followed(&self, bucket: u32) {
        self.buckets[bucket as usize].lock().followed = true;
    }

    /// Returns whether the bucket has no subscribers. If so, it is marked as unfollowed, and new subscribers wait
    /// again.
    pub(super) fn unfollow_if_empty(&self, bucket: u32) -> bool {
        let mut bucket = self.buckets[bucket as usize].lock();
        let empty = bucket.topics.is_empty();
        if empty {
            bucket.followed = false;
        }
        empty
    }

    /// Delivers messages that were published on this node. They must all have the same topic.
    pub(super) fn deliver_local(&self, namespace: &Namespace, messages: &[Message], at: Timestamp) {
        let Some(Message { topic, .. }) = messages.first() else {
            return;
        };
        let bucket = bucket_of(namespace.as_str(), topic);
        let messages = messages.iter().map(|m| (m.kind, &m.data, at));
        self.deliver(
            bucket,
            namespace.as_str(),
            namespace.binding(),
            topic.as_str(),
            messages,
        );
    }

    /// Delivers a message that was published on another node.
    pub(super) fn deliver_remote(&self, bucket: u32, message: &FrameMessage) {
        let (namespace, binding, kind) = message.namespace();
        let messages = std::iter::once((kind, &message.data, message.at));
        self.deliver(bucket, namespace, binding, message.topic(), messages);
    }

    fn deliver<'a>(
        &self,
        bucket: u32,
        namespace: &str,
        binding: Option<Timestamp>,
        topic: &str,
        messages: impl Iterator<Item = (MessageKind, &'a Bytes, Timestamp)>,
    ) {
        let Some(bucket) = self.buckets.get(bucket as usize) else {
            return;
        };
        let bucket = bucket.lock();
        let topics = bucket.topics.get(namespace);
        let Some((topic, mailboxes)) = topics.and_then(|topics| topics.get_key_value(topic)) else {
            return;
        };
        let budget = &self.metrics.budget;
        let deliveries: Vec<_> = messages
            .map(|(kind, data, at)| {
                if !budget.has_capacity(data.len()) {
                    return None;
                }
                // Copy a short message, so that it does not keep its whole frame in memory.
                let data = match data.len() {
                    ..=COPIED_BYTES => Bytes::copy_from_slice(data),
                    _ => data.clone(),
                };
                let message = Message {
                    topic: topic.clone(),
                    data,
                    kind,
                };
                Some(Arc::new(Delivery::new(message, at, budget)))
            })
            .collect();
        let mut delivered = 0;
        let mut dropped = 0;
        for mailbox in mailboxes.iter().filter(|it| it.accepts(binding)) {
            let queued = mailbox.put(&deliveries);
            delivered += queued;
            dropped += deliveries.len() - queued;
        }
        self.metrics.delivered.inc_by(delivered as u64);
        self.metrics.slow.inc_by(dropped as u64);
    }

    /// Tells all subscribers of a bucket how many of its messages were lost. Their topics are not
    /// known.
    pub(super) fn lost(&self, bucket: u32, count: u64) {
        self.metrics.lost.inc_by(count);
        let bucket = self.buckets[bucket as usize].lock();
        let mailboxes = bucket.topics.values().flat_map(HashMap::values).flatten();
        mailboxes.for_each(|mailbox| mailbox.lost(count));
    }

    /// Tells each subscriber of these buckets once that it may have missed messages.
    pub(super) fn may_have_lost<'a>(&self, buckets: impl Iterator<Item = &'a u32>) {
        let mut notified = HashMap::new();
        for bucket in buckets {
            let bucket = self.buckets[*bucket as usize].lock();
            for mailbox in bucket.topics.values().flat_map(HashMap::values).flatten() {
                notified.insert(Arc::as_ptr(mailbox), Arc::clone(mailbox));
            }
        }
        notified.values().for_each(|mailbox| mailbox.lost(0));
    }

    /// Up to `max` topics of a namespace that have subscribers on this node.
    pub(super) fn topics(&self, namespace: &Namespace, max: usize) -> Vec<Topic> {
        let mut topics = Vec::new();
        for bucket in &self.buckets {
            let bucket = bucket.lock();
            let found = bucket.topics.get(namespace).into_iter();
            let remaining = max - topics.len();
            topics.extend(found.flat_map(HashMap::keys).take(remaining).cloned());
        }
        topics
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Event, NODE_BYTES};
    use super::*;

    #[test]
    fn all_mailboxes_share_one_memory_limit() {
        let metrics = Metrics::register(&prometheus::Registry::new()).unwrap();
        let subscribers = Subscribers::new(metrics.clone());
        let namespace = Namespace::parse("ns").unwrap();
        let stalled: Vec<Arc<Mailbox>> = (0..NODE_BYTES >> 20)
            .map(|_| Arc::<Mailbox>::default())
            .collect();
        let publish = |topic: &Topic| {
            let message = Message::new(topic.clone(), vec![0; 1 << 20]);
            subscribers.deliver_local(&namespace, &[message], Timestamp(1));
        };
        for (n, mailbox) in stalled.iter().enumerate() {
            let topic = Topic::parse(&format!("t{n}")).unwrap();
            subscribers.add(&namespace, &topic, Arc::clone(mailbox));
            publish(&topic);
        }
        assert_eq!(metrics.slow.get(), 0);
        let topic = Topic::parse("late").unwrap();
        let late = Arc::<Mailbox>::default();
        subscribers.add(&namespace, &topic, Arc::clone(&late));
        publish(&topic);
        assert!(matches!(late.take(), Some(Event::Dropped(1))));
        // Reading a message frees its memory.
        assert!(matches!(stalled[0].take(), Some(Event::Message(_))));
        publish(&topic);
        assert!(matches!(late.take(), Some(Event::Message(_))));
        assert_eq!((metrics.slow.get(), metrics.lost.get()), (1, 0));
    }
}
