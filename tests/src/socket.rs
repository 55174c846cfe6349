//! A client's WebSocket to a function, or to anything else.

use futures::{SinkExt, StreamExt};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_tungstenite::{WebSocketStream, client_async};

use crate::PATIENCE;
use crate::Tenant;

/// An open socket.
pub struct Socket(WebSocketStream<TcpStream>);

impl Socket {
    /// Opens a socket to a function.
    pub async fn open(tenant: &Tenant, function: &str) -> Self {
        let path = format!("/v1/functions/{function}/ws?api_key={}", tenant.credential);
        let opened = Self::at(&tenant.url(), &path).await;
        opened.unwrap_or_else(|status| panic!("the socket is refused: {status}"))
    }

    /// Opens a socket at a path, or answers the status of the refusal.
    pub async fn at(url: &str, path: &str) -> Result<Self, u16> {
        let opened = Self::speaking(url, path, None).await;
        opened.map(|(socket, _)| socket)
    }

    /// Opens a socket with subprotocols, as a browser does, and answers the one that the node has chosen.
    pub async fn speaking(
        url: &str,
        path: &str,
        protocols: Option<&str>,
    ) -> Result<(Self, Option<String>), u16> {
        let at = url.strip_prefix("http://").expect("a plain URL");
        let stream = TcpStream::connect(at).await.expect("the gateway listens");
        stream.set_nodelay(true).expect("an option of the socket");
        let asked = format!("ws://{at}{path}").into_client_request();
        let mut asked = asked.expect("an address");
        if let Some(protocols) = protocols {
            let protocols = protocols.parse().expect("a header");
            asked
                .headers_mut()
                .insert("sec-websocket-protocol", protocols);
        }
        let opened = timeout(PATIENCE, client_async(asked, stream)).await;
        match opened.expect("an answer in time") {
            Ok((socket, answer)) => {
                let chosen = answer.headers().get("sec-websocket-protocol");
                let chosen = chosen.and_then(|name| name.to_str().ok().map(str::to_owned));
                Ok((Self(socket), chosen))
            }
            Err(Error::Http(answer)) => Err(answer.status().as_u16()),
            Err(error) => panic!("the socket cannot be opened: {error}"),
        }
    }

    /// Sends a text.
    pub async fn send(&mut self, text: impl Into<String>) {
        let sent = self.0.send(Message::text(text.into())).await;
        sent.expect("the socket takes a frame");
    }

    /// Sends a binary frame.
    pub async fn send_binary(&mut self, frame: &[u8]) {
        let sent = self.0.send(Message::binary(frame.to_vec())).await;
        sent.expect("the socket takes a frame");
    }

    /// Sends a binary frame, and waits for the next one of either kind.
    pub async fn ask_binary(&mut self, frame: &[u8]) -> Message {
        self.send_binary(frame).await;
        self.next_message().await
    }

    /// Waits for the next frame with its kind.
    pub async fn next_message(&mut self) -> Message {
        let next = timeout(PATIENCE, self.0.next()).await;
        let message = next.expect("something comes in time");
        message.expect("an open socket").expect("a whole frame")
    }

    /// Waits for the next frame; the code with which the node closes the socket is none.
    pub async fn next(&mut self) -> Result<String, Option<u16>> {
        loop {
            let next = timeout(PATIENCE, self.0.next()).await;
            match next.expect("something comes in time") {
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
    pub async fn ask(&mut self, text: impl Into<String>) -> String {
        self.send(text).await;
        self.next().await.expect("an open socket")
    }

    /// Closes the socket and waits until the node has done so, too.
    pub async fn close(mut self) {
        self.0.close(None).await.expect("the socket closes");
        while let Ok(Some(Ok(_))) = timeout(PATIENCE, self.0.next()).await {}
    }
}
