//! Deletes finished runs when their retention has passed.

use std::collections::BTreeMap;

use orama_proto::limits::RUN_KEPT_DAYS;
use orama_proto::sql::{DatabaseId, SqlCode};
use orama_proto::{ApiError, Timestamp};
use serde::Deserialize;
use serde_json::json;

use super::Workflows;
use crate::database;
use crate::database::tables::{params, platform_op};

/// A client that polls for the result must still find the run.
const KEPT_MIN_SECS: u32 = 60;
const BATCH_RUNS: u64 = 100;

/// `?1` is the default cutoff, and `?2` has the cutoffs of functions with a `run_retention`. A failed run keeps its
/// steps for a retry.
macro_rules! is_expired {
    () => {
        "ended_at < ifnull((SELECT value FROM json_each(?2) WHERE key = function AND status <> 'failed'), ?1)"
    };
}

const NEXT_BATCH: &str = concat!(
    "SELECT id, ended_at FROM _orama_runs WHERE ended_at BETWEEN ?3 AND ?4 AND ",
    is_expired!(),
    " ORDER BY ended_at LIMIT ?5"
);
/// Checks each run again, because it may have been retried or replaced since it was read.
const DELETE: &str = concat!(
    "DELETE FROM _orama_runs NOT INDEXED WHERE id IN (SELECT value FROM json_each(?3)) AND ",
    is_expired!()
);

#[derive(Deserialize)]
struct ExpiredRun {
    id: i64,
    ended_at: u64,
}

impl Workflows {
    /// The stable version's setting applies to all runs of a function, so that a deploy can free a full quota.
    pub(super) async fn delete_expired_runs(&self, database: &DatabaseId) -> Result<(), ApiError> {
        let namespace = &database.namespace;
        let now = Timestamp::now().0;
        let cutoff = |seconds: u64| now.saturating_sub(seconds * 1_000_000);
        let default = cutoff(RUN_KEPT_DAYS * 86_400);
        let mut by_function = BTreeMap::new();
        for function in self.meta.functions(namespace) {
            if let Some(seconds) = function.spec.options.run_retention {
                let seconds = seconds.max(KEPT_MIN_SECS);
                by_function.insert(function.name.clone(), cutoff(seconds.into()));
            }
        }
        let latest = by_function.values().copied().fold(default, u64::max);
        let by_function = json!(by_function).to_string();
        // Each batch continues where the last one ended, so the runs that are kept are read only once.
        let mut from: u64 = 0;
        let mut limit = BATCH_RUNS;
        loop {
            let args = params![default, by_function.as_str(), from, latest, limit];
            let mut runs: Vec<ExpiredRun> =
                self.queue.api_rows(namespace, NEXT_BATCH, args).await?;
            from = loop {
                let Some(last) = runs.last().filter(|_| self.queue.exists(database)) else {
                    return Ok(());
                };
                let ids = json!(Vec::from_iter(runs.iter().map(|run| run.id))).to_string();
                let ops = vec![platform_op(
                    DELETE,
                    params![default, by_function.as_str(), ids],
                )];
                let Err(error) = self.queue.commit_in(database, ops).await else {
                    break last.ended_at;
                };
                // Deleting the steps of many long runs exceeds a transaction's limit on work or on memory for rollback.
                // On a slow node, the wait for it times out first, and so would another read.
                let is_too_large =
                    database::is_too_expensive(&error) || error.code == SqlCode::OutcomeUnknown;
                if !is_too_large || limit == 1 {
                    return Err(database::api_error(&error));
                }
                limit = limit.div_ceil(10);
                runs.truncate(limit as usize);
            };
        }
    }
}
