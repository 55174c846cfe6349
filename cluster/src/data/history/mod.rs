//! Reads a database's history and its past states. Replicas record their histories independently, so a request tries
//! them in turn until one reaches back far enough.

pub(super) mod past;
pub(super) mod restore;

use std::time::{Duration, Instant};

use orama_proto::limits::CLOCK_SKEW_MAX_MS;
use orama_proto::sql::{DatabaseId, ReadOptions, SqlError, SqlLimits};
use orama_proto::sql_history::DatabaseHistory;
use orama_proto::{GroupId, NodeId, Timestamp};
use orama_sql::Databases;

use super::wire::{self, PointInTimeOperation, Request, Response};
use super::{DataError, DataGroups, Export, QueryResponse, Replica, SqlQuery};

/// How long a replica may take to catch up before another one is used.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

/// The past of a database cannot be read or restored.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    #[error("the time is in the future")]
    Future,
    #[error(
        "a clock was wrong around that time, so the history cannot tell what the database held then. Choose an \
         earlier or a later time, or the exact time of a change that `orama db history` lists"
    )]
    Ambiguous,
    /// No reachable replica has a history that old. Carries the earliest available time, if any.
    #[error("the history does not reach back to that time")]
    Before(Option<Timestamp>),
    /// The restore is not possible as requested; nothing changed.
    #[error(transparent)]
    Rejected(SqlError),
    /// After `Unknown` a restore may have been applied. After any other error it was not.
    #[error(transparent)]
    Data(#[from] DataError),
}

/// A restore that is durable on a quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Restored {
    /// Restoring to this time undoes it.
    pub undo_at: Timestamp,
}

/// Point-in-time reads and restores of databases, on any replica.
#[derive(Clone, Copy)]
pub struct Histories<'a> {
    groups: &'a DataGroups,
}

impl DataGroups {
    /// The point-in-time histories of the databases.
    pub fn histories(&self) -> Histories<'_> {
        Histories { groups: self }
    }
}

