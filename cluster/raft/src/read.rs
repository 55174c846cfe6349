//! Linearizable reads: a read waits until this replica has applied everything committed before the read began.
//!
//! These reads use the leader's read index, never its lease. A lease depends on the leader's clock, which stands still
//! in a paused virtual machine, so a deposed leader could serve stale data. (A stopped process is safe, because its
//! clock keeps running.) A read index costs one round of heartbeats, shared by concurrent reads.
//!
//! Three cases need no round:
//!
//! - In a group of up to three voters, the requesting voter and the leader form a quorum. The request carries the
//!   voter's current vote. If either node had voted for a newer leader, their votes would differ or the leader would
//!   have stepped down. So no other leader has committed anything before the request. No clock is involved.
//! - Weak reads rely on the leader's lease.
//! - The only member of a group does not even call openraft's task: see `Group::applied_alone`.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{LinearizerOption, RaftMetrics, ReadPolicy, ServerState};
use orama_proto::NodeId;
use orama_proto::backoff::Backoff;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::disk_machine::QueueKey;
use super::fault::ReadFault;
use super::group::Group;
use super::timing::LEASE;
use super::types::{RaftMembers, Types, VoteRecord};
use super::wire::{GroupRequest, GroupResponse};

const RETRY_DELAY_FIRST: Duration = Duration::from_millis(5);
const RETRY_DELAY_MAX: Duration = Duration::from_millis(50);

/// How a read index is confirmed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadConfirmation {
    /// After the request, a quorum confirms that the leader is still current.
    Quorum,
    /// The leader responds without contacting its peers while its lease is valid.
    Lease,
}

/// The result that all readers of a round share.
#[derive(Debug, Clone, Copy)]
enum Round {
    Pending,
    Index(u64),
    Failed,
}

/// Batches requests for a read index, with at most one request in flight. Readers that arrive meanwhile wait for the
/// next request, because the current result may predate their read.
#[derive(Default)]
pub(super) struct Readers {
    next: Mutex<NextRound>,
}

#[derive(Default)]
struct NextRound {
    waiting: Option<Arc<watch::Sender<Round>>>,
    is_running: bool,
}

impl Readers {
    /// Joins the next round. The flag is true if the caller must start the task that runs the rounds.
    fn join(&self) -> (watch::Receiver<Round>, bool) {
        let mut next = self.next.lock();
        let round = next
            .waiting
            .get_or_insert_with(|| Arc::new(watch::Sender::new(Round::Pending)));
        let receiver = round.subscribe();
        let must_spawn = !next.is_running;
        next.is_running = true;
        (receiver, must_spawn)
    }

    /// Takes the next round, if it has readers. Later readers join a new round.
    fn begin(&self) -> Option<Arc<watch::Sender<Round>>> {
        let mut next = self.next.lock();
        let round = next.waiting.take();
        next.is_running = round.is_some();
        round
    }
}

impl Group {
    /// Waits until this replica has applied everything that was committed before the call. Concurrent calls share one
    /// request for the leader's read index.
    pub async fn confirm(&self, deadline: Instant) -> Result<(), ReadFault> {
        self.confirm_for(None, deadline).await
    }

    /// Like [`Self::confirm`], but waits only for the entries of one queue of a disk machine.
    pub async fn confirm_in(&self, queue: QueueKey, deadline: Instant) -> Result<(), ReadFault> {
        self.confirm_for(Some(queue), deadline).await
    }

    async fn confirm_for(
        &self,
        queue: Option<QueueKey>,
        deadline: Instant,
    ) -> Result<(), ReadFault> {
        let result = self.index(ReadConfirmation::Quorum, queue, deadline).await;
        let label = match &result {
            Ok(_) => {
                self.inner.reads_confirmed.inc();
                return Ok(());
            }
            Err(ReadFault::NoLeader) => "no_leader",
            Err(ReadFault::Stopped(_)) => "stopped",
        };
        let labels = [self.inner.id.to_string(), label.to_owned()];
        let reads = &self.inner.shared.metrics.reads;
        reads.with_label_values(&labels).inc();
        result.map(drop)
    }

