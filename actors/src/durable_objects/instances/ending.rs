//! The end of an instance: its last commits, and the errors for the events that it leaves unfinished.

use bytes::Bytes;
use futures::FutureExt;
use orama_proto::invocation::{InvocationStatus, LogLevel, LogLine};
use orama_proto::limits::{DURABLE_ALARM_MAX_SECONDS, DURABLE_BACKGROUND_MAX_SECONDS};
use orama_proto::{RequestId, Timestamp};

use super::ReplyPart;
use super::event::{self, Event, Origin};
use super::instance::Instance;
use super::lifetime::StopReason;
use super::mailbox::{AlarmJob, QueuedCall};
use super::metrics::EventResult;
use super::records::{OpenRecord, RecordedError};
use crate::durable_objects::state::{Broken, RunResult};
use crate::invoke::nested::CallFailure;
use crate::runtime::{GuestError, Outcome, gate};

/// Why an instance has stopped.
struct Cause {
    reason: StopReason,
    error: Option<GuestError>,
    broken: Option<Broken>,
    abort_message: Option<Bytes>,
}

impl Cause {
    fn lacks_resources(&self) -> bool {
        matches!(
            self.error,
            Some(GuestError::Instance(_) | GuestError::NodeMemory)
        )
    }

    /// Whether the object's code is at fault, so that a run of its alarm counts as an attempt.
    fn is_fault_of_object(&self) -> bool {
        use StopReason::{Aborted, AlarmTimeout, Expired, Failed, SocketTimeout};
        matches!(
            self.reason,
            Aborted | AlarmTimeout | Expired | Failed | SocketTimeout
        ) && !self.lacks_resources()
    }

    /// Whether the database has rejected a commit because of `commitWith`. The committer has counted a lost alarm run.
    fn has_failed_attachment(&self) -> bool {
        matches!(self.broken, Some(Broken::Attachment(_)))
    }

    /// Whether a run of the alarm needs no pause before the next, because its failure is stored.
    fn has_counted_alarm(&self, is_confirmed: bool) -> bool {
        (is_confirmed && self.is_fault_of_object()) || self.has_failed_attachment()
    }

    /// Whether the next instance would start under other conditions.
    fn is_transition(&self) -> bool {
        self.reason.is_retirement()
            || self.reason == StopReason::Deleted
            || self.broken == Some(Broken::Lost)
    }

    fn text(&self) -> String {
        let because = match (self.reason, &self.error, &self.broken) {
            (StopReason::Storage, _, Some(broken))
            | (_, _, Some(broken @ Broken::Attachment(_))) => return broken.to_string(),
            (StopReason::Failed, Some(error @ GuestError::Memory { .. }), _) => format!(
                "it failed: {error}. If it was changing a large SQL table, move its rows to a new table in batches, \
                 await storage.sync() after each, and drop the old table"
            ),
            (StopReason::Failed, Some(error), _) => format!("it failed: {error}"),
            (StopReason::Failed, None, _) => "it exited".to_owned(),
            (StopReason::Storage, ..) => "its writes could not be confirmed".to_owned(),
            (StopReason::Idle | StopReason::Evicted | StopReason::WornOut, ..) => {
                "it was evicted".to_owned()
            }
            (StopReason::Expired, ..) => {
                format!("it served no caller for {DURABLE_BACKGROUND_MAX_SECONDS} seconds")
            }
            (StopReason::AlarmTimeout, ..) => {
                format!("its alarm ran for more than {DURABLE_ALARM_MAX_SECONDS} seconds")
            }
            (StopReason::SocketTimeout, ..) => {
                "an event of a WebSocket exceeded its timeout".to_owned()
            }
            (StopReason::Outdated, ..) => {
                "its code was updated, or its secrets or namespace changed".to_owned()
            }
            (StopReason::Handover, ..) => "it moves to another node, or its node stops".to_owned(),
            (StopReason::Deleted, ..) => "it was deleted or replaced".to_owned(),
            (StopReason::Aborted, ..) => "it was aborted".to_owned(),
        };
        format!("the Durable Object was reset because {because}")
    }

    fn recorded(&self) -> RecordedError {
        let is_timeout = matches!(self.error, Some(GuestError::Timeout { .. }))
            || matches!(
                self.reason,
                StopReason::AlarmTimeout | StopReason::SocketTimeout
            );
        let status = if is_timeout {
            InvocationStatus::Timeout
        } else {
            InvocationStatus::Error
        };
        (status, self.text())
    }

