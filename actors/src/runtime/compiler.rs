//! Compiles modules in a process of its own.
//!
//! A module of a few hundred kilobytes can be built so that compiling it takes hours and tens of gigabytes, and
//! a running compilation cannot be cancelled. So a node compiles in a child process. This is the same program,
//! started with [`COMPILE_ARGUMENT`] and without the node's environment. It limits its own memory and time
//! before it reads the module, and is the first to be killed when the machine is out of memory.
//! `compiler_process.rs` implements the child.
//!
//! Compilers never run at a low priority, since a request may be waiting for them and a process cannot raise its
//! priority again. `compiler_cpus.rs` protects the node's threads instead.

use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use bytes::Bytes;
use orama_proto::gather::Program;
use orama_proto::limits::MIB;
use rustix::process::{Pid, Signal};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;
use tokio::time::timeout;
use wasmtime::Engine;

use super::compiled_functions::WORTH_KEEPING_BYTES;
use super::compiler_cpus::{CpuShares, Threads};
use super::compiler_process::{
    CODE_MAX_BYTES, COMPILE_ARGUMENT, COMPILE_TIMEOUT, EXIT_REJECTED, MEMORY_LIMIT, Task,
    split_off_functions,
};
use super::engine::Tuning;
use super::error::ModuleError;
use super::snapshot::{self, Frame, StartUp};
use crate::budget::{MemoryBudget, Reservation};

/// How long a compilation may take. It is longer than its CPU time, since a busy node gives it only a part of a CPU.
const COMPILE_WAIT: Duration = Duration::from_secs(360);
/// Memory that is enough for nearly all modules: a base, an amount for each of the compiler's threads, and a multiple
/// of the module's size. A module that needs more is compiled again with the most that is allowed.
const USUAL_MEMORY: usize = 40 * MIB;
const USUAL_PER_THREAD: usize = 8 * MIB;
const USUAL_SIZE_FACTOR: usize = 64;
/// Added to the compiler's memory rlimit, which also counts address space that is mapped but never touched. The
/// allocator maps a segment for each thread.
const UNTOUCHED: usize = 64 * MIB;
const UNTOUCHED_PER_THREAD: usize = 32 * MIB;
/// How long a compilation waits for its memory.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(20);
/// The maximum number of bytes of the compiler's error that are shown.
const ERROR_MAX_BYTES: u64 = 4096;

/// The environment variable that sets the number of threads wasmtime compiles with.
const THREADS_VARIABLE: &str = "RAYON_NUM_THREADS";

/// The memory that a compiler first reserves for a module of this size.
fn usual_memory(threads: Threads, wasm_bytes: usize) -> usize {
    (USUAL_MEMORY + USUAL_PER_THREAD * threads.total() + USUAL_SIZE_FACTOR * wasm_bytes)
        .min(MEMORY_LIMIT)
}

/// How modules are compiled.
#[derive(Debug, Clone)]
pub enum Compiler {
    /// On a thread of this process without limits, for tests and benchmarks.
    InProcess,
    /// In a child process. The path is this program, or another one that knows [`COMPILE_ARGUMENT`].
    Child(PathBuf, Tuning),
}

/// In a debug build, tests can name a wrapper of the compiler that shares machine code between their nodes.
pub(super) fn test_wrapper() -> Option<PathBuf> {
    let wrapper = std::env::var_os("TEST_ORAMA_COMPILER")?;
    (cfg!(debug_assertions) && !wrapper.is_empty()).then(|| wrapper.into())
}

impl Compiler {
    /// This binary, even if its file was replaced since it was started.
    pub fn current_binary(tuning: Tuning) -> Self {
        Self::Child(
            test_wrapper().unwrap_or_else(|| "/proc/self/exe".into()),
            tuning,
        )
    }

    pub(super) fn tuning(&self) -> Tuning {
        match self {
            Self::InProcess => Tuning::FastCode,
            Self::Child(_, tuning) => *tuning,
        }
    }

