//! Reports a group's state, changes its members and transfers leadership.

use std::collections::BTreeSet;
use std::future::Future;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use openraft::ChangeMembers;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::raft::ClientWriteResponse;
use orama_proto::{NodeId, boxed_future};
use tokio::sync::watch;

use super::fault::ProposeFault;
use super::group::{Group, GroupView};
use super::types::Types;

/// How long a change of members may take to be committed (two entries at most).
pub(super) const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait at most until the view shows a committed change.
const VIEW_TIMEOUT: Duration = Duration::from_secs(1);

type WriteError = RaftError<Types, ClientWriteError<Types>>;

impl Group {
    /// The leader as this replica knows it.
    pub fn leader(&self) -> Option<NodeId> {
        let metrics = self.inner.raft.metrics();
        let leader = metrics.borrow_watched().current_leader;
        leader.map(NodeId)
    }

    /// The term that this replica knows of.
    pub fn term(&self) -> u64 {
        self.inner.raft.metrics().borrow_watched().current_term
    }

    /// Waits until this replica learns of a different leader.
    pub(super) async fn superseded(&self, leader: NodeId) {
        let mut views = self.views();
        while self.leader().is_none_or(|current| current == leader) {
            if views.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Whether this node is the only voter.
    pub(super) fn is_alone(&self) -> bool {
        let metrics = self.inner.raft.metrics();
        let status = metrics.borrow_watched();
        status
            .membership_config
            .voter_ids()
            .eq([self.inner.shared.node.0])
    }

    /// The state of the group as this replica sees it.
    pub fn view(&self) -> GroupView {
        let metrics = self.inner.raft.metrics();
        let status = metrics.borrow_watched();
        let members = &status.membership_config;
        let committed = &status.committed_membership_config;
        let matched = status.replication.iter().flatten();
        let dispatched = status.last_applied.as_ref().map_or(0, |at| at.index);
        GroupView {
            leader: status.current_leader.map(NodeId),
            term: status.current_term,
            last: status.last_log_index.unwrap_or(0),
            applied: dispatched.min(self.applied_index()),
            voters: members.voter_ids().map(NodeId).collect(),
            learners: members
                .membership()
                .non_write_voter_ids()
                .map(NodeId)
                .collect(),
            changing: members.get_joint_config().len() > 1
                || members.log_id() != committed.log_id(),
            matched: matched
                .filter_map(|(id, at)| Some((NodeId(*id), at.as_ref()?.index)))
                .collect(),
            stopped: status.running_state.is_err(),
        }
    }

    /// Announces every change of [`Group::view`]'s leader, term or members.
    pub fn views(&self) -> watch::Receiver<u64> {
        self.inner.views.subscribe()
    }

    /// Leader only: adds a learner. Returns when the change is committed, without waiting for the learner to catch up.
    /// Fails with `NoLeader`, and has no effect, while another change is in progress.
    #[boxed_future]
    pub async fn add_learner(&self, node: NodeId) -> Result<(), ProposeFault> {
        let view = self.check_can_change_members()?;
        if view.voters.contains(&node) || view.learners.contains(&node) {
            return Ok(());
        }
        self.inner.has_grown.store(true, Ordering::SeqCst);
        self.change(self.inner.raft.add_learner(node.0, (), false))
            .await
    }

    /// Leader only: sets the voters, which must already be members. Other voters become learners. Fails with `NoLeader`
    /// while another change is in progress.
    #[boxed_future]
    pub async fn set_voters(&self, voters: BTreeSet<NodeId>) -> Result<(), ProposeFault> {
        let view = self.check_can_change_members()?;
        if view.voters == voters && !view.changing {
            return Ok(());
        }
        let voters: BTreeSet<u64> = voters.iter().map(|node| node.0).collect();
        self.change(self.inner.raft.change_membership(voters, true))
            .await
    }

    /// Leader only: removes a learner. Fails with `NoLeader` while another change is in progress.
    #[boxed_future]
    pub async fn remove_learner(&self, node: NodeId) -> Result<(), ProposeFault> {
        let view = self.check_can_change_members()?;
        if !view.learners.contains(&node) {
            return Ok(());
        }
        let removal = ChangeMembers::RemoveNodes(BTreeSet::from([node.0]));
        self.change(self.inner.raft.change_membership(removal, true))
            .await
    }

    /// Leader only: completes an interrupted joint consensus, which blocks all other membership changes.
    pub(super) async fn complete_joint_change(&self) {
        let no_change = ChangeMembers::AddVoterIds(BTreeSet::new());
        let completion = self.change(self.inner.raft.change_membership(no_change, true));
        match completion.await {
            Ok(()) => {
                tracing::info!(group = %self.inner.id, "completed an interrupted change of voters");
            }
            Err(error) => {
                tracing::debug!(group = %self.inner.id, %error, "a change of voters is incomplete");
            }
        }
    }

    /// Checks that this node may change the members. openraft checks too, but logs a rejection as an error.
    fn check_can_change_members(&self) -> Result<GroupView, ProposeFault> {
        let view = self.check_is_leader()?;
        let has_uncommitted_change = view.changing && {
            let metrics = self.inner.raft.metrics();
            let status = metrics.borrow_watched();
            status.membership_config.log_id() != status.committed_membership_config.log_id()
        };
        if has_uncommitted_change {
            return Err(ProposeFault::NoLeader);
        }
        Ok(view)
    }

    async fn change(
        &self,
        change: impl Future<Output = Result<ClientWriteResponse<Types>, WriteError>>,
    ) -> Result<(), ProposeFault> {
        // openraft rejects a change until a new leader has committed an entry of its own term.
        let wait = self.inner.raft.wait(Some(VIEW_TIMEOUT));
        let is_established = wait.metrics(
            |status| {
                let committed_term = status.cluster_committed.map(|at| at.leader_id.term);
                status.state != ServerState::Leader || committed_term == Some(status.current_term)
            },
            "the leader has committed an entry",
        );
        let _ = is_established.await;
        match tokio::time::timeout(CHANGE_TIMEOUT, change).await {
            Ok(Ok(response)) => {
                // The next change checks the view first, so wait until the view shows this change.
                let wait = self.inner.raft.wait(Some(VIEW_TIMEOUT));
                let view_updated = wait.metrics(
                    |status| *status.committed_membership_config.log_id() >= Some(response.log_id),
                    "the membership change is visible",
                );
                let _ = view_updated.await;
                Ok(())
            }
            Ok(Err(RaftError::Fatal(fatal))) => Err(self.stopped(&fatal.to_string())),
            Ok(Err(RaftError::APIError(error))) => Err(match error {
                ClientWriteError::ForwardToLeader(_)
                | ClientWriteError::PreconditionFailed(_)
                | ClientWriteError::ChangeMembershipError(
                    ChangeMembershipError::InProgress(_)
                    | ChangeMembershipError::UncommittedLeaderLog(_),
                ) => ProposeFault::NoLeader,
                other => ProposeFault::Unknown(other.to_string()),
            }),
            Err(_) => Err(ProposeFault::Unknown(format!(
                "the change was not committed within {CHANGE_TIMEOUT:?}"
            ))),
        }
    }

    /// Leader only: waits until the voter `to` gets entries promptly enough to take over. A leader accepts no writes
    /// during a transfer, which fails if the target lags.
    #[boxed_future]
    pub async fn wait_for_successor(
        &self,
        to: NodeId,
        deadline: Instant,
    ) -> Result<(), ProposeFault> {
        let mut views = self.inner.raft.metrics();
        let mut awaited = None;
        loop {
            let view = self.check_is_leader()?;
            if to == self.inner.shared.node {
                return Ok(());
            }
            if !view.voters.contains(&to) {
                return Err(ProposeFault::NoLeader);
            }
            if view.caught_up(to, 0) {
                return Ok(());
            }
            // Under steady writes, a distant voter never has the whole log.
            let (index, since) = *awaited.get_or_insert((view.last, Instant::now()));
            if view.caught_up(to, view.last.saturating_sub(index)) {
                if since.elapsed() <= self.inner.timing.successor_lag() {
                    return Ok(());
                }
                awaited = Some((view.last, Instant::now()));
            }
            let changed = tokio::time::timeout_at(deadline.into(), views.changed()).await;
            if !matches!(changed, Ok(Ok(()))) {
                return Err(ProposeFault::Unknown(format!(
                    "{to} did not catch up in time"
                )));
            }
        }
    }

    /// Leader only: asks the voter `to` to take over once it has caught up, and waits until it does.
    #[boxed_future]
    pub async fn transfer(&self, to: NodeId, deadline: Instant) -> Result<(), ProposeFault> {
        self.wait_for_successor(to, deadline).await?;
        if to == self.inner.shared.node {
            return Ok(());
        }
        let transfer_term = &self.inner.transfer_term;
        transfer_term.store(self.term(), Ordering::Release);
        self.inner
            .raft
            .trigger()
            .transfer_leader(to.0)
            .await
            .map_err(|fatal| self.stopped(&fatal.to_string()))?;
        let remaining = deadline.saturating_duration_since(Instant::now());
        self.inner
            .raft
            .wait(Some(remaining))
            .metrics(|status| status.current_leader == Some(to.0), "it leads")
            .await
            .map(|_| ())
            .map_err(|_| ProposeFault::Unknown(format!("{to} did not become leader in time")))
    }

    fn check_is_leader(&self) -> Result<GroupView, ProposeFault> {
        let view = self.view();
        if view.stopped {
            return Err(self.stopped("it was shut down"));
        }
        if view.leader != Some(self.inner.shared.node) {
            return Err(ProposeFault::NoLeader);
        }
        Ok(view)
    }
}
