//! Deletes finished runs when their retention has passed.

use std::collections::BTreeMap;

use orama_proto::limits::RUN_KEPT_DAYS;
use orama_proto::sql::DatabaseId;
use orama_proto::{ApiError, Timestamp};
use serde::Deserialize;
use serde_json::json;

use super::Workflows;
use crate::database;
use crate::database::tables::{params, platform_op};

/// A client that polls for the result must still find the run.
const KEPT_MIN_SECS: u32 = 60;
const BATCH_RUNS: u64 = 100;
/// A transaction deletes this many steps, or one run, so that it does not hold up the tenant's writes.
const TRANSACTION_STEPS: u64 = 2_000;

/// `?1` is the default cutoff, and `?2` has the cutoffs of functions with a `run_retention`. A failed run keeps its
/// steps for a retry.
macro_rules! is_expired {
    () => {
        "ended_at < ifnull((SELECT value FROM json_each(?2) WHERE key = function AND status <> 'failed'), ?1)"
    };
}

const NEXT_BATCH: &str = concat!(
    "SELECT id, ended_at, (SELECT count(*) FROM (SELECT 1 FROM _orama_steps WHERE run = r.run LIMIT ?6)) AS steps \
     FROM _orama_runs AS r WHERE ended_at BETWEEN ?3 AND ?4 AND ",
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
    /// At most [`TRANSACTION_STEPS`].
    steps: u64,
}

/// How many of these runs the next transaction deletes.
fn transaction_size(runs: &[ExpiredRun]) -> usize {
    let totals = runs.iter().scan(0, |total, run| {
        *total += run.steps;
        Some(*total)
    });
    totals
        .take_while(|total| *total <= TRANSACTION_STEPS)
        .count()
}

impl Workflows {
    /// The stable version's setting applies to all runs of a function, so that a deploy can free a full quota.
    pub(super) async fn delete_expired_runs(&self, database: &DatabaseId) -> Result<(), ApiError> {
        let namespace = &database.namespace;
        let now = Timestamp::settled().0;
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
        let mut limit = usize::MAX;
        loop {
            let args = params![
                default,
                by_function.as_str(),
                from,
                latest,
                BATCH_RUNS,
                TRANSACTION_STEPS
            ];
            let runs: Vec<ExpiredRun> = self.queue.api_rows(namespace, NEXT_BATCH, args).await?;
            let Some(last) = runs.last().filter(|_| self.queue.exists(database)) else {
                return Ok(());
            };
            from = last.ended_at;
            let mut remaining = runs.as_slice();
            while !remaining.is_empty() {
                let (part, rest) = remaining.split_at(transaction_size(remaining).min(limit));
                let ids = json!(Vec::from_iter(part.iter().map(|run| run.id))).to_string();
                let ops = vec![platform_op(
                    DELETE,
                    params![default, by_function.as_str(), ids],
                )];
                match self.queue.commit_in(database, ops).await {
                    Ok(_) => remaining = rest,
                    // Large results, or many signals, can still exceed a transaction's limits.
                    Err(error) if database::is_too_expensive(&error) && part.len() > 1 => {
                        limit = part.len().div_ceil(10);
                    }
                    Err(error) => return Err(database::api_error(&error)),
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_takes_many_short_runs_or_one_long_run() {
        let size = |steps: [u64; 3]| {
            transaction_size(&steps.map(|steps| ExpiredRun {
                id: 0,
                ended_at: 0,
                steps,
            }))
        };
        assert_eq!(size([0, 5, 5]), 3);
        assert_eq!(size([700; 3]), 2);
        assert_eq!(size([1, TRANSACTION_STEPS, 1]), 1);
        assert_eq!(size([TRANSACTION_STEPS; 3]), 1);
    }
}
