//! The baselines of functions: one local process of `workerd`, Cloudflare's runtime, or of Node.js.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use tempfile::TempDir;

/// Settings of a worker that binds its class `Database` as a Durable Object, with SQLite on disk.
const DURABLE_OBJECT: &str = r#"
  durableObjectNamespaces = [(className = "Database", uniqueKey = "database", enableSql = true)],
  durableObjectStorage = (localDisk = "disk"),
  bindings = [(name = "DATABASE", durableObjectNamespace = "Database")],"#;

/// An HTTP server, which is killed when this is dropped.
#[derive(Debug)]
pub struct Runtime {
    /// Where it listens.
    pub addr: SocketAddr,
    /// The output of `--version`.
    pub version: String,
    child: Child,
    _dir: TempDir,
}

impl Runtime {
    /// Starts workerd with a module whose default export has `fetch`.
    pub async fn workerd(module: &str) -> anyhow::Result<Self> {
        Self::workerd_with(module, "").await
    }

    /// Like [`Self::workerd`]. The module also exports the class `Database`, and gets it as `env.DATABASE`.
    pub async fn workerd_with_database(module: &str) -> anyhow::Result<Self> {
        Self::workerd_with(module, DURABLE_OBJECT).await
    }

    async fn workerd_with(module: &str, settings: &str) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        std::fs::write(dir.path().join("worker.js"), module)?;
        let worker = format!(
            r#"modules = [(name = "worker", esModule = embed "worker.js")],{settings} compatibilityDate = "2025-01-01""#
        );
        Self::workerd_in(dir, &worker, "").await
    }

    /// Starts workerd in a directory of modules, with the fields of its worker and more services, each before a comma.
    pub async fn workerd_in(dir: TempDir, worker: &str, services: &str) -> anyhow::Result<Self> {
        let addr = free_address()?;
        let config = format!(
            r#"using Workerd = import "/workerd/workerd.capnp";
const config :Workerd.Config = (
  services = [{services}(name = "main", worker = .function), (name = "disk", disk = (path = ".", writable = true))],
  sockets = [(name = "http", address = "{addr}", http = (), service = "main")]
);
const function :Workerd.Worker = ({worker});
"#
        );
        std::fs::write(dir.path().join("config.capnp"), config)?;
        let mut command = Command::new("workerd");
        Self::start(command.args(["serve", "config.capnp"]), addr, dir).await
    }

    /// Starts Node.js with a CommonJS script that listens on the port in its argument, and may require `packages`.
    pub async fn node(script: &str, packages: &Path) -> anyhow::Result<Self> {
        let addr = free_address()?;
        let dir = tempfile::tempdir()?;
        std::fs::write(dir.path().join("server.cjs"), script)?;
        let mut command = Command::new("node");
        command.args(["server.cjs", &addr.port().to_string()]);
        Self::start(command.env("NODE_PATH", packages), addr, dir).await
    }

    async fn start(command: &mut Command, addr: SocketAddr, dir: TempDir) -> anyhow::Result<Self> {
        let program = command.get_program().display().to_string();
        let version = Command::new(&program)
            .arg("--version")
            .output()
            .with_context(|| format!("no {program} on PATH; use benches/run"))?;
        let command = command.current_dir(dir.path());
        let mut runtime = Self {
            addr,
            version: String::from_utf8_lossy(&version.stdout)
                .trim()
                .replace('\n', ", "),
            child: command.stdin(Stdio::null()).stdout(Stdio::null()).spawn()?,
            _dir: dir,
        };
        let started_at = Instant::now();
        while tokio::net::TcpStream::connect(addr).await.is_err() {
            let is_starting = runtime.child.try_wait()?.is_none()
                && started_at.elapsed() < Duration::from_secs(30);
            ensure!(is_starting, "{program} {} did not start", runtime.version);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(runtime)
    }

    /// The id of its process.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }
}

impl Drop for Runtime {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn free_address() -> std::io::Result<SocketAddr> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()
}
