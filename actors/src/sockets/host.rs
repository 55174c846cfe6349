//! Host functions for WebSocket clients: sending frames, and sharing their state with others.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures::future::BoxFuture;
use orama_cluster::live::MapKind;
use orama_cluster::pubsub::{Message, MessageKind};
use orama_proto::client::{ClientCommand, ClientRequest};
use orama_proto::limits::{
    EPHEMERAL_PAYLOAD_MAX_BYTES, LISTED_MAX, MESSAGE_MAX_BYTES, SOCKET_FRAME_MAX_BYTES,
};
use orama_proto::{ClientId, Namespace, Timestamp, Topic};
use serde_bytes::ByteBuf;
use serde_json::json;
use wasmtime::Caller;

use super::{Clients, LIVE_STATE_TIMEOUT, client_entries, events};
use crate::hostfn::bytes::{bytes, give, name, warn};
use crate::instrumentation::metering::Quantity;
use crate::runtime::guest::Guest;
use crate::runtime::import::{Import, import};
use crate::runtime::slices;

/// The WebSocket clients of the namespaces, on all nodes. The default methods refuse, for tests that need none.
/// An `Err` text goes to the guest's log.
pub trait SocketClients: Send + Sync + 'static {
    /// Carries out an order for one client.
    fn order<'a>(
        &'a self,
        namespace: &'a Namespace,
        client: ClientId,
        order: ClientCommand,
    ) -> BoxFuture<'a, Result<(), String>> {
        let _ = (namespace, client, order);
        Box::pin(async { none() })
    }

    /// Sends a frame to all clients that are subscribed to a topic.
    fn broadcast<'a>(
        &'a self,
        namespace: &'a Namespace,
        topic: Topic,
        frame: Bytes,
    ) -> BoxFuture<'a, Result<(), String>> {
        let _ = (namespace, topic, frame);
        Box::pin(async { none() })
    }

    /// The ephemeral entries of a topic, as JSON.
    fn ephemeral<'a>(
        &'a self,
        namespace: &'a Namespace,
        topic: &'a Topic,
    ) -> BoxFuture<'a, Result<Vec<u8>, String>> {
        let _ = (namespace, topic);
        Box::pin(async { none() })
    }
}

fn none<T>() -> Result<T, String> {
    Err("no clients here".into())
}

type Store = Arc<dyn SocketClients>;
type HostResult = Result<u32, wasmtime::Error>;

pub(crate) const FAMILY: &[Import<Store>] = &[
    import!(bytes get_ws_client_id() = client_id),
    import!(async ws_send(client: u32, client_len: u32, data: u32, data_len: u32) -> u32 = send(clients)),
    import!(async ws_send_as(client: u32, client_len: u32, data: u32, data_len: u32, binary: u32) -> u32 = send_as(clients)),
    import!(async ws_broadcast(topic: u32, topic_len: u32, data: u32, data_len: u32) -> u32 = broadcast(clients)),
    import!(async ws_pubsub_bridge(client: u32, client_len: u32, topic: u32, topic_len: u32) -> u32 = bridge(clients)),
    import!(async ws_pubsub_unbridge(client: u32, client_len: u32, topic: u32, topic_len: u32) -> u32 = unbridge(clients)),
    import!(async ephemeral_state_set(topic: u32, topic_len: u32, key: u32, key_len: u32, payload: u32, payload_len: u32, ttl_ms: i64) -> u32 = set(clients)),
    import!(async ephemeral_state_clear(topic: u32, topic_len: u32, key: u32, key_len: u32) -> u32 = clear(clients)),
    import!(bytes ephemeral_state_list(topic: u32, topic_len: u32) = list(clients)),
];

async fn client_id(mut caller: Caller<'_, Guest>) -> Result<u64, wasmtime::Error> {
    match own_client(caller.data()) {
        Some(client) => give(&mut caller, client.to_string().as_bytes()).await,
        None => Ok(0),
    }
}

/// The client whose frame the guest handles.
fn own_client(guest: &Guest) -> Option<ClientId> {
    guest.lineage.client.filter(|_| guest.in_call)
}

/// The client that a guest names. An empty id means the client whose frame it handles.
fn parse_client(
    caller: &mut Caller<'_, Guest>,
    (ptr, len): (u32, u32),
) -> Result<ClientId, String> {
    if len == 0 {
        return own_client(caller.data()).ok_or_else(|| "this invocation has no client".into());
    }
    let id = crate::hostfn::bytes::text(caller, "the client's id", (ptr, len), 128)?;
    id.parse()
        .map_err(|_| format!("{id:?} is not a valid client ID"))
}

