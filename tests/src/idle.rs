//! Clients and an upstream server for the guests in `guests/idle`, which hold many idle connections.

use std::fs;
use std::net::SocketAddr;

use futures::{StreamExt, stream};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::{Orama, PATIENCE, Tenant};

pub const WORKER: &str = include_str!("../guests/idle/worker.js");
pub const GO: &str = include_str!("../guests/idle/function.go");
pub const JAVASCRIPT: &str = include_str!("../guests/idle/function.js");

/// Deploys [`WORKER`] as `streams`.
pub async fn deploy_worker(tenant: &Tenant) {
    let orama = Orama::for_tenant(tenant);
    for (name, text) in [
        ("worker.js", WORKER),
        (
            "wrangler.json",
            include_str!("../guests/idle/wrangler.json"),
        ),
    ] {
        fs::write(orama.home().join(name), text).expect("a file of the project");
    }
    orama.ok(&["function", "deploy"]).await;
}

/// Opens `count` connections, a few at a time.
pub async fn open_many<F: Future>(count: usize, open: impl FnMut(usize) -> F) -> Vec<F::Output> {
    stream::iter(0..count).map(open).buffered(8).collect().await
}

/// A client of server-sent events.
pub struct EventStream {
    response: reqwest::Response,
    unread: String,
}

impl EventStream {
    /// The error has the status and the body.
    pub async fn open(request: reqwest::RequestBuilder) -> Result<Self, String> {
        let sent = timeout(PATIENCE, request.timeout(100 * PATIENCE).send()).await;
        let response = sent.expect("a response in time").expect("a response");
        let status = response.status().as_u16();
        if status != 200 {
            return Err(format!(
                "{status} {}",
                response.text().await.unwrap_or_default()
            ));
        }
        Ok(Self {
            response,
            unread: String::new(),
        })
    }

    /// The data of the next event, or `None` if the stream has ended.
    pub async fn next(&mut self) -> Option<String> {
        loop {
            while let Some(end) = self.unread.find('\n') {
                let line: String = self.unread.drain(..=end).collect();
                if let Some(data) = line.strip_prefix("data: ") {
                    return Some(data.trim_end().to_owned());
                }
            }
            let chunk = timeout(PATIENCE, self.response.chunk())
                .await
                .expect("an event in time")
                .ok()??;
            self.unread.push_str(&String::from_utf8_lossy(&chunk));
        }
    }
}

/// Serves `/ID` as an event stream like those of [`WORKER`], until it is dropped.
pub struct EventSource {
    pub address: SocketAddr,
    messages: watch::Sender<()>,
    _server: JoinSet<()>,
}

impl EventSource {
    pub async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("an address");
        let messages = watch::Sender::new(());
        let source = messages.clone();
        let mut server = JoinSet::new();
        server.spawn(async move {
            let mut clients = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                clients.spawn(serve(client, source.subscribe()));
            }
        });
        Self {
            address,
            messages,
            _server: server,
        }
    }

    /// Sends a message to every stream.
    pub fn say(&self) {
        self.messages.send_replace(());
    }
}

async fn serve(mut client: TcpStream, mut messages: watch::Receiver<()>) -> std::io::Result<()> {
    let mut request = String::new();
    BufReader::new(&mut client).read_line(&mut request).await?;
    let id = request.split([' ', '/']).nth(2).unwrap_or_default();
    client
        .write_all(b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n\r\ndata: open\n\n")
        .await?;
    while messages.changed().await.is_ok() {
        client
            .write_all(format!("data: {id} hello\n\n").as_bytes())
            .await?;
    }
    Ok(())
}
