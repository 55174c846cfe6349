//! The task that reads one socket. It runs while the object hibernates too, and wakes it by filling its mailbox.

use std::sync::Arc;

use orama_proto::limits::KIB;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::super::event;
use super::super::object::Object;
use super::CloseCause;
use crate::budget::Reservation;
use crate::runtime::{SocketMessage, SocketReceiver};

/// The most messages of one socket in the mailbox.
pub(super) const QUEUED_MAX: u32 = 16;
/// A message counts once more for each such part of its size.
pub(super) const SHARE_BYTES: usize = 64 * KIB;
/// The memory of a queued message besides its data.
const MESSAGE_OVERHEAD_BYTES: usize = 512;

/// A message whose event has not started.
pub(in super::super) struct QueuedMessage {
    pub(super) socket: u32,
    pub(super) message: SocketMessage,
    /// Its share of the socket's limit, and its memory. A Close needs neither.
    _room: Option<(OwnedSemaphorePermit, Reservation)>,
}

impl QueuedMessage {
    pub(in super::super) fn is_close(&self) -> bool {
        matches!(self.message, SocketMessage::Close(_))
    }
}

/// Ends when the Close is in the mailbox, and is aborted when the table forgets the socket.
pub(super) async fn run(object: Arc<Object>, id: u32, mut receiver: SocketReceiver) {
    let room = Arc::new(Semaphore::new(QUEUED_MAX as usize));
    let (close, cause) = loop {
        let message = receiver.receive().await;
        if matches!(message, SocketMessage::Close(_)) {
            break (message, CloseCause::Peer);
        }
        if let Some(response) = object.auto_response(id, &message) {
            // Boxed, so that the task of a quiet socket stays small.
            Box::pin(respond(&object, id, &room, response)).await;
            continue;
        }
        let shares = u32::try_from(message.size() / SHARE_BYTES + 1).unwrap_or(u32::MAX);
        let permit = Arc::clone(&room).acquire_many_owned(shares.min(QUEUED_MAX));
        // The semaphore is never closed.
        let Ok(permit) = permit.await else {
            return;
        };
        let holder = &object.memory.holder;
        let Some(memory) = holder.reserve_message(message.size() + MESSAGE_OVERHEAD_BYTES) else {
            holder.count_rejection();
            let cause = CloseCause::Overloaded;
            break (SocketMessage::Close(cause.frame()), cause);
        };
        object.post_message(QueuedMessage {
            socket: id,
            message,
            _room: Some((permit, memory)),
        });
    };
    object.note_close(id, cause);
    object.post_message(QueuedMessage {
        socket: id,
        message: close,
        _room: None,
    });
}

/// Sends an automatic response, once the socket's earlier events have started and the object's earlier messages have
/// left its output gate. It does not wait for the end of those events, because a long one would stop the heartbeats.
async fn respond(object: &Object, id: u32, room: &Semaphore, response: SocketMessage) {
    drop(room.acquire_many(QUEUED_MAX).await);
    let unsent = object.sockets.lock().unsent.clone();
    if let Some(unsent) = unsent {
        unsent.flushed().await;
    }
    let mut table = object.sockets.lock();
    if let Some(socket) = table.sockets.get_mut(&id) {
        socket.auto_response_at = Some(event::now_ms());
        // If the socket is closed, its Close follows.
        let _ = socket.sender.push(response);
    }
}

impl Object {
    fn auto_response(&self, id: u32, message: &SocketMessage) -> Option<SocketMessage> {
        let table = self.sockets.lock();
        let response = table.configuration.response_to(message)?;
        table.sockets.get(&id)?.hibernates.then_some(response)
    }

    fn note_close(&self, id: u32, cause: CloseCause) {
        let mut table = self.sockets.lock();
        let Some(socket) = table.sockets.get_mut(&id) else {
            return;
        };
        socket.cause.get_or_insert(cause);
        if cause == CloseCause::Overloaded {
            // A message is lost, so the peer must not wait for the object.
            socket.sender.close(cause.frame());
        }
    }

    fn post_message(&self, queued: QueuedMessage) {
        let table = self.sockets.lock();
        if table.sockets.contains_key(&queued.socket) {
            self.post(|mailbox| mailbox.push_message(queued));
        }
    }
}
