//! Bundles a script with the project's own esbuild. The build options and the shims for Node's modules are in
//! `esbuild/`. The bundle stays in memory.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::process::Stdio;

use orama_js::Files;
use serde::Deserialize;
use serde_json::json;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use super::super::super::error::{CliError, Result};
use super::super::project::Project;
use super::process_group::ProcessGroup;
use super::script::BUNDLE;

macro_rules! embedded {
    ($($file:literal,)*) => {
        &[$(($file, include_str!(concat!("esbuild/", $file)))),*]
    };
}

/// The files that `bundle.mjs` reads from its stdin.
const FILES: &[(&str, &str)] = embedded![
    "open-next.mjs",
    "shims/addresses.cjs",
    "shims/bcryptjs.js",
    "shims/cloudflare/node.js",
    "shims/deep-equal.js",
    "shims/errors.js",
    "shims/globals.js",
    "shims/http/client.cjs",
    "shims/http/messages.cjs",
    "shims/http/server.cjs",
    "shims/mime.js",
    "shims/missing-streams.cjs",
    "shims/noble-scrypt.js",
    "shims/node/assert.cjs",
    "shims/node/buffer.js",
    "shims/node/diagnostics_channel.cjs",
    "shims/node/events.cjs",
    "shims/node/module.cjs",
    "shims/node/path.cjs",
    "shims/node/stream.cjs",
    "shims/node/stream/consumers.js",
    "shims/node/string_decoder.js",
    "shims/node/timers.cjs",
    "shims/node/timers/promises.js",
    "shims/node/url.js",
    "shims/node/util.js",
    "shims/unavailable.cjs",
    "shims/zlib-streams.js",
    "source-map.mjs",
];

/// The result of bundling.
#[derive(Deserialize)]
pub struct Bundle {
    code: String,
    pub map: String,
}

impl Files for Bundle {
    fn has(&self, name: &str) -> bool {
        name == BUNDLE
    }

    fn read(&self, _: &str) -> Result<String, String> {
        Ok(self.code.clone())
    }
}

/// The output of `bundle.mjs`.
#[derive(Deserialize)]
#[serde(untagged)]
enum Outcome {
    Bundled(Bundle),
    Missing {
        missing: Vec<String>,
        uninstalled: Vec<String>,
    },
}

pub fn has_own_node_env(project: &Project) -> bool {
    let node_env = project.manifest.spec.env_vars.get("NODE_ENV");
    let vars = project.wrangler.as_ref().map(|it| &it.settings.vars);
    let declared = || vars?.get("NODE_ENV")?.as_str();
    node_env
        .map(String::as_str)
        .or_else(declared)
        .is_some_and(|value| value != "production")
}

/// Bundles the script with the entry point `entry`. `reason` explains why bundling is needed, and is shown if a tool is
/// missing.
pub async fn bundle(project: &Project, entry: &str, reason: &str) -> Result<Bundle> {
    let options = json!({
    "entry": entry,
    "outfile": BUNDLE,
    "wrangler": project.wrangler.as_ref().map(crate::function::wrangler::bundler::options),
    "ownNodeEnv": has_own_node_env(project),
    "builtins": orama_js::builtin_modules().collect::<Vec<_>>(),
    });
    let mut command = Command::new("node");
    command
        .args(["--input-type=module", "--eval"])
        .arg(include_str!("esbuild/bundle.mjs"))
        .arg(options.to_string())
        .current_dir(&project.dir)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::inherit());
    let missing_tool = |tool: &str, hint: String| CliError::Toolchain {
        message: format!("bundling needs {tool}\nthe script is bundled because of this: {reason}"),
        hint,
    };
    let (mut child, group) = ProcessGroup::spawn(&mut command).map_err(|e| match e.kind() {
        ErrorKind::NotFound => missing_tool(
            "Node.js, which is not on PATH",
            "install Node.js 20 or newer from https://nodejs.org".into(),
        ),
        _ => CliError::file("cannot run", "node")(e),
    })?;
    if let Some(mut stdin) = child.stdin.take() {
        let files = json!(BTreeMap::from_iter(FILES.iter().copied())).to_string();
        // If Node.js has failed, its exit status says so.
        let _ = stdin.write_all(files.as_bytes()).await;
    }
    let output = child
        .wait_with_output()
        .await
        .map_err(CliError::file("cannot run", "node"))?;
    group.ended();
    if !output.status.success() {
        return Err(CliError::Build(format!(
            "build failed: esbuild: {}; if it could not resolve a package, run `npm install`",
            output.status
        )));
    }
    // Parse only the last line, because code loaded through NODE_OPTIONS may also print to stdout.
    let stdout = String::from_utf8_lossy(&output.stdout);
    match serde_json::from_str(stdout.lines().last().unwrap_or_default()) {
        Ok(Outcome::Bundled(bundle)) => Ok(bundle),
        Ok(Outcome::Missing { uninstalled, .. }) if !uninstalled.is_empty() => {
            Err(CliError::Toolchain {
                message: format!(
                    "these packages of package.json are not installed: {}",
                    uninstalled.join(", ")
                ),
                hint: "run `npm install` in the project".into(),
            })
        }
        Ok(Outcome::Missing { missing, .. }) => {
            let packages = missing.join(" ");
            let hint = format!("run `npm install --save-dev {packages}` in the project");
            Err(if packages.starts_with("readable-stream") {
                CliError::Toolchain {
                    message: "the script or one of its packages uses Node's streams, which need readable-stream".into(),
                    hint,
                }
            } else {
                missing_tool(
                    &format!("packages that are not installed: {packages}"),
                    hint,
                )
            })
        }
        Err(e) => Err(CliError::Build(format!(
            "build failed: the output of esbuild cannot be read: {e}"
        ))),
    }
}
