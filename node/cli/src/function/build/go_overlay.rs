//! Adds what a module of standard Go lacks. The files reach the compiler through `-overlay`, so the project is not
//! changed.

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

pub(super) struct Overlay(TempDir);

impl Overlay {
    /// Returns `None` if the module is complete.
    pub(super) fn for_module(module: &[u8]) -> Result<Option<Self>> {
        let mut files = Vec::new();
        if needs_allocator(module) {
            files.push(("orama_added_allocator.go", ALLOCATOR));
        }
        let text = String::from_utf8_lossy(module);
        if text.contains(LOADS_TIME_ZONES) && !text.contains(HAS_TIME_ZONES) {
            files.push(("orama_added_time_zones.go", TIME_ZONES));
        }
        if files.is_empty() {
            return Ok(None);
        }
        let dir =
            tempfile::tempdir().map_err(CliError::file("cannot write to", std::env::temp_dir()))?;
        let mut paths = BTreeMap::new();
        for (name, source) in files {
            let path = dir.path().join(name);
            write_with_parents(&path, source)?;
            paths.insert(name, path.display().to_string());
        }
        write_with_parents(
            &dir.path().join(INDEX),
            json!({ "Replace": paths }).to_string(),
        )?;
        Ok(Some(Self(dir)))
    }

    pub(super) fn flag(&self) -> String {
        format!("-overlay={}", self.0.path().join(INDEX).display())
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
