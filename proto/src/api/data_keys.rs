//! The response to a rotation of a namespace's data key.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The response to `POST /v1/admin/namespaces/{namespace}/data-key/rotate`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DataKeyRotation {
    /// The namespace.
    pub namespace: String,
    /// The number of secrets and settings that the new key encrypts.
    pub values: u64,
    /// The names of the secrets and settings that no key could decrypt. They must be set again.
    pub damaged: Vec<String>,
}
