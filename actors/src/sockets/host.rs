//! Host functions for WebSocket clients: sending frames, and sharing their state with others.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use orama_cluster::live::MapKind;
use orama_cluster::pubsub::{Message, MessageKind};
use orama_proto::client::{ClientCommand, ClientRequest, UserCommand, UserRequest};
use orama_proto::host_error::HostError;
use orama_proto::limits::{
    EPHEMERAL_PAYLOAD_MAX_BYTES, KIB, LISTED_MAX, MESSAGE_MAX_BYTES, SOCKET_FRAME_MAX_BYTES,
};
use orama_proto::{ClientId, Namespace, Timestamp, Topic};
use serde_bytes::ByteBuf;
use serde_json::json;
use wasmtime::Caller;

use super::{Clients, LIVE_STATE_TIMEOUT, client_entries, events};
use crate::errors;
use crate::hostfn::bytes::{bytes, name, return_bytes};
use crate::hostfn::last_error::{or_fail, require_call};
use crate::instrumentation::metering::Quantity;
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::Slice;
use crate::runtime::slices;

type Store = Arc<Clients>;

/// Older SDKs address all clients of an end user with this and a subject, in place of a client's id.
const USER_PREFIX: &str = "user:";
const USER_MAX_BYTES: usize = 4 * KIB;
/// The opcode of a WebSocket's close frame.
const CLOSE_FRAME: u32 = 8;

pub(crate) const FAMILY: &[Import<Store>] = &[
    // The ID of the [WebSocket client](../guides/websockets.md) that sent the current frame.
    import!([no_effect, last_error: go rust js] bytes get_ws_client_id() = client_id),
    // Sends a frame to a client. An empty ID means the current client. 1 on success.
    import!([waits, last_error: go rust] async ws_send(client: Slice, data: Slice) -> u32 = send(clients)),
    // Sends a text frame (`binary` is 0) or a binary frame (`binary` is 1). 1 on success.
    import!([waits, last_error: go rust js] async ws_send_as(client: Slice, data: Slice, binary: u32) -> u32 = send_as(clients)),
    // Closes all sockets of an end user. 1 on success.
    import!([waits, last_error: go rust js] async ws_disconnect_user(subject: Slice) -> u32 = disconnect_user(clients)),
    // Sends a frame to the clients that are subscribed to the topic. 1 on success.
    import!([waits, last_error: go rust js] async ws_broadcast(topic: Slice, data: Slice) -> u32 = broadcast(clients)),
    // Subscribes a client to a topic. 1 on success.
    import!([waits, last_error: go rust js] async ws_pubsub_bridge(client: Slice, topic: Slice) -> u32 = bridge(clients)),
    // Unsubscribes a client from a topic. 1 on success.
    import!([waits, last_error: go rust js] async ws_pubsub_unbridge(client: Slice, topic: Slice) -> u32 = unbridge(clients)),
    // Unsubscribes all clients of an end user from a topic. 1 on success.
    import!([waits, last_error: go rust js] async ws_pubsub_unbridge_user(subject: Slice, topic: Slice) -> u32 = unbridge_user(clients)),
    // Sets presence state that other clients can see. A TTL of 0 means one minute. 1 on success.
    import!([waits, last_error: go rust js] async ephemeral_state_set(topic: Slice, key: Slice, payload: Slice, ttl_ms: i64) -> u32 = set(clients)),
    // Removes an entry of the current client. 1 if the entry no longer exists.
    import!([waits, last_error: go rust js] async ephemeral_state_clear(topic: Slice, key: Slice) -> u32 = clear(clients)),
    // The topic's presence state: `{"entries":[{"key","client_id","payload","expires_in_ms"}]}`.
    import!([waits, last_error: go rust js] bytes ephemeral_state_list(topic: Slice) = list(clients)),
];

