//! Defines a usable replica, and when an outgoing replica may be removed. These are pure functions of the replicas'
//! reports. The controller, the choice of leader, the status and the metrics all use them.

use std::collections::{BTreeMap, BTreeSet};

use orama_proto::NodeId;
use orama_proto::api::ReplicaDefect;
use orama_proto::sql::DatabaseId;
use serde::{Deserialize, Serialize};

use super::stored::ReplicaData;
use crate::data::{Inventory, RestoreCopy};

/// The state of a replica, according to itself. Members exchange it, so its fields and their order are a wire format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ReplicaReport {
    pub(super) progress: Progress,
    pub(super) is_leader: bool,
    pub(super) is_disk_full: bool,
    /// The index up to which it has applied every entry.
    pub(super) applied: u64,
    /// The last entry in its newest snapshot.
    pub(super) snapshot: u64,
    pub(super) inventory: Inventory,
    /// From the leader: the members that lack the group's cache.
    pub(super) without_cache: BTreeSet<NodeId>,
}

/// How a replica follows its group's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Progress {
    /// It has applied every entry that was committed when it was asked.
    Applied,
    /// It has received those entries, and is applying them.
    Received,
    /// It lacks entries or cannot reach the leader, or its node is impaired.
    Behind,
    /// It has stopped or cannot start.
    Stopped,
}

impl ReplicaReport {
    pub(super) fn new(progress: Progress) -> Self {
        Self {
            progress,
            is_leader: false,
            is_disk_full: false,
            applied: 0,
            snapshot: 0,
            inventory: Inventory::default(),
            without_cache: BTreeSet::new(),
        }
    }

    /// Whether the replica can apply or replay the restore, or will never have to.
    fn covers(&self, copy: &RestoreCopy) -> bool {
        let mut own = self.inventory.restore_copies.iter();
        own.any(|own| own.database == copy.database && own.sum == copy.sum)
            || copy.used_by.is_some_and(|index| index <= self.snapshot)
    }
}

/// The reports of one group's replicas.
#[derive(Debug, Clone, Default)]
pub(super) struct Survey {
    reports: BTreeMap<NodeId, ReplicaReport>,
    lost: BTreeSet<DatabaseId>,
}

impl Survey {
    /// `members` are the nodes that may have the group's data. Those without a report did not respond.
    pub(super) fn new(
        members: &BTreeSet<NodeId>,
        reports: BTreeMap<NodeId, ReplicaReport>,
    ) -> Self {
        let unrecoverable = members.iter().map(|node| match reports.get(node) {
            Some(report) => report.inventory.unrecoverable.clone(),
            // A silent member may have the last good copy.
            None => BTreeSet::new(),
        });
        let lost = unrecoverable.reduce(|all, one| &all & &one);
        Self {
            reports,
            lost: lost.unwrap_or_default(),
        }
    }

    /// The databases that no replica has or can rebuild. They count against no replica, or one tenant's loss would
    /// block every change of the group.
    pub(super) fn lost(&self) -> &BTreeSet<DatabaseId> {
        &self.lost
    }

    /// The databases that are fenced on a node and not lost.
    pub(super) fn fenced_on(&self, node: NodeId) -> impl Iterator<Item = &DatabaseId> {
        let report = self.reports.get(&node).into_iter();
        report.flat_map(|report| report.inventory.fenced.difference(&self.lost))
    }

    /// Whether a database is fenced on a node only for lack of disk space.
    pub(super) fn awaits_space(&self, node: NodeId, database: &DatabaseId) -> bool {
        let report = self.reports.get(&node);
        report.is_some_and(|report| report.inventory.awaiting_space.contains(database))
    }

