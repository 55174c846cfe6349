//! Runs the attempts of one invocation: limits, retries, and a record of each attempt.

use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_proto::function::FunctionVersion;
use orama_proto::http::{HttpHead, HttpSummary};
use orama_proto::invocation::{InvocationRecord, InvocationStatus, Lineage, Principal, Trigger};
use orama_proto::limits::MIB;
use orama_proto::{ApiError, RequestId, Timestamp};

use super::admission::{Admission, Slot};
use super::failures::for_record;
use super::metrics::Metrics;
use super::rejection::Rejection;
use super::retry;
use crate::admission::queue::Waiter;
use crate::budget::Reservation;
use crate::errors;
use crate::instrumentation::metering::FunctionAccount;
use crate::instrumentation::telemetry::Span;
use crate::invoke::stream_length;
use crate::runtime::{GuestError, HttpExchange, Outcome, PartialOutcome, StreamEnd};

/// The longest error in a record.
const ERROR_MAX_BYTES: usize = 8 * 1024;
const DISCONNECTED: &str = "the caller disconnected before the response";
const ABORTED: &str = "the function aborted its response";

/// The parts of an invocation that are the same for all its attempts.
pub(crate) struct Request {
    pub(crate) id: RequestId,
    pub(crate) function: Arc<FunctionVersion>,
    /// The caller as the guest sees it.
    pub(crate) principal: Arc<Principal>,
    pub(crate) trigger: Trigger,
    pub(crate) lineage: Lineage,
    pub(crate) http_request: Option<Arc<HttpExchange>>,
    pub(crate) http_summary: Option<HttpSummary>,
    pub(crate) input_size: u64,
    /// Whether another guest calls the function, which then runs in that guest's slot.
    pub(crate) in_callers_slot: bool,
    /// Bytes that are reserved before it starts.
    pub(crate) memory: usize,
}

impl Request {
    /// The HTTP exchange, if the response can be streamed.
    pub(crate) fn streaming_client(&self) -> Option<&Arc<HttpExchange>> {
        self.http_request.as_ref().filter(|http| http.streams())
    }

    /// Whether it has `stream: true`, a streamed body or an upgrade, and so runs on the node that the client reached.
    pub(crate) fn streams(&self) -> bool {
        let stream = self.function.spec.options.stream;
        let client = self.streaming_client();
        client.is_some_and(|http| stream || http.is_upgrade()) || self.streamed_bytes().is_some()
    }

    /// Whether it comes through a service binding. Its caller is then like an HTTP client.
    pub(super) fn is_service_call(&self) -> bool {
        self.trigger == Trigger::Function && self.http_request.is_some()
    }

    /// How much of a streamed body the guest has read.
    fn streamed_bytes(&self) -> Option<u64> {
        Some(self.http_request.as_ref()?.body()?.bytes_read())
    }

    /// Whether another attempt would lack its client, a part of its body, or the chance to respond.
    fn is_too_late_to_retry(&self) -> bool {
        self.response_started()
            || self.client_has_left()
            || self.streamed_bytes().is_some_and(|bytes| bytes > 0)
    }

    fn client_has_left(&self) -> bool {
        let client = self.streaming_client();
        client.is_some_and(|http| http.client_has_left())
    }

    /// Whether a part of the response was sent. Then there can be neither another attempt nor another response.
    pub(crate) fn response_started(&self) -> bool {
        self.sent_status().is_some()
    }

    pub(super) fn sent_status(&self) -> Option<u16> {
        self.http_request.as_ref()?.sent_status()
    }

    fn stream_end(&self) -> Option<StreamEnd> {
        self.streaming_client()?.stream_end()
    }

    /// The error of a streamed body that does not match its `Content-Length`, for which the gateway aborts the
    /// connection.
    fn length_error(&self, outcome: &Outcome) -> Option<String> {
        let is_head = |http: &HttpSummary| &*http.method == "HEAD";
        if !self.function.spec.options.wrangler
            || !self.streaming_client()?.is_stream()
            || self.http_summary.as_ref().is_some_and(is_head)
        {
            return None;
        }
        let declared = stream_length(outcome.http.as_ref()?)?;
        let sent = outcome.output_size;
        // A body that a failure or a disconnect cut short is not the cause.
        let is_short = sent < declared && outcome.result.is_ok() && !self.client_has_left();
        (is_short || sent > declared)
            .then(|| format!("the body has {sent} bytes, but its Content-Length is {declared}"))
    }

