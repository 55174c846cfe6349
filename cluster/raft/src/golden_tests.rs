//! Golden tests for the formats of snapshot files and Raft messages.

use orama_proto::GroupId;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_bytes::ByteBuf;

use super::container::{self, Header};
use super::terms::Terms;
use super::types::{Command, EntryRecord, PayloadRecord, RaftEntry, RaftMembership, VoteRecord};
use super::wire::{
    self, Append, Appended, Ballot, Chunk, EntryId, GroupRequest, GroupResponse, Lookup,
    RaftRequest, RaftResponse, SnapshotId, Transfer,
};
use crate::golden::{Golden, has_every_variant};
use crate::testing::{AT, membership};

/// One entry of each kind.
pub fn entries() -> Vec<(&'static str, EntryRecord)> {
    let stored = RaftMembership::from(membership());
    let members = RaftEntry {
        log_id: AT.into(),
        payload: openraft::EntryPayload::Membership(stored.membership().clone()),
    };
    let entry = |payload| EntryRecord { at: AT, payload };
    let entries = vec![
        ("entry-blank", entry(PayloadRecord::Blank)),
        (
            "entry-command",
            entry(PayloadRecord::Command(Command(b"command".to_vec()))),
        ),
        ("entry-members", EntryRecord::from(&members)),
    ];
    has_every_variant(entries.iter().map(|(_, it)| &it.payload));
    entries
}

#[test]
fn golden_snapshot_files() {
    let mut golden = Golden::open("snapshots");
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("snap");
    let write = |header: &Header, body: &[u8]| {
        let put = |out: &mut dyn std::io::Write| out.write_all(body);
        container::write_with_body(&path, header, put).unwrap();
        std::fs::read(&path).unwrap()
    };
    let header = Header {
        group: 5,
        at: Some(AT),
        membership: membership(),
        hash: [7; 16],
        pairs: 1,
        body: 11,
    };
    let pairs = [(&b"k"[..], &b"v"[..]), (&b""[..], &b""[..])];
    let pair = |out: &mut Vec<u8>, bytes: &[u8]| {
        out.extend_from_slice(&u32::try_from(bytes.len()).unwrap().to_be_bytes());
        out.extend_from_slice(bytes);
    };
    let mut body = Vec::new();
    pair(&mut body, pairs[0].0);
    pair(&mut body, pairs[0].1);
    body.push(0);
    golden.holds("container", &write(&header, &body), |bytes| {
        std::fs::write(&path, bytes).unwrap();
        assert_eq!(container::verify(&path).unwrap(), header);
        let (header, mut rest) = container::parse(bytes).unwrap();
        let body = rest.to_vec();
        assert_eq!(container::take(&mut rest).unwrap(), pairs[0].0);
        assert_eq!(container::take(&mut rest).unwrap(), pairs[0].1);
        write(&header, &body)
    });
}

#[test]
fn golden_terms_of_purged_entries() {
    let mut terms = Terms::default();
    terms.extend(AT.index, AT.index, |_| Ok(Some(AT))).unwrap();
    Golden::open("terms").holds("terms", &terms.encode().unwrap(), |bytes| {
        Terms::decode(bytes).unwrap().encode().unwrap()
    });
}

fn check_request<T: Serialize + DeserializeOwned>(golden: &mut Golden, sample: &str, message: &T) {
    let written = wire::request(GroupId(300), message).unwrap();
    golden.holds(sample, &written, |bytes| {
        let (group, message) = wire::read_request::<T>(bytes).unwrap();
        wire::request(group, &message).unwrap().to_vec()
    });
}

fn check_response<T: Serialize + DeserializeOwned>(golden: &mut Golden, sample: &str, message: &T) {
    let written = wire::response(message).unwrap();
    golden.holds(sample, &written, |bytes| {
        wire::response(&wire::read_response::<T>(bytes).unwrap())
            .unwrap()
            .to_vec()
    });
}

