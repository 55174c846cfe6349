//! A server on loopback whose responses depend on what its clients do, so that streaming, concurrency and
//! cancellation can be shown without measuring time.

use std::collections::HashSet;
use std::io::{self, Write};
use std::sync::Arc;

use flate2::write::GzEncoder;
use futures::{SinkExt, StreamExt};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Barrier, Semaphore, watch};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::Role;

pub const TOKENS: [&str; 3] = ["data: one\n\n", "data: two\n\n", "data: [DONE]\n\n"];
const CHUNKED: &str = "transfer-encoding: chunked\r\n";

pub struct StreamingServer {
    pub url: String,
    state: Arc<State>,
}

struct State {
    tokens: Semaphore,
    five: Barrier,
    /// `open NAME` and `closed NAME`, for requests whose query is a name.
    events: watch::Sender<HashSet<String>>,
}

impl StreamingServer {
    pub async fn start() -> Self {
        Self::at("127.0.0.1:0").await
    }

    pub async fn at(address: &str) -> Self {
        let listener = TcpListener::bind(address).await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::new(State {
            tokens: Semaphore::new(0),
            five: Barrier::new(5),
            events: watch::Sender::default(),
        });
        let shared = Arc::clone(&state);
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                tokio::spawn(serve(socket, Arc::clone(&shared)));
            }
        });
        Self { url, state }
    }

    /// Lets `/tokens` send its next token. A request to `/next` has the same effect.
    pub fn next_token(&self) {
        self.state.tokens.add_permits(1);
    }

    /// Waits for an event such as `closed NAME`.
    pub async fn until(&self, event: &str) {
        self.state.until(event).await;
    }
}

impl State {
    async fn until(&self, event: &str) {
        let mut events = self.events.subscribe();
        events.wait_for(|all| all.contains(event)).await.unwrap();
    }

    fn record(&self, event: String) {
        self.events.send_modify(|all| all.extend([event]));
    }
}

async fn serve(mut socket: TcpStream, state: Arc<State>) -> io::Result<()> {
    let mut bytes = Vec::new();
    let (head, body) = loop {
        // Close on EOF or on a TLS handshake, which this server does not support.
        if socket.read_buf(&mut bytes).await? == 0 || !bytes[0].is_ascii_uppercase() {
            return Ok(());
        }
        if let Some((head, body)) = String::from_utf8_lossy(&bytes).split_once("\r\n\r\n")
            && body.len() >= header(head, "content-length").parse().unwrap_or(0)
        {
            break (head.to_owned(), body.to_owned());
        }
    };
    let target = head.split(' ').nth(1).unwrap();
    let (path, name) = target.split_once('?').unwrap_or((target, ""));
    state.record(format!("open {name}"));
    // Clients may disconnect early.
    let _ = respond(&mut socket, &state, path, &head, &body).await;
    state.record(format!("closed {name}"));
    Ok(())
}

fn header<'a>(head: &'a str, name: &str) -> &'a str {
    let mut fields = head.lines().filter_map(|line| line.split_once(": "));
    let found = fields.find(|(other, _)| other.eq_ignore_ascii_case(name));
    found.map_or("", |(_, value)| value)
}

async fn write_head(socket: &mut TcpStream, status: u16, headers: &str) -> io::Result<()> {
    let head = format!("HTTP/1.1 {status} X\r\nconnection: close\r\n{headers}\r\n");
    socket.write_all(head.as_bytes()).await
}

async fn write_response(
    socket: &mut TcpStream,
    status: u16,
    headers: &str,
    body: &[u8],
) -> io::Result<()> {
    let headers = format!("{headers}content-length: {}\r\n", body.len());
    write_head(socket, status, &headers).await?;
    socket.write_all(body).await
}

async fn chunk(socket: &mut TcpStream, data: &[u8]) -> io::Result<()> {
    let length = format!("{:x}\r\n", data.len());
    let chunk = [length.as_bytes(), data, b"\r\n"].concat();
    socket.write_all(&chunk).await
}

