//! openraft's type parameters, and our own stored forms of its values.
//!
//! One type configuration serves every group: a command and its reply are
//! opaque bytes here, so the log and the network never depend on what a group
//! replicates. openraft's types are never stored, because their layout may change between releases. Our own
//! formats carry a version byte.

use std::collections::BTreeSet;
use std::fmt;

use derive_more::Display;
use openraft::impls::leader_id_adv::LeaderId;
use openraft::{EntryPayload, LogId, Membership, StoredMembership};
use orama_proto::NodeId;
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, Display)]
#[display("{} bytes", _0.len())]
pub struct Command(#[serde(with = "serde_bytes")] pub Vec<u8>);

// Contents may be ciphertext or settings: only the size is shown.
impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Command({self})")
    }
}

/// An encoded reply; empty for entries that are not commands.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, Display)]
#[display("{} bytes", _0.len())]
pub struct Reply(#[serde(with = "serde_bytes")] pub Vec<u8>);

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Reply({self})")
    }
}

// The macro names the runtime by its deprecated path.
#[allow(deprecated)]
mod config {
    use super::{Command, Reply};

    openraft::declare_raft_types!(
        pub Types:
            D = Command,
            R = Reply,
            NodeId = u64,
            Node = (),
    );
}
pub use config::Types;

pub type Leader = LeaderId<u64, u64>;
pub type RaftLogId = LogId<Leader>;
pub type RaftVote = openraft::Vote<Leader>;
pub type RaftEntry = openraft::Entry<Leader, EntryPayload<Command, RaftMembers>>;
pub type RaftMembership = StoredMembership<Leader, RaftMembers>;
pub type RaftMembers = Membership<u64, ()>;
pub type RaftSnapshotMeta = openraft::SnapshotMeta<Leader, RaftMembers>;
pub type RaftSnapshot<D> = openraft::Snapshot<Leader, RaftMembers, D>;

/// A log position: an entry's index, and the term and leader that appended it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Display)]
#[display("{index} (term {term})")]
pub struct Position {
    pub term: u64,
    pub leader: u64,
    pub index: u64,
}

impl From<RaftLogId> for Position {
    fn from(id: RaftLogId) -> Self {
        Self {
            term: id.leader_id.term,
            leader: id.leader_id.node_id,
            index: id.index,
        }
    }
}

impl From<Position> for RaftLogId {
    fn from(at: Position) -> Self {
        let leader_id = Leader {
            term: at.term,
            node_id: at.leader,
        };
        LogId::new(leader_id, at.index)
    }
}

/// A vote as it is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoteRecord {
    term: u64,
    node: u64,
    committed: bool,
}

impl VoteRecord {
    pub fn new(term: u64, node: u64, committed: bool) -> Self {
        Self {
            term,
            node,
            committed,
        }
    }
    pub fn node(&self) -> u64 {
        self.node
    }
    pub fn term(&self) -> u64 {
        self.term
    }
}

impl From<&RaftVote> for VoteRecord {
    fn from(vote: &RaftVote) -> Self {
        Self {
            term: vote.leader_id.term,
            node: vote.leader_id.node_id,
            committed: vote.committed,
        }
    }
}

impl From<VoteRecord> for RaftVote {
    fn from(vote: VoteRecord) -> Self {
        Self {
            leader_id: Leader {
                term: vote.term,
                node_id: vote.node,
            },
            committed: vote.committed,
        }
    }
}

/// The sets of voters (more than one while they change), and all members.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Members {
    voters: Vec<BTreeSet<u64>>,
    all: BTreeSet<u64>,
}

impl Members {
    fn from_raft(membership: &Membership<u64, ()>) -> Self {
        Self {
            voters: membership.get_joint_config().clone(),
            all: membership.nodes().map(|(id, ())| *id).collect(),
        }
    }
    fn into_raft(self) -> Membership<u64, ()> {
        Membership::new_with_defaults(self.voters, self.all)
    }
}

