//! Records how an invocation of a workflow ended: the run sleeps, completes or fails.
//!
//! All invocations of a run share an event id and may reuse a row id, so statements identify an event by row id and due
//! time. The statements are ordered so that they can safely be split across transactions.

use orama_proto::invocation::InvocationStatus;
use orama_proto::sql::{SqlOp, SqlValue};
use orama_proto::{ApiError, Timestamp};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::execution::{Execution, Stepper};
use super::{Workflows, json_value};
use crate::database::tables::{IntoSqlValue, params, platform_op};
use crate::events::options::DELAY_MAX;
use crate::events::queue::attempt::{NextStep, truncate_error};
use crate::events::queue::event::Event;
use crate::events::time::after;
use crate::hostfn::CallerContext;
use crate::invoke::InvokeOutput;
use crate::runtime::{GuestError, Outcome};

/// Separates the SDK's report from anything that the function printed before. This byte cannot occur in JSON.
const SEPARATOR: u8 = 0x1e;

/// The SDK's report.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Report<'a> {
    #[serde(borrow)]
    Output(&'a RawValue),
    Error(String),
    /// Until this time, in microseconds.
    Suspend(u64),
}

fn report(output: &[u8]) -> Report<'_> {
    let start = output.iter().rposition(|byte| *byte == SEPARATOR);
    let report = start.and_then(|start| serde_json::from_slice(&output[start + 1..]).ok());
    match report {
        Some(Report::Output(value)) => {
            match json_value("the workflow's result", value.get().as_bytes()) {
                Ok(_) => Report::Output(value),
                Err(error) => Report::Error(error.message),
            }
        }
        Some(report) => report,
        None => Report::Error(
            "the function has no workflow handler, or exited before that returned".into(),
        ),
    }
}

impl Workflows {
    /// Runs on the invocation's node after its function has ended. Records the steps that timed out or crashed, and
    /// marks a failed run as an error in logs and metrics.
    pub(in crate::events) async fn after_invocation(
        &self,
        context: &CallerContext,
        execution: &mut Execution,
        outcome: &mut Outcome,
    ) {
        let (error, fence) = match (&outcome.result, context.lineage.fence) {
            (Err(error), Some(fence)) => (error, fence),
            (Ok(output), _) => {
                if let Report::Error(error) = report(output) {
                    let error = format!("run {:?} failed: {error}", execution.run);
                    outcome.logged_failure = Some((InvocationStatus::Error, error));
                }
                return;
            }
            _ => return,
        };
        let mut failure = (InvocationStatus::Error, error.to_string());
        let mut stepper = Stepper {
            workflows: self,
            context,
            execution,
            fence,
        };
        match error {
            GuestError::Timeout { .. } => {
                let first_step_error = stepper.fail_running(error).await.into_iter().next();
                failure = (
                    InvocationStatus::Timeout,
                    first_step_error.unwrap_or(failure.1),
                );
            }
            // A panic ends in one of these.
            GuestError::Trap(_) | GuestError::HungCall | GuestError::Exit { .. } => {
                stepper.fail_running(error).await;
            }
            _ => {}
        }
        // If the invocation made progress, report its failure as a suspension, so that it does not use up a retry.
        if execution.has_progressed {
            let report = format!("\x1e{{\"suspend\":{}}}", Timestamp::now().0);
            outcome.result = Ok(report.into());
            outcome.logged_failure = Some(failure);
        }
    }

    pub(in crate::events) fn workflow_outcome(
        &self,
        event: &Event,
        result: Option<&Result<InvokeOutput, ApiError>>,
        step: NextStep,
        now: Timestamp,
    ) -> Vec<SqlOp> {
        let op = |sql, extra_args: Vec<SqlValue>| {
            let row = [event.id.into_sql_value(), event.due.into_sql_value()];
            platform_op(sql, row.into_iter().chain(extra_args).collect())
        };
        let postpone = |pause, attempts: u32| {
            let sql = "UPDATE _orama_events SET due = ?3, attempts = ?4 WHERE id = ?1 AND due = ?2";
            vec![op(sql, params![after(now, pause), attempts])]
        };
        let end_run = |status: &'static str, output: Option<&str>, error: Option<String>| {
            self.metrics.count_run(status);
            let sql = "UPDATE _orama_runs SET status = ?3, ended_at = ?4, output = ?5, error = ?6 WHERE ended_at IS NULL \
                AND run = (SELECT topic FROM _orama_events WHERE id = ?1 AND due = ?2)";
            vec![op(sql, params![status, now, output, error])]
        };
        let report = match (step, result) {
            (NextStep::Postponed(pause), _) => return postpone(pause, event.attempts),
            (NextStep::Retry(pause), _) => return postpone(pause, event.attempts + 1),
            (NextStep::Done, Some(Ok(completed))) => report(&completed.output),
            (NextStep::Dead(error), _) => Report::Error(error),
            _ => Report::Error("the function was deleted".into()),
        };
        let mut ops = match report {
            Report::Output(value) => end_run("completed", Some(value.get()), None),
            Report::Error(error) => end_run("failed", None, Some(truncate_error(&error))),
            Report::Suspend(until) => vec![
                op(
                    "UPDATE _orama_runs SET status = 'sleeping' WHERE ended_at IS NULL \
                     AND run = (SELECT topic FROM _orama_events WHERE id = ?1 AND due = ?2)",
                    Vec::new(),
                ),
                op(
                    "INSERT INTO _orama_timers \
                     (event, function, version, kind, source, topic, depth, calls, caller, at, due, input) \
                     SELECT e.event, e.function, e.version, kind, source, topic, depth, e.calls, e.caller, ?3, \
                     CASE WHEN signalled THEN ?3 ELSE ?4 END, e.input \
                     FROM _orama_events AS e JOIN _orama_runs ON run = topic \
                     WHERE e.id = ?1 AND due = ?2 AND ended_at IS NULL ON CONFLICT (event) DO NOTHING",
                    params![now, until.clamp(now.0, after(now, DELAY_MAX).0)],
                ),
            ],
        };
        ops.push(op(
            "DELETE FROM _orama_events WHERE id = ?1 AND due = ?2",
            Vec::new(),
        ));
        ops
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_is_parsed_after_other_output() {
        let output = b"a line \x1e\n\x1e{\"output\": [1.10]}\n";
        assert!(matches!(report(output), Report::Output(value) if value.get() == "[1.10]"));
        assert!(matches!(report(b"\x1e{\"suspend\":7}"), Report::Suspend(7)));
        let large = format!("\x1e{{\"output\":\"{}\"}}", "x".repeat(1 << 20));
        assert!(
            matches!(report(large.as_bytes()), Report::Error(error) if error.contains("the limit is"))
        );
    }

    proptest::proptest! {
        #[test]
        fn output_without_a_report_fails_the_run(text in "[^\x1e]*") {
            assert!(matches!(report(text.as_bytes()), Report::Error(_)));
        }
    }
}
