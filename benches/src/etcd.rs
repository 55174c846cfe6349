//! The baseline for writes: an etcd cluster of three local processes.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use base64::Engine as _;
use tempfile::TempDir;
use tokio::task::JoinSet;

use crate::load::{Connection, Measurement, Request, combine, measure};

/// An etcd cluster, which is killed on drop.
#[derive(Debug)]
pub struct Etcd {
    /// The client address of each member.
    pub clients: Vec<SocketAddr>,
    /// The first line of `etcd --version`.
    pub version: String,
    members: Vec<Child>,
    _home: TempDir,
}

fn free_address() -> anyhow::Result<SocketAddr> {
    Ok(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?)
}

impl Etcd {
    /// Starts the members and waits until they accept writes. Returns `None` if etcd is not installed.
    ///
    /// # Errors
    /// Fails if a member does not start, or accepts no write within 30 s.
    pub async fn start() -> anyhow::Result<Option<Self>> {
        let Ok(output) = Command::new("etcd").arg("--version").output() else {
            return Ok(None);
        };
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        let home = tempfile::tempdir()?;
        let mut addresses = Vec::new();
        for _ in 0..3 {
            addresses.push((free_address()?, free_address()?));
        }
        let cluster: Vec<String> = addresses
            .iter()
            .enumerate()
            .map(|(i, (_, peer))| format!("m{i}=http://{peer}"))
            .collect();
        let mut etcd = Self {
            clients: addresses.iter().map(|(client, _)| *client).collect(),
            version: stdout.lines().next().unwrap_or_default().to_owned(),
            members: Vec::new(),
            _home: home,
        };
        for (i, (client, peer)) in addresses.iter().enumerate() {
            let client = format!("http://{client}");
            let peer = format!("http://{peer}");
            let child = Command::new("etcd")
                .args(["--name", &format!("m{i}"), "--log-level", "error"])
                .arg("--data-dir")
                .arg(etcd._home.path().join(format!("m{i}")))
                .args([
                    "--listen-client-urls",
                    &client,
                    "--advertise-client-urls",
                    &client,
                ])
                .args([
                    "--listen-peer-urls",
                    &peer,
                    "--initial-advertise-peer-urls",
                    &peer,
                ])
                .args([
                    "--initial-cluster",
                    &cluster.join(","),
                    "--initial-cluster-state",
                    "new",
                ])
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
                .context("starting etcd")?;
            etcd.members.push(child);
        }
        let started_at = Instant::now();
        let body = Self::put_body("ready", "1");
        let request = Request::send("POST", "/v3/kv/put", None, body.as_bytes());
        for member in etcd.clients.clone() {
            loop {
                let attempt = async { Connection::open(member).await?.exchange(&request).await };
                let Err(error) = attempt.await else { break };
                ensure!(
                    started_at.elapsed() < Duration::from_secs(30),
                    "etcd: {error:#}"
                );
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
        Ok(Some(etcd))
    }

    /// Measures puts of `bytes` bytes, by clients whose numbers select their members.
    ///
    /// # Errors
    /// Fails if any put fails.
    pub async fn puts(
        &self,
        clients: Range<usize>,
        bytes: usize,
        duration: Duration,
    ) -> anyhow::Result<Measurement> {
        let mut tasks = JoinSet::new();
        for client in clients {
            let body = Self::put_body(&format!("c{client}"), &"v".repeat(bytes));
            let request = Request::send("POST", "/v3/kv/put", None, body.as_bytes());
            let to = self.clients[client % self.clients.len()];
            tasks.spawn(async move { measure(to, &request, 1, duration).await });
        }
        combine(tasks).await
    }

    /// The body of a put in etcd's JSON.
    pub fn put_body(key: &str, value: &str) -> String {
        let encode = |text: &str| base64::engine::general_purpose::STANDARD.encode(text);
        format!(r#"{{"key":"{}","value":"{}"}}"#, encode(key), encode(value))
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        for member in &mut self.members {
            let _ = member.kill();
            let _ = member.wait();
        }
    }
}
