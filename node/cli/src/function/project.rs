//! A function's directory: its manifest, its sources, its module, and whether the module is out of date.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use orama_proto::limits::WASM_MAX_BYTES;
use orama_proto::manifest::{FILE_NAME, Manifest};
use wasmparser::Payload;

use super::super::error::{CliError, Result};
use super::super::prompt::file_bytes;
use super::super::target::Target;
use super::wrangler::{self, Config, OUTPUT_DIR};

/// The module's file name.
pub const WASM: &str = "function.wasm";
/// A larger configuration file is rejected.
const MANIFEST_MAX_BYTES: usize = 1024 * 1024;
/// How many levels of directories are searched for sources.
const DEPTH_MAX: usize = 16;
/// How many files and directories are searched.
const ENTRIES_MAX: usize = 20_000;
/// Directories with build output or third-party code.
pub const SKIPPED: &[&str] = &["target", "node_modules", "__pycache__"];
const SOURCE_EXTENSIONS: &[&str] = &[
    "go", "rs", "c", "h", "cc", "cpp", "hpp", "zig", "s", "wat", "ts", "js", "py", "swift", "html",
    "tsx", "jsx", "mts", "mjs",
];
const SOURCE_FILES: &[&str] = &[
    FILE_NAME,
    "go.mod",
    "go.sum",
    "go.work",
    "Cargo.toml",
    "Cargo.lock",
    "Makefile",
    "build.sh",
];

/// The enclosing project, if the working directory is a subdirectory of a project.
fn enclosing_project() -> Option<PathBuf> {
    let working_dir = std::env::current_dir().ok()?;
    let has_manifest = |dir: &&Path| dir.join(FILE_NAME).exists() || wrangler::is_project(dir);
    let found = working_dir.ancestors().find(has_manifest)?;
    (found != working_dir).then(|| found.to_owned())
}

/// Reads a configuration file.
pub fn read_text(path: &Path) -> Result<String> {
    let text = crate::text::into_text(file_bytes(path, MANIFEST_MAX_BYTES)?, encoding_rs::UTF_8);
    text.map_err(|e| CliError::in_file(path, e))
}

/// A directory with a valid function.yaml or Wrangler configuration.
pub struct Project {
    pub dir: PathBuf,
    /// The contents of function.yaml.
    pub manifest: Manifest,
    /// Set if the manifest derives from Wrangler's configuration.
    pub wrangler: Option<Config>,
}

impl Project {
    /// Reads and checks function.yaml. `environment` is the target environment, for which function.yaml may have
    /// overrides.
    ///
    /// # Errors
    /// When the file is missing or invalid. The error names the key.
    pub fn open(dir: &Path, environment: Option<&str>) -> Result<Self> {
        Self::open_with(dir, environment, |dir| Config::find(dir, environment))
    }

    /// Like [`Self::open`], for a command that applies the settings to a gateway.
    pub fn open_for_gateway(dir: &Path, environment: Option<&str>) -> Result<Self> {
        let project = Self::open(dir, environment)?;
        if let Some(config) = &project.wrangler {
            config.reject_dev_build(environment)?;
        }
        Ok(project)
    }

    /// Fails if a target without a name would get the top-level settings, although production has others.
    pub fn reject_unnamed(&self, target: &Target) -> Result<()> {
        if target.environment.is_some() || target.is_development() {
            return Ok(());
        }
        let is_chosen = std::env::var_os("CLOUDFLARE_ENV").is_some();
        let config = self.wrangler.as_ref();
        let config = config.filter(|it| it.environment.is_none() && !is_chosen);
        let section = config.and_then(|it| it.production.as_ref());
        let Some(name) = self.manifest.production_stage.as_ref().or(section) else {
            return Ok(());
        };
        Err(CliError::Failed(format!(
            "{} has settings for {name}, but a URL selects no environment; name the target with `orama env add NAME \
             URL`, and deploy with `--env NAME`",
            self.manifest.name
        )))
    }

    /// Prefers the author's configuration to a generated one, so that tests do not depend on the last build.
    pub fn open_for_tests(dir: &Path) -> Result<Self> {
        Self::open_with(dir, None, |dir| match Config::find_original(dir, None)? {
            Some(config) => Ok(Some(config)),
            None => Config::find(dir, None),
        })
    }

    fn open_with(
        dir: &Path,
        environment: Option<&str>,
        find_config: impl FnOnce(&Path) -> Result<Option<Config>>,
    ) -> Result<Self> {
        let found = (dir == Path::new(".")).then(enclosing_project).flatten();
        let dir = found.as_deref().unwrap_or(dir);
        let path = dir.join(FILE_NAME);
        let text = path.exists().then(|| read_text(&path)).transpose()?;
        let wrangler = if wrangler::is_project(dir) {
            find_config(dir)?
        } else {
            None
        };
        let manifest = match (&wrangler, text) {
            (Some(config), text) => {
                wrangler::manifest(config, &text.unwrap_or_default(), environment)?
            }
            (None, Some(text)) => Manifest::parse_for(&text, environment)
                .map_err(|e| CliError::Failed(e.to_string()))?,
            (None, None) => {
                return Err(CliError::NotFound(format!(
                    "failed to read {FILE_NAME}: there is none in {}; {}",
                    dir.display(),
                    wrangler::advice(dir)
                )));
            }
        };
        Ok(Self {
            dir: dir.to_owned(),
            manifest,
            wrangler,
        })
    }

