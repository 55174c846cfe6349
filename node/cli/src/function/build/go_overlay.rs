//! Adds what a module of standard Go lacks, and the warm-up of `encoding/json`. The files reach the compiler through
//! `-overlay`, so the project is not changed.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use orama_proto::function::FIND_VARIABLE;
use serde_json::json;
use tempfile::TempDir;
use wasmparser::{Parser, Payload};

use super::go_warnings::contains;
use crate::error::{CliError, Result};
use crate::function::project::exports;
use crate::new_file::write_with_parents;

/// Pairs files of the Go SDK with their text.
macro_rules! from_sdk {
    ($($file:literal),*) => {
        [$(($file, include_str!(concat!("../../../../../sdk/go/fn/", $file)))),*]
    };
}

const ALLOCATOR: &str = include_str!("go_overlay/allocator.go.txt");
const TIME_ZONES: &str = "package main\n\nimport _ \"time/tzdata\"\n";
/// The linker keeps these errors only with `time.LoadLocation`, and with the package `time/tzdata`.
const LOADS_TIME_ZONES: &str = "unknown time zone ";
const HAS_TIME_ZONES: &str = "corrupt embedded tzdata";
const INDEX: &str = "overlay.json";
/// A package of its own cannot collide with the program's names, and is initialised before `main`.
const WARM_UP_PACKAGE: &str = "orama_added_warmup";
const WARM_UP: [(&str, &str); 3] = [
    ("all_types.go", include_str!("go_overlay/all_types.go.txt")),
    (
        "snapshot_wasm.go",
        include_str!("../../../../../sdk/go/fn/internal/warmup/snapshot_wasm.go"),
    ),
    (
        "warmup.go",
        include_str!("../../../../../sdk/go/fn/internal/warmup/warmup.go"),
    ),
];
const ROUND_TRIP: &str = include_str!("go_overlay/round_trip.go.txt");
const TRANSPORT: &str = include_str!("go_overlay/transport.go.txt");
const SECRETS: &str = include_str!("go_overlay/secrets.go.txt");
/// The functions of the package `syscall` that [`SECRETS`] wraps.
const ENVIRONMENT: [&str; 4] = ["Getenv", "Unsetenv", "Clearenv", "Environ"];
/// The name of a function of [`SECRETS`] in a module.
pub(super) const LOOKS_UP_SECRETS: &str = "syscall.platformLookUp\0";
const SDK: &str = "orama/fn";
const SDK_CLIENT: &str = "orama/fn/httpclient";
const DEFAULT_TRANSPORT_FILE: &str = "httpclient/default_transport_wasm.go";
/// A program whose SDK is missing, older or vendored gets a copy of the HTTP client in this directory.
const CLIENT_DIR: &str = "orama_added_client";
const CLIENT: [(&str, &str); 7] = from_sdk!(
    "httpclient/host_wasm.go",
    "httpclient/httpclient.go",
    "httpclient/upload.go",
    "internal/input/input.go",
    "internal/input/stream_other.go",
    "internal/kinds/kinds.go",
    "internal/turn/turn.go"
);

/// The variables that the copy shares with the program's SDK, if it has one, by their packages.
const SHARED_STATE: [(&str, &[&str]); 2] =
    [("input", &["isStreamed"]), ("turn", &["Hook", "HostCall"])];

/// The packages of a program with their directories, the main package last.
pub(super) struct Dependencies(Vec<(String, PathBuf)>);

impl Dependencies {
    /// The template of `go list -f`.
    pub(super) const FORMAT: &str = "{{.ImportPath}}\t{{.Dir}}";

    pub(super) fn parse(listing: &str) -> Self {
        let lines = listing.lines().filter_map(|line| line.split_once('\t'));
        Self(
            lines
                .map(|(path, dir)| (path.to_owned(), dir.into()))
                .collect(),
        )
    }

    pub(super) fn dir(&self, import_path: &str) -> Option<&Path> {
        let found = self.0.iter().find(|(path, _)| path == import_path);
        found.map(|(_, dir)| dir.as_path())
    }

    pub(super) fn import_paths(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(path, _)| path.as_str())
    }

    /// The import path of the main package. Outside a module and GOPATH, a package has only a relative path.
    fn main(&self) -> Option<&str> {
        self.import_paths()
            .last()
            .filter(|path| !path.starts_with("_/"))
    }
}

pub(super) struct Overlay {
    dir: TempDir,
    /// The file that replaces each path. An empty name deletes it.
    paths: BTreeMap<String, String>,
    /// A link to the toolchain, which must be used in its place.
    pub(super) goroot: Option<PathBuf>,
}

impl Overlay {
    pub(super) fn new() -> Result<Self> {
        let dir =
            tempfile::tempdir().map_err(CliError::file("cannot write to", std::env::temp_dir()))?;
        Ok(Self {
            dir,
            paths: BTreeMap::new(),
            goroot: None,
        })
    }

    /// A directory that is deleted with the overlay.
    pub(super) fn temporary_dir(&self) -> &Path {
        self.dir.path()
    }

    pub(super) fn add_warm_up(&mut self, packages: &Dependencies) -> Result<()> {
        for (name, source) in WARM_UP {
            self.add(&format!("{WARM_UP_PACKAGE}/{name}"), source)?;
        }
        let main = packages.main().unwrap_or(".");
        let import = format!("package main\n\nimport _ \"{main}/{WARM_UP_PACKAGE}\"\n");
        self.add(&format!("{WARM_UP_PACKAGE}.go"), &import)
    }

    pub(super) fn remove_warm_up(&mut self) {
        self.paths
            .retain(|path, _| !path.starts_with(WARM_UP_PACKAGE));
    }

