//! The baseline for transactions: a local PostgreSQL with its default settings, on a Unix socket.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use tempfile::TempDir;

/// The user and group `nobody`. PostgreSQL does not run as root.
const NOBODY: u32 = 65_534;

/// A PostgreSQL server, which is stopped on drop.
#[derive(Debug)]
pub struct Postgres {
    child: Child,
    home: TempDir,
}

impl Postgres {
    /// Creates a database with this superuser, who needs no password, and waits until it accepts connections.
    ///
    /// # Errors
    /// Fails if PostgreSQL's binaries are not on `PATH`, or the server is not ready within 30 s.
    pub async fn start(user: &str) -> anyhow::Result<Self> {
        let home = tempfile::Builder::new()
            .permissions(Permissions::from_mode(0o700))
            .tempdir()?;
        let log = home.path().join("log");
        let log_file = File::create(&log)?;
        if log_file.metadata()?.uid() == 0 {
            chown(home.path(), Some(NOBODY), Some(NOBODY))?;
        }
        let created = command("initdb", home.path())?
            .args(["--auth=trust", "--no-locale", "--username", user])
            .output()
            .context("running initdb; use benches/run")?;
        ensure!(
            created.status.success(),
            "{}",
            String::from_utf8_lossy(&created.stderr)
        );
        let child = command("postgres", home.path())?
            .args(["-c", "listen_addresses=", "-p", "5432", "-k"])
            .arg(home.path())
            .stderr(log_file)
            .spawn()
            .context("starting postgres")?;
        let mut postgres = Self { child, home };
        let started_at = Instant::now();
        while !postgres.is_ready() {
            let is_starting = postgres.child.try_wait()?.is_none()
                && started_at.elapsed() < Duration::from_secs(30);
            ensure!(is_starting, "postgres: {}", fs::read_to_string(&log)?);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(postgres)
    }

    /// The directory of the socket, which clients take as the host. The socket's name has the port 5432.
    pub fn socket_dir(&self) -> &Path {
        self.home.path()
    }

    fn is_ready(&self) -> bool {
        let status = fs::read_to_string(self.home.path().join("data/postmaster.pid"));
        status.is_ok_and(|text| text.lines().any(|line| line.trim() == "ready"))
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        // Killing the server would leave its shared memory behind.
        if let Ok(mut pg_ctl) = command("pg_ctl", self.home.path()) {
            let _ = pg_ctl.args(["stop", "--mode=immediate"]).status();
        }
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// One of PostgreSQL's binaries, which runs as the owner of `home`.
fn command(program: &str, home: &Path) -> std::io::Result<Command> {
    let owner = home.metadata()?;
    let mut command = Command::new(program);
    command
        .current_dir(home)
        .env("PGDATA", home.join("data"))
        .stdin(Stdio::null())
        .stdout(Stdio::null());
    if owner.uid() == NOBODY {
        command.uid(NOBODY).gid(NOBODY);
    }
    Ok(command)
}
