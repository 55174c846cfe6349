//! Delivers the events of one database to their functions.
//!
//! An event is in flight from the moment it is read until its result is recorded. It is not read again meanwhile, so a
//! function gets an event once, unless the leader changes in between.

use std::collections::{HashMap, HashSet};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt};
use orama_proto::Timestamp;
use orama_proto::log_limiter::LogLimiter;
use orama_proto::sql::DatabaseId;
use tokio::sync::mpsc;

use super::Dispatcher;
use super::concurrency::Running;
use super::state::{DatabaseServer, HandledEvent, PendingResult};
use super::throttle::Throttles;
use crate::events::queue::event::Event;
use crate::events::time::after;

/// The maximum size of a namespace's in-flight events.
const IN_FLIGHT_MAX_BYTES: usize = 32 << 20;
/// Added to the size of a batched message, to bound the list of in-flight rows that every scan excludes.
const MESSAGE_OVERHEAD: usize = 1024;
/// The maximum number of results in one transaction.
const RESULT_BATCH_MAX: usize = 100;
/// During a backlog, results are batched for up to this long to save the leader's CPU. Concurrency limits are rechecked
/// at the same interval, because they grow when nodes join.
const BACKLOG_INTERVAL: Duration = Duration::from_millis(100);
/// How often the limits of a namespace are checked while they hold its events back.
const OVER_LIMIT_INTERVAL: Duration = Duration::from_millis(50);
/// The pause after a read that failed.
const READ_RETRY_DELAY: Duration = Duration::from_millis(500);

/// The longest sleep. Due times follow the wall clock, which may be corrected meanwhile.
const SLEEP_MAX: Duration = Duration::from_secs(60);

/// Sends an event's result to its server when dropped, so that a cancelled task is reported too.
struct Report {
    handled: Option<HandledEvent>,
    sender: mpsc::UnboundedSender<HandledEvent>,
}

impl Drop for Report {
    fn drop(&mut self) {
        if let Some(handled) = self.handled.take() {
            // The receiver is closed once the node has shut down.
            let _ = self.sender.send(handled);
        }
    }
}

/// Serves a database until it has no more events, or another node leads it.
pub(super) async fn run(
    dispatcher: Arc<Dispatcher>,
    database: DatabaseId,
    server: Arc<DatabaseServer>,
) {
    // The channel is bounded by the number of in-flight events.
    let (report, mut reports) = mpsc::unbounded_channel();
    let mut in_flight: HashMap<i64, usize> = HashMap::new();
    // The in-flight messages that have joined a batch, and so use no concurrency slot.
    let mut batched: HashSet<i64> = HashSet::new();
    let mut handled: Vec<HandledEvent> = Vec::new();
    let mut recording: Option<BoxFuture<'static, Vec<i64>>> = None;
    let mut next_scan_at: Option<Timestamp> = None;
    let mut should_scan = true;
    let mut throttles = Throttles::default();
    let mut running = Running::default();
    let mut backlog_ticks = tokio::time::interval(BACKLOG_INTERVAL);
    backlog_ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut has_ticked = false;
    loop {
        let had_backlog = !running.limited().is_empty();
        should_scan |= running.release(|function| dispatcher.limit(&database.namespace, function));
        let is_served = dispatcher.serves(&database);
        if !is_served {
            dispatcher.interrupted.lock().insert(database.clone());
        }
        let room = (dispatcher.max_running + batched.len()).saturating_sub(in_flight.len());
        let has_room = room > 0 && in_flight.values().sum::<usize>() < IN_FLIGHT_MAX_BYTES;
        let namespace = database.namespace.as_str();
        let quotas = &dispatcher.quotas;
        let room = room.min(quotas.room_for_events(namespace, running.total()));
        if should_scan && is_served && has_room && room == 0 {
            next_scan_at = Some(after(Timestamp::now(), OVER_LIMIT_INTERVAL));
        } else if should_scan && is_served && has_room {
            should_scan = false;
            let scan = dispatcher.scan(
                &database,
                &server,
                &in_flight,
                room,
                &mut throttles,
                &mut running,
            );
            match scan.await {
                Ok(selection) => {
                    should_scan = selection.more;
                    next_scan_at = selection.next;
                    let expired = selection.expired.iter().map(|expired| &expired.event);
                    for event in selection.start.iter().chain(expired) {
                        in_flight.insert(event.id, event.input.len());
                        for message in &event.batch {
                            in_flight.insert(message.id, message.input.len() + MESSAGE_OVERHEAD);
                            batched.insert(message.id);
                        }
                    }
                    for event in selection.start {
                        dispatcher.start_event(&database, event, &report);
                    }
                    handled.extend(selection.expired);
                    if should_scan {
                        continue;
                    }
                }
                Err(error) => {
                    static LIMITER: LogLimiter = LogLimiter::new();
                    if LIMITER.due() {
                        tracing::warn!(namespace = %database.namespace, error = error.message, "events cannot be read");
                    }
                    next_scan_at = Some(after(Timestamp::now(), READ_RETRY_DELAY));
                }
            }
        }
        let has_backlog = had_backlog || !running.limited().is_empty();
        let keep_collecting = has_backlog && !has_ticked && handled.len() < RESULT_BATCH_MAX;
        if recording.is_none() && !handled.is_empty() && !keep_collecting {
            has_ticked = false;
            let batch_len = handled.len().min(RESULT_BATCH_MAX);
            let batch = handled.drain(..batch_len).collect();
            let record = Arc::clone(&dispatcher).record_results(database.clone(), batch);
            recording = Some(record.boxed());
        }
        if in_flight.is_empty() && (!is_served || next_scan_at.is_none()) {
            if dispatcher.retire(&database, &server) {
                return;
            }
            should_scan = true;
            continue;
        }
        let timer = next_scan_at.filter(|_| is_served && has_room);
        tokio::select! {
            () = server.wakeup.notified() => should_scan = true,
            Some(first) = reports.recv() => {
                let first_new = handled.len();
                handled.push(first);
                while let Ok(another) = reports.try_recv() {
                    handled.push(another);
                }
                let now = Timestamp::now();
                for ended in &handled[first_new..] {
                    running.ended(&ended.event.function);
                    throttles.ended(&ended.event, ended.result.as_ref(), now);
                }
            }
            recorded_ids = recorded(&mut recording) => {
                for id in recorded_ids {
                    in_flight.remove(&id);
                    batched.remove(&id);
                }
                should_scan = true;
            }
            () = sleep_until(timer), if timer.is_some() => should_scan = true,
            _ = backlog_ticks.tick(), if has_backlog => has_ticked = true,
        }
    }
}

