//! The input of an operation: bytes that the guest sends while the operation runs, such as the body of a request.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use orama_proto::limits::KIB;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::buffers::Buffers;
use super::{BufferReservation, Failed};
use crate::runtime::gate::{OutputGate, Ticket};

/// The backpressure threshold: the guest cannot write while this many bytes are unread.
const ROOM_BYTES: usize = 256 * KIB;

/// Why an input is incomplete.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InputError {
    #[error("the body was aborted before its end")]
    Aborted,
    #[error("the body has more than its declared length of {0} bytes")]
    TooLong(u64),
    #[error("the body ended after {written} of its declared {length} bytes")]
    TooShort { written: u64, length: u64 },
    #[error(transparent)]
    NoMemory(Failed),
}

impl From<InputError> for Failed {
    fn from(error: InputError) -> Self {
        Self(error.to_string())
    }
}

/// The operation takes no more input. Its frames say why.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Closed;

/// Bytes that came as the argument of a host function.
struct Part {
    bytes: Bytes,
    taken: oneshot::Sender<()>,
}

/// The next bytes of an input, its failure, or its end.
type Next = Option<Result<Bytes, InputError>>;

#[derive(Default)]
struct Pipe {
    /// Read before `buffer`.
    parts: VecDeque<Part>,
    buffer: Vec<u8>,
    /// The bytes in `parts` and `buffer`.
    unread: usize,
    length: Option<u64>,
    written: u64,
    /// `None` while the guest may write.
    end: Option<Result<(), InputError>>,
    /// Since when the reader could have taken bytes.
    unread_since: Option<Instant>,
    reader: Option<Waker>,
    writer: Option<Waker>,
    /// For `buffer`, and for the previous one, which the reader is working on. An idle input has none.
    memory: Option<BufferReservation>,
    /// In a Durable Object, the ticket of the latest write or of the end. It covers the earlier writes too.
    ticket: Option<Ticket>,
    /// The item that the reader gets once its ticket resolves. Later writes do not delay it.
    gated: Option<(Next, Ticket)>,
}

impl Pipe {
    fn room(&self) -> Result<usize, Closed> {
        match self.end {
            Some(_) => Err(Closed),
            // The unread bytes are withheld, so waiting for room would never end. Another byte fails in `count`.
            None if self.withholds() => Ok(ROOM_BYTES),
            None => Ok(ROOM_BYTES.saturating_sub(self.unread)),
        }
    }

    /// A server takes a body of the declared length as complete, so its last bytes wait until the guest ends it.
    fn withholds(&self) -> bool {
        self.end.is_none() && self.length == Some(self.written)
    }

    /// Counts more bytes, and checks them against the declared length.
    fn count(&mut self, bytes: usize) -> Result<(), Closed> {
        self.written += bytes as u64;
        if let Some(length) = self.length.filter(|length| self.written > *length) {
            self.finish(Err(InputError::TooLong(length)));
        }
        if self.end.is_some() {
            return Err(Closed);
        }
        self.unread += bytes;
        Ok(())
    }

    fn wake_reader(&mut self) {
        self.note_unread();
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }

    fn wake_writer(&mut self) {
        if let Some(writer) = self.writer.take() {
            writer.wake();
        }
    }

    fn note_unread(&mut self) {
        if self.withholds() || self.unread == 0 {
            self.unread_since = None;
        } else {
            self.unread_since.get_or_insert_with(Instant::now);
        }
    }

    /// Only the first end counts.
    fn finish(&mut self, end: Result<(), InputError>) {
        if self.end.is_some() {
            return;
        }
        if end.is_err() {
            self.discard();
        }
        self.end = Some(end);
        self.wake_reader();
        self.wake_writer();
    }

    fn discard(&mut self) {
        self.parts.clear();
        self.buffer = Vec::new();
        self.unread = 0;
        self.unread_since = None;
        self.memory = None;
        self.ticket = None;
    }

    fn take(&mut self) -> Option<Bytes> {
        if let Some(part) = self.parts.pop_front() {
            // Nobody may be waiting for it.
            let _ = part.taken.send(());
            return Some(part.bytes);
        }
        (!self.buffer.is_empty()).then(|| std::mem::take(&mut self.buffer).into())
    }

