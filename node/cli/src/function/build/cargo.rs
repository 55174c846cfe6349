//! Builds a Rust project with cargo and locates the resulting module.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::SystemTime;

use orama_proto::ContentId;
use serde::Deserialize;
use serde_json::Value;
use tokio::process::Command;

use super::super::super::error::{CliError, Result};
use super::super::project::Project;
use super::inputs::{BuildRecord, Inputs};
use super::process_group::ProcessGroup;

/// The result of a build by cargo.
pub struct CargoBuild {
    /// The inputs of the build, if they are known.
    pub inputs: Option<Inputs>,
    /// Whether the module was already up to date.
    pub fresh: bool,
}

/// Builds the package of the project's directory into the file `part`.
///
/// # Errors
/// Cargo's own messages are already on stderr.
pub async fn build(
    project: &Project,
    program: &Path,
    part: &Path,
    record: &BuildRecord,
) -> Result<CargoBuild> {
    let (target_dir, flags) = split_target_dir(&project.manifest.build.flags);
    let mut command = cargo(project, program);
    command.args(["build", "--target", "wasm32-wasip1"]);
    if !flags.iter().any(|flag| flag.starts_with("--profile")) {
        command.arg("--release");
    }
    command.arg("--message-format=json-render-diagnostics");
    command.args(flags);
    if let Some(found) = metadata(project, program, &["--no-deps"]).await {
        let target = target_dir.map_or(found.target_directory.clone(), |d| project.dir.join(d));
        let root = &found.workspace_root;
        command.env("CARGO_TARGET_DIR", own_target_dir(&target, root));
        // Cargo may have another directory for intermediate files.
        if let Some(build_dir) = found.build_directory
            && build_dir != found.target_directory
        {
            command.env("CARGO_BUILD_BUILD_DIR", own_target_dir(&build_dir, root));
        }
    }
    if let Some((last_build, built_at)) = record.last() {
        touch_backdated_changes(&last_build.inputs, built_at)?;
    }
    // `Command::output` would capture stderr and hide the compiler's errors.
    command.stdout(Stdio::piped()).stderr(Stdio::inherit());
    let io_error = || CliError::file("cannot run", program);
    let (child, group) = ProcessGroup::spawn(&mut command).map_err(io_error())?;
    let output = child.wait_with_output().await.map_err(io_error())?;
    group.ended();
    if !output.status.success() {
        return Err(CliError::Build(format!(
            "build failed: cargo: {}",
            output.status
        )));
    }
    let (module, fresh) = artifact(&output.stdout, &project.dir).ok_or_else(|| {
        CliError::Build(
            "cargo built no single .wasm: the package needs one binary, or crate-type [\"cdylib\"]"
                .into(),
        )
    })?;
    fs::copy(&module, part).map_err(CliError::file("cannot copy", &module))?;
    let sources = fs::read_to_string(module.with_extension("d")).ok();
    Ok(CargoBuild {
        inputs: sources.and_then(|rule| Inputs::read(prerequisites(&rule), "").ok()),
        fresh,
    })
}

/// The directories of the project's local path dependencies.
pub async fn path_dependencies(project: &Project, program: &Path) -> Vec<PathBuf> {
    let found = metadata(project, program, &["--offline"]).await;
    let packages = found.map_or_else(Vec::new, |metadata| metadata.packages);
    let local = packages.into_iter().filter(|entry| entry.source.is_none());
    let dirs = local.filter_map(|entry| Some(entry.manifest_path.parent()?.to_owned()));
    let project_dir = resolved(&project.dir);
    dirs.filter(|dir| resolved(dir) != project_dir).collect()
}

fn cargo(project: &Project, program: &Path) -> Command {
    let mut command = Command::new(program);
    command
        .current_dir(&project.dir)
        .stdin(Stdio::null())
        .kill_on_drop(true);
    command
}

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
    workspace_root: PathBuf,
    target_directory: PathBuf,
    /// Since Rust 1.91.
    build_directory: Option<PathBuf>,
}

#[derive(Deserialize)]
struct Package {
    /// `None` for a local package.
    source: Option<String>,
    manifest_path: PathBuf,
}

/// The project's cargo metadata; `None` if the project is invalid, which the build then reports.
async fn metadata(project: &Project, program: &Path, args: &[&str]) -> Option<Metadata> {
    let mut command = cargo(project, program);
    command.args(["metadata", "--format-version", "1"]);
    let output = command.args(args).output().await.ok()?;
    serde_json::from_slice(&output.stdout).ok()
}

/// Removes `--target-dir` from the flags.
fn split_target_dir(flags: &[String]) -> (Option<&str>, Vec<&str>) {
    let mut dir = None;
    let mut others = Vec::new();
    let mut flags = flags.iter().map(String::as_str);
    while let Some(flag) = flags.next() {
        match flag.strip_prefix("--target-dir") {
            Some("") => dir = flags.next(),
            Some(value) if value.starts_with('=') => dir = Some(&value[1..]),
            _ => others.push(flag),
        }
    }
    (dir, others)
}

/// The target directory of a project. A directory outside the workspace may be shared, so each workspace gets its own
/// subdirectory there. Otherwise cargo would confuse packages with the same name, version and relative path.
fn own_target_dir(dir: &Path, workspace: &Path) -> PathBuf {
    let dir = resolved(dir);
    let workspace = resolved(workspace);
    if dir.starts_with(&workspace) {
        return dir;
    }
    let path = ContentId::of(workspace.as_os_str().as_encoded_bytes());
    let mut name = workspace.file_name().unwrap_or_default().to_owned();
    let id = data_encoding::HEXLOWER.encode(&path.digest()[..6]);
    name.push(format!("-{id}"));
    dir.join("orama").join(name)
}

