//! Wraps a client's connection to add what actix-http lacks: a write timeout, a longer lingering close after an
//! unfinished upload, the reason for rejecting an unreadable request, and closing the TCP connection after a WebSocket's
//! close handshake. Without the latter, each side would wait for the other (RFC 6455, section 7.1.1).

use std::cell::{Cell, OnceCell};
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use actix_web::HttpRequest;
use actix_web::dev::{Extensions, Payload};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

use super::body::{DRAIN_IDLE_TIMEOUT, DRAIN_MAX_BYTES, DRAIN_TIMEOUT};
use super::sockets::Backlog;
use super::traffic::Traffic;
use super::unreadable_request;

/// A client that stops reading its response is disconnected after one to two times this duration.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

/// A TCP stream, with or without TLS.
pub(super) trait Socket: AsyncRead + AsyncWrite + Unpin {}
impl<S: AsyncRead + AsyncWrite + Unpin> Socket for S {}

/// Marks a TLS connection.
pub(super) struct Encrypted;

/// A socket and the state of its requests.
pub(super) struct Connection<S = Box<dyn Socket>> {
    socket: S,
    requests: Rc<Requests>,
    /// How many bytes the client has read.
    bytes_written: u64,
    write_stall: StallTimer,
    linger: Option<Box<Linger>>,
    /// How much of the response to an unreadable request has been written.
    explained: usize,
}

/// Counts the requests of a connection whose heads have been parsed.
#[derive(Default)]
struct Requests {
    in_flight: Cell<u64>,
    /// Set when a WebSocket on this connection starts its close handshake.
    handshake: Cell<Option<CloseHandshake>>,
    /// Set by a WebSocket upgrade.
    backlog: OnceCell<Rc<Backlog>>,
    traffic: Traffic,
    /// Whether the client may still be sending a streamed body.
    is_uploading: Cell<bool>,
    /// actix closes the connection after a response while its unfinished payload exists. Otherwise it would read the
    /// rest of a chunked body, without any limit.
    abandoned_body: Cell<Option<Payload>>,
}

/// Marks a connection whose client is sending a streamed body.
pub(super) struct UnfinishedBody(Option<Rc<Requests>>);

impl UnfinishedBody {
    pub(super) fn of(request: &HttpRequest) -> Self {
        let requests = request.conn_data::<Rc<Requests>>().cloned();
        if let Some(requests) = &requests {
            requests.is_uploading.set(true);
        }
        Self(requests)
    }

    /// All of the body has arrived.
    pub(super) fn end(self) {
        if let Some(requests) = self.0 {
            requests.is_uploading.set(false);
        }
    }

    /// No more of the body is read.
    pub(super) fn abandon(self, payload: Payload) {
        if let Some(requests) = self.0 {
            requests.abandoned_body.set(Some(payload));
        }
    }
}

/// Discards what a client still sends after its response. Closing the socket would reset the connection, and a client
/// that sends its whole body before it reads would never see the response.
struct Linger {
    started: Instant,
    discarded: usize,
    idle: StallTimer,
}

impl Linger {
    fn new() -> Box<Self> {
        Box::new(Self {
            started: Instant::now(),
            discarded: 0,
            idle: StallTimer::new(DRAIN_IDLE_TIMEOUT),
        })
    }

    #[cold]
    fn poll(&mut self, socket: &mut (impl AsyncRead + Unpin), cx: &mut Context<'_>) -> Poll<()> {
        let mut bytes = [0; 8192];
        while self.discarded < DRAIN_MAX_BYTES && self.started.elapsed() < DRAIN_TIMEOUT {
            let mut buffer = ReadBuf::new(&mut bytes);
            match Pin::new(&mut *socket).poll_read(cx, &mut buffer) {
                Poll::Ready(Ok(())) if !buffer.filled().is_empty() => {
                    self.discarded += buffer.filled().len();
                }
                Poll::Pending if !self.idle.is_stalled(cx, self.discarded as u64) => {
                    return Poll::Pending;
                }
                _ => break,
            }
        }
        Poll::Ready(())
    }
}

/// The traffic of a request's connection.
pub(super) fn traffic(request: &HttpRequest) -> Option<&Traffic> {
    Some(&request.conn_data::<Rc<Requests>>()?.traffic)
}

/// The unread messages of the WebSocket on a request's connection.
pub(super) fn backlog(request: &HttpRequest) -> Rc<Backlog> {
    let requests = request.conn_data::<Rc<Requests>>();
    requests.map_or_else(Rc::default, |it| {
        Rc::clone(it.backlog.get_or_init(Rc::default))
    })
}

/// The progress of a WebSocket's close handshake.
#[derive(Debug, Clone, Copy)]
struct CloseHandshake {
    sent: bool,
    received: bool,
}

/// Counts a request as in flight until dropped.
pub(super) struct ActiveRequest(Option<Rc<Requests>>);

impl<S> Connection<S> {
    pub(super) fn new(socket: S) -> Self {
        Self::with_timeout(socket, WRITE_TIMEOUT)
    }

