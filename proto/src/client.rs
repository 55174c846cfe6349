//! WebSocket clients, and the requests about them that nodes send each other.

use std::str::FromStr;

use derive_more::Display;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::host_error::HostError;
use crate::{Namespace, NodeId, Timestamp, Topic};

/// The version of [`ClientRequest`] and [`ClientResponse`] on the wire.
pub const CLIENT_VERSION: u8 = 1;

/// The prefix of every client id.
const PREFIX: &str = "ws-";

/// The id of a WebSocket client. It includes the node that holds the connection, so that other nodes can reach the
/// client. It also includes that node's start time, so that ids are not reused after a restart.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display,
)]
#[display("{PREFIX}{node}-{start:x}-{number:x}")]
pub struct ClientId {
    /// The node with the connection.
    pub node: NodeId,
    /// When that node started, in microseconds since 1970.
    pub start: u64,
    /// The client's sequence number since the node started.
    pub number: u64,
}

/// The text is not a client's id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("this is not a WebSocket client id")]
pub struct ClientIdError;

impl FromStr for ClientId {
    type Err = ClientIdError;
    fn from_str(text: &str) -> Result<Self, ClientIdError> {
        let parts: Result<Vec<u64>, _> = text
            .strip_prefix(PREFIX)
            .ok_or(ClientIdError)?
            .split('-')
            .map(|part| u64::from_str_radix(part, 16))
            .collect();
        let id = match parts.as_deref() {
            Ok(&[node, start, number]) => Self {
                node: NodeId(node),
                start,
                number,
            },
            _ => return Err(ClientIdError),
        };
        // Only the canonical spelling is accepted.
        (id.to_string() == text).then_some(id).ok_or(ClientIdError)
    }
}

/// A request to the node of a client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientRequest {
    /// The namespace that sends the request. Clients of other namespaces are not found.
    pub namespace: Namespace,
    pub client: ClientId,
    pub command: ClientCommand,
}

/// What a function wants to do with a client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientCommand {
    /// Send a frame to the client. It is text or binary, matching the client's own frames.
    Send(ByteBuf),
    /// Subscribe the client to a topic.
    Bridge(Topic),
    /// End a subscription.
    Unbridge(Topic),
    /// Set an ephemeral entry that belongs to the client.
    Set {
        /// The topic whose subscribers are notified.
        topic: Topic,
        key: String,
        payload: ByteBuf,
        /// The entry's TTL in milliseconds; 0 or less means the default.
        ttl_ms: i64,
    },
    /// Remove an ephemeral entry of the client.
    Clear { topic: Topic, key: String },
    /// Send a text frame or a binary one.
    SendAs { frame: ByteBuf, binary: bool },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientResponse {
    Done,
    /// Nothing was done, because the client's queue is full.
    Full,
    /// Never sent. It keeps the number of the next variant.
    Retired,
    Failed(HostError),
}

/// A request to every node, for the clients of one end user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserRequest {
    pub namespace: Namespace,
    /// When the namespace was created, since its name may be reused.
    pub created_at: Option<Timestamp>,
    /// The subject of the user's tokens.
    pub user: String,
    pub command: UserCommand,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum UserCommand {
    Unbridge(Topic),
    Disconnect,
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn client_id_round_trips(node: u64, start: u64, number: u64) {
            let id = ClientId { node: NodeId(node), start, number };
            proptest::prop_assert_eq!(id.to_string().parse(), Ok(id));
        }

        #[test]
        fn only_canonical_client_ids_parse(text in "(ws-)?[0-9a-fA-F+-]{0,60}") {
            if let Ok(id) = text.parse::<ClientId>() {
                proptest::prop_assert_eq!(id.to_string(), text);
            }
        }
    }
}
