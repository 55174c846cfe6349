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
        }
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
        if self.next_size()? > CREDIT_MIN_BYTES && self.large_window.is_none() {
            self.large_window = limits.large_window();
            if self.large_window.is_some() {
                self.freed += LARGE_WINDOW_BYTES - WINDOW_BYTES;
            }
        }
        while let Some(chunk) = self.chunks.pop_front() {
            self.freed += cost(&chunk);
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

fn cost(chunk: &Chunk) -> usize {
    chunk.bytes.len() + CHUNK_OVERHEAD
}
