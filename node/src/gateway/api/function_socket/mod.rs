//! `/v1/functions/{function}/ws`: a function behind a WebSocket. Each frame is an invocation whose output is
//! sent back as a frame. With `ws_events` or `ws_persistent`, the function has open, frame and close handlers instead.

mod frames;
mod handlers;
mod session;

use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix_web::http::header::SEC_WEBSOCKET_PROTOCOL;
use actix_ws::{AggregatedMessage, CloseCode, CloseReason};
use bytes::Bytes;
use futures::{FutureExt, StreamExt, stream};
use orama_actors::Platform;
use orama_actors::invoke::{Share, SocketSession};
use orama_actors::sockets::{ClientConnection, DISCONNECTED};
use orama_proto::Namespace;
use orama_proto::function::KnownOptions;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{sleep, timeout};

use super::invoke::target;
use super::{Api, HttpResult, canary};
use crate::gateway::api::parameters::invoke::PUBSUB_DELIVERY;
use crate::gateway::background::Running;
use crate::gateway::path::FunctionRef;
use crate::gateway::pipeline::Call;
use crate::gateway::request_head::Purpose;
use crate::gateway::sockets::{MessageResult, Received, SocketCredential, close_reason};
use frames::to_frame;
use session::Session;

/// A client is disconnected when its frame queue stays full for this long.
const QUEUE_FULL_TIMEOUT: Duration = Duration::from_secs(30);
const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The minimum time between two checks of the function while the metadata changes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

const UNAVAILABLE: &str = "the function is no longer available to this client";

/// A data frame from the client.
struct ClientFrame {
    data: Bytes,
    binary: bool,
    /// The frame's reservation in the body memory budget.
    _share: Option<Share>,
}

impl Api {
    pub(super) async fn function_socket(&self, call: Call) -> HttpResult {
        let (name, requested) = target(&call)?;
        let namespace = self.platform.meta().bind(name);
        let platform = self.platform.clone();
        let function = self.admit(&call, &namespace, &requested).await?;
        let canary = platform.meta().canary(&namespace, &requested.name);
        let (is_chosen, counted) = match &canary {
            Some(canary) if requested.version.is_none() => canary::choose(&platform, &call, canary),
            _ => (false, None),
        };
        let function = canary.filter(|_| is_chosen).unwrap_or(function);
        let options = &function.spec.options;
        let handshake = if options.has_socket_handlers() {
            self.request_head(&call, Some(&function), Purpose::SocketHandlers)
        } else if call.principal.is_outsider_of(&namespace) {
            // Functions take input without a request for an event.
            self.request_head(&call, Some(&function), Purpose::Frame)
        } else {
            None
        };
        let delivery = call.get(&PUBSUB_DELIVERY)?;
        let is_stamped = delivery.as_deref() == Some("stamped");
        let instance = if options.ws_persistent {
            Some(
                self.sockets
                    .count_instance(SocketSession::admit(platform.invoker(), &namespace))?,
            )
        } else {
            None
        };
        let credential = SocketCredential::new(&platform, &namespace, &call);
        let limit = options.frame_max();
        let protocols: Vec<&str> = options.ws_protocols.iter().map(String::as_str).collect();
        let opened = self
            .sockets
            .open(&namespace, &call.request, call.body, limit, &protocols);
        let (response, socket) = opened.await?;
        let protocol = response
            .headers()
            .get(SEC_WEBSOCKET_PROTOCOL)
            .and_then(|name| name.to_str().ok().map(str::to_owned));
        let user = call
            .principal
            .end_user()
            .filter(|_| call.principal.namespace() == Some(&namespace));
        let client = Arc::new(platform.clients().connect(&namespace, user));
        let pinged = Rc::new(Notify::new());
        let session = Session {
            pinged: Rc::clone(&pinged),
            handshake,
            platform,
            namespace,
            requested,
            function: Arc::clone(&function),
            credential: Arc::clone(&credential),
            client: Arc::clone(&client),
            address: call.client,
            protocol,
            counted,
        };
        let health = self.health.clone();
        actix_web::rt::spawn(async move {
            let options = &function.spec.options;
            let (opening, opened) = oneshot::channel();
            let slot = socket.slot();
            let (queue, frames) = mpsc::channel(options.queue());
            let platform = session.platform.clone();
            let namespace = session.namespace.clone();
            let requested = session.requested.clone();
            // During shutdown, the socket's own cleanup gives up before a slow handler ends.
            let handling = Running::begin();
            let frame_task = actix_web::rt::spawn(async move {
                let _handling = handling;
                let _instance = instance;
                // This bounds the close handlers that wait.
                let _slot = session.function.spec.options.ws_events.then_some(slot);
                session
                    .handle_frames(frames, opening, || health.is_draining())
                    .await;
            });
            let outgoing =
                stream::unfold((), |()| async { Some((client.next_allowed().await, ())) });
            let outgoing = pin!(outgoing.map(|outgoing| to_frame(outgoing, is_stamped)));
            let revoked = pin!(async {
                tokio::select! {
                    reason = credential.until_invalid() => reason,
                    reason = until_disconnected(&client) => reason,
                    reason = until_access_revoked(&platform, &namespace, &requested, &credential) => reason,
                }
            });
            let bodies = platform.bodies().for_namespace(&namespace);
            let credential = &credential;
            // The closure owns the queue's sender. Dropping it closes the queue, after the remaining frames are
            // handled.
            let on_messages = async move |messages: Vec<Received>| {
                let mut result = MessageResult::default();
                for frame in messages.into_iter().filter_map(data_frame) {
                    if let Some(pong) = reply_to_ping(options, &frame.data) {
                        result.replies.push(pong);
                        pinged.notify_one();
                        continue;
                    }
                    match credential.handle_renewal(&frame.data).await {
                        Some(reply) => result.replies.push(reply),
                        None => result.close = enqueue(&queue, frame).await.err(),
                    }
                    if result.close.is_some() {
                        break;
                    }
                }
                result
            };
            let running = socket
                .flush_on_shutdown()
                .run(bodies, outgoing, on_messages, revoked);
            let ended = running.await;
            let cleanup = async {
                // The open handler must still find its client. Otherwise it would fail halfway, and get no close event.
                client.discard_frames();
                let _ = opened.await;
                // A join error means that the function's task has already ended.
                let _ = tokio::join!(Box::pin(client.leave()), frame_task);
            };
            ended.close(cleanup).await;
        });
        Ok(response)
    }
}

