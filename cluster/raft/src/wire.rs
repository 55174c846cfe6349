//! Messages between the replicas of a group. They are types of this crate with a version byte and
//! never openraft's, whose layout may change between alphas.
//!
//! Each message names its group. A length field inside a message cannot make decoding allocate more than the size of
//! the frame.

use bytes::Bytes;
use orama_proto::{GroupId, record};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::types::{EntryRecord, Position, VoteRecord};
use orama_mesh::Declined;

/// Version of everything in this file.
const VERSION: u8 = 1;
/// A [`GroupRequest`] with this version byte instead gets a [`WithCommit`] as its response.
const VERSION_WITH_COMMIT: u8 = 2;
/// A chunk of a snapshot has at most this many bytes.
pub(super) const CHUNK_MAX_BYTES: usize = 1 << 20;
/// The approximate size limit of an append request, which has at least one entry.
pub const APPEND_MAX_BYTES: usize = 4 << 20;

/// A request and the group it is for.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Envelope<T> {
    group: u32,
    message: T,
}

/// An append request. Without entries, it is a heartbeat or advances the commit index.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Append {
    pub(super) vote: VoteRecord,
    pub(super) prev: Option<Position>,
    pub(super) entries: Vec<EntryRecord>,
    pub(super) commit: Option<Position>,
}

/// A vote or pre-vote request.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ballot {
    pub(super) vote: VoteRecord,
    pub(super) last: Option<Position>,
    pub(super) transfer: bool,
}

/// A leader asks another voter to take over.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Transfer {
    pub(super) from: VoteRecord,
    pub(super) to: u64,
    pub(super) last: Option<Position>,
}

/// Identifies a snapshot's exact contents, so that a transfer resumes only with the same file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SnapshotId {
    pub(super) at: Option<Position>,
    /// Bytes of the whole file.
    pub(super) length: u64,
    /// The checksum at its end.
    pub(super) sum: [u8; 16],
}

/// A chunk of a snapshot.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Chunk {
    pub(super) id: SnapshotId,
    pub(super) offset: u64,
    /// xxh3 of the bytes.
    pub(super) sum: u64,
    pub(super) bytes: ByteBuf,
}

/// A request from one replica of a group to another.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum RaftRequest {
    Append(Append),
    Vote(Ballot),
    PreVote(Ballot),
    Transfer(Transfer),
    /// Offers a snapshot. The receiver responds with the offset to start from.
    Offer(VoteRecord, SnapshotId),
    Chunk(VoteRecord, Chunk),
    /// The whole snapshot was sent and is to be verified and installed.
    Install(VoteRecord, SnapshotId),
}

impl RaftRequest {
    /// The node that must have sent the message: the leader or the candidate.
    pub(super) fn sender(&self) -> u64 {
        match self {
            Self::Append(append) => append.vote.node(),
            Self::Vote(ballot) | Self::PreVote(ballot) => ballot.vote.node(),
            Self::Transfer(transfer) => transfer.from.node(),
            Self::Offer(vote, _) | Self::Chunk(vote, _) | Self::Install(vote, _) => vote.node(),
        }
    }
}

/// The result of an append.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Appended {
    All,
    Upto(Option<Position>),
    Conflict,
    Higher(VoteRecord),
}

/// The response to a [`RaftRequest`].
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum RaftResponse {
    Append(Appended),
    Vote {
        vote: VoteRecord,
        granted: bool,
        last: Option<Position>,
    },
    Transfer(Result<(), String>),
    /// The receiver wants the snapshot's bytes from this offset on.
    Want(u64),
    /// Ends a snapshot transfer. The sender's own vote means that the snapshot is installed, and a higher vote means
    /// that the sender is deposed.
    Snapshot(VoteRecord),
}

/// A request from any node to a group's leader.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum GroupRequest {
    Propose(ByteBuf),
    ReadIndex,
    /// Requests a read index confirmed by the leader's lease.
    WeakIndex,
    /// Requests a read index, with the voter's vote as of the start of the read (see `read.rs`).
    VouchedIndex(VoteRecord),
    /// Requests the receiver's entry at an index that is committed on the caller, which has this vote. Any replica
    /// serves it.
    Lookup {
        index: u64,
        vote: VoteRecord,
    },
}

/// Identifies an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct EntryId {
    pub(super) at: Position,
    /// xxh3 of its command, if it has one that is not purged.
    pub(super) sum: Option<u64>,
}

