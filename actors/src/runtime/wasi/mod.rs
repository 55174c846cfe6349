//! Our own WASI preview 1: standard streams, clocks, random numbers, sleep, and files in memory.
//!
//! Every function of the interface exists, so that modules of real compilers can be instantiated. Functions for
//! sockets or signals return the error that a process without any would get.

mod clock;
mod errno;
mod fd;
mod files;
mod poll;
mod process;
mod stdio;
mod streamed_stdin;
#[cfg(test)]
mod tests;
mod tmp;
mod unsupported;

use super::failure::Stop;
use super::import::Import;
use super::memory::Fault;
pub(crate) use errno::Errno;
pub(crate) use fd::read_without_waiting;
pub(crate) use files::Files;
pub(crate) use process::{Variable, environ_sizes, put_value, variable, variable_problem};
pub(crate) use stdio::Stdio;

/// All functions of `wasi_snapshot_preview1`.
pub(crate) const FAMILIES: &[&[Import]] = &[
    clock::TABLE,
    fd::TABLE,
    files::TABLE,
    poll::TABLE,
    process::TABLE,
    unsupported::TABLE,
];

/// Why a call failed.
#[derive(Debug, PartialEq, Eq, derive_more::From)]
enum WasiError {
    /// The guest gets this error number.
    Errno(Errno),
    /// The guest is stopped.
    Stop(Stop),
}

impl From<Fault> for WasiError {
    fn from(_: Fault) -> Self {
        Self::Errno(Errno::FAULT)
    }
}

impl From<Fault> for Errno {
    fn from(_: Fault) -> Self {
        Errno::FAULT
    }
}

/// Converts a result for the guest.
fn to_errno(result: Result<(), impl Into<WasiError>>) -> Result<u32, wasmtime::Error> {
    match result.map_err(Into::into) {
        Ok(()) => Ok(u32::from(Errno::SUCCESS.0)),
        Err(WasiError::Errno(errno)) => Ok(u32::from(errno.0)),
        Err(WasiError::Stop(stop)) => Err(stop.into()),
    }
}