/// Waits until the client may no longer invoke the function. Checking each frame is not enough, because a client that
/// only listens to bridged topics sends none.
pub(super) async fn until_access_revoked(
    platform: &Platform,
    namespace: &Namespace,
    FunctionRef { name, version }: &FunctionRef,
    credential: &SocketCredential,
) -> CloseReason {
    let mut changes = platform.meta().changes();
    loop {
        let principal = credential.principal();
        let invocable = platform
            .invoker()
            .target(&principal, namespace, name, *version);
        // This node has seen the function, so a failed lookup cannot be caused by stale metadata.
        if invocable.await.is_err() {
            // Prefers the credential's close reason: deleting a namespace also deletes its functions, but has a
            // different close code.
            let revoked = Box::pin(credential.until_invalid()).now_or_never();
            return revoked.unwrap_or_else(|| close_reason(CloseCode::Policy, UNAVAILABLE));
        }
        sleep(CHECK_INTERVAL).await;
        if changes.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}

/// Ends the connection of a disconnected user who does not read up to the close frame.
async fn until_disconnected(client: &ClientConnection) -> CloseReason {
    client.disconnected().await;
    sleep(DISCONNECT_TIMEOUT).await;
    close_reason(CloseCode::Policy, DISCONNECTED)
}

fn reply_to_ping(options: &KnownOptions, frame: &[u8]) -> Option<Bytes> {
    options
        .ws_ping
        .as_ref()
        .filter(|ping| ping.as_bytes() == frame)?;
    options.ws_pong.clone().map(Bytes::from)
}

fn data_frame((message, share): Received) -> Option<ClientFrame> {
    let (data, binary) = match message {
        AggregatedMessage::Text(text) => (text.into_bytes(), false),
        AggregatedMessage::Binary(bytes) => (bytes, true),
        _ => return None,
    };
    Some(ClientFrame {
        data,
        binary,
        _share: share,
    })
}

/// Queues a frame for the function. While the queue is full, nothing more is read from the client. If it stays
/// full, this returns the reason for closing the connection.
async fn enqueue(queue: &mpsc::Sender<ClientFrame>, frame: ClientFrame) -> Result<(), CloseReason> {
    match timeout(QUEUE_FULL_TIMEOUT, queue.send(frame)).await {
        // If the queue is closed, the function has ended and has already sent its close reason.
        Ok(_) => Ok(()),
        Err(_) => Err(close_reason(CloseCode::Size, "queue full")),
    }
}
