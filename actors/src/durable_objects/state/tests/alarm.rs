//! The end of an alarm's run.

use super::super::alarm::RunResult::{Failed, NotStarted, Succeeded};
use super::super::alarm::{AlarmRun, Ending};
use super::super::overlay::{Overlay, TransactionKind};
use crate::durable_objects::store::Alarm;

const ALARM: Alarm = Alarm {
    time: 100,
    due: 100,
    attempts: 0,
};

fn running() -> (Overlay, AlarmRun) {
    let overlay = Overlay::new(Some(ALARM));
    assert_eq!(AlarmRun::begin(&overlay, 99), None);
    let run = AlarmRun::begin(&overlay, 100).unwrap();
    (overlay, run)
}

#[test]
fn failing_alarm_is_retried_six_times_with_doubling_delays() {
    let (mut overlay, mut run) = running();
    for (retry, delay) in (1..).zip([2000, 4000, 8000, 16_000, 32_000, 64_000]) {
        assert_eq!(run.end(&mut overlay, Failed, 500), Ending::Retried);
        assert_eq!(AlarmRun::begin(&overlay, 499 + delay), None);
        run = AlarmRun::begin(&overlay, 500 + delay).unwrap();
        assert_eq!((run.scheduled_time, run.retry_count), (100, retry));
    }
    assert_eq!(run.end(&mut overlay, Failed, 500), Ending::Exhausted);
    assert!(overlay.alarm().alarm.unwrap().is_exhausted());
    assert_eq!(AlarmRun::begin(&overlay, i64::MAX), None);
}

#[test]
fn alarm_that_cannot_start_keeps_its_retries_and_is_tried_every_minute() {
    let (mut overlay, mut run) = running();
    for now in (1..100).map(|minute| minute * 60_000) {
        assert_eq!(run.end(&mut overlay, NotStarted, now), Ending::Waiting);
        assert_eq!(AlarmRun::begin(&overlay, now + 1999), None);
        run = AlarmRun::begin(&overlay, now + 60_000).unwrap();
        assert_eq!(run.retry_count, 0);
    }
}

#[test]
fn alarm_that_its_handler_sets_to_the_same_time_stays() {
    for result in [Succeeded, Failed, NotStarted] {
        let (mut overlay, run) = running();
        overlay.write_alarm(Some(ALARM));
        overlay.seal();
        overlay.propose();
        overlay.committed();
        assert_eq!(run.end(&mut overlay, result, 500), Ending::Replaced);
        assert_eq!(overlay.alarm().alarm, Some(ALARM));
    }
}

#[test]
fn undone_write_does_not_replace_the_running_alarm() {
    let (mut overlay, run) = running();
    overlay.begin(TransactionKind::Sync);
    overlay.write_alarm(Some(ALARM));
    overlay.roll_back();
    assert_eq!(run.end(&mut overlay, Succeeded, 500), Ending::Done);
    assert_eq!(overlay.alarm().alarm, None);

    let (mut overlay, run) = running();
    overlay.write_alarm(None);
    overlay.discard_open();
    assert_eq!(run.end(&mut overlay, Failed, 500), Ending::Retried);
}
