//! Why the platform could not complete a call to a service or an object.

use serde::{Deserialize, Serialize};

/// A failure of the platform, as the calling JavaScript sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub(crate) struct CallFailure {
    pub(crate) message: String,
    /// Whether another try may succeed. It does not say that the call had no effect.
    pub(crate) retryable: bool,
    pub(crate) overloaded: bool,
    /// Whether the object was reset, which breaks the stub.
    pub(crate) reset: bool,
    /// The memory limit in MB that the callee has reached, for which the caller's request body may be to blame.
    #[serde(skip)]
    pub(crate) exceeded_memory: Option<u32>,
}

impl CallFailure {
    /// A failure that another try would repeat.
    pub(crate) fn permanent(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            retryable: false,
            overloaded: false,
            reset: false,
            exceeded_memory: None,
        }
    }

    pub(crate) fn retryable(message: impl Into<String>) -> Self {
        Self {
            retryable: true,
            ..Self::permanent(message)
        }
    }

    pub(crate) fn overloaded(reason: &str) -> Self {
        Self {
            overloaded: true,
            ..Self::permanent(format!("Durable Object is overloaded: {reason}"))
        }
    }

    /// The same failure, which also breaks the stub.
    pub(crate) fn with_reset(self) -> Self {
        Self {
            reset: true,
            ..self
        }
    }
}