    pub(super) fn tuned_for(&self, tuning: Tuning) -> Self {
        match self {
            Self::InProcess => Self::InProcess,
            Self::Child(program, _) => Self::Child(program.clone(), tuning),
        }
    }

    /// Runs a program to the end of its start-up, and returns its call stack.
    pub(super) async fn suspend(
        &self,
        wasm: Bytes,
        program: &Program,
        start_up: StartUp,
        seed: u64,
        memory: &MemoryBudget,
    ) -> Result<Vec<Frame>, ModuleError> {
        match self {
            Self::InProcess => snapshot::suspend(&wasm, program, start_up, seed)
                .map_err(|reason| rejected(&reason)),
            Self::Child(binary, tuning) => {
                let program = serde_json::to_vec(program).map_err(failed)?;
                let task = Task::Suspend {
                    program_bytes: program.len(),
                    start_up,
                    seed,
                };
                let child = with_memory(binary, *tuning, &task, &program, &wasm, memory);
                let (frames, _memory) = child.await?;
                serde_json::from_slice(&frames).map_err(failed)
            }
        }
    }

    /// Compiles a module, and keeps its functions for its snapshot if it is large. In development, nobody waits for the
    /// snapshot.
    pub(super) async fn compile(
        &self,
        engine: &Engine,
        wasm: Bytes,
        memory: &MemoryBudget,
    ) -> Result<MachineCode, ModuleError> {
        match self {
            Self::Child(program, tuning @ Tuning::FastCode)
                if wasm.len() >= WORTH_KEEPING_BYTES =>
            {
                let compiling =
                    with_memory(program, *tuning, &Task::CompileAndKeep, &[], &wasm, memory);
                let (mut code, _memory) = compiling.await?;
                let functions = split_off_functions(&mut code)
                    .ok_or_else(|| failed("its output is cut off"))?;
                Ok(MachineCode {
                    code,
                    functions,
                    _memory,
                })
            }
            _ => self.compile_again(engine, wasm, &[], memory).await,
        }
    }

    /// Compiles a module, reusing the `functions` from an earlier compilation.
    pub(super) async fn compile_again(
        &self,
        engine: &Engine,
        wasm: Bytes,
        functions: &[u8],
        memory: &MemoryBudget,
    ) -> Result<MachineCode, ModuleError> {
        let (code, _memory) = match self {
            Self::InProcess => {
                let engine = engine.clone();
                let code = tokio::task::spawn_blocking(move || engine.precompile_module(&wasm))
                    .await
                    .map_err(failed)?
                    .map_err(|e| rejected(&format!("{e:#}")))?;
                (code, None)
            }
            Self::Child(program, tuning) => {
                let task = Task::CompileAgain(functions.len());
                with_memory(program, *tuning, &task, functions, &wasm, memory).await?
            }
        };
        Ok(MachineCode {
            code,
            functions: Vec::new(),
            _memory,
        })
    }
}

/// The result of a compilation.
pub(super) struct MachineCode {
    pub(super) code: Vec<u8>,
    /// The code of each function by itself (see `compiled_functions.rs`), or no bytes.
    pub(super) functions: Vec<u8>,
    /// The memory reservation that covers both buffers.
    _memory: Option<Reservation>,
}

impl From<Vec<u8>> for MachineCode {
    fn from(code: Vec<u8>) -> Self {
        Self {
            code,
            functions: Vec::new(),
            _memory: None,
        }
    }
}