async fn client_id(mut caller: Caller<'_, Guest>) -> HostResult {
    caller.data_mut().event_guard = crate::runtime::EventGuard::Open;
    match own_client(caller.data()) {
        Some(client) => return_bytes(&mut caller, client.to_string().as_bytes()).await,
        None => Ok(0),
    }
}

/// The client whose frame the guest handles.
fn own_client(guest: &Guest) -> Option<ClientId> {
    guest.lineage.client.filter(|_| guest.in_call)
}

/// The client that a guest names. An empty id means the client whose frame it handles.
fn parse_client(caller: &mut Caller<'_, Guest>, slice: Slice) -> Result<ClientId, HostError> {
    if slice.len == 0 {
        return own_client(caller.data())
            .ok_or_else(|| HostError::invalid("this invocation has no client"));
    }
    let id = crate::hostfn::bytes::text(caller, "the client's id", slice, 128)?;
    id.parse()
        .map_err(|_| HostError::invalid(format!("{id:?} is not a valid client ID")))
}

fn parse_user(caller: &mut Caller<'_, Guest>, client: Slice) -> Option<String> {
    let address = crate::hostfn::bytes::text(caller, "the user", client, USER_MAX_BYTES).ok()?;
    address.strip_prefix(USER_PREFIX).map(str::to_owned)
}

/// Returns 1 if all nodes have confirmed the command.
async fn run_for_user(
    mut caller: Caller<'_, Guest>,
    clients: Store,
    function: &str,
    user: String,
    command: Result<UserCommand, HostError>,
) -> HostResult<u32> {
    if !require_call(&mut caller) {
        return Ok(0);
    }
    let namespace = caller.data().function.namespace.clone();
    let result = match command {
        Ok(_) if user.is_empty() => Err(HostError::invalid("the user is empty")),
        Ok(command) => {
            let request = UserRequest {
                created_at: namespace.binding(),
                namespace,
                user,
                command,
            };
            slices::wait(&mut caller, Box::pin(clients.0.request_for_user(request))).await
        }
        Err(error) => Err(error),
    };
    Ok(or_fail(&mut caller, function, result).map_or(0, |()| 1))
}

fn read_topic(caller: &mut Caller<'_, Guest>, slice: Slice) -> Result<Topic, HostError> {
    let text = crate::hostfn::bytes::text(caller, "the topic", slice, usize::MAX)?;
    Ok(Topic::parse(&text)?)
}

/// Returns 1 if the command succeeded.
async fn run_command(
    mut caller: Caller<'_, Guest>,
    clients: Store,
    function: &str,
    parsed: Result<(ClientId, ClientCommand), HostError>,
) -> HostResult<u32> {
    if !require_call(&mut caller) {
        return Ok(0);
    }
    let namespace = caller.data().function.namespace.clone();
    let result = match parsed {
        Ok((client, command)) => {
            let request = ClientRequest {
                namespace,
                client,
                command,
            };
            slices::wait(&mut caller, Box::pin(clients.0.request(request))).await
        }
        Err(error) => Err(error),
    };
    Ok(or_fail(&mut caller, function, result).map_or(0, |()| 1))
}

async fn send(
    mut caller: Caller<'_, Guest>,
    clients: Store,
    client: Slice,
    data: Slice,
) -> HostResult<u32> {
    let parsed = parse_client(&mut caller, client).and_then(|client| {
        let frame = bytes(&mut caller, data, SOCKET_FRAME_MAX_BYTES)?;
        Ok((client, ClientCommand::Send(ByteBuf::from(frame))))
    });
    run_command(caller, clients, "ws_send", parsed).await
}

