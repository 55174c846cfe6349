//! The operations of an instance: its doorbell, and the streamed bodies of requests and replies.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use orama_proto::limits::DURABLE_STREAMS_MAX;
use tokio::sync::{mpsc, oneshot};

use super::event::Origin;
use super::instance::Instance;
use super::replies::{NotRunning, Outgoing, Output};
use super::{BodyPart, ReplyPart};
use crate::invoke::nested::CallFailure;
use crate::runtime::frames::{CALLERS_LEFT, CHUNK, DOORBELL};
use crate::runtime::guest::Guest;
use crate::runtime::operations::{self, Failed, Input};

/// The pause before the doorbell rings again, if the guest's other operations have taken all its buffers.
const RING_RETRY_DELAY: Duration = Duration::from_millis(10);

impl Instance {
    pub(super) fn start_doorbell(self: &Arc<Self>, guest: &mut Guest) -> u32 {
        let object = Arc::clone(&self.object);
        let callers = Arc::clone(&object.mailbox.lock().callers);
        let instance = Arc::downgrade(self);
        // Other guests read these frames only between events.
        let is_script = self.is_script;
        operations::start_ungated(guest, |frames| async move {
            let mut departed = Bytes::new();
            loop {
                let kind = if departed.is_empty() {
                    DOORBELL
                } else {
                    CALLERS_LEFT
                };
                while frames.send(kind, departed.clone()).await.is_err() {
                    tokio::time::sleep(RING_RETRY_DELAY).await;
                }
                departed = tokio::select! {
                    () = object.doorbell.notified() => Bytes::new(),
                    () = callers.departure.notified(), if is_script => {
                        instance.upgrade().map(|it| it.take_departed()).unwrap_or_default()
                    }
                };
            }
        })
    }

    /// The numbers of the running events whose callers have given up since the last call.
    fn take_departed(&self) -> Bytes {
        let mut numbers = Vec::new();
        for (number, event) in &mut self.events.lock().running {
            if let Origin::Call { caller, .. } = &mut event.origin
                && caller.take_if(|it| it.has_given_up()).is_some()
            {
                numbers.extend(number.to_le_bytes());
            }
        }
        numbers.into()
    }

    pub(super) fn start_request_body(&self, guest: &mut Guest, number: u32) -> u32 {
        let mut events = self.events.lock();
        let body = match events
            .running
            .get_mut(&number)
            .map(|event| &mut event.origin)
        {
            Some(Origin::Call { body, .. }) => body.take(),
            _ => None,
        };
        drop(events);
        let Some(mut body) = body else {
            let message = "the request's body was read already, or its event has ended";
            return operations::fail(guest, message.to_owned());
        };
        operations::start_ungated(guest, |frames| async move {
            loop {
                match body.recv().await {
                    Some(BodyPart::Data(chunk)) => frames.send(CHUNK, chunk).await?,
                    Some(BodyPart::End) => return Ok(()),
                    None => return Err(Failed("the request's body was aborted".to_owned())),
                }
            }
        })
    }

    /// Replies with `message`, and then with the input of the operation.
    pub(super) fn start_reply(
        self: &Arc<Self>,
        guest: &mut Guest,
        number: u32,
        message: Bytes,
    ) -> Result<u32, NotRunning> {
        let reply = self.begin_stream(guest, number, message.len())?;
        if self.events.lock().streams > DURABLE_STREAMS_MAX {
            let failure = CallFailure::overloaded(&format!(
                "it has {DURABLE_STREAMS_MAX} open streams, the limit"
            ));
            self.end_stream(number, 0, Some(failure));
            return Ok(0);
        }
        let (sent, head_sent) = oneshot::channel();
        let descriptor = operations::start_with_input(guest, Bytes::new(), None, |_, input| {
            let stream = ReplyStream {
                instance: Arc::downgrade(self),
                number,
                reply: reply.clone(),
                bytes_sent: 0,
                is_complete: false,
            };
            stream.send(head_sent, input)
        });
        if descriptor == 0 {
            let failure = CallFailure::overloaded("it has too many open streams and requests");
            self.end_stream(number, 0, Some(failure));
        } else {
            let head = Output::Head {
                reply,
                message,
                sent,
            };
            self.events.lock().send(self.gated(head));
        }
        Ok(descriptor)
    }

    fn begin_stream(
        &self,
        guest: &mut Guest,
        number: u32,
        head_size: usize,
    ) -> Result<mpsc::Sender<ReplyPart>, NotRunning> {
        let mut events = self.events.lock();
        let event = events.running.get_mut(&number).ok_or(NotRunning(number))?;
        match &mut event.origin {
            Origin::Call {
                reply,
                is_streaming,
                ..
            } if !*is_streaming => {
                *is_streaming = true;
                guest.end_event();
                event.record.take_from(guest);
                event.record.output_size = head_size as u64;
                let reply = reply.clone();
                if events.is_at_limit() {
                    self.object.doorbell.notify_one();
                }
                events.streams += 1;
                Ok(reply)
            }
            _ => Err(NotRunning(number)),
        }
    }

    fn end_stream(&self, number: u32, bytes_sent: u64, failure: Option<CallFailure>) {
        let mut events = self.events.lock();
        // An instance that has stopped has taken its events.
        let Some(mut event) = events.running.remove(&number) else {
            return;
        };
        events.streams -= 1;
        event.record.output_size += bytes_sent;
        // A complete body has passed the gate already, but an error is an output too.
        let ticket = failure.is_some().then(|| self.state.ticket());
        let output = Output::EndOfStream { event, failure };
        events.send(Outgoing { ticket, output });
        self.park_if_idle(&mut events);
    }
}

/// The body of a reply. Dropping it ends its event.
struct ReplyStream {
    /// Weak, because an instance holds up the handover of its shard.
    instance: Weak<Instance>,
    number: u32,
    reply: mpsc::Sender<ReplyPart>,
    bytes_sent: u64,
    /// Whether the caller got the whole body, or has left.
    is_complete: bool,
}

impl ReplyStream {
    async fn send(
        mut self,
        head_sent: oneshot::Receiver<()>,
        mut input: Input,
    ) -> Result<(), Failed> {
        let was_reset = |_| Failed("the Durable Object was reset".to_owned());
        head_sent.await.map_err(was_reset)?;
        while !self.is_complete {
            // The input counts a chunk's memory until the next one is asked for.
            drop(self.reply.reserve().await);
            let chunk = tokio::select! {
                chunk = input.next() => chunk.transpose()?,
                () = self.reply.closed() => None,
            };
            let is_last = chunk.is_none();
            self.bytes_sent += chunk.as_ref().map_or(0, |chunk| chunk.len() as u64);
            let part = chunk.map_or(ReplyPart::End, ReplyPart::Data);
            let has_left = self.reply.send(part).await.is_err();
            self.is_complete = is_last || has_left;
        }
        Ok(())
    }
}

impl Drop for ReplyStream {
    fn drop(&mut self) {
        if let Some(instance) = self.instance.upgrade() {
            let aborted = || CallFailure::permanent("the Durable Object aborted its response");
            let failure = (!self.is_complete).then(aborted);
            instance.end_stream(self.number, self.bytes_sent, failure);
        }
    }
}
