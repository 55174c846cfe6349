//! Sends the replies of an instance through its output gate, in the order of their tickets.

use std::future::ready;
use std::time::Instant;

use bytes::Bytes;
use futures::{StreamExt, stream};
use orama_proto::invocation::InvocationStatus;
use orama_proto::limits::DURABLE_RUNNING_EVENTS_MAX;
use tokio::sync::{mpsc, oneshot};

use super::ReplyPart;
use super::event::{self, Event, Origin};
use super::instance::Instance;
use super::lifetime::StopReason;
use super::mailbox::AlarmJob;
use super::metrics::{EventKind, EventResult};
use crate::durable_objects::state::RunResult;
use crate::invoke::nested::CallFailure;
use crate::runtime::SocketEnd;
use crate::runtime::gate::{self, Ticket};
use crate::runtime::guest::Guest;

const HANDLER_THREW: &str = "the handler threw an exception";

/// The guest has named an event that cannot take this reply.
#[derive(Debug, thiserror::Error)]
#[error("event {0} is not waiting for this reply")]
pub(super) struct NotRunning(pub(super) u32);

pub(super) struct Outgoing {
    /// `None` if the output only has to follow the earlier ones.
    pub(super) ticket: Option<Ticket>,
    pub(super) output: Output,
}

pub(super) enum Output {
    Reply {
        event: Event,
        message: Bytes,
        has_thrown: bool,
        /// If the reply is withheld or its caller has left, dropping this closes the socket.
        socket: Option<SocketEnd>,
    },
    /// The start of a streamed reply. Its event keeps running.
    Head {
        reply: mpsc::Sender<ReplyPart>,
        message: Bytes,
        sent: oneshot::Sender<()>,
    },
    EndOfStream {
        event: Event,
        failure: Option<CallFailure>,
    },
    AlarmNotDue(AlarmJob),
}

impl Instance {
    /// Ends an event. Its caller gets `message` once the writes so far are committed.
    pub(super) fn reply(
        &self,
        guest: &mut Guest,
        number: u32,
        result: RunResult,
        message: Bytes,
        socket: Option<SocketEnd>,
    ) -> Result<(), NotRunning> {
        let mut events = self.events.lock();
        if events.running.get(&number).is_some_and(Event::is_streaming) {
            return Err(NotRunning(number));
        }
        let mut event = events.running.remove(&number).ok_or(NotRunning(number))?;
        guest.end_event();
        event.record.take_from(guest);
        event.record.output_size = message.len() as u64;
        match &mut event.origin {
            Origin::Call { body, .. } => *body = None,
            Origin::Alarm { run, .. } => {
                self.state.end_alarm(*run, result);
                events.ended_alarm = Some(*run);
                events.lifetime.alarm_started = None;
            }
            Origin::Socket(run) => self.end_socket_event(guest, run),
        }
        events.send(self.gated(Output::Reply {
            event,
            message,
            has_thrown: result != RunResult::Succeeded,
            socket,
        }));
        Ok(())
    }

    /// Sends outputs until the guest has stopped and none is left.
    pub(super) async fn send_outputs(&self, mut outbox: mpsc::UnboundedReceiver<Outgoing>) {
        let pass_gate = |Outgoing { ticket, output }: Outgoing| async move {
            (gate::released(ticket).await.is_ok(), output)
        };
        stream::poll_fn(|cx| outbox.poll_recv(cx))
            .map(pass_gate)
            .buffered(DURABLE_RUNNING_EVENTS_MAX)
            .for_each(|(is_confirmed, output)| {
                if is_confirmed {
                    self.release(output);
                } else {
                    self.withhold(output);
                }
                ready(())
            })
            .await;
    }

    fn release(&self, output: Output) {
        match output {
            Output::Reply {
                event,
                message,
                has_thrown,
                socket,
            } => {
                let error = has_thrown.then(|| HANDLER_THREW.to_owned());
                let head = event::head(self.id, message, false, socket);
                self.end_event(event, Some(head), error);
            }
            Output::Head {
                reply,
                message,
                sent,
            } => {
                // The first part always has room. If the caller has left, the stream notices.
                let _ = reply.try_send(event::head(self.id, message, true, None));
                let _ = sent.send(());
            }
            Output::EndOfStream { event, failure } => {
                let error = failure.as_ref().map(ToString::to_string);
                self.end_event(event, failure.map(ReplyPart::Failed), error);
            }
            Output::AlarmNotDue(job) => job.finish(),
        }
    }

    /// Keeps the event for the error that the end of the instance sends.
    fn withhold(&self, output: Output) {
        let mut events = self.events.lock();
        if let Output::Reply { event, .. } | Output::EndOfStream { event, .. } = output {
            events.unconfirmed.push(event);
        }
        self.stop(&mut events, StopReason::Storage);
    }

    fn end_event(&self, event: Event, last_part: Option<ReplyPart>, error: Option<String>) {
        let kind = event.kind();
        match (event.origin, last_part) {
            (Origin::Call { reply, .. }, Some(part)) => event::send_last(reply, part),
            (Origin::Call { .. }, None) | (Origin::Socket(_), _) => {}
            (Origin::Alarm { job, .. }, _) => job.finish(),
        }
        let result = match error {
            Some(_) => EventResult::Exception,
            None => EventResult::Success,
        };
        self.node.metrics.event_ended(kind, result);
        let error = error.map(|message| (InvocationStatus::Error, message));
        self.recorder.end(event.record, error);

        let mut events = self.events.lock();
        if events.is_at_limit() {
            self.object.doorbell.notify_one();
        }
        events.unfinished -= 1;
        events.lifetime.needed_at = Instant::now();
        if kind == EventKind::Alarm {
            events.ended_alarm = None;
        }
        if events.unfinished == 0 && events.lifetime.is_stopping() {
            self.object.attention.notify_one();
        }
    }
}
