//! Wraps a client's connection to add what actix-http lacks: a timeout for a client that does not read its response,
//! and the end of a WebSocket, after which the library would wait for the client, and the client waits for the server
//! (RFC 6455, section 7.1.1).

use std::cell::Cell;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use actix_web::HttpRequest;
use actix_web::dev::Extensions;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};

use super::traffic::Traffic;

/// A client that reads nothing of its response is disconnected after this time, or up to twice as long.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

/// The socket, with what is known of the requests on it.
pub(super) struct Connection<S = TcpStream> {
    socket: S,
    requests: Rc<Requests>,
    /// How many bytes the client has read.
    taken: u64,
    answer: StallTimer,
}

/// Counts the requests of a connection whose heads have been parsed.
#[derive(Default)]
struct Requests {
    under_way: Cell<u64>,
    /// Set when a WebSocket on this connection gets its last frame.
    farewell: Cell<Option<CloseHandshake>>,
    traffic: Traffic,
}

/// The traffic of a request's connection.
pub(super) fn traffic(request: &HttpRequest) -> Option<&Traffic> {
    Some(&request.conn_data::<Rc<Requests>>()?.traffic)
}

/// Which of the two close frames of a WebSocket have passed.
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
            taken: 0,
            answer: StallTimer::new(write_timeout),
        }
    }

    /// Adds the counter of requests to their data, so that each can report its begin.
    pub(super) fn attach(&self, data: &mut Extensions) {
        data.insert(Rc::clone(&self.requests));
    }
}

impl ActiveRequest {
    pub(super) fn begin(request: &HttpRequest) -> Self {
        // Tests make requests that have no connection.
        let requests = request.conn_data::<Rc<Requests>>().cloned();
        if let Some(requests) = &requests {
            // A WebSocket begins within its request.
            if requests.under_way.get() == 0 {
                requests.traffic.request_begins();
            }
            requests.under_way.set(requests.under_way.get() + 1);
        }
        Self(requests)
    }

    /// Says that a close frame is about to be sent on a WebSocket. Once the client's has come too, or had come
    /// before, the connection ends.
    pub(super) fn closing(&self, received: bool) {
        if let Some(requests) = &self.0 {
            let sent = false;
            requests
                .farewell
                .set(Some(CloseHandshake { sent, received }));
        }
    }
}

/// Whether bytes of a WebSocket end with a close frame. After it nothing may follow. Those of clients have a mask.
fn end_with_close(bytes: &[u8], masked: bool) -> bool {
    let (mask_bit, mask) = if masked { (0x80, 4) } else { (0, 0) };
    (0..=125).any(|data| {
        let begin = bytes.len().checked_sub(2 + mask + usize::from(data));
        begin.is_some_and(|begin| bytes[begin..].starts_with(&[0x88, mask_bit | data]))
    })
}

impl Drop for ActiveRequest {
    fn drop(&mut self) {
        if let Some(requests) = &self.0 {
            requests.under_way.set(requests.under_way.get() - 1);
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
        let farewell = this.requests.farewell.get();
        if farewell.is_some_and(|farewell| farewell.sent && farewell.received) {
            return Poll::Ready(Ok(()));
        }
        let before = buffer.filled().len();
        let read = Pin::new(&mut this.socket).poll_read(cx, buffer);
        if let Some(farewell) = farewell
            && end_with_close(&buffer.filled()[before..], true)
        {
            let received = true;
            this.requests.farewell.set(Some(CloseHandshake {
                received,
                ..farewell
            }));
        }
        if read.is_ready() {
            let received = buffer.filled().len() - before;
            let in_request = this.requests.under_way.get() > 0;
            this.requests.traffic.received(received, in_request);
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Connection<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = &mut *self;
        match Pin::new(&mut this.socket).poll_write(cx, bytes) {
            Poll::Pending if this.answer.is_over(cx, this.taken) => {
                let text = "the client is not reading the response";
                Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, text)))
            }
            Poll::Pending => Poll::Pending,
            written => {
                let written = ready!(written)?;
                this.taken += written as u64;
                this.requests.traffic.sent(written);
                if let Some(farewell) = this.requests.farewell.get()
                    && end_with_close(&bytes[..written], false)
                {
                    let sent = true;
                    this.requests
                        .farewell
                        .set(Some(CloseHandshake { sent, ..farewell }));
                }
                Poll::Ready(Ok(written))
            }
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

/// Detects that a counter does not change.
struct StallTimer {
    limit: Duration,
    /// Created when it is first needed, and moved only when it fires, so that it costs little on a busy
    /// connection.
    timer: Option<Pin<Box<Sleep>>>,
    /// The counter when the timer was set.
    stood: u64,
}

impl StallTimer {
    fn new(limit: Duration) -> Self {
        Self {
            limit,
            timer: None,
            stood: 0,
        }
    }

    /// Whether the counter has been `now` for at least the timeout. If not, the task is woken for the next
    /// check.
    fn is_over(&mut self, cx: &mut Context<'_>, now: u64) -> bool {
        let limit = self.limit;
        let timer = match &mut self.timer {
            Some(timer) => timer,
            none => {
                self.stood = now;
                none.insert(Box::pin(sleep(limit)))
            }
        };
        while timer.as_mut().poll(cx).is_ready() {
            if self.stood == now {
                return true;
            }
            self.stood = now;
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
        requests.under_way.set(requests.under_way.get() + 1);
        ActiveRequest(Some(Rc::clone(requests)))
    }

    const TIMEOUT: Duration = Duration::from_millis(50);

    /// Whether the connection stays open for several times its timeouts.
    async fn goes_on(connection: &mut Connection<DuplexStream>) -> bool {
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
            let read = &mut [0; 64];
            if client_first {
                client.write_all(&from_client).await.unwrap();
                assert_eq!(connection.read(read).await.unwrap(), from_client.len());
            }
            request.closing(client_first);
            connection.write_all(&from_server).await.unwrap();
            if !client_first {
                assert!(goes_on(&mut connection).await);
                client.write_all(&from_client).await.unwrap();
                assert_eq!(connection.read(read).await.unwrap(), from_client.len());
            }
            assert_eq!(connection.read(read).await.unwrap(), 0);
        }
    }

    #[tokio::test]
    async fn an_answer_that_nobody_takes_ends_a_connection() {
        let (mut client, socket) = duplex(64);
        let mut connection = Connection::with_timeout(socket, TIMEOUT);
        let writer = async { connection.write_all(&[7; 64 * 10]).await };
        // A part of it is taken, which is not enough.
        let reader = async { client.read_exact(&mut [0; 64 * 3]).await.map(|_| ()) };
        let (written, read) = tokio::join!(writer, reader);
        assert_eq!(written.unwrap_err().kind(), io::ErrorKind::TimedOut);
        read.unwrap();
    }
}
