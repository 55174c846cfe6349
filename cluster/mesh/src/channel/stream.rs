//! One end of a stream, as its user sees it.

use std::future::poll_fn;
use std::sync::Arc;

use bytes::Bytes;

use super::session::Session;
use super::table::check_sizes;

/// Why a stream could not be opened, or carries no more messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum StreamError {
    /// The other end was dropped. A reader has had all its messages.
    #[error("the other node closed the stream")]
    Closed,
    /// One of the two nodes is at its limit. No message was delivered.
    #[error("a node has too many open streams")]
    TooManyStreams,
    /// The message exceeds [`MESSAGE_MAX_BYTES`](super::MESSAGE_MAX_BYTES), and was not sent.
    #[error("the message is too large for a stream")]
    TooLarge,
    /// The peer died, restarted or is unreachable.
    #[error("the other node is unreachable or has restarted")]
    Broken {
        /// The peer has received at most this many of this end's messages. 0 means that it has received none.
        maybe_delivered: u64,
    },
}

/// One end of a stream. It closes when both halves are dropped, after the messages that it has sent.
pub struct Stream {
    pub sender: StreamSender,
    pub receiver: StreamReceiver,
}

pub struct StreamSender(Arc<End>);

pub struct StreamReceiver(Arc<End>);

struct End {
    session: Arc<Session>,
    id: u64,
}

impl Drop for End {
    fn drop(&mut self) {
        self.session.change(|table| table.close(self.id));
    }
}

impl Stream {
    pub(super) fn new(session: Arc<Session>, id: u64) -> Self {
        let end = Arc::new(End { session, id });
        Self {
            sender: StreamSender(Arc::clone(&end)),
            receiver: StreamReceiver(end),
        }
    }
}

impl StreamSender {
    /// Queues a message. Waits while the reader is behind. If the future is dropped, the message is not sent.
    pub async fn send(&mut self, message: Bytes) -> Result<(), StreamError> {
        self.send_all(vec![message]).await
    }

    /// Like [`Self::send`], for messages that should travel in one batch.
    pub async fn send_all(&mut self, mut messages: Vec<Bytes>) -> Result<(), StreamError> {
        check_sizes(&messages)?;
        let End { session, id } = &*self.0;
        poll_fn(|cx| session.change(|table| table.poll_send(*id, &mut messages, cx))).await
    }

    /// Waits until the stream has been closed by the other end, or has broken.
    pub async fn closed(&mut self) {
        let End { session, id } = &*self.0;
        poll_fn(|cx| session.change(|table| table.poll_closed(*id, cx))).await;
    }

    /// Makes a drop of this end discard its queued messages, so that the other end sees it even if it does not read.
    pub fn cancel_on_drop(&self) {
        let End { session, id } = &*self.0;
        session.change(|table| table.set_cancel_on_drop(*id, true));
    }

    /// Reverts [`Self::cancel_on_drop`].
    pub fn send_on_drop(&self) {
        let End { session, id } = &*self.0;
        session.change(|table| table.set_cancel_on_drop(*id, false));
    }
}

impl StreamReceiver {
    /// Makes this end keep one of the node's few large windows only while it reads a large message.
    pub fn mark_long_lived(&self) {
        let End { session, id } = &*self.0;
        session.change(|table| table.mark_long_lived(*id));
    }

    /// Waits for the next message to begin, and returns its size, so that memory can be reserved before it is read.
    pub async fn next_size(&mut self) -> Result<usize, StreamError> {
        let End { session, id } = &*self.0;
        poll_fn(|cx| session.change(|table| table.poll_size(*id, cx))).await
    }

    /// The next message. Dropping the future loses nothing.
    pub async fn receive(&mut self) -> Result<Bytes, StreamError> {
        let End { session, id } = &*self.0;
        poll_fn(|cx| session.change(|table| table.poll_receive(*id, cx))).await
    }
}
