//! The response to `GET /v1/admin/affected`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What may behave differently under this release's defaults than under those of the last one.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct AffectedList {
    /// Sorted by namespace and function.
    pub affected: Vec<Affected>,
}

/// A function or a namespace to check.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct Affected {
    /// The namespace.
    pub namespace: String,
    /// The function, unless the whole namespace is affected.
    pub function: Option<String>,
    /// The name of the change in the changelog, such as `older versions`.
    pub change: String,
}
