//! Sends a guest's messages. Those of an object pass its output gate in one queue, which outlives the guest.

use std::sync::Arc;

use bytes::Bytes;
use orama_proto::limits::{DURABLE_MESSAGE_MAX_BYTES, MIB};
use tokio::sync::{mpsc, oneshot};
use tokio::task::coop::unconstrained;
use tokio::task::yield_now;
use wasmtime::Caller;

use crate::budget::with_guard;
use crate::runtime::gate::{self, Ticket};
use crate::runtime::guest::Guest;
use crate::runtime::memory::{self, Slice};
use crate::runtime::operations::{self, BufferReservation};
use crate::runtime::{CloseFrame, SocketMessage, SocketSender};

/// The memory of a message at the gate, besides its data.
const GATED_BYTES: usize = 512;
/// A larger message is copied for each socket, because the last message stays in memory.
const SHARED_MAX_BYTES: usize = MIB;
/// With more messages at the gate, an object waits for them after its turn.
const BACKLOG_MESSAGES: usize = 8_192;
/// The messages that pass the gate between two yields. It is more than a guest can send in one slice.
const MESSAGES_PER_SLICE: usize = 2_048;

/// The result of a send, as the guest gets it.
#[derive(Clone, Copy)]
pub(super) enum Status {
    /// Also if the socket is closed, as in a browser.
    Queued = 0,
    Invalid = 1,
    TooLarge = 2,
    NoMemory = 3,
}

enum Entry {
    Message {
        ticket: Ticket,
        sender: SocketSender,
        message: SocketMessage,
        /// Bounds the queue.
        _memory: Option<BufferReservation>,
        _counted: Arc<()>,
    },
    /// Gets whether all messages before it have passed the gate.
    Flush(oneshot::Sender<bool>),
}

#[derive(Default)]
struct Outbox {
    gated: Option<mpsc::UnboundedSender<Entry>>,
    /// Each message at the gate has a clone.
    counter: Arc<()>,
    /// The last message of up to [`SHARED_MAX_BYTES`], whose memory the rest of a broadcast shares.
    last: Option<SocketMessage>,
}

/// Copies a message from the guest, and sends it. Returns a [`Status`].
pub(crate) fn send(
    caller: &mut Caller<'_, Guest>,
    sender: SocketSender,
    kind: u32,
    data: Slice,
) -> u32 {
    if sender.is_closed() {
        return Status::Queued as u32;
    }
    let read = read_message(caller, &sender, kind, data).and_then(|message| {
        let guest = caller.data_mut();
        let is_gated = guest.gate.is_some();
        let memory = is_gated.then(|| operations::hold(guest, GATED_BYTES));
        Ok((message, memory.transpose().map_err(|_| Status::NoMemory)?))
    });
    match read {
        Ok((message, memory)) => {
            queue(caller.data_mut(), sender, message, memory);
            Status::Queued as u32
        }
        Err(Status::NoMemory) => {
            // A broadcast often ignores errors, and the socket must not stay open without this message.
            sender.close(CloseFrame::new(
                CloseFrame::TRY_LATER,
                "there is no memory for a message",
            ));
            Status::NoMemory as u32
        }
        Err(status) => status as u32,
    }
}

fn read_message(
    caller: &mut Caller<'_, Guest>,
    sender: &SocketSender,
    kind: u32,
    data: Slice,
) -> Result<SocketMessage, Status> {
    if data.len as usize > DURABLE_MESSAGE_MAX_BYTES {
        return Err(Status::TooLarge);
    }
    let kind = u8::try_from(kind).map_err(|_| Status::Invalid)?;
    let (linear, guest) = memory::split(caller);
    let data = linear.get(data).map_err(|_| Status::Invalid)?;
    if let Some(last @ (SocketMessage::Text(previous) | SocketMessage::Binary(previous))) =
        &guest.host_state.get_or_default::<Outbox>().last
        && last.kind() == kind
        && previous == data
    {
        return Ok(last.clone());
    }
    let reservation = guest.account.separate_reservation();
    if reservation
        .as_ref()
        .is_some_and(|reservation| !reservation.grow_to(data.len()))
    {
        return Err(Status::NoMemory);
    }
    let guard = (reservation, sender.count_buffered(data.len()));
    let data = with_guard(Bytes::copy_from_slice(data), guard);
    let message = SocketMessage::from_parts(kind, data).ok_or(Status::Invalid)?;
    guest.host_state.get_or_default::<Outbox>().last =
        (message.size() <= SHARED_MAX_BYTES).then(|| message.clone());
    Ok(message)
}

