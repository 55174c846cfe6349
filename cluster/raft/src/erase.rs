//! Erases deleted data from snapshots, the log and sled.
//!
//! Nothing is overwritten in place. A group takes two ordinary snapshots, which lets it purge its log, and the live
//! contents of the shared files are then copied to new files. Any step can be repeated.

use std::fs;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::backoff::Backoff;
use orama_proto::{GroupId, boxed_future};
use orama_sql::disk;

use super::group::Group;
use super::groups::Groups;
use super::log;
use super::machine::blocking;
use super::snapshot::{KEPT, SnapshotFile, SnapshotStore};

const POLL_FIRST: Duration = Duration::from_millis(10);
const POLL_MAX: Duration = Duration::from_secs(1);
/// The free disk space that a rewrite needs: one new log segment and one new sled segment.
const ROOM_BYTES: u64 = 32 << 20;

pub(super) fn index_of(snapshot: &SnapshotFile) -> u64 {
    snapshot.header.at.map_or(0, |at| at.index)
}

impl Groups {
    /// Replaces a group's older snapshots, and purges its log through `index`. A follower that lacks these entries
    /// gets a snapshot later. The entries stay in the log's files until [`Self::rewrite_log`].
    ///
    /// Each snapshot needs a new log index, so an idle group first commits `no_op`, a command that changes nothing.
    #[boxed_future]
    pub async fn purge_through(
        &self,
        group: &Group,
        index: u64,
        no_op: &[u8],
        deadline: Instant,
    ) -> io::Result<()> {
        let inner = &group.inner;
        let is_done = |kept: &[u64]| {
            kept.iter().all(|at| *at >= index) && self.storage().log.purged(inner.id) >= Some(index)
        };
        group
            .snapshot_until(is_done, index, no_op, deadline)
            .await?;
        let inner = Arc::clone(inner);
        let dir = self.storage().paths.snapshots.clone();
        blocking(move || {
            inner.incoming.discard_before(index)?;
            for file in SnapshotStore::files(&dir, inner.id)? {
                if file.extension().is_some_and(|suffix| suffix == "damaged") {
                    fs::remove_file(file)?;
                }
            }
            inner.driver.as_ref().map_or(Ok(()), |it| it.sweep())
        })
        .await
    }

    /// Moves the live records of all groups to new segments, and deletes the old segments.
    #[boxed_future]
    pub async fn rewrite_log(&self, deadline: Instant) -> io::Result<()> {
        self.check_room()?;
        let first = self.storage().log.rewrite(deadline).await?;
        let dir = self.storage().paths.log.clone();
        match blocking(move || log::segments(&dir)).await?.first() {
            Some(old) if *old < first => {
                Err(io::Error::other("an old log segment was not deleted"))
            }
            _ => Ok(()),
        }
    }

    /// Rewrites sled's directory, and deletes one that was set aside as damaged.
    #[boxed_future]
    pub async fn rewrite_state(&self) -> io::Result<()> {
        self.check_room()?;
        let meta = self.get(GroupId::META).ok_or(ErrorKind::NotConnected)?;
        let db = self.storage().db.clone();
        let state = self.storage().paths.state.clone();
        let rewrite = move || {
            disk::remove_dir(&state.with_extension("damaged"))?;
            db.rewrite(&state)
        };
        // Run the rewrite between two apply batches. Otherwise applying would block a runtime thread on the database
        // lock.
        let raft = &meta.inner.raft;
        let done = raft.with_state_machine(|_| Box::pin(blocking(rewrite)));
        done.await.map_err(io::Error::other)?
    }

    fn check_room(&self) -> io::Result<()> {
        if disk::has_room(&self.storage().paths.log, ROOM_BYTES) {
            Ok(())
        } else {
            Err(ErrorKind::StorageFull.into())
        }
    }
}

impl Group {
    /// Takes the first of the two snapshots that [`Groups::purge_through`] needs. The log is only purged up to this
    /// snapshot, so a pause between the two calls lets lagging followers catch up from the log.
    #[boxed_future]
    pub async fn snapshot_through(
        &self,
        index: u64,
        no_op: &[u8],
        deadline: Instant,
    ) -> io::Result<()> {
        let is_done = |kept: &[u64]| kept.first() >= Some(&index);
        self.snapshot_until(is_done, index, no_op, deadline).await
    }

    /// Takes up to two snapshots at or after `index`, until `is_done` accepts the kept indexes (newest first).
    async fn snapshot_until(
        &self,
        is_done: impl Fn(&[u64]) -> bool,
        index: u64,
        no_op: &[u8],
        deadline: Instant,
    ) -> io::Result<()> {
        let mut backoff = Backoff::new(POLL_FIRST, POLL_MAX);
        // New snapshots would make a transfer start again, but a stuck receiver must not hold up the erasure.
        let sends_until = Instant::now() + deadline.saturating_duration_since(Instant::now()) / 2;
        let driver = self.inner.driver.as_ref();
        let is_sending =
            || driver.is_some_and(|it| it.is_sending()) && Instant::now() < sends_until;
        loop {
            let kept: Vec<u64> = self.inner.snapshots.kept().iter().map(index_of).collect();
            if is_done(&kept) {
                return Ok(());
            }
            let recent = kept.iter().filter(|at| **at >= index).count();
            if Instant::now() >= deadline {
                return Err(io::Error::other(if recent < KEPT {
                    "no snapshot was written in time"
                } else {
                    "the log was not purged in time"
                }));
            }
            if recent < KEPT && self.applied_index() >= index && !is_sending() {
                self.snapshot_after(kept.first().copied(), no_op).await?;
            }
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }

    /// Starts a snapshot that is newer than the one at `newest`, unless one is being built.
    async fn snapshot_after(&self, newest: Option<u64>, no_op: &[u8]) -> io::Result<()> {
        if let Some(driver) = self.inner.driver.clone() {
            // The maximum age makes a snapshot due unless the disk machine still needs its old snapshots.
            let is_allowed =
                blocking(move || Ok(driver.disk_machine.is_snapshot_due(1, 0, u64::MAX)));
            if !is_allowed.await? {
                return Err(io::Error::other("a fenced database postpones snapshots"));
            }
        }
        if newest >= Some(self.applied_index()) {
            let proposed = self.propose(no_op.to_vec()).await;
            proposed.map_err(io::Error::other)?;
        }
        let trigger = self.inner.raft.trigger();
        trigger.snapshot().await.map_err(io::Error::other)
    }
}
