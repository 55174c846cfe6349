//! Public information about a node.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// The response to `GET /health`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct Health {
    /// `ok` or `degraded`. A degraded node cannot reach a quorum: it still runs functions, but rejects changes.
    pub status: String,
    /// `draining` after `orama cluster drain`, or `leaving`. Such a node still serves requests. Absent on an active
    /// node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// The responding process.
    pub server: Server,
    /// The node's connectivity to its cluster. Absent on a node without a mesh.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<Contact>,
}

/// How many members of its cluster a node can reach, including itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Contact {
    /// The number of members.
    pub members: usize,
    /// The number of members connected to this node.
    pub linked: usize,
    /// Whether the connected members form a quorum of the voters. Without a quorum, changes are rejected but
    /// invocations continue.
    pub majority: bool,
}

/// The responding process.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct Server {
    /// `ok` or `draining`.
    pub status: String,
    /// When the process started.
    pub started_at: Timestamp,
    /// The time since then, such as `1h2m3s`.
    pub uptime: String,
}

/// The response to `GET /v1/status`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct Status {
    /// The responding process.
    pub server: Server,
    /// The responding node.
    pub network: NodeFacts,
}

/// The identity of a node.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct NodeFacts {
    /// The node's id in hexadecimal.
    pub node_id: String,
    /// The node's name.
    pub node_name: String,
}

/// The response to `GET /v1/version`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct Version {
    /// The version of the binary.
    pub version: String,
    /// The commit that it was built from.
    pub commit: String,
    /// When it was built, or `unknown`.
    pub build_time: String,
    /// The release of the IANA time zone database that cron schedules use, such as `2026f`.
    #[serde(default)]
    pub tzdb: String,
    /// When the process started.
    pub started_at: Timestamp,
    /// The time since then, such as `1h2m3s`.
    pub uptime: String,
}

/// The response to `GET /v1/network/status`: the cluster information that is visible to tenants.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct NetworkStatus {
    /// The id of the responding node.
    pub node_id: String,
    /// The same as `node_id`.
    pub peer_id: String,
    /// Whether the node can reach a quorum of the voters.
    pub connected: bool,
    /// The number of other nodes connected to it.
    pub peer_count: usize,
    /// Seconds since the node started.
    pub uptime: u64,
}

/// The response to `GET /v1/network/peers`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct PeerList {
    /// The other nodes connected to the responding node.
    pub peers: Vec<Peer>,
}

/// Another node.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct Peer {
    /// The node's id.
    pub id: String,
    /// Always empty, because addresses are visible only to the operator.
    pub addresses: Vec<String>,
}

/// The response to `POST /v1/admin/console/link`.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct ConsoleLink {
    /// Opens the console and signs in. It works once, and expires after an hour.
    pub url: String,
}
