//! Keeps enough copies of every file, on the right members. Each node does this for the databases whose groups it leads.

use std::collections::{BTreeSet, HashMap};
use std::pin::pin;
use std::sync::Weak;
use std::time::{Duration, Instant};

use futures::future::ready;
use futures::{StreamExt, stream};
use orama_cluster::membership::Locations;
use orama_proto::file::FileId;
use orama_proto::sql::{DatabaseId, SqlOp};
use orama_proto::topology::NodeState;
use orama_proto::{NodeId, RequestId, Timestamp};
use serde::Deserialize;

use super::holders::Holders;
use super::placement::by_preference;
use super::record::is_transient;
use super::{Inner, StorageError};
use crate::database::SqlCaller;
use crate::database::tables::{params, platform_op};
use crate::metadata::NamespaceFlag;

/// How often the cluster's members and files are checked.
const ROUND_INTERVAL: Duration = Duration::from_secs(2);
/// How often a fully replicated database is checked while the nodes stay the same.
const RECHECK_INTERVAL: Duration = Duration::from_secs(60);
/// How often the placement of all files is checked while the nodes stay the same, because a move may have failed.
const REBALANCE_INTERVAL: Duration = Duration::from_secs(3600);
/// The number of files that one repair query returns.
const PAGE: u64 = 64;
/// Files that are copied at the same time.
pub(super) const COPY_CONCURRENCY: usize = 8;
/// The time limit for copying one database's files in a round.
const DATABASE_COPY_TIMEOUT: Duration = Duration::from_secs(10);
/// How many nodes are tried as the target of a copy.
const NODES_TRIED_MAX: usize = 3;

pub(super) const SETS: &str =
    "SELECT holders, count(*) AS files FROM _orama_files GROUP BY holders";
pub(super) const FILES_IN_SET: &str =
    "SELECT cid FROM _orama_files WHERE holders = ?1 AND cid > ?2 ORDER BY cid LIMIT ?3";
const MOVE: &str = "UPDATE _orama_files SET holders = ?3 WHERE cid = ?1 AND holders = ?2";
const EXPIRED: &str = "SELECT cid FROM _orama_files WHERE ends <= ?1 LIMIT 1";
/// The limit keeps the statement within a transaction's steps.
const DELETE_EXPIRED: &str = "DELETE FROM _orama_files \
    WHERE cid IN (SELECT cid FROM _orama_files WHERE ends <= ?1 ORDER BY ends LIMIT 20000)";

/// Files that are on the same nodes.
#[derive(Deserialize)]
pub(super) struct FileSet {
    pub(super) holders: Holders,
    pub(super) files: u64,
}

#[derive(Deserialize)]
struct Row {
    cid: String,
}

/// The members, by their roles in replication.
#[derive(Clone, PartialEq, Eq, Default)]
pub(super) struct Nodes {
    /// Nodes whose copies count towards the replication factor: members that are neither leaving nor lost.
    pub(super) staying: BTreeSet<NodeId>,
    /// Nodes that can take copies now.
    pub(super) writable: BTreeSet<NodeId>,
    /// Nodes that can be read from, also while they leave.
    readable: BTreeSet<NodeId>,
    pub(super) locations: Locations,
}

/// The result of the last check of a database.
struct LastCheck {
    at: Instant,
    nodes: Nodes,
    totals: Totals,
}

#[derive(Default)]
struct Totals {
    /// Copies that are still missing.
    missing: u64,
    /// Files whose records name no member.
    lost: u64,
    bytes: u64,
}

/// A pass over the files of a database, which moves the misplaced ones.
struct Pass {
    began: Instant,
    nodes: Nodes,
    /// The cursor: the last content ID checked, or `None` when the pass is complete.
    after: Option<String>,
}

/// The statement that replaces a file's holders, unless they have changed.
pub(super) fn move_op(cid: &str, holders: &Holders, new_holders: Vec<NodeId>) -> SqlOp {
    platform_op(MOVE, params![cid, holders, &Holders::new(new_holders)])
}