    /// Waits until this replica has applied the leader's commit index, and returns that index. Unlike
    /// [`Self::confirm`], it relies on the leader's lease instead of a quorum.
    pub async fn weak_index(&self, deadline: Instant) -> Result<u64, ReadFault> {
        self.index(ReadConfirmation::Lease, None, deadline).await
    }

    /// Like [`Self::weak_index`], but waits only for the entries of one queue.
    pub async fn weak_index_in(
        &self,
        queue: QueueKey,
        deadline: Instant,
    ) -> Result<u64, ReadFault> {
        self.index(ReadConfirmation::Lease, Some(queue), deadline)
            .await
    }

    /// Waits until this node has applied one queue's entries up to `index`. Returns false at the deadline.
    pub async fn wait_applied_in(&self, queue: QueueKey, index: u64, deadline: Instant) -> bool {
        self.wait_for(Some(queue), index, deadline).await
    }

    /// Waits for the entries of one queue, or for all entries.
    pub(super) async fn wait_for(
        &self,
        queue: Option<QueueKey>,
        index: u64,
        deadline: Instant,
    ) -> bool {
        if index <= self.applied_index() {
            return true;
        }
        let Some(queue) = queue else {
            return self.wait_applied(index, deadline).await;
        };
        let reached = self.inner.published.queues.finished(queue, index);
        let reached = tokio::time::timeout_at(deadline.into(), reached).await;
        reached.unwrap_or(false)
    }

    fn readers(&self, confirmation: ReadConfirmation) -> &Readers {
        match confirmation {
            ReadConfirmation::Quorum => &self.inner.readers,
            ReadConfirmation::Lease => &self.inner.weak,
        }
    }

