//! Records the result of an event's function: the event is deleted, tried again later, or becomes a dead
//! letter.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use orama_cluster::pubsub::Message;
use orama_proto::invocation::Trigger;
use orama_proto::limits::{ASYNC_CALL_MAX_BYTES, MESSAGE_MAX_BYTES};
use orama_proto::log_limiter::LogLimiter;
use orama_proto::sql::{DatabaseId, SqlCode, SqlOp, SqlValue};
use orama_proto::{ApiError, ErrorCode, RequestId, Timestamp, Topic};
use serde_json::json;

use super::event::Event;
use super::metrics::AttemptResult;
use super::publish::Publisher;
use super::queue::{self, blob, in_entries, integer, text};
use super::serve::HandledEvent;
use super::{Events, Inner};
use crate::database::{Headroom, check_epoch, is_superseded, platform_op};
use crate::invoke::Completed;
use crate::invoke::worker::{pause_before, random_share};

/// Pauses before a failed transaction with results is tried again.
const RETRY_DELAYS: [Duration; 4] = [
    Duration::from_millis(50),
    Duration::from_millis(250),
    Duration::from_secs(1),
    Duration::from_secs(5),
];
/// The pause before an event is tried again whose function one node holds for disabled and another one does not.
const NODES_DIFFER_PAUSE: Duration = Duration::from_millis(100);
/// Characters of an error that are kept.
const ERROR_MAX_CHARS: usize = 2_000;
/// How often a workflow's invocation is repeated after it has crashed or timed out, and the pause before that.
const WORKFLOW_RETRIES: u32 = 3;
const WORKFLOW_RETRY_DELAY: Duration = Duration::from_secs(1);

pub(super) fn shortened(error: &str) -> String {
    error.chars().take(ERROR_MAX_CHARS).collect()
}

/// What happens to an event next.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NextStep {
    Done,
    /// There was no attempt, because the function had no room or no module.
    PutOff(Duration),
    Again(Duration),
    Dead(String),
    Dropped,
}

impl NextStep {
    fn counted_as(&self) -> AttemptResult {
        match self {
            Self::Done => AttemptResult::Done,
            Self::PutOff(_) => AttemptResult::PutOff,
            Self::Again(_) => AttemptResult::Failed,
            Self::Dead(_) => AttemptResult::Dead,
            Self::Dropped => AttemptResult::Dropped,
        }
    }
}

impl Inner {
    /// Records results in the database, however long that takes. Returns the events' rows.
    pub(super) async fn note(
        self: Arc<Self>,
        database: DatabaseId,
        handled: Vec<HandledEvent>,
    ) -> Vec<i64> {
        let ids = handled.iter().map(|h| h.event.id).collect();
        if self.stopped.load(Ordering::Relaxed) && handled.iter().any(|h| h.result.is_none()) {
            // The node stops, and another one will serve these events.
            return ids;
        }
        let mut by_epoch: BTreeMap<Option<u64>, Vec<HandledEvent>> = BTreeMap::new();
        for one in handled {
            by_epoch.entry(one.event.epoch).or_default().push(one);
        }
        for (epoch, handled) in by_epoch {
            self.note_in_epoch(&database, epoch, handled).await;
        }
        ids
    }

    /// Results of ordered events are discarded if their epoch has ended, since later attempts decide then.
    async fn note_in_epoch(
        self: &Arc<Self>,
        database: &DatabaseId,
        epoch: Option<u64>,
        handled: Vec<HandledEvent>,
    ) {
        let now = Timestamp::now();
        let mut ops = Vec::new();
        let mut done = Vec::new();
        let mut dead = Vec::new();
        // A trigger shows only its last run.
        let mut last_runs = BTreeMap::new();
        for HandledEvent {
            event,
            result,
            was_tried,
            ..
        } in &handled
        {
            if event.is_cancelled() {
                done.push((event.id, event.event.as_str()));
                continue;
            }
            let attempts = event.attempts + u32::from(*was_tried);
            let verdict = self.judge(database, event, result.as_ref());
            self.metrics.ended(verdict.counted_as());
            if event.kind == Trigger::Workflow {
                ops.extend(self.workflow_outcome(event, result.as_ref(), verdict, now));
                continue;
            }
            match followed(event, result.as_ref(), &verdict, now) {
                Some(op) if event.kind == Trigger::Function => {
                    let has_output = matches!(result, Some(Ok(done)) if !done.output.is_empty());
                    ops.push(op);
                    let limited = has_output.then(|| self.limit_output(&database.namespace, event));
                    ops.extend(limited.flatten());
                }
                Some(op) => drop(last_runs.insert(&event.source, op)),
                None => {}
            }
            match verdict {
                NextStep::Done | NextStep::Dropped => done.push((event.id, event.event.as_str())),
                NextStep::PutOff(pause) => {
                    ops.push(queue::postpone(event, after(now, pause), event.attempts));
                }
                NextStep::Again(pause) => {
                    ops.push(queue::postpone(
                        event,
                        after(now, pause),
                        event.attempts + 1,
                    ));
                }
                NextStep::Dead(error) => {
                    ops.extend(queue::make_dead_letter(event, attempts, now, &error));
                    dead.push((event.clone(), attempts, error));
                }
            }
        }
        ops.extend(last_runs.into_values());
        if !done.is_empty() {
            ops.push(queue::delete_handled(&done));
        }
        for ops in in_entries(ops) {
            if !self.write(database, ops, epoch).await {
                // The next statement would record this as done.
                return;
            }
        }
        drop(handled);
        dead.retain(|_| self.exists(database));
        for (event, attempts, error) in dead {
            self.tell_of(database, &event, attempts, &error, now).await;
        }
    }

