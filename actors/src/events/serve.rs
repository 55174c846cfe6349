//! Hands the events of one database to their functions.
//!
//! An event is being handled from the moment it is read until its result is recorded. It is not read again
//! meanwhile, so that a function gets an event once, unless the leader changes in between.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt};
use orama_proto::log_limiter::LogLimiter;
use orama_proto::sql::DatabaseId;
use orama_proto::{ApiError, ErrorCode, Timestamp};
use tokio::sync::{Notify, mpsc};

use super::Inner;
use super::concurrency::Running;
use super::dispatch::Unsettled;
use super::event::Event;
use super::outcome::after;
use super::throttle::Throttles;
use crate::invoke::Completed;

/// Bytes of events that are handled at once in one namespace.
const BYTES_UNDER_WAY: usize = 32 << 20;
/// Results that are recorded in one transaction.
const NOTED_AT_ONCE: usize = 100;
/// While a backlog waits, results are collected for up to this long, because each transaction costs the leader CPU.
/// Limits are checked as often, since they grow with the cluster.
const BACKLOG_INTERVAL: Duration = Duration::from_millis(100);
/// How often the limits of a namespace are checked while they hold its events back.
const OVER_LIMIT_INTERVAL: Duration = Duration::from_millis(50);
/// The pause after a read that failed.
const READ_RETRY_DELAY: Duration = Duration::from_millis(500);

/// The longest sleep. Due times follow the wall clock, which may be corrected meanwhile.
const SLEEP_MAX: Duration = Duration::from_secs(60);

/// A database that this node serves.
#[derive(Default)]
pub(super) struct DatabaseServer {
    pub(super) woken: Notify,
    /// How many events waited at the last read.
    pub(super) waiting: AtomicU64,
    /// How many of them wait because their function is disabled or keeps failing.
    pub(super) held: AtomicU64,
    /// Since when the oldest event is due; 0 when none is.
    pub(super) oldest: AtomicU64,
    /// How many delayed invocations and sleeping runs there were at the last read.
    timers: AtomicU64,
    /// Whether it has had ordered events, so that its reads must be linearizable.
    pub(super) has_ordered: AtomicBool,
}

/// An event whose function has ended.
pub(super) struct HandledEvent {
    pub(super) event: Event,
    /// `None` when the function's result is not known.
    pub(super) result: Option<Result<Completed, ApiError>>,
    /// False for an event that waited too long.
    pub(super) was_tried: bool,
    _unsettled: Unsettled,
}

impl HandledEvent {
    /// An event that becomes a dead letter without another attempt.
    pub(super) fn given_up(event: Event, error: ApiError, events: &Arc<Inner>) -> Self {
        Self {
            event,
            result: Some(Err(error)),
            was_tried: false,
            _unsettled: Unsettled::new(events),
        }
    }
}

/// Reports that a function has ended, also when its task was dropped.
struct Report {
    handled: Option<HandledEvent>,
    to: mpsc::UnboundedSender<HandledEvent>,
}

impl Drop for Report {
    fn drop(&mut self) {
        if let Some(handled) = self.handled.take() {
            // The receiver is gone when the node has ended.
            let _ = self.to.send(handled);
        }
    }
}

