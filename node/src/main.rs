//! The `orama` binary: a node, a development server, and the CLI for both.

mod boot;
mod config;
mod gateway;
mod logging;
mod metrics;
mod recover;

use std::process::ExitCode;

use orama_actors::runtime::{COMPILE_ARGUMENT, compile_stdin};
use orama_cli::NodeStarter;

/// Uses mimalloc, because the C library's malloc and free took 13 % of an invocation's time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    // A node starts this binary with this argument to compile modules. Users never do.
    if std::env::args_os()
        .nth(1)
        .is_some_and(|word| word == COMPILE_ARGUMENT)
    {
        return compile_stdin().into();
    }
    boot::reexec::without_library_backtraces();
    orama_cli::main(&NodeStarter {
        run_node: |args| boot::run_node(&args.settings.0),
        recover: recover::run,
        run_dev: boot::run_dev,
    })
}
