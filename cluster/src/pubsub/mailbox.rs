//! The queue of one subscriber, limited in count and bytes. Messages that do not fit are dropped, and the subscriber
//! gets their count at that point in the stream.

use std::collections::VecDeque;
use std::sync::Arc;

use orama_proto::{Namespace, Timestamp};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{Delivery, Event};

/// The maximum number of messages queued for a subscriber.
pub const SUBSCRIBER_MESSAGES: usize = 1_024;
/// The size limit of a subscriber's queue. An empty queue accepts a message of any size.
pub const SUBSCRIBER_BYTES: usize = 2 << 20;

#[derive(Default)]
pub(super) struct Mailbox {
    /// When the subscriber's namespace was created.
    binding: Option<Timestamp>,
    queue: Mutex<Queue>,
    filled: Notify,
}

#[derive(Default)]
struct Queue {
    events: VecDeque<Event>,
    bytes: usize,
    /// Messages that were dropped after the last event.
    dropped: Option<u64>,
    /// The number of events that the reader has taken.
    taken: u64,
}

impl Mailbox {
    pub(super) fn of(namespace: &Namespace) -> Self {
        Self {
            binding: namespace.binding(),
            ..Self::default()
        }
    }

    /// False for a publisher in an earlier or later namespace of the same name.
    pub(super) fn accepts(&self, publisher: Option<Timestamp>) -> bool {
        self.binding
            .zip(publisher)
            .is_none_or(|(own, other)| own == other)
    }

    /// Queues messages in order, with `None` for a message that was already dropped. Returns how many were queued.
    pub(super) fn put(&self, messages: &[Option<Arc<Delivery>>]) -> usize {
        self.fill(|queue| {
            let mut queued = 0;
            for message in messages {
                match message {
                    Some(delivery) if queue.has_capacity(delivery) => {
                        queue.push(Arc::clone(delivery));
                        queued += 1;
                    }
                    _ => queue.widen_gap(1),
                }
            }
            queued
        })
    }

    /// Records that messages were lost at this point.
    pub(super) fn lost(&self, count: u64) {
        self.fill(|queue| queue.widen_gap(count));
    }

    /// The next event, if there is one.
    pub(super) fn take(&self) -> Option<Event> {
        self.take_before(u64::MAX)
    }

    /// The number of events that have arrived so far.
    pub(super) fn position(&self) -> u64 {
        let queue = self.queue.lock();
        queue.taken + queue.events.len() as u64 + u64::from(queue.dropped.is_some())
    }

    /// Resolves when the empty queue may have been filled.
    pub(super) async fn filled(&self) {
        self.filled.notified().await;
    }

    /// The next event, if it had arrived at this position.
    pub(super) fn take_before(&self, position: u64) -> Option<Event> {
        let mut queue = self.queue.lock();
        if queue.taken >= position {
            return None;
        }
        if queue.events.is_empty() {
            queue.close_gap();
        }
        let event = queue.events.pop_front()?;
        queue.taken += 1;
        if let Event::Message(message) = &event {
            queue.bytes -= message.data.len();
        }
        Some(event)
    }

    /// Waits for the next event. There must be one reader only.
    pub(super) async fn next(&self) -> Event {
        loop {
            if let Some(event) = self.take() {
                return event;
            }
            self.filled.notified().await;
        }
    }

    /// Modifies the queue and wakes the reader, which only sleeps on an empty queue.
    fn fill<T>(&self, change: impl FnOnce(&mut Queue) -> T) -> T {
        let mut queue = self.queue.lock();
        let may_sleep = queue.events.is_empty();
        let result = change(&mut queue);
        drop(queue);
        if may_sleep {
            self.filled.notify_one();
        }
        result
    }
}

impl Queue {
    fn has_capacity(&self, delivery: &Delivery) -> bool {
        let bytes = self.bytes + delivery.data.len();
        self.events.len() < SUBSCRIBER_MESSAGES && (self.bytes == 0 || bytes <= SUBSCRIBER_BYTES)
    }

    fn push(&mut self, delivery: Arc<Delivery>) {
        self.close_gap();
        self.bytes += delivery.data.len();
        self.events.push_back(Event::Message(delivery));
    }

    fn widen_gap(&mut self, count: u64) {
        self.dropped = Some(self.dropped.unwrap_or(0).saturating_add(count));
    }

    /// Queues the count of the messages dropped since the last event.
    fn close_gap(&mut self) {
        if let Some(dropped) = self.dropped.take() {
            self.events.push_back(Event::Dropped(dropped));
        }
    }
}

#[cfg(test)]
mod tests {
    use orama_proto::{Timestamp, Topic};

    use super::super::Message;
    use super::super::metrics::Metrics;
    use super::*;

    fn delivery(size: usize) -> Option<Arc<Delivery>> {
        let topic = Topic::parse("t").unwrap();
        let metrics = Metrics::register(&prometheus::Registry::new()).unwrap();
        let message = Message::new(topic, vec![0; size]);
        let delivery = Delivery::new(message, Timestamp(1), &metrics.budget);
        Some(Arc::new(delivery))
    }

    fn put(mailbox: &Mailbox, size: usize) -> bool {
        mailbox.put(&[delivery(size)]) == 1
    }

    fn size(event: Option<Event>) -> Result<usize, u64> {
        match event.unwrap() {
            Event::Message(message) => Ok(message.data.len()),
            Event::Dropped(count) => Err(count),
        }
    }

    #[test]
    fn dropped_messages_are_reported_at_their_position() {
        let mailbox = Mailbox::default();
        for n in 0..SUBSCRIBER_MESSAGES {
            assert!(put(&mailbox, n % 2));
        }
        assert!(!put(&mailbox, 1));
        assert!(!put(&mailbox, 1));
        assert_eq!(size(mailbox.take()), Ok(0));
        assert!(put(&mailbox, 5));
        for n in 1..SUBSCRIBER_MESSAGES {
            assert_eq!(size(mailbox.take()), Ok(n % 2));
        }
        assert_eq!(size(mailbox.take()), Err(2));
        assert_eq!(size(mailbox.take()), Ok(5));
        mailbox.lost(3);
        assert_eq!(size(mailbox.take()), Err(3));
        assert!(mailbox.take().is_none());
        // A batch with a dropped message in the middle.
        assert_eq!(mailbox.put(&[delivery(1), None, delivery(2)]), 2);
        let events = [(); 3].map(|()| size(mailbox.take()));
        assert_eq!(events, [Ok(1), Err(1), Ok(2)]);
    }

    #[test]
    fn an_oversized_message_fills_an_empty_mailbox() {
        let mailbox = Mailbox::default();
        assert!(put(&mailbox, 2 * SUBSCRIBER_BYTES));
        assert!(!put(&mailbox, 1));
        assert_eq!(size(mailbox.take()), Ok(2 * SUBSCRIBER_BYTES));
        assert_eq!(size(mailbox.take()), Err(1));
        assert!(put(&mailbox, SUBSCRIBER_BYTES));
    }

    #[tokio::test]
    async fn a_reader_that_waits_is_woken() {
        let mailbox = Arc::new(Mailbox::default());
        let reader = Arc::clone(&mailbox);
        let read = tokio::spawn(async move {
            for n in 0..1_000 {
                assert_eq!(size(Some(reader.next().await)), Ok(n));
            }
        });
        for n in 0..1_000 {
            assert!(put(&mailbox, n));
            tokio::task::yield_now().await;
        }
        read.await.unwrap();
    }
}
