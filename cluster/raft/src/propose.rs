//! Proposes changes: locally on the leader, otherwise by forwarding to the leader.
//!
//! Two kinds of failure are kept apart. If the command was *definitely not appended* (openraft reports no leader or
//! an expired lease, or the request was never sent), it is retried. If the *outcome is unknown* (it was handed over
//! and no response came), it is never retried here, because it could be applied twice.

use std::time::{Duration, Instant};

use openraft::errors::{ClientWriteError, RaftError};
use orama_proto::NodeId;
use orama_proto::backoff::Backoff;
use serde_bytes::ByteBuf;

use super::admission::{InFlight, NotAdmitted};
use super::commit_notices;
use super::fault::ProposeFault;
use super::group::{Committed, ENTRY_MAX_BYTES, Group};
use super::types::Command;
use super::wire::{self, GroupRequest, GroupResponse, WithCommit};
use orama_mesh::{CallError, Lane, Service};

/// How long a proposal looks for a leader before it gives up.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a leader may take to commit an entry. Without a timeout, a partitioned leader would wait forever, because
/// openraft completes a pending write only when its entry is applied or replaced.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a proposal waits for a new leader when the current leader's disk is full.
const FULL_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout of a forwarded proposal, slightly longer than the leader's commit timeout.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(11);
/// How long this replica waits to apply the entry itself after the leader has responded.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// The size limit of all commands in flight on a node. Further commands wait.
pub(super) const IN_FLIGHT_BYTES_MAX: usize = 64 << 20;
/// How long a leader's response is still awaited after a new leader is elected.
const SUPERSEDED_TIMEOUT: Duration = Duration::from_millis(500);
const RETRY_DELAY_FIRST: Duration = Duration::from_millis(1);
const RETRY_DELAY_MAX: Duration = Duration::from_millis(50);

/// Returns `usual`, or the remaining time if the caller's deadline is unusually late. A late deadline marks a command
/// that is slow to apply.
fn timeout_for(caller_deadline: Instant, usual: Duration) -> Duration {
    let remaining = caller_deadline.saturating_duration_since(Instant::now());
    if remaining > LEADER_TIMEOUT + RESPONSE_TIMEOUT {
        remaining
    } else {
        usual
    }
}

/// The result of one attempt.
enum Attempt {
    Done(Result<Committed, ProposeFault>),
    /// Nothing was appended. Contains the presumed leader, if one is known.
    NotLeader(Option<NodeId>),
}

impl Group {
    /// Replicates a command, forwarding it to the leader if necessary. On success it is durable on a quorum, and also
    /// applied on this replica unless the replica lags by more than 5 s.
    pub async fn propose(&self, command: Vec<u8>) -> Result<Committed, ProposeFault> {
        self.propose_until(command, Instant::now() + LEADER_TIMEOUT + RESPONSE_TIMEOUT)
            .await
    }

    /// Like [`Self::propose`], with a deadline. A throttled command is rejected early enough for the response to arrive
    /// in time.
    pub async fn propose_until(
        &self,
        command: Vec<u8>,
        caller_deadline: Instant,
    ) -> Result<Committed, ProposeFault> {
        let start = Instant::now();
        let result = self.try_propose(command, caller_deadline).await;
        let group = self.inner.id.to_string();
        let label = result.as_ref().map_or_else(ProposeFault::label, |_| "ok");
        let metrics = &self.inner.shared.metrics;
        let labels = [group.as_str(), label];
        metrics.proposals.with_label_values(&labels).inc();
        if result.is_ok() {
            metrics
                .commit_seconds
                .with_label_values(&[group.as_str()])
                .observe(start.elapsed().as_secs_f64());
        }
        result
    }