    /// The status that an HTTP client gets if this outcome is the last.
    fn response_status(&self, outcome: &Outcome) -> u16 {
        match (self.sent_status(), &outcome.result) {
            (Some(status), _) => status,
            (None, Err(error)) => {
                let error = errors::guest(error, &self.id, &self.function.name);
                error.code.status()
            }
            _ => outcome.http.as_ref().map_or(200, |head| head.status),
        }
    }

    /// The record of a first attempt that failed without logs or output. All other records start from this one.
    pub(super) fn record(
        &self,
        started_at: Timestamp,
        took: Duration,
        error: String,
        response_status: Option<u16>,
    ) -> InvocationRecord {
        let logs_paths = self.function.spec.options.log_paths != Some(false);
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        InvocationRecord {
            // The journal assigns the ID when it writes the record.
            id: String::new(),
            request_id: self.id.clone(),
            namespace: self.function.namespace.clone(),
            function: self.function.name.clone(),
            version: self.function.version,
            attempt: 1,
            trigger_type: self.trigger,
            caller_wallet: self.principal.wallet().to_owned(),
            input_size: self.streamed_bytes().unwrap_or(self.input_size),
            output_size: 0,
            started_at,
            completed_at: Timestamp(started_at.0.saturating_add(micros)),
            duration_ms: micros / 1_000,
            status: InvocationStatus::Error,
            error_message: truncate_error(error),
            memory_used_mb: 0,
            wasm_logs: Vec::new(),
            dropped_log_lines: 0,
            http: self.http_summary.clone().map(|http| HttpSummary {
                method: http.method,
                path: http.path.filter(|_| logs_paths),
                status: response_status,
            }),
            key_id: self.principal.key_id().map(str::to_owned),
        }
    }
}

/// Why an invocation has no output.
#[derive(Debug)]
pub(super) enum Failure {
    /// The first attempt was not allowed to run in time.
    Rejected(Rejection),
    /// The guest of the last attempt failed.
    Guest(GuestError),
    /// The guest did not start: its module could not be loaded, or it waited too long for the CPU.
    NotStarted(ApiError),
}

/// The output of a successful attempt.
pub(super) struct AttemptOutput {
    pub(super) output: Bytes,
    /// Status and headers, if the guest chose them.
    pub(super) http: Option<HttpHead>,
    pub(super) took: Duration,
}

pub(super) struct Attempts<'a> {
    pub(super) request: &'a Request,
    pub(super) admission: &'a Arc<Admission>,
    pub(super) waiter: &'a Waiter<'a>,
    pub(super) metrics: &'a Metrics,
    pub(super) account: &'a FunctionAccount,
    /// Receives the partial outcome of a cancelled guest.
    pub(super) partial: &'a PartialOutcome,
    /// Receives a record; must not wait.
    pub(super) record: &'a (dyn Fn(InvocationRecord) + Send + Sync),
}

