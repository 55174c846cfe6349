//! The streams of one side of a session. Builds and applies batches, without I/O or time.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use tokio::sync::OwnedSemaphorePermit;

use super::StreamError;
use super::flow::{Inbox, Invalid, Outbox};
use super::limits::{BATCH_BYTES, CHUNK_MAX_BYTES, CHUNK_OVERHEAD, Limits, MESSAGE_MAX_BYTES};
use super::wire::Item;

struct Entry {
    outbox: Outbox,
    inbox: Inbox,
    /// The number of sent messages that the peer may have received.
    maybe_delivered: u64,
    needs_open: bool,
    is_dropped: bool,
    cancels_on_drop: bool,
    is_scheduled: bool,
    /// Why nothing more is sent or will arrive.
    end: Option<StreamError>,
    reader: Option<Waker>,
    writer: Option<Waker>,
    _slot: OwnedSemaphorePermit,
}

impl Entry {
    fn new(slot: OwnedSemaphorePermit) -> Self {
        Self {
            outbox: Outbox::new(),
            inbox: Inbox::new(),
            maybe_delivered: 0,
            needs_open: false,
            is_dropped: false,
            cancels_on_drop: false,
            is_scheduled: false,
            end: None,
            reader: None,
            writer: None,
            _slot: slot,
        }
    }

    fn is_finished(&self) -> bool {
        self.is_dropped && self.outbox.is_empty()
    }

    fn has_items(&self) -> bool {
        let can_send = self.needs_open || self.outbox.can_send() || self.inbox.has_credit();
        self.end.is_none() && (can_send || self.is_finished())
    }

    fn stop(&mut self, reason: StreamError) {
        self.end.get_or_insert(reason);
        self.outbox = Outbox::new();
        wake(&mut self.reader);
        wake(&mut self.writer);
    }

    /// Waits for more chunks, unless none will come.
    fn wait_for_data<T>(&mut self, cx: &Context<'_>) -> Poll<Result<T, StreamError>> {
        if let Some(reason) = self.end {
            return Poll::Ready(Err(reason));
        }
        self.reader = Some(cx.waker().clone());
        Poll::Pending
    }
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}

pub(super) fn check_sizes(messages: &[Bytes]) -> Result<(), StreamError> {
    if messages.iter().any(|it| it.len() > MESSAGE_MAX_BYTES) {
        return Err(StreamError::TooLarge);
    }
    Ok(())
}

pub(super) struct Table {
    streams: HashMap<u64, Entry>,
    /// The streams with something to send, in the order of their turns.
    scheduled: VecDeque<u64>,
    rejected: Vec<u64>,
    /// The stream of each message that ends in the current batch, until the peer may have that batch.
    completed: Vec<u64>,
    next_stream: u64,
    next_received: u64,
    /// Whether a batch with items has yet to be accepted.
    is_sending: bool,
    is_ending: bool,
    limits: Arc<Limits>,
}

