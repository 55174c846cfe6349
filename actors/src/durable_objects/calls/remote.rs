//! Sends calls to the objects of other nodes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use orama_cluster::Cluster;
use orama_cluster::mesh::channel::{
    Channel, STREAMS_MAX, Stream, StreamError, StreamReceiver, StreamSender,
};
use orama_proto::durable_objects::ObjectKey;
use orama_proto::sql::DatabaseId;
use orama_proto::{Namespace, NodeId};
use prometheus::Registry;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::bridge::{Bridges, Side};
use super::incoming::Incoming;
use super::order::Position;
use super::wire::{Action, CallHead, Request, Response, decode, encode};
use crate::durable_objects::instances::{
    BodyPart, Instances, Maintenance, ObjectCall, Rejected, ReplyPart,
};
use crate::invoke::BodyMemory;
use crate::invoke::nested::CallFailure;
use crate::runtime::operations::{Failed, Frames};
use crate::runtime::{SocketEnd, socket_pair};
use crate::tenant_limit::{Permit, TenantLimit};

/// The streams that bridges leave to calls.
const CALLS_MAX: usize = STREAMS_MAX / 4;
/// A call can start once its request and the guest's message have arrived.
const CALL_MESSAGES: u64 = 2;
/// How long a node that stops waits for its sockets' Close frames, and then for the channel to deliver them.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Limits each namespace's calls between this node and others, in both directions.
pub(super) struct StreamSlots(Arc<TenantLimit>);

impl StreamSlots {
    pub(super) fn take(&self, namespace: &Namespace) -> Result<Permit, CallFailure> {
        let slot = self.0.try_acquire(namespace);
        slot.map_err(|full| {
            CallFailure::overloaded(&format!("{full} has too many calls between nodes"))
        })
    }
}

/// Why an exchange with the owner ended without a result.
#[derive(Debug, thiserror::Error)]
enum Interrupted {
    #[error(transparent)]
    Stream(#[from] StreamError),
    #[error(transparent)]
    Rejected(#[from] Rejected),
    #[error("the owner's response is not understood")]
    Unexpected,
}

impl Interrupted {
    /// The owner acts only once it has the first `request_messages` messages.
    fn into_rejected(self, request_messages: u64) -> Rejected {
        match self {
            Self::Rejected(rejected) => rejected,
            Self::Stream(StreamError::Broken { maybe_delivered })
                if maybe_delivered < request_messages =>
            {
                Rejected::NotOwner
            }
            Self::Stream(StreamError::TooManyStreams) => {
                CallFailure::overloaded("there are too many calls between nodes").into()
            }
            Self::Stream(_) | Self::Unexpected => super::unknown_outcome().into(),
        }
    }
}

/// Tells the owner if the caller gives up.
struct Waiting<'a> {
    sender: &'a mut StreamSender,
    frames: &'a Frames,
    /// False if the owner would take the message for a part of a body or a socket, and once the call has ended.
    may_tell: bool,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if self.may_tell
            && self.frames.is_given_up()
            && self.sender.send(Bytes::new()).now_or_never() == Some(Ok(()))
        {
            self.sender.send_on_drop();
        }
    }
}

pub(super) struct Remote {
    channel: Channel,
    slots: Arc<StreamSlots>,
    bridges: Arc<Bridges>,
}

impl Remote {
    /// Also serves the calls of other nodes. `None` if the node has no mesh.
    pub(super) fn start(
        cluster: &Cluster,
        instances: Instances,
        bodies: Arc<BodyMemory>,
        registry: &Registry,
    ) -> Result<Option<Self>, prometheus::Error> {
        let Some(mesh) = cluster.mesh() else {
            return Ok(None);
        };
        let slots = Arc::new(StreamSlots(TenantLimit::register(
            "object_calls",
            CALLS_MAX,
            CALLS_MAX / 2,
            registry,
        )?));
        let bridges = Arc::new(Bridges::new(Arc::clone(&bodies), registry)?);
        let incoming = Arc::new(Incoming {
            instances,
            bodies,
            slots: Arc::clone(&slots),
            bridges: Arc::clone(&bridges),
        });
        let meta = cluster.meta().clone();
        let accept = move |stream| {
            tokio::spawn(Arc::clone(&incoming).serve(stream));
        };
        let channel = Channel::start(mesh, move || meta.topology(), accept, registry)?;
        Ok(Some(Self {
            channel,
            slots,
            bridges,
        }))
    }

