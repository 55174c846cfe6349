//! The variables and secrets that a script's top level tried to read while its snapshot was taken.
//!
//! All of them are undefined during the snapshot. If a function defines any of them, the engine reruns the top level in
//! each instance.

use serde::{Deserialize, Serialize};

/// Written by the engine, as JSON.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct EnvReads {
    names: Vec<String>,
    /// Whether the top level listed the environment, which counts as reading every name.
    all: bool,
    /// The exception that ended the top level, possibly because a value was missing.
    error: Option<String>,
}

impl EnvReads {
    /// Whether the top level failed, so that the script's handlers are not known.
    pub(crate) fn has_failed(&self) -> bool {
        self.error.is_some()
    }

    /// The first of a function's variables and secrets that the top level reads.
    pub(crate) fn first_of(&self, mut configured: impl Iterator<Item = String>) -> Option<String> {
        configured.find(|name| self.all || self.names.contains(name))
    }

    /// Why the script cannot run if none of the names that it reads is set.
    pub(crate) fn failure(&self) -> Option<String> {
        let error = self.error.as_ref()?;
        let names = if self.all {
            "the whole environment".to_owned()
        } else {
            self.names.join(", ")
        };
        Some(format!(
            "the script does not start: {error}\nIts top level reads {names}. \
             If it needs such a variable or secret, set that before the deploy."
        ))
    }
}
