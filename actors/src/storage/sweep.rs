//! Deletes local files whose records do not list this node: deleted files, moved files, and aborted uploads.

use std::collections::HashSet;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use orama_proto::file::FileId;
use orama_proto::sql::DatabaseId;
use orama_proto::{Namespace, RequestId, Timestamp};
use serde::Deserialize;

use super::holders::Holders;
use super::{Inner, Storage, StorageError};
use crate::database::SqlCaller;
use crate::database::tables::params;

const SWEEP_INTERVAL: Duration = Duration::from_secs(300);
/// Newer files are never swept, because replication may take ten minutes before a file is recorded.
const SWEEP_MIN_AGE: Duration = Duration::from_secs(900);
/// Files that are looked up in one query.
const LOOKUP_BATCH: usize = 500;
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);

const RECORDED: &str =
    "SELECT cid, holders FROM _orama_files WHERE cid IN (SELECT value FROM json_each(?1))";

#[derive(Deserialize)]
struct Row {
    cid: String,
    holders: Holders,
}

pub(super) async fn run(storage: Weak<Inner>) {
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        let Some(storage) = storage.upgrade() else {
            return;
        };
        if let Err(why) = storage.sweep().await {
            tracing::debug!(why, "deleting unused files is postponed");
        }
    }
}

/// Runs file operations on a blocking thread.
async fn on_disk<T: Send + 'static>(
    work: impl FnOnce() -> std::io::Result<T> + Send + 'static,
) -> Result<T, String> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|e| e.to_string())?.map_err(|e| e.to_string())
}

impl Storage {
    /// Deletes the files of a namespace whose deletion this node has applied. It needs no quorum, so it works on a full
    /// disk. [`Self::erase`] makes up for a failure.
    pub(crate) async fn remove_deleted(&self, database: &DatabaseId) {
        let files = self.0.files.clone();
        let directory = database.to_string();
        if let Err(why) = on_disk(move || files.delete_all(&directory)).await {
            tracing::warn!(%database, why, "deleting the files of a deleted namespace is postponed");
        }
    }

    /// Deletes the files of deleted namespaces.
    pub(crate) async fn erase(&self) -> Result<(), String> {
        let files = self.0.files.clone();
        let listed = on_disk(move || files.directories()).await?;
        self.0.confirm_metadata().await?;
        // An error in one directory does not stop the others.
        let mut result = Ok(());
        for directory in listed {
            result = result.and(self.0.sweep_one(&directory, HashSet::new()).await);
        }
        result
    }
}

impl Inner {
    /// Confirms that the metadata is current. Otherwise a partitioned node could mistake a new namespace for a deleted
    /// one.
    async fn confirm_metadata(&self) -> Result<(), String> {
        let deadline = Instant::now() + CONFIRM_TIMEOUT;
        let confirmed = self.cluster.meta().confirm(deadline).await;
        confirmed.map_err(|error| error.to_string())
    }

    async fn sweep(self: &Arc<Self>) -> Result<(), String> {
        if self.cluster.orphan_cleanup_paused() {
            return Ok(());
        }
        let files = self.files.clone();
        let listed = on_disk(move || files.list(SWEEP_MIN_AGE)).await?;
        self.confirm_metadata().await?;
        for (directory, ids) in listed {
            // An error in one directory does not stop the others.
            if let Err(why) = self.sweep_one(&directory, ids).await {
                tracing::warn!(
                    directory,
                    why,
                    "deleting a namespace's unused files is postponed"
                );
            }
        }
        Ok(())
    }

    async fn sweep_one(&self, directory: &str, ids: HashSet<FileId>) -> Result<(), String> {
        let Some(database) = namespace(directory) else {
            // The disk may have unrelated directories.
            return Ok(());
        };
        let entry = self.cluster.meta().namespace(&database.namespace);
        let files = self.files.clone();
        if entry.is_none_or(|entry| entry.created_at != database.created_at) {
            let directory = directory.to_owned();
            return on_disk(move || files.delete_all(&directory)).await;
        }
        let unused = self
            .unused(&database, ids)
            .await
            .map_err(|e| e.to_string())?;
        let delete = move || -> std::io::Result<()> {
            for id in unused {
                files.delete(&database, id, SWEEP_MIN_AGE)?;
            }
            Ok(())
        };
        on_disk(delete).await
    }

    /// The files whose records do not list this node as a holder.
    async fn unused(
        &self,
        database: &DatabaseId,
        ids: HashSet<FileId>,
    ) -> Result<HashSet<FileId>, StorageError> {
        let request_id = RequestId::random();
        let caller = SqlCaller::new(&database.namespace, &request_id);
        let this_node = self.cluster.node_id();
        let names: Vec<String> = ids.iter().map(FileId::to_string).collect();
        let mut unused = ids;
        for names in names.chunks(LOOKUP_BATCH) {
            let args = params![serde_json::json!(names)];
            let rows: Vec<Row> = self.rows(caller, RECORDED, args).await?;
            for row in rows {
                if row.holders.nodes().contains(&this_node)
                    && let Ok(id) = FileId::parse(&row.cid)
                {
                    unused.remove(&id);
                }
            }
        }
        Ok(unused)
    }
}

/// The namespace of a directory, which is named after its database.
fn namespace(directory: &str) -> Option<DatabaseId> {
    let (name, born) = directory.rsplit_once('@')?;
    Some(DatabaseId {
        namespace: Namespace::parse(name).ok()?,
        created_at: Timestamp(born.parse().ok()?),
    })
}
