//! Publishes messages: stores an event for each triggered function, then delivers to current subscribers.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use orama_cluster::Written;
use orama_cluster::pubsub::{Message, PubSub};
use orama_proto::invocation::Principal;
use orama_proto::limits::{MESSAGE_MAX_BYTES, SQL_OPS_MAX, TRIGGER_DEPTH_MAX};
use orama_proto::sql::{SqlCode, SqlError, SqlOp, SqlOutcome, SqlValue};
use orama_proto::{ApiError, ErrorCode, FunctionName, Namespace, RequestId, Timestamp, Topic};
use serde::Deserialize;

use super::detached::Detached;
use super::gaps::Gaps;
use super::metrics::Metrics;
use super::queue::Queue;
use super::queue::caller::EventCaller;
use super::queue::guard::Guard;
use super::queue::statements::{self, NewEvent, Receiver, split_transactions};
use super::queue::subject::Subject;
use crate::database::tables::{Headroom, IntoSqlValue, returned_row, violating_statement};
use crate::database::{SqlCaller, TransactionRequest};
use crate::errors;
use crate::instrumentation::metering::{Metering, Quantity};
use crate::metadata::Metadata;

/// The maximum number of the caller's statements in a transaction that publishes. The message needs two more.
const OPS_WITH_MESSAGE_MAX: usize = SQL_OPS_MAX - 2;
/// The placeholder of the sequence number in the message of a transaction.
const SEQUENCE_PLACEHOLDER: &str = "{{seq}}";

/// The namespace and the request that publish messages.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Publisher<'a> {
    pub(crate) namespace: &'a Namespace,
    pub(crate) request_id: &'a RequestId,
    /// The publishing function, or `None` for a client.
    pub(crate) function: Option<&'a FunctionName>,
    /// The end user who publishes, directly or through the function.
    pub(crate) end_user: Option<&'a str>,
    /// How many messages led to this one: 0 when it comes from outside.
    pub(crate) trigger_depth: u8,
}

/// The result of a transaction that publishes a message.
pub struct Published {
    /// The results of the caller's statements.
    pub written: Written,
    /// The message's sequence number, and why it did not reach current subscribers. `None` when the transaction
    /// was rolled back.
    pub message: Option<(u64, Option<String>)>,
}

/// Publishes messages to triggered functions and to subscribers.
#[derive(Clone)]
pub struct Topics {
    pub(super) meta: Metadata,
    pub(super) queue: Queue,
    pub(super) metrics: Arc<Metrics>,
    pub(super) pubsub: PubSub,
    pub(super) metering: Metering,
    pub(super) detached: Detached,
    pub(super) gaps: Gaps,
}

impl Topics {
    /// Publishes a client's messages in order. When this returns, every event that they cause is durable.
    ///
    /// # Errors
    /// An error for the client. Messages before the failed one may have been published.
    pub async fn publish_request(
        &self,
        request_id: &RequestId,
        principal: &Principal,
        namespace: &Namespace,
        messages: Vec<(Topic, Bytes)>,
    ) -> Result<(), ApiError> {
        let publisher = Publisher {
            namespace,
            request_id,
            function: None,
            end_user: principal.end_user(),
            trigger_depth: 0,
        };
        let messages = messages
            .into_iter()
            .map(|(topic, data)| Message::new(topic, data));
        self.publish(publisher, messages.collect()).await
    }

    /// Publishes messages in order. When this returns, the events that they cause are durable and will reach
    /// their functions.
    ///
    /// # Errors
    /// An error for the client. Messages before the failed one may have been published.
    pub(crate) async fn publish(
        &self,
        publisher: Publisher<'_>,
        messages: Vec<Message>,
    ) -> Result<(), ApiError> {
        for message in &messages {
            check_message(&message.topic, message.data.len())?;
        }
        // A function that was running during a pause must not miss a new trigger.
        self.meta.resync().wait().await?;
        let batches = messages.chunk_by(|previous, next| previous.topic == next.topic);
        let ops = batches.flat_map(|batch| {
            let inputs = batch.iter().map(|message| (&message.data).into_sql_value());
            self.queue_events(publisher, &batch[0].topic, inputs)
        });
        let transactions = split_transactions(ops.collect());
        if transactions.is_empty() {
            return self.deliver(publisher.namespace, messages).await;
        }
        let work = self.clone().store_and_deliver(
            publisher.namespace.clone(),
            publisher.request_id.clone(),
            transactions,
            messages,
        );
        self.detached
            .run(publisher.namespace, Box::pin(work))
            .await
            .map_err(|error| errors::unexpected(&format!("publishing was aborted: {error}")))?
    }

