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
    /// Nodes that run functions and hold no data. They may join and leave at any time: no group is placed on
    /// them. Their state is always `Active`.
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
        assert!(topology.all_nodes_support(Release::OLDEST));
        assert!(!topology.all_nodes_support(Release::V0_4));
        assert_eq!(topology.sql_rules(), SqlRules::DeclaredTypes);
    }
}
