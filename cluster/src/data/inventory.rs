//! Lists what a replica lacks and which restore copies it keeps, so that membership can tell whether it is usable.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use orama_proto::sql::DatabaseId;
use orama_proto::{GroupId, Timestamp};
use orama_raft::QueueKey;
use serde::{Deserialize, Serialize};

use super::DataGroups;

/// The contents of a replica. Members exchange it, so its fields and their order are a wire format.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Inventory {
    /// The databases that wait to be rebuilt.
    pub(crate) fenced: BTreeSet<DatabaseId>,
    /// Those of them that the replica has failed to rebuild from its own copies and log.
    pub(crate) unrecoverable: BTreeSet<DatabaseId>,
    /// Those of them that are intact, and wait for disk space.
    pub(crate) awaiting_space: BTreeSet<DatabaseId>,
    pub(crate) restore_copies: Vec<RestoreCopy>,
}

/// A past copy of a database, without which a restore entry cannot be applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RestoreCopy {
    pub(crate) database: DatabaseId,
    /// The file's checksum.
    pub(crate) sum: u128,
    /// The entry that used it. `None` while that entry may still come.
    pub(crate) used_by: Option<u64>,
}

impl DataGroups {
    /// The contents of the local replica. `None` while its databases are closed or cannot be listed.
    pub(crate) async fn inventory(&self, group: GroupId) -> Option<Inventory> {
        let machine = self.running_replica(group)?.machine;
        let databases = machine.databases()?;
        let listed = tokio::task::spawn_blocking(move || databases.restore_files().list())
            .await
            .ok()?
            .ok()?
            .into_iter();
        let restore_copies = listed.map(|(database, file, used_by)| RestoreCopy {
            database,
            sum: file.sum,
            used_by,
        });
        let (fenced, unrecoverable) = machine.fences();
        let mut awaiting_space = fenced.clone();
        awaiting_space.retain(|id| machine.awaits_space(id));
        Some(Inventory {
            fenced,
            awaiting_space,
            unrecoverable,
            restore_copies: restore_copies.collect(),
        })
    }

    /// Where the histories of the local replica start. `None` unless it has received every committed entry.
    pub(crate) async fn history_starts(
        &self,
        group: GroupId,
        deadline: Instant,
    ) -> Option<BTreeMap<DatabaseId, Timestamp>> {
        let replica = self.running_replica(group)?;
        replica
            .group
            .confirm_in(QueueKey::GROUP, deadline)
            .await
            .ok()?;
        let databases = replica.machine.databases()?;
        tokio::task::spawn_blocking(move || databases.histories().starts())
            .await
            .ok()
    }

    /// The databases on this node whose last copy has failed its check.
    pub(crate) fn damaged(&self) -> Vec<DatabaseId> {
        self.0
            .machines
            .read()
            .values()
            .filter_map(|machine| machine.databases())
            .flat_map(|databases| databases.damaged())
            .collect()
    }

    /// The databases of the local replica that wait to be rebuilt.
    pub(crate) fn fenced(&self, group: GroupId) -> BTreeSet<DatabaseId> {
        let replica = self.running_replica(group);
        replica
            .map(|replica| replica.machine.fences().0)
            .unwrap_or_default()
    }
}
