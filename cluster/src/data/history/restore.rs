//! Restores a database from a past copy: does a dry run, sends the copy to the replicas, and proposes the entry that
//! uses it. Also deletes the copies that are no longer needed.

use std::io;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use orama_proto::sql::{DatabaseId, SqlCode, SqlError, SqlLimits, SqlTransaction};
use orama_proto::{GroupId, NodeId, RequestId, Timestamp};
use orama_sql::{Databases, Restore, RestoreError, RestoreFile};

use crate::data::apply::fault;
use crate::data::copies::TempCopy;
use crate::data::transfers::Source;
use crate::data::wire::{self, Copied, Request, Response};
use crate::data::{DataError, DataGroups, Expect, Inner, Replica, attempt_deadline};

/// Tables that one restore may name.
const TABLES_MAX: usize = 1000;
/// The most past copies of one database that a replica keeps for replay. They are deleted after later snapshots.
pub(in crate::data) const FILES_MAX: usize = 32;
/// The longest time from the dry run to the proposal. An unused copy is kept that long.
pub(in crate::data) const PROPOSE_TIMEOUT: Duration = Duration::from_secs(20 * 60);
/// How far the leader's clock may be ahead of this node's.
const CLOCK_SKEW: Duration = Duration::from_secs(60);
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);

/// When a file expires whose entry is proposed by `deadline`.
pub(in crate::data) fn expiry(deadline: Instant) -> Timestamp {
    let ttl = deadline.saturating_duration_since(Instant::now()) + CLOCK_SKEW;
    Timestamp(Timestamp::now().0 + ttl.as_secs() * 1_000_000)
}

/// Deletes unneeded past copies for as long as the node runs.
pub(in crate::data) async fn sweep(inner: Weak<Inner>, every: Duration) {
    while let Some(groups) = DataGroups::next_round(&inner, every).await {
        groups.histories().evict_past_copy().await;
        let restores = groups.restores();
        let mut copies = 0;
        for group in groups.local_groups() {
            let deadline = Instant::now() + CONFIRM_TIMEOUT;
            if let Err(error) = restores.delete_restore_files(group, 0, deadline).await
                && error.kind() != io::ErrorKind::TimedOut
            {
                tracing::warn!(%group, %error, "cannot delete the past copies of restores; will retry");
            }
            copies += restores.advance_snapshots(group).await.unwrap_or(0);
        }
        let copies = i64::try_from(copies).unwrap_or(i64::MAX);
        groups.0.metrics.restore_copies.set(copies);
    }
}

/// This node's part in restores: it proposes them, and receives and deletes their past copies.
#[derive(Clone, Copy)]
pub(in crate::data) struct Restores<'a> {
    groups: &'a DataGroups,
}

impl DataGroups {
    /// The restores on this node's replicas.
    pub(in crate::data) fn restores(&self) -> Restores<'_> {
        Restores { groups: self }
    }
}

