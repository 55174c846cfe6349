//! The leader's side of an interactive transaction.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use orama_proto::sql::{
    DatabaseId, OpKind, ReadOptions, SqlCode, SqlError, SqlOp, SqlOutcome, SqlRules,
    SqlTransaction, Stamp,
};
use orama_proto::{GroupId, Timestamp};
use orama_raft::Admission;
use orama_sql::{EngineFault, PrivateError};

use super::super::limiter::Permit;
use super::super::reads::CancelOnDrop;
use super::super::wire::{Progress, Response, TransactionCall, TransactionId};
use super::super::{DataError, DataGroups, Replica};
use super::open::{Call, Lock, OPEN, Work};
use super::{LIFETIME, QUEUE_TIMEOUT};

fn unavailable(why: &str) -> Response {
    let message = format!("{why}; nothing was changed");
    Response::Rejected(SqlError::new(SqlCode::Unavailable, message))
}

fn not_open() -> Response {
    unavailable(
        "the transaction was ended, because its snapshot kept too many later writes in the write-ahead log, or because its node restarted",
    )
}

fn no_thread() -> Response {
    unavailable("no thread was available for the transaction")
}

/// The result of waiting for the lock.
enum Locking {
    Granted(Lock),
    TimedOut,
    /// This node has stopped leading.
    Deposed,
}

impl DataGroups {
    pub(in crate::data) async fn host_call(
        &self,
        id: TransactionId,
        call: TransactionCall,
        deadline: Instant,
    ) -> Result<Response, DataError> {
        let transactions = &self.0.transactions;
        match call {
            TransactionCall::Begin {
                group,
                first,
                takes_lock,
            } => Box::pin(self.host_begin(group, id, first, takes_lock, deadline)).await,
            TransactionCall::Run(ops) => match transactions.resume(id) {
                Some((call, work)) => {
                    let group = work.group;
                    let database = work.entry.database.clone();
                    let resume = move || Ok(Ok(work));
                    self.host_run(call, (group, database), resume, ops, deadline)
                        .await
                }
                None => Ok(not_open()),
            },
            TransactionCall::Commit(ops) => Box::pin(self.host_commit(id, ops, deadline)).await,
            TransactionCall::ReleaseLock => {
                transactions.release_lock(id);
                Ok(Response::Done)
            }
            TransactionCall::RollBack => {
                transactions.roll_back(id);
                Ok(Response::Done)
            }
        }
    }

    async fn host_begin(
        &self,
        group: GroupId,
        id: TransactionId,
        mut entry: SqlTransaction,
        takes_lock: bool,
        deadline: Instant,
    ) -> Result<Response, DataError> {
        let started = Instant::now();
        let replica = self.require_replica(group)?;
        if replica.group.leader() != Some(self.0.node) {
            return Ok(Response::Leader(replica.group.leader()));
        }
        let rules = self.0.meta.topology().sql_rules();
        if rules < SqlRules::Interactive {
            return Ok(unavailable("transactions need all nodes to be upgraded"));
        }
        let ops = std::mem::take(&mut entry.ops);
        let database = entry.database.clone();
        // The read index. Later writes are applied here before the lock is granted.
        self.wait_until_fresh(group, &replica, &database, ReadOptions::default(), deadline)
            .await?;
        let closed = DataError::Unavailable(group);
        let databases = replica.machine.databases().ok_or(closed)?;
        if databases.find(&database).is_none()
            && let Some(error) = self.create_database(entry.clone(), deadline).await?
        {
            return Ok(Response::Rejected(error));
        }
        let now = Instant::now();
        let gives_up_at = now + (deadline.saturating_duration_since(now) / 2).min(QUEUE_TIMEOUT);
        let admitting = self.admit(
            &replica,
            &database,
            id,
            takes_lock.then_some(&ops[..]),
            gives_up_at,
        );
        let (lock, slot) = match admitting.await? {
            Ok(admitted) => admitted,
            Err(response) => return Ok(response),
        };
        let waited = started.elapsed();
        let call = self.0.transactions.insert(id, lock);
        let begin = move || {
            let stamp = Stamp {
                clock: Timestamp::now(),
                seed: id.0,
                rules,
            };
            let begun = databases.begin_private(&entry.database, stamp, &entry.limits)?;
            Ok(begun.map_err(|fenced| fenced.why).map(|private| Work {
                group,
                databases,
                private,
                entry,
                _slot: slot,
            }))
        };
        let deadline = deadline.min(Instant::now() + LIFETIME);
        let running = self.host_run(call, (group, database), begin, ops, deadline);
        let mut response = running.await?;
        if let Response::Progress(progress) = &mut response {
            progress.waited = waited;
        }
        Ok(response)
    }

    /// Waits for room among the open transactions, and for the lock if it has `writer_ops`. Nobody waits for room while
    /// holding the lock. The inner error is the response to a transaction that cannot begin.
    async fn admit(
        &self,
        replica: &Replica,
        database: &DatabaseId,
        id: TransactionId,
        writer_ops: Option<&[SqlOp]>,
        gives_up_at: Instant,
    ) -> Result<Result<(Option<Lock>, Permit), Response>, DataError> {
        let transactions = &self.0.transactions;
        let limiter = match writer_ops {
            Some(_) => &transactions.writers,
            None => &transactions.readers,
        };
        let mut slot = None;
        loop {
            let lock = match writer_ops {
                None => None,
                Some(ops) => match self.lock(replica, database, id, ops, gives_up_at).await? {
                    Locking::Granted(lock) => Some(lock),
                    Locking::Deposed => return Ok(Err(Response::Leader(replica.group.leader()))),
                    Locking::TimedOut => {
                        let why = "the database's lock was not free in time, because other transactions are slow or too many";
                        return Ok(Err(self.limit_reached("lock_wait", why)));
                    }
                },
            };
            if let Some(slot) = slot.or_else(|| limiter.try_acquire(&database.namespace)) {
                return Ok(Ok((lock, slot)));
            }
            drop(lock);
            slot = limiter.acquire(&database.namespace, gives_up_at).await.ok();
            if slot.is_none() {
                let why = format!(
                    "too many transactions are open: the limit is {} in a namespace, and {} on a node",
                    OPEN.per_namespace, OPEN.per_node
                );
                return Ok(Err(self.limit_reached("open", &why)));
            }
        }
    }