    /// The path of the module.
    pub fn wasm(&self) -> PathBuf {
        self.dir.join(
            match self.wrangler.as_ref().map(|config| &config.environment) {
                None => WASM.to_owned(),
                Some(None) => format!("{OUTPUT_DIR}/{WASM}"),
                // The module holds the environment's variables and bindings.
                Some(Some(name)) => format!("{OUTPUT_DIR}/{name}.{WASM}"),
            },
        )
    }

    /// Whether the project has this file.
    pub fn has(&self, file: &str) -> bool {
        self.dir.join(file).is_file()
    }

    /// The Go files of the directory itself, sorted and without tests.
    pub fn go_files(&self) -> Result<Vec<String>> {
        let entries = fs::read_dir(&self.dir).map_err(CliError::file("cannot read", &self.dir))?;
        let mut names: Vec<String> = entries
            .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
            .filter(|name| {
                name.ends_with(".go")
                    && !name.ends_with("_test.go")
                    && !name.starts_with(['.', '_'])
            })
            .collect();
        names.sort();
        Ok(names)
    }

    /// The directory of the Go module that the project is, or belongs to.
    pub fn go_module(&self) -> Option<PathBuf> {
        let dir = fs::canonicalize(&self.dir).ok()?;
        let has_go_mod = |dir: &&Path| dir.join("go.mod").is_file();
        dir.ancestors().find(has_go_mod).map(Path::to_owned)
    }

    /// Compares the module's modification time with the project's source files.
    pub fn freshness(&self) -> Result<Freshness> {
        self.freshness_against(std::slice::from_ref(&self.dir))
    }

    /// Compares the module's modification time with these files, and with the source files in these directories.
    pub fn freshness_against(&self, sources: &[PathBuf]) -> Result<Freshness> {
        let wasm = self.wasm();
        let Ok(meta) = fs::metadata(&wasm) else {
            return Ok(Freshness::Missing);
        };
        let built_at = meta
            .modified()
            .map_err(CliError::file("cannot read", &wasm))?;
        let mut remaining = ENTRIES_MAX;
        for path in sources {
            let found = if path.is_dir() {
                newer_source(path, built_at, DEPTH_MAX, &mut remaining)?
            } else if is_newer(path, built_at) {
                Freshness::Older(path.clone())
            } else {
                Freshness::Fresh
            };
            if found != Freshness::Fresh {
                return Ok(found);
            }
        }
        Ok(Freshness::Fresh)
    }
}

/// Whether the module is up to date.
#[derive(Debug, PartialEq, Eq)]
pub enum Freshness {
    /// There is no module.
    Missing,
    /// This file is newer than the module.
    Older(PathBuf),
    /// No source is newer than the module.
    Fresh,
    /// There are too many files to check.
    Unknown,
}

/// Whether a source file in `dir` has changed since `output` was built.
pub fn is_stale(output: &Path, dir: &Path) -> bool {
    let built_at = fs::metadata(output).and_then(|it| it.modified());
    let mut remaining = ENTRIES_MAX;
    let found = built_at.map(|at| newer_source(dir, at, DEPTH_MAX - 1, &mut remaining));
    matches!(found, Ok(Ok(Freshness::Older(_))))
}

fn newer_source(
    dir: &Path,
    built_at: SystemTime,
    depth: usize,
    remaining: &mut usize,
) -> Result<Freshness> {
    let entries = fs::read_dir(dir).map_err(CliError::file("cannot read", dir))?;
    for entry in entries {
        let entry = entry.map_err(CliError::file("cannot read", dir))?;
        let name = entry.file_name();
        let Some(name) = name.to_str().filter(|n| !n.starts_with('.')) else {
            continue;
        };
        if *remaining == 0 || depth == 0 {
            return Ok(Freshness::Unknown);
        }
        *remaining -= 1;
        let path = entry.path();
        // Links to directories are not followed, because they may form a cycle.
        let kind = entry
            .file_type()
            .map_err(CliError::file("cannot read", &path))?;
        if kind.is_dir() {
            // Static assets are deployed as they are.
            let is_assets = depth == DEPTH_MAX && name == super::static_assets::PUBLIC;
            if !SKIPPED.contains(&name) && !is_assets {
                match newer_source(&path, built_at, depth - 1, remaining)? {
                    Freshness::Fresh => {}
                    found => return Ok(found),
                }
            }
        } else if is_source(&path, name) && is_newer(&path, built_at) {
            return Ok(Freshness::Older(path));
        }
    }
    Ok(Freshness::Fresh)
}