    async fn store_and_deliver(
        self,
        namespace: Namespace,
        request_id: RequestId,
        transactions: Vec<Vec<SqlOp>>,
        messages: Vec<Message>,
    ) -> Result<(), ApiError> {
        for (stored, transaction) in transactions.into_iter().enumerate() {
            if let Err(failure) = self
                .queue
                .add_events(&namespace, &request_id, transaction)
                .await
            {
                let mut error = self.queue.rejected(&failure);
                if failure.guard == Some(Guard::QueueCapacity) {
                    let topics = BTreeSet::from_iter(messages.iter().map(|it| &it.topic));
                    error.message = self.full_message(&namespace, topics).await;
                }
                if stored > 0 || failure.error.code == SqlCode::OutcomeUnknown {
                    let topics = messages.into_iter().map(|message| message.topic).collect();
                    self.gaps.report(&namespace, topics).await;
                }
                return Err(error);
            }
        }
        self.deliver(&namespace, messages).await
    }

    /// Commits a transaction and publishes a message, or does neither. Unless the message is literal, its `{{seq}}`
    /// becomes a number that grows with each such transaction of the namespace. It must not be cancelled: see
    /// [`Detached`].
    ///
    /// # Errors
    /// As `Sql::execute`, and `UNAVAILABLE` when too many events wait.
    pub(crate) async fn execute_and_publish(
        &self,
        publisher: Publisher<'_>,
        request: TransactionRequest,
        topic: Topic,
        template: &str,
        (deadline, caller): (std::time::Instant, SqlCaller<'_>),
    ) -> Result<Published, SqlError> {
        #[derive(Deserialize)]
        struct SequenceRow {
            sequence: u64,
        }

        let mut ops = request.ops;
        let has_placeholder = !request.is_literal && template.contains(SEQUENCE_PLACEHOLDER);
        let caller_ops = ops.len();
        if caller_ops > OPS_WITH_MESSAGE_MAX {
            let message = format!(
                "{caller_ops} statements, the limit with a message is {OPS_WITH_MESSAGE_MAX}"
            );
            return Err(SqlError::new(SqlCode::TooManyStatements, message));
        }
        // Check the worst-case size: a sequence number can be 13 bytes longer than its placeholder.
        let mut max_len = template.len();
        if has_placeholder {
            max_len += template.matches(SEQUENCE_PLACEHOLDER).count() * 13;
        }
        check_message(&topic, max_len).map_err(|error| SqlError::invalid(error.message))?;
        self.meta
            .resync()
            .wait()
            .await
            .map_err(|error| SqlError::new(SqlCode::Unavailable, error.to_string()))?;
        ops.push(statements::next_sequence());
        let input = std::iter::once_with(|| {
            // The statement replaces the placeholder only in text.
            if has_placeholder {
                template.into_sql_value()
            } else {
                SqlValue::Blob(template.into())
            }
        });
        ops.extend(self.queue_events(publisher, &topic, input));
        let written = self
            .queue
            .sql
            .execute_internal(caller, ops, Headroom::None, deadline)
            .await;
        let written = match written {
            Err(error) if error.code == SqlCode::OutcomeUnknown => {
                self.gaps.report(publisher.namespace, [topic].into()).await;
                return Err(error);
            }
            written => written?,
        };
        let index = written.index;
        // After the caller's statements and the sequence number, only a full queue violates a constraint.
        if violating_statement(&written.outcome).is_some_and(|failed| failed > caller_ops) {
            self.metrics.rejected.inc();
            let message = self.full_message(publisher.namespace, [&topic]).await;
            let message = format!("{message}; nothing was changed");
            return Err(SqlError::new(SqlCode::Unavailable, message));
        }
        let mut results = match written.outcome {
            SqlOutcome::Committed(results) => results,
            outcome => {
                return Ok(Published {
                    written: Written { index, outcome },
                    message: None,
                });
            }
        };
        let SequenceRow { sequence } = returned_row(&results, caller_ops)?;
        results.truncate(caller_ops);
        let data = if has_placeholder {
            template.replace(SEQUENCE_PLACEHOLDER, &sequence.to_string())
        } else {
            template.to_owned()
        };
        let message = vec![Message::new(topic, data)];
        let delivered = self.deliver(publisher.namespace, message).await;
        let outcome = SqlOutcome::Committed(results);
        Ok(Published {
            written: Written { index, outcome },
            message: Some((sequence, delivered.err().map(|error| error.message))),
        })
    }

    /// The error for messages on these topics that have found a queue full.
    async fn full_message<'a>(
        &self,
        namespace: &Namespace,
        topics: impl IntoIterator<Item = &'a Topic>,
    ) -> String {
        let receivers = topics
            .into_iter()
            .flat_map(|topic| self.triggered_functions(namespace, topic));
        let functions = Vec::from_iter(receivers.map(|receiver| receiver.function));
        self.queue.full_message(namespace, &functions).await
    }

