//! The arguments and the failure of one operation.

use serde::{Deserialize, Serialize};

/// The arguments of an operation, borrowed from the guest's memory.
#[derive(Clone, Copy, Default)]
pub struct Request<'a> {
    /// JSON, or empty.
    pub options: &'a [u8],
    pub first: &'a [u8],
    pub second: &'a [u8],
}

impl<'a> Request<'a> {
    /// Parses the options. Empty options are read as `null`.
    pub(crate) fn options<T: Deserialize<'a>>(&self) -> Result<T, Error> {
        let json = match self.options {
            [] => b"null",
            json => json,
        };
        serde_json::from_slice(json).map_err(|e| Error::type_error(format!("invalid options: {e}")))
    }
}

/// Reads an argument that was a string in JavaScript.
pub(crate) fn text(argument: &[u8]) -> Result<&str, Error> {
    std::str::from_utf8(argument).map_err(|_| Error::type_error("an argument is not UTF-8"))
}

/// Serializes a result for `webJson`.
pub(crate) fn json(result: &impl Serialize) -> Result<Vec<u8>, Error> {
    serde_json::to_vec(result).map_err(|e| Error::type_error(e.to_string()))
}

/// An exception for the script.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{name}: {message}")]
pub struct Error {
    /// `TypeError`, `RangeError`, or the name of a `DOMException` such as `OperationError`.
    pub name: &'static str,
    pub message: String,
}

impl Error {
    pub fn new(name: &'static str, message: impl Into<String>) -> Self {
        let message = message.into();
        Self { name, message }
    }

    pub fn type_error(message: impl Into<String>) -> Self {
        Self::new("TypeError", message)
    }

    pub fn range_error(message: impl Into<String>) -> Self {
        Self::new("RangeError", message)
    }

    /// The error for an unknown operation, which means that the script's engine is newer than this node.
    pub(crate) fn unknown(operation: &str) -> Self {
        let message = format!("this node has no operation {operation:.40}");
        Self::new("NotSupportedError", message)
    }
}