pub(super) async fn run(storage: Weak<Inner>) {
    let mut last_checks: HashMap<DatabaseId, LastCheck> = HashMap::new();
    let mut passes: HashMap<DatabaseId, Pass> = HashMap::new();
    loop {
        tokio::time::sleep(ROUND_INTERVAL).await;
        let Some(storage) = storage.upgrade() else {
            return;
        };
        let nodes = storage.nodes().await;
        let meta = storage.cluster.meta();
        let data = storage.cluster.data();
        let led = data.led_groups().into_iter().collect();
        let databases = NamespaceFlag::FILES.databases(meta, &led);
        last_checks.retain(|database, _| databases.contains(database));
        passes.retain(|database, pass| {
            let is_outdated = pass.after.is_none() && pass.began.elapsed() >= REBALANCE_INTERVAL;
            databases.contains(database) && pass.nodes == nodes && !is_outdated
        });
        let topology = storage.cluster.topology();
        let is_handing_over = topology
            .nodes
            .values()
            .any(|member| member.state == NodeState::Leaving);
        for database in databases.clone() {
            let due = last_checks.get(&database).is_none_or(|check| {
                is_handing_over
                    || check.totals.missing > 0
                    || check.nodes != nodes
                    || check.at.elapsed() >= RECHECK_INTERVAL
            });
            if !due {
                continue;
            }
            if let Err(error) = storage.delete_expired_objects(&database).await {
                tracing::debug!(%database, %error, "deleting expired objects is postponed");
            }
            match storage.repair(&database, &nodes).await {
                Ok(totals) => {
                    let check = LastCheck {
                        at: Instant::now(),
                        nodes: nodes.clone(),
                        totals,
                    };
                    last_checks.insert(database, check);
                }
                Err(error) if is_transient(&error) => {
                    tracing::debug!(%database, %error, "the file replication check is postponed");
                }
                Err(error) => {
                    tracing::warn!(%database, %error, "the file replication check failed");
                }
            }
        }
        let sum = |field: fn(&LastCheck) -> u64| {
            i64::try_from(last_checks.values().map(field).sum::<u64>()).unwrap_or(i64::MAX)
        };
        storage
            .metrics
            .missing
            .set(sum(|check| check.totals.missing));
        storage.metrics.bytes.set(sum(|check| check.totals.bytes));
        storage.lost.lock().without_holder = last_checks
            .iter()
            .map(|(database, check)| (database.clone(), check.totals.lost))
            .collect();
        for database in &databases {
            passes.entry(database.clone()).or_insert_with(|| Pass {
                began: Instant::now(),
                nodes: nodes.clone(),
                after: Some(String::new()),
            });
        }
        storage.continue_passes(&mut passes).await;
    }
}

impl Inner {
    /// Continues the unfinished rebalancing passes for a limited time, because repairs are more urgent.
    async fn continue_passes(&self, passes: &mut HashMap<DatabaseId, Pass>) {
        let deadline = Instant::now() + DATABASE_COPY_TIMEOUT;
        let mut unfinished =
            Vec::from_iter(passes.iter_mut().filter(|(_, pass)| pass.after.is_some()));
        let gauge = &self.metrics.rebalancing;
        gauge.set(i64::try_from(unfinished.len()).unwrap_or(i64::MAX));
        while let Some((database, pass)) = unfinished.pop().filter(|_| Instant::now() < deadline) {
            let after = pass.after.clone().unwrap_or_default();
            match self.rebalance(database, after, &pass.nodes).await {
                Ok(after) => pass.after = after,
                Err(error) => tracing::debug!(%database, %error, "moving files is postponed"),
            }
            gauge.sub(pass.after.is_none().into());
        }
    }

    async fn nodes(&self) -> Nodes {
        let locations = self.cluster.locations(true).await;
        let topology = self.cluster.topology();
        let mut readable: BTreeSet<NodeId> = self.cluster.linked().iter().map(|m| m.id).collect();
        readable.insert(self.cluster.node_id());
        let mut writable = readable.clone();
        writable.retain(|node| {
            let member = topology.nodes.get(node);
            member.is_some_and(|member| member.state == NodeState::Active)
                && !self.cluster.is_impaired(*node)
        });
        Nodes {
            staying: self.staying(),
            writable,
            readable,
            locations,
        }
    }

