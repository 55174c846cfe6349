//! Queries, which run on this node's replica or fail over to another node's.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use orama_proto::sql::{DatabaseId, ReadLevel, ReadOptions, Rows, SqlError, SqlValue};
use orama_proto::{GroupId, NodeId, limits};
use orama_sql::{EngineFault, Query};
use serde::{Deserialize, Serialize};

use super::wire::{self, Request, Response};
use super::{DataError, DataGroups, Replica, attempt_deadline};

/// How long a read may run on the caller's thread.
const INLINE_TIMEOUT: Duration = Duration::from_micros(500);

/// One query of a read.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct SqlQuery {
    pub sql: String,
    /// Positional arguments.
    pub args: Vec<SqlValue>,
}

/// The response to a read: one result for each query, all from the same moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueryResponse {
    /// In the order of the queries.
    pub results: Vec<Result<Rows, SqlError>>,
    /// The replica that ran the queries.
    pub node: NodeId,
    /// For a session's read: a log index that covers every write that the queries may have seen.
    pub bookmark: Option<u64>,
}

/// Cancels a statement when the caller's future is dropped.
pub(super) struct CancelOnDrop(pub(super) Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// A read, on this node or another one.
#[derive(Clone, Copy)]
pub(super) struct ReadRequest<'a> {
    pub(super) database: &'a DatabaseId,
    pub(super) queries: &'a [SqlQuery],
    pub(super) read: ReadOptions,
    /// Whether the queries may read the platform's tables.
    pub(super) own: bool,
}

fn level(level: ReadLevel) -> &'static str {
    match level {
        ReadLevel::None => "none",
        ReadLevel::Weak => "weak",
        ReadLevel::Linearizable | ReadLevel::SessionStart => "linearizable",
        ReadLevel::Session => "session",
    }
}

/// Converts queries for the SQL engine, and returns their row limit too.
pub(super) fn engine_queries(queries: &[SqlQuery], own: bool) -> (Vec<Query>, usize) {
    let convert = |query: &SqlQuery| Query {
        sql: query.sql.clone(),
        args: query.args.clone(),
        own,
    };
    let max_rows = match queries.len() {
        1 => limits::SQL_ROWS_ALONE_MAX,
        _ => limits::SQL_ROWS_MAX,
    };
    (queries.iter().map(convert).collect(), max_rows)
}

fn query_response(response: Response, node: NodeId) -> Option<QueryResponse> {
    let (results, bookmark) = match response {
        Response::Rows(results) => (results, None),
        Response::SessionRows(results, bookmark) => (results, Some(bookmark)),
        _ => return None,
    };
    Some(QueryResponse {
        results,
        node,
        bookmark,
    })
}

impl DataGroups {
    /// Runs queries in one read transaction.
    ///
    /// # Errors
    /// A failure of a query itself is not an error here: it is part of the result.
    pub async fn query(
        &self,
        database: &DatabaseId,
        queries: Vec<SqlQuery>,
        read: ReadOptions,
        deadline: Instant,
    ) -> Result<QueryResponse, DataError> {
        self.query_as(database, queries, read, deadline, false)
            .await
    }

    /// Like [`Self::query`], with access to the platform's tables.
    pub async fn query_own(
        &self,
        database: &DatabaseId,
        queries: Vec<SqlQuery>,
        read: ReadOptions,
        deadline: Instant,
    ) -> Result<QueryResponse, DataError> {
        self.query_as(database, queries, read, deadline, true).await
    }

    async fn query_as(
        &self,
        database: &DatabaseId,
        queries: Vec<SqlQuery>,
        read: ReadOptions,
        deadline: Instant,
        own: bool,
    ) -> Result<QueryResponse, DataError> {
        let until = Instant::now() + Duration::from_secs(limits::SQL_READ_MAX_SECS);
        let result = self
            .read_with_failover(database, queries, read, deadline.min(until), own)
            .await;
        self.0.metrics.read(level(read.level), &result);
        result
    }

