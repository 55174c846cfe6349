//! The kinds of steps. Each checkpoint is one transaction with the attempt's fencing token.

use std::time::{Duration, Instant};

use orama_proto::invocation::{Fence, Trigger};
use orama_proto::sql::{OpDone, SqlCode, SqlError, SqlOp, SqlOutcome, SqlValue};
use orama_proto::{ApiError, ContentId, Timestamp};
use serde::Deserialize;

use super::execution::{Execution, Interruption, StepResponse, fence_of, raw};
use super::json_value;
use crate::database::{SqlCaller, TransactionRequest, platform_op, read_rows};
use crate::events::options::{DELAY_MAX, check_name, due_time, duration};
use crate::events::outcome::{after, shortened};
use crate::events::queue::{integer, text};
use crate::events::{Events, Inner};
use crate::hostfn::CallerContext;

const RETRIES_DEFAULT: u32 = 3;
const RETRIES_MAX: u32 = 100;
const BACKOFF_DEFAULT: Duration = Duration::from_secs(1);
/// The backoff doubles up to this, unless it starts higher.
const BACKOFF_MAX: Duration = Duration::from_secs(3_600);
/// How long a run pauses after a checkpoint has failed, and after it did so in a full database.
const UNAVAILABLE_PAUSE: Duration = Duration::from_secs(1);
const FULL_PAUSE: Duration = Duration::from_secs(60);

/// The request of `workflow_step`.
#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "lowercase", deny_unknown_fields)]
enum Request {
    Load {},
    /// With the options of `Fail`, so that invalid ones are found before the step's code has run.
    Begin {
        name: String,
        retries: Option<u32>,
        backoff: Option<String>,
    },
    End {
        name: String,
    },
    Fail {
        name: String,
        error: String,
        retries: Option<u32>,
        backoff: Option<String>,
    },
    Transaction {
        name: String,
    },
    Sleep {
        name: String,
        delay: Option<String>,
        at: Option<Timestamp>,
    },
    Wait {
        name: String,
        signal: Option<String>,
        timeout: Option<String>,
    },
}

