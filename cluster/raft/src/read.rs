//! Linearizable reads: what was committed when somebody asked is applied here
//! before they look.
//!
//! The leader's read index is used, never its lease. A lease is judged by the
//! leader's clock, and the clock of a virtual machine that was paused stands still
//! while another leader is elected: it would answer what is stale. (A process that
//! is merely stopped notices, because its clock goes on.) A read index costs a round
//! of heartbeats, shared by all who wait at a moment; a group of one needs none.
//!
//! Nor does a request of another voter in a group of up to three, because that voter and the leader
//! are a majority. The request carries the voter's present vote. Had the voter elected a newer
//! leader by then, its vote would be a different one; had the leader done so, it would not lead any
//! more when it answers. So no other node can have been elected, and have committed anything,
//! before the request. No clock is involved.
//!
//! Weak reads rely on the leader's lease instead and need no round.
//!
//! A node that is the only member of its group does not even ask openraft's task: see `Group::applied_alone`.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{LinearizerOption, RaftMetrics, ReadPolicy, ServerState};
use orama_proto::NodeId;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::disk_machine::QueueKey;
use super::group::{Group, ReadFault};
use super::timing::LEASE;
use super::types::{RaftMembers, Types, VoteRecord};
use super::wire::{GroupRequest, GroupResponse};
use orama_mesh::CallError;

const RETRY_DELAY_FIRST: Duration = Duration::from_millis(5);
const RETRY_DELAY_MAX: Duration = Duration::from_millis(50);

/// How a read index is confirmed: by a majority, or by the leader's lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ReadConfirmation {
    /// A majority confirms after the request that the leader still leads.
    Majority,
    /// The leader answers alone, as long as its lease holds.
    Leader,
}

/// The result that all readers of a round share.
#[derive(Debug, Clone, Copy)]
enum Round {
    Asking,
    Index(u64),
    Failed,
}

/// Readers that wait for a read index. At most one request is under way. Readers that arrive
/// meanwhile wait for the next one, because the present answer may be older than their call.
#[derive(Default)]
pub(super) struct Readers {
    next: Mutex<Next>,
}

#[derive(Default)]
struct Next {
    waiting: Option<Arc<watch::Sender<Round>>>,
    asking: bool,
}

impl Readers {
    /// Joins the next round; the flag says that somebody must begin asking.
    fn join(&self) -> (watch::Receiver<Round>, bool) {
        let mut next = self.next.lock();
        let round = next
            .waiting
            .get_or_insert_with(|| Arc::new(watch::Sender::new(Round::Asking)));
        let receiver = round.subscribe();
        let begin = !next.asking;
        next.asking = true;
        (receiver, begin)
    }

    /// Closes the round that gathered; nobody joins it any more.
    fn begin(&self) -> Option<Arc<watch::Sender<Round>>> {
        let mut next = self.next.lock();
        let round = next.waiting.take();
        next.asking = round.is_some();
        round
    }
}

impl Group {
    /// Waits until this replica has applied everything that was committed before the
    /// call: the leader's read index, one request for all who wait at a moment.
    pub async fn confirm(&self, deadline: Instant) -> Result<(), ReadFault> {
        self.confirm_for(None, deadline).await
    }

    /// The same for the entries of one queue of a disk machine. It does not wait for other queues.
    pub async fn confirm_in(&self, queue: QueueKey, deadline: Instant) -> Result<(), ReadFault> {
        self.confirm_for(Some(queue), deadline).await
    }

    async fn confirm_for(
        &self,
        queue: Option<QueueKey>,
        deadline: Instant,
    ) -> Result<(), ReadFault> {
        let result = self
            .index(ReadConfirmation::Majority, queue, deadline)
            .await
            .map(drop);
        let label = match &result {
            Ok(()) => {
                self.inner.reads_confirmed.inc();
                return result;
            }
            Err(ReadFault::NoLeader) => "no_leader",
            Err(ReadFault::Stopped(_)) => "stopped",
        };
        let labels = [self.inner.id.to_string(), label.to_owned()];
        let reads = &self.inner.shared.metrics.reads;
        reads.with_label_values(&labels).inc();
        result
    }

    /// The same by the leader's lease, without asking a majority: waits until everything is applied
    /// here that the leader knew to be committed. Answers that index.
    pub async fn weak_index(&self, deadline: Instant) -> Result<u64, ReadFault> {
        self.index(ReadConfirmation::Leader, None, deadline).await
    }

    /// The same for the entries of one queue.
    pub async fn weak_index_in(
        &self,
        queue: QueueKey,
        deadline: Instant,
    ) -> Result<u64, ReadFault> {
        self.index(ReadConfirmation::Leader, Some(queue), deadline)
            .await
    }

