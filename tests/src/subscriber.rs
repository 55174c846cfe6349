//! A client's WebSocket on `/v1/pubsub/ws`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures::{SinkExt, StreamExt};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::{WebSocketStream, client_async};

use crate::PATIENCE;
use crate::Tenant;

/// Subscribes to a topic, and can publish to it.
pub struct Subscriber(WebSocketStream<TcpStream>);

/// An event on a subscriber's socket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SubscriberEvent {
    /// A message.
    Message(Vec<u8>),
    /// This many messages were dropped at this point.
    Dropped(u64),
    /// A published message was rejected with this error code.
    Rejected(String),
    /// The node closed the socket with this code.
    Closed(Option<u16>),
}

impl Subscriber {
    /// Subscribes as browsers do, with the credential in the query. All messages published afterwards are delivered.
    pub async fn open(tenant: &Tenant, topic: &str) -> Self {
        let query = format!("topic={topic}&api_key={}", tenant.credential);
        let opened = Self::try_open(&tenant.url(), &query).await;
        opened.unwrap_or_else(|status| panic!("the socket was rejected: {status}"))
    }

    /// Opens a socket with any query. Returns the HTTP status if the handshake is rejected.
    pub async fn try_open(url: &str, query: &str) -> Result<Self, u16> {
        let address = url.strip_prefix("http://").expect("a plain URL");
        let stream = TcpStream::connect(address)
            .await
            .expect("the gateway listens");
        stream.set_nodelay(true).expect("an option of the socket");
        let handshake = client_async(format!("ws://{address}/v1/pubsub/ws?{query}"), stream);
        match timeout(PATIENCE, handshake)
            .await
            .expect("a response in time")
        {
            Ok((socket, _)) => Ok(Self(socket)),
            Err(tokio_tungstenite::tungstenite::Error::Http(response)) => {
                Err(response.status().as_u16())
            }
            Err(error) => panic!("the socket cannot be opened: {error}"),
        }
    }

    /// Publishes a message.
    pub async fn send(&mut self, data: impl Into<Vec<u8>>) {
        let sent = self.0.send(Message::binary(data.into())).await;
        sent.expect("sending a message");
    }

    /// Sends several text frames with one flush.
    pub async fn send_batch(&mut self, texts: &[&str]) {
        for text in texts {
            let queued = self.0.feed(Message::text(*text)).await;
            queued.expect("sending a message");
        }
        self.0.flush().await.expect("flushing the socket");
    }

    /// Waits for the next event.
    pub async fn next(&mut self) -> SubscriberEvent {
        loop {
            let next = timeout(PATIENCE, self.0.next())
                .await
                .expect("a frame in time");
            match next.expect("the socket is open").expect("a whole frame") {
                Message::Text(frame) => return parse_frame(&frame),
                Message::Close(reason) => {
                    return SubscriberEvent::Closed(reason.map(|reason| reason.code.into()));
                }
                _ => {}
            }
        }
    }
}

fn parse_frame(frame: &str) -> SubscriberEvent {
    let frame: Value = serde_json::from_str(frame).expect("JSON");
    match frame["_orama"].as_str() {
        None => {
            let data = frame["data"].as_str().expect("data");
            assert!(frame["timestamp"].is_u64() && frame["topic"].is_string());
            SubscriberEvent::Message(STANDARD.decode(data).expect("base64"))
        }
        Some("pubsub.dropped") => {
            SubscriberEvent::Dropped(frame["count"].as_u64().expect("a count"))
        }
        Some("pubsub.refused") => {
            let code = frame["error"]["code"].as_str().expect("a code");
            SubscriberEvent::Rejected(code.to_owned())
        }
        Some(other) => panic!("an unknown notice: {other}"),
    }
}
