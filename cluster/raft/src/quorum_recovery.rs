//! Recovery from permanent quorum loss: makes a stopped node the only member of its groups.
//!
//! Without a quorum no leader is elected, so no entry can remove the lost voters. Each group is reset instead: its
//! state is brought up to the end of the log and saved as a snapshot with this node as the only member, and the log
//! continues after it. The snapshot gets a higher index than any file has applied. After a crash the files may be ahead
//! of the log, and would otherwise skip new entries as duplicates. Joining nodes receive the snapshot, because
//! replaying the old entries would produce a different state.
//!
//! If another directory has a more recent replica of a group, the group is brought up to date there and its files
//! are copied over ([`QuorumRecovery::export_groups`], [`QuorumRecovery::import_groups`]).
//!
//! The log is changed last, for all groups at once. If any earlier step fails, the whole procedure can be repeated. The
//! caller must keep the node from starting meanwhile, because a normal startup rejects the intermediate state.

use std::io;
use std::sync::Arc;

use openraft::RaftLogReader;
use orama_proto::{GroupId, NodeId, boxed_future};

use super::disk_machine::{Backend, CommittedEntry, DiskMachine, Manifest, ResumePoint};
use super::disk_machine_driver::DiskMachineDriver;
use super::fault::{HaltReason, StorageFault};
use super::group_export::{ExportedGroups, copy_group};
use super::groups::blocking;
use super::log;
use super::machine::{self, GroupMachine, Machine, Published, Store};
use super::metrics::Metrics;
use super::recover::{Paths, Storage, recover};
use super::types::{MembershipRecord, Position};

/// The size limit of one read. A read returns at least one entry.
const READ_BYTES: usize = 4 << 20;

/// The open storage of the node, and the groups that have been reset so far.
pub struct QuorumRecovery {
    storage: Arc<Storage>,
    /// The node that becomes the only member.
    survivor: NodeId,
    metrics: Metrics,
    reset_groups: Vec<(GroupId, Position)>,
}

impl QuorumRecovery {
    /// Opens the storage of a stopped node. `survivor` becomes the only member. It is either this node, or a node that
    /// imports this node's groups.
    #[boxed_future]
    pub async fn open(
        paths: &Paths,
        node: NodeId,
        survivor: NodeId,
        metrics: Metrics,
    ) -> Result<Self, StorageFault> {
        let paths = paths.clone();
        let storage_metrics = metrics.clone();
        let open = move || Storage::open(&paths, node, &storage_metrics);
        let storage = blocking(GroupId::META, open).await?.without_peers();
        Ok(Self {
            storage: Arc::new(storage),
            survivor,
            metrics,
            reset_groups: Vec::new(),
        })
    }

    /// Resets a group that has a disk machine. `final_command` is
    /// applied after everything else.
    #[boxed_future]
    pub async fn reset_disk_group(
        &mut self,
        group: GroupId,
        disk_machine: Arc<dyn DiskMachine>,
        final_command: Vec<u8>,
    ) -> Result<(), StorageFault> {
        let machine = self
            .open_and_replay(group, Backend::Files(disk_machine))
            .await?;
        let Some(driver) = machine.store.driver() else {
            let what = "its state is not stored in files";
            return Err(StorageFault::state(group, what));
        };
        let shared_driver = Arc::clone(&driver);
        let highest_applied =
            machine::blocking(move || shared_driver.disk_machine.highest_applied_index()).await;
        let at = self
            .restart_position(&machine, highest_applied.map_err(fault(group))?)
            .await?;
        let membership = MembershipRecord::sole_voter(self.survivor, at);
        machine::blocking(move || reset_files(&driver, at, membership, final_command))
            .await
            .map_err(fault(group))?;
        self.reset_groups.push((group, at));
        Ok(())
    }

    /// Resets a key-value group, after transforming its pairs with `change`.
    pub async fn reset_pairs_group(
        &mut self,
        group: GroupId,
        machine: Arc<dyn Machine>,
        change: impl FnOnce(Manifest) -> Result<Manifest, String> + Send + 'static,
    ) -> Result<(), StorageFault> {
        let machine = self.open_and_replay(group, Backend::Pairs(machine)).await?;
        let at = self.restart_position(&machine, 0).await?;
        let membership = MembershipRecord::sole_voter(self.survivor, at);
        let snapshots = machine.snapshots;
        let Store::Pairs { mut state, .. } = machine.store else {
            let what = "its state is not stored as key-value pairs";
            return Err(StorageFault::state(group, what));
        };
        let reset = move || {
            let pairs = state.pairs()?;
            let pairs = pairs.iter().map(|(k, v)| (k.to_vec(), v.to_vec()));
            let pairs = change(pairs.collect()).map_err(io::Error::other)?;
            // Write the snapshot first, so that a partially replaced state can be rebuilt from it.
            snapshots.write(Some(at), membership.clone(), &pairs)?;
            state.replace(&pairs, Some(at), membership)?;
            state.db().flush()
        };
        machine::blocking(reset).await.map_err(fault(group))?;
        self.reset_groups.push((group, at));
        Ok(())
    }

