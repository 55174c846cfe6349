//! Serves the calls that other nodes send to this node's objects.

use std::sync::Arc;
use std::time::Duration;

use orama_cluster::mesh::channel::{Stream, StreamError, StreamReceiver, StreamSender};
use orama_proto::durable_objects::ObjectKey;
use orama_proto::sql::DatabaseId;
use tokio::sync::mpsc;

use super::remote::StreamSlots;
use super::upload::QUEUED_PARTS;
use super::wire::{Action, CallHead, Request, Response, decode, encode};
use crate::durable_objects::instances::{BodyPart, CallFailure, Instances, ObjectCall, ReplyPart};
use crate::invoke::BodyMemory;

/// How long a receipt that nobody waits for yet is held back. Its batch would delay a quick reply by a round trip.
const RECEIPT_DELAY: Duration = Duration::from_millis(5);

pub(super) struct Incoming {
    pub(super) instances: Instances,
    pub(super) bodies: Arc<BodyMemory>,
    pub(super) slots: Arc<StreamSlots>,
}

impl Incoming {
    pub(super) async fn serve(self: Arc<Self>, mut stream: Stream) {
        // After an error the caller has left, so there is nobody to tell.
        let _ = self.serve_request(&mut stream).await;
    }

    async fn serve_request(&self, stream: &mut Stream) -> Result<(), StreamError> {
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
        match action {
            Action::Call(head) => self.serve_call(stream, database, key, head).await,
            Action::Delete => {
                let response = match self.instances.delete(&database, key).await {
                    Ok(had_storage) => Response::Deleted { had_storage },
                    Err(rejected) => rejected.into(),
                };
                respond(&mut stream.sender, response).await
            }
        }
    }

    async fn serve_call(
        &self,
        Stream { sender, receiver }: &mut Stream,
        database: DatabaseId,
        key: ObjectKey,
        head: CallHead,
    ) -> Result<(), StreamError> {
        let size = receiver.next_size().await?;
        let bodies = self.bodies.for_namespace(&database.namespace);
        let Ok(share) = bodies.take(size).await else {
            let failure =
                CallFailure::overloaded("its node has no memory for the call's arguments");
            return respond(sender, Response::Failed(failure)).await;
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
            instance: head.instance,
            message,
            body,
            reply,
        };
        if let Err(rejected) = self.instances.deliver(call).await {
            return respond(sender, rejected.into()).await;
        }
        // The mailbox accounts for the message from now on.
        drop(share);
        let body = async {
            if let Some(parts) = parts {
                receive_body(receiver, parts).await;
            }
            std::future::pending().await
        };
        tokio::select! {
            result = send_reply(sender, replies, head.has_successor) => result,
            never = body => never,
        }
    }
}

async fn respond(sender: &mut StreamSender, response: Response) -> Result<(), StreamError> {
    sender.send(encode(&response)).await
}

/// Passes the body on until it ends, breaks or is no longer read.
async fn receive_body(receiver: &mut StreamReceiver, parts: mpsc::Sender<BodyPart>) {
    while let Ok(permit) = parts.reserve().await
        && let Ok(bytes) = receiver.receive().await
    {
        if bytes.is_empty() {
            permit.send(BodyPart::End);
            return;
        }
        permit.send(BodyPart::Data(bytes));
    }
}

/// Passes the reply on until it ends or the caller leaves.
async fn send_reply(
    sender: &mut StreamSender,
    mut replies: mpsc::Receiver<ReplyPart>,
    has_successor: bool,
) -> Result<(), StreamError> {
    if has_successor {
        respond(sender, Response::Delivered).await?;
    }
    let mut owes_receipt = !has_successor;
    loop {
        let part = tokio::select! {
            biased;
            part = replies.recv() => part,
            () = sender.closed() => return Ok(()),
            () = tokio::time::sleep(RECEIPT_DELAY), if owes_receipt => {
                owes_receipt = false;
                respond(sender, Response::Delivered).await?;
                continue;
            }
        };
        owes_receipt = false;
        match part {
            Some(ReplyPart::Head {
                instance,
                was_reset,
                message,
                has_body,
            }) => {
                let head = Response::Head {
                    instance,
                    was_reset,
                    has_body,
                };
                sender.send_all(vec![encode(&head), message]).await?;
                if !has_body {
                    return Ok(());
                }
            }
            Some(ReplyPart::Data(bytes)) => {
                let messages = vec![encode(&Response::Data), bytes];
                sender.send_all(messages).await?;
            }
            Some(ReplyPart::End) => return respond(sender, Response::End).await,
            Some(ReplyPart::NotStarted) => return respond(sender, Response::NotOwner).await,
            Some(ReplyPart::Failed(failure)) => {
                return respond(sender, Response::Failed(failure)).await;
            }
            // The caller takes a stream without a final part as an unknown outcome.
            None => return Ok(()),
        }
    }
}
