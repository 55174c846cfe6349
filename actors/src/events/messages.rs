//! Named queues, as in Cloudflare Workers. A message is an event for the queue's consumer.

use orama_proto::function::{FunctionStatus, QueueConsumer};
use orama_proto::limits::{EVENTS_WAITING_MAX, QUEUE_BATCH_MAX, QUEUE_DELAY_MAX_SECS};
use orama_proto::sql::SqlOp;
use orama_proto::{ApiError, ErrorCode, FunctionName, Namespace};
use serde_json::json;

use super::options::check_name;
use super::queue::Queue;
use super::queue::caller::EventCaller;
use super::queue::guard::{Guard, Transaction};
use super::queue::statements::insert_events;
use crate::database::tables::{params, platform_op};
use crate::hostfn::CallerContext;

const UNDELIVERABLE: &str = "too many events wait or are dead letters, and the queue has no enabled consumer: \
    deploy or enable one, then retry or discard the dead letters";

/// Adds the messages in `?4`, each with its id, body and delay. Without a delay, a message has the source `batching`:
/// it is due after the batch timeout `?5`, but may join an earlier batch. If `?8` is 1, the function's dead
/// letters count toward the size limit `?7`.
const ADD: &str = concat!(
    insert_events!(),
    " SELECT CASE WHEN NOT EXISTS (SELECT 1 FROM _orama_event_counts WHERE function = ?1 \
     AND (waiting >= ?6 OR waiting_bytes + dead_bytes * ?8 >= ?7)) THEN value ->> 0 END, ?1, 0, 'queue', iif(value ->> 2, '', 'batching'), \
     ?2, 0, 0, ?3, now, now + iif(value ->> 2, value ->> 2, ?5) * 1000000, 0, CAST(value ->> 1 AS BLOB) \
     FROM (SELECT CAST(unixepoch('now', 'subsec') * 1000000 AS INTEGER) AS now), json_each(?4)"
);

/// Ends the batch timeout `?3` once `?4` messages wait for it. The LIMIT bounds the cost of other events in that range.
const RELEASE_FULL_BATCH: &str = "WITH clock(now) AS (SELECT CAST(unixepoch('now', 'subsec') * 1000000 AS INTEGER)), \
    batch AS (SELECT id FROM (SELECT id, source, topic, attempts FROM _orama_events WHERE function = ?1 \
    AND due > (SELECT now FROM clock) AND due <= (SELECT now FROM clock) + ?3 * 1000000 ORDER BY due DESC LIMIT 1000) \
    WHERE source = 'batching' AND topic = ?2 AND attempts = 0) \
    UPDATE _orama_events SET due = (SELECT now FROM clock) \
    WHERE id IN (SELECT id FROM batch) AND (SELECT count(*) FROM batch) >= ?4";

/// The statements that send messages to one queue.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct SendOps {
    /// Adds the messages. It violates a constraint if the queue is full.
    pub(crate) add: SqlOp,
    /// Makes a full batch due. It is the same for all sends to the queue, and may follow several of them.
    pub(crate) release: SqlOp,
}

impl Queue {
    /// The consumer of a queue. Of several, an enabled function wins, and then the one that was deployed last.
    pub(super) fn consumer(
        &self,
        namespace: &Namespace,
        queue: &str,
    ) -> Option<(FunctionName, QueueConsumer)> {
        let functions = self.meta.functions(namespace).into_iter();
        let consumers = functions.filter_map(|latest| {
            let active = self.meta.resolve(namespace, &latest.name, None);
            let version = active.unwrap_or(latest);
            let consumers = &version.spec.options.queue_consumers;
            let settings = consumers.iter().find(|it| it.queue == queue)?.clone();
            Some((version, settings))
        });
        consumers
            .max_by_key(|(it, _)| (it.status == FunctionStatus::Active, it.created_at))
            .map(|(version, settings)| (version.name.clone(), settings))
    }

    /// Rejects a deploy that would take a queue from another enabled function.
    pub(crate) fn check_consumers(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
        consumers: &[QueueConsumer],
    ) -> Result<(), ApiError> {
        for QueueConsumer { queue, .. } in consumers {
            if let Some((other, _)) = self.consumer(namespace, queue)
                && other != *function
                && self.meta.resolve(namespace, &other, None).is_some()
            {
                let message = format!(
                    "queue {queue:?} already has the consumer {other}: disable that function first, or use another namespace"
                );
                return Err(ApiError::new(ErrorCode::Conflict, message));
            }
        }
        Ok(())
    }

