//! Results of asynchronous invocations: their quotas, expiry and deletion.
//!
//! Results are guaranteed to be kept for a day, so a full quota rejects new invocations instead of evicting results.

use orama_proto::limits::{ANONYMOUS_CALLS_SHARE, ASYNC_CALL_KEPT_HOURS, ASYNC_CALL_MAX_BYTES};
use orama_proto::sql::{DatabaseId, SqlError, SqlOp, SqlValue};
use orama_proto::{ApiError, ErrorCode, FunctionName, Namespace, Timestamp};
use serde::Deserialize;
use serde_json::json;

use super::{AsyncCall, AsyncInvocations};
use crate::database;
use crate::database::tables::{IntoSqlValue, params, platform_op};
use crate::events::queue::event::{CURRENT_VERSION, Event};
use crate::events::queue::guard::{Guard, Transaction, WriteError};
use crate::invoke::InvokeOutput;

/// The maximum bytes of outputs that one transaction deletes. A single output may be larger.
const BATCH_MAX_BYTES: u64 = 4 << 20;
const FULL_RETRY_SECS: f64 = 60.0;

const RECORD_WITHIN_QUOTA: &str = "INSERT INTO _orama_calls (id, function, version, status, at) \
    SELECT ?1, CASE WHEN bytes < ?6 THEN ?2 END, ?3, 'pending', ?4 FROM _orama_call_usage WHERE anonymous = ?5";
const RECORD_IF_SPARE: &str = "INSERT INTO _orama_calls (id, function, version, status, at) \
    SELECT ?1, ?2, ?3, 'pending', ?4 FROM _orama_call_usage WHERE anonymous = ?5 AND bytes < ?6";
const MARK_ANONYMOUS: &str = "INSERT INTO _orama_anonymous_calls (id) VALUES (?1)";
const DROP_OUTPUT: &str = "UPDATE _orama_calls SET output = NULL, \
    error = 'the output is not kept: results of asynchronous invocations exceed their quota' \
    WHERE id = ?1 AND output IS NOT NULL AND (SELECT bytes > CASE anonymous WHEN 1 THEN ?2 ELSE ?3 END \
    FROM _orama_call_usage WHERE anonymous = EXISTS (SELECT 1 FROM _orama_anonymous_calls WHERE id = ?1))";
const DELETE: &str = "DELETE FROM _orama_calls WHERE id IN (SELECT value FROM json_each(?1))";

/// A page of the results that match a condition on `?1`, from the time `?2` on.
macro_rules! results_where {
    ($condition:literal) => {
        concat!(
            "SELECT id, at, ifnull(length(output), 0) AS size FROM _orama_calls WHERE ",
            $condition,
            " AND at >= ?2 ORDER BY at LIMIT 1000"
        )
    };
}

/// Results of invocations before this time have expired.
pub(super) fn expiry_cutoff(now: Timestamp) -> Timestamp {
    let retention_micros = ASYNC_CALL_KEPT_HOURS * 3_600 * 1_000_000;
    Timestamp(now.0.saturating_sub(retention_micros))
}

impl AsyncInvocations {
    /// The quotas of anonymous callers and of all others, in bytes.
    fn result_quotas(&self, namespace: &Namespace) -> (u64, u64) {
        let anonymous_quota = self.queue.sql.max_bytes_of(namespace) / ANONYMOUS_CALLS_SHARE;
        (anonymous_quota, self.queue.results_max_bytes(namespace))
    }

    /// Adds the statements that record a new invocation as pending.
    pub(super) fn record_pending(
        &self,
        call: &AsyncCall<'_>,
        now: Timestamp,
        transaction: &mut Transaction,
    ) {
        let version = call.version.unwrap_or(CURRENT_VERSION);
        let record = |sql, is_anonymous: bool, quota: u64| {
            let args = params![&call.id, call.function, version, now, is_anonymous, quota];
            platform_op(sql, args)
        };
        let (anonymous_quota, authenticated_quota) = self.result_quotas(call.namespace);
        if call.lineage.call_depth > 0 {
            // Calls from functions are never rejected by this quota. Their results are stored only while less than half
            // of it is used, which leaves room for clients.
            transaction.push(record(RECORD_IF_SPARE, false, authenticated_quota / 2));
        } else if call.is_anonymous() {
            transaction.push(platform_op(MARK_ANONYMOUS, params![&call.id]));
            let record = record(RECORD_WITHIN_QUOTA, true, anonymous_quota);
            transaction.push_guard(Guard::ResultQuota, record);
        } else {
            let record = record(RECORD_WITHIN_QUOTA, false, authenticated_quota);
            transaction.push_guard(Guard::ResultQuota, record);
        }
    }

    /// The statement that drops a just-recorded output if usage exceeds twice the quota. A burst can exceed the quota,
    /// because output sizes are unknown when invocations are accepted.
    pub(crate) fn limit_output(&self, namespace: &Namespace, event: &Event) -> SqlOp {
        let (anonymous_quota, authenticated_quota) = self.result_quotas(namespace);
        // Allow for the input, which still counts against the anonymous quota but is about to be deleted.
        let anonymous_quota = 2 * anonymous_quota + event.input.len() as u64;
        let args = params![&event.event, anonymous_quota, 2 * authenticated_quota];
        platform_op(DROP_OUTPUT, args)
    }

