//! Scans the event queue of a database: picks the events to deliver now, and expires those that have waited too
//! long. Dead letters beyond the size limit are deleted, and counted.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use orama_proto::limits::{EVENTS_WAITING_DAYS, QUEUE_BATCH_MAX};
use orama_proto::log_limiter::LogLimiter;
use orama_proto::sql::{DatabaseId, SqlError};
use orama_proto::{ApiError, ErrorCode, FunctionName, Namespace, Timestamp};

use super::Dispatcher;
use super::batches::NO_CONSUMER;
use super::concurrency::Running;
use super::state::{DatabaseServer, HandledEvent, Usage};
use super::throttle::Throttles;
use crate::events::queue::capacity::queue_usage;
use crate::events::queue::due::{DueQuery, FunctionEvents};
use crate::events::queue::event::Event;
use crate::events::queue::subject::Subject;
use crate::events::time::after;

/// How often the events of a disabled function are checked for expiry.
const CHECK_INTERVAL: Duration = Duration::from_secs(3600);
/// A queue or its dead letters have a metric of their own from this share of their limit.
const REPORTED_USAGE: f64 = 0.5;
/// How often that metric is updated, because discarding dead letters causes no scan.
const USAGE_INTERVAL: Duration = Duration::from_secs(30);
/// The pause after dead letters could not be deleted, or timers could not be queued.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The maximum number of a function's events that one scan expires.
const EXPIRY_BATCH_MAX: usize = 20;
/// A scan ends early when it has read this many bytes of messages to fill batches.
const SCAN_BATCHES_MAX_BYTES: usize = 8 << 20;

/// The events to start and to expire.
#[derive(Default)]
pub(super) struct ScanResult {
    pub(super) start: Vec<Event>,
    pub(super) expired: Vec<HandledEvent>,
    /// Whether more may be due.
    pub(super) more: bool,
    /// When to scan again, unless the server is woken earlier.
    pub(super) next: Option<Timestamp>,
}

impl ScanResult {
    /// Scans again at this time at the latest.
    fn wake_at(&mut self, time: Option<Timestamp>) {
        self.next = self.next.into_iter().chain(time).min();
    }
}

/// One scan of a database.
struct Scan<'a> {
    dispatcher: &'a Arc<Dispatcher>,
    database: &'a DatabaseId,
    in_flight: &'a HashMap<i64, usize>,
    now: Timestamp,
    /// The size limit of a function's events, and of its dead letters.
    max_bytes: u64,
    result: ScanResult,
}

impl Dispatcher {
    /// Scans the queue of a database, and selects at most `room` events to start.
    pub(super) async fn scan(
        self: &Arc<Self>,
        database: &DatabaseId,
        server: &DatabaseServer,
        in_flight: &HashMap<i64, usize>,
        room: usize,
        throttles: &mut Throttles,
        running: &mut Running,
    ) -> Result<ScanResult, SqlError> {
        let now = Timestamp::now();
        let namespace = &database.namespace;
        let index = self.meta.applied_index();
        let held = throttles.held(now, |function: &FunctionName| {
            self.changed_at(namespace, function)
        });
        let paused = self.meta.paused_functions(namespace);
        let max_bytes = self.queue.max_bytes(namespace);
        let batch = running.batch(room);
        let query = DueQuery {
            now,
            in_flight,
            limit: batch,
            held: &[&held.waiting[..], &paused, running.limited()].concat(),
            probing: &held.probing,
            dead_bytes: (max_bytes as f64 * REPORTED_USAGE) as u64,
        };
        let due = self.due_in_order(database, server, &query).await?;

        let mut scan = Scan {
            dispatcher: self,
            database,
            in_flight,
            now,
            max_bytes,
            result: ScanResult::default(),
        };
        scan.result.wake_at(due.next);
        scan.fire_timers(due.dispatch.next_timer.map(Timestamp))
            .await;
        let mut oldest = due.events.iter().map(Event::waiting_since).min();
        let mut held_events = 0;
        for backlog in &due.functions {
            let is_paused = paused.contains(&backlog.function);
            let is_held = is_paused || throttles.is_failing(&backlog.function);
            if is_held {
                held_events += backlog.waiting;
            }
            if is_paused {
                scan.result.wake_at(Some(after(now, CHECK_INTERVAL)));
            } else {
                scan.result.wake_at(backlog.next.map(Timestamp));
                let is_unread = is_held || running.limited().contains(&backlog.function);
                if is_unread {
                    oldest = oldest.into_iter().chain(backlog.oldest).min();
                }
            }
            scan.limit_dead_letters(backlog).await;
            scan.expire(backlog).await?;
        }
        let functions = due.functions.iter().map(|backlog| &backlog.function);
        let failing = functions.filter(|function| throttles.is_failing(function));
        *server.failing.lock() = failing.cloned().collect();
        let usages = due.functions.iter().flat_map(|it| usages(it, max_bytes));
        let usages = Vec::from_iter(usages);
        if !usages.is_empty() {
            scan.result.wake_at(Some(after(now, USAGE_INTERVAL)));
        }
        self.update_usages(server, namespace, usages);

        // Nothing below may fail, because the selected events already count as running.
        let read_count = due.events.len();
        let limited = running.limited().len();
        scan.select(due.events, throttles, running).await;
        let mut result = scan.result;
        running.adapt_batch(batch, read_count, result.start.len());
        // Also rescan if a function has just reached its limit: the next read skips it and finds other functions'
        // events.
        result.more |= due.more && (!result.start.is_empty() || running.limited().len() > limited);
        result.wake_at(throttles.next(now));
        let counts = (due.waiting, held_events, due.dispatch.timers);
        self.update_gauges(server, counts, oldest.map(Timestamp));
        // A function may have been enabled before its events counted as held, and then no round wakes this server.
        result.more |= held_events > 0 && self.meta.applied_index() != index;
        Ok(result)
    }

