//! Request and response bodies for a cluster's nodes, actors and Raft groups.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The state of a long-lived actor.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ActorInfo {
    /// The actor's name, such as `worker-0` or `vault/default`.
    pub name: String,
    /// `running`, `idle` or `stopped`.
    pub state: String,
    /// The number of queued messages.
    pub mailbox: u64,
    /// The number of handled messages.
    pub handled: u64,
    /// The number of restarts.
    pub restarts: u64,
}

/// The response to `GET /v1/admin/actors`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ActorList {
    /// All actors of the responding node.
    pub actors: Vec<ActorInfo>,
    /// The number of actors.
    pub count: usize,
}

/// The response to `GET /v1/admin/cluster`.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct ClusterStatus {
    /// The cluster's id in hexadecimal; empty for a node without a mesh.
    pub cluster_id: String,
    /// The topology's epoch, which increases with every change.
    pub epoch: u64,
    /// The id of the responding node.
    pub answered_by: String,
    /// The members, sorted by name.
    pub nodes: Vec<ClusterNode>,
    /// The worker nodes, by name. They run functions, hold no data, and have the role `worker`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub workers: Vec<ClusterNode>,
    /// The Raft groups, `meta` first.
    pub groups: Vec<ClusterGroup>,
    /// The members that did not respond in time, by name. The data shown for them may be stale.
    pub silent: Vec<String>,
    /// The names of the nodes that have stopped, because they have acknowledged changes that the members lack.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub diverged: Vec<String>,
    /// The problems of the network between reachable nodes.
    pub network: NetworkProblems,
}

/// The problems of the network between the nodes of a cluster. Nodes are named.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct NetworkProblems {
    /// The pairs of nodes that have no working link. Their calls go through a third node, if there is one.
    pub links_down: Vec<[String; 2]>,
    /// The pairs of nodes whose link flaps or loses packets, or did so within the last minute.
    pub links_degraded: Vec<[String; 2]>,
    /// The nodes most of whose links to members are degraded. They give up their leaderships.
    pub unstable: Vec<String>,
    /// Each member's Raft heartbeat interval in milliseconds, if these differ.
    pub raft_heartbeats_ms: BTreeMap<String, u64>,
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
    /// The node's role in the metadata group: `leader`, `voter` or `learner`. `worker` for a node without data.
    pub role: String,
    /// `active`, `draining`, `leaving`, or `unreachable`.
    pub state: String,
    /// The version of the node's binary.
    pub version: String,
    /// The member's zone, if it is set and known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// The member's machine, if it is set and known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<String>,
    /// The node's load, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load: Option<crate::load::LoadReport>,
    /// The free bytes on the node's data disk, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub free_bytes: Option<u64>,
    /// The free bytes that the node needs to catch up from snapshots, while it has fewer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub needed_bytes: Option<u64>,
    /// Clock skew: how many milliseconds the node's clock is ahead of the responding node's, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock_ahead_ms: Option<i64>,
    /// Whether the node's metadata has diverged from the responding node's. This should never happen.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub metadata_differ: bool,
    /// Why the node makes no progress although it responds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fault: Option<NodeFault>,
    /// The node's stores that still hold deleted data after the erasure deadline.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub erasure_overdue: Vec<String>,
    /// What a leaving member waits for before it is removed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waiting_for: Vec<String>,
    /// The data of which no other reachable member has a usable copy. Only for the member that `without` names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub only_copy_of: Vec<String>,
    /// The databases that have failed an integrity check on this node, and are not rebuilt yet. At most 20.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub damaged: Vec<String>,
    /// The stored files that this node has found to be on no member, for at most 20 namespaces.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost_files: Vec<String>,
    /// Whether the node lacks a master key that is in use.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_master_key: bool,
}

/// Why a node makes no progress although it responds.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct NodeFault {
    /// A stable name, such as `disk_hung` or `disk_full`.
    pub cause: String,
    /// The cause in words.
    pub description: String,
    /// Whether the node fails readiness, and the others avoid it. False if most members share the fault.
    pub impaired: bool,
}

/// A Raft group.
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
    /// The voters and learners whose replicas are not usable.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unusable: Vec<UnusableReplica>,
    /// The databases that no replica has or can rebuild.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost: Vec<String>,
}

/// A replica that cannot stand in for another.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct UnusableReplica {
    /// The node's id in hexadecimal.
    pub node: String,
    /// Why it is not usable.
    pub defect: ReplicaDefect,
    /// The databases that it has fenced.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fenced: Vec<String>,
}

/// Why a replica is not usable.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ReplicaDefect {
    /// It has not applied everything that the leader has, or cannot reach the leader.
    CatchingUp,
    /// Its node did not respond.
    Unreachable,
    /// One of its databases waits to be rebuilt.
    Fenced,
    /// Its node has too little disk space to accept entries.
    DiskFull,
    /// It has stopped after an error, or cannot start.
    Stopped,
}

impl ReplicaDefect {
    /// The defects of the replica itself, as opposed to a slow or silent node.
    pub const FAULTS: [Self; 3] = [Self::Fenced, Self::DiskFull, Self::Stopped];

    /// Whether this is one of [`Self::FAULTS`].
    pub fn is_fault(self) -> bool {
        Self::FAULTS.contains(&self)
    }

    /// The name in JSON and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::CatchingUp => "catching_up",
            Self::Unreachable => "unreachable",
            Self::Fenced => "fenced",
            Self::DiskFull => "disk_full",
            Self::Stopped => "stopped",
        }
    }

    /// Completes a sentence about a replica.
    pub fn describe(self) -> &'static str {
        match self {
            Self::CatchingUp => "is catching up",
            Self::Unreachable => "does not respond",
            Self::Fenced => "has a fenced database",
            Self::DiskFull => "is out of disk space",
            Self::Stopped => "has stopped",
        }
    }
}

/// The optional body of `POST /v1/admin/cluster/nodes/{node}/drain`.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DrainRequest {
    /// Whether to make the node active again.
    #[serde(default)]
    pub undo: bool,
}

/// The optional body of `POST /v1/admin/cluster/nodes/{node}/leave`.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LeaveRequest {
    /// Whether to remove a node that has the longest point-in-time history, or is unreachable and may have the only
    /// copy of some data.
    #[serde(default)]
    pub accept_data_loss: bool,
}

/// The response to `POST /v1/admin/cluster/nodes/{node}/leave`.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct LeaveResponse {
    /// A human-readable message.
    pub message: String,
    /// The node's id in hexadecimal. Use it in later requests, since another node may get the same name.
    pub id: String,
    /// Whether the node has been removed. If false, the removal continues in the background.
    pub gone: bool,
    /// The id of the responding node, which may be the node that is leaving.
    pub answered_by: String,
    /// The data that the node should have had but lacks, and so cannot hand over.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lacking: Vec<String>,
    /// The data that only the unreachable node may have had.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost: Vec<String>,
    /// The namespaces whose point-in-time history may become shorter, because it reaches furthest back on this node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shortened_histories: Vec<String>,
}

/// The body of `POST /v1/admin/cluster/groups/{g}/transfer`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TransferRequest {
    /// The id or name of the new leader.
    pub node: String,
}

/// The body of `PUT /v1/admin/cluster/data-groups`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DataGroupsRequest {
    /// The number of data groups that the cluster is to have, up to 256. It cannot be lowered.
    pub count: u32,
}

/// The body of `PUT /v1/admin/cluster/groups/{g}/registers/{key}`, and the response to `GET`. A register is a
/// linearizable value in a data group, used to test a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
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
