//! `orama dev --watch DIR`: runs `orama deploy DIR` whenever a file in the directory is saved.
//!
//! The deploy runs as a child process, so it behaves exactly like the command, and its output can be shown both in
//! the terminal and in the browser.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use orama_cli::development;
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt, AsyncRead, BufReader};
use tokio::process::{Child, Command};
use zeroize::Zeroizing;

use super::rebuilds::{Next, Rebuilds};
use super::source_files::{FILES_MAX, SourceFiles};
use crate::gateway::Reload;

/// The interval between two scans of the directory.
const SCAN_INTERVAL: Duration = Duration::from_millis(200);
/// The same after a change. Editors write in several steps, so a deploy waits for a scan that finds no further change.
const SETTLE_INTERVAL: Duration = Duration::from_millis(50);
/// The maximum size of a failed deploy's output that the browser shows.
const SHOWN_MAX_BYTES: usize = 16 * 1024;
/// How long output is read after a deploy has exited. A daemon that the build started may keep the pipes open.
const LAST_OUTPUT_TIMEOUT: Duration = Duration::from_secs(2);

/// The arguments of `orama deploy`.
pub(super) struct Watched {
    pub(super) dir: PathBuf,
    pub(super) skip_unsupported: bool,
}

/// A directory, and the node to which it is deployed.
pub(super) struct Watch {
    pub(super) watched: Watched,
    /// The flag by which the CLI finds the node, with its value.
    pub(super) gateway: [String; 2],
    pub(super) api_key: Zeroizing<String>,
    pub(super) reload: Arc<Reload>,
}

/// A running deploy process. Dropping it sends SIGINT, which makes the deploy stop its compiler too.
struct Deploy(Child);

impl Deploy {
    fn interrupt(&self) {
        let id = self.0.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        if let Some(id) = id {
            // An error is ignored, since the process may have just exited.
            let _ = kill_process(id, Signal::INT);
        }
    }
}

impl Drop for Deploy {
    fn drop(&mut self) {
        self.interrupt();
    }
}

enum Ending {
    Deployed,
    /// With the deploy's output.
    Failed(String),
    /// This file was saved meanwhile.
    Superseded(PathBuf),
}

impl Watch {
    /// Deploys now and after each change.
    pub(super) async fn deploy_changes(&self) {
        let mut files = self.scan(&Arc::default()).await;
        if files.is_full() {
            print_line(&format!("Only the first {FILES_MAX} files are watched."));
        }
        let mut rebuilds = Rebuilds::default();
        loop {
            let failure = match self.deploy(self.next_save(Arc::clone(&files))).await {
                Ok(Ending::Deployed) => None,
                Ok(Ending::Failed(output)) => Some(output),
                Ok(Ending::Superseded(path)) => {
                    files = self.scan(&files).await;
                    print_line(&format!("\n{} has changed.", path.display()));
                    continue;
                }
                Err(error) => {
                    let text = format!("`orama deploy` cannot be run: {error}");
                    print_line(&text);
                    Some(text)
                }
            };
            let dir = self.watched.dir.clone();
            let stale = tokio::task::spawn_blocking(move || development::stale_output(&dir))
                .await
                .ok()
                .flatten();
            if let Some(text) = &stale {
                print_line(text);
            }
            let state = if failure.is_some() {
                "The deploy failed"
            } else if stale.is_some() {
                "The build output is stale"
            } else {
                "Online"
            };
            self.reload.report(failure);
            let after_deploy = self.scan(&files).await;
            let changes = after_deploy.changed_since(&files).cloned().collect();
            let mut changed = match rebuilds.after_deploy(changes) {
                Next::Wait => None,
                Next::Deploy(path) => Some(path),
                Next::StopLoop(path) => {
                    print_line(&format!(
                        "{} is taken for build output, because files change during every build. \
                         If you edited it, save it again.",
                        path.display()
                    ));
                    None
                }
            };
            files = after_deploy;
            print_line(&format!(
                "{state}. Watching {} for changes.",
                self.watched.dir.display()
            ));
            let changed = loop {
                tokio::time::sleep(changed.as_ref().map_or(SCAN_INTERVAL, |_| SETTLE_INTERVAL))
                    .await;
                let current = self.scan(&files).await;
                let changes = BTreeSet::from_iter(current.changed_since(&files).cloned());
                let new_change = changes.first().cloned();
                if new_change.is_some() {
                    rebuilds.saved(changes);
                }
                files = current;
                if let (None, Some(path)) = (&new_change, changed) {
                    break path;
                }
                changed = new_change;
            };
            print_line(&format!("\n{} has changed.", changed.display()));
        }
    }

