//! Runs the commands in the documentation as a reader would type them.
//!
//! Every fenced `bash` block runs unchanged, with these exceptions:
//!
//! - Blocks marked ```` ```bash kubernetes ```` need a Kubernetes cluster, and are skipped.
//! - A block that ends with `orama dev` runs in the background, as if in a second terminal.
//! - Lines that call one of [`SKIPPED_COMMANDS`] are skipped.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::time::{Instant, timeout_at};

use crate::guests;
use crate::node::{COMPILER_VARIABLE, orama_binary, shared_compiler};

/// Commands that have their own tests, or that would change the machine.
const SKIPPED_COMMANDS: &[&str] = &[
    "./quickstart",
    "./check",
    "deploy/three-nodes",
    "scripts/package",
    "cargo",
    "sudo",
];
/// The time limit for one block. Building functions takes most of it.
const BLOCK_TIMEOUT: Duration = Duration::from_secs(300);
/// The prefix of the line that a script prints before each block.
const BLOCK_MARKER: &str = "== ";

/// The commands of a part of a document.
#[derive(Debug, Clone)]
pub struct Commands {
    /// The document and its section, for failure messages.
    pub name: String,
    /// The script for [`run`]. It prints the line number of each block.
    pub script: String,
}

/// Returns a document's commands, grouped by second-level heading. Sections without commands are omitted.
pub fn commands(document: &str) -> Vec<Commands> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("..")
        .join(document);
    let text = std::fs::read_to_string(&path).unwrap_or_else(|e| panic!("{document}: {e}"));
    let mut parts = vec![Commands::new(document)];
    let mut block: Option<(bool, Vec<&str>)> = None;
    let mut skipping = false;
    for (number, line) in (1..).zip(text.lines()) {
        let fence = line.trim_start().strip_prefix("```");
        match (&mut block, fence) {
            (None, Some(language)) => {
                let is_supported = !["sh", "shell", "console", "zsh"].contains(&language)
                    && (!language.starts_with("bash ") || language == "bash kubernetes");
                assert!(is_supported, "{document}:{number}: only ```bash is tested");
                block = Some((language == "bash", Vec::new()));
            }
            (None, None) => {
                if let Some(heading) = line.strip_prefix("## ") {
                    parts.push(Commands::new(heading));
                }
            }
            (Some((is_bash, lines)), Some(_)) => {
                if *is_bash && !lines.is_empty() {
                    let script = &mut parts.last_mut().expect("a part").script;
                    let _ = writeln!(
                        script,
                        "echo \"{BLOCK_MARKER}{document}, the block before line {number} ($SECONDS s)\""
                    );
                    script.push_str(&block_script(lines));
                }
                block = None;
            }
            (Some((_, lines)), None) => {
                // A trailing backslash continues the command on the next line.
                skipping = is_skipped(line) || skipping;
                if !skipping {
                    lines.push(line);
                }
                skipping = skipping && line.ends_with('\\');
            }
        }
    }
    parts.retain(|part| !part.script.is_empty());
    parts
}

impl Commands {
    fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            script: String::new(),
        }
    }
}

/// Strips the comment from a line.
fn command(line: &str) -> &str {
    line.split(" #").next().unwrap_or_default().trim()
}

fn is_skipped(line: &str) -> bool {
    let mut words = command(line).split(|c: char| c.is_whitespace() || "\"'$();&|".contains(c));
    words.any(|word| SKIPPED_COMMANDS.contains(&word))
}

fn block_script(lines: &[&str]) -> String {
    let text = lines.join("\n");
    if lines.last().is_none_or(|line| command(line) != "orama dev") {
        return text + "\n";
    }
    format!(
        "({text}\n) >terminal.log 2>&1 &\n\
         until grep -q 'Orama is running' terminal.log; do sleep 0.1; done\n"
    )
}

/// Runs a bash script in an empty directory, with an empty home and the given binary as `orama`, and returns its
/// output.
///
/// The script has its own network and PID namespaces, so all ports are free and its background processes exit with it.
/// If namespaces are not permitted, reports the test as skipped and returns `None`.
///
/// # Panics
/// When a command fails.
pub async fn run(name: &str, orama: &Path, script: &str) -> Option<String> {
    const PRELUDE: &str = "exec 2>&1; set -eEo pipefail; ip link set lo up\n";
    let dir = tempfile::tempdir().expect("a temporary directory");
    for subdir in ["bin", "home", "work", "tmp"] {
        std::fs::create_dir(dir.path().join(subdir)).expect("a directory");
    }
    std::os::unix::fs::symlink(orama, dir.path().join("bin/orama")).expect("a link");
    let probe = bash(dir.path(), PRELUDE).output().await;
    if !probe.is_ok_and(|output| output.status.success()) {
        orama_proto::report_skipped!("documented commands need network and PID namespaces");
        return None;
    }
    let on_failure = r#"trap 'echo "FAILED: $BASH_COMMAND"; tail -n 20 *.log 2>/dev/null' ERR"#;
    let script = format!("{PRELUDE}{on_failure}\n{script}");
    let mut child = bash(dir.path(), &script).spawn().expect("running bash");
    let mut lines = BufReader::new(child.stdout.take().expect("a pipe")).split(b'\n');
    let mut transcript = String::new();
    let mut deadline = Instant::now() + BLOCK_TIMEOUT;
    loop {
        let line = timeout_at(deadline, lines.next_segment())
            .await
            .unwrap_or_else(|_| panic!("{transcript}\n{name}: the last block timed out"));
        let Some(line) = line.expect("the output of bash") else {
            break;
        };
        if line.starts_with(BLOCK_MARKER.as_bytes()) {
            deadline = Instant::now() + BLOCK_TIMEOUT;
        }
        let _ = writeln!(transcript, "{}", String::from_utf8_lossy(&line));
    }
    let status = child.wait().await.expect("waiting for bash");
    assert!(status.success(), "{transcript}\n{name}: {status}");
    println!("{transcript}");
    Some(transcript)
}

/// Builds a bash command that runs in new network and PID namespaces.
fn bash(dir: &Path, script: &str) -> tokio::process::Command {
    let go = guests::go_toolchain();
    let mut path: Vec<PathBuf> = vec![dir.join("bin")];
    path.extend(go.parent().map(Path::to_owned));
    let system = std::env::var_os("PATH").unwrap_or_default();
    path.extend(std::env::split_paths(&system));
    path.extend(["/usr/sbin".into(), "/sbin".into()]);
    let mut command = tokio::process::Command::new("unshare");
    if !rustix::process::geteuid().is_root() {
        command.args(["--user", "--map-root-user"]);
    }
    command
        .args(["--net", "--pid", "--fork", "--kill-child", "--mount-proc"])
        .args(["bash", "-c", script])
        .env_clear()
        .env("PATH", std::env::join_paths(path).expect("a PATH"))
        .env("HOME", dir.join("home"))
        .env("TMPDIR", dir.join("tmp"))
        .envs(guests::go_environment())
        .env(COMPILER_VARIABLE, shared_compiler(&orama_binary()))
        .current_dir(dir.join("work"))
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    command
}
