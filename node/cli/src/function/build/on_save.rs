//! Runs a Wrangler project's own build for `orama dev`. It runs before the configuration to deploy is read, because
//! the build may generate that file.

use std::path::Path;
use std::process::Stdio;

use tokio::process::Command;

use super::process_group::ProcessGroup;
use crate::error::{CliError, Result};
use crate::function::wrangler::package_json::package_manager;
use crate::function::wrangler::source_build::{Builder, SourceBuild};
use crate::output::{Output, printable};

/// Set for the build. The CLI does not run under it, so that a build can neither recurse nor deploy.
pub const IN_BUILD_VARIABLE: &str = "ORAMA_IN_DEV_BUILD";

/// Dropping the future stops the build.
pub async fn run(build: &SourceBuild, out: &mut Output) -> Result<()> {
    let mut dir = build.dir.clone();
    let mut command = Command::new("sh");
    let line = match &build.builder {
        Builder::Command(line) => {
            dir.extend(build.config.iter().map(|it| &it.settings.build.cwd));
            line.clone()
        }
        Builder::Script | Builder::Tool(_) => {
            // The script may deploy from a file that was not inspected. A token takes precedence over Wrangler's login.
            command.env("CLOUDFLARE_API_TOKEN", "withheld-by-orama-dev");
            command
                .env("CLOUDFLARE_API_KEY", "")
                .env_remove("CF_API_KEY");
            match build.builder {
                Builder::Tool(line) => line.to_owned(),
                _ => format!("{} run build", package_manager(&dir)),
            }
        }
        Builder::NotNeeded => {
            if build.has_build_script {
                out.progress(
                    "The `build` script is not run, because `main` and the assets look like sources. \
                     Set `build.command` if they are build output.",
                );
            }
            return Ok(());
        }
        Builder::DeployingScript | Builder::Unknown => return Ok(()),
    };
    let shown = printable(&line);
    if dir == Path::new(".") {
        out.progress(format_args!("Running `{shown}`..."));
    } else {
        out.progress(format_args!("Running `{shown}` in {}...", dir.display()));
    }
    // The build runs third-party code. Several of these variables hold credentials, and it needs none of them.
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("ORAMA_") {
            command.env_remove(name);
        }
    }
    // The Vite plugin applies the section `env.NAME` while it builds.
    if let Some(name) = build.config.as_ref().and_then(|it| it.environment.as_ref()) {
        command.env("CLOUDFLARE_ENV", name);
    }
    command
        .arg("-c")
        .arg(with_project_tools(&line))
        .current_dir(&dir)
        .env(IN_BUILD_VARIABLE, "1")
        // The browser shows the output as plain text.
        .env("NO_COLOR", "1")
        .stdin(Stdio::null())
        .stdout(std::io::stderr());
    let io_error = || CliError::file("cannot run the build in", &dir);
    // The group is stopped after a successful build too: SvelteKit's leaves a workerd running each time.
    let (mut child, _group) = ProcessGroup::spawn(&mut command).map_err(io_error())?;
    let status = child.wait().await.map_err(io_error())?;
    if status.success() {
        return Ok(());
    }
    let mut message = format!("build failed: `{shown}`: {status}");
    if build.builder == Builder::Script && !has_packages(&dir) {
        message += &format!(
            "; run `{} install`, then save a file",
            package_manager(&dir)
        );
    }
    Err(CliError::Build(message))
}

/// Wrangler usually runs through npm, which puts the project's tools on PATH.
pub(super) fn with_project_tools(line: &str) -> String {
    format!("PATH=\"$PWD/node_modules/.bin:$PATH\"\n{line}")
}

fn has_packages(dir: &Path) -> bool {
    let has_them = |dir: &Path| dir.join("node_modules").is_dir();
    dir.canonicalize()
        .is_ok_and(|dir| dir.ancestors().any(has_them))
}