    /// When a function was last enabled or deployed.
    fn changed_at(&self, namespace: &Namespace, function: &FunctionName) -> Timestamp {
        let version = self.meta.resolve(namespace, function, None);
        let changed_at = version.map(|version| version.updated_at);
        // A time from a wrong clock would make every event look older than the function.
        let changed_at = changed_at.filter(|at| !at.is_far_ahead_of(Timestamp::now()));
        changed_at.unwrap_or_default()
    }
}

impl Scan<'_> {
    /// Moves the timers that are due to the queue.
    async fn fire_timers(&mut self, first_due: Option<Timestamp>) {
        let dispatcher = self.dispatcher;
        let database = self.database;
        let now = self.now;
        if first_due.is_none_or(|due| due > now) {
            self.result.wake_at(first_due);
            return;
        }
        if !dispatcher.has_wrong_clock()
            && let Err(error) = dispatcher.queue.fire_timers(database, now).await
        {
            static LIMITER: LogLimiter = LogLimiter::new();
            if LIMITER.due() {
                tracing::warn!(namespace = %database.namespace, error = error.message, "due timers cannot be queued; will retry");
            }
        }
        self.result.wake_at(Some(after(now, RETRY_DELAY)));
    }

    /// If a function's dead letters exceed their size limit, deletes the oldest until a tenth of it is free.
    async fn limit_dead_letters(&mut self, backlog: &FunctionEvents) {
        let dispatcher = self.dispatcher;
        let namespace = &self.database.namespace;
        let max_bytes = self.max_bytes;
        if backlog.dead_bytes <= max_bytes {
            return;
        }
        let surplus = backlog.dead_bytes - max_bytes + max_bytes / 10;
        let dropped = dispatcher
            .queue
            .drop_dead_letters(namespace, &backlog.function, surplus);
        match dropped.await {
            Ok(dropped) => {
                dispatcher.metrics.dropped.inc_by(dropped);
                tracing::warn!(
                    %namespace, function = %backlog.function, dropped, limit_bytes = max_bytes,
                    "the oldest dead letters of a function were deleted, because they take too much space"
                );
            }
            Err(error) => {
                tracing::debug!(%namespace, function = %backlog.function, error = error.message, "dead letters cannot be deleted");
                self.result.wake_at(Some(after(self.now, RETRY_DELAY)));
            }
        }
    }

    /// Selects the events of a function that have waited too long, and become dead letters without an attempt.
    async fn expire(&mut self, backlog: &FunctionEvents) -> Result<(), SqlError> {
        let dispatcher = self.dispatcher;
        let now = Timestamp::settled();
        let Some(latest_due) = expired_until(backlog, now) else {
            return Ok(());
        };
        let events = dispatcher.queue.oldest(
            &self.database.namespace,
            &backlog.function,
            latest_due,
            self.in_flight,
            EXPIRY_BATCH_MAX,
        );
        for event in events.await? {
            let reason = format!("it waited for {EVENTS_WAITING_DAYS} days");
            let error = ApiError::new(ErrorCode::Conflict, reason);
            let expired = HandledEvent::expired(event, error, dispatcher);
            self.result.expired.push(expired);
        }
        Ok(())
    }

    /// Selects the due events that their functions have room for, and joins messages of named queues into batches.
    async fn select(&mut self, due: Vec<Event>, throttles: &mut Throttles, running: &mut Running) {
        let dispatcher = self.dispatcher;
        let namespace = &self.database.namespace;
        let mut limits = HashMap::new();
        let mut taken: HashSet<i64> = self.result.expired.iter().map(|it| it.event.id).collect();
        let mut batched_bytes = 0;
        for mut event in due {
            let function = &event.function;
            let limit = limits
                .entry(function.clone())
                .or_insert_with(|| dispatcher.limit(namespace, function));
            if taken.contains(&event.id)
                || batched_bytes > SCAN_BATCHES_MAX_BYTES
                || !running.has_room(function, *limit)
            {
                continue;
            }
            let queue = match event.subject() {
                Subject::Queue(queue) => Some(queue),
                _ => None,
            };
            let consumer = queue
                .and_then(|queue| dispatcher.queue.consumer(namespace, queue))
                .filter(|(name, _)| name == function);
            // The message waits at a function that does not consume its queue.
            let is_stray = queue.is_some() && consumer.is_none();
            if !is_stray
                && !throttles.may_start(
                    &event,
                    dispatcher.changed_at(namespace, function),
                    self.now,
                )
            {
                continue;
            }
            if let Some(queue) = queue {
                let size = match consumer {
                    // A probe goes alone, so that it uses no attempts of the held messages.
                    Some(_) if throttles.is_failing(function) => 1,
                    Some((_, settings)) => settings.max_batch_size,
                    None => QUEUE_BATCH_MAX,
                };
                taken.insert(event.id);
                let ids = self.in_flight.keys().chain(&taken).copied().collect();
                let batch = dispatcher
                    .queue
                    .rest_of_batch(namespace, &event, queue, size, ids)
                    .await;
                for message in &batch {
                    taken.insert(message.id);
                    batched_bytes += message.input.len();
                }
                event.batch = batch;
            }
            if is_stray {
                let stray =
                    HandledEvent::expired(event, ApiError::not_found(NO_CONSUMER), dispatcher);
                self.result.expired.push(stray);
            } else {
                running.started(&event.function);
                self.result.start.push(event);
            }
        }
        self.result.more = batched_bytes > SCAN_BATCHES_MAX_BYTES;
    }
}

