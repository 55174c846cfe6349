//! `websocket_start` and `websocket_send`: a WebSocket client as an operation.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{Sink, SinkExt, Stream, StreamExt};
use orama_proto::host_error::HostError;
use orama_proto::limits::{KIB, MIB};
use reqwest::StatusCode;
use reqwest::header::{SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION};
use tokio::sync::mpsc;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::client::generate_key;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};
use wasmtime::Caller;

use super::streaming::{Pending, head};
use super::{Mode, Outbound};
use crate::hostfn::bytes::bytes;
use crate::hostfn::last_error::or_fail;
use crate::runtime::frames::{BINARY, CLOSE, HEAD, TEXT};
use crate::runtime::gate::{self, Ticket};
use crate::runtime::guest::Guest;
use crate::runtime::import::HostResult;
use crate::runtime::memory::Slice;
use crate::runtime::operations::{self, BufferReservation, Failed, Frames};

const MESSAGE_MAX_BYTES: usize = MIB;
/// The memory of a queued message besides its data.
const MESSAGE_OVERHEAD: usize = 128;
const CLOSE_MAX_BYTES: usize = 125;
/// How long the closing handshake may take.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A queued message. Its memory reservation bounds the otherwise unbounded channel.
type Outgoing = (Message, Option<Ticket>, BufferReservation);

/// The WebSockets of an invocation, by descriptor.
#[derive(Default)]
struct Senders(HashMap<u32, mpsc::UnboundedSender<Outgoing>>);

pub(super) async fn websocket_start(
    mut caller: Caller<'_, Guest>,
    outbound: Arc<Outbound>,
    head: Slice,
) -> HostResult<u32> {
    let pending = Pending::read(&mut caller, head, Slice::EMPTY);
    let guest = caller.data_mut();
    let pending = match pending {
        Ok(pending) => pending,
        Err(failed) => return Ok(operations::fail(guest, failed)),
    };
    let (sender, outgoing) = mpsc::unbounded_channel();
    let descriptor = operations::start(guest, |frames| run(outbound, pending, outgoing, frames));
    let Senders(senders) = guest.host_state.get_or_default();
    senders.retain(|_, sender| !sender.is_closed());
    senders.insert(descriptor, sender);
    Ok(descriptor)
}

/// Queues a message. Returns 1 on success. After the connection has ended, messages are discarded,
/// as in a browser.
pub(super) fn websocket_send(
    caller: &mut Caller<'_, Guest>,
    descriptor: u32,
    kind: u32,
    data: Slice,
) -> u32 {
    let mut queue = || {
        let data = bytes(caller, data, MESSAGE_MAX_BYTES)?;
        let reservation = operations::hold(caller.data_mut(), data.len() + MESSAGE_OVERHEAD)?;
        let message = message(kind, data).ok_or("the message is not valid".to_owned())?;
        let ticket = gate::ticket(caller.data());
        let Senders(senders) = caller.data_mut().host_state.get_or_default();
        if let Some(sender) = senders.get(&descriptor) {
            let _ = sender.send((message, ticket, reservation));
        }
        Ok::<_, Failed>(())
    };
    let queued = queue().map_err(|Failed(reason)| HostError::invalid(reason));
    or_fail(caller, "websocket_send", queued).map_or(0, |()| 1)
}

fn message(kind: u32, data: Bytes) -> Option<Message> {
    Some(match u8::try_from(kind).ok()? {
        TEXT => Message::Text(data.try_into().ok()?),
        BINARY => Message::Binary(data),
        CLOSE if data.is_empty() => Message::Close(None),
        CLOSE if data.len() <= CLOSE_MAX_BYTES => Message::Close(Some(CloseFrame {
            code: u16::from_be_bytes(*data.first_chunk()?).into(),
            reason: data.slice(2..).try_into().ok()?,
        })),
        _ => return None,
    })
}

async fn run(
    outbound: Arc<Outbound>,
    mut pending: Pending,
    outgoing: mpsc::UnboundedReceiver<Outgoing>,
    frames: Frames,
) -> Result<(), Failed> {
    let key = generate_key();
    pending.request.headers.extend([
        (SEC_WEBSOCKET_KEY.to_string(), key.clone()),
        (SEC_WEBSOCKET_VERSION.to_string(), "13".to_owned()),
    ]);
    let namespace = pending.namespace.clone();
    // `open_response` keeps the slot until the connection ends.
    let (mut open_response, _running) = pending
        .send(&outbound, &frames, None, Mode::WebSocket)
        .await?;
    let status = open_response.response.status();
    let host = &open_response.host;
    let accept = open_response.response.headers().get(SEC_WEBSOCKET_ACCEPT);
    let is_accepted = accept.is_some_and(|accept| *accept == derive_accept_key(key.as_bytes()));
    if status != StatusCode::SWITCHING_PROTOCOLS || !is_accepted {
        return Err(Failed(format!(
            "{host} did not accept the WebSocket: it responded with {status}"
        )));
    }
    let _incoming_message = frames.hold(MESSAGE_MAX_BYTES)?;
    outbound
        .slots
        .make_lasting(&namespace, &mut open_response.slot);
    frames.send(HEAD, head(&open_response)).await?;
    let connection = open_response
        .response
        .upgrade()
        .await
        .map_err(|_| format!("the connection to {host} was lost"))?;
    let config = WebSocketConfig::default()
        .read_buffer_size(16 * KIB)
        .max_message_size(Some(MESSAGE_MAX_BYTES))
        .max_frame_size(Some(MESSAGE_MAX_BYTES));
    let socket = WebSocketStream::from_raw_socket(connection, Role::Client, Some(config)).await;
    let (mut sink, mut stream) = socket.split();
    let close = tokio::select! {
        close = receive(&mut stream, &frames) => close?,
        failed = send(&mut sink, outgoing) => return Err(failed),
    };
    // Sends the reply to the server's Close frame.
    let _ = tokio::time::timeout(CLOSE_TIMEOUT, sink.flush()).await;
    let data = close.map(|CloseFrame { code, reason }| {
        [&u16::from(code).to_be_bytes(), reason.as_bytes()].concat()
    });
    frames.send(CLOSE, data.unwrap_or_default()).await
}

/// Passes messages to the guest, and returns the content of the server's Close frame.
async fn receive(
    stream: &mut (impl Stream<Item = Result<Message, Error>> + Unpin),
    frames: &Frames,
) -> Result<Option<CloseFrame>, Failed> {
    loop {
        let message = stream.next().await.unwrap_or(Err(Error::ConnectionClosed));
        match message.map_err(|error| error.to_string())? {
            Message::Text(text) => frames.send(TEXT, text).await?,
            Message::Binary(data) => frames.send(BINARY, data).await?,
            Message::Close(close) => return Ok(close),
            // tungstenite replies to pings.
            _ => {}
        }
    }
}

/// Sends the guest's messages. Returns only if the server does not close the connection when it should, or the output
/// gate breaks.
async fn send(
    sink: &mut (impl Sink<Message> + Unpin),
    mut outgoing: mpsc::UnboundedReceiver<Outgoing>,
) -> Failed {
    while let Some((message, ticket, _reservation)) = outgoing.recv().await {
        if let Err(broken) = gate::released(ticket).await {
            return broken.into();
        }
        let is_last = message.is_close();
        // Leave it to `receive` to report a broken connection, after it has delivered the pending messages.
        if sink.send(message).await.is_err() || is_last {
            break;
        }
    }
    drop(outgoing);
    tokio::time::sleep(CLOSE_TIMEOUT).await;
    Failed("the server did not complete the closing handshake".into())
}
