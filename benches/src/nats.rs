//! The baseline for pub/sub: one local `nats-server`.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};

/// A NATS server, which is killed on drop.
#[derive(Debug)]
pub struct Nats {
    /// The address for clients.
    pub addr: SocketAddr,
    /// The output of `nats-server --version`.
    pub version: String,
    child: Child,
}

impl Nats {
    /// Starts the server and waits until it listens. Returns `None` if it is not installed.
    ///
    /// # Errors
    /// Fails if the server does not start.
    pub async fn start() -> anyhow::Result<Option<Self>> {
        let Ok(output) = Command::new("nats-server").arg("--version").output() else {
            return Ok(None);
        };
        let addr = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?;
        let child = Command::new("nats-server")
            .args(["--addr", "127.0.0.1", "--port", &addr.port().to_string()])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .context("starting nats-server")?;
        let nats = Self {
            addr,
            version: String::from_utf8_lossy(&output.stdout).trim().to_owned(),
            child,
        };
        let started_at = Instant::now();
        while tokio::net::TcpStream::connect(addr).await.is_err() {
            let timed_out = started_at.elapsed() > Duration::from_secs(10);
            ensure!(!timed_out, "nats-server does not listen");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(Some(nats))
    }
}

impl Drop for Nats {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
