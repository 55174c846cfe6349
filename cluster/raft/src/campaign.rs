//! Starts an election when a group starts.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use openraft::ServerState;
use tokio::sync::watch;

use super::fault::{OpenFault, StorageFault};
use super::group::{Group, Inner};

/// Stands for election as soon as the node may vote.
async fn campaign_later(group: Weak<Inner>, mut votes: watch::Receiver<bool>) {
    if votes.wait_for(|votes| *votes).await.is_err() {
        return;
    }
    if let Some(group) = group.upgrade() {
        group.raft.runtime_config().elect(true);
        // This fails only if the group has stopped, which is reported elsewhere.
        let _ = group.raft.trigger().elect(true).await;
    }
}

impl Group {
    /// Starts an election if this node is a voter. A sole voter also waits until it is the leader.
    pub(super) async fn campaign(
        &self,
        last_index: Option<u64>,
        ready_timeout: Duration,
    ) -> Result<(), OpenFault> {
        let raft = &self.inner.raft;
        let voters: BTreeSet<u64> = raft
            .with_raft_state(|state| state.membership_state.effective().voter_ids().collect())
            .await
            .map_err(|e| self.stopped_at_start(e))?;
        if !voters.contains(&self.inner.shared.node.0) {
            // This replica may become a voter later.
            raft.runtime_config().elect(true);
            return Ok(());
        }
        // A sole voter needs no permission to vote.
        let is_sole_voter = voters.len() == 1;
        if !is_sole_voter && !*self.inner.shared.votes.borrow() {
            tokio::spawn(campaign_later(
                Arc::downgrade(&self.inner),
                self.inner.shared.votes.subscribe(),
            ));
            return Ok(());
        }
        // With pre-vote, peers that still have a leader reject the request, so that leader is not disrupted. A former
        // follower skips the pre-vote, because openraft renews its leader's lease at startup.
        raft.trigger()
            .elect(!is_sole_voter)
            .await
            .map_err(|e| StorageFault::start(self.inner.id, e))?;
        if is_sole_voter {
            self.wait_until_ready(last_index, ready_timeout).await?;
        }
        // Enabled last, because a sole voter's timer is due at once and would start a second election.
        raft.runtime_config().elect(true);
        Ok(())
    }

    /// Waits until this node is the leader, and has applied its whole log and an entry of its own term.
    async fn wait_until_ready(
        &self,
        last_index: Option<u64>,
        ready_timeout: Duration,
    ) -> Result<(), OpenFault> {
        let wait = self.inner.raft.wait(Some(ready_timeout));
        let wait_until_ready = wait.metrics(
            |m| {
                let applied = m.last_applied.as_ref();
                m.running_state.is_err()
                    || (m.state == ServerState::Leader
                        && applied.map(|at| at.index) >= last_index
                        && applied.is_some_and(|at| at.leader_id.term == m.current_term))
            },
            "leads and has applied its log",
        );
        match wait_until_ready.await {
            Ok(m) => match m.running_state {
                Ok(()) => {
                    let drained = self.inner.published.queues.drained();
                    let drained = tokio::time::timeout(ready_timeout, drained)
                        .await
                        .map_err(|_| OpenFault::NotReady(ready_timeout))?;
                    drained.map_err(|e| self.stopped_at_start(e))
                }
                Err(fatal) => Err(self.stopped_at_start(fatal)),
            },
            Err(openraft::metrics::WaitError::Timeout(..)) => {
                Err(OpenFault::NotReady(ready_timeout))
            }
            Err(other) => Err(self.stopped_at_start(other)),
        }
    }

    fn stopped_at_start(&self, error: impl ToString) -> OpenFault {
        StorageFault::start(self.inner.id, self.stopped(&error.to_string())).into()
    }
}