/// Reserves memory and runs the child process with that limit. If the child runs out of memory, retries with the
/// maximum, and without borrowed threads.
async fn with_memory(
    program: &Path,
    tuning: Tuning,
    task: &Task,
    preamble: &[u8],
    wasm: &[u8],
    memory: &MemoryBudget,
) -> Result<(Vec<u8>, Option<Reservation>), ModuleError> {
    let most = CpuShares::for_this_machine().threads;
    let mut threads = if test_wrapper().is_some() {
        // The threads of a wrapper's child cannot be confined.
        most.without_borrowed()
    } else {
        most.available_for(wasm.len()).await
    };
    let mut wanted_bytes = usual_memory(threads, wasm.len());
    let task = serde_json::to_string(task).map_err(failed)?;
    let tuning = serde_json::to_string(&tuning).map_err(failed)?;
    loop {
        let waiting = memory.wait_for_compiler(wanted_bytes);
        let Ok((reserved, held_by_bodies)) = timeout(MEMORY_TIMEOUT, waiting).await else {
            memory.compilers.count_rejection();
            return Err(ModuleError::NoMemory);
        };
        let untouched = UNTOUCHED + UNTOUCHED_PER_THREAD * threads.total();
        let limit = (reserved.bytes() + untouched).to_string();
        let mut command = Command::new(program);
        command.args([COMPILE_ARGUMENT, &limit, &task, &tuning]);
        match in_child(command, &[preamble, wasm], threads, COMPILE_WAIT).await {
            Ok(output) => return Ok((output, Some(reserved))),
            // Tried again, unless it already had the fewest threads and the most memory that the node has.
            Err(ModuleError::NoMemory)
                if threads.is_borrowing()
                    || (wanted_bytes < MEMORY_LIMIT && reserved.bytes() >= wanted_bytes) =>
            {
                threads = threads.without_borrowed();
                wanted_bytes = MEMORY_LIMIT;
            }
            // With the memory of other requests, it might have compiled.
            Err(ModuleError::NoMemory) if held_by_bodies <= wasm.len() + MIB => {
                return Err(too_costly(reserved.bytes()));
            }
            Err(error) => return Err(error),
        }
    }
}

async fn in_child(
    mut command: Command,
    input: &[&[u8]],
    threads: Threads,
    limit: Duration,
) -> Result<Vec<u8>, ModuleError> {
    let mut child = command
        // The compiler must not see the node's keys and tokens.
        .env_clear()
        // Disable eager commit: mimalloc would map 1 GiB up front, which counts against the memory limit.
        .env("MIMALLOC_ARENA_EAGER_COMMIT", "0")
        .env(THREADS_VARIABLE, threads.total().to_string())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(failed)?;
    let (Some(mut stdin), Some(stdout), Some(stderr)) =
        (child.stdin.take(), child.stdout.take(), child.stderr.take())
    else {
        return Err(failed("it has no pipes"));
    };
    let pid = child
        .id()
        .and_then(|id| Pid::from_raw(id.cast_signed()))
        .ok_or_else(|| failed("it has no process id"))?;
    threads.lower_weight(pid);
    let mut code = Vec::new();
    let mut error_output = Vec::new();
    let work = async {
        let write_input = async {
            for part in input {
                // An error means that the child has exited. Its exit code says why.
                let _ = stdin.write_all(part).await;
            }
            drop(stdin);
        };
        // Each reader closes its pipe at its size limit, so that a child that writes too much cannot block forever.
        let ((), code_read, error_read) = tokio::join!(
            write_input,
            take(CODE_MAX_BYTES as u64 + 1, stdout, &mut code),
            take(ERROR_MAX_BYTES, stderr, &mut error_output),
        );
        code_read.and(error_read)?;
        child.wait().await
    };
    let finished = tokio::select! {
        finished = timeout(limit, work) => finished,
        never = threads.supervise(pid) => match never {},
    };
    match finished {
        // Dropping the child kills it.
        Err(_) => Err(ModuleError::Busy(limit.as_secs())),
        Ok(Err(e)) => Err(failed(e)),
        Ok(Ok(_)) if code.len() > CODE_MAX_BYTES => Err(ModuleError::Invalid(format!(
            "the module compiles to more than {} MiB of machine code",
            CODE_MAX_BYTES / MIB
        ))),
        Ok(Ok(status)) => {
            check_exit(status, &String::from_utf8_lossy(&error_output)).map(|()| code)
        }
    }
}

async fn take(
    limit: u64,
    pipe: impl AsyncRead + Unpin,
    into: &mut Vec<u8>,
) -> std::io::Result<usize> {
    pipe.take(limit).read_to_end(into).await
}