#[test]
fn golden_messages_of_replicas() {
    let golden = &mut Golden::open("replicas");
    let vote = VoteRecord::new(3, 9, true);
    let ballot = || Ballot {
        vote,
        last: Some(AT),
        transfer: true,
    };
    let id = SnapshotId {
        at: Some(AT),
        length: 70_000,
        sum: [6; 16],
    };
    let append = Append {
        vote,
        prev: Some(AT),
        entries: entries().into_iter().map(|(_, entry)| entry).collect(),
        commit: None,
    };
    let transfer = Transfer {
        from: vote,
        to: 2,
        last: Some(AT),
    };
    let chunk = Chunk {
        id,
        offset: 5,
        sum: 4,
        bytes: ByteBuf::from(vec![1, 2, 3]),
    };
    let requests = [
        ("append", RaftRequest::Append(append)),
        ("vote", RaftRequest::Vote(ballot())),
        ("pre-vote", RaftRequest::PreVote(ballot())),
        ("transfer", RaftRequest::Transfer(transfer)),
        ("offer", RaftRequest::Offer(vote, id)),
        ("chunk", RaftRequest::Chunk(vote, chunk)),
        ("install", RaftRequest::Install(vote, id)),
    ];
    has_every_variant(requests.iter().map(|(_, it)| it));
    for (sample, request) in requests {
        check_request(golden, sample, &request);
    }
    let voted = RaftResponse::Vote {
        vote,
        granted: true,
        last: Some(AT),
    };
    let responses = [
        ("appended-all", RaftResponse::Append(Appended::All)),
        (
            "appended-upto",
            RaftResponse::Append(Appended::Upto(Some(AT))),
        ),
        (
            "appended-conflict",
            RaftResponse::Append(Appended::Conflict),
        ),
        (
            "appended-higher",
            RaftResponse::Append(Appended::Higher(vote)),
        ),
        ("voted", voted),
        ("transferred", RaftResponse::Transfer(Ok(()))),
        ("not-transferred", RaftResponse::Transfer(Err("why".into()))),
        ("want", RaftResponse::Want(77)),
        ("installed", RaftResponse::Snapshot(vote)),
    ];
    has_every_variant(responses.iter().map(|(_, it)| it));
    has_every_variant(responses.iter().filter_map(|(_, it)| match it {
        RaftResponse::Append(appended) => Some(appended),
        _ => None,
    }));
    for (sample, response) in responses {
        check_response(golden, sample, &response);
    }
}

#[test]
fn golden_messages_to_the_leader() {
    let golden = &mut Golden::open("leader");
    let requests = [
        (
            "propose",
            GroupRequest::Propose(ByteBuf::from(b"command".to_vec())),
        ),
        ("read-index", GroupRequest::ReadIndex),
        ("weak-index", GroupRequest::WeakIndex),
        (
            "vouched-index",
            GroupRequest::VouchedIndex(VoteRecord::new(3, 9, true)),
        ),
        (
            "lookup",
            GroupRequest::Lookup {
                index: 300,
                vote: VoteRecord::new(3, 9, true),
            },
        ),
    ];
    has_every_variant(requests.iter().map(|(_, it)| it));
    for (sample, request) in requests {
        check_request(golden, sample, &request);
    }
    let committed = GroupResponse::Committed {
        index: 300,
        reply: ByteBuf::from(b"reply".to_vec()),
    };
    let found = Lookup::Found(EntryId {
        at: AT,
        sum: Some(4),
    });
    let responses = [
        ("lookup-found", GroupResponse::Lookup(found)),
        ("lookup-ends", GroupResponse::Lookup(Lookup::EndsAt(AT))),
        ("lookup-unknown", GroupResponse::Lookup(Lookup::Unknown)),
        ("lookup-later", GroupResponse::Lookup(Lookup::Later)),
        ("committed", committed),
        ("index", GroupResponse::ReadIndex(300)),
        ("not-leader", GroupResponse::NotLeader),
        ("full", GroupResponse::Full),
        ("stopped", GroupResponse::Stopped("why".into())),
        ("too-large", GroupResponse::TooLarge(70_000)),
        ("unknown", GroupResponse::Unknown("why".into())),
        ("refused", GroupResponse::Rejected("why".into())),
        ("busy", GroupResponse::Busy(70_000)),
    ];
    has_every_variant(responses.iter().map(|(_, it)| it));
    for (sample, response) in responses {
        check_response(golden, sample, &response);
    }
    let request = wire::request_with_commit(GroupId(300), &GroupRequest::ReadIndex).unwrap();
    golden.holds("request-with-commit", &request, |bytes| {
        let (group, message) = wire::read_request(bytes).unwrap();
        wire::request_with_commit(group, &message).unwrap().to_vec()
    });
    let response = wire::WithCommit {
        response: GroupResponse::ReadIndex(300),
        commit: Some(AT),
    };
    check_response(golden, "response-with-commit", &response);
}
