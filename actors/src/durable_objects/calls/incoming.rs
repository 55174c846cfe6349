//! Serves the calls that other nodes send to this node's objects.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use orama_cluster::mesh::channel::{Stream, StreamError, StreamReceiver, StreamSender};
use orama_proto::durable_objects::ObjectKey;
use orama_proto::sql::DatabaseId;
use tokio::sync::mpsc;

use super::bridge::{Bridge, Bridges, Side};
use super::remote::StreamSlots;
use super::upload::QUEUED_PARTS;
use super::wire::{Action, CallHead, Request, Response, decode, encode};
use crate::durable_objects::instances::{
    BodyPart, Generation, Instances, Maintenance, ObjectCall, ReplyPart,
};
use crate::invoke::BodyMemory;
use crate::invoke::nested::CallFailure;
use crate::runtime::SocketEnd;

/// How long a receipt that nobody waits for yet is held back. Its batch would delay a quick reply by a round trip.
const RECEIPT_DELAY: Duration = Duration::from_millis(5);

pub(super) struct Incoming {
    pub(super) instances: Instances,
    pub(super) bodies: Arc<BodyMemory>,
    pub(super) slots: Arc<StreamSlots>,
    pub(super) bridges: Arc<Bridges>,
}

impl Incoming {
    pub(super) async fn serve(self: Arc<Self>, stream: Stream) {
        // After an error the caller has left, so there is nobody to tell.
        let _ = self.serve_request(stream).await;
    }

    async fn serve_request(&self, mut stream: Stream) -> Result<(), StreamError> {
        let Ok(request) = decode::<Request>(&stream.receiver.receive().await?) else {
            let failure = CallFailure::retryable("the Durable Object's node runs an older release");
            return respond(&mut stream.sender, Response::Failed(failure)).await;
        };
        let Request {
            database,
            key,
            action,
        } = request;
        let _slot = match self.slots.take(&database.namespace) {
            Ok(slot) => slot,
            Err(failure) => return respond(&mut stream.sender, Response::Failed(failure)).await,
        };
        let change = match action {
            Action::Call(head) => {
                let bridge = match self.prepare_bridge(&stream, &database, &head) {
                    Ok(bridge) => bridge,
                    Err(failure) => {
                        return respond(&mut stream.sender, Response::Failed(failure)).await;
                    }
                };
                let socket = self.serve_call(&mut stream, database, key, *head).await?;
                if let Some((bridge, socket)) = bridge.zip(socket) {
                    bridge.start(stream, socket, Side::Object);
                }
                return Ok(());
            }
            Action::Delete => Maintenance::Delete,
            Action::Import(content) => Maintenance::Import(content),
            Action::RetryAlarm => Maintenance::RetryAlarm,
        };
        let response = match Box::pin(self.instances.maintain(&database, key, change)).await {
            Ok(had_storage) => Response::Maintained { had_storage },
            Err(rejected) => rejected.into(),
        };
        respond(&mut stream.sender, response).await
    }

    fn prepare_bridge(
        &self,
        stream: &Stream,
        database: &DatabaseId,
        head: &CallHead,
    ) -> Result<Option<Bridge>, CallFailure> {
        if !head.is_upgrade {
            return Ok(None);
        }
        stream.receiver.mark_long_lived();
        self.bridges.reserve(&database.namespace).map(Some)
    }