impl Attempts<'_> {
    /// Runs `attempt` until it succeeds, fails permanently, or has no retries left. Each attempt holds a slot with its
    /// memory. The first uses `slot`, if given. No slot is held during a backoff.
    ///
    /// Dropping the future stops the guest, releases the slot and records the cancellation.
    pub(super) async fn run<F, A>(
        &self,
        mut slot: Option<Slot>,
        mut attempt: F,
    ) -> Result<AttemptOutput, Failure>
    where
        F: FnMut(RequestId, Option<Arc<Reservation>>) -> A,
        A: Future<Output = Result<Outcome, ApiError>>,
    {
        let Request {
            function, memory, ..
        } = self.request;
        let (first, retries) = match self.request.lineage.attempt {
            0 => (1, function.spec.retry_count),
            // No retries here, because the event queue schedules them.
            number => (number, 0),
        };
        let last = first.saturating_add(retries);
        let mut last_error = None;
        for number in first..=last {
            let slot = match slot.take() {
                Some(slot) => Some(slot),
                None if self.request.in_callers_slot => None,
                None => match Box::pin(self.wait_for_slot()).await {
                    Ok(slot) => Some(slot),
                    // The guest's earlier error is more useful than the rejection.
                    Err(rejection) => {
                        return Err(last_error.map_or(Failure::Rejected(rejection), Failure::Guest));
                    }
                },
            };
            let memory = match &slot {
                Some(slot) => Some(Arc::clone(&slot.memory)),
                None => {
                    let admission = self.admission;
                    let memory = admission.try_reserve_memory(&function.namespace, *memory);
                    memory.map_err(Failure::Rejected)?
                }
            };
            let mut open = OpenAttempt::new(self, number);
            let result = attempt(open.span.id_within(&self.request.id), memory).await;
            drop(slot);
            let mut outcome = match result {
                Err(unavailable) => {
                    open.record_error(unavailable.message.clone(), Some(unavailable.code.status()));
                    // If an earlier attempt ran, report its error instead of `NotStarted`.
                    return Err(last_error.map_or(Failure::NotStarted(unavailable), Failure::Guest));
                }
                Ok(outcome) => outcome,
            };
            let is_retryable = outcome.result.as_ref().is_err_and(retry::is_retryable);
            let is_last = number == last || !is_retryable || self.request.is_too_late_to_retry();
            open.response_status = is_last.then(|| self.request.response_status(&outcome));
            if let Some(error) = self.request.length_error(&outcome) {
                outcome.logged_failure = Some((InvocationStatus::Error, error));
            }
            let http = outcome.http.take();
            let took = outcome.duration;
            let error = match open.ended(outcome) {
                Ok(output) => return Ok(AttemptOutput { output, http, took }),
                Err(error) if is_last => return Err(Failure::Guest(error)),
                Err(error) => error,
            };
            let pause = retry::pause(&function.spec, number - first, retry::random());
            if !self.admission.pause(pause).await {
                return Err(Failure::Guest(error));
            }
            self.metrics.retries.inc();
            last_error = Some(error);
        }
        // This is never reached, because the last round returns.
        Err(last_error.map_or(Failure::Rejected(Rejection::Draining), Failure::Guest))
    }

    async fn wait_for_slot(&self) -> Result<Slot, Rejection> {
        let request = self.request;
        let _span = Span::wait(&request.id, "wait for slot");
        let namespace = &request.function.namespace;
        self.admission
            .acquire_slot(namespace, request.memory, self.waiter)
            .await
    }
}

/// A running attempt. If it is dropped before it ends, it records the cancellation.
struct OpenAttempt<'a, 'b> {
    attempts: &'a Attempts<'b>,
    number: u32,
    started_at: Timestamp,
    clock: Instant,
    span: Span,
    /// Set if this attempt decides the response.
    response_status: Option<u16>,
    done: bool,
}

impl<'a, 'b> OpenAttempt<'a, 'b> {
    fn new(attempts: &'a Attempts<'b>, number: u32) -> Self {
        let request = attempts.request;
        Self {
            attempts,
            number,
            started_at: Timestamp::now(),
            clock: Instant::now(),
            span: Span::attempt(&request.id, &request.function, request.trigger),
            response_status: None,
            done: false,
        }
    }

    fn ended(mut self, mut outcome: Outcome) -> Result<Bytes, GuestError> {
        let stream_end = self.attempts.request.stream_end();
        let (status, error) = match &outcome.result {
            Ok(_) if stream_end == Some(StreamEnd::Broken) => {
                (InvocationStatus::Error, ABORTED.to_owned())
            }
            // A guest may exit with an error because it cannot write to a client that has left.
            Ok(_) | Err(GuestError::Exit { .. }) if stream_end == Some(StreamEnd::ClientLeft) => {
                (InvocationStatus::Success, String::new())
            }
            // With `compatibility: workers`, the guest ends by itself after a disconnect.
            Ok(_)
                if self.attempts.request.client_has_left()
                    && !self.attempts.request.response_started() =>
            {
                self.attempts.metrics.cancelled.inc();
                self.response_status = None;
                (InvocationStatus::Error, DISCONNECTED.to_owned())
            }
            Ok(_) => (InvocationStatus::Success, String::new()),
            Err(error @ (GuestError::Timeout { .. } | GuestError::LongRequest(_))) => {
                (InvocationStatus::Timeout, error.to_string())
            }
            Err(error) => (
                InvocationStatus::Error,
                for_record(error, self.attempts.request),
            ),
        };
        let (status, error) = outcome.logged_failure.take().unwrap_or((status, error));
        self.record_outcome(status, error, outcome)
    }

