//! The state of one instance, which its host functions and its task share. All of them run on one thread.

use std::collections::HashMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_proto::RequestId;
use orama_proto::invocation_kind::InvocationKind;
use orama_proto::limits::DURABLE_RUNNING_EVENTS_MAX;
use parking_lot::Mutex;
use serde_json::json;
use tokio::sync::{mpsc, watch};

use super::event::{self, Event, Origin};
use super::lifetime::{Lifetime, StopReason};
use super::mailbox::{AlarmAction, Job};
use super::object::Object;
use super::program::{Environment, Program};
use super::records::{OpenRecord, Recorder};
use super::replies::{Outgoing, Output};
use super::{Depth, Inner};
use crate::budget::Reservation;
use crate::database::host::DatabaseUse;
use crate::durable_objects::ownership::ShardLease;
use crate::durable_objects::state::{AlarmRun, ObjectState};
use crate::events::host::pubsub;
use crate::runtime::frames::{ALARM_EVENT, CALL_EVENT, SOCKET_EVENT};
use crate::runtime::guest::Guest;

/// The shortest time between two records of a busy instance for lines that it logs outside any event.
const BACKGROUND_RECORD_INTERVAL: Duration = Duration::from_millis(100);

/// For the limits that count, this much background work is like one invocation.
const BACKGROUND_COUNTS_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Instance {
    /// Random. A stub remembers it, so that a reset breaks the stub.
    pub(super) id: u64,
    pub(super) node: Arc<Inner>,
    pub(super) object: Arc<Object>,
    pub(super) program: Program,
    /// Any other guest takes one event at a time.
    pub(super) is_script: bool,
    pub(super) environment: Environment,
    pub(super) lease: ShardLease,
    pub(super) state: Arc<ObjectState>,
    /// Covers the guest. It is empty while the instance is parked.
    pub(super) memory: Arc<Reservation>,
    pub(super) recorder: Recorder,
    pub(super) events: Mutex<Events>,
}

pub(super) struct Events {
    pub(super) running: HashMap<u32, Event>,
    last_number: u32,
    /// The running events, and those whose reply waits at the output gate.
    pub(super) unfinished: usize,
    /// The running events that stream their reply.
    pub(super) streams: usize,
    /// The events whose reply did not pass the output gate.
    pub(super) unconfirmed: Vec<Event>,
    /// The run of the alarm that has ended, until its end is committed.
    pub(super) ended_alarm: Option<AlarmRun>,
    /// Whether the guest has taken anything from the mailbox.
    pub(super) has_progressed: bool,
    /// Whether the guest has ended a turn.
    pub(super) has_sealed: bool,
    /// The reply that `durable_abort` gave.
    pub(super) abort_message: Option<Bytes>,
    /// `None` once the guest has stopped.
    pub(super) outbox: Option<mpsc::UnboundedSender<Outgoing>>,
    pub(super) lifetime: Lifetime,
    /// Signals changes of the metadata since the program was last checked.
    changes: watch::Receiver<u64>,
    /// Whether the guest had nothing left to do at its last seal.
    pub(super) is_guest_idle: bool,
    /// The memory that the instance needs back, while it is parked.
    parked_bytes: Option<usize>,
    /// Whether only timers or background work keep it, so that it may be evicted after the grace.
    is_unattended: bool,
    next_background_record: Instant,
    /// The smallest depth since the guest was last idle.
    background_depth: Option<Depth>,
    counts_reset_at: Instant,
}

impl Events {
    /// `changes` must be from before the program and the environment were read.
    pub(super) fn new(
        outbox: mpsc::UnboundedSender<Outgoing>,
        changes: watch::Receiver<u64>,
    ) -> Self {
        let now = Instant::now();
        Self {
            running: HashMap::new(),
            last_number: 0,
            unfinished: 0,
            streams: 0,
            unconfirmed: Vec::new(),
            ended_alarm: None,
            has_progressed: false,
            has_sealed: false,
            abort_message: None,
            outbox: Some(outbox),
            lifetime: Lifetime::new(now),
            changes,
            is_guest_idle: false,
            parked_bytes: None,
            is_unattended: false,
            next_background_record: now,
            background_depth: None,
            counts_reset_at: now,
        }
    }

