//! Continues the stream of a call as a WebSocket between two nodes.
//!
//! Each node has a task that joins the stream to the end of a socket pair. Both directions wait for room, so a slow
//! reader fills the queue of its writer's pair, and delays no other socket.
//!
//! A small message travels as its kind and its payload in one message of the stream. The payload of a large one follows
//! its kind as a message of its own, so that it is not copied and its memory can be reserved first.

use std::sync::Arc;

use bytes::Bytes;
use orama_cluster::mesh::channel::{
    STREAMS_MAX, Stream, StreamError, StreamReceiver, StreamSender,
};
use orama_proto::Namespace;
use orama_proto::limits::KIB;
use prometheus::{IntCounter, IntGauge, Registry};
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::budget::with_guard;
use crate::invoke::BodyMemory;
use crate::invoke::nested::CallFailure;
use crate::runtime::{CloseFrame, SocketEnd, SocketMessage, SocketReceiver, SocketSender};
use crate::tenant_limit::{Permit, TenantLimit};

/// Leaves a quarter of the channel's streams to calls.
const BRIDGES_MAX: usize = STREAMS_MAX / 4 * 3;
const BRIDGES_PER_NAMESPACE: usize = STREAMS_MAX / 2;
const INLINE_MAX_BYTES: usize = 4 * KIB;
/// Added to the kind of a message whose payload follows.
const PAYLOAD_FOLLOWS: u8 = 0x80;

orama_proto::metrics! {
    struct Metrics {
        /// WebSockets of Durable Objects whose object is on this node and whose client is on another, or the reverse.
        open: IntGauge("orama_durable_object_bridges"),
        /// WebSockets between nodes that were closed because the other node was lost or a message could not be received.
        broken: IntCounter("orama_durable_object_bridges_broken_total"),
        /// WebSocket upgrades rejected because the node or the namespace has too many WebSockets between nodes.
        rejected: IntCounter("orama_durable_object_bridges_rejected_total"),
    }
}

/// Who holds the other end of a bridge's pair.
#[derive(Clone, Copy)]
pub(super) enum Side {
    Client,
    Object,
}

/// Why a message was not received.
#[derive(Debug, thiserror::Error)]
enum Broken {
    #[error(transparent)]
    Stream(#[from] StreamError),
    #[error("the message is not understood")]
    Invalid,
    #[error("the node has no memory for a message")]
    NoMemory,
}

impl Broken {
    fn close_frame(&self, side: Side) -> CloseFrame {
        match (side, self) {
            (Side::Object, _) => CloseFrame::new(CloseFrame::ABNORMAL, ""),
            (Side::Client, Self::NoMemory) => {
                CloseFrame::new(CloseFrame::TRY_LATER, self.to_string())
            }
            (Side::Client, Self::Stream(_) | Self::Invalid) => CloseFrame::new(
                CloseFrame::RESTART,
                "the connection to the Durable Object was lost",
            ),
        }
    }
}

/// The bridges of a node.
pub(super) struct Bridges {
    slots: Arc<TenantLimit>,
    bodies: Arc<BodyMemory>,
    /// Not a thread of guests, where one that computes would delay the sockets of others.
    runtime: Handle,
    /// Has a receiver for each bridge that has not passed on its own side's Close.
    sending: watch::Sender<()>,
    metrics: Metrics,
}

impl Bridges {
    /// Large messages count as `bodies`. The bridges run on the current runtime.
    pub(super) fn new(
        bodies: Arc<BodyMemory>,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        Ok(Self {
            slots: TenantLimit::register(
                "object_bridges",
                BRIDGES_MAX,
                BRIDGES_PER_NAMESPACE,
                registry,
            )?,
            bodies,
            runtime: Handle::current(),
            sending: watch::Sender::new(()),
            metrics: Metrics::register(registry)?,
        })
    }

    /// Call it before the object gets the upgrade, so that it accepts no socket that cannot be bridged.
    pub(super) fn reserve(self: &Arc<Self>, namespace: &Namespace) -> Result<Bridge, CallFailure> {
        let slot = self.slots.try_acquire(namespace).map_err(|full| {
            self.metrics.rejected.inc();
            CallFailure::overloaded(&format!("{full} has too many WebSockets between nodes"))
        })?;
        Ok(Bridge {
            _slot: slot,
            bridges: Arc::clone(self),
            namespace: namespace.clone(),
        })
    }

