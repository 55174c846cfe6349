//! Records the result of a batch of a named queue, message by message.

use std::collections::HashMap;
use std::time::Duration;

use orama_proto::limits::QUEUE_DELAY_MAX_SECS;
use orama_proto::sql::{DatabaseId, SqlOp, SqlValue};
use orama_proto::{ErrorCode, FunctionName, Timestamp};
use serde::Deserialize;

use super::Dispatcher;
use super::state::HandledEvent;
use crate::database::platform_op;
use crate::events::queue::attempt::{NextStep, truncate_error};
use crate::events::queue::event::Event;
use crate::events::queue::statements::{delete_handled, integer, make_dead_letter, postpone, text};
use crate::events::time::after;

pub(super) const NO_CONSUMER: &str = "the queue has no consumer";

/// The last line of a consumer's output.
#[derive(Deserialize)]
struct Report {
    /// The ids of the messages to retry, with their delays in seconds. All other messages are acknowledged.
    retries: HashMap<String, Option<u32>>,
    error: String,
}

/// The report of a consumer that has run. If it has not finished, all its messages are retried.
fn report_of(handled: &HandledEvent) -> Option<Report> {
    let failures = [ErrorCode::FunctionExecutionFailed, ErrorCode::Timeout];
    let error = match &handled.result {
        Some(Ok(completed)) => {
            let line = completed.output.rsplit(|byte| *byte == b'\n').next();
            match serde_json::from_slice(line.unwrap_or_default()) {
                Ok(report) => return Some(report),
                Err(_) => "the function did not report which messages it has handled".into(),
            }
        }
        Some(Err(error)) if failures.contains(&error.code) => error.message.clone(),
        _ => return None,
    };
    let messages = handled.event.with_batch();
    let retries = messages.map(|it| (it.event.clone(), None)).collect();
    Some(Report { retries, error })
}

/// Copies a message to a consumer. An UPDATE would not change the counts of the two functions.
fn copy(message: &Event, function: &FunctionName, queue: &str, now: Timestamp) -> SqlOp {
    let (row, id) = (SqlValue::Integer(message.id), text(&message.event));
    let function = text(function.as_str());
    platform_op(
        "INSERT INTO _orama_events \
         (event, function, version, kind, source, topic, depth, calls, caller, at, due, attempts, input) \
         SELECT event, ?3, 0, kind, '', ?4, 0, 0, caller, at, ?5, 0, input FROM _orama_events \
         WHERE id = ?1 AND event = ?2",
        vec![row, id, function, text(queue), integer(now.0)],
    )
}

impl Dispatcher {
    pub(super) async fn batch_outcome(
        &self,
        database: &DatabaseId,
        handled: &HandledEvent,
        now: Timestamp,
    ) -> Vec<SqlOp> {
        let (namespace, first) = (&database.namespace, &handled.event);
        let is_stray = !handled.was_tried
            && matches!(&handled.result, Some(Err(error)) if error.code == ErrorCode::NotFound);
        // Stale metadata must not decide that a queue has no consumer.
        let is_unsure = is_stray && self.meta.catch_up().await.is_err();
        let (consumer, settings) = self.queue.consumer(namespace, &first.topic).unzip();
        let settings = settings.unwrap_or_default();
        let has_moved = consumer.as_ref().is_some_and(|it| *it != first.function);
        let exists = self
            .meta
            .function(namespace, &first.function, None)
            .is_some();
        let report = report_of(handled);
        let batch_step = match () {
            () if is_unsure => NextStep::Postponed(Duration::from_secs(1)),
            () if is_stray && exists => NextStep::Dead(NO_CONSUMER.into()),
            () => self.next_step(database, first, handled.result.as_ref()),
        };
        let new_consumer = consumer.filter(|_| report.is_none() && (is_stray || has_moved));
        let dead_letter_queue = settings.dead_letter_queue.as_ref();
        let fallback = dead_letter_queue.and_then(|queue| self.queue.consumer(namespace, queue));

        let (mut ops, mut to_delete) = (Vec::new(), Vec::new());
        for message in first.with_batch() {
            let row = (message.id, message.event.as_str());
            if let Some(function) = &new_consumer {
                ops.push(copy(message, function, &message.topic, now));
                to_delete.push(row);
                continue;
            }
            let attempts = message.attempts + u32::from(handled.was_tried);
            let step = match report.as_ref().map(|it| (it.retries.get(row.1), &it.error)) {
                None => batch_step.clone(),
                Some((None, _)) => NextStep::Done,
                Some((_, error)) if attempts > settings.max_retries => {
                    NextStep::Dead(truncate_error(error))
                }
                Some((Some(delay), _)) => {
                    let seconds = match delay.unwrap_or(settings.retry_delay) {
                        0 => settings.max_batch_timeout,
                        seconds => seconds.min(QUEUE_DELAY_MAX_SECS),
                    };
                    NextStep::Retry(Duration::from_secs(seconds.into()))
                }
            };
            self.metrics.ended(step.counted_as());
            match step {
                NextStep::Done | NextStep::Dropped => to_delete.push(row),
                NextStep::Postponed(pause) => {
                    ops.push(postpone(message, after(now, pause), message.attempts));
                }
                NextStep::Retry(pause) => ops.push(postpone(message, after(now, pause), attempts)),
                NextStep::Dead(error) => match fallback.as_ref().filter(|_| report.is_some()) {
                    Some((function, settings)) => {
                        ops.push(copy(message, function, &settings.queue, now));
                        to_delete.push(row);
                    }
                    None => ops.extend(make_dead_letter(message, attempts, now, &error)),
                },
            }
        }
        ops.push(delete_handled(&to_delete));
        ops
    }
}