fn check_exit(status: ExitStatus, error_output: &str) -> Result<(), ModuleError> {
    match status.code() {
        Some(0) => Ok(()),
        Some(code) if code == i32::from(EXIT_REJECTED) => Err(rejected(error_output.trim())),
        Some(_) => Err(failed(format_args!("{status}: {error_output}"))),
        // A process that gets no memory aborts.
        None if status.signal() == Some(Signal::ABORT.as_raw()) => Err(ModuleError::NoMemory),
        // It used up its CPU time.
        None => Err(too_costly(MEMORY_LIMIT)),
    }
}

fn rejected(reason: &str) -> ModuleError {
    ModuleError::Invalid(format!("the module does not compile: {reason}"))
}

fn too_costly(memory: usize) -> ModuleError {
    let cause = if memory < MEMORY_LIMIT {
        "its functions are too large for this node's --memory-limit"
    } else {
        "its functions are too large"
    };
    ModuleError::Invalid(format!(
        "the module takes more than {} seconds or {} MiB of memory to compile: {cause}",
        COMPILE_TIMEOUT.as_secs(),
        memory / MIB
    ))
}

fn failed(reason: impl std::fmt::Display) -> ModuleError {
    ModuleError::Unavailable(format!("the compiler failed: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn shell(script: &str, limit: Duration) -> Result<Vec<u8>, String> {
        let mut command = Command::new("/bin/sh");
        command.arg("-c").arg(script);
        let half = vec![b'x'; 3 * MIB / 2];
        in_child(command, &[&half, &half], two_threads(), limit)
            .await
            .map_err(|e| e.to_string())
    }

    const LONG: Duration = Duration::from_secs(60);

    fn two_threads() -> Threads {
        CpuShares::for_cpus(2).threads
    }

    #[test]
    fn a_compiler_reserves_memory_only_for_its_own_threads() {
        let threads = [2, 8, 64, 512].map(|cpus| CpuShares::for_cpus(cpus).threads);
        let mib = |threads| usual_memory(threads, MIB) / MIB;
        assert_eq!(threads.map(mib), [120, 136, 168, 168]);
        let own = threads.map(Threads::without_borrowed);
        assert_eq!(own.map(mib), [112, 120, 168, 168]);
    }

    #[tokio::test]
    async fn child_stdout_is_returned_as_machine_code() {
        let code = shell("/bin/cat", LONG).await.unwrap();
        assert_eq!(code.len(), 3 * MIB);
    }

    #[tokio::test]
    async fn each_child_failure_has_an_error_message() {
        for (script, expected) in [
            (
                "echo no such type >&2; exit 1",
                "does not compile: no such type",
            ),
            ("exit 101", "the compiler failed"),
            ("kill -ABRT $$", "no memory"),
            ("kill -XCPU $$", "too large"),
        ] {
            let error = shell(script, LONG).await.unwrap_err();
            assert!(error.contains(expected), "{script}: {error}");
        }
        let error = in_child(Command::new("/nowhere"), &[], two_threads(), LONG).await;
        assert!(matches!(error, Err(ModuleError::Unavailable(_))));
    }

    #[tokio::test]
    async fn a_child_that_takes_too_long_is_killed() {
        let dir = tempfile::tempdir().unwrap();
        let pid = dir.path().join("pid");
        let script = format!("echo $$ > {}; exec /bin/sleep 600", pid.display());
        let error = shell(&script, Duration::from_millis(300))
            .await
            .unwrap_err();
        assert!(error.contains("seconds"), "{error}");
        let pid = std::fs::read_to_string(pid).unwrap();
        let cmdline_path = format!("/proc/{}/cmdline", pid.trim());
        // A killed child that has not been reaped has an empty command line.
        while std::fs::read(&cmdline_path).is_ok_and(|line| !line.is_empty()) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    #[tokio::test]
    async fn child_does_not_inherit_the_environment() {
        let environment = shell("/usr/bin/env", LONG).await.unwrap();
        let environment = String::from_utf8(environment).unwrap();
        assert!(!environment.contains("CARGO"), "{environment}");
    }
}
