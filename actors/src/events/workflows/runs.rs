//! Starts, signals, cancels, retries and deletes runs. An unfinished run has either an event or a timer.

use orama_proto::api::workflows::{RunRetried, RunStarted, RunStatus, WorkflowRun};
use orama_proto::function::FunctionVersion;
use orama_proto::invocation::Principal;
use orama_proto::limits::RUN_SIGNALS_MAX;
use orama_proto::sql::{SqlOp, SqlValue};
use orama_proto::{ApiError, ErrorCode, Namespace, RequestId, Timestamp};

use super::{Workflows, json_value};
use crate::database;
use crate::database::tables::{params, platform_op};
use crate::events::options::check_name;
use crate::events::queue::caller::EventCaller;
use crate::events::queue::capacity::check_durable_bytes;
use crate::events::queue::guard::{Guard, Transaction};
use crate::events::queue::statements::{self, NewEvent, Receiver, insert_events};
use crate::events::queue::subject::{Subject, cancelled_run};
use crate::invoke::{Invoke, Invoker};

const ID_MAX_BYTES: usize = 128;

/// Removes the event and the timer of the run `?1`. A running attempt is thereby superseded.
const UNQUEUE: [&str; 2] = [
    "DELETE FROM _orama_events WHERE source = 'ordered' AND kind = 'workflow' AND topic = ?1 \
     AND function = (SELECT function FROM _orama_runs WHERE run = ?1)",
    "DELETE FROM _orama_timers WHERE event = (SELECT event FROM _orama_runs WHERE run = ?1)",
];

/// Fences off a running attempt, and leaves its row for the dispatcher to delete. If the row were deleted now, a new
/// event could reuse the row id and would be blocked until that attempt ends.
const CANCEL_EVENT: &str = concat!(
    "UPDATE _orama_events SET topic = '",
    cancelled_run!(),
    "', due = due - 1 \
     WHERE source = 'ordered' AND kind = 'workflow' AND topic = ?1 \
     AND function = (SELECT function FROM _orama_runs WHERE run = ?1)"
);

pub(in crate::events) struct NewRun<'a> {
    /// The request id of all invocations of the run. It is also the run's id if `id` is `None`.
    pub(in crate::events) event: RequestId,
    pub(in crate::events) id: Option<&'a str>,
    pub(in crate::events) function: &'a FunctionVersion,
    pub(in crate::events) principal: &'a Principal,
    pub(in crate::events) is_from_function: bool,
    pub(in crate::events) input: &'a [u8],
}

fn conflict(run: &WorkflowRun, reason: &str) -> ApiError {
    let message = format!(
        "run {:?} has the status {}: {reason}",
        run.id,
        run.status.as_str()
    );
    ApiError::new(ErrorCode::Conflict, message)
}

/// Restricts a run's id to characters that are safe in URLs and shell commands.
fn check_id(id: &str) -> Result<(), ApiError> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.:@".contains(c);
    if id.len() <= ID_MAX_BYTES
        && id.starts_with(|c: char| c.is_ascii_alphanumeric())
        && id.chars().all(is_allowed)
    {
        Ok(())
    } else {
        Err(ApiError::validation(format!(
            "a run's id must have 1 to {ID_MAX_BYTES} letters, digits or -_.:@, and start with a letter or digit"
        )))
    }
}

impl Workflows {
    /// Starts a run for a client, with the invocation's input.
    pub async fn start_run(
        &self,
        invoker: &Invoker,
        invoke: &Invoke,
        id: Option<&str>,
    ) -> Result<RunStarted, ApiError> {
        let function = invoker
            .target(
                &invoke.principal,
                &invoke.namespace,
                &invoke.name,
                invoke.version,
            )
            .await?;
        self.add_run(NewRun {
            event: invoke.request_id.cause(None),
            id,
            function: &function,
            principal: &invoke.principal,
            is_from_function: false,
            input: &invoke.input,
        })
        .await
    }

