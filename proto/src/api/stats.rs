//! Response bodies for the traffic and load of the last hour.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// The number of distinct clients at which [`VersionTraffic`] stops counting.
pub const CLIENTS_MAX: usize = 4096;

/// The response to `GET /v1/stats`: the traffic of all nodes in the requested period.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct Stats {
    /// The time that one point covers: always 60.
    pub step_seconds: u64,
    /// The traffic of the whole period.
    pub total: Traffic,
    /// One point per minute, oldest first. The last one is the current minute, which is incomplete.
    pub points: Vec<TrafficPoint>,
    /// Up to 100 functions, by CPU time in descending order.
    pub functions: Vec<FunctionTraffic>,
    /// The nodes that did not respond, by name. Their traffic is missing.
    pub silent: Vec<String>,
}

/// The response to `GET /v1/admin/stats`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ClusterStats {
    #[serde(flatten)]
    pub stats: Stats,
    /// Up to 100 namespaces, by CPU time in descending order.
    pub namespaces: Vec<NamespaceTraffic>,
    /// The members and workers that responded, by name.
    pub nodes: Vec<NodeStats>,
}

/// Requests and invocations in some period.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct Traffic {
    /// HTTP requests, including rejected ones. Always 0 for a function.
    pub requests: u64,
    /// Invocations that ended. Each retry counts.
    pub invocations: u64,
    /// Invocations that ended with an error or a timeout.
    pub failed: u64,
    /// Invocations that failed or returned a 5xx status.
    #[serde(default)]
    pub errors: u64,
    /// The CPU time of functions in milliseconds.
    pub cpu_ms: f64,
    /// The time in SQLite in milliseconds. For a function, the time that it waited for SQL calls.
    pub sql_ms: f64,
    /// The mean duration of an invocation in milliseconds; null without invocations.
    pub mean_ms: Option<f64>,
    /// The 95th percentile of the durations, estimated from a coarse histogram; null without invocations.
    pub p95_ms: Option<f64>,
}

/// The traffic of one minute.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct TrafficPoint {
    /// The start of the minute.
    pub at: Timestamp,
    #[serde(flatten)]
    pub traffic: Traffic,
}

/// The traffic of one function.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct FunctionTraffic {
    /// The function's namespace.
    pub namespace: String,
    /// The function's name.
    pub function: String,
    #[serde(flatten)]
    pub traffic: Traffic,
}

/// The traffic of one namespace.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct NamespaceTraffic {
    /// The namespace.
    pub namespace: String,
    #[serde(flatten)]
    pub traffic: Traffic,
}

/// The load of one node.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct NodeStats {
    /// The node's name.
    pub name: String,
    /// The CPU that the node may use, in cores.
    pub cores: f64,
    /// One point for each minute since the node started, oldest first.
    pub points: Vec<NodePoint>,
}

/// The load of a node in one minute, from a sample every 10 seconds.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct NodePoint {
    /// The start of the minute.
    pub at: Timestamp,
    /// The mean number of cores that the process used.
    pub cpu_cores: f64,
    /// The highest resident memory of the process.
    pub memory_bytes: u64,
    /// The highest number of running invocations.
    pub running: u32,
}

/// The HTTP traffic of both versions on all nodes since a canary began.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct CanaryTraffic {
    /// The stable version's traffic.
    pub stable: VersionTraffic,
    /// The canary's traffic.
    pub canary: VersionTraffic,
    /// The nodes that did not respond, by name. Their traffic is missing.
    pub silent: Vec<String>,
}

/// The HTTP traffic of one version. A node's counts start again when it restarts.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct VersionTraffic {
    /// Requests that have ended, and WebSocket frames.
    pub requests: u64,
    /// Requests that got a 5xx status or an aborted body, or whose client disconnected before the response.
    pub errors: u64,
    /// Distinct clients, up to 4,096.
    pub clients: u64,
    /// How many of those clients had an error.
    pub failed_clients: u64,
    /// Requests whose client gave up: it disconnected before the response, or from a stalled stream. Also those that
    /// are overdue now.
    #[serde(default)]
    pub abandoned: u64,
    /// How many of the distinct clients gave up on a request.
    #[serde(default)]
    pub abandoning_clients: u64,
    /// The 95th percentile of the times until a response began, estimated from a coarse histogram; null without requests.
    pub p95_ms: Option<f64>,
}