/// Sends a binary frame, or a text one, which must be UTF-8.
async fn send_as(
    mut caller: Caller<'_, Guest>,
    clients: Store,
    client: Slice,
    data: Slice,
    binary: u32,
) -> HostResult<u32> {
    if binary == CLOSE_FRAME
        && let Some(user) = parse_user(&mut caller, client)
    {
        return run_for_user(
            caller,
            clients,
            "ws_send_as",
            user,
            Ok(UserCommand::Disconnect),
        )
        .await;
    }
    let binary = binary != 0;
    let parsed = parse_client(&mut caller, client).and_then(|client| {
        let frame = bytes(&mut caller, data, SOCKET_FRAME_MAX_BYTES)?;
        if !binary && std::str::from_utf8(&frame).is_err() {
            return Err(HostError::invalid("a text frame must be UTF-8"));
        }
        let frame = ByteBuf::from(frame);
        Ok((client, ClientCommand::SendAs { frame, binary }))
    });
    run_command(caller, clients, "ws_send_as", parsed).await
}

async fn disconnect_user(
    mut caller: Caller<'_, Guest>,
    clients: Store,
    subject: Slice,
) -> HostResult<u32> {
    let function = "ws_disconnect_user";
    let Some(user) = read_user(&mut caller, function, subject) else {
        return Ok(0);
    };
    run_for_user(caller, clients, function, user, Ok(UserCommand::Disconnect)).await
}

async fn unbridge_user(
    mut caller: Caller<'_, Guest>,
    clients: Store,
    subject: Slice,
    topic: Slice,
) -> HostResult<u32> {
    let function = "ws_pubsub_unbridge_user";
    let Some(user) = read_user(&mut caller, function, subject) else {
        return Ok(0);
    };
    let command = read_topic(&mut caller, topic).map(UserCommand::Unbridge);
    run_for_user(caller, clients, function, user, command).await
}

fn read_user(caller: &mut Caller<'_, Guest>, function: &str, subject: Slice) -> Option<String> {
    let user = crate::hostfn::bytes::text(caller, "the user", subject, USER_MAX_BYTES);
    or_fail(caller, function, user)
}

async fn broadcast(
    mut caller: Caller<'_, Guest>,
    clients: Store,
    topic: Slice,
    data: Slice,
) -> HostResult<u32> {
    if !require_call(&mut caller) {
        return Ok(0);
    }
    let parsed = read_topic(&mut caller, topic).and_then(|topic| {
        let frame = bytes(&mut caller, data, MESSAGE_MAX_BYTES)?;
        Ok((topic, frame))
    });
    let namespace = caller.data().function.namespace.clone();
    let result = match parsed {
        Ok((topic, frame)) => {
            let sent = Box::pin(clients.broadcast(&namespace, topic, frame));
            slices::wait(&mut caller, sent).await
        }
        Err(error) => Err(error),
    };
    Ok(or_fail(&mut caller, "ws_broadcast", result).map_or(0, |()| 1))
}

async fn bridge(
    mut caller: Caller<'_, Guest>,
    clients: Store,
    client: Slice,
    topic: Slice,
) -> HostResult<u32> {
    let parsed = parse_client(&mut caller, client).and_then(|client| {
        let topic = read_topic(&mut caller, topic)?;
        Ok((client, ClientCommand::Bridge(topic)))
    });
    run_command(caller, clients, "ws_pubsub_bridge", parsed).await
}

async fn unbridge(
    mut caller: Caller<'_, Guest>,
    clients: Store,
    client: Slice,
    topic: Slice,
) -> HostResult<u32> {
    if let Some(user) = parse_user(&mut caller, client) {
        let command = read_topic(&mut caller, topic).map(UserCommand::Unbridge);
        return run_for_user(caller, clients, "ws_pubsub_unbridge", user, command).await;
    }
    let parsed = parse_client(&mut caller, client).and_then(|client| {
        let topic = read_topic(&mut caller, topic)?;
        Ok((client, ClientCommand::Unbridge(topic)))
    });
    run_command(caller, clients, "ws_pubsub_unbridge", parsed).await
}

