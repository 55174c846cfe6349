//! Publishes messages: stores an event for each triggered function, then delivers to current subscribers.

use orama_cluster::Written;
use orama_cluster::pubsub::Message;
use orama_proto::limits::{MESSAGE_MAX_BYTES, SQL_OPS_MAX, TRIGGER_DEPTH_MAX};
use orama_proto::sql::{OpDone, SqlCode, SqlError, SqlOp, SqlOutcome, SqlValue};
use orama_proto::{ApiError, ErrorCode, FunctionName, Namespace, RequestId, Timestamp, Topic};
use serde::Deserialize;

use super::event::caller_text;
use super::queue::{self, NewEvent, Receiver, blob, in_entries};
use super::{Events, Inner};
use crate::database::{self, Headroom, SqlCaller, read_rows};
use crate::errors;
use crate::instrumentation::metering::Quantity;

/// Seconds after which a publisher should try again when the queue is full.
const FULL_RETRY_SECS: f64 = 5.0;
/// Most statements in a transaction that publishes a message, for which two more are needed.
const OPS_WITH_MESSAGE_MAX: usize = SQL_OPS_MAX - 2;
/// The placeholder of the sequence number in the message of a transaction.
const SEQUENCE_PLACEHOLDER: &str = "{{seq}}";

/// The namespace and the request that publish messages.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Publisher<'a> {
    pub(crate) namespace: &'a Namespace,
    pub(crate) request_id: &'a RequestId,
    /// The function that publishes for the request, if it is one.
    pub(crate) function: Option<&'a FunctionName>,
    /// The end user who publishes directly, with their own token.
    pub(crate) end_user: Option<&'a str>,
    /// How many messages led to this one: 0 when it comes from outside.
    pub(crate) trigger_depth: u8,
}

/// The result of a transaction that publishes a message.
pub(crate) struct TransactionAndMessage {
    /// The results of the caller's statements.
    pub(crate) written: Written,
    /// `None` when the transaction was rolled back.
    pub(crate) published: Option<PublishedMessage>,
}

/// A message that was published with a transaction.
pub(crate) struct PublishedMessage {
    pub(crate) sequence: u64,
    /// Why the message could not be delivered to current subscribers.
    pub(crate) error: Option<String>,
}

impl Events {
    /// Publishes messages in order. When this returns, the events that they cause are durable and will reach
    /// their functions.
    ///
    /// # Errors
    /// An error for the client. Messages before the failed one may have been published.
    pub(crate) async fn publish(
        &self,
        by: Publisher<'_>,
        messages: Vec<Message>,
    ) -> Result<(), ApiError> {
        let events = &self.0;
        messages.iter().try_for_each(check)?;
        let runs = messages.chunk_by(|one, next| one.topic == next.topic);
        let ops = runs.flat_map(|run| {
            let inputs = run.iter().map(|message| blob(&message.data));
            events.queue_events(by, &run[0].topic, inputs)
        });
        for entry in in_entries(ops.collect()) {
            let added = events.queue.change(by.namespace, by.request_id, entry);
            added.await.map_err(|error| events.refused(&error))?;
        }
        events.deliver(by.namespace, messages).await
    }

