//! Asynchronous operations: host work that continues while the guest computes or waits for something else.
//!
//! A `…_start` host function spawns a task on the guest's thread and returns a WASI descriptor. The task sends
//! frames, which the guest reads with `fd_read` and waits for with `poll_oneoff`. `fd_close` cancels the task. A frame
//! is one byte for its kind, its length as a little-endian `u32`, and its data.
//!
//! An operation may also have an input, which the guest fills with `fd_write` and ends with `sock_shutdown`.
//!
//! After its last frame, an operation may become a TCP connection that the guest reads directly.
//!
//! In a Durable Object, the task and each write to its input wait at the [output gate](super::gate).

mod buffers;
pub(super) mod cpu_time;
mod input;
mod metrics;
mod socket;

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use bytes::buf::Chain;
use bytes::{Buf, Bytes};
use orama_proto::host_error::{HostError, HostErrorCode};
use orama_proto::limits::{DURABLE_STREAMS_MAX, KIB};
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::sync::mpsc::error::TryRecvError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::AbortHandle;

use super::HttpExchange;
use super::frames::FAILURE;
use super::gate::{self, GateBroken, Ticket};
use super::guest::Guest;
use super::waits::WaitKind;
pub(crate) use buffers::BufferReservation;
use buffers::Buffers;
use cpu_time::CpuTime;
pub(crate) use cpu_time::take_unbilled;
use input::InputWriter;
pub(crate) use input::{Closed, Input, InputError, InputWatcher};
use metrics::GaugeGuard;
pub(super) use metrics::register as register_metrics;
use socket::Socket;

/// The maximum number of open descriptors of an invocation. An object has more, for its streams.
pub(crate) const OPEN_MAX: usize = 1000;
/// The maximum number of operations of an invocation that hold a [`Frames::slot`].
pub(crate) const RUNNING_MAX: usize = 32;
/// The backpressure threshold: an operation pauses while this many bytes are unread. A larger frame is sent alone.
const UNREAD_MAX_BYTES: usize = 128 * KIB;
/// The memory of a frame besides its data.
const FRAME_OVERHEAD: usize = 128;
/// Descriptors 0 to 2 are the standard streams, and 3 is the root directory.
const FIRST_DESCRIPTOR: u32 = 4;

/// Why an operation failed, as a message for the function's author.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, derive_more::From)]
#[error("{0}")]
pub(crate) struct Failed(pub(crate) String);

impl From<HostError> for Failed {
    fn from(error: HostError) -> Self {
        Self(error.message)
    }
}

impl From<GateBroken> for Failed {
    fn from(error: GateBroken) -> Self {
        Self(error.to_string())
    }
}

struct Frame {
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
struct Ending {
    /// The descriptors that were open when it finished.
    left_open: OnceLock<HashSet<u32>>,
    http: Option<Arc<HttpExchange>>,
}

/// The task's side of an operation.
pub(crate) struct Frames {
    /// `None` marks the end.
    sender: mpsc::UnboundedSender<Option<Frame>>,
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

    /// Waits until fewer than [`RUNNING_MAX`] operations of the invocation hold a slot. Release the slot before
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
pub(super) struct Descriptor {
    pub(super) wait_kind: WaitKind,
    receiver: mpsc::UnboundedReceiver<Option<Frame>>,
    /// The frame that the guest reads next.
    frame: Option<Frame>,
    has_ended: bool,
    input: Option<InputWriter>,
    socket: Option<Box<Socket>>,
    task: Option<AbortHandle>,
    /// Whether its task continues when the guest finishes.
    outlives_guest: bool,
    _open: GaugeGuard,
}

impl Descriptor {
    fn accept(&mut self, received: Option<Option<Frame>>) {
        self.has_ended = !matches!(received, Some(Some(_)));
        // If the channel closed without an end marker, the task panicked. Report a failure instead of EOF.
        let panic_frame = || Some(Frame::new(FAILURE, "internal error".into(), None));
        self.frame = received.unwrap_or_else(panic_frame);
    }