async fn respond(
    socket: &mut TcpStream,
    state: &State,
    path: &str,
    head: &str,
    body: &str,
) -> io::Result<()> {
    let mut gzip = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    let (route, rest) = path[1..].split_once('/').unwrap_or((&path[1..], ""));
    match route {
        "tokens" => {
            let headers = format!("content-type: text/event-stream\r\n{CHUNKED}");
            write_head(socket, 200, &headers).await?;
            for (number, token) in TOKENS.iter().enumerate() {
                if number > 0 {
                    state.tokens.acquire().await.unwrap().forget();
                }
                chunk(socket, token.as_bytes()).await?;
            }
            return chunk(socket, b"").await;
        }
        "next" => state.tokens.add_permits(1),
        "five" => _ = state.five.wait().await,
        "open" | "closed" => state.until(&format!("{route} {rest}")).await,
        "echo" => {
            let method = head.split(' ').next().unwrap();
            let key = header(head, "x-key");
            let text = format!("{method} {key} {body}");
            let cookies = "set-cookie: a=1\r\nset-cookie: b=2\r\n";
            return write_response(socket, 201, cookies, text.as_bytes()).await;
        }
        "redirect" => return write_response(socket, 307, "location: /echo\r\n", b"moved").await,
        "away" => {
            let target = head.split([' ', '?']).nth(2).unwrap();
            return write_response(socket, 302, &format!("location: {target}\r\n"), b"").await;
        }
        "large" => {
            return write_response(socket, 200, "", &vec![b'x'; rest.parse().unwrap()]).await;
        }
        "gzip" => {
            gzip.write_all(&[b'z'; 1000])?;
            return write_response(socket, 200, "content-encoding: gzip\r\n", &gzip.finish()?)
                .await;
        }
        "bomb" => {
            write_head(socket, 200, "content-encoding: gzip\r\n").await?;
            // The second compressed block refers only to preceding zeros, so it can be repeated endlessly.
            for _ in 0..2 {
                socket.write_all(&std::mem::take(gzip.get_mut())).await?;
                gzip.write_all(&vec![0; 1 << 20])?;
                gzip.flush()?;
            }
            loop {
                socket.write_all(gzip.get_ref()).await?;
            }
        }
        "endless" => {
            write_head(socket, 200, CHUNKED).await?;
            loop {
                chunk(socket, &[b'x'; 16_384]).await?;
            }
        }
        "cut" => {
            write_head(socket, 200, CHUNKED).await?;
            return chunk(socket, b"half").await;
        }
        // These two end when the client closes the connection.
        "silent" => return socket.read(&mut [0]).await.map(drop),
        "stalled" => {
            write_head(socket, 200, CHUNKED).await?;
            chunk(socket, b"first").await?;
            return socket.read(&mut [0]).await.map(drop);
        }
        "socket" => return echo_messages(socket, head).await,
        _ => {}
    }
    write_response(socket, 200, "", b"ok").await
}

/// A WebSocket server with the subprotocol `b`. It greets with the header `x-key`.
async fn echo_messages(socket: &mut TcpStream, head: &str) -> io::Result<()> {
    let accept = derive_accept_key(header(head, "sec-websocket-key").as_bytes());
    let response = format!(
        "HTTP/1.1 101 X\r\nconnection: upgrade\r\nupgrade: websocket\r\nsec-websocket-protocol: b\r\n\
         sec-websocket-accept: {accept}\r\n\r\n"
    );
    socket.write_all(response.as_bytes()).await?;
    let mut socket = WebSocketStream::from_raw_socket(socket, Role::Server, None).await;
    let _ = socket.send(header(head, "x-key").into()).await;
    while let Some(Ok(message)) = socket.next().await {
        let _ = match message {
            Message::Text(text) if text == "leave" => socket.close(None).await,
            Message::Text(text) if text == "vanish" => break,
            Message::Text(text) if text == "large" => socket.send(vec![0; 2 << 20].into()).await,
            Message::Text(_) | Message::Binary(_) => socket.send(message).await,
            _ => Ok(()),
        };
    }
    Ok(())
}
