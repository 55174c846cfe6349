//! Golden tests of the live state messages between nodes.

use std::time::Duration;

use orama_proto::{ClientId, GroupId, NodeId, Timestamp};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::change::{
    Change, ChangeResult, DisconnectedClients, Effect, LeaderRequest, RemovalReason,
};
use super::contents::ListedEntry;
use super::key::LiveKey;
use super::replica::{Frame, Leadership, Position, Rejection};
use super::value::{LiveValue, SharedBytes};
use super::wire::{ReplicaCommand, Request, RequestKind, Response, decode, encode};
use crate::golden::{Golden, has_every_variant};

fn reencode<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Vec<u8> {
    encode(&decode::<T>(bytes).unwrap()).unwrap().to_vec()
}

const BY: Leadership = Leadership {
    term: 7,
    node: NodeId(2),
};
const AT: Position = Position { by: BY, frame: 9 };

const CLIENT: ClientId = ClientId {
    node: NodeId(2),
    start: 3,
    number: 4,
};

fn key() -> LiveKey {
    LiveKey::from_text("shop@1\0cm\0k")
}

fn effects() -> Vec<Effect> {
    let put = |value, expires_at| Effect::Put {
        key: key(),
        value,
        expires_at,
    };
    vec![
        put(LiveValue::Number(-3), Some(Timestamp(5))),
        put(LiveValue::bytes("text"), None),
        put(LiveValue::Json(SharedBytes("[1]".into())), None),
        Effect::Remove(key()),
        Effect::RemoveAll("shop@1\0".into()),
        Effect::Own {
            key: key(),
            value: LiveValue::bytes("text"),
            expires_at: Some(Timestamp(5)),
            client: CLIENT,
            notify: true,
        },
        Effect::Disown {
            key: key(),
            client: CLIENT,
            reason: RemovalReason::Disconnect,
            notify: false,
        },
    ]
}

fn frame() -> Frame {
    Frame {
        by: BY,
        after: AT,
        effects: effects(),
    }
}

#[test]
fn golden_replica_commands() {
    let mut golden = Golden::open("live");
    let commands = [
        ("obey", ReplicaCommand::Follow),
        ("take", ReplicaCommand::Apply(frame())),
        ("begin", ReplicaCommand::Reset(AT)),
        (
            "fill",
            ReplicaCommand::Fill {
                at: AT,
                chunk: effects(),
                last: true,
            },
        ),
        ("last", ReplicaCommand::Last),
        ("piece", ReplicaCommand::Chunk(Some(key()))),
    ];
    has_every_variant(commands.iter().map(|(_, it)| it));
    has_every_variant(effects().iter());
    for (sample, command) in commands {
        let request = Request {
            group: GroupId(1),
            kind: RequestKind::ToReplica { by: BY, command },
        };
        golden.holds(sample, &encode(&request).unwrap(), reencode::<Request>);
    }
}

#[test]
fn golden_requests_and_responses() {
    let mut golden = Golden::open("live-asked");
    let put = Change::Put {
        key: key(),
        value: LiveValue::Number(1),
        ttl: Some(Duration::from_secs(2)),
    };
    let add = Change::Add { key: key(), by: -1 };
    let requests = [
        (
            "to-copy",
            RequestKind::ToReplica {
                by: BY,
                command: ReplicaCommand::Follow,
            },
        ),
        ("get", RequestKind::Get(vec![key()])),
        ("put", RequestKind::Decide(put.into())),
        ("remove", RequestKind::Decide(Change::Remove(key()).into())),
        ("add", RequestKind::Decide(add.into())),
        (
            "names",
            RequestKind::Names {
                map: "shop@1\0cm\0".into(),
                after: Some("k".into()),
            },
        ),
        ("settled", RequestKind::Settled),
        (
            "list",
            RequestKind::List {
                map: "shop@1\0em\0".into(),
                after: None,
            },
        ),
        (
            "own",
            RequestKind::Decide(LeaderRequest::Change(Change::Own {
                key: key(),
                value: LiveValue::Number(1),
                ttl: None,
                client: CLIENT,
            })),
        ),
        (
            "disown",
            RequestKind::Decide(LeaderRequest::Change(Change::Disown {
                key: key(),
                client: CLIENT,
            })),
        ),
        (
            "add-for",
            RequestKind::Decide(LeaderRequest::Change(Change::AddWithTtl {
                key: key(),
                by: 2,
                ttl: Duration::from_secs(60),
            })),
        ),
        (
            "put-if-absent",
            RequestKind::Decide(LeaderRequest::Change(Change::PutIfAbsent {
                key: key(),
                value: LiveValue::bytes("text"),
                ttl: None,
            })),
        ),
        (
            "leave",
            RequestKind::Decide(LeaderRequest::Leave(DisconnectedClients::Client(CLIENT))),
        ),
        (
            "leave-before",
            RequestKind::Decide(LeaderRequest::Leave(DisconnectedClients::Before {
                node: NodeId(2),
                start: 9,
            })),
        ),
        (
            "leave-node",
            RequestKind::Decide(LeaderRequest::Leave(DisconnectedClients::Node(NodeId(2)))),
        ),
    ];
    has_every_variant(requests.iter().map(|(_, it)| it));
    has_every_variant(requests.iter().filter_map(|(_, it)| match it {
        RequestKind::Decide(LeaderRequest::Change(change)) => Some(change),
        _ => None,
    }));
    for (sample, kind) in requests {
        let group = GroupId(1);
        let request = Request { group, kind };
        golden.holds(sample, &encode(&request).unwrap(), reencode::<Request>);
    }
    let responses = [
        ("at", Response::At(Some(AT))),
        ("superseded", Response::Rejected(Rejection::Superseded(BY))),
        ("gap", Response::Rejected(Rejection::Gap)),
        ("told-last", Response::Last(Some(frame()))),
        (
            "told-piece",
            Response::Chunk {
                chunk: effects(),
                last: Some(key()),
            },
        ),
        (
            "values",
            Response::Values(vec![None, Some(LiveValue::Number(2))]),
        ),
        ("changed", Response::ChangeResult(ChangeResult::Put)),
        (
            "removed",
            Response::ChangeResult(ChangeResult::Removed(true)),
        ),
        ("number", Response::ChangeResult(ChangeResult::Number(-3))),
        (
            "no-number",
            Response::ChangeResult(ChangeResult::NotANumber),
        ),
        ("overflow", Response::ChangeResult(ChangeResult::Overflow)),
        ("told-names", Response::Names(vec!["k".into()])),
        ("told-settled", Response::Settled(true)),
        ("not-leader", Response::NotLeader(Some(NodeId(2)))),
        ("unknown", Response::Unknown),
        ("busy", Response::Busy),
        ("no-room", Response::ChangeResult(ChangeResult::OutOfMemory)),
        ("exists", Response::ChangeResult(ChangeResult::Exists)),
        ("too-long", Response::TooLong),
        (
            "told-listed",
            Response::Listed(vec![ListedEntry {
                name: "k".into(),
                value: LiveValue::bytes("text"),
                expires_at: Some(Timestamp(5)),
                client: Some(CLIENT),
            }]),
        ),
    ];
    has_every_variant(responses.iter().map(|(_, it)| it));
    for (sample, response) in responses {
        golden.holds(sample, &encode(&response).unwrap(), reencode::<Response>);
    }
}
