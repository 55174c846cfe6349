//! Erases deleted data from snapshots, the log and sled.
//!
//! Nothing is overwritten in place, and no rule of recovery is bent: a group takes two ordinary snapshots, which lets
//! it purge its log, and the shared files are then written anew from what is live. Any step can be repeated.

use std::fs;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::GroupId;
use orama_sql::disk;

use super::group::Group;
use super::groups::Groups;
use super::log;
use super::machine::blocking;
use super::snapshot::{KEPT, SnapshotFile, SnapshotStore};

const POLL_FIRST: Duration = Duration::from_millis(10);
const POLL_MAX: Duration = Duration::from_secs(5);
/// Rewriting needs a new segment of the log, and one of sled.
const ROOM_BYTES: u64 = 32 << 20;

fn index_of(snapshot: &SnapshotFile) -> u64 {
    snapshot.header.at.map_or(0, |at| at.index)
}

impl Groups {
    /// Replaces a group's older snapshots, and purges its log through `index`. A follower that lacks these entries
    /// gets a snapshot later. The entries stay in the log's files until [`Self::rewrite_log`].
    ///
    /// Two snapshots cannot have one index, so an idle group is given `no_op`, a command that changes nothing.
    pub async fn purge_through(
        &self,
        group: &Group,
        index: u64,
        no_op: &[u8],
        deadline: Instant,
    ) -> io::Result<()> {
        let inner = &group.inner;
        let mut pause = POLL_FIRST;
        loop {
            let kept: Vec<u64> = inner.snapshots.kept().iter().map(index_of).collect();
            let recent = kept.iter().filter(|at| **at >= index).count();
            if recent == kept.len() && self.storage().log.purged(inner.id) >= Some(index) {
                break;
            }
            if Instant::now() >= deadline {
                return Err(io::Error::other(match recent < KEPT {
                    true => "no snapshot was written in time",
                    false => "the log was not purged in time",
                }));
            }
            if recent < KEPT && group.applied_index() >= index {
                group.snapshot_after(kept.first().copied(), no_op).await?;
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(POLL_MAX);
        }
        let (inner, dir) = (Arc::clone(inner), self.storage().paths.snapshots.clone());
        blocking(move || {
            inner.incoming.discard_before(index)?;
            for file in SnapshotStore::files(&dir, inner.id)? {
                if file.extension().is_some_and(|suffix| suffix == "damaged") {
                    fs::remove_file(file)?;
                }
            }
            inner.keeping.as_ref().map_or(Ok(()), |it| it.sweep())
        })
        .await
    }

    /// Moves the live records of all groups to new segments, and deletes the present segments.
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

    /// Writes sled's directory anew, and deletes one that was set aside as damaged.
    pub async fn rewrite_state(&self) -> io::Result<()> {
        self.check_room()?;
        let meta = self.get(GroupId::META).ok_or(ErrorKind::NotConnected)?;
        let (db, state) = (
            self.storage().db.clone(),
            self.storage().paths.state.clone(),
        );
        let rewrite = move || {
            disk::remove_dir(&state.with_extension("damaged"))?;
            db.rewrite(&state)
        };
        // Between two batches of entries, so that applying does not block a runtime thread on the lock.
        let raft = &meta.inner.raft;
        let done = raft.with_state_machine(|_| Box::pin(blocking(rewrite)));
        done.await.map_err(io::Error::other)?
    }

    fn check_room(&self) -> io::Result<()> {
        match disk::has_room(&self.storage().paths.log, ROOM_BYTES) {
            true => Ok(()),
            false => Err(ErrorKind::StorageFull.into()),
        }
    }
}

impl Group {
    /// Starts a snapshot that is newer than the one at `newest`, unless one is being built.
    async fn snapshot_after(&self, newest: Option<u64>, no_op: &[u8]) -> io::Result<()> {
        if let Some(keeping) = self.inner.keeping.clone() {
            // However long ago the last one was: only a disk machine that needs its old snapshots says no.
            let is_allowed = blocking(move || Ok(keeping.keeper.due(1, 0, u64::MAX)));
            if !is_allowed.await? {
                return Err(io::Error::other("snapshots are postponed"));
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
