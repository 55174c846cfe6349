//! The channel that carries an operation's frames from its task to the guest.

use std::collections::HashSet;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use bytes::buf::Chain;
use bytes::{Buf, Bytes};
use orama_proto::limits::KIB;
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::sync::mpsc::error::TryRecvError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::AbortHandle;

use super::buffers::{BufferReservation, Buffers};
use super::input::{Closed, InputWriter};
use super::metrics::GaugeGuard;
use super::socket::Socket;
use super::{Failed, Open};
use crate::runtime::HttpExchange;
use crate::runtime::frames::FAILURE;
use crate::runtime::waits::WaitKind;

/// The backpressure threshold: an operation pauses while this many bytes are unread. A larger frame is sent alone.
const UNREAD_MAX_BYTES: usize = 128 * KIB;
/// The memory of a frame besides its data.
const FRAME_OVERHEAD: usize = 128;

pub(super) struct Frame {
    unread: Chain<std::io::Cursor<[u8; 5]>, Bytes>,
    /// What the descriptor becomes once this frame is read.
    socket: Option<Box<Socket>>,
    _room: Option<(BufferReservation, OwnedSemaphorePermit)>,
}

impl Frame {
    fn new(kind: u8, data: Bytes, room: Option<(BufferReservation, OwnedSemaphorePermit)>) -> Self {
        // The length fits in a `u32`, because the function's memory limit bounds the data.
        let [a, b, c, d] = u32::try_from(data.len()).unwrap_or(u32::MAX).to_le_bytes();
        Self {
            unread: std::io::Cursor::new([kind, a, b, c, d]).chain(data),
            socket: None,
            _room: room,
        }
    }
}

/// How a guest has ended, for its tasks, which are dropped later.
pub(super) struct Ending {
    /// The descriptors that were open when it finished.
    pub(super) left_open: OnceLock<HashSet<u32>>,
    pub(super) http: Option<Arc<HttpExchange>>,
}

/// The task's side of an operation.
pub(crate) struct Frames {
    /// `None` marks the end.
    pub(super) sender: mpsc::UnboundedSender<Option<Frame>>,
    /// Bounds the channel, in bytes.
    room: Arc<Semaphore>,
    slots: Arc<Semaphore>,
    buffers: Arc<Buffers>,
    descriptor: u32,
    ending: Arc<Ending>,
}

impl Frames {
    /// For an operation that is being dropped: whether its result was wanted, and is not any more. The guest has
    /// cancelled it, timed out or lost its client. Otherwise the guest, or its caller, has finished without awaiting it.
    pub(crate) fn is_given_up(&self) -> bool {
        let Ending { left_open, http } = &*self.ending;
        let is_left_open = left_open
            .get()
            .is_some_and(|it| it.contains(&self.descriptor));
        !is_left_open && !http.as_ref().is_some_and(|http| http.is_unawaited())
    }

    /// Waits until the guest reads no more frames.
    pub(crate) async fn closed(&self) {
        self.sender.closed().await;
    }

    /// Sends a frame, whose `kind` is not 0. Waits while the guest is behind with reading.
    pub(crate) async fn send(&self, kind: u8, data: impl Into<Bytes>) -> Result<(), Failed> {
        let data: Bytes = data.into();
        let size = data.len() + FRAME_OVERHEAD;
        let reservation = self.hold(size)?;
        let room = Arc::clone(&self.room).acquire_many_owned(size.min(UNREAD_MAX_BYTES) as u32);
        // Both fail only after the operation was cancelled.
        if let Ok(room) = room.await {
            let frame = Frame::new(kind, data, Some((reservation, room)));
            let _ = self.sender.send(Some(frame));
        }
        Ok(())
    }

    /// Sends a short last frame, after which the guest uses the connection itself. Returns when the guest has closed it.
    pub(crate) async fn hand_over(&self, kind: u8, data: impl Into<Bytes>, stream: TcpStream) {
        let frame = Frame {
            socket: Some(Box::new(Socket(stream))),
            ..Frame::new(kind, data.into(), None)
        };
        // It fails only after the operation was cancelled.
        let _ = self.sender.send(Some(frame));
        self.closed().await;
    }

    /// Waits until fewer than [`super::RUNNING_MAX`] operations of the invocation hold a slot. Release the slot before
    /// waiting for the guest, which may itself be waiting for an operation in this queue.
    pub(crate) async fn slot(&self) -> Option<OwnedSemaphorePermit> {
        let _queued = GaugeGuard::new(|metrics| &metrics.queued);
        Arc::clone(&self.slots).acquire_owned().await.ok()
    }