    /// How many bytes can be read now, 0 at the end; `None` if the guest has to wait. A socket says only 1.
    pub(super) fn readable(&mut self) -> Option<usize> {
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

    pub(super) fn poll_readable(&mut self, cx: &mut Context<'_>) -> Poll<()> {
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
    pub(super) fn room(&self) -> Result<usize, Closed> {
        if let Some(socket) = &self.socket {
            return Ok(socket.is_ready(Interest::WRITABLE).into());
        }
        self.input.as_ref().ok_or(Closed)?.room()
    }

    pub(super) fn poll_writable(&self, cx: &mut Context<'_>) -> Poll<()> {
        if let Some(socket) = &self.socket {
            return socket.poll_writable(cx);
        }
        let input = self.input.as_ref();
        input.map_or(Poll::Ready(()), |input| input.poll_room(cx))
    }

    /// Fills `buffer` with as much as has arrived, and returns the length.
    pub(super) fn read(&mut self, buffer: &mut [u8]) -> usize {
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

struct Open {
    descriptors: HashMap<u32, Descriptor>,
    slots: Arc<Semaphore>,
    buffers: Arc<Buffers>,
    ending: Arc<Ending>,
    cpu_time: Arc<CpuTime>,
    /// In a Durable Object, the queue of the operations that wait at the output gate.
    gate_queue: Option<Arc<Semaphore>>,
}

/// The operations of an instance.
#[derive(Default)]
pub(crate) struct Operations {
    /// Created by a call's first operation.
    open: Option<Box<Open>>,
    /// Numbers are not reused, so a descriptor from an earlier call of a WebSocket instance stays invalid.
    started: u32,
}

impl Operations {
    pub(super) fn get(&mut self, descriptor: u32) -> Option<&mut Descriptor> {
        self.open.as_mut()?.descriptors.get_mut(&descriptor)
    }

    /// The connection that an operation has become.
    pub(crate) fn socket(&mut self, descriptor: u32) -> Option<&mut Socket> {
        self.get(descriptor)?.socket.as_deref_mut()
    }

    /// The number for a new descriptor of an operation or a file. Guests treat it as signed.
    pub(super) fn take_number(&mut self) -> Option<u32> {
        let number = Some(FIRST_DESCRIPTOR + self.started).filter(|it| *it <= i32::MAX as u32)?;
        self.started += 1;
        Some(number)
    }

    /// The input of an open operation, if it has one.
    pub(crate) fn input(&self, descriptor: u32) -> Option<&InputWriter> {
        let operation = self.open.as_ref()?.descriptors.get(&descriptor)?;
        operation.input.as_ref()
    }

    pub(crate) fn is_open(&self, descriptor: u32) -> bool {
        let open = self.open.as_ref();
        open.is_some_and(|open| open.descriptors.contains_key(&descriptor))
    }

    /// Whether half of the descriptor numbers are used up, so that a long-lived instance should be replaced.
    pub(crate) fn is_worn_out(&self) -> bool {
        self.started > i32::MAX as u32 / 2
    }

    pub(super) fn count(&self) -> usize {
        self.open.as_ref().map_or(0, |open| open.descriptors.len())
    }

    pub(super) fn buffer_bytes(&self) -> usize {
        self.open.as_ref().map_or(0, |open| open.buffers.used())
    }

    pub(super) fn any_open(&self) -> bool {
        self.count() > 0
    }

    /// Cancels an operation. Returns whether it was open.
    pub(super) fn close(&mut self, descriptor: u32) -> bool {
        let open = self.open.as_mut();
        open.is_some_and(|open| open.descriptors.remove(&descriptor).is_some())
    }

    /// Keeps an operation running if the guest finishes without closing it. Its task must watch [`Frames::closed`].
    pub(crate) fn let_outlive_guest(&mut self, descriptor: u32) {
        if let Some(operation) = self.get(descriptor) {
            operation.outlives_guest = true;
        }
    }

    /// Cancels the operations at the end of a call.
    pub(super) fn close_all(&mut self) {
        if let Some(mut open) = self.open.take() {
            for operation in open.descriptors.values_mut().filter(|it| it.outlives_guest) {
                operation.task = None;
            }
            open.ending
                .left_open
                .get_or_init(|| open.descriptors.keys().copied().collect());
        }
    }

    /// Cancels all operations of a call that has timed out or lost its client.
    pub(super) fn give_up(&mut self) {
        self.open = None;
    }
}

/// The state of the call's operations, with the limit of their buffers brought up to date.
fn state(guest: &mut Guest) -> &mut Open {
    let open = guest.operations.open.get_or_insert_with(|| {
        Box::new(Open {
            descriptors: HashMap::new(),
            slots: Arc::new(Semaphore::new(RUNNING_MAX)),
            buffers: Arc::new(Buffers::new(&guest.account)),
            ending: Arc::new(Ending {
                left_open: OnceLock::new(),
                http: guest.http_request.clone(),
            }),
            cpu_time: Arc::default(),
            gate_queue: None,
        })
    });
    open.buffers.follow(&guest.account);
    open
}

/// Updates the buffer limit and bills the operations' CPU time. Called when the guest reads or awaits its operations.
pub(super) fn update_accounts(guest: &mut Guest) {
    state(guest).cpu_time.hand_over();
}

/// Charges memory to the invocation, like [`Frames::hold`]. Call it before copying an input from the guest.
pub(crate) fn hold(guest: &mut Guest, bytes: usize) -> Result<BufferReservation, Failed> {
    state(guest).buffers.hold(bytes)
}

/// Starts an operation and returns its descriptor, or 0 if the guest has [`OPEN_MAX`] of them. `task` is called at
/// once, and its future is dropped when the guest closes the descriptor or its call ends.
///
/// Only the future waits at the output gate, so calling `task` must have no effect outside the instance.
pub(crate) fn start<F>(guest: &mut Guest, task: impl FnOnce(Frames) -> F) -> u32
where
    F: Future<Output = Result<(), Failed>> + 'static,
{
    guest.waits.count_call(WaitKind::Other);
    start_as(guest, WaitKind::Other, task)
}

/// Like [`start`], but the invocation's record counts no call, and waits for the operation go to `kind`.
pub(crate) fn start_as<F>(guest: &mut Guest, kind: WaitKind, task: impl FnOnce(Frames) -> F) -> u32
where
    F: Future<Output = Result<(), Failed>> + 'static,
{
    let ticket = gate::ticket(guest).map(|ticket| in_order(guest, ticket));
    let descriptor = start_after(guest, ticket, task);
    if kind != WaitKind::Other
        && let Some(operation) = guest.operations.get(descriptor)
    {
        operation.wait_kind = kind;
    }
    descriptor
}

/// Like [`start`], for an operation that only brings something into the instance. It counts as no call.
pub(crate) fn start_ungated<F>(guest: &mut Guest, task: impl FnOnce(Frames) -> F) -> u32
where
    F: Future<Output = Result<(), Failed>> + 'static,
{
    start_after(guest, None, task)
}

/// Makes a ticket wait for those of earlier operations. One commit resolves many tickets, and wakes their tasks in any
/// order. Tasks are first polled in the order of their creation, and the semaphore is fair.
fn in_order(guest: &mut Guest, ticket: Ticket) -> Ticket {
    let queue = &mut state(guest).gate_queue;
    let queue = Arc::clone(queue.get_or_insert_with(|| Arc::new(Semaphore::new(1))));
    Box::pin(async move {
        let _first = queue.acquire().await;
        ticket.await
    })
}

fn start_after<F>(guest: &mut Guest, ticket: Option<Ticket>, task: impl FnOnce(Frames) -> F) -> u32
where
    F: Future<Output = Result<(), Failed>> + 'static,
{
    let cpu_time = Arc::clone(&state(guest).cpu_time);
    open(guest, |frames| {
        let sender = frames.sender.clone();
        let task = Box::pin(task(frames));
        let task = async move {
            if let Some(ticket) = ticket
                && let Err(broken) = ticket.await
            {
                return end(&sender, Err(broken.into()));
            }
            end(&sender, cpu_time.measure(task).await);
        };
        Some(tokio::task::spawn_local(task).abort_handle())
    })
}

/// Like [`start`], for an operation with an input that begins with `first`, and has `length` bytes if that is given.
pub(crate) fn start_with_input<F>(
    guest: &mut Guest,
    first: Bytes,
    length: Option<u64>,
    task: impl FnOnce(Frames, Input) -> F,
) -> u32
where
    F: Future<Output = Result<(), Failed>> + 'static,
{
    guest.waits.count_call(WaitKind::Other);
    start_with_input_as(guest, WaitKind::Other, first, length, task)
}

/// Like [`start_as`], for an operation with an input.
pub(crate) fn start_with_input_as<F>(
    guest: &mut Guest,
    kind: WaitKind,
    first: Bytes,
    length: Option<u64>,
    task: impl FnOnce(Frames, Input) -> F,
) -> u32
where
    F: Future<Output = Result<(), Failed>> + 'static,
{
    let buffers = Arc::clone(&state(guest).buffers);
    let (writer, input) = input::open(buffers, guest.gate.clone(), first, length);
    let watcher = input.watcher();
    let descriptor = start_as(guest, kind, |frames| {
        let task = Box::pin(task(frames, input));
        async move {
            let result = task.await;
            // The task may have passed its input on to something that outlives it.
            watcher.abort();
            result
        }
    });
    if let Some(operation) = guest.operations.get(descriptor) {
        operation.input = Some(writer);
    }
    descriptor
}

/// Like [`start`], for an operation that fails at once, such as for an invalid argument.
pub(crate) fn fail(guest: &mut Guest, failed: impl Into<Failed>) -> u32 {
    open(guest, |frames| {
        end(&frames.sender, Err(failed.into()));
        None
    })
}

fn end(sender: &mpsc::UnboundedSender<Option<Frame>>, result: Result<(), Failed>) {
    // Ignore send errors, because the guest may have closed the descriptor.
    if let Err(Failed(message)) = result {
        let _ = sender.send(Some(Frame::new(FAILURE, message.into(), None)));
    }
    let _ = sender.send(None);
}

fn open(guest: &mut Guest, spawn: impl FnOnce(Frames) -> Option<AbortHandle>) -> u32 {
    let number = guest.operations.take_number();
    let streams_max = if guest.kind.is_in_object() {
        DURABLE_STREAMS_MAX
    } else {
        0
    };
    let open = state(guest);
    let Some(number) = number.filter(|_| open.descriptors.len() < OPEN_MAX + streams_max) else {
        metrics::rejected("descriptors");
        let message = "too many operations are open";
        guest.set_last_error(HostError::new(HostErrorCode::RateLimited, message));
        return 0;
    };
    let (sender, receiver) = mpsc::unbounded_channel();
    let task = spawn(Frames {
        sender,
        room: Arc::new(Semaphore::new(UNREAD_MAX_BYTES)),
        slots: Arc::clone(&open.slots),
        buffers: Arc::clone(&open.buffers),
        descriptor: number,
        ending: Arc::clone(&open.ending),
    });
    let descriptor = Descriptor {
        wait_kind: WaitKind::Other,
        receiver,
        frame: None,
        has_ended: false,
        input: None,
        socket: None,
        task,
        outlives_guest: false,
        _open: GaugeGuard::new(|metrics| &metrics.open),
    };
    open.descriptors.insert(number, descriptor);
    number
}

/// An input without a guest, for tests of the code that reads one.
#[cfg(test)]
pub(crate) fn test_input(length: Option<u64>) -> (InputWriter, Input) {
    input::open(Arc::new(Buffers::unlimited()), None, Bytes::new(), length)
}