    /// After a timeout, the other node closes the remaining sockets when their streams break.
    pub(super) async fn flush(&self) {
        let _ = timeout(FLUSH_TIMEOUT, self.bridges.all_closed()).await;
        let _ = timeout(FLUSH_TIMEOUT, self.channel.flush()).await;
    }

    /// Like [`Instances::deliver`] on another node, but it returns only when the reply has ended, and updates
    /// `position` before. A node that certainly did not get the call counts as [`Rejected::NotOwner`].
    pub(super) async fn call(
        &self,
        node: NodeId,
        call: ObjectCall,
        is_upgrade: bool,
        position: &Position,
        frames: &Frames,
    ) -> Result<(), Rejected> {
        let namespace = call.database.namespace.clone();
        let _slot = self.slots.take(&namespace)?;
        let bridge = is_upgrade
            .then(|| self.bridges.reserve(&namespace))
            .transpose()?;
        let head = CallHead {
            name: call.name,
            label: call.label,
            parent: call.request_id.parent(),
            request_id: call.request_id,
            depth: call.depth,
            chain: call.chain,
            follows: call.follows,
            instance: call.instance,
            has_body: call.body.is_some(),
            is_upgrade,
            has_successor: position.has_successor(),
        };
        let request = Request {
            database: call.database,
            key: call.key,
            action: Action::Call(Box::new(head)),
        };
        let opened = self
            .channel
            .open(node, vec![encode(&request), call.message]);
        let Stream {
            mut sender,
            mut receiver,
        } = opened.map_err(|error| Interrupted::Stream(error).into_rejected(CALL_MESSAGES))?;
        sender.cancel_on_drop();
        if is_upgrade {
            receiver.mark_long_lived();
        }
        let parts = call.body;
        let mut waiting = Waiting {
            sender: &mut sender,
            frames,
            may_tell: parts.is_none() && !is_upgrade,
        };
        let body = async {
            if let Some(parts) = parts {
                waiting.may_tell = send_body(waiting.sender, parts).await;
            }
            std::future::pending().await
        };
        let reply = receive_reply(
            &namespace,
            &mut receiver,
            &call.reply,
            frames,
            node,
            position,
        );
        let result = tokio::select! {
            result = reply => result,
            never = body => never,
        };
        waiting.may_tell = false;
        drop(waiting);
        let socket = result.map_err(|interrupted| interrupted.into_rejected(CALL_MESSAGES))?;
        if let Some((bridge, socket)) = bridge.zip(socket) {
            bridge.start(Stream { sender, receiver }, socket, Side::Client);
        }
        Ok(())
    }

    /// [`Instances::maintain`] on another node.
    pub(super) async fn maintain(
        &self,
        node: NodeId,
        database: &DatabaseId,
        key: ObjectKey,
        change: Maintenance,
    ) -> Result<bool, Rejected> {
        let request = Request {
            database: database.clone(),
            key,
            action: change.into(),
        };
        let exchange = async {
            let mut stream = self.channel.open(node, vec![encode(&request)])?;
            match receive_response(&mut stream.receiver).await? {
                Response::Maintained { had_storage } => Ok(had_storage),
                Response::Failed(failure) => Err(Rejected::Failed(failure).into()),
                _ => Err(Interrupted::Unexpected),
            }
        };
        let result: Result<bool, Interrupted> = exchange.await;
        result.map_err(|interrupted| interrupted.into_rejected(1))
    }
}

