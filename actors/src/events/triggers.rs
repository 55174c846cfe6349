//! Adds, lists, runs and removes the pub/sub and cron triggers of functions.

use orama_proto::api::events::{TriggerInfo, TriggerRun};
use orama_proto::command::{MetaCommand, MetaResponse};
use orama_proto::invocation::InvocationStatus;
use orama_proto::sql::SqlOp;
use orama_proto::trigger::{TriggerRecord, TriggerSource};
use orama_proto::{
    ApiError, ErrorCode, FunctionName, Namespace, RequestId, Timestamp, TopicPattern,
};
use serde::Deserialize;
use tokio::sync::oneshot;

use super::queue::Queue;
use super::queue::attempt::truncate_error;
use super::queue::event::Event;
use super::schedules::Schedule;
use crate::database::tables::{params, platform_op};
use crate::errors;
use crate::invoke::router::Router;
use crate::metadata::Metadata;

/// The triggers in the metadata, and their run history in each namespace's database.
#[derive(Clone)]
pub struct Triggers {
    pub(super) meta: Metadata,
    pub(super) queue: Queue,
    pub(super) router: Router,
}

/// A cron tick to run on demand.
#[derive(Debug)]
pub struct Tick {
    pub function: FunctionName,
    /// The expression that the function gets.
    pub cron: String,
    /// The scheduled time that the function gets.
    pub at: Timestamp,
}

/// The last results of a trigger.
#[derive(Debug, Clone, Deserialize)]
struct TriggerState {
    id: String,
    missed: u64,
    last_run_at: Option<u64>,
    last_status: Option<String>,
    last_error: Option<String>,
}

impl Triggers {
    /// Adds a trigger to a function. Returns its id and whether it is new: a function has only one trigger for
    /// the same topic or schedule.
    pub async fn add(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        function: &FunctionName,
        source: TriggerSource,
    ) -> Result<(String, bool), ApiError> {
        let existing = self.meta.triggers(namespace, Some(function));
        // The rules may have become stricter since an existing trigger was added.
        if existing.iter().all(|it| it.record.source != source) {
            check_trigger(&source)?;
        }
        self.queue.expect_events(namespace).await?;
        let trigger = TriggerRecord {
            id: orama_proto::time_ordered_id(),
            namespace: namespace.clone(),
            function: function.clone(),
            source,
            created_at: Timestamp::now(),
        };
        let id = trigger.id.clone();
        let source = trigger.source.clone();
        let command = MetaCommand::AddTrigger { trigger };
        let reply = self.meta.propose_everywhere(request_id, command).await;
        if reply.map_err(errors::propose)? != MetaResponse::Unchanged {
            return Ok((id, true));
        }
        let existing = self.meta.triggers(namespace, Some(function));
        let duplicate = existing.iter().find(|t| t.record.source == source);
        // The trigger may have been removed in the meantime.
        Ok((duplicate.map_or(id, |t| t.record.id.clone()), false))
    }

    /// Removes a trigger of a function.
    ///
    /// # Errors
    /// `NOT_FOUND`.
    pub async fn delete(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        function: &FunctionName,
        id: &str,
    ) -> Result<(), ApiError> {
        let command = MetaCommand::DeleteTrigger {
            namespace: namespace.clone(),
            function: function.clone(),
            id: id.to_owned(),
        };
        self.meta.change(request_id, command).await?;
        self.delete_history(namespace, id).await;
        Ok(())
    }

    /// The triggers of a function, each with its last result.
    pub async fn list(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
    ) -> Result<Vec<TriggerInfo>, ApiError> {
        let triggers = self.meta.triggers(namespace, Some(function));
        if triggers.is_empty() {
            return Ok(Vec::new());
        }
        let sql = "SELECT id, missed, last_run_at, last_status, last_error FROM _orama_triggers";
        let states: Vec<TriggerState> = self.queue.api_rows(namespace, sql, Vec::new()).await?;
        let enabled = self.meta.resolve(namespace, function, None).is_some();
        let now = Timestamp::now();
        let info = |trigger: &orama_cluster::meta::Trigger| {
            let record = &trigger.record;
            let state = states.iter().find(|state| state.id == record.id);
            let (kind, topic, cron) = match &record.source {
                TriggerSource::Topic(topic) => ("pubsub", Some(topic.clone()), None),
                TriggerSource::Schedule(cron) => ("cron", None, Some(cron.clone())),
            };
            let schedule = cron.as_deref().and_then(|cron| Schedule::parse(cron).ok());
            TriggerInfo {
                id: record.id.clone(),
                kind: kind.into(),
                topic,
                next_run_at: schedule.filter(|_| enabled).and_then(|s| s.after(now)),
                missed: cron
                    .is_some()
                    .then(|| state.map_or(0, |state| state.missed)),
                cron_expression: cron,
                enabled,
                last_run_at: state.and_then(|state| state.last_run_at).map(Timestamp),
                last_status: state.and_then(|state| state.last_status.clone()),
                last_error: state.and_then(|state| state.last_error.clone()),
            }
        };
        Ok(triggers.iter().map(|trigger| info(trigger)).collect())
    }

