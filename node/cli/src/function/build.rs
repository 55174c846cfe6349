//! `orama function build`: compiles the sources to `function.wasm`. After an error there is no `function.wasm`.

mod build_lock;
mod cargo;
mod environment;
mod esbuild;
mod go_jumps;
mod go_overlay;
mod go_packages;
mod go_patches;
mod go_sizes;
mod go_warnings;
mod golang;
mod inputs;
pub mod on_save;
mod process_group;
mod script;

use std::fmt::{self, Display, Formatter};
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant, SystemTime};

use orama_proto::ContentId;
use orama_proto::function::WANTS_ENV_EXPORT;
use orama_proto::limits::WASM_MAX_BYTES;
use serde_json::json;
use tokio::process::Command;

pub use self::build_lock::BuildLock;
pub use self::go_warnings::warn_of_sockets;
use self::go_warnings::warn_of_unused_socket_handlers;
use self::golang::Compiler;
pub use self::inputs::BuildRecord;
use self::inputs::{Inputs, LastBuild};
use self::process_group::ProcessGroup;
use super::super::App;
use super::super::error::{CliError, Result};
use super::super::interrupt::Interrupt;
use super::super::output::{Output, seconds};
use super::super::prompt::file_bytes;
use super::project::{Project, WASM, check_wasm};
use super::sdk_copy::{Sdk, SdkCopy};
use super::toolchain::{Finder, Tool};

/// The size limit of a built module. It exceeds the deploy limit, so that an oversized module is still built and
/// reported.
const BUILT_MAX_BYTES: usize = 16 * WASM_MAX_BYTES;

/// An empty custom section at the end of each module that is built here. A module without it was made by hand,
/// or by an earlier release.
pub const MARK: &[u8] = b"\0\x0c\x0borama.build";

pub struct BuildOutput {
    pub path: PathBuf,
    pub bytes: usize,
    tool: &'static str,
    duration: Duration,
    /// Whether the module was already up to date.
    fresh: bool,
}

pub async fn run(app: &mut App, dir: &Path, interrupt: &mut Interrupt) -> Result<()> {
    let environment = app.target().ok().and_then(|target| target.environment);
    let project = Project::open(dir, environment.as_deref())?;
    let finder = Finder::from_env(app.home.path());
    let tool = finder.choose(&project)?;
    let _lock = BuildLock::acquire(&project, &mut app.out).await;
    let built = tokio::select! {
        biased;
        () = interrupt.next() => Err(CliError::Interrupted("interrupted; nothing was built".into())),
        built = build(&project, &tool, app.home.path(), &mut app.out) => built,
    };
    let built = built.inspect_err(|_| {
        // An older module must not be mistaken for the result of this build.
        let _ = fs::remove_file(project.wasm());
    })?;
    warn_of_sockets(&file_bytes(&built.path, BUILT_MAX_BYTES)?, &mut app.out);
    if app.out.json() {
        return app.out.value(&json!({
            "path": built.path,
            "bytes": built.bytes,
            "tool": built.tool,
            "duration_ms": u64::try_from(built.duration.as_millis()).unwrap_or(u64::MAX),
        }));
    }
    app.out.line(&built)
}

impl Display for BuildOutput {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let path = self.path.display();
        let bytes = self.bytes;
        if self.fresh {
            write!(
                f,
                "{path} ({bytes} bytes) is up to date: no source has changed"
            )
        } else {
            write!(f, "Built {path} ({bytes} bytes)")
        }
    }
}

