//! A load generator for protocols with fixed-length requests and responses. Each connection repeats the same bytes, and
//! counts the bytes that it receives.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::ensure;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::load::Measurement;
use crate::statistics::Latencies;

/// The request that a connection repeats, and the length of its response.
#[derive(Debug, Clone)]
pub struct Exchange {
    /// The server's address.
    pub to: SocketAddr,
    /// An optional HTTP upgrade request, which is sent first.
    pub handshake: Vec<u8>,
    /// The bytes of each request.
    pub request: Vec<u8>,
    /// The length of each response.
    pub response_len: usize,
}

/// Returns a WebSocket echo with frames of `bytes` bytes, at most 125.
pub fn echo(to: SocketAddr, path: &str, bytes: u8) -> Exchange {
    let handshake = format!(
        "GET {path} HTTP/1.1\r\nHost: {to}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
    );
    // A text frame, masked with zeros.
    let mut request = vec![0x81, 0x80 | bytes, 0, 0, 0, 0];
    request.extend(vec![b'x'; usize::from(bytes)]);
    Exchange {
        to,
        handshake: handshake.into_bytes(),
        request,
        response_len: 2 + usize::from(bytes),
    }
}

impl Exchange {
    /// Opens a connection and completes the handshake.
    ///
    /// # Errors
    /// Fails if the connection or the handshake is rejected.
    pub async fn open(&self) -> anyhow::Result<TcpStream> {
        let mut stream = TcpStream::connect(self.to).await?;
        stream.set_nodelay(true)?;
        if !self.handshake.is_empty() {
            stream.write_all(&self.handshake).await?;
            let mut response = Vec::new();
            while !response.ends_with(b"\r\n\r\n") {
                ensure!(response.len() < 10_000, "the response is too long");
                response.push(stream.read_u8().await?);
            }
            let response = String::from_utf8_lossy(&response);
            ensure!(response.starts_with("HTTP/1.1 101 "), "{response}");
        }
        Ok(stream)
    }

    /// Repeats the request on `connections` connections for `duration`.
    ///
    /// # Errors
    /// Fails if a connection breaks.
    pub async fn measure(
        &self,
        connections: usize,
        duration: Duration,
    ) -> anyhow::Result<Measurement> {
        let started_at = Instant::now();
        let mut tasks = Vec::new();
        for _ in 0..connections {
            let exchange = self.clone();
            tasks.push(tokio::spawn(async move {
                let mut stream = exchange.open().await?;
                let mut response = vec![0; exchange.response_len];
                let mut nanos = Vec::new();
                loop {
                    let sent_at = Instant::now();
                    if sent_at - started_at >= duration {
                        return anyhow::Ok(nanos);
                    }
                    stream.write_all(&exchange.request).await?;
                    stream.read_exact(&mut response).await?;
                    nanos.push(u64::try_from(sent_at.elapsed().as_nanos()).unwrap_or(u64::MAX));
                }
            }));
        }
        let mut all_nanos = Vec::new();
        for task in tasks {
            all_nanos.extend(task.await??);
        }
        Ok(Measurement {
            per_second: all_nanos.len() as f64 / started_at.elapsed().as_secs_f64(),
            latencies: Latencies::new(all_nanos),
        })
    }
}
