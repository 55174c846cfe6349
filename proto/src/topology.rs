//! The members of the cluster, and the nodes that hold each group. This is replicated in `meta`, so that every
//! node agrees on it.

use std::collections::BTreeMap;

use derive_more::Display;
use serde::{Deserialize, Serialize};

use crate::sql::SqlRules;
use crate::{GroupId, NodeId, Timestamp};

/// The id of a cluster, chosen at random when it is formed. Nodes of different clusters do not talk to each
/// other, even when they have the same secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, Display)]
#[display("{_0:032x}")]
pub struct ClusterId(pub u128);

/// A member's desired state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeState {
    /// It holds groups and runs functions.
    Active,
    /// It keeps its groups, but leads none and accepts no forwarded work.
    Draining,
    /// Its groups are moved away, and it is removed when it holds none.
    Leaving,
}

impl NodeState {
    /// The name in tables and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Draining => "draining",
            Self::Leaving => "leaving",
        }
    }
}

/// A release of the binary, as its version numbers. New commands and stored formats are not used until every member
/// runs the release that introduced them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Display)]
#[display("{_0}.{_1}.{_2}")]
pub struct Release(pub u64, pub u64, pub u64);

/// Declares the gates: the releases that introduced something which older nodes would fail on or ignore.
macro_rules! gates {
    ($($(#[$doc:meta])+ $name:ident = ($major:literal, $minor:literal, $patch:literal);)+) => {
        impl Release {
            $($(#[$doc])+ pub const $name: Self = Self($major, $minor, $patch);)+

            /// Every gate, with its name.
            pub const GATES: &[(&str, Self)] = &[$((stringify!($name), Self::$name)),+];
        }
    };
}

// A new gate raises the workspace's patch number in the same commit. Otherwise earlier builds with that number would
// pass a gate that they do not know. For the same reason, nothing is added to a gate later: see `golden_gates.rs`.
gates! {
    /// Keeps `AUTOINCREMENT` counters in a restore, and rejects one that breaks triggers, views or search indexes.
    CHECKED_RESTORES = (0, 2, 16);
    /// Reports the health of its links.
    LINK_HEALTH = (0, 2, 17);
    /// Adds data groups to a running cluster, and records the group of each new namespace.
    ADDED_GROUPS = (0, 2, 17);
    /// Carries `last_insert_rowid()` and `changes()` from one SQL call of an invocation to the next.
    SQL_SESSIONS = (0, 2, 17);
    /// Introduced the bindings and settings of Wrangler projects.
    BINDINGS = (0, 2, 18);
    /// Reads invocation records with a method, path and response status.
    RESPONSE_STATUS = (0, 2, 18);
    /// Introduced canary releases.
    CANARIES = (0, 2, 18);
    /// Introduced session consistency for SQL reads.
    READ_SESSIONS = (0, 2, 18);
    /// Reports whether its replicas are usable, and hands over everything that it stores before it leaves.
    HANDOVER = (0, 2, 19);
    /// Enforces `private_versions` in `function.yaml`.
    PRIVATE_VERSIONS = (0, 2, 19);
    /// Introduced the rotation of signing keys and data keys, named operators, and the origins of API keys.
    KEY_ROTATION = (0, 3, 1);
    /// Introduced streaming request bodies, and HTTP requests that outlast the function's timeout.
    STREAMING_REQUESTS = (0, 3, 2);
    /// Introduced Durable Objects.
    DURABLE_OBJECTS = (0, 3, 3);
    /// Restores a database by installing the backup's file.
    ADOPTION = (0, 3, 4);
    /// Reports whether it makes progress, and whether it has a master key.
    PROGRESS = (0, 3, 5);
    /// Publishes a token key before it signs, and reports that a request body did not fit into a Durable Object.
    ANNOUNCED_KEYS = (0, 3, 6);
    /// Reads invocation records with a node and a socket event, and searches them by node and user.
    RECORD_ORIGINS = (0, 3, 7);
    /// Exports and imports whole Durable Objects, and keeps their exhausted alarms.
    OBJECT_REPAIR = (0, 3, 8);
    /// Stores each static asset once, however many versions have it, and has the operations of `HTMLRewriter`.
    SHARED_ASSETS = (0, 3, 9);
    /// Sends a data group's commit position in its responses to forwarded writes and to requests for a read index.
    COMMIT_IN_RESPONSES = (0, 3, 10);
    /// Reads stored files whose trailer has a checksum for each block.
    BLOCK_CHECKSUMS = (0, 3, 11);
    /// Enforces `run_retention` in `function.yaml`.
    RUN_RETENTION = (0, 3, 12);
    /// Checks the copies of databases, and reports its damaged data and how far its histories reach.
    CHECKED_COPIES = (0, 3, 13);
    /// Requests that are bound to a namespace's creation, and machine code from members.
    SHARED_CODE = (0, 3, 14);
    /// `ws_events`, `ws_ping`, commands for a user's sockets, and request heads in the event queue.
    SOCKET_EVENTS = (0, 3, 15);
    /// Checks a migration inside its transaction.
    MIGRATIONS = (0, 3, 17);
    /// Compares committed entries with the leader, reports a diverged member or a wrong clock, and finds a time in a
    /// history that a wrong clock has dated.
    RESTORED_MACHINES = (0, 3, 18);
    /// Has `last_error` and the named socket and log functions, reports the codes of socket commands, and links the
    /// unknown imports of a JavaScript engine to stubs.
    LAST_ERROR = (0, 3, 19);
    /// Keeps `AUTOINCREMENT` counters and triggers in imports and migrations.
    KEPT_COUNTERS = (0, 3, 20);
    /// Gives a module its `env` through WASI, and returns the declared types of columns.
    WASI_ENV = (0, 3, 21);
    /// Reads from a worker's load report how many of its calls wait for this member's data.
    WAITING_CALLS = (0, 3, 22);
    /// Tells other nodes which members have reported their divergence.
    DIVERGENCE_REPORTS = (0, 3, 23);
}

impl Release {
    /// The oldest release that forms a cluster with this one. The data of all earlier releases still opens.
    pub const OLDEST: Self = Self(0, 3, 23);
    /// The gate for everything in this release that [`Self::OLDEST`] would fail on or ignore.
    pub const V0_4: Self = Self(0, 4, 0);

    /// The release of a version, unless it is a custom build's version without three numbers.
    pub fn parse(version: &str) -> Option<Self> {
        let mut parts = version.split(['.', '-', '+']);
        let mut number = || parts.next()?.parse().ok();
        Some(Self(number()?, number()?, number()?))
    }

    /// The release of a version. An unknown version counts as [`Self::OLDEST`], so it passes no gate.
    pub fn from_version(version: &str) -> Self {
        Self::parse(version).unwrap_or(Self::OLDEST)
    }

    /// Whether a node of this version cannot be in a cluster with this release.
    pub fn is_too_old(version: &str) -> bool {
        Self::from_version(version) < Self::OLDEST
    }
}

/// A member of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Derived from the node's key.
    pub id: NodeId,
    /// A human-readable name, unique among members.
    pub name: String,
    /// The addresses for other nodes: multiaddresses without `/p2p`.
    pub addresses: Vec<String>,
    /// The version of its binary.
    pub version: String,
    /// Its desired state.
    pub state: NodeState,
    /// When it joined.
    pub joined_at: Timestamp,
}

impl Member {
    /// The release that gates assume for this node. After a whole cluster was stopped and upgraded, the record of a
    /// member that has not started yet may name a release before [`Release::OLDEST`]. It cannot return with that one.
    pub fn release(&self) -> Release {
        Release::from_version(&self.version).max(Release::OLDEST)
    }

    /// Whether the recorded version is unknown, or lower than `release`. Unlike [`Self::release`], this does not change
    /// with [`Release::OLDEST`], so a state machine replays its log alike in every release.
    pub fn is_recorded_before(&self, release: Release) -> bool {
        Release::parse(&self.version).is_none_or(|recorded| recorded < release)
    }

    /// Whether an operator removed this member while it was unreachable, so that nothing waits for its data. The
    /// removal erases its addresses. If it returns, it records them again, and hands its data over after all.
    pub fn is_abandoned(&self) -> bool {
        self.state == NodeState::Leaving && self.addresses.is_empty()
    }
}

/// A member's failure domains: members in one zone, or on one machine, may fail together. This is not part of the
/// topology: each member reads its location from its settings and reports it on request.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Location {
    /// A data centre, a room or a rack. Members that name none count as being in one zone.
    pub zone: Option<String>,
    /// The host machine. Members that name none count as being on one machine.
    pub machine: Option<String>,
}

/// The nodes of a data group. The placement controller writes this, and the nodes follow it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// The nodes that should have a replica.
    pub replicas: Vec<NodeId>,
    /// The only node that may create the group, while `formed` is false.
    pub founder: NodeId,
    /// Whether the group exists. After that it is never created again.
    pub formed: bool,
}

/// Tracks data groups that were added after the cluster was formed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddedGroups {
    /// The number of groups that the cluster was formed with.
    pub original: u32,
    /// The highest group that accepts new namespaces. Higher groups do not have all their voters yet.
    pub open: u32,
}

