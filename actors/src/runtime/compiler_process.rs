//! The child process in which a node compiles (see `compiler.rs`).
//!
//! Its arguments are its limit of memory, its [`Task`], and its [`Tuning`]. It reads the module from stdin, and
//! writes its result to stdout and errors to stderr.

use std::io::{Read, Write};
use std::sync::Arc;
use std::time::Duration;

use orama_proto::limits::{MIB, WASM_MAX_BYTES};
use rustix::process::{Resource, Rlimit, setrlimit};
use serde::{Deserialize, Serialize};

use super::compiled_functions::CompiledFunctions;
use super::engine::{self, Tuning};
use super::snapshot::{self, StartUp};

/// The argument that makes this program compile one module and exit.
pub const COMPILE_ARGUMENT: &str = "compile-module";
/// The CPU time of one compilation.
pub(super) const COMPILE_TIMEOUT: Duration = Duration::from_secs(120);
/// The maximum memory for one compilation, if the node has that much.
pub(super) const MEMORY_LIMIT: usize = 2048 * MIB;
/// The maximum machine code of one module.
pub(super) const CODE_MAX_BYTES: usize = 256 * MIB;
/// The exit code when a module is rejected.
pub(super) const EXIT_REJECTED: u8 = 1;

/// The job of the child process.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) enum Task {
    /// Writes the module's machine code.
    #[default]
    Compile,
    /// Writes the machine code, the encoded [`CompiledFunctions`], and their length as a `u64`.
    CompileAndKeep,
    /// Like `Compile`, but stdin starts with this many bytes of cached [`CompiledFunctions`].
    CompileAgain(usize),
    /// Runs a program to the end of its start-up, and writes its call stack.
    Suspend {
        /// stdin starts with the program, as JSON. Other users of the machine can read arguments.
        program_bytes: usize,
        start_up: StartUp,
        seed: u64,
    },
}

/// Runs the child process. Returns its exit code.
pub fn compile_stdin() -> u8 {
    let mut args = std::env::args().skip(2);
    let memory = args.next().and_then(|bytes| bytes.parse().ok());
    set_limits(memory.unwrap_or(MEMORY_LIMIT as u64));
    let task = args
        .next()
        .and_then(|task| serde_json::from_str(&task).ok());
    let tuning = args
        .next()
        .and_then(|tuning| serde_json::from_str(&tuning).ok());
    let written = match run_task(
        &task.unwrap_or_default(),
        tuning.unwrap_or(Tuning::FastCode),
    ) {
        Ok(output) => std::io::stdout().write_all(&output).map(|()| 0),
        Err(reason) => std::io::stderr()
            .write_all(reason.as_bytes())
            .map(|()| EXIT_REJECTED),
    };
    // The write fails if the node has closed the pipe.
    written.unwrap_or(EXIT_REJECTED)
}

fn run_task(task: &Task, tuning: Tuning) -> Result<Vec<u8>, String> {
    if let Task::Suspend {
        program_bytes,
        start_up,
        seed,
    } = *task
    {
        let program = serde_json::from_slice(&read(program_bytes)?).map_err(|e| e.to_string())?;
        let frames = snapshot::suspend(&read(WASM_MAX_BYTES + 1)?, &program, start_up, seed)?;
        return serde_json::to_vec(&frames).map_err(|e| e.to_string());
    }
    let functions = Arc::new(match task {
        Task::CompileAgain(bytes) => CompiledFunctions::decode(&read(*bytes)?),
        _ => CompiledFunctions::default(),
    });
    let wasm = read(WASM_MAX_BYTES + 1)?;
    // The cache hashes and serializes every function, which is wasted if it starts empty and is not kept.
    let uses_cache = matches!(task, Task::CompileAndKeep | Task::CompileAgain(1..));
    let engine = engine::compiling(uses_cache.then(|| functions.clone()), tuning);
    let code = engine.and_then(|engine| engine.precompile_module(&wasm));
    let mut output = code.map_err(|e| format!("{e:#}"))?;
    if let Task::CompileAndKeep = task {
        let mut encoded_cache = functions.encode();
        // The cache must not push a module over the size limit.
        if output.len() + encoded_cache.len() >= CODE_MAX_BYTES {
            encoded_cache.clear();
        }
        output.extend_from_slice(&encoded_cache);
        output.extend_from_slice(&(encoded_cache.len() as u64).to_le_bytes());
    }
    Ok(output)
}

/// Takes the compiled functions off the output of [`Task::CompileAndKeep`], which leaves the machine code.
pub(super) fn split_off_functions(output: &mut Vec<u8>) -> Option<Vec<u8>> {
    let (rest, length) = output.split_last_chunk()?;
    let length = usize::try_from(u64::from_le_bytes(*length)).ok()?;
    let mut functions = output.split_off(rest.len().checked_sub(length)?);
    functions.truncate(length);
    Some(functions)
}

fn read(max: usize) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    std::io::stdin()
        .take(max as u64)
        .read_to_end(&mut bytes)
        .map_err(|e| format!("the module cannot be read: {e}"))?;
    Ok(bytes)
}

/// Sets the limits. An error is ignored, since the other limits still hold.
fn set_limits(memory: u64) {
    let limit = |resource, max: u64| {
        let limit = Rlimit {
            current: Some(max),
            maximum: Some(max),
        };
        let _ = setrlimit(resource, limit);
    };
    limit(Resource::Data, memory);
    limit(Resource::Cpu, COMPILE_TIMEOUT.as_secs());
    limit(Resource::Core, 0);
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
}
