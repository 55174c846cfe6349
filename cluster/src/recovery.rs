//! Disaster recovery after permanent quorum loss: inspects the remaining data directories and starts a new cluster
//! from one of them.
//!
//! The node becomes a single-node cluster with a new cluster id, which other nodes join with empty directories.
//! Returning members of the old cluster are therefore rejected and cannot reintroduce their old state.
//! `orama_raft::QuorumRecovery` describes how each group is reset.

mod force_new;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use orama_proto::topology::Topology;
use orama_proto::{GroupId, Namespace, NodeId, Timestamp};

pub use force_new::force_new_cluster;

use crate::data_dir::{DataDir, DataDirError, divergence_marker, recovery_marker};
use crate::meta::MetaMachine;
use crate::{data, meta};
use orama_raft::{OfflineStorage, StorageFault, Terms};

/// A directory cannot be inspected, or its node cannot be recovered.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    #[error(transparent)]
    Directory(#[from] DataDirError),
    /// The log, the state or the snapshots cannot be used.
    #[error("{0}")]
    Storage(String),
    /// The node never belonged to a cluster.
    #[error("{0} holds no cluster data: its node never joined a cluster")]
    NoCluster(PathBuf),
    /// The directories belong to different clusters.
    #[error(
        "{one} belongs to cluster {ours}, and {other} to cluster {theirs}: pass directories of one cluster"
    )]
    DifferentClusters {
        one: PathBuf,
        ours: String,
        other: PathBuf,
        theirs: String,
    },
    /// The directories to import a group from have different histories.
    #[error(
        "{one} and {other} have diverged in {group}: pass only the one whose changes you want to keep"
    )]
    Diverged {
        group: GroupId,
        one: PathBuf,
        other: PathBuf,
    },
    /// Some of the cluster's groups are in none of the directories.
    #[error(
        "there is no copy of {}: find a directory that has one, or accept the loss of all its databases with {}",
        list(missing),
        flags(missing)
    )]
    Missing { missing: Vec<GroupId> },
}

impl From<StorageFault> for RecoveryError {
    fn from(fault: StorageFault) -> Self {
        Self::Storage(fault.to_string())
    }
}

fn list(groups: &[GroupId]) -> String {
    let names: Vec<String> = groups.iter().map(GroupId::to_string).collect();
    names.join(", ")
}

fn flags(groups: &[GroupId]) -> String {
    let flags = groups.iter().map(|g| format!("--accept-data-loss {g}"));
    Vec::from_iter(flags).join(" ")
}

/// The progress of a replica. A greater value is more recent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplicaProgress {
    /// The term of its last entry.
    pub term: u64,
    /// The index of its last entry.
    pub index: u64,
    /// The time of its newest change, if the log still has a change.
    pub at: Option<Timestamp>,
}

/// The state of one group in a directory.
#[derive(Debug, Clone)]
pub struct GroupReport {
    pub group: GroupId,
    /// `None` if the directory has no replica.
    pub progress: Option<ReplicaProgress>,
    /// Whether the group was ever initialized. If not, it has no data to lose.
    pub formed: bool,
    /// The namespaces whose databases are in this group.
    pub namespaces: Vec<Namespace>,
    /// Whether the node has stopped, because the group had lost entries that are committed in this directory.
    pub is_marked: bool,
    terms: Terms,
}

/// The result of inspecting a data directory.
#[derive(Debug, Clone)]
pub struct DirectoryReport {
    pub path: PathBuf,
    pub node: NodeId,
    /// The members and groups in the directory's metadata.
    pub topology: Arc<Topology>,
    /// `meta` first.
    pub groups: Vec<GroupReport>,
}

impl DirectoryReport {
    fn replica(&self, group: GroupId) -> Option<&GroupReport> {
        let report = self.groups.iter().find(|g| g.group == group);
        report.filter(|report| report.progress.is_some())
    }

    /// `None` if the directory has no replica of the group.
    pub fn progress(&self, group: GroupId) -> Option<ReplicaProgress> {
        self.replica(group)?.progress
    }

    /// Whether the two directories have different histories of a group, so that neither is the more recent one.
    pub fn has_diverged_from(&self, other: &Self, group: GroupId) -> bool {
        let (Some(ours), Some(theirs)) = (self.replica(group), other.replica(group)) else {
            return false;
        };
        ours.terms.conflict_with(&theirs.terms)
            || (ours.is_marked != theirs.is_marked && ours.progress != theirs.progress)
            || self.has_lost_entries_of(other, group)
            || other.has_lost_entries_of(self, group)
    }

    /// Whether this directory ends before the committed entries of a diverged one. That node has stopped at the first
    /// group, perhaps before this group had a leader again.
    fn has_lost_entries_of(&self, diverged: &Self, group: GroupId) -> bool {
        let committed = diverged.replica(group).and_then(|it| it.terms.last_index());
        diverged.groups.iter().any(|it| it.is_marked)
            && self.progress(group).map(|it| it.index) < committed
    }
}

/// Inspects the directory of a stopped node, without changing it. Blocks.
pub fn inspect(path: &Path) -> Result<DirectoryReport, RecoveryError> {
    inspect_dir(&DataDir::open_existing(path)?)
}

