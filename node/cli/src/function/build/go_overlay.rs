//! Adds what a module of standard Go lacks, and the warm-up of `encoding/json`. The files reach the compiler through
//! `-overlay`, so the project is not changed.

use std::collections::BTreeMap;

use serde_json::json;
use tempfile::TempDir;
use wasmparser::{Parser, Payload};

use crate::error::{CliError, Result};
use crate::function::project::exports;
use crate::new_file::write_with_parents;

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

pub(super) struct Overlay {
    dir: TempDir,
    /// The added files, by their path in the project.
    paths: BTreeMap<String, String>,
}

impl Overlay {
    pub(super) fn new() -> Result<Self> {
        let dir =
            tempfile::tempdir().map_err(CliError::file("cannot write to", std::env::temp_dir()))?;
        let paths = BTreeMap::new();
        Ok(Self { dir, paths })
    }

    /// `main` is the import path of the program's package.
    pub(super) fn add_warm_up(&mut self, main: &str) -> Result<()> {
        for (name, source) in WARM_UP {
            self.add(&format!("{WARM_UP_PACKAGE}/{name}"), source)?;
        }
        let import = format!("package main\n\nimport _ \"{main}/{WARM_UP_PACKAGE}\"\n");
        self.add(&format!("{WARM_UP_PACKAGE}.go"), &import)
    }

    /// Returns whether the module lacks anything.
    pub(super) fn complete(&mut self, module: &[u8]) -> Result<bool> {
        let count = self.paths.len();
        if needs_allocator(module) {
            self.add("orama_added_allocator.go", ALLOCATOR)?;
        }
        let text = String::from_utf8_lossy(module);
        if text.contains(LOADS_TIME_ZONES) && !text.contains(HAS_TIME_ZONES) {
            self.add("orama_added_time_zones.go", TIME_ZONES)?;
        }
        Ok(self.paths.len() > count)
    }

    fn add(&mut self, name: &str, source: &str) -> Result<()> {
        let path = self.dir.path().join(name);
        write_with_parents(&path, source)?;
        self.paths
            .insert(name.to_owned(), path.display().to_string());
        write_with_parents(
            &self.dir.path().join(INDEX),
            json!({ "Replace": self.paths }).to_string(),
        )
    }

    pub(super) fn flag(&self) -> String {
        format!("-overlay={}", self.dir.path().join(INDEX).display())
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
            imports.any(|import| import.module != "wasi_snapshot_preview1")
        }
        _ => false,
    })
}
