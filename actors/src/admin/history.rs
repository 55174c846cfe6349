//! Point-in-time recovery of a namespace's database.

use std::time::{Duration, Instant};

use orama_cluster::{DataError, Export, HistoryError, SqlQuery, target_table};
use orama_proto::api::database::{HistoryResponse, ListedChange};
use orama_proto::sql::{DatabaseId, Rows, SqlError};
use orama_proto::{ApiError, Namespace, Timestamp};

use super::Admin;
use crate::database::{api_error, check_query, read_failed, write_failed};
use crate::errors::internal;

const LIST_TIMEOUT: Duration = Duration::from_secs(30);
/// Covers copying a database of 1 GiB and replaying the writes after that copy.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(600);
/// A history that lacks less than this gets no warning.
const SHORTFALL_MIN: Duration = Duration::from_secs(600);

impl Admin {
    /// How far back the database can be restored, and its notable changes.
    pub async fn database_history(
        &self,
        namespace: &Namespace,
    ) -> Result<HistoryResponse, ApiError> {
        let deadline = Instant::now() + LIST_TIMEOUT;
        let database = self.existing_database(namespace, deadline).await?;
        let histories = self.cluster.data().histories();
        let history = histories.describe(&database, deadline).await;
        let now = Timestamp::now();
        let history = history.map_err(|error| history_error(error, now, read_failed))?;
        let age = |at: Timestamp| Duration::from_micros(now.0.saturating_sub(at.0));
        let configured = self.cluster.history_options().max_age;
        let expected = configured.min(age(database.created_at));
        let kept = history.since.map(age);
        let warning = kept.and_then(|kept| short_history_warning(kept, expected));
        let changes = history.changes.into_iter().map(|change| ListedChange {
            table: target_table(&change.statement),
            change,
        });
        Ok(HistoryResponse {
            since: history.since,
            bytes: history.bytes,
            changes: changes.collect(),
            warning,
        })
    }

    /// Runs a query on the database as of `at`. The inner error is the statement's.
    pub async fn query_at(
        &self,
        namespace: &Namespace,
        at: Timestamp,
        query: SqlQuery,
    ) -> Result<Result<Rows, SqlError>, ApiError> {
        check_query(&query).map_err(|error| api_error(&error))?;
        let deadline = self.sql.deadline_by_size(REPLAY_TIMEOUT);
        let database = self.existing_database(namespace, deadline).await?;
        let histories = self.cluster.data().histories();
        let mut response = histories
            .query_at(&database, at, vec![query], deadline)
            .await
            .map_err(|error| history_error(error, at, read_failed))?;
        response.results.pop().ok_or_else(internal)
    }

    /// The database as of `at`, as an SQLite file.
    pub async fn export_at(
        &self,
        namespace: &Namespace,
        at: Timestamp,
    ) -> Result<Export, ApiError> {
        let deadline = self.sql.deadline_by_size(REPLAY_TIMEOUT);
        let database = self.existing_database(namespace, deadline).await?;
        let histories = self.cluster.data().histories();
        let export = histories.export_at(&database, at, deadline).await;
        export.map_err(|error| history_error(error, at, read_failed))
    }

    /// Restores `tables`, or the whole database if the list is empty. Restoring to the returned time undoes this
    /// restore.
    pub async fn restore_at(
        &self,
        namespace: &Namespace,
        at: Timestamp,
        tables: Vec<String>,
    ) -> Result<Timestamp, ApiError> {
        let deadline = self.sql.deadline_by_size(REPLAY_TIMEOUT);
        let database = self.existing_database(namespace, deadline).await?;
        let histories = self.cluster.data().histories();
        let limits = self.sql.limits_of(namespace);
        let restored = histories.restore(&database, at, tables, limits, deadline);
        match restored.await {
            Ok(restored) => Ok(restored.undo_at),
            Err(error) => Err(history_error(error, at, write_failed)),
        }
    }

    pub(super) async fn existing_database(
        &self,
        namespace: &Namespace,
        deadline: Instant,
    ) -> Result<DatabaseId, ApiError> {
        let database = self.sql.database(namespace, deadline).await;
        database.map_err(|error| api_error(&error))
    }
}

fn short_history_warning(kept: Duration, expected: Duration) -> Option<String> {
    let is_short = kept < expected / 2 && expected - kept >= SHORTFALL_MIN;
    is_short.then(|| {
        format!(
            "the history covers only {} of the last {} minutes. Unless a scrub or new replicas have restarted it, it \
             has reached its size limit, which writes of Durable Objects, KV, R2 and queues count toward. The \
             operator can raise --database-history-max-bytes.",
            kept.as_secs() / 60,
            expected.as_secs() / 60
        )
    })
}

fn history_error(
    error: HistoryError,
    at: Timestamp,
    explain: fn(DataError) -> SqlError,
) -> ApiError {
    match error {
        HistoryError::Future => ApiError::validation(format!(
            "{at} is in the future; the cluster's time is {}",
            Timestamp::now()
        )),
        HistoryError::Ambiguous => ApiError::validation(format!("{at} is ambiguous: {error}")),
        HistoryError::Before(Some(since)) => ApiError::validation(format!(
            "{at} is before the database's history, which reaches back to {since}"
        )),
        HistoryError::Before(None) => ApiError::validation(
            "the database has no history: the operator has turned point-in-time recovery off",
        ),
        HistoryError::Rejected(error) => api_error(&error),
        HistoryError::Data(error) => api_error(&explain(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_much_shorter_history_gets_a_warning() {
        let minutes = |count: u64| Duration::from_secs(60 * count);
        let warning = |kept, expected| short_history_warning(minutes(kept), minutes(expected));
        for (kept, expected) in [(1440, 1440), (800, 1440), (0, 5), (9, 0)] {
            assert_eq!(warning(kept, expected), None);
        }
        assert!(warning(30, 1440).unwrap().contains("30 of the last 1440"));
    }
}