    /// Waits until every bridge has given its own side's Close to the channel, or has broken.
    pub(super) async fn all_closed(&self) {
        self.sending.closed().await;
    }
}

/// The right to bridge one socket.
pub(super) struct Bridge {
    bridges: Arc<Bridges>,
    namespace: Namespace,
    _slot: Permit,
}

impl Bridge {
    /// Runs until a Close has passed in each direction, or the stream breaks.
    pub(super) fn start(self, mut stream: Stream, mut end: SocketEnd, side: Side) {
        stream.sender.send_on_drop();
        let sending = self.bridges.sending.subscribe();
        let runtime = self.bridges.runtime.clone();
        runtime.spawn(async move {
            let metrics = &self.bridges.metrics;
            metrics.open.inc();
            let result = tokio::try_join!(
                send_messages(&mut end.receiver, &mut stream.sender, sending),
                self.receive_messages(&mut stream.receiver, &end.sender),
            );
            if let Err(broken) = result {
                metrics.broken.inc();
                end.sender.close(broken.close_frame(side));
            }
            metrics.open.dec();
        });
    }

    async fn receive_messages(
        &self,
        stream: &mut StreamReceiver,
        socket: &SocketSender,
    ) -> Result<(), Broken> {
        loop {
            let first = stream.receive().await?;
            let kind = *first.first().ok_or(Broken::Invalid)?;
            let payload = if kind & PAYLOAD_FOLLOWS == 0 {
                first.slice(1..)
            } else {
                // Boxed, so that an idle bridge stays small.
                Box::pin(self.receive_payload(stream)).await?
            };
            drop(first);
            let message = SocketMessage::from_parts(kind & !PAYLOAD_FOLLOWS, payload)
                .ok_or(Broken::Invalid)?;
            let is_close = matches!(message, SocketMessage::Close(_));
            // If the reader has left, the messages are discarded, so that the other node can get its Close through.
            let _ = socket.send(message).await;
            if is_close {
                return Ok(());
            }
        }
    }

    async fn receive_payload(&self, stream: &mut StreamReceiver) -> Result<Bytes, Broken> {
        let size = stream.next_size().await?;
        let bodies = self.bridges.bodies.for_namespace(&self.namespace);
        let share = bodies.take(size).await.map_err(|_| Broken::NoMemory)?;
        Ok(with_guard(stream.receive().await?, share))
    }
}

/// Does not fail with its stream, because the messages that have arrived must be delivered first.
async fn send_messages(
    socket: &mut SocketReceiver,
    stream: &mut StreamSender,
    _sending: watch::Receiver<()>,
) -> Result<(), Broken> {
    loop {
        let message = socket.receive().await;
        let is_close = matches!(message, SocketMessage::Close(_));
        match stream.send_all(encode(message)).await {
            Ok(()) if !is_close => {}
            Err(error @ StreamError::TooLarge) => return Err(error.into()),
            Ok(()) | Err(_) => return Ok(()),
        }
    }
}

fn encode(message: SocketMessage) -> Vec<Bytes> {
    let kind = message.kind();
    let payload = message.into_payload();
    if payload.len() <= INLINE_MAX_BYTES {
        return vec![[&[kind][..], &payload[..]].concat().into()];
    }
    vec![vec![kind | PAYLOAD_FOLLOWS].into(), payload]
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use orama_proto::limits::MIB;

    use super::*;
    use crate::budget::MemoryBudget;

    #[test]
    fn only_a_small_payload_is_copied() {
        let close = SocketMessage::Close(CloseFrame::new(1000, "x"));
        assert_eq!(encode(close), [Bytes::from_static(b"\x04\x03\xe8x")]);
        let large = Bytes::from(vec![0; INLINE_MAX_BYTES + 1]);
        let encoded = encode(SocketMessage::Binary(large.clone()));
        assert_eq!(encoded[0], Bytes::from_static(b"\x83"));
        assert_eq!(encoded[1].as_ptr(), large.as_ptr());
    }

    #[tokio::test]
    async fn namespace_leaves_bridges_to_others_and_the_node_has_a_limit() {
        let registry = Registry::new();
        let budget = MemoryBudget::register(64 * MIB, &registry).unwrap();
        let bodies = BodyMemory::register("tests", MIB, &budget, &registry).unwrap();
        let bridges = Arc::new(Bridges::new(Arc::new(bodies), &registry).unwrap());
        let reserve_all = |name: &str| {
            let namespace = Namespace::parse(name).unwrap();
            Vec::from_iter(std::iter::from_fn(|| bridges.reserve(&namespace).ok()))
        };
        let busy = reserve_all("busy");
        assert_eq!(busy.len(), BRIDGES_PER_NAMESPACE);
        assert_eq!(
            reserve_all("other").len(),
            (BRIDGES_MAX - busy.len()) / 4 * 3
        );
        assert_eq!(bridges.metrics.rejected.get(), 2);
        assert!(bridges.all_closed().now_or_never().is_some());
    }
}
