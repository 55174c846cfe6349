//! Go and TinyGo: runs them, and finds the inputs of a module.

use std::ffi::OsStr;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use orama_proto::limits::WASM_MAX_BYTES;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use tokio::process::Command;

use super::super::super::error::{CliError, Result};
use super::super::super::output::Output;
use super::super::super::prompt::file_bytes;
use super::super::project::{Project, exports};
use super::super::toolchain::{Tool, go_version};
use super::go_overlay::Overlay;
use super::go_packages::Dependencies;
use super::go_patches::{PATCHES, unsupported_release};
use super::go_warnings::contains;
use super::inputs::Inputs;
use super::process_group::ProcessGroup;
use super::{BUILT_MAX_BYTES, go_jumps, go_sizes, run_compiler};

/// The first TinyGo version that builds WASI reactors, whose exports can be called repeatedly.
const REACTORS_SINCE: (u32, u32) = (0, 34);
const AS_REACTOR: &str = "-buildmode=c-shared";

/// A compiler of Go packages.
#[derive(Debug, Clone, Copy)]
pub struct Compiler<'a> {
    program: &'a Path,
    is_tinygo: bool,
}

impl<'a> Compiler<'a> {
    /// The compiler of a tool that is TinyGo or Go.
    pub fn new(tool: &Tool, program: &'a Path) -> Self {
        let is_tinygo = matches!(tool, Tool::TinyGo(_));
        Self { program, is_tinygo }
    }

    /// The compiler, if the tool is Go or TinyGo.
    pub fn for_tool(tool: &'a Tool) -> Option<Self> {
        match tool {
            Tool::TinyGo(program) | Tool::Go(program) => Some(Self::new(tool, program)),
            Tool::Cargo(_) | Tool::Command(_) | Tool::Script(_) | Tool::Worker => None,
        }
    }

    /// Compiles the package of the project's directory into the file `part` there.
    ///
    /// # Errors
    /// The compiler's own messages are already on stderr.
    pub async fn build(self, project: &Project, part: &str, out: &mut Output) -> Result<()> {
        let program = self.program.display();
        let own_flags: &[&str] = if self.is_tinygo {
            out.progress(format_args!("  with TinyGo ({program})"));
            // TinyGo optimises for size by default. The project's flags come later and override these.
            &["-target", "wasi", "-opt=2", "-no-debug"]
        } else {
            let version = go_version(self.program)?;
            out.progress(format_args!("  with {version} ({program})"));
            // Without embedded paths and revisions, the build is reproducible and has the same content id everywhere.
            &["-trimpath", "-buildvcs=false", "-ldflags=-s -w"]
        };
        let mut build = Build {
            compiler: self,
            project,
            args: Vec::from_iter(
                ["build", "-o", part]
                    .iter()
                    .chain(own_flags)
                    .map(|&arg| arg.to_owned()),
            ),
            overlay: Overlay::new()?,
        };
        let flags = &project.manifest.build.flags;
        build.args.extend(flags.iter().cloned());
        if project.manifest.spec.options.ws_persistent {
            self.require_reactor_support(project, "ws_persistent: true")
                .await?;
            // A module that is called several times must not exit after `main`.
            build.args.push(AS_REACTOR.to_owned());
        }
        // Go reads only one overlay.
        let takes_overlay = !self.is_tinygo && !flags.iter().any(|flag| flag.contains("-overlay"));
        let has_default_overlay =
            std::env::var("GOFLAGS").is_ok_and(|flags| flags.contains("-overlay"));
        let mut packages = Dependencies::default();
        if takes_overlay && !has_default_overlay {
            packages = self.dependencies(project).await;
        }
        build.overlay.add_patches(&packages)?;
        build.overlay.add_transport(&packages)?;
        if !build.run_with_warm_up(&packages).await?
            && let Err(error) = build.run().await
        {
            build.check_patches(&packages).await?;
            return Err(error);
        }
        let read_module = || file_bytes(&project.dir.join(part), BUILT_MAX_BYTES);
        let mut bytes = read_module()?;
        // A module that exports `handle` must be built as a reactor. Otherwise it also exports `_start`, `handle` is
        // never called, and an empty `main` returns nothing.
        let is_reactor = exports(&bytes, "_start") && exports(&bytes, "handle");
        if is_reactor {
            out.progress("  it exports `handle`: a reactor");
            self.require_reactor_support(project, "an exported `handle`")
                .await?;
            build.args.push(AS_REACTOR.to_owned());
        }
        let lacks_files = takes_overlay && build.overlay.complete(&bytes)?;
        if is_reactor || lacks_files {
            build.run().await?;
            bytes = read_module()?;
        }
        if self.is_tinygo {
            return Ok(());
        }
        if !project.manifest.build.is_plain
            && let Some(rewritten) = go_jumps::rewrite(&bytes)
        {
            bytes = rewritten;
            let path = project.dir.join(part);
            fs::write(&path, &bytes).map_err(CliError::file("cannot change", &path))?;
        }
        if bytes.len() <= WASM_MAX_BYTES {
            return Ok(());
        }
        // Only a module with symbols tells whose code it holds.
        build.args.push("-ldflags=-w".to_owned());
        build.run().await?;
        Err(CliError::Build(go_sizes::explain(
            bytes.len(),
            &read_module()?,
            &packages,
        )))
    }