/// The members and placements at one moment.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Topology {
    /// The cluster's id; `None` before it is formed.
    pub cluster: Option<ClusterId>,
    /// The number of data groups. It only grows.
    pub data_groups: u32,
    /// `None` while the cluster has only the groups that it was formed with.
    pub added_groups: Option<AddedGroups>,
    /// How many voters `meta` must have before the cluster is used for the first time. The founder decides
    /// this, so that a restart with other settings changes nothing.
    pub first_voters: u32,
    /// Increases with every change of the topology, so that decisions based on a stale topology can be rejected.
    pub epoch: u64,
    /// The members. Each holds the metadata, and the data groups that are placed on it.
    pub nodes: BTreeMap<NodeId, Member>,
    /// Nodes that run functions and hold no data. They may join and leave at any time: no group is placed on them, and
    /// new features do not wait for them to be upgraded. Their state is always `Active`.
    pub workers: BTreeMap<NodeId, Member>,
    pub groups: BTreeMap<GroupId, Placement>,
}

impl Topology {
    /// Whether a node belongs to the cluster, as a member or as a worker.
    pub fn knows(&self, node: NodeId) -> bool {
        self.nodes.contains_key(&node) || self.workers.contains_key(&node)
    }

    /// The members and the workers.
    pub fn all_nodes(&self) -> impl Iterator<Item = &Member> {
        self.nodes.values().chain(self.workers.values())
    }

