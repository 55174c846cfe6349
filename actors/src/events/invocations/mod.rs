//! Asynchronous invocations: queues them, and stores their results.

mod dedup;
mod delayed;
pub(super) mod results;

use std::sync::Arc;

use bytes::Bytes;
use orama_proto::api::events::{InvocationAccepted, InvocationState, InvokeOptions};
use orama_proto::invocation::{Lineage, Principal};
use orama_proto::limits::{ASYNC_CALL_KEPT_HOURS, ASYNC_CALL_MAX_BYTES};
use orama_proto::{ApiError, ErrorCode, FunctionName, Namespace, RequestId, Timestamp};
use serde::Deserialize;

use super::metrics::Metrics;
use super::options::{check_name, due_time};
use super::queue::caller::EventCaller;
use super::queue::capacity::check_durable_bytes;
use super::queue::event::{Event, text_or_base64};
use super::queue::guard::{Guard, Transaction};
use super::queue::statements::{self, NewEvent, Receiver};
use super::queue::subject::Subject;
use super::queue::{Queue, request_head, timers};
use crate::database::tables::{IntoSqlValue, optional_blob, params, platform_op};
use crate::invoke::{Invoke, Invoker};
use crate::runtime::HttpExchange;
use crate::secrets::vault::MasterKeys;
use dedup::reserve_id;
use results::expiry_cutoff;

/// A delay of at least this many microseconds resets the call depth, so that a function can reschedule itself forever.
const NEW_CHAIN_DELAY: u64 = 1_000_000;

/// An asynchronous invocation to queue.
pub(crate) struct AsyncCall<'a> {
    /// The id under which its state and result are stored.
    pub(crate) id: RequestId,
    pub(crate) namespace: &'a Namespace,
    pub(crate) function: &'a FunctionName,
    pub(crate) version: Option<u64>,
    /// The caller in whose name the function runs.
    pub(crate) principal: &'a Principal,
    pub(crate) lineage: Lineage,
    pub(crate) input: Bytes,
    /// The encrypted head of an outsider's request, or empty.
    pub(crate) sealed_head: Vec<u8>,
    pub(crate) options: &'a InvokeOptions,
}

impl AsyncCall<'_> {
    pub(super) fn is_anonymous(&self) -> bool {
        *self.principal == Principal::Anonymous
    }
}

/// A row of `_orama_calls`.
#[derive(Deserialize)]
struct CallRow {
    id: String,
    function: String,
    status: String,
    at: u64,
    ended_at: Option<u64>,
    duration_ms: Option<u64>,
    error: Option<String>,
    #[serde(deserialize_with = "optional_blob")]
    output: Option<Bytes>,
}

/// Queues asynchronous invocations, and reads, cancels and deletes them.
#[derive(Clone)]
pub struct AsyncInvocations {
    pub(super) queue: Queue,
    pub(super) metrics: Arc<Metrics>,
    pub(super) masters: MasterKeys,
}

impl AsyncInvocations {
    /// Queues an asynchronous invocation for a client.
    pub async fn invoke(
        &self,
        invoker: &Invoker,
        invoke: Invoke,
        options: &InvokeOptions,
    ) -> Result<InvocationAccepted, ApiError> {
        let principal = invoke.principal;
        let namespace = invoke.namespace;
        invoker
            .target(&principal, &namespace, &invoke.name, invoke.version)
            .await?;
        // A credential of another namespace is treated as anonymous, also for quotas.
        let is_foreign = principal
            .namespace()
            .is_some_and(|caller_namespace| *caller_namespace != namespace);
        // Only developers may set options. End users could take each other's ids, block each other's keys and fill the
        // quota.
        let is_developer =
            *principal == Principal::Admin || (!is_foreign && principal.key_limits().is_some());
        if !is_developer && *options != InvokeOptions::default() {
            let message = "delay, at, id and key need an API key of the namespace; end users go through a function";
            return Err(ApiError::new(ErrorCode::Forbidden, message));
        }
        let sealed_head = invoke
            .http_request
            .filter(|_| !is_developer)
            .and_then(|http| {
                request_head::seal(&self.masters, &namespace, http.request.as_deref()?)
            });
        let call = self.enqueue(AsyncCall {
            id: invoke.request_id.cause(None),
            namespace: &namespace,
            function: &invoke.name,
            version: invoke.version,
            principal: if is_foreign {
                &Principal::Anonymous
            } else {
                &principal
            },
            lineage: Lineage::ROOT,
            input: invoke.input,
            sealed_head: sealed_head.unwrap_or_default(),
            options,
        });
        call.await
    }