    /// Returns no packages if they cannot be listed. The build then reports why.
    async fn dependencies(self, project: &Project) -> Dependencies {
        let mut list = vec!["list", "-deps", "-f", Dependencies::FORMAT];
        list.extend(project.manifest.build.flags.iter().map(String::as_str));
        let listing = self.capture_output(self.program, project, &list).await;
        Dependencies::parse(&String::from_utf8_lossy(&listing.unwrap_or_default()))
    }

    /// Checks that the compiler can build reactors. An older TinyGo would only print its usage text.
    async fn require_reactor_support(self, project: &Project, required_by: &str) -> Result<()> {
        if !self.is_tinygo {
            return Ok(());
        }
        let output = self
            .capture_output(self.program, project, &["version"])
            .await;
        let output = String::from_utf8(output.unwrap_or_default()).unwrap_or_default();
        let version = output.split_whitespace().nth(2).unwrap_or_default();
        let mut numbers = version.split('.').map(str::parse::<u32>);
        match (numbers.next(), numbers.next()) {
            (Some(Ok(major)), Some(Ok(minor))) if (major, minor) < REACTORS_SINCE => {
                let (major, minor) = REACTORS_SINCE;
                Err(CliError::Build(format!(
                    "{required_by} needs TinyGo {major}.{minor} or newer, and this is {version}; with \
                     `build: {{language: go}}` in function.yaml, Go 1.24 or newer compiles it"
                )))
            }
            _ => Ok(()),
        }
    }

    /// The inputs of the project's module. Returns `None` if the project is invalid, or if a file may include other
    /// files that the compiler does not list.
    pub async fn inputs(self, project: &Project) -> Option<Inputs> {
        let flags = &project.manifest.build.flags;
        let (environment, packages) =
            tokio::join!(self.environment(project), self.packages(project));
        let environment = environment?;
        let packages = packages?;
        let go_env = |name: &str| environment.get(name).and_then(Value::as_str).unwrap_or("");
        let mut all_flags = flags
            .iter()
            .map(String::as_str)
            .chain(go_env("GOFLAGS").split_whitespace());
        // C files may include any others.
        if all_flags.any(|flag| flag_refers_to_file(project, flag))
            || packages.iter().any(Package::has_c)
        {
            return None;
        }
        let files = local_files(project, &packages, go_env("GOMODCACHE"));
        let program = fs::metadata(self.program).ok()?;
        let other_inputs = serde_json::json!({
            "release": env!("CARGO_PKG_VERSION"),
            "program": [self.program.to_str()?, &format!("{:?}", program.modified().ok()?)],
            "environment": environment,
            "flags": flags,
            "plain": project.manifest.build.is_plain,
            "reactor": project.manifest.spec.options.ws_persistent,
            "packages": packages,
        });
        Inputs::read(files, &other_inputs.to_string()).ok()
    }

    /// The author's source files of the module, wherever they are.
    pub async fn sources(self, project: &Project) -> Option<Vec<PathBuf>> {
        let environment = self.environment(project).await?;
        let module_cache = environment.get("GOMODCACHE").and_then(Value::as_str);
        let packages = self.packages(project).await?;
        Some(local_files(project, &packages, module_cache.unwrap_or("")))
    }