    /// Makes `os.Getenv` and `os.Environ` find secrets.
    pub(super) fn add_secrets(&mut self, packages: &Dependencies) -> Result<()> {
        let Some(syscall) = packages.dir("syscall") else {
            return Ok(());
        };
        let original = syscall.join("env_unix.go");
        let mut source =
            fs::read_to_string(&original).map_err(CliError::file("cannot read", &original))?;
        for name in ENVIRONMENT {
            source = source.replace(&format!("\nfunc {name}("), &format!("\nfunc copied{name}("));
        }
        let syscall = self.replaceable(syscall, "syscall")?;
        self.add(&syscall.join("env_unix.go").to_string_lossy(), &source)?;
        self.add(
            &syscall.join("orama_added_secrets.go").to_string_lossy(),
            SECRETS,
        )
    }

    /// Sends the requests of every `http.Transport` through the node. The linker drops this code if there are none.
    pub(super) fn add_transport(&mut self, packages: &Dependencies) -> Result<()> {
        let Some(http) = packages.dir("net/http") else {
            return Ok(());
        };
        let http = self.replaceable(http, "net/http")?;
        self.add(&http.join("roundtrip.go").to_string_lossy(), ROUND_TRIP)?;
        let client = self.add_client(packages)?;
        self.add(
            "orama_added_transport.go",
            &TRANSPORT.replace(SDK_CLIENT, &client),
        )
    }

    /// Returns the import path of the SDK's client or its copy.
    fn add_client(&mut self, packages: &Dependencies) -> Result<String> {
        if packages.dir(SDK_CLIENT).is_some() {
            return Ok(SDK_CLIENT.to_owned());
        }
        let unwanted = packages
            .dir(SDK)
            .map(|sdk| sdk.join(DEFAULT_TRANSPORT_FILE));
        if let Some(file) = unwanted.filter(|file| file.is_file()) {
            self.paths.insert(file.display().to_string(), String::new());
            return Ok(SDK_CLIENT.to_owned());
        }
        let main = packages.main();
        let sdk_copy = main.map_or("..".to_owned(), |main| format!("{main}/{CLIENT_DIR}"));
        for (name, source) in CLIENT {
            let lines = source
                .lines()
                .filter(|line| !line.starts_with("//go:build"));
            let source = Vec::from_iter(lines).join("\n");
            let source = source.replace(&format!("\"{SDK}/"), &format!("\"{sdk_copy}/"));
            // The constraint sets the language version, which may be older in the program's go.mod.
            self.add(
                &format!("{CLIENT_DIR}/{name}"),
                &format!("//go:build go1.21\n\n{source}\n"),
            )?;
        }
        for (package, variables) in SHARED_STATE {
            let mut source = format!("package {package}\n\nimport _ \"unsafe\"\n\n");
            source.extend(
                variables
                    .iter()
                    .map(|name| format!("//go:linkname {name} {SDK}/internal/{package}.{name}\n")),
            );
            self.add(
                &format!("{CLIENT_DIR}/internal/{package}/shared.go"),
                &source,
            )?;
        }
        Ok(format!("{}/{CLIENT_DIR}/httpclient", main.unwrap_or(".")))
    }

    /// Go replaces no file in its module cache, which holds the toolchains that it has downloaded. A link hides that.
    fn replaceable(&mut self, dir: &Path, package: &str) -> Result<PathBuf> {
        let is_downloaded =
            |goroot: &&Path| goroot.to_string_lossy().contains("/golang.org/toolchain@");
        let package = Path::new("src").join(package);
        let Some(goroot) = dir
            .ancestors()
            .nth(package.iter().count())
            .filter(is_downloaded)
        else {
            return Ok(dir.to_owned());
        };
        let link = self.dir.path().join("goroot");
        if self.goroot.is_none() {
            std::os::unix::fs::symlink(goroot, &link)
                .map_err(CliError::file("cannot create", &link))?;
        }
        Ok(self.goroot.insert(link).join(package))
    }

    /// Returns whether the module lacks anything.
    pub(super) fn complete(&mut self, module: &[u8]) -> Result<bool> {
        let count = self.paths.len();
        if needs_allocator(module) {
            self.add("orama_added_allocator.go", ALLOCATOR)?;
        }
        if contains(module, LOADS_TIME_ZONES) && !contains(module, HAS_TIME_ZONES) {
            self.add("orama_added_time_zones.go", TIME_ZONES)?;
        }
        Ok(self.paths.len() > count)
    }

    /// `path` is absolute, or relative to the project.
    fn add(&mut self, path: &str, source: &str) -> Result<()> {
        let file = self.dir.path().join(path.trim_start_matches('/'));
        write_with_parents(&file, source)?;
        self.paths
            .insert(path.to_owned(), file.display().to_string());
        Ok(())
    }

    /// Writes the list of files, and returns the flag that names it. There is none without files.
    pub(super) fn flag(&self) -> Result<Option<String>> {
        if self.paths.is_empty() {
            return Ok(None);
        }
        let index = self.dir.path().join(INDEX);
        write_with_parents(&index, json!({ "Replace": self.paths }).to_string())?;
        Ok(Some(format!("-overlay={}", index.display())))
    }
}

fn needs_allocator(module: &[u8]) -> bool {
    let exports_any = |names: [&str; 2]| names.iter().any(|name| exports(module, name));
    !exports_any(["malloc", "orama_alloc"])
        && (exports_any(["handle", "ws_frame"]) || imports_host_function(module))
}

fn imports_host_function(module: &[u8]) -> bool {
    Parser::new(0).parse_all(module).any(|part| match part {
        Ok(Payload::ImportSection(section)) => {
            let mut imports = section.into_imports().flatten();
            imports.any(|import| {
                import.module != "wasi_snapshot_preview1" && import.name != FIND_VARIABLE
            })
        }
        _ => false,
    })
}
