//! Records the result of a batch of a named queue, message by message.

use std::collections::HashMap;
use std::time::Duration;

use orama_proto::function::QueueConsumer;
use orama_proto::limits::QUEUE_DELAY_MAX_SECS;
use orama_proto::sql::{DatabaseId, SqlOp};
use orama_proto::{ApiError, ErrorCode, FunctionName, Namespace, Timestamp};
use serde::Deserialize;

use super::Dispatcher;
use super::state::{HandledEvent, NewDeadLetter};
use crate::database::tables::{params, platform_op};
use crate::events::queue::attempt::{NextStep, truncate_error};
use crate::events::queue::event::Event;
use crate::events::queue::statements::{delete_handled, insert_events, make_dead_letter, postpone};
use crate::events::time::after;

pub(super) const NO_CONSUMER: &str = "the queue has no consumer";
/// The pause of a message whose consumer may just have changed.
const UNSURE_DELAY: Duration = Duration::from_secs(1);
/// The pause of a message that has no room among the dead letters.
const NO_ROOM_DELAY: Duration = Duration::from_secs(30);

/// The last line of a consumer's output.
#[derive(Deserialize)]
struct Report {
    /// The ids of the messages to retry, with their delays in seconds. All other messages are acknowledged.
    retries: HashMap<String, Option<u32>>,
    error: String,
}

/// Whether an invocation failed after its handler had started.
fn has_run(error: &ApiError) -> bool {
    match error.code {
        ErrorCode::FunctionExecutionFailed | ErrorCode::Timeout => true,
        // The node has stopped the guest for lack of memory. A rejection before the start is retryable.
        ErrorCode::ServiceUnavailable => !error.retryable,
        _ => false,
    }
}

/// The report of a consumer that has run. If it has not finished, all its messages are retried.
fn report_of(handled: &HandledEvent) -> Option<Report> {
    let error = match &handled.result {
        Some(Ok(completed)) => {
            let line = completed.output.rsplit(|byte| *byte == b'\n').next();
            match serde_json::from_slice(line.unwrap_or_default()) {
                Ok(report) => return Some(report),
                Err(_) => "the function did not report which messages it has handled".into(),
            }
        }
        Some(Err(error)) if has_run(error) => error.message.clone(),
        Some(Err(_)) => return None,
        None => "the function ended without a result".into(),
    };
    let messages = handled.event.with_batch();
    let retries = messages.map(|it| (it.event.clone(), None)).collect();
    Some(Report { retries, error })
}

/// Copies a message to a consumer. An UPDATE would not change the counts of the two functions.
fn copy(
    message: &Event,
    function: &FunctionName,
    queue: &str,
    attempts: u32,
    now: Timestamp,
) -> SqlOp {
    platform_op(
        concat!(
            insert_events!(),
            " SELECT event, ?3, 0, kind, '', ?4, 0, 0, caller, at, ?5, ?6, input FROM _orama_events \
             WHERE id = ?1 AND event = ?2"
        ),
        params![message.id, &message.event, function, queue, now, attempts],
    )
}

/// The next step for a message whose batch has run. `attempts` includes that run.
fn step_after_run(
    message: &Event,
    attempts: u32,
    report: &Report,
    settings: Option<&QueueConsumer>,
) -> NextStep {
    let Some(delay) = report.retries.get(&message.event) else {
        return NextStep::Done;
    };
    // There are no settings if the queue has lost its consumer during the run.
    let Some(settings) = settings.filter(|it| attempts <= it.max_retries) else {
        return NextStep::Dead(truncate_error(&report.error));
    };
    let seconds = match delay.unwrap_or(settings.retry_delay) {
        0 => settings.max_batch_timeout,
        seconds => seconds.min(QUEUE_DELAY_MAX_SECS),
    };
    NextStep::Retry(Duration::from_secs(seconds.into()))
}

impl Dispatcher {
    /// The statements that record the result of a batch. Its dead letters are added to `dead`.
    pub(super) async fn batch_outcome(
        &self,
        database: &DatabaseId,
        handled: &HandledEvent,
        queue: &str,
        now: Timestamp,
        dead: &mut Vec<NewDeadLetter>,
    ) -> Vec<SqlOp> {
        match report_of(handled) {
            Some(report) => self.delivered_outcome(
                &database.namespace,
                &handled.event,
                queue,
                &report,
                now,
                dead,
            ),
            None => {
                self.undelivered_outcome(database, handled, queue, now, dead)
                    .await
            }
        }
    }