impl Table {
    pub(super) fn new(limits: Arc<Limits>) -> Self {
        Self {
            streams: HashMap::new(),
            scheduled: VecDeque::new(),
            rejected: Vec::new(),
            completed: Vec::new(),
            next_stream: 0,
            next_received: 0,
            is_sending: false,
            is_ending: false,
            limits,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.streams.is_empty()
    }

    pub(super) fn is_ending(&self) -> bool {
        self.is_ending
    }

    pub(super) fn has_items(&self) -> bool {
        !self.scheduled.is_empty() || !self.rejected.is_empty()
    }

    /// Whether the peer has everything that was sent.
    pub(super) fn is_flushed(&self) -> bool {
        !self.is_sending
            && !self.has_items()
            && self.streams.values().all(|entry| entry.outbox.is_empty())
    }

    fn schedule(&mut self, id: u64) {
        if let Some(entry) = self.streams.get_mut(&id)
            && !entry.is_scheduled
            && entry.has_items()
        {
            entry.is_scheduled = true;
            self.scheduled.push_back(id);
        }
    }

    pub(super) fn open(&mut self, messages: Vec<Bytes>) -> Result<u64, StreamError> {
        check_sizes(&messages)?;
        if self.is_ending {
            return Err(StreamError::Broken { maybe_delivered: 0 });
        }
        let mut entry = Entry::new(self.limits.stream().ok_or(StreamError::TooManyStreams)?);
        entry.needs_open = true;
        entry.outbox.push(messages);
        let id = self.next_stream;
        self.next_stream += 1;
        self.streams.insert(id, entry);
        self.schedule(id);
        Ok(id)
    }

    /// Takes `messages` once the stream has room.
    pub(super) fn poll_send(
        &mut self,
        id: u64,
        messages: &mut Vec<Bytes>,
        cx: &Context<'_>,
    ) -> Poll<Result<(), StreamError>> {
        let entry = self.streams.get_mut(&id).ok_or(StreamError::Closed)?;
        if let Some(reason) = entry.end {
            return Poll::Ready(Err(reason));
        }
        if !entry.outbox.has_room() {
            entry.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        entry.outbox.push(std::mem::take(messages));
        self.schedule(id);
        Poll::Ready(Ok(()))
    }

    pub(super) fn poll_size(
        &mut self,
        id: u64,
        cx: &Context<'_>,
    ) -> Poll<Result<usize, StreamError>> {
        let entry = self.streams.get_mut(&id).ok_or(StreamError::Closed)?;
        match entry.inbox.next_size() {
            Some(size) => Poll::Ready(Ok(size)),
            None => entry.wait_for_data(cx),
        }
    }

    pub(super) fn poll_receive(
        &mut self,
        id: u64,
        cx: &Context<'_>,
    ) -> Poll<Result<Bytes, StreamError>> {
        let entry = self.streams.get_mut(&id).ok_or(StreamError::Closed)?;
        let result = match entry.inbox.read(&self.limits) {
            Some(message) => Poll::Ready(Ok(message)),
            None => entry.wait_for_data(cx),
        };
        self.schedule(id);
        result
    }

    pub(super) fn poll_closed(&mut self, id: u64, cx: &Context<'_>) -> Poll<()> {
        match self.streams.get_mut(&id) {
            Some(entry) if entry.end.is_none() => {
                entry.writer = Some(cx.waker().clone());
                Poll::Pending
            }
            _ => Poll::Ready(()),
        }
    }

    pub(super) fn set_cancel_on_drop(&mut self, id: u64, cancels: bool) {
        if let Some(entry) = self.streams.get_mut(&id) {
            entry.cancels_on_drop = cancels;
        }
    }

    pub(super) fn mark_long_lived(&mut self, id: u64) {
        if let Some(entry) = self.streams.get_mut(&id) {
            entry.inbox.mark_long_lived();
        }
    }

    /// Drops this side's end.
    pub(super) fn close(&mut self, id: u64) {
        let Some(entry) = self.streams.get_mut(&id) else {
            return;
        };
        if entry.end.is_some() {
            self.streams.remove(&id);
            return;
        }
        entry.is_dropped = true;
        if entry.cancels_on_drop {
            entry.outbox = Outbox::new();
        }
        entry.inbox.discard();
        self.schedule(id);
    }

    /// The items of the next batch. The previous batch must have been accepted.
    pub(super) fn take_batch(&mut self) -> Vec<Item> {
        let rejected = self.rejected.drain(..);
        let mut items: Vec<Item> = rejected.map(|stream| Item::Reject { stream }).collect();
        let mut size = 0;
        while size < BATCH_BYTES
            && let Some(id) = self.scheduled.pop_front()
        {
            size += self.take_turn(id, &mut items);
            self.schedule(id);
        }
        self.is_sending = !items.is_empty();
        items
    }

    pub(super) fn mark_accepted(&mut self) {
        self.is_sending = false;
    }

    /// Adds about one chunk's worth of a stream's items, and returns their size.
    fn take_turn(&mut self, stream: u64, items: &mut Vec<Item>) -> usize {
        let Some(entry) = self.streams.get_mut(&stream) else {
            return 0;
        };
        entry.is_scheduled = false;
        if entry.end.is_some() {
            return 0;
        }
        if std::mem::take(&mut entry.needs_open) {
            items.push(Item::Open { stream });
        }
        if let Some(bytes) = entry.inbox.take_credit() {
            items.push(Item::Credit { stream, bytes });
        }
        let mut size = 0;
        while size < CHUNK_MAX_BYTES
            && let Some(chunk) = entry.outbox.next_chunk()
        {
            size += chunk.bytes.len() + CHUNK_OVERHEAD;
            if chunk.remaining == 0 {
                self.completed.push(stream);
            }
            items.push(Item::Data { stream, chunk });
        }
        if entry.outbox.has_room() {
            wake(&mut entry.writer);
        }
        if entry.is_finished() {
            items.push(Item::Close { stream });
            self.streams.remove(&stream);
        }
        size
    }

    /// Notes that the peer may have received the current batch.
    pub(super) fn mark_maybe_delivered(&mut self) {
        for id in self.completed.drain(..) {
            if let Some(entry) = self.streams.get_mut(&id) {
                entry.maybe_delivered += 1;
            }
        }
    }

    /// Applies a batch once, and returns the streams that it opened. An invalid batch ends the session.
    pub(super) fn receive(&mut self, sequence: u64, items: Vec<Item>) -> Result<Vec<u64>, Invalid> {
        if sequence < self.next_received {
            return Ok(Vec::new());
        }
        let mut opened = Vec::new();
        let mut items = items.into_iter();
        let is_valid = !self.is_ending
            && sequence == self.next_received
            && items.all(|item| self.apply(item, &mut opened).is_ok());
        if !is_valid {
            self.is_ending = true;
            for id in opened {
                self.streams.remove(&id);
            }
            return Err(Invalid);
        }
        self.next_received += 1;
        Ok(opened)
    }

    /// Items of unknown streams are ignored: they crossed this side's `Close` or `Reject`.
    fn apply(&mut self, item: Item, opened: &mut Vec<u64>) -> Result<(), Invalid> {
        match item {
            Item::Open { stream } if stream < self.next_stream => return Err(Invalid),
            Item::Open { stream } => {
                self.next_stream = stream.checked_add(1).ok_or(Invalid)?;
                if let Some(slot) = self.limits.stream() {
                    self.streams.insert(stream, Entry::new(slot));
                    opened.push(stream);
                } else {
                    self.rejected.push(stream);
                }
            }
            Item::Data { stream, chunk } => {
                if let Some(entry) = self.streams.get_mut(&stream) {
                    entry.inbox.push(chunk)?;
                    if entry.is_dropped {
                        entry.inbox.discard();
                    }
                    wake(&mut entry.reader);
                }
                self.schedule(stream);
            }
            Item::Credit { stream, bytes } => {
                if let Some(entry) = self.streams.get_mut(&stream) {
                    entry.outbox.add_credit(bytes);
                }
                self.schedule(stream);
            }
            Item::Close { stream } => self.stop(stream, StreamError::Closed),
            Item::Reject { stream } => self.stop(stream, StreamError::TooManyStreams),
        }
        Ok(())
    }

    fn stop(&mut self, id: u64, reason: StreamError) {
        if let Some(entry) = self.streams.get_mut(&id) {
            entry.stop(reason);
            if entry.is_dropped {
                self.streams.remove(&id);
            }
        }
    }

    /// Breaks all streams. Their received messages can still be read.
    pub(super) fn end(&mut self) {
        self.is_ending = true;
        self.streams.retain(|_, entry| {
            let maybe_delivered = entry.maybe_delivered;
            entry.stop(StreamError::Broken { maybe_delivered });
            !entry.is_dropped
        });
    }
}

#[cfg(test)]
#[path = "table_tests.rs"]
mod tests;