    /// Waits until one queue's entries up to an index are applied here; false when they were not in time.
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
            ReadConfirmation::Majority => &self.inner.readers,
            ReadConfirmation::Leader => &self.inner.weak,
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
        let mut pause = RETRY_DELAY_FIRST;
        loop {
            if self.is_stopped() {
                let why = self.stopped("it was shut down").to_string();
                return Err(ReadFault::Stopped(why));
            }
            if self.rejects_calls().await {
                return Err(ReadFault::NoLeader);
            }
            let (mut round, begin) = self.readers(confirmation).join();
            if begin {
                self.ask_rounds(confirmation);
            }
            let answered = round.wait_for(|round| !matches!(round, Round::Asking));
            let answer = match tokio::time::timeout_at(deadline.into(), answered).await {
                Ok(Ok(answer)) => *answer,
                // The one who asks was stopped with its runtime.
                Ok(Err(_)) => Round::Failed,
                Err(_) => return Err(ReadFault::NoLeader),
            };
            if let Round::Index(index) = answer {
                // The shortcut of `applied_alone`, for a group that has shrunk to this node.
                let index = index.min(self.acknowledged_alone(queue).unwrap_or(index));
                let reached = self.wait_for(queue, index, deadline).await;
                return reached.then_some(index).ok_or(ReadFault::NoLeader);
            }
            if Instant::now() + pause >= deadline {
                return Err(ReadFault::NoLeader);
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(RETRY_DELAY_MAX);
        }
    }

    /// Asks for round after round until nobody waits.
    fn ask_rounds(&self, confirmation: ReadConfirmation) {
        let group = self.clone();
        tokio::spawn(async move {
            while let Some(round) = group.readers(confirmation).begin() {
                let deadline = Instant::now() + group.inner.timing.read_index();
                let asked = group.ask_index(confirmation, deadline);
                let asked = tokio::time::timeout_at(deadline.into(), asked);
                group.inner.read_rounds.inc();
                round.send_replace(match asked.await {
                    Ok(Some(index)) => Round::Index(index),
                    Ok(None) | Err(_) => Round::Failed,
                });
            }
        });
    }

    /// Whether one request for a read index succeeds.
    pub(super) async fn is_confirmed_by_quorum(&self) -> bool {
        let deadline = Instant::now() + self.inner.timing.read_index();
        let asked = self.ask_index(ReadConfirmation::Majority, deadline);
        let asked = tokio::time::timeout_at(deadline.into(), asked).await;
        matches!(asked, Ok(Some(_)))
    }

    async fn ask_index(&self, confirmation: ReadConfirmation, deadline: Instant) -> Option<u64> {
        let leader = match self.leader() {
            Some(leader) if leader != self.inner.shared.node => leader,
            _ => match self.index_here(confirmation).await {
                Ok(index) => return Some(index),
                Err(leader) => leader.filter(|to| *to != self.inner.shared.node)?,
            },
        };
        let (vote, plain) = match confirmation {
            ReadConfirmation::Majority => (self.vouch(leader).await, GroupRequest::ReadIndex),
            ReadConfirmation::Leader => (None, GroupRequest::WeakIndex),
        };
        let ask = async {
            if let Some(vote) = vote {
                let question = GroupRequest::VouchedIndex(vote);
                match self.ask_leader(leader, &question, deadline).await {
                    // An older node, which does not know this question.
                    Err(CallError::Declined { .. }) => {}
                    asked => return asked,
                }
            }
            self.ask_leader(leader, &plain, deadline).await
        };
        let asked = tokio::select! {
            asked = ask => asked,
            () = self.superseded(leader) => return None,
        };
        match asked {
            Ok(GroupResponse::ReadIndex(index)) => Some(index),
            Ok(_) => None,
            Err(error) => {
                tracing::debug!(group = %self.inner.id, %leader, %error, "no read index");
                None
            }
        }
    }

