//! Runs the CLI in an isolated home directory.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use serde_json::Value;
use tempfile::TempDir;

use crate::client::{DEPLOY_TIMEOUT, Tenant};
use crate::node::{COMPILER_VARIABLE, orama_binary, shared_compiler};
use crate::{guests, size};

/// Runs `orama` with an isolated `ORAMA_HOME`.
pub struct Orama {
    binary: PathBuf,
    home: TempDir,
    env: Vec<(String, String)>,
}

/// The exit code and output of a command.
#[derive(Debug)]
pub struct CliOutput {
    /// The exit code, or -1 if a signal killed the process.
    pub code: i32,
    /// Its stdout.
    pub stdout: String,
    /// Its stderr.
    pub stderr: String,
}

impl Default for Orama {
    fn default() -> Self {
        Self::new()
    }
}

impl Orama {
    /// Creates an empty home directory.
    pub fn new() -> Self {
        let home = tempfile::Builder::new()
            .prefix("orama-home-")
            .tempdir()
            .expect("a temporary directory");
        let go = guests::go_toolchain();
        let mut path = vec![go.parent().expect("the toolchain's directory").to_owned()];
        path.extend(std::env::split_paths(
            &std::env::var_os("PATH").unwrap_or_default(),
        ));
        let path = std::env::join_paths(path).expect("a PATH");
        let mut env = vec![("PATH".to_owned(), path.to_string_lossy().into_owned())];
        env.push((COMPILER_VARIABLE.into(), shared_compiler(&orama_binary())));
        env.extend(
            guests::go_environment()
                .into_iter()
                .map(|(name, value)| (name.to_owned(), value)),
        );
        Self {
            binary: orama_binary(),
            home,
            env,
        }
    }
    /// Talks to this tenant's node with its credential.
    pub fn for_tenant(tenant: &Tenant) -> Self {
        Self::new()
            .env("ORAMA_API_URL", tenant.url())
            .env("ORAMA_TOKEN", &tenant.credential)
    }
    /// Makes the current user's Rust toolchains available to commands.
    pub fn with_rust(self) -> Self {
        let home = std::env::home_dir().expect("a home");
        let dirs = [("RUSTUP_HOME", ".rustup"), ("CARGO_HOME", ".cargo")];
        let mut orama = self;
        if size(true, false) {
            // Disable optimisation, which would take longer than the rest of the test.
            orama = orama.env("CARGO_PROFILE_RELEASE_LTO", "off");
            orama = orama.env("CARGO_PROFILE_RELEASE_OPT_LEVEL", "0");
        }
        dirs.into_iter().fold(orama, |orama, (name, dir)| {
            let dir = std::env::var_os(name).map_or_else(|| home.join(dir), Into::into);
            orama.env(name, dir.to_string_lossy())
        })
    }
    /// Runs another binary, such as that of an older release.
    pub fn binary(self, binary: PathBuf) -> Self {
        Self { binary, ..self }
    }
    /// Sets an environment variable.
    pub fn env(mut self, name: &str, value: impl Into<String>) -> Self {
        self.env.push((name.into(), value.into()));
        self
    }
    /// The home directory, which is also the default working directory.
    pub fn home(&self) -> &Path {
        self.home.path()
    }
    /// Builds a command without starting it.
    pub fn command(&self, dir: &Path, args: &[&str]) -> tokio::process::Command {
        let mut command = tokio::process::Command::new(&self.binary);
        // The S3 client must use neither the machine's AWS settings nor its instance metadata.
        for (name, _) in std::env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"AWS_") {
                command.env_remove(name);
            }
        }
        command.env("AWS_EC2_METADATA_DISABLED", "true");
        command
            .args(args)
            .current_dir(dir)
            .env("HOME", self.home())
            .env("ORAMA_HOME", self.home().join(".orama"))
            .env_remove("ORAMA_API_URL")
            .env_remove("ORAMA_GATEWAY_URL")
            .env_remove("ORAMA_TOKEN")
            .envs(self.env.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        command
    }
    /// Runs a command in this directory.
    pub async fn run_in(&self, dir: impl Into<PathBuf>, args: &[&str]) -> CliOutput {
        let output = self.command(&dir.into(), args).output();
        let output = tokio::time::timeout(DEPLOY_TIMEOUT, output)
            .await
            .unwrap_or_else(|_| panic!("orama {args:?} did not end"))
            .expect("running orama");
        let result = CliOutput {
            code: output.status.code().unwrap_or(-1),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        };
        assert!(
            !result.stderr.contains("panicked at"),
            "orama {args:?} panicked: {result:?}"
        );
        result
    }
    /// Runs a command in the home directory.
    pub async fn run(&self, args: &[&str]) -> CliOutput {
        self.run_in(self.home(), args).await
    }
    /// Runs a command that must succeed, and returns its stdout.
    pub async fn ok(&self, args: &[&str]) -> String {
        self.ok_in(self.home(), args).await
    }
    /// Like [`Self::ok`], in the given directory.
    pub async fn ok_in(&self, dir: impl Into<PathBuf>, args: &[&str]) -> String {
        let result = self.run_in(dir, args).await;
        assert_eq!(result.code, 0, "orama {args:?}: {result:?}");
        result.stdout
    }
    /// Runs a command with `--json`, asserts success and parses the output.
    pub async fn json(&self, args: &[&str]) -> Value {
        let args: Vec<&str> = args.iter().copied().chain(["--json"]).collect();
        let result = self.ok(&args).await;
        serde_json::from_str(&result).unwrap_or_else(|e| panic!("orama {args:?} ({e}): {result}"))
    }
}

impl CliOutput {
    /// Asserts the exit code. A failed command must also have written to stderr.
    #[track_caller]
    pub fn expect_code(self, code: i32) -> Self {
        assert_eq!(self.code, code, "{self:?}");
        if code != 0 {
            assert!(
                !self.stderr.trim().is_empty(),
                "a failed command must print an error: {self:?}"
            );
        }
        self
    }
    /// Stdout followed by stderr.
    pub fn all(&self) -> String {
        format!("{}{}", self.stdout, self.stderr)
    }
}