    async fn read_with_failover(
        &self,
        database: &DatabaseId,
        queries: Vec<SqlQuery>,
        read: ReadOptions,
        deadline: Instant,
        own: bool,
    ) -> Result<QueryResponse, DataError> {
        let group = self.group_of(database)?;
        let request = |queries| {
            let database = database.clone();
            if own {
                Request::QueryOwn {
                    group,
                    database,
                    queries,
                    read,
                }
            } else {
                Request::Query {
                    group,
                    database,
                    queries,
                    read,
                }
            }
        };
        // Box the large forwarding futures, so that they do not enlarge the future of every local read.
        let fallback = match self.serving_replica(group) {
            None => DataError::Unavailable(group),
            Some(replica) => {
                if let Some(leader) = self.leader_if_lagging(&replica, database, read).await
                    && let Ok(body) = wire::encode(&request(queries.clone()))
                    && let Ok(response) = Box::pin(self.call_node(leader, body, deadline)).await
                    && let Some(response) = query_response(response, leader)
                {
                    return Ok(response);
                }
                let read_request = ReadRequest {
                    database,
                    queries: &queries,
                    read,
                    own,
                };
                let local_read = self.query_here(group, &replica, read_request, deadline);
                match local_read.await {
                    Ok(response) => return Ok(response),
                    Err(error) => error,
                }
            }
        };
        let request = request(queries);
        let forwarded = Box::pin(self.forward_read(group, &request, deadline, fallback));
        let (response, node) = forwarded.await?;
        query_response(response, node).ok_or(DataError::Unavailable(group))
    }

    /// The group's leader, if a read would wait long for this follower to apply the database's entries.
    async fn leader_if_lagging(
        &self,
        replica: &Replica,
        database: &DatabaseId,
        read: ReadOptions,
    ) -> Option<NodeId> {
        if matches!(read.level, ReadLevel::None | ReadLevel::Session) {
            return None;
        }
        let raft = &replica.group;
        let queue = replica.machine.queue_of(database);
        let backlog = raft.backlog_in(queue)?;
        let leader = raft.leader().filter(|leader| *leader != self.0.node)?;
        (!Box::pin(raft.clears_soon(queue, backlog)).await).then_some(leader)
    }

    /// Waits until this replica's copy of a database is as fresh as demanded.
    pub(super) async fn wait_until_fresh(
        &self,
        group: GroupId,
        replica: &Replica,
        database: &DatabaseId,
        read: ReadOptions,
        deadline: Instant,
    ) -> Result<(), DataError> {
        // Leave time for another replica, in case this node cannot reach the leader.
        let until = attempt_deadline(deadline, self.tries());
        let from_read_fault = |fault| DataError::from_read_fault(group, fault);
        let raft = &replica.group;
        let queue = replica.machine.queue_of(database);
        let stale = |why: String| Err(DataError::Stale(why));
        match read.level {
            ReadLevel::Session => {}
            ReadLevel::Linearizable | ReadLevel::SessionStart => raft
                .confirm_in(queue, until)
                .await
                .map_err(from_read_fault)?,
            ReadLevel::Weak => {
                raft.weak_index_in(queue, until)
                    .await
                    .map_err(from_read_fault)?;
            }
            ReadLevel::None => {
                if let Some(freshness) = read.freshness {
                    let Some(ago) = raft.since_leader_contact() else {
                        return stale("it has not heard from its leader since it started".into());
                    };
                    if ago > freshness {
                        let millis = ago.as_millis();
                        return stale(format!("it heard from its leader {millis} ms ago"));
                    }
                    if read.strict
                        && let behind @ 1.. = raft.behind_in(queue)
                    {
                        return stale(format!("it has yet to apply {behind} entries"));
                    }
                }
            }
        }
        if !raft.wait_applied_in(queue, read.at_least, until).await {
            return stale(format!("it has not applied entry {}", read.at_least));
        }
        Ok(())
    }

    /// Runs queries on the local replica. Dropping the future cancels them.
    pub(super) async fn query_here(
        &self,
        group: GroupId,
        replica: &Replica,
        read_request: ReadRequest<'_>,
        deadline: Instant,
    ) -> Result<QueryResponse, DataError> {
        let started = Instant::now();
        let ReadRequest { database, read, .. } = read_request;
        self.wait_until_fresh(group, replica, database, read, deadline)
            .await?;
        let results = match self.query_inline(replica, read_request, deadline) {
            Some(results) => results,
            None => Box::pin(self.query_on_thread(group, replica, read_request, deadline)).await?,
        };
        let metrics = &self.0.metrics;
        for rows in results.iter().flatten() {
            metrics.rows.inc_by(rows.count);
            metrics.bytes.inc_by(rows.json.len() as u64);
        }
        metrics
            .read_seconds
            .observe(started.elapsed().as_secs_f64());
        let bookmark = match read.level {
            ReadLevel::SessionStart | ReadLevel::Session => self.bookmark(replica, database),
            _ => None,
        };
        Ok(QueryResponse {
            results,
            node: self.0.node,
            bookmark,
        })
    }

