//! Messages between nodes about live state.

use bytes::Bytes;
use orama_mesh::{Rpc, Service};
use orama_proto::{GroupId, NodeId, record};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::change::{ChangeResult, Effect, LeaderRequest};
use super::contents::ListedEntry;
use super::key::LiveKey;
use super::replica::{Frame, Leadership, Position, Rejection};
use super::value::LiveValue;

const VERSION: u8 = 1;
pub(super) const RPC: Rpc<Request, Response> = Rpc::new(Service::Live, VERSION);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Request {
    pub(super) group: GroupId,
    pub(super) kind: RequestKind,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum RequestKind {
    /// A command from the leader to a replica. The response carries the replica's position.
    ToReplica {
        by: Leadership,
        command: ReplicaCommand,
    },
    /// Reads values. Any node may send this and the following requests to the leader.
    Get(Vec<LiveKey>),
    Decide(LeaderRequest),
    /// Lists names of a map's entries that come after the given one.
    Names {
        map: String,
        after: Option<String>,
    },
    /// Checks whether the calling node's replica is in sync.
    Settled,
    /// Lists entries of a map that come after the given name.
    List {
        map: String,
        after: Option<String>,
    },
}

/// A command from the leader to a replica.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum ReplicaCommand {
    /// Reject earlier leaders from now on, and return the position.
    Follow,
    Apply(Frame),
    /// Start an empty replica at this position.
    Reset(Position),
    /// Add a chunk of the leader's replica, which is at this position.
    Fill {
        at: Position,
        chunk: Vec<Effect>,
        last: bool,
    },
    /// Return the last frame.
    Last,
    /// Return the entries that follow this key.
    Chunk(Option<LiveKey>),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Response {
    /// The command succeeded. Carries the replica's position if the replica is complete.
    At(Option<Position>),
    Rejected(Rejection),
    Last(Option<Frame>),
    Chunk {
        chunk: Vec<Effect>,
        /// The last key of the chunk, or `None` if no more entries follow.
        last: Option<LiveKey>,
    },
    Values(Vec<Option<LiveValue>>),
    ChangeResult(ChangeResult),
    Names(Vec<String>),
    Settled(bool),
    /// This node does not lead, and nothing was done. Names the leader if it is known.
    NotLeader(Option<NodeId>),
    /// The change may have been made.
    Unknown,
    /// Too many changes are queued; nothing was done.
    Busy,
    Listed(Vec<ListedEntry>),
    /// The requested values are too large for one response.
    TooLong,
}

pub(super) fn encode(value: &impl Serialize) -> Result<Bytes, String> {
    let encoded = record::encode(VERSION, value);
    encoded.map(Bytes::from).map_err(|error| error.to_string())
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    record::decode(VERSION, bytes).map_err(|error| error.to_string())
}