    /// Delivers messages to current subscribers.
    async fn deliver(&self, namespace: &Namespace, messages: Vec<Message>) -> Result<(), ApiError> {
        let count = messages.len() as u64;
        let delivered = self.pubsub.publish(namespace, messages).await;
        delivered.map_err(|error| errors::publish(&error))?;
        self.metrics.published.inc_by(count);
        self.metering.add(namespace, Quantity::Messages, count);
        Ok(())
    }

    /// The statements that queue events for messages on a topic: none when they start no function.
    fn queue_events(
        &self,
        publisher: Publisher<'_>,
        topic: &Topic,
        inputs: impl Iterator<Item = SqlValue>,
    ) -> Vec<SqlOp> {
        if publisher.trigger_depth >= TRIGGER_DEPTH_MAX {
            return Vec::new();
        }
        let functions = self.triggered_functions(publisher.namespace, topic);
        if functions.is_empty() {
            return Vec::new();
        }
        let max_bytes = self.queue.max_bytes(publisher.namespace);
        let event = |input| {
            let event = publisher.request_id.cause(publisher.function);
            let caller = match publisher.function {
                Some(_) => EventCaller::of_message(None, &event).on_behalf_of(publisher.end_user),
                None => EventCaller::of_message(publisher.end_user, &event),
            };
            let new = NewEvent {
                event: event.as_str(),
                subject: Subject::Topic(topic.as_str()),
                version: None,
                depth: publisher.trigger_depth + 1,
                calls: 0,
                caller,
                at: Timestamp::now(),
                input,
                functions: &functions,
            };
            statements::add(new, max_bytes)
        };
        inputs.map(event).collect()
    }

    /// The functions that a message on a topic starts, each once.
    fn triggered_functions(&self, namespace: &Namespace, topic: &Topic) -> Vec<Receiver> {
        let mut functions: Vec<Receiver> = Vec::new();
        for trigger in self.meta.triggers_on(namespace, topic) {
            let function = &trigger.record.function;
            if functions
                .iter()
                .any(|receiver| receiver.function == *function)
            {
                continue;
            }
            let is_paused = self.queue.is_paused(namespace, function);
            // A function that was disabled with `--discard` gets no events.
            if is_paused || self.meta.resolve(namespace, function, None).is_some() {
                functions.push(Receiver {
                    function: function.clone(),
                    trigger: Some(trigger.record.id.clone()),
                });
            }
        }
        functions
    }
}

fn check_message(topic: &Topic, bytes: usize) -> Result<(), ApiError> {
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