    fn delivered_outcome(
        &self,
        namespace: &Namespace,
        first: &Event,
        queue: &str,
        report: &Report,
        now: Timestamp,
        dead: &mut Vec<NewDeadLetter>,
    ) -> Vec<SqlOp> {
        let consumer = self.queue.consumer(namespace, queue);
        let settings = consumer.as_ref().map(|(_, settings)| settings);
        let dead_letter_queue = settings.and_then(|it| it.dead_letter_queue.as_ref());
        let fallback = dead_letter_queue.and_then(|queue| self.queue.consumer(namespace, queue));
        let mut ops = Vec::new();
        let mut to_delete = Vec::new();
        for message in first.with_batch() {
            let row = (message.id, message.event.as_str());
            let attempts = message.attempts + 1;
            let step = step_after_run(message, attempts, report, settings);
            self.metrics.ended(step.counted_as());
            match (step, &fallback) {
                (NextStep::Retry(pause), _) => {
                    ops.push(postpone(message, after(now, pause), attempts));
                }
                (NextStep::Dead(_), Some((function, settings))) => {
                    ops.push(copy(message, function, &settings.queue, 0, now));
                    to_delete.push(row);
                }
                (NextStep::Dead(error), None) => {
                    ops.extend(make_dead_letter(message, attempts, now, &error));
                    dead.push(NewDeadLetter::new(message, attempts, error));
                }
                _ => to_delete.push(row),
            }
        }
        ops.push(delete_handled(&to_delete));
        ops
    }

    /// Moves, postpones or dead-letters a batch that no handler has seen. Its messages keep their attempts, and none is
    /// deleted.
    async fn undelivered_outcome(
        &self,
        database: &DatabaseId,
        handled: &HandledEvent,
        queue: &str,
        now: Timestamp,
        dead: &mut Vec<NewDeadLetter>,
    ) -> Vec<SqlOp> {
        let namespace = &database.namespace;
        let first = &handled.event;
        let is_stray = !handled.was_tried
            && matches!(&handled.result, Some(Err(error)) if error.code == ErrorCode::NotFound);
        // Stale metadata must not decide that a queue has no consumer.
        let is_unsure = is_stray && self.meta.catch_up().await.is_err();
        if let Some((function, _)) = self.queue.consumer(namespace, queue)
            && (is_stray || function != first.function)
        {
            let copies = first
                .with_batch()
                .map(|it| copy(it, &function, queue, it.attempts, now));
            let rows: Vec<_> = first
                .with_batch()
                .map(|it| (it.id, it.event.as_str()))
                .collect();
            return copies.chain([delete_handled(&rows)]).collect();
        }
        let step = if is_unsure {
            NextStep::Postponed(UNSURE_DELAY)
        } else if is_stray {
            NextStep::Dead(NO_CONSUMER.into())
        } else {
            self.next_step(database, first, handled.result.as_ref())
        };
        let put_off = |message: &Event, pause: Duration| {
            self.metrics.ended(NextStep::Postponed(pause).counted_as());
            postpone(message, after(now, pause), message.attempts)
        };
        let error = match &step {
            NextStep::Dead(error) => error,
            NextStep::Postponed(pause) => {
                return first.with_batch().map(|it| put_off(it, *pause)).collect();
            }
            // The consumer has just been deleted, which the next scan will see.
            _ => {
                return first
                    .with_batch()
                    .map(|it| put_off(it, UNSURE_DELAY))
                    .collect();
            }
        };
        // Dead letters beyond the size limit would delete the oldest, which no handler may have seen either.
        let room = self
            .queue
            .dead_letter_room(namespace, &first.function)
            .await
            .unwrap_or(0);
        let earlier = dead.iter().filter(|it| it.event.function == first.function);
        let mut used: u64 = earlier.map(NewDeadLetter::bytes).sum();
        let mut ops = Vec::new();
        for message in first.with_batch() {
            let letter = NewDeadLetter::new(message, message.attempts, error.clone());
            if used + letter.bytes() > room {
                ops.push(put_off(message, NO_ROOM_DELAY));
                continue;
            }
            used += letter.bytes();
            self.metrics.ended(step.counted_as());
            ops.extend(make_dead_letter(message, message.attempts, now, error));
            dead.push(letter);
        }
        ops
    }
}

#[cfg(test)]
mod tests {
    use orama_proto::invocation::Trigger;

    use super::*;
    use crate::events::queue::event::tests::event;

    #[test]
    fn message_is_retried_only_as_often_as_its_consumer_allows() {
        let message = event(Trigger::Queue, b"");
        let report = Report {
            retries: HashMap::from([(message.event.clone(), Some(7))]),
            error: "no".into(),
        };
        let settings = QueueConsumer::default();
        let step = |attempts, settings| step_after_run(&message, attempts, &report, settings);
        assert_eq!(
            step(3, Some(&settings)),
            NextStep::Retry(Duration::from_secs(7))
        );
        assert_eq!(step(4, Some(&settings)), NextStep::Dead("no".into()));
        assert_eq!(step(1, None), NextStep::Dead("no".into()));
    }

    #[test]
    fn stopped_guest_uses_an_attempt_and_a_rejection_does_not() {
        let mut error = ApiError::new(ErrorCode::ServiceUnavailable, "no memory");
        assert!(!has_run(&error));
        error.retryable = false;
        assert!(has_run(&error));
    }
}