fn topic(caller: &mut Caller<'_, Guest>, (ptr, len): (u32, u32)) -> Result<Topic, String> {
    let text = crate::hostfn::bytes::text(caller, "the topic", (ptr, len), usize::MAX)?;
    Topic::parse(&text).map_err(|error| error.to_string())
}

/// Returns 1 when the order was carried out.
async fn ordered(
    mut caller: Caller<'_, Guest>,
    clients: Store,
    function: &str,
    asked: Result<(ClientId, ClientCommand), String>,
) -> HostResult {
    if !caller.data().in_call {
        return Ok(0);
    }
    let namespace = caller.data().function.namespace.clone();
    let done = match asked {
        Ok((client, order)) => {
            let order = clients.order(&namespace, client, order);
            slices::wait(&mut caller, order).await
        }
        Err(error) => Err(error),
    };
    Ok(success_or_log(&mut caller, function, done))
}

fn success_or_log(caller: &mut Caller<'_, Guest>, function: &str, done: Result<(), String>) -> u32 {
    match done {
        Ok(()) => 1,
        Err(error) => {
            warn(caller, &format!("{function}: {error}"));
            0
        }
    }
}

async fn send(
    mut caller: Caller<'_, Guest>,
    clients: Store,
    client: u32,
    client_len: u32,
    data: u32,
    data_len: u32,
) -> HostResult {
    let asked = parse_client(&mut caller, (client, client_len)).and_then(|client| {
        let frame = bytes(&mut caller, data, data_len, SOCKET_FRAME_MAX_BYTES)?;
        Ok((client, ClientCommand::Send(ByteBuf::from(frame))))
    });
    ordered(caller, clients, "ws_send", asked).await
}

/// Sends a binary frame, or a text one, which must be UTF-8.
async fn send_as(
    mut caller: Caller<'_, Guest>,
    clients: Store,
    client: u32,
    client_len: u32,
    data: u32,
    data_len: u32,
    binary: u32,
) -> HostResult {
    let binary = binary != 0;
    let asked = parse_client(&mut caller, (client, client_len)).and_then(|client| {
        let frame = bytes(&mut caller, data, data_len, SOCKET_FRAME_MAX_BYTES)?;
        if !binary && std::str::from_utf8(&frame).is_err() {
            return Err("a text frame must be UTF-8".into());
        }
        let frame = ByteBuf::from(frame);
        Ok((client, ClientCommand::SendAs { frame, binary }))
    });
    ordered(caller, clients, "ws_send_as", asked).await
}

async fn broadcast(
    mut caller: Caller<'_, Guest>,
    clients: Store,
    on: u32,
    on_len: u32,
    data: u32,
    data_len: u32,
) -> HostResult {
    if !caller.data().in_call {
        return Ok(0);
    }
    let asked = topic(&mut caller, (on, on_len)).and_then(|topic| {
        let frame = bytes(&mut caller, data, data_len, MESSAGE_MAX_BYTES)?;
        Ok((topic, frame))
    });
    let namespace = caller.data().function.namespace.clone();
    let done = match asked {
        Ok((topic, frame)) => {
            let sent = clients.broadcast(&namespace, topic, frame);
            slices::wait(&mut caller, sent).await
        }
        Err(error) => Err(error),
    };
    Ok(success_or_log(&mut caller, "ws_broadcast", done))
}

async fn bridge(
    mut caller: Caller<'_, Guest>,
    clients: Store,
    client: u32,
    client_len: u32,
    on: u32,
    on_len: u32,
) -> HostResult {
    let asked = parse_client(&mut caller, (client, client_len)).and_then(|client| {
        let topic = topic(&mut caller, (on, on_len))?;
        Ok((client, ClientCommand::Bridge(topic)))
    });
    ordered(caller, clients, "ws_pubsub_bridge", asked).await
}

async fn unbridge(
    mut caller: Caller<'_, Guest>,
    clients: Store,
    client: u32,
    client_len: u32,
    on: u32,
    on_len: u32,
) -> HostResult {
    let asked = parse_client(&mut caller, (client, client_len)).and_then(|client| {
        let topic = topic(&mut caller, (on, on_len))?;
        Ok((client, ClientCommand::Unbridge(topic)))
    });
    ordered(caller, clients, "ws_pubsub_unbridge", asked).await
}

