//! The work that waits for an object. It outlives each instance.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use orama_proto::RequestId;
use orama_proto::limits::{DURABLE_MAILBOX_CALLS_MAX, DURABLE_MAILBOX_MAX_BYTES};
use tokio::sync::{mpsc, oneshot};

use super::{BodyPart, Depth, Rejected, ReplyPart};
use crate::budget::Reservation;

/// The most requests to delete an object that wait at once.
const DELETES_MAX: usize = 16;

/// Receives whether a deleted object had any storage.
pub(super) type DeleteSender = oneshot::Sender<Result<bool, Rejected>>;

/// An event that has not started.
pub(super) enum Job {
    Call(QueuedCall),
    Alarm(AlarmJob),
}

pub(super) struct QueuedCall {
    pub(super) label: String,
    pub(super) request_id: RequestId,
    pub(super) depth: Depth,
    pub(super) message: Bytes,
    pub(super) body: Option<mpsc::Receiver<BodyPart>>,
    pub(super) reply: mpsc::Sender<ReplyPart>,
    pub(super) _memory: Option<Reservation>,
}

/// A request to run the alarm. Dropping it postpones the alarm.
pub(super) struct AlarmJob {
    done: oneshot::Sender<()>,
    /// Keeps other requests out of the mailbox.
    exclusion: Arc<()>,
}

impl AlarmJob {
    /// Reports that the result of the run is committed.
    pub(super) fn finish(self) {
        drop(self.exclusion);
        let _ = self.done.send(());
    }
}

#[derive(Default)]
pub(super) struct Mailbox {
    jobs: VecDeque<Job>,
    /// The size of the queued messages.
    bytes: usize,
    alarm: Weak<()>,
    deletes: Vec<DeleteSender>,
    /// The object's name, if any call has brought it.
    pub(super) name: Option<String>,
}

impl Mailbox {
    /// The number of events that wait.
    pub(super) fn queued(&self) -> usize {
        self.jobs.len()
    }

    pub(super) fn has_deletes(&self) -> bool {
        !self.deletes.is_empty()
    }

    pub(super) fn has_room(&self, message_bytes: usize) -> bool {
        self.jobs.len() < DURABLE_MAILBOX_CALLS_MAX
            && self.bytes + message_bytes <= DURABLE_MAILBOX_MAX_BYTES
    }

    pub(super) fn push_call(&mut self, call: QueuedCall, name: Option<String>) {
        self.name = self.name.take().or(name);
        self.bytes += call.message.len();
        self.jobs.push_back(Job::Call(call));
    }

    /// Returns `None` if the alarm is already queued or running.
    pub(super) fn push_alarm(&mut self) -> Option<oneshot::Receiver<()>> {
        if self.alarm.strong_count() > 0 {
            return None;
        }
        let (done, receiver) = oneshot::channel();
        let exclusion = Arc::new(());
        self.alarm = Arc::downgrade(&exclusion);
        self.jobs
            .push_back(Job::Alarm(AlarmJob { done, exclusion }));
        Some(receiver)
    }

    /// Returns whether there was room.
    pub(super) fn push_delete(&mut self, sender: DeleteSender) -> bool {
        let has_room = self.deletes.len() < DELETES_MAX;
        if has_room {
            self.deletes.push(sender);
        }
        has_room
    }

    pub(super) fn pop(&mut self) -> Option<Job> {
        let job = self.jobs.pop_front()?;
        if let Job::Call(call) = &job {
            self.bytes -= call.message.len();
        }
        Some(job)
    }

    /// Takes all calls. The alarm stays.
    pub(super) fn take_calls(&mut self) -> Vec<QueuedCall> {
        let mut calls = Vec::new();
        for job in std::mem::take(&mut self.jobs) {
            match job {
                Job::Call(call) => calls.push(call),
                alarm @ Job::Alarm(_) => self.jobs.push_back(alarm),
            }
        }
        self.bytes = 0;
        calls
    }

    pub(super) fn take_alarm(&mut self) -> Option<AlarmJob> {
        let is_alarm = |job: &Job| matches!(job, Job::Alarm(_));
        let position = self.jobs.iter().position(is_alarm)?;
        match self.jobs.remove(position)? {
            Job::Alarm(alarm) => Some(alarm),
            Job::Call(_) => None,
        }
    }

    pub(super) fn take_deletes(&mut self) -> Vec<DeleteSender> {
        std::mem::take(&mut self.deletes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(mailbox: &mut Mailbox, bytes: usize) {
        let call = QueuedCall {
            label: "fetch".to_owned(),
            request_id: RequestId::random(),
            depth: Depth::default(),
            message: vec![0; bytes].into(),
            body: None,
            reply: mpsc::channel(1).0,
            _memory: None,
        };
        mailbox.push_call(call, None);
    }

    #[test]
    fn calls_are_bounded_by_count_and_by_bytes() {
        let mut mailbox = Mailbox::default();
        while mailbox.has_room(1) {
            push(&mut mailbox, 1);
        }
        assert_eq!(mailbox.take_calls().len(), DURABLE_MAILBOX_CALLS_MAX);
        assert!(mailbox.has_room(DURABLE_MAILBOX_MAX_BYTES));
        push(&mut mailbox, 1);
        assert!(!mailbox.has_room(DURABLE_MAILBOX_MAX_BYTES));
        assert!(mailbox.pop().is_some());
        assert!(mailbox.has_room(DURABLE_MAILBOX_MAX_BYTES));
    }

    #[test]
    fn only_one_alarm_is_queued_or_running() {
        let mut mailbox = Mailbox::default();
        push(&mut mailbox, 1);
        let mut done = mailbox.push_alarm().unwrap();
        assert!(mailbox.push_alarm().is_none());
        assert_eq!(mailbox.take_calls().len(), 1);
        let running = mailbox.take_alarm().unwrap();
        assert!(mailbox.push_alarm().is_none());
        running.finish();
        assert_eq!(done.try_recv(), Ok(()));

        let mut postponed = mailbox.push_alarm().unwrap();
        drop(mailbox.pop());
        assert_eq!(
            postponed.try_recv(),
            Err(oneshot::error::TryRecvError::Closed)
        );
        assert!(mailbox.push_alarm().is_some());
    }
}
