//! A server for uploads, which reports how each body was framed and whether it was complete.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use orama_tests::PATIENCE;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

#[derive(Default)]
pub struct Received {
    /// `None` for a chunked body.
    pub content_length: Option<usize>,
    pub body: Vec<u8>,
    pub is_complete: bool,
}

/// `/reject` and `/redirect` respond before they read the body. Any other path stores it.
pub struct Destination {
    pub url: String,
    begun: Arc<AtomicUsize>,
    received: mpsc::UnboundedReceiver<Received>,
    task: JoinHandle<()>,
}

impl Destination {
    pub async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let begun = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&begun);
        let (sender, received) = mpsc::unbounded_channel();
        let task = tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let socket = BufReader::new(socket);
                tokio::spawn(serve(socket, Arc::clone(&counter), sender.clone()));
            }
        });
        Self {
            url,
            begun,
            received,
            task,
        }
    }

    /// The number of requests whose head has arrived.
    pub fn begun(&self) -> usize {
        self.begun.load(Ordering::SeqCst)
    }

    /// The next stored body that ends or breaks off.
    pub async fn next(&mut self) -> Received {
        let received = tokio::time::timeout(PATIENCE, self.received.recv()).await;
        received.expect("an upload").unwrap()
    }
}

impl Drop for Destination {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn serve(
    mut socket: BufReader<TcpStream>,
    begun: Arc<AtomicUsize>,
    sender: mpsc::UnboundedSender<Received>,
) -> io::Result<()> {
    let (request_line, content_length) = read_head(&mut socket).await?;
    begun.fetch_add(1, Ordering::SeqCst);
    let status = match request_line.split(' ').nth(1) {
        Some("/reject") => "413 Content Too Large",
        Some("/redirect") => "307 Temporary Redirect\r\nlocation: /",
        _ => {
            let mut received = Received {
                content_length,
                ..Received::default()
            };
            let read = read_body(&mut socket, content_length, &mut received.body).await;
            received.is_complete = read.is_ok();
            let _ = sender.send(received);
            read?;
            "200 OK"
        }
    };
    let response =
        format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: 3\r\n\r\nend");
    socket.write_all(response.as_bytes()).await?;
    // Closing with unread bytes would reset the connection, and could discard the response.
    tokio::io::copy(&mut socket, &mut tokio::io::sink()).await?;
    Ok(())
}

async fn read_line(socket: &mut BufReader<TcpStream>) -> io::Result<String> {
    let mut line = String::new();
    socket.read_line(&mut line).await?;
    let line = line.strip_suffix("\r\n");
    Ok(line.ok_or(io::ErrorKind::UnexpectedEof)?.to_owned())
}

/// Returns the first line of a request or response, and its `Content-Length`.
pub async fn read_head(socket: &mut BufReader<TcpStream>) -> io::Result<(String, Option<usize>)> {
    let first_line = read_line(socket).await?;
    let mut content_length = None;
    loop {
        let line = read_line(socket).await?.to_ascii_lowercase();
        if line.is_empty() {
            return Ok((first_line, content_length));
        }
        if let Some(value) = line.strip_prefix("content-length: ") {
            content_length = value.parse().ok();
        }
    }
}

/// Appends a body to `body`. Without a length, it is chunked.
pub async fn read_body(
    socket: &mut BufReader<TcpStream>,
    content_length: Option<usize>,
    body: &mut Vec<u8>,
) -> io::Result<()> {
    if let Some(length) = content_length {
        return read_bytes(socket, length, body).await;
    }
    loop {
        let line = read_line(socket).await?;
        let length = usize::from_str_radix(&line, 16).map_err(io::Error::other)?;
        read_bytes(socket, length, body).await?;
        read_line(socket).await?;
        if length == 0 {
            return Ok(());
        }
    }
}

async fn read_bytes(
    socket: &mut BufReader<TcpStream>,
    length: usize,
    body: &mut Vec<u8>,
) -> io::Result<()> {
    let start = body.len();
    body.resize(start + length, 0);
    socket.read_exact(&mut body[start..]).await?;
    Ok(())
}
