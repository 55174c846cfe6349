//! Counts the files that no member has any more, for the cluster's status and an alert.
//!
//! A group's leader sees the records that name no member. Missing or damaged copies show only when a file is read, so
//! the node on which that failed keeps track of them.

use std::collections::{BTreeMap, HashMap};
use std::sync::Weak;
use std::time::{Duration, Instant};

use orama_proto::RequestId;
use orama_proto::file::FileId;
use orama_proto::sql::DatabaseId;

use super::holders::Holders;
use super::{Inner, StorageError};
use crate::database::SqlCaller;

const ROUND_INTERVAL: Duration = Duration::from_secs(2);
/// How often an unreadable file is tried again. It may have been deleted, or uploaded again.
const RECHECK_INTERVAL: Duration = Duration::from_secs(60);

/// The number of lost files in each namespace.
#[derive(Default)]
pub(super) struct LostFiles {
    pub(super) without_holder: BTreeMap<DatabaseId, u64>,
    unreadable: BTreeMap<DatabaseId, u64>,
}

impl LostFiles {
    fn counts(&self) -> impl Iterator<Item = (&DatabaseId, &u64)> {
        self.without_holder
            .iter()
            .chain(&self.unreadable)
            .filter(|(_, count)| **count > 0)
    }

    pub(super) fn describe(&self) -> Vec<String> {
        self.counts()
            .map(|(database, count)| format!("{count} stored file(s) of {}", database.namespace))
            .collect()
    }
}

pub(super) async fn run(storage: Weak<Inner>) {
    let mut confirmed_at = HashMap::<(DatabaseId, FileId), Instant>::new();
    loop {
        tokio::time::sleep(ROUND_INTERVAL).await;
        let Some(storage) = storage.upgrade() else {
            return;
        };
        for (file, chunk) in storage.files.failed_reads() {
            if confirmed_at
                .get(&file)
                .is_some_and(|at| at.elapsed() < RECHECK_INTERVAL)
            {
                continue;
            }
            let is_lost = storage.is_unreadable(&file.0, file.1, chunk).await;
            if is_lost.unwrap_or(confirmed_at.contains_key(&file)) {
                confirmed_at.insert(file, Instant::now());
            } else {
                storage.files.forget_failed_read(&file);
                confirmed_at.remove(&file);
            }
        }
        let mut lost = storage.lost.lock();
        lost.unreadable.clear();
        for (database, _) in confirmed_at.keys() {
            *lost.unreadable.entry(database.clone()).or_default() += 1;
        }
        let total: u64 = lost.counts().map(|(_, count)| count).sum();
        storage
            .metrics
            .lost
            .set(i64::try_from(total).unwrap_or(i64::MAX));
    }
}

impl Inner {
    pub(super) fn names_no_member(&self, holders: &Holders) -> bool {
        let topology = self.cluster.topology();
        !holders
            .nodes()
            .iter()
            .any(|node| topology.nodes.contains_key(node))
    }

    /// Whether members should have a file, and none has this chunk. `None` while one of them cannot be asked.
    async fn is_unreadable(
        &self,
        database: &DatabaseId,
        id: FileId,
        chunk: Option<u64>,
    ) -> Option<bool> {
        let namespace = self.cluster.meta().namespace(&database.namespace);
        if namespace.is_none_or(|it| it.created_at != database.created_at) {
            return Some(false);
        }
        let request_id = RequestId::random();
        let caller = SqlCaller::new(&database.namespace, &request_id);
        let holders = match self.find(caller, &id.to_string()).await {
            Ok((record, _)) if !self.names_no_member(&record.holders) => record.holders.nodes(),
            Ok(_) | Err(StorageError::NotFound(_)) => return Some(false),
            Err(_) => return None,
        };
        let topology = self.cluster.topology();
        if holders
            .iter()
            .any(|node| topology.nodes.contains_key(node) && !self.cluster.is_healthy(*node))
        {
            return None;
        }
        Some(!self.files.is_readable(database, id, holders, chunk).await)
    }
}
