//! The host functions with which a guest creates and uses the ends of WebSockets.

use wasmtime::Caller;

use super::held::{Held, hold};
use super::outbox::{self, Status};
use crate::runtime::guest::Guest;
use crate::runtime::import::{Import, import};
use crate::runtime::memory::Slice;
use crate::runtime::operations::{self, Failed, Frames};
use crate::runtime::{AcceptedSocket, SocketMessage, SocketReceiver, socket_pair};

pub(crate) const FAMILY: &[Import] = &[
    // Creates the two ends of a WebSocket, and returns the handle of one. The other has the next number. 0 if the guest
    // holds 1,000 ends.
    import!([no_effect, last_error: go rust js_extended] websocket_pair() -> u32 = create),
    // An operation that receives the messages of an end, in frames of kind 2 (text), 3 (binary) and finally 4 (Close).
    import!([no_effect, in_result: js_extended] websocket_accept_start(handle: u32) -> u32 = accept),
    // Sends a message of such a kind. 0 if it is queued or the socket is closed, 1 if it is invalid, 2 if it exceeds
    // 32 MiB, and 3 if there is no memory for it, which closes the socket.
    import!([ticket, in_result: js_extended] websocket_pair_send(handle: u32, kind: u32, data: Slice) -> u32 = send),
    // The handle of the end that came with the reply of a call, or 0.
    import!([no_effect, last_error: go rust js_extended] websocket_take(descriptor: u32) -> u32 = take),
    // Drops an end. Its queued messages are still sent.
    import!([no_effect, never: go rust js_extended] websocket_release(handle: u32) = release),
];

fn create(caller: &mut Caller<'_, Guest>) -> u32 {
    let ends = socket_pair(caller.data().function.namespace.as_str());
    hold::<2>(caller.data_mut(), ends.into()).unwrap_or(0)
}

fn accept(caller: &mut Caller<'_, Guest>, handle: u32) -> u32 {
    let guest = caller.data_mut();
    let held = Held::of(guest);
    match held.sender(handle).zip(held.accept(handle)) {
        Some((sender, receiver)) => {
            let http = guest.http_request.as_ref();
            let accepted = http.and_then(|http| http.accept_socket(&sender));
            operations::start_ungated(guest, |frames| receive(receiver, accepted, frames))
        }
        None => {
            let message = "the WebSocket has already been accepted or passed on";
            operations::fail(guest, Failed(message.to_owned()))
        }
    }
}

async fn receive(
    mut receiver: SocketReceiver,
    accepted: Option<AcceptedSocket>,
    frames: Frames,
) -> Result<(), Failed> {
    loop {
        let message = receiver.receive().await;
        if let Some(accepted) = &accepted {
            accepted.received();
        }
        let is_last = matches!(message, SocketMessage::Close(_));
        frames.send(message.kind(), message.into_payload()).await?;
        if is_last {
            return Ok(());
        }
    }
}

fn send(caller: &mut Caller<'_, Guest>, handle: u32, kind: u32, data: Slice) -> u32 {
    match Held::of(caller.data_mut()).sender(handle) {
        Some(sender) => outbox::send(caller, sender, kind, data),
        None => Status::Invalid as u32,
    }
}

fn take(caller: &mut Caller<'_, Guest>, descriptor: u32) -> u32 {
    let guest = caller.data_mut();
    let end = Held::of(guest).take_offered(descriptor);
    end.and_then(|end| hold(guest, [end])).unwrap_or(0)
}

fn release(caller: &mut Caller<'_, Guest>, handle: u32) {
    Held::of(caller.data_mut()).release(handle);
}