impl Histories<'_> {
    /// The history of the replica that reaches back furthest.
    pub async fn describe(
        self,
        database: &DatabaseId,
        deadline: Instant,
    ) -> Result<DatabaseHistory, HistoryError> {
        let group = self.groups.group_of(database)?;
        let request = Request::History {
            group,
            database: database.clone(),
        };
        let wait = deadline.saturating_duration_since(Instant::now());
        let (local_response, others) = tokio::join!(
            self.history_here(group, database, deadline),
            self.groups
                .call_replicas(group, &request, wait.min(CATCH_UP_TIMEOUT)),
        );
        let responses = local_response.into_iter().chain(others);
        let histories = responses.filter_map(|response| match response {
            Response::History(history) => Some(history),
            _ => None,
        });
        let longest = histories.min_by_key(|history| (history.since.is_none(), history.since));
        longest.ok_or(HistoryError::Data(DataError::Unavailable(group)))
    }

    /// Like [`DataGroups::export`], as of the time `at`.
    pub async fn export_at(
        self,
        database: &DatabaseId,
        at: Timestamp,
        deadline: Instant,
    ) -> Result<Export, HistoryError> {
        let group = self.groups.group_of(database)?;
        let purpose = PointInTimeOperation::Export;
        match self.past(database, at, purpose, deadline).await? {
            (Response::Copied(copy), node) => Ok(self
                .groups
                .export_transfer(group, node, copy.token, copy.bytes)),
            _ => Err(DataError::Unavailable(group).into()),
        }
    }

    /// Like [`DataGroups::query`], as of the time `at`.
    pub async fn query_at(
        self,
        database: &DatabaseId,
        at: Timestamp,
        queries: Vec<SqlQuery>,
        deadline: Instant,
    ) -> Result<QueryResponse, HistoryError> {
        let purpose = PointInTimeOperation::Query(queries);
        match self.past(database, at, purpose, deadline).await? {
            (Response::Rows(results), node) => Ok(QueryResponse {
                results,
                node,
                bookmark: None,
            }),
            _ => Err(DataError::Unavailable(self.groups.group_of(database)?).into()),
        }
    }

    /// Atomically returns `tables`, or the whole database if there are none, to their state at the time `at`. The
    /// platform's tables stay current.
    pub async fn restore(
        self,
        database: &DatabaseId,
        at: Timestamp,
        tables: Vec<String>,
        limits: SqlLimits,
        deadline: Instant,
    ) -> Result<Restored, HistoryError> {
        let purpose = PointInTimeOperation::Restore { tables, limits };
        match self.past(database, at, purpose, deadline).await? {
            (Response::Restored(undo_at), _) => Ok(Restored { undo_at }),
            _ => Err(DataError::Unknown(self.groups.group_of(database)?).into()),
        }
    }

    /// Tries each replica, starting with this node, until one can build the past copy and serve the request.
    async fn past(
        self,
        database: &DatabaseId,
        at: Timestamp,
        purpose: PointInTimeOperation,
        deadline: Instant,
    ) -> Result<(Response, NodeId), HistoryError> {
        // A time far ahead may name a change or a restore that a wrong clock has dated.
        let mut refusal = match at.0.saturating_sub(Timestamp::now().0).div_ceil(1_000) {
            0 => None,
            1..=CLOCK_SKEW_MAX_MS => return Err(HistoryError::Future),
            _ => Some(HistoryError::Future),
        };
        let group = self.groups.group_of(database)?;
        let local_node = self.groups.0.node;
        let is_restore = matches!(purpose, PointInTimeOperation::Restore { .. });
        let request = Request::Past {
            group,
            database: database.clone(),
            at,
            purpose: purpose.clone(),
        };
        let body = wire::encode(&request).map_err(|why| DataError::Stopped { group, why })?;
        let local = self.groups.replica(group).map(|_| local_node);
        let mut last_error = None;
        let mut earliest_times = Vec::new();
        let peers = self.groups.peers_with_replica(group);
        for node in local.into_iter().chain(peers) {
            if Instant::now() >= deadline {
                break;
            }
            let response = if node == local_node {
                self.past_here(group, database, at, &purpose, local_node, deadline)
                    .await
            } else {
                match self.groups.call_node(node, body.clone(), deadline).await {
                    Ok(Response::Unknown) => Err(DataError::Unknown(group)),
                    Ok(Response::Full) => Err(DataError::Full(group)),
                    Ok(Response::Busy(retry_after)) => Err(DataError::Busy(retry_after)),
                    Ok(Response::Stale(why)) => Err(DataError::Stale(why)),
                    Ok(Response::Fenced(why)) => Err(DataError::Fenced(why)),
                    Ok(response) => Ok(response),
                    Err(error) if is_restore && error.maybe_handled() => {
                        Err(DataError::Unknown(group))
                    }
                    Err(_) => Err(DataError::Unavailable(group)),
                }
            };
            match response {
                Ok(Response::Before(since)) => earliest_times.push(since),
                // Another replica may have noticed the wrong clock in time.
                Ok(Response::AmbiguousTime) => refusal = Some(HistoryError::Ambiguous),
                Ok(Response::FutureTime) => refusal = refusal.or(Some(HistoryError::Future)),
                Ok(Response::Rejected(error)) => return Err(HistoryError::Rejected(error)),
                Ok(response) => return Ok((response, node)),
                // Do not try another replica. After `Unknown` the restore may have been applied, and repeating it would
                // return the wrong `undo_at`.
                Err(error @ (DataError::Unknown(_) | DataError::Busy(_))) => {
                    return Err(error.into());
                }
                Err(error) => last_error = Some(error),
            }
        }
        // Report a failure rather than `Before`, because the failed replica may have a long enough history.
        Err(match (refusal, last_error) {
            (Some(refusal), _) => refusal,
            (None, Some(error)) => error.into(),
            (None, None) if earliest_times.is_empty() => DataError::Unavailable(group).into(),
            (None, None) => HistoryError::Before(earliest_times.into_iter().flatten().min()),
        })
    }

    /// Waits until the local replica has applied all acknowledged writes to the database. Fails if it is fenced.
    pub(super) async fn wait_until_caught_up(
        self,
        group: GroupId,
        database: &DatabaseId,
        deadline: Instant,
    ) -> Result<Replica, DataError> {
        let replica = self.groups.require_replica(group)?;
        let until = deadline.min(Instant::now() + CATCH_UP_TIMEOUT);
        self.groups
            .wait_until_fresh(group, &replica, database, ReadOptions::default(), until)
            .await?;
        let databases = replica.machine.databases();
        if databases.is_some_and(|databases| databases.is_fenced(database)) {
            Err(DataError::Fenced("its history is incomplete here".into()))
        } else {
            Ok(replica)
        }
    }

    pub(super) async fn history_here(
        self,
        group: GroupId,
        database: &DatabaseId,
        deadline: Instant,
    ) -> Result<Response, DataError> {
        let replica = self.wait_until_caught_up(group, database, deadline).await?;
        let id = database.clone();
        let describe = move |databases: &Databases| databases.histories().describe(&id);
        let history = self.run_blocking(&replica, database, describe).await?;
        Ok(Response::History(history))
    }
}
