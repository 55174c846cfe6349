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
mod channel;
pub(super) mod cpu_time;
mod input;
mod metrics;
mod socket;

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use orama_proto::host_error::{HostError, HostErrorCode};
use orama_proto::limits::DURABLE_STREAMS_MAX;
use tokio::sync::Semaphore;
use tokio::task::AbortHandle;

use super::gate::{self, GateBroken, Ticket};
use super::guest::Guest;
use super::waits::WaitKind;
pub(crate) use buffers::BufferReservation;
use buffers::Buffers;
pub(crate) use channel::Frames;
use channel::{Descriptor, Ending, end};
use cpu_time::CpuTime;
pub(crate) use cpu_time::take_unbilled;
use input::InputWriter;
pub(crate) use input::{Closed, Input, InputError, InputWatcher};
pub(super) use metrics::register as register_metrics;
use socket::Socket;

/// The maximum number of open descriptors of an invocation. An object has more, for its streams.
pub(crate) const OPEN_MAX: usize = 1000;
/// The maximum number of operations of an invocation that hold a [`Frames::slot`].
pub(crate) const RUNNING_MAX: usize = 32;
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
    let descriptor = Descriptor::new(number, open, spawn);
    open.descriptors.insert(number, descriptor);
    number
}

/// An input without a guest, for tests of the code that reads one.
#[cfg(test)]
pub(crate) fn test_input(length: Option<u64>) -> (InputWriter, Input) {
    input::open(Arc::new(Buffers::unlimited()), None, Bytes::new(), length)
}
