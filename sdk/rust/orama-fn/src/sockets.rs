//! WebSockets: connection handlers, sending frames, and ephemeral state.

use std::cell::RefCell;
use std::fmt;
use std::ops::ControlFlow;
use std::time::Duration;

use crate::base64;
use crate::cache::ttl_in;
use crate::host::{call, check_success, take_json, take_result};
use crate::{log_error, Json, Result};

/// A WebSocket connection of a function with `ws_persistent: true`. Each connection has its own instance.
///
/// ```no_run
/// use std::error::Error;
///
/// struct Echo(String);
///
/// impl orama_fn::Socket for Echo {
///     fn open(client: &str) -> Result<Self, String> {
///         Ok(Self(client.into()))
///     }
///     fn handle(&mut self, frame: Vec<u8>) -> Result<(), Box<dyn Error>> {
///         Ok(orama_fn::send(&self.0, frame)?)
///     }
/// }
/// orama_fn::socket!(Echo);
/// # fn main() {}
/// ```
///
/// Build the crate as a library: set `crate-type = ["cdylib"]` in Cargo.toml.
pub trait Socket: Sized + 'static {
    /// Handles a new connection. An error rejects the connection and is logged.
    fn open(client: &str) -> std::result::Result<Self, String>;
    /// Handles an incoming frame. An error is logged and the connection stays open; [`Close`] closes it.
    fn handle(&mut self, frame: Vec<u8>) -> std::result::Result<(), Box<dyn std::error::Error>> {
        match self.frame(frame) {
            ControlFlow::Continue(()) => Ok(()),
            ControlFlow::Break(()) => Err(Close.into()),
        }
    }
    /// An alternative to [`Self::handle`] without `?`: `Break` closes the connection. Implement one of the two.
    fn frame(&mut self, frame: Vec<u8>) -> ControlFlow<()> {
        let _ = frame;
        ControlFlow::Continue(())
    }
    /// Handles a closed connection. The reason is client_disconnect, server_shutdown, new_version, idle_timeout,
    /// rate_limited, handler_closed or handler_error.
    fn close(self, reason: &str) {
        let _ = reason;
    }
}

/// The error of [`Socket::handle`] that closes the connection: `return Err(Close.into())`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Close;

impl fmt::Display for Close {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the function closes the connection")
    }
}

impl std::error::Error for Close {}

/// Exports a [`Socket`] as the function's WebSocket handler.
#[macro_export]
macro_rules! socket {
    ($socket:ty) => {
        ::std::thread_local! {
            static CONNECTION: $crate::Connection<$socket> = $crate::Connection::new();
        }
        /// The platform calls this when a client connects.
        #[no_mangle]
        pub extern "C" fn ws_open(start: usize, length: usize) -> i32 {
            CONNECTION.with(|connection| connection.open(start, length))
        }
        /// The platform calls this for every frame.
        #[no_mangle]
        pub extern "C" fn ws_frame(start: usize, length: usize) -> i32 {
            CONNECTION.with(|connection| connection.frame(start, length))
        }
        /// The platform calls this when the connection closes.
        #[no_mangle]
        pub extern "C" fn ws_close(start: usize, length: usize) {
            CONNECTION.with(|connection| connection.close(start, length))
        }
    };
}

/// The state that [`socket!`](crate::socket) keeps between calls.
#[doc(hidden)]
pub struct Connection<S>(RefCell<Option<S>>);

impl<S: Socket> Default for Connection<S> {
    fn default() -> Self {
        Self::new()
    }
}

impl<S: Socket> Connection<S> {
    pub const fn new() -> Self {
        Self(RefCell::new(None))
    }

    pub fn open(&self, start: usize, length: usize) -> i32 {
        let event = Json::parse(&take_argument(start, length)).unwrap_or(Json::Null);
        let protocol = event["protocol"].as_str().unwrap_or_default();
        PROTOCOL.with(|current| current.replace(protocol.to_owned()));
        match S::open(event["client_id"].as_str().unwrap_or_default()) {
            Ok(socket) => {
                *self.0.borrow_mut() = Some(socket);
                0
            }
            Err(rejection) => {
                log_failure(&rejection);
                1
            }
        }
    }

