//! Steps that wait: sleeps, waits for a signal, and retries in their backoff.
//!
//! If the SDK loads the run with `ordered`, a waiting step resumes only when a poll selects it. The workflow then sees
//! timers and signals in chronological order, even if the run wakes late.

use std::time::Duration;

use orama_proto::Timestamp;
use serde::Deserialize;

use super::checkpoint::State;
use super::execution::Stepper;
use super::protocol::{Response, StepResponse};
use super::steps::yielded;
use crate::database::tables::{Headroom, params, platform_op, returned_rows};
use crate::events::options::{DELAY_MAX, check_name, due_time, duration};
use crate::events::time::{after, is_ahead};

/// How often an invocation looks for signals while the code of other steps runs.
const SIGNAL_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The longest wait that may keep its instance, and how often it checks that it still may.
const STAY_MAX: Duration = Duration::from_secs(10);
const STAY_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Treats a negative duration as zero. Workflows get one when they compute the time until a past deadline.
fn at_least_zero(text: &str) -> &str {
    match text.strip_prefix('-') {
        Some(rest) if rest.starts_with(|c: char| c.is_ascii_digit()) => "0s",
        _ => text,
    }
}

impl Stepper<'_> {
    /// The response for a step that waits until `due`, or for its signal.
    pub(super) fn wait_until(&mut self, position: usize, due: u64) -> StepResponse {
        let execution = &mut *self.execution;
        if !execution.is_ordered {
            return StepResponse::Suspended { until: due };
        }
        let step = &mut execution.history.steps[position];
        step.due = Some(due);
        step.is_due = false;
        execution.timers.insert((due, position));
        if let Some(signal) = step.signal.clone() {
            execution.waits.entry(signal).or_default().insert(position);
        }
        StepResponse::Waiting {
            until: due,
            poll_ms: 0,
        }
    }

    /// Chooses the waiting step whose time or signal came first.
    pub(super) async fn poll(&mut self) -> Response {
        #[derive(Deserialize)]
        struct Signal {
            name: String,
            at: u64,
        }
        let mut signals = Vec::new();
        if !self.execution.waits.is_empty() {
            let sql = "SELECT name, at FROM _orama_signals WHERE run = ?1 ORDER BY id";
            let namespace = self.context.namespace();
            let args = params![&self.execution.run];
            signals = self.workflows.queue.rows(namespace, sql, args).await?;
        }
        let signalled_step = signals
            .iter()
            .find_map(|Signal { name, at }| Some((*at, *self.execution.waits.get(name)?.first()?)));
        let next_timer = self.execution.timers.first().copied();
        let expired_timer = next_timer.filter(|(due, _)| self.has_passed(*due));
        let execution = &mut *self.execution;
        let Some((_, position)) = signalled_step.into_iter().chain(expired_timer).min() else {
            let now = Timestamp::now();
            let until = next_timer.map_or(after(now, DELAY_MAX).0, |(due, _)| due);
            let mut pause = Duration::from_micros(until.saturating_sub(now.0));
            if !execution.waits.is_empty() {
                pause = pause.min(SIGNAL_POLL_INTERVAL);
            }
            let poll_ms = pause.as_millis() + 1;
            return Ok(StepResponse::Waiting { until, poll_ms });
        };
        let step = &mut execution.history.steps[position];
        step.is_reached = false;
        step.is_due = true;
        execution.timers.remove(&(step.due.unwrap_or(0), position));
        if let Some(signal) = step.signal.take() {
            let waits = execution.waits.entry(signal.clone()).or_default();
            if waits.remove(&position) && waits.is_empty() {
                execution.waits.remove(&signal);
            }
        }
        let name = step.name.clone();
        Ok(StepResponse::Due { name })
    }

    /// Lets a short wait keep its instance, unless that delays other work, a drain or the end of a cancelled run.
    pub(super) async fn stay(&mut self) -> Response {
        #[derive(Deserialize)]
        struct DueEvents {
            count: usize,
        }
        let Some(&(until, _)) = self.execution.timers.first() else {
            return Ok(yielded());
        };
        let now = Timestamp::now();
        let namespace = self.context.namespace();
        let is_short = until <= after(now, STAY_MAX.min(self.until_yield())).0;
        if !is_short || !self.workflows.router.has_spare_slots(namespace) {
            return Ok(StepResponse::Suspended { until });
        }
        let function = &self.context.function;
        let concurrency = function.spec.options.concurrency.unwrap_or(u32::MAX);
        let room = (self.workflows.slots / 4).min(concurrency as usize);
        // There is no row once the run is cancelled.
        let sql = "SELECT (SELECT count(*) FROM (SELECT 1 FROM _orama_events WHERE function = ?4 AND due <= ?5 LIMIT ?6)) \
            AS count FROM _orama_events WHERE id = ?1 AND due = ?2 AND topic = ?3";
        let args = params![
            self.fence.row,
            self.fence.due,
            &self.execution.run,
            function.name.as_str(),
            now,
            room as u64 + 1
        ];
        let due: Vec<DueEvents> = self.workflows.queue.rows(namespace, sql, args).await?;
        if due.first().is_none_or(|due| due.count > room) {
            return Ok(StepResponse::Suspended { until });
        }
        let poll_ms = STAY_CHECK_INTERVAL.as_millis();
        Ok(StepResponse::Waiting { until, poll_ms })
    }

    /// The step's recorded due time. Ignored if it was set by a clock that was ahead and is more than `max_delay` away.
    pub(super) fn recorded_due(&self, position: usize, max_delay: Duration) -> Option<u64> {
        let step = &self.execution.history.steps[position];
        let now = Timestamp::now();
        let started_ahead = step
            .started_at
            .is_some_and(|at| is_ahead(Timestamp(at), now));
        step.due
            .filter(|due| !started_ahead || !is_ahead(Timestamp(*due), after(now, max_delay)))
    }

    fn may_end(&self, position: usize) -> bool {
        !self.execution.is_ordered || self.execution.history.steps[position].is_due
    }

    /// Whether to defer this step to the next invocation. A due step is not deferred while other steps run, because the
    /// workflow may be racing it against them.
    fn should_defer(&self, position: usize) -> bool {
        let is_due = self.execution.history.steps[position].is_due;
        self.should_yield() && (!is_due || self.execution.running.is_empty())
    }

    /// Serves a sleep step. `delay` may also be a timestamp, because a `Date` in a step's result is serialized as one.
    pub(super) async fn sleep(
        &mut self,
        position: usize,
        delay: Option<&str>,
        at: Option<Timestamp>,
    ) -> Response {
        let now = Timestamp::now();
        self.execution.history.steps[position].attempts = 1;
        let max_delay = delay.and_then(|text| duration("delay", at_least_zero(text)).ok());
        let recorded_due = self.recorded_due(position, max_delay.unwrap_or(DELAY_MAX));
        let due = match (recorded_due, delay.and_then(Timestamp::parse)) {
            (Some(due), _) => Some(Timestamp(due)),
            (None, Some(at)) => due_time(None, Some(at), now)?,
            (None, None) => due_time(delay.map(at_least_zero), at, now)?,
        };
        let due = due.unwrap_or(now).0;
        let state = if self.may_end(position) && self.has_passed(due) {
            State::Done("null")
        } else if recorded_due.is_some() {
            return Ok(self.wait_until(position, due));
        } else {
            State::Waiting(Some(due), None)
        };
        if self.should_defer(position) {
            Ok(yielded())
        } else {
            self.record(position, state, headroom(recorded_due)).await
        }
    }

    /// Takes the oldest signal of that name, or times out, or waits.
    pub(super) async fn wait(
        &mut self,
        position: usize,
        signal: &str,
        timeout: Option<&str>,
    ) -> Response {
        #[derive(Deserialize)]
        struct Received {
            output: String,
        }
        check_name("a signal's name", signal)?;
        let timeout = timeout
            .map(|text| duration("timeout", at_least_zero(text)))
            .unwrap_or(Ok(DELAY_MAX))?;
        let recorded_due = self.recorded_due(position, timeout);
        let step = &mut self.execution.history.steps[position];
        step.attempts = 1;
        step.signal = Some(signal.to_owned());
        let name = step.name.clone();
        let due = recorded_due.unwrap_or_else(|| after(Timestamp::now(), timeout).0);
        if recorded_due.is_some() && !self.may_end(position) {
            return Ok(self.wait_until(position, due));
        }
        if self.should_defer(position) {
            return Ok(yielded());
        }
        let now = self.execution.history.next_timestamp();
        let mut ops = Vec::new();
        if recorded_due.is_none() {
            ops.push(self.checkpoint(position, State::Waiting(Some(due), None), now));
        }
        if self.may_end(position) {
            let run = &self.execution.run;
            ops.push(platform_op(
                "UPDATE _orama_steps SET status = 'done', ended_at = ?4, due = NULL, output = ifnull((SELECT payload \
                 FROM _orama_signals WHERE run = ?1 AND name = ?2 ORDER BY id LIMIT 1), 'null') \
                 WHERE run = ?1 AND name = ?3 \
                 AND (?5 OR EXISTS (SELECT 1 FROM _orama_signals WHERE run = ?1 AND name = ?2)) RETURNING output",
                params![run, signal, name, now, self.has_passed(due)],
            ));
            ops.push(platform_op(
                "DELETE FROM _orama_signals WHERE id = (SELECT min(id) FROM _orama_signals WHERE run = ?1 AND name = ?2)",
                params![run, signal],
            ));
        }
        let results = self.commit(ops, headroom(recorded_due)).await??;
        let mut received = Vec::new();
        for result in &results {
            received.extend(returned_rows::<Received>(result)?);
        }
        match received.pop() {
            Some(Received { output }) => self.recorded(position, State::Done(&output), now),
            None => Ok(self.wait_until(position, due)),
        }
    }
}

/// A step with a recorded due time has already passed the quota check, so it may use the reserve.
fn headroom(recorded_due: Option<u64>) -> Headroom {
    recorded_due.map_or(Headroom::None, |_| Headroom::Reserve)
}