    pub(in crate::events) async fn add_run(&self, new: NewRun<'_>) -> Result<RunStarted, ApiError> {
        let namespace = &new.function.namespace;
        let function = &new.function.name;
        let version = new.function.version;
        new.id.map_or(Ok(()), check_id)?;
        // An empty input means `{}`, as for any other JSON handler.
        let input: &[u8] = if new.input.is_empty() {
            b"{}"
        } else {
            new.input
        };
        let id = new.id.unwrap_or(new.event.as_str());
        let input = json_value("the input", input)?;
        self.queue.expect_events(namespace).await?;
        self.pin(namespace, function, version).await?;
        let caller = EventCaller::of_call(new.principal, &new.event);
        // Reset the call depth, so that each run can start a successor. Only the quota limits such a chain.
        let now = Timestamp::now();
        let calls = u8::from(new.is_from_function);
        let insert = platform_op(
            "INSERT INTO _orama_runs (run, event, function, version, calls, caller, status, signalled, at, input) \
             VALUES (?1, ?2, ?3, ?4, ?5, ?6, 'running', 0, ?7, ?8)",
            params![
                id,
                new.event.as_str(),
                function,
                version,
                calls,
                &caller,
                now,
                input
            ],
        );
        let event = NewEvent {
            event: new.event.as_str(),
            subject: Subject::Run(id),
            version: Some(version),
            depth: 0,
            calls,
            caller,
            at: now,
            input: SqlValue::Blob(Vec::new()),
            functions: &[Receiver::called(function)],
        };
        let mut transaction = Transaction::default();
        transaction.push_guard(Guard::UniqueId, insert);
        let quota = self.queue.durable_max_bytes(namespace);
        transaction.push_guard(Guard::DurableQuota, check_durable_bytes(quota));
        let add = statements::add(event, self.queue.max_bytes(namespace));
        transaction.push_guard(Guard::QueueCapacity, add);
        let written = self
            .queue
            .change_guarded(namespace, &new.event, transaction);
        let (version, existing) = match written.await {
            Ok(_) => (version, None),
            Err(error) if error.guard == Some(Guard::UniqueId) => {
                let run = self.run(namespace, id).await?;
                if run.function != *function {
                    let message = format!(
                        "the id {id:?} belongs to a run of the function {:?}",
                        run.function.as_str()
                    );
                    return Err(ApiError::new(ErrorCode::Conflict, message));
                }
                (run.version, Some(run.status))
            }
            Err(error) => return Err(self.queue.rejected(&error)),
        };
        if existing.is_none() {
            self.metrics.count_run("started");
        }
        Ok(RunStarted {
            id: id.to_owned(),
            version,
            duplicate: existing.is_some(),
            existing_status: existing,
        })
    }

    /// Commits statements if the run has one of these statuses. Returns the rows that each of them has changed.
    async fn change_run(
        &self,
        namespace: &Namespace,
        id: &str,
        statuses: &[RunStatus],
        ops: Vec<SqlOp>,
    ) -> Result<Option<Vec<u64>>, ApiError> {
        let check = "UPDATE _orama_dispatch SET owner = NULL WHERE NOT EXISTS \
            (SELECT 1 FROM _orama_runs WHERE run = ?1 AND status IN (SELECT value FROM json_each(?2)))";
        let mut transaction = Transaction::default();
        let check = platform_op(check, params![id, serde_json::json!(statuses)]);
        transaction.push_guard(Guard::RunStatus, check);
        transaction.extend(ops);
        let request_id = RequestId::random();
        match self
            .queue
            .change_guarded(namespace, &request_id, transaction)
            .await
        {
            Ok(results) => Ok(Some(
                results.iter().skip(1).map(|op| op.rows_affected).collect(),
            )),
            Err(failure) if failure.guard == Some(Guard::RunStatus) => Ok(None),
            Err(failure) => Err(database::api_error(&failure.error)),
        }
    }

    /// Sends a signal, which is kept until a step waits for it.
    ///
    /// # Errors
    /// `NOT_FOUND`; `CONFLICT` for a completed or cancelled run; `RATE_LIMITED` if too many signals wait.
    pub async fn signal_run(
        &self,
        namespace: &Namespace,
        id: &str,
        name: &str,
        payload: &[u8],
    ) -> Result<WorkflowRun, ApiError> {
        check_name("a signal's name", name)?;
        // Store a `null` payload as `true`, because `null` tells the waiting step that it timed out.
        let payload = Some(json_value("the payload", payload)?).filter(|json| *json != "null");
        let run = self.run(namespace, id).await?;
        let now = Timestamp::now();
        let ops = vec![
            platform_op(
                "INSERT INTO _orama_signals (run, name, at, payload) SELECT ?1, ?2, ?3, ?4 \
                 WHERE (SELECT count(*) FROM _orama_signals WHERE run = ?1) < ?5",
                params![id, name, now, payload.unwrap_or("true"), RUN_SIGNALS_MAX],
            ),
            // This flag wakes a run that has already checked for the signal, and is about to sleep.
            platform_op(
                "UPDATE _orama_runs SET signalled = 1 WHERE run = ?1",
                params![id],
            ),
            platform_op(
                "UPDATE _orama_timers SET due = min(due, ?2) WHERE event = (SELECT event FROM _orama_runs WHERE run = ?1)",
                params![id, now],
            ),
        ];
        // A failed run may be retried, so it must keep receiving signals.
        let allowed_statuses = [RunStatus::Running, RunStatus::Sleeping, RunStatus::Failed];
        let row_counts = self.change_run(namespace, id, &allowed_statuses, ops);
        match row_counts.await?.as_deref() {
            Some([0, ..]) => Err(ApiError::new(
                ErrorCode::RateLimited,
                format!("run {id:?} has {RUN_SIGNALS_MAX} signals that no step has received"),
            )),
            Some(_) => Ok(run),
            None => Err(conflict(
                &self.run(namespace, id).await?,
                "a finished run receives no signals",
            )),
        }
    }

