//! Decides which entries a nearly full disk still takes. A failed write would stop the replica, so ordinary entries
//! leave a reserve. It is for the entries without which a full cluster could neither read nor free any space.

use std::sync::atomic::Ordering;

use orama_sql::disk;

use super::disk_machine::Backend;
use super::group::Group;
use super::types::{PayloadRecord, RaftVote};
use super::wire::Append;

/// No entry is accepted below this.
const LAST_RESERVE_BYTES: u64 = 1 << 20;
/// Work that frees no space leaves this much for a deletion, which may start a new segment of the log.
pub(super) const DELETION_RESERVE_BYTES: u64 = 10 << 20;
/// An entry is written to the log, then to a write-ahead log and a file, and to a history.
const COPIES_PER_ENTRY: u64 = 4;

impl Group {
    /// Whether this replica and a quorum have the disk space for a new command.
    pub(super) fn has_room_for(&self, command: &[u8]) -> bool {
        let bytes = command.len() as u64;
        // Entries that no quorum accepts would pile up in front of a deletion.
        (disk::has_room(&self.inner.disk, bytes) && !self.is_quorum_full(false))
            || (self.may_use_reserve(command) && self.fits_into_reserve(bytes))
    }

    /// Whether this follower has the disk space for a batch of entries. If not, the leader sends them again later.
    pub(super) fn accepts(&self, append: &Append) -> bool {
        if append.entries.is_empty() {
            return true;
        }
        let bytes = append.entries.iter().map(|entry| entry.size() as u64).sum();
        let is_rejecting = &self.inner.rejecting_entries;
        if disk::has_room(&self.inner.disk, bytes) {
            if is_rejecting.swap(false, Ordering::Relaxed) {
                tracing::info!(group = %self.inner.id, "disk space is available again: this replica accepts entries");
            }
            return true;
        }
        if (self.is_essential(append) || !self.extends_log(append)) && self.fits_into_reserve(bytes)
        {
            return true;
        }
        // Clients have no member with room to turn to, so this one needs current metadata. The leader adds no more.
        if matches!(self.inner.backend, Backend::Pairs(_))
            && self.is_quorum_full(true)
            && disk::leaves_free(
                &self.inner.disk,
                bytes * COPIES_PER_ENTRY,
                DELETION_RESERVE_BYTES,
            )
        {
            return true;
        }
        if !is_rejecting.swap(true, Ordering::Relaxed) {
            tracing::error!(group = %self.inner.id, "the disk is full: this replica accepts no entries until space is freed");
        }
        false
    }

    /// Whether this replica lacks an entry, and has no space to receive it.
    pub(super) fn is_stuck_before(&self, index: u64) -> bool {
        self.inner.rejecting_entries.load(Ordering::Relaxed)
            && self.view().last < index
            && !self.has_disk_space()
    }

    /// Whether the voters with room are too few for a quorum.
    fn is_quorum_full(&self, is_own_disk_full: bool) -> bool {
        let mut full = self.inner.shared.full_peers.read().clone();
        if full.is_empty() {
            return false;
        }
        full.extend(is_own_disk_full.then_some(self.inner.shared.node));
        let voters = self.view().voters;
        2 * voters.iter().filter(|it| !full.contains(it)).count() <= voters.len()
    }

    /// A new leader searches for the end of this log with batches that the log already has, or that start beyond it.
    fn extends_log(&self, append: &Append) -> bool {
        let next = self.view().last + 1;
        append.entries.iter().any(|entry| entry.at.index == next)
    }

    /// A log has no gaps, so an essential entry brings the earlier entries with it.
    fn is_essential(&self, append: &Append) -> bool {
        // A new leader serves no read until its blank entry is committed, which may be in a later batch.
        let term = RaftVote::from(append.vote).leader_id.term;
        append.commit.is_none_or(|at| at.term < term)
            || append.entries.iter().any(|entry| match &entry.payload {
                PayloadRecord::Blank => true,
                PayloadRecord::Command(command) => self.may_use_reserve(&command.0),
                PayloadRecord::Members(_) => false,
            })
    }

    fn may_use_reserve(&self, command: &[u8]) -> bool {
        match &self.inner.backend {
            Backend::Pairs(machine) => machine.may_use_reserve(command),
            Backend::Files(machine) => machine.may_use_reserve(command),
        }
    }

    fn fits_into_reserve(&self, bytes: u64) -> bool {
        disk::leaves_free(
            &self.inner.disk,
            bytes * COPIES_PER_ENTRY,
            LAST_RESERVE_BYTES,
        )
    }
}
