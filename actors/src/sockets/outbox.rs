//! The queue of frames for one client, bounded in bytes. Senders wait while it is full.

use std::sync::Arc;

use bytes::Bytes;
use orama_cluster::pubsub::{Event, Topics};
use orama_proto::limits::{KIB, SOCKET_FRAME_MAX_BYTES};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, TryAcquireError, mpsc};

use super::Outgoing;
use crate::budget::with_guard;

/// The size of the queue in KiB. Every frame counts as at least one.
const CAPACITY_KIB: usize = 2 * SOCKET_FRAME_MAX_BYTES / KIB;

pub(super) struct Outbox {
    frames: mpsc::UnboundedSender<Queued>,
    capacity: Arc<Semaphore>,
}

struct Queued {
    item: Outgoing,
    /// The position of the client's topics when it was sent. The messages up to there go first.
    after: u64,
}

/// The receiving end of the queue, for the socket.
pub(super) struct OutboxReceiver {
    frames: mpsc::UnboundedReceiver<Queued>,
    first: Option<Queued>,
}

impl OutboxReceiver {
    /// The next frame, ahead of all messages. Use it only before the first call of [`Self::next`].
    pub(super) async fn next_frame(&mut self) -> Option<Outgoing> {
        self.frames.recv().await.map(|queued| queued.item)
    }

    /// The next frame or message, in the order of their arrival. Nothing is lost when the future is dropped.
    pub(super) async fn next(&mut self, topics: &Topics) -> Outgoing {
        loop {
            // Read before the frames, so that a message cannot overtake a frame that arrives meanwhile.
            let arrived = topics.position();
            if self.first.is_none() {
                self.first = self.frames.try_recv().ok();
            }
            let position = self.first.as_ref().map_or(arrived, |first| first.after);
            match topics.take_before(position) {
                Some(Event::Message(message)) => return Outgoing::Message(message),
                Some(Event::Dropped(count)) => return Outgoing::Dropped(count),
                None => {}
            }
            if let Some(first) = self.first.take() {
                return first.item;
            }
            tokio::select! {
                Some(queued) = self.frames.recv() => self.first = Some(queued),
                () = topics.filled() => {}
            }
        }
    }
}

pub(super) fn new() -> (Outbox, OutboxReceiver) {
    let (frames, receiver) = mpsc::unbounded_channel();
    let capacity = Arc::new(Semaphore::new(CAPACITY_KIB));
    let receiver = OutboxReceiver {
        frames: receiver,
        first: None,
    };
    (Outbox { frames, capacity }, receiver)
}

fn kib(frame: &Bytes) -> u32 {
    let kib = frame.len().div_ceil(KIB).clamp(1, CAPACITY_KIB);
    u32::try_from(kib).unwrap_or(u32::MAX)
}

impl Outbox {
    /// Queues a frame, and waits while the queue is full. Frames for a disconnected client are dropped.
    pub(super) async fn send(&self, frame: Bytes, binary: bool, after: u64) {
        let capacity = Arc::clone(&self.capacity).acquire_many_owned(kib(&frame));
        if let Ok(capacity) = capacity.await {
            self.put(frame, binary, after, capacity);
        }
    }

    /// Queues a frame without waiting. Returns false when the queue is full.
    pub(super) fn try_send(&self, frame: Bytes, binary: bool, after: u64) -> bool {
        match Arc::clone(&self.capacity).try_acquire_many_owned(kib(&frame)) {
            Ok(capacity) => {
                self.put(frame, binary, after, capacity);
                true
            }
            Err(TryAcquireError::Closed) => true,
            Err(TryAcquireError::NoPermits) => false,
        }
    }

    /// Queues a frame. It holds its share of the queue's capacity until it is written.
    fn put(&self, frame: Bytes, binary: bool, after: u64, capacity: OwnedSemaphorePermit) {
        // Frames for a disconnected client are dropped.
        let frame = with_guard(frame, capacity);
        let item = Outgoing::Frame { frame, binary };
        let _ = self.frames.send(Queued { item, after });
    }

    pub(super) fn close(&self, code: u16, reason: &'static str, after: u64) {
        let item = Outgoing::Close(code, reason);
        let _ = self.frames.send(Queued { item, after });
    }

    /// Closes the queue after a disconnect, which wakes all waiting senders.
    pub(super) fn abandon(&self) {
        self.capacity.close();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn sender_waits_while_the_outbox_is_full() {
        let (outbox, mut receiver) = new();
        for _ in 0..2 {
            let frame = Bytes::from(vec![0; SOCKET_FRAME_MAX_BYTES]);
            outbox.send(frame, false, 0).await;
        }
        assert!(!outbox.try_send(Bytes::from_static(b"more"), false, 0));
        let mut blocked_send = std::pin::pin!(outbox.send(Bytes::from_static(b"more"), true, 0));
        assert!(futures::poll!(&mut blocked_send).is_pending());
        let first = receiver.frames.recv().await.map(|it| it.item);
        // A frame holds its capacity until it is written.
        assert!(futures::poll!(&mut blocked_send).is_pending());
        drop(first);
        blocked_send.await;
        outbox.close(1000, "done", 0);
        assert!(matches!(
            receiver.frames.recv().await.map(|it| it.item),
            Some(Outgoing::Frame { .. })
        ));
        assert!(matches!(
            receiver.frames.recv().await.map(|it| it.item),
            Some(Outgoing::Frame { frame, binary: true }) if frame == "more"
        ));
        assert!(matches!(
            receiver.frames.recv().await.map(|it| it.item),
            Some(Outgoing::Close(1000, "done"))
        ));
    }

    #[tokio::test]
    async fn disconnect_wakes_waiting_senders() {
        let (outbox, _receiver) = new();
        let large = || Bytes::from(vec![0; 2 * SOCKET_FRAME_MAX_BYTES]);
        outbox.send(large(), false, 0).await;
        let mut blocked_send = std::pin::pin!(outbox.send(large(), false, 0));
        assert!(futures::poll!(&mut blocked_send).is_pending());
        outbox.abandon();
        blocked_send.await;
        assert!(outbox.try_send(large(), false, 0));
    }
}
