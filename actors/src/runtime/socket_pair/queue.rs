//! The messages of one direction, and the rule for slow readers.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use orama_cluster::pubsub::{SUBSCRIBER_BYTES, SUBSCRIBER_MESSAGES};
use orama_proto::limits::{KIB, MIB};

use super::account::{Account, Buffered};
use super::{CloseFrame, SendError, SocketMessage, metrics};

/// A sender that can wait does so from this size.
pub(super) const WINDOW_BYTES: usize = 64 * KIB;
/// How long a reader may take no message while it is further behind than a pub/sub subscriber may be.
pub(super) const STALL_MAX: Duration = Duration::from_secs(10);
/// The limit for a reader that keeps reading. One turn may send this much, for example the history of a room.
pub(super) const BURST_BYTES: usize = 32 * MIB;
/// How long a reader may take no message while it is behind by more than the window, and its namespace crowds the node.
pub(super) const CROWDED_STALL_MAX: Duration = Duration::from_secs(1);
/// The memory of a queued message besides its data.
const MESSAGE_OVERHEAD: usize = 128;
/// An empty queue keeps no more capacity, so that an idle socket stays small.
const IDLE_CAPACITY: usize = 4;

pub(super) struct Queue {
    pub(super) account: Arc<Account>,
    /// The data is counted by whoever allocated it, because a broadcast shares it.
    messages: VecDeque<(SocketMessage, Buffered)>,
    bytes: usize,
    /// Follows the messages.
    close: Option<CloseFrame>,
    /// Since when the reader has had a backlog without taking a message.
    pub(super) stalled_since: Option<Instant>,
    reader: Option<Waker>,
    /// Whether anybody has tried to take a message.
    pub(super) has_reader: bool,
    /// Whether a task checks for a stall.
    pub(super) is_watched: bool,
}

/// What both ends read when a reader is too far behind.
pub(super) fn too_slow() -> CloseFrame {
    CloseFrame::new(CloseFrame::POLICY, "the reader is too slow")
}

impl Queue {
    pub(super) fn new(account: Arc<Account>) -> Self {
        Self {
            account,
            messages: VecDeque::new(),
            bytes: 0,
            close: None,
            stalled_since: None,
            reader: None,
            has_reader: false,
            is_watched: false,
        }
    }

    /// Whether the reader is behind by the window or more.
    pub(super) fn has_backlog(&self) -> bool {
        self.bytes >= WINDOW_BYTES
    }

    pub(super) fn is_closed(&self) -> bool {
        self.close.is_some()
    }

    /// Whether a sender need not wait.
    pub(super) fn has_room(&self) -> bool {
        !self.has_backlog() || self.is_closed()
    }

    pub(super) fn is_too_slow_for(&mut self, message: &SocketMessage) -> bool {
        if self.has_room() || matches!(message, SocketMessage::Close(_)) {
            return false;
        }
        self.is_too_far_behind(metrics::buffered_bytes())
    }

    /// For a queue that is beyond its window. `node_bytes` is the memory of all queues.
    pub(super) fn is_too_far_behind(&mut self, node_bytes: usize) -> bool {
        if self.bytes >= BURST_BYTES {
            return true;
        }
        // A namespace's memory covers the data of its messages, but not their overhead.
        (self.has_many() && self.account.is_crowding(node_bytes)) || self.has_stalled(node_bytes)
    }

    fn has_many(&self) -> bool {
        self.messages.len() >= SUBSCRIBER_MESSAGES
    }

    /// Whether the reader of a backlog has taken no message for too long.
    pub(super) fn has_stalled(&mut self, node_bytes: usize) -> bool {
        let limit = if self.account.is_crowding(node_bytes) {
            CROWDED_STALL_MAX
        } else if self.has_many() || self.bytes >= SUBSCRIBER_BYTES {
            STALL_MAX
        } else {
            return false;
        };
        let since = self.stalled_since.get_or_insert_with(Instant::now);
        since.elapsed() >= limit
    }

    pub(super) fn add(&mut self, message: SocketMessage) -> Result<(), SendError> {
        if self.is_closed() {
            return Err(SendError::Closed);
        }
        if let SocketMessage::Close(frame) = message {
            self.close = Some(frame);
        } else {
            self.bytes += message.size() + MESSAGE_OVERHEAD;
            let buffered = self.account.count(MESSAGE_OVERHEAD);
            self.messages.push_back((message, buffered));
        }
        Ok(())
    }

    pub(super) fn close(&mut self, frame: CloseFrame) {
        self.close.get_or_insert(frame);
    }

    /// Closes the queue in place of its messages.
    pub(super) fn discard(&mut self, frame: CloseFrame) {
        self.messages = VecDeque::new();
        self.bytes = 0;
        self.close(frame);
    }

    /// Like [`Self::discard`], but replaces an earlier Close, which would hide that messages are missing.
    pub(super) fn give_up_on_reader(&mut self) {
        self.close = None;
        self.discard(too_slow());
    }

    pub(super) fn poll_take(&mut self, cx: &mut Context<'_>) -> Poll<SocketMessage> {
        self.has_reader = true;
        if let Some((message, _)) = self.messages.pop_front() {
            self.bytes -= message.size() + MESSAGE_OVERHEAD;
            self.stalled_since = None;
            if self.messages.is_empty() {
                self.messages.shrink_to(IDLE_CAPACITY);
            }
            return Poll::Ready(message);
        }
        if let Some(frame) = &self.close {
            return Poll::Ready(SocketMessage::Close(frame.clone()));
        }
        self.reader = Some(cx.waker().clone());
        Poll::Pending
    }

    /// The waiting reader, if it now has something to read.
    pub(super) fn take_ready_reader(&mut self) -> Option<Waker> {
        let is_ready = !self.messages.is_empty() || self.is_closed();
        self.reader.take_if(|_| is_ready)
    }
}