    /// The last part for a caller. The guest's own words are only sent if its earlier writes are confirmed.
    fn last_part(&self, instance: u64, progress: Progress, is_confirmed: bool) -> ReplyPart {
        if let Some(message) = &self.abort_message
            && is_confirmed
            && progress != Progress::Streaming
        {
            return ReplyPart::Head {
                instance,
                was_reset: true,
                message: message.clone(),
                has_body: false,
                socket: None,
            };
        }
        let text = if is_confirmed {
            self.text()
        } else {
            self.broken.as_ref().unwrap_or(&Broken::Lost).to_string()
        };
        let outcome = match progress {
            Progress::Queued => "The call did not start",
            _ if self.has_failed_attachment() || self.broken == Some(Broken::OverShare) => {
                "The call's uncommitted turns were discarded"
            }
            _ if is_confirmed => {
                "The outcome of the call is unknown, and its unconfirmed writes were discarded"
            }
            _ => "The outcome of the call is unknown",
        };
        ReplyPart::Failed(CallFailure {
            message: format!("{text}. {outcome}"),
            retryable: !self.is_fault_of_object()
                && !self.has_failed_attachment()
                && !self.lacks_resources(),
            overloaded: self.lacks_resources(),
            reset: progress != Progress::Queued,
            exceeded_memory: match self.error {
                Some(GuestError::Memory { limit_mb, .. }) => Some(limit_mb),
                _ => None,
            },
        })
    }
}

/// How far a call got.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    Queued,
    Running,
    Streaming,
}

/// The work that an instance leaves behind.
struct Leftovers {
    events: Vec<Event>,
    /// The queued work that fails with the instance.
    calls: Vec<QueuedCall>,
    alarm: Option<AlarmJob>,
    /// Whether any caller may get an error.
    has_callers: bool,
}

impl Instance {
    /// Ends an instance whose guest has stopped. `outputs` is the rest of [`Self::send_outputs`]. No commit is in
    /// flight afterwards.
    pub(super) async fn end(
        &self,
        reason: StopReason,
        mut outcome: Outcome,
        outputs: impl Future<Output = ()>,
    ) {
        self.state.discard_unsealed();
        self.node.capacity.unpark(self.id);
        self.set_unattended(&mut self.events.lock(), false);
        let abort_message = self.events.lock().abort_message.take();
        let mut cause = Cause {
            reason: abort_message
                .as_ref()
                .map_or(reason, |_| StopReason::Aborted),
            error: outcome.result.err(),
            broken: self.state.broken().now_or_never(),
            abort_message,
        };
        self.node.metrics.stopped(cause.reason);
        if matches!(
            cause.reason,
            StopReason::Aborted | StopReason::Failed | StopReason::Deleted
        ) {
            self.node.break_stubs(self.id);
        }
        outcome.logs.extend(self.report_dropped_work(&cause));
        let mut left = self.take_leftovers(&cause);

        let ticket = left.has_callers.then(|| self.state.ticket());
        let (confirmed, (), ()) = tokio::join!(gate::released(ticket), self.state.close(), outputs);
        let is_confirmed = confirmed.is_ok();
        cause.broken = self.state.broken().now_or_never();
        left.events.append(&mut self.events.lock().unconfirmed);

        // The last lines most likely belong to the event that started last.
        left.events.sort_by_key(|event| event.record.started);
        if let Some(event) = left.events.last_mut() {
            event
                .record
                .add_log(outcome.logs, outcome.dropped_log_lines);
        } else {
            let has_failed = cause.has_failed_attachment()
                || matches!(
                    cause.reason,
                    StopReason::Aborted | StopReason::Failed | StopReason::Storage
                );
            if has_failed || !outcome.logs.is_empty() {
                let mut record = OpenRecord::background(RequestId::random());
                record.memory_peak = outcome.memory_peak;
                record.add_log(outcome.logs, outcome.dropped_log_lines);
                self.recorder
                    .end_background(record, has_failed.then(|| cause.recorded()));
            }
        }
        for mut event in left.events {
            event.record.memory_peak = outcome.memory_peak;
            self.fail(event, &cause, is_confirmed);
        }
        for call in left.calls {
            let part = if is_confirmed {
                cause.last_part(self.id, Progress::Queued, true)
            } else {
                ReplyPart::NotStarted
            };
            event::send_last(call.reply, part);
        }
        if let Some(job) = left.alarm.filter(|_| cause.has_counted_alarm(is_confirmed)) {
            job.finish();
        }
        self.leave_sockets(cause.reason, cause.lacks_resources())
            .await;
    }

