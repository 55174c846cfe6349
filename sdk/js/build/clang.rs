//! How clang is called.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::{Result, run};

pub(crate) const TARGET: &str = "--target=wasm32-wasi";
const COMMON_FLAGS: &[&str] = &[
    TARGET,
    "-mbulk-memory",
    "-msign-ext",
    "-mnontrapping-fptoint",
    "-D_GNU_SOURCE",
    "-DNDEBUG",
];
/// For QuickJS and the files of `engine/`.
pub(crate) const ENGINE_FLAGS: &[&str] = &[
    "-O2",
    // With these markers, clang ends many of the interpreter's instructions in a shared cleanup branch.
    "-Xclang",
    "-disable-lifetime-markers",
    // QuickJS then interprets with a `switch`, whose frames on the stack are a fifth smaller.
    "-DEMSCRIPTEN",
];
/// Every node compiles the engine to machine code, in a time that grows with its size.
pub(crate) const SQLITE_FLAGS: &[&str] = &["-Os"];

pub(crate) fn clang(flags: &[&str]) -> Command {
    let mut command = Command::new("clang");
    command.args(COMMON_FLAGS).args(flags);
    command
}

pub(crate) fn can_compile(out: &Path) -> Result<()> {
    let probe = out.join("probe.c");
    fs::write(&probe, "#include <stdio.h>\nint main(void) { return 0; }\n")?;
    let compiled = run(clang(&["-O0"])
        .arg(&probe)
        .arg("-o")
        .arg(out.join("probe.wasm")));
    let needs = "it needs clang, lld, wasi-libc and libclang-rt-dev-wasm32";
    Ok(compiled.map(drop).map_err(|e| format!("{needs} ({e})"))?)
}