    /// Whether every member has this release or a later one.
    pub fn members_support(&self, release: Release) -> bool {
        self.nodes
            .values()
            .all(|member| member.release() >= release)
    }

    /// Whether a node is a member or worker that runs at least this release.
    pub fn node_supports(&self, node: NodeId, release: Release) -> bool {
        let known = self.nodes.get(&node).or_else(|| self.workers.get(&node));
        known.is_some_and(|known| known.release() >= release)
    }

    /// Whether every member and worker has this release or a later one.
    pub fn all_nodes_support(&self, release: Release) -> bool {
        self.all_nodes().all(|node| node.release() >= release)
    }

    /// The cluster's original number of data groups, which never changes. Cache keys are hashed over these groups, as
    /// are namespaces that were created before groups were added.
    pub fn hashed_groups(&self) -> u32 {
        self.added_groups.map_or(self.data_groups, |it| it.original)
    }

    /// The number of groups that may have namespaces.
    pub fn open_groups(&self) -> u32 {
        self.added_groups.map_or(self.data_groups, |it| it.open)
    }

    /// The newest SQL rules that all members support.
    pub fn sql_rules(&self) -> SqlRules {
        let oldest = self.nodes.values().map(Member::release).min();
        SqlRules::known_by(oldest.unwrap_or(Release::OLDEST))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_versions_before_the_oldest_release_are_too_old() {
        for version in ["0.1.0", "0.2.14", "0.3.22-rc1"] {
            assert!(Release::is_too_old(version), "{version}");
        }
        for version in ["0.3.23", "0.3.23+build", "0.4.0", "dev", ""] {
            assert!(!Release::is_too_old(version), "{version}");
        }
    }

    #[test]
    fn the_record_of_a_stopped_older_member_counts_as_the_oldest_release() {
        let stopped = Member {
            id: NodeId(1),
            name: "n1".into(),
            addresses: Vec::new(),
            version: "0.2.9".into(),
            state: NodeState::Active,
            joined_at: Timestamp(1),
        };
        let mut topology = Topology::default();
        topology.nodes.insert(stopped.id, stopped);
        assert!(topology.members_support(Release::OLDEST));
        assert!(!topology.members_support(Release::V0_4));
        assert_eq!(topology.sql_rules(), SqlRules::DeclaredTypes);
    }
}
