//! Request and response bodies for pub/sub messages, triggers, dead letters and asynchronous calls.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::invocation::{InvocationRecord, InvocationStatus};

/// The body of `POST /v1/pubsub/publish`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PublishRequest {
    /// The topic, 1 to 1,024 bytes.
    pub topic: String,
    /// The message in base64. It may be empty.
    pub data_base64: String,
}

/// The body of `POST /v1/pubsub/publish-batch`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PublishBatchRequest {
    /// 1 to 100 messages, which are published in this order.
    pub messages: Vec<PublishRequest>,
    /// Whether to continue after a message that cannot be published. The response lists the failed messages.
    #[serde(default)]
    pub best_effort: bool,
}

/// The response to `POST /v1/pubsub/publish`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct Published {
    /// Always `ok`.
    pub status: String,
}

/// The response to `POST /v1/pubsub/publish-batch`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct PublishedBatch {
    /// `ok`, or `partial` when some messages were not published.
    pub status: String,
    /// The number of published messages.
    pub published: usize,
    /// The messages that were not published.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed: Vec<NotPublished>,
}

/// A message of a batch that was not published.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct NotPublished {
    /// The message's zero-based index in the request.
    pub index: usize,
    /// The reason.
    pub error: String,
}

/// The body of `POST /v1/functions/{name}/triggers`. Set exactly one of the two fields; an empty string counts as
/// absent.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AddTriggerRequest {
    /// A topic or a pattern. `*` matches any characters except `:`, `?` one character except `:`, `**` any characters,
    /// and `[abc]` one of the listed characters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// A cron expression of five or six fields. It is in UTC unless it has a time zone prefix, as in
    /// `CRON_TZ=Europe/Berlin 0 3 * * *`. Only one of the day fields may be set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cron_expression: Option<String>,
}

/// The response to `POST /v1/functions/{name}/triggers`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct AddTriggerResponse {
    /// The trigger's id.
    pub trigger_id: String,
    /// The function's name.
    pub function: String,
    /// The topic or pattern of the trigger.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// The cron expression of the trigger.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cron_expression: Option<String>,
    /// Problems that did not prevent the change, such as a trigger that the script has no handler for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The nodes that may not know a trigger on a topic yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unconfirmed_nodes: Vec<String>,
}

/// The response to `GET /v1/functions/{name}/triggers`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct TriggerList {
    /// The triggers, oldest first.
    pub triggers: Vec<TriggerInfo>,
    /// The number of triggers.
    pub count: usize,
}

/// A trigger with its last result.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct TriggerInfo {
    /// The trigger's unique id.
    pub id: String,
    /// `pubsub` or `cron`.
    pub kind: String,
    /// The topic or pattern of the trigger.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// The cron expression of the trigger.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cron_expression: Option<String>,
    /// Whether its function is enabled.
    pub enabled: bool,
    /// The next scheduled run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_run_at: Option<Timestamp>,
    /// When the last attempt for this trigger ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_run_at: Option<Timestamp>,
    /// `success`, `error` or `timeout`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_status: Option<String>,
    /// The error, if the last attempt failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
    /// For cron triggers: the number of runs skipped because the previous run had not finished or no node was
    /// available.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missed: Option<u64>,
}

/// The response to `POST /v1/functions/{name}/triggers/{trigger}/run`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct TriggerRun {
    /// The id of the request in the logs, which the function gets as `event_id`.
    pub request_id: String,
    /// How the run ended.
    pub status: InvocationStatus,
    /// The error, if the run failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The run's record with its log lines. Absent if the key lacks the scope `read`, or the record is unavailable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub invocation: Option<InvocationRecord>,
}

/// The response to `GET /v1/queues`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct QueueList {
    /// Up to 1,000 functions that have queued events or dead letters, most dead letters first.
    pub queues: Vec<QueueInfo>,
    /// Whether there are more such functions.
    pub truncated: bool,
    /// The named queues that have a consumer. Their messages count as that function's events.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub named: Vec<NamedQueue>,
}

/// A named queue.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct NamedQueue {
    /// The function that consumes it.
    pub function: String,
    /// Its name, and the settings of that consumer.
    pub consumer: crate::function::QueueConsumer,
}

/// The event queue of a function.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct QueueInfo {
    /// The function's name.
    pub function: String,
    /// The number of queued events, including running ones and those that wait for a retry.
    pub waiting: u64,
    /// Their size in bytes, as it counts towards the queue's limit.
    pub waiting_bytes: u64,
    /// How much of its limit the queue uses. From 1, new events are rejected.
    #[serde(default)]
    pub usage: f64,
    /// When the event at the head of the queue was created; null if the queue is empty.
    pub oldest_at: Option<Timestamp>,
    /// The number of dead letters.
    pub dead_letters: u64,
    /// Whether the circuit breaker holds its events back. Absent if the node that delivers them did not respond.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub breaker_open: Option<bool>,
    /// The number of older dead letters that were deleted because the function exceeded its space for them.
    pub dropped: u64,
}