    /// The log line for timers and operations that are cut off. No caller would report their loss.
    fn report_dropped_work(&self, cause: &Cause) -> Option<LogLine> {
        let events = self.events.lock();
        let has_own_error = matches!(cause.reason, StopReason::Aborted | StopReason::Failed);
        if has_own_error
            || events.is_guest_idle
            || !events.has_progressed
            || !events.running.is_empty()
        {
            return None;
        }
        self.node.metrics.dropped_work.inc();
        Some(LogLine {
            level: LogLevel::Warn,
            message: format!(
                "pending timers or background work were dropped: {}",
                cause.text()
            ),
            timestamp: Timestamp::now(),
            is_from_platform: true,
        })
    }

    /// Takes the running events, and the queued ones that the next instance will not get. Counts a failed alarm.
    fn take_leftovers(&self, cause: &Cause) -> Leftovers {
        let mut events = self.events.lock();
        events.outbox = None;
        let running = Vec::from_iter(events.running.drain().map(|(_, event)| event));
        // Another instance would fail in the same way, again and again.
        let is_stuck = !events.has_progressed && !cause.is_transition();
        let mut mailbox = self.object.mailbox.lock();
        let calls = if is_stuck || cause.reason == StopReason::Aborted {
            mailbox.take_calls()
        } else {
            Vec::new()
        };
        let alarm = is_stuck.then(|| mailbox.take_alarm()).flatten();
        drop(mailbox);

        if cause.is_fault_of_object() {
            let running_alarm = running.iter().find_map(|event| match event.origin {
                Origin::Alarm { run, .. } => Some(run),
                Origin::Call { .. } | Origin::Socket(_) => None,
            });
            let due = || self.state.begin_alarm(event::now_ms());
            let failed_run = match (running_alarm, events.ended_alarm) {
                (Some(run), _) => Some(run),
                // If the same run is due again, its end was discarded.
                (None, Some(ended)) => due().filter(|run| {
                    run.scheduled_time == ended.scheduled_time
                        && run.retry_count == ended.retry_count
                }),
                (None, None) => alarm.as_ref().and_then(|_| due()),
            };
            if let Some(run) = failed_run {
                let result = if is_stuck {
                    RunResult::NotStarted
                } else {
                    RunResult::Failed
                };
                self.state.end_alarm(run, result);
            }
        }
        Leftovers {
            has_callers: events.unfinished > 0 || !calls.is_empty() || alarm.is_some(),
            events: running,
            calls,
            alarm,
        }
    }

    fn fail(&self, event: Event, cause: &Cause, is_confirmed: bool) {
        let progress = if event.is_streaming() {
            Progress::Streaming
        } else {
            Progress::Running
        };
        let kind = event.kind();
        match event.origin {
            Origin::Call { reply, .. } => {
                event::send_last(reply, cause.last_part(self.id, progress, is_confirmed));
            }
            Origin::Alarm { job, .. } if cause.has_counted_alarm(is_confirmed) => job.finish(),
            // The alarm stays due, and the socket closes.
            Origin::Alarm { .. } | Origin::Socket(_) => {}
        }
        self.node.metrics.event_ended(kind, EventResult::Reset);
        self.recorder.end(event.record, Some(cause.recorded()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure(part: ReplyPart) -> CallFailure {
        match part {
            ReplyPart::Failed(failure) => failure,
            _ => panic!("it is not a failure"),
        }
    }

    #[test]
    fn words_of_the_guest_leave_only_after_its_writes_are_confirmed() {
        let trapped = Cause {
            reason: StopReason::Failed,
            error: Some(GuestError::Trap("the balance is 7".to_owned())),
            broken: None,
            abort_message: None,
        };
        let confirmed = failure(trapped.last_part(1, Progress::Running, true));
        assert!(confirmed.message.contains("balance") && !confirmed.retryable);
        let unconfirmed = failure(trapped.last_part(1, Progress::Running, false));
        assert!(!unconfirmed.message.contains("balance"));
        assert!(unconfirmed.message.ends_with("is unknown") && unconfirmed.reset);

        let aborted = Cause {
            reason: StopReason::Aborted,
            error: None,
            broken: None,
            abort_message: Some(Bytes::from_static(b"error")),
        };
        let head = aborted.last_part(1, Progress::Queued, true);
        assert!(matches!(
            head,
            ReplyPart::Head {
                was_reset: true,
                ..
            }
        ));
        assert!(failure(aborted.last_part(1, Progress::Running, false)).reset);
        assert!(failure(aborted.last_part(1, Progress::Streaming, true)).reset);
    }
}
