//! Cloudflare's Wrangler, which `scripts/install-test-tools.sh` installs. Tests compare Orama with it.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use tokio::process::Command;

/// The directory that holds Wrangler's `node_modules`, and a recent Node.js if the system has none.
pub fn prefix() -> PathBuf {
    let prefix = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../.build/wrangler")
        .canonicalize();
    prefix.expect("Wrangler is not installed: run scripts/install-test-tools.sh")
}

/// A Node.js that can load Wrangler, set up to work offline in `dir`.
pub fn node(dir: &Path) -> Command {
    let prefix = prefix();
    let inherited = std::env::var("PATH").unwrap_or_default();
    let mut command = Command::new("node");
    command
        .current_dir(dir)
        .env("PATH", format!("{}/bin:{inherited}", prefix.display()))
        .env("NODE_PATH", prefix.join("node_modules"))
        .env("XDG_CONFIG_HOME", dir.join(".wrangler/home"))
        .env("WRANGLER_SEND_METRICS", "false")
        // Printing the banner checks for updates.
        .env("WRANGLER_HIDE_BANNER", "true")
        .env("CLOUDFLARE_CF_FETCH_ENABLED", "false")
        .env("CI", "true")
        .env("NO_COLOR", "1")
        .env_remove("CLOUDFLARE_ENV")
        .stdin(Stdio::null())
        .kill_on_drop(true);
    command
}

/// The command `wrangler` in `dir`. Pass `--local` or `--dry-run`, since tests have no account.
pub fn command(dir: &Path) -> Command {
    let mut command = node(dir);
    // The script in `bin/` would start this one as a child, which outlives a failed test.
    command.arg(prefix().join("node_modules/wrangler/wrangler-dist/cli.js"));
    command
}

/// Runs a Wrangler command that must succeed, and returns its stdout.
pub async fn run(dir: &Path, args: &[&str]) -> String {
    let output = command(dir)
        .args(args)
        .output()
        .await
        .expect("Node.js must be installed");
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "wrangler {args:?}: {stdout}{stderr}"
    );
    stdout.into_owned()
}
