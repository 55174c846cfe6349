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
    /// Records a message from the current leader that arrived at `at`. The commit index never decreases.
    pub(super) fn record(&self, at: Instant, committed: Option<u64>) {
        let mut last = self.at.lock();
        *last = (*last).max(Some(at));
        drop(last);
        if let Some(index) = committed {
            self.advance(index);
        }
    }

    /// Raises the commit index, and returns whether it was lower.
    pub(super) fn advance(&self, committed: u64) -> bool {
        self.committed.fetch_max(committed, Ordering::AcqRel) < committed
    }

    /// The highest index that a leader reported as committed since the start.
    pub(super) fn committed(&self) -> u64 {
        self.committed.load(Ordering::Acquire)
    }
}

impl Group {
    /// Time since this replica's last contact with its leader, or `None` if there was none since startup. It is zero on
    /// a leader that a quorum has acknowledged within the lease.
    pub fn since_leader_contact(&self) -> Option<Duration> {
        let metrics = self.inner.raft.metrics();
        let status = metrics.borrow_watched();
        if status.state == ServerState::Leader && status.running_state.is_ok() {
            let me = self.inner.shared.node.0;
            if status.membership_config.voter_ids().eq([me]) {
                return Some(Duration::ZERO);
            }
            let ack_age = status.last_quorum_acked.as_ref()?.elapsed();
            return Some(if ack_age < LEASE {
                Duration::ZERO
            } else {
                ack_age
            });
        }
        drop(status);
        let at = *self.inner.leader_contact.at.lock();
        at.map(|at| at.elapsed())
    }

    /// The term in which this node holds the leader lease. A quorum must have acknowledged it recently, and it must not
    /// have started a leadership transfer, whose target does not wait for the lease to expire.
    pub fn lease(&self) -> Option<u64> {
        let metrics = self.inner.raft.metrics();
        let status = metrics.borrow_watched();
        let term = status.current_term;
        if status.state != ServerState::Leader || status.running_state.is_err() {
            return None;
        }
        let me = self.inner.shared.node.0;
        let is_sole_voter = status.membership_config.voter_ids().eq([me]);
        let acked_at = status.last_quorum_acked.as_ref();
        let is_valid = is_sole_voter || acked_at.is_some_and(|at| at.elapsed() < LEASE);
        let transferred = self.inner.transfer_term.load(Ordering::Acquire) == term;
        (is_valid && !transferred).then_some(term)
    }

    /// Entries that this replica knows to be committed and has not applied.
    pub fn behind(&self) -> u64 {
        self.known_committed().saturating_sub(self.applied_index())
    }

    /// Like [`Self::behind`], for one queue. It is zero if no unapplied entry can belong to the queue.
    pub fn behind_in(&self, queue: QueueKey) -> u64 {
        let known = self.known_committed();
        let queues = &self.inner.published.queues;
        known.saturating_sub(queues.inspect(|state| state.finished_in(queue)))
    }

    /// An index that covers the committed entries which a queue has yet to apply, if it has any.
    pub fn backlog_in(&self, queue: QueueKey) -> Option<u64> {
        (self.behind_in(queue) > 0).then(|| self.known_committed())
    }

    /// Waits briefly for a [backlog](Self::backlog_in). Callers do not wait for a follower that needs longer.
    pub async fn clears_soon(&self, queue: QueueKey, backlog: u64) -> bool {
        const PATIENCE: Duration = Duration::from_millis(250);
        self.wait_applied_in(queue, backlog, Instant::now() + PATIENCE)
            .await
    }

    /// Whether a queue has unfinished entries on this replica.
    pub fn is_applying(&self, queue: QueueKey) -> bool {
        let queues = &self.inner.published.queues;
        queues.inspect(|state| !state.is_idle(queue))
    }

    /// An index that covers the unfinished entries of a queue, if it has any.
    pub fn applying_up_to(&self, queue: QueueKey) -> Option<u64> {
        let queues = &self.inner.published.queues;
        let last = queues.inspect(|state| state.dispatched.0.filter(|_| !state.is_idle(queue)));
        last.map(|at| at.index)
    }

    fn known_committed(&self) -> u64 {
        let known = {
            let metrics = self.inner.raft.metrics();
            let status = metrics.borrow_watched();
            let local = status.local_committed.as_ref().map_or(0, |at| at.index);
            let cluster = status.cluster_committed.as_ref().map_or(0, |at| at.index);
            local.max(cluster)
        };
        known.max(self.inner.leader_contact.committed())
    }
}