    fn limit_reached(&self, limit: &str, why: &str) -> Response {
        let limits = &self.0.metrics.transaction_limits;
        limits.with_label_values(&[limit]).inc();
        unavailable(why)
    }

    /// Gives a database that was never written to its file, with an entry that changes nothing.
    async fn create_database(
        &self,
        mut entry: SqlTransaction,
        deadline: Instant,
    ) -> Result<Option<SqlError>, DataError> {
        entry.ops = vec![SqlOp {
            kind: OpKind::Query,
            sql: "SELECT 1".to_owned(),
            args: Vec::new(),
        }];
        Ok(match self.write(entry, deadline).await?.outcome {
            SqlOutcome::Committed(_) => None,
            SqlOutcome::RolledBack { error, .. } => Some(error),
        })
    }

    async fn lock(
        &self,
        replica: &Replica,
        database: &DatabaseId,
        id: TransactionId,
        ops: &[SqlOp],
        gives_up_at: Instant,
    ) -> Result<Locking, DataError> {
        let started = Instant::now();
        let scheduler = &replica.machine.scheduler;
        let term = replica.group.term();
        let bytes = ops.iter().map(SqlOp::log_bytes).sum();
        let permit = match scheduler.lock(database, id, bytes, term) {
            Admission::Now(permit) => permit,
            Admission::Busy(retry_after) => return Err(DataError::Busy(retry_after)),
            Admission::OtherLeader => return Ok(Locking::Deposed),
            Admission::Later { permit, .. } => {
                match tokio::time::timeout_at(gives_up_at.into(), permit).await {
                    Ok(Ok(permit)) => Some(permit),
                    Ok(Err(_)) => return Ok(Locking::Deposed),
                    Err(_) => return Ok(Locking::TimedOut),
                }
            }
        };
        if replica.group.term() != term || replica.group.leader() != Some(self.0.node) {
            return Ok(Locking::Deposed);
        }
        let waits = &self.0.metrics.lock_wait_seconds;
        waits.observe(started.elapsed().as_secs_f64());
        Ok(Locking::Granted(Lock {
            _permit: permit,
            scheduler: Arc::clone(scheduler),
            database: database.clone(),
        }))
    }

    /// Runs ops on a thread. `work` supplies the transaction there, or says why its database is fenced.
    async fn host_run(
        &self,
        call: Call<'_>,
        (group, database): (GroupId, DatabaseId),
        work: impl FnOnce() -> Result<Result<Work, String>, EngineFault> + Send + 'static,
        mut ops: Vec<SqlOp>,
        deadline: Instant,
    ) -> Result<Response, DataError> {
        let cancelled = Arc::new(AtomicBool::new(false));
        let _cancel = CancelOnDrop(Arc::clone(&cancelled));
        let sql_time = Arc::clone(&self.0.sql_time);
        let billed = database.clone();
        let running = self.0.transactions.threads.run(move || {
            let mut work = match work()? {
                Ok(work) => work,
                Err(why) => return Ok(Err(why)),
            };
            let began = Instant::now();
            let results = work.private.run(&ops, deadline, &cancelled);
            if let Some(listener) = sql_time.get() {
                listener(&billed, began.elapsed());
            }
            let results = results?;
            ops.truncate(results.len());
            work.entry.ops.append(&mut ops);
            Ok(Ok((work, results)))
        });
        match running.await {
            Some(Ok(Ok((work, results)))) => {
                let has_written = work.private.has_written();
                Ok(call.finish(work).map_or_else(not_open, |lost_lock| {
                    Response::Progress(Progress {
                        results,
                        has_written,
                        lost_lock,
                        waited: Duration::ZERO,
                    })
                }))
            }
            Some(Ok(Err(why))) => {
                self.require_replica(group)?.machine.queue_repair(&database);
                Err(DataError::Fenced(why))
            }
            Some(Err(PrivateError::Statement(error))) => Ok(Response::Rejected(error)),
            Some(Err(PrivateError::Fault(fault))) => {
                let replica = self.require_replica(group)?;
                Err(Box::pin(self.read_failed(group, &replica, &database, fault)).await)
            }
            None => Ok(no_thread()),
        }
    }

    async fn host_commit(
        &self,
        id: TransactionId,
        last_ops: Vec<SqlOp>,
        deadline: Instant,
    ) -> Result<Response, DataError> {
        let transactions = &self.0.transactions;
        // The lock is held until the entry is applied.
        let Some((Some(mut work), _lock)) = transactions.remove(id) else {
            return Ok(not_open());
        };
        let mut ops = std::mem::take(&mut work.entry.ops);
        ops.extend(last_ops);
        ops.push(work.private.commit_check().op());
        let entry = SqlTransaction {
            ops,
            ..work.entry.clone()
        };
        transactions.discard(work);
        match self.write(entry, deadline).await {
            Ok(written) => Ok(Response::Written {
                index: written.index,
                outcome: written.outcome,
            }),
            Err(error @ DataError::Limit { .. }) => {
                let message = format!("{error}; nothing was changed");
                let error = SqlError::new(SqlCode::PayloadTooLarge, message);
                Ok(Response::Rejected(error))
            }
            Err(error) => Err(error),
        }
    }
}
