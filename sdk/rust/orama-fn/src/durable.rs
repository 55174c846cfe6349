//! Schedules invocations, and controls workflow runs.

use std::time::Duration;

use crate::db::check_error;
use crate::host::{call, check_last_error, take_json};
use crate::{object, Json, Result};

/// The options of [`invoke_async_with`]. An empty string leaves an option unset.
#[derive(Debug, Clone, Copy, Default)]
pub struct InvokeOptions<'a> {
    /// Postpones the invocation, by up to a year.
    pub delay: Option<Duration>,
    /// When to run, in RFC 3339, instead of `delay`.
    pub at: &'a str,
    /// Deduplicates invocations of the same function, until a day after the invocation is due.
    pub id: &'a str,
    /// The function's invocations with the same key run one at a time, in order.
    pub key: &'a str,
}

/// An invocation or a workflow run that has been queued.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Accepted {
    /// Identifies the invocation or run, for example to cancel it.
    pub id: String,
    /// True if the id was already used, in which case nothing was queued.
    pub duplicate: bool,
}

/// The state of a workflow run.
#[derive(Debug, Clone, PartialEq)]
pub struct WorkflowRun {
    /// `running`, `sleeping`, `completed`, `failed` or `cancelled`.
    pub status: String,
    /// The result of a completed run.
    pub output: Json,
    /// The reason of a failed run.
    pub error: String,
}

/// [`invoke_async`](crate::invoke_async) with options.
pub fn invoke_async_with(
    name: &str,
    input: impl AsRef<[u8]>,
    options: InvokeOptions<'_>,
) -> Result<Accepted> {
    let options = object! {
        "delay": options.delay.map(milliseconds),
        "at": non_empty(options.at),
        "id": non_empty(options.id),
        "key": non_empty(options.key),
    };
    let request = object! { "op": "invoke", "function": name, "options": options };
    durable("invoke", request, input).map(|result| accepted(&result, "invocation_id"))
}

/// Cancels a delayed invocation that is not yet due.
pub fn cancel_invocation(id: &str) -> Result<()> {
    let request = object! { "op": "cancel_invocation", "id": id };
    durable("cancel invocation", request, "").map(drop)
}

/// Starts a run of a function, unless a run with this id exists. Without an id, one is generated.
pub fn start_workflow(name: &str, input: impl Into<Json>, id: Option<&str>) -> Result<Accepted> {
    let request = object! { "op": "start", "function": name, "id": id };
    let input = input.into().encode_for("start workflow")?;
    let result = durable("start workflow", request, input)?;
    Ok(accepted(&result, "id"))
}

/// Sends a signal to a run, which keeps it until a step waits for it. The payload may be [`Json::Null`].
pub fn signal_workflow(id: &str, signal: &str, payload: impl Into<Json>) -> Result<()> {
    let request = object! { "op": "signal", "id": id, "name": signal };
    let payload = payload.into().encode_for("signal workflow")?;
    durable("signal workflow", request, payload).map(drop)
}

/// Returns the state of a run.
pub fn get_workflow(id: &str) -> Result<WorkflowRun> {
    let details = durable("get workflow", object! { "op": "get", "id": id }, "")?;
    Ok(WorkflowRun {
        status: text(&details["run"]["status"]),
        output: details["output"].clone(),
        error: text(&details["run"]["error"]),
    })
}

/// Cancels a run.
pub fn cancel_workflow(id: &str) -> Result<()> {
    durable("cancel workflow", object! { "op": "cancel", "id": id }, "").map(drop)
}

fn durable(call: &str, request: Json, payload: impl AsRef<[u8]>) -> Result<Json> {
    let request = request.to_string();
    let payload = payload.as_ref();
    let response = take_json(call, call!(durable_request(request, payload)))?;
    if let Err(mut error) = check_error(call, &response) {
        error.outcome_unknown = check_last_error(call).is_err_and(|last| last.outcome_unknown);
        return Err(error);
    }
    Ok(response["result"].clone())
}

fn accepted(result: &Json, id: &str) -> Accepted {
    Accepted {
        id: text(&result[id]),
        duplicate: result["duplicate"] == Json::Bool(true),
    }
}

pub(crate) fn text(value: &Json) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

pub(crate) fn non_empty(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}

/// Rounds up, so that nothing happens early.
pub(crate) fn milliseconds(duration: Duration) -> String {
    format!("{}ms", duration.as_nanos().div_ceil(1_000_000))
}