/// The latest due time of the function's events that expire, if any do.
fn expired_until(backlog: &FunctionEvents, now: Timestamp) -> Option<Timestamp> {
    let max_age = EVENTS_WAITING_DAYS * 24 * 3600 * 1_000_000;
    let cutoff = now.0.saturating_sub(max_age);
    backlog
        .oldest
        .filter(|oldest| *oldest < cutoff)
        .map(|_| Timestamp(cutoff))
}

fn usages(backlog: &FunctionEvents, max_bytes: u64) -> impl Iterator<Item = Usage> {
    let ratios = [
        (
            "events",
            queue_usage(backlog.waiting, backlog.waiting_bytes, max_bytes),
        ),
        ("dead_letters", backlog.dead_bytes as f64 / max_bytes as f64),
    ];
    let reported = ratios
        .into_iter()
        .filter(|(_, ratio)| *ratio >= REPORTED_USAGE);
    reported.map(|(kind, ratio)| Usage {
        function: backlog.function.clone(),
        kind,
        ratio,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 24 * 3600 * 1_000_000;

    #[test]
    fn events_expire_only_by_their_age() {
        let now = Timestamp(100 * DAY);
        let backlog = |days| FunctionEvents {
            function: FunctionName::parse("f").unwrap(),
            waiting: u64::MAX,
            waiting_bytes: u64::MAX,
            dead_bytes: 0,
            oldest: Some(now.0 - days * DAY),
            next: None,
        };
        assert_eq!(expired_until(&backlog(29), now), None);
        let old = Timestamp(now.0 - EVENTS_WAITING_DAYS * DAY);
        assert_eq!(expired_until(&backlog(31), now), Some(old));
    }
}