    /// Queues an output behind all earlier ones.
    pub(super) fn send(&self, outgoing: Outgoing) {
        if let Some(outbox) = &self.outbox {
            // The receiver lives as long as this sender.
            let _ = outbox.send(outgoing);
        }
    }

    pub(super) fn is_at_limit(&self) -> bool {
        self.unfinished >= DURABLE_RUNNING_EVENTS_MAX + self.streams
    }

    /// Whether no event can start, and that is largely because of events that may never end.
    fn is_clogged(&self) -> bool {
        let abandoned = self.running.values().filter(|event| !event.is_awaited());
        self.is_at_limit() && abandoned.count() >= DURABLE_RUNNING_EVENTS_MAX / 2
    }

    /// Renews the limits that count for each invocation.
    fn reset_counts(&mut self, guest: &mut Guest, now: Instant) {
        self.counts_reset_at = now;
        pubsub::reset_count(guest);
        guest
            .host_state
            .get_or_default::<DatabaseUse>()
            .logged_errors = 0;
    }

    /// Decides whose [depth](super::depth) and counts the guest's next turn has.
    fn carry_limits(&mut self, guest: &mut Guest, is_idle: bool, now: Instant) {
        let unreplied = self
            .running
            .values()
            .filter(|event| event.is_awaited() && !event.is_streaming());
        if let Some(depth) = Depth::smallest(unreplied.map(|event| event.depth)) {
            depth.apply_to(&mut guest.lineage);
        } else if is_idle {
            self.background_depth = None;
        } else {
            if let Some((depth, extension)) = self.background_depth.zip(guest.extension.as_mut()) {
                depth.apply_to(extension.background_lineage.insert(guest.lineage));
            }
            if now >= self.counts_reset_at + BACKGROUND_COUNTS_INTERVAL {
                self.reset_counts(guest, now);
            }
        }
    }

    fn next_number(&mut self) -> u32 {
        loop {
            self.last_number = self.last_number.wrapping_add(1);
            if !self.running.contains_key(&self.last_number) {
                return self.last_number;
            }
        }
    }
}

impl Instance {
    /// Whether the constructor must run before the first event starts, which would hide the alarm or a closing socket
    /// from it. Any other event starts first, so that the constructor is a part of its record and its call chain.
    pub(super) fn begin_constructor(&self, guest: &mut Guest) -> bool {
        if self.events.lock().has_progressed {
            return false;
        }
        let is_alarm_due = self.state.is_alarm_due(event::now_ms());
        let kind = match self.object.mailbox.lock().first() {
            Some(Job::Alarm(_)) if is_alarm_due => InvocationKind::Alarm,
            Some(Job::Socket(message)) if message.is_close() => InvocationKind::ObjectMessage,
            _ => return false,
        };
        guest.begin_event(guest.request_id.clone(), kind, !self.is_script);
        true
    }

    /// Starts the next event, and returns it as the guest reads it.
    pub(super) fn next_event(&self, guest: &mut Guest) -> Option<Vec<u8>> {
        let mut events = self.events.lock();
        if !events.has_progressed {
            // The constructor may have cancelled the event that it ran for.
            guest.end_event();
        }
        while !events.is_at_limit() && self.object.mailbox.lock().queued() > 0 {
            if guest.operations.is_worn_out() {
                self.stop(&mut events, StopReason::WornOut);
            }
            self.check_current(&mut events);
            if events.lifetime.is_stopping() || !self.unpark(&mut events) {
                return None;
            }
            let mut mailbox = self.object.mailbox.lock();
            self.node.metrics.shed.inc_by(mailbox.shed() as u64);
            let job = mailbox.pop()?;
            drop(mailbox);
            events.has_progressed = true;
            if job.is_abandoned() {
                self.park_if_idle(&mut events);
                continue;
            }
            if let Some(encoded) = self.start(&mut events, job, guest) {
                return Some(encoded);
            }
        }
        None
    }

