//! One invocation of a workflow: its state, and the requests that concern the whole run.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, Instant};

use orama_proto::Timestamp;
use orama_proto::invocation::{Fence, Trigger};
use orama_proto::sql::{SqlCode, SqlError};
use serde::Deserialize;

use super::Workflows;
use super::history::History;
use super::protocol::{Interruption, Response, StepResponse, raw};
use crate::database::tables::params;
use crate::events::time::after;
use crate::hostfn::CallerContext;

/// How long a run pauses after a failed checkpoint. `FULL_PAUSE` applies if the database is full.
const UNAVAILABLE_PAUSE: Duration = Duration::from_secs(1);
const FULL_PAUSE: Duration = Duration::from_secs(60);
/// Extra time for the SDK to report a step's timeout, or to end the invocation after a checkpoint near the deadline.
const GRACE: Duration = Duration::from_secs(1);

/// An attempt whose code is running.
pub(super) struct Running {
    pub(super) timeout: Duration,
    pub(super) deadline: Instant,
    /// The pause before the next attempt, if there is one.
    pub(super) backoff: Option<Duration>,
}

/// The state of one invocation, stored in its instance. Steps are identified by their position in the history.
#[derive(Default)]
pub(in crate::events) struct Execution {
    pub(super) run: String,
    pub(super) is_ordered: bool,
    pub(super) history: History,
    pub(super) running: BTreeMap<usize, Running>,
    /// The waiting steps that the workflow has reached, by due time and by signal.
    pub(super) timers: BTreeSet<(u64, usize)>,
    pub(super) waits: HashMap<String, BTreeSet<usize>>,
    /// The timestamps of the step failures that were returned to the workflow, in increasing order.
    pub(super) failures: Vec<u64>,
    /// Whether the run's error says that it is paused.
    pub(super) is_paused: bool,
    /// Whether this invocation has recorded anything other than the start of an attempt.
    pub(super) has_progressed: bool,
    /// The end of the function's timeout.
    pub(in crate::events) function_deadline: Option<Instant>,
    pub(super) last_write: Option<Instant>,
    /// The log index of its last write.
    pub(in crate::events) written: u64,
}

impl Execution {
    /// The invocation's current deadline. It is extended so that each running step gets its full timeout.
    pub(in crate::events) fn deadline(&self) -> Option<Instant> {
        let steps = self.running.values().map(|step| step.deadline + GRACE);
        let deadline = steps.max().or(self.function_deadline);
        deadline.max(self.last_write.map(|at| at + GRACE))
    }
}

/// Serves one request.
pub(super) struct Stepper<'a> {
    pub(super) workflows: &'a Workflows,
    pub(super) context: &'a CallerContext,
    pub(super) execution: &'a mut Execution,
    pub(super) fence: Fence,
}

impl Workflows {
    /// Serves a request of a workflow's SDK. Also returns a warning for the function's log.
    pub(in crate::events) async fn step(
        &self,
        (context, trigger): (&CallerContext, Trigger),
        execution: &mut Execution,
        request: &[u8],
        payload: &[u8],
    ) -> (StepResponse, Option<String>) {
        let aborted = |error| (StepResponse::Aborted { error }, None);
        let (Trigger::Workflow, Some(fence)) = (trigger, context.lineage.fence) else {
            return aborted("steps can only be used in a workflow run".into());
        };
        let request = match serde_json::from_slice(request) {
            Ok(request) => request,
            Err(error) => return aborted(format!("a step is not valid: {error}")),
        };
        let mut stepper = Stepper {
            workflows: self,
            context,
            execution,
            fence,
        };
        match stepper.serve(request, payload).await {
            Ok(response) => (response, None),
            Err(Interruption::Rule(error)) => aborted(error),
            Err(Interruption::Database(error)) => {
                let mut pause = UNAVAILABLE_PAUSE;
                if error.code == SqlCode::StorageQuotaExceeded {
                    pause = FULL_PAUSE;
                    stepper.record_pause(&error).await;
                }
                let until = after(Timestamp::now(), pause).0;
                let warning = format!("the workflow is interrupted: {error}");
                (StepResponse::Suspended { until }, Some(warning))
            }
        }
    }
}

impl Stepper<'_> {
    /// Reads the run and its steps. Separate reads are safe, because earlier attempts are fenced off and cannot write.
    pub(super) async fn load(&mut self, is_ordered: bool) -> Response {
        #[derive(Deserialize)]
        struct Run {
            run: String,
            input: String,
            error: Option<String>,
        }
        if !self.execution.run.is_empty() {
            return Err(Interruption::Rule("the run is already loaded".into()));
        }
        let queue = &self.workflows.queue;
        let namespace = self.context.namespace();
        let event = params![self.fence.row, self.fence.due];
        let sql = "SELECT run, input, error FROM _orama_runs WHERE ended_at IS NULL \
            AND run = (SELECT topic FROM _orama_events WHERE id = ?1 AND due = ?2) \
            AND (SELECT epoch FROM _orama_dispatch) = ?3";
        let args = params![self.fence.row, self.fence.due, self.fence.epoch];
        let (mut run, history) = tokio::try_join!(
            queue.rows::<Run>(namespace, sql, args),
            History::load(queue, namespace, event),
        )?;
        let run = run.pop().ok_or_else(|| {
            SqlError::invalid("this attempt was superseded by a later one, or cancelled")
        })?;
        let order = if is_ordered {
            history.order()
        } else {
            Vec::new()
        };
        let execution = &mut *self.execution;
        execution.history = history;
        execution.is_ordered = is_ordered;
        execution.run = run.run.clone();
        execution.is_paused = run.error.is_some();
        Ok(StepResponse::Loaded {
            id: run.run,
            input: raw(run.input)?,
            order,
            yield_ms: self.until_yield().as_millis(),
        })
    }

    pub(super) fn function_timeout(&self) -> Duration {
        Duration::from_secs(self.context.function.spec.timeout_seconds.into())
    }

    /// The time until half of the function's timeout has passed.
    pub(super) fn until_yield(&self) -> Duration {
        let ends_at = self
            .execution
            .function_deadline
            .unwrap_or(self.context.deadline);
        let remaining = ends_at.saturating_duration_since(Instant::now());
        remaining.saturating_sub(self.function_timeout() / 2)
    }

    /// Whether further steps are left to the next invocation. Each invocation gets to write at least once.
    pub(super) fn should_yield(&self) -> bool {
        self.execution.last_write.is_some() && self.until_yield().is_zero()
    }

    /// Whether `due` has passed. The event's due time counts as passed, in case this node's clock is behind the
    /// leader's.
    pub(super) fn has_passed(&self, due: u64) -> bool {
        due <= Timestamp::now().0.max(self.fence.due)
    }
}
