//! The size limits of queues, timers and results, and the errors for exceeding them.

use orama_proto::function::FunctionStatus;
use orama_proto::limits::{
    DURABLE_SHARE, EVENTS_SHARE, EVENTS_SHARE_MIN_BYTES, EVENTS_WAITING_MAX,
};
use orama_proto::sql::SqlOp;
use orama_proto::{ApiError, ErrorCode, FunctionName, Namespace, platform_sql};
use serde::Deserialize;
use serde_json::json;

use super::Queue;
use super::guard::{Guard, WriteError};
use crate::database;
use crate::database::tables::{params, platform_op};

const FULL: &str = "too many events wait for a function that this message triggers";
/// Seconds after which a publisher should try again when the queue is full.
const FULL_RETRY_SECS: f64 = 5.0;
const OVER_QUOTA: &str = "delayed invocations, invocation ids and workflow runs have used up their quota, a quarter \
    of the database's size limit; cancel or delete some, or lower `run_retention` in function.yaml";
const OVER_QUOTA_RETRY_SECS: f64 = 60.0;

/// The statement that fails if delayed invocations, ids and runs use more than `quota` bytes.
pub(crate) fn check_durable_bytes(quota: u64) -> SqlOp {
    let sql = concat!(platform_sql!(QUOTA_GUARD), " WHERE bytes > ?1");
    platform_op(sql, params![quota])
}

/// How much of its limit a function's queue uses, where 1 is all.
pub(crate) fn queue_usage(waiting: u64, bytes: u64, max_bytes: u64) -> f64 {
    (waiting as f64 / EVENTS_WAITING_MAX as f64).max(bytes as f64 / max_bytes as f64)
}

impl Queue {
    /// The size limit of a function's queued events. Its dead letters have a separate limit of the same size.
    pub(crate) fn max_bytes(&self, namespace: &Namespace) -> u64 {
        let limit = self.sql.max_bytes_of(namespace);
        if limit < self.sql.max_bytes() {
            limit / EVENTS_SHARE
        } else {
            (limit / EVENTS_SHARE).max(EVENTS_SHARE_MIN_BYTES)
        }
    }

    /// The size limit of the results of a namespace's asynchronous invocations.
    pub(crate) fn results_max_bytes(&self, namespace: &Namespace) -> u64 {
        self.sql.max_bytes_of(namespace) / EVENTS_SHARE
    }

    /// The size limit of a namespace's delayed invocations, invocation ids and runs.
    pub(crate) fn durable_max_bytes(&self, namespace: &Namespace) -> u64 {
        self.sql.max_bytes_of(namespace) / DURABLE_SHARE
    }

    /// Whether a function is disabled and its events wait.
    pub(crate) fn is_paused(&self, namespace: &Namespace, function: &FunctionName) -> bool {
        let latest = self.meta.function(namespace, function, None);
        latest.is_some_and(|version| version.status == FunctionStatus::Paused)
            && self.meta.resolve(namespace, function, None).is_none()
    }

    /// The error for the client when events could not be queued.
    pub(crate) fn rejected(&self, failure: &WriteError) -> ApiError {
        match failure.guard {
            Some(Guard::QueueCapacity) => {
                self.metrics.rejected.inc();
                ApiError::new(ErrorCode::RateLimited, FULL).after(FULL_RETRY_SECS)
            }
            Some(Guard::DurableQuota) => {
                self.metrics.durable_over_quota.inc();
                ApiError::new(ErrorCode::RateLimited, OVER_QUOTA).after(OVER_QUOTA_RETRY_SECS)
            }
            _ => database::api_error(&failure.error),
        }
    }

    /// Names the one of these functions whose queue is fullest, and the ways out.
    pub(crate) async fn full_message(
        &self,
        namespace: &Namespace,
        functions: &[FunctionName],
    ) -> String {
        #[derive(Deserialize)]
        struct Row {
            function: FunctionName,
        }
        let sql = "SELECT function FROM _orama_event_counts WHERE function IN (SELECT value FROM json_each(?1)) \
            ORDER BY max(1.0 * waiting / ?2, 1.0 * waiting_bytes / ?3) DESC LIMIT 1";
        let args = params![
            json!(functions),
            EVENTS_WAITING_MAX,
            self.max_bytes(namespace)
        ];
        // The message is rejected in any case, so a failed lookup only makes the error less exact.
        let rows: Vec<Row> = self
            .api_rows(namespace, sql, args)
            .await
            .unwrap_or_default();
        rows.first().map_or(FULL.to_owned(), |Row { function }| {
            format!(
                "too many events wait for the function {function}: enable or repair it, or discard its events with \
                 `orama function disable {function} --discard`"
            )
        })
    }
}