    pub fn frame(&self, start: usize, length: usize) -> i32 {
        let frame = take_argument(start, length);
        let mut socket = self.0.borrow_mut();
        match socket.as_mut().map(|socket| socket.handle(frame)) {
            Some(Ok(())) => 0,
            Some(Err(error)) if !error.is::<Close>() => {
                log_failure(&error.to_string());
                0
            }
            _ => 1,
        }
    }

    pub fn close(&self, start: usize, length: usize) {
        let reason = take_argument(start, length);
        if let Some(socket) = self.0.borrow_mut().take() {
            socket.close(&String::from_utf8_lossy(&reason));
        }
    }
}

/// An event of a connection to a function with `ws_events: true`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SocketEvent {
    /// A client connects. An error rejects it.
    Open,
    /// A frame. An error is logged and the connection stays open; [`Close`] closes it.
    Frame(Vec<u8>),
    /// The connection has closed, for one of the reasons of [`Socket::close`].
    Close(String),
}

/// Passes each event of a function with `ws_events: true` to `handler`, with the client's ID. Each is an invocation, and
/// [`incoming`](crate::incoming) returns the connection's handshake. Other invocations get 400.
///
/// ```no_run
/// use orama_fn::{bridge, broadcast, SocketEvent};
///
/// orama_fn::serve_sockets(|client, event| match event {
///     SocketEvent::Open => Ok(bridge(client, "room")?),
///     SocketEvent::Frame(frame) => Ok(broadcast("room", frame)?),
///     SocketEvent::Close(_) => Ok(()),
/// });
/// ```
pub fn serve_sockets(
    mut handler: impl FnMut(&str, SocketEvent) -> std::result::Result<(), Box<dyn std::error::Error>>,
) {
    crate::serve(|input| -> std::result::Result<Vec<u8>, String> {
        let mut hello = Json::Null;
        let event = match call!(get_trigger()) {
            8 => {
                hello = Json::parse(&input).unwrap_or(Json::Null);
                SocketEvent::Open
            }
            9 => SocketEvent::Frame(input),
            10 => SocketEvent::Close(String::from_utf8_lossy(&input).into_owned()),
            _ => {
                let text =
                    "this function serves only WebSockets, and needs `ws_events: true` for that";
                return Err(crate::fail(400, text).into());
            }
        };
        PROTOCOL.set(hello["protocol"].as_str().unwrap_or_default().to_owned());
        let is_frame = matches!(event, SocketEvent::Frame(_));
        let keeps_open = match handler(&socket_client(), event) {
            Ok(()) => true,
            Err(error) if error.is::<Close>() => false,
            Err(error) => {
                log_failure(&error.to_string());
                is_frame
            }
        };
        crate::log_stdout();
        let status = if keeps_open { 101 } else { 204 };
        crate::set_response(status, &[], b"").map_err(|error| error.to_string())?;
        Ok(Vec::new())
    });
}

/// Logs the error of a handler. The platform counts it, unless the client is at fault.
fn log_failure(problem: &str) {
    if let (400..=499, _) = crate::error::exit_status(problem) {
        return log_error(problem);
    }
    call!(log_handler_failure(problem));
}

fn take_argument(start: usize, length: usize) -> Vec<u8> {
    take_result((start as u64) << 32 | length as u64)
}

/// The ID of the WebSocket client whose frame is being handled, or empty.
pub fn socket_client() -> String {
    String::from_utf8_lossy(&take_result(call!(get_ws_client_id()))).into_owned()
}

thread_local! {
    static PROTOCOL: RefCell<String> = const { RefCell::new(String::new()) };
}

