//! Scans the event queue of a database: picks the events to deliver now, and expires those that have waited too
//! long. Dead letters beyond the size limit are deleted, and counted.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use orama_proto::function::FunctionStatus;
use orama_proto::limits::{
    EVENTS_SHARE, EVENTS_SHARE_MIN_BYTES, EVENTS_WAITING_DAYS, EVENTS_WAITING_MAX,
};
use orama_proto::log_limiter::LogLimiter;
use orama_proto::sql::{DatabaseId, SqlError};
use orama_proto::topology::Release;
use orama_proto::{ApiError, ErrorCode, FunctionName, Namespace, Timestamp};

use super::Inner;
use super::concurrency::Running;
use super::due::{FunctionEvents, Wanted};
use super::event::Event;
use super::outcome::after;
use super::queue::Room;
use super::serve::{DatabaseServer, HandledEvent};
use super::throttle::Throttles;

/// How often events are looked at that wait for a disabled function: some may have waited too long.
const CHECK_INTERVAL: Duration = Duration::from_secs(3600);
/// The pause after dead letters could not be deleted, or timers could not be queued.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Events that are given up at once.
const GIVEN_UP_AT_ONCE: usize = 20;

/// What is to be done with the events of a database.
#[derive(Default)]
pub(super) struct ScanResult {
    pub(super) start: Vec<Event>,
    pub(super) given_up: Vec<HandledEvent>,
    /// Whether more may be due.
    pub(super) more: bool,
    /// When to look again, if nothing happens before.
    pub(super) next: Option<Timestamp>,
}

impl Inner {
    /// How many events may wait.
    pub(super) fn room(&self, namespace: &Namespace) -> Room {
        match self.meta.topology().all_know(Release::EVENT_COUNTS) {
            true => Room::OfFunction {
                bytes: self.share(namespace),
            },
            false => Room::OfNamespace,
        }
    }

    /// Bytes that the waiting events of a function may take, and again its dead letters.
    pub(super) fn share(&self, namespace: &Namespace) -> u64 {
        let limit = self.queue.sql.max_bytes_of(namespace);
        match limit < self.queue.sql.max_bytes() {
            true => limit / EVENTS_SHARE,
            false => (limit / EVENTS_SHARE).max(EVENTS_SHARE_MIN_BYTES),
        }
    }

    /// Bytes that the results of a namespace's asynchronous invocations may take.
    pub(super) fn results_share(&self, namespace: &Namespace) -> u64 {
        self.queue.sql.max_bytes_of(namespace) / EVENTS_SHARE
    }

    /// Whether a function is disabled and its events wait.
    pub(super) fn is_paused(&self, namespace: &Namespace, function: &FunctionName) -> bool {
        let latest = self.meta.function(namespace, function, None);
        latest.is_some_and(|version| version.status == FunctionStatus::Paused)
            && self.meta.resolve(namespace, function, None).is_none()
    }

    /// Looks at the events of a database. At most `room` start their functions.
    pub(super) async fn scan(
        self: &Arc<Self>,
        database: &DatabaseId,
        server: &DatabaseServer,
        under_way: &HashMap<i64, usize>,
        room: usize,
        paces: &mut Throttles,
        running: &mut Running,
    ) -> Result<ScanResult, SqlError> {
        let (now, namespace) = (Timestamp::now(), &database.namespace);
        let changed = |function: &FunctionName| {
            let version = self.meta.resolve(namespace, function, None);
            version.map_or(Timestamp(0), |version| version.updated_at)
        };
        let held = paces.held(now, changed);
        let paused = self.meta.paused_functions(namespace);
        let share = self.share(namespace);
        let batch = running.batch(room);
        let wanted = Wanted {
            now,
            under_way,
            most: batch,
            held: &[&held.waiting[..], &paused, running.limited()].concat(),
            on_trial: &held.on_trial,
            dead_bytes: share,
        };
        let due = self.due_in_order(database, server, &wanted).await?;

        let mut found = ScanResult::default();
        let mut times = vec![
            due.next,
            self.check_timers(database, due.dispatch.next_timer, now)
                .await,
        ];
        let mut oldest: Vec<u64> = due.events.iter().map(|event| event.at).collect();
        let mut held_events = 0;
        for of in &due.functions {
            let is_paused = paused.contains(&of.function);
            let is_held = is_paused || paces.is_failing(&of.function);
            if is_held {
                held_events += of.waiting;
            }
            if is_paused {
                times.push(Some(after(now, CHECK_INTERVAL)));
            } else {
                times.push(of.next.map(Timestamp));
                let is_unread = is_held || running.limited().contains(&of.function);
                oldest.extend(of.oldest.filter(|_| is_unread));
            }
            if of.dead_bytes > share && !self.drop_dead_letters(database, of, share).await {
                times.push(Some(after(now, RETRY_DELAY)));
            }
            if let Some((due, why)) = too_many(of, is_held, share, now) {
                let error = ApiError::new(ErrorCode::Conflict, why);
                let events =
                    self.queue
                        .oldest(namespace, &of.function, due, under_way, GIVEN_UP_AT_ONCE);
                let given_up = |event| HandledEvent::given_up(event, error.clone(), self);
                found
                    .given_up
                    .extend(events.await?.into_iter().map(given_up));
            }
        }
        // Nothing may fail from here on: what may start is taken for started.
        let (read, limited) = (due.events.len(), running.limited().len());
        let mut limits = HashMap::new();
        for event in due.events {
            let function = &event.function;
            let is_given_up = found.given_up.iter().any(|g| g.event.id == event.id);
            let limit = limits
                .entry(function.clone())
                .or_insert_with(|| self.limit(namespace, function));
            if !is_given_up
                && running.has_room(function, *limit)
                && paces.may_start(&event, changed(function), now)
            {
                running.started(function);
                found.start.push(event);
            }
        }
        running.adapt_batch(batch, read, found.start.len());
        // The next read leaves out a function that has reached its limit, and finds the events behind it.
        found.more = due.more && (!found.start.is_empty() || running.limited().len() > limited);
        times.push(paces.next(now));
        found.next = times.into_iter().flatten().min();
        let oldest = oldest.into_iter().min().map(Timestamp);
        self.show(
            server,
            (due.waiting, held_events, due.dispatch.timers),
            oldest,
        );
        Ok(found)
    }