fn inspect_dir(dir: &DataDir) -> Result<DirectoryReport, RecoveryError> {
    let path = dir.path().to_owned();
    let storage = OfflineStorage::open(&dir.groups())?;
    let machine = MetaMachine::default();
    storage.load(GroupId::META, &machine)?;
    let (topology, namespaces) = meta::recovered::contents(&machine);
    if topology.cluster.is_none() {
        return Err(RecoveryError::NoCluster(path));
    }
    let marked = divergence_marker::groups(&path)?;
    let mut groups = Vec::new();
    for group in (0..=topology.data_groups).map(GroupId) {
        let copy = storage.log_end(group)?;
        let time_of = match group {
            GroupId::META => meta::recovered::time_of,
            _ => data::recovered::time_of,
        };
        let placement = topology.groups.get(&group);
        let in_group = namespaces.iter().filter(|(_, owner)| *owner == group);
        groups.push(GroupReport {
            group,
            progress: copy.map(|copy| ReplicaProgress {
                term: copy.last.term,
                index: copy.last.index,
                at: copy.newest_command.as_deref().and_then(time_of),
            }),
            formed: group == GroupId::META || placement.is_some_and(|p| p.formed),
            namespaces: in_group.map(|(name, _)| name.clone()).collect(),
            is_marked: marked.contains(&group),
            terms: storage.terms(group)?,
        });
    }
    Ok(DirectoryReport {
        path,
        node: dir.node_id(),
        topology,
        groups,
    })
}

/// The formed groups, according to the metadata in `from`, that have a replica in none of the directories.
pub fn missing<'a>(
    from: &'a DirectoryReport,
    reports: &'a [DirectoryReport],
) -> impl Iterator<Item = &'a GroupReport> {
    let groups = from.groups.iter();
    groups.filter(|g| g.formed && most_recent(reports, g.group).is_none())
}

/// The directory with the most recent replica of a group, or `None` without any replica. The first directory wins a
/// tie.
pub fn most_recent(reports: &[DirectoryReport], group: GroupId) -> Option<&DirectoryReport> {
    let source = reports
        .iter()
        .rev()
        .filter(|report| report.progress(group).is_some());
    source.max_by_key(|report| report.progress(group))
}

/// The groups in which some of the directories have diverged from each other.
pub fn diverged_groups(reports: &[DirectoryReport]) -> BTreeSet<GroupId> {
    let all = Vec::from_iter(reports);
    let groups = reports.iter().flat_map(|report| &report.groups);
    let groups = groups.map(|report| report.group);
    groups
        .filter(|group| diverged_pair(&all, *group).is_some())
        .collect()
}

fn diverged_pair<'a>(
    reports: &[&'a DirectoryReport],
    group: GroupId,
) -> Option<[&'a DirectoryReport; 2]> {
    let mut pairs = reports
        .iter()
        .flat_map(|one| reports.iter().map(|other| [*one, *other]));
    pairs.find(|[one, other]| one.has_diverged_from(other, group))
}

/// The directory from which a recovery of `target` takes a group: the most recent one on the side of `target`.
fn source_of<'a>(
    target: &DirectoryReport,
    reports: &'a [DirectoryReport],
    group: GroupId,
) -> Result<Option<&'a DirectoryReport>, RecoveryError> {
    let same_side = Vec::from_iter(reports.iter().filter(|report| {
        report.progress(group).is_some() && !report.has_diverged_from(target, group)
    }));
    if let Some([one, other]) = diverged_pair(&same_side, group) {
        return Err(RecoveryError::Diverged {
            group,
            one: one.path.clone(),
            other: other.path.clone(),
        });
    }
    // The first directory wins a tie.
    let last_to_first = same_side.into_iter().rev();
    Ok(last_to_first.max_by_key(|report| report.progress(group)))
}

fn require_same_cluster(reports: &[DirectoryReport]) -> Result<(), RecoveryError> {
    let cluster = |report: &DirectoryReport| {
        let id = report.topology.cluster;
        id.map_or_else(String::new, |c| c.to_string())
    };
    let Some(first) = reports.first() else {
        return Ok(());
    };
    let differs = |report: &&DirectoryReport| cluster(report) != cluster(first);
    match reports.iter().find(differs) {
        None => Ok(()),
        Some(other) => Err(RecoveryError::DifferentClusters {
            one: first.path.clone(),
            ours: cluster(first),
            other: other.path.clone(),
            theirs: cluster(other),
        }),
    }
}

/// The directory to recover from. It must have the most recent metadata, which cannot be imported from another
/// directory. A tie goes to the directory that is most recent for the most groups.
///
/// # Errors
/// [`RecoveryError::DifferentClusters`].
pub fn best(reports: &[DirectoryReport]) -> Result<Option<&DirectoryReport>, RecoveryError> {
    require_same_cluster(reports)?;
    let groups: BTreeSet<GroupId> = reports
        .iter()
        .flat_map(|report| &report.groups)
        .map(|g| g.group)
        .collect();
    let up_to_date_groups = |report: &DirectoryReport| {
        let is_most_recent = |group: &&GroupId| {
            let progress = report.progress(**group);
            progress.is_some()
                && progress == most_recent(reports, **group).and_then(|l| l.progress(**group))
        };
        groups.iter().filter(is_most_recent).count()
    };
    let reports = reports.iter().rev();
    Ok(reports.max_by_key(|report| (report.progress(GroupId::META), up_to_date_groups(report))))
}

/// Lets a recovered node resume deleting data that its metadata does not list. The node may be running. Returns whether
/// that cleanup was paused.
pub fn finish(path: &Path) -> Result<bool, RecoveryError> {
    Ok(recovery_marker::remove(path)?)
}
