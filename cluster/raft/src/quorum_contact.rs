//! Notices that this replica cannot reach a quorum, so that its callers fail at once instead of waiting for a leader.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver;
use orama_proto::NodeId;
use parking_lot::Mutex;

use super::group::Group;

/// Keeps a caller that retries without a pause from spinning.
const REJECTION_DELAY: Duration = Duration::from_millis(10);

pub(super) struct QuorumContact {
    last_contact: Mutex<Instant>,
    is_overdue: AtomicBool,
}

impl QuorumContact {
    pub(super) fn new() -> Self {
        Self {
            last_contact: Mutex::new(Instant::now()),
            is_overdue: AtomicBool::new(false),
        }
    }

    fn record(&self) {
        *self.last_contact.lock() = Instant::now();
        self.is_overdue.store(false, Ordering::Relaxed);
    }
}

impl Group {
    /// Whether this replica has been without a quorum for longer than an election takes.
    pub fn is_cut_off(&self) -> bool {
        self.inner.quorum.is_overdue.load(Ordering::Relaxed) && !self.can_reach_quorum()
    }

    /// Like [`Self::is_cut_off`], but pauses briefly before returning true, to slow down retries.
    pub async fn rejects_calls(&self) -> bool {
        let is_cut_off = self.is_cut_off();
        if is_cut_off {
            tokio::time::sleep(REJECTION_DELAY).await;
        }
        is_cut_off
    }

    /// Whether this replica is in contact with a working leader. [`Self::leader`] may still name a dead leader.
    pub fn has_leader(&self) -> bool {
        let is_recent = |ago| ago < self.inner.timing.failover();
        self.since_leader_contact().is_some_and(is_recent) && !self.is_cut_off()
    }

    /// Whether a quorum of voters is responsive. Also true for a new replica, which knows no voters yet.
    fn can_reach_quorum(&self) -> bool {
        let Some(links) = &self.inner.shared.links else {
            return true;
        };
        let metrics = self.inner.raft.metrics();
        let voters = Vec::from_iter(metrics.borrow_watched().membership_config.voter_ids());
        let me = self.inner.shared.node;
        let reachable = voters
            .iter()
            .map(|id| NodeId(*id))
            .filter(|node| *node == me || links.is_responsive(*node));
        voters.is_empty() || reachable.count() * 2 > voters.len()
    }

    /// Tracks how long this replica has been without a quorum. Called twice a second.
    pub(super) fn check_quorum_contact(self) {
        let contact = &self.inner.quorum;
        if self.can_reach_quorum() {
            return contact.record();
        }
        let is_overdue = contact.last_contact.lock().elapsed() >= self.inner.timing.failover();
        contact.is_overdue.store(is_overdue, Ordering::Relaxed);
        // The leader may still have a quorum, so check by requesting a read index. Heartbeats are no proof, because a
        // deposed leader sends them too.
        tokio::spawn(async move {
            if self.is_confirmed_by_quorum().await {
                self.inner.quorum.record();
            }
        });
    }
}