    /// Makes missing copies.
    async fn repair(&self, database: &DatabaseId, nodes: &Nodes) -> Result<Totals, StorageError> {
        let request_id = RequestId::random();
        let caller = SqlCaller::new(&database.namespace, &request_id);
        let was_restoring = self
            .cluster
            .meta()
            .is_restoring(database.namespace.as_str());
        let sets: Vec<FileSet> = self.rows(caller, SETS, Vec::new()).await?;
        if sets.is_empty() {
            return Ok(Totals::default());
        }
        let now = params![Timestamp::settled()];
        let expired: Vec<Row> = self.rows(caller, EXPIRED, now.clone()).await?;
        // A restore would upload an expired file again, as a new one.
        let is_restoring = self
            .cluster
            .meta()
            .is_restoring(database.namespace.as_str());
        if !expired.is_empty() && !is_restoring {
            self.maintain(database, vec![platform_op(DELETE_EXPIRED, now)])
                .await?;
        }
        let target_copies = nodes.staying.len().min(self.copies());
        let deadline = Instant::now() + DATABASE_COPY_TIMEOUT;
        let mut missing = 0;
        let mut lost = 0;
        for set in sets {
            // A restore records its files before it uploads them.
            if !was_restoring && self.names_no_member(&set.holders) {
                lost += set.files;
            }
            let current = set.holders.nodes();
            let mut healthy = current.clone();
            healthy.retain(|node| nodes.staying.contains(node));
            let shortfall = target_copies.saturating_sub(healthy.len());
            let has_leaving_holder = current.iter().any(|node| self.is_leaving(*node));
            if current.is_empty() || (shortfall == 0 && !has_leaving_holder) {
                continue;
            }
            missing += (shortfall as u64) * set.files;
            let job = CopyJob {
                database,
                current: &current,
                healthy: &healthy,
                needs_copy: shortfall > 0,
                has_leaving_holder,
                nodes,
            };
            let copied = self.copy_set(caller, &set.holders, &job, deadline).await?;
            missing = missing.saturating_sub(copied);
        }
        let bytes = self.used(caller).await?;
        Ok(Totals {
            missing,
            lost,
            bytes,
        })
    }

    /// Adds one copy of each file in an under-replicated set, and removes leaving nodes from the recorded holders
    /// once enough others have the file.
    /// Returns the number of files copied.
    async fn copy_set(
        &self,
        caller: SqlCaller<'_>,
        holders: &Holders,
        job: &CopyJob<'_>,
        deadline: Instant,
    ) -> Result<u64, StorageError> {
        let mut after = String::new();
        let mut copied = 0;
        while Instant::now() < deadline {
            let args = params![holders, after, PAGE];
            let rows: Vec<Row> = self.rows(caller, FILES_IN_SET, args).await?;
            let Some(last) = rows.last() else {
                break;
            };
            // Advance the cursor even if copies fail, so that they do not block the remaining files.
            after = last.cid.clone();
            let files: Vec<FileId> = rows
                .iter()
                .filter_map(|row| FileId::parse(&row.cid).ok())
                .collect();
            let copies = stream::iter(files)
                .map(|id| self.copy_one(id, job))
                .buffer_unordered(COPY_CONCURRENCY)
                .filter_map(ready);
            // Copies are recorded soon after they are made, because unrecorded ones are deleted after a while.
            let mut batches = pin!(copies.ready_chunks(COPY_CONCURRENCY));
            while let Some(batch) = batches.next().await {
                copied += batch.iter().filter(|moved| moved.is_copied).count() as u64;
                let moved = batch
                    .into_iter()
                    .map(|moved| move_op(&moved.id.to_string(), holders, moved.holders));
                self.maintain(job.database, moved.collect()).await?;
            }
        }
        self.metrics.copied.inc_by(copied);
        Ok(copied)
    }

