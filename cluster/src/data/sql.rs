//! SQL over a data group: a transaction is proposed wherever its leader is, a
//! query runs on this node's replica or on another node's.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use orama_proto::sql::{
    DatabaseId, ReadLevel, ReadOptions, Rows, SqlError, SqlOutcome, SqlTransaction, SqlValue,
    StatementUse,
};
use orama_proto::{GroupId, Namespace, NodeId, limits};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::command::{Command, Reply};
use super::wire::{self, Request, Response};
use super::{DataError, DataGroups, Replica, share_of};
use orama_raft::ENTRY_MAX_BYTES;
use orama_sql::{EngineFault, Query};

/// How long a read may run on the caller's thread.
const INLINE_TIMEOUT: Duration = Duration::from_micros(500);

/// One query of a read.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct SqlQuery {
    pub sql: String,
    /// Positional arguments.
    pub args: Vec<SqlValue>,
}

/// A transaction that is durable on a majority. Its outcome is the same on every replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Written {
    /// The index of its entry. Passed as [`ReadOptions::at_least`], it makes reads of level `none`
    /// see the transaction.
    pub index: u64,
    /// Committed or rolled back.
    pub outcome: SqlOutcome,
}

/// The response to a read: one result for each query, all from the same moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueryResponse {
    /// In the order of the queries.
    pub results: Vec<Result<Rows, SqlError>>,
    /// The replica that answered.
    pub node: NodeId,
}

/// A database on one replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseStatus {
    pub database: DatabaseId,
    pub node: NodeId,
    /// Index of the last entry applied to it.
    pub applied: u64,
    /// Hash of all effects up to there, in hexadecimal digits.
    pub hash: String,
    /// Bytes of its files.
    pub bytes: u64,
    /// Why it is fenced, if it is.
    pub fenced: Option<String>,
}

pub(super) fn too_large() -> DataError {
    DataError::Limit {
        what: "bytes of a log entry",
        limit: ENTRY_MAX_BYTES,
    }
}

/// Cancels a statement when its caller is gone.
struct CancelOnDrop(Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// A read, on this node or another one.
#[derive(Clone, Copy)]
pub(super) struct Reading<'a> {
    pub(super) database: &'a DatabaseId,
    pub(super) queries: &'a [SqlQuery],
    pub(super) read: ReadOptions,
    /// Whether the platform asks, which may read its own tables.
    pub(super) own: bool,
}

fn level(level: ReadLevel) -> &'static str {
    match level {
        ReadLevel::None => "none",
        ReadLevel::Weak => "weak",
        ReadLevel::Linearizable => "linearizable",
    }
}

/// The group of a namespace's databases among this many.
pub(crate) fn group_of(namespace: &Namespace, data_groups: u32) -> GroupId {
    let at = xxh3_64(namespace.as_str().as_bytes()) % u64::from(data_groups.max(1));
    GroupId(1 + u32::try_from(at).unwrap_or(0))
}

impl DataGroups {
    /// The group of a namespace's databases: the same for life, because the number of groups is.
    pub fn group_of(&self, namespace: &Namespace) -> GroupId {
        group_of(namespace, self.0.meta.topology().data_groups)
    }

    /// Makes a transaction; when this answers it is past fdatasync on a majority.
    ///
    /// # Errors
    /// After `Unknown` the write may have been applied. After any other error it was not.
    pub async fn execute(
        &self,
        transaction: SqlTransaction,
        deadline: Instant,
    ) -> Result<Written, DataError> {
        let begun = Instant::now();
        let deadline = deadline.min(begun + transaction.limits.time());
        let result = self.write(transaction, deadline).await;
        let committed = |w: &Written| matches!(w.outcome, SqlOutcome::Committed(_));
        let metrics = &self.0.metrics;
        metrics.transaction(&result, result.as_ref().is_ok_and(committed));
        if result.is_ok() {
            metrics.write_seconds.observe(begun.elapsed().as_secs_f64());
        }
        result
    }

    async fn write(
        &self,
        transaction: SqlTransaction,
        deadline: Instant,
    ) -> Result<Written, DataError> {
        let namespace = &transaction.database.namespace;
        let group = self.group_of(namespace);
        let Some(_under_way) = self.0.writes.enter(namespace) else {
            return Err(DataError::Unavailable(group));
        };
        let fallback = match self.execute_here(group, &transaction, deadline).await {
            // Nothing was done: perhaps another replica reaches the leader, or goes on where this one stopped.
            Some(Err(
                error
                @ (DataError::Unavailable(_) | DataError::Stopped { .. } | DataError::Full(_)),
            )) if Instant::now() < deadline => error,
            Some(done) => return done,
            None => DataError::Unavailable(group),
        };
        let request = Request::Execute { group, transaction };
        match self.ask_write(group, &request, deadline, fallback).await? {
            Response::Written { index, outcome } => Ok(Written { index, outcome }),
            _ => Err(DataError::Unknown(group)),
        }
    }