async fn set(
    mut caller: Caller<'_, Guest>,
    clients: Store,
    topic: Slice,
    key: Slice,
    payload: Slice,
    ttl_ms: i64,
) -> HostResult<u32> {
    let Some(key) = name(&mut caller, "ephemeral_state_set", key) else {
        return Ok(0);
    };
    let parsed = parse_client(&mut caller, Slice::EMPTY).and_then(|client| {
        let topic = read_topic(&mut caller, topic)?;
        let limit = EPHEMERAL_PAYLOAD_MAX_BYTES;
        let payload = ByteBuf::from(bytes(&mut caller, payload, limit)?);
        let set = ClientCommand::Set {
            topic,
            key,
            payload,
            ttl_ms,
        };
        Ok((client, set))
    });
    run_command(caller, clients, "ephemeral_state_set", parsed).await
}

async fn clear(
    mut caller: Caller<'_, Guest>,
    clients: Store,
    topic: Slice,
    key: Slice,
) -> HostResult<u32> {
    let Some(key) = name(&mut caller, "ephemeral_state_clear", key) else {
        return Ok(0);
    };
    // Without a client there is nothing to clear, which counts as success.
    if own_client(caller.data()).is_none() {
        return Ok(require_call(&mut caller).into());
    }
    let parsed = parse_client(&mut caller, Slice::EMPTY).and_then(|client| {
        let topic = read_topic(&mut caller, topic)?;
        Ok((client, ClientCommand::Clear { topic, key }))
    });
    run_command(caller, clients, "ephemeral_state_clear", parsed).await
}

async fn list(mut caller: Caller<'_, Guest>, clients: Store, topic: Slice) -> HostResult {
    if !require_call(&mut caller) {
        return Ok(0);
    }
    let namespace = caller.data().function.namespace.clone();
    let listed = match read_topic(&mut caller, topic) {
        Ok(topic) => {
            let listed = Box::pin(clients.ephemeral(&namespace, &topic));
            slices::wait(&mut caller, listed).await
        }
        Err(error) => Err(error),
    };
    let json = or_fail(&mut caller, "ephemeral_state_list", listed);
    return_bytes(&mut caller, &json.unwrap_or_default()).await
}

impl Clients {
    /// Sends a frame to all clients that are subscribed to a topic.
    async fn broadcast(
        &self,
        namespace: &Namespace,
        topic: Topic,
        frame: Bytes,
    ) -> Result<(), HostError> {
        let message = Message {
            topic,
            data: frame,
            kind: MessageKind::Broadcast,
        };
        if message.topic.is_reserved() {
            return Err(HostError::invalid(client_entries::RESERVED));
        }
        self.0.quotas.await_broadcast(namespace.as_str()).await?;
        let published = self.0.cluster.pubsub().publish(namespace, vec![message]);
        published.await.map_err(|error| errors::publish(&error))?;
        self.0.metering.add(namespace, Quantity::Messages, 1);
        Ok(())
    }

    /// The ephemeral entries of a topic, as JSON.
    async fn ephemeral(&self, namespace: &Namespace, topic: &Topic) -> Result<Vec<u8>, HostError> {
        let deadline = Instant::now() + LIVE_STATE_TIMEOUT;
        let map = self
            .0
            .map(namespace, MapKind::Ephemeral, topic, deadline)
            .await?;
        let listed = self
            .0
            .cluster
            .live()
            .list(&map, LISTED_MAX, deadline)
            .await
            .map_err(|error| errors::live(&error))?;
        let now = Timestamp::now();
        let entries: Vec<_> = listed
            .into_iter()
            .map(|entry| {
                let expires_at = entry.expires_at.unwrap_or(now);
                json!({
                    "key": entry.name,
                    "client_id": entry.client.map(|client| client.to_string()),
                    "payload": events::payload(entry.value),
                    "expires_in_ms": expires_at.0.saturating_sub(now.0) / 1_000,
                })
            })
            .collect();
        Ok(json!({ "entries": entries }).to_string().into_bytes())
    }
}