/// The subprotocol negotiated from `ws_protocols` in function.yaml, or empty. With `ws_events`, only the open event
/// gets it.
pub fn socket_protocol() -> String {
    PROTOCOL.with(|current| current.borrow().clone())
}

/// Sends a frame to a WebSocket client on any node. The frame type, text or binary, matches the type that the
/// client has sent.
pub fn send(client: &str, frame: impl AsRef<[u8]>) -> Result<()> {
    let frame = frame.as_ref();
    check_success("send", call!(ws_send(client, frame)))
}

/// Like [`send`], but always sends a text frame.
pub fn send_text(client: &str, text: &str) -> Result<()> {
    check_success("send", call!(ws_send_as(client, text; 0)))
}

/// Like [`send`], but always sends a binary frame.
pub fn send_binary(client: &str, frame: impl AsRef<[u8]>) -> Result<()> {
    let frame = frame.as_ref();
    check_success("send", call!(ws_send_as(client, frame; 1)))
}

/// Sends a frame only to the clients that [`bridge`] has subscribed to the topic.
pub fn broadcast(topic: &str, frame: impl AsRef<[u8]>) -> Result<()> {
    let frame = frame.as_ref();
    check_success("broadcast", call!(ws_broadcast(topic, frame)))
}

/// Subscribes a WebSocket client to a topic.
pub fn bridge(client: &str, topic: &str) -> Result<()> {
    check_success("bridge", call!(ws_pubsub_bridge(client, topic)))
}

/// Unsubscribes a WebSocket client from a topic.
pub fn unbridge(client: &str, topic: &str) -> Result<()> {
    check_success("unbridge", call!(ws_pubsub_unbridge(client, topic)))
}

/// Unsubscribes all clients of an end user from a topic, on all nodes. An error means that a node has not confirmed it;
/// the others have done it.
pub fn unbridge_user(subject: &str, topic: &str) -> Result<()> {
    check_success("unbridge", call!(ws_pubsub_unbridge_user(subject, topic)))
}

/// Closes all function sockets of an end user with 1008, on all nodes. It fails like [`unbridge_user`].
pub fn disconnect_user(subject: &str) -> Result<()> {
    check_success("disconnect", call!(ws_disconnect_user(subject)))
}

/// Ephemeral state, such as presence, that a client shares on a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct State {
    /// The key of the entry.
    pub key: String,
    /// The ID of the client that owns the entry.
    pub client: String,
    /// The payload.
    pub payload: Vec<u8>,
    /// The remaining TTL.
    pub expires_in: Duration,
}

/// Shares ephemeral state of the current client with the topic's subscribers. It is removed when the client
/// disconnects or the TTL expires. `None` means one minute; the maximum is 30 minutes.
pub fn set_state(
    topic: &str,
    key: &str,
    payload: impl AsRef<[u8]>,
    ttl: Option<Duration>,
) -> Result<()> {
    let payload = payload.as_ref();
    let ttl = ttl_in(Duration::from_millis(1), ttl);
    let success = call!(ephemeral_state_set(topic, key, payload; ttl));
    check_success("set state", success)
}

/// Removes state that [`set_state`] has set. It does not affect the state of other clients.
pub fn clear_state(topic: &str, key: &str) -> Result<()> {
    check_success("clear state", call!(ephemeral_state_clear(topic, key)))
}

/// The current ephemeral state on a topic, by key. Subscribers are notified of every change.
pub fn states(topic: &str) -> Result<Vec<State>> {
    let response = take_json("states", call!(ephemeral_state_list(topic)))?;
    let text = |entry: &Json, name: &str| entry[name].as_str().unwrap_or_default().to_owned();
    let entries = response["entries"].items().iter();
    let state = |entry: &Json| State {
        key: text(entry, "key"),
        client: text(entry, "client_id"),
        payload: base64::decode(&text(entry, "payload")).unwrap_or_default(),
        expires_in: Duration::from_millis(entry["expires_in_ms"].as_i64().unwrap_or(0) as u64),
    };
    Ok(entries.map(state).collect())
}