    /// The error for the client when an invocation could not be queued.
    pub(super) fn enqueue_error(&self, call: &AsyncCall<'_>, error: &WriteError) -> ApiError {
        if error.guard != Some(Guard::ResultQuota) {
            return self.queue.rejected(error);
        }
        self.metrics.over_quota.inc();
        let kind = if call.is_anonymous() {
            "anonymous asynchronous"
        } else {
            "asynchronous"
        };
        let message = format!(
            "{kind} invocations have used up their storage quota in this namespace; results expire after \
             {ASYNC_CALL_KEPT_HOURS} hours, and the owner can delete them earlier"
        );
        ApiError::new(ErrorCode::RateLimited, message).after(FULL_RETRY_SECS)
    }

    /// Deletes expired results. A failure is only logged, because the next sweep tries again.
    pub(crate) async fn delete_expired(&self, database: &DatabaseId) {
        let cutoff = expiry_cutoff(Timestamp::settled()).into_sql_value();
        let deleted = self.delete_in_batches(database, results_where!("at < ?1"), cutoff);
        if let Err(error) = deleted.await {
            tracing::debug!(namespace = %database.namespace, error = error.message, "expired results were not deleted");
        }
    }

    /// Deletes the results that a `results_where!` query selects, even in a full database. Returns their count.
    async fn delete_in_batches(
        &self,
        database: &DatabaseId,
        query: &'static str,
        filter_value: SqlValue,
    ) -> Result<u64, SqlError> {
        #[derive(Deserialize)]
        struct Row {
            id: String,
            at: u64,
            size: u64,
        }
        let mut deleted = 0;
        let mut from = 0;
        let until = Timestamp::now().0;
        // Stop at the start time, so that newly arriving results cannot keep the loop running.
        while from <= until {
            let args = params![filter_value.clone(), from];
            let rows: Vec<Row> = self.queue.rows(&database.namespace, query, args).await?;
            let mut ids = Vec::new();
            let mut bytes = 0;
            for row in rows {
                if bytes >= BATCH_MAX_BYTES {
                    break;
                }
                bytes += row.size;
                from = row.at;
                ids.push(row.id);
            }
            if ids.is_empty() {
                break;
            }
            let ops = vec![platform_op(DELETE, params![json!(ids)])];
            self.queue.commit_in(database, ops).await?;
            deleted += ids.len() as u64;
        }
        Ok(deleted)
    }

    /// Deletes the result of one invocation. A pending invocation still runs.
    ///
    /// # Errors
    /// `NOT_FOUND`.
    pub async fn delete_result(&self, namespace: &Namespace, id: &str) -> Result<u64, ApiError> {
        self.state(namespace, id).await?;
        self.delete_matching(namespace, results_where!("id = ?1"), id)
            .await
    }

    /// Deletes all results of a function, even of a deleted one. Returns their count.
    pub async fn delete_results(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
    ) -> Result<u64, ApiError> {
        let query = results_where!("function = ?1");
        self.delete_matching(namespace, query, function.as_str())
            .await
    }

    async fn delete_matching(
        &self,
        namespace: &Namespace,
        query: &'static str,
        filter_value: &str,
    ) -> Result<u64, ApiError> {
        let Some(database) = self.queue.database_of(namespace) else {
            return Ok(0);
        };
        let deleted = self.delete_in_batches(&database, query, filter_value.into_sql_value());
        deleted.await.map_err(|error| database::api_error(&error))
    }
}

/// The statement that stores the final result of an invocation.
pub(crate) fn record_result(
    event: &Event,
    result: Option<&Result<InvokeOutput, ApiError>>,
    status: &str,
    error: Option<String>,
    now: Timestamp,
) -> SqlOp {
    let (duration, output, error) = match result {
        Some(Ok(completed)) if completed.output.len() > ASYNC_CALL_MAX_BYTES => {
            let error = format!(
                "the output is not kept: it has {} bytes, the limit is {ASYNC_CALL_MAX_BYTES}",
                completed.output.len()
            );
            (Some(completed.duration_ms), None, Some(error))
        }
        Some(Ok(completed)) => (Some(completed.duration_ms), Some(&completed.output), None),
        _ => (None, None, error),
    };
    platform_op(
        "UPDATE _orama_calls SET status = ?2, ended_at = ?3, duration_ms = ?4, output = ?5, error = ?6 WHERE id = ?1",
        params![&event.event, status, now, duration, output, error],
    )
}

/// Removes the output of a call, so that its result can still be recorded in a full database.
pub(crate) fn drop_output(op: &mut SqlOp) {
    if let [.., output @ SqlValue::Blob(_), error] = &mut op.args[..] {
        *output = SqlValue::Null;
        *error = "the output is not kept: the database of the namespace is full".into_sql_value();
    }
}
