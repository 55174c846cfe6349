//! Compiles the two engines for scripts to WebAssembly: QuickJS with the C files of `engine/`, and the same with SQLite
//! for Durable Objects. Also lists the files of `runtime/`.
//!
//! This needs clang with wasi-libc. Without them the binary is built without an engine, and rejects scripts with an
//! explanation. `ORAMA_BUILD_JS_ENGINE=required` fails the build instead.

#[path = "build/clang.rs"]
mod clang;
#[path = "build/engine.rs"]
mod engine;
#[path = "build/libraries.rs"]
mod libraries;
#[path = "build/patches.rs"]
mod patches;

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use engine::Engine;
use libraries::Sources;

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

fn main() -> Result<()> {
    println!("cargo::rerun-if-changed=engine");
    println!("cargo::rerun-if-changed=patches");
    println!("cargo::rerun-if-changed=runtime");
    println!("cargo::rerun-if-env-changed=ORAMA_BUILD_JS_ENGINE");
    let out = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(out.join("runtime.rs"), runtime_list()?)?;
    // Clippy does not need the engines.
    if cfg!(clippy) {
        return write_empty_engines(&out);
    }
    let sources = match clang::can_compile(&out).and_then(|()| Sources::fetch()) {
        Ok(sources) => sources,
        Err(why) if env::var("ORAMA_BUILD_JS_ENGINE").is_ok_and(|is| is == "required") => {
            return Err(why);
        }
        Err(why) => {
            let why = why.to_string().replace('\n', " ");
            println!("cargo::warning=built without the engine for JavaScript: {why}");
            return write_empty_engines(&out);
        }
    };
    let libraries = sources.compile(&out)?;
    for engine in Engine::ALL {
        engine.build(&sources, &libraries, &out)?;
    }
    Ok(())
}

fn write_empty_engines(out: &Path) -> Result<()> {
    for engine in Engine::ALL {
        fs::write(engine.module(out), [])?;
    }
    Ok(())
}

/// The files with this extension in a directory and its subdirectories, as sorted relative paths.
fn files_below(root: &str, extension: &str) -> Result<Vec<String>> {
    let mut files = Vec::new();
    let mut paths = vec![PathBuf::from(root)];
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            for entry in path.read_dir()? {
                paths.push(entry?.path());
            }
        } else if path.extension().is_some_and(|found| found == extension) {
            let name = path.strip_prefix(root)?.to_string_lossy();
            files.push(name.replace('\\', "/"));
        }
    }
    files.sort();
    Ok(files)
}

/// A Rust expression with the name and the source of each file of the runtime.
fn runtime_list() -> Result<String> {
    let entry = |file: &String| {
        let path = format!(r#"concat!(env!("CARGO_MANIFEST_DIR"), "/runtime/{file}")"#);
        format!("(\"orama:{file}\", include_str!({path})),\n")
    };
    let entries: String = files_below("runtime", "js")?.iter().map(entry).collect();
    Ok(format!("&[\n{entries}]\n"))
}

/// Runs a command and returns its stdout.
fn run(command: &mut Command) -> Result<String> {
    let program = command.get_program().display().to_string();
    let output = command.output().map_err(|e| format!("{program}: {e}"))?;
    if output.status.success() {
        Ok(String::from_utf8(output.stdout)?)
    } else {
        Err(format!("{program}: {}", String::from_utf8_lossy(&output.stderr)).into())
    }
}