    /// Copies a file if it is under-replicated. Returns its new holders, unless they stay the same.
    async fn copy_one(&self, id: FileId, job: &CopyJob<'_>) -> Option<Moved> {
        let added = if job.needs_copy {
            self.add_copy(id, job).await
        } else {
            None
        };
        if added.is_none() && !job.has_leaving_holder {
            return None;
        }
        let mut holders = Vec::from_iter(job.healthy.iter().copied().chain(added));
        let topology = self.cluster.topology();
        let outgoing = job.current.iter().filter(|node| !holders.contains(node));
        let outgoing = Vec::from_iter(outgoing.filter(|node| topology.nodes.contains_key(node)));
        if !outgoing.is_empty() && !self.has_majority(id, job, added).await {
            holders.extend(outgoing);
        }
        let is_changed = added.is_some() || holders.len() != job.current.len();
        (is_changed && !holders.is_empty()).then_some(Moved {
            id,
            holders,
            is_copied: added.is_some(),
        })
    }

    /// Copies a file to one more node, and returns that node.
    async fn add_copy(&self, id: FileId, job: &CopyJob<'_>) -> Option<NodeId> {
        let nodes = job.nodes;
        // A draining member is the last resort, and only so that another can leave.
        let mut candidates = &nodes.writable - &job.current.iter().copied().collect();
        if candidates.is_empty() && job.has_leaving_holder {
            candidates = &nodes.staying & &nodes.readable;
            candidates.retain(|node| !job.current.contains(node));
        }
        let is_slow = |node| !self.cluster.is_healthy(node);
        let targets = by_preference(id, candidates, job.healthy, &nodes.locations, is_slow);
        for to in Vec::from_iter(targets.take(NODES_TRIED_MAX)) {
            if self
                .copy_from_any(job.database, id, job.current, to, nodes)
                .await
            {
                return Some(to);
            }
        }
        tracing::info!(file = %id, "replicating a file is postponed");
        None
    }

    /// Whether a majority of the copies that a file should have is verified now, on nodes that stay. A record alone
    /// does not show that a holder still has the file.
    async fn has_majority(&self, id: FileId, job: &CopyJob<'_>, added: Option<NodeId>) -> bool {
        let needed = self.copies() / 2 + 1;
        let mut verified = usize::from(added.is_some());
        for holder in job
            .healthy
            .iter()
            .filter(|node| job.nodes.readable.contains(node))
        {
            if verified < needed
                && self
                    .copy_from_any(job.database, id, job.current, *holder, job.nodes)
                    .await
            {
                verified += 1;
            }
        }
        verified >= needed
    }

    /// Copies a file to `to` from a reachable holder. Returns whether `to` now has a verified copy.
    pub(super) async fn copy_from_any(
        &self,
        database: &DatabaseId,
        id: FileId,
        holders: &[NodeId],
        to: NodeId,
        nodes: &Nodes,
    ) -> bool {
        let readable = holders.iter().filter(|node| nodes.readable.contains(*node));
        let mut from: Vec<NodeId> = readable.copied().collect();
        from.sort_by_key(|node| (*node == to, !self.cluster.is_healthy(*node)));
        if from.is_empty() {
            // After a recovery, this node may have a copy although the recorded holders are lost.
            from.push(self.cluster.node_id());
        }
        for from in from {
            match self.files.copy_to(to, database, id, from).await {
                Ok(()) => return true,
                Err(error) => {
                    tracing::debug!(file = %id, %from, %to, %error, "copying a file failed; trying another replica");
                }
            }
        }
        false
    }

    fn is_leaving(&self, node: NodeId) -> bool {
        let topology = self.cluster.topology();
        let member = topology.nodes.get(&node);
        member.is_none_or(|member| member.state == NodeState::Leaving)
    }
}

/// The replication state that the files of a set share.
struct CopyJob<'a> {
    database: &'a DatabaseId,
    current: &'a [NodeId],
    /// The current holders that are neither leaving nor lost.
    healthy: &'a [NodeId],
    needs_copy: bool,
    /// Whether a current holder is leaving or has left.
    has_leaving_holder: bool,
    nodes: &'a Nodes,
}

/// A file whose record is to change.
struct Moved {
    id: FileId,
    holders: Vec<NodeId>,
    /// Whether it got another copy.
    is_copied: bool,
}
