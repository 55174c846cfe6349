//! Translates `queues.consumers` into the function's settings.

use orama_proto::function::QueueConsumer;
use orama_proto::limits::TIMEOUT_MAX_SECS;
use serde_json::{Value, json};

use super::config::{Config, items};
use crate::error::Result;

const KEY: &str = "queues.consumers";

/// Adds the consumers to `settings`, which has the keys of a function.yaml.
pub fn with_consumers(config: &Config, mut settings: Value) -> Result<Value> {
    let entries = items(config.value(KEY));
    if entries.iter().any(|entry| entry["type"] == "http_pull") {
        let problem = "pull consumers are not supported: export a `queue` handler";
        return Err(config.invalid(KEY, problem));
    }
    if !entries.is_empty() {
        let concurrency = |entry: &Value| entry["max_concurrency"].as_u64();
        settings["queue_consumers"] = json!(config.get::<Vec<QueueConsumer>>(KEY)?);
        settings["concurrency"] = json!(entries.iter().filter_map(concurrency).min());
        // Consumers are written for Cloudflare's limit of 15 minutes.
        settings["timeout"] = json!(TIMEOUT_MAX_SECS);
    }
    Ok(settings)
}
