//! Requests about events: triggers and asynchronous calls.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use orama_proto::api::events::{InvocationAccepted, InvocationState, InvokeOptions, TriggerInfo};
use orama_proto::invocation::{Lineage, Principal, Trigger};
use orama_proto::limits::{ASYNC_CALL_KEPT_HOURS, ASYNC_CALL_MAX_BYTES};
use orama_proto::topology::Release;
use orama_proto::trigger::TriggerSource;
use orama_proto::{ApiError, ErrorCode, FunctionName, Namespace, RequestId, Timestamp};
use serde::Deserialize;

use super::event::caller_text;
use super::options::{check_name, due_time, is_id_taken, take_id};
use super::ordering::ORDERED;
use super::queue::{self, NewEvent, Receiver, integer, text};
use super::results::kept_since;
use super::{Events, Schedule, timers};
use crate::database::{self, platform_op};
use crate::errors;

/// A delay of this many microseconds starts a new chain of calls, so that a function can schedule itself again and again.
const NEW_CHAIN_DELAY: u64 = 1_000_000;

/// An asynchronous call.
pub(crate) struct AsyncCall<'a> {
    /// The id by which the state of the call can be read.
    pub(crate) id: RequestId,
    pub(crate) namespace: &'a Namespace,
    pub(crate) function: &'a FunctionName,
    pub(crate) version: Option<u64>,
    /// The caller in whose name the function runs.
    pub(crate) principal: &'a Principal,
    pub(crate) lineage: Lineage,
    pub(crate) input: Bytes,
    pub(crate) options: &'a InvokeOptions,
}

impl AsyncCall<'_> {
    pub(super) fn is_anonymous(&self) -> bool {
        *self.principal == Principal::Anonymous
    }
}

/// The state of an asynchronous call, as its row has it.
#[derive(Deserialize)]
struct CallRow {
    id: String,
    function: String,
    status: String,
    at: u64,
    ended_at: Option<u64>,
    duration_ms: Option<u64>,
    error: Option<String>,
    output: Option<String>,
}

/// Bytes as text if they are UTF-8, else as base64.
pub(super) fn text_or_base64(bytes: &[u8]) -> (Option<String>, Option<String>) {
    match std::str::from_utf8(bytes) {
        Ok(text) => (Some(text.to_owned()), None),
        Err(_) => (None, Some(STANDARD.encode(bytes))),
    }
}

impl Events {
    /// How many events wait for a function.
    pub(crate) async fn waiting(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
    ) -> Result<u64, ApiError> {
        #[derive(Deserialize)]
        struct Waiting {
            waiting: u64,
        }
        let sql = "SELECT count(*) AS waiting FROM _orama_events WHERE function = ?1";
        let args = vec![text(function.as_str())];
        let found = self.0.queue.rows::<Waiting>(namespace, sql, args).await;
        let found = found.map_err(|error| database::api_error(&error))?;
        Ok(found.first().map_or(0, |found| found.waiting))
    }

    /// The triggers of a function, each with its last result.
    pub async fn triggers(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
    ) -> Result<Vec<TriggerInfo>, ApiError> {
        let events = &self.0;
        let triggers = events.meta.triggers(namespace, Some(function));
        if triggers.is_empty() {
            return Ok(Vec::new());
        }
        let states = events.queue.triggers(namespace).await;
        let states = states.map_err(|error| database::api_error(&error))?;
        let enabled = events.meta.resolve(namespace, function, None).is_some();
        let now = Timestamp::now();
        let info = |trigger: &orama_cluster::meta::Trigger| {
            let record = &trigger.record;
            let state = states.iter().find(|state| state.id == record.id);
            let (kind, topic, cron) = match &record.source {
                TriggerSource::Topic(topic) => ("pubsub", Some(topic.clone()), None),
                TriggerSource::Schedule(cron) => ("cron", None, Some(cron.clone())),
            };
            let schedule = cron.as_deref().and_then(|cron| Schedule::parse(cron).ok());
            TriggerInfo {
                id: record.id.clone(),
                kind: kind.into(),
                topic,
                next_run_at: schedule.filter(|_| enabled).and_then(|s| s.after(now)),
                missed: cron
                    .is_some()
                    .then(|| state.map_or(0, |state| state.missed)),
                cron_expression: cron,
                enabled,
                last_run_at: state.and_then(|state| state.last_run_at).map(Timestamp),
                last_status: state.and_then(|state| state.last_status.clone()),
                last_error: state.and_then(|state| state.last_error.clone()),
            }
        };
        Ok(triggers.iter().map(|trigger| info(trigger)).collect())
    }

    /// Deletes what is recorded of a trigger that is gone.
    pub(crate) async fn forget_trigger(&self, namespace: &Namespace, id: &str) {
        let op = platform_op("DELETE FROM _orama_triggers WHERE id = ?1", vec![text(id)]);
        let request_id = RequestId::random();
        if let Err(error) = self.0.queue.change(namespace, &request_id, vec![op]).await {
            // This leaves only a few bytes behind, so an error is not important.
            tracing::debug!(%namespace, error = error.message, "failed to delete the run history of a trigger");
        }
    }