    /// Rejects a canary that declares a queue without a consumer. Only stable versions get messages, so the messages
    /// that the canary sends would become dead letters.
    pub(crate) fn check_canary_consumers(
        &self,
        namespace: &Namespace,
        consumers: &[QueueConsumer],
    ) -> Result<(), ApiError> {
        let mut queues = consumers.iter().map(|it| &it.queue);
        let is_undeliverable = |queue: &&String| {
            let consumer = self.consumer(namespace, queue);
            consumer.is_none_or(|(name, _)| self.discards(namespace, &name))
        };
        let Some(queue) = queues.find(is_undeliverable) else {
            return Ok(());
        };
        let message = format!(
            "a canary cannot add the consumer of queue {queue:?}, because only stable versions get messages: deploy the consumer without a canary first"
        );
        Err(ApiError::new(ErrorCode::Conflict, message))
    }

    /// Whether a function is disabled, and its events do not wait for it.
    fn discards(&self, namespace: &Namespace, name: &FunctionName) -> bool {
        self.meta.resolve(namespace, name, None).is_none() && !self.is_paused(namespace, name)
    }

    /// Stores all messages or none. Each has a body and a delay in seconds.
    pub(super) async fn send(
        &self,
        context: &CallerContext,
        queue: &str,
        messages: &[(String, u32)],
    ) -> Result<(), ApiError> {
        let (ops, is_undeliverable) = self.prepare_send(context, queue, messages).await?;
        let mut transaction = Transaction::default();
        transaction.push_guard(Guard::QueueCapacity, ops.add);
        transaction.push(ops.release);
        let written = self.change_guarded(context.namespace(), &context.request_id, transaction);
        written.await.map(drop).map_err(|failure| {
            let mut error = self.rejected(&failure);
            if is_undeliverable && failure.guard == Some(Guard::QueueCapacity) {
                error.message = UNDELIVERABLE.to_owned();
            }
            error
        })
    }

    /// Checks a send and builds its statements. Also returns whether the queue lacks an enabled consumer.
    pub(super) async fn prepare_send(
        &self,
        context: &CallerContext,
        queue: &str,
        messages: &[(String, u32)],
    ) -> Result<(SendOps, bool), ApiError> {
        check_name("the name of a queue", queue)?;
        let is_too_late = messages.iter().any(|it| it.1 > QUEUE_DELAY_MAX_SECS);
        if is_too_late || messages.len() > QUEUE_BATCH_MAX as usize {
            return Err(ApiError::validation(format!(
                "the limits are {QUEUE_BATCH_MAX} messages at once, and a delay of {QUEUE_DELAY_MAX_SECS} seconds"
            )));
        }
        let namespace = context.namespace();
        let id = &context.request_id;
        self.expect_events(namespace).await?;
        // Without a consumer, the sender keeps the messages. The dispatcher looks again when they are due.
        let sender = &context.function.name;
        let consumer = self.consumer(namespace, queue);
        // Such messages become dead letters, so the sender is rejected once those have no more room.
        let is_undeliverable = consumer
            .as_ref()
            .is_none_or(|(name, _)| self.discards(namespace, name));
        let (function, settings) = consumer.unwrap_or((sender.clone(), QueueConsumer::default()));
        let rows = messages
            .iter()
            .map(|(body, delay)| json!([id.cause(Some(sender)).as_str(), body, delay]));
        let timeout = settings.max_batch_timeout;
        let add_args = params![
            &function,
            queue,
            &EventCaller::of_message(context.principal.end_user(), id),
            serde_json::Value::from_iter(rows),
            timeout,
            EVENTS_WAITING_MAX,
            self.max_bytes(namespace),
            is_undeliverable,
        ];
        let release_args = params![&function, queue, timeout, settings.max_batch_size];
        let ops = SendOps {
            add: platform_op(ADD, add_args),
            release: platform_op(RELEASE_FULL_BATCH, release_args),
        };
        Ok((ops, is_undeliverable))
    }
}