    /// The request with which an outsider has queued this event.
    pub(super) fn request_of(
        &self,
        event: &Event,
        namespace: &Namespace,
    ) -> Option<Arc<HttpExchange>> {
        request_head::open(&self.masters, namespace, event.sealed_head()?).map(HttpExchange::new)
    }

    /// Queues an invocation, or sets its timer.
    ///
    /// # Errors
    /// `PAYLOAD_TOO_LARGE`, `RATE_LIMITED` when too many events wait or the quota for results is used up.
    pub(crate) async fn enqueue(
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
        let options = call.options;
        let now = Timestamp::now();
        let due = due_time(options.delay.as_deref(), options.at, now)?;
        for (label, name) in [("id", &options.id), ("key", &options.key)] {
            name.as_ref()
                .map_or(Ok(()), |name| check_name(label, name))?;
        }
        if due.is_some_and(|due| due.0 - now.0 >= NEW_CHAIN_DELAY) {
            call.lineage.trigger_depth = 0;
            call.lineage.call_depth = call.lineage.call_depth.min(1);
        }
        self.queue.expect_events(call.namespace).await?;
        let id = call.id.to_string();
        let receiver = Receiver::called(call.function);
        let input = match &call.sealed_head[..] {
            [] => call.input.clone(),
            head => [head, &call.input].concat().into(),
        };
        let new = NewEvent {
            event: &id,
            subject: Subject::Call {
                key: options.key.as_deref(),
            },
            version: call.version,
            depth: call.lineage.trigger_depth,
            calls: call.lineage.call_depth,
            caller: EventCaller::of_call(call.principal, &call.id)
                .with_client(call.lineage.client)
                .with_head(call.sealed_head.len()),
            at: now,
            input: (&input).into_sql_value(),
            functions: std::slice::from_ref(&receiver),
        };
        let mut transaction = Transaction::default();
        if let Some(dedup_id) = &options.id {
            let [release_expired, reserve] =
                reserve_id(call.function, dedup_id, &id, now, due.unwrap_or(now));
            transaction.push(release_expired);
            transaction.push_guard(Guard::UniqueId, reserve);
        }
        let max_bytes = self.queue.max_bytes(call.namespace);
        if let Some(due) = due {
            timers::set(new, &receiver, due, max_bytes, &mut transaction);
        } else {
            self.record_pending(&call, now, &mut transaction);
            transaction.push_guard(Guard::QueueCapacity, statements::add(new, max_bytes));
        }
        if due.is_some() || options.id.is_some() {
            let quota = self.queue.durable_max_bytes(call.namespace);
            transaction.push_guard(Guard::DurableQuota, check_durable_bytes(quota));
        } else if options.key.is_some() {
            // This no-op query creates `_orama_dispatch` on first use, along with the SQL triggers that order events.
            transaction.push(platform_op(
                "SELECT 1 FROM _orama_dispatch WHERE 0",
                Vec::new(),
            ));
        }
        let written = self
            .queue
            .change_guarded(call.namespace, &call.id, transaction)
            .await;
        match (written, &options.id) {
            (Ok(_), _) => Ok(InvocationAccepted {
                invocation_id: id,
                status: due.map_or("pending", |_| "scheduled").into(),
                duplicate: false,
            }),
            (Err(error), Some(dedup_id)) if error.guard == Some(Guard::UniqueId) => {
                let original_id = self
                    .invocation_with_id(call.namespace, call.function, dedup_id)
                    .await?;
                let state = self.state(call.namespace, &original_id).await;
                Ok(InvocationAccepted {
                    invocation_id: original_id,
                    status: state.map_or_else(|_| "unknown".into(), |state| state.status),
                    duplicate: true,
                })
            }
            (Err(error), _) => Err(self.enqueue_error(&call, &error)),
        }
    }

    /// The state and result of an asynchronous invocation.
    ///
    /// # Errors
    /// `NOT_FOUND`.
    pub async fn state(
        &self,
        namespace: &Namespace,
        id: &str,
    ) -> Result<InvocationState, ApiError> {
        // Timers are read first, because one may move to the queue between the two reads.
        if let Some(scheduled) = self.scheduled(namespace, id).await? {
            return Ok(scheduled);
        }
        let sql = "SELECT id, function, status, at, ended_at, duration_ms, error, output FROM _orama_calls \
             WHERE id = ?1 AND at >= ?2";
        let args = params![id, expiry_cutoff(Timestamp::now())];
        let mut rows: Vec<CallRow> = self.queue.api_rows(namespace, sql, args).await?;
        let row = rows.pop().ok_or_else(|| {
            ApiError::not_found(format!(
                "Invocation not found: {id:?} (results are kept for {ASYNC_CALL_KEPT_HOURS} hours)"
            ))
        })?;
        let (output, output_base64) = row
            .output
            .map_or((None, None), |output| text_or_base64(&output));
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
