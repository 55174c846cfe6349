//! Messages between nodes about membership ([`Service::Membership`]).
//!
//! [`Service::Membership`]: orama_mesh::Service::Membership

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use orama_proto::topology::{ClusterId, Location, Member};
use orama_proto::{GroupId, NodeId, Timestamp, limits, record};
use serde::{Deserialize, Serialize};

use super::starts::Start;
use orama_mesh::LinkStates;
use orama_raft::GroupView;

/// Version of [`Request`] and [`Response`].
pub(super) const WIRE_VERSION: u8 = 1;

/// The addresses of a node, as far as the sender knows them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Known {
    pub(super) node: NodeId,
    pub(super) addresses: Vec<String>,
}

impl Known {
    /// Whether it keeps the limits of a member's record; a larger one is ignored.
    pub(super) fn is_sound(&self) -> bool {
        self.addresses.len() <= limits::ADDRESSES_PER_MEMBER
            && self
                .addresses
                .iter()
                .all(|a| a.len() <= limits::ADDRESS_MAX_BYTES)
    }
}

/// How far a node has come since its start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Phase {
    /// The node is opening its data directory.
    Starting,
    /// The node has no data and belongs to no cluster.
    Fresh,
    /// The node is forming a cluster or asking to join one.
    Joining,
    /// The node belongs to this cluster.
    Member(ClusterId),
    /// The node looks for a cluster and does not help to form one. Since release 0.2.8.
    OnlyJoins,
}

/// Whether the caller is a member, as the answering node knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum MemberStatus {
    Member,
    /// The leader of `meta` has confirmed that the caller is no member.
    Stranger,
    /// The leader could not be asked.
    Unknown,
    /// The caller lacks what it had acknowledged: its data directory is an older copy.
    WentBack,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Request {
    /// Asks for the state of the node, and tells it the addresses that the caller knows.
    Probe { known: Vec<Known> },
    /// Asks a new node to agree that the caller begins the cluster.
    Agree { expect: u32 },
    /// Asks to join the cluster.
    Join {
        member: Member,
        /// Whether the caller's data directory is new.
        pristine: bool,
    },
    /// Asks for the state of the groups that run on the node.
    Views,
    /// Asks the group's leader to hand over to another node.
    Lead { group: GroupId, to: NodeId },
    /// Asks a leaving node whether its data is still needed.
    Needed,
    /// Asks about the node's disk and clock.
    Health,
    /// Says which start of the caller this is. The answer is `Refused` when a later one is known: then its
    /// data directory is an older copy. Since release 0.2.6, like what follows.
    Started(Start),
    /// Asks for the hash of the metadata as they were after this entry.
    MetadataHash { after: u64 },
    /// Says that the caller stops, so that nobody takes the end of its links for a fault.
    Stopping,
    /// Asks to be let in as a worker. Since release 0.2.8.
    Work { worker: Member },
    /// Asks for the node's zone and machine. Since release 0.2.9.
    Location,
    /// Asks which of the node's stores are past the erasure deadline. Since release 0.2.14.
    ErasureOverdue,
    /// Asks for the node's view of its links, and its Raft timing. Since release 0.2.17.
    Network,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Response {
    Probe {
        phase: Phase,
        status: MemberStatus,
        known: Vec<Known>,
    },
    /// The request was carried out or agreed to.
    Done,
    /// The caller was admitted. Has the addresses of the members.
    Joined {
        cluster: ClusterId,
        members: Vec<Known>,
    },
    /// The caller should ask this node, which leads.
    Elsewhere(Known),
    /// Not possible now, for this reason; the caller may try again.
    Later(String),
    /// Refused for good, for this reason.
    Refused(String),
    Views(Vec<(GroupId, View)>),
    Health {
        /// Free bytes of the disk that holds the node's data, if the system says.
        free_bytes: Option<u64>,
        now: Timestamp,
    },
    /// `None` when the node does not remember it, or has not come so far.
    MetadataHash(Option<u128>),
    Location(Location),
    ErasureOverdue(Vec<String>),
    Network {
        links: LinkStates,
        raft_heartbeat_ms: u64,
    },
}

/// [`GroupView`] on the wire.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct View {
    leader: Option<NodeId>,
    term: u64,
    last: u64,
    applied: u64,
    voters: BTreeSet<NodeId>,
    learners: BTreeSet<NodeId>,
    changing: bool,
    matched: BTreeMap<NodeId, u64>,
    stopped: bool,
}

impl From<GroupView> for View {
    fn from(view: GroupView) -> Self {
        Self {
            leader: view.leader,
            term: view.term,
            last: view.last,
            applied: view.applied,
            voters: view.voters,
            learners: view.learners,
            changing: view.changing,
            matched: view.matched,
            stopped: view.stopped,
        }
    }
}

impl From<View> for GroupView {
    fn from(view: View) -> Self {
        Self {
            leader: view.leader,
            term: view.term,
            last: view.last,
            applied: view.applied,
            voters: view.voters,
            learners: view.learners,
            changing: view.changing,
            matched: view.matched,
            stopped: view.stopped,
        }
    }
}

/// Encodes a request or a response.
pub(super) fn encode<T: Serialize>(value: &T) -> Result<Bytes, String> {
    let bytes = record::encode(WIRE_VERSION, value).map_err(|e| e.to_string())?;
    Ok(Bytes::from(bytes))
}

/// Decodes a request or a response.
pub(super) fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    record::decode(WIRE_VERSION, bytes).map_err(|e| e.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_view_survives_the_wire() {
        let view = GroupView {
            leader: Some(NodeId(1)),
            term: 3,
            last: 9,
            applied: 8,
            voters: BTreeSet::from([NodeId(1), NodeId(2)]),
            learners: BTreeSet::from([NodeId(3)]),
            changing: true,
            matched: BTreeMap::from([(NodeId(2), 7)]),
            stopped: false,
        };
        let bytes = encode(&View::from(view.clone())).unwrap();
        assert_eq!(GroupView::from(decode::<View>(&bytes).unwrap()), view);
    }

    proptest::proptest! {
        #[test]
        fn any_bytes_are_refused_or_decoded_without_panic(mut bytes: Vec<u8>) {
            if let Some(first) = bytes.first_mut() {
                *first = WIRE_VERSION;
            }
            let _ = decode::<Request>(&bytes);
            let _ = decode::<Response>(&bytes);
        }
    }
}