/// The next response, unless it is a rejection.
async fn receive_response(receiver: &mut StreamReceiver) -> Result<Response, Interrupted> {
    match decode(&receiver.receive().await?) {
        Ok(Response::NotOwner) => Err(Rejected::NotOwner.into()),
        Ok(Response::UnknownClass) => Err(Rejected::UnknownClass.into()),
        Ok(response) => Ok(response),
        Err(_) => Err(Interrupted::Unexpected),
    }
}

/// Returns whether the body has ended. It stops at an error, which the reader of the reply sees too.
async fn send_body(sender: &mut StreamSender, mut parts: mpsc::Receiver<BodyPart>) -> bool {
    while let Some(part) = parts.recv().await {
        let BodyPart::Data(bytes) = part else {
            return sender.send(Bytes::new()).await.is_ok();
        };
        if sender.send(bytes).await.is_err() {
            break;
        }
    }
    false
}

/// If the reply has a WebSocket, this passes on one end of a new pair, and returns the other.
async fn receive_reply(
    namespace: &Namespace,
    receiver: &mut StreamReceiver,
    reply: &mpsc::Sender<ReplyPart>,
    frames: &Frames,
    node: NodeId,
    position: &Position,
) -> Result<Option<SocketEnd>, Interrupted> {
    let mut bridged = None;
    loop {
        let (part, is_final) = match receive_response(receiver).await? {
            Response::Delivered(generation) => {
                position.delivered_to(node, generation);
                continue;
            }
            Response::Head {
                instance,
                was_reset,
                has_body,
                has_socket,
            } => {
                // The next call need not wait until a large message has arrived.
                position.leave();
                let memory = frames
                    .hold(receiver.next_size().await?)
                    .map_err(|Failed(message)| Rejected::Failed(CallFailure::permanent(message)))?;
                let message = memory.attach(receiver.receive().await?);
                let ends = has_socket.then(|| socket_pair(namespace.as_str()));
                let (socket, other_end) = ends.unzip();
                bridged = other_end;
                let head = ReplyPart::Head {
                    instance,
                    was_reset,
                    message,
                    has_body,
                    socket,
                };
                (head, !has_body)
            }
            Response::Data => (ReplyPart::Data(receiver.receive().await?), false),
            Response::End => (ReplyPart::End, true),
            // It must not overtake the parts that the guest has yet to get.
            Response::Failed(failure) => (ReplyPart::Failed(failure), true),
            Response::OutOfMemory(mut failure, limit_mb) => {
                failure.exceeded_memory = Some(limit_mb);
                (ReplyPart::Failed(failure), true)
            }
            Response::NotOwner | Response::UnknownClass | Response::Maintained { .. } => {
                return Err(Interrupted::Unexpected);
            }
        };
        if reply.send(part).await.is_err() || is_final {
            return Ok(bridged);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_request_that_certainly_did_not_arrive_whole_is_sent_again() {
        let outcome = |error| Interrupted::Stream(error).into_rejected(CALL_MESSAGES);
        let broken = |maybe_delivered| outcome(StreamError::Broken { maybe_delivered });
        let unknown = Rejected::Failed(super::super::unknown_outcome());
        assert_eq!(broken(0), Rejected::NotOwner);
        assert_eq!(broken(1), Rejected::NotOwner);
        assert_eq!(broken(2), unknown);
        assert_eq!(outcome(StreamError::Closed), unknown);
    }

    #[test]
    fn namespace_has_a_limited_number_of_streams() {
        let slots = StreamSlots(TenantLimit::new(4, 1));
        let [busy, other] = ["busy", "other"].map(|name| Namespace::parse(name).unwrap());
        let _slot = slots.take(&busy).unwrap();
        assert!(slots.take(&busy).is_err_and(|it| it.overloaded));
        assert!(slots.take(&other).is_ok());
    }
}