    /// Returns `None` for an alarm that is no longer due.
    fn start(&self, events: &mut Events, mut job: Job, guest: &mut Guest) -> Option<Vec<u8>> {
        let number = events.next_number();
        let waiting = job.take_chain();
        let (mut encoded, record, origin, depth) = match job {
            Job::Call(call) => {
                let size = call.message.len();
                let record = self.recorder.begin(call.request_id, &call.label, size);
                let encoded = event::encode(number, CALL_EVENT, call.body.is_some(), &call.message);
                call.caller.start(record.started);
                let origin = Origin::Call {
                    reply: call.reply,
                    caller: Some(call.caller),
                    body: call.body,
                    is_streaming: false,
                };
                (encoded, record, origin, call.depth)
            }
            Job::Alarm(job) => {
                let now = event::now_ms();
                let is_retried = job.action == AlarmAction::Retry;
                self.state.settle_exhausted_alarm(is_retried, now);
                let run = if is_retried {
                    None
                } else {
                    self.state.begin_alarm(now)
                };
                let Some(run) = run else {
                    // The write that moved the alarm may not be committed yet.
                    events.send(self.gated(Output::AlarmNotDue(job)));
                    self.park_if_idle(events);
                    return None;
                };
                let record = self.recorder.begin(RequestId::random(), "alarm", 0);
                events.lifetime.alarm_started = Some(record.started);
                let message =
                    json!({"scheduledTime": run.scheduled_time, "retryCount": run.retry_count});
                let encoded =
                    event::encode(number, ALARM_EVENT, false, message.to_string().as_bytes());
                let origin = Origin::Alarm { job, run };
                (encoded, record, origin, Depth::default())
            }
            Job::Socket(message) => {
                let begun = self.begin_socket_event(events, message);
                let mut encoded = event::encode(number, SOCKET_EVENT, false, &begun.header);
                encoded.extend_from_slice(&begun.payload);
                let origin = Origin::Socket(begun.run);
                (encoded, begun.record, origin, Depth::default())
            }
        };
        let kind = match origin {
            Origin::Call { .. } => InvocationKind::ObjectCall,
            Origin::Alarm { .. } => InvocationKind::Alarm,
            Origin::Socket(_) => InvocationKind::ObjectMessage,
        };
        guest.begin_event(record.guest_request_id(), kind, !self.is_script);
        depth.apply_to(&mut guest.lineage);
        let chain = self.begin_chain(waiting, &mut encoded, guest);
        events.reset_counts(guest, record.started);
        events.background_depth =
            Depth::smallest(events.background_depth.into_iter().chain([depth]));
        events.is_guest_idle = false;
        self.set_unattended(events, false);
        events.lifetime.needed_at = record.started;
        events.unfinished += 1;
        let event = Event {
            record,
            origin,
            depth,
            chain,
        };
        events.running.insert(number, event);
        Some(encoded)
    }

    /// An output that waits for all writes so far.
    pub(super) fn gated(&self, output: Output) -> Outgoing {
        Outgoing {
            ticket: Some(self.state.ticket()),
            output,
        }
    }

    /// Notes the end of a turn, and records the lines that the guest has logged outside any event.
    pub(super) fn turn_ended(&self, guest: &mut Guest, is_idle: bool, now: Instant) {
        let mut events = self.events.lock();
        if let Some(message) = guest.reported_failure.take() {
            self.recorder.record_uncaught(guest, message);
        }
        if !guest.log.lines.is_empty()
            && (is_idle || now >= events.next_background_record)
            && events.running.values().all(Event::is_streaming)
        {
            events.next_background_record = now + BACKGROUND_RECORD_INTERVAL;
            let mut record = OpenRecord::background(guest.request_id.clone());
            record.take_from(guest);
            self.recorder.end_background(record, None);
        }
        events.carry_limits(guest, is_idle, now);
        events.has_sealed = true;
        events.is_guest_idle = is_idle;
        let is_unattended = !is_idle
            && events.running.is_empty()
            && self.object.sockets.lock().is_empty()
            && self.object.mailbox.lock().queued() == 0;
        self.set_unattended(&mut events, is_unattended);
        if is_idle && events.lifetime.is_stopping() {
            self.object.attention.notify_one();
        }
        if is_idle {
            self.park_if_idle(&mut events);
        } else {
            self.unpark(&mut events);
        }
    }

