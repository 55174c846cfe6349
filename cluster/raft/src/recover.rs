//! Crash recovery: decides which of log, snapshots and state can be trusted, and rebuilds the rest.
//!
//! The log is the source of truth. The state is checked against it and discarded if it does not fit. The log itself
//! is never repaired by guessing.

use std::collections::HashMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use orama_proto::{GroupId, NodeId};
use parking_lot::Mutex;

use super::disk_machine::{Backend, DiskMachine};
use super::disk_machine_driver::DiskMachineDriver;
use super::fault::StorageFault;
use super::log::{self, GroupLog, PurgeLimit, RaftLog};
use super::machine::{Machine, Store, load_pairs};
use super::metrics::Metrics;
use super::pairs_state::{PairsState, StateDb, Unusable};
use super::resume::LocalSnapshots;
use super::snapshot::{SnapshotFile, SnapshotStore};
use super::types::{MembershipRecord, Position};
use orama_sql::disk::sync_dir;

/// Where a node keeps its groups.
#[derive(Debug, Clone)]
pub struct Paths {
    /// The log's directory.
    pub log: PathBuf,
    /// sled's directory.
    pub state: PathBuf,
    /// The snapshots' directory.
    pub snapshots: PathBuf,
    /// The directory for the files of disk machines.
    pub databases: PathBuf,
}

impl Paths {
    /// The directory of one group's files.
    pub fn files_of(&self, group: GroupId) -> PathBuf {
        self.databases.join(format!("{:08x}", group.0))
    }
}

/// A group's verified storage, with its state machine loaded.
pub struct Recovered {
    pub log: GroupLog,
    pub store: Store,
    pub snapshots: Arc<SnapshotStore>,
    /// Whether the state was rebuilt.
    pub rebuilt: bool,
}

/// The open log and state database of all groups.
pub struct Storage {
    pub paths: Paths,
    pub node: NodeId,
    pub log: RaftLog,
    pub db: StateDb,
    /// The verified state of each group that has not started yet.
    verified_states: Mutex<HashMap<GroupId, PairsState>>,
    /// Why the state database was recreated, if it was.
    recreated_because: Option<String>,
    /// The owner recorded in the state database.
    owner: Option<NodeId>,
    /// Whether these are the last surviving replicas: see [`super::quorum_recovery`].
    is_last_replica: bool,
}

impl Storage {
    /// Opens the log and the state. Any corruption sets the whole state database aside, because the rest of its file
    /// cannot be trusted. Blocks.
    pub fn open(paths: &Paths, node: NodeId, metrics: &Metrics) -> Result<Self, StorageFault> {
        reject_lost_log(paths)?;
        let log = RaftLog::open(&paths.log, metrics)?;
        create_log_marker(paths)?;
        let is_state_missing = !paths.state.exists();
        let opened = StateDb::open(&paths.state)?.and_then(|db| {
            let verified_states = db.all()?;
            Ok((db, verified_states))
        });
        let (db, verified_states, recreated_because) = match opened {
            Ok((db, verified_states)) => {
                let recreated_because =
                    is_state_missing.then(|| "its directory is missing".to_owned());
                (db, verified_states, recreated_because)
            }
            Err(Unusable(why)) => {
                tracing::warn!(why, "the state is unusable and set aside");
                set_aside(&paths.state)?;
                let db = StateDb::open(&paths.state)?.map_err(|Unusable(what)| {
                    StorageFault::io(&paths.state, io::Error::other(what))
                })?;
                (db, HashMap::new(), Some(why))
            }
        };
        let owner = db
            .owner(node)
            .map_err(|e| StorageFault::io(&paths.state, e))?;
        Ok(Self {
            paths: paths.clone(),
            node,
            log,
            db,
            verified_states: Mutex::new(verified_states),
            recreated_because,
            owner,
            is_last_replica: false,
        })
    }

    /// Accepts a state that is ahead of the log, because no peer is left to resend the entries. A normal startup would
    /// reject or rebuild such a state.
    pub fn without_peers(mut self) -> Self {
        self.is_last_replica = true;
        self
    }
}