    fn judge(
        &self,
        database: &DatabaseId,
        event: &Event,
        result: Option<&Result<Completed, ApiError>>,
    ) -> NextStep {
        let error = match result {
            Some(Ok(_)) => return NextStep::Done,
            Some(Err(error)) => error,
            None => return NextStep::Dead("the function ended without a result".into()),
        };
        let dead = || NextStep::Dead(shortened(&error.message));
        let namespace = &database.namespace;
        let version = (event.version > 0).then_some(event.version);
        match error.code {
            ErrorCode::RateLimited
            | ErrorCode::ServiceUnavailable
            | ErrorCode::FunctionUnavailable => {
                let pause = error.retry_after.unwrap_or(1.0).clamp(0.1, 60.0);
                NextStep::PutOff(Duration::from_secs_f64(pause * (0.5 + random_share())))
            }
            ErrorCode::FunctionExecutionFailed | ErrorCode::Timeout
                if event.kind == Trigger::Workflow && event.attempts < WORKFLOW_RETRIES =>
            {
                NextStep::Again(WORKFLOW_RETRY_DELAY)
            }
            ErrorCode::FunctionExecutionFailed => {
                match self.meta.function(namespace, &event.function, version) {
                    Some(function) if event.attempts < function.spec.retry_count => {
                        NextStep::Again(pause_before(&function.spec, event.attempts))
                    }
                    _ => dead(),
                }
            }
            ErrorCode::NotFound if self.meta.versions(namespace, &event.function).is_none() => {
                NextStep::Dropped
            }
            // Its events wait until it is enabled. It is active for this node if the node that was to run it knew
            // earlier that it is disabled, or knows later that it is not any more.
            ErrorCode::NotFound
                if self.is_paused(namespace, &event.function)
                    || self
                        .meta
                        .resolve(namespace, &event.function, version)
                        .is_some() =>
            {
                NextStep::PutOff(NODES_DIFFER_PAUSE)
            }
            _ => dead(),
        }
    }

    /// Repeats the transaction until it is committed. Returns false when the node stops or the epoch ends: whoever
    /// leads the database next finds the events as they were, and their functions get them again.
    async fn write(&self, database: &DatabaseId, mut ops: Vec<SqlOp>, epoch: Option<u64>) -> bool {
        let request_id = RequestId::random();
        let (mut is_full, mut tries) = (false, 0);
        loop {
            let checked = epoch.map(check_epoch).into_iter().chain(ops.clone());
            let headroom = match is_full {
                true => Headroom::Platform,
                false => Headroom::None,
            };
            let noted = self
                .queue
                .note(database, &request_id, checked.collect(), headroom);
            let (error, rolled_back) = match noted.await {
                Ok(None) => return true,
                Ok(Some(error)) if is_superseded(&error) => {
                    self.metrics.superseded.inc();
                    return false;
                }
                Ok(Some(error)) => (error, true),
                // The node's disk may be full, which passes.
                Err(error) => (error, false),
            };
            if rolled_back && error.code == SqlCode::StorageQuotaExceeded && !is_full {
                if ops.len() > 1 {
                    // Each statement gets its own transaction, in order, so that only those without room are
                    // left out.
                    for op in ops {
                        if !Box::pin(self.write(database, vec![op], epoch)).await {
                            return false;
                        }
                    }
                    return true;
                }
                is_full = true;
                ops.iter_mut().for_each(leave_output);
                continue;
            }
            if !self.exists(database) {
                tracing::debug!(namespace = %database.namespace, error = error.message, "events of a namespace that is gone");
                return true;
            }
            if self.stopped.load(Ordering::Relaxed) {
                return false;
            }
            static LIMITER: LogLimiter = LogLimiter::new();
            if LIMITER.due() {
                tracing::warn!(
                    namespace = %database.namespace, error = error.message, tries,
                    "failed to record the results of events; delivery in their namespace pauses until that succeeds"
                );
            }
            tokio::time::sleep(RETRY_DELAYS[tries.min(RETRY_DELAYS.len() - 1)]).await;
            tries += 1;
        }
    }

