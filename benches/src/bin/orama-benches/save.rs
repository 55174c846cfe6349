//! The time from saving a Go file under `orama dev --watch` to the first response of the new code.
//!
//! `ORAMA_OLDER` may name a binary to compare with. `SAVE_ROUNDS` (5) sets the length.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use orama_benches::statistics::median;
use orama_tests::{guests, http_client, orama_binary, setting};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use crate::cluster::idle::cpu_seconds;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// An idle node spends less than this in a second, on watching files and on following its log.
const IDLE_CPU_SECONDS: f64 = 0.3;
/// Each program responds with this text, which a save replaces.
const PLACEHOLDER: &str = "Hello";
const WEB_APP: &str = include_str!("../../../save/web.go");

/// A project under `orama dev --watch`, which the same binary has created.
struct Subject {
    node: Child,
    url: String,
    file: PathBuf,
    source: String,
    _home: TempDir,
}

impl Subject {
    /// Without a `source`, the project is the template.
    async fn start(binary: &Path, source: Option<&str>) -> anyhow::Result<Self> {
        let home = tempfile::tempdir()?;
        let orama = |args: &[&str]| {
            let mut command = Command::new(binary);
            command
                .args(args)
                .current_dir(&home)
                .env("ORAMA_HOME", home.path().join("home"))
                .env("ORAMA_GO", guests::go_toolchain())
                .env("ORAMA_METRICS_ADDR", "127.0.0.1:0")
                .envs(guests::go_environment())
                .kill_on_drop(true);
            command
        };
        let created = orama(&["function", "init", "app"]).output().await?;
        ensure!(created.status.success(), "{created:?}");
        let file = home.path().join("app/function.go");
        let source = match source {
            Some(source) => source.to_owned(),
            None => std::fs::read_to_string(&file)?,
        };
        std::fs::write(&file, &source)?;
        let manifest = "name: app\npublic: true\nraw_http_response: true\nbuild: {language: go}\n";
        std::fs::write(home.path().join("app/function.yaml"), manifest)?;
        let args = [
            "dev",
            "--http-addr",
            "127.0.0.1:0",
            "--console-addr",
            "127.0.0.1:0",
            "--watch",
            "app",
        ];
        let mut node = orama(&args).stdout(Stdio::piped()).spawn()?;
        let mut lines = BufReader::new(node.stdout.take().context("no pipe")?).lines();
        let url = loop {
            let line = lines.next_line().await?.context("orama dev has ended")?;
            if let Some(url) = line.trim().strip_prefix("URL") {
                break format!("{}/v1/invoke/default/app", url.trim());
            }
        };
        tokio::spawn(async move { while let Ok(Some(_)) = lines.next_line().await {} });
        let subject = Self {
            node,
            url,
            file,
            source,
            _home: home,
        };
        subject.wait_for(PLACEHOLDER).await?;
        Ok(subject)
    }

    /// Returns when the response arrived, but only once the node is idle again.
    async fn wait_for(&self, text: &str) -> anyhow::Result<Instant> {
        loop {
            let response = http_client().post(&self.url).body("{}").send().await?;
            if response.text().await?.contains(text) {
                break;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let arrived = Instant::now();
        let pid = self.node.id().context("orama dev has ended")?;
        loop {
            let before = cpu_seconds(pid)?;
            tokio::time::sleep(Duration::from_secs(1)).await;
            if cpu_seconds(pid)? - before < IDLE_CPU_SECONDS && !has_children(pid)? {
                return Ok(arrived);
            }
        }
    }

    /// Returns the seconds until the response. The text is new, so that no cache has its module.
    async fn save(&self) -> anyhow::Result<f64> {
        let text = format!("Saved{}", orama_proto::RequestId::random());
        let saved = Instant::now();
        std::fs::write(&self.file, self.source.replace(PLACEHOLDER, &text))?;
        Ok((self.wait_for(&text).await? - saved).as_secs_f64())
    }
}

/// Whether a compiler or a deploy is running.
fn has_children(pid: u32) -> anyhow::Result<bool> {
    let parent = format!("\nPPid:\t{pid}\n");
    // Some entries are no processes, and a process may end meanwhile.
    let status =
        |entry: std::fs::DirEntry| std::fs::read_to_string(entry.path().join("status")).ok();
    let mut processes = std::fs::read_dir("/proc")?.flatten().filter_map(status);
    Ok(processes.any(|status| status.contains(&parent)))
}

pub(crate) async fn section() -> anyhow::Result<String> {
    let mut binaries = vec![orama_binary()];
    binaries.extend(std::env::var_os("ORAMA_OLDER").map(PathBuf::from));
    let rounds = setting("SAVE_ROUNDS", 5).max(1);
    let header = match binaries.len() {
        1 => "| Program | Orama |\n|---|---|",
        _ => "| Program | Orama | Older binary | Ratio |\n|---|---|---|---|",
    };
    let mut text = format!(
        "## From a save to the response\n\n\
         One string of a Go function changes under `orama dev --watch`, on an idle node. The figures are medians of \
         {rounds} interleaved rounds.\n\n{header}\n"
    );
    for (name, source) in [
        ("The template", None),
        ("[A `net/http` application](save/web.go)", Some(WEB_APP)),
    ] {
        let mut subjects = Vec::new();
        for binary in &binaries {
            subjects.push((Subject::start(binary, source).await?, Vec::new()));
        }
        for _ in 0..rounds {
            for (subject, samples) in &mut subjects {
                let seconds = subject.save().await?;
                eprintln!("{name}: {seconds:.1} s");
                samples.push(seconds);
            }
        }
        let seconds = Vec::from_iter(subjects.into_iter().map(|(_, samples)| median(samples)));
        write!(text, "| {name} | {:.1} s |", seconds[0])?;
        if let [own, older] = seconds[..] {
            write!(text, " {older:.1} s | {:.2} |", own / older)?;
        }
        text.push('\n');
    }
    Ok(text)
}
