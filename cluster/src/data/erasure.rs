//! A data group's part in erasure: scrubbing a database, telling that something was deleted, and erasing what that
//! left in the group's files.

use std::io;
use std::time::Instant;

use orama_proto::sql::{DatabaseId, OpKind, SqlLimits, SqlOp, SqlOutcome, SqlTransaction};
use orama_proto::{GroupId, RequestId, limits};
use orama_sql::{SCRUB, disk};
use xxhash_rust::xxh3::xxh3_64;

use super::command::Command;
use super::{DataError, DataGroups, Expect, dropped};
use crate::erasure::Deletions;

/// The register that gets a new value after each scrub. Unlike the scrub's entry, it also reaches a replica that
/// catches up from a snapshot.
const SCRUBBED: &str = "scrubbed";

impl DataGroups {
    /// Rewrites a database on every replica without its deleted rows, and gives up its history. The replicas then erase
    /// their logs and snapshots. After an error the caller must repeat it.
    pub async fn scrub(
        &self,
        database: &DatabaseId,
        request_id: &RequestId,
        deadline: Instant,
    ) -> Result<SqlOutcome, DataError> {
        let group = self.group_of(&database.namespace);
        let known = self.replica(group).and_then(|it| it.keeper.databases());
        let bytes = known.map_or(0, |databases| databases.bytes_of(database));
        // For a moment there are two more copies of it, and a full disk would stop the group.
        if !disk::has_space_for_bulk(&self.0.options.dir, bytes.saturating_mul(3)) {
            return Err(DataError::Full(group));
        }
        let transaction = SqlTransaction {
            database: database.clone(),
            request_id: request_id.clone(),
            limits: SqlLimits {
                pages: u32::MAX,
                steps: limits::SQL_INDEX_STEPS_MAX,
            },
            ops: vec![SqlOp {
                kind: OpKind::Own,
                sql: SCRUB.to_owned(),
                args: Vec::new(),
            }],
        };
        let written = self.execute(transaction, deadline).await;
        if matches!(written, Ok(_) | Err(DataError::Unknown(_))) {
            let value = RequestId::random().to_string();
            let noted = self.set_register(group, SCRUBBED, &value, Expect::Anything, deadline);
            noted.await.map_err(|_| DataError::Unknown(group))?;
        }
        written.map(|written| written.outcome)
    }

    /// The drops and the scrubs that this node's replica has applied; `None` while none runs.
    pub(crate) fn deletions(&self, group: GroupId) -> Option<Deletions> {
        let databases = self.0.keepers.read().get(&group)?.databases()?;
        let hash = |key| {
            databases
                .register(key)
                .map_or(0, |it| xxh3_64(it.as_bytes()))
        };
        Some([hash(dropped::KEY), hash(SCRUBBED)])
    }

    /// The databases of deleted namespaces that this node still has.
    pub(crate) fn undropped(&self) -> Vec<DatabaseId> {
        let mut keepers: Vec<_> = self.0.keepers.read().values().cloned().collect();
        keepers.retain(|keeper| !self.orphan_cleanup_paused(keeper.group));
        let open = keepers.iter().filter_map(|keeper| keeper.databases());
        let ids = open.flat_map(|databases| databases.list()).map(|it| it.id);
        ids.filter(|id| self.is_orphan(id)).collect()
    }

    /// Erases what has been deleted so far from the files of this node's replica, except the shared log's.
    pub(crate) async fn erase_deleted(
        &self,
        group: GroupId,
        was_scrubbed: bool,
        deadline: Instant,
    ) -> io::Result<()> {
        let keeper = self.0.keepers.read().get(&group).cloned();
        let databases = keeper.and_then(|keeper| keeper.databases());
        let (Some(running), Some(databases)) = (self.0.groups.get(group), databases) else {
            return Err(io::Error::other("the group does not run"));
        };
        // The register never has this value.
        let no_op = Command::Register {
            key: SCRUBBED.to_owned(),
            value: String::new(),
            expect: Expect::Value(String::new()),
        };
        let no_op = no_op.encode().map_err(io::Error::other)?;
        // Not the drop's own index: a write that came too late is rejected, but its values are in the log.
        let index = running.applied_index().max(databases.registers_applied());
        let released = std::sync::Arc::clone(&databases);
        tokio::task::spawn_blocking(move || released.release_unpacked()).await?;
        let groups = &self.0.groups;
        groups
            .purge_through(&running, index, &no_op, deadline)
            .await?;
        let erase = move || {
            if was_scrubbed {
                databases.truncate_logs().map_err(io::Error::other)?;
            }
            databases.erase_set_aside()
        };
        tokio::task::spawn_blocking(erase).await?
    }
}
