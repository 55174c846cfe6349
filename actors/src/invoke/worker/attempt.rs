//! Runs the attempts of one invocation: limits, retries, and a record of each attempt.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_proto::http::HttpHead;
use orama_proto::invocation::{InvocationRecord, InvocationStatus};
use orama_proto::invocation_kind::Retries;
use orama_proto::limits::MIB;
use orama_proto::timing::Timing;
use orama_proto::{ApiError, RequestId, Timestamp};

use super::admission::{Admission, Slot};
use super::failures::for_record;
use super::metrics::Metrics;
use super::rejection::Rejection;
use super::request::Request;
use super::retry;
use crate::admission::queue::Waiter;
use crate::budget::Reservation;
use crate::instrumentation::metering::FunctionAccount;
use crate::instrumentation::telemetry::Span;
use crate::runtime::{GuestError, Outcome, PartialOutcome, StreamEnd};

const DISCONNECTED: &str = "the caller disconnected before the response";
const ABORTED: &str = "the function aborted its response";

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
    pub(super) has_logged_failure: bool,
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
        let (first, retries) = match self.request.kind.retries() {
            Retries::Node => (1, function.spec.retry_count),
            Retries::Queue => (self.request.lineage.attempt, 0),
            Retries::Never => (1, 0),
        };
        let last = first.saturating_add(retries);
        let mut last_error = None;
        let mut queued_since = self.request.queued_since.get().copied();
        for number in first..=last {
            let mut slot = match slot.take() {
                Some(slot) => Some(slot),
                None if self.request.in_callers_slot => None,
                None => {
                    queued_since.get_or_insert_with(Instant::now);
                    match Box::pin(self.wait_for_slot()).await {
                        Ok(slot) => Some(slot),
                        // The guest's earlier error is more useful than the rejection.
                        Err(rejection) => {
                            return Err(
                                last_error.map_or(Failure::Rejected(rejection), Failure::Guest)
                            );
                        }
                    }
                }
            };
            let memory = match &slot {
                Some(slot) => Some(Arc::clone(&slot.memory)),
                None => {
                    let admission = self.admission;
                    let memory = admission.try_reserve_memory(&function.namespace, *memory);
                    memory.map_err(Failure::Rejected)?
                }
            };
            let mut open = OpenAttempt::new(self, number, queued_since.take());
            let result = {
                let mut guest = pin!(attempt(open.span.id_within(&self.request.id), memory));
                poll_fn(|cx| {
                    let poll = guest.as_mut().poll(cx);
                    if let (Some(slot), Some(http)) = (&mut slot, &self.request.http_request)
                        && http.is_connection()
                    {
                        slot.release();
                    }
                    poll
                })
                .await
            };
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
            let has_logged_failure = outcome.logged_failure.is_some();
            let http = outcome.http.take();
            let took = outcome.duration;
            let error = match open.ended(outcome) {
                Ok(output) => {
                    return Ok(AttemptOutput {
                        output,
                        http,
                        took,
                        has_logged_failure,
                    });
                }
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
    /// When it began to wait, if that was before `clock`.
    queued_since: Option<Instant>,
    span: Span,
    /// Set if this attempt decides the response.
    response_status: Option<u16>,
    done: bool,
}

impl<'a, 'b> OpenAttempt<'a, 'b> {
    fn new(attempts: &'a Attempts<'b>, number: u32, queued_since: Option<Instant>) -> Self {
        let request = attempts.request;
        Self {
            attempts,
            number,
            started_at: Timestamp::now(),
            clock: Instant::now(),
            queued_since,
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
            // The guest has continued after a disconnect.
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
        let before_start = self.queue_us(outcome.started_at);
        entry.timing = Some(Timing {
            queue_us: before_start.saturating_add(outcome.timing.queue_us),
            ..outcome.timing
        });
        self.write(entry, took);
        outcome.result
    }

    /// The waits before the attempt, and those within it for the module and the CPU.
    fn queue_us(&self, guest_started_at: Timestamp) -> u64 {
        let before = self.queued_since.map_or(0, |since| {
            let waited = self.clock.saturating_duration_since(since);
            u64::try_from(waited.as_micros()).unwrap_or(u64::MAX)
        });
        before.saturating_add(guest_started_at.0.saturating_sub(self.started_at.0))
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
        let client = request.http_request.as_ref();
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

#[cfg(test)]
#[path = "attempt_tests.rs"]
mod tests;