/// Serves a database until it has no more events, or another node leads it.
pub(super) async fn run(events: Arc<Inner>, database: DatabaseId, server: Arc<DatabaseServer>) {
    // The number of events in progress limits its length.
    let (report, mut reports) = mpsc::unbounded_channel();
    let mut under_way: HashMap<i64, usize> = HashMap::new();
    let mut handled: Vec<HandledEvent> = Vec::new();
    let mut noting: Option<BoxFuture<'static, Vec<i64>>> = None;
    let mut next: Option<Timestamp> = None;
    let mut look = true;
    let mut paces = Throttles::default();
    let mut running = Running::default();
    let mut backlog_ticks = tokio::time::interval(BACKLOG_INTERVAL);
    backlog_ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut has_ticked = false;
    loop {
        let had_backlog = !running.limited().is_empty();
        look |= running.release(|function| events.limit(&database.namespace, function));
        let serves = events.serves(&database);
        let room = events.most.saturating_sub(under_way.len());
        let has_room = room > 0 && under_way.values().sum::<usize>() < BYTES_UNDER_WAY;
        let namespace = database.namespace.as_str();
        let room = room.min(events.quotas.room_for_events(namespace, running.total()));
        if look && serves && has_room && room == 0 {
            next = Some(after(Timestamp::now(), OVER_LIMIT_INTERVAL));
        } else if look && serves && has_room {
            look = false;
            let looked = events.scan(
                &database,
                &server,
                &under_way,
                room,
                &mut paces,
                &mut running,
            );
            match looked.await {
                Ok(found) => {
                    look = found.more;
                    next = found.next;
                    for event in found.start {
                        under_way.insert(event.id, event.input.len());
                        events.begin(&database, event, &report);
                    }
                    for given_up in found.given_up {
                        under_way.insert(given_up.event.id, given_up.event.input.len());
                        handled.push(given_up);
                    }
                    if look {
                        continue;
                    }
                }
                Err(error) => {
                    static LIMITER: LogLimiter = LogLimiter::new();
                    if LIMITER.due() {
                        tracing::warn!(namespace = %database.namespace, error = error.message, "events cannot be read");
                    }
                    next = Some(Timestamp(
                        Timestamp::now().0 + READ_RETRY_DELAY.as_micros() as u64,
                    ));
                }
            }
        }
        let has_backlog = had_backlog || !running.limited().is_empty();
        let collects = has_backlog && !has_ticked && handled.len() < NOTED_AT_ONCE;
        if noting.is_none() && !handled.is_empty() && !collects {
            has_ticked = false;
            let at_once = handled.len().min(NOTED_AT_ONCE);
            let batch = handled.drain(..at_once).collect();
            noting = Some(Arc::clone(&events).note(database.clone(), batch).boxed());
        }
        if under_way.is_empty() && (!serves || next.is_none()) {
            if events.retire(&database, &server) {
                return;
            }
            look = true;
            continue;
        }
        let timer = next.filter(|_| serves && has_room);
        tokio::select! {
            () = server.woken.notified() => look = true,
            Some(first) = reports.recv() => {
                let before = handled.len();
                handled.push(first);
                while let Ok(further) = reports.try_recv() {
                    handled.push(further);
                }
                let now = Timestamp::now();
                for ended in &mut handled[before..] {
                    running.ended(&ended.event.function);
                    if !paces.ended(&ended.event, ended.result.as_ref(), now) {
                        let why = "the function keeps failing";
                        ended.result = Some(Err(ApiError::new(ErrorCode::ServiceUnavailable, why)));
                    }
                }
            }
            noted = recorded(&mut noting) => {
                for id in noted {
                    under_way.remove(&id);
                }
                look = true;
            }
            () = until(timer), if timer.is_some() => look = true,
            _ = backlog_ticks.tick(), if has_backlog => has_ticked = true,
        }
    }
}

/// Waits until the current transaction with results is committed.
async fn recorded(noting: &mut Option<BoxFuture<'static, Vec<i64>>>) -> Vec<i64> {
    match noting {
        Some(future) => {
            let ids = Pin::new(future).await;
            *noting = None;
            ids
        }
        None => std::future::pending().await,
    }
}

async fn until(at: Option<Timestamp>) {
    let now = Timestamp::now().0;
    let wait = at.map_or(0, |at| at.0.saturating_sub(now));
    // Half a millisecond more, so that it is due by then.
    tokio::time::sleep(Duration::from_micros(wait + 500).min(SLEEP_MAX)).await;
}

impl Inner {
    /// Starts an event's function on one of the threads for events.
    fn begin(
        self: &Arc<Self>,
        database: &DatabaseId,
        event: Event,
        to: &mpsc::UnboundedSender<HandledEvent>,
    ) {
        let mut invoke = event.invoke(&database.namespace);
        let (id, due) = (invoke.request_id, Timestamp(event.due.max(event.at)));
        let topic = if event.is_ordered() { "" } else { &event.topic };
        invoke.request_id = (self.telemetry).dequeued(id, &event.function, topic, due);
        let waited = Timestamp::now().0.saturating_sub(event.at);
        if event.attempts == 0 {
            self.metrics.delay.observe(waited as f64 / 1e6);
        }
        let is_cancelled = event.is_cancelled();
        let mut report = Report {
            handled: Some(HandledEvent {
                event,
                result: None,
                was_tried: true,
                _unsettled: Unsettled::new(self),
            }),
            to: to.clone(),
        };
        if is_cancelled {
            // Dropping the report has the event deleted.
            return;
        }
        self.router.run_in_background(invoke, move |result| {
            if let Some(handled) = &mut report.handled {
                handled.result = Some(result);
            }
        });
    }

    /// Stops serving a database unless new events came meanwhile.
    fn retire(&self, database: &DatabaseId, server: &DatabaseServer) -> bool {
        let mut servers = self.servers.lock();
        if server.woken.notified().now_or_never().is_some() {
            return false;
        }
        servers.remove(database);
        drop(servers);
        self.show(server, (0, 0, 0), None);
        true
    }

    /// Shows how many events wait, how many of them are held back, how many timers there are, and since when the oldest one is due.
    pub(super) fn show(
        &self,
        server: &DatabaseServer,
        (waiting, held, timers): (u64, u64, u64),
        oldest: Option<Timestamp>,
    ) {
        let change = |count: &AtomicU64, now: u64| {
            let before = count.swap(now, Ordering::Relaxed);
            i64::try_from(now).unwrap_or(i64::MAX) - i64::try_from(before).unwrap_or(0)
        };
        let metrics = &self.metrics;
        metrics.waiting.add(change(&server.waiting, waiting));
        metrics.held.add(change(&server.held, held));
        metrics.timers.add(change(&server.timers, timers));
        let oldest = oldest.map_or(0, |at| at.0);
        server.oldest.store(oldest, Ordering::Relaxed);
    }
}
