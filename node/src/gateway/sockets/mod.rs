//! The common part of all WebSockets. A handler provides a stream of outgoing frames, and a callback for the client's
//! messages. The stream is polled only when earlier frames have been sent, so a slow client causes backpressure.

mod backlog;
mod messages;
mod metrics;
mod pump;
mod restart_pacer;
mod socket_credential;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use actix_web::dev::Payload;
use actix_web::http::header::SEC_WEBSOCKET_PROTOCOL;
use actix_web::{FromRequest, HttpRequest, HttpResponse, web};
use actix_ws::{AggregatedMessage, CloseCode, CloseReason, Closed, Item, Message, Session};
use bytes::Bytes;
use futures::{FutureExt, SinkExt, Stream, StreamExt};
use orama_actors::invoke::Bodies;
use orama_actors::runtime::ConnectionLimit;
use orama_actors::tenant_limit::{Full, Permit, TenantLimit};
use orama_cluster::Resync;
use orama_proto::limits::KIB;
use orama_proto::{ApiError, Namespace};
use prometheus::Registry;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, timeout};

use super::background::Running;
use super::connection::{ActiveRequest, backlog};
use messages::Messages;
use metrics::{InstancePermit, Metrics};
use pump::Pumps;
use socket_credential::expired;

pub(super) use backlog::Backlog;
pub(crate) use messages::Received;
pub(crate) use pump::SocketRules;
pub(crate) use socket_credential::SocketCredential;

/// The pause before the first frame, because clients begin to listen a moment after the socket is open and lose
/// earlier frames.
const FIRST_FRAME_DELAY: Duration = Duration::from_millis(10);
/// How often a ping is sent.
const PING_INTERVAL: Duration = Duration::from_secs(30);
/// A client that sends nothing for this long, not even a pong, is disconnected.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(75);
/// The maximum number of frames sent without yielding, and of client messages handled in one batch.
const BATCH_MAX: usize = 32;
/// The connection copies the frames that it is given into a buffer, which no budget covers. Fragments keep that small.
const FRAGMENT_BYTES: usize = 64 * KIB;
/// The timeout of sending the last frame.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// All WebSockets of a gateway.
pub struct Sockets {
    stopping: watch::Sender<bool>,
    /// How long a stopping node waits for its connections.
    drain_timeout: Duration,
    pub(super) slots: Arc<TenantLimit>,
    resync: Arc<Resync>,
    metrics: Metrics,
    pumps: Pumps,
}

/// An open socket.
pub(crate) struct Socket {
    session: Session,
    messages: Messages,
    stopping: watch::Receiver<bool>,
    drain_timeout: Duration,
    /// How long frames are still sent when the node stops.
    flush_timeout: Duration,
    _permit: Arc<Permit>,
    /// Marks the connection as being in use.
    _active_request: ActiveRequest,
    /// The cleanup comes after the connection has closed.
    _running: Running,
}

/// The reason to send in the close frame.
pub(crate) type Reason = Option<CloseReason>;

/// A frame for the client.
#[derive(Debug)]
pub(crate) enum Frame {
    /// A text frame if the bytes are UTF-8, else a binary one.
    Data(Bytes),
    Binary(Bytes),
    /// A message of more than [`FRAGMENT_BYTES`].
    Large {
        data: Bytes,
        is_text: bool,
    },
    /// The last frame.
    Close(CloseReason),
}

/// The response to messages of a client.
#[derive(Debug, Default)]
pub(crate) struct MessageResult {
    /// Text frames for the client.
    pub(crate) replies: Vec<Bytes>,
    /// Set when the connection is to be closed.
    pub(crate) close: Option<CloseReason>,
}

/// A socket that has stopped running and must still be closed.
pub(crate) struct EndedSocket {
    session: Session,
    reason: Reason,
    /// Whether the client has sent its close frame.
    client_closed: bool,
    stopping: bool,
    _permit: Arc<Permit>,
    active_request: ActiveRequest,
    _running: Running,
}

