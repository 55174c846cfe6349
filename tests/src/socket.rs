//! A WebSocket client for functions and other endpoints.

use futures::{FutureExt, SinkExt, StreamExt};
use reqwest::header::HeaderMap;
use serde_json::Value;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::protocol::CloseFrame;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_tungstenite::{WebSocketStream, client_async};

use crate::PATIENCE;
use crate::Tenant;

/// Connects, and returns the headers of the response. It has no timeout, and any error is the caller's to judge.
pub(crate) async fn handshake(
    url: &str,
    path: &str,
    headers: &[(&'static str, &str)],
) -> Result<(WebSocketStream<TcpStream>, HeaderMap), Error> {
    let address = url.strip_prefix("http://").expect("a plain URL");
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let mut request = format!("ws://{address}{path}").into_client_request()?;
    for (name, value) in headers {
        let value = value.parse().expect("a header");
        request.headers_mut().insert(*name, value);
    }
    let (socket, response) = client_async(request, stream).await?;
    Ok((socket, response.into_parts().0.headers))
}

/// An open socket.
pub struct Socket(WebSocketStream<TcpStream>);

impl Socket {
    /// Opens a socket to a function.
    pub async fn open(tenant: &Tenant, function: &str) -> Self {
        let path = format!("/v1/functions/{function}/ws?api_key={}", tenant.credential);
        let opened = Self::at(&tenant.url(), &path).await;
        opened.unwrap_or_else(|status| panic!("the socket was rejected: {status}"))
    }

    /// Opens a socket at a path. Returns the HTTP status if the handshake is rejected.
    pub async fn at(url: &str, path: &str) -> Result<Self, u16> {
        let opened = Self::with_protocols(url, path, None).await;
        opened.map(|(socket, _)| socket)
    }

    /// Offers subprotocols as a browser does, and returns the socket with the subprotocol that the node selected.
    pub async fn with_protocols(
        url: &str,
        path: &str,
        protocols: Option<&str>,
    ) -> Result<(Self, Option<String>), u16> {
        let offer = protocols.map(|protocols| ("sec-websocket-protocol", protocols));
        let (socket, headers) = Self::with_headers(url, path, offer.as_slice()).await?;
        let protocol = headers
            .get("sec-websocket-protocol")
            .and_then(|name| name.to_str().ok().map(str::to_owned));
        Ok((socket, protocol))
    }

    /// Keeps an idle socket open, which the node closes after unanswered pings.
    pub fn answer_pings(&mut self) {
        while let Some(message) = tokio::task::unconstrained(self.0.next()).now_or_never() {
            assert!(matches!(message, Some(Ok(Message::Ping(_)))), "{message:?}");
        }
    }

    /// Sets headers of the handshake, and returns the socket with the headers of the response.
    pub async fn with_headers(
        url: &str,
        path: &str,
        headers: &[(&'static str, &str)],
    ) -> Result<(Self, HeaderMap), u16> {
        let opened = timeout(PATIENCE, handshake(url, path, headers)).await;
        match opened.expect("a response in time") {
            Ok((socket, headers)) => Ok((Self(socket), headers)),
            Err(Error::Http(response)) => Err(response.status().as_u16()),
            Err(error) => panic!("the socket cannot be opened: {error}"),
        }
    }

    /// Ends the TCP stream without a Close frame. Unlike dropping the socket, this discards no unsent bytes.
    pub async fn half_close(&mut self) {
        self.0
            .get_mut()
            .shutdown()
            .await
            .expect("an open connection");
    }

    /// Sends only the header of a binary frame with this length.
    pub async fn announce(&mut self, length: usize) {
        let header = [&[0x82, 0xff][..], &(length as u64).to_be_bytes(), &[0; 4]].concat();
        self.0
            .get_mut()
            .write_all(&header)
            .await
            .expect("an open connection");
    }

    /// Sends a text.
    pub async fn send(&mut self, text: impl Into<String>) {
        let sent = self.0.send(Message::text(text.into())).await;
        sent.expect("sending a frame");
    }

    /// Sends a binary frame.
    pub async fn send_binary(&mut self, frame: &[u8]) {
        let sent = self.0.send(Message::binary(frame.to_vec())).await;
        sent.expect("sending a frame");
    }

    /// Sends a binary frame, and waits for the next frame, text or binary.
    pub async fn exchange_binary(&mut self, frame: &[u8]) -> Message {
        self.send_binary(frame).await;
        self.next_message().await
    }

    /// Waits for the next frame of any type.
    pub async fn next_message(&mut self) -> Message {
        let next = timeout(PATIENCE, self.0.next()).await;
        let message = next.expect("a frame in time");
        message.expect("an open socket").expect("a whole frame")
    }

    /// Waits for the next text frame. Returns the close code as an error if the node closes the socket.
    pub async fn next(&mut self) -> Result<String, Option<u16>> {
        loop {
            let next = timeout(PATIENCE, self.0.next()).await;
            match next.expect("a frame in time") {
                Some(Ok(Message::Text(text))) => return Ok(text.to_string()),
                Some(Ok(Message::Close(reason))) => {
                    println!("the node closes a socket: {reason:?}");
                    return Err(reason.map(|reason| reason.code.into()));
                }
                Some(Ok(_)) => {}
                other => panic!("the connection broke: {other:?}"),
            }
        }
    }

    /// Waits for the next frame, which is JSON.
    pub async fn json(&mut self) -> Value {
        let text = self.next().await.expect("an open socket");
        serde_json::from_str(&text).unwrap_or_else(|error| panic!("{text}: {error}"))
    }

    /// Sends a text and waits for the next frame.
    pub async fn exchange(&mut self, text: impl Into<String>) -> String {
        self.send(text).await;
        self.next().await.expect("an open socket")
    }

    /// Skips messages until the node closes the socket, replies with a Close, and returns the code.
    pub async fn until_closed(&mut self) -> Option<u16> {
        loop {
            if let Err(code) = self.next().await {
                // This sends the reply, unless the node has disconnected.
                let _ = self.0.flush().await;
                return code;
            }
        }
    }

    /// Closes the socket with a code, and returns the code of the node's reply.
    pub async fn close_with(mut self, code: u16, reason: &str) -> Option<u16> {
        let frame = CloseFrame {
            code: code.into(),
            reason: reason.into(),
        };
        self.0.close(Some(frame)).await.expect("the socket closes");
        self.until_closed().await
    }

    /// Closes the socket and waits until the node has done so, too.
    pub async fn close(mut self) {
        self.0.close(None).await.expect("the socket closes");
        while let Ok(Some(Ok(_))) = timeout(PATIENCE, self.0.next()).await {}
    }
}
