//! Declares everything that a member stores for the cluster. No planned change removes a copy of any kind until a
//! majority of its new holders has a usable one.
//!
//! A new kind needs a variant here and a row in [`DATA_DIRECTORY`]. The compiler then asks for its rule in
//! `survey.rs`, or no member can leave until its [`NodeStore`] is registered.

use std::time::Instant;

use orama_mesh::BoxFuture;
use orama_proto::NodeId;

/// Data that moves with a replica of a data group. The group's leader checks it before it removes a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaData {
    Databases,
    /// The past copies that restore entries are applied from.
    RestoreCopies,
    /// Caches and other live state, in memory.
    Cache,
}

impl ReplicaData {
    pub const ALL: [Self; 3] = [Self::Databases, Self::RestoreCopies, Self::Cache];
}

/// Data outside the groups. Its [`NodeStore`] hands it over before a member is removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeData {
    /// The modules and static assets of all function versions.
    Blobs,
    /// Stored files, and the large values of KV and R2.
    Files,
}

impl NodeData {
    pub const ALL: [Self; 2] = [Self::Blobs, Self::Files];

    pub(super) fn describe(self) -> &'static str {
        match self {
            Self::Blobs => "modules and static assets",
            Self::Files => "stored files",
        }
    }
}

/// What becomes of an entry of the data directory when its node leaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// Raft changes a group's members only when the new voters have the log.
    Raft,
    Replica(ReplicaData),
    Node(NodeData),
    /// It concerns only this node, or other nodes compute their own.
    Local,
}

/// The entries of a member's data directory, and of each data group's directory in it. A test fails on any other.
pub const DATA_DIRECTORY: &[(&str, Fate)] = &[
    ("raft", Fate::Raft),
    ("snapshots", Fate::Raft),
    ("state", Fate::Raft),
    (
        "databases/*/group.db",
        Fate::Replica(ReplicaData::Databases),
    ),
    ("databases/*/group.db.new", Fate::Local),
    ("databases/*/group.db.damaged", Fate::Local),
    ("databases/*/live", Fate::Replica(ReplicaData::Databases)),
    ("databases/*/backups", Fate::Raft),
    (
        "databases/*/restores",
        Fate::Replica(ReplicaData::RestoreCopies),
    ),
    // Each replica records its own history, from the time that it got the database.
    ("databases/*/history", Fate::Local),
    ("databases/*/staged", Fate::Local),
    ("databases/*/damaged", Fate::Local),
    ("databases/*/salvage", Fate::Local),
    ("databases/copies", Fate::Local),
    ("blobs", Fate::Node(NodeData::Blobs)),
    ("files", Fate::Node(NodeData::Files)),
    ("compiled", Fate::Local),
    // Invocation records and logs are not replicated.
    ("journal.redb", Fate::Local),
    ("LOCK", Fate::Local),
    ("FORMAT", Fate::Local),
    ("node-key", Fate::Local),
    ("log-begun", Fate::Local),
    ("disk-probe", Fate::Local),
    ("starts", Fate::Local),
    ("erased", Fate::Local),
    ("erased-raft", Fate::Local),
    ("recovered", Fate::Local),
    ("leaving", Fate::Local),
    ("left", Fate::Local),
    ("clock", Fate::Local),
    ("diverged", Fate::Local),
    ("diverged-members", Fate::Local),
];

/// Who has the data of one kind, with regard to one member. Each item is a phrase for the operator, such as
/// "3 stored files of shop".
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Copies {
    /// What no other reachable member has, although this member has it or cannot be asked. Also what could not be
    /// checked.
    pub only_there: Vec<String>,
    /// What this member should have but lacks, and no other reachable member has either.
    pub lacking: Vec<String>,
}

/// The time limits for finding [`Copies`].
#[derive(Debug, Clone, Copy)]
pub struct Inspection {
    /// Until then, another member's copy counts only once it is verified. Afterwards, a file's presence or its record is
    /// trusted, because verifying everything can take hours.
    pub verify_until: Instant,
    pub deadline: Instant,
}

/// The store of one kind of [`NodeData`]. Its methods work on any member, about any member.
pub trait NodeStore: Send + Sync + 'static {
    /// Copies the data of a leaving member to its new holders, for a few seconds at most. Returns what the member must
    /// still stay for, as phrases such as "2 modules to be copied to n4". A copy that the member lacks holds nothing
    /// back, but a copy that cannot be checked does.
    fn hand_over(&self, node: NodeId) -> BoxFuture<'static, Vec<String>>;

    /// Finds what depends on a member. A verification may repair a copy.
    fn copies(&self, node: NodeId, limits: Inspection) -> BoxFuture<'static, Copies>;

    /// The data that this node has found to be on no member. It does not block.
    fn lost(&self) -> Vec<String> {
        Vec::new()
    }
}
