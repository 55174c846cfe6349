//! The work that waits for an object. It outlives each instance.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Instant;

use bytes::Bytes;
use orama_proto::RequestId;
use orama_proto::limits::{DURABLE_MAILBOX_CALLS_MAX, DURABLE_MAILBOX_MAX_BYTES};
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use super::callers::{CallerState, Callers};
use super::sockets::QueuedMessage;
use super::{BodyPart, Chain, Depth, Rejected, ReplyPart};
use crate::budget::Reservation;
use crate::durable_objects::store::StagedObject;

/// The most requests to delete or import an object that wait at once.
const REPLACEMENTS_MAX: usize = 16;

/// A request to replace an object's storage while no instance runs.
pub(super) struct Replacement {
    /// `None` deletes the object.
    pub(super) content: Option<StagedObject>,
    /// Receives whether the object had any storage.
    pub(super) done: oneshot::Sender<Result<bool, Rejected>>,
}

/// An event that has not started.
pub(super) enum Job {
    Call(QueuedCall),
    Alarm(AlarmJob),
    Socket(QueuedMessage),
}

impl Job {
    fn is_given_up(&self) -> bool {
        matches!(self, Self::Call(call) if call.caller.has_given_up())
    }

    /// The call, if its caller still waits for the reply.
    fn awaited(&self) -> Option<&QueuedCall> {
        match self {
            Self::Call(call) if !call.reply.is_closed() => Some(call),
            Self::Call(_) | Self::Alarm(_) | Self::Socket(_) => None,
        }
    }

    pub(super) fn take_chain(&mut self) -> Chain {
        match self {
            Self::Call(call) => std::mem::take(&mut call.chain),
            _ => Chain::default(),
        }
    }

    /// Whether it is a call in a chain whose caller has given up. Starting it could renew their deadlock.
    pub(super) fn is_abandoned(&self) -> bool {
        matches!(self, Self::Call(call) if !call.chain.is_empty() && call.reply.is_closed())
    }
}

/// A random name of a mailbox, which it has until it returns its calls. The calls of one generation start in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Generation(pub(crate) u64);

pub(super) struct QueuedCall {
    pub(super) label: String,
    pub(super) request_id: RequestId,
    pub(super) depth: Depth,
    pub(super) chain: Chain,
    pub(super) message: Bytes,
    pub(super) body: Option<mpsc::Receiver<BodyPart>>,
    pub(super) reply: mpsc::Sender<ReplyPart>,
    pub(super) caller: Arc<CallerState>,
    /// Whether an earlier call of its caller may be in the mailbox.
    pub(super) has_predecessor: bool,
    pub(super) _memory: Option<Reservation>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AlarmAction {
    Run,
    /// Only schedules an exhausted alarm again.
    Retry,
}

/// A request to run the alarm. Dropping it postpones the alarm.
pub(super) struct AlarmJob {
    pub(super) action: AlarmAction,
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
    /// The size of the queued calls.
    bytes: usize,
    /// How many jobs are messages of sockets. Each socket has its own limit, so they take no room from calls.
    messages: usize,
    /// `None` before the first call.
    generation: Option<Generation>,
    pub(super) callers: Arc<Callers>,
    alarm: Weak<()>,
    replacements: Vec<Replacement>,
    /// The object's name, if any call has brought it.
    pub(super) name: Option<String>,
}

impl Mailbox {
    /// The number of events that wait.
    pub(super) fn queued(&self) -> usize {
        self.jobs.len()
    }

    pub(super) fn first(&self) -> Option<&Job> {
        self.jobs.front()
    }

    pub(super) fn has_replacements(&self) -> bool {
        !self.replacements.is_empty()
    }

    pub(super) fn has_work(&self) -> bool {
        !self.jobs.is_empty() || self.has_replacements()
    }

    pub(super) fn has_messages(&self) -> bool {
        self.messages > 0
    }