fn is_newer(file: &Path, built_at: SystemTime) -> bool {
    let modified_at = fs::metadata(file).and_then(|m| m.modified());
    modified_at.is_ok_and(|modified_at| modified_at > built_at)
}

fn is_source(path: &Path, name: &str) -> bool {
    let extension = path.extension().and_then(|e| e.to_str()).unwrap_or("");
    SOURCE_FILES.contains(&name) || SOURCE_EXTENSIONS.contains(&extension)
}

/// Checks that bytes look like a core module before they are sent.
///
/// # Errors
/// An error that says what the bytes are instead.
pub fn check_wasm(path: &Path, bytes: &[u8]) -> Result<()> {
    let reject = |problem: &str| Err(CliError::Failed(format!("{} {problem}", path.display())));
    match bytes {
        [0x00, b'a', b's', b'm', 1, 0, 0, 0, ..] => Ok(()),
        [0x00, b'a', b's', b'm', _, _, 1, 0, ..] => {
            reject("is a WebAssembly component; a core module is needed (target wasm32-wasip1)")
        }
        [] => reject("is empty"),
        _ => reject("is not a WebAssembly module"),
    }
}

/// Whether a module has an export with this name.
pub fn exports(module: &[u8], name: &str) -> bool {
    wasmparser::Parser::new(0)
        .parse_all(module)
        .filter_map(|part| match part {
            Ok(Payload::ExportSection(exports)) => Some(exports),
            _ => None,
        })
        .flatten()
        .any(|export| export.is_ok_and(|export| export.name == name))
}

/// Reads the module for a deploy.
///
/// # Errors
/// When the file is missing, too large, or not a module.
pub fn read_wasm(path: &Path) -> Result<Vec<u8>> {
    let size = fs::metadata(path)
        .map_err(CliError::file("cannot read", path))?
        .len();
    if size > WASM_MAX_BYTES as u64 {
        return Err(CliError::Failed(format!(
            "{} has {size} bytes, the limit is {WASM_MAX_BYTES}",
            path.display()
        )));
    }
    let bytes = file_bytes(path, WASM_MAX_BYTES)?;
    check_wasm(path, &bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn write_with_mtime(path: &Path, seconds: u64) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, "x").unwrap();
        let file = fs::File::options().write(true).open(path).unwrap();
        file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds))
            .unwrap();
    }

    #[test]
    fn any_newer_source_makes_the_module_stale() {
        let dir = tempfile::tempdir().unwrap();
        let project = Project {
            dir: dir.path().to_owned(),
            manifest: Manifest::parse("name: f").unwrap(),
            wrangler: None,
        };
        write_with_mtime(&dir.path().join("function.go"), 100);
        assert_eq!(project.freshness().unwrap(), Freshness::Missing);
        write_with_mtime(&dir.path().join(WASM), 200);
        write_with_mtime(&dir.path().join("README.md"), 300);
        write_with_mtime(&dir.path().join("target/debug/x.rs"), 300);
        write_with_mtime(&dir.path().join(".git/x.go"), 300);
        write_with_mtime(&dir.path().join("public/index.html"), 300);
        assert_eq!(project.freshness().unwrap(), Freshness::Fresh);
        for source in [
            "go.sum",
            FILE_NAME,
            "pkg/deep/x.go",
            "src/lib.rs",
            "Cargo.toml",
        ] {
            let path = dir.path().join(source);
            write_with_mtime(&path, 300);
            assert_eq!(project.freshness().unwrap(), Freshness::Older(path.clone()));
            fs::remove_file(path).unwrap();
        }
        assert_eq!(project.freshness().unwrap(), Freshness::Fresh);
    }

    #[test]
    fn only_core_modules_pass() {
        let path = Path::new("f.wasm");
        check_wasm(path, b"\0asm\x01\0\0\0").unwrap();
        for (bytes, expected) in [
            (&b"\0asm\x0d\0\x01\0"[..], "component"),
            (b"", "empty"),
            (b"\0asm", "not a WebAssembly"),
            (b"\x7fELF\x02\x01\x01\0", "not a WebAssembly"),
        ] {
            let e = check_wasm(path, bytes).unwrap_err().to_string();
            assert!(e.contains(expected), "{e}");
        }
    }

    #[test]
    fn missing_or_invalid_manifest_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let e = Project::open(dir.path(), None).err().unwrap();
        assert!(e.to_string().starts_with("failed to read function.yaml"));
        fs::write(dir.path().join("wrangler.jsonc"), "{}").unwrap();
        let e = Project::open(dir.path(), None).err().unwrap().to_string();
        assert!(e.contains("wrangler.jsonc: 'name' is required"), "{e}");
        fs::write(dir.path().join(FILE_NAME), "name: f\nmemory: 64MB\n").unwrap();
        let e = Project::open(dir.path(), None).err().unwrap().to_string();
        assert!(e.contains("'memory'") && e.contains("64MB"), "{e}");
    }
}
