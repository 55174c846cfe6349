//! Switches backtraces of library errors off before the first one is created.
//!
//! With `RUST_BACKTRACE` set, every error of the WebAssembly engine captures a native backtrace, and every
//! guest that ends through `proc_exit` is such an error: this would add 20 to 50 µs to each invocation. The
//! switch is an environment variable that is read once, and changing the environment of a running process is unsafe, so
//! the process re-executes itself with the variable set. `exec` keeps the process id, so supervisors do not notice.
//! Panics keep their backtraces.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::process::Command;

const BACKTRACE_VARIABLE: &str = "RUST_LIB_BACKTRACE";

/// Starts the binary again with the switch set, if it runs a node that would otherwise capture backtraces.
pub fn without_library_backtraces() {
    let arguments: Vec<OsString> = std::env::args_os().collect();
    let is_enabled = std::env::var_os("RUST_BACKTRACE").is_some_and(|value| value != "0");
    if !is_enabled || std::env::var_os(BACKTRACE_VARIABLE).is_some() || !is_node(&arguments) {
        return;
    }
    let Ok(binary) = std::env::current_exe() else {
        return;
    };
    let mut command = Command::new(binary);
    if let Some(name) = arguments.first() {
        command.arg0(name);
    }
    // `exec` returns only on failure. The process then continues with backtraces enabled.
    let error = command
        .args(arguments.iter().skip(1))
        .env(BACKTRACE_VARIABLE, "0")
        .exec();
    tracing::warn!(%error, "library backtraces stay on");
}

/// Whether the arguments run a node. A false positive costs one `exec`.
fn is_node(arguments: &[OsString]) -> bool {
    let words = arguments.get(1..).unwrap_or_default();
    let is_node_run = |pair: &[OsString]| pair[0] == "node" && pair[1] == "run";
    words.contains(&OsString::from("dev")) || words.windows(2).any(is_node_run)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_node_commands_are_reexecuted() {
        let node = |line: &str| is_node(&line.split(' ').map(OsString::from).collect::<Vec<_>>());
        assert!(node("orama dev --data-dir x"));
        assert!(node("orama node run"));
        assert!(!node("orama node status"));
        assert!(!node("orama function list"));
        assert!(!node("dev"));
    }
}
