//! One invocation's view of a run's steps: the rows of `_orama_steps`, plus the new steps that it has called.

use std::collections::HashMap;

use orama_proto::limits::{MIB, RUN_RESULTS_MAX_BYTES, RUN_STEPS_MAX};
use orama_proto::sql::{SqlError, SqlValue};
use orama_proto::{Namespace, Timestamp};
use serde::Deserialize;
use serde_json::json;

use super::protocol::Interruption;
use crate::database::tables::params;
use crate::events::options::check_name;
use crate::events::queue::Queue;

/// Results that were too large to load with the history are prefetched in batches of this size during replay.
const PREFETCH_BYTES: usize = MIB;

/// A step of a run. An unfinished step is stored as `waiting`; if it has no due time, its code has started.
#[derive(Default, Deserialize)]
pub(super) struct Step {
    id: i64,
    pub(super) name: String,
    pub(super) kind: String,
    pub(super) attempts: u32,
    pub(super) due: Option<u64>,
    /// `None` until the step has a row.
    pub(super) started_at: Option<u64>,
    pub(super) ended_at: Option<u64>,
    /// The bytes of its output and error.
    size: usize,
    error: Option<String>,
    output: Option<String>,
    /// Whether the workflow has called it. A second call is an error.
    #[serde(skip)]
    pub(super) is_reached: bool,
    /// Whether a poll has chosen it to continue.
    #[serde(skip)]
    pub(super) is_due: bool,
    /// The signal that it waits for.
    #[serde(skip)]
    pub(super) signal: Option<String>,
}

impl Step {
    fn needs_read(&self) -> bool {
        self.ended_at.is_some() && self.output.is_none() && self.error.is_none()
    }
}

#[derive(Default)]
pub(super) struct History {
    /// Finished steps come first, in the order in which they finished.
    pub(super) steps: Vec<Step>,
    pub(super) positions: HashMap<String, usize>,
    pub(super) result_bytes: usize,
    /// The latest time in any row.
    latest_timestamp: u64,
}

impl History {
    /// Reads the steps of the run whose event has this row id and due time. Uses a single query, because that has a
    /// higher row limit (100,000) than a batch.
    pub(super) async fn load(
        queue: &Queue,
        namespace: &Namespace,
        event: Vec<SqlValue>,
    ) -> Result<Self, SqlError> {
        let sql = "SELECT id, name, kind, attempts, due, started_at, ended_at, \
            ifnull(octet_length(output), 0) + ifnull(octet_length(error), 0) AS size, \
            CASE WHEN status = 'done' AND octet_length(output) <= 256 THEN output END AS output \
            FROM _orama_steps WHERE run = (SELECT topic FROM _orama_events WHERE id = ?1 AND due = ?2)";
        match queue.page(namespace, sql, event).await? {
            (steps, false) => Ok(Self::from_steps(steps)),
            (_, true) => Err(SqlError::invalid("the run's steps are too many to load")),
        }
    }

    fn from_steps(mut steps: Vec<Step>) -> Self {
        steps.sort_by_key(|step| (step.ended_at.unwrap_or(u64::MAX), step.id));
        let names = steps.iter().map(|step| step.name.clone());
        let times = steps.iter().filter_map(|s| s.started_at.max(s.ended_at));
        Self {
            positions: names.zip(0..).collect(),
            result_bytes: steps.iter().map(|step| step.size).sum(),
            latest_timestamp: times.max().unwrap_or(0),
            steps,
        }
    }

    /// Returns the current time, raised above every recorded time, so that timestamps order steps despite clock skew.
    pub(super) fn next_timestamp(&mut self) -> u64 {
        self.latest_timestamp = Timestamp::now().0.max(self.latest_timestamp + 1);
        self.latest_timestamp
    }

    /// The names of the finished steps, in the order in which they finished.
    pub(super) fn order(&self) -> Vec<String> {
        let finished = self.steps.iter().filter(|step| step.ended_at.is_some());
        finished.map(|step| step.name.clone()).collect()
    }