impl EndedSocket {
    /// Closes the connection, and runs `cleanup`, which does not need the client. During shutdown `cleanup` runs first,
    /// with a timeout, because the client then reconnects to another node at once.
    pub(crate) async fn close(self, cleanup: impl Future<Output = ()>) {
        self.active_request.closing(self.client_closed);
        // Errors are ignored: they mean that the connection is already closed.
        let send_close = timeout(CLOSE_TIMEOUT, self.session.close(self.reason));
        if self.stopping {
            let _ = timeout(CLOSE_TIMEOUT, cleanup).await;
            let _ = send_close.await;
            return;
        }
        let send_close = async {
            let _ = send_close.await;
            drop((self._permit, self.active_request));
        };
        tokio::join!(send_close, cleanup);
    }
}

impl Sockets {
    /// Creates the socket limits and registers their metrics. `connections` is the gateway's connection limit,
    /// and `drain_timeout` is the shutdown timeout.
    pub(crate) fn register(
        connections: usize,
        drain_timeout: Duration,
        resync: Arc<Resync>,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        // A quarter of the connections is reserved for plain HTTP requests.
        let sockets = (connections / 4 * 3).max(1);
        let slots = TenantLimit::register("websockets", sockets, (sockets / 2).max(1), registry)?;
        let metrics = Metrics::register(registry)?;
        slots.report_use(metrics.open.clone());
        slots.report_rejections(Full::LABELS.map(|it| metrics.rejected.with_label_values(&[it])));
        Ok(Self {
            stopping: watch::Sender::new(false),
            drain_timeout,
            slots,
            resync,
            metrics,
            pumps: Pumps::register(registry)?,
        })
    }

    /// Counts the admission or rejection of an instance that is dedicated to one client.
    pub(crate) fn count_instance(
        &self,
        admitted: Result<Permit, ConnectionLimit>,
    ) -> Result<InstancePermit, ApiError> {
        let permit = admitted.inspect_err(|limit| {
            let scope = Full::LABELS[limit.scope() as usize];
            self.metrics
                .instances_rejected
                .with_label_values(&[scope])
                .inc();
        })?;
        self.metrics.instances.inc();
        Ok(InstancePermit {
            _permit: permit,
            gauge: self.metrics.instances.clone(),
        })
    }

    /// Accepts a WebSocket upgrade. Incoming messages may have at most `limit` bytes. The response selects the first
    /// subprotocol that the client offers and `protocols` contains, because browsers close the connection if none is
    /// selected.
    ///
    /// # Errors
    /// 400 when the request is not a WebSocket upgrade, 429 and 503 when there are too many sockets.
    pub(crate) async fn open(
        &self,
        namespace: &Namespace,
        request: &HttpRequest,
        body: Payload,
        limit: usize,
        protocols: &[&str],
    ) -> Result<(HttpResponse, Socket), ApiError> {
        // actix-ws gets an empty payload, because `Messages` reads the real one.
        let empty = web::Payload::from_request(request, &mut Payload::None).await;
        let opened =
            empty.and_then(|empty| actix_ws::handle_with_protocols(request, empty, protocols));
        let (response, session, _) = opened
            .map_err(|error| ApiError::validation(format!("this is a WebSocket: {error}")))?;
        let at_limit = |full: Full| {
            full.error(format!(
                "{full} is at its limit of WebSockets, which grows with --max-connections"
            ))
        };
        let socket = Socket {
            session,
            messages: Messages::new(
                backlog(request).watch(body),
                limit,
                Arc::clone(&self.resync),
            ),
            stopping: self.stopping.subscribe(),
            drain_timeout: self.drain_timeout,
            flush_timeout: Duration::ZERO,
            _permit: Arc::new(self.slots.try_acquire(namespace).map_err(at_limit)?),
            _active_request: ActiveRequest::begin(request),
            _running: Running::begin(),
        };
        Ok((response, socket))
    }

    /// Closes all current and future sockets for shutdown. Clients then connect to another node.
    pub fn close(&self) {
        self.stopping.send_replace(true);
    }
}