    /// Why a node's replica is not usable. A usable replica responds, runs, has disk space, has no fenced database, and
    /// has applied every committed entry, or at least as many as the leader.
    pub(super) fn defect(&self, node: NodeId) -> Option<ReplicaDefect> {
        let Some(report) = self.reports.get(&node) else {
            return Some(ReplicaDefect::Unreachable);
        };
        match report.progress {
            Progress::Stopped => Some(ReplicaDefect::Stopped),
            _ if self.fenced_on(node).next().is_some() => Some(ReplicaDefect::Fenced),
            _ if report.is_disk_full => Some(ReplicaDefect::DiskFull),
            Progress::Applied => None,
            // One tenant's long transaction delays all replicas alike.
            Progress::Received if self.leader().is_some_and(|it| it.applied <= report.applied) => {
                None
            }
            Progress::Received | Progress::Behind => Some(ReplicaDefect::CatchingUp),
        }
    }

    /// The nodes whose replicas have no defect.
    pub(super) fn usable(&self) -> BTreeSet<NodeId> {
        let nodes = self.reports.keys().copied();
        nodes.filter(|node| self.defect(*node).is_none()).collect()
    }

    /// The databases of which `node` may have the only usable copy.
    pub(super) fn only_on(&self, node: NodeId) -> BTreeSet<DatabaseId> {
        let others = self
            .reports
            .iter()
            .filter(|(other, report)| **other != node && report.progress != Progress::Stopped);
        let fenced = others.map(|(_, report)| report.inventory.fenced.clone());
        let fenced_elsewhere = fenced.reduce(|all, one| &all & &one).unwrap_or_default();
        match self.reports.get(&node) {
            Some(report) => &fenced_elsewhere - &report.inventory.unrecoverable,
            None => fenced_elsewhere,
        }
    }

    /// The first kind of data that `holder` lacks, of what the group keeps on nodes other than `holders`.
    pub(super) fn missing(
        &self,
        holder: NodeId,
        holders: &BTreeSet<NodeId>,
    ) -> Option<ReplicaData> {
        let mut kinds = ReplicaData::ALL.into_iter();
        kinds.find(|kind| !self.has(holder, *kind, holders))
    }

    /// Whether a majority of `holders` has a usable copy of every kind, so that the other replicas may be removed.
    pub(super) fn may_release(&self, holders: &BTreeSet<NodeId>) -> bool {
        let complete = holders
            .iter()
            .filter(|node| self.missing(**node, holders).is_none());
        complete.count() * 2 > holders.len()
    }

    /// The entry that `holder` must include in a snapshot, because it lacks the copy for that restore.
    pub(super) fn snapshot_needed(
        &self,
        holder: NodeId,
        holders: &BTreeSet<NodeId>,
    ) -> Option<u64> {
        let report = self
            .reports
            .get(&holder)
            .filter(|_| self.defect(holder).is_none())?;
        let uncovered = self
            .outgoing_copies(holders)
            .filter(|copy| !report.covers(copy));
        uncovered.filter_map(|copy| copy.used_by).max()
    }

    /// The restore copies on nodes other than `holders`.
    fn outgoing_copies(&self, holders: &BTreeSet<NodeId>) -> impl Iterator<Item = &RestoreCopy> {
        let outgoing = self
            .reports
            .iter()
            .filter(|(node, _)| !holders.contains(node));
        let copies = outgoing.flat_map(|(_, report)| &report.inventory.restore_copies);
        // A lost database postpones snapshots for good, so only restores that may still come are waited for.
        copies.filter(|copy| copy.used_by.is_none() || self.lost.is_empty())
    }

    fn has(&self, holder: NodeId, kind: ReplicaData, holders: &BTreeSet<NodeId>) -> bool {
        let Some(report) = self.reports.get(&holder) else {
            return false;
        };
        match kind {
            ReplicaData::Databases => self.defect(holder).is_none(),
            ReplicaData::RestoreCopies => self
                .outgoing_copies(holders)
                .all(|copy| report.covers(copy)),
            ReplicaData::Cache => self
                .leader()
                .is_some_and(|it| !it.without_cache.contains(&holder)),
        }
    }

    fn leader(&self) -> Option<&ReplicaReport> {
        self.reports.values().find(|report| report.is_leader)
    }
}