/// Closes a socket after the messages that the guest has sent.
pub(crate) fn close_after_sent(guest: &mut Guest, sender: SocketSender, frame: CloseFrame) {
    queue(guest, sender, SocketMessage::Close(frame), None);
}

fn queue(
    guest: &mut Guest,
    sender: SocketSender,
    message: SocketMessage,
    memory: Option<BufferReservation>,
) {
    let Some(ticket) = gate::ticket(guest) else {
        // The guest learns of a closed socket from its Close.
        let _ = sender.push(message);
        return;
    };
    let counted = Arc::clone(&guest.host_state.get_or_default::<Outbox>().counter);
    // The task lives as long as this sender.
    let _ = gated_queue(guest).send(Entry::Message {
        ticket,
        sender,
        message,
        _memory: memory,
        _counted: counted,
    });
}

fn start_gate() -> mpsc::UnboundedSender<Entry> {
    let (gated, entries) = mpsc::unbounded_channel();
    // With tokio's budget, only 64 messages would pass for each slice of a busy guest.
    tokio::spawn(unconstrained(pass_gate(entries)));
    gated
}

async fn pass_gate(mut entries: mpsc::UnboundedReceiver<Entry>) {
    let mut all_passed = true;
    let mut since_yield = 0;
    while let Some(entry) = entries.recv().await {
        match entry {
            Entry::Message {
                ticket,
                sender,
                message,
                _memory,
                _counted,
            } => {
                if ticket.await.is_ok() {
                    let _ = sender.push(message);
                } else {
                    all_passed = false;
                    let reason = "the Durable Object was reset";
                    sender.close(CloseFrame::new(CloseFrame::RESTART, reason));
                }
            }
            Entry::Flush(done) => drop(done.send(all_passed)),
        }
        since_yield += 1;
        if since_yield == MESSAGES_PER_SLICE {
            since_yield = 0;
            yield_now().await;
        }
    }
}

/// The messages of an object that are still at its output gate.
pub(crate) struct Unsent(mpsc::UnboundedSender<Entry>);

/// A handle to the guest's queue, which also covers its later messages.
pub(crate) fn unsent(guest: &mut Guest) -> Unsent {
    Unsent(gated_queue(guest).clone())
}

/// The guest's queue, if it is so long that the guest should wait for it.
pub(crate) fn backlog(guest: &mut Guest) -> Option<Unsent> {
    let outbox: &mut Outbox = guest.host_state.get_or_default();
    let is_long = Arc::strong_count(&outbox.counter) > BACKLOG_MESSAGES;
    is_long.then(|| unsent(guest))
}

fn gated_queue(guest: &mut Guest) -> &mpsc::UnboundedSender<Entry> {
    let outbox: &mut Outbox = guest.host_state.get_or_default();
    outbox.gated.get_or_insert_with(start_gate)
}

impl Unsent {
    /// Waits until all messages so far have left the gate. Returns false if any was withheld, which closed its socket.
    pub(crate) async fn flushed(&self) -> bool {
        let (done, flushed) = oneshot::channel();
        let _ = self.0.send(Entry::Flush(done));
        flushed.await.unwrap_or(false)
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;
    use crate::runtime::socket_pair;

    #[tokio::test]
    async fn broadcast_passes_the_gate_between_two_slices() {
        let gated = start_gate();
        let counter = Arc::new(());
        let (end, _peer) = socket_pair("shop");
        for _ in 0..MESSAGES_PER_SLICE {
            let entry = Entry::Message {
                ticket: Box::pin(ready(Ok(()))),
                sender: end.sender.clone(),
                message: SocketMessage::Binary(Bytes::new()),
                _memory: None,
                _counted: Arc::clone(&counter),
            };
            assert!(gated.send(entry).is_ok());
        }
        yield_now().await;
        assert_eq!(Arc::strong_count(&counter), 1);
    }
}