    /// Waits for a Go file to be saved. Other builds may write source files, which must not cancel them.
    async fn next_save(&self, mut files: Arc<SourceFiles>) -> PathBuf {
        let dir = self.watched.dir.clone();
        let checked = tokio::task::spawn_blocking(move || development::has_only_go_builds(&dir));
        if !checked.await.unwrap_or(false) {
            return std::future::pending().await;
        }
        loop {
            tokio::time::sleep(SCAN_INTERVAL).await;
            let current = self.scan(&files).await;
            let is_go =
                |path: &&PathBuf| path.extension().is_some_and(|extension| extension == "go");
            if let Some(path) = current.changed_since(&files).find(is_go) {
                return path.clone();
            }
            files = current;
        }
    }

    async fn scan(&self, before: &Arc<SourceFiles>) -> Arc<SourceFiles> {
        let previous = Arc::clone(before);
        let dir = self.watched.dir.clone();
        let current = tokio::task::spawn_blocking(move || previous.rescan(&dir)).await;
        current.map_or_else(|_| Arc::clone(before), Arc::new)
    }

    /// Runs `orama deploy`, and interrupts it after `newer_save`. It still waits for the process, so that an older version
    /// is never published after a newer one.
    async fn deploy(&self, newer_save: impl Future<Output = PathBuf>) -> std::io::Result<Ending> {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("orama").args(["deploy", "--dev"]);
        command.args(&self.gateway);
        if self.watched.skip_unsupported {
            command.arg("--skip-unsupported");
        }
        command.arg("--").arg(&self.watched.dir);
        // Removes inherited variables that may point the CLI at another cluster.
        for name in ["ORAMA_API_URL", "ORAMA_GATEWAY_URL", "ORAMA_TOKEN_FILE"] {
            command.env_remove(name);
        }
        command.env("ORAMA_TOKEN", self.api_key.as_str());
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut deploy = Deploy(command.spawn()?);
        let stdout = deploy.0.stdout.take();
        let stderr = deploy.0.stderr.take();
        let mut out = Vec::new();
        let mut err = Vec::new();
        let saved = OnceLock::new();
        // What a cancelled deploy prints is of no interest.
        let is_shown = || saved.get().is_none();
        let forwarding = async {
            tokio::join!(
                forward_output(stdout, is_shown, &mut out),
                forward_output(stderr, is_shown, &mut err)
            );
        };
        let exited = async {
            tokio::select! {
                // The next `wait` returns the same status or error.
                _ = deploy.0.wait() => {}
                path = newer_save => {
                    saved.get_or_init(|| path);
                    deploy.interrupt();
                    let _ = deploy.0.wait().await;
                }
            }
            tokio::time::sleep(LAST_OUTPUT_TIMEOUT).await;
        };
        tokio::select! {
            () = forwarding => {}
            () = exited => {}
        }
        let status = deploy.0.wait().await?;
        Ok(match saved.into_inner() {
            Some(path) => Ending::Superseded(path),
            None if status.success() => Ending::Deployed,
            None => Ending::Failed(err.concat() + &out.concat()),
        })
    }
}

/// Prints a deploy's output as it arrives, and keeps up to [`SHOWN_MAX_BYTES`] of its lines.
async fn forward_output(
    stream: Option<impl AsyncRead + Unpin>,
    is_shown: impl Fn() -> bool,
    captured: &mut Vec<String>,
) {
    let Some(stream) = stream else {
        return;
    };
    let mut bytes = 0;
    let mut lines = BufReader::new(stream).split(b'\n');
    while let Ok(Some(line)) = lines.next_segment().await {
        let line = String::from_utf8_lossy(&line);
        if is_shown() {
            print_line(&line);
        }
        if line.len() < SHOWN_MAX_BYTES / 2 {
            bytes += line.len() + 1;
            captured.push(format!("{line}\n"));
        }
        // Compilers print the cause first, and bundlers print it last.
        while bytes > SHOWN_MAX_BYTES {
            bytes -= captured.remove(captured.len() / 2).len();
        }
    }
}

pub(super) fn print_line(line: &str) {
    // An error is ignored, since stdout may be closed.
    let _ = writeln!(std::io::stdout().lock(), "{line}");
}
