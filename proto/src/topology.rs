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
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release(pub u64, pub u64, pub u64);

impl Release {
    /// The first release.
    pub const FIRST: Self = Self(0, 1, 0);
    /// Introduced triggers, events and settings of a namespace.
    pub const EVENTS: Self = Self(0, 2, 1);
    /// Introduced live state (the cache) and files.
    pub const LIVE: Self = Self(0, 2, 2);
    /// Introduced tokens that name the API key they were issued for.
    pub const KEYS_IN_TOKENS: Self = Self(0, 2, 3);
    /// Introduced the index of push tokens.
    pub const PUSH_TOKENS: Self = Self(0, 2, 4);
    /// Prepares modules before the version that needs them is published.
    pub const PREPARING: Self = Self(0, 2, 4);
    /// Introduced backups, and namespaces that are paused.
    pub const BACKUPS: Self = Self(0, 2, 5);
    /// Members prove to each other that their data directories are not stale copies and that their metadata is equal.
    pub const PROVEN_COPIES: Self = Self(0, 2, 6);
    /// Searches the logs of a whole namespace.
    pub const LOGS: Self = Self(0, 2, 6);
    /// Introduced disabled functions whose events stay queued, and event counts per function.
    pub const EVENT_COUNTS: Self = Self(0, 2, 6);
    /// Introduced names of functions that begin with a digit or an underscore.
    pub const FREE_NAMES: Self = Self(0, 2, 7);
    /// Introduced subprotocols of WebSockets, and functions that choose between text and binary frames.
    pub const SOCKET_KINDS: Self = Self(0, 2, 7);
    /// Introduced schedules in other time zones than UTC.
    pub const TIME_ZONES: Self = Self(0, 2, 7);
    /// Introduced cache counters with a TTL, and setting an entry only if it is absent.
    pub const CACHE_WINDOWS: Self = Self(0, 2, 7);
    /// Publishes versions of several functions atomically, and restores a version's triggers in a rollback.
    pub const ATOMIC_DEPLOYS: Self = Self(0, 2, 7);
    /// Sorts in transactions spill to disk when they do not fit into memory.
    pub const LARGE_SORTS: Self = Self(0, 2, 7);
    /// Introduced workers: nodes that hold no data.
    pub const WORKERS: Self = Self(0, 2, 8);
    /// Introduced functions that serve the requests to a namespace's host.
    pub const SITES: Self = Self(0, 2, 8);
    /// Makes the snapshot of a function before its version is published.
    pub const EARLY_SNAPSHOTS: Self = Self(0, 2, 9);
    /// Introduced the zones and machines of members, over which replicas are spread.
    pub const ZONES: Self = Self(0, 2, 9);
    /// Passes a `traceparent` on with forwarded invocations and with events.
    pub const TRACES: Self = Self(0, 2, 9);
    /// Introduced static assets, public file URLs and custom domains.
    pub const STATIC_ASSETS: Self = Self(0, 2, 9);
    /// Introduced API keys with scopes and an expiry date, wallet sign-in and OIDC providers.
    pub const END_USER_AUTH: Self = Self(0, 2, 9);
    /// Introduced functions in JavaScript.
    pub const SCRIPTS: Self = Self(0, 2, 9);
    /// Reads the CPU load in load reports and in responses to forwarded invocations.
    pub const CPU_LOAD: Self = Self(0, 2, 10);
    /// Limits how many events of a function run at once.
    pub const EVENT_CONCURRENCY: Self = Self(0, 2, 10);
    /// Keeps a namespace that was restored under another name offline until it is resumed.
    pub const OFFLINE_COPIES: Self = Self(0, 2, 11);
    /// Introduced the fallback for single-page apps, and `_headers` and `_redirects` in static assets.
    pub const ASSET_RULES: Self = Self(0, 2, 11);
    /// Reads OIDC providers whose audience is in another claim than `aud`.
    pub const OIDC_AUDIENCE_CLAIM: Self = Self(0, 2, 11);
    /// Counts the storage that asynchronous invocations use.
    pub const RESULT_QUOTAS: Self = Self(0, 2, 11);
    /// Tells a triggered function which end user published the message.
    pub const MESSAGE_SENDERS: Self = Self(0, 2, 11);
    /// Restricts which functions may invoke a function.
    pub const INVOCABLE_BY: Self = Self(0, 2, 11);
    /// Enforces the limits of namespaces, and suspends namespaces.
    pub const NAMESPACE_LIMITS: Self = Self(0, 2, 12);
    /// Enforces `rate_limit` in `function.yaml`.
    pub const RATE_LIMITS: Self = Self(0, 2, 12);
    /// Introduced the platform's own database, with usage and the audit log.
    pub const PLATFORM_DATABASE: Self = Self(0, 2, 12);
    /// Reads scripts whose engine is stored once, apart from their blobs.
    pub const SHARED_ENGINES: Self = Self(0, 2, 12);
    /// Introduced `compatibility: workers`, and the host functions for asynchronous I/O and Web APIs.
    pub const ASYNC_IO: Self = Self(0, 2, 13);
    /// Passes `Authorization` and `X-API-Key` to functions with `own_auth`.
    pub const OWN_AUTH: Self = Self(0, 2, 13);
    /// Introduced `reuse: true` and the host function `next_invocation`.
    pub const REUSE: Self = Self(0, 2, 13);
    /// Introduced database history, point-in-time recovery, full-text search and vector functions.
    pub const DATABASE_HISTORY: Self = Self(0, 2, 14);
    /// Erases deleted data from all files, and reports whether that is overdue.
    pub const ERASURE: Self = Self(0, 2, 14);
    /// Introduced workflows, and the options of asynchronous invocations.
    pub const WORKFLOWS: Self = Self(0, 2, 14);
    /// Keeps `AUTOINCREMENT` counters in a restore, and rejects one that breaks triggers, views or search indexes.
    pub const CHECKED_RESTORES: Self = Self(0, 2, 16);
    /// Reports the health of its links.
    pub const LINK_HEALTH: Self = Self(0, 2, 17);
    /// Adds data groups to a running cluster, and records the group of each new namespace.
    pub const ADDED_GROUPS: Self = Self(0, 2, 17);
    /// Carries `last_insert_rowid()` and `changes()` from one SQL call of an invocation to the next.
    pub const SQL_SESSIONS: Self = Self(0, 2, 17);
    /// Introduced the bindings and settings of Wrangler projects.
    pub const BINDINGS: Self = Self(0, 2, 18);
    /// Reads invocation records with a method, path and response status.
    pub const RESPONSE_STATUS: Self = Self(0, 2, 18);
    /// Introduced canary releases.
    pub const CANARIES: Self = Self(0, 2, 18);
    /// Introduced session consistency for SQL reads.
    pub const READ_SESSIONS: Self = Self(0, 2, 18);
    /// Reports whether its replicas are usable, and hands over everything that it stores before it leaves.
    pub const HANDOVER: Self = Self(0, 2, 19);
    /// Enforces `private_versions` in `function.yaml`.
    pub const PRIVATE_VERSIONS: Self = Self(0, 2, 19);

    /// The release of a version. An unknown version counts as the first release.
    pub fn from_version(version: &str) -> Self {
        let mut parts = version.split(['.', '-', '+']).map(str::parse::<u64>);
        match (parts.next(), parts.next(), parts.next()) {
            (Some(Ok(major)), Some(Ok(minor)), Some(Ok(patch))) => Self(major, minor, patch),
            _ => Self::FIRST,
        }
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
            .all(|member| Release::from_version(&member.version) >= release)
    }

    /// Whether every member and worker has this release or a later one.
    pub fn all_nodes_support(&self, release: Release) -> bool {
        self.all_nodes()
            .all(|node| Release::from_version(&node.version) >= release)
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
        let known = self.nodes.values().map(|m| SqlRules::known_by(&m.version));
        known.min().unwrap_or_default()
    }
}
