//! Forces a new single-node cluster from one data directory, taking more recent databases from the other
//! directories.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use orama_proto::{GroupId, NodeId, boxed_future};

use super::{
    DirectoryReport, RecoveryError, inspect_dir, missing, require_same_cluster, source_of,
};
use crate::data_dir::{DataDir, DataDirError, divergence_marker, recovery_marker};
use crate::membership::random_cluster_id;
use crate::meta::MetaMachine;
use crate::{data, meta};
use orama_raft::{ExportedGroups, Metrics, QuorumRecovery};

/// Starts a new single-node cluster from the directory `path`, and imports the data groups that are more recent in
/// `others`, unless they have diverged from it. Those other nodes can then only rejoin with empty directories. Groups without any replica restart empty,
/// and must be listed in `accepted_losses`. After a failure, call it again. Needs a tokio runtime.
#[boxed_future(?Send)]
pub async fn force_new_cluster(
    path: &Path,
    others: &[PathBuf],
    accepted_losses: &[GroupId],
) -> Result<DirectoryReport, RecoveryError> {
    let paths = std::iter::once(path).chain(others.iter().map(PathBuf::as_path));
    let dirs: Result<Vec<DataDir>, _> = paths.map(DataDir::open_existing).collect();
    let dirs = dirs?;
    let reports: Result<Vec<DirectoryReport>, _> = dirs.iter().map(inspect_dir).collect();
    let reports = reports?;
    require_same_cluster(&reports)?;
    let target = &dirs[0];
    let report = &reports[0];
    let lost: Vec<GroupId> = missing(report, &reports)
        .map(|g| g.group)
        .filter(|g| !accepted_losses.contains(g))
        .collect();
    if !lost.is_empty() {
        return Err(RecoveryError::Missing { missing: lost });
    }
    let node = target.node_id();
    let mut available_groups = BTreeSet::from([GroupId::META]);
    let mut groups_by_source: BTreeMap<&Path, Vec<GroupId>> = BTreeMap::new();
    for group in report.groups.iter().map(|g| g.group) {
        if group != GroupId::META
            && let Some(source) = source_of(report, &reports, group)?
        {
            available_groups.insert(group);
            // A tie goes to the first directory, which is the node's own.
            groups_by_source
                .entry(&source.path)
                .or_default()
                .push(group);
        }
    }
    let metrics_error = |e: prometheus::Error| RecoveryError::Storage(e.to_string());
    let metrics = Metrics::register(&prometheus::Registry::new()).map_err(metrics_error)?;
    let cluster = random_cluster_id().map_err(|e| RecoveryError::Storage(e.to_string()))?;

    recovery_marker::begin(path)?;
    let mut exports: Vec<ExportedGroups> = Vec::new();
    for dir in &dirs[1..] {
        if let Some(groups) = groups_by_source.get(dir.path()) {
            recovery_marker::begin(dir.path())?;
            let recovery = reset_groups(dir, node, groups, &metrics).await?;
            exports.push(recovery.export_groups().await?);
        }
    }
    let local_groups = groups_by_source.get(path).map_or(&[][..], Vec::as_slice);
    let mut recovery = reset_groups(target, node, local_groups, &metrics).await?;
    for exported in exports {
        recovery.import_groups(exported).await?;
    }
    for dir in &dirs[1..] {
        // Files and modules are content-addressed, so equal names mean equal contents.
        for (from, to) in [(dir.files(), target.files()), (dir.blobs(), target.blobs())] {
            add_missing(&from, &to).map_err(|e| DataDirError::io(&to, e))?;
        }
    }
    let machine = Arc::<MetaMachine>::default();
    let rewrite =
        move |pairs| meta::recovered::single_node_metadata(pairs, node, cluster, &available_groups);
    recovery
        .reset_pairs_group(GroupId::META, machine, rewrite)
        .await?;
    recovery.finish().await?;
    divergence_marker::remove(path)?;
    recovery_marker::end(path)?;
    for dir in &dirs[1..] {
        recovery_marker::set_transferred(dir.path())?;
    }
    inspect_dir(target)
}

/// Opens a directory, and resets these groups for the node that takes them over.
async fn reset_groups(
    dir: &DataDir,
    target: NodeId,
    groups: &[GroupId],
    metrics: &Metrics,
) -> Result<QuorumRecovery, RecoveryError> {
    let paths = dir.groups();
    let mut recovery = QuorumRecovery::open(&paths, dir.node_id(), target, metrics.clone()).await?;
    for &group in groups {
        let machine = data::recovered::state_machine(group, paths.files_of(group))
            .map_err(|e| RecoveryError::Storage(e.to_string()))?;
        let last_command =
            data::recovered::pause_orphan_cleanup(target).map_err(RecoveryError::Storage)?;
        recovery
            .reset_disk_group(group, machine, last_command)
            .await?;
    }
    Ok(recovery)
}

/// Copies the files that `to` lacks. A file gets its final name only when it is complete, so a crash leaves no partial
/// file under that name.
fn add_missing(from: &Path, to: &Path) -> io::Result<()> {
    const UNFINISHED: &str = "tmp";
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let name = entry.file_name();
        let from = entry.path();
        let to = to.join(&name);
        if entry.file_type()?.is_dir() {
            if name != UNFINISHED {
                add_missing(&from, &to)?;
            }
        } else if !to.try_exists()? {
            let partial = to.with_extension("half-copied");
            fs::copy(&from, &partial)?;
            fs::File::open(&partial)?.sync_all()?;
            fs::rename(&partial, &to)?;
        }
    }
    orama_sql::disk::sync_dir(to)
}
