//! An object's alarm. It stays stored while its handler runs, so that it runs again after a failover.

use orama_proto::Timestamp;
use orama_proto::limits::{DURABLE_ALARM_RETRIES_MAX, DURABLE_EXHAUSTED_ALARM_DAYS};

use super::ObjectState;
use super::layer::{AlarmVersion, Layer};
use super::overlay::Overlay;
use crate::durable_objects::store::Alarm;

/// The delay doubles with each retry.
const FIRST_RETRY_MS: i64 = 2000;
/// The longest delay of an alarm that waits for a working release.
const WAITING_RETRY_MAX_MS: i64 = 60_000;
const EXHAUSTED_KEPT_MS: i64 = DURABLE_EXHAUSTED_ALARM_DAYS * 24 * 60 * 60 * 1000;

/// How a run has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RunResult {
    Succeeded,
    Failed,
    /// The class has no handler, or its constructor has failed. That uses up no retry.
    NotStarted,
}

/// One run of the alarm handler.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AlarmRun {
    /// In milliseconds since 1970.
    pub(crate) scheduled_time: i64,
    pub(crate) retry_count: u32,
    generation: u64,
}

/// What the end of a run has done to the alarm.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Ending {
    /// The alarm was set or deleted during the run, and that write stays.
    Replaced,
    Done,
    Retried,
    Waiting,
    Exhausted,
}

impl AlarmRun {
    pub(super) fn begin(overlay: &Overlay, now: i64) -> Option<Self> {
        Self::of(overlay.alarm(), now)
    }

    fn of(current: AlarmVersion, now: i64) -> Option<Self> {
        let alarm = current
            .alarm
            .filter(|alarm| alarm.due <= now && !alarm.is_exhausted())?;
        Some(Self {
            scheduled_time: alarm.time,
            retry_count: alarm.attempts,
            generation: current.generation,
        })
    }

    pub(super) fn end(self, overlay: &mut Overlay, result: RunResult, now: i64) -> Ending {
        if overlay.alarm().generation != self.generation {
            return Ending::Replaced;
        }
        let (alarm, ending) = match result {
            RunResult::Succeeded => (None, Ending::Done),
            RunResult::NotStarted => (Some(self.postponed(now)), Ending::Waiting),
            RunResult::Failed if self.is_last() => (Some(self.failed(now)), Ending::Exhausted),
            RunResult::Failed => (Some(self.failed(now)), Ending::Retried),
        };
        overlay.write_alarm(alarm);
        ending
    }

    fn is_last(self) -> bool {
        self.retry_count >= DURABLE_ALARM_RETRIES_MAX
    }

    /// The alarm after this run has failed.
    fn failed(self, now: i64) -> Alarm {
        let delay = if self.is_last() {
            EXHAUSTED_KEPT_MS
        } else {
            FIRST_RETRY_MS << self.retry_count
        };
        Alarm {
            time: self.scheduled_time,
            due: now.saturating_add(delay),
            attempts: self.retry_count + 1,
        }
    }

    /// The alarm after this run could not start. The delay grows with its lateness, so no count is stored.
    fn postponed(self, now: i64) -> Alarm {
        let lateness = now.saturating_sub(self.scheduled_time);
        Alarm {
            time: self.scheduled_time,
            due: now.saturating_add((lateness / 4).clamp(FIRST_RETRY_MS, WAITING_RETRY_MAX_MS)),
            attempts: self.retry_count,
        }
    }
}

fn now_ms() -> i64 {
    i64::try_from(Timestamp::now().0 / 1000).unwrap_or(i64::MAX)
}

impl ObjectState {
    pub(crate) fn is_alarm_due(&self, now: i64) -> bool {
        AlarmRun::begin(&self.inner.lock().turns.overlay, now).is_some()
    }

    /// Starts a run, if an alarm is due at `now` (in milliseconds since 1970) and none is running.
    pub(crate) fn begin_alarm(&self, now: i64) -> Option<AlarmRun> {
        let mut inner = self.lock_intact().ok()?;
        if inner.running_alarm.is_some() {
            return None;
        }
        let run = AlarmRun::begin(&inner.turns.overlay, now)?;
        inner.running_alarm = Some(run.generation);
        inner.started_alarm = Some(run.generation);
        Some(run)
    }

    /// Deletes the alarm or schedules its retry, as a part of the open turn. After a trap, discard the turn first.
    pub(crate) fn end_alarm(&self, run: AlarmRun, result: RunResult) {
        let now = now_ms();
        let mut inner = self.inner.lock();
        inner.running_alarm = None;
        let result = if inner.retries_alarm {
            result
        } else {
            RunResult::Succeeded
        };
        let ending = run.end(&mut inner.turns.overlay, result, now);
        let next = inner.turns.overlay.alarm().alarm;
        drop(inner);
        match (ending, next) {
            (Ending::Exhausted, _) => self.metrics.abandoned_alarms.inc(),
            (Ending::Waiting, _) => self.metrics.unstarted_alarms.inc(),
            // It may have become due during the run, when it could not start.
            (Ending::Replaced, Some(next)) => self.lease.note_alarm(next.due),
            _ => {}
        }
    }

    /// Schedules an exhausted alarm again, or deletes it once it has expired. Call it between turns.
    pub(crate) fn settle_exhausted_alarm(&self, is_retried: bool, now: i64) {
        let now = now.min((Timestamp::settled().0 / 1000).cast_signed());
        self.update(|turns| {
            let exhausted = turns.overlay.alarm().alarm.filter(|it| it.is_exhausted());
            if let Some(Alarm { time, .. }) = exhausted.filter(|it| is_retried || it.due <= now) {
                let renewed = Alarm {
                    time,
                    due: time,
                    attempts: 0,
                };
                turns.overlay.write_alarm(is_retried.then_some(renewed));
                turns.seal();
            }
        });
    }

    /// The write that counts a failed run of the stored alarm, if a run has started whose end is not committed.
    pub(super) fn lost_alarm_run(&self) -> Option<Layer> {
        let inner = self.inner.lock();
        let stored = inner.turns.overlay.committed_alarm();
        if inner.started_alarm? < stored.generation {
            return None;
        }
        let now = now_ms();
        let alarm = AlarmRun::of(stored, now)?.failed(now);
        if alarm.is_exhausted() {
            self.metrics.abandoned_alarms.inc();
        }
        let mut layer = Layer::default();
        layer.set_alarm(Some(AlarmVersion {
            alarm: Some(alarm),
            ..stored
        }));
        Some(layer)
    }

    /// The time of the alarm. An alarm whose handler is running is no longer set.
    pub(super) fn alarm_time(&self) -> Option<i64> {
        let inner = self.inner.lock();
        let current = inner.turns.overlay.alarm();
        let is_running = inner.running_alarm == Some(current.generation);
        current
            .alarm
            .filter(|alarm| !is_running && !alarm.is_exhausted())
            .map(|alarm| alarm.time)
    }

    pub(super) fn set_alarm(&self, time: Option<i64>) {
        let alarm = time.map(|time| Alarm {
            time,
            due: time,
            attempts: 0,
        });
        let mut inner = self.inner.lock();
        let overlay = &mut inner.turns.overlay;
        // The same time is written again, so that the end of a running handler does not delete it.
        if alarm.is_some() || overlay.alarm().alarm.is_some() {
            overlay.write_alarm(alarm);
        }
    }
}