impl Socket {
    /// The socket's place in the limit of WebSockets, for work that outlasts it.
    pub(crate) fn slot(&self) -> Arc<Permit> {
        Arc::clone(&self._permit)
    }

    /// Keeps sending frames during shutdown, within the drain timeout, because they are responses to the client's
    /// earlier messages.
    pub(crate) fn flush_on_shutdown(mut self) -> Self {
        self.flush_timeout = self.drain_timeout.saturating_sub(CLOSE_TIMEOUT);
        self
    }

    /// Sends `frames` as they come, and passes the client's messages to `on_messages` in order, several at once if
    /// they arrived together. Large messages reserve memory from `bodies`. Returns when the connection closes, `frames`
    /// ends, `until` resolves, or the node stops.
    pub(crate) async fn run(
        self,
        bodies: Bodies<'_>,
        frames: impl Stream<Item = Frame>,
        on_messages: impl AsyncFnMut(Vec<Received>) -> MessageResult,
        until: impl Future<Output = CloseReason>,
    ) -> EndedSocket {
        let Self {
            session,
            messages,
            mut stopping,
            drain_timeout: _,
            flush_timeout,
            _permit,
            _active_request,
            _running,
        } = self;
        let client_closed = Cell::new(false);
        let mut writing = pin!(write(session.clone(), frames));
        let ended = {
            let mut read = pin!(read(
                session.clone(),
                messages.received(bodies),
                on_messages,
                &client_closed
            ));
            // Reading and writing run concurrently, because a client that does not read may still send.
            tokio::select! {
                reason = &mut writing => {
                    if reason.is_none() {
                        // The client has disconnected. Messages that it sent earlier are still handled.
                        let _ = timeout(CLOSE_TIMEOUT, &mut read).await;
                    }
                    Some(reason)
                }
                reason = &mut read => Some(reason),
                reason = until => Some(Some(reason)),
                _ = stopping.wait_for(|stopping| *stopping) => None,
            }
        };
        let stopping = ended.is_none();
        let reason = match ended {
            Some(reason) => reason,
            // `on_messages` has been dropped, so the handler knows that no more messages will come.
            None => match timeout(flush_timeout, writing).await {
                Ok(reason) => reason,
                Err(_) => Some(shutting_down()),
            },
        };
        EndedSocket {
            session,
            reason,
            client_closed: client_closed.get(),
            stopping,
            _permit,
            active_request: _active_request,
            _running,
        }
    }
}

/// Opens a socket only to close it with the code for an expired credential, because browsers hide the status of a
/// rejected upgrade from scripts. `None` when the request is not a WebSocket upgrade.
pub(crate) async fn reject_expired(
    request: &HttpRequest,
    mut frames: Payload,
) -> Option<HttpResponse> {
    let empty = web::Payload::from_request(request, &mut Payload::None).await;
    // Accepts any offered subprotocol. Otherwise a browser would disconnect before reading the close frame.
    let offered = request
        .headers()
        .get(SEC_WEBSOCKET_PROTOCOL)
        .and_then(|names| names.to_str().ok())
        .unwrap_or("");
    let protocols: Vec<&str> = offered.split(',').map(str::trim).collect();
    let opened = actix_ws::handle_with_protocols(request, empty.ok()?, &protocols);
    let (response, session, _) = opened.ok()?;
    let active_request = ActiveRequest::begin(request);
    actix_web::rt::spawn(async move {
        let discard_frames = async { while let Some(Ok(_)) = frames.next().await {} };
        let _ = timeout(FIRST_FRAME_DELAY, discard_frames).await;
        active_request.closing(false);
        // Errors are ignored: they mean that the connection is already closed.
        let _ = timeout(CLOSE_TIMEOUT, session.close(Some(expired()))).await;
    });
    Some(response)
}

/// A close reason with a text.
pub(crate) fn close_reason(code: CloseCode, text: &str) -> CloseReason {
    let description = (!text.is_empty()).then(|| text.to_owned());
    CloseReason { code, description }
}

fn shutting_down() -> CloseReason {
    close_reason(CloseCode::Restart, "the node is shutting down")
}