    fn record_outcome(
        &mut self,
        status: InvocationStatus,
        error: String,
        outcome: Outcome,
    ) -> Result<Bytes, GuestError> {
        self.attempts.account.ended(
            status != InvocationStatus::Success,
            outcome.duration,
            outcome.memory_peak,
            outcome.sql_wait,
        );
        let request = self.attempts.request;
        let took = outcome.duration;
        let mut entry = request.record(outcome.started_at, took, error, self.response_status);
        entry.status = status;
        entry.output_size = outcome.output_size;
        entry.wasm_logs = outcome.logs;
        entry.dropped_log_lines = outcome.dropped_log_lines;
        entry.memory_used_mb = u32::try_from(outcome.memory_peak.div_ceil(MIB)).unwrap_or(u32::MAX);
        self.write(entry, took);
        outcome.result
    }

    fn record_error(&mut self, error: String, status: Option<u16>) {
        let request = self.attempts.request;
        let took = self.clock.elapsed();
        self.attempts.account.failed_without_guest(took);
        self.write(request.record(self.started_at, took, error, status), took);
    }

    fn write(&mut self, mut entry: InvocationRecord, took: Duration) {
        self.done = true;
        let request = self.attempts.request;
        let metrics = self.attempts.metrics;
        metrics.ended(entry.status, request.trigger, took);
        entry.attempt = self.number;
        if let Some(status) = entry.response_status() {
            let has_failed = entry.status != InvocationStatus::Success;
            self.attempts.account.responded(status, has_failed);
        }
        std::mem::take(&mut self.span).end_attempt(&mut entry);
        (self.attempts.record)(entry);
    }
}

impl Drop for OpenAttempt<'_, '_> {
    fn drop(&mut self) {
        if self.done {
            return;
        }
        self.attempts.metrics.cancelled.inc();
        let request = self.attempts.request;
        let client = request.streaming_client();
        let error = if client.is_some_and(|http| http.is_complete()) {
            Some(
                "the background work was stopped, because the node stopped or the namespace was suspended",
            )
        } else if self.attempts.admission.is_closed() {
            // At the end of a drain, the node cancels the remaining invocations.
            Some("the node stopped, or the caller disconnected, before the response")
        } else if request.stream_end() == Some(StreamEnd::ClientLeft) {
            // This is the normal end of a stream of server-sent events, and of a response to HEAD.
            None
        } else if request.response_started() {
            Some(
                "the response was aborted, because the node stopped or the namespace was suspended",
            )
        } else {
            Some(DISCONNECTED)
        };
        let status = error.map_or(InvocationStatus::Success, |_| InvocationStatus::Error);
        let error = error.unwrap_or_default().to_owned();
        // A guest that started has been dropped by now, and has stored its partial outcome.
        let partial = self.attempts.partial.lock().take();
        match partial {
            Some(partial) => {
                self.response_status = request.sent_status();
                // The gateway drops a body that is too long, which looks like a disconnect.
                let too_long = request
                    .length_error(&partial)
                    .filter(|_| request.client_has_left());
                // It also drops a 5xx response that the request body caused.
                let cause = too_long.or_else(|| Some(partial.result.as_ref().err()?.to_string()));
                let (status, error) =
                    cause.map_or((status, error), |it| (InvocationStatus::Error, it));
                // Partial output is discarded.
                let _ = self.record_outcome(status, error, partial);
            }
            None => self.record_error(error, None),
        }
    }
}

fn truncate_error(mut text: String) -> String {
    if text.len() > ERROR_MAX_BYTES {
        let end = text.floor_char_boundary(ERROR_MAX_BYTES);
        text.truncate(end);
        text.push('…');
    }
    text
}

#[cfg(test)]
#[path = "attempt_tests.rs"]
mod tests;
