//! The requests and responses of [`Service::Channel`].

use serde::{Deserialize, Serialize};

use crate::{Rpc, Service};

pub(crate) const VERSION: u8 = 1;
pub(super) const CHANNEL: Rpc<Request, Response> = Rpc::new(Service::Channel, VERSION);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Creates a session, in which the caller opens streams.
    Connect,
    Batch(Batch),
}

/// What one side of a session has to send. An empty batch checks that the other side still exists.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Batch {
    pub(crate) session: u64,
    /// Counts the batches of this direction, from 0.
    pub(crate) sequence: u64,
    pub(crate) items: Vec<Item>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Item {
    Open {
        stream: u64,
    },
    Data {
        stream: u64,
        chunk: Chunk,
    },
    /// The reader has made room for this many more bytes.
    Credit {
        stream: u64,
        bytes: usize,
    },
    /// The sender has dropped its end, and all its messages came before.
    Close {
        stream: u64,
    },
    /// The stream was not accepted, because the node has too many.
    Reject {
        stream: u64,
    },
}

/// A part of a message.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Chunk {
    /// The bytes of the message that follow this chunk.
    pub(crate) remaining: usize,
    #[serde(with = "serde_bytes")]
    pub(crate) bytes: Vec<u8>,
}

impl std::fmt::Debug for Chunk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} bytes, {} more", self.bytes.len(), self.remaining)
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Response {
    Connected {
        session: u64,
    },
    /// The batch has been applied, by this call or by an earlier one.
    Accepted,
    /// The session has ended, or belonged to an earlier process. This call changed nothing.
    UnknownSession,
    /// The session is ending, or the batch broke the protocol. A part of it may have been applied.
    Invalid,
}
