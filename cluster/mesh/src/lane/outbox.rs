//! The send queue of a stream. It is bounded by frames and bytes, and coalesces writes.

use std::collections::VecDeque;
use std::io;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::{AsyncWrite, AsyncWriteExt};
use orama_proto::frame::{Head, encode_head};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{timeout, timeout_at};

use crate::metrics::LaneMetrics;

/// Frames are coalesced into writes of about this size.
const WRITE_MAX: usize = 256 << 10;
/// A body of at least this size is written without being copied.
const ZERO_COPY_MIN: usize = 64 << 10;
/// A write that makes no progress for this long ends the link: the peer does not read.
pub const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a frame was not queued.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PushError {
    Full,
    /// The link has ended.
    Closed,
}

pub struct Outbox {
    state: Mutex<State>,
    /// Wakes the writer.
    filled: Notify,
    /// Wakes a writer that holds frames back.
    uncorked: Notify,
    /// Wakes callers that wait for room.
    emptied: Notify,
    frames_max: usize,
    bytes_max: usize,
    metrics: LaneMetrics,
}

#[derive(Default)]
struct State {
    queue: VecDeque<(Head, Bytes)>,
    bytes: usize,
    closed: bool,
    /// Until when the writer holds frames back.
    corked_until: Option<Instant>,
    /// Whether frames of an ended cork are still queued. The next cork must not delay them again.
    is_due: bool,
}

impl State {
    fn held_until(&self) -> Option<Instant> {
        let may_hold = !self.closed && !self.is_due && !self.queue.is_empty();
        self.corked_until
            .filter(|until| may_hold && Instant::now() < *until)
    }
}

impl Outbox {
    pub fn new(frames_max: usize, bytes_max: usize, metrics: LaneMetrics) -> Self {
        Self {
            state: Mutex::default(),
            filled: Notify::new(),
            uncorked: Notify::new(),
            emptied: Notify::new(),
            frames_max,
            bytes_max,
            metrics,
        }
    }

    /// Queues a frame if it fits. An empty queue accepts a frame of any size.
    pub fn try_push(&self, head: Head, body: Bytes) -> Result<(), (PushError, Bytes)> {
        let mut state = self.state.lock();
        if state.closed {
            return Err((PushError::Closed, body));
        }
        let fits = state.queue.len() < self.frames_max
            && (state.queue.is_empty() || state.bytes + body.len() <= self.bytes_max);
        if !fits {
            return Err((PushError::Full, body));
        }
        state.bytes += body.len();
        state.queue.push_back((head, body));
        drop(state);
        self.metrics.queued.inc();
        self.filled.notify_one();
        Ok(())
    }

    /// Queues a frame as soon as there is room.
    pub async fn push(&self, head: Head, mut body: Bytes) -> Result<(), PushError> {
        loop {
            // Register before the last check, so that no wakeup is missed.
            let mut room = std::pin::pin!(self.emptied.notified());
            match self.try_push(head, body) {
                Ok(()) => return Ok(()),
                Err((PushError::Closed, _)) => return Err(PushError::Closed),
                Err((PushError::Full, returned)) => body = returned,
            }
            room.as_mut().enable();
            match self.try_push(head, body) {
                Ok(()) => return Ok(()),
                Err((PushError::Closed, _)) => return Err(PushError::Closed),
                Err((PushError::Full, returned)) => body = returned,
            }
            room.await;
        }
    }

    /// Holds frames back until [`Self::uncork`] or until `until`, so that they are written together.
    pub fn cork(&self, until: Instant) {
        self.state.lock().corked_until.get_or_insert(until);
    }

    pub fn uncork(&self) {
        let mut state = self.state.lock();
        state.corked_until = None;
        state.is_due = !state.queue.is_empty();
        drop(state);
        self.uncorked.notify_one();
    }

    async fn wait_while_corked(&self) {
        loop {
            let Some(until) = self.state.lock().held_until() else {
                return;
            };
            // The state decides, whichever of the two has happened.
            let _ = timeout_at(until.into(), self.uncorked.notified()).await;
        }
    }

    /// Closes the outbox and drops the queued frames. They count as unsent, because `should_send` was not called for them.
    pub fn close(&self) {
        let dropped = {
            let mut state = self.state.lock();
            state.closed = true;
            state.bytes = 0;
            std::mem::take(&mut state.queue)
        };
        self.decrease_queued_gauge(dropped.len());
        self.filled.notify_one();
        self.emptied.notify_waiters();
    }

    fn decrease_queued_gauge(&self, frames: usize) {
        self.metrics
            .queued
            .sub(i64::try_from(frames).unwrap_or(i64::MAX));
    }

    /// Writes queued frames until the outbox is closed or the stream fails. A frame is skipped if `should_send` returns false,
    /// and counts as sent as soon as it returns true.
    pub async fn write_to(
        &self,
        mut stream: impl AsyncWrite + Unpin,
        mut should_send: impl FnMut(&Head) -> bool,
    ) -> io::Result<()> {
        let mut buffer = Vec::with_capacity(4 << 10);
        loop {
            buffer.clear();
            if buffer.capacity() > 2 * WRITE_MAX {
                buffer.shrink_to(WRITE_MAX);
            }
            self.wait_while_corked().await;
            let Some(tail) = self.gather(&mut buffer, &mut should_send)? else {
                return Ok(());
            };
            if buffer.is_empty() {
                self.filled.notified().await;
                continue;
            }
            write_all(&mut stream, &buffer).await?;
            write_all(&mut stream, &tail).await?;
            timeout(WRITE_TIMEOUT, stream.flush())
                .await
                .map_err(|_| stalled())??;
            let written = buffer.len() + tail.len();
            self.metrics.bytes_out.inc_by(written as u64);
        }
    }

    /// Moves frames into the buffer. Returns a large body to write after the buffer, or `None` if the outbox is closed.
    fn gather(
        &self,
        buffer: &mut Vec<u8>,
        should_send: &mut impl FnMut(&Head) -> bool,
    ) -> io::Result<Option<Bytes>> {
        let mut tail = Bytes::new();
        let mut dequeued = 0;
        let mut sent = 0;
        {
            let mut state = self.state.lock();
            if state.closed {
                return Ok(None);
            }
            while buffer.len() < WRITE_MAX && tail.is_empty() {
                let Some((head, body)) = state.queue.pop_front() else {
                    break;
                };
                state.bytes -= body.len();
                dequeued += 1;
                if !should_send(&head) {
                    continue;
                }
                sent += 1;
                encode_head(head, body.len(), buffer).map_err(io::Error::other)?;
                if body.len() < ZERO_COPY_MIN {
                    buffer.extend_from_slice(&body);
                } else {
                    tail = body;
                }
            }
            state.is_due &= !state.queue.is_empty();
        }
        if dequeued > 0 {
            self.decrease_queued_gauge(dequeued);
            self.metrics.frames_out.inc_by(sent);
            self.emptied.notify_waiters();
        }
        Ok(Some(tail))
    }
}

impl Drop for Outbox {
    fn drop(&mut self) {
        self.close();
    }
}

async fn write_all(stream: &mut (impl AsyncWrite + Unpin), mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        let written = timeout(WRITE_TIMEOUT, stream.write(bytes))
            .await
            .map_err(|_| stalled())??;
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        bytes = &bytes[written..];
    }
    Ok(())
}

fn stalled() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "the peer is not reading")
}
