//! Hides the end of a WebSocket's connection from actix until the client's messages have been read.
//!
//! While a handler is behind, actix keeps the newest bytes in a buffer. It drops them at the end of the stream, and after
//! a failed write. It empties that buffer whenever the handler waits for more.

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use actix_web::dev::Payload;
use futures::{StreamExt, stream};
use tokio::time::{Sleep, sleep};

use super::pump::BACKLOG_TIMEOUT;

/// Shared by a connection and the reader of its socket.
#[derive(Default)]
pub(in crate::gateway) struct Backlog {
    has_reader: Cell<bool>,
    /// Whether the reader has waited since the last bytes arrived.
    is_drained: Cell<bool>,
    connection: Cell<Option<Waker>>,
    /// Starts when the client is found to be gone.
    timeout: RefCell<Option<Pin<Box<Sleep>>>>,
}

struct Reader(Rc<Backlog>);

impl Drop for Reader {
    fn drop(&mut self) {
        self.0.has_reader.set(false);
        self.0.note_drained();
    }
}

impl Backlog {
    /// Wraps the payload from which the socket's frames are read.
    pub(super) fn watch(self: Rc<Self>, mut payload: Payload) -> Payload {
        let reader = Reader(self);
        let chunks = stream::poll_fn(move |cx| {
            // Not earlier, because a disconnect during the handshake must cancel the request.
            reader.0.has_reader.set(true);
            let chunk = payload.poll_next_unpin(cx);
            if chunk.is_pending() {
                reader.0.note_drained();
            }
            chunk
        });
        Payload::Stream {
            payload: Box::pin(chunks),
        }
    }

    fn note_drained(&self) {
        self.is_drained.set(true);
        if let Some(connection) = self.connection.take() {
            connection.wake();
        }
    }

    pub(in crate::gateway) fn note_received(&self) {
        self.is_drained.set(false);
    }

    /// Whether the connection continues after a failed write, because the kernel may still have messages.
    pub(in crate::gateway) fn outlasts_client(&self, cx: &mut Context<'_>) -> bool {
        if !self.has_reader.get() {
            return false;
        }
        let mut timeout = self.timeout.borrow_mut();
        let timeout = timeout.get_or_insert_with(|| Box::pin(sleep(BACKLOG_TIMEOUT)));
        timeout.as_mut().poll(cx).is_pending()
    }

    /// Ready when the end of the stream may be reported.
    pub(in crate::gateway) fn poll_drained(&self, cx: &mut Context<'_>) -> Poll<()> {
        if self.is_drained.get() || !self.outlasts_client(cx) {
            return Poll::Ready(());
        }
        self.connection.set(Some(cx.waker().clone()));
        Poll::Pending
    }
}