    /// Returns the WebSocket of the reply, if the caller expects it on this stream.
    async fn serve_call(
        &self,
        Stream { sender, receiver }: &mut Stream,
        database: DatabaseId,
        key: ObjectKey,
        head: CallHead,
    ) -> Result<Option<SocketEnd>, StreamError> {
        let size = receiver.next_size().await?;
        let bodies = self.bodies.for_namespace(&database.namespace);
        let Ok(share) = bodies.take(size).await else {
            let failure =
                CallFailure::overloaded("its node has no memory for the call's arguments");
            respond(sender, Response::Failed(failure)).await?;
            return Ok(None);
        };
        let message = receiver.receive().await?;
        let (parts, body) = head.has_body.then(|| mpsc::channel(QUEUED_PARTS)).unzip();
        let (reply, replies) = mpsc::channel(1);
        let call = ObjectCall {
            database,
            key,
            name: head.name,
            label: head.label,
            request_id: head.request_id.with_parent(head.parent),
            depth: head.depth,
            chain: head.chain,
            follows: head.follows,
            instance: head.instance,
            message,
            body,
            reply,
            caller: Arc::default(),
        };
        let caller = Arc::clone(&call.caller);
        let generation = match self.instances.deliver(call).await {
            Ok(generation) => generation,
            Err(rejected) => {
                respond(sender, rejected.into()).await?;
                return Ok(None);
            }
        };
        // The mailbox accounts for the message from now on.
        drop(share);
        if head.has_successor {
            respond(sender, Response::Delivered(generation)).await?;
        }
        let receipt = (!head.has_successor).then_some(generation);
        let mut has_body_ended = parts.is_none();
        let body = async {
            if let Some(parts) = parts {
                has_body_ended = receive_body(receiver, parts).await;
            }
            std::future::pending().await
        };
        let result = tokio::select! {
            result = send_reply(sender, replies, receipt, head.is_upgrade) => result,
            never = body => never,
        };
        let has_left = !head.is_upgrade && sender.closed().now_or_never().is_some();
        // Anything but the end of the stream: the caller has said so, or its node is lost.
        if has_left
            && has_body_ended
            && receiver.receive().now_or_never() != Some(Err(StreamError::Closed))
        {
            caller.give_up();
        }
        result
    }
}

async fn respond(sender: &mut StreamSender, response: Response) -> Result<(), StreamError> {
    sender.send(encode(&response)).await
}

/// Passes the body on until it ends, breaks or is no longer read. Returns whether it has ended.
async fn receive_body(receiver: &mut StreamReceiver, parts: mpsc::Sender<BodyPart>) -> bool {
    while let Ok(permit) = parts.reserve().await
        && let Ok(bytes) = receiver.receive().await
    {
        if bytes.is_empty() {
            permit.send(BodyPart::End);
            return true;
        }
        permit.send(BodyPart::Data(bytes));
    }
    false
}

/// Passes the reply on until it ends or the caller leaves. `receipt` is sent unless the reply is quick.
async fn send_reply(
    sender: &mut StreamSender,
    mut replies: mpsc::Receiver<ReplyPart>,
    mut receipt: Option<Generation>,
    is_upgrade: bool,
) -> Result<Option<SocketEnd>, StreamError> {
    let last = loop {
        let part = tokio::select! {
            biased;
            part = replies.recv() => part,
            () = sender.closed() => return Ok(None),
            () = tokio::time::sleep(RECEIPT_DELAY), if receipt.is_some() => {
                if let Some(generation) = receipt.take() {
                    respond(sender, Response::Delivered(generation)).await?;
                }
                continue;
            }
        };
        receipt = None;
        match part {
            Some(ReplyPart::Head {
                instance,
                was_reset,
                message,
                has_body,
                socket,
            }) => {
                let socket = socket.filter(|_| is_upgrade);
                let head = Response::Head {
                    instance,
                    was_reset,
                    has_body,
                    has_socket: socket.is_some(),
                };
                sender.send_all(vec![encode(&head), message]).await?;
                if !has_body {
                    return Ok(socket);
                }
            }
            Some(ReplyPart::Data(bytes)) => {
                let messages = vec![encode(&Response::Data), bytes];
                sender.send_all(messages).await?;
            }
            Some(ReplyPart::End) => break Response::End,
            Some(ReplyPart::NotStarted) => break Response::NotOwner,
            Some(ReplyPart::Failed(failure)) => match failure.exceeded_memory {
                Some(limit_mb) => break Response::OutOfMemory(failure, limit_mb),
                None => break Response::Failed(failure),
            },
            // The caller takes a stream without a final part as an unknown outcome.
            None => return Ok(None),
        }
    };
    respond(sender, last).await?;
    Ok(None)
}