    /// Cancels a run. Cancelling it again changes nothing.
    ///
    /// # Errors
    /// `NOT_FOUND`; `CONFLICT` if it has completed or failed.
    pub async fn cancel_run(
        &self,
        namespace: &Namespace,
        id: &str,
    ) -> Result<WorkflowRun, ApiError> {
        self.run(namespace, id).await?;
        let statements = [CANCEL_EVENT, UNQUEUE[1]];
        let mut ops = Vec::from(statements.map(|sql| platform_op(sql, params![id])));
        ops.push(platform_op(
            "UPDATE _orama_runs SET status = 'cancelled', ended_at = ?2, error = NULL WHERE run = ?1",
            params![id, Timestamp::now()],
        ));
        let unfinished = [RunStatus::Running, RunStatus::Sleeping];
        let changed = self.change_run(namespace, id, &unfinished, ops).await?;
        if changed.is_some() {
            self.metrics.count_run("cancelled");
        }
        match self.run(namespace, id).await? {
            run if run.status == RunStatus::Cancelled => Ok(run),
            run => Err(conflict(&run, "a finished run cannot be cancelled")),
        }
    }

    /// Resumes a failed run, keeping its finished steps. With `version`, it also moves a failed or unfinished run to
    /// that version.
    ///
    /// # Errors
    /// `NOT_FOUND` for the run or the version; `CONFLICT` for any other status.
    pub async fn retry_run(
        &self,
        namespace: &Namespace,
        id: &str,
        version: Option<u64>,
    ) -> Result<RunRetried, ApiError> {
        let run = self.run(namespace, id).await?;
        let statuses = match version {
            Some(_) => &[RunStatus::Failed, RunStatus::Running, RunStatus::Sleeping][..],
            None => &[RunStatus::Failed],
        };
        let version = version.unwrap_or(run.version);
        self.meta.catch_up().await?;
        let target = self.meta.function(namespace, &run.function, Some(version));
        if target.is_none() {
            let function = &run.function;
            return Err(ApiError::not_found(format!(
                "Function not found: \"{function}@{version}\"; name another version"
            )));
        }
        self.pin(namespace, &run.function, version).await?;
        // Retry only failed steps after which no other step started: a later step may have handled the failure, for
        // example with a refund. Rows are reset instead of deleted, because their `started_at` may show that an earlier
        // failure was handled.
        let reset = "UPDATE _orama_steps SET status = 'waiting', attempts = 0, ended_at = NULL, due = started_at, \
            output = NULL WHERE run = ?1 AND status = 'failed' \
            AND (SELECT status FROM _orama_runs WHERE run = ?1) = 'failed' \
            AND ended_at >= (SELECT max(started_at) FROM _orama_steps WHERE run = ?1)";
        let count_handled =
            "UPDATE _orama_steps SET attempts = attempts WHERE run = ?1 AND status = 'failed'";
        let statements = [reset, count_handled, UNQUEUE[0], UNQUEUE[1]];
        let mut ops = Vec::from(statements.map(|sql| platform_op(sql, params![id])));
        ops.push(platform_op(
            "UPDATE _orama_runs SET status = 'running', version = ?2, ended_at = NULL, error = NULL WHERE run = ?1",
            params![id, version],
        ));
        let enqueue = concat!(
            insert_events!(),
            " SELECT event, function, version, 'workflow', 'ordered', run, 0, calls, caller, ?2, ?2, 0, x'' \
             FROM _orama_runs WHERE run = ?1"
        );
        ops.push(platform_op(enqueue, params![id, Timestamp::now()]));
        let row_counts = self.change_run(namespace, id, statuses, ops).await?;
        let run = self.run(namespace, id).await?;
        match row_counts.as_deref() {
            Some(&[repeated_failures, handled_failures, ..]) => Ok(RunRetried {
                run,
                repeated_failures,
                handled_failures,
            }),
            _ => Err(conflict(
                &run,
                "only a failed run can be retried, and an unfinished one moved to a version",
            )),
        }
    }

    /// Deletes a finished run before it expires.
    ///
    /// # Errors
    /// `NOT_FOUND`; `CONFLICT` if it has not finished.
    pub async fn delete_run(
        &self,
        namespace: &Namespace,
        id: &str,
    ) -> Result<WorkflowRun, ApiError> {
        let run = self.run(namespace, id).await?;
        let ops = vec![platform_op(
            "DELETE FROM _orama_runs WHERE run = ?1",
            params![id],
        )];
        let finished = [
            RunStatus::Completed,
            RunStatus::Failed,
            RunStatus::Cancelled,
        ];
        match self.change_run(namespace, id, &finished, ops).await? {
            Some(_) => Ok(run),
            None => Err(conflict(&run, "cancel it first")),
        }
    }
}
