//! Opens a disk machine at startup and determines where replay begins.
//!
//! The machine reports a lower bound: its files contain everything up to that index, and possibly more. Later
//! entries are replayed.

use std::sync::Arc;

use super::container::is_missing_or_corrupt;
use super::disk_machine::{CommandLog, DiskMachine, ResumePoint};
use super::fault::StorageFault;
use super::pairs_state::Unusable;
use super::recover::Recovery;
use super::snapshot::{SnapshotFile, SnapshotStore};

/// This node's valid snapshots, and the errors of the corrupt snapshots.
pub(super) struct LocalSnapshots {
    pub(super) snapshots: Arc<SnapshotStore>,
    pub(super) damaged: Vec<String>,
}

impl Recovery<'_> {
    /// Opens the disk machine, and rebuilds it if its files do not match the log. Returns its position and whether it
    /// was rebuilt. Blocks.
    pub(super) fn open_files(
        &self,
        disk_machine: &Arc<dyn DiskMachine>,
        local: LocalSnapshots,
    ) -> Result<(ResumePoint, bool), StorageFault> {
        let log: Arc<dyn CommandLog> = Arc::new(self.log.clone());
        let why = match disk_machine.open(log)? {
            Err(why) => why,
            Ok(resumed) => match self.reconcile(disk_machine, resumed, local.snapshots.newest())? {
                Ok(resumed) => return Ok((resumed, false)),
                Err(Unusable(why)) => why,
            },
        };
        self.rebuild_files(disk_machine, &why, local)
            .map(|resumed| (resumed, true))
    }

    /// Completes an interrupted snapshot installation, and checks that the log continues from the state.
    fn reconcile(
        &self,
        disk_machine: &Arc<dyn DiskMachine>,
        mut resumed: ResumePoint,
        newest: Option<SnapshotFile>,
    ) -> Result<Result<ResumePoint, Unusable>, StorageFault> {
        self.check_log_covers("the state", resumed.at, &resumed.membership)?;
        let installed = newest.as_ref().and_then(|s| s.header.at);
        // A locally built snapshot is never ahead of the machine. So either the node crashed while installing the
        // leader's snapshot, or the files are an older copy.
        if let Some(newest) = newest.filter(|s| s.header.at > resumed.at) {
            let snapshot_point = newest.resumed();
            let adopted = newest
                .pairs()
                .and_then(|manifest| disk_machine.adopt(&manifest, &snapshot_point));
            if let Err(error) = adopted {
                let at = snapshot_point.at.map_or(0, |at| at.index);
                let why = format!("it ends before the snapshot at {at}, which failed: {error}");
                return Ok(Err(Unusable(why)));
            }
            tracing::info!(group = %self.group, index = snapshot_point.at.map_or(0, |at| at.index), "finished installing a leader's snapshot after a restart");
            resumed = snapshot_point;
        }
        let (purged, last) = self.log.ends();
        let verdict = self.check_log_continues(resumed.at, purged, last, installed)?;
        Ok(verdict.map(|()| resumed))
    }

    /// Rebuilds the machine from the newest intact snapshot, or from an empty state.
    fn rebuild_files(
        &self,
        disk_machine: &Arc<dyn DiskMachine>,
        why: &str,
        mut local: LocalSnapshots,
    ) -> Result<ResumePoint, StorageFault> {
        let group = self.group;
        let fault = |what: String| StorageFault::State { group, what };
        let (purged, _) = self.log.ends();
        let reaches_log = |s: &SnapshotFile| {
            purged.is_none_or(|p| s.header.at.is_some_and(|at| at.index >= p.index))
        };
        for snapshot in local.snapshots.kept().iter().filter(|s| reaches_log(s)) {
            let resumed = snapshot.resumed();
            let index = resumed.at.map_or(0, |at| at.index);
            tracing::warn!(group = %group, why, snapshot = index, "the state is rebuilt from snapshot and log");
            let rebuilt = snapshot
                .pairs()
                .and_then(|manifest| disk_machine.rebuild(Some((&manifest, &resumed))));
            match rebuilt {
                Ok(()) => return Ok(resumed),
                // Set it aside, or openraft would install it as the newest snapshot.
                Err(error) if is_missing_or_corrupt(&error) => {
                    local.snapshots.set_aside(snapshot, &error);
                    let what = format!("the snapshot at {index} is damaged: {error}");
                    local.damaged.push(what);
                }
                Err(error) => return Err(fault(format!("it cannot be rebuilt: {error}"))),
            }
        }
        if let Some(purged) = purged {
            return Err(StorageFault::SnapshotGap {
                group,
                why: why.to_owned(),
                purged: purged.index,
                damaged: local.damaged,
            });
        }
        tracing::warn!(group = %group, why, "the state is rebuilt from the log");
        disk_machine
            .rebuild(None)
            .map_err(|e| fault(format!("it cannot be rebuilt: {e}")))?;
        Ok(ResumePoint::default())
    }
}