    async fn try_propose(
        &self,
        command: Vec<u8>,
        caller_deadline: Instant,
    ) -> Result<Committed, ProposeFault> {
        if command.len() > ENTRY_MAX_BYTES {
            return Err(ProposeFault::TooLarge(command.len()));
        }
        let deadline = Instant::now() + LEADER_TIMEOUT;
        let mut backoff = Backoff::new(RETRY_DELAY_FIRST, RETRY_DELAY_MAX);
        let disk_full_deadline = Instant::now() + FULL_TIMEOUT;
        loop {
            if self.rejects_calls().await {
                return Err(ProposeFault::NoLeader);
            }
            let attempt = match self.propose_locally(&command, caller_deadline).await {
                Attempt::NotLeader(Some(leader)) if leader != self.inner.shared.node => {
                    self.forward_proposal(leader, &command, caller_deadline)
                        .await
                }
                attempt => attempt,
            };
            let pause = backoff.next_delay();
            match attempt {
                // Nothing was appended, and leadership may be moving to a member with room, so retry.
                Attempt::Done(Err(ProposeFault::Full))
                    if !self.is_alone() && Instant::now() + pause < disk_full_deadline => {}
                Attempt::Done(result) => return result,
                Attempt::NotLeader(_) => {}
            }
            if Instant::now() + pause >= deadline {
                return Err(ProposeFault::NoLeader);
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// Makes one attempt with this node as the leader.
    async fn propose_locally(&self, command: &[u8], caller_deadline: Instant) -> Attempt {
        if self.is_stopped() {
            return Attempt::Done(Err(self.stopped("it was shut down")));
        }
        // Check leadership first, because only the leader's disk space matters.
        let known_leader = self.leader();
        if known_leader != Some(self.inner.shared.node) && known_leader.is_some() {
            return Attempt::NotLeader(known_leader);
        }
        if known_leader.is_some() && !self.has_room_for(command) {
            return Attempt::Done(Err(ProposeFault::Full));
        }
        let permit = match known_leader {
            None => None,
            Some(_) => match self.wait_for_admission(command, caller_deadline).await {
                Ok(permit) => permit,
                Err(NotAdmitted::Fault(fault)) => return Attempt::Done(Err(fault)),
                Err(NotAdmitted::Retry) => return Attempt::NotLeader(None),
            },
        };
        // Acquire this after admission, so that a throttled command does not hold the budget that all groups share.
        let bytes = u32::try_from(command.len().max(1)).unwrap_or(u32::MAX);
        let proposal_budget = self.inner.shared.proposal_budget.acquire_many(bytes);
        let _budget = match tokio::time::timeout(LEADER_TIMEOUT, proposal_budget).await {
            Ok(Ok(proposal_budget)) => proposal_budget,
            // The log is stalled, and nothing was appended.
            Ok(Err(_)) | Err(_) => return Attempt::Done(Err(ProposeFault::NoLeader)),
        };
        let mut command = command.to_vec();
        // Stamp even if no leader was known above, because this node may have just been elected.
        if let Some(driver) = &self.inner.driver
            && let Err(why) = driver.disk_machine.stamp(&mut command)
        {
            return Attempt::Done(Err(ProposeFault::Rejected(why)));
        }
        let max_wait = timeout_for(caller_deadline, COMMIT_TIMEOUT);
        let raft = self.inner.raft.clone();
        let write = async move { raft.client_write(Command(command)).await };
        let error = match InFlight::new(write, permit).response(max_wait).await {
            Some(Ok(response)) => {
                return Attempt::Done(Ok(Committed {
                    index: response.log_id.index,
                    reply: response.data.0,
                }));
            }
            Some(Err(error)) => error,
            None => {
                let what = format!("it was not committed within {max_wait:?}");
                return Attempt::Done(Err(ProposeFault::Unknown(what)));
            }
        };
        match error {
            RaftError::APIError(ClientWriteError::ForwardToLeader(to)) => {
                Attempt::NotLeader(to.leader_id.map(NodeId))
            }
            // The entry was appended and then replaced by a new leader, but may have been committed first.
            RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => Attempt::Done(Err(
                ProposeFault::Unknown("the leader changed before it was committed".into()),
            )),
            RaftError::APIError(other) => {
                Attempt::Done(Err(ProposeFault::Stopped(other.to_string())))
            }
            // The outcome is unknown, even on a single node: the entry may be in the log, and would then be applied at
            // the next startup. Failures before the append are handled above.
            RaftError::Fatal(fatal) => Attempt::Done(Err(ProposeFault::Unknown(
                self.stopped(&fatal.to_string()).to_string(),
            ))),
        }
    }

    /// Makes one attempt by forwarding the command to the leader.
    async fn forward_proposal(
        &self,
        leader: NodeId,
        command: &[u8],
        caller_deadline: Instant,
    ) -> Attempt {
        let message = GroupRequest::Propose(ByteBuf::from(command));
        let deadline =
            caller_deadline.min(Instant::now() + timeout_for(caller_deadline, RESPONSE_TIMEOUT));
        let driver = self.inner.driver.as_ref();
        let queue = driver.map(|driver| driver.disk_machine.route(command).key());
        let backlog = queue.and_then(|queue| Some((queue, self.backlog_in(queue)?)));
        let call = self.call_leader(leader, &message, deadline);
        let response = self.while_leading(leader, call).await;
        let attempt = match response {
            Ok(GroupResponse::Committed { index, reply }) => {
                let keeps_up = match backlog {
                    Some((queue, backlog)) => self.clears_soon(queue, backlog).await,
                    None => true,
                };
                // A replica with a full disk cannot append the entry, so waiting is pointless.
                let max_wait = if keeps_up && self.has_room_for(command) {
                    APPLY_TIMEOUT
                } else {
                    Duration::ZERO
                };
                if !self.wait_for(queue, index, Instant::now() + max_wait).await {
                    tracing::debug!(group = %self.inner.id, index, "committed, but not yet applied on this node");
                }
                let reply = reply.into_vec();
                Attempt::Done(Ok(Committed { index, reply }))
            }
            // A stopped leader has appended nothing, and the other voters will elect a new leader.
            Ok(GroupResponse::NotLeader | GroupResponse::Stopped(_)) => Attempt::NotLeader(None),
            Ok(GroupResponse::Full) => Attempt::Done(Err(ProposeFault::Full)),
            Ok(GroupResponse::Rejected(why)) => Attempt::Done(Err(ProposeFault::Rejected(why))),
            Ok(GroupResponse::Busy(millis)) => {
                let retry_after = Duration::from_millis(millis);
                Attempt::Done(Err(ProposeFault::Busy(retry_after)))
            }
            Ok(GroupResponse::TooLarge(bytes)) => Attempt::Done(Err(ProposeFault::TooLarge(
                usize::try_from(bytes).unwrap_or(usize::MAX),
            ))),
            Ok(GroupResponse::Unknown(why)) => Attempt::Done(Err(ProposeFault::Unknown(why))),
            Ok(GroupResponse::ReadIndex(_) | GroupResponse::Lookup(_)) => Attempt::Done(Err(
                ProposeFault::Unknown("the leader sent an unexpected response type".into()),
            )),
            Err(error) if error.maybe_handled() => {
                Attempt::Done(Err(ProposeFault::Unknown(error.to_string())))
            }
            Err(error) => {
                tracing::debug!(group = %self.inner.id, %leader, %error, "the request was not sent to the leader");
                Attempt::NotLeader(None)
            }
        };
        let label = match &attempt {
            Attempt::Done(Ok(_)) => "ok",
            Attempt::Done(Err(fault)) => fault.label(),
            Attempt::NotLeader(_) => "not_leader",
        };
        let labels = [self.inner.id.to_string(), label.to_owned()];
        let forwarded = &self.inner.shared.metrics.forwarded;
        forwarded.with_label_values(&labels).inc();
        attempt
    }

    /// Awaits a call to a leader, but only briefly after a leader change: the old leader may be dead, and any response
    /// is already in flight.
    pub async fn while_leading<T>(
        &self,
        leader: NodeId,
        call: impl Future<Output = Result<T, CallError>>,
    ) -> Result<T, CallError> {
        tokio::pin!(call);
        tokio::select! {
            biased;
            response = &mut call => response,
            () = self.superseded(leader) => tokio::time::timeout(SUPERSEDED_TIMEOUT, call)
                .await
                .unwrap_or(Err(CallError::Lost(leader))),
        }
    }

    /// Sends a request to the group's leader. An undecodable response counts as lost.
    pub(super) async fn call_leader(
        &self,
        leader: NodeId,
        message: &GroupRequest,
        deadline: Instant,
    ) -> Result<GroupResponse, CallError> {
        let Some(links) = &self.inner.shared.links else {
            return Err(CallError::NotSent(leader));
        };
        let group = self.inner.id;
        let wants_commit = commit_notices::are_delayed(group);
        let body = if wants_commit {
            wire::request_with_commit(group, message)
        } else {
            wire::request(group, message)
        };
        let body = body.map_err(|_| CallError::NotSent(leader))?;
        let body = links
            .call(leader, Lane::Calls, Service::Group, body, deadline)
            .await?;
        let undecodable = |what: String| {
            tracing::debug!(%group, %leader, what, "cannot decode a response");
            CallError::Lost(leader)
        };
        if !wants_commit {
            return wire::read_response(&body).map_err(undecodable);
        }
        let WithCommit { response, commit } = wire::read_response(&body).map_err(undecodable)?;
        if let Some(commit) = commit {
            self.learn_commit(leader, commit).await;
        }
        Ok(response)
    }

    /// Handles a forwarded proposal. The future must not be cancelled.
    pub(super) async fn serve_proposal(
        &self,
        command: Vec<u8>,
        caller_deadline: Instant,
    ) -> GroupResponse {
        if command.len() > ENTRY_MAX_BYTES {
            return GroupResponse::TooLarge(command.len() as u64);
        }
        if self.is_stopped() {
            return GroupResponse::Stopped("it was shut down".into());
        }
        match self.propose_locally(&command, caller_deadline).await {
            Attempt::NotLeader(_) => GroupResponse::NotLeader,
            Attempt::Done(Ok(Committed { index, reply })) => GroupResponse::Committed {
                index,
                reply: ByteBuf::from(reply),
            },
            Attempt::Done(Err(fault)) => match fault {
                ProposeFault::NoLeader => GroupResponse::NotLeader,
                ProposeFault::Full => GroupResponse::Full,
                ProposeFault::Busy(retry_after) => {
                    GroupResponse::Busy(u64::try_from(retry_after.as_millis()).unwrap_or(u64::MAX))
                }
                // Report an unknown outcome: the entry may already be in the log, and on a sole voter it is then
                // committed.
                ProposeFault::Stopped(why) => GroupResponse::Unknown(why),
                ProposeFault::Unknown(why) => GroupResponse::Unknown(why),
                ProposeFault::TooLarge(bytes) => GroupResponse::TooLarge(bytes as u64),
                ProposeFault::Rejected(why) => GroupResponse::Rejected(why),
            },
        }
    }
}