impl Restores<'_> {
    pub(super) async fn restore_from(
        self,
        replica: &Replica,
        id: &DatabaseId,
        copy: TempCopy,
        tables: &[String],
        limits: SqlLimits,
        deadline: Instant,
    ) -> Result<Response, DataError> {
        let group = replica.machine.group;
        if tables.len() > TABLES_MAX {
            let message = format!("a restore may name at most {TABLES_MAX} tables");
            return Ok(Response::Rejected(SqlError::invalid(message)));
        }
        let histories = self.groups.histories();
        let owners = |databases: &Databases| databases.restore_files().owners();
        let copy_owners = histories.run_blocking(replica, id, owners).await?;
        if copy_owners.iter().filter(|owner| *owner == id).count() >= FILES_MAX {
            let message = format!(
                "the database has had {FILES_MAX} restores since its oldest Raft snapshot; nothing was restored; \
                 try again in 15 minutes"
            );
            let error = SqlError::new(SqlCode::Unavailable, message);
            return Ok(Response::Rejected(error));
        }
        let copy = Arc::new(copy);
        let (bytes, sum, version) = match self.rehearse(replica, id, &copy, tables, limits).await? {
            Ok(rehearsed) => rehearsed,
            Err(error) => return Ok(Response::Rejected(error)),
        };
        let deadline = deadline.min(Instant::now() + PROPOSE_TIMEOUT);
        let file = RestoreFile {
            sum,
            expires: expiry(deadline),
            version,
        };

        let until = attempt_deadline(deadline, 2);
        let send = |node| self.send_restore_file(node, (group, id), file, &copy, bytes, until);
        let peers = self.groups.peers_with_replica(group);
        let sent = futures::future::join_all(peers.into_iter().map(send)).await;
        let mut holders: Vec<NodeId> = sent.into_iter().flatten().collect();
        holders.push(self.groups.0.node);
        // Require the copy on a quorum, from which other replicas can rebuild, and on the leader, which reports the
        // outcome.
        let check_holders = || {
            let view = replica.group.view();
            let voters = view.voters.iter().filter(|voter| holders.contains(voter));
            let has_leader = view.leader.is_some_and(|leader| holders.contains(&leader));
            if voters.count() * 2 <= view.voters.len() || !has_leader {
                return Err(DataError::Unavailable(group));
            }
            Ok(())
        };
        check_holders()?;
        self.keep_restore_file(replica, id, file, copy).await?;
        // The voters may have changed meanwhile. From now on, the kept copy holds back this replica's removal.
        check_holders()?;

        let tables = tables.to_vec();
        let transaction = SqlTransaction {
            database: id.clone(),
            request_id: RequestId::random(),
            limits,
            ops: vec![Restore { file, tables }.op()],
        };
        let written = self.groups.execute_here(group, &transaction, deadline);
        match written.await {
            Some(Ok(written)) => {
                let undo_at = Restore::undo_at(written.outcome);
                Ok(undo_at.map_or_else(Response::Rejected, Response::Restored))
            }
            // The group may have stopped after the entry was appended.
            Some(Err(DataError::Stopped { .. })) => Err(DataError::Unknown(group)),
            Some(Err(error @ DataError::Limit { .. })) => {
                Ok(Response::Rejected(SqlError::invalid(error.to_string())))
            }
            Some(Err(error)) => Err(error),
            None => Err(DataError::Unavailable(group)),
        }
    }

    /// Does a dry run to find errors before anything is sent. Returns the copy's length, checksum and version.
    async fn rehearse(
        self,
        replica: &Replica,
        database: &DatabaseId,
        copy: &Arc<TempCopy>,
        tables: &[String],
        limits: SqlLimits,
    ) -> Result<Result<(u64, u128, u32), SqlError>, DataError> {
        let groups = self.groups.clone();
        let id = database.clone();
        let copy = Arc::clone(copy);
        let tables = tables.to_vec();
        let rehearse = move |databases: &Databases| {
            let scratch = groups.0.copies.new_file(None)?;
            let past = copy.path();
            let scratch = scratch.path();
            let files = databases.restore_files();
            match files.rehearse(&id, past, &tables, limits.pages, scratch) {
                Ok(rehearsed) => Ok(Ok(rehearsed)),
                Err(RestoreError::Rejected(error)) => Ok(Err(error)),
                Err(RestoreError::Fault(error)) => Err(fault(error)),
            }
        };
        let histories = self.groups.histories();
        histories.run_blocking(replica, database, rehearse).await
    }

    /// Returns `node` once it has the copy durably.
    pub(in crate::data) async fn send_restore_file(
        self,
        node: NodeId,
        (group, id): (GroupId, &DatabaseId),
        file: RestoreFile,
        copy: &Arc<TempCopy>,
        bytes: u64,
        deadline: Instant,
    ) -> Result<NodeId, DataError> {
        let unavailable = || DataError::Unavailable(group);
        let source = Source::File(Arc::clone(copy));
        let token = self
            .groups
            .0
            .transfers
            .put(source, node)
            .ok_or_else(unavailable)?;
        let request = wire::encode(&Request::FetchRestoreFile {
            group,
            database: id.clone(),
            file,
            token,
            bytes,
        })
        .map_err(|_| unavailable())?;
        let response = self.groups.call_node(node, request, deadline).await;
        self.groups.0.transfers.release(token, node);
        if !matches!(response, Ok(Response::Done)) {
            tracing::warn!(%node, database = %id, ?response, "a replica did not fetch the past copy for a restore");
        }
        match response {
            Ok(Response::Done) => Ok(node),
            Ok(Response::Full) => Err(DataError::Full(group)),
            _ => Err(unavailable()),
        }
    }

    /// The receiving side of [`Self::send_restore_file`].
    pub(in crate::data) async fn fetch_restore_file(
        self,
        group: GroupId,
        id: &DatabaseId,
        file: RestoreFile,
        from: NodeId,
        copied: Copied,
    ) -> Result<Response, DataError> {
        let replica = self.groups.require_replica(group)?;
        if !self.groups.0.copies.has_room(copied.bytes) {
            return Err(DataError::Full(group));
        }
        let copy = self.groups.fetch_copy(from, &copied).await.map_err(|why| {
            tracing::warn!(%group, database = %id, why, "cannot fetch the past copy for a restore");
            DataError::Unavailable(group)
        })?;
        self.keep_restore_file(&replica, id, file, Arc::new(copy))
            .await?;
        Ok(Response::Done)
    }

    pub(in crate::data) async fn keep_restore_file(
        self,
        replica: &Replica,
        database: &DatabaseId,
        file: RestoreFile,
        copy: Arc<TempCopy>,
    ) -> Result<(), DataError> {
        let id = database.clone();
        let keep = move |all: &Databases| all.restore_files().keep(&id, file, copy.path());
        let histories = self.groups.histories();
        histories.run_blocking(replica, database, keep).await
    }

    /// Proposes a no-op in an idle group that keeps past copies, and returns their number. A copy is deleted only after
    /// two more snapshots, and the second snapshot needs a new entry.
    async fn advance_snapshots(self, group: GroupId) -> Option<usize> {
        let replica = self.groups.replica(group)?;
        let databases = replica.machine.databases()?;
        let copies = tokio::task::spawn_blocking(move || databases.restore_files().owners())
            .await
            .ok()?
            .ok()?
            .len();
        let newest = || replica.machine.saved().first().map(|saved| saved.at);
        if copies > 0 && newest() >= Some(replica.group.applied_index()) {
            let never_matches = Expect::Value(String::new());
            let deadline = Instant::now() + CONFIRM_TIMEOUT;
            let _ = self
                .groups
                .set_register(group, "no-op", "", never_matches, deadline)
                .await;
        }
        Some(copies)
    }

    /// Deletes the past copies that no entry can use. The log is known to be purged through `purged`.
    pub(in crate::data) async fn delete_restore_files(
        self,
        group: GroupId,
        purged: u64,
        deadline: Instant,
    ) -> io::Result<()> {
        let Some(replica) = self.groups.replica(group) else {
            return Ok(());
        };
        let now = Timestamp::settled();
        let unneeded = || {
            let machine = Arc::clone(&replica.machine);
            tokio::task::spawn_blocking(move || {
                // Use the oldest retained snapshot, because a rebuild may replay the log from it.
                let oldest = machine.saved().iter().map(|saved| saved.at).min();
                machine.databases().map_or(Ok(Vec::new()), |databases| {
                    databases
                        .restore_files()
                        .unneeded(oldest.unwrap_or(0).max(purged), now)
                })
            })
        };
        if unneeded().await??.is_empty() {
            return Ok(());
        }
        // Catch up first, because entries that are not applied yet may still need a copy.
        let raft = &replica.group;
        if raft.confirm(deadline).await.is_err()
            || !raft.wait_applied(raft.view().last, deadline).await
        {
            let why = "past copies are kept until the replica has caught up";
            return Err(io::Error::new(io::ErrorKind::TimedOut, why));
        }
        for path in unneeded().await?? {
            tokio::task::spawn_blocking(move || orama_sql::disk::remove_file(&path)).await??;
        }
        Ok(())
    }
}