    /// Fires the timers that are due. Returns when to look at them again.
    async fn check_timers(
        &self,
        database: &DatabaseId,
        first: Option<u64>,
        now: Timestamp,
    ) -> Option<Timestamp> {
        let first = Timestamp(first?);
        if first > now {
            return Some(first);
        }
        if !self.has_wrong_clock()
            && let Err(error) = self.fire_timers(database, now).await
        {
            static LIMITER: LogLimiter = LogLimiter::new();
            if LIMITER.due() {
                tracing::warn!(namespace = %database.namespace, error = error.message, "due timers cannot be queued; will retry");
            }
        }
        Some(after(now, RETRY_DELAY))
    }

    /// Deletes the oldest dead letters of a function, until a tenth of its share is free. Returns whether that
    /// worked.
    async fn drop_dead_letters(
        &self,
        database: &DatabaseId,
        of: &FunctionEvents,
        share: u64,
    ) -> bool {
        let surplus = of.dead_bytes - share + share / 10;
        let namespace = &database.namespace;
        let dropped = self
            .queue
            .drop_dead_letters(namespace, &of.function, surplus);
        match dropped.await {
            Ok(dropped) => {
                self.metrics.dropped.inc_by(dropped);
                tracing::warn!(
                    %namespace, function = %of.function, dropped, limit_bytes = share,
                    "the oldest dead letters of a function were deleted, because they take too much space"
                );
                true
            }
            Err(error) => {
                tracing::debug!(%namespace, function = %of.function, error = error.message, "dead letters cannot be deleted");
                false
            }
        }
    }
}

/// Whether events of a function have to go, and why: those that were due at the time that is returned. A function
/// that gets its events and is only slow keeps them all; then publishing is refused.
fn too_many(
    of: &FunctionEvents,
    is_held: bool,
    share: u64,
    now: Timestamp,
) -> Option<(Timestamp, String)> {
    let age = EVENTS_WAITING_DAYS * 24 * 3600 * 1_000_000;
    let before = now.0.saturating_sub(age);
    if of.oldest.is_some_and(|oldest| oldest < before) {
        let why = format!("it waited for {EVENTS_WAITING_DAYS} days");
        return Some((Timestamp(before), why));
    }
    // A tenth stays free, so that publishing is not refused while the oldest go.
    let is_full = of.waiting > EVENTS_WAITING_MAX / 10 * 9 || of.waiting_bytes > share / 10 * 9;
    (is_held && is_full).then(|| {
        static LIMITER: LogLimiter = LogLimiter::new();
        if LIMITER.due() {
            tracing::warn!(function = %of.function, waiting = of.waiting, "too many events wait for a function that is disabled or keeps failing: the oldest become dead letters");
        }
        let why = "too many events waited for the function, which was disabled or kept failing";
        (now, why.to_owned())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 24 * 3600 * 1_000_000;

    #[test]
    fn events_go_when_they_are_old_or_too_many_wait_for_a_function_that_gets_none() {
        let now = Timestamp(100 * DAY);
        let goes = |waiting, waiting_bytes, days, is_held| {
            let of = FunctionEvents {
                function: FunctionName::parse("f").unwrap(),
                waiting,
                waiting_bytes,
                dead_bytes: 0,
                oldest: Some(now.0 - days * DAY),
                next: None,
            };
            too_many(&of, is_held, 1_000, now).map(|(due, _)| due)
        };
        for is_held in [false, true] {
            assert_eq!(goes(1, 1, 29, is_held), None);
            let old = Timestamp(now.0 - EVENTS_WAITING_DAYS * DAY);
            assert_eq!(goes(1, 1, 31, is_held), Some(old));
        }
        // Whoever publishes for a function that is only slow is refused instead.
        assert_eq!(goes(EVENTS_WAITING_MAX, 1_000, 1, false), None);
        assert_eq!(goes(EVENTS_WAITING_MAX, 1, 1, true), Some(now));
        assert_eq!(goes(1, 901, 1, true), Some(now));
        assert_eq!(goes(1, 900, 1, true), None);
    }
}
