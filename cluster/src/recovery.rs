//! Disaster recovery after permanent quorum loss: inspects the remaining data directories and starts a new cluster
//! from one of them.
//!
//! The node becomes a single-node cluster with a new cluster id, which other nodes join with empty directories.
//! Returning members of the old cluster are therefore rejected and cannot reintroduce their old state.
//! `orama_raft::QuorumRecovery` describes how each group is reset.

mod force_new;
pub(crate) mod mark;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use orama_proto::topology::Topology;
use orama_proto::{GroupId, Namespace, NodeId, Timestamp};

pub use force_new::force_new_cluster;

use crate::data_dir::{DataDir, DataDirError};
use crate::meta::MetaMachine;
use crate::{data, meta};
use orama_raft::{OfflineStorage, StorageFault};

/// A directory cannot be looked into, or its node cannot be recovered.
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
    /// The directories are not of one cluster.
    #[error(
        "{one} belongs to cluster {ours}, and {other} to cluster {theirs}: pass directories of one cluster"
    )]
    DifferentClusters {
        one: PathBuf,
        ours: String,
        other: PathBuf,
        theirs: String,
    },
    /// Groups that the cluster had are in none of the directories.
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
    let flags: Vec<String> = groups
        .iter()
        .map(|g| format!("--accept-data-loss {g}"))
        .collect();
    flags.join(" ")
}

/// How far a copy of a group is. The greater one has more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplicaProgress {
    /// The term of its last entry.
    pub term: u64,
    /// The number of its last entry.
    pub index: u64,
    /// When its newest change was made, as far as the log still has one.
    pub at: Option<Timestamp>,
}

/// What a directory has of a group.
#[derive(Debug, Clone)]
pub struct GroupReport {
    pub group: GroupId,
    /// `None` without a copy.
    pub reached: Option<ReplicaProgress>,
    /// Whether the group was ever begun. One that was not lacks nothing.
    pub formed: bool,
    /// The namespaces whose databases it has.
    pub namespaces: Vec<Namespace>,
}

/// What a directory has of its cluster.
#[derive(Debug, Clone)]
pub struct DirectoryReport {
    pub path: PathBuf,
    pub node: NodeId,
    /// The members and groups that its metadata know.
    pub topology: Arc<Topology>,
    /// `meta` first.
    pub groups: Vec<GroupReport>,
}

impl DirectoryReport {
    fn reached(&self, group: GroupId) -> Option<ReplicaProgress> {
        self.groups.iter().find(|g| g.group == group)?.reached
    }
}

/// Looks into the directory of a node that does not run. Changes nothing in it. Blocks.
pub fn inspect(path: &Path) -> Result<DirectoryReport, RecoveryError> {
    look_into(&DataDir::open_existing(path)?)
}

fn look_into(dir: &DataDir) -> Result<DirectoryReport, RecoveryError> {
    let path = dir.path().to_owned();
    let remains = OfflineStorage::open(&dir.groups())?;
    let machine = MetaMachine::default();
    remains.load(GroupId::META, &machine)?;
    let (topology, namespaces) = meta::recovered::contents(&machine);
    if topology.cluster.is_none() {
        return Err(RecoveryError::NoCluster(path));
    }
    let mut groups = Vec::new();
    for group in (0..=topology.data_groups).map(GroupId) {
        let copy = remains.copy(group)?;
        let time_of = match group {
            GroupId::META => meta::recovered::time_of,
            _ => data::recovered::time_of,
        };
        let placement = topology.groups.get(&group);
        let inside = namespaces.iter().filter(|(_, of)| *of == group);
        groups.push(GroupReport {
            group,
            reached: copy.map(|copy| ReplicaProgress {
                term: copy.last.term,
                index: copy.last.index,
                at: copy.newest.as_deref().and_then(time_of),
            }),
            formed: group == GroupId::META || placement.is_some_and(|p| p.formed),
            namespaces: inside.map(|(name, _)| name.clone()).collect(),
        });
    }
    Ok(DirectoryReport {
        path,
        node: dir.node_id(),
        topology,
        groups,
    })
}

/// The groups that the cluster had and of which no directory has a copy, by the metadata of the one to start
/// from.
pub fn missing<'a>(
    from: &'a DirectoryReport,
    all: &'a [DirectoryReport],
) -> impl Iterator<Item = &'a GroupReport> {
    let groups = from.groups.iter();
    groups.filter(|g| g.formed && furthest(all, g.group).is_none())
}

/// The directory that is furthest for a group; the first of equal ones. `None` when none has it.
pub fn furthest(all: &[DirectoryReport], group: GroupId) -> Option<&DirectoryReport> {
    let with = all
        .iter()
        .rev()
        .filter(|left| left.reached(group).is_some());
    with.max_by_key(|left| left.reached(group))
}

fn of_one_cluster(all: &[DirectoryReport]) -> Result<(), RecoveryError> {
    let cluster = |left: &DirectoryReport| {
        left.topology
            .cluster
            .map_or_else(String::new, |c| c.to_string())
    };
    let first = all.first();
    let other = first.and_then(|first| all.iter().find(|left| cluster(left) != cluster(first)));
    match first.zip(other) {
        None => Ok(()),
        Some((first, other)) => Err(RecoveryError::DifferentClusters {
            one: first.path.clone(),
            ours: cluster(first),
            other: other.path.clone(),
            theirs: cluster(other),
        }),
    }
}

/// The directory to start from: as far as any for the metadata, which no other one can give it, and among
/// equal ones for the most groups.
///
/// # Errors
/// [`RecoveryError::DifferentClusters`].
pub fn best(all: &[DirectoryReport]) -> Result<Option<&DirectoryReport>, RecoveryError> {
    of_one_cluster(all)?;
    let groups: BTreeSet<GroupId> = all
        .iter()
        .flat_map(|l| &l.groups)
        .map(|g| g.group)
        .collect();
    let leads = |left: &DirectoryReport| {
        let equal = |group: &&GroupId| {
            let reached = left.reached(**group);
            reached.is_some() && reached == furthest(all, **group).and_then(|l| l.reached(**group))
        };
        groups.iter().filter(equal).count()
    };
    let all = all.iter().rev();
    Ok(all.max_by_key(|left| (left.reached(GroupId::META), leads(left))))
}

/// Lets a recovered node delete again what its metadata do not know. It may run meanwhile. Answers
/// whether anything was kept.
pub fn finish(path: &Path) -> Result<bool, RecoveryError> {
    Ok(mark::remove(path)?)
}