    pub(super) fn has_room(&self, message_bytes: usize) -> bool {
        self.jobs.len() - self.messages < DURABLE_MAILBOX_CALLS_MAX
            && self.bytes + message_bytes <= DURABLE_MAILBOX_MAX_BYTES
    }

    pub(super) fn is_in(&self, generation: Generation) -> bool {
        self.generation == Some(generation)
    }

    pub(super) fn push_call(&mut self, call: QueuedCall, name: Option<String>) -> Generation {
        self.name = self.name.take().or(name);
        self.bytes += call.message.len();
        call.caller.enter(&self.callers, Instant::now());
        self.jobs.push_back(Job::Call(call));
        *self
            .generation
            .get_or_insert_with(|| Generation(rand::random()))
    }

    pub(super) fn push_message(&mut self, message: QueuedMessage) {
        self.messages += 1;
        self.jobs.push_back(Job::Socket(message));
    }

    pub(super) fn drop_messages(&mut self) {
        self.messages = 0;
        self.jobs.retain(|job| !matches!(job, Job::Socket(_)));
    }

    /// Frees the room that a burst has left behind.
    pub(super) fn shrink(&mut self) {
        self.jobs.shrink_to_fit();
    }

    /// Returns `None` if the alarm is already queued or running.
    pub(super) fn push_alarm(&mut self, action: AlarmAction) -> Option<oneshot::Receiver<()>> {
        if self.alarm.strong_count() > 0 {
            return None;
        }
        let (done, receiver) = oneshot::channel();
        let exclusion = Arc::new(());
        self.alarm = Arc::downgrade(&exclusion);
        self.jobs.push_back(Job::Alarm(AlarmJob {
            action,
            done,
            exclusion,
        }));
        Some(receiver)
    }

    /// Returns whether there was room.
    pub(super) fn push_replacement(&mut self, replacement: Replacement) -> bool {
        let has_room = self.replacements.len() < REPLACEMENTS_MAX;
        if has_room {
            self.replacements.push(replacement);
        }
        has_room
    }

    /// Drops the calls whose callers have given up, if callers keep doing so and other work waits. Returns their number.
    pub(super) fn shed(&mut self) -> usize {
        let is_overloaded = self.jobs.front().is_some_and(Job::is_given_up)
            && self.callers.patience.is_exceeded(Instant::now())
            && !self.jobs.iter().rev().all(Job::is_given_up);
        if !is_overloaded {
            return 0;
        }
        let before = self.jobs.len();
        self.jobs.retain(|job| match job {
            Job::Call(call) if job.is_given_up() => {
                self.bytes -= call.message.len();
                false
            }
            _ => true,
        });
        before - self.jobs.len()
    }

    /// The newest call that may overtake, if the oldest would probably lose its caller before the reply. This is the
    /// order of [the node's queues](crate::admission::queue).
    fn overtaker(&self) -> Option<usize> {
        let oldest = self
            .jobs
            .front()
            .filter(|_| self.jobs.len() > 1)?
            .awaited()?;
        let now = Instant::now();
        if !self
            .callers
            .patience
            .is_at_risk(oldest.caller.age(now), now)
        {
            return None;
        }
        let may_overtake = |job: &Job| job.awaited().is_some_and(|call| !call.has_predecessor);
        // The client of a call that was not awaited has its response, and may have sent a later call since.
        let is_unawaited = |job: &Job| {
            matches!(job, Job::Call(_)) && job.awaited().is_none() && !job.is_given_up()
        };
        let end = self
            .jobs
            .iter()
            .position(is_unawaited)
            .unwrap_or(self.jobs.len());
        self.jobs.range(..end).rposition(may_overtake)
    }

    pub(super) fn pop(&mut self) -> Option<Job> {
        let job = self.jobs.remove(self.overtaker().unwrap_or(0))?;
        match &job {
            Job::Call(call) => self.bytes -= call.message.len(),
            Job::Socket(_) => self.messages -= 1,
            Job::Alarm(_) => {}
        }
        Some(job)
    }

