//! The task of a guest's call: finds the owner, sends the call until it starts, and gives the reply to the guest.

use std::cell::Cell;
use std::future::{pending, poll_fn};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use orama_proto::durable_objects::{ObjectId, ObjectKey};
use orama_proto::limits::{DURABLE_OBJECT_NAME_MAX_BYTES, KIB};
use orama_proto::{NodeId, RequestId};
use tokio::sync::mpsc;

use super::order::Position;
use super::retry::{Miss, Retries};
use super::upload::{QUEUED_PARTS, Upload};
use super::{Calls, unknown_outcome};
use crate::durable_objects::classes::{Binding, ClassError};
use crate::durable_objects::instances::{
    CallerState, Chain, Depth, ObjectCall, Rejected, ReplyPart,
};
use crate::invoke::nested::CallFailure;
use crate::invoke::nested::reply::{Sender, send_chunk, send_failure, send_message};
use crate::runtime::RequestBody;
use crate::runtime::operations::{BufferReservation, Failed, Frames, Input};
use crate::socket_pairs::SocketOffer;

/// The memory of a call that has outlived its caller, besides its message.
const UNAWAITED_CALL_BYTES: usize = 8 * KIB;

type Body = Upload<Input, BufferReservation>;

/// What the guest has got of the reply.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Received {
    #[default]
    Nothing,
    Head,
    Socket,
}

pub(super) struct OutgoingCall {
    pub(super) calls: Arc<Calls>,
    pub(super) binding: Binding,
    pub(super) id: ObjectId,
    pub(super) name: Option<String>,
    pub(super) label: String,
    pub(super) request_id: RequestId,
    pub(super) depth: Depth,
    pub(super) chain: Chain,
    /// Limits the wait for the head of the reply.
    pub(super) timeout: Option<Duration>,
    /// Set for an upgrade.
    pub(super) offer: Option<SocketOffer>,
    pub(super) received: Cell<Received>,
    pub(super) instance: Option<u64>,
    pub(super) message: Bytes,
    pub(super) position: Position,
    /// The streamed body of the caller's own request.
    pub(super) callers_body: Option<Arc<RequestBody>>,
}

/// Tells an object of this node if its caller gives up.
struct Waiting<'a> {
    /// `None` once the call has ended.
    caller: Option<Arc<CallerState>>,
    frames: &'a Frames,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if let Some(caller) = self.caller.take().filter(|_| self.frames.is_given_up()) {
            caller.give_up();
        }
    }
}

impl OutgoingCall {
    pub(super) async fn run(self, frames: Frames, input: Option<Input>) -> Result<(), Failed> {
        let result = tokio::select! {
            biased;
            result = self.send(&frames, input.map(Upload::new)) => result,
            failure = self.overdue() => Err(failure),
            () = self.delivered_without_caller(&frames) => return Ok(()),
        };
        let Err(failure) = result else {
            if self.received.get() == Received::Socket {
                // The offer must last until the guest has taken the socket, and then closes the descriptor.
                frames.closed().await;
            }
            return Ok(());
        };
        self.calls.metrics.count_failure(&failure);
        if let Some((body, limit_mb)) = self.callers_body.as_ref().zip(failure.exceeded_memory) {
            body.exceeded_memory(limit_mb);
        }
        // This frees the message, and lets the next call go.
        drop(self);
        send_failure(frames, failure).await
    }

    /// Resolves when the caller has finished, and the call has reached the object's mailbox.
    async fn delivered_without_caller(&self, frames: &Frames) {
        frames.closed().await;
        // Limits the calls that pile up while an object is unavailable.
        let Ok(_memory) = frames.hold(UNAWAITED_CALL_BYTES) else {
            self.calls
                .metrics
                .count_failure(&CallFailure::overloaded("there is no memory for the call"));
            return;
        };
        // Only `send` moves the call, and the same task polls that first, so this needs no waker.
        poll_fn(|_| {
            if self.position.is_waiting() {
                Poll::Pending
            } else {
                Poll::Ready(())
            }
        })
        .await;
    }

    async fn overdue(&self) -> CallFailure {
        let Some(timeout) = self.timeout else {
            return pending().await;
        };
        tokio::time::sleep(timeout).await;
        if self.received.get() != Received::Nothing {
            return pending().await;
        }
        self.calls.metrics.timeouts.inc();
        CallFailure::retryable(format!(
            "the Durable Object did not reply within the function's timeout of {} seconds, possibly because of a deadlock between objects. The outcome of the call is unknown: it may have run",
            timeout.as_secs()
        ))
    }

    async fn send(&self, frames: &Frames, mut body: Option<Body>) -> Result<(), CallFailure> {
        let mut retries = Retries::new();
        loop {
            self.position.wait_for_turn().await;
            retries.check_deadline()?;
            let miss = match self
                .attempt(frames, body.as_mut(), retries.declined_by)
                .await
            {
                Ok(()) => return Ok(()),
                Err(Miss::Failed(failure)) => return Err(failure),
                Err(miss) => miss,
            };
            if body.as_ref().is_some_and(|body| !body.is_repeatable()) {
                return Err(CallFailure::retryable(
                    "the Durable Object has moved, and the request's body cannot be sent again. The call has not run",
                ));
            }
            self.position.wait_again();
            self.calls.metrics.retries.inc();
            retries.pause_after(miss).await?;
        }
    }

