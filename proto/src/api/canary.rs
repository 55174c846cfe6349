//! Bodies of the routes for canary releases.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::stats::VersionTraffic;
use crate::Timestamp;

/// The body of `PUT /v1/functions/{name}/canary`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CanaryRequest {
    /// The percentage of clients that get the canary, 0 to 100.
    pub percent: u8,
}

/// The response to `GET /v1/functions/{name}/canary`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct CanaryStatus {
    /// The percentage of clients that get the canary.
    pub percent: u8,
    /// When the canary was deployed.
    pub started_at: Timestamp,
    /// The number of the stable version.
    pub stable_version: u64,
    /// The number of the canary version.
    pub canary_version: u64,
    /// The stable version's requests since `started_at`.
    pub stable: VersionTraffic,
    /// The canary's requests.
    pub canary: VersionTraffic,
    /// The nodes that did not respond, by name. Their requests are not counted.
    pub silent: Vec<String>,
}