    /// The read index if this node leads, confirmed in the demanded way after the call; else the
    /// node that may be the leader.
    async fn index_here(&self, confirmation: ReadConfirmation) -> Result<u64, Option<NodeId>> {
        let raft = &self.inner.raft;
        let policy = match confirmation {
            ReadConfirmation::Majority => ReadPolicy::ReadIndex.into(),
            // openraft's own lease grows with the timing, which other voters may not share.
            ReadConfirmation::Leader => LinearizerOption::new(Some(LEASE), true),
        };
        match raft.get_read_linearizer(policy).await {
            Ok(linearizer) => Ok(linearizer.read_log_id().index()),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(to))) => {
                Err(to.leader_id.map(NodeId))
            }
            Err(RaftError::APIError(_) | RaftError::Fatal(_)) => Err(None),
        }
    }

    /// The read index of a group of this node alone. No other node can be elected or be ahead, so it is linearizable
    /// without any message. openraft's metrics lag, but a group of one grows only through this node's `add_learner`,
    /// which sets `has_grown` before it proposes the change.
    pub(super) fn applied_alone(&self, queue: Option<QueueKey>) -> Option<u64> {
        let index = self.acknowledged_alone(queue);
        index.filter(|_| !self.inner.has_grown.load(Ordering::SeqCst))
    }

    /// If this node leads alone: an index that covers the acknowledged entries of one queue, or of all queues.
    ///
    /// Entries from before its term, or from before it was alone, may have been acknowledged and still be queued here.
    /// A later entry is acknowledged only once it is applied here, so reads need not wait for it: an index may take
    /// seconds to build. (Where there are others, one of them may be ahead of the leader, and whoever read there must
    /// not see less here.)
    fn acknowledged_alone(&self, queue: Option<QueueKey>) -> Option<u64> {
        if !leads_alone(&self.inner.raft.metrics().borrow_watched()) {
            return None;
        }
        let queues = &self.inner.published.queues;
        let mut index = queues.last_marker.load(Ordering::SeqCst);
        if queue.is_none() {
            index = index.max(queues.highest_finished.load(Ordering::SeqCst));
        }
        Some(index.max(self.applied_index()))
    }

    /// This node's vote at present, if it is this leader's and the two of them are a majority.
    pub(super) async fn vouch(&self, leader: NodeId) -> Option<VoteRecord> {
        let me = self.inner.shared.node;
        let state = self.inner.raft.with_raft_state(move |state| {
            let vote = state.vote_ref();
            let follows = vote.committed && vote.leader_id.node_id == leader.0;
            let members = state.membership_state.effective().membership();
            (follows && form_quorum(members, [me, leader])).then(|| VoteRecord::from(vote))
        });
        state.await.ok().flatten()
    }

    /// The read index for a voter that has just had this vote.
    pub(super) async fn serve_vouched_index(
        &self,
        from: NodeId,
        theirs: VoteRecord,
    ) -> GroupResponse {
        let me = self.inner.shared.node;
        let state = self.inner.raft.with_raft_state(move |state| {
            let vote = state.vote_ref();
            let leads = vote.committed && vote.leader_id.node_id == me.0;
            let members = state.membership_state.effective().membership();
            if !leads || VoteRecord::from(vote) != theirs || !form_quorum(members, [me, from]) {
                return None;
            }
            // A new leader knows what is committed once an entry of its own is.
            let committed = state.local_committed()?;
            let known = committed.leader_id.term == vote.leader_id.term;
            known.then_some(committed.index)
        });
        match state.await {
            Ok(Some(index)) => GroupResponse::ReadIndex(index),
            _ => self.serve_index().await,
        }
    }

    /// The read index for another node.
    pub(super) async fn serve_index(&self) -> GroupResponse {
        self.index_here(ReadConfirmation::Majority)
            .await
            .map_or(GroupResponse::NotLeader, GroupResponse::ReadIndex)
    }

    /// The same by the lease, without a round.
    pub(super) async fn serve_weak_index(&self) -> GroupResponse {
        self.index_here(ReadConfirmation::Leader)
            .await
            .map_or(GroupResponse::NotLeader, GroupResponse::ReadIndex)
    }
}

/// Whether this node leads a group without other members, and has dispatched all that was acknowledged before. A
/// restarted node has entries of its current term, but leads only after an election, whose entry follows the whole log.
pub(super) fn leads_alone(now: &RaftMetrics<Types>) -> bool {
    let members = &now.membership_config;
    now.running_state.is_ok()
        && now.state == ServerState::Leader
        && members.membership().nodes().count() == 1
        && now.last_applied >= *members.log_id()
        && now
            .last_applied
            .is_some_and(|at| at.leader_id.term == now.current_term)
}

/// Whether these two are enough to elect a leader or commit an entry, and no other two are without one of them.
fn form_quorum(members: &RaftMembers, two: [NodeId; 2]) -> bool {
    let [voters] = members.get_joint_config().as_slice() else {
        return false;
    };
    voters.len() <= 3 && two[0] != two[1] && two.iter().all(|node| voters.contains(&node.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_joins_a_round_that_is_being_asked_for() {
        let readers = Readers::default();
        let (first, begin) = readers.join();
        assert!(begin);
        let (second, begin) = readers.join();
        assert!(!begin, "one asks for both");
        let round = readers.begin().unwrap();
        let (late, begin) = readers.join();
        assert!(!begin, "the one who asks goes on with the next round");
        round.send_replace(Round::Index(7));
        for early in [&first, &second] {
            assert!(matches!(*early.borrow(), Round::Index(7)));
        }
        assert!(matches!(*late.borrow(), Round::Asking));
        assert!(readers.begin().is_some());
        assert!(readers.begin().is_none());
        assert!(readers.join().1, "the next one begins again");
    }
}