pub(super) struct Recovery<'a> {
    pub(super) group: GroupId,
    storage: &'a Storage,
    pub(super) log: GroupLog,
}

/// Fails if the log is missing although other files exist. The log's first segment is created first, so any other file
/// proves that there was a log.
pub(super) fn reject_lost_log(paths: &Paths) -> Result<(), StorageFault> {
    let segments = log::segments(&paths.log).map_err(|e| StorageFault::io(&paths.log, e))?;
    if !segments.is_empty() {
        return Ok(());
    }
    let marker = log_marker_path(paths);
    if marker
        .try_exists()
        .map_err(|e| StorageFault::io(&marker, e))?
    {
        return Err(StorageFault::LogMissing {
            path: paths.log.clone(),
            witness: marker,
        });
    }
    for dir in [&paths.state, &paths.snapshots, &paths.databases] {
        let mut entries = match fs::read_dir(dir) {
            Ok(entries) => entries,
            Err(e) if e.kind() == io::ErrorKind::NotFound => continue,
            Err(e) => return Err(StorageFault::io(dir, e)),
        };
        if let Some(entry) = entries.next() {
            return Err(StorageFault::LogMissing {
                path: paths.log.clone(),
                witness: entry.map_err(|e| StorageFault::io(dir, e))?.path(),
            });
        }
    }
    Ok(())
}

/// The marker file that records that this node has a log, outside the log, state and snapshot directories. Without it,
/// a node that lost all three but kept its key would vote without the entries that it has acknowledged.
fn log_marker_path(paths: &Paths) -> PathBuf {
    paths.state.with_file_name("log-begun")
}

fn create_log_marker(paths: &Paths) -> Result<(), StorageFault> {
    let marker = log_marker_path(paths);
    let fault = |e| StorageFault::io(&marker, e);
    if marker.try_exists().map_err(fault)? {
        return Ok(());
    }
    fs::File::create(&marker)
        .and_then(|file| file.sync_all())
        .map_err(fault)?;
    marker.parent().map_or(Ok(()), sync_dir).map_err(fault)
}

/// Deletes a disk machine's files and their directory.
pub(super) fn erase_files(
    paths: &Paths,
    group: GroupId,
    disk_machine: Option<&dyn DiskMachine>,
) -> Result<(), StorageFault> {
    let dir = paths.files_of(group);
    let fault = |e| StorageFault::io(&dir, e);
    if let Some(disk_machine) = disk_machine {
        disk_machine.erase().map_err(fault)?;
    }
    match fs::remove_dir_all(&dir) {
        Ok(()) => sync_dir(&paths.databases).map_err(fault),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(e) => Err(fault(e)),
    }
}

/// Completes an interrupted removal of a replica. The log is erased first, so any state or snapshot beside an empty log
/// is a leftover.
fn finish_interrupted_removal(
    storage: &Storage,
    group: GroupId,
    backend: &Backend,
) -> Result<(), StorageFault> {
    if group == GroupId::META || !storage.log.is_pristine(group)? {
        return Ok(());
    }
    let disk_machine = match backend {
        Backend::Pairs(_) => None,
        Backend::Files(disk_machine) => Some(disk_machine.as_ref()),
    };
    erase_files(&storage.paths, group, disk_machine)?;
    let dir = &storage.paths.snapshots;
    SnapshotStore::erase(dir, group).map_err(|e| StorageFault::io(dir, e))?;
    if storage.verified_states.lock().remove(&group).is_some() {
        let state = &storage.paths.state;
        storage
            .db
            .erase(group)
            .map_err(|e| StorageFault::io(state, e))?;
    }
    Ok(())
}

/// Opens a group's storage. Blocks.
pub fn recover(
    storage: &Storage,
    group: GroupId,
    backend: &Backend,
) -> Result<Recovered, StorageFault> {
    let recovered = open(storage, group, backend);
    if let (Err(_), Backend::Files(disk_machine)) = (&recovered, backend) {
        disk_machine.close();
    }
    recovered
}

