//! Request and response bodies for the limits of namespaces.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The value in a [`SetLimitsRequest`] that removes a limit.
pub const REMOVE_LIMIT: &str = "default";

/// The body of `PATCH /v1/admin/limits` and `PATCH /v1/admin/namespaces/{ns}/limits`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetLimitsRequest {
    /// The limits to change, by name: `requests` and `messages` (such as `100/s`), `cpu` and `sql` (`500ms/s`),
    /// `concurrency` (`20`), `database_bytes` and `file_bytes` (`2GiB`). `unlimited` overrides a default, and `default`
    /// removes the setting.
    pub limits: BTreeMap<String, String>,
    /// Whether a size limit may be below the size of the stored data. No data is deleted.
    #[serde(default)]
    pub force: bool,
}

/// The limits of a namespace, or the defaults.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct LimitList {
    /// The namespace. Absent for the defaults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// Whether the operator has suspended the namespace.
    pub suspended: bool,
    /// Every limit, including those that are not set.
    pub limits: Vec<LimitInfo>,
}

/// One limit with its current use.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct LimitInfo {
    /// The limit's name, such as `requests`.
    pub name: String,
    /// The value in effect, such as `100/s`, or `unlimited`.
    pub value: String,
    /// Where the value is set: `override` (for this namespace), `default`, or `node` (a node setting).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// The current use in the whole cluster, in the notation of `value`. Absent if the value is `unlimited`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub used: Option<String>,
    /// The current use as a fraction of the limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub utilization: Option<f64>,
}

/// The response to `GET /v1/namespace/rate-limit`, in the format of Orama Network.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RequestRateLimit {
    /// The namespace.
    pub namespace: String,
    /// The `requests` limit per minute, rounded up. 0 if there is none.
    pub requests_per_minute: u64,
    /// How many requests may arrive at once. 0 if there is no limit.
    pub burst: u64,
    /// `override` if the limit is set for this namespace, else `default`.
    pub source: String,
    /// Always `cluster`: the limit applies to all nodes together.
    pub scope: String,
}