    /// The compiler's version and its settings from the environment and files.
    async fn environment(self, project: &Project) -> Option<Map<String, Value>> {
        // TinyGo, too, runs the `go` that is on PATH.
        let go = if self.is_tinygo {
            Path::new("go")
        } else {
            self.program
        };
        let output = self.capture_output(go, project, &["env", "-json"]).await?;
        let mut environment: Map<String, Value> = serde_json::from_slice(&output).ok()?;
        // This variable names a temporary directory that changes every time.
        environment.remove("GOGCCFLAGS");
        if self.is_tinygo {
            let version = self
                .capture_output(self.program, project, &["version"])
                .await?;
            environment.insert("version".into(), String::from_utf8(version).ok()?.into());
            for name in ["PATH", "TINYGOROOT", "WASMOPT", "WASMTOOLS"] {
                environment.insert(name.into(), std::env::var(name).ok().into());
            }
        }
        Some(environment)
    }

    /// The program's packages, excluding the standard library.
    async fn packages(self, project: &Project) -> Option<Vec<Package>> {
        let mut args = vec!["list", "-deps", "-json"];
        if self.is_tinygo {
            args.extend(["-target", "wasi"]);
        }
        args.extend(project.manifest.build.flags.iter().map(String::as_str));
        args.push(".");
        let output = self.capture_output(self.program, project, &args).await?;
        let mut packages: Vec<Package> = serde_json::Deserializer::from_slice(&output)
            .into_iter::<Package>()
            .collect::<Result<_, _>>()
            .ok()?;
        packages.retain(|package| !package.standard);
        (!packages.is_empty()).then_some(packages)
    }

    async fn capture_output(
        self,
        program: &Path,
        project: &Project,
        args: &[&str],
    ) -> Option<Vec<u8>> {
        let mut command = self.command(program, project);
        command
            .args(args)
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .current_dir(&project.dir);
        let output = command.output().await.ok()?;
        output.status.success().then_some(output.stdout)
    }

    /// A command with the environment for builds.
    fn command(self, program: &Path, project: &Project) -> Command {
        let mut command = Command::new(program);
        if !self.is_tinygo {
            command
                .env("GOOS", "wasip1")
                .env("GOARCH", "wasm")
                .env("CGO_ENABLED", "0");
        }
        let module = project.go_module();
        if module.as_deref().is_some_and(is_unlisted_in_workspace) {
            command.env("GOWORK", "off");
        }
        if module.is_none() {
            // This builds a directory without go.mod as a package. Naming the files instead would ignore build
            // constraints.
            command.env("GO111MODULE", "off");
        }
        // Without go.sum there are no dependencies. Disable downloads, so that a missing package fails at once instead
        // of waiting for the network.
        if !module.is_some_and(|dir| dir.join("go.sum").is_file()) {
            command.env("GOPROXY", "off").env("GOTOOLCHAIN", "local");
        }
        command
    }
}

/// The command of a build, which may run several times.
struct Build<'a> {
    compiler: Compiler<'a>,
    project: &'a Project,
    args: Vec<String>,
    overlay: Overlay,
}

