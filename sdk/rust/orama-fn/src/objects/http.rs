//! HTTP requests to objects, and WebSocket upgrades.

use std::ops::Deref;

use super::messages::{self, Event, Message, Reply};
use super::{CallError, ObjectSocket, Stub};
use crate::descriptor::Operation;
use crate::durable::{non_empty, text};
use crate::host::{self, call, check_success};
use crate::{fail, object, Error, IncomingRequest, Json, Request, Response};

pub(super) const SWITCHING_PROTOCOLS: u16 = 101;

/// An end of a socket pair that this instance holds. Dropping it closes the socket.
#[derive(Debug)]
pub(super) struct SocketEnd(pub(super) u32);

impl SocketEnd {
    /// Returns the handle for a host function that takes the end.
    fn into_handle(self) -> u32 {
        std::mem::ManuallyDrop::new(self).0
    }
}

impl Drop for SocketEnd {
    fn drop(&mut self) {
        // SAFETY: it takes no pointer.
        unsafe { host::websocket_release(self.0) }
    }
}

/// An HTTP request to a Durable Object. It has the fields and methods of [`IncomingRequest`], where `client` is empty.
#[derive(Debug)]
pub struct ObjectRequest {
    /// The whole URL.
    pub url: String,
    /// The whole body, of up to 32 MiB.
    pub body: Vec<u8>,
    head: IncomingRequest,
    /// The end that a response with status 101 gives to the caller.
    socket: Option<SocketEnd>,
}

impl Deref for ObjectRequest {
    type Target = IncomingRequest;

    fn deref(&self) -> &IncomingRequest {
        &self.head
    }
}

impl ObjectRequest {
    pub(super) fn new(message: Message) -> Self {
        let url = text(&message.head["url"]);
        let (_, address) = url.split_once("://").unwrap_or_default();
        let (address, query) = address.split_once('?').unwrap_or((address, ""));
        let (host, path) = address.split_once('/').unwrap_or((address, ""));
        let head = IncomingRequest {
            method: text(&message.head["method"]),
            host: host.to_owned(),
            path: format!("/{path}"),
            query: query.to_owned(),
            headers: message.headers(),
            client: String::new(),
        };
        Self {
            url,
            body: message.payload,
            head,
            socket: None,
        }
    }

    /// Whether the request asks for a WebSocket.
    pub fn is_upgrade(&self) -> bool {
        is_upgrade(&self.head)
    }

    /// Accepts the request's WebSocket, with up to 10 tags of 256 bytes. The handler must then return
    /// `Response::new(101, "")`; otherwise the socket closes.
    pub fn accept(&mut self, tags: &[&str]) -> crate::Result<ObjectSocket> {
        let rejected = |problem: &str| Err(Error::invalid("accept", problem));
        if !self.is_upgrade() {
            return rejected(&fail(426, "expected a WebSocket upgrade").to_string());
        }
        if self.socket.is_some() {
            return rejected("the request has a socket already");
        }
        let handle = call!(websocket_pair());
        if handle == 0 {
            return Err(host::failure("accept"));
        }
        let client = SocketEnd(handle);
        let server = SocketEnd(handle + 1);
        let tags = Json::from(tags.to_vec()).to_string();
        // SAFETY: the platform reads the tags before it returns, and nothing else.
        let id = unsafe { host::durable_socket_accept(server.0, 1, tags.as_ptr(), tags.len()) };
        if id == 0 {
            return Err(host::failure("accept"));
        }
        server.into_handle();
        self.socket = Some(client);
        Ok(ObjectSocket(id))
    }

    /// Passes the request on to another object. If that accepts a WebSocket, returning its response connects the caller
    /// to it.
    pub fn forward(&mut self, stub: &mut Stub) -> Result<Response, CallError> {
        if self.socket.is_some() {
            return Err(CallError::local("the request has a socket already"));
        }
        let (response, socket) = stub.exchange(&self.head, &self.url, &self.body)?;
        self.socket = socket;
        Ok(response)
    }
}

fn is_upgrade(head: &IncomingRequest) -> bool {
    let protocol = head.header("upgrade");
    protocol.is_some_and(|protocol| protocol.eq_ignore_ascii_case("websocket"))
}

