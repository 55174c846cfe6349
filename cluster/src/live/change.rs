//! The changes that callers can request, and the effects that the leader turns them into. An effect depends on no
//! clock, so every replica applies it identically.

use std::time::Duration;

use orama_proto::{ClientId, NodeId, Timestamp};
use serde::{Deserialize, Serialize};

use super::key::LiveKey;
use super::value::LiveValue;

/// The size of a queued change, excluding its key and value.
const CHANGE_OVERHEAD_BYTES: usize = 64;

/// A change of an entry.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Change {
    /// Sets an entry, with an optional TTL.
    Put {
        key: LiveKey,
        value: LiveValue,
        /// `None` means that the entry never expires.
        ttl: Option<Duration>,
    },
    Remove(LiveKey),
    /// Adds to a number. A missing entry counts as 0. The time at which the entry expires stays the
    /// same.
    Add {
        key: LiveKey,
        by: i64,
    },
    /// Sets an entry that is removed when its client disconnects. Subscribers of the map's topic
    /// are notified.
    Own {
        key: LiveKey,
        value: LiveValue,
        /// `None` means that the entry stays as long as the client is connected.
        ttl: Option<Duration>,
        /// The client that owns the entry from now on.
        client: ClientId,
    },
    /// Removes an entry if this client owns it.
    Disown {
        key: LiveKey,
        client: ClientId,
    },
    /// Adds to a number, like [`Self::Add`]. The TTL applies only if this creates the entry.
    AddWithTtl {
        key: LiveKey,
        by: i64,
        ttl: Duration,
    },
    /// Sets an entry, like [`Self::Put`], unless it exists.
    PutIfAbsent {
        key: LiveKey,
        value: LiveValue,
        ttl: Option<Duration>,
    },
}

/// A request queued for the leader.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum LeaderRequest {
    Change(Change),
    /// Removes entries of clients that have disconnected, a bounded number for each request.
    Leave(DisconnectedClients),
}

impl From<Change> for LeaderRequest {
    fn from(change: Change) -> Self {
        Self::Change(change)
    }
}

impl LeaderRequest {
    /// Roughly how many bytes the request takes while it is queued.
    pub(super) fn size(&self) -> usize {
        match self {
            Self::Change(change) => change.size(),
            Self::Leave(_) => CHANGE_OVERHEAD_BYTES,
        }
    }
}

/// Selects the disconnected clients whose entries are to be removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DisconnectedClients {
    Client(ClientId),
    /// The clients of all runs of a node except the run `start`.
    Before {
        node: NodeId,
        /// See [`ClientId::start`].
        start: u64,
    },
    /// Every client of a node.
    Node(NodeId),
}

impl DisconnectedClients {
    pub(super) fn contains(&self, client: &ClientId) -> bool {
        match self {
            Self::Client(disconnected) => disconnected == client,
            Self::Before { node, start } => client.node == *node && client.start != *start,
            Self::Node(node) => client.node == *node,
        }
    }

    /// The smallest and the largest client id that may be selected.
    pub(super) fn span(&self) -> (ClientId, ClientId) {
        let node = match self {
            Self::Client(client) => return (*client, *client),
            Self::Before { node, .. } | Self::Node(node) => *node,
        };
        let client_id = |start, number| ClientId {
            node,
            start,
            number,
        };
        (client_id(0, 0), client_id(u64::MAX, u64::MAX))
    }
}

/// Why an entry that a client owned was removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RemovalReason {
    /// The client removed it, or a function did so for the client.
    Explicit,
    /// The client has disconnected.
    Disconnect,
    /// The entry expired or was evicted.
    Expired,
}

impl Change {
    pub(super) fn key(&self) -> &LiveKey {
        match self {
            Self::Put { key, .. }
            | Self::Remove(key)
            | Self::Add { key, .. }
            | Self::Own { key, .. }
            | Self::Disown { key, .. }
            | Self::AddWithTtl { key, .. }
            | Self::PutIfAbsent { key, .. } => key,
        }
    }

    fn size(&self) -> usize {
        let value = match self {
            Self::Put { value, .. } | Self::Own { value, .. } | Self::PutIfAbsent { value, .. } => {
                value.len()
            }
            Self::Remove(_) | Self::Add { .. } | Self::AddWithTtl { .. } | Self::Disown { .. } => 0,
        };
        CHANGE_OVERHEAD_BYTES + self.key().text().len() + value
    }
}

/// The result of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeResult {
    Put,
    /// The entry does not exist any more; `true` if it existed before.
    Removed(bool),
    Number(i64),
    /// Nothing was changed: the entry is not an integer.
    NotANumber,
    /// Nothing was changed: the sum would not fit into 64 bits.
    Overflow,
    /// Nothing was changed: entries of clients have used up their share of the memory.
    OutOfMemory,
    /// Nothing was changed: there is an entry already.
    Exists,
}

/// One step that every replica applies.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Effect {
    Put {
        key: LiveKey,
        value: LiveValue,
        expires_at: Option<Timestamp>,
    },
    Remove(LiveKey),
    /// Removes every entry whose key has this prefix.
    RemoveAll(String),
    Own {
        key: LiveKey,
        value: LiveValue,
        expires_at: Option<Timestamp>,
        client: ClientId,
        /// Whether the topic's subscribers are notified.
        notify: bool,
    },
    Disown {
        key: LiveKey,
        client: ClientId,
        reason: RemovalReason,
        notify: bool,
    },
}
