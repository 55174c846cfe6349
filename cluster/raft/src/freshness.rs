//! How fresh this replica is: the time since its last contact with the leader, and the committed
//! entries that it has not applied yet. Reads that accept stale data check this.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant as _, ServerState};
use parking_lot::Mutex;

use super::disk_machine::QueueKey;
use super::group::Group;
use super::timing::LEASE;

/// What this replica learned from the leader's last message.
#[derive(Debug, Default)]
pub(super) struct LeaderContact {
    at: Mutex<Option<Instant>>,
    /// The highest index that a leader reported as committed.
    committed: AtomicU64,
}

impl LeaderContact {
    /// Notes a message of the present leader, which arrived at `at`. What it says is committed
    /// stays so.
    pub(super) fn note(&self, at: Instant, committed: Option<u64>) {
        let mut last = self.at.lock();
        *last = (*last).max(Some(at));
        drop(last);
        if let Some(index) = committed {
            self.committed.fetch_max(index, Ordering::AcqRel);
        }
    }

    /// The highest index that a leader reported as committed since the start.
    pub(super) fn committed(&self) -> u64 {
        self.committed.load(Ordering::Acquire)
    }
}

impl Group {
    /// Time since this replica's last contact with its leader. Zero on a leader that a majority
    /// answered within its lease; `None` when there was no contact since the start.
    pub fn since_leader_contact(&self) -> Option<Duration> {
        let metrics = self.inner.raft.metrics();
        let now = metrics.borrow_watched();
        if now.state == ServerState::Leader && now.running_state.is_ok() {
            let me = self.inner.shared.node.0;
            if now.membership_config.voter_ids().eq([me]) {
                return Some(Duration::ZERO);
            }
            let since = now.last_quorum_acked.as_ref()?.elapsed();
            return Some(if since < LEASE { Duration::ZERO } else { since });
        }
        drop(now);
        let at = *self.inner.heard.at.lock();
        at.map(|at| at.elapsed())
    }

    /// The term in which this node leads for certain: a majority answered it within its lease,
    /// and it has not asked another one to take over, who would not wait for the lease to end.
    pub fn lease(&self) -> Option<u64> {
        let metrics = self.inner.raft.metrics();
        let now = metrics.borrow_watched();
        let term = now.current_term;
        if now.state != ServerState::Leader || now.running_state.is_err() {
            return None;
        }
        let me = self.inner.shared.node.0;
        let alone = now.membership_config.voter_ids().eq([me]);
        let answered = now.last_quorum_acked.as_ref();
        let holds = alone || answered.is_some_and(|at| at.elapsed() < LEASE);
        let given_away = self.inner.given_away.load(Ordering::Acquire) == term;
        (holds && !given_away).then_some(term)
    }

    /// Entries that this replica knows to be committed and has not applied.
    pub fn behind(&self) -> u64 {
        self.known_committed().saturating_sub(self.applied_index())
    }

    /// The same for one queue: zero if none of those entries can belong to it.
    pub fn behind_in(&self, queue: QueueKey) -> u64 {
        let known = self.known_committed();
        let queues = &self.inner.published.queues;
        known.saturating_sub(queues.look(|state| state.finished_in(queue)))
    }

    /// Whether a queue has unfinished entries on this replica.
    pub fn is_applying(&self, queue: QueueKey) -> bool {
        let queues = &self.inner.published.queues;
        queues.look(|state| !state.is_idle(queue))
    }

    fn known_committed(&self) -> u64 {
        let known = {
            let metrics = self.inner.raft.metrics();
            let now = metrics.borrow_watched();
            let local = now.local_committed.as_ref().map_or(0, |at| at.index);
            let cluster = now.cluster_committed.as_ref().map_or(0, |at| at.index);
            local.max(cluster)
        };
        known.max(self.inner.heard.committed())
    }
}