    /// Commits a transaction and publishes a message, or does neither. In the message, `{{seq}}` becomes a number
    /// that grows with each such transaction of the namespace.
    ///
    /// # Errors
    /// As `Sql::execute`, and `UNAVAILABLE` when too many events wait.
    pub(crate) async fn execute_and_publish(
        &self,
        by: Publisher<'_>,
        mut ops: Vec<SqlOp>,
        topic: Topic,
        template: &str,
        (deadline, caller): (std::time::Instant, SqlCaller<'_>),
    ) -> Result<TransactionAndMessage, SqlError> {
        #[derive(Deserialize)]
        struct SequenceRow {
            sequence: u64,
        }
        let events = &self.0;
        let own = ops.len();
        if own > OPS_WITH_MESSAGE_MAX {
            let why =
                format!("{own} statements, the limit with a message is {OPS_WITH_MESSAGE_MAX}");
            return Err(SqlError::new(SqlCode::TooManyStatements, why));
        }
        // The number may be longer than the placeholder.
        let longest = template.len() + template.matches(SEQUENCE_PLACEHOLDER).count() * 13;
        check_parts(&topic, longest).map_err(|error| SqlError::invalid(error.message))?;
        ops.push(queue::next_sequence());
        let input = std::iter::once_with(|| SqlValue::Text(template.to_owned()));
        ops.extend(events.queue_events(by, &topic, input));
        let written = events
            .queue
            .sql
            .execute_own(caller, ops, Headroom::None, deadline)
            .await?;
        let index = written.index;
        let mut done = match written.outcome {
            SqlOutcome::Committed(done) => done,
            SqlOutcome::RolledBack { error, .. } if queue::is_full(&error) => {
                return Err(events.full_for_sql());
            }
            outcome => {
                return Ok(TransactionAndMessage {
                    written: Written { index, outcome },
                    published: None,
                });
            }
        };
        let rows = done.get(own).and_then(|op: &OpDone| op.rows.as_ref());
        let rows = rows.map_or(Ok(Vec::new()), read_rows::<SequenceRow>)?;
        let sequence = rows.first().map_or(0, |row| row.sequence);
        done.truncate(own);
        let data = template.replace(SEQUENCE_PLACEHOLDER, &sequence.to_string());
        let message = vec![Message::new(topic, data)];
        let delivered = events.deliver(by.namespace, message).await;
        let outcome = SqlOutcome::Committed(done);
        Ok(TransactionAndMessage {
            written: Written { index, outcome },
            published: Some(PublishedMessage {
                sequence,
                error: delivered.err().map(|error| error.message),
            }),
        })
    }
}

impl Inner {
    /// Delivers messages to current subscribers.
    async fn deliver(&self, namespace: &Namespace, messages: Vec<Message>) -> Result<(), ApiError> {
        let count = messages.len() as u64;
        let delivered = self.live.publish(namespace, messages).await;
        delivered.map_err(|error| errors::publish(&error))?;
        self.metrics.published.inc_by(count);
        self.metering.add(namespace, Quantity::Messages, count);
        Ok(())
    }

    /// The statements that queue events for messages on a topic: none when they start no function.
    fn queue_events(
        &self,
        by: Publisher<'_>,
        topic: &Topic,
        inputs: impl Iterator<Item = SqlValue>,
    ) -> Vec<SqlOp> {
        if by.trigger_depth >= TRIGGER_DEPTH_MAX {
            return Vec::new();
        }
        let functions = self.functions_on(by.namespace, topic);
        if functions.is_empty() {
            return Vec::new();
        }
        let (room, topology) = (self.room(by.namespace), self.meta.topology());
        let event = |input| {
            let event = by.request_id.cause(by.function);
            let new = NewEvent {
                event: event.as_str(),
                kind: "pubsub",
                topic: topic.as_str(),
                version: 0,
                depth: by.trigger_depth + 1,
                calls: 0,
                caller: &caller_text("", by.end_user, &event, &topology),
                at: Timestamp::now(),
                input,
                functions: &functions,
            };
            queue::add(new, room)
        };
        inputs.map(event).collect()
    }

    /// The functions that a message on a topic starts, each once.
    fn functions_on(&self, namespace: &Namespace, topic: &Topic) -> Vec<Receiver> {
        let mut functions: Vec<Receiver> = Vec::new();
        for trigger in self.meta.triggers_on(namespace, topic) {
            let function = &trigger.record.function;
            if functions.iter().any(|known| known.function == *function) {
                continue;
            }
            let is_paused = self.is_paused(namespace, function);
            // One that was disabled with its events thrown away gets none.
            if is_paused || self.meta.resolve(namespace, function, None).is_some() {
                functions.push(Receiver {
                    function: function.clone(),
                    trigger: trigger.record.id.clone(),
                    is_paused,
                });
            }
        }
        functions
    }

    /// The error for the client when events could not be queued.
    pub(super) fn refused(&self, error: &SqlError) -> ApiError {
        if !queue::is_full(error) {
            return database::api_error(error);
        }
        self.metrics.refused.inc();
        ApiError::new(ErrorCode::RateLimited, FULL).after(FULL_RETRY_SECS)
    }

    fn full_for_sql(&self) -> SqlError {
        self.metrics.refused.inc();
        SqlError::new(SqlCode::Unavailable, format!("{FULL}; nothing was changed"))
    }
}

const FULL: &str = "too many events wait for a function that this message triggers";

fn check(message: &Message) -> Result<(), ApiError> {
    check_parts(&message.topic, message.data.len())
}

fn check_parts(topic: &Topic, bytes: usize) -> Result<(), ApiError> {
    if topic.is_reserved() {
        return Err(ApiError::new(
            ErrorCode::Forbidden,
            "topics that begin with _orama/ are reserved for the platform",
        ));
    }
    if bytes > MESSAGE_MAX_BYTES {
        return Err(ApiError::new(
            ErrorCode::PayloadTooLarge,
            format!("the message has {bytes} bytes, the limit is {MESSAGE_MAX_BYTES}"),
        ));
    }
    Ok(())
}