    pub(super) fn set_unattended(&self, events: &mut Events, is_unattended: bool) {
        if std::mem::replace(&mut events.is_unattended, is_unattended) == is_unattended {
            return;
        }
        let capacity = &self.node.capacity;
        if is_unattended {
            let evicted = Arc::clone(&self.object.attention);
            capacity.mark_unattended(self.id, &self.object.database.namespace, evicted);
        } else {
            capacity.unmark_unattended(self.id);
        }
    }

    /// Lets the node evict the instance, if it has nothing to do.
    pub(super) fn park_if_idle(&self, events: &mut Events) {
        if !events.is_guest_idle
            || !events.running.is_empty()
            || events.parked_bytes.is_some()
            || self.object.mailbox.lock().queued() > 0
            || self.object.sockets.lock().pins_instance()
        {
            return;
        }
        let bytes = self.memory.bytes();
        events.parked_bytes = Some(bytes);
        events.lifetime.idle_since = Some(Instant::now());
        let evicted = Arc::clone(&self.object.attention);
        let capacity = &self.node.capacity;
        capacity.park(self.id, self.memory.split_idle(bytes), evicted);
        // Releasing a reservation wakes the callers that wait for memory, which can now evict this instance.
        drop(self.memory.split(0));
    }

    /// Takes the memory of a parked instance back. If that fails, the instance stops.
    fn unpark(&self, events: &mut Events) -> bool {
        let Some(bytes) = events.parked_bytes else {
            return true;
        };
        let was_parked = self.node.capacity.unpark(self.id);
        let holder = &self.object.memory.holder;
        let Some(memory) = was_parked.then(|| holder.reserve(bytes)).flatten() else {
            self.stop(events, StopReason::Evicted);
            return false;
        };
        self.memory.merge(memory);
        events.parked_bytes = None;
        events.lifetime.idle_since = None;
        true
    }

    /// Takes no more events, and tells the task why.
    pub(super) fn stop(&self, events: &mut Events, reason: StopReason) {
        events.lifetime.request_stop(reason, Instant::now());
        self.object.attention.notify_one();
    }

    /// Retires the instance if it may not take new events. This is cheap enough for every event.
    fn check_current(&self, events: &mut Events) {
        if events.lifetime.is_stopping() {
            return;
        }
        if self.lease.is_stopping() || self.node.is_stopping() {
            self.stop(events, StopReason::Handover);
        } else if events.changes.has_changed().unwrap_or(false) {
            events.changes.mark_unchanged();
            let meta = &self.node.meta;
            let environment = Environment::read(meta, &self.object.database.namespace);
            if !self.program.is_current(meta) || environment != self.environment {
                self.stop(events, StopReason::Outdated);
            }
        }
    }

    /// Whether peers may be waiting for its timers and operations. A guest that takes no events serves nobody.
    fn serves_sockets(&self) -> bool {
        let has_peers = self.object.sockets.lock().has_peers();
        has_peers && self.object.mailbox.lock().queued() == 0
    }

    /// Breaks if the instance must stop now. Otherwise returns when to ask again.
    pub(super) fn review(&self) -> ControlFlow<StopReason, Instant> {
        let mut events = self.events.lock();
        if self.object.mailbox.lock().has_replacements() {
            return ControlFlow::Break(StopReason::Deleted);
        }
        let capacity = &self.node.capacity;
        if (events.parked_bytes.is_some() && !capacity.is_parked(self.id))
            || (events.is_unattended && !capacity.is_unattended(self.id))
        {
            return ControlFlow::Break(StopReason::Evicted);
        }
        self.check_current(&mut events);
        if !events.lifetime.is_stopping() && events.is_clogged() {
            self.stop(&mut events, StopReason::WornOut);
        }
        let now = Instant::now();
        if events.running.values().any(Event::is_awaited) || self.serves_sockets() {
            events.lifetime.needed_at = now;
        }
        if events.lifetime.socket_deadline.is_some() {
            let running = events.running.values();
            let earliest = running.filter_map(Event::socket_deadline).min();
            events.lifetime.socket_deadline = earliest;
        }
        let finishes_background_work = events.lifetime.is_stopping()
            && !events.is_guest_idle
            && self.program.is_allowed(&self.node.meta);
        events
            .lifetime
            .check(events.unfinished > 0 || finishes_background_work, now)
    }
}