#[expect(clippy::too_many_arguments, reason = "the signature is the guest's")]
async fn set(
    mut caller: Caller<'_, Guest>,
    clients: Store,
    on: u32,
    on_len: u32,
    key: u32,
    key_len: u32,
    payload: u32,
    payload_len: u32,
    lives_ms: i64,
) -> HostResult {
    let Some(key) = name(&mut caller, "ephemeral_state_set", key, key_len) else {
        return Ok(0);
    };
    let asked = parse_client(&mut caller, (0, 0)).and_then(|client| {
        let topic = topic(&mut caller, (on, on_len))?;
        let limit = EPHEMERAL_PAYLOAD_MAX_BYTES;
        let payload = ByteBuf::from(bytes(&mut caller, payload, payload_len, limit)?);
        let set = ClientCommand::Set {
            topic,
            key,
            payload,
            lives_ms,
        };
        Ok((client, set))
    });
    ordered(caller, clients, "ephemeral_state_set", asked).await
}

async fn clear(
    mut caller: Caller<'_, Guest>,
    clients: Store,
    on: u32,
    on_len: u32,
    key: u32,
    key_len: u32,
) -> HostResult {
    let Some(key) = name(&mut caller, "ephemeral_state_clear", key, key_len) else {
        return Ok(0);
    };
    // Without a client there is nothing to clear, which is what was wanted.
    if own_client(caller.data()).is_none() {
        return Ok(caller.data().in_call.into());
    }
    let asked = parse_client(&mut caller, (0, 0)).and_then(|client| {
        let topic = topic(&mut caller, (on, on_len))?;
        Ok((client, ClientCommand::Clear { topic, key }))
    });
    ordered(caller, clients, "ephemeral_state_clear", asked).await
}

async fn list(
    mut caller: Caller<'_, Guest>,
    clients: Store,
    on: u32,
    on_len: u32,
) -> Result<u64, wasmtime::Error> {
    if !caller.data().in_call {
        return Ok(0);
    }
    let namespace = caller.data().function.namespace.clone();
    let listed = match topic(&mut caller, (on, on_len)) {
        Ok(topic) => {
            let listed = clients.ephemeral(&namespace, &topic);
            slices::wait(&mut caller, listed).await
        }
        Err(error) => Err(error),
    };
    match listed {
        Ok(json) => give(&mut caller, &json).await,
        Err(error) => {
            warn(&mut caller, &format!("ephemeral_state_list: {error}"));
            Ok(0)
        }
    }
}

impl SocketClients for Clients {
    fn order<'a>(
        &'a self,
        namespace: &'a Namespace,
        client: ClientId,
        order: ClientCommand,
    ) -> BoxFuture<'a, Result<(), String>> {
        let ask = ClientRequest {
            namespace: namespace.clone(),
            client,
            order,
        };
        Box::pin(async move { self.0.ask(ask).await })
    }

    fn broadcast<'a>(
        &'a self,
        namespace: &'a Namespace,
        topic: Topic,
        frame: Bytes,
    ) -> BoxFuture<'a, Result<(), String>> {
        let message = Message {
            topic,
            data: frame,
            kind: MessageKind::Broadcast,
        };
        Box::pin(async move {
            if message.topic.is_reserved() {
                return Err(client_entries::RESERVED.into());
            }
            let admitted = self.0.quotas.await_broadcast(namespace.as_str()).await;
            admitted.map_err(|error| error.message)?;
            let published = self.0.cluster.pubsub().publish(namespace, vec![message]);
            published.await.map_err(|error| error.to_string())?;
            self.0.metering.add(namespace, Quantity::Messages, 1);
            Ok(())
        })
    }

    fn ephemeral<'a>(
        &'a self,
        namespace: &'a Namespace,
        topic: &'a Topic,
    ) -> BoxFuture<'a, Result<Vec<u8>, String>> {
        Box::pin(async move {
            let deadline = Instant::now() + LIVE_STATE_TIMEOUT;
            let map = self.0.map(namespace, MapKind::Ephemeral, topic, deadline);
            let map = map.await?;
            let listed = self.0.cluster.live().list(&map, LISTED_MAX, deadline).await;
            let listed = listed.map_err(|error| error.to_string())?;
            let now = Timestamp::now();
            let entries = listed.into_iter().map(|entry| {
                let ends = entry.ends.unwrap_or(now);
                json!({
                    "key": entry.name,
                    "client_id": entry.client.map(|client| client.to_string()),
                    "payload": events::payload(entry.value),
                    "expires_in_ms": ends.0.saturating_sub(now.0) / 1_000,
                })
            });
            let entries: Vec<_> = entries.collect();
            Ok(json!({ "entries": entries }).to_string().into_bytes())
        })
    }
}
