//! One invocation of a workflow: the steps that earlier ones have recorded, and the rules for every step.

use std::collections::HashMap;

use orama_proto::invocation::{Fence, Trigger};
use orama_proto::limits::{RUN_RESULTS_MAX_BYTES, RUN_STEPS_MAX};
use orama_proto::sql::{ReadLevel, SqlError, SqlValue};
use orama_proto::{ApiError, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::database::read_rows;
use crate::events::Inner;
use crate::events::options::check_name;
use crate::events::queue::{integer, text};
use crate::hostfn::CallerContext;

/// The response of `workflow_step`.
#[derive(Serialize)]
#[serde(tag = "state", rename_all = "lowercase")]
pub(in crate::events) enum StepResponse {
    Loaded {
        id: String,
        input: Box<RawValue>,
    },
    Done {
        output: Box<RawValue>,
    },
    /// The step has failed for good. The workflow may handle that.
    Failed {
        error: String,
    },
    /// The SDK is to run the step's code, and report its result.
    Run {
        attempt: u32,
        key: String,
    },
    /// The invocation is to end. The run continues at this time, in microseconds.
    Suspended {
        until: u64,
    },
    /// The workflow has broken a rule, and its run fails.
    Aborted {
        error: String,
    },
}

/// Why a step has no result.
pub(super) enum Interruption {
    /// Of the platform. The workflow must not take it for a failure of its step.
    Database(SqlError),
    Rule(String),
}

impl From<SqlError> for Interruption {
    fn from(error: SqlError) -> Self {
        Self::Database(error)
    }
}

impl From<ApiError> for Interruption {
    fn from(error: ApiError) -> Self {
        Self::Rule(error.message)
    }
}

/// A row of `_orama_steps`, without a large output.
#[derive(Deserialize)]
pub(super) struct Recorded {
    name: String,
    kind: String,
    pub(super) status: String,
    pub(super) attempts: u32,
    pub(super) due: Option<u64>,
    error: Option<String>,
    output: Option<String>,
    size: usize,
}

/// The state of an invocation, which its instance holds.
#[derive(Default)]
pub(in crate::events) struct Execution {
    pub(super) run: String,
    /// The recorded steps that this invocation has not reached yet.
    recorded: HashMap<String, Recorded>,
    /// The steps that it has reached. Those whose code is running have their attempt and start.
    pub(super) reached: HashMap<String, Option<(u32, Timestamp)>>,
    result_bytes: usize,
    pub(super) has_progressed: bool,
    /// The log index of its last write.
    pub(in crate::events) written: u64,
}

pub(super) fn raw(json: String) -> Result<Box<RawValue>, Interruption> {
    RawValue::from_string(json).map_err(|_| Interruption::Rule("a stored value is not JSON".into()))
}

pub(super) fn fence_of(context: &CallerContext, trigger: Trigger) -> Result<Fence, Interruption> {
    let fence = context
        .lineage
        .fence
        .filter(|_| trigger == Trigger::Workflow);
    fence.ok_or_else(|| Interruption::Rule("steps can only be used in a workflow run".into()))
}

impl Execution {
    /// Reads the run and its steps.
    pub(super) async fn load(
        &mut self,
        events: &Inner,
        context: &CallerContext,
        fence: Fence,
    ) -> Result<StepResponse, Interruption> {
        #[derive(Deserialize)]
        struct Run {
            run: String,
            input: String,
        }
        let queries = [
            "SELECT run, input FROM _orama_runs WHERE ended_at IS NULL \
             AND run = (SELECT topic FROM _orama_events WHERE id = ?1 AND due = ?2) \
             AND (SELECT epoch FROM _orama_dispatch) = ?3",
            "SELECT name, kind, status, attempts, due, error, ifnull(octet_length(output), 0) AS size, \
             CASE WHEN octet_length(output) <= 1024 THEN output END AS output FROM _orama_steps \
             WHERE run = (SELECT topic FROM _orama_events WHERE id = ?1 AND due = ?2) AND ?3",
        ];
        let args = vec![
            SqlValue::Integer(fence.row),
            integer(fence.due),
            integer(fence.epoch),
        ];
        let queries = queries.map(|sql| (sql, args.clone())).into();
        let found = events
            .queue
            .read(context.namespace(), queries, ReadLevel::Linearizable)
            .await?;
        let superseded =
            || SqlError::invalid("this attempt was superseded by a later one, or cancelled");
        let [run, steps] = &found[..] else {
            return Err(superseded().into());
        };
        let run = read_rows::<Run>(run)?.pop().ok_or_else(superseded)?;
        let steps = read_rows::<Recorded>(steps)?;
        self.result_bytes = steps.iter().map(|step| step.size).sum();
        self.recorded = steps
            .into_iter()
            .map(|step| (step.name.clone(), step))
            .collect();
        self.run.clone_from(&run.run);
        Ok(StepResponse::Loaded {
            id: run.run,
            input: raw(run.input)?,
        })
    }

    /// Notes that the workflow has reached a step, and returns its record if it has one.
    pub(super) fn reach(
        &mut self,
        name: &str,
        kind: &str,
    ) -> Result<Option<Recorded>, Interruption> {
        check_name("a step's name", name)?;
        if self.run.is_empty() {
            return Err(Interruption::Rule("the run is not loaded".into()));
        }
        if self.reached.insert(name.to_owned(), None).is_some() {
            let message =
                format!("two steps are named {name:?}; in a loop, add the index to the name");
            return Err(Interruption::Rule(message));
        }
        match self.recorded.remove(name) {
            None if self.reached.len() + self.recorded.len() > RUN_STEPS_MAX => {
                Err(Interruption::Rule(format!(
                    "step {name:?} exceeds the limit of {RUN_STEPS_MAX} steps in a run; start another run to continue"
                )))
            }
            Some(step) if step.kind != kind => Err(Interruption::Rule(format!(
                "step {name:?} was recorded as a {} step, and is now a {kind} step",
                step.kind
            ))),
            step => Ok(step),
        }
    }

    /// The response for a step that has ended in an earlier invocation.
    pub(super) async fn replay(
        &self,
        events: &Inner,
        context: &CallerContext,
        step: Recorded,
    ) -> Result<StepResponse, Interruption> {
        #[derive(Deserialize)]
        struct Large {
            output: String,
        }
        let output = match (step.error, step.output) {
            (Some(error), _) => return Ok(StepResponse::Failed { error }),
            (None, Some(output)) => output,
            (None, None) => {
                let sql = "SELECT output FROM _orama_steps WHERE run = ?1 AND name = ?2";
                let args = vec![text(&self.run), text(&step.name)];
                let found = events
                    .queue
                    .rows::<Large>(context.namespace(), sql, args)
                    .await?
                    .pop();
                found
                    .ok_or_else(|| SqlError::invalid("the run was deleted"))?
                    .output
            }
        };
        Ok(StepResponse::Done {
            output: raw(output)?,
        })
    }

    pub(super) fn count_result(&mut self, name: &str, bytes: usize) -> Result<(), Interruption> {
        self.result_bytes += bytes;
        match self.result_bytes > RUN_RESULTS_MAX_BYTES {
            true => Err(Interruption::Rule(format!(
                "with step {name:?}, the results of the run exceed their limit of {RUN_RESULTS_MAX_BYTES} bytes"
            ))),
            false => Ok(()),
        }
    }
}