    /// Marks a step as called by the workflow, and returns its position.
    pub(super) fn mark_reached(&mut self, name: &str, kind: &str) -> Result<usize, Interruption> {
        check_name("a step's name", name)?;
        let position = match self.positions.get(name) {
            Some(position) => *position,
            None if self.steps.len() >= RUN_STEPS_MAX => {
                return Err(Interruption::Rule(format!(
                    "step {name:?} exceeds the limit of {RUN_STEPS_MAX} steps in a run; start another run to continue"
                )));
            }
            None => {
                self.positions.insert(name.to_owned(), self.steps.len());
                self.steps.push(Step {
                    name: name.to_owned(),
                    kind: kind.to_owned(),
                    ..Step::default()
                });
                self.steps.len() - 1
            }
        };
        let step = &mut self.steps[position];
        if std::mem::replace(&mut step.is_reached, true) {
            return Err(Interruption::Rule(format!(
                "two steps are named {name:?}; in a loop, add the index to the name"
            )));
        }
        if step.kind != kind {
            return Err(Interruption::Rule(format!(
                "step {name:?} was recorded as a {} step, and is now a {kind} step",
                step.kind
            )));
        }
        if step.ended_at.is_none() && self.result_bytes > RUN_RESULTS_MAX_BYTES {
            return Err(Interruption::Rule(format!(
                "step {name:?} cannot start: the results of the run exceed their limit of {RUN_RESULTS_MAX_BYTES} bytes"
            )));
        }
        Ok(position)
    }

    /// Takes the output and the error of a step that finished in an earlier invocation.
    pub(super) async fn take_result(
        &mut self,
        queue: &Queue,
        namespace: &Namespace,
        run: &str,
        position: usize,
    ) -> Result<(Option<String>, Option<String>), SqlError> {
        #[derive(Deserialize)]
        struct Row {
            name: String,
            output: Option<String>,
            error: Option<String>,
        }
        if self.steps[position].needs_read() {
            let mut bytes = 0;
            let later_steps = self.steps[position + 1..]
                .iter()
                .take(1_000)
                .filter(|step| step.needs_read() && !step.is_reached);
            let prefetched = later_steps.take_while(|step| {
                bytes += step.size;
                bytes <= PREFETCH_BYTES
            });
            let mut ids: Vec<i64> = prefetched.map(|step| step.id).collect();
            ids.push(self.steps[position].id);
            let sql = "SELECT name, output, error FROM _orama_steps \
                WHERE id IN (SELECT value FROM json_each(?1)) AND +run = ?2";
            let args = params![json!(ids), run];
            for row in queue.rows::<Row>(namespace, sql, args).await? {
                if let Some(position) = self.positions.get(&row.name) {
                    let step = &mut self.steps[*position];
                    step.output = row.output;
                    step.error = row.error;
                }
            }
        }
        let step = &mut self.steps[position];
        if step.needs_read() {
            Err(SqlError::invalid("the run was deleted or retried"))
        } else {
            Ok((step.output.take(), step.error.take()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn step_limit_rejects_new_steps_but_allows_replay() {
        let mut history = History::default();
        for n in 0..RUN_STEPS_MAX {
            assert_eq!(history.mark_reached(&n.to_string(), "do").ok(), Some(n));
        }
        let Err(Interruption::Rule(error)) = history.mark_reached("more", "do") else {
            panic!("the limit was not enforced");
        };
        assert!(error.contains("limit of 20000 steps"), "{error}");
        history.steps[7].is_reached = false;
        assert_eq!(history.mark_reached("7", "do").ok(), Some(7));
    }

    #[test]
    fn step_timestamps_increase_despite_clock_skew() {
        let ahead = Timestamp::now().0 + 3_600_000_000;
        let mut history = History::from_steps(vec![Step {
            ended_at: Some(ahead),
            ..Step::default()
        }]);
        assert_eq!(
            [history.next_timestamp(), history.next_timestamp()],
            [ahead + 1, ahead + 2]
        );
    }
}
