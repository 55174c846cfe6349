//! Tells whether a leaving member's files have been handed over, and finds the files that depend on one member.
//! `replication.rs` makes the copies.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures::{StreamExt, stream};
use orama_cluster::membership::stored::{Copies, Inspection, NodeStore};
use orama_cluster::mesh::BoxFuture;
use orama_proto::file::FileId;
use orama_proto::sql::DatabaseId;
use orama_proto::topology::NodeState;
use orama_proto::{GroupId, NodeId, RequestId};
use parking_lot::Mutex;
use serde::Deserialize;

use super::replication::{COPY_CONCURRENCY, FILES_IN_SET, FileSet, SETS};
use super::{Inner, StorageError};
use crate::database::SqlCaller;
use crate::database::tables::params;
use crate::metadata::NamespaceFlag;

const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);
/// A round ends when it has found this many namespaces to wait for.
const WAITING_MAX: usize = 5;
/// The number of files that one query returns.
const PAGE: u64 = 500;
/// The number of results of verifications that are remembered.
const VERIFIED_MAX: usize = 100_000;

#[derive(Deserialize)]
struct Row {
    cid: String,
}

/// The [`NodeStore`] of stored files.
#[derive(Clone)]
pub(super) struct FileHandover {
    storage: Weak<Inner>,
    /// Whether this node's copy of a file is intact, so that no round reads it again.
    verified: Arc<Mutex<HashMap<(DatabaseId, FileId), bool>>>,
}

impl NodeStore for FileHandover {
    fn hand_over(&self, node: NodeId) -> BoxFuture<'static, Vec<String>> {
        let handover = self.clone();
        Box::pin(async move {
            let waiting = handover.round(node).await;
            waiting.unwrap_or_else(|| vec!["a check of its stored files".to_owned()])
        })
    }

    fn lost(&self) -> Vec<String> {
        self.storage
            .upgrade()
            .map(|storage| storage.lost.lock().describe())
            .unwrap_or_default()
    }

    fn copies(&self, node: NodeId, limits: Inspection) -> BoxFuture<'static, Copies> {
        let storage = self.storage.upgrade();
        Box::pin(async move {
            let located = async { Some(storage?.locate_files(node, limits.verify_until).await) };
            let copies = tokio::time::timeout_at(limits.deadline.into(), located).await;
            copies.ok().flatten().unwrap_or_else(|| Copies {
                only_there: vec!["stored files that could not be checked".to_owned()],
                lacking: Vec::new(),
            })
        })
    }
}

impl FileHandover {
    pub(super) fn new(storage: Weak<Inner>) -> Self {
        Self {
            storage,
            verified: Arc::default(),
        }
    }

    /// Returns what `node` still waits for, or `None` if that is unknown.
    async fn round(&self, node: NodeId) -> Option<Vec<String>> {
        let storage = self.storage.upgrade()?;
        let meta = storage.cluster.meta();
        meta.confirm(Instant::now() + CONFIRM_TIMEOUT).await.ok()?;
        let mut waiting = Vec::new();
        for database in storage.databases_with_files() {
            let namespace = &database.namespace;
            match self.pending(&storage, &database, node).await {
                Ok(sets) if sets.is_empty() => {}
                Ok(sets) => {
                    let count: u64 = sets.iter().map(|set| set.files).sum();
                    let targets = storage.members_lacking(&sets);
                    waiting.push(format!("{count} stored file(s) of {namespace} to be copied or verified (by {targets})"));
                }
                // The files cannot be read without their records anyway.
                Err(_) if storage.cluster.is_lost(&database).await => {}
                Err(error) => waiting.push(format!(
                    "a check of the stored files of {namespace} ({error})"
                )),
            }
            if waiting.len() >= WAITING_MAX {
                break;
            }
        }
        Some(waiting)
    }

    /// The sets of files that are recorded on `node`, or none if it lacks all their files.
    async fn pending(
        &self,
        storage: &Inner,
        database: &DatabaseId,
        node: NodeId,
    ) -> Result<Vec<FileSet>, StorageError> {
        let sets = storage.sets_on(database, node).await?;
        if node != storage.cluster.node_id() {
            return Ok(sets);
        }
        for set in &sets {
            let mut page = storage.files_after(database, set, None).await?;
            while !page.is_empty() {
                for id in &page {
                    if self.is_intact(storage, database, *id).await? {
                        return Ok(sets);
                    }
                }
                page = storage.files_after(database, set, page.last()).await?;
            }
        }
        Ok(Vec::new())
    }

    async fn is_intact(
        &self,
        storage: &Inner,
        database: &DatabaseId,
        id: FileId,
    ) -> Result<bool, StorageError> {
        let key = (database.clone(), id);
        if let Some(is_intact) = self.verified.lock().get(&key) {
            return Ok(*is_intact);
        }
        let is_intact = storage.files.has_intact_copy(database, id).await?;
        if !is_intact {
            tracing::warn!(%database, file = %id, "this node cannot hand over a file, because its copy is missing or damaged");
        }
        let mut verified = self.verified.lock();
        if verified.len() >= VERIFIED_MAX {
            verified.clear();
        }
        verified.insert(key, is_intact);
        Ok(is_intact)
    }
}