pub(super) fn serve(
    event: &Event<'_>,
    mut message: Message,
    handler: impl FnOnce(&mut ObjectRequest) -> Result<Response, String>,
) -> Result<Reply, String> {
    let mut received = Ok(());
    if event.has_body {
        // SAFETY: it takes no pointer.
        let body = Operation::new(unsafe { host::durable_body_start(event.number) });
        received = messages::read_body(&mut body.map_err(|error| error.to_string())?)
            .map(|body| message.payload = body)
            .map_err(String::from);
    }
    let mut request = ObjectRequest::new(message);
    let mut response = received
        .and_then(|()| handler(&mut request))
        .or_else(failure_response)?;
    let socket = match (response.status, request.socket.take()) {
        (SWITCHING_PROTOCOLS, Some(socket)) => Some(socket),
        (200..=599, _) => None,
        _ => return Err("the status must be from 200 to 599, or 101 after `accept`".into()),
    };
    if socket.is_some() || request.method == "HEAD" {
        response.body.clear();
    }
    let head = object! { "type": "response", "status": response.status, "statusText": "" };
    Ok(Reply {
        message: messages::write_http(&head, &response.headers, &response.body)?,
        socket: socket.map(SocketEnd::into_handle),
    })
}

/// Converts an error from [`fail`], and passes on any other.
fn failure_response(problem: String) -> Result<Response, String> {
    let (code, line) = crate::error::exit_status(&problem);
    let Ok(status @ 400..) = u16::try_from(code) else {
        return Err(problem);
    };
    let mut response = Response::new(status, line);
    let content_type = ("Content-Type".into(), "text/plain; charset=utf-8".into());
    response.headers.push(content_type);
    Ok(response)
}

impl Stub {
    /// Sends a request to the object's `fetch` handler, and waits for the whole response of up to 32 MiB. The URL may be
    /// a path. Redirects are not followed.
    pub fn fetch(&mut self, request: Request<'_>) -> Result<Response, CallError> {
        let owned = |&(name, value): &(&str, &str)| (name.to_owned(), value.to_owned());
        let method = non_empty(request.method).unwrap_or("GET");
        let head = IncomingRequest {
            method: method.to_ascii_uppercase(),
            headers: request.headers.iter().map(owned).collect(),
            ..IncomingRequest::default()
        };
        if is_upgrade(&head) {
            let problem = "Rust cannot be the client of a WebSocket: use `forward`";
            return Err(CallError::local(problem));
        }
        let url = match request.url.strip_prefix('/') {
            None if request.url.contains("://") => request.url.to_owned(),
            path => format!("http://object/{}", path.unwrap_or(request.url)),
        };
        let (response, _) = self.exchange(&head, &url, request.body)?;
        Ok(response)
    }

    /// Passes the HTTP request that invoked the function to the object, with this body, and sends the object's response
    /// to the client. If the object accepts a WebSocket, the client is connected to it and the function can end.
    pub fn forward(&mut self, body: impl AsRef<[u8]>) -> Result<(), CallError> {
        let head = crate::incoming()
            .ok_or_else(|| CallError::local("the function was not invoked by an HTTP request"))?;
        if body.as_ref().len() >= messages::MESSAGE_MAX_BYTES {
            return Err(CallError::local(messages::body_too_large()));
        }
        let (response, socket) = self.exchange(&head, &incoming_url(&head), body.as_ref())?;
        let Some(socket) = socket else {
            let headers: Vec<_> = response
                .headers
                .iter()
                .map(|(name, value)| (&**name, &**value))
                .collect();
            crate::set_response(response.status, &headers, &response.body)?;
            return Ok(());
        };
        let headers = messages::header_lists(&response.headers).to_string();
        // SAFETY: the platform reads the headers before it returns, and nothing else.
        let success = unsafe { host::websocket_respond(socket.0, headers.as_ptr(), headers.len()) };
        check_success("forward", success)?;
        socket.into_handle();
        Ok(())
    }

    fn exchange(
        &mut self,
        head: &IncomingRequest,
        url: &str,
        body: &[u8],
    ) -> Result<(Response, Option<SocketEnd>), CallError> {
        let line = object! { "type": "request", "method": &head.method, "url": url };
        let message = messages::write_http(&line, &head.headers, body).map_err(CallError::local)?;
        let (reply, socket) = self.send("fetch", &message, is_upgrade(head))?;
        let status = reply.head["status"].as_i64().unwrap_or_default();
        let response = Response {
            status: status.try_into().unwrap_or_default(),
            headers: reply.headers(),
            body: reply.payload,
        };
        Ok((response, socket))
    }
}

/// The URL that a function in JavaScript would see.
fn incoming_url(head: &IncomingRequest) -> String {
    let scheme = match head.header("x-forwarded-proto") {
        Some("https") => "https",
        _ => "http",
    };
    let host = non_empty(&head.host).unwrap_or("function");
    let separator = if head.query.is_empty() { "" } else { "?" };
    format!("{scheme}://{host}{}{separator}{}", head.path, head.query)
}
