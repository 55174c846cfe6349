//! Messages between nodes about membership ([`Service::Membership`]).
//!
//! [`Service::Membership`]: orama_mesh::Service::Membership

use std::collections::BTreeMap;
use std::time::Duration;

use orama_mesh::{Rpc, Service};
use orama_proto::topology::{ClusterId, Location, Member};
use orama_proto::{GroupId, NodeId, Timestamp, limits};
use serde::{Deserialize, Serialize};

use super::damage::DamageReport;
use super::diverged::DivergedNode;
use super::histories::HistoryStarts;
use super::progress::ProgressReport;
use super::starts::Start;
use super::survey::ReplicaReport;
use orama_mesh::LinkStates;
use orama_raft::GroupView;

/// Version of [`Request`] and [`Response`].
pub(super) const WIRE_VERSION: u8 = 1;
pub(super) const RPC: Rpc<Request, Response> = Rpc::new(Service::Membership, WIRE_VERSION);

/// The addresses of a node, as far as the sender knows them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NodeAddresses {
    pub(super) node: NodeId,
    pub(super) addresses: Vec<String>,
}

impl NodeAddresses {
    /// Whether the addresses are within the limits of a member's record. Otherwise they are ignored.
    pub(super) fn is_within_limits(&self) -> bool {
        let fits = |address: &String| address.len() <= limits::ADDRESS_MAX_BYTES;
        self.addresses.len() <= limits::ADDRESSES_PER_MEMBER && self.addresses.iter().all(fits)
    }
}

/// The startup phase of a node.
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
    /// The node looks for a cluster and does not help to form one.
    OnlyJoins,
}

/// Whether the caller is a member, according to the responding node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum MemberStatus {
    Member,
    /// The leader of `meta` has confirmed that the caller is not a member.
    NotMember,
    /// The leader could not be reached.
    Unknown,
    /// The caller lacks entries that it had acknowledged, so its data directory is an older copy.
    StaleDataDir,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Request {
    /// Requests the node's state, and shares the addresses that the caller knows.
    Probe { known: Vec<NodeAddresses> },
    /// Requests a fresh node's support for the caller as the cluster's founder.
    Agree { expect: u32 },
    /// Requests to join the cluster.
    Join {
        member: Member,
        /// Whether the caller's data directory is new.
        pristine: bool,
    },
    /// Requests the state of the groups that run on the node.
    Views,
    /// Requests that the group's leader hand over to another node.
    Lead { group: GroupId, to: NodeId },
    /// Checks whether a leaving node has handed over its data. Only `Done` allows its removal.
    Needed,
    /// Requests the node's free disk space and time.
    Health,
    /// Announces the caller's current start. The response is `Rejected` if a later start is known, which means that the
    /// caller's data directory is an older copy.
    Started(Start),
    /// Requests the hash of the metadata at this log index.
    MetadataHash { after: u64 },
    /// Announces the caller's shutdown, so that its closing links are not treated as a fault.
    Stopping,
    /// Requests to join as a worker.
    Work { worker: Member },
    /// Requests the node's zone and machine.
    Location,
    /// Requests the node's stores that are past the erasure deadline.
    ErasureOverdue,
    /// Requests the node's view of its links, and its Raft timing.
    Network,
    /// Requests reports on the node's replicas of these groups.
    Replicas {
        groups: Vec<GroupId>,
        /// How long a replica may wait for entries that it lacks.
        patience: Duration,
    },
    /// Requests what the leaving members wait for, of the handovers that the node runs.
    Handovers,
    /// Requests a snapshot of the node's replica that includes this entry. It is taken in the background.
    Snapshot { group: GroupId, through: u64 },
    /// Requests whether the node makes progress.
    Progress,
    /// Requests how far back the node's replicas can restore their databases.
    Histories,
    /// Requests the damaged and lost data that the node knows of.
    Damage,
    /// Announces that the caller stops, because a group has lost entries that it has committed.
    Diverged,
    /// Requests the names of the nodes that have announced that to this member.
    DivergedMembers,
    /// Passes on another node's announcement that it has diverged.
    PeerDiverged { id: NodeId, node: DivergedNode },
    /// Requests the free disk space that the member lacks for the snapshots of its leaders.
    SpaceNeeded,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Response {
    Probe {
        phase: Phase,
        status: MemberStatus,
        known: Vec<NodeAddresses>,
    },
    /// The request was carried out or agreed to.
    Done,
    /// The caller was admitted. Has the addresses of the members.
    Joined {
        cluster: ClusterId,
        members: Vec<NodeAddresses>,
    },
    /// The caller should send its request to this leader.
    Redirect(NodeAddresses),
    /// Not possible now, for this reason; the caller may try again.
    RetryLater(String),
    /// The request is permanently rejected, for this reason.
    Rejected(String),
    Views(Vec<(GroupId, GroupView)>),
    Health {
        /// The free bytes on the node's data disk, if known.
        free_bytes: Option<u64>,
        now: Timestamp,
    },
    /// `None` if the node no longer has that hash, or has not applied that entry yet.
    MetadataHash(Option<u128>),
    Location(Location),
    ErasureOverdue(Vec<String>),
    Network {
        links: LinkStates,
        raft_heartbeat_ms: u64,
    },
    Replicas(Vec<(GroupId, ReplicaReport)>),
    Handovers(Vec<(NodeId, Vec<String>)>),
    Progress(ProgressReport),
    Histories(BTreeMap<GroupId, HistoryStarts>),
    Damage(DamageReport),
    DivergedMembers(Vec<String>),
    SpaceNeeded(Option<u64>),
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_group_view_round_trips() {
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
        let bytes = orama_proto::record::encode(WIRE_VERSION, &view).unwrap();
        assert_eq!(
            orama_proto::record::decode::<GroupView>(WIRE_VERSION, &bytes).unwrap(),
            view
        );
    }

    proptest::proptest! {
        #[test]
        fn decoding_arbitrary_bytes_never_panics(mut bytes: Vec<u8>) {
            if let Some(first) = bytes.first_mut() {
                *first = WIRE_VERSION;
            }
            let _ = orama_proto::record::decode::<Request>(WIRE_VERSION, &bytes);
            let _ = orama_proto::record::decode::<Response>(WIRE_VERSION, &bytes);
        }
    }
}
