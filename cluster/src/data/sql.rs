//! Transactions, which are proposed wherever the leader of their data group is.

use std::time::{Duration, Instant};

use orama_proto::GroupId;
use orama_proto::sql::{DatabaseId, SqlOutcome, SqlTransaction};
use orama_raft::ENTRY_MAX_BYTES;

use super::command::{Command, Reply};
use super::wire::{Request, Response};
use super::{DataError, DataGroups, LimitCause, Replica};

/// A transaction that is durable on a quorum. Its outcome is the same on every replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Written {
    /// The index of its entry. Passed as `ReadOptions::at_least`, it makes reads of level `none`
    /// see the transaction.
    pub index: u64,
    /// Committed or rolled back.
    pub outcome: SqlOutcome,
}

impl DataGroups {
    /// The group of a database, which never changes.
    ///
    /// # Errors
    /// `Stale` if this node does not know its namespace.
    pub fn group_of(&self, database: &DatabaseId) -> Result<GroupId, DataError> {
        let unknown =
            || DataError::Stale("the namespace was deleted, or is not known here yet".into());
        self.0.meta.group_of(database).ok_or_else(unknown)
    }

    /// Executes a transaction, and returns once a quorum has synced it to disk.
    ///
    /// # Errors
    /// After `Unknown` the write may have been applied. After any other error it was not.
    pub async fn execute(
        &self,
        transaction: SqlTransaction,
        deadline: Instant,
    ) -> Result<Written, DataError> {
        let started = Instant::now();
        let deadline = deadline.min(started + transaction.limits.time());
        let result = self.write(transaction, deadline).await;
        self.count_write(&result, started);
        result
    }

    pub(super) fn count_write(&self, result: &Result<Written, DataError>, started: Instant) {
        let committed = |w: &Written| matches!(w.outcome, SqlOutcome::Committed(_));
        let metrics = &self.0.metrics;
        metrics.transaction(result, result.as_ref().is_ok_and(committed));
        if result.is_ok() {
            metrics
                .write_seconds
                .observe(started.elapsed().as_secs_f64());
        }
    }

    pub(super) async fn write(
        &self,
        transaction: SqlTransaction,
        deadline: Instant,
    ) -> Result<Written, DataError> {
        let namespace = &transaction.database.namespace;
        let group = self.group_of(&transaction.database)?;
        let Some(_in_flight) = self.0.writes.enter(namespace) else {
            return Err(DataError::Unavailable(group));
        };
        let fallback = match self.execute_here(group, &transaction, deadline).await {
            // Nothing was proposed, and another replica may be running and able to reach the leader.
            Some(Err(
                error
                @ (DataError::Unavailable(_) | DataError::Stopped { .. } | DataError::Full(_)),
            )) if Instant::now() < deadline => error,
            Some(result) => return result,
            None => DataError::Unavailable(group),
        };
        let request = Request::Execute { group, transaction };
        match self
            .forward_write(group, &request, deadline, fallback)
            .await?
        {
            Response::Written { index, outcome } => Ok(Written { index, outcome }),
            _ => Err(DataError::Unknown(group)),
        }
    }

    /// Proposes through the local replica; `None` without a replica.
    pub(super) async fn execute_here(
        &self,
        group: GroupId,
        transaction: &SqlTransaction,
        deadline: Instant,
    ) -> Option<Result<Written, DataError>> {
        // Check the size first, because forwarding an oversized transaction cannot help.
        let bytes = match Command::encode_transaction(transaction) {
            Ok(bytes) if bytes.len() <= ENTRY_MAX_BYTES => bytes,
            _ => return Some(Err(LimitCause::EntrySize.exceeded())),
        };
        let replica = self.serving_replica(group)?;
        // A leader admits no write to a fenced database, so the proposal waits for another leader if there can be one.
        let is_fenced_leader = || {
            replica.machine.is_fenced(&transaction.database)
                && replica.group.leader() == Some(self.0.node)
        };
        let fenced = || {
            let why = if replica.machine.awaits_space(&transaction.database) {
                "it waits for disk space, and no other replica can take over now"
            } else {
                "no other replica can take over now"
            };
            DataError::Fenced(why.into())
        };
        if is_fenced_leader() && replica.group.view().voters.len() == 1 {
            return Some(Err(fenced()));
        }
        let proposed = self.propose(group, &replica, bytes, deadline).await;
        if matches!(proposed, Err(DataError::Unavailable(_))) && is_fenced_leader() {
            return Some(Err(fenced()));
        }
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
            .map_err(|fault| DataError::from_propose_fault(group, fault))?;
        match Reply::decode(&committed.reply) {
            Ok(reply) => Ok((committed.index, reply)),
            Err(error) => {
                tracing::warn!(%group, error, "cannot decode the leader's reply");
                Err(DataError::Unknown(group))
            }
        }
    }

    /// Calls the listener for each database in which the platform's own tables changed on this
    /// node. It must not block. Only the first listener is registered.
    pub fn on_own_write(&self, listener: impl Fn(&DatabaseId) + Send + Sync + 'static) {
        let _ = self.0.own_writes.set(Box::new(listener));
    }

    /// Calls the listener with the time for which SQLite worked on a database on this node: queries on the
    /// replica that runs them, transactions on the leader. It must not block. Only the first listener is registered.
    pub fn on_sql_time(&self, listener: impl Fn(&DatabaseId, Duration) + Send + Sync + 'static) {
        let _ = self.0.sql_time.set(Box::new(listener));
    }

    /// Reports the time since `began` to the [`Self::on_sql_time`] listener.
    pub(super) fn bill(&self, database: &DatabaseId, began: Instant) {
        if let Some(listener) = self.0.sql_time.get() {
            listener(database, began.elapsed());
        }
    }

    /// The data groups that this node leads now, as far as it knows.
    pub fn led_groups(&self) -> Vec<GroupId> {
        let leads = |group: &GroupId| {
            let replica = self.replica(*group);
            replica.is_some_and(|r| r.group.view().leader == Some(self.0.node))
        };
        self.local_groups().into_iter().filter(leads).collect()
    }
}