/// A filter for a function's dead letters. A dead letter must match every field that is set.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DeadLetterChoice {
    /// The event's id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event_id: Option<String>,
    /// Only dead letters that failed at or after this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// Only dead letters that failed before this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Timestamp>,
    /// Only dead letters whose error contains this text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Returns 409, and changes nothing, unless exactly this many dead letters match.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub if_count: Option<u64>,
}

impl DeadLetterChoice {
    /// Selects the dead letter of one event.
    pub fn one(event_id: &str) -> Self {
        Self {
            event_id: Some(event_id.to_owned()),
            ..Self::default()
        }
    }
}

/// The response to `GET /v1/functions/{name}/dead-letters`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct DeadLetterList {
    /// The dead letters, newest first.
    pub dead_letters: Vec<DeadLetter>,
    /// The number of dead letters in this response.
    pub count: usize,
    /// The cursor of the next page: pass it as `after`. Absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<u64>,
    /// The total number of the function's dead letters, ignoring the filter. Absent if they have not been counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total: Option<u64>,
    /// With `?count=1`: the dead letters of all pages that match the filter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub matching: Option<MatchingDeadLetters>,
    /// The number of older dead letters that were deleted because the function exceeded its space for them.
    pub dropped: u64,
}

/// The dead letters that match a filter. To retry or discard exactly these, add `until` and `if_count` to that filter.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, JsonSchema)]
pub struct MatchingDeadLetters {
    /// Their number.
    pub count: u64,
    /// A time just after the last of them failed.
    pub until: Timestamp,
}

/// An event that a function failed to handle.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct DeadLetter {
    /// The event's id, which is also passed to the function.
    pub event_id: String,
    /// The function's name.
    pub function: String,
    /// `pubsub`, `cron`, `queue`, or `function` for an asynchronous call.
    pub kind: String,
    /// The topic of the message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// The key of an ordered invocation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// When the event was created.
    pub created_at: Timestamp,
    /// When the last attempt failed.
    pub failed_at: Timestamp,
    /// The number of attempts.
    pub attempts: u32,
    /// The error of the last attempt.
    pub error: String,
    /// The size of the message or input in bytes.
    pub size: u64,
    /// The function's input, if it is text. Lists include it only on request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub input: Option<String>,
    /// The function's input in base64, if it is not text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub input_base64: Option<String>,
}

/// The response after dead letters were retried or discarded.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct DeadLettersMoved {
    /// A human-readable message.
    pub message: String,
    /// The number of dead letters that were retried or discarded.
    pub count: u64,
}

/// The response to an asynchronous call.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct InvocationAccepted {
    /// The id of the call, for `GET /v1/invocations/{id}`.
    pub invocation_id: String,
    /// `pending`, or `scheduled` for a delayed invocation. For a duplicate, the status of the first one, if it is known.
    pub status: String,
    /// Whether an invocation with this `id` was accepted before, so that nothing was queued.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub duplicate: bool,
}

/// The options of an asynchronous invocation.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InvokeOptions {
    /// How long to wait, such as `30s` or `3d`.
    pub delay: Option<String>,
    /// When to run, instead of `delay`.
    pub at: Option<Timestamp>,
    /// The function accepts each id once.
    pub id: Option<String>,
    /// The function's invocations with the same key run one at a time, in order.
    pub key: Option<String>,
}

/// The response to deleting results of asynchronous invocations.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ResultsDeleted {
    /// The number of deleted results.
    pub count: u64,
}

/// The response to `GET /v1/invocations/{id}`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct InvocationState {
    /// The id of the call.
    pub invocation_id: String,
    /// The function's name.
    pub function: String,
    /// `pending` until the last attempt has ended, then `success`, `error` or `timeout`. A delayed invocation is
    /// `scheduled` until it is due, or `cancelled`.
    pub status: String,
    /// When the call was made. For a delayed one that is no longer `scheduled`, when it became due or was cancelled.
    pub created_at: Timestamp,
    /// When a `scheduled` invocation is due.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run_at: Option<Timestamp>,
    /// When the last attempt ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completed_at: Option<Timestamp>,
    /// The duration of the last attempt in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duration_ms: Option<u64>,
    /// The function's output, if it is text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output: Option<String>,
    /// The function's output in base64, if it is not text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output_base64: Option<String>,
    /// The error, if the call failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}
