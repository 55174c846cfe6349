//! The host functions with which an object accepts and uses WebSockets.

use orama_proto::host_error::HostError;
use orama_proto::limits::KIB;
use wasmtime::Caller;

use super::super::host::{hand_over, instance};
use super::CloseCause;
use super::configuration::Configuration;
use super::table::{Socket, SocketError, parse_tags};
use crate::hostfn::bytes::bytes;
use crate::hostfn::last_error::or_fail;
use crate::runtime::frames::CLOSE;
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::Slice;
use crate::socket_pairs;

/// No valid argument is longer, even with JSON's escapes. A message has its own limit.
const ARGUMENT_MAX_BYTES: usize = 64 * KIB;
/// The status of a message that is queued, or dropped because its socket is closed.
const QUEUED: u32 = 0;

pub(crate) const FAMILY: &[Import] = &[
    // Moves an end of a WebSocket into the object, whose events its messages become. Returns its id.
    // With `hibernates` 0 it keeps the instance alive. `tags` is a JSON array of strings.
    import!([own_state, last_error: go rust js_extended] durable_socket_accept(handle: u32, hibernates: u32, tags: Slice) -> u32 = accept),
    // Like `websocket_pair_send`, for a socket of the object.
    import!([ticket, in_result: go rust js_extended] durable_socket_send(id: u32, kind: u32, data: Slice) -> u32 = send),
    // The ids of the object's hibernatable sockets, each a `u32`, the oldest first. With `has_tag` 1, only those with
    // the tag.
    import!([own_state, last_error: go rust js_extended] bytes durable_socket_list(tag: Slice, has_tag: u32) = list),
    // A line of JSON with a socket's `tags`, `closing` and `autoResponseAt`, and then its attachment. Nothing after
    // its Close event has ended.
    import!([own_state, stops: go rust js_extended] bytes durable_socket_describe(id: u32) = describe),
    // Keeps an attachment of up to 16 KiB with a socket. 1 on success.
    import!([own_state, last_error: go rust js_extended] durable_socket_attach(id: u32, data: Slice) -> u32 = attach),
    // Sets `{"autoResponse":{"request":"…","response":"…"},"eventTimeout":1000}` for the hibernatable sockets. Both may
    // be null. 1 on success.
    import!([own_state, last_error: go rust js_extended] durable_socket_configure(configuration: Slice) -> u32 = configure),
    // The JSON that `durable_socket_configure` has set.
    import!([own_state, stops: js_extended] bytes durable_socket_configuration() = configuration),
];

/// Runs `action` with a copy of the argument. Returns 0 if it fails.
fn with_argument(
    caller: &mut Caller<'_, Guest>,
    function: &str,
    argument: Slice,
    action: impl FnOnce(&mut Guest, &[u8]) -> Result<u32, SocketError>,
) -> u32 {
    let result = bytes(caller, argument, ARGUMENT_MAX_BYTES).and_then(|argument| {
        action(caller.data_mut(), &argument).map_err(|error| HostError::invalid(error.to_string()))
    });
    or_fail(caller, function, result).unwrap_or(0)
}

fn accept(
    caller: &mut Caller<'_, Guest>,
    handle: u32,
    hibernates: u32,
    tags: Slice,
) -> HostResult<u32> {
    let instance = instance(caller)?;
    let id = with_argument(caller, "durable_socket_accept", tags, |guest, tags| {
        instance.accept_socket(guest, handle, hibernates != 0, parse_tags(tags)?)
    });
    Ok(id)
}

fn send(caller: &mut Caller<'_, Guest>, id: u32, kind: u32, data: Slice) -> HostResult<u32> {
    let instance = instance(caller)?;
    let Some(sender) = instance.socket_sender(caller.data_mut(), id) else {
        return Ok(QUEUED);
    };
    let status = socket_pairs::send(caller, sender, kind, data);
    if kind == u32::from(CLOSE) && status == QUEUED {
        let mut table = instance.object.sockets.lock();
        if let Some(socket) = table.sockets.get_mut(&id) {
            socket.is_closing = true;
            socket.cause.get_or_insert(CloseCause::Object);
        }
    }
    Ok(status)
}

async fn list(mut caller: Caller<'_, Guest>, tag: Slice, has_tag: u32) -> HostResult {
    let instance = instance(&mut caller)?;
    let tag = (has_tag != 0).then(|| bytes(&mut caller, tag, ARGUMENT_MAX_BYTES));
    let Some(tag) = or_fail(&mut caller, "durable_socket_list", tag.transpose()) else {
        return Ok(0);
    };
    let ids = instance.object.sockets.lock().list(tag.as_deref());
    if ids.is_empty() {
        return Ok(0);
    }
    let encoded = Vec::from_iter(ids.into_iter().flat_map(u32::to_le_bytes));
    hand_over(&mut caller, &encoded).await
}

async fn describe(mut caller: Caller<'_, Guest>, id: u32) -> HostResult {
    let instance = instance(&mut caller)?;
    let description = {
        let table = instance.object.sockets.lock();
        table.sockets.get(&id).map(Socket::describe)
    };
    match description {
        Some(description) => hand_over(&mut caller, &description).await,
        None => Ok(0),
    }
}

fn attach(caller: &mut Caller<'_, Guest>, id: u32, data: Slice) -> HostResult<u32> {
    let instance = instance(caller)?;
    let done = with_argument(caller, "durable_socket_attach", data, |_, data| {
        let mut table = instance.object.sockets.lock();
        let socket = table.sockets.get_mut(&id).ok_or(SocketError::Unknown)?;
        socket.attach(data).map(|()| 1)
    });
    Ok(done)
}

fn configure(caller: &mut Caller<'_, Guest>, json: Slice) -> HostResult<u32> {
    let instance = instance(caller)?;
    let done = with_argument(caller, "durable_socket_configure", json, |_, json| {
        let configuration = Configuration::parse(json)?;
        instance.object.sockets.lock().configuration = configuration;
        Ok(1)
    });
    Ok(done)
}

async fn configuration(mut caller: Caller<'_, Guest>) -> HostResult {
    let instance = instance(&mut caller)?;
    let json = serde_json::to_vec(&instance.object.sockets.lock().configuration)?;
    hand_over(&mut caller, &json).await
}
