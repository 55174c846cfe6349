//! A WebSocket inside a node: two ends, and a queue of messages in each direction.
//!
//! An end can move between guests, objects and the gateway without its messages being relayed. A queue either delivers
//! a message or ends with a Close before it, so no reader misses one unknowingly.
//! A task watches each queue with a backlog, so a stalled reader is closed even if nothing more is sent.

mod account;
mod message;
mod metrics;
mod queue;
#[cfg(test)]
mod tests;

use std::future::poll_fn;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;

use account::{Account, Buffered};
pub use message::{CloseFrame, SocketMessage};
pub(super) use metrics::register as register_metrics;
use queue::{Queue, too_slow};

/// How often a queue with a backlog is checked for a stalled reader.
const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Why a message was not queued.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    #[error("the WebSocket is closed")]
    Closed,
    /// The socket has been closed because of this.
    #[error("the peer of the WebSocket reads too slowly")]
    TooSlow,
}

struct Direction {
    queue: Mutex<Queue>,
    has_room: Notify,
}

impl Direction {
    fn change<T>(&self, change: impl FnOnce(&mut Queue) -> T) -> T {
        let mut queue = self.queue.lock();
        let was_full = !queue.has_room();
        let result = change(&mut queue);
        let gained_room = was_full && queue.has_room();
        let reader = queue.take_ready_reader();
        drop(queue);
        if let Some(reader) = reader {
            reader.wake();
        }
        if gained_room {
            self.has_room.notify_waiters();
        }
        result
    }
}

/// The directions of a pair, by the index of the end that sends.
type Directions = Arc<[Direction; 2]>;

/// One end of a pair.
pub struct SocketEnd {
    pub sender: SocketSender,
    pub receiver: SocketReceiver,
}

/// Sends to the other end. Dropping the last clone closes this direction.
#[derive(Clone)]
pub struct SocketSender(Arc<Sending>);

struct Sending {
    directions: Directions,
    side: usize,
    on_drop: Mutex<CloseFrame>,
}

/// Receives from the other end. Dropping it discards that end's messages.
pub struct SocketReceiver {
    directions: Directions,
    /// The side of the other end.
    side: usize,
}

/// Creates the two ends of a socket, whose messages count toward the namespace's share of the node.
pub fn socket_pair(namespace: &str) -> (SocketEnd, SocketEnd) {
    let account = Account::of(namespace);
    let direction = || Direction {
        queue: Mutex::new(Queue::new(Arc::clone(&account))),
        has_room: Notify::new(),
    };
    let directions: Directions = Arc::new([direction(), direction()]);
    let end = |side: usize| SocketEnd {
        sender: SocketSender(Arc::new(Sending {
            directions: Arc::clone(&directions),
            side,
            on_drop: Mutex::new(CloseFrame::new(CloseFrame::ABNORMAL, "")),
        })),
        receiver: SocketReceiver {
            directions: Arc::clone(&directions),
            side: 1 - side,
        },
    };
    (end(0), end(1))
}

impl SocketSender {
    fn direction(&self) -> &Direction {
        &self.0.directions[self.0.side]
    }

    /// Queues a message, and waits while the reader is behind. If the future is dropped, the message is not sent.
    pub async fn send(&self, message: SocketMessage) -> Result<(), SendError> {
        let direction = self.direction();
        loop {
            let has_room = direction.has_room.notified();
            if matches!(message, SocketMessage::Close(_)) || direction.queue.lock().has_room() {
                return direction.change(|queue| queue.add(message));
            }
            has_room.await;
        }
    }

    /// Queues a message without waiting. If the reader is too far behind, both ends read a Close instead.
    pub fn push(&self, message: SocketMessage) -> Result<(), SendError> {
        let result = self.direction().change(|queue| {
            if queue.is_too_slow_for(&message) {
                queue.give_up_on_reader();
                return Err(SendError::TooSlow);
            }
            queue.add(message)?;
            if queue.has_backlog()
                && !queue.is_watched
                && let Ok(runtime) = Handle::try_current()
            {
                queue.is_watched = true;
                let directions = Arc::downgrade(&self.0.directions);
                runtime.spawn(watch_backlog(directions, self.0.side));
            }
            Ok(())
        });
        if result == Err(SendError::TooSlow) {
            report_slow_reader(&self.0.directions, self.0.side);
        }
        result
    }

    /// Counts the data of a message toward the limits for slow readers, until the result is dropped.
    pub(crate) fn count_buffered(&self, bytes: usize) -> Buffered {
        self.direction().queue.lock().account.count(bytes)
    }

    /// Closes this direction after its queued messages. Only the first Close counts.
    pub fn close(&self, frame: CloseFrame) {
        self.direction().change(|queue| queue.close(frame));
    }

    /// Whether this direction takes no more messages.
    pub fn is_closed(&self) -> bool {
        self.direction().queue.lock().is_closed()
    }

    /// Whether the other end has begun to read, and is not merely held.
    pub fn has_reader(&self) -> bool {
        self.direction().queue.lock().has_reader
    }

    /// Sets what the other end reads if the last clone is dropped without a Close. The default is 1006.
    pub fn close_on_drop(&self, frame: CloseFrame) {
        *self.0.on_drop.lock() = frame;
    }
}

/// Closes the socket if its reader stalls, even if nothing more is sent. Ends with the backlog.
async fn watch_backlog(pair: Weak<[Direction; 2]>, side: usize) {
    loop {
        tokio::time::sleep(STALL_CHECK_INTERVAL).await;
        let Some(directions) = pair.upgrade() else {
            return;
        };
        let has_stalled = directions[side].change(|queue| {
            queue.is_watched = queue.has_backlog();
            if !queue.is_watched {
                return None;
            }
            let has_stalled = queue.has_stalled(metrics::buffered_bytes());
            if has_stalled {
                queue.give_up_on_reader();
            }
            Some(has_stalled)
        });
        match has_stalled {
            None => return,
            Some(true) => report_slow_reader(&directions, side),
            Some(false) => {}
        }
    }
}

/// Tells the end that sends on `side` that its messages were discarded.
fn report_slow_reader(directions: &[Direction; 2], side: usize) {
    metrics::count_slow_reader();
    directions[1 - side].change(|queue| queue.close(too_slow()));
}

impl Drop for Sending {
    fn drop(&mut self) {
        let frame = self.on_drop.get_mut().clone();
        self.directions[self.side].change(|queue| queue.close(frame));
    }
}

impl SocketReceiver {
    /// The next message. A Close is the last one, and repeats. Dropping the future loses nothing.
    pub async fn receive(&mut self) -> SocketMessage {
        poll_fn(|cx| self.poll_receive(cx)).await
    }

    /// Like [`Self::receive`].
    pub fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<SocketMessage> {
        self.directions[self.side].change(|queue| queue.poll_take(cx))
    }
}

impl Drop for SocketReceiver {
    fn drop(&mut self) {
        let frame = CloseFrame::new(CloseFrame::ABNORMAL, "");
        self.directions[self.side].change(|queue| queue.discard(frame));
    }
}
