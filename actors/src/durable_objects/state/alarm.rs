//! An object's alarm. It stays stored while its handler runs, so that it runs again after a failover.

use orama_proto::Timestamp;

use super::ObjectState;
use super::layer::{AlarmVersion, Layer};
use super::overlay::Overlay;
use crate::durable_objects::store::Alarm;

/// As on Cloudflare.
const RETRIES_MAX: u32 = 6;
/// The delay doubles with each retry.
const FIRST_RETRY_MS: i64 = 2000;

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
    Abandoned,
}

impl AlarmRun {
    pub(super) fn begin(overlay: &Overlay, now: i64) -> Option<Self> {
        Self::of(overlay.alarm(), now)
    }

    fn of(current: AlarmVersion, now: i64) -> Option<Self> {
        let alarm = current.alarm.filter(|alarm| alarm.due <= now)?;
        Some(Self {
            scheduled_time: alarm.time,
            retry_count: alarm.attempts,
            generation: current.generation,
        })
    }

    pub(super) fn end(self, overlay: &mut Overlay, succeeded: bool, now: i64) -> Ending {
        if overlay.alarm().generation != self.generation {
            return Ending::Replaced;
        }
        if succeeded {
            overlay.write_alarm(None);
            return Ending::Done;
        }
        let retry = self.retry(now);
        overlay.write_alarm(retry);
        retry.map_or(Ending::Abandoned, |_| Ending::Retried)
    }

    /// The alarm after this run has failed. `None` after the last retry.
    fn retry(self, now: i64) -> Option<Alarm> {
        (self.retry_count < RETRIES_MAX).then(|| Alarm {
            time: self.scheduled_time,
            due: now.saturating_add(FIRST_RETRY_MS << self.retry_count),
            attempts: self.retry_count + 1,
        })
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
    pub(crate) fn end_alarm(&self, run: AlarmRun, succeeded: bool) {
        let now = now_ms();
        let mut inner = self.inner.lock();
        inner.running_alarm = None;
        let succeeded = succeeded || !inner.retries_alarm;
        let ending = run.end(&mut inner.turns.overlay, succeeded, now);
        let next = inner.turns.overlay.alarm().alarm;
        drop(inner);
        match (ending, next) {
            (Ending::Abandoned, _) => self.metrics.abandoned_alarms.inc(),
            // It may have become due during the run, when it could not start.
            (Ending::Replaced, Some(next)) => self.lease.note_alarm(next.due),
            _ => {}
        }
    }

    /// The write that counts a failed run of the stored alarm, if a run has started whose end is not committed.
    pub(super) fn lost_alarm_run(&self) -> Option<Layer> {
        let inner = self.inner.lock();
        let stored = inner.turns.overlay.committed_alarm();
        if inner.started_alarm? < stored.generation {
            return None;
        }
        let now = now_ms();
        let alarm = AlarmRun::of(stored, now)?.retry(now);
        if alarm.is_none() {
            self.metrics.abandoned_alarms.inc();
        }
        let mut layer = Layer::default();
        layer.set_alarm(Some(AlarmVersion { alarm, ..stored }));
        Some(layer)
    }

    /// The time of the alarm. An alarm whose handler is running is no longer set.
    pub(super) fn alarm_time(&self) -> Option<i64> {
        let inner = self.inner.lock();
        let current = inner.turns.overlay.alarm();
        let is_running = inner.running_alarm == Some(current.generation);
        current
            .alarm
            .filter(|_| !is_running)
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