    /// Through this node's replica; `None` without one.
    pub(super) async fn execute_here(
        &self,
        group: GroupId,
        transaction: &SqlTransaction,
        deadline: Instant,
    ) -> Option<Result<Written, DataError>> {
        // One that is too large for an entry is so everywhere.
        let bytes = match Command::encode_transaction(transaction) {
            Ok(bytes) if bytes.len() <= ENTRY_MAX_BYTES => bytes,
            _ => return Some(Err(too_large())),
        };
        let replica = self.replica(group)?;
        // The leader's copy decides what is answered: without it nobody would learn the outcome.
        if replica.keeper.is_fenced(&transaction.database)
            && replica.group.view().leader == Some(self.0.node)
        {
            let why = "failing over to another replica".into();
            return Some(Err(DataError::Fenced(why)));
        }
        let proposed = self.propose(group, &replica, bytes, deadline).await;
        Some(proposed.and_then(|(index, reply)| match reply {
            Reply::Outcome(outcome) => Ok(Written { index, outcome }),
            _ => Err(DataError::Unknown(group)),
        }))
    }

    pub(super) async fn propose(
        &self,
        group: GroupId,
        replica: &Replica,
        command: Vec<u8>,
        deadline: Instant,
    ) -> Result<(u64, Reply), DataError> {
        let proposal = replica.group.propose_until(command, deadline);
        let proposal = tokio::time::timeout_at(deadline.into(), proposal);
        let committed = proposal
            .await
            .map_err(|_| DataError::Unknown(group))?
            .map_err(|fault| DataError::of_proposal(group, fault))?;
        match Reply::decode(&committed.reply) {
            Ok(reply) => Ok((committed.index, reply)),
            Err(error) => {
                tracing::warn!(%group, error, "cannot decode the leader's reply");
                Err(DataError::Unknown(group))
            }
        }
    }

    /// Runs queries on one moment of a database.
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