    /// Counts memory that the task keeps, such as a request's body, in the invocation's memory.
    pub(crate) fn hold(&self, bytes: usize) -> Result<BufferReservation, Failed> {
        self.buffers.hold(bytes)
    }
}

/// The guest's side of an operation.
pub(in crate::runtime) struct Descriptor {
    pub(in crate::runtime) wait_kind: WaitKind,
    receiver: mpsc::UnboundedReceiver<Option<Frame>>,
    /// The frame that the guest reads next.
    frame: Option<Frame>,
    has_ended: bool,
    pub(super) input: Option<InputWriter>,
    pub(super) socket: Option<Box<Socket>>,
    pub(super) task: Option<AbortHandle>,
    /// Whether its task continues when the guest finishes.
    pub(super) outlives_guest: bool,
    _open: GaugeGuard,
}

impl Descriptor {
    /// Connects a new descriptor to the task that `spawn` starts.
    pub(super) fn new(
        number: u32,
        open: &Open,
        spawn: impl FnOnce(Frames) -> Option<AbortHandle>,
    ) -> Self {
        let (sender, receiver) = mpsc::unbounded_channel();
        let task = spawn(Frames {
            sender,
            room: Arc::new(Semaphore::new(UNREAD_MAX_BYTES)),
            slots: Arc::clone(&open.slots),
            buffers: Arc::clone(&open.buffers),
            descriptor: number,
            ending: Arc::clone(&open.ending),
        });
        Self {
            wait_kind: WaitKind::Other,
            receiver,
            frame: None,
            has_ended: false,
            input: None,
            socket: None,
            task,
            outlives_guest: false,
            _open: GaugeGuard::new(|metrics| &metrics.open),
        }
    }

    fn accept(&mut self, received: Option<Option<Frame>>) {
        self.has_ended = !matches!(received, Some(Some(_)));
        // If the channel closed without an end marker, the task panicked. Report a failure instead of EOF.
        let panic_frame = || Some(Frame::new(FAILURE, "internal error".into(), None));
        self.frame = received.unwrap_or_else(panic_frame);
    }

    /// How many bytes can be read now, 0 at the end; `None` if the guest has to wait. A socket says only 1.
    pub(in crate::runtime) fn readable(&mut self) -> Option<usize> {
        if let Some(socket) = &self.socket {
            return socket.is_ready(Interest::READABLE).then_some(1);
        }
        if self.frame.is_none() && !self.has_ended {
            match self.receiver.try_recv() {
                Err(TryRecvError::Empty) => return None,
                received => self.accept(received.ok()),
            }
        }
        Some(self.frame.as_ref().map_or(0, |f| f.unread.remaining()))
    }

    pub(in crate::runtime) fn poll_readable(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let Some(socket) = &self.socket {
            return socket.poll_readable(cx);
        }
        if self.frame.is_none() && !self.has_ended {
            let received = ready!(self.receiver.poll_recv(cx));
            self.accept(received);
        }
        Poll::Ready(())
    }

    /// How many bytes can be written now.
    pub(in crate::runtime) fn room(&self) -> Result<usize, Closed> {
        if let Some(socket) = &self.socket {
            return Ok(socket.is_ready(Interest::WRITABLE).into());
        }
        self.input.as_ref().ok_or(Closed)?.room()
    }

    pub(in crate::runtime) fn poll_writable(&self, cx: &mut Context<'_>) -> Poll<()> {
        if let Some(socket) = &self.socket {
            return socket.poll_writable(cx);
        }
        let input = self.input.as_ref();
        input.map_or(Poll::Ready(()), |input| input.poll_room(cx))
    }

    /// Fills `buffer` with as much as has arrived, and returns the length.
    pub(in crate::runtime) fn read(&mut self, buffer: &mut [u8]) -> usize {
        let mut filled = 0;
        while filled < buffer.len()
            && let Some(readable) = self.readable()
            && let Some(frame) = &mut self.frame
        {
            let len = readable.min(buffer.len() - filled);
            frame.unread.copy_to_slice(&mut buffer[filled..][..len]);
            filled += len;
            if len == readable {
                self.socket = frame.socket.take();
                self.frame = None;
            }
        }
        filled
    }
}

impl Drop for Descriptor {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

/// Sends the end marker, after the failure if there is one.
pub(super) fn end(sender: &mpsc::UnboundedSender<Option<Frame>>, result: Result<(), Failed>) {
    // Ignore send errors, because the guest may have closed the descriptor.
    if let Err(Failed(message)) = result {
        let _ = sender.send(Some(Frame::new(FAILURE, message.into(), None)));
    }
    let _ = sender.send(None);
}
