//! The messages of a call between nodes, which has one stream of the channel.
//!
//! The caller sends a [`Request`]. For a call, the guest's message follows, then the parts of the body, and an empty
//! message at the body's end. The owner sends [`Response`]s. The guests' bytes are messages of their own, so that they
//! are not copied into a record, and memory can be reserved before they arrive. After a reply with a WebSocket, the
//! stream belongs to its [bridge](super::bridge).
//!
//! After its body, a caller without a socket may say with an empty message that it gives up.

use bytes::Bytes;
use orama_proto::RequestId;
use orama_proto::durable_objects::ObjectKey;
use orama_proto::record::{self, RecordError};
use orama_proto::sql::DatabaseId;
use orama_proto::traceparent::TraceParent;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::durable_objects::instances::{Chain, Depth, Generation, Maintenance, Rejected};
use crate::durable_objects::store::StagedObject;
use crate::invoke::nested::CallFailure;

const VERSION: u8 = 1;

#[derive(Serialize, Deserialize)]
pub(super) struct Request {
    pub(super) database: DatabaseId,
    pub(super) key: ObjectKey,
    pub(super) action: Action,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Action {
    Call(Box<CallHead>),
    Delete,
    Import(StagedObject),
    RetryAlarm,
}

impl From<Maintenance> for Action {
    fn from(change: Maintenance) -> Self {
        match change {
            Maintenance::Delete => Self::Delete,
            Maintenance::Import(content) => Self::Import(content),
            Maintenance::RetryAlarm => Self::RetryAlarm,
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct CallHead {
    pub(super) name: Option<String>,
    pub(super) label: String,
    pub(super) request_id: RequestId,
    pub(super) parent: Option<TraceParent>,
    pub(super) depth: Depth,
    pub(super) chain: Chain,
    pub(super) follows: Option<Generation>,
    pub(super) instance: Option<u64>,
    pub(super) has_body: bool,
    /// Whether the reply may bring a WebSocket.
    pub(super) is_upgrade: bool,
    /// Whether another call waits for this call's [`Response::Delivered`].
    pub(super) has_successor: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Response {
    /// The call is in the mailbox. A quick reply makes this unnecessary.
    Delivered(Generation),
    /// The call has not started, and the node does not own its shard.
    NotOwner,
    UnknownClass,
    Failed(CallFailure),
    /// The guest's message follows.
    Head {
        instance: u64,
        was_reset: bool,
        has_body: bool,
        has_socket: bool,
    },
    /// A part of the body follows.
    Data,
    End,
    Maintained {
        had_storage: bool,
    },
    /// A failure with its `exceeded_memory`.
    OutOfMemory(CallFailure, u32),
}

impl From<Rejected> for Response {
    fn from(rejected: Rejected) -> Self {
        match rejected {
            Rejected::NotOwner => Self::NotOwner,
            Rejected::UnknownClass => Self::UnknownClass,
            Rejected::Failed(failure) => Self::Failed(failure),
        }
    }
}

pub(super) fn encode(message: &impl Serialize) -> Bytes {
    // These types can always be encoded.
    record::encode(VERSION, message).unwrap_or_default().into()
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, RecordError> {
    record::decode(VERSION, bytes)
}

#[cfg(test)]
#[path = "wire_tests.rs"]
mod tests;
