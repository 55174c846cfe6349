//! Bodies of `/v1/host-calls`, which lets a function's tests call host functions on a node.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::host_error::HostError;

/// A call to a host function.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HostCall {
    /// The host function's import name.
    pub function: String,
    /// The byte arguments in base64. In WebAssembly each of them is a pointer and a length.
    #[serde(default)]
    pub bytes: Vec<String>,
    /// The numeric arguments.
    #[serde(default)]
    pub numbers: Vec<i64>,
}

/// The result of a host function.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct HostAnswer {
    /// The result in base64, if the host function returns bytes.
    pub bytes: String,
    /// The result, if the host function returns a number.
    pub number: i64,
    /// If the call failed: the warning that would have been written to the function's log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// If the call failed: what the host function `last_error` would return.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<HostError>,
}