    /// The cron expressions of a namespace, each with its function.
    pub fn schedules(&self, namespace: &Namespace) -> Vec<(FunctionName, String)> {
        let triggers = self.meta.triggers(namespace, None);
        let schedules = triggers.iter().filter_map(|it| match &it.record.source {
            TriggerSource::Schedule(cron) => Some((it.record.function.clone(), cron.clone())),
            TriggerSource::Topic(_) => None,
        });
        schedules.collect()
    }

    /// The expression of a function's cron trigger.
    ///
    /// # Errors
    /// `NOT_FOUND`, or `VALIDATION_FAILED` for a topic trigger.
    pub fn schedule(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
        id: &str,
    ) -> Result<String, ApiError> {
        let triggers = self.meta.triggers(namespace, Some(function));
        let trigger = triggers.iter().find(|trigger| trigger.record.id == id);
        match trigger.map(|trigger| &trigger.record.source) {
            Some(TriggerSource::Schedule(cron)) => Ok(cron.clone()),
            Some(TriggerSource::Topic(_)) => Err(ApiError::validation(
                "only a cron trigger can be run; to test a topic trigger, publish a message",
            )),
            None => Err(ApiError::not_found("the function has no such trigger")),
        }
    }

    /// Runs one attempt of a tick, and waits for it. It bypasses the queue, so it changes neither the schedule nor its
    /// history. The function keeps running if the future is dropped.
    ///
    /// # Errors
    /// The function is disabled, a limit rejected it, or its node is unavailable. A failed run is not an error.
    pub async fn run(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        tick: Tick,
    ) -> Result<TriggerRun, ApiError> {
        let event = Event::tick(request_id, tick.function, tick.cron, tick.at);
        let mut invoke = event.invoke(namespace);
        invoke.request_id = request_id.clone();
        invoke.repeatable = false;
        let (sender, receiver) = oneshot::channel();
        self.router.run_in_background(invoke, move |result| {
            // The caller may have disconnected.
            let _ = sender.send(result);
        });
        let aborted = |_| errors::unexpected("a run of a cron schedule was aborted");
        let failure = receiver.await.map_err(aborted)?.err();
        let status = match &failure {
            None => InvocationStatus::Success,
            Some(error) => match error.code {
                ErrorCode::NotFound
                | ErrorCode::RateLimited
                | ErrorCode::ServiceUnavailable
                | ErrorCode::FunctionUnavailable => return Err(error.clone()),
                ErrorCode::Timeout => InvocationStatus::Timeout,
                _ => InvocationStatus::Error,
            },
        };
        Ok(TriggerRun {
            request_id: request_id.to_string(),
            status,
            error: failure.map(|error| truncate_error(&error.message)),
            invocation: None,
        })
    }

    /// Deletes the run history of a removed trigger.
    async fn delete_history(&self, namespace: &Namespace, id: &str) {
        let op = platform_op("DELETE FROM _orama_triggers WHERE id = ?1", params![id]);
        let request_id = RequestId::random();
        if let Err(error) = self.queue.change(namespace, &request_id, vec![op]).await {
            // This leaves only a few bytes behind, so an error is not important.
            tracing::debug!(%namespace, error = error.message, "failed to delete the run history of a trigger");
        }
    }
}

/// Validates the topic pattern or cron expression of a new trigger.
pub(crate) fn check_trigger(source: &TriggerSource) -> Result<(), ApiError> {
    let invalid = |kind: &str, text: &str, problem: String| {
        let excerpt: String = text.chars().take(80).collect();
        ApiError::validation(format!("{kind} {excerpt:?} is not valid: {problem}"))
    };
    match source {
        TriggerSource::Topic(text) if text.starts_with("_orama/") => Err(ApiError::validation(
            "topics that begin with _orama/ are reserved for the platform, and cannot trigger functions",
        )),
        TriggerSource::Topic(text) => TopicPattern::parse(text)
            .map(drop)
            .map_err(|problem| invalid("topic", text, problem)),
        TriggerSource::Schedule(text) => Schedule::parse_new(text)
            .map(drop)
            .map_err(|problem| invalid("schedule", text, problem)),
    }
}

/// Records the result of a trigger's function.
pub(super) fn record_run(
    trigger: &str,
    now: Timestamp,
    status: &str,
    error: Option<&str>,
) -> SqlOp {
    platform_op(
        "INSERT INTO _orama_triggers (id, ticked_at, missed, last_run_at, last_status, last_error) \
         VALUES (?1, 0, 0, ?2, ?3, ?4) ON CONFLICT (id) DO UPDATE SET \
         last_run_at = excluded.last_run_at, last_status = excluded.last_status, last_error = excluded.last_error",
        params![trigger, now, status, error],
    )
}
