//! Lists the functions of a namespace that have queued events or dead letters.

use orama_proto::api::events::{NamedQueue, QueueInfo, QueueList};
use orama_proto::{ApiError, FunctionName, Namespace, Timestamp};
use serde::Deserialize;

use super::Queue;
use super::capacity::queue_usage;
use crate::database::tables::params;

const LISTED_MAX: usize = 1_000;

const LIST: &str = "SELECT function, waiting, waiting_bytes, dead, dropped, \
    (SELECT at FROM _orama_events AS e WHERE e.function = c.function ORDER BY due, id LIMIT 1) AS oldest \
    FROM _orama_event_counts AS c WHERE waiting > 0 OR dead > 0 ORDER BY dead DESC, waiting DESC, function LIMIT ?1";

#[derive(Deserialize)]
struct Row {
    function: FunctionName,
    waiting: u64,
    waiting_bytes: u64,
    dead: u64,
    dropped: u64,
    oldest: Option<u64>,
}

impl Queue {
    /// The functions that have queued events or dead letters.
    pub(in crate::events) async fn list(
        &self,
        namespace: &Namespace,
    ) -> Result<QueueList, ApiError> {
        let args = params![LISTED_MAX + 1];
        let rows: Vec<Row> = self.api_rows(namespace, LIST, args).await?;
        let truncated = rows.len() > LISTED_MAX;
        // A deleted consumer keeps its messages as dead letters.
        let is_listed = |row: &Row| {
            row.dead > 0 || self.meta.function(namespace, &row.function, None).is_some()
        };
        let rows = rows.into_iter().take(LISTED_MAX).filter(is_listed);
        let queues = rows.map(|row| QueueInfo {
            usage: queue_usage(row.waiting, row.waiting_bytes, self.max_bytes(namespace)),
            function: row.function.into(),
            waiting: row.waiting,
            waiting_bytes: row.waiting_bytes,
            oldest_at: row.oldest.map(Timestamp),
            dead_letters: row.dead,
            breaker_open: None,
            dropped: row.dropped,
        });
        Ok(QueueList {
            queues: queues.collect(),
            truncated,
            named: self.named_queues(namespace),
        })
    }

    fn named_queues(&self, namespace: &Namespace) -> Vec<NamedQueue> {
        let mut named = Vec::new();
        for latest in self.meta.functions(namespace) {
            let version = self
                .meta
                .resolve(namespace, &latest.name, None)
                .unwrap_or(latest);
            named.extend(
                version
                    .spec
                    .options
                    .queue_consumers
                    .iter()
                    .map(|consumer| NamedQueue {
                        function: version.name.to_string(),
                        consumer: consumer.clone(),
                    }),
            );
        }
        named
    }

    /// How many events wait for a function.
    pub(crate) async fn waiting(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
    ) -> Result<u64, ApiError> {
        #[derive(Deserialize)]
        struct Waiting {
            waiting: u64,
        }
        let sql = "SELECT count(*) AS waiting FROM _orama_events WHERE function = ?1";
        let args = params![function];
        let rows: Vec<Waiting> = self.api_rows(namespace, sql, args).await?;
        Ok(rows.first().map_or(0, |row| row.waiting))
    }
}
