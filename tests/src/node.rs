//! A node process that a test can stop, kill and restart on the same data directory. Its log is checked on drop.

mod binary;
mod builder;
mod held_compiler;
mod observe;
mod process;
mod requests;
mod shared_compiler;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Child;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use tempfile::TempDir;

pub use binary::{
    LAST_RELEASE, TOO_OLD_RELEASE, older_release, orama_binary, quickstart_binary, target_dir,
};
pub use builder::{NodeBuilder, StartFailure, master_key};
pub use held_compiler::HeldCompiler;
pub use requests::Gateway;
pub use shared_compiler::{COMPILER_VARIABLE, shared_compiler};

/// The admin token of every test node. Tests search for it to detect leaks.
const ADMIN_TOKEN: &str = "admin-token-of-the-tests-8c1f";

/// A running node. Dropping it kills the process, and fails the test if the log contains a panic or an unexpected ERROR
/// line.
pub struct Node {
    builder: NodeBuilder,
    home: TempDir,
    data_dir: PathBuf,
    child: Option<Child>,
    starts: usize,
    began: Instant,
    base: Arc<Mutex<String>>,
    metrics: String,
    allowed: Mutex<Vec<String>>,
    /// The starts that failed. ERROR lines are expected in their logs.
    failed_starts: Vec<usize>,
    http: reqwest::Client,
}

impl Node {
    /// Settings of a node.
    pub fn builder() -> NodeBuilder {
        NodeBuilder::default()
    }
    /// A node with the default settings.
    pub async fn start() -> Self {
        Self::builder().start().await
    }

    /// Allows ERROR log lines that contain this text.
    pub fn allow_error(&self, text: &str) {
        self.allowed.lock().push(text.into());
    }
    /// The data directory.
    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }
    /// A directory that lives as long as this node, for the test's own files.
    pub fn scratch(&self) -> &Path {
        self.home.path()
    }
    /// The gateway's current URL.
    pub fn url(&self) -> String {
        self.base.lock().clone()
    }
    /// The gateway's socket address.
    pub fn addr(&self) -> SocketAddr {
        self.url()
            .trim_start_matches("http://")
            .trim_start_matches("https://")
            .parse()
            .expect("the gateway's address")
    }
    /// The administrator's token.
    pub fn admin_token(&self) -> &str {
        ADMIN_TOKEN
    }
    /// The process id.
    pub fn pid(&self) -> u32 {
        self.child.as_ref().expect("the node runs").id()
    }

    fn log_file(&self, start: usize, kind: &str) -> PathBuf {
        self.home.path().join(format!("node-{start}.{kind}"))
    }
    fn log_of(&self, start: usize) -> String {
        let bytes = std::fs::read(self.log_file(start, "stderr")).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }
    /// The node's stderr, across all restarts.
    pub fn log(&self) -> String {
        (1..=self.starts).map(|n| self.log_of(n)).collect()
    }
    /// The node's stdout, across all restarts.
    pub fn stdout(&self) -> String {
        (1..=self.starts)
            .map(|n| std::fs::read_to_string(self.log_file(n, "stdout")).unwrap_or_default())
            .collect()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
        if std::thread::panicking() {
            eprintln!("--- the end of the node's log\n{}", self.log_tail());
            return;
        }
        let unexpected = self.unexpected_log_lines();
        assert!(
            unexpected.is_empty(),
            "the node's log has unexpected errors:\n{}",
            unexpected.join("\n")
        );
    }
}
