//! A development node that another `orama` process starts: a member of a local cluster, or the node of a test run.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::Context;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

/// How many lines of its log explain why a node did not start.
const QUOTED_LINES: usize = 5;

/// What a ready node tells its parent, as a line of JSON.
#[derive(Serialize, Deserialize)]
pub struct NodeAccess {
    pub url: String,
    pub site_url: String,
    /// The same site on its own port.
    pub localhost_url: Option<String>,
    pub console_link: Option<String>,
    pub api_key: String,
}

/// The node is killed when this is dropped, or when the thread that started it ends.
pub struct ChildNode {
    pub process: Child,
    log: PathBuf,
}

impl ChildNode {
    /// `configure` adds flags of `orama dev`, and variables.
    pub fn start(log: &Path, configure: impl FnOnce(&mut Command)) -> anyhow::Result<Self> {
        // An earlier log may say why the node stopped. It is no error if there is none.
        let _ = std::fs::rename(log, log.with_extension("previous.log"));
        let file = File::create(log).with_context(|| format!("cannot write {}", log.display()))?;
        let mut command = Command::new("/proc/self/exe");
        command.arg0("orama").args(["dev", "--child"]);
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(file);
        // Ctrl-C reaches only the parent, which then stops its nodes.
        command.process_group(0).kill_on_drop(true);
        configure(&mut command);
        Ok(Self {
            process: command.spawn().context("cannot start a node")?,
            log: log.to_owned(),
        })
    }

    pub async fn ready(&mut self) -> anyhow::Result<NodeAccess> {
        let stdout = self
            .process
            .stdout
            .as_mut()
            .context("the node has no output")?;
        let mut lines = BufReader::new(stdout).lines();
        while let Some(line) = lines.next_line().await? {
            if let Ok(access) = serde_json::from_str(&line) {
                return Ok(access);
            }
        }
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        let lines = Vec::from_iter(log.lines());
        let last = &lines[lines.len().saturating_sub(QUOTED_LINES)..];
        anyhow::bail!("a node did not start:\n{}", last.join("\n"))
    }
}
