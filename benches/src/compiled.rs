//! Builds functions in Go, and waits for their snapshots.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use orama_proto::function::FunctionInfo;
use orama_tests::{Reply, Tenant, guests, orama_binary};

/// Builds a `function.go` with the CLI and the repository's SDK. `language` is `go` or `tinygo`.
pub fn go(source: &str, language: &str) -> anyhow::Result<Vec<u8>> {
    go_with(&orama_binary(), source, &format!("language: {language}"))
}

/// Like [`go`], with this CLI and these settings in `build` of function.yaml.
pub fn go_with(cli: &Path, source: &str, settings: &str) -> anyhow::Result<Vec<u8>> {
    let temporary = tempfile::tempdir()?;
    let dir = temporary.path().join("bench");
    std::fs::create_dir(&dir)?;
    std::fs::write(dir.join("function.go"), source)?;
    let sdk = Path::new(env!("CARGO_MANIFEST_DIR")).join("../sdk/go/fn");
    let module = format!(
        "module function.local/bench\ngo 1.22\nrequire orama/fn v0.0.0\nreplace orama/fn => {:?}\n",
        sdk.canonicalize()?
    );
    std::fs::write(dir.join("go.mod"), module)?;
    let manifest = format!("name: bench\nbuild: {{{settings}}}\n");
    std::fs::write(dir.join("function.yaml"), manifest)?;
    let output = Command::new(cli)
        .args(["function", "build"])
        .arg(&dir)
        .env("ORAMA_HOME", temporary.path().join("home"))
        .env("ORAMA_GO", guests::go_toolchain())
        .envs(guests::go_environment())
        .output()?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(std::fs::read(dir.join("function.wasm"))?)
}

/// Invokes a function until the node has taken its snapshot or has given up. Returns how the function starts.
pub async fn wait_for_snapshot(
    tenant: &Tenant,
    function: &str,
    invoke: impl AsyncFn() -> Reply,
) -> anyhow::Result<String> {
    for _ in 0..2400 {
        let reply = invoke().await;
        ensure!(reply.status == 200, "{function} returned {reply:?}");
        let reply = tenant.get(&format!("/v1/functions/{function}")).await;
        let info: FunctionInfo = reply.expect(200).parse();
        let start = info.start.context("no start mode was reported")?;
        let reason = start.reason.unwrap_or_default();
        if start.snapshot {
            let micros = start.micros.unwrap_or_default();
            return Ok(format!("snapshot, {micros} µs"));
        }
        if !reason.contains("being made") {
            return Ok("no snapshot".into());
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    anyhow::bail!("the snapshot of {function} is not ready")
}
