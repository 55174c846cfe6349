//! The settings with which a function consumes a queue. The keys and defaults match Cloudflare Queues.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::settings::Range;
use crate::ApiError;
use crate::limits::{self, QUEUE_BATCH_MAX, QUEUE_DELAY_MAX_SECS};

/// A queue whose messages invoke the function in batches.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct QueueConsumer {
    /// The queue's name.
    pub queue: String,
    /// The maximum number of messages in one invocation.
    pub max_batch_size: u32,
    /// How many seconds a message waits for its batch to fill.
    pub max_batch_timeout: u32,
    /// The number of retries of a message.
    pub max_retries: u32,
    /// The delay before a retry, in seconds.
    pub retry_delay: u32,
    /// The queue that gets a message after its last attempt.
    pub dead_letter_queue: Option<String>,
}

impl Default for QueueConsumer {
    fn default() -> Self {
        Self {
            queue: String::new(),
            max_batch_size: 10,
            max_batch_timeout: 5,
            max_retries: 3,
            retry_delay: 0,
            dead_letter_queue: None,
        }
    }
}

impl QueueConsumer {
    pub(super) fn validate_all(consumers: &[Self]) -> Result<(), ApiError> {
        let count = u32::try_from(consumers.len()).unwrap_or(u32::MAX);
        Range(0, limits::QUEUE_CONSUMERS_MAX, " queues").check("queue_consumers", count)?;
        for (index, it) in consumers.iter().enumerate() {
            let mut names = it.dead_letter_queue.iter().chain([&it.queue]);
            if !names.all(|name| (1..=limits::DURABLE_NAME_MAX_BYTES).contains(&name.len()))
                || it.dead_letter_queue.as_ref() == Some(&it.queue)
                || consumers[..index].iter().any(|c| c.queue == it.queue)
            {
                return Err(ApiError::validation(format!(
                    "queue_consumers: queue {:?} must have a valid name, be listed once, and differ from its dead_letter_queue",
                    it.queue
                )));
            }
            let check = |key: &str, value: u32, min, max| {
                Range(min, max, "").check(&format!("queue_consumers: {key}"), value)
            };
            check("max_batch_size", it.max_batch_size, 1, QUEUE_BATCH_MAX)?;
            check("max_batch_timeout", it.max_batch_timeout, 0, 60)?;
            check("max_retries", it.max_retries, 0, 100)?;
            check("retry_delay", it.retry_delay, 0, QUEUE_DELAY_MAX_SECS)?;
        }
        Ok(())
    }
}