    /// Closes the directory and returns the reset groups, for the survivor's [`QuorumRecovery::import_groups`]. The log
    /// is unchanged, so the export can be repeated.
    pub async fn export_groups(self) -> Result<ExportedGroups, StorageFault> {
        let paths = self.storage.paths.clone();
        let closed = self.storage.log.close().await;
        closed.map_err(|e| StorageFault::io(&paths.log, e))?;
        Ok(ExportedGroups {
            paths,
            groups: self.reset_groups,
        })
    }

    /// Imports the groups of another directory, replacing the local replicas.
    pub async fn import_groups(&mut self, exported: ExportedGroups) -> Result<(), StorageFault> {
        for (group, at) in exported.groups {
            let from = exported.paths.clone();
            let to = self.storage.paths.clone();
            blocking(group, move || copy_group(group, &from, &to)).await?;
            self.reset_groups.push((group, at));
        }
        Ok(())
    }

    /// Restarts the log after the new snapshots. This commits the recovery.
    pub async fn finish(self) -> Result<(), StorageFault> {
        let path = self.storage.paths.log.clone();
        let closed = self.storage.log.close().await;
        closed.map_err(|e| StorageFault::io(&path, e))?;
        let reset_groups = self.reset_groups;
        blocking(GroupId::META, move || {
            log::restart_logs_after(&path, &reset_groups)
        })
        .await
    }

    /// Opens a group and applies its whole log. This may include uncommitted entries, which cannot be identified
    /// without a quorum.
    async fn open_and_replay(
        &self,
        group: GroupId,
        backend: Backend,
    ) -> Result<GroupMachine, StorageFault> {
        let storage = Arc::clone(&self.storage);
        let recovered = blocking(group, move || recover(&storage, group, &backend)).await?;
        let mut machine = GroupMachine {
            group,
            store: recovered.store,
            snapshots: recovered.snapshots,
            snapshot_dir: self.storage.paths.snapshots.clone(),
            log: recovered.log,
            published: Arc::<Published>::default(),
            acks: Arc::default(),
            halt: HaltReason::default(),
            metrics: self.metrics.clone(),
        };
        machine.publish();
        let end = machine.log.ends().1.map_or(0, |at| at.index + 1);
        let mut next = machine.store.at().map_or(0, |at| at.index + 1);
        while next < end {
            let log = machine.log.clone();
            let read = move || log.read(next, end, READ_BYTES);
            let (entries, after) = blocking(group, read).await?;
            let batch = entries.into_iter().map(|entry| (entry, None)).collect();
            machine.apply_batch(batch).await.map_err(fault(group))?;
            next = after;
        }
        let drained = machine.published.queues.drained().await;
        drained.map_err(fault(group))?;
        Ok(machine)
    }

    /// A position in a new term, after every entry that this node knows of.
    async fn restart_position(
        &self,
        machine: &GroupMachine,
        highest_applied: u64,
    ) -> Result<Position, StorageFault> {
        let vote = machine
            .log
            .clone()
            .read_vote()
            .await
            .map_err(fault(machine.group))?;
        let newest = machine.snapshots.newest().and_then(|s| s.header.at);
        let positions = [machine.log.ends().1, machine.store.at(), newest];
        let positions = positions.iter().flatten();
        let term = positions.clone().map(|at| at.term).max();
        let index = positions.map(|at| at.index).max();
        Ok(Position {
            term: term.max(vote.map(|vote| vote.leader_id.term)).unwrap_or(0) + 1,
            leader: self.survivor.0,
            index: index.unwrap_or(0).max(highest_applied) + 1,
        })
    }
}

fn fault(group: GroupId) -> impl Fn(io::Error) -> StorageFault {
    move |error| StorageFault::state(group, error)
}

fn reset_files(
    driver: &DiskMachineDriver,
    at: Position,
    membership: MembershipRecord,
    final_command: Vec<u8>,
) -> io::Result<()> {
    if let Err(bytes) = driver.has_room() {
        return Err(io::Error::other(format!(
            "a copy of its databases needs {bytes} bytes: free up disk space and run the command again"
        )));
    }
    driver.apply(vec![CommittedEntry {
        at,
        membership: Some(membership.clone()),
        command: Some(final_command),
        needs_reply: false,
    }])?;
    let at = Some(at);
    driver.build(&ResumePoint { at, membership })?;
    driver.close();
    Ok(())
}
