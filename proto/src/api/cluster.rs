//! Bodies about the nodes of a cluster, their actors and groups.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The state of a long-lived actor.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ActorInfo {
    /// The actor's name, such as `worker-0` or `vault/default`.
    pub name: String,
    /// `running`, `idle` or `stopped`.
    pub state: String,
    /// The number of messages that wait.
    pub mailbox: u64,
    /// The number of handled messages.
    pub handled: u64,
    /// How often the actor was restarted.
    pub restarts: u64,
}

/// The answer of `GET /v1/admin/actors`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ActorList {
    /// All actors of the node that answers.
    pub actors: Vec<ActorInfo>,
    /// The number of actors.
    pub count: usize,
}

/// The answer of `GET /v1/admin/cluster`.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct ClusterStatus {
    /// The cluster's id in hexadecimal; empty for a node without a mesh.
    pub cluster_id: String,
    /// The epoch of the topology, which grows with every change.
    pub epoch: u64,
    /// The id of the node that answered.
    pub answered_by: String,
    /// The members, by name.
    pub nodes: Vec<ClusterNode>,
    /// The workers, by name: nodes that run functions and hold no data. Their role is `worker`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub workers: Vec<ClusterNode>,
    /// The groups, `meta` first.
    pub groups: Vec<ClusterGroup>,
    /// The names of members that did not answer in time. What the answer says about them may be out of date.
    pub silent: Vec<String>,
}

/// A member of the cluster.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ClusterNode {
    /// The node's id in hexadecimal.
    pub id: String,
    /// The node's name.
    pub name: String,
    /// The node's multiaddresses.
    pub addresses: Vec<String>,
    /// `voter` or `learner` of the metadata group, `leader` when it leads it; `worker` for one without data.
    pub role: String,
    /// `active`, `draining`, `leaving`, or `unreachable`.
    pub state: String,
    /// The version of the program.
    pub version: String,
    /// The member's zone, if it has one and that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// The member's machine, if it names one and that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<String>,
    /// The node's load, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load: Option<crate::load::LoadReport>,
    /// Free bytes of the disk with the node's data, if they are known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub free_bytes: Option<u64>,
    /// How far the node's clock is ahead of that of the node that answered, in milliseconds, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock_ahead_ms: Option<i64>,
    /// Whether the node's metadata are other than those of the node that answered, which must not be.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub metadata_differ: bool,
}

/// A group of replicas.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ClusterGroup {
    /// The group's number; 0 for `meta`.
    pub id: u32,
    /// `meta` or `data-N`.
    pub name: String,
    /// The id of the leader in hexadecimal; null when there is none or it is not known.
    #[serde(default)]
    pub leader: Option<String>,
    /// The leader's term.
    pub term: u64,
    /// The index of the newest log entry.
    pub last: u64,
    /// The index of the newest applied entry, on the replica that was asked.
    pub applied: u64,
    /// The ids of the voters in hexadecimal.
    pub voters: Vec<String>,
    /// The ids of the learners in hexadecimal.
    pub learners: Vec<String>,
}

/// The body of `POST /v1/admin/cluster/nodes/{node}/drain`; may be left out.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DrainRequest {
    /// Whether to make the node active again.
    #[serde(default)]
    pub undo: bool,
}

/// The answer of `POST /v1/admin/cluster/nodes/{node}/leave`.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct LeaveResponse {
    /// A sentence for people.
    pub message: String,
    /// The node's id in hexadecimal. Use it in later requests, since another node may get the same name.
    #[serde(default)]
    pub id: String,
    /// Whether the node is gone. Otherwise the cluster goes on removing it.
    #[serde(default)]
    pub gone: bool,
    /// The id of the node that answered, which may be the one that leaves.
    #[serde(default)]
    pub answered_by: String,
}

/// The body of `POST /v1/admin/cluster/groups/{g}/transfer`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct TransferRequest {
    /// The id or name of the new leader.
    pub node: String,
}

/// The body of `PUT /v1/admin/cluster/groups/{g}/registers/{key}`, and the answer of GET. Registers are
/// linearizable values in a data group, for checking a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RegisterValue {
    /// The value; null when it was never set.
    #[serde(default)]
    pub value: Option<String>,
    /// PUT: set the register only if it has this value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub if_value: Option<String>,
    /// PUT: set the register only if it has no value.
    #[serde(default)]
    pub if_absent: bool,
}