    /// The same for the platform itself, which may read its own tables.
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
        let result = self.read_somewhere(database, queries, read, deadline.min(until), own);
        let result = result.await;
        self.0.metrics.read(level(read.level), &result);
        result
    }

    /// Calls the listener for each database in which the platform's own tables changed on this
    /// node. It must not block. Only the first listener is registered.
    pub fn on_own_write(&self, listener: impl Fn(&DatabaseId) + Send + Sync + 'static) {
        let _ = self.0.own_writes.set(Box::new(listener));
    }

    /// Calls the listener with the time for which SQLite ran a tenant's statements on this node: queries on the
    /// replica that runs them, transactions on the leader. It must not block. Only the first listener is registered.
    pub fn on_sql_time(&self, listener: impl Fn(&DatabaseId, Duration) + Send + Sync + 'static) {
        let _ = self.0.sql_time.set(Box::new(listener));
    }

    /// The data groups that this node leads now, as far as it knows.
    pub fn led(&self) -> Vec<GroupId> {
        let here: Vec<GroupId> = self.0.keepers.read().keys().copied().collect();
        let leads = |group: &GroupId| {
            let replica = self.replica(*group);
            replica.is_some_and(|r| r.group.view().leader == Some(self.0.node))
        };
        here.into_iter().filter(leads).collect()
    }

    async fn read_somewhere(
        &self,
        database: &DatabaseId,
        queries: Vec<SqlQuery>,
        read: ReadOptions,
        deadline: Instant,
        own: bool,
    ) -> Result<QueryResponse, DataError> {
        let group = self.group_of(&database.namespace);
        let fallback = match self.replica(group) {
            None => DataError::Unavailable(group),
            Some(replica) => {
                let of = Reading {
                    database,
                    queries: &queries,
                    read,
                    own,
                };
                let here = self.query_here(group, &replica, of, deadline);
                match here.await {
                    Ok(results) => {
                        let node = self.0.node;
                        return Ok(QueryResponse { results, node });
                    }
                    Err(error) => error,
                }
            }
        };
        let database = database.clone();
        let request = match own {
            true => Request::QueryOwn {
                group,
                database,
                queries,
                read,
            },
            false => Request::Query {
                group,
                database,
                queries,
                read,
            },
        };
        // Boxed, because every local read would otherwise move its large state around.
        match Box::pin(self.ask_read(group, &request, deadline, fallback)).await? {
            (Response::Rows(results), node) => Ok(QueryResponse { results, node }),
            _ => Err(DataError::Unavailable(group)),
        }
    }

    /// Waits until this replica is as fresh as demanded.
    async fn freshen(
        &self,
        group: GroupId,
        replica: &Replica,
        read: ReadOptions,
        deadline: Instant,
    ) -> Result<(), DataError> {
        // If this node does not reach the leader another one may.
        let until = share_of(deadline, self.tries());
        let of_read = |fault| DataError::of_read(group, fault);
        match read.level {
            ReadLevel::Linearizable => replica.group.confirm(until).await.map_err(of_read)?,
            ReadLevel::Weak => {
                replica.group.weak_index(until).await.map_err(of_read)?;
            }
            ReadLevel::None => {
                if let Some(freshness) = read.freshness {
                    match replica.group.since_leader_contact() {
                        Some(ago) if ago <= freshness => {}
                        Some(ago) => {
                            let millis = ago.as_millis();
                            return Err(DataError::Stale(format!(
                                "it heard from its leader {millis} ms ago"
                            )));
                        }
                        None => {
                            let never = "it has not heard from its leader since it started";
                            return Err(DataError::Stale(never.into()));
                        }
                    }
                    let behind = if read.strict {
                        replica.group.behind()
                    } else {
                        0
                    };
                    if behind > 0 {
                        return Err(DataError::Stale(format!(
                            "it has yet to apply {behind} entries"
                        )));
                    }
                }
            }
        }
        if read.at_least > replica.group.applied_index()
            && !replica.group.wait_applied(read.at_least, until).await
        {
            let entry = read.at_least;
            return Err(DataError::Stale(format!(
                "it has not applied entry {entry}"
            )));
        }
        Ok(())
    }

    /// On this node's replica. Dropping the future ends the statement.
    pub(super) async fn query_here(
        &self,
        group: GroupId,
        replica: &Replica,
        of: Reading<'_>,
        deadline: Instant,
    ) -> Result<Vec<Result<Rows, SqlError>>, DataError> {
        let begun = Instant::now();
        self.freshen(group, replica, of.read, deadline).await?;
        let results = match self.query_inline(replica, of, deadline) {
            Some(results) => results,
            None => Box::pin(self.query_on_thread(group, replica, of, deadline)).await?,
        };
        let metrics = &self.0.metrics;
        for rows in results.iter().flatten() {
            metrics.rows.inc_by(rows.count);
            metrics.bytes.inc_by(rows.json.len() as u64);
        }
        metrics.read_seconds.observe(begun.elapsed().as_secs_f64());
        Ok(results)
    }

    /// Runs cheap queries at once. They need no concurrency slot, because they take neither a thread nor much memory.
    fn query_inline(
        &self,
        replica: &Replica,
        of: Reading<'_>,
        deadline: Instant,
    ) -> Option<Vec<Result<Rows, SqlError>>> {
        let databases = replica.keeper.databases().filter(|_| !of.own)?;
        let queries = of.queries.iter().map(|q| (&*q.sql, &*q.args));
        let began = Instant::now();
        let deadline = deadline.min(began + INLINE_TIMEOUT);
        let results = databases.read_inline(of.database, queries, deadline)?;
        if let Some(listener) = self.0.sql_time.get() {
            listener(of.database, began.elapsed());
        }
        Some(results.into_iter().map(Ok).collect())
    }

    async fn query_on_thread(
        &self,
        group: GroupId,
        replica: &Replica,
        of: Reading<'_>,
        deadline: Instant,
    ) -> Result<Vec<Result<Rows, SqlError>>, DataError> {
        let (database, queries, own) = (of.database, of.queries, of.own);
        let unavailable = |_| DataError::Unavailable(group);
        let turn = self.0.gate.turn(&database.namespace, deadline).await;
        let turn = turn.map_err(unavailable)?;
        let closed = || DataError::Unavailable(group);
        let databases = replica.keeper.databases().ok_or_else(closed)?;
        let queries: Vec<Query> = queries
            .iter()
            .map(|q| Query {
                sql: q.sql.clone(),
                args: q.args.clone(),
                own,
            })
            .collect();
        let cancelled = Arc::new(AtomicBool::new(false));
        let _cancel = CancelOnDrop(Arc::clone(&cancelled));
        let id = database.clone();
        let sql_time = Arc::clone(&self.0.sql_time);
        let work = self.0.threads.run(move || {
            // Given back when SQLite is done, not when nobody waits any more.
            let _turn = turn;
            let rows = match queries.len() {
                1 => limits::SQL_ROWS_ALONE_MAX,
                _ => limits::SQL_ROWS_MAX,
            };
            let bytes = limits::SQL_RESULT_MAX_BYTES;
            let began = Instant::now();
            let read = databases.read(&id, &queries, rows, bytes, deadline, &cancelled);
            if let Some(listener) = sql_time.get().filter(|_| !own) {
                listener(&id, began.elapsed());
            }
            read
        });
        let broken = || {
            Err(EngineFault::Io(
                "no thread was available for the read".into(),
            ))
        };
        match work.await.unwrap_or_else(broken) {
            Ok(Ok(results)) => Ok(results),
            Ok(Err(fenced)) => {
                // It may be this read that found the damage.
                replica.keeper.noticed(database);
                Err(DataError::Fenced(fenced.why))
            }
            Err(fault) => Err(self.read_failed(group, replica, database, fault).await),
        }
    }

    async fn read_failed(
        &self,
        group: GroupId,
        replica: &Replica,
        database: &DatabaseId,
        fault: EngineFault,
    ) -> DataError {
        let why = fault.to_string();
        if matches!(fault, EngineFault::Damaged(_)) {
            tracing::error!(%group, %database, why, "a database is damaged; rebuilding it");
            let (keeper, id, text) = (Arc::clone(&replica.keeper), database.clone(), why.clone());
            let fenced = tokio::task::spawn_blocking(move || keeper.fence(&id, &text)).await;
            if let Ok(Err(error)) = fenced {
                tracing::error!(%group, %database, %error, "a damaged database cannot be fenced");
            }
            return DataError::Fenced(why);
        }
        tracing::warn!(%group, %database, why, "a database cannot be read");
        DataError::Stopped { group, why }
    }

    /// The databases of a group on every replica that answers within `wait`.
    ///
    /// # Errors
    /// `NoGroup`.
    pub async fn databases(
        &self,
        group: GroupId,
        wait: Duration,
    ) -> Result<Vec<DatabaseStatus>, DataError> {
        self.check_group(group)?;
        let mut all = self.databases_here(group).await.unwrap_or_default();
        for response in self
            .ask_all(group, &Request::Databases { group }, wait)
            .await
        {
            if let Response::Databases(databases) = response {
                all.extend(databases);
            }
        }
        all.sort_by(|a, b| (&a.database, a.node).cmp(&(&b.database, b.node)));
        Ok(all)
    }

    /// What the statements of a database took on all replicas that answer within `wait`, those that took most
    /// first.
    pub async fn statements(&self, database: &DatabaseId, wait: Duration) -> Vec<StatementUse> {
        let group = self.group_of(&database.namespace);
        let mut parts = self.statements_here(group, database).unwrap_or_default();
        let request = Request::Statements {
            group,
            database: database.clone(),
        };
        for response in self.ask_all(group, &request, wait).await {
            if let Response::Statements(statements) = response {
                parts.extend(statements);
            }
        }
        let mut all = BTreeMap::<String, StatementUse>::new();
        for part in parts {
            let known = all.entry(part.sql.clone()).or_default();
            known.add(&part);
            known.sql = part.sql;
        }
        let mut all: Vec<StatementUse> = all.into_values().collect();
        all.sort_by_key(|one| std::cmp::Reverse(one.micros));
        all
    }

    pub(super) fn statements_here(
        &self,
        group: GroupId,
        database: &DatabaseId,
    ) -> Option<Vec<StatementUse>> {
        Some(
            self.replica(group)?
                .keeper
                .databases()?
                .statements(database),
        )
    }

    /// Asks all other replicas at once; answers what came in time.
    async fn ask_all(&self, group: GroupId, request: &Request, wait: Duration) -> Vec<Response> {
        let deadline = Instant::now() + wait;
        let Ok(body) = wire::encode(request) else {
            return Vec::new();
        };
        let nodes = self.others_with(group).into_iter();
        let asked = nodes.map(|node| self.ask_node(node, body.clone(), deadline));
        let answers = futures::future::join_all(asked).await.into_iter();
        answers
            .filter_map(|answer| {
                let silent = |error| tracing::debug!(%group, %error, "a replica did not respond");
                answer.map_err(silent).ok()
            })
            .collect()
    }

    pub(super) async fn databases_here(&self, group: GroupId) -> Option<Vec<DatabaseStatus>> {
        let databases = self.replica(group)?.keeper.databases()?;
        let listed = tokio::task::spawn_blocking(move || databases.list()).await;
        let node = self.0.node;
        let status = listed.ok()?.into_iter().map(|info| DatabaseStatus {
            database: info.id,
            node,
            applied: info.mark.applied,
            hash: format!("{:032x}", info.mark.hash),
            bytes: info.bytes,
            fenced: info.fenced,
        });
        Some(status.collect())
    }
}
