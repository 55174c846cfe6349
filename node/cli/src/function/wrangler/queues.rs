//! Translates `queues.consumers` into the function's settings.

use std::collections::BTreeMap;

use orama_proto::limits::TIMEOUT_MAX_SECS;
use serde_json::{Value, json};

use super::super::project::Project;
use super::config::Config;
use super::settings::ConsumerKind;
use crate::error::{CliError, Result};

/// Adds the consumers to `settings`, which has the keys of a function.yaml.
pub fn with_consumers(config: &Config, mut settings: Value) -> Result<Value> {
    let consumers = &config.settings.queues.consumers;
    let pull = Some(ConsumerKind::HttpPull);
    if consumers.iter().any(|consumer| consumer.kind == pull) {
        let problem = "pull consumers are not supported: export a `queue` handler";
        return Err(config.invalid("queues.consumers", problem));
    }
    if !consumers.is_empty() {
        let deliveries = Vec::from_iter(consumers.iter().map(|it| &it.delivery));
        let concurrency = consumers.iter().filter_map(|it| it.max_concurrency).min();
        settings["queue_consumers"] = json!(deliveries);
        settings["concurrency"] = json!(concurrency);
        // Consumers are written for Cloudflare's limit of 15 minutes.
        settings["timeout"] = json!(TIMEOUT_MAX_SECS);
    }
    Ok(settings)
}

/// Fails if two projects of one deploy consume the same queue.
pub fn check_single_consumers(projects: &[Project]) -> Result<()> {
    let mut owners = BTreeMap::new();
    for project in projects {
        let name = &project.manifest.name;
        for consumer in &project.manifest.spec.options.queue_consumers {
            let queue = &consumer.queue;
            if let Some(owner) = owners.insert(queue, name) {
                return Err(CliError::Failed(format!(
                    "queue {queue:?} already has the consumer {owner} in this deploy, so {name} cannot consume it; \
                     nothing was changed"
                )));
            }
        }
    }
    Ok(())
}
