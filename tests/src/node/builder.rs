//! The settings of a test node.

use std::path::PathBuf;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::Engine as _;
use parking_lot::Mutex;

use super::{ADMIN_TOKEN, COMPILER_VARIABLE, Node, orama_binary};
use crate::client::http_client;
use crate::{PATIENCE, size};

/// A new master key with this id, in the form `ORAMA_MASTER_KEY` takes.
pub fn master_key(id: &str) -> String {
    let mut raw = [0u8; 32];
    getrandom::fill(&mut raw).expect("the system's random source");
    format!(
        "{id}:{}",
        base64::engine::general_purpose::STANDARD.encode(raw)
    )
}

/// Settings of a node to be started.
#[derive(Debug, Clone)]
pub struct NodeBuilder {
    pub(super) data_dir: Option<PathBuf>,
    pub(super) env: Vec<(String, Option<String>)>,
    pub(super) args: Vec<String>,
    pub(super) ready_within: Duration,
    pub(super) eager_readiness: bool,
    pub(super) allowed: Vec<String>,
    pub(super) wrapper: Vec<String>,
    pub(super) host: String,
    pub(super) binary: Option<PathBuf>,
}

impl Default for NodeBuilder {
    fn default() -> Self {
        Self {
            data_dir: None,
            env: vec![
                ("ORAMA_MASTER_KEY".into(), Some(master_key("k1"))),
                ("ORAMA_ADMIN_TOKEN".into(), Some(ADMIN_TOKEN.into())),
                ("ORAMA_LOG_FORMAT".into(), Some("json".into())),
                // Test nodes have no load balancer to wait for.
                ("ORAMA_DRAIN_DELAY".into(), Some("0s".into())),
                // Quick runs use one data group, because each group costs heartbeats and an election.
                ("ORAMA_DATA_GROUPS".into(), size(Some("1".into()), None)),
                // They also have fewer concurrency slots, because mapping the instance pool is a third of a start.
                ("ORAMA_MAX_RUNNING".into(), size(Some("512".into()), None)),
            ],
            args: Vec::new(),
            ready_within: PATIENCE,
            eager_readiness: size(false, true),
            allowed: Vec::new(),
            wrapper: Vec::new(),
            host: "127.0.0.1".into(),
            binary: None,
        }
    }
}

/// A node that failed to become ready.
#[derive(Debug)]
pub struct StartFailure {
    /// The exit status, or `None` if the node timed out and was killed.
    pub status: Option<ExitStatus>,
    /// The node's stderr.
    pub stderr: String,
}

impl NodeBuilder {
    /// Uses this data directory instead of a temporary one.
    pub fn data_dir(mut self, path: impl Into<PathBuf>) -> Self {
        self.data_dir = Some(path.into());
        self
    }
    /// Sets an environment variable.
    pub fn env(mut self, name: &str, value: impl Into<String>) -> Self {
        self.env.push((name.into(), Some(value.into())));
        self
    }
    /// Makes the node compile every module itself, instead of sharing machine code with other test nodes.
    pub fn own_compiler(self) -> Self {
        self.without_env(COMPILER_VARIABLE)
    }
    /// Uses the production default for the number of data groups. Quick test runs otherwise use one.
    pub fn several_data_groups(self) -> Self {
        self.without_env("ORAMA_DATA_GROUPS")
    }
    /// Uses the production default for the number of concurrency slots. Quick test runs otherwise use a quarter.
    pub fn default_concurrency(self) -> Self {
        self.without_env("ORAMA_MAX_RUNNING")
    }
    /// Removes an environment variable.
    pub fn without_env(mut self, name: &str) -> Self {
        self.env.push((name.into(), None));
        self
    }
    /// Sets a wrapper command that execs the node. The node inherits its setup, such as a network namespace.
    pub fn wrapper(mut self, program: Vec<String>) -> Self {
        self.wrapper = program;
        self
    }
    /// Runs another binary, such as an earlier release.
    pub fn binary(mut self, path: impl Into<PathBuf>) -> Self {
        self.binary = Some(path.into());
        self
    }
    pub(super) fn program(&self) -> PathBuf {
        self.binary.clone().unwrap_or_else(orama_binary)
    }
    /// The address on which the gateway and the metrics listen.
    pub fn host(mut self, host: &str) -> Self {
        self.host = host.into();
        self
    }
    /// Replaces all command line arguments that were added.
    pub fn args(mut self, args: Vec<String>) -> Self {
        self.args = args;
        self
    }
    /// Adds a command line argument.
    pub fn arg(mut self, arg: impl Into<String>) -> Self {
        self.args.push(arg.into());
        self
    }
    /// The longest time from start to ready.
    pub fn ready_within(mut self, limit: Duration) -> Self {
        self.ready_within = limit;
        self
    }
    /// Notices within milliseconds that the node is ready. Quick test runs otherwise poll less often, to save CPU time.
    pub fn eager_readiness(mut self) -> Self {
        self.eager_readiness = true;
        self
    }
    /// Lines of level ERROR that contain this text are expected.
    pub fn allow_error(mut self, text: &str) -> Self {
        self.allowed.push(text.into());
        self
    }

    /// Starts the node and waits until it is ready.
    pub async fn start(self) -> Node {
        match self.try_start().await {
            Ok(node) => node,
            Err(failure) => panic!(
                "the node did not start ({:?}); its stderr:\n{}",
                failure.status, failure.stderr
            ),
        }
    }

    /// Starts the node. Returns an error if it exits before it is ready.
    pub async fn try_start(self) -> Result<Node, StartFailure> {
        let mut node = self.prepare();
        node.launch().await.map(|_| node)
    }

    /// Creates the node without starting it.
    pub fn prepare(self) -> Node {
        let home = tempfile::Builder::new()
            .prefix("orama-test-")
            .tempdir()
            .expect("a temporary directory");
        let data_dir = self
            .data_dir
            .clone()
            .unwrap_or_else(|| home.path().join("data"));
        Node {
            allowed: Mutex::new(self.allowed.clone()),
            builder: self,
            home,
            data_dir,
            child: None,
            starts: 0,
            began: Instant::now(),
            base: Arc::new(Mutex::new(String::new())),
            metrics: String::new(),
            failed_starts: Vec::new(),
            http: http_client(),
        }
    }
}
