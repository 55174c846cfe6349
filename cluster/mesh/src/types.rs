//! The mesh's public types: lanes, services, calls and their errors.

use std::pin::Pin;
use std::time::Instant;

use bytes::Bytes;
use orama_proto::{ClusterId, NodeId};

use super::{ClusterSecrets, NodeKey};

#[derive(Debug, Clone)]
pub struct MeshOptions {
    pub key: NodeKey,
    /// The display name that other nodes show.
    pub name: String,
    /// This node's release, which is sent to peers.
    pub version: String,
    /// Multiaddresses to listen on, such as `/ip4/0.0.0.0/tcp/4001`; port 0 picks one.
    pub listen: Vec<String>,
    /// Multiaddresses to advertise to peers. The default is the listen addresses, where an unspecified address stands
    /// for all addresses of this host.
    pub advertise: Vec<String>,
    /// The secrets that admit nodes to the mesh.
    pub secrets: ClusterSecrets,
}

/// Which stream a call travels on. A lane never waits for another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Lane {
    /// Liveness: heartbeats, votes, load. Tiny frames.
    Heartbeat,
    /// Log entries.
    Consensus,
    /// Everything a client waits for.
    Calls,
    /// Snapshots and blobs, in chunks; few in flight, so that it never fills a link.
    Bulk,
}

impl Lane {
    pub const ALL: [Self; 4] = [Self::Heartbeat, Self::Consensus, Self::Calls, Self::Bulk];
    /// The size limit of a frame's body. A larger frame closes the link before memory is allocated for it.
    pub const fn frame_max(self) -> usize {
        match self {
            Self::Heartbeat => 64 << 10,
            Self::Consensus => 8 << 20,
            Self::Calls => 24 << 20,
            Self::Bulk => (1 << 20) + (64 << 10),
        }
    }
    /// The limit of concurrent calls from one peer. Further calls fail with [`CallError::Busy`].
    pub const fn in_flight_max(self) -> usize {
        match self {
            Self::Heartbeat => 256,
            Self::Consensus => 256,
            Self::Calls => 4096,
            Self::Bulk => 4,
        }
    }
    /// The per-peer limit for the bytes of running requests, and for the bytes of queued frames. At least one frame of
    /// the maximum size fits. Further calls fail with [`CallError::Busy`].
    pub const fn bytes_max(self) -> usize {
        match self {
            Self::Heartbeat => 4 << 20,
            Self::Consensus => 64 << 20,
            Self::Calls => 128 << 20,
            Self::Bulk => 8 << 20,
        }
    }
    /// The name in protocol ids and metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Heartbeat => "heartbeat",
            Self::Consensus => "consensus",
            Self::Calls => "calls",
            Self::Bulk => "bulk",
        }
    }
}

/// The purpose of a call, which picks its handler.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(u8)]
pub enum Service {
    /// The hello exchange and other control messages, internal to the mesh.
    Hello = 1,
    /// Raft messages of all groups.
    Raft = 2,
    /// Proposals and read indexes of all groups, to their leader.
    Group = 3,
    /// Joining, forming, leaving.
    Membership = 4,
    /// Blobs.
    Blobs = 5,
    /// Invocations.
    Invoke = 6,
    /// Journal queries.
    Journal = 7,
    /// Load reports.
    Load = 8,
    /// SQL databases and registers of data groups.
    Data = 9,
    /// Whether a change of the metadata is visible on the peer.
    Visible = 10,
    /// Pub/sub subscriptions, and retransmission of messages that gossip lost.
    PubSub = 11,
    /// Replication of live state, and requests to its leaders.
    Live = 12,
    /// Files of namespaces.
    Files = 13,
    /// Clients of WebSockets.
    Clients = 14,
    /// Modules that a deploy is about to publish.
    Prepare = 15,
    /// Counters of the rate limits of functions.
    RateLimit = 16,
    /// Asks a node to write the usage that it has counted.
    Usage = 17,
    /// The namespaces' consumption of their quotas.
    Quotas = 18,
    /// A node's samples of the last hour.
    Stats = 19,
    /// Probes of a link; the mesh uses it itself.
    Links = 20,
    /// A call through a third node; the mesh uses it itself.
    Relay = 21,
    /// The ports of a node that functions must not connect to.
    Ports = 22,
    /// Batches of the [channel](crate::channel).
    Channel = 23,
    /// Whether a node has a master key.
    MasterKeys = 24,
    /// Compiled modules and snapshots, from a member of the same release.
    MachineCode = 25,
    /// Commands for the WebSocket clients of an end user.
    UserSockets = 26,
    /// The open circuit breakers of a namespace's functions.
    Breakers = 27,
}

