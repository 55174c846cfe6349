//! A data group's part in erasure: scrubbing a database, detecting deletions, and erasing them from the group's files.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::sql::{DatabaseId, SqlOutcome};
use orama_proto::{GroupId, RequestId, limits};
use orama_raft::Group;
use orama_sql::{Databases, SCRUB};
use xxhash_rust::xxh3::xxh3_64;

use super::command::Command;
use super::compact::maintenance_transaction;
use super::{DataError, DataGroups, Expect, attempt_deadline, dropped};
use crate::erasure::Deletions;

/// The register that gets a new value after each scrub. Unlike the scrub's entry, it also reaches a replica that
/// catches up from a snapshot.
pub(super) const SCRUBBED: &str = "scrubbed";
/// The retry delay for a scrub that has waited too long for other scrubs.
const SCRUB_RETRY_DELAY: Duration = Duration::from_secs(30);

/// A command that changes nothing, because the register never has the expected value.
fn no_op() -> io::Result<Vec<u8>> {
    let no_op = Command::Register {
        key: SCRUBBED.to_owned(),
        value: String::new(),
        expect: Expect::Value(String::new()),
    };
    no_op.encode().map_err(io::Error::other)
}

impl DataGroups {
    /// Rewrites a database on every replica without its deleted rows, and then has the replicas erase its history, their
    /// logs and their snapshots. After an error, the caller must retry.
    #[orama_proto::boxed_future]
    pub async fn scrub(
        &self,
        database: &DatabaseId,
        request_id: &RequestId,
        deadline: Instant,
    ) -> Result<SqlOutcome, DataError> {
        let group = self.group_of(database)?;
        let turn_deadline = attempt_deadline(deadline, 2);
        let turn = tokio::time::timeout_at(turn_deadline.into(), self.0.scrubbing.lock());
        let _turn = turn.await.map_err(|_| DataError::Busy(SCRUB_RETRY_DELAY))?;
        self.check_rewrite_space(group, database).await?;
        let steps = limits::SQL_INDEX_STEPS_MAX;
        let transaction = maintenance_transaction(database, request_id.clone(), SCRUB, steps);
        let written = self.execute(transaction, deadline).await;
        if matches!(written, Ok(_) | Err(DataError::Unknown(_))) {
            let value = RequestId::random().to_string();
            let record_scrub =
                self.set_register(group, SCRUBBED, &value, Expect::Anything, deadline);
            record_scrub.await.map_err(|_| DataError::Unknown(group))?;
        }
        written.map(|written| written.outcome)
    }

    /// Hashes of the drops and scrubs that the local replica has applied. `None` if it is not running.
    pub(crate) fn deletions(&self, group: GroupId) -> Option<Deletions> {
        let databases = self.0.machines.read().get(&group)?.databases()?;
        let values = [dropped::KEY, SCRUBBED].map(|key| databases.register(key));
        Some(values.map(|value| value.map_or(0, |it| xxh3_64(it.as_bytes()))))
    }

    /// The databases of deleted namespaces that this node still has.
    pub(crate) fn undropped(&self) -> Vec<DatabaseId> {
        let machines: Vec<_> = self.0.machines.read().values().cloned().collect();
        let open = machines.iter().filter_map(|machine| machine.databases());
        let ids = open.flat_map(|databases| databases.list()).map(|it| it.id);
        ids.filter(|id| self.is_orphan(id)).collect()
    }

    /// Takes a snapshot that includes the entry `index`, unless there is one.
    pub(crate) async fn snapshot_through(
        &self,
        group: GroupId,
        index: u64,
        deadline: Instant,
    ) -> io::Result<()> {
        let (raft, _) = self.running_here(group)?;
        raft.snapshot_through(index, &no_op()?, deadline).await
    }

    /// An index that covers the data that was deleted so far, for [`Self::erase_through`].
    pub(crate) fn erasure_index(&self, group: GroupId) -> io::Result<u64> {
        let (raft, databases) = self.running_here(group)?;
        // Use the latest index instead of the drop's, because rejected writes after the drop also have values in the
        // log.
        Ok(raft.applied_index().max(databases.registers_applied()))
    }

    /// Erases the data that was deleted up to `index` from the replica's files, except the shared log's.
    pub(crate) async fn erase_through(
        &self,
        group: GroupId,
        index: u64,
        was_scrubbed: bool,
        deadline: Instant,
    ) -> io::Result<()> {
        let (raft, databases) = self.running_here(group)?;
        let databases_handle = Arc::clone(&databases);
        tokio::task::spawn_blocking(move || databases_handle.release_unpacked()).await?;
        let groups = &self.0.groups;
        groups
            .purge_through(&raft, index, &no_op()?, deadline)
            .await?;
        self.histories().evict_past_copy().await;
        self.restores()
            .delete_restore_files(group, index, deadline)
            .await?;
        let erase = move || {
            databases.erase_set_aside()?;
            if was_scrubbed {
                databases.truncate_scrubbed_logs().map_err(io::Error::other)
            } else {
                Ok(())
            }
        };
        tokio::task::spawn_blocking(erase).await?
    }

    fn running_here(&self, group: GroupId) -> io::Result<(Group, Arc<Databases>)> {
        let machine = self.0.machines.read().get(&group).cloned();
        let databases = machine.and_then(|machine| machine.databases());
        let running = self.0.groups.get(group).zip(databases);
        running.ok_or_else(|| io::Error::other("the group is not running"))
    }
}
