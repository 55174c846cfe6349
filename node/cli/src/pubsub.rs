//! `orama pubsub …`: publishes, subscribes, and manages end users' access to topics.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures::{SinkExt, StreamExt};
use orama_proto::api::auth::{OpenTopic, OpenTopicList};
use orama_proto::api::events::PublishRequest;
use orama_proto::backoff::Backoff;
use orama_proto::limits::MESSAGE_MAX_BYTES;
use reqwest::Method;
use serde::Deserialize;
use tokio::time::{sleep, timeout};
use tokio_tungstenite::tungstenite::Message;

use super::App;
use super::args::PubsubCommand;
use super::client::{Client, Response};
use super::error::{Exit, Result};
use super::input::input;
use super::interrupt::Interrupt;
use super::output::printable;
use super::socket::Socket;
use super::table::Table;

const ALLOWED_PATH: [&str; 2] = ["pubsub", "allowed"];

/// Gateways ping every 30 s, so a longer silence means that the connection is dead.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(75);
/// The first and the longest pause before a broken connection is opened again.
const RECONNECT_DELAY: Duration = Duration::from_millis(250);
const RECONNECT_DELAY_MAX: Duration = Duration::from_secs(5);

/// A frame of the gateway: a message, or a notice in `_orama`.
#[derive(Deserialize)]
struct Frame {
    data: Option<String>,
    _orama: Option<String>,
    count: Option<u64>,
}

pub async fn run(app: &mut App, command: PubsubCommand) -> Result<()> {
    match command {
        PubsubCommand::Publish { topic, data } => {
            let data = input(&data, MESSAGE_MAX_BYTES)?;
            let data_base64 = STANDARD.encode(data);
            let body = PublishRequest { topic, data_base64 };
            let client = app.client()?;
            let path = ["pubsub", "publish"];
            let response = client.post(&path, &body).await?;
            app.out.json_or(&response.body, |_| Ok(()))
        }
        PubsubCommand::Subscribe { topic } => {
            let interrupt = Interrupt::new()?;
            subscribe(app, &topic, interrupt).await
        }
        PubsubCommand::Allow { pattern, publish } => {
            let open = OpenTopic { pattern, publish };
            let client = app.client()?;
            let response = client.json(Method::PUT, &ALLOWED_PATH, &open).await?;
            show_allowed(app, &response)
        }
        PubsubCommand::Deny { pattern } => {
            let query = [("pattern", pattern.as_str())];
            let client = app.client()?;
            let response = client.delete_with_query(&ALLOWED_PATH, &query).await?;
            show_allowed(app, &response)
        }
        PubsubCommand::Allowed => {
            let response = app.client()?.get(&ALLOWED_PATH, &[]).await?;
            show_allowed(app, &response)
        }
    }
}

fn show_allowed(app: &mut App, response: &Response) -> Result<()> {
    app.out.response(response, |out, list: OpenTopicList| {
        let mut table = Table::new(&["TOPICS", "USERS MAY"]);
        for OpenTopic { pattern, publish } in list.allowed {
            let permissions = if publish { "listen, publish" } else { "listen" };
            table.row([pattern, permissions.to_owned()]);
        }
        out.table(&table, "No topics are open to end users.")
    })
}

/// Prints messages until it is interrupted.
async fn subscribe(app: &mut App, topic: &str, mut interrupt: Interrupt) -> Result<()> {
    let client = app.client()?;
    tokio::select! {
        result = receive(app, &client, topic) => result,
        () = interrupt.next() => Ok(()),
    }
}

async fn receive(app: &mut App, client: &Client, topic: &str) -> Result<()> {
    let query = [("topic", topic)];
    let open = || client.socket(&["pubsub", "ws"], &query);
    let mut socket = open().await?;
    app.out
        .progress(format!("Subscribed to {topic:?}. Press Ctrl-C to stop."));
    loop {
        let cause = print(app, &mut socket).await?;
        app.out.warn(format!("{cause}; reconnecting"));
        let mut backoff = Backoff::new(RECONNECT_DELAY, RECONNECT_DELAY_MAX);
        socket = loop {
            sleep(backoff.next_delay()).await;
            match open().await {
                Ok(socket) => break socket,
                Err(error) if error.exit() == Some(Exit::Unavailable) => {}
                Err(error) => return Err(error),
            }
        };
        app.out
            .progress("Reconnected. Messages published while disconnected were missed.");
    }
}

