//! Bodies of `/v1/host-calls`, by which the tests of a function reach a node.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The call of a host function.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HostCall {
    /// The name under which functions import it.
    pub function: String,
    /// The arguments that are a pointer and a length there, in base64.
    #[serde(default)]
    pub bytes: Vec<String>,
    /// The other arguments.
    #[serde(default)]
    pub numbers: Vec<i64>,
}

/// What a host function has answered.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct HostAnswer {
    /// The answer of one that answers bytes, in base64.
    pub bytes: String,
    /// The answer of one that answers a number.
    pub number: i64,
    /// What it would have written to a function's log, if it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}
