//! Checks that the exports fit one of the modes: a command has `_start`, a reactor `_initialize` and `handle`;
//! a module that only serves WebSockets has `ws_open`, `ws_frame` and `ws_close`.

use std::collections::HashMap;

use wasmparser::types::{EntityType, TypesRef};

use super::super::import::WasmType::{self, I32, I64};
use super::{fits, format_signature, format_type, kind, signature};

struct Exports<'a> {
    types: TypesRef<'a>,
    by_name: HashMap<&'a str, EntityType>,
}

/// `needs_allocator` names an import that returns bytes to the guest.
pub(super) fn check(types: TypesRef<'_>, needs_allocator: Option<&str>) -> Result<(), String> {
    let exports = Exports::new(types);
    if !exports.has("memory") {
        return Err("the module does not export its memory as `memory`".into());
    }
    if !matches!(exports.by_name["memory"], EntityType::Memory(_)) {
        return Err(format!(
            "the module's export `memory` is a {}, it must be a memory",
            kind(&exports.by_name["memory"])
        ));
    }
    exports.mode()?;
    if let Some(import) = needs_allocator {
        exports.allocator(import)?;
    }
    Ok(())
}

/// Checks a script engine's exports: `_start`, plus the functions that load the script.
pub(super) fn check_engine(types: TypesRef<'_>) -> Result<(), String> {
    let exports = Exports::new(types);
    exports.function("orama_alloc", &[I32], &[I32])?;
    exports.function("orama_load", &[I32, I32], &[I32])?;
    exports.function("_start", &[], &[])
}

impl<'a> Exports<'a> {
    fn new(types: TypesRef<'a>) -> Self {
        let by_name = types.core_exports().into_iter().flatten().collect();
        Self { types, by_name }
    }

    fn has(&self, name: &str) -> bool {
        self.by_name.contains_key(name)
    }

    fn mode(&self) -> Result<(), String> {
        if self.has("_start") {
            return self.function("_start", &[], &[]);
        }
        if self.has("ws_frame") && !self.has("handle") {
            self.function("ws_open", &[I32, I32], &[I32])?;
            self.function("ws_frame", &[I32, I32], &[I32])?;
            self.function("ws_close", &[I32, I32], &[])?;
            return self.allocator("ws_frame").map_err(|_| {
                "`ws_frame` is given bytes, so the module must export `orama_alloc` or `malloc` with type (i32) -> (i32); `orama function build` adds it to Go projects"
                    .into()
            });
        }
        match (self.has("handle"), self.has("_initialize")) {
            (true, true) => {
                self.function("_initialize", &[], &[])?;
                self.function("handle", &[I32, I32], &[I64])
            }
            (true, false) => Err(
                "the module exports `handle` but neither `_start` nor `_initialize`: a reactor needs `_initialize` (TinyGo: -buildmode=c-shared)"
                    .into(),
            ),
            (false, true) => Err(
                "the module exports `_initialize` but neither `handle` nor `_start`: a reactor needs `handle`"
                    .into(),
            ),
            (false, false) => Err(
                "the module exports neither `_start` (a command) nor `_initialize` and `handle` (a reactor); is it built as a program for WASI?"
                    .into(),
            ),
        }
    }

    /// Either `orama_alloc` or `malloc` must have the right type.
    fn allocator(&self, import: &str) -> Result<(), String> {
        let names = ["orama_alloc", "malloc"];
        let checked = names.map(|name| self.function(name, &[I32], &[I32]));
        if checked.iter().any(Result::is_ok) {
            return Ok(());
        }
        let mismatch = names
            .iter()
            .zip(checked)
            .find_map(|(name, checked)| checked.err().filter(|_| self.has(name)));
        Err(match mismatch {
            Some(mismatch) => {
                format!("{import} returns bytes and needs the guest's allocator: {mismatch}")
            }
            None => format!(
                "{import} returns bytes, so the module must export `orama_alloc` or `malloc` with type (i32) -> (i32); `orama function build` adds it to Go projects"
            ),
        })
    }

    fn function(
        &self,
        name: &str,
        params: &[WasmType],
        results: &[WasmType],
    ) -> Result<(), String> {
        let Some(entity) = self.by_name.get(name) else {
            return Err(format!("the module does not export `{name}`"));
        };
        let expected = format_signature(params, results);
        match signature(self.types, entity) {
            Some(ty) if fits(ty, params, results) => Ok(()),
            Some(ty) => Err(format!(
                "the module's export `{name}` has type {}, it must have {expected}",
                format_type(ty)
            )),
            None => Err(format!(
                "the module's export `{name}` is a {}, it must be a function {expected}",
                kind(entity)
            )),
        }
    }
}
