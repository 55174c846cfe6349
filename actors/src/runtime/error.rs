//! Errors of the engine and of modules.

use crate::block_on::Stopped;

/// The engine cannot be created.
#[derive(Debug, thiserror::Error)]
#[error("the WebAssembly engine cannot start: {0}")]
pub struct RuntimeError(pub String);

/// A module is rejected or cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum ModuleError {
    /// The module is invalid. The text names the module, field and limit. Returns 400.
    #[error("{0}")]
    Invalid(String),
    /// The node is at fault, and a retry may succeed. Returns 503 for an invocation, 500 for a deploy.
    #[error("{0}")]
    Unavailable(String),
    /// There is no free memory for compiling. Returns 503.
    #[error("this node has no memory free to compile the module now")]
    NoMemory,
    /// Other compilations keep the CPUs busy. Returns 503.
    #[error("this node is too busy to compile the module: it was not done within {0} seconds")]
    Busy(u64),
    /// The disk is full.
    #[error("no space left to store the compiled module")]
    Full,
}

impl From<Stopped> for ModuleError {
    fn from(stopped: Stopped) -> Self {
        Self::Unavailable(stopped.to_string())
    }
}