/// Waits until the current transaction with results is committed.
async fn recorded(recording: &mut Option<BoxFuture<'static, Vec<i64>>>) -> Vec<i64> {
    match recording {
        Some(future) => {
            let ids = Pin::new(future).await;
            *recording = None;
            ids
        }
        None => std::future::pending().await,
    }
}

async fn sleep_until(at: Option<Timestamp>) {
    let now = Timestamp::now().0;
    let wait = at.map_or(0, |at| at.0.saturating_sub(now));
    // Sleep half a millisecond longer, so that the event is due on waking.
    tokio::time::sleep(Duration::from_micros(wait + 500).min(SLEEP_MAX)).await;
}

impl Dispatcher {
    /// Starts an event's function on one of the threads for events.
    fn start_event(
        self: &Arc<Self>,
        database: &DatabaseId,
        event: Event,
        sender: &mpsc::UnboundedSender<HandledEvent>,
    ) {
        let mut invoke = event.invoke(&database.namespace);
        invoke.http_request = self
            .sources
            .invocations
            .request_of(&event, &database.namespace);
        let id = invoke.request_id;
        let due = Timestamp(event.due.max(event.at));
        let topic = event.subject().destination().unwrap_or_default();
        invoke.request_id = (self.telemetry).dequeued(id, &event.function, topic, due);
        let waited_micros = Timestamp::now().0.saturating_sub(event.waiting_since());
        if event.attempts == 0 {
            self.metrics.delay.observe(waited_micros as f64 / 1e6);
        }
        let is_cancelled = event.is_cancelled();
        let mut report = Report {
            handled: Some(HandledEvent {
                event,
                result: None,
                was_tried: true,
                _pending: PendingResult::new(self),
            }),
            sender: sender.clone(),
        };
        if is_cancelled {
            // Dropping the report makes the server delete the event.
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
        if server.wakeup.notified().now_or_never().is_some() {
            return false;
        }
        servers.remove(database);
        drop(servers);
        self.update_gauges(server, (0, 0, 0), None);
        self.update_usages(server, &database.namespace, Vec::new());
        true
    }
}