    async fn index(
        &self,
        confirmation: ReadConfirmation,
        queue: Option<QueueKey>,
        deadline: Instant,
    ) -> Result<u64, ReadFault> {
        if let Some(index) = self.applied_alone(queue) {
            self.inner.read_rounds.inc();
            let reached = self.wait_for(queue, index, deadline).await;
            return reached.then_some(index).ok_or(ReadFault::NoLeader);
        }
        let mut backoff = Backoff::new(RETRY_DELAY_FIRST, RETRY_DELAY_MAX);
        loop {
            if self.is_stopped() {
                let why = self.stopped("it was shut down").to_string();
                return Err(ReadFault::Stopped(why));
            }
            if self.rejects_calls().await {
                return Err(ReadFault::NoLeader);
            }
            let (mut round, must_spawn) = self.readers(confirmation).join();
            if must_spawn {
                self.spawn_rounds(confirmation);
            }
            let finished = round.wait_for(|round| !matches!(round, Round::Pending));
            let response = match tokio::time::timeout_at(deadline.into(), finished).await {
                Ok(Ok(response)) => *response,
                // The task that runs the rounds was dropped with its runtime.
                Ok(Err(_)) => Round::Failed,
                Err(_) => return Err(ReadFault::NoLeader),
            };
            if let Round::Index(index) = response {
                // If the group has shrunk to this node, wait only for acknowledged entries, as `applied_alone` does.
                let index = index.min(self.sole_member_acked_index(queue).unwrap_or(index));
                // Another replica can serve a database's read.
                let deadline = if queue.is_some() && self.is_stuck_before(index) {
                    deadline.min(Instant::now() + RETRY_DELAY_MAX)
                } else {
                    deadline
                };
                let reached = self.wait_for(queue, index, deadline).await;
                return reached.then_some(index).ok_or(ReadFault::NoLeader);
            }
            let pause = backoff.next_delay();
            if Instant::now() + pause >= deadline {
                return Err(ReadFault::NoLeader);
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// Spawns a task that runs rounds until no reader is waiting.
    fn spawn_rounds(&self, confirmation: ReadConfirmation) {
        let group = self.clone();
        tokio::spawn(async move {
            while let Some(round) = group.readers(confirmation).begin() {
                let deadline = Instant::now() + group.inner.timing.read_index();
                let result = group.request_index(confirmation, deadline);
                let result = tokio::time::timeout_at(deadline.into(), result);
                group.inner.read_rounds.inc();
                round.send_replace(match result.await {
                    Ok(Some(index)) => Round::Index(index),
                    Ok(None) | Err(_) => Round::Failed,
                });
            }
        });
    }

    /// Whether one request for a read index succeeds.
    pub(super) async fn is_confirmed_by_quorum(&self) -> bool {
        let deadline = Instant::now() + self.inner.timing.read_index();
        let result = self.request_index(ReadConfirmation::Quorum, deadline);
        let result = tokio::time::timeout_at(deadline.into(), result).await;
        matches!(result, Ok(Some(_)))
    }

    async fn request_index(
        &self,
        confirmation: ReadConfirmation,
        deadline: Instant,
    ) -> Option<u64> {
        let leader = match self.leader() {
            Some(leader) if leader != self.inner.shared.node => leader,
            _ => match self.local_read_index(confirmation).await {
                Ok(index) => return Some(index),
                Err(leader) => leader.filter(|to| *to != self.inner.shared.node)?,
            },
        };
        let request = match confirmation {
            ReadConfirmation::Quorum => match self.vouch(leader).await {
                Some(vote) => GroupRequest::VouchedIndex(vote),
                None => GroupRequest::ReadIndex,
            },
            ReadConfirmation::Lease => GroupRequest::WeakIndex,
        };
        let result = tokio::select! {
            result = self.call_leader(leader, &request, deadline) => result,
            () = self.superseded(leader) => return None,
        };
        match result {
            Ok(GroupResponse::ReadIndex(index)) => Some(index),
            Ok(_) => None,
            Err(error) => {
                tracing::debug!(group = %self.inner.id, %leader, %error, "no read index");
                None
            }
        }
    }

    /// Obtains a confirmed read index as the leader. The error contains the presumed leader, if one is known.
    async fn local_read_index(
        &self,
        confirmation: ReadConfirmation,
    ) -> Result<u64, Option<NodeId>> {
        let raft = &self.inner.raft;
        let policy = match confirmation {
            ReadConfirmation::Quorum => ReadPolicy::ReadIndex.into(),
            // Use the fixed `LEASE`. openraft's lease scales with this node's heartbeat interval, which may be longer
            // than on other voters.
            ReadConfirmation::Lease => LinearizerOption::new(Some(LEASE), true),
        };
        match raft.get_read_linearizer(policy).await {
            Ok(linearizer) => Ok(linearizer.read_log_id().index()),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(to))) => {
                Err(to.leader_id.map(NodeId))
            }
            Err(RaftError::APIError(_) | RaftError::Fatal(_)) => Err(None),
        }
    }

    /// The read index if this node is the group's only member. No other node can be elected or be ahead, so the read is
    /// linearizable without any message. openraft's metrics may not show a new member yet, so this also checks
    /// `has_grown`, which `add_learner` sets before it proposes the change.
    pub(super) fn applied_alone(&self, queue: Option<QueueKey>) -> Option<u64> {
        let index = self.sole_member_acked_index(queue);
        index.filter(|_| !self.inner.has_grown.load(Ordering::SeqCst))
    }

    /// An index that covers the acknowledged entries of one queue, or of all queues. Returns `None` unless this node is
    /// the leader and only member.
    ///
    /// Entries from an earlier term or membership may be acknowledged but still queued here. Later entries are
    /// acknowledged only after they are applied here, so reads need not wait for them (`CREATE INDEX` may take
    /// seconds). This would be wrong with other members: a follower could serve a newer state first, and a later read
    /// on this node would then be stale.
    fn sole_member_acked_index(&self, queue: Option<QueueKey>) -> Option<u64> {
        if !is_sole_member_leader(&self.inner.raft.metrics().borrow_watched()) {
            return None;
        }
        let queues = &self.inner.published.queues;
        let mut index = queues.last_marker.load(Ordering::SeqCst);
        if queue.is_none() {
            index = index.max(queues.highest_finished.load(Ordering::SeqCst));
        }
        Some(index.max(self.applied_index()))
    }

    /// This node's current vote, if it is for `leader` and the two nodes form a quorum.
    pub(super) async fn vouch(&self, leader: NodeId) -> Option<VoteRecord> {
        let me = self.inner.shared.node;
        let state = self.inner.raft.with_raft_state(move |state| {
            let vote = state.vote_ref();
            let is_follower = vote.committed && vote.leader_id.node_id == leader.0;
            let members = state.membership_state.effective().membership();
            (is_follower && form_quorum(members, [me, leader])).then(|| VoteRecord::from(vote))
        });
        state.await.ok().flatten()
    }

    /// Handles a read index request that carries the voter's current vote.
    pub(super) async fn serve_vouched_index(
        &self,
        from: NodeId,
        voter_vote: VoteRecord,
    ) -> GroupResponse {
        let me = self.inner.shared.node;
        let state = self.inner.raft.with_raft_state(move |state| {
            let vote = state.vote_ref();
            let is_leader = vote.committed && vote.leader_id.node_id == me.0;
            let members = state.membership_state.effective().membership();
            if !is_leader
                || VoteRecord::from(vote) != voter_vote
                || !form_quorum(members, [me, from])
            {
                return None;
            }
            // A new leader's commit index is current only after it has committed an entry of its own term.
            let committed = state.local_committed()?;
            let is_from_own_term = committed.leader_id.term == vote.leader_id.term;
            is_from_own_term.then_some(committed.index)
        });
        match state.await {
            Ok(Some(index)) => GroupResponse::ReadIndex(index),
            _ => self.serve_index(ReadConfirmation::Quorum).await,
        }
    }

    /// Handles another node's read index request.
    pub(super) async fn serve_index(&self, confirmation: ReadConfirmation) -> GroupResponse {
        self.local_read_index(confirmation)
            .await
            .map_or(GroupResponse::NotLeader, GroupResponse::ReadIndex)
    }
}

/// Whether this node is the leader and only member, and has dispatched every previously acknowledged entry. The term
/// check is also valid after a restart: the node must win a new election, and the new term's first entry comes after
/// the whole existing log.
pub(super) fn is_sole_member_leader(status: &RaftMetrics<Types>) -> bool {
    let members = &status.membership_config;
    status.running_state.is_ok()
        && status.state == ServerState::Leader
        && members.membership().nodes().count() == 1
        && status.last_applied >= *members.log_id()
        && status
            .last_applied
            .is_some_and(|at| at.leader_id.term == status.current_term)
}

/// Whether these two nodes form a quorum, so that every other quorum includes one of them.
fn form_quorum(members: &RaftMembers, pair: [NodeId; 2]) -> bool {
    let [voters] = members.get_joint_config().as_slice() else {
        return false;
    };
    voters.len() <= 3 && pair[0] != pair[1] && pair.iter().all(|node| voters.contains(&node.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_reader_waits_for_the_next_round() {
        let readers = Readers::default();
        let (first, must_spawn) = readers.join();
        assert!(must_spawn);
        let (second, must_spawn) = readers.join();
        assert!(!must_spawn, "both readers share one request");
        let round = readers.begin().unwrap();
        let (late, must_spawn) = readers.join();
        assert!(!must_spawn, "the running task takes the next round");
        round.send_replace(Round::Index(7));
        for early in [&first, &second] {
            assert!(matches!(*early.borrow(), Round::Index(7)));
        }
        assert!(matches!(*late.borrow(), Round::Pending));
        assert!(readers.begin().is_some());
        assert!(readers.begin().is_none());
        assert!(readers.join().1, "the next reader starts a new task");
    }
}
