//! The two directions of a stream: splits messages into chunks, joins them again, and counts credits.

use std::collections::VecDeque;

use bytes::{Buf, Bytes};
use tokio::sync::OwnedSemaphorePermit;

use super::limits::{
    CHUNK_MAX_BYTES, CHUNK_OVERHEAD, LARGE_WINDOW_BYTES, Limits, MESSAGE_MAX_BYTES, WINDOW_BYTES,
};
use super::wire::Chunk;

/// Credit is returned in amounts of at least this size, so that a short exchange needs none.
const CREDIT_MIN_BYTES: usize = WINDOW_BYTES / 2;
/// An empty queue keeps no more capacity, so that an idle stream stays small.
const IDLE_CAPACITY: usize = 4;

/// The peer broke the protocol, or the session takes no more batches.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Invalid;

/// The messages that wait to be sent.
pub(super) struct Outbox {
    messages: VecDeque<Bytes>,
    queued: usize,
    /// The room that the receiver has.
    credit: usize,
}

impl Outbox {
    pub(super) fn new() -> Self {
        Self {
            messages: VecDeque::new(),
            queued: 0,
            credit: WINDOW_BYTES,
        }
    }

    pub(super) fn has_room(&self) -> bool {
        self.queued < WINDOW_BYTES
    }

    pub(super) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    pub(super) fn can_send(&self) -> bool {
        !self.is_empty() && self.credit > CHUNK_OVERHEAD
    }

    pub(super) fn push(&mut self, messages: Vec<Bytes>) {
        for message in messages {
            self.queued += message.len() + CHUNK_OVERHEAD;
            self.messages.push_back(message);
        }
    }

    pub(super) fn add_credit(&mut self, bytes: usize) {
        self.credit = self.credit.saturating_add(bytes);
    }

    pub(super) fn next_chunk(&mut self) -> Option<Chunk> {
        if !self.can_send() {
            return None;
        }
        let message = self.messages.front_mut()?;
        let room = CHUNK_MAX_BYTES.min(self.credit - CHUNK_OVERHEAD);
        let bytes = message[..message.len().min(room)].to_vec();
        message.advance(bytes.len());
        let remaining = message.len();
        self.credit -= bytes.len() + CHUNK_OVERHEAD;
        self.queued -= bytes.len();
        if remaining == 0 {
            self.messages.pop_front();
            shrink_if_empty(&mut self.messages);
            self.queued -= CHUNK_OVERHEAD;
        }
        Some(Chunk { remaining, bytes })
    }
}

/// The chunks that wait to be read. A message that is larger than the window arrives only while it is being read.
pub(super) struct Inbox {
    chunks: VecDeque<Chunk>,
    /// The bytes that the last message still lacks.
    missing: usize,
    /// The beginning of the message that is being read.
    partial: Vec<u8>,
    /// The credit that the sender has.
    granted: usize,
    /// The room that the sender has not been told of.
    freed: usize,
    large_window: Option<OwnedSemaphorePermit>,
    is_long_lived: bool,
    /// The credit that was added for the current message only. The message's last bytes repay it.
    loan: usize,
}

impl Inbox {
    pub(super) fn new() -> Self {
        Self {
            chunks: VecDeque::new(),
            missing: 0,
            partial: Vec::new(),
            granted: WINDOW_BYTES,
            freed: 0,
            large_window: None,
            is_long_lived: false,
            loan: 0,
        }
    }

    pub(super) fn mark_long_lived(&mut self) {
        self.is_long_lived = true;
    }

    pub(super) fn push(&mut self, chunk: Chunk) -> Result<(), Invalid> {
        let size = chunk.remaining.saturating_add(chunk.bytes.len());
        if size > MESSAGE_MAX_BYTES || (self.missing > 0 && size != self.missing) {
            return Err(Invalid);
        }
        self.granted = self.granted.checked_sub(cost(&chunk)).ok_or(Invalid)?;
        self.missing = chunk.remaining;
        self.chunks.push_back(chunk);
        Ok(())
    }

    /// The size of the next message, once its first chunk has arrived.
    pub(super) fn next_size(&self) -> Option<usize> {
        let chunk = self.chunks.front()?;
        Some(self.partial.len() + chunk.bytes.len() + chunk.remaining)
    }

    /// Reads what has arrived of the next message, and returns the message if it is complete.
    pub(super) fn read(&mut self, limits: &Limits) -> Option<Bytes> {
        let size = self.next_size()?;
        if self.large_window.is_none() {
            self.widen_for(size, limits);
        }
        while let Some(chunk) = self.chunks.pop_front() {
            shrink_if_empty(&mut self.chunks);
            let repaid = self.repay(chunk.remaining);
            self.freed += cost(&chunk) - repaid;
            if self.partial.is_empty() {
                self.partial = chunk.bytes;
                self.partial.reserve_exact(chunk.remaining);
            } else {
                self.partial.extend_from_slice(&chunk.bytes);
            }
            if chunk.remaining == 0 {
                return Some(std::mem::take(&mut self.partial).into());
            }
        }
        None
    }

    /// Takes a large window, if the current message needs one and one is free.
    fn widen_for(&mut self, size: usize, limits: &Limits) {
        let unread = size - self.partial.len();
        let is_large = if self.is_long_lived {
            unread > WINDOW_BYTES
        } else {
            size > CREDIT_MIN_BYTES
        };
        if !is_large {
            return;
        }
        let Some(window) = limits.large_window() else {
            return;
        };
        self.large_window = Some(window);
        let mut credit = LARGE_WINDOW_BYTES - WINDOW_BYTES;
        if self.is_long_lived {
            credit = credit.min(unread);
            self.loan = credit;
        }
        self.freed += credit;
    }

    /// Reduces the loan to the `remaining` bytes of its message. Returns the difference, which the chunk just read covers.
    fn repay(&mut self, remaining: usize) -> usize {
        let repaid = self.loan.saturating_sub(remaining);
        self.loan -= repaid;
        if repaid > 0 && self.loan == 0 {
            self.large_window = None;
        }
        repaid
    }

    /// Frees what nobody will read. Otherwise two dropped ends could wait for each other's credit for ever.
    pub(super) fn discard(&mut self) {
        self.partial = Vec::new();
        for chunk in self.chunks.drain(..) {
            self.freed += cost(&chunk);
        }
    }

    pub(super) fn has_credit(&self) -> bool {
        self.freed >= CREDIT_MIN_BYTES
    }

    pub(super) fn take_credit(&mut self) -> Option<usize> {
        if !self.has_credit() {
            return None;
        }
        self.granted += self.freed;
        Some(std::mem::take(&mut self.freed))
    }
}

fn shrink_if_empty<T>(queue: &mut VecDeque<T>) {
    if queue.is_empty() {
        queue.shrink_to(IDLE_CAPACITY);
    }
}

fn cost(chunk: &Chunk) -> usize {
    chunk.bytes.len() + CHUNK_OVERHEAD
}