    /// An upper bound of the entries that a finished read has seen. The read index is too low, because later entries
    /// may have been applied before the queries ran. Without a bookmark, the session's next read is linearizable.
    fn bookmark(&self, replica: &Replica, database: &DatabaseId) -> Option<u64> {
        // On a single node, linearizable reads cost nothing, and do not wait for a running write.
        self.0.mesh.as_ref()?;
        // A batch is visible before the mark moves, so check the queue first. The mark can be ahead of the queue after
        // a restart, a snapshot or a rebuild.
        let queue = replica.machine.queue_of(database);
        let applying = replica.group.applying_up_to(queue).unwrap_or(0);
        let mark = replica.machine.databases()?.find(database)?.mark;
        Some(applying.max(mark.applied))
    }

    /// Runs cheap queries on the calling thread. They need no concurrency slot, because they use no reader thread and
    /// little memory.
    fn query_inline(
        &self,
        replica: &Replica,
        read_request: ReadRequest<'_>,
        deadline: Instant,
    ) -> Option<Vec<Result<Rows, SqlError>>> {
        let databases = replica.machine.databases()?;
        let queries = read_request.queries.iter().map(|q| (&*q.sql, &*q.args));
        let began = Instant::now();
        let deadline = deadline.min(began + INLINE_TIMEOUT);
        let own = read_request.own;
        let results = databases.read_inline(read_request.database, queries, own, deadline)?;
        self.bill(read_request.database, began);
        Some(results.into_iter().map(Ok).collect())
    }

    async fn query_on_thread(
        &self,
        group: GroupId,
        replica: &Replica,
        read_request: ReadRequest<'_>,
        deadline: Instant,
    ) -> Result<Vec<Result<Rows, SqlError>>, DataError> {
        let database = read_request.database;
        let queries = read_request.queries;
        let unavailable = |_| DataError::Unavailable(group);
        let permit = self
            .0
            .limiter
            .acquire(&database.namespace, deadline)
            .await
            .map_err(unavailable)?;
        let closed = || DataError::Unavailable(group);
        let databases = replica.machine.databases().ok_or_else(closed)?;
        let (queries, rows) = engine_queries(queries, read_request.own);
        let cancelled = Arc::new(AtomicBool::new(false));
        let _cancel = CancelOnDrop(Arc::clone(&cancelled));
        let id = database.clone();
        let sql_time = Arc::clone(&self.0.sql_time);
        let work = self.0.threads.run(move || {
            // Hold the permit until SQLite finishes, even if the caller has stopped waiting.
            let _permit = permit;
            let bytes = limits::SQL_RESULT_MAX_BYTES;
            let began = Instant::now();
            let read = databases.read(&id, &queries, rows, bytes, deadline, &cancelled);
            if let Some(listener) = sql_time.get() {
                listener(&id, began.elapsed());
            }
            read
        });
        let no_thread = || EngineFault::Io("no thread was available for the read".into());
        match work.await.unwrap_or_else(|| Err(no_thread())) {
            Ok(Ok(results)) => Ok(results),
            Ok(Err(fenced)) => {
                // This read may be the first to detect the damage.
                replica.machine.queue_repair(database);
                Err(DataError::Fenced(fenced.why))
            }
            Err(fault) => Err(self.read_failed(group, replica, database, fault).await),
        }
    }

    pub(super) async fn read_failed(
        &self,
        group: GroupId,
        replica: &Replica,
        database: &DatabaseId,
        fault: EngineFault,
    ) -> DataError {
        let why = fault.to_string();
        if matches!(fault, EngineFault::Damaged(_)) {
            tracing::error!(%group, %database, why, "a database is damaged; rebuilding it");
            let machine = Arc::clone(&replica.machine);
            let id = database.clone();
            let text = why.clone();
            let fenced = tokio::task::spawn_blocking(move || machine.fence(&id, &text)).await;
            if let Ok(Err(error)) = fenced {
                tracing::error!(%group, %database, %error, "a damaged database cannot be fenced");
            }
            return DataError::Fenced(why);
        }
        tracing::warn!(%group, %database, why, "a database cannot be read");
        DataError::Stopped { group, why }
    }
}
