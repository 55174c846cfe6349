//! Starts an election when a group starts.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use openraft::ServerState;
use tokio::sync::watch;

use super::fault::StorageFault;
use super::group::{Group, Inner, OpenFault};

/// Stands for election as soon as the node may vote.
async fn campaign_later(group: Weak<Inner>, mut votes: watch::Receiver<bool>) {
    if votes.wait_for(|votes| *votes).await.is_err() {
        return;
    }
    if let Some(group) = group.upgrade() {
        group.raft.runtime_config().elect(true);
        // A group that has stopped says so itself.
        let _ = group.raft.trigger().elect(true).await;
    }
}

impl Group {
    /// Stands for election if this node is a voter; alone, until it leads.
    pub(super) async fn campaign(
        &self,
        last: Option<u64>,
        within: Duration,
    ) -> Result<(), OpenFault> {
        let failed = |what: String| {
            let group = self.inner.id;
            OpenFault::Storage(StorageFault::Start { group, what })
        };
        let raft = &self.inner.raft;
        let voters: BTreeSet<u64> = raft
            .with_raft_state(|state| state.membership_state.effective().voter_ids().collect())
            .await
            .map_err(|e| failed(self.stopped(&e.to_string()).to_string()))?;
        if !voters.contains(&self.inner.shared.node.0) {
            return Ok(());
        }
        // Alone there is nobody to wait for.
        let alone = voters.len() == 1;
        if !alone && !*self.inner.shared.votes.borrow() {
            raft.runtime_config().elect(false);
            tokio::spawn(campaign_later(
                Arc::downgrade(&self.inner),
                self.inner.shared.votes.subscribe(),
            ));
            return Ok(());
        }
        // With peers the others refuse while they hear a leader (pre-vote), and nothing is disturbed.
        raft.trigger()
            .elect(!alone)
            .await
            .map_err(|e| failed(e.to_string()))?;
        if alone {
            self.ready(last, within).await?;
        }
        Ok(())
    }

    /// Leads, and has applied an entry of its own term and all that was there before.
    async fn ready(&self, last: Option<u64>, within: Duration) -> Result<(), OpenFault> {
        let wait = self.inner.raft.wait(Some(within));
        let ready = wait.metrics(
            |m| {
                let applied = m.last_applied.as_ref();
                m.running_state.is_err()
                    || (m.state == ServerState::Leader
                        && applied.map(|at| at.index) >= last
                        && applied.is_some_and(|at| at.leader_id.term == m.current_term))
            },
            "leads and has applied its log",
        );
        let stopped = |what: String| {
            OpenFault::Storage(StorageFault::Start {
                group: self.inner.id,
                what,
            })
        };
        match ready.await {
            Ok(m) => match m.running_state {
                Ok(()) => {
                    let drained = self.inner.published.queues.drained();
                    let drained = tokio::time::timeout(within, drained).await;
                    let drained = drained.map_err(|_| OpenFault::NotReady(within))?;
                    drained.map_err(|e| stopped(self.stopped(&e.to_string()).to_string()))
                }
                Err(fatal) => Err(stopped(self.stopped(&fatal.to_string()).to_string())),
            },
            Err(openraft::metrics::WaitError::Timeout(..)) => Err(OpenFault::NotReady(within)),
            Err(other) => Err(stopped(self.stopped(&other.to_string()).to_string())),
        }
    }
}