fn open(storage: &Storage, group: GroupId, backend: &Backend) -> Result<Recovered, StorageFault> {
    let node = storage.node;
    finish_interrupted_removal(storage, group, backend)?;
    let recovery = Recovery {
        group,
        storage,
        log: storage.log.group(group)?,
    };
    if storage.owner.is_some_and(|owner| owner != node) {
        return Err(StorageFault::WrongNode { group, node });
    }
    let dir = &storage.paths.snapshots;
    let (snapshots, rejected) = SnapshotStore::open(dir, group)?;
    let snapshots = Arc::new(snapshots);
    let newest = snapshots.newest();
    if let Some(newest) = &newest {
        let header = &newest.header;
        recovery.check_log_covers("a snapshot", header.at, &header.membership)?;
    }
    let installed = newest.as_ref().and_then(|s| s.header.at);
    let (store, rebuilt) = match backend {
        Backend::Pairs(machine) => {
            let (state, rebuilt) = match recovery.open_state(machine.as_ref(), installed)? {
                Ok(state) => (state, false),
                Err(Unusable(why)) => {
                    let machine = machine.as_ref();
                    (recovery.rebuild(machine, &why, newest, rejected)?, true)
                }
            };
            let machine = Arc::clone(machine);
            (Store::Pairs { state, machine }, rebuilt)
        }
        Backend::Files(disk_machine) => {
            let local = LocalSnapshots {
                snapshots: Arc::clone(&snapshots),
                damaged: rejected,
            };
            let (resumed, rebuilt) = recovery.open_files(disk_machine, local)?;
            let driver = DiskMachineDriver::new(
                group,
                dir,
                Arc::clone(disk_machine),
                Arc::clone(&snapshots),
            );
            // An interrupted snapshot may have left files.
            driver.delete_unreferenced();
            let driver = Arc::new(driver);
            (Store::Files { driver, resumed }, rebuilt)
        }
    };
    // Check the members only if no owner is recorded, because a removed replica still belongs to this node.
    if storage.owner.is_none() && !store.membership().admits(node) {
        return Err(StorageFault::WrongNode { group, node });
    }
    let log = recovery.log;
    let (_, last) = log.ends();
    log.limit_purge(match installed {
        // The node crashed between installing a snapshot and purging the log. Let openraft purge it now.
        Some(at) if last.is_none_or(|last| last.index < at.index) => PurgeLimit::Snapshot(Some(at)),
        _ => snapshots.purge_limit(),
    });
    Ok(Recovered {
        log,
        store,
        snapshots,
        rebuilt,
    })
}