/// Builds a project, unless its module is up to date. Dropping the future stops the compiler. `home` is the CLI's home
/// directory. The caller holds the project's [`BuildLock`].
///
/// # Errors
/// The compiler's own messages are already on stderr.
pub async fn build(
    project: &Project,
    tool: &Tool,
    home: &Path,
    out: &mut Output,
) -> Result<BuildOutput> {
    let timer = Instant::now();
    // The module gets the build's start time, so that a source saved during the build is newer than the module.
    let started_at = SystemTime::now();
    let built = |bytes, fresh| BuildOutput {
        path: project.wasm(),
        bytes,
        tool: tool.name(),
        duration: timer.elapsed(),
        fresh,
    };
    warn_of_unused_socket_handlers(project, out);
    let sdk = if project.has("Cargo.toml") {
        Sdk::Rust
    } else {
        Sdk::Go
    };
    if !matches!(tool, Tool::Script(_) | Tool::Worker)
        && let Some(copy) = SdkCopy::find(&project.dir, sdk)
    {
        copy.warn_if_outdated(out);
    }
    let record = BuildRecord::for_project(project, home);
    let mut inputs = match Compiler::for_tool(tool) {
        Some(compiler) => compiler.inputs(project).await,
        None => None,
    };
    if let Some(inputs) = &inputs
        && let Some(bytes) = already_built(project, inputs, &record, started_at)
    {
        return Ok(built(bytes, true));
    }
    // An absolute path is more informative than `.`.
    let absolute_dir = fs::canonicalize(&project.dir).unwrap_or_else(|_| project.dir.clone());
    out.progress(format_args!("Building {}...", absolute_dir.display()));
    // The file is next to the target, so that the rename is atomic. TinyGo requires the extension.
    let part_name = format!(".function-{}.part.wasm", std::process::id());
    let part = tempfile::TempPath::try_from_path(project.dir.join(&part_name))
        .map_err(CliError::file("cannot access", &project.dir))?;
    let part: &Path = &part;
    let mut fresh = false;
    match tool {
        Tool::TinyGo(program) | Tool::Go(program) => {
            let compiler = Compiler::new(tool, program);
            compiler.build(project, &part_name, out).await?;
        }
        Tool::Cargo(program) => {
            out.progress(format_args!("  with cargo ({})", program.display()));
            let output = cargo::build(project, program, part, &record).await?;
            inputs = output.inputs;
            fresh = output.fresh;
        }
        Tool::Script(entry) => script::build(project, entry, part, out).await?,
        Tool::Worker => script::build_worker(project, part, out).await?,
        Tool::Command(line) => run_build_command(project, line, &part_name, out).await?,
    }
    let mut bytes = file_bytes(part, BUILT_MAX_BYTES)?;
    check_wasm(part, &bytes)?;
    let is_compiled = matches!(tool, Tool::Go(_) | Tool::TinyGo(_) | Tool::Cargo(_));
    if (is_compiled || super::project::exports(&bytes, WANTS_ENV_EXPORT))
        && let Some(marked) = environment::add_exports(&bytes)
    {
        bytes = marked;
        fs::write(part, &bytes).map_err(CliError::file("cannot change", part))?;
    }
    let mut file = fs::File::options()
        .append(true)
        .open(part)
        .map_err(CliError::file("cannot open", part))?;
    file.write_all(MARK)
        .and_then(|()| file.set_modified(started_at))
        .map_err(CliError::file("cannot change", part))?;
    bytes.extend(MARK);
    let wasm = project.wasm();
    fresh &= file_bytes(&wasm, BUILT_MAX_BYTES).is_ok_and(|old| old == bytes);
    fs::rename(part, &wasm).map_err(CliError::file("cannot write", &wasm))?;
    match inputs {
        Some(inputs) => record.save(&LastBuild {
            inputs,
            module: ContentId::of(&bytes),
        }),
        None => record.forget(),
    }
    let built = built(bytes.len(), fresh);
    out.progress(format_args!(
        "  {} took {}",
        tool.name(),
        seconds(built.duration)
    ));
    if built.bytes > WASM_MAX_BYTES {
        out.warn(format_args!(
            "{WASM} has {} bytes; more than {WASM_MAX_BYTES} cannot be deployed",
            built.bytes
        ));
    }
    Ok(built)
}

/// The size of the existing module, if the last build made it from the same inputs.
fn already_built(
    project: &Project,
    inputs: &Inputs,
    record: &BuildRecord,
    started_at: SystemTime,
) -> Option<usize> {
    let (last_build, _) = record.last()?;
    let module = file_bytes(&project.wasm(), BUILT_MAX_BYTES).ok()?;
    if last_build.inputs != *inputs || last_build.module != ContentId::of(&module) {
        return None;
    }
    // Update the modification time, which is all that a machine without a compiler can compare.
    let file = fs::File::open(project.wasm()).ok()?;
    file.set_modified(started_at).ok()?;
    Some(module.len())
}

/// The source files and directories outside the project, as far as the compiler reports them.
pub async fn external_sources(project: &Project, tool: &Tool) -> Vec<PathBuf> {
    if let Tool::Cargo(program) = tool {
        return cargo::path_dependencies(project, program).await;
    }
    match Compiler::for_tool(tool) {
        Some(compiler) => compiler.sources(project).await.unwrap_or_default(),
        None => Vec::new(),
    }
}

async fn run_build_command(
    project: &Project,
    line: &str,
    part: &str,
    out: &mut Output,
) -> Result<()> {
    out.progress(format_args!("  with build.command: {line}"));
    let wasm = project.wasm();
    // Delete old outputs first, so that they are not mistaken for the command's result.
    for result in [WASM, script::BUNDLE, script::SOURCE_MAP] {
        let path = project.dir.join(result);
        match fs::remove_file(&path) {
            Ok(()) => {}
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => {}
            Err(e) => return Err(CliError::file("cannot remove", &path)(e)),
        }
    }
    let mut command = Command::new("sh");
    command.arg("-c").arg(line);
    run_compiler(project, &mut command, "build.command").await?;
    if !wasm.is_file() && project.has(script::BUNDLE) {
        return script::pack_bundle(project, &project.dir.join(part));
    }
    if !wasm.is_file() {
        return Err(CliError::Build(format!(
            "build.command succeeded but produced no {WASM} in {}, and no {}",
            project.dir.display(),
            script::BUNDLE
        )));
    }
    fs::rename(&wasm, project.dir.join(part)).map_err(CliError::file("cannot move", &wasm))
}

/// Runs a compiler in the project. Its output goes to stderr, because stdout is reserved for the result.
async fn run_compiler(project: &Project, command: &mut Command, name: &str) -> Result<()> {
    if command.as_std().get_current_dir().is_none() {
        command.current_dir(&project.dir);
    }
    command
        .stdin(Stdio::null())
        .stdout(std::io::stderr())
        .stderr(Stdio::inherit());
    let io_error = || CliError::file("cannot run", name);
    let (mut child, group) = ProcessGroup::spawn(command).map_err(io_error())?;
    let status = child.wait().await.map_err(io_error())?;
    group.ended();
    if status.success() {
        return Ok(());
    }
    Err(CliError::Build(format!("build failed: {name}: {status}")))
}

#[cfg(test)]
#[path = "build_tests.rs"]
mod tests;