impl Build<'_> {
    fn command(&self) -> Result<Command> {
        self.command_with(&self.args)
    }

    fn command_with(&self, args: &[impl AsRef<OsStr>]) -> Result<Command> {
        let goroot = self.overlay.goroot.as_ref();
        let program = goroot.map_or_else(
            || self.compiler.program.to_owned(),
            |goroot| goroot.join("bin/go"),
        );
        let mut command = self.compiler.command(&program, self.project);
        if let Some(goroot) = goroot {
            command.env("GOROOT", goroot).env("GOTOOLCHAIN", "local");
        }
        if std::env::var_os("GOTMPDIR").is_none() {
            // Go leaves its temporary files behind when it is stopped.
            command.env("GOTMPDIR", self.overlay.temporary_dir());
        }
        command.args(args).args(self.overlay.flag()?);
        Ok(command)
    }

    async fn run(&self) -> Result<()> {
        let name = if self.compiler.is_tinygo {
            "tinygo"
        } else {
            "go"
        };
        run_compiler(self.project, &mut self.command()?, name).await
    }

    /// After a failed build, checks whether the patched packages are the cause.
    async fn check_patches(&self, packages: &Dependencies) -> Result<()> {
        let mut patched = Vec::from_iter(PATCHES.iter().map(|patch| patch.package));
        patched.retain(|package| packages.get(package).is_some());
        if patched.is_empty() {
            return Ok(());
        }
        let mut command = self.command_with(&["build", "-trimpath"])?;
        command.args(&patched).current_dir(&self.project.dir);
        let output = command.stdin(Stdio::null()).kill_on_drop(true).output();
        let output = output.await.map_err(CliError::file("cannot run", "go"))?;
        // Go prints this line before the compiler's errors in a package.
        let has_failed = |package: &&str| contains(&output.stderr, &format!("# {package}\n"));
        if patched.iter().any(has_failed) {
            return Err(unsupported_release());
        }
        Ok(())
    }

    /// Runs the build with the warm-up of caches. Returns false if the program does not need it, or if that
    /// build fails. The plain build then reports the errors, if they are the program's.
    async fn run_with_warm_up(&mut self, packages: &Dependencies) -> Result<bool> {
        let manifest = &self.project.manifest;
        // A persistent instance fills its caches only once anyway.
        let is_unwanted = manifest.build.is_plain || manifest.spec.options.ws_persistent;
        if is_unwanted || !self.overlay.add_warm_up(packages)? {
            return Ok(false);
        }
        let mut command = self.command()?;
        command
            .current_dir(&self.project.dir)
            .stdin(Stdio::null())
            .stdout(std::io::stderr())
            .stderr(Stdio::piped());
        let io_error = || CliError::file("cannot run", "go");
        let (child, group) = ProcessGroup::spawn(&mut command).map_err(io_error())?;
        let output = child.wait_with_output().await.map_err(io_error())?;
        group.ended();
        if output.status.success() {
            let _ = std::io::stderr().write_all(&output.stderr);
        } else {
            self.overlay.remove_warm_up();
        }
        Ok(output.status.success())
    }
}

/// The fields of `go list -json` that matter for a module.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Package {
    dir: PathBuf,
    import_path: String,
    /// Whether the package is in the standard library.
    standard: bool,
    go_files: Vec<String>,
    embed_files: Vec<String>,
    s_files: Vec<String>,
    h_files: Vec<String>,
    syso_files: Vec<String>,
    cgo_files: Vec<String>,
    c_files: Vec<String>,
    /// Settings of go.mod and go.work for programs.
    #[serde(rename = "DefaultGODEBUG")]
    debug: String,
    module: Option<Module>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Module {
    version: String,
    /// The version of the language, which can change what the same code means.
    go_version: String,
}

impl Package {
    fn has_c(&self) -> bool {
        !self.cgo_files.is_empty() || !self.c_files.is_empty()
    }

    fn files(&self) -> impl Iterator<Item = PathBuf> {
        let lists = [
            &self.go_files,
            &self.embed_files,
            &self.s_files,
            &self.h_files,
            &self.syso_files,
        ];
        lists.into_iter().flatten().map(|name| self.dir.join(name))
    }
}

/// The source files of these packages. Packages in `module_cache` are skipped, because they are immutable.
fn local_files(project: &Project, packages: &[Package], module_cache: &str) -> Vec<PathBuf> {
    let is_local =
        |package: &&Package| module_cache.is_empty() || !package.dir.starts_with(module_cache);
    let files = packages.iter().filter(is_local).flat_map(Package::files);
    // Go uses default.pgo for profile-guided optimization, so it is an input too.
    let profile = Some(project.dir.join("default.pgo")).filter(|file| file.is_file());
    files.chain(profile).collect()
}

/// Whether a flag makes the compiler read a file, which may refer to others.
fn flag_refers_to_file(project: &Project, flag: &str) -> bool {
    let value = flag.split_once('=').map_or(flag, |(_, value)| value);
    project.dir.join(value).is_file()
}

/// Whether a module is inside a Go workspace that does not list it. Go does not build such a module.
fn is_unlisted_in_workspace(module: &Path) -> bool {
    let Ok(module) = module.canonicalize() else {
        return false;
    };
    let workspace = module.ancestors().find_map(|dir| {
        let text = fs::read_to_string(dir.join("go.work")).ok()?;
        Some((dir, text))
    });
    workspace.is_some_and(|(dir, text)| {
        let mut args = text.split_whitespace().map(|word| word.trim_matches('"'));
        let is_module = |path: PathBuf| path.canonicalize().is_ok_and(|used| used == module);
        !args.any(|word| is_module(dir.join(word)))
    })
}
