//! The queue of frames for one client, bounded in bytes. Senders wait while it is full.

use std::sync::Arc;

use bytes::Bytes;
use orama_proto::limits::{KIB, SOCKET_FRAME_MAX_BYTES};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, TryAcquireError, mpsc};

use super::Outgoing;
use crate::budget::with_guard;

/// The size of the queue in KiB. Every frame counts as at least one.
const CAPACITY_KIB: usize = 2 * SOCKET_FRAME_MAX_BYTES / KIB;

pub(super) struct Outbox {
    frames: mpsc::UnboundedSender<Outgoing>,
    capacity: Arc<Semaphore>,
}

/// The receiving end of the queue, for the socket.
pub(super) type OutboxReceiver = mpsc::UnboundedReceiver<Outgoing>;

pub(super) fn new() -> (Outbox, OutboxReceiver) {
    let (frames, receiver) = mpsc::unbounded_channel();
    let capacity = Arc::new(Semaphore::new(CAPACITY_KIB));
    (Outbox { frames, capacity }, receiver)
}

fn kib(frame: &Bytes) -> u32 {
    let kib = frame.len().div_ceil(KIB).clamp(1, CAPACITY_KIB);
    u32::try_from(kib).unwrap_or(u32::MAX)
}

impl Outbox {
    /// Queues a frame, and waits while the queue is full. Frames for a disconnected client are dropped.
    pub(super) async fn send(&self, frame: Bytes, binary: bool) {
        let capacity = Arc::clone(&self.capacity).acquire_many_owned(kib(&frame));
        if let Ok(capacity) = capacity.await {
            self.put(frame, binary, capacity);
        }
    }

    /// Queues a frame without waiting. Returns false when the queue is full.
    pub(super) fn try_send(&self, frame: Bytes, binary: bool) -> bool {
        match Arc::clone(&self.capacity).try_acquire_many_owned(kib(&frame)) {
            Ok(capacity) => {
                self.put(frame, binary, capacity);
                true
            }
            Err(TryAcquireError::Closed) => true,
            Err(TryAcquireError::NoPermits) => false,
        }
    }

    /// Queues a frame. It holds its share of the queue's capacity until it is written.
    fn put(&self, frame: Bytes, binary: bool, capacity: OwnedSemaphorePermit) {
        // Frames for a disconnected client are dropped.
        let frame = with_guard(frame, capacity);
        let _ = self.frames.send(Outgoing::Frame { frame, binary });
    }

    pub(super) fn close(&self, code: u16, reason: &'static str) {
        let _ = self.frames.send(Outgoing::Close(code, reason));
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
            outbox.send(frame, false).await;
        }
        assert!(!outbox.try_send(Bytes::from_static(b"more"), false));
        let mut blocked_send = std::pin::pin!(outbox.send(Bytes::from_static(b"more"), true));
        assert!(futures::poll!(&mut blocked_send).is_pending());
        let first = receiver.recv().await;
        // A frame holds its capacity until it is written.
        assert!(futures::poll!(&mut blocked_send).is_pending());
        drop(first);
        blocked_send.await;
        outbox.close(1000, "done");
        assert!(matches!(
            receiver.recv().await,
            Some(Outgoing::Frame { .. })
        ));
        assert!(matches!(
            receiver.recv().await,
            Some(Outgoing::Frame { frame, binary: true }) if frame == "more"
        ));
        assert!(matches!(
            receiver.recv().await,
            Some(Outgoing::Close(1000, "done"))
        ));
    }

    #[tokio::test]
    async fn disconnect_wakes_waiting_senders() {
        let (outbox, _receiver) = new();
        let large = || Bytes::from(vec![0; 2 * SOCKET_FRAME_MAX_BYTES]);
        outbox.send(large(), false).await;
        let mut blocked_send = std::pin::pin!(outbox.send(large(), false));
        assert!(futures::poll!(&mut blocked_send).is_pending());
        outbox.abandon();
        blocked_send.await;
        assert!(outbox.try_send(large(), false));
    }
}
