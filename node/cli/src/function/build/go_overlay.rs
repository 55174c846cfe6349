//! Adds what a module of standard Go lacks, the patches of its standard library, and the warm-up of its caches.
//! The files reach the compiler through `-overlay`, so the project is not changed.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use orama_proto::function::FIND_VARIABLE;
use serde_json::json;
use tempfile::TempDir;
use wasmparser::{Parser, Payload};

use super::go_packages::Dependencies;
use super::go_patches::PATCHES;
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
const DETECTS_SNAPSHOT: &str =
    include_str!("../../../../../sdk/go/fn/internal/warmup/snapshot_wasm.go");
const JSON_WARM_UP: [(&str, &str); 2] = [
    ("all_types.go", include_str!("go_overlay/all_types.go.txt")),
    (
        "warmup.go",
        include_str!("../../../../../sdk/go/fn/internal/warmup/warmup.go"),
    ),
];
const ED25519_WARM_UP: (&str, &str) = ("ed25519.go", include_str!("go_overlay/ed25519.go.txt"));
const TRANSPORT: &str = include_str!("go_overlay/transport.go.txt");
const WITH_SOCKETS: &str = include_str!("go_overlay/with_sockets.go.txt");
const WITHOUT_SOCKETS: &str = include_str!("go_overlay/without_sockets.go.txt");
/// Go's own transport adds a third to a small module. A program can hardly need it without one of these words, and the
/// error of a request that does names the first.
const TRANSPORT_WORDS: [&str; 8] = [
    "Transport",
    "Upgrade",
    "Trailer",
    "httputil",
    "httptest",
    "httptrace",
    ".Listen",
    "DefaultResolver",
];
const SDK: &str = "orama/fn";
const SDK_CLIENT: &str = "orama/fn/httpclient";
const DEFAULT_TRANSPORT_FILE: &str = "default_transport_wasm.go";
/// A program gets its own copy of the HTTP client in this directory, because its SDK may be missing or older.
const CLIENT_DIR: &str = "orama_added_client";
const CLIENT: [(&str, &str); 6] = from_sdk!(
    "httpclient/host_wasm.go",
    "httpclient/httpclient.go",
    "httpclient/response.go",
    "httpclient/upload.go",
    "internal/kinds/kinds.go",
    "internal/turn/turn.go"
);
/// Makes the copy share its variables with the program's SDK, if it has one.
const SHARED_TURN: &str = "package turn

import _ \"unsafe\"

//go:linkname Hook orama/fn/internal/turn.Hook
//go:linkname HostCall orama/fn/internal/turn.HostCall
";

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

    /// Returns whether the program has anything to warm up.
    pub(super) fn add_warm_up(&mut self, packages: &Dependencies) -> Result<bool> {
        let mut files = Vec::new();
        if packages.get("encoding/json").is_some() {
            files.extend(JSON_WARM_UP);
        }
        // `net/http` depends on the package too, but most programs with it sign nothing.
        if packages.get("crypto/ed25519").is_some()
            && packages.mention_any(&["\"crypto/ed25519\""], |_| false)?
        {
            files.push(ED25519_WARM_UP);
        }
        if files.is_empty() {
            return Ok(false);
        }
        files.push(("snapshot_wasm.go", DETECTS_SNAPSHOT));
        for (name, source) in files {
            self.add(&format!("{WARM_UP_PACKAGE}/{name}"), source)?;
        }
        let main = packages.main().unwrap_or(".");
        let import = format!("package main\n\nimport _ \"{main}/{WARM_UP_PACKAGE}\"\n");
        self.add(&format!("{WARM_UP_PACKAGE}.go"), &import)?;
        Ok(true)
    }

    pub(super) fn remove_warm_up(&mut self) {
        self.paths
            .retain(|path, _| !path.starts_with(WARM_UP_PACKAGE));
    }

    /// Adapts the packages of the standard library that the program has.
    pub(super) fn add_patches(&mut self, packages: &Dependencies) -> Result<()> {
        for patch in &PATCHES {
            let Some(package) = packages.get(patch.package) else {
                continue;
            };
            let dir = self.replaceable(&package.dir, patch.package)?;
            for (name, source) in patch.files(package)? {
                self.add(&dir.join(name).to_string_lossy(), &source)?;
            }
        }
        Ok(())
    }

    /// Gives `net/http` the node's client. The linker drops this code if the program sends no request.
    pub(super) fn add_transport(&mut self, packages: &Dependencies) -> Result<()> {
        if packages.get("net/http").is_none() {
            return Ok(());
        }
        if let Some(client) = packages.get(SDK_CLIENT) {
            let file = client.dir.join(DEFAULT_TRANSPORT_FILE);
            self.paths.insert(file.display().to_string(), String::new());
        }
        let client = self.add_client(packages)?;
        let transport = TRANSPORT.replace(SDK_CLIENT, &client);
        self.add("orama_added_transport.go", &transport)?;
        let is_sdk = |path: &str| Path::new(path).starts_with(SDK);
        let sockets = if packages.mention_any(&TRANSPORT_WORDS, is_sdk)? {
            WITH_SOCKETS
        } else {
            WITHOUT_SOCKETS
        };
        self.add("orama_added_sockets.go", sockets)
    }

    /// Returns the import path of the client's copy.
    fn add_client(&mut self, packages: &Dependencies) -> Result<String> {
        let main = packages.main();
        let sdk_copy = main.map_or("..".to_owned(), |main| format!("{main}/{CLIENT_DIR}"));
        for (name, source) in CLIENT {
            let source = source.replace(&format!("\"{SDK}/"), &format!("\"{sdk_copy}/"));
            // The constraint sets the language version, which may be older in the program's go.mod.
            self.add(
                &format!("{CLIENT_DIR}/{name}"),
                &format!("//go:build go1.21\n\n{source}"),
            )?;
        }
        self.add(
            &format!("{CLIENT_DIR}/internal/turn/shared.go"),
            SHARED_TURN,
        )?;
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
