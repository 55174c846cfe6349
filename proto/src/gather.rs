//! Scatter-gather requests between nodes: for whether a change is visible, and for whether a module is ready. Each
//! message is a [`crate::record`].

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::function::FunctionSpec;
use crate::record::{self, RecordError};
use crate::{ContentId, FunctionName, SecretName};

/// The wire version of everything in this module except [`Program`].
pub const GATHER_VERSION: u8 = 1;
/// The wire version of a [`Program`] without variables, which only 0.3.23 sends.
const SNAPSHOT_VERSION: u8 = 2;
/// The wire version of a [`Program`], which distinguishes it from a [`PrepareRequest`] to the same service.
const SNAPSHOT_WITH_ENV_VERSION: u8 = 3;
/// The wire version of a [`Program`] with `ends_at`, which a worker sends only to members of its own release.
const SNAPSHOT_WITH_END_VERSION: u8 = 4;
/// The wire version of a [`Program`] with arguments, which need 0.4 on every node.
const SNAPSHOT_WITH_ARGS_VERSION: u8 = 5;

/// Asks a node to respond once it has applied the metadata up to `index`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct VisibleRequest {
    /// An index in the metadata's log.
    pub index: u64,
}

/// The state of a node when it responded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct VisibleResponse {
    /// The index up to which it has applied the metadata's log.
    pub applied: u64,
}

/// Asks a node to respond once it has stored, compiled and loaded a module, so that the module can run at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrepareRequest {
    pub module: ContentId,
}

/// A module as run by one function. Snapshots are per program, because a guest sees the function's name as its program
/// name, and may see its environment. As a request, it asks a node to respond once it has taken the snapshot or knows
/// that there will be none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Program {
    pub module: ContentId,
    pub function: FunctionName,
    /// The variables that the module gets through WASI.
    pub env: BTreeMap<String, String>,
    /// The lookup that finds a secret, and so ends the start-up.
    pub ends_at: Option<Lookup>,
    /// The arguments after its name.
    pub args: Vec<String>,
}

/// What a program seeks in its environment, besides its variables.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lookup {
    Secret(SecretName),
    /// It lists the environment.
    AllSecrets,
}

impl Program {
    pub fn new(module: ContentId, function: FunctionName, env: BTreeMap<String, String>) -> Self {
        Self {
            module,
            function,
            env,
            ends_at: None,
            args: Vec::new(),
        }
    }

    /// The program of a function with these settings, with all of its variables.
    pub fn of(module: ContentId, function: &FunctionName, spec: &FunctionSpec) -> Self {
        Self {
            args: spec.options.args.clone(),
            ..Self::new(module, function.clone(), spec.env_vars.clone())
        }
    }

    /// Whether its snapshot holds variables or arguments.
    pub fn has_settings(&self) -> bool {
        !self.env.is_empty() || !self.args.is_empty()
    }

    pub fn encode(&self) -> Result<Vec<u8>, RecordError> {
        if !self.args.is_empty() {
            return record::encode(SNAPSHOT_WITH_ARGS_VERSION, self);
        }
        if self.ends_at.is_some() {
            let fields = (self.module, &self.function, &self.env, &self.ends_at);
            return record::encode(SNAPSHOT_WITH_END_VERSION, &fields);
        }
        record::encode(
            SNAPSHOT_WITH_ENV_VERSION,
            &(self.module, &self.function, &self.env),
        )
    }

    /// Returns `None` for another kind of request.
    pub fn decode(bytes: &[u8]) -> Result<Option<Self>, RecordError> {
        match bytes.first() {
            Some(&SNAPSHOT_VERSION) => {
                let (module, function) = record::decode(SNAPSHOT_VERSION, bytes)?;
                Ok(Some(Self::new(module, function, BTreeMap::new())))
            }
            Some(&SNAPSHOT_WITH_ENV_VERSION) => {
                let (module, function, env) = record::decode(SNAPSHOT_WITH_ENV_VERSION, bytes)?;
                Ok(Some(Self::new(module, function, env)))
            }
            Some(&SNAPSHOT_WITH_END_VERSION) => {
                let (module, function, env, ends_at) =
                    record::decode(SNAPSHOT_WITH_END_VERSION, bytes)?;
                Ok(Some(Self {
                    ends_at,
                    ..Self::new(module, function, env)
                }))
            }
            Some(&SNAPSHOT_WITH_ARGS_VERSION) => {
                record::decode(SNAPSHOT_WITH_ARGS_VERSION, bytes).map(Some)
            }
            _ => Ok(None),
        }
    }
}