    fn poll_written(&mut self, cx: &mut Context<'_>) -> Poll<Next> {
        if !self.withholds()
            && let Some(bytes) = self.take()
        {
            self.unread -= bytes.len();
            self.unread_since = None;
            self.note_unread();
            self.wake_writer();
            return Poll::Ready(Some(Ok(bytes)));
        }
        match self.end.clone() {
            Some(end) => Poll::Ready(end.err().map(Err)),
            None => {
                if self.unread == 0 {
                    self.memory = None;
                }
                self.reader = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }

    /// Like [`Self::poll_written`], behind the output gate.
    fn poll_released(&mut self, cx: &mut Context<'_>) -> Poll<Next> {
        let (next, mut ticket) = match self.gated.take() {
            Some(gated) => gated,
            None => {
                let next = ready!(self.poll_written(cx));
                let Some(ticket) = self.ticket.take() else {
                    return Poll::Ready(next);
                };
                (next, ticket)
            }
        };
        match ticket.as_mut().poll(cx) {
            Poll::Pending => {
                self.gated = Some((next, ticket));
                Poll::Pending
            }
            Poll::Ready(Ok(())) => Poll::Ready(next),
            Poll::Ready(Err(_)) => {
                // This replaces a successful end, which must not get out either.
                self.end = None;
                self.finish(Err(InputError::Aborted));
                Poll::Ready(Some(Err(InputError::Aborted)))
            }
        }
    }
}

/// Creates an input that begins with `first`, and must have `length` bytes if that is given.
pub(super) fn open(
    buffers: Arc<Buffers>,
    gate: Option<Arc<dyn OutputGate>>,
    first: Bytes,
    length: Option<u64>,
) -> (InputWriter, Input) {
    let pipe = Arc::new(Mutex::new(Pipe {
        length,
        ..Pipe::default()
    }));
    let writer = InputWriter {
        pipe: Arc::clone(&pipe),
        buffers,
        gate,
    };
    if !first.is_empty() {
        drop(writer.push(first));
    }
    (writer, Input(pipe))
}

/// The guest's side of an input. Dropping it before [`Self::end`] aborts the input.
pub(crate) struct InputWriter {
    pipe: Arc<Mutex<Pipe>>,
    buffers: Arc<Buffers>,
    gate: Option<Arc<dyn OutputGate>>,
}

impl InputWriter {
    fn take_ticket(&self, pipe: &mut Pipe) {
        if let Some(gate) = &self.gate {
            pipe.ticket = Some(gate.ticket());
        }
    }

    /// How many bytes [`Self::write`] takes now.
    pub(crate) fn room(&self) -> Result<usize, Closed> {
        self.pipe.lock().room()
    }

    /// Ready when there is room, or the input is closed.
    pub(crate) fn poll_room(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut pipe = self.pipe.lock();
        if pipe.room() != Ok(0) {
            return Poll::Ready(());
        }
        pipe.writer = Some(cx.waker().clone());
        Poll::Pending
    }

    /// Copies as many bytes as there is room for, and returns their number.
    pub(crate) fn write(&self, bytes: &[u8]) -> Result<usize, Closed> {
        let mut pipe = self.pipe.lock();
        let bytes = &bytes[..bytes.len().min(pipe.room()?)];
        if bytes.is_empty() {
            return Ok(0);
        }
        let size = 2
            * (pipe.buffer.len() + bytes.len())
                .next_power_of_two()
                .min(ROOM_BYTES);
        let size = pipe.length.unwrap_or(u64::MAX).min(size as u64) as usize;
        if pipe.memory.as_ref().is_none_or(|it| it.bytes() < size) {
            pipe.memory = None;
            match self.buffers.hold(size) {
                Ok(memory) => pipe.memory = Some(memory),
                Err(failed) => pipe.finish(Err(InputError::NoMemory(failed))),
            }
        }
        pipe.count(bytes.len())?;
        pipe.buffer.extend_from_slice(bytes);
        self.take_ticket(&mut pipe);
        pipe.wake_reader();
        Ok(bytes.len())
    }

    /// Appends bytes whose memory is already counted, regardless of the room. The receiver gets a value when the
    /// operation takes them, and fails if it never does.
    pub(crate) fn push(&self, bytes: Bytes) -> oneshot::Receiver<()> {
        let (taken, receiver) = oneshot::channel();
        let mut pipe = self.pipe.lock();
        if pipe.count(bytes.len()).is_err() {
            return receiver;
        }
        if !pipe.buffer.is_empty() {
            // Moving the buffer ahead of the part keeps the order.
            let earlier = Part {
                bytes: std::mem::take(&mut pipe.buffer).into(),
                taken: oneshot::channel().0,
            };
            pipe.parts.push_back(earlier);
        }
        pipe.parts.push_back(Part { bytes, taken });
        self.take_ticket(&mut pipe);
        pipe.wake_reader();
        receiver
    }

    /// Ends the input. If it is shorter than its declared length, the operation fails.
    pub(crate) fn end(&self) {
        let mut pipe = self.pipe.lock();
        let written = pipe.written;
        let end = match pipe.length {
            Some(length) if written < length => Err(InputError::TooShort { written, length }),
            _ => Ok(()),
        };
        self.take_ticket(&mut pipe);
        pipe.finish(end);
    }
}

impl Drop for InputWriter {
    fn drop(&mut self) {
        self.pipe.lock().finish(Err(InputError::Aborted));
    }
}

/// The task's side of an input: a stream that ends without an error only if the guest sent everything.
pub(crate) struct Input(Arc<Mutex<Pipe>>);

impl Input {
    /// The declared length.
    pub(crate) fn length(&self) -> Option<u64> {
        self.0.lock().length
    }

    /// A handle that stays with the task when the input is passed on, such as to the HTTP client.
    pub(crate) fn watcher(&self) -> InputWatcher {
        InputWatcher(Arc::clone(&self.0))
    }
}

impl Stream for Input {
    type Item = Result<Bytes, InputError>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.lock().poll_released(cx)
    }
}

impl Drop for Input {
    fn drop(&mut self) {
        let mut pipe = self.0.lock();
        pipe.finish(Err(InputError::Aborted));
        pipe.discard();
        pipe.gated = None;
    }
}

/// Observes an input that something else reads.
pub(crate) struct InputWatcher(Arc<Mutex<Pipe>>);

impl InputWatcher {
    /// Returns when the reader has left bytes unread for `limit`. Waiting for the guest is not a stall.
    pub(crate) async fn stalled(&self, limit: Duration) {
        let mut wake_at = Instant::now() + limit;
        loop {
            tokio::time::sleep_until(wake_at).await;
            let now = Instant::now();
            wake_at = self.0.lock().unread_since.unwrap_or(now) + limit;
            if wake_at <= now {
                return;
            }
        }
    }

    /// Aborts the input, unless the guest has ended it.
    pub(super) fn abort(&self) {
        self.0.lock().finish(Err(InputError::Aborted));
    }
}