    /// Queues a call, or sets its timer.
    ///
    /// # Errors
    /// `PAYLOAD_TOO_LARGE`, `RATE_LIMITED` when too many events wait or the quota for results is used up.
    pub(crate) async fn call(
        &self,
        mut call: AsyncCall<'_>,
    ) -> Result<InvocationAccepted, ApiError> {
        if call.input.len() > ASYNC_CALL_MAX_BYTES {
            return Err(ApiError::new(
                ErrorCode::PayloadTooLarge,
                format!(
                    "the input has {} bytes, the limit for an asynchronous invocation is {ASYNC_CALL_MAX_BYTES}",
                    call.input.len()
                ),
            ));
        }
        let (options, now) = (call.options, Timestamp::now());
        let due = due_time(options.delay.as_deref(), options.at, now)?;
        for (what, name) in [("id", &options.id), ("key", &options.key)] {
            name.as_ref()
                .map_or(Ok(()), |name| check_name(what, name))?;
        }
        if *options != InvokeOptions::default() {
            self.0.meta.require_everywhere(Release::WORKFLOWS)?;
        }
        if due.is_some_and(|due| due.0 - now.0 >= NEW_CHAIN_DELAY) {
            (call.lineage.trigger_depth, call.lineage.call_depth) =
                (0, call.lineage.call_depth.min(1));
        }
        self.expect_events(call.namespace).await?;
        let id = call.id.to_string();
        let caller = serde_json::to_string(call.principal)
            .map_err(|_| errors::unexpected("failed to encode the caller"))?;
        let version = call.version.unwrap_or(0);
        let receiver = Receiver {
            function: call.function.clone(),
            trigger: options.key.as_ref().map_or("", |_| ORDERED).into(),
            is_paused: false,
        };
        let new = NewEvent {
            event: &id,
            kind: Trigger::Function.as_str(),
            topic: options.key.as_deref().unwrap_or_default(),
            version,
            depth: call.lineage.trigger_depth,
            calls: call.lineage.call_depth,
            caller: &caller_text(&caller, None, &call.id, &self.0.meta.topology()),
            at: now,
            input: queue::blob(&call.input),
            functions: std::slice::from_ref(&receiver),
        };
        let mut ops = Vec::new();
        if let Some(once) = &options.id {
            ops.extend(take_id(call.function, once, &id, now, due.unwrap_or(now)));
        }
        if let Some(due) = due {
            ops.extend(timers::set(
                new,
                &receiver,
                due,
                self.0.share(call.namespace),
            ));
        } else {
            ops.extend(self.0.record_call(&call, now));
            ops.push(queue::add(new, self.0.room(call.namespace)));
        }
        if due.is_some() || options.id.is_some() {
            ops.push(self.0.check_quota(call.namespace));
        } else if options.key.is_some() {
            // Naming the table creates it, with the triggers that keep the order.
            ops.push(platform_op(
                "SELECT 1 FROM _orama_dispatch WHERE 0",
                Vec::new(),
            ));
        }
        let written = self.0.queue.change(call.namespace, &call.id, ops).await;
        match (written, &options.id) {
            (Ok(_), _) => Ok(InvocationAccepted {
                invocation_id: id,
                status: due.map_or("pending", |_| "scheduled").into(),
                duplicate: false,
            }),
            (Err(error), Some(once)) if is_id_taken(&error) => {
                let first = self
                    .0
                    .holder_of(call.namespace, call.function, once)
                    .await?;
                let state = self.called(call.namespace, &first).await;
                Ok(InvocationAccepted {
                    invocation_id: first,
                    status: state.map_or_else(|_| "unknown".into(), |state| state.status),
                    duplicate: true,
                })
            }
            (Err(error), _) => Err(self.0.call_rejected(&call, &error)),
        }
    }

    /// The state of an asynchronous call, and its result.
    ///
    /// # Errors
    /// `NOT_FOUND`.
    pub async fn called(
        &self,
        namespace: &Namespace,
        id: &str,
    ) -> Result<InvocationState, ApiError> {
        // In this order, because a timer may become a call between the two reads.
        if let Some(scheduled) = self.0.scheduled(namespace, id).await? {
            return Ok(scheduled);
        }
        let sql = "SELECT id, function, status, at, ended_at, duration_ms, error, output FROM _orama_calls \
             WHERE id = ?1 AND at >= ?2";
        let args = vec![text(id), integer(kept_since(Timestamp::now()).0)];
        let found = self.0.queue.rows::<CallRow>(namespace, sql, args).await;
        let mut found = found.map_err(|error| database::api_error(&error))?;
        let row = found.pop().ok_or_else(|| {
            ApiError::not_found(format!(
                "Invocation not found: {id:?} (results are kept for {ASYNC_CALL_KEPT_HOURS} hours)"
            ))
        })?;
        let output = row.output.and_then(|output| STANDARD.decode(output).ok());
        let (output, output_base64) = output.map_or((None, None), |output| text_or_base64(&output));
        Ok(InvocationState {
            invocation_id: row.id,
            function: row.function,
            status: row.status,
            created_at: Timestamp(row.at),
            run_at: None,
            completed_at: row.ended_at.map(Timestamp),
            duration_ms: row.duration_ms,
            output,
            output_base64,
            error: row.error,
        })
    }
}
