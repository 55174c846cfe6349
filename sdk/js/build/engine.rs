//! Compiles the C files of `engine/`, and links them with the libraries.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::clang::{ENGINE_FLAGS, TARGET, clang};
use crate::libraries::{Libraries, Sources};
use crate::{Result, files_below, run};

/// The size of a stack in the engine's memory, a multiple of 16 KiB. See `engine/stack.c`.
const STACK_BYTES: usize = 160 * 1024;
/// The size of SQLite's stack, a multiple of 16 KiB. See `engine/sqlite/stack.c`.
const SQLITE_STACK_BYTES: usize = 256 * 1024;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Engine {
    Plain,
    /// With SQLite, and the host functions of Durable Objects, socket pairs and service bindings.
    Extended,
}

impl Engine {
    pub(crate) const ALL: [Self; 2] = [Self::Plain, Self::Extended];

    fn name(self) -> &'static str {
        match self {
            Self::Plain => "engine",
            Self::Extended => "extended-engine",
        }
    }

    /// The file that `src/module.rs` includes.
    pub(crate) fn module(self, out: &Path) -> PathBuf {
        out.join(format!("{}.wasm", self.name()))
    }

    pub(crate) fn build(self, sources: &Sources, libraries: &Libraries, out: &Path) -> Result<()> {
        let has_sqlite = self == Self::Extended;
        let sqlite_stack_bytes = if has_sqlite { SQLITE_STACK_BYTES } else { 0 };
        let mut objects = libraries.quickjs.clone();
        for file in files_below("engine", "c")? {
            if file.starts_with("sqlite/") && !has_sqlite {
                continue;
            }
            let object = out.join(format!("{}-{}.o", self.name(), file.replace('/', "-")));
            run(clang(ENGINE_FLAGS)
                .arg(format!("-DSTACK_BYTES={STACK_BYTES}"))
                .arg(format!("-DSQLITE_STACK_BYTES={sqlite_stack_bytes}"))
                .args(has_sqlite.then_some("-DDURABLE_OBJECTS"))
                .args(["-c", &format!("engine/{file}"), "-I"])
                .arg(&sources.quickjs)
                .arg("-I")
                .arg(&sources.sqlite)
                .arg("-o")
                .arg(&object))?;
            objects.push(object);
        }
        if has_sqlite {
            objects.extend_from_slice(&libraries.sqlite);
        }
        let stacks_bytes = sqlite_stack_bytes + STACK_BYTES;
        // Without `-O2`, which would have clang run wasm-opt on machines that have it.
        run(Command::new("clang")
            .arg(TARGET)
            .args(objects)
            .args(["-nostartfiles", "-Wl,--no-entry,--strip-all"])
            // The imported memory holds a script's state. Putting the stacks first makes an overflow trap.
            .arg("-Wl,--import-memory,--stack-first")
            .arg(format!("-Wl,-z,stack-size={stacks_bytes}"))
            .arg("-o")
            .arg(self.module(out)))?;
        Ok(())
    }
}
