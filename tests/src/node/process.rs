//! Starts, signals and stops a node's process.

use std::fs::File;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use super::{COMPILER_VARIABLE, Node, NodeBuilder, StartFailure, shared_compiler};
use crate::backoff;

impl Node {
    /// The command that starts a node with these settings.
    fn command(&self) -> Command {
        let mut words = self.builder.wrapper.iter();
        let mut command = match words.next() {
            Some(program) => {
                let mut command = Command::new(program);
                command.args(words).arg(self.builder.program());
                command
            }
            None => Command::new(self.builder.program()),
        };
        let any_port = format!("{}:0", self.builder.host);
        command
            .args(["node", "run", "--data-dir"])
            .arg(&self.data_dir)
            .args(["--http-addr", &any_port, "--metrics-addr", &any_port])
            .args(&self.builder.args)
            .env("ORAMA_HOME", self.home.path())
            .env(COMPILER_VARIABLE, shared_compiler(&self.builder.program()))
            .stdin(Stdio::null());
        for (name, value) in &self.builder.env {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        command
    }

    pub(super) async fn launch(&mut self) -> Result<Duration, StartFailure> {
        self.spawn();
        self.await_ready().await
    }

    /// Starts the process and does not wait for anything.
    pub fn spawn(&mut self) {
        assert!(self.child.is_none(), "the node runs already");
        self.starts += 1;
        let child = self
            .command()
            .stdout(
                File::create(self.log_file(self.starts, "stdout")).expect("the node's stdout file"),
            )
            .stderr(
                File::create(self.log_file(self.starts, "stderr")).expect("the node's stderr file"),
            )
            .spawn()
            .expect("starting the node");
        self.child = Some(child);
        self.began = Instant::now();
    }

    /// The address that follows `mark` on the node's stdout since its last start.
    fn announced(&self, mark: &str) -> Option<String> {
        let stdout = std::fs::read_to_string(self.log_file(self.starts, "stdout")).ok()?;
        stdout
            .lines()
            .filter_map(|line| line.split_once(mark))
            .find_map(|(_, rest)| rest.split_whitespace().next().map(str::to_owned))
            // Without a final newline, the address may be incomplete.
            .filter(|_| stdout.ends_with('\n'))
    }

    /// Waits until the node prints the console's URL, and returns it as `http://ADDRESS`.
    pub async fn console_url(&self) -> String {
        let began = Instant::now();
        loop {
            if let Some(url) = self.announced("console on ") {
                return url;
            }
            assert!(began.elapsed() < self.builder.ready_within, "no console");
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    /// Waits until the node is ready, and returns its startup time.
    pub async fn await_ready(&mut self) -> Result<Duration, StartFailure> {
        self.await_start(true).await
    }

    /// Waits until the node has printed its addresses.
    pub async fn await_listening(&mut self) -> Result<Duration, StartFailure> {
        self.await_start(false).await
    }

    async fn await_start(&mut self, until_ready: bool) -> Result<Duration, StartFailure> {
        loop {
            let exit_status = self
                .child
                .as_mut()
                .and_then(|c| c.try_wait().expect("the node's state"));
            if exit_status.is_some() || self.began.elapsed() > self.builder.ready_within {
                if exit_status.is_none() {
                    self.kill();
                }
                self.child = None;
                self.failed_starts.push(self.starts);
                return Err(StartFailure {
                    status: exit_status,
                    stderr: self.log_of(self.starts),
                });
            }
            if let (Some(gateway), Some(metrics)) = (
                self.announced("listening on "),
                self.announced("metrics on http://"),
            ) {
                *self.base.lock() = gateway;
                self.metrics = format!("http://{metrics}");
                if !until_ready || self.is_ready().await {
                    return Ok(self.began.elapsed());
                }
            }
            let pause = if self.builder.eager_readiness {
                Duration::from_millis(2)
            } else {
                backoff(self.began)
            };
            tokio::time::sleep(pause).await;
        }
    }

    /// Whether `/readyz` returns 200.
    pub async fn is_ready(&self) -> bool {
        let url = format!("{}/readyz", self.metrics);
        match self.http.get(url).send().await {
            Ok(response) => response.status() == 200,
            Err(_) => false,
        }
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().expect("killing the node");
            let status = child.wait().expect("waiting for the node to exit");
            assert!(
                status.signal() == Some(9) || status.success(),
                "the node had ended by itself before it was killed: {status}\n{}",
                self.log_tail()
            );
        }
    }

    fn signal(&self, signal: rustix::process::Signal) {
        let child = self.child.as_ref().expect("the node runs");
        let pid = rustix::process::Pid::from_child(child);
        rustix::process::kill_process(pid, signal).expect("sending a signal");
    }
    /// Sends SIGTERM and does not wait.
    pub fn terminate(&self) {
        self.signal(rustix::process::Signal::TERM);
    }
    /// Sends SIGINT, as Ctrl-C does, and does not wait.
    pub fn interrupt(&self) {
        self.signal(rustix::process::Signal::INT);
    }
    /// Sends SIGSTOP. The node's connections stay open.
    pub fn pause(&self) {
        self.signal(rustix::process::Signal::STOP);
    }
    /// SIGCONT.
    pub fn resume(&self) {
        self.signal(rustix::process::Signal::CONT);
    }
    /// Whether there is a process.
    pub fn is_running(&self) -> bool {
        self.child.is_some()
    }

    /// Waits for the process to end by itself.
    pub async fn wait(&mut self, limit: Duration) -> ExitStatus {
        let began = Instant::now();
        let mut child = self.child.take().expect("the node runs");
        loop {
            if let Some(status) = child.try_wait().expect("the node's state") {
                return status;
            }
            if began.elapsed() > limit {
                let _ = child.kill();
                let _ = child.wait();
                panic!("the node did not end in {limit:?}\n{}", self.log_tail());
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Sends SIGTERM, and asserts exit code 0.
    pub async fn stop(&mut self) {
        self.terminate();
        let status = self.wait(Duration::from_secs(40)).await;
        assert!(
            status.success(),
            "SIGTERM must end in exit code 0, got {status}\n{}",
            self.log_tail()
        );
    }

    /// Restarts the node on the same data directory, and returns its startup time.
    pub async fn start_again(&mut self) -> Duration {
        match self.try_start_again().await {
            Ok(startup_time) => startup_time,
            Err(failure) => panic!(
                "the node did not start again ({:?}); its stderr:\n{}",
                failure.status, failure.stderr
            ),
        }
    }
    /// Restarts the node. Returns an error if it exits before it is ready.
    pub async fn try_start_again(&mut self) -> Result<Duration, StartFailure> {
        self.launch().await
    }
    /// Kills the node with SIGKILL and restarts it.
    pub async fn crash_and_restart(&mut self) -> Duration {
        self.kill();
        self.start_again().await
    }
    /// Changes the settings of the next start.
    pub fn reconfigure(&mut self, change: impl FnOnce(NodeBuilder) -> NodeBuilder) {
        self.builder = change(std::mem::take(&mut self.builder));
    }

    /// Starts a second process with the same settings and data directory, and returns its failure.
    pub async fn start_second_process(&self) -> StartFailure {
        let mut command = tokio::process::Command::from(self.command());
        command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        let output = tokio::time::timeout(Duration::from_secs(20), command.output())
            .await
            .expect("a second node on the same directory must end by itself")
            .expect("starting a second node");
        StartFailure {
            status: Some(output.status),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}
