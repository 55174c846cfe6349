//! `orama function connect`: a WebSocket client for a function, with one line per frame.

use std::io::BufRead;
use std::time::Duration;

use futures::{SinkExt, StreamExt};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tokio_tungstenite::tungstenite::Message;

use super::super::App;
use super::super::error::{CliError, Result};
use super::super::interrupt::Interrupt;
use super::super::output::printable;
use super::parse_versioned_name;

/// How long to wait for outstanding responses after stdin ends.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait after the last response once there are as many responses as lines.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(1);

pub async fn run(app: &mut App, name: &str) -> Result<()> {
    let interrupt = Interrupt::new()?;
    relay(app, name, lines()?, interrupt).await
}

/// Streams the lines of stdin as frames. A line that is not UTF-8 becomes a binary frame.
fn lines() -> Result<mpsc::Receiver<Message>> {
    let (send, lines) = mpsc::channel(16);
    let read = move || {
        for line in std::io::stdin().lock().split(b'\n') {
            // Nothing more can be read.
            let Ok(line) = line else { return };
            if send.blocking_send(frame(line)).is_err() {
                return;
            }
        }
    };
    // A dedicated thread, because a terminal read cannot be cancelled.
    let reader = std::thread::Builder::new().name("stdin".into()).spawn(read);
    reader.map_err(|e| CliError::Failed(format!("stdin cannot be read: {e}")))?;
    Ok(lines)
}

fn frame(line: Vec<u8>) -> Message {
    match String::from_utf8(line) {
        Ok(text) => Message::text(text.strip_suffix('\r').unwrap_or(&text)),
        Err(error) => Message::binary(error.into_bytes()),
    }
}

async fn relay(
    app: &mut App,
    name: &str,
    mut lines: mpsc::Receiver<Message>,
    mut interrupt: Interrupt,
) -> Result<()> {
    let client = app.client()?;
    let function = parse_versioned_name(name)?;
    let mut socket = client.socket(&["functions", &function, "ws"], &[]).await?;
    app.out.progress(format!(
        "Connected to {function}. Each line is a frame; press Ctrl-C to stop."
    ));
    let connection_error = |error| CliError::Failed(format!("the connection broke: {error}"));
    let mut sent = 0;
    let mut received = 0;
    let mut deadline = None;
    let idle_timeout = |sent: u64, received: u64| {
        if received < sent {
            RESPONSE_TIMEOUT
        } else {
            SILENCE_TIMEOUT
        }
    };
    loop {
        tokio::select! {
            line = lines.recv(), if deadline.is_none() => match line {
                Some(line) => {
                    sent += 1;
                    socket.send(line).await.map_err(connection_error)?;
                }
                None => deadline = Some(Instant::now() + idle_timeout(sent, received)),
            },
            () = async { sleep_until(deadline.unwrap_or_else(Instant::now)).await }, if deadline.is_some() => {
                return socket.close(None).await.map_err(connection_error);
            }
            () = interrupt.next() => return socket.close(None).await.map_err(connection_error),
            frame = socket.next() => {
                match frame.transpose().map_err(connection_error)? {
                    Some(Message::Text(text)) => app.out.line(printable(&text))?,
                    Some(Message::Binary(bytes)) => app.out.raw(&bytes)?,
                    Some(Message::Close(reason)) => {
                        let reason = reason.map(|r| (r.code.into(), r.reason.to_string()));
                        return closed(app, reason);
                    }
                    None => return closed(app, None),
                    Some(_) => continue,
                }
                received += 1;
                deadline = deadline.map(|_| Instant::now() + idle_timeout(sent, received));
            }
        }
    }
}

/// The function or its node has closed the connection.
fn closed(app: &mut App, reason: Option<(u16, String)>) -> Result<()> {
    match reason {
        Some((1000, detail)) => {
            let detail = if detail.is_empty() {
                String::new()
            } else {
                format!(": {}", printable(&detail))
            };
            app.out
                .progress(format!("The function closed the connection{detail}."));
            Ok(())
        }
        Some((code, detail)) => Err(CliError::Failed(match detail.as_str() {
            "" => format!("the connection was closed: no reason ({code})"),
            detail => format!("the connection was closed: {detail} ({code})"),
        })),
        None => Err(CliError::Failed("the connection broke".into())),
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;
    use tokio_tungstenite::accept_async;

    use super::*;
    use crate::credentials::{Credentials, Default as DefaultKey};
    use crate::files::Home;
    use crate::harness;

    #[tokio::test]
    async fn lines_are_sent_and_frames_printed_until_the_function_closes() {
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
        let (mut app, out, _) = harness::app(home, global);
        let (send, lines) = mpsc::channel(4);
        let (_interrupt, interrupts) = mpsc::channel(1);
        let gateway = async {
            crate::scripted::pass_version_check(&listener).await;
            let (stream, _) = listener.accept().await.unwrap();
            let mut socket = accept_async(stream).await.unwrap();
            send.send(frame(b"one\r".to_vec())).await.unwrap();
            let received = socket.next().await.unwrap().unwrap();
            assert_eq!(received, Message::text("one"));
            socket.send(Message::text("two")).await.unwrap();
            socket.close(None).await.unwrap();
        };
        let result = relay(&mut app, "room", lines, Interrupt::Scripted(interrupts));
        let (result, ()) = tokio::join!(result, gateway);
        assert!(result.unwrap_err().to_string().contains("broke"));
        assert_eq!(out.text(), "two\n");
    }
}
