//! The baseline for the cache: one local `redis-server`, without persistence.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};

use crate::fixed_load::Exchange;

/// A Redis server, which is killed on drop.
#[derive(Debug)]
pub struct Redis {
    addr: SocketAddr,
    /// The version from `redis-server --version`.
    pub version: String,
    child: Child,
}

impl Redis {
    /// Starts the server and waits until it listens. Returns `None` if it is not installed.
    ///
    /// # Errors
    /// Fails if the server does not start.
    pub async fn start() -> anyhow::Result<Option<Self>> {
        let Ok(output) = Command::new("redis-server").arg("--version").output() else {
            return Ok(None);
        };
        let addr = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?;
        let child = Command::new("redis-server")
            .args(["--bind", "127.0.0.1", "--port", &addr.port().to_string()])
            .args(["--save", "", "--appendonly", "no"])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .context("starting redis-server")?;
        let version = String::from_utf8_lossy(&output.stdout);
        let redis = Self {
            addr,
            version: version.split(" sha=").next().unwrap_or_default().to_owned(),
            child,
        };
        let started_at = Instant::now();
        while tokio::net::TcpStream::connect(addr).await.is_err() {
            let timed_out = started_at.elapsed() > Duration::from_secs(10);
            ensure!(!timed_out, "redis-server does not listen");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(Some(redis))
    }

    /// Encodes a command whose response has `response_len` bytes.
    pub fn command(&self, words: &[&str], response_len: usize) -> Exchange {
        let mut request = format!("*{}\r\n", words.len());
        for word in words {
            request.push_str(&format!("${}\r\n{word}\r\n", word.len()));
        }
        Exchange {
            to: self.addr,
            handshake: Vec::new(),
            request: request.into_bytes(),
            response_len,
        }
    }
}

impl Drop for Redis {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
