//! Lists runs, and reads a run with its steps.

use orama_proto::api::workflows::{RunDetails, RunList, RunStatus, WorkflowRun, WorkflowStep};
use orama_proto::limits::RUN_KEPT_DAYS;
use orama_proto::sql::{ReadLevel, SqlError};
use orama_proto::{ApiError, FunctionName, Namespace};
use serde::Deserialize;
use serde_json::Value;

use super::Workflows;
use crate::database;
use crate::database::tables::{params, read_rows};
use crate::events::queue::statements::rfc3339;

const LISTED_MAX: u64 = 1_000;
/// A run's details include step results, oldest first, up to this total size.
const STEP_RESULTS_MAX_BYTES: u64 = 8 << 20;

/// A query of runs, with further columns.
macro_rules! runs_where {
    ($columns:literal, $rest:literal) => {
        concat!(
            "SELECT r.id AS position, run AS id, r.function, r.version, status, r.event AS request_id, error, ",
            rfc3339!("r.at"), " AS created_at, ", rfc3339!("t.due"), " AS wakes_at, ",
            rfc3339!("ended_at"), " AS ended_at", $columns,
            " FROM _orama_runs AS r LEFT JOIN _orama_timers AS t ON t.event = r.event WHERE ", $rest
        )
    };
}

/// Selects a page of runs.
#[derive(Debug, Clone)]
pub struct RunFilter {
    pub function: Option<FunctionName>,
    pub status: Option<RunStatus>,
    /// The previous page's [`RunList::next`].
    pub after: Option<u64>,
    /// At most 1,000 are returned.
    pub limit: u64,
}

#[derive(Deserialize)]
struct Row<T> {
    #[serde(flatten)]
    fields: T,
    #[serde(default)]
    position: u64,
    input_json: Option<String>,
    output_json: Option<String>,
}

/// JSON that is nested too deeply to be parsed is shown as text.
fn value(json: String) -> Value {
    serde_json::from_str(&json).unwrap_or(Value::String(json))
}

fn no_run(id: &str) -> ApiError {
    let id: String = id.chars().take(200).collect();
    ApiError::not_found(format!(
        "Run not found: {id:?} (finished runs are kept for {RUN_KEPT_DAYS} days, or for their `run_retention`)"
    ))
}

impl Workflows {
    pub async fn runs(
        &self,
        namespace: &Namespace,
        filter: &RunFilter,
    ) -> Result<RunList, ApiError> {
        let sql = runs_where!(
            "",
            "r.id < ?1 AND r.function = ifnull(?2, r.function) AND status = ifnull(?3, status) \
             ORDER BY r.id DESC LIMIT ?4"
        );
        let limit = filter.limit.clamp(1, LISTED_MAX);
        let args = params![
            filter.after.unwrap_or(u64::MAX),
            filter.function.as_ref(),
            filter.status.map(RunStatus::as_str),
            limit + 1
        ];
        let mut rows: Vec<Row<WorkflowRun>> = self.queue.api_rows(namespace, sql, args).await?;
        let has_more = rows.len() as u64 > limit && rows.pop().is_some();
        Ok(RunList {
            next: rows.last().map(|row| row.position).filter(|_| has_more),
            runs: rows.into_iter().map(|row| row.fields).collect(),
        })
    }

    pub(super) async fn run(
        &self,
        namespace: &Namespace,
        id: &str,
    ) -> Result<WorkflowRun, ApiError> {
        let sql = runs_where!("", "run = ?1");
        let runs = self.queue.api_rows(namespace, sql, params![id]);
        runs.await?.pop().ok_or_else(|| no_run(id))
    }

    /// # Errors
    /// `NOT_FOUND`.
    pub async fn run_details(
        &self,
        namespace: &Namespace,
        id: &str,
    ) -> Result<RunDetails, ApiError> {
        let result = self.read_details(namespace, id).await;
        result
            .map_err(|error| database::api_error(&error))?
            .ok_or_else(|| no_run(id))
    }

    async fn read_details(
        &self,
        namespace: &Namespace,
        id: &str,
    ) -> Result<Option<RunDetails>, SqlError> {
        let queries = [
            runs_where!(", r.input AS input_json, output AS output_json", "run = ?1"),
            concat!(
                "SELECT name, ",
                rfc3339!("at"),
                " AS created_at FROM _orama_signals WHERE run = ?1 ORDER BY id"
            ),
        ]
        .map(|sql| (sql, params![id]))
        .into();
        let result = self
            .queue
            .read(namespace, queries, ReadLevel::Linearizable)
            .await?;
        let [run, signals] = &result[..] else {
            return Ok(None);
        };
        let Some(run) = read_rows::<Row<WorkflowRun>>(run)?.pop() else {
            return Ok(None);
        };
        // Steps are read separately because a single query has a higher row limit than a batch.
        let sql = concat!(
            "SELECT name, kind, attempts, CASE WHEN status <> 'waiting' THEN status \
             WHEN due NOT NULL THEN iif(?4, 'cancelled', status) WHEN ?2 THEN 'running' ELSE 'interrupted' END AS status, \
             iif(is_shown, error, substr(error, 1, 100)) AS error, \
             iif(is_shown AND status = 'done', output, NULL) AS output_json, ",
            rfc3339!("started_at"),
            " AS started_at, ",
            rfc3339!("ended_at"),
            " AS ended_at, ",
            rfc3339!("due"),
            " AS due_at FROM (SELECT id, sum(ifnull(octet_length(output), 0) + ifnull(octet_length(error), 0)) \
             OVER (ORDER BY started_at, id) <= ?3 AS is_shown FROM _orama_steps WHERE run = ?1) \
             JOIN _orama_steps AS s USING (id) ORDER BY s.started_at, id"
        );
        let is_running = run.fields.status == RunStatus::Running;
        let is_cancelled = run.fields.status == RunStatus::Cancelled;
        let args = params![id, is_running, STEP_RESULTS_MAX_BYTES, is_cancelled];
        let steps = self
            .queue
            .rows::<Row<WorkflowStep>>(namespace, sql, args)
            .await?
            .into_iter()
            .map(|row| WorkflowStep {
                output: row.output_json.map(value),
                ..row.fields
            });
        Ok(Some(RunDetails {
            run: run.fields,
            input: run.input_json.map(value).unwrap_or_default(),
            output: run.output_json.map(value),
            steps: steps.collect(),
            signals: read_rows(signals)?,
        }))
    }
}
