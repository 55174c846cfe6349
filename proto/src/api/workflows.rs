//! Request and response bodies for workflow runs.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{FunctionName, Timestamp};

/// The state of a workflow run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum RunStatus {
    /// Its function is running, or is queued to run.
    Running,
    /// It waits for a time, a signal or a retry.
    Sleeping,
    /// Its function has returned.
    Completed,
    /// Its function has thrown an error, or cannot run. It can be retried.
    Failed,
    /// It was cancelled.
    Cancelled,
}

impl RunStatus {
    /// The name in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Sleeping => "sleeping",
            Self::Completed => "completed",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }

    pub fn is_finished(self) -> bool {
        !matches!(self, Self::Running | Self::Sleeping)
    }
}

/// A workflow run.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct WorkflowRun {
    /// The run's id, which is unique in its namespace.
    pub id: String,
    /// The function's name.
    pub function: FunctionName,
    /// The version that the run uses.
    pub version: u64,
    /// `running`, `sleeping`, `completed`, `failed` or `cancelled`.
    pub status: RunStatus,
    /// The request id in the logs and the trace of all its invocations.
    pub request_id: String,
    /// When it was started.
    pub created_at: Timestamp,
    /// When a sleeping run continues, unless a signal arrives earlier.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wakes_at: Option<Timestamp>,
    /// When it finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<Timestamp>,
    /// Why it failed, or why it is paused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// A step of a run.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct WorkflowStep {
    /// The step's name.
    pub name: String,
    /// `do`, `transaction`, `sleep` or `wait`.
    pub kind: String,
    /// `running`, `done`, `failed`, `waiting` for its time, its signal or a retry, `interrupted` without a result, or
    /// `cancelled` with its run.
    pub status: String,
    /// The number of recorded attempts.
    pub attempts: u32,
    /// When the first of them began.
    pub started_at: Timestamp,
    /// When the step was done, or failed for the last time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<Timestamp>,
    /// When a waiting step continues or times out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub due_at: Option<Timestamp>,
    /// The result, or the signal's payload. It is omitted after the first 8 MiB of a run's results.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output: Option<Value>,
    /// The error of the last attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// A signal that no step has received yet.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct PendingSignal {
    /// The signal's name.
    pub name: String,
    /// When it arrived.
    pub created_at: Timestamp,
}

/// A run with its steps.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RunDetails {
    /// The run.
    pub run: WorkflowRun,
    /// Its input.
    pub input: Value,
    /// What its function returned, once it has completed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output: Option<Value>,
    /// Its steps, in the order in which they started.
    pub steps: Vec<WorkflowStep>,
    /// Signals that wait for their step, oldest first.
    pub signals: Vec<PendingSignal>,
}

/// A page of runs, newest first.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RunList {
    /// The runs.
    pub runs: Vec<WorkflowRun>,
    /// Pass it as `after` to get the next page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<u64>,
}

/// The response to starting a run.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RunStarted {
    /// The run's id.
    pub id: String,
    /// The version that the run uses.
    pub version: u64,
    /// Whether a run with this id already existed, so that nothing was started.
    pub duplicate: bool,
    /// The status of that run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub existing_status: Option<RunStatus>,
}

/// The response to retrying a run.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RunRetried {
    /// The run.
    #[serde(flatten)]
    pub run: WorkflowRun,
    /// The number of failed steps that run again.
    pub repeated_failures: u64,
    /// The number of failed steps that throw their stored error again, because the workflow has begun to handle it.
    pub handled_failures: u64,
}

/// The body of a request to retry a run.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RetryRunRequest {
    /// The version to continue on. With it, a running or sleeping run can be moved too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
}