    fn with_timeout(socket: S, write_timeout: Duration) -> Self {
        Self {
            socket,
            requests: Rc::default(),
            bytes_written: 0,
            write_stall: StallTimer::new(write_timeout),
            linger: None,
            explained: 0,
        }
    }

    /// Stores the request counter in the connection's data, where each request can update it.
    pub(super) fn attach(&self, data: &mut Extensions, is_tls: bool) {
        data.insert(Rc::clone(&self.requests));
        if is_tls {
            data.insert(Encrypted);
        }
    }

    fn ignores_write_error(&self, cx: &mut Context<'_>) -> bool {
        self.requests
            .backlog
            .get()
            .is_some_and(|it| it.outlasts_client(cx))
    }

    /// Waits for the client to read, until the write timeout.
    fn blocked<T>(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<T>> {
        if !self.write_stall.is_stalled(cx, self.bytes_written) {
            return Poll::Pending;
        }
        let text = "the client is not reading the response";
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, text)))
    }
}

impl ActiveRequest {
    pub(super) fn begin(request: &HttpRequest) -> Self {
        // Tests make requests that have no connection.
        let requests = request.conn_data::<Rc<Requests>>().cloned();
        if let Some(requests) = &requests {
            // A WebSocket calls this again while its upgrade request is in flight. That is not a new request.
            if requests.in_flight.get() == 0 {
                requests.traffic.request_begins();
            }
            requests.in_flight.set(requests.in_flight.get() + 1);
        }
        Self(requests)
    }

    /// Records that a WebSocket close frame is about to be sent. The connection ends once the client's close frame has
    /// also been received.
    pub(super) fn closing(&self, received: bool) {
        if let Some(requests) = &self.0 {
            let sent = false;
            requests
                .handshake
                .set(Some(CloseHandshake { sent, received }));
        }
    }
}

/// Whether WebSocket bytes end with a close frame, which is always the last frame. Client frames are masked.
fn ends_with_close_frame(bytes: &[u8], masked: bool) -> bool {
    let (mask_bit, mask_len) = if masked { (0x80, 4) } else { (0, 0) };
    (0..=125).any(|payload_len| {
        let start = bytes
            .len()
            .checked_sub(2 + mask_len + usize::from(payload_len));
        start.is_some_and(|start| bytes[start..].starts_with(&[0x88, mask_bit | payload_len]))
    })
}