    /// Takes all calls. The alarm and the messages of sockets stay.
    pub(super) fn take_calls(&mut self) -> Vec<QueuedCall> {
        self.generation = None;
        let mut calls = Vec::new();
        for job in std::mem::take(&mut self.jobs) {
            match job {
                Job::Call(call) => calls.push(call),
                other => self.jobs.push_back(other),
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
            Job::Call(_) | Job::Socket(_) => None,
        }
    }

    pub(super) fn take_replacements(&mut self) -> Vec<Replacement> {
        std::mem::take(&mut self.replacements)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn call(bytes: usize, reply: mpsc::Sender<ReplyPart>) -> QueuedCall {
        QueuedCall {
            label: "fetch".to_owned(),
            request_id: RequestId::random(),
            depth: Depth::default(),
            chain: Chain::default(),
            message: vec![0; bytes].into(),
            body: None,
            reply,
            caller: Arc::default(),
            has_predecessor: false,
            _memory: None,
        }
    }

    fn push(mailbox: &mut Mailbox, bytes: usize) -> Arc<CallerState> {
        let call = call(bytes, mpsc::channel(1).0);
        let caller = Arc::clone(&call.caller);
        mailbox.push_call(call, None);
        caller
    }

    fn overload(mailbox: &Mailbox) {
        for _ in 0..3 {
            mailbox
                .callers
                .patience
                .gave_up(Duration::from_secs(600), Instant::now());
        }
    }

    #[test]
    fn only_calls_that_were_given_up_are_shed_and_only_under_overload() {
        let mut mailbox = Mailbox::default();
        push(&mut mailbox, 1).give_up();
        let second = push(&mut mailbox, 1);
        assert_eq!(mailbox.shed(), 0);
        second.give_up();
        overload(&mailbox);
        assert_eq!(mailbox.shed(), 0, "nothing else waits");
        push(&mut mailbox, 7);
        assert_eq!(mailbox.shed(), 2);
        assert_eq!(mailbox.bytes, 7);
    }

    #[test]
    fn under_overload_the_newest_call_goes_first_but_after_its_predecessor() {
        let mut mailbox = Mailbox::default();
        overload(&mailbox);
        let (reply, _replies) = mpsc::channel(1);
        for size in 1..=4 {
            let mut call = call(size, reply.clone());
            call.has_predecessor = size == 4;
            call.caller.enter(
                &mailbox.callers,
                Instant::now().checked_sub(Duration::from_secs(1)).unwrap(),
            );
            mailbox.push_call(call, None);
        }
        let sizes = std::iter::from_fn(|| Some(mailbox.pop()?.awaited()?.message.len()));
        assert_eq!(Vec::from_iter(sizes), [3, 2, 1, 4]);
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
    fn generation_ends_when_the_calls_are_returned() {
        let mut mailbox = Mailbox::default();
        push(&mut mailbox, 1);
        let generation = mailbox.generation.unwrap();
        drop(mailbox.pop());
        push(&mut mailbox, 1);
        assert!(mailbox.is_in(generation));
        let mut returned = mailbox.take_calls();
        assert!(!mailbox.is_in(generation));
        assert_ne!(mailbox.push_call(returned.remove(0), None), generation);
    }

    #[test]
    fn only_one_alarm_is_queued_or_running() {
        let mut mailbox = Mailbox::default();
        push(&mut mailbox, 1);
        let mut done = mailbox.push_alarm(AlarmAction::Run).unwrap();
        assert!(mailbox.push_alarm(AlarmAction::Run).is_none());
        assert_eq!(mailbox.take_calls().len(), 1);
        let running = mailbox.take_alarm().unwrap();
        assert!(mailbox.push_alarm(AlarmAction::Run).is_none());
        running.finish();
        assert_eq!(done.try_recv(), Ok(()));

        let mut postponed = mailbox.push_alarm(AlarmAction::Run).unwrap();
        drop(mailbox.pop());
        assert_eq!(
            postponed.try_recv(),
            Err(oneshot::error::TryRecvError::Closed)
        );
        assert!(mailbox.push_alarm(AlarmAction::Run).is_some());
    }
}