impl Recovery<'_> {
    /// Fails if a sole voter's state or snapshot is ahead of its log. A sole voter applies only durable entries, so its
    /// log must have lost some.
    pub(super) fn check_log_covers(
        &self,
        witness: &'static str,
        at: Option<Position>,
        membership: &MembershipRecord,
    ) -> Result<(), StorageFault> {
        let (_, last) = self.log.ends();
        let Some(at) = at else { return Ok(()) };
        if self.storage.is_last_replica
            || !membership.is_sole_voter(self.storage.node)
            || last.is_some_and(|l| l.index >= at.index)
        {
            return Ok(());
        }
        Err(StorageFault::LogShort {
            group: self.group,
            log: last.map_or("none".into(), |l| l.index.to_string()),
            witness,
            reached: at.index,
        })
    }

    /// Loads the stored state, if it is intact and the log continues from it.
    fn open_state(
        &self,
        machine: &dyn Machine,
        installed: Option<Position>,
    ) -> Result<Result<PairsState, Unusable>, StorageFault> {
        let (purged, last) = self.log.ends();
        if let (Some(why), Some(_)) = (&self.storage.recreated_because, last) {
            return Ok(Err(Unusable(why.clone())));
        }
        let verified = self.storage.verified_states.lock().remove(&self.group);
        let state = match verified.map_or_else(|| self.storage.db.group(self.group), Ok) {
            Ok(state) => state,
            Err(why) => return Ok(Err(why)),
        };
        self.check_log_covers("the state", state.at, &state.membership)?;
        if let Err(why) = self.check_log_continues(state.at, purged, last, installed)? {
            return Ok(Err(why));
        }
        let pairs = match state.pairs() {
            Ok(pairs) => pairs,
            Err(e) => return Ok(Err(Unusable(format!("it cannot be read: {e}")))),
        };
        // Fail instead of rebuilding: the checksum matches, so undecodable data must come from another release.
        load_pairs(machine, &pairs).map_err(|what| StorageFault::state(self.group, what))?;
        Ok(Ok(state))
    }

    /// Whether the log continues a state that was applied up to `at`.
    pub(super) fn check_log_continues(
        &self,
        at: Option<Position>,
        purged: Option<Position>,
        last: Option<Position>,
        installed: Option<Position>,
    ) -> Result<Result<(), Unusable>, StorageFault> {
        let Some(at) = at else {
            return Ok(match purged {
                Some(p) => Err(Unusable(format!(
                    "it is empty and the log starts after {p}"
                ))),
                None => Ok(()),
            });
        };
        if purged.is_some_and(|p| at.index < p.index) {
            return Ok(Err(Unusable(format!(
                "it ends at {at}, before the log starts"
            ))));
        }
        if last.is_none_or(|l| at.index > l.index) {
            // A snapshot from the leader may be ahead of this node's log.
            if installed == Some(at) || self.storage.is_last_replica {
                return Ok(Ok(()));
            }
            return Ok(Err(Unusable(format!("it ends at {at}, beyond the log"))));
        }
        Ok(match self.log.position(at.index)? {
            Some(in_log) if in_log == at => Ok(()),
            Some(in_log) => Err(Unusable(format!(
                "it ends at {at}, where the log has {in_log}"
            ))),
            None => Err(Unusable(format!("the log has no entry {at}"))),
        })
    }

    fn rebuild(
        &self,
        machine: &dyn Machine,
        why: &str,
        snapshot: Option<SnapshotFile>,
        damaged: Vec<String>,
    ) -> Result<PairsState, StorageFault> {
        let group = self.group;
        let (purged, _) = self.log.ends();
        // If the newest valid snapshot does not reach the log, no older snapshot does.
        let base = snapshot
            .filter(|s| purged.is_none_or(|p| s.header.at.is_some_and(|at| at.index >= p.index)));
        if let (None, Some(purged)) = (&base, purged) {
            return Err(StorageFault::SnapshotGap {
                group,
                why: why.to_owned(),
                purged: purged.index,
                damaged,
            });
        }
        let from = base.as_ref().and_then(|s| s.header.at);
        tracing::warn!(
            group = %group,
            why,
            snapshot = %from.map_or("none".into(), |at| at.to_string()),
            "the state is rebuilt from snapshot and log"
        );
        let fault = |what: String| StorageFault::State { group, what };
        let db = &self.storage.db;
        db.erase(group).map_err(|e| fault(e.to_string()))?;
        let mut state = db.group(group).map_err(|Unusable(what)| fault(what))?;
        let pairs = match &base {
            Some(file) => file.pairs().map_err(|e| StorageFault::io(&file.path, e))?,
            None => Vec::new(),
        };
        let membership =
            base.map_or_else(MembershipRecord::default, |s| s.header.membership.clone());
        state
            .replace(&pairs, from, membership)
            .map_err(|e| StorageFault::io(&self.storage.paths.state, e))?;
        load_pairs(machine, &pairs).map_err(fault)?;
        Ok(state)
    }
}

/// Moves a corrupt state aside for diagnosis, replacing any earlier copy.
fn set_aside(state: &Path) -> Result<(), StorageFault> {
    if !state.exists() {
        return Ok(());
    }
    let aside = state.with_extension("damaged");
    if aside.exists() {
        fs::remove_dir_all(&aside).map_err(|e| StorageFault::io(&aside, e))?;
    }
    fs::rename(state, &aside).map_err(|e| StorageFault::io(state, e))
}
