//! Read-only inspection of the groups in a stopped node's data directory. Nothing is modified, because the
//! directory may be the last copy.

use std::path::{Path, PathBuf};

use openraft::EntryPayload;
use orama_proto::GroupId;

use super::container::{is_corruption, verify};
use super::fault::StorageFault;
use super::log::LogView;
use super::machine::{Machine, load_pairs};
use super::recover::{Paths, reject_lost_log};
use super::snapshot::{SnapshotFile, SnapshotStore};
use super::terms::Terms;
use super::types::Position;

/// The end of a replica's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEnd {
    /// The last entry of its log.
    pub last: Position,
    /// The newest command that its log still has.
    pub newest_command: Option<Vec<u8>>,
}

/// An open directory. Everything here blocks.
pub struct OfflineStorage {
    log: LogView,
    snapshots: PathBuf,
}

impl OfflineStorage {
    /// Opens a directory and verifies its log.
    pub fn open(paths: &Paths) -> Result<Self, StorageFault> {
        reject_lost_log(paths)?;
        Ok(Self {
            log: LogView::open(&paths.log)?,
            snapshots: paths.snapshots.clone(),
        })
    }

    /// The end of a group's log, or `None` if this directory has no replica of the group.
    pub fn log_end(&self, group: GroupId) -> Result<Option<LogEnd>, StorageFault> {
        let (_, Some(last)) = self.log.ends(group)? else {
            return Ok(None);
        };
        let newest = self.log.newest_command(group)?;
        Ok(Some(LogEnd {
            last,
            newest_command: newest,
        }))
    }

    /// The terms of the entries that are known to be committed.
    pub fn terms(&self, group: GroupId) -> Result<Terms, StorageFault> {
        let mut terms = Terms::read(&self.snapshots, group);
        if let Some(committed) = self.log.committed(group)? {
            let first = self.log.ends(group)?.0.map_or(0, |purged| purged.index);
            terms.extend(first, committed.index, |index| {
                self.log.position(group, index)
            })?;
        }
        Ok(terms)
    }

    /// Loads the group's newest snapshot into `machine`, and replays the log after it.
    pub fn load(&self, group: GroupId, machine: &dyn Machine) -> Result<(), StorageFault> {
        let fault = |what: String| StorageFault::State { group, what };
        let (purged, _) = self.log.ends(group)?;
        let (newest, damaged) = newest(&self.snapshots, group)?;
        let at = newest.as_ref().and_then(|s| s.header.at);
        if let Some(purged) = purged.filter(|p| at.is_none_or(|at| at.index < p.index)) {
            return Err(StorageFault::SnapshotGap {
                group,
                why: "only the log and the snapshots are read".into(),
                purged: purged.index,
                damaged,
            });
        }
        if let Some(snapshot) = newest {
            let pairs = snapshot
                .pairs()
                .map_err(|e| StorageFault::io(&snapshot.path, e))?;
            load_pairs(machine, &pairs).map_err(fault)?;
        }
        let from = at.map_or(0, |at| at.index.saturating_add(1));
        let mut apply_error = None;
        self.log.visit(group, from, |entry| {
            if let EntryPayload::Normal(command) = &entry.payload {
                apply_error = machine.apply(&command.0).err();
            }
            apply_error.is_none()
        })?;
        apply_error.map_or(Ok(()), |what| Err(fault(what)))
    }
}

/// The newest valid snapshot of a group, and the errors of the corrupt snapshots.
fn newest(dir: &Path, group: GroupId) -> Result<(Option<SnapshotFile>, Vec<String>), StorageFault> {
    let mut valid = Vec::new();
    let mut damaged = Vec::new();
    for path in SnapshotStore::files(dir, group).map_err(|e| StorageFault::io(dir, e))? {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if !name.ends_with(".snap") {
            continue;
        }
        match verify(&path) {
            Ok(header) => valid.push(SnapshotFile::new(path, header)),
            Err(e) if is_corruption(&e) => damaged.push(format!("snapshot {name} is damaged: {e}")),
            Err(e) => return Err(StorageFault::io(&path, e)),
        }
    }
    let newest = valid.into_iter().max_by_key(|s| s.header.at);
    Ok((newest, damaged))
}