/// The result of [`GroupRequest::Lookup`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Lookup {
    Found(EntryId),
    /// The receiver leads, and its log ends before that index.
    EndsAt(Position),
    /// The receiver does not know that entry's term.
    Unknown,
    /// The receiver cannot speak for the group now.
    Later,
}

/// The response to a [`GroupRequest`].
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum GroupResponse {
    /// The command is durable on a quorum, and applied on the leader.
    Committed {
        index: u64,
        reply: ByteBuf,
    },
    ReadIndex(u64),
    /// Nothing was done.
    NotLeader,
    Full,
    Stopped(String),
    TooLarge(u64),
    /// The command may have been committed.
    Unknown(String),
    /// The leader rejected the command. Nothing was appended.
    Rejected(String),
    /// The command was throttled and not appended. Contains the retry delay in milliseconds.
    Busy(u64),
    Lookup(Lookup),
}

/// A response, and the last entry that the responding node knew to be committed afterwards.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct WithCommit {
    pub(super) response: GroupResponse,
    pub(super) commit: Option<Position>,
}

fn bytes(version: u8, value: &impl Serialize) -> Result<Bytes, Declined> {
    record::encode(version, value)
        .map(Bytes::from)
        .map_err(|e| Declined(e.to_string()))
}

/// Encodes a request.
pub(super) fn request(group: GroupId, message: &impl Serialize) -> Result<Bytes, Declined> {
    let group = group.0;
    bytes(VERSION, &Envelope { group, message })
}

/// Encodes a request whose response is a [`WithCommit`].
pub(super) fn request_with_commit(
    group: GroupId,
    message: &GroupRequest,
) -> Result<Bytes, Declined> {
    let group = group.0;
    bytes(VERSION_WITH_COMMIT, &Envelope { group, message })
}

pub(super) fn wants_commit(request: &[u8]) -> bool {
    request.first() == Some(&VERSION_WITH_COMMIT)
}

/// Decodes a request.
pub(super) fn read_request<T: DeserializeOwned>(body: &[u8]) -> Result<(GroupId, T), Declined> {
    let version = if wants_commit(body) {
        VERSION_WITH_COMMIT
    } else {
        VERSION
    };
    let envelope: Envelope<T> =
        record::decode(version, body).map_err(|e| Declined(e.to_string()))?;
    Ok((GroupId(envelope.group), envelope.message))
}

/// Encodes a response.
pub(super) fn response(message: &impl Serialize) -> Result<Bytes, Declined> {
    bytes(VERSION, message)
}

/// Decodes a response.
pub(super) fn read_response<T: DeserializeOwned>(body: &[u8]) -> Result<T, String> {
    record::decode(VERSION, body).map_err(|e| e.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Command, PayloadRecord};

    fn at(index: u64) -> Position {
        Position {
            term: 2,
            leader: 7,
            index,
        }
    }

    #[test]
    fn messages_round_trip_and_identify_their_sender() {
        let vote = VoteRecord::new(2, 7, true);
        let entries = vec![EntryRecord {
            at: at(5),
            payload: PayloadRecord::Command(Command(vec![9; 300])),
        }];
        let message = RaftRequest::Append(Append {
            vote,
            prev: Some(at(4)),
            entries,
            commit: None,
        });
        let body = request(GroupId(3), &message).unwrap();
        let (group, read) = read_request::<RaftRequest>(&body).unwrap();
        assert_eq!((group, read.sender()), (GroupId(3), 7));
        assert_eq!(read, message);
        let body = response(&RaftResponse::Want(77)).unwrap();
        assert_eq!(
            read_response::<RaftResponse>(&body).unwrap(),
            RaftResponse::Want(77)
        );
    }

    proptest::proptest! {
        #[test]
        fn decoding_arbitrary_bytes_does_not_panic(mut body: Vec<u8>) {
            let _ = read_request::<RaftRequest>(&body);
            if let Some(first) = body.first_mut() {
                *first = VERSION;
            }
            let _ = read_request::<RaftRequest>(&body);
            let _ = read_request::<GroupRequest>(&body);
            let _ = read_response::<RaftResponse>(&body);
            let _ = read_response::<GroupResponse>(&body);
            let _ = read_response::<WithCommit>(&body);
        }
    }
}