    /// Publishes a dead letter on the topic that its function names.
    async fn tell_of(
        self: &Arc<Self>,
        database: &DatabaseId,
        event: &Event,
        attempts: u32,
        error: &str,
        now: Timestamp,
    ) {
        let namespace = &database.namespace;
        let version = (event.version > 0).then_some(event.version);
        let Some(function) = self.meta.function(namespace, &event.function, version) else {
            return;
        };
        let topic = function.spec.options.dlq_topic.as_deref();
        let Some(topic) = topic.and_then(|topic| Topic::parse(topic).ok()) else {
            return;
        };
        let input = STANDARD.encode(event.given(namespace));
        let mut letter = json!({
            "function_id": function.function_id, "function_name": event.function, "namespace": namespace,
            "request_id": event.event, "event_id": event.event, "error": error, "failed_at": now,
            "trigger_type": event.kind, "attempts": attempts,
        });
        // In base64 the input may be too long for a message. Then only the dead letter has it.
        if input.len() + 64 * 1024 < MESSAGE_MAX_BYTES {
            letter["input"] = input.into();
        }
        let request_id = event.request_id();
        let by = Publisher {
            namespace,
            request_id: &request_id,
            function: Some(&event.function),
            end_user: None,
            trigger_depth: event.depth,
        };
        let message = Message::new(topic, letter.to_string());
        if let Err(error) = Events(Arc::clone(self)).publish(by, vec![message]).await {
            tracing::warn!(%namespace, function = %event.function, %error, "a dead letter could not be published on its topic");
        }
    }
}

/// Removes the output of a call, so that its result can still be recorded in a full database.
fn leave_output(op: &mut SqlOp) {
    if let [.., output @ SqlValue::Blob(_), error] = &mut op.args[..] {
        *output = SqlValue::Null;
        *error = text("the output is not kept: the database of the namespace is full");
    }
}

pub(super) fn after(now: Timestamp, pause: Duration) -> Timestamp {
    let pause = u64::try_from(pause.as_micros()).unwrap_or(u64::MAX);
    Timestamp(now.0.saturating_add(pause))
}

/// The statements that record a result besides the event itself: at its trigger, or for the caller who may ask.
fn followed(
    event: &Event,
    result: Option<&Result<Completed, ApiError>>,
    verdict: &NextStep,
    now: Timestamp,
) -> Option<SqlOp> {
    let status = match result {
        Some(Ok(_)) => "success",
        Some(Err(error)) if error.code == ErrorCode::Timeout => "timeout",
        _ => "error",
    };
    let error = match result {
        Some(Err(error)) => Some(shortened(&error.message)),
        _ => None,
    };
    if event.kind != Trigger::Function {
        let ran = !matches!(verdict, NextStep::PutOff(_));
        return ran.then(|| queue::record_run(&event.source, now, status, error.as_deref()));
    }
    if !matches!(
        verdict,
        NextStep::Done | NextStep::Dead(_) | NextStep::Dropped
    ) {
        return None;
    }
    let (took, output, error) = match result {
        Some(Ok(completed)) if completed.output.len() > ASYNC_CALL_MAX_BYTES => {
            let error = format!(
                "the output is not kept: it has {} bytes, the limit is {ASYNC_CALL_MAX_BYTES}",
                completed.output.len()
            );
            (integer(completed.duration_ms), SqlValue::Null, Some(error))
        }
        Some(Ok(completed)) => (
            integer(completed.duration_ms),
            blob(&completed.output),
            None,
        ),
        _ => (SqlValue::Null, SqlValue::Null, error),
    };
    let error = error.map_or(SqlValue::Null, SqlValue::Text);
    Some(platform_op(
        "UPDATE _orama_calls SET status = ?2, ended_at = ?3, duration_ms = ?4, output = ?5, error = ?6 WHERE id = ?1",
        vec![
            text(&event.event),
            text(status),
            integer(now.0),
            took,
            output,
            error,
        ],
    ))
}
