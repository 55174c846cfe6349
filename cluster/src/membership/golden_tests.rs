//! Golden tests of the membership messages between nodes.

use std::collections::{BTreeMap, BTreeSet};

use orama_proto::topology::{ClusterId, Location, Member, NodeState};
use orama_proto::{GroupId, NodeId, Timestamp};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::starts::Start;
use super::survey::{Progress, ReplicaReport};
use super::wire::{self, MemberStatus, NodeAddresses, Phase, Request, Response};
use crate::data::{Inventory, RestoreCopy};
use crate::golden::{Golden, has_every_variant};
use orama_proto::Namespace;
use orama_proto::sql::DatabaseId;
use orama_raft::GroupView;

fn holds<T: Serialize + DeserializeOwned>(golden: &mut Golden, sample: &str, value: &T) {
    golden.holds(
        sample,
        &orama_proto::record::encode(wire::WIRE_VERSION, value).unwrap(),
        |bytes| {
            orama_proto::record::encode(
                wire::WIRE_VERSION,
                &orama_proto::record::decode::<T>(wire::WIRE_VERSION, bytes).unwrap(),
            )
            .unwrap()
        },
    );
}

#[test]
fn golden_membership_messages() {
    let golden = &mut Golden::open("membership");
    let known = || NodeAddresses {
        node: NodeId(300),
        addresses: vec!["/ip4/127.0.0.1/tcp/1".into()],
    };
    let member = Member {
        id: NodeId(300),
        name: "n1".into(),
        addresses: vec!["/ip4/127.0.0.1/tcp/1".into()],
        version: "0.1.0".into(),
        state: NodeState::Active,
        joined_at: Timestamp(4),
    };
    let lead = Request::Lead {
        group: GroupId(5),
        to: NodeId(6),
    };
    let work = Request::Work {
        worker: member.clone(),
    };
    let join = Request::Join {
        member,
        pristine: true,
    };
    let requests = [
        (
            "probe",
            Request::Probe {
                known: vec![known()],
            },
        ),
        ("agree", Request::Agree { expect: 3 }),
        ("join", join),
        ("views", Request::Views),
        ("lead", lead),
        ("needed", Request::Needed),
        ("health", Request::Health),
        ("started", Request::Started(Start::sample())),
        ("metadata-hash", Request::MetadataHash { after: 300 }),
        ("stopping", Request::Stopping),
        ("work", work),
        ("location", Request::Location),
        ("erasure", Request::ErasureOverdue),
        ("network", Request::Network),
        (
            "replicas",
            Request::Replicas {
                groups: vec![GroupId(5)],
                patience: std::time::Duration::from_millis(500),
            },
        ),
        ("handovers", Request::Handovers),
        ("progress", Request::Progress),
        ("damage", Request::Damage),
        ("diverged", Request::Diverged),
        ("diverged-members", Request::DivergedMembers),
        ("space-needed", Request::SpaceNeeded),
        (
            "peer-diverged",
            Request::PeerDiverged {
                id: NodeId(3),
                node: super::diverged::DivergedNode {
                    name: "n3".into(),
                    was_member: true,
                },
            },
        ),
        ("histories", Request::Histories),
        (
            "snapshot",
            Request::Snapshot {
                group: GroupId(5),
                through: 300,
            },
        ),
    ];
    has_every_variant(requests.iter().map(|(_, it)| it));
    for (sample, request) in requests {
        holds(golden, sample, &request);
    }
    let cluster = ClusterId(0x1234);
    let probed = [
        ("probed-starting", Phase::Starting, MemberStatus::Member),
        ("probed-fresh", Phase::Fresh, MemberStatus::NotMember),
        ("probed-joining", Phase::Joining, MemberStatus::Unknown),
        ("probed-worker", Phase::OnlyJoins, MemberStatus::Unknown),
        (
            "probed-member",
            Phase::Member(cluster),
            MemberStatus::Member,
        ),
        (
            "probed-went-back",
            Phase::Member(cluster),
            MemberStatus::StaleDataDir,
        ),
    ];
    has_every_variant(probed.iter().map(|(_, it, _)| it));
    has_every_variant(probed.iter().map(|(_, _, it)| it));
    let probed = probed.map(|(sample, phase, status)| {
        let known = vec![known()];
        let response = Response::Probe {
            phase,
            status,
            known,
        };
        (sample, response)
    });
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
    let joined = Response::Joined {
        cluster,
        members: vec![known()],
    };
    let progress = [
        Progress::Applied,
        Progress::Received,
        Progress::Behind,
        Progress::Stopped,
    ];
    has_every_variant(progress.iter());
    let database = DatabaseId {
        namespace: Namespace::parse("shop").unwrap(),
        created_at: Timestamp(4),
    };
    let reports = progress.map(|progress| {
        let report = ReplicaReport {
            progress,
            is_leader: true,
            is_disk_full: false,
            applied: 8,
            snapshot: 7,
            inventory: Inventory {
                fenced: BTreeSet::from([database.clone()]),
                unrecoverable: BTreeSet::new(),
                awaiting_space: BTreeSet::new(),
                restore_copies: vec![RestoreCopy {
                    database: database.clone(),
                    sum: 0x1234,
                    used_by: Some(6),
                }],
            },
            without_cache: BTreeSet::from([NodeId(3)]),
        };
        (GroupId(5), report)
    });
    let responses = [
        ("reported", Response::Replicas(reports.into())),
        (
            "handing-over",
            Response::Handovers(vec![(NodeId(3), vec!["why".into()])]),
        ),
        (
            "history-starts",
            Response::Histories(
                [(
                    GroupId(5),
                    [(orama_proto::sql::DatabaseId::platform(), Timestamp(300))].into(),
                )]
                .into(),
            ),
        ),
        (
            "damage-report",
            Response::Damage(super::damage::DamageReport {
                damaged: vec!["a".into()],
                lost_files: vec!["b".into()],
            }),
        ),
        (
            "progressing",
            Response::Progress(super::progress::ProgressReport {
                worst_delay: std::time::Duration::from_millis(3_500),
                sync_time: std::time::Duration::from_millis(2),
                cause: Some(super::progress::Cause::MetadataBehind),
                is_impaired: true,
                applied: 300,
            }),
        ),
        (
            "diverged-names",
            Response::DivergedMembers(vec!["n3".into()]),
        ),
        ("space-needed-bytes", Response::SpaceNeeded(Some(1 << 30))),
        ("done", Response::Done),
        ("joined", joined),
        ("elsewhere", Response::Redirect(known())),
        ("later", Response::RetryLater("why".into())),
        ("refused", Response::Rejected("why".into())),
        ("viewed", Response::Views(vec![(GroupId(5), view)])),
        (
            "healthy",
            Response::Health {
                free_bytes: Some(300),
                now: Timestamp(5),
            },
        ),
        (
            "links",
            Response::Network {
                links: [(
                    NodeId(7),
                    orama_mesh::LinkState {
                        is_up: true,
                        is_degraded: true,
                        accepts_relays: false,
                    },
                )]
                .into(),
                raft_heartbeat_ms: 150,
            },
        ),
        ("overdue", Response::ErasureOverdue(vec!["log".into()])),
        ("metadata-hashed", Response::MetadataHash(Some(0x1234))),
        (
            "located",
            Response::Location(Location {
                zone: Some("a".into()),
                machine: None,
            }),
        ),
    ];
    let responses: Vec<_> = probed.into_iter().chain(responses).collect();
    has_every_variant(responses.iter().map(|(_, it)| it));
    for (sample, response) in responses {
        holds(golden, sample, &response);
    }
}
