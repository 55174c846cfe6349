//! Admits steps, replays them, and records the attempts of `do` and `transaction` steps.

use std::time::{Duration, Instant};

use orama_proto::limits::{KIB, RUN_PARALLEL_STEPS_MAX, STEP_RESULT_MAX_BYTES};
use orama_proto::sql::SqlCode;
use orama_proto::{ApiError, ContentId, Timestamp};

use super::checkpoint::State;
use super::execution::{Running, Stepper};
use super::json_within;
use super::protocol::{Interruption, Request, Response, StepResponse, raw, retry_pause};
use crate::database::TransactionRequest;
use crate::database::tables::Headroom;
use crate::events::options::{DELAY_MAX, duration};
use crate::events::queue::attempt::truncate_error;
use crate::events::time::after;
use crate::runtime::GuestError;

const DETAILS_MAX_BYTES: usize = KIB;
const TIMEOUT_DETAILS: &str = r#"{"name":"TimeoutError","code":"TIMEOUT"}"#;

impl Stepper<'_> {
    pub(super) async fn serve(&mut self, request: Request, payload: &[u8]) -> Response {
        let (name, kind, failures) = match &request {
            Request::Load { ordered } => return self.load(*ordered).await,
            _ if self.execution.run.is_empty() => {
                return Err(Interruption::Rule("the run is not loaded".into()));
            }
            Request::Poll {} => return self.poll().await,
            Request::Stay {} => return self.stay().await,
            Request::End { name } => return self.end(name, payload).await,
            Request::Fail {
                name,
                error,
                retries,
                backoff,
            } => {
                let (position, _) = self.stop_running(name)?;
                let attempt = self.execution.history.steps[position].attempts;
                let pause = retry_pause(attempt, *retries, backoff.as_deref())?;
                let details = json_within("the error's details", payload, DETAILS_MAX_BYTES)
                    .ok()
                    .filter(|json| *json != "null");
                return self.fail(position, error, details, pause).await;
            }
            Request::Begin { name, failures, .. } => (name, "do", failures),
            Request::Transaction { name, failures } => (name, "transaction", failures),
            Request::Sleep { name, failures, .. } => (name, "sleep", failures),
            Request::Wait { name, failures, .. } => (name, "wait", failures),
        };
        let position = self.execution.history.mark_reached(name, kind)?;
        let step = &self.execution.history.steps[position];
        if let Some(ended_at) = step.ended_at {
            return self.replay(position, ended_at).await;
        }
        if step.started_at.is_none() {
            // `retry_run` treats a failure as handled if any step started after it. So backdate a step that the
            // workflow called before it saw a failure to the time of that failure.
            let unseen_failure_at =
                failures.and_then(|seen_count| self.execution.failures.get(seen_count).copied());
            let history = &mut self.execution.history;
            history.steps[position].started_at =
                Some(unseen_failure_at.unwrap_or_else(|| history.next_timestamp()));
        }
        let response = match &request {
            Request::Sleep { delay, at, .. } => self.sleep(position, delay.as_deref(), *at).await,
            Request::Wait {
                signal, timeout, ..
            } => {
                let signal = signal.as_deref().unwrap_or(name);
                self.wait(position, signal, timeout.as_deref()).await
            }
            Request::Begin {
                retries,
                backoff,
                timeout,
                ..
            } => {
                self.begin(position, *retries, backoff.as_deref(), timeout.as_deref())
                    .await
            }
            _ => self.transaction(position, payload).await,
        };
        response.map_err(|interruption| match interruption {
            Interruption::Rule(error) => Interruption::Rule(format!("step {name:?}: {error}")),
            other => other,
        })
    }

    async fn replay(&mut self, position: usize, ended_at: u64) -> Response {
        let queue = &self.workflows.queue;
        let namespace = self.context.namespace();
        let history = &mut self.execution.history;
        let run = &self.execution.run;
        match history.take_result(queue, namespace, run, position).await? {
            (details, Some(error)) => self.failed(error, details, ended_at),
            (output, None) => Ok(StepResponse::Done {
                output: raw(output.unwrap_or_default())?,
            }),
        }
    }

    /// Records that an attempt starts. The write fails once the run is cancelled, so no code starts after that.
    async fn begin(
        &mut self,
        position: usize,
        retries: Option<u32>,
        backoff: Option<&str>,
        timeout: Option<&str>,
    ) -> Response {
        let step = &self.execution.history.steps[position];
        let attempt = step.attempts + 1;
        let max_timeout = self.function_timeout();
        let last_pause = retry_pause(step.attempts, retries, backoff)?.unwrap_or(DELAY_MAX);
        let due = self.recorded_due(position, last_pause);
        let backoff = retry_pause(attempt, retries, backoff)?;
        let timeout = timeout.map_or(Ok(max_timeout), |text| duration("timeout", text))?;
        if timeout > max_timeout || timeout.is_zero() {
            let message = format!("timeout must be from 1ms to the function's, {max_timeout:?}");
            return Err(ApiError::validation(message).into());
        }
        if let Some(due) = due.filter(|due| !self.has_passed(*due)) {
            return Ok(self.wait_until(position, due));
        }
        if self.should_yield() || self.execution.running.len() >= RUN_PARALLEL_STEPS_MAX {
            return Ok(yielded());
        }
        let key = ContentId::of(format!("{}\n{}", self.context.request_id, step.name).as_bytes());
        let checkpoint = self.checkpoint(position, State::Waiting(None, None), 0);
        self.commit(vec![checkpoint], Headroom::None).await??;
        let running = Running {
            timeout,
            deadline: Instant::now() + timeout,
            backoff,
        };
        self.execution.running.insert(position, running);
        Ok(StepResponse::Run {
            attempt,
            key: key.to_string(),
            timeout_ms: timeout.as_millis(),
        })
    }

    /// Counts the attempt of a step whose code has ended.
    fn stop_running(&mut self, name: &str) -> Result<(usize, Running), Interruption> {
        let execution = &mut *self.execution;
        let position = execution.history.positions.get(name);
        let (position, running) = position
            .and_then(|position| execution.running.remove_entry(position))
            .ok_or_else(|| Interruption::Rule("a step has ended that was not running".into()))?;
        execution.history.steps[position].attempts += 1;
        Ok((position, running))
    }

    async fn end(&mut self, name: &str, payload: &[u8]) -> Response {
        let (position, running) = self.stop_running(name)?;
        let label = format!("the result of step {name:?}");
        let done = State::Done(json_within(&label, payload, STEP_RESULT_MAX_BYTES)?);
        match self.record(position, done, Headroom::Reserve).await {
            // Record a failed attempt instead, or the step would be repeated forever.
            Err(Interruption::Database(error)) if error.code == SqlCode::StorageQuotaExceeded => {
                let error = format!("the result cannot be stored: {error}");
                self.fail(position, &error, None, running.backoff).await
            }
            response => response,
        }
    }

    async fn fail(
        &mut self,
        position: usize,
        error: &str,
        details: Option<&str>,
        backoff: Option<Duration>,
    ) -> Response {
        let error = truncate_error(error);
        let state = match backoff {
            Some(pause) => State::Waiting(Some(after(Timestamp::now(), pause).0), Some(&error)),
            None => State::Failed(&error, details),
        };
        self.record(position, state, Headroom::Platform).await
    }

    /// Records the attempts that were running when the invocation was stopped. Returns their errors.
    pub(super) async fn fail_running(&mut self, cause: &GuestError) -> Vec<String> {
        let mut errors = Vec::new();
        while let Some((position, running)) = self.execution.running.pop_first() {
            let step = &mut self.execution.history.steps[position];
            step.attempts += 1;
            let millis = running.timeout.as_millis();
            let is_timeout = matches!(cause, GuestError::Timeout { .. });
            let error = if is_timeout {
                format!("step {:?} timed out after {millis} ms", step.name)
            } else {
                cause.to_string()
            };
            let details = is_timeout.then_some(TIMEOUT_DETAILS);
            let recorded = self.fail(position, &error, details, running.backoff);
            if recorded.await.is_err() {
                break;
            }
            errors.push(error);
        }
        errors
    }

    /// Commits the tenant's statements and the checkpoint atomically. If the outcome is unknown, the next invocation
    /// finds it in the history, and a new fencing token prevents a late commit.
    async fn transaction(&mut self, position: usize, payload: &[u8]) -> Response {
        if self.should_yield() {
            return Ok(yielded());
        }
        self.execution.history.steps[position].attempts = 1;
        let done = State::Done("null");
        let now = self.execution.history.next_timestamp();
        let error = match TransactionRequest::parse(payload) {
            Ok(TransactionRequest { ops, .. }) => {
                let checkpoint = vec![self.checkpoint(position, done, now)];
                match self.commit_after(ops, checkpoint, Headroom::None).await {
                    Ok(Ok(_)) => return self.recorded(position, done, now),
                    // Fail the step, because a retry would exceed the statement's budget again.
                    Ok(Err(error)) if error.code == SqlCode::DeadlineExceeded => error,
                    Ok(Err(error)) | Err(error) => match error.code {
                        SqlCode::ConstraintViolation
                        | SqlCode::InvalidArgument
                        | SqlCode::PayloadTooLarge
                        | SqlCode::TooManyStatements => error,
                        _ => return Err(error.into()),
                    },
                }
            }
            Err(error) => error,
        };
        let code = error.code.as_str();
        let error = truncate_error(&format!("{code}: {error}"));
        let details = serde_json::json!({ "code": code }).to_string();
        let failed = State::Failed(&error, Some(&details));
        self.record(position, failed, Headroom::None).await
    }
}

/// The run continues at once, in a new invocation.
pub(super) fn yielded() -> StepResponse {
    let until = Timestamp::now().0;
    StepResponse::Suspended { until }
}