impl Drop for ActiveRequest {
    fn drop(&mut self) {
        if let Some(requests) = &self.0 {
            requests.in_flight.set(requests.in_flight.get() - 1);
            requests.traffic.request_ends();
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Connection<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        let handshake = this.requests.handshake.get();
        if handshake.is_some_and(|handshake| handshake.sent && handshake.received) {
            return Poll::Ready(Ok(()));
        }
        let before = buffer.filled().len();
        let read = Pin::new(&mut this.socket).poll_read(cx, buffer);
        if let Some(mut handshake) = handshake
            && ends_with_close_frame(&buffer.filled()[before..], true)
        {
            handshake.received = true;
            this.requests.handshake.set(Some(handshake));
        }
        if read.is_ready() {
            let received = buffer.filled().len() - before;
            let in_request = this.requests.in_flight.get() > 0;
            this.requests.traffic.received(received, in_request);
            if let Some(backlog) = this.requests.backlog.get() {
                if received > 0 {
                    backlog.note_received();
                } else {
                    // An error becomes the end of the stream, at which actix still passes its buffer on.
                    return backlog.poll_drained(cx).map(Ok);
                }
            }
        }
        read
    }
}

impl<S: Socket> Connection<S> {
    #[cold]
    fn explain_rejection(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let response = unreadable_request::response();
        while let Some(rest @ [_, ..]) = response.as_bytes().get(self.explained..) {
            match Pin::new(&mut self.socket).poll_write(cx, rest)? {
                Poll::Ready(0) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                Poll::Ready(written) => self.explained += written,
                Poll::Pending => return self.blocked(cx),
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: Socket> AsyncWrite for Connection<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = &mut *self;
        if this.requests.in_flight.get() == 0 && unreadable_request::is_bare_rejection(bytes) {
            return this.explain_rejection(cx).map_ok(|()| bytes.len());
        }
        match Pin::new(&mut this.socket).poll_write(cx, bytes) {
            Poll::Pending => this.blocked(cx),
            Poll::Ready(Err(_)) if this.ignores_write_error(cx) => Poll::Ready(Ok(bytes.len())),
            written => {
                let written = ready!(written)?;
                this.bytes_written += written as u64;
                this.requests.traffic.sent(written);
                if let Some(mut handshake) = this.requests.handshake.get()
                    && ends_with_close_frame(&bytes[..written], false)
                {
                    handshake.sent = true;
                    this.requests.handshake.set(Some(handshake));
                }
                Poll::Ready(Ok(written))
            }
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // TLS buffers the end of a response.
        match Pin::new(&mut self.socket).poll_flush(cx) {
            Poll::Pending => self.blocked(cx),
            Poll::Ready(Err(_)) if self.ignores_write_error(cx) => Poll::Ready(Ok(())),
            flushed => flushed,
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if this.linger.is_none() {
            ready!(Pin::new(&mut this.socket).poll_shutdown(cx))?;
            // A request that is still in flight is dropped with the connection, which must not be delayed.
            if !this.requests.is_uploading.get() || this.requests.in_flight.get() > 0 {
                return Poll::Ready(Ok(()));
            }
        }
        let linger = this.linger.get_or_insert_with(Linger::new);
        linger.poll(&mut this.socket, cx).map(Ok)
    }
}

/// Detects that a counter does not change.
struct StallTimer {
    limit: Duration,
    /// Created on first use and reset only when it fires, so that it costs little on a busy connection.
    timer: Option<Pin<Box<Sleep>>>,
    /// The counter when the timer was set.
    last_value: u64,
}

impl StallTimer {
    fn new(limit: Duration) -> Self {
        Self {
            limit,
            timer: None,
            last_value: 0,
        }
    }

    /// Whether the counter `value` has not changed for at least the timeout. Otherwise this
    /// schedules a wake-up for the next check.
    fn is_stalled(&mut self, cx: &mut Context<'_>, value: u64) -> bool {
        let limit = self.limit;
        let timer = self.timer.get_or_insert_with(|| {
            self.last_value = value;
            Box::pin(sleep(limit))
        });
        while timer.as_mut().poll(cx).is_ready() {
            if self.last_value == value {
                return true;
            }
            self.last_value = value;
            timer.as_mut().reset(Instant::now() + limit);
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

    use super::*;

    fn begin(requests: &Rc<Requests>) -> ActiveRequest {
        requests.in_flight.set(requests.in_flight.get() + 1);
        ActiveRequest(Some(Rc::clone(requests)))
    }

    const TIMEOUT: Duration = Duration::from_millis(50);

    /// Whether the connection stays open for several times its timeouts.
    async fn stays_open(connection: &mut Connection<DuplexStream>) -> bool {
        let read = connection.read_u8();
        tokio::time::timeout(TIMEOUT * 4, read).await.is_err()
    }

    #[tokio::test]
    async fn a_websocket_ends_with_the_second_close_frame() {
        let from_client = [0x88, 0x82, 1, 2, 3, 4, 5, 6];
        let from_server = [0x81, 1, b'x', 0x88, 2, 3, 0xe8];
        for client_first in [true, false] {
            let (mut client, socket) = duplex(64);
            let mut connection = Connection::with_timeout(socket, TIMEOUT);
            let request = begin(&connection.requests);
            let buffer = &mut [0; 64];
            if client_first {
                client.write_all(&from_client).await.unwrap();
                assert_eq!(connection.read(buffer).await.unwrap(), from_client.len());
            }
            request.closing(client_first);
            connection.write_all(&from_server).await.unwrap();
            if !client_first {
                assert!(stays_open(&mut connection).await);
                client.write_all(&from_client).await.unwrap();
                assert_eq!(connection.read(buffer).await.unwrap(), from_client.len());
            }
            assert_eq!(connection.read(buffer).await.unwrap(), 0);
        }
    }

    #[tokio::test]
    async fn closing_waits_for_a_client_that_is_still_uploading() {
        let (mut client, socket) = duplex(64);
        let mut connection = Connection::with_timeout(socket, TIMEOUT);
        connection.requests.is_uploading.set(true);
        let server = async move {
            connection.write_all(b"413").await.unwrap();
            connection.shutdown().await.unwrap();
        };
        let client = async move {
            client.write_all(&[7; 64 * 10]).await.unwrap();
            let mut response = String::new();
            client.read_to_string(&mut response).await.unwrap();
            response
        };
        assert_eq!(tokio::join!(server, client).1, "413");
    }

    #[tokio::test]
    async fn unread_buffered_response_times_out_the_connection() {
        let (_client, socket) = duplex(64);
        let mut connection = Connection::with_timeout(tokio::io::BufWriter::new(socket), TIMEOUT);
        connection.write_all(&[7; 128]).await.unwrap();
        assert_eq!(
            connection.flush().await.unwrap_err().kind(),
            io::ErrorKind::TimedOut
        );
    }

    #[tokio::test]
    async fn unread_response_times_out_the_connection() {
        let (mut client, socket) = duplex(64);
        let mut connection = Connection::with_timeout(socket, TIMEOUT);
        let writer = async { connection.write_all(&[7; 64 * 10]).await };
        // The client reads only part of the response.
        let reader = async { client.read_exact(&mut [0; 64 * 3]).await.map(|_| ()) };
        let (written, read) = tokio::join!(writer, reader);
        assert_eq!(written.unwrap_err().kind(), io::ErrorKind::TimedOut);
        read.unwrap();
    }
}