/// The state in which a checkpoint leaves its step.
#[derive(Clone, Copy)]
enum State<'a> {
    Done(&'a str),
    Failed(&'a str),
    Waiting(Timestamp, Option<&'a str>),
}

struct Stepper<'a> {
    events: &'a Inner,
    context: &'a CallerContext,
    execution: &'a mut Execution,
    fence: Fence,
    now: Timestamp,
}

type Response = Result<StepResponse, Interruption>;

impl Events {
    /// Serves a request of a workflow's SDK. Also returns a warning for the function's log.
    pub(in crate::events) async fn step(
        &self,
        (context, trigger): (&CallerContext, Trigger),
        execution: &mut Execution,
        request: &[u8],
        payload: &[u8],
    ) -> (StepResponse, Option<String>) {
        let response = async {
            let request = serde_json::from_slice(request);
            let request = request
                .map_err(|error| Interruption::Rule(format!("a step is not valid: {error}")))?;
            let stepper = Stepper {
                events: &self.0,
                context,
                execution,
                fence: fence_of(context, trigger)?,
                now: Timestamp::now(),
            };
            stepper.serve(request, payload).await
        };
        match response.await {
            Ok(response) => (response, None),
            Err(Interruption::Rule(error)) => (StepResponse::Aborted { error }, None),
            Err(Interruption::Database(error)) => {
                let pause = match error.code {
                    SqlCode::StorageQuotaExceeded => FULL_PAUSE,
                    _ => UNAVAILABLE_PAUSE,
                };
                let until = after(Timestamp::now(), pause).0;
                (
                    StepResponse::Suspended { until },
                    Some(format!("the workflow is interrupted: {error}")),
                )
            }
        }
    }
}

/// The pause before the next attempt, if there is one.
fn retry_pause(
    attempt: u32,
    retries: Option<u32>,
    backoff: Option<&str>,
) -> Result<Option<Duration>, Interruption> {
    let retries = retries.unwrap_or(RETRIES_DEFAULT);
    if retries > RETRIES_MAX {
        return Err(Interruption::Rule(format!(
            "a step may have at most {RETRIES_MAX} retries"
        )));
    }
    let first = backoff.map_or(Ok(BACKOFF_DEFAULT), |text| duration("backoff", text))?;
    let doubled = first.saturating_mul(2_u32.saturating_pow(attempt.saturating_sub(1)));
    Ok((attempt <= retries).then(|| doubled.min(BACKOFF_MAX.max(first))))
}

impl Stepper<'_> {
    async fn serve(mut self, request: Request, payload: &[u8]) -> Response {
        let (name, kind) = match &request {
            Request::Load {} => {
                return self
                    .execution
                    .load(self.events, self.context, self.fence)
                    .await;
            }
            Request::End { name } => {
                let output = json_value(&format!("the result of step {name:?}"), payload)?;
                self.execution.count_result(name, output.len())?;
                let attempt = self.running(name)?;
                return self.record(name, "do", attempt, State::Done(output)).await;
            }
            Request::Fail {
                name,
                error,
                retries,
                backoff,
            } => {
                let (attempt, error) = (self.running(name)?, shortened(error));
                let state = match retry_pause(attempt.0, *retries, backoff.as_deref())? {
                    Some(pause) => State::Waiting(after(self.now, pause), Some(&error)),
                    None => State::Failed(&error),
                };
                return self.record(name, "do", attempt, state).await;
            }
            Request::Begin { name, .. } => (name, "do"),
            Request::Transaction { name } => (name, "transaction"),
            Request::Sleep { name, .. } => (name, "sleep"),
            Request::Wait { name, .. } => (name, "wait"),
        };
        let (attempts, due) = match self.execution.reach(name, kind)? {
            Some(step) if step.status == "waiting" => (step.attempts, step.due.map(Timestamp)),
            Some(step) => return self.execution.replay(self.events, self.context, step).await,
            None => (0, None),
        };
        let of_step =
            |error: ApiError| Interruption::Rule(format!("step {name:?}: {}", error.message));
        match &request {
            Request::Wait {
                signal, timeout, ..
            } => {
                let timeout = timeout
                    .as_deref()
                    .map_or(Ok(DELAY_MAX), |text| duration("timeout", text))
                    .map_err(of_step)?;
                self.wait(name, signal.as_deref().unwrap_or(name), due, timeout)
                    .await
            }
            _ if due.is_some_and(|due| !self.has_passed(due)) => {
                Ok(suspended(due.unwrap_or(self.now)))
            }
            // The next invocation has the whole timeout again.
            _ if self.execution.has_progressed && self.is_half_over() => Ok(suspended(self.now)),
            Request::Sleep { delay, at, .. } => {
                let state = match due_time(delay.as_deref(), *at, self.now)
                    .map_err(of_step)?
                    .filter(|_| due.is_none())
                {
                    Some(due) => State::Waiting(due, None),
                    None => State::Done("null"),
                };
                self.record(name, kind, (1, self.now), state).await
            }
            Request::Begin {
                retries, backoff, ..
            } => {
                let attempt = attempts + 1;
                retry_pause(attempt, *retries, backoff.as_deref())?;
                self.execution
                    .reached
                    .insert(name.clone(), Some((attempt, self.now)));
                let key = ContentId::of(format!("{}\n{name}", self.context.request_id).as_bytes());
                Ok(StepResponse::Run {
                    attempt,
                    key: key.to_string(),
                })
            }
            _ => self.transaction(name, payload).await,
        }
    }

    /// The leader's clock decided that the run is due, and this node's may be behind it.
    fn has_passed(&self, due: Timestamp) -> bool {
        due.0 <= self.now.0.max(self.fence.due)
    }

    fn is_half_over(&self) -> bool {
        let timeout = Duration::from_secs(self.context.function.spec.timeout_seconds.into());
        self.context
            .deadline
            .saturating_duration_since(Instant::now())
            < timeout / 2
    }

    fn running(&mut self, name: &str) -> Result<(u32, Timestamp), Interruption> {
        let attempt = self.execution.reached.get_mut(name).and_then(Option::take);
        attempt.ok_or_else(|| Interruption::Rule("a step has ended that was not running".into()))
    }

    /// A step that has ended is never changed: its status would become NULL, which fails the transaction.
    fn checkpoint(
        &self,
        name: &str,
        kind: &str,
        (attempt, started): (u32, Timestamp),
        state: State<'_>,
    ) -> SqlOp {
        let (now, null) = (integer(self.now.0), || SqlValue::Null);
        let (status, ended, due, error, output) = match state {
            State::Done(output) => ("done", now, null(), null(), text(output)),
            State::Failed(error) => ("failed", now, null(), text(error), null()),
            State::Waiting(due, error) => (
                "waiting",
                null(),
                integer(due.0),
                error.map_or_else(null, text),
                null(),
            ),
        };
        platform_op(
            "INSERT INTO _orama_steps (run, name, kind, status, attempts, started_at, ended_at, due, error, output) \
             VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10) ON CONFLICT (run, name) DO UPDATE SET \
             status = CASE status WHEN 'waiting' THEN ?4 END, attempts = ?5, ended_at = ?7, due = ?8, error = ?9, \
             output = ?10",
            vec![
                text(&self.execution.run),
                text(name),
                text(kind),
                text(status),
                integer(attempt.into()),
                integer(started.0),
                ended,
                due,
                error,
                output,
            ],
        )
    }

    /// The inner error is that of a statement.
    async fn commit(&mut self, ops: Vec<SqlOp>) -> Result<Result<Vec<OpDone>, SqlError>, SqlError> {
        let caller = SqlCaller {
            namespace: self.context.namespace(),
            request_id: &self.context.request_id,
            fence: Some(self.fence),
        };
        let written = self
            .events
            .queue
            .sql
            .execute_own(caller, ops, self.context.deadline)
            .await?;
        self.execution.written = written.index;
        self.execution.has_progressed = true;
        Ok(match written.outcome {
            SqlOutcome::Committed(done) => Ok(done),
            SqlOutcome::RolledBack { error, .. } => Err(error),
        })
    }

    async fn record(
        &mut self,
        name: &str,
        kind: &str,
        attempt: (u32, Timestamp),
        state: State<'_>,
    ) -> Response {
        let checkpoint = self.checkpoint(name, kind, attempt, state);
        self.commit(vec![checkpoint]).await??;
        self.response(state)
    }

    fn response(&self, state: State<'_>) -> Response {
        let (result, response) = match state {
            State::Done(output) => (
                "done",
                StepResponse::Done {
                    output: raw(output.to_owned())?,
                },
            ),
            State::Failed(error) => (
                "failed",
                StepResponse::Failed {
                    error: error.to_owned(),
                },
            ),
            State::Waiting(due, Some(_)) => ("retried", suspended(due)),
            State::Waiting(due, None) => return Ok(suspended(due)),
        };
        self.events.metrics.step_ended(result);
        Ok(response)
    }

    /// The tenant's statements and the checkpoint commit together. If the outcome is unknown, the next invocation
    /// reads it, and its new token keeps this transaction from committing later.
    async fn transaction(&mut self, name: &str, payload: &[u8]) -> Response {
        let (attempt, done) = ((1, self.now), State::Done("null"));
        let error = match TransactionRequest::parse(payload) {
            Ok(TransactionRequest { mut ops }) => {
                ops.push(self.checkpoint(name, "transaction", attempt, done));
                match self.commit(ops).await {
                    Ok(Ok(_)) => return self.response(done),
                    // A statement that has used up its budget would do so again.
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
        let error = shortened(&format!("{}: {error}", error.code.as_str()));
        self.record(name, "transaction", attempt, State::Failed(&error))
            .await
    }

    /// Takes the oldest signal of that name, or times out, or waits until `due`.
    async fn wait(
        &mut self,
        name: &str,
        signal: &str,
        due: Option<Timestamp>,
        timeout: Duration,
    ) -> Response {
        #[derive(Deserialize)]
        struct Received {
            output: String,
        }
        check_name("a signal's name", signal)?;
        let until = due.unwrap_or_else(|| after(self.now, timeout));
        let (run, signal) = (text(&self.execution.run), text(signal));
        let mut ops = Vec::new();
        if due.is_none() {
            ops.push(self.checkpoint(name, "wait", (1, self.now), State::Waiting(until, None)));
        }
        ops.push(platform_op(
            "UPDATE _orama_steps SET status = 'done', ended_at = ?4, due = NULL, output = ifnull((SELECT payload \
             FROM _orama_signals WHERE run = ?1 AND name = ?2 ORDER BY id LIMIT 1), 'null') WHERE run = ?1 AND name = ?3 \
             AND (?5 OR EXISTS (SELECT 1 FROM _orama_signals WHERE run = ?1 AND name = ?2)) RETURNING output",
            vec![run.clone(), signal.clone(), text(name), integer(self.now.0), integer(self.has_passed(until).into())],
        ));
        ops.push(platform_op(
            "DELETE FROM _orama_signals WHERE id = (SELECT min(id) FROM _orama_signals WHERE run = ?1 AND name = ?2)",
            vec![run, signal],
        ));
        let done = self.commit(ops).await??;
        let rows = done
            .iter()
            .find_map(|op| op.rows.as_ref().filter(|rows| rows.count > 0));
        match rows
            .map(read_rows::<Received>)
            .transpose()?
            .and_then(|mut rows| rows.pop())
        {
            Some(Received { output }) => {
                self.execution.count_result(name, output.len())?;
                self.response(State::Done(&output))
            }
            None => Ok(suspended(until)),
        }
    }
}

fn suspended(until: Timestamp) -> StepResponse {
    StepResponse::Suspended { until: until.0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backoff_doubles_up_to_an_hour_until_the_retries_are_used_up() {
        let pause = |attempt, retries, backoff| {
            retry_pause(attempt, retries, backoff)
                .ok()
                .map(|p| p.map(|p| p.as_secs()))
        };
        let defaults = [1, 2, 3, 4].map(|attempt| pause(attempt, None, None).flatten());
        assert_eq!(defaults, [Some(1), Some(2), Some(4), None]);
        assert_eq!(pause(100, Some(100), Some("1m")), Some(Some(3_600)));
        assert_eq!(pause(2, Some(5), Some("1d")), Some(Some(86_400)));
        assert_eq!(pause(1, Some(0), None), Some(None));
        assert_eq!(
            (pause(1, Some(101), None), pause(1, None, Some("soon"))),
            (None, None)
        );
    }
}
