//! Runs cron schedules. Each tick runs once across the cluster.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use orama_cluster::meta::Trigger;
use orama_proto::log_limiter::LogLimiter;
use orama_proto::sql::{DatabaseId, SqlError};
use orama_proto::trigger::TriggerSource;
use orama_proto::{Namespace, RequestId, Timestamp};
use tokio::sync::Mutex;

use super::queue::{self, text};
use super::wrong_clock::is_ahead;
use super::{Inner, Schedule};
use crate::database::Headroom;

/// A time that passed while leaders changed still gets its run within this time. Later it counts as missed.
const LATENESS_MAX: Duration = Duration::from_secs(60);

/// The schedules that this node serves. Each waits for its own database only.
#[derive(Default)]
pub(super) struct Schedules(HashMap<(Namespace, String), Arc<Mutex<Option<ScheduleState>>>>);

struct ScheduleState {
    schedule: Schedule,
    /// The last time that got a run or was counted as missed.
    last: Timestamp,
    next: Option<Timestamp>,
}

impl Schedules {
    /// Starts the functions that are due.
    pub(super) fn round(&mut self, events: &Arc<Inner>) {
        let now = Timestamp::now();
        let mut mine = HashSet::new();
        for trigger in events.meta.schedules() {
            let record = &trigger.record;
            if !events
                .database_of(&record.namespace)
                .is_some_and(|it| events.serves(&it))
            {
                continue;
            }
            // A namespace that was restored under another name has triggers with the ids of the first one.
            let id = (record.namespace.clone(), record.id.clone());
            mine.insert(id.clone());
            let timed = Arc::clone(self.0.entry(id).or_default());
            // Skips a schedule that is still being served.
            let Ok(mut timed) = timed.try_lock_owned() else {
                continue;
            };
            if timed.as_ref().is_some_and(|timed| timed.is_idle(now)) {
                continue;
            }
            let events = Arc::clone(events);
            tokio::spawn(async move {
                let seen_to = match timed.as_mut() {
                    Some(timed) => events.start_due(&trigger, timed, now).await,
                    None => events
                        .read_state(&trigger)
                        .await
                        .map(|begun| *timed = begun),
                };
                if let Err(error) = seen_to {
                    log_failure(&trigger.record.namespace, &error);
                }
            });
        }
        self.0.retain(|id, _| mine.contains(id));
    }
}

impl ScheduleState {
    fn new(schedule: Schedule, last: Timestamp) -> Self {
        let next = schedule.after(last);
        Self {
            schedule,
            last,
            next,
        }
    }

    /// Whether nothing is due yet.
    fn is_idle(&self, now: Timestamp) -> bool {
        self.next.is_none_or(|next| next > now) && !is_ahead(self.last, now)
    }
}

impl Inner {
    fn database_of(&self, namespace: &Namespace) -> Option<DatabaseId> {
        Some(DatabaseId {
            born: self.meta.namespace(namespace)?.created_at,
            namespace: namespace.clone(),
        })
    }

    /// Reads when a schedule ran last; `None` when it cannot be read.
    async fn read_state(&self, trigger: &Trigger) -> Result<Option<ScheduleState>, SqlError> {
        let record = &trigger.record;
        let TriggerSource::Schedule(expression) = &record.source else {
            return Ok(None);
        };
        // The expression was checked when the trigger was created, but a later release may accept more than
        // this one.
        let Ok(schedule) = Schedule::parse(expression) else {
            static LIMITER: LogLimiter = LogLimiter::new();
            if LIMITER.due() {
                tracing::warn!(
                    namespace = %record.namespace, function = %record.function, expression,
                    "this release cannot parse a cron schedule, so it does not run"
                );
            }
            return Ok(None);
        };
        let last = self.last_tick(&record.namespace, &record.id).await?;
        Ok(Some(ScheduleState::new(
            schedule,
            last.max(record.created_at),
        )))
    }

    /// Starts the function for the last time that has passed.
    async fn start_due(
        &self,
        trigger: &Trigger,
        timed: &mut ScheduleState,
        now: Timestamp,
    ) -> Result<(), SqlError> {
        if is_ahead(timed.last, now) {
            let (namespace, function) = (&trigger.record.namespace, &trigger.record.function);
            tracing::warn!(%namespace, %function, "a schedule last ran by a clock that was ahead; it resumes now");
            *timed = ScheduleState::new(timed.schedule.clone(), now);
            return Ok(());
        }
        if let Some((tick, earlier)) = timed.schedule.passed(timed.last, now) {
            self.tick(trigger, tick, earlier, now).await?;
            *timed = ScheduleState::new(timed.schedule.clone(), tick);
        }
        Ok(())
    }

    async fn last_tick(&self, namespace: &Namespace, id: &str) -> Result<Timestamp, SqlError> {
        #[derive(serde::Deserialize)]
        struct Last {
            ticked_at: u64,
        }
        let sql = "SELECT ticked_at FROM _orama_triggers WHERE id = ?1";
        let found: Vec<Last> = self.queue.rows(namespace, sql, vec![text(id)]).await?;
        Ok(Timestamp(found.first().map_or(0, |last| last.ticked_at)))
    }

    /// Starts a run for a time, or counts it as missed with those before it.
    async fn tick(
        &self,
        trigger: &Trigger,
        tick: Timestamp,
        earlier: u64,
        now: Timestamp,
    ) -> Result<(), SqlError> {
        let record = &trigger.record;
        let is_late = now.0.saturating_sub(tick.0) > LATENESS_MAX.as_micros() as u64;
        let is_active = self
            .meta
            .resolve(&record.namespace, &record.function, None)
            .is_some();
        let request_id = RequestId::random();
        let ops = match is_late || !is_active {
            // A disabled function is not started, and this does not count as missed.
            true => queue::skip_run(&record.id, tick, if is_active { earlier + 1 } else { 0 }),
            false => queue::tick(
                (&record.id, record.source.as_str()),
                &record.function,
                tick,
                request_id.as_str(),
                earlier,
            ),
        };
        let Some(database) = self.database_of(&record.namespace) else {
            return Ok(());
        };
        // Works also in a full database, because the function may be the one that cleans it up.
        let noted = self
            .queue
            .note(&database, &request_id, ops, Headroom::Platform);
        if let Some(error) = noted.await? {
            return Err(error);
        }
        self.metrics.missed.inc_by(earlier + u64::from(is_late));
        Ok(())
    }
}

fn log_failure(namespace: &Namespace, error: &SqlError) {
    static LIMITER: LogLimiter = LogLimiter::new();
    if LIMITER.due() {
        tracing::warn!(%namespace, error = error.message, "failed to process a cron schedule; retrying");
    }
}