/// Sends frames until the stream ends. Returns the close reason.
async fn write(session: Session, frames: impl Stream<Item = Frame>) -> Reason {
    // A closed connection needs no close reason.
    send_all(session, frames).await.unwrap_or(None)
}

async fn send_all(
    mut session: Session,
    frames: impl Stream<Item = Frame>,
) -> Result<Reason, Closed> {
    sleep(FIRST_FRAME_DELAY).await;
    let mut frames = pin!(frames);
    let mut pings = interval_at(Instant::now() + PING_INTERVAL, PING_INTERVAL);
    pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let mut next = tokio::select! {
            _ = pings.tick() => {
                session.ping(b"").await?;
                continue;
            }
            frame = frames.next() => frame,
        };
        // Frames that are already ready are sent without checking the ping timer, up to one batch.
        let mut sent = 0;
        loop {
            match next {
                Some(Frame::Data(data)) => send(&mut session, data).await?,
                Some(Frame::Binary(data)) => session.feed(Message::Binary(data)).await?,
                Some(Frame::Large { data, is_text }) => {
                    // Boxed, so that idle sockets do not hold memory for this future.
                    Box::pin(send_fragments(&mut session, data, is_text)).await?;
                }
                Some(Frame::Close(reason)) => return Ok(Some(reason)),
                None => return Ok(Some(close_reason(CloseCode::Normal, ""))),
            }
            sent += 1;
            if sent == BATCH_MAX {
                break;
            }
            match frames.next().now_or_never() {
                Some(ready) => next = ready,
                None => break,
            }
        }
    }
}

async fn send(session: &mut Session, data: Bytes) -> Result<(), Closed> {
    let message = match data.clone().try_into() {
        Ok(text) => Message::Text(text),
        Err(_) => Message::Binary(data),
    };
    session.feed(message).await
}

async fn send_fragments(
    session: &mut Session,
    mut data: Bytes,
    is_text: bool,
) -> Result<(), Closed> {
    let first = data.split_to(FRAGMENT_BYTES.min(data.len()));
    let first = if is_text {
        Item::FirstText(first)
    } else {
        Item::FirstBinary(first)
    };
    session.feed(Message::Continuation(first)).await?;
    while data.len() > FRAGMENT_BYTES {
        let next = Item::Continue(data.split_to(FRAGMENT_BYTES));
        session.feed(Message::Continuation(next)).await?;
    }
    session.feed(Message::Continuation(Item::Last(data))).await
}

/// Passes the client's messages to `on_messages`, and returns the close reason. Sets `client_closed` if the client
/// sends a close frame.
async fn read(
    mut session: Session,
    messages: impl Stream<Item = Result<Received, CloseReason>>,
    mut on_messages: impl AsyncFnMut(Vec<Received>) -> MessageResult,
    client_closed: &Cell<bool>,
) -> Reason {
    let mut messages = pin!(messages.ready_chunks(BATCH_MAX));
    loop {
        let Ok(batch) = timeout(SILENCE_TIMEOUT, messages.next()).await else {
            return Some(close_reason(
                CloseCode::Away,
                "the client did not respond to a ping",
            ));
        };
        let mut data_messages = Vec::new();
        let mut close_with = None;
        for message in batch? {
            match message {
                Ok((AggregatedMessage::Ping(bytes), _)) => drop(session.pong(&bytes).await),
                Ok((AggregatedMessage::Pong(_), _)) => {}
                Ok((AggregatedMessage::Close(reason), _)) => {
                    client_closed.set(true);
                    close_with = Some(reason);
                }
                Ok(message) => data_messages.push(message),
                Err(reason) => close_with = Some(Some(reason)),
            }
            if close_with.is_some() {
                break;
            }
        }
        if !data_messages.is_empty() {
            let MessageResult { replies, close } = on_messages(data_messages).await;
            for text in replies {
                // Send errors are ignored, because a disconnected client's remaining messages must still be handled.
                let _ = send(&mut session, text).await;
            }
            if close.is_some() {
                return close;
            }
        }
        if let Some(reason) = close_with {
            return reason;
        }
    }
}