    async fn attempt(
        &self,
        frames: &Frames,
        body: Option<&mut Body>,
        declined_by: Option<NodeId>,
    ) -> Result<(), Miss> {
        let calls = &self.calls;
        let class = match calls.classes.resolve(&self.binding).await {
            Ok(class) => class,
            Err(ClassError::Unavailable) => return Err(Miss::Later),
            Err(error) => return Err(CallFailure::permanent(error.to_string()).into()),
        };
        let name = self.name.as_deref();
        let checked = class.ids.check(self.id, name);
        checked.map_err(|error| CallFailure::permanent(error.to_string()))?;
        let node = calls.route(&class.database, self.id, declined_by).await?;
        if !self.position.may_send_to(node) {
            return Err(Miss::Later);
        }

        let (parts, receiver) = body.is_some().then(|| mpsc::channel(QUEUED_PARTS)).unzip();
        let (reply, replies) = mpsc::channel(1);
        let call = ObjectCall {
            database: class.database.clone(),
            key: ObjectKey {
                class: class.id,
                id: self.id,
            },
            // As in workerd, an object does not see a longer name.
            name: name
                .filter(|name| name.len() <= DURABLE_OBJECT_NAME_MAX_BYTES)
                .map(str::to_owned),
            label: self.label.clone(),
            request_id: self.request_id.clone(),
            depth: self.depth,
            chain: self.chain.clone(),
            follows: self.position.follows(),
            instance: self.instance,
            message: self.message.clone(),
            body: receiver,
            reply,
            caller: Arc::default(),
        };
        let mut waiting = Waiting {
            caller: Some(Arc::clone(&call.caller)),
            frames,
        };
        let exchange = futures::future::try_join(
            self.deliver(node, call, frames),
            self.receive_reply(replies, frames),
        );
        let upload = async {
            let Some((body, parts)) = body.zip(parts) else {
                return pending().await;
            };
            let Err(error) = body.send(parts, |bytes| frames.hold(bytes).ok()).await;
            CallFailure::permanent(error.to_string())
        };
        let result = tokio::select! {
            biased;
            result = exchange => result,
            failure = upload => Err(Rejected::Failed(failure)),
        };
        waiting.caller = None;
        match result {
            Ok(((), ())) => Ok(()),
            Err(Rejected::NotOwner) => Err(Miss::Declined(node)),
            Err(Rejected::UnknownClass) => {
                // The next attempt finds that the class is gone, or that the owner was behind.
                calls.classes.forget(&self.binding);
                Err(Miss::Later)
            }
            Err(Rejected::Failed(failure)) => Err(Miss::Failed(failure)),
        }
    }

    async fn deliver(
        &self,
        node: NodeId,
        call: ObjectCall,
        frames: &Frames,
    ) -> Result<(), Rejected> {
        // A reply channel that closed before a rejection is returned would look like an unknown outcome.
        let _reply = call.reply.clone();
        if let Some(remote) = self.calls.remote_for(node) {
            self.calls.metrics.remote.inc();
            let call = remote.call(node, call, self.offer.is_some(), &self.position, frames);
            // Boxed, so that the future of a local call stays small.
            return Box::pin(call).await;
        }
        self.calls.metrics.local.inc();
        let generation = self.calls.instances.deliver(call).await?;
        self.position.delivered_to(node, generation);
        Ok(())
    }

    async fn receive_reply(
        &self,
        mut replies: mpsc::Receiver<ReplyPart>,
        frames: &Frames,
    ) -> Result<(), Rejected> {
        let no_memory = |Failed(message)| CallFailure::permanent(message);
        while let Some(part) = replies.recv().await {
            match part {
                ReplyPart::Head {
                    instance,
                    was_reset,
                    message,
                    has_body,
                    socket,
                } => {
                    self.position.leave();
                    self.received.set(Received::Head);
                    if let Some((offer, socket)) = self.offer.as_ref().zip(socket) {
                        offer.put(socket);
                        self.received.set(Received::Socket);
                    }
                    let sender = Sender {
                        instance,
                        was_reset,
                    };
                    send_message(frames, sender, message)
                        .await
                        .map_err(no_memory)?;
                    if !has_body {
                        return Ok(());
                    }
                }
                ReplyPart::Data(bytes) => send_chunk(frames, bytes).await.map_err(no_memory)?,
                ReplyPart::End => return Ok(()),
                ReplyPart::NotStarted => return Err(Rejected::NotOwner),
                ReplyPart::Failed(failure) => return Err(failure.into()),
            }
        }
        Err(unknown_outcome().into())
    }
}