impl Inner {
    fn databases_with_files(&self) -> Vec<DatabaseId> {
        let groups = (1..=self.cluster.topology().data_groups).map(GroupId);
        NamespaceFlag::FILES.databases(self.cluster.meta(), &groups.collect())
    }

    /// Names the staying members that may have to take a copy, or else all that stay.
    fn members_lacking(&self, sets: &[FileSet]) -> String {
        let topology = self.cluster.topology();
        let staying = topology
            .nodes
            .values()
            .filter(|member| member.state != NodeState::Leaving);
        let lacks = |id| sets.iter().any(|set| !set.holders.nodes().contains(&id));
        let has_target = staying.clone().any(|member| lacks(member.id));
        let named = staying.filter(|member| !has_target || lacks(member.id));
        let names = BTreeSet::from_iter(named.map(|member| member.name.as_str()));
        Vec::from_iter(names).join(", ")
    }

    /// The sets of files whose records name `node` as a holder.
    async fn sets_on(
        &self,
        database: &DatabaseId,
        node: NodeId,
    ) -> Result<Vec<FileSet>, StorageError> {
        let request_id = RequestId::random();
        let caller = SqlCaller::new(&database.namespace, &request_id);
        let mut sets: Vec<FileSet> = self.rows(caller, SETS, Vec::new()).await?;
        sets.retain(|set| set.holders.nodes().contains(&node));
        Ok(sets)
    }

    /// One page of the files in a set.
    async fn files_after(
        &self,
        database: &DatabaseId,
        set: &FileSet,
        after: Option<&FileId>,
    ) -> Result<Vec<FileId>, StorageError> {
        let request_id = RequestId::random();
        let caller = SqlCaller::new(&database.namespace, &request_id);
        let after = after.map(FileId::to_string).unwrap_or_default();
        let args = params![&set.holders, after, PAGE];
        let rows: Vec<Row> = self.rows(caller, FILES_IN_SET, args).await?;
        Ok(rows
            .iter()
            .filter_map(|row| FileId::parse(&row.cid).ok())
            .collect())
    }

    async fn locate_files(&self, node: NodeId, verify_until: Instant) -> Copies {
        let mut reachable =
            BTreeSet::from_iter(self.cluster.linked().iter().map(|member| member.id));
        reachable.insert(self.cluster.node_id());
        let mut copies = Copies::default();
        for database in self.databases_with_files() {
            let namespace = &database.namespace;
            let Ok((only_there, lacking)) = self
                .count_sole_copies(&database, node, &reachable, verify_until)
                .await
            else {
                if self.cluster.is_lost(&database).await {
                    continue;
                }
                let unchecked =
                    format!("the stored files of {namespace}, which could not be checked");
                copies.only_there.push(unchecked);
                continue;
            };
            let describe =
                |count: u64| (count > 0).then(|| format!("{count} stored file(s) of {namespace}"));
            copies.only_there.extend(describe(only_there));
            copies.lacking.extend(describe(lacking));
        }
        copies
    }

    /// Of the files that no reachable holder but `node` has: how many it may have, and how many it lacks.
    async fn count_sole_copies(
        &self,
        database: &DatabaseId,
        node: NodeId,
        reachable: &BTreeSet<NodeId>,
        verify_until: Instant,
    ) -> Result<(u64, u64), StorageError> {
        let mut count = 0;
        let mut lacking = 0;
        for set in self.sets_on(database, node).await? {
            let mut others = set.holders.nodes();
            others.retain(|holder| *holder != node && reachable.contains(holder));
            let sole = if others.is_empty() {
                count += set.files;
                // Each file takes a request, so only one page is looked at. The node's log names all that it lacks.
                self.files_after(database, &set, None).await?
            } else {
                let mut damaged = Vec::new();
                if Instant::now() < verify_until {
                    let search = self.find_damaged(database, &set, node, &others, &mut damaged);
                    let searched = tokio::time::timeout_at(verify_until.into(), search).await;
                    searched.unwrap_or(Ok(()))?;
                }
                count += damaged.len() as u64;
                damaged
            };
            for id in sole.into_iter().filter(|_| reachable.contains(&node)) {
                lacking += u64::from(self.files.read(database, id, vec![node]).await.is_err());
            }
        }
        Ok((count.saturating_sub(lacking), lacking))
    }

    /// Collects the files of a set of which none of `others` has an intact copy, or can get one from `node`.
    async fn find_damaged(
        &self,
        database: &DatabaseId,
        set: &FileSet,
        node: NodeId,
        others: &[NodeId],
        damaged: &mut Vec<FileId>,
    ) -> Result<(), StorageError> {
        let mut page = self.files_after(database, set, None).await?;
        while !page.is_empty() {
            let mut checks = stream::iter(page.clone())
                .map(|id| async move {
                    for other in others {
                        if self.files.copy_to(*other, database, id, node).await.is_ok() {
                            return None;
                        }
                    }
                    Some(id)
                })
                .buffer_unordered(COPY_CONCURRENCY);
            while let Some(checked) = checks.next().await {
                damaged.extend(checked);
            }
            page = self.files_after(database, set, page.last()).await?;
        }
        Ok(())
    }
}