/// Prints messages until the connection ends. Returns the reason.
async fn print(app: &mut App, socket: &mut Socket) -> Result<String> {
    loop {
        let frame = match timeout(SILENCE_TIMEOUT, socket.next()).await {
            Ok(Some(Ok(Message::Text(frame)))) => frame,
            Ok(Some(Ok(Message::Close(reason)))) => {
                // Flush the close reply, which the library has already queued.
                let _ = socket.flush().await;
                let closed = "the gateway closed the connection";
                return Ok(match reason.filter(|frame| !frame.reason.is_empty()) {
                    Some(frame) => format!("{closed}: {}", frame.reason),
                    None => closed.into(),
                });
            }
            Ok(Some(Ok(_))) => continue,
            Ok(Some(Err(error))) => return Ok(format!("the connection broke: {error}")),
            Ok(None) => return Ok("the connection broke".into()),
            Err(_) => return Ok("the gateway stopped responding".into()),
        };
        show(app, &frame)?;
    }
}

fn show(app: &mut App, text: &str) -> Result<()> {
    if app.out.json() {
        return app.out.raw(text.as_bytes());
    }
    let frame = serde_json::from_str::<Frame>(text).ok();
    let data = |frame: &Frame| STANDARD.decode(frame.data.as_deref()?).ok();
    match &frame {
        Some(frame) if frame._orama.as_deref() == Some("pubsub.dropped") => {
            let count = frame.count.unwrap_or_default();
            app.out
                .warn(format!("up to {count} messages were dropped here"));
            Ok(())
        }
        Some(frame) if let Some(data) = data(frame) => {
            if app.out.is_terminal() {
                app.out.line(printable(&String::from_utf8_lossy(&data)))
            } else {
                app.out.raw(&data)
            }
        }
        _ => {
            app.out
                .warn(format!("the gateway sent something unknown: {text}"));
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tokio::net::{TcpListener, TcpStream};
    use tokio::sync::mpsc;
    use tokio_tungstenite::{WebSocketStream, accept_async};

    use super::*;
    use crate::credentials::{Credentials, Default as DefaultKey};
    use crate::files::Home;
    use crate::harness;

    /// A gateway that sends these frames and closes the connection.
    async fn send(listener: &TcpListener, frames: &[serde_json::Value]) {
        let (stream, _) = listener.accept().await.unwrap();
        let mut socket: WebSocketStream<TcpStream> = accept_async(stream).await.unwrap();
        for frame in frames {
            let text = Message::text(frame.to_string());
            socket.send(text).await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_message_is_published() {
        let words = ["pubsub", "publish", "calls:ada", "-1"];
        let outcome = harness::run_mocked(&words, vec![(200, r#"{"status":"ok"}"#)]).await;
        outcome.result.unwrap();
        assert!(outcome.requests[0].starts_with("POST /v1/pubsub/publish "));
        let body = r#"{"topic":"calls:ada","data_base64":"LTE="}"#;
        assert!(
            outcome.requests[0].ends_with(body),
            "{}",
            outcome.requests[0]
        );
    }

    #[tokio::test]
    async fn subscribe_reconnects_after_a_dropped_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let dir = tempfile::tempdir().unwrap();
        let home = Home::at(dir.path());
        Credentials::update(&home, |all| {
            all.set_key(&url, "shop", "ak_test:shop", DefaultKey::Yes);
        })
        .unwrap();
        let global = crate::GlobalArgs {
            api_url: Some(url),
            ..Default::default()
        };
        let (mut app, out, err) = harness::app(home, global);
        let (interrupt, interrupts) = mpsc::channel(1);
        let gateway = async {
            crate::scripted::pass_version_check(&listener).await;
            let message = json!({ "data": "b25l", "timestamp": 1, "topic": "t" });
            let dropped = json!({ "_orama": "pubsub.dropped", "topic": "t", "count": 3 });
            send(&listener, &[message.clone(), dropped]).await;
            send(&listener, &[message]).await;
            while out.text() != "one\none\n" {
                tokio::task::yield_now().await;
            }
            interrupt.send(()).await.unwrap();
        };
        let subscribed = subscribe(&mut app, "t", Interrupt::Scripted(interrupts));
        let (subscribed, ()) = tokio::join!(subscribed, gateway);
        subscribed.unwrap();
        let stderr = err.text();
        for part in ["up to 3 messages were dropped here", "Reconnected."] {
            assert!(stderr.contains(part), "{stderr}");
        }
    }
}