/// Canonicalizes a path whose last components may not exist yet.
fn resolved(path: &Path) -> PathBuf {
    let real = path.ancestors().find_map(|ancestor| {
        let rest = path.strip_prefix(ancestor).ok()?;
        // Collecting the components drops the trailing slash that joining an empty path adds.
        let joined = fs::canonicalize(ancestor).ok()?.join(rest);
        Some(joined.components().collect())
    });
    real.unwrap_or_else(|| path.to_owned())
}

/// Touches files that changed but have an old modification time, such as a restored backup. Cargo compares times, and
/// would not rebuild them otherwise.
fn touch_backdated_changes(last: &Inputs, built_at: SystemTime) -> Result<()> {
    for (path, content) in &last.files {
        let Ok(modified) = fs::metadata(path).and_then(|file| file.modified()) else {
            continue;
        };
        if modified > built_at || fs::read(path).is_ok_and(|now| ContentId::of(&now) == *content) {
            continue;
        }
        fs::File::open(path)
            .and_then(|file| file.set_modified(SystemTime::now()))
            .map_err(CliError::file(
                "cargo would not see this change; cannot set the time of",
                path,
            ))?;
    }
    Ok(())
}

/// Parses the source paths in the Makefile-style `.d` file that cargo writes next to each module.
fn prerequisites(rule: &str) -> Vec<PathBuf> {
    let Some((_, files)) = rule.split_once(": ") else {
        return Vec::new();
    };
    // A space in a name has a backslash before it.
    let files = files.trim_end().replace("\\ ", "\0");
    let names = files.split(' ').filter(|name| !name.is_empty());
    names.map(|name| name.replace('\0', " ").into()).collect()
}

/// Finds the one module that the package itself produced in cargo's messages, and whether it was up to date.
fn artifact(messages: &[u8], dir: &Path) -> Option<(PathBuf, bool)> {
    let manifest = fs::canonicalize(dir.join("Cargo.toml")).ok()?;
    let mut found = Vec::new();
    for line in messages.split(|b| *b == b'\n') {
        let Ok(message) = serde_json::from_slice::<Value>(line) else {
            continue;
        };
        let is_project_package = message["manifest_path"]
            .as_str()
            .and_then(|p| fs::canonicalize(p).ok())
            .is_some_and(|p| p == manifest);
        if message["reason"] == "compiler-artifact" && is_project_package {
            let files = message["filenames"].as_array().into_iter().flatten();
            let modules = files
                .filter_map(Value::as_str)
                .filter(|f| f.ends_with(".wasm"));
            found.extend(modules.map(|f| (PathBuf::from(f), message["fresh"] == true)));
        }
    }
    found.pop().filter(|_| found.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn module_path_is_read_from_cargo_messages() {
        let dir = tempfile::tempdir().unwrap();
        let manifest = dir.path().join("Cargo.toml");
        fs::write(&manifest, "").unwrap();
        let line = |manifest: &Path, file: &str| {
            json!({"reason": "compiler-artifact", "manifest_path": manifest, "filenames": [file], "fresh": true})
                .to_string()
        };
        let messages = [
            "not json".to_owned(),
            line(Path::new("/other/Cargo.toml"), "/x/dep.wasm"),
            line(&manifest, "/x/libf.rlib"),
            line(&manifest, "/x/f.wasm"),
        ]
        .join("\n");
        assert_eq!(
            artifact(messages.as_bytes(), dir.path()),
            Some((PathBuf::from("/x/f.wasm"), true))
        );
        let two = format!("{messages}\n{}", line(&manifest, "/x/g.wasm"));
        assert_eq!(artifact(two.as_bytes(), dir.path()), None);
    }

    #[test]
    fn workspaces_share_no_target_directory() {
        let dir = tempfile::tempdir().unwrap();
        let root = fs::canonicalize(dir.path()).unwrap();
        let a = root.join("a");
        let b = root.join("b");
        fs::create_dir_all(a.join("member")).unwrap();
        fs::create_dir(&b).unwrap();
        std::os::unix::fs::symlink(&root, b.join("link")).unwrap();
        for inside in ["target", "member/target", "member/../target"] {
            assert!(
                own_target_dir(&a.join(inside), &a).starts_with(&a),
                "{inside}"
            );
        }
        let shared = root.join("target");
        for outside in ["../target", "link/target"] {
            let target_of_b = own_target_dir(&b.join(outside), &b);
            assert!(
                target_of_b.starts_with(&shared) && target_of_b != shared,
                "{target_of_b:?}"
            );
            assert_eq!(target_of_b, own_target_dir(&shared, &b));
            assert_ne!(target_of_b, own_target_dir(&shared, &a));
        }
    }

    #[test]
    fn the_target_directory_is_taken_from_the_flags() {
        let split = |flags: &str| {
            let flags: Vec<String> = flags.split(' ').map(str::to_owned).collect();
            let (dir, others) = split_target_dir(&flags);
            (dir.map(str::to_owned), others.join(" "))
        };
        let dir = Some("x".to_owned());
        assert_eq!(split("-v --target-dir x -q"), (dir.clone(), "-v -q".into()));
        assert_eq!(split("--target-dir=x -q"), (dir, "-q".into()));
        assert_eq!(split("--locked"), (None, "--locked".into()));
    }

    #[test]
    fn dependency_file_may_have_paths_with_spaces() {
        let files = prerequisites("/t/my\\ f.wasm: /a/x.rs /a/my\\ words.txt\n");
        assert_eq!(files, [Path::new("/a/x.rs"), Path::new("/a/my words.txt")]);
    }
}