impl Service {
    pub(super) const ALL: [Self; 27] = [
        Self::Hello,
        Self::Raft,
        Self::Group,
        Self::Membership,
        Self::Blobs,
        Self::Invoke,
        Self::Journal,
        Self::Load,
        Self::Data,
        Self::Visible,
        Self::PubSub,
        Self::Live,
        Self::Files,
        Self::Clients,
        Self::Prepare,
        Self::RateLimit,
        Self::Usage,
        Self::Quotas,
        Self::Stats,
        Self::Links,
        Self::Relay,
        Self::Ports,
        Self::Channel,
        Self::MasterKeys,
        Self::MachineCode,
        Self::UserSockets,
        Self::Breakers,
    ];
    /// The service with this number on the wire.
    pub(super) fn from_wire(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|s| *s as u8 == number)
    }
    /// The name in metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Hello => "hello",
            Self::Raft => "raft",
            Self::Group => "group",
            Self::Membership => "membership",
            Self::Blobs => "blobs",
            Self::Invoke => "invoke",
            Self::Journal => "journal",
            Self::Load => "load",
            Self::Data => "data",
            Self::Visible => "visible",
            Self::PubSub => "pubsub",
            Self::Live => "live",
            Self::Files => "files",
            Self::Clients => "clients",
            Self::Prepare => "prepare",
            Self::Quotas => "quotas",
            Self::Stats => "stats",
            Self::RateLimit => "rate_limit",
            Self::Usage => "usage",
            Self::Links => "links",
            Self::Relay => "relay",
            Self::Ports => "ports",
            Self::Channel => "channel",
            Self::MasterKeys => "master_keys",
            Self::MachineCode => "machine_code",
            Self::UserSockets => "user_sockets",
            Self::Breakers => "breakers",
        }
    }
}

/// An inbound call.
#[derive(Debug)]
pub struct Incoming<B = Bytes> {
    /// The caller, authenticated by its key or named by the node that relayed the call.
    pub from: NodeId,
    /// When the caller stops waiting.
    pub deadline: Instant,
    pub body: B,
}

/// The handler rejected the request and changed nothing. The message is for the caller's log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Declined(pub String);

pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Handles the calls of one service. The future is dropped when the caller cancels or the link breaks, so the handler
/// must spawn any work that is not cancel-safe.
pub trait Handler: Send + Sync + 'static {
    fn call(&self, incoming: Incoming) -> BoxFuture<'static, Result<Bytes, Declined>>;
}

/// Why a call failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// There is no link, or it broke before the request was written. The peer has not seen the request.
    #[error("there is no link to node {0}")]
    NotSent(NodeId),
    /// The peer's lane is full, or the service has no handler. The request was not handled.
    #[error("node {0} is not accepting more requests")]
    Busy(NodeId),
    /// The handler declined; nothing changed.
    #[error("node {node}: {why}")]
    Declined { node: NodeId, why: String },
    /// The link broke after the request was written: it may have been handled.
    #[error("the link to node {0} broke before the response arrived")]
    Lost(NodeId),
    /// The request was handled, but its response has an unknown format.
    #[error("cannot decode the response of node {0}")]
    Undecodable(NodeId),
    /// The deadline passed. The request may have been handled, and a cancellation was sent.
    #[error("node {0} did not respond in time")]
    Deadline(NodeId),
    /// The request is over the lane's limit.
    #[error("{bytes} bytes exceed the limit of {limit} for one request")]
    TooLarge { bytes: usize, limit: usize },
}

impl CallError {
    /// Whether the request may have had an effect.
    pub fn maybe_handled(&self) -> bool {
        matches!(
            self,
            Self::Lost(_) | Self::Undecodable(_) | Self::Deadline(_)
        )
    }
}

/// A connected peer that has completed the handshake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    pub id: NodeId,
    /// The node's name, shown to operators.
    pub name: String,
    pub version: String,
    /// The addresses that the node advertises.
    pub addresses: Vec<String>,
    /// The cluster it belongs to; `None` when it belongs to none yet.
    pub cluster: Option<ClusterId>,
}

/// Why [`Mesh::dial`](crate::Mesh::dial) found no peer at an address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DialError {
    #[error("the address points at this node itself")]
    OwnAddress,
    #[error("the peer belongs to another cluster")]
    OtherCluster,
    /// The connection, admission or handshake failed or timed out.
    #[error("{0}")]
    Failed(String),
}

/// Why the mesh cannot start.
#[derive(Debug, thiserror::Error)]
pub enum MeshError {
    /// A multiaddress that cannot be used.
    #[error("{address:?} cannot be used: {problem}")]
    Address { address: String, problem: String },
    /// A listen address that is in use, or not this machine's.
    #[error(
        "cannot listen for peers on {address}: {source}; choose another address with --mesh-listen"
    )]
    Listen {
        address: String,
        source: std::io::Error,
    },
    /// A metric's name is taken.
    #[error(transparent)]
    Metrics(#[from] prometheus::Error),
}