/// The last applied membership and its log position.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MembershipRecord {
    pub at: Option<Position>,
    members: Members,
}

impl MembershipRecord {
    /// A membership with `node` as the only member, effective from `at`.
    pub fn sole_voter(node: NodeId, at: Position) -> Self {
        let only = BTreeSet::from([node.0]);
        Self {
            at: Some(at),
            members: Members {
                voters: vec![only.clone()],
                all: only,
            },
        }
    }
    /// Whether this node is the only voter.
    pub fn is_sole_voter(&self, node: NodeId) -> bool {
        self.members.voters == [BTreeSet::from([node.0])]
    }
    /// Whether this node is a member, or the group has no members yet.
    pub fn admits(&self, node: NodeId) -> bool {
        self.members.all.is_empty() || self.members.all.contains(&node.0)
    }
}

impl From<&RaftMembership> for MembershipRecord {
    fn from(stored: &RaftMembership) -> Self {
        Self {
            at: stored.log_id().map(Position::from),
            members: Members::from_raft(stored.membership()),
        }
    }
}

impl From<MembershipRecord> for RaftMembership {
    fn from(record: MembershipRecord) -> Self {
        StoredMembership::new(record.at.map(Into::into), record.members.into_raft())
    }
}

/// The contents of an entry, as they are stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PayloadRecord {
    Blank,
    Command(Command),
    Members(Members),
}

/// A log entry as it is stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryRecord {
    pub at: Position,
    pub payload: PayloadRecord,
}

impl EntryRecord {
    /// The approximate encoded size.
    pub fn size(&self) -> usize {
        const OVERHEAD_BYTES: usize = 48;
        OVERHEAD_BYTES
            + match &self.payload {
                PayloadRecord::Blank => 0,
                PayloadRecord::Command(command) => command.0.len(),
                PayloadRecord::Members(members) => 24 * members.all.len(),
            }
    }
}

impl From<&RaftEntry> for EntryRecord {
    fn from(entry: &RaftEntry) -> Self {
        Self {
            at: entry.log_id.into(),
            payload: match &entry.payload {
                EntryPayload::Blank => PayloadRecord::Blank,
                EntryPayload::Normal(command) => PayloadRecord::Command(command.clone()),
                EntryPayload::Membership(m) => PayloadRecord::Members(Members::from_raft(m)),
            },
        }
    }
}

impl From<EntryRecord> for RaftEntry {
    fn from(record: EntryRecord) -> Self {
        Self {
            log_id: record.at.into(),
            payload: match record.payload {
                PayloadRecord::Blank => EntryPayload::Blank,
                PayloadRecord::Command(command) => EntryPayload::Normal(command),
                PayloadRecord::Members(m) => EntryPayload::Membership(m.into_raft()),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_and_memberships_round_trip() {
        let at = Position {
            term: 3,
            leader: 7,
            index: 12,
        };
        let members = Membership::new_with_defaults(
            vec![BTreeSet::from([1, 2]), BTreeSet::from([2, 3])],
            [1, 2, 3, 4],
        );
        for payload in [
            EntryPayload::Blank,
            EntryPayload::Normal(Command(vec![1, 2, 3])),
            EntryPayload::Membership(members.clone()),
        ] {
            let entry = RaftEntry {
                log_id: at.into(),
                payload,
            };
            assert_eq!(RaftEntry::from(EntryRecord::from(&entry)), entry);
        }
        let stored = RaftMembership::new(Some(at.into()), members);
        let record = MembershipRecord::from(&stored);
        assert!(!record.is_sole_voter(NodeId(1)) && record.admits(NodeId(4)));
        assert!(!record.admits(NodeId(9)));
        assert_eq!(RaftMembership::from(record), stored);
    }

    #[test]
    fn formatting_a_command_hides_its_contents() {
        let text = format!("{:?} {}", Command(b"hush".to_vec()), Command(vec![0; 9]));
        assert_eq!(text, "Command(4 bytes) 9 bytes");
    }
}
