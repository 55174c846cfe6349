//! Proposes changes: locally on the leader, otherwise by forwarding to the leader.
//!
//! Two kinds of failure are kept apart. If the command was *definitely not appended* (openraft reports no leader or
//! an expired lease, or the request was never sent), it is retried. If the *outcome is unknown* (it was handed over
//! and no response came), it is never retried here, because it could be applied twice.

use std::time::{Duration, Instant};

use openraft::errors::{ClientWriteError, RaftError};
use orama_proto::NodeId;
use serde_bytes::ByteBuf;

use super::admission::{InFlight, NotAdmitted};
use super::group::{Committed, ENTRY_MAX_BYTES, Group, ProposeFault};
use super::types::Command;
use super::wire::{self, GroupRequest, GroupResponse};
use orama_mesh::{CallError, Lane, Service};
use orama_sql::disk;

/// How long a proposal looks for a leader before it gives up.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a leader may take to commit an entry. One that lost its peers would wait for ever:
/// openraft ends a pending write only when its entry is applied or replaced.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a proposal waits for another leader when the present one has no room.
const FULL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a leader may take to answer another node's proposal: a little more than to commit it.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(11);
/// How long this replica waits, after the leader's answer, until it has applied the entry too.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// Commands under way on a node have at most this many bytes; further ones wait.
pub(super) const ROOM_BYTES: usize = 64 << 20;
/// How long a leader's answer is still awaited when it has a successor.
const SUPERSEDED_TIMEOUT: Duration = Duration::from_millis(500);
const RETRY_DELAY_FIRST: Duration = Duration::from_millis(1);
const RETRY_DELAY_MAX: Duration = Duration::from_millis(50);

/// How long an answer is awaited: as usual, unless the caller has more time than any usual command takes. Then the
/// command is one that takes long to apply.
fn patience(until: Instant, usual: Duration) -> Duration {
    let left = until.saturating_duration_since(Instant::now());
    match left > LEADER_TIMEOUT + RESPONSE_TIMEOUT {
        true => left,
        false => usual,
    }
}

/// The result of one attempt.
enum Attempt {
    Done(Result<Committed, ProposeFault>),
    /// Nothing was appended; the leader may be this one.
    Elsewhere(Option<NodeId>),
}

impl Group {
    /// Replicates a command, wherever its leader is: past fdatasync on a majority and
    /// applied here when this returns. (Only a replica that lags 5 s behind its leader
    /// answers before it has applied the entry itself.)
    pub async fn propose(&self, command: Vec<u8>) -> Result<Committed, ProposeFault> {
        self.propose_until(command, Instant::now() + LEADER_TIMEOUT + RESPONSE_TIMEOUT)
            .await
    }

    /// The same for a caller who waits until the deadline: a command that has to wait for its turn
    /// is refused early enough for the answer to arrive.
    pub async fn propose_until(
        &self,
        command: Vec<u8>,
        until: Instant,
    ) -> Result<Committed, ProposeFault> {
        let start = Instant::now();
        let result = self.try_propose(command, until).await;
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
        until: Instant,
    ) -> Result<Committed, ProposeFault> {
        if command.len() > ENTRY_MAX_BYTES {
            return Err(ProposeFault::TooLarge(command.len()));
        }
        let deadline = Instant::now() + LEADER_TIMEOUT;
        let mut pause = RETRY_DELAY_FIRST;
        let full_until = Instant::now() + FULL_TIMEOUT;
        loop {
            if self.rejects_calls().await {
                return Err(ProposeFault::NoLeader);
            }
            let tried = match self.propose_here(&command, until).await {
                Attempt::Elsewhere(Some(leader)) if leader != self.inner.shared.node => {
                    self.propose_there(leader, &command, until).await
                }
                tried => tried,
            };
            match tried {
                // Nothing was appended, and a leader without room asks another one to lead.
                Attempt::Done(Err(ProposeFault::Full))
                    if !self.is_alone() && Instant::now() + pause < full_until => {}
                Attempt::Done(result) => return result,
                Attempt::Elsewhere(_) => {}
            }
            if Instant::now() + pause >= deadline {
                return Err(ProposeFault::NoLeader);
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(RETRY_DELAY_MAX);
        }
    }

    /// One try with this node as the leader.
    async fn propose_here(&self, command: &[u8], until: Instant) -> Attempt {
        if self.is_stopped() {
            return Attempt::Done(Err(self.stopped("it was shut down")));
        }
        // Asked of the leader only: what counts is the disk of whoever appends.
        let view = self.leader();
        if view != Some(self.inner.shared.node) && view.is_some() {
            return Attempt::Elsewhere(view);
        }
        if view.is_some() && !disk::has_room(&self.inner.disk, command.len() as u64) {
            self.step_aside();
            return Attempt::Done(Err(ProposeFault::Full));
        }
        let pass = match view {
            None => None,
            Some(_) => match self.admitted(command, until).await {
                Ok(pass) => pass,
                Err(NotAdmitted::Fault(fault)) => return Attempt::Done(Err(fault)),
                Err(NotAdmitted::Again) => return Attempt::Elsewhere(None),
            },
        };
        // Not while it waited for its turn: all groups of the node share the log's room.
        let bytes = u32::try_from(command.len().max(1)).unwrap_or(u32::MAX);
        let room = self.inner.shared.room.acquire_many(bytes);
        let _room = match tokio::time::timeout(LEADER_TIMEOUT, room).await {
            Ok(Ok(room)) => room,
            // The log takes nothing at present; nothing was handed to it.
            Ok(Err(_)) | Err(_) => return Attempt::Done(Err(ProposeFault::NoLeader)),
        };
        let mut command = command.to_vec();
        // Right before it is appended, and always: who leads may have changed just now.
        if let Some(keeping) = &self.inner.keeping
            && let Err(why) = keeping.keeper.stamp(&mut command)
        {
            return Attempt::Done(Err(ProposeFault::Refused(why)));
        }
        let within = patience(until, COMMIT_TIMEOUT);
        let raft = self.inner.raft.clone();
        let write = async move { raft.client_write(Command(command)).await };
        let error = match InFlight::new(write, pass).answer(within).await {
            Some(Ok(done)) => {
                return Attempt::Done(Ok(Committed {
                    index: done.log_id.index,
                    reply: done.data.0,
                }));
            }
            Some(Err(error)) => error,
            None => {
                let what = format!("it was not committed within {within:?}");
                return Attempt::Done(Err(ProposeFault::Unknown(what)));
            }
        };
        match error {
            RaftError::APIError(ClientWriteError::ForwardToLeader(to)) => {
                Attempt::Elsewhere(to.leader_id.map(NodeId))
            }
            // Appended, and another leader's entries took its place here; it may
            // have been committed before that.
            RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => Attempt::Done(Err(
                ProposeFault::Unknown("the leader changed before it was committed".into()),
            )),
            RaftError::APIError(other) => {
                Attempt::Done(Err(ProposeFault::Stopped(other.to_string())))
            }
            // It may be in the log, alone too, and is applied at the next start then. What was
            // refused before anything was appended is told above.
            RaftError::Fatal(fatal) => Attempt::Done(Err(ProposeFault::Unknown(
                self.stopped(&fatal.to_string()).to_string(),
            ))),
        }
    }

    /// One try with another node as the leader.
    async fn propose_there(&self, leader: NodeId, command: &[u8], until: Instant) -> Attempt {
        let message = GroupRequest::Propose(ByteBuf::from(command));
        let deadline = until.min(Instant::now() + patience(until, RESPONSE_TIMEOUT));
        let asked = self.ask_leader(leader, &message, deadline);
        tokio::pin!(asked);
        let answer = tokio::select! {
            answer = &mut asked => answer,
            // It may be gone without a word. What it answered is on its way, if anything is.
            () = self.superseded(leader) => tokio::time::timeout(SUPERSEDED_TIMEOUT, asked)
                .await
                .unwrap_or(Err(CallError::Lost(leader))),
        };
        let tried = match answer {
            Ok(GroupResponse::Committed { index, reply }) => {
                // A replica without room for its log comes no further: waiting for it is in vain.
                let within = match disk::has_room(&self.inner.disk, command.len() as u64) {
                    true => APPLY_TIMEOUT,
                    false => Duration::ZERO,
                };
                let keeping = self.inner.keeping.as_ref();
                let queue = keeping.map(|keeping| keeping.keeper.route(command).key());
                if !self.wait_for(queue, index, Instant::now() + within).await {
                    tracing::debug!(group = %self.inner.id, index, "committed, but not yet applied on this node");
                }
                let reply = reply.into_vec();
                Attempt::Done(Ok(Committed { index, reply }))
            }
            // A leader that stopped took nothing; the others elect another one.
            Ok(GroupResponse::NotLeader | GroupResponse::Stopped(_)) => Attempt::Elsewhere(None),
            Ok(GroupResponse::Full) => Attempt::Done(Err(ProposeFault::Full)),
            Ok(GroupResponse::Refused(why)) => Attempt::Done(Err(ProposeFault::Refused(why))),
            Ok(GroupResponse::Busy(millis)) => {
                let again = Duration::from_millis(millis);
                Attempt::Done(Err(ProposeFault::Busy(again)))
            }
            Ok(GroupResponse::TooLarge(bytes)) => Attempt::Done(Err(ProposeFault::TooLarge(
                usize::try_from(bytes).unwrap_or(usize::MAX),
            ))),
            Ok(GroupResponse::Unknown(why)) => Attempt::Done(Err(ProposeFault::Unknown(why))),
            Ok(GroupResponse::ReadIndex(_)) => Attempt::Done(Err(ProposeFault::Unknown(
                "the leader sent an unexpected response type".into(),
            ))),
            Err(error) if error.maybe_handled() => {
                Attempt::Done(Err(ProposeFault::Unknown(error.to_string())))
            }
            Err(error) => {
                tracing::debug!(group = %self.inner.id, %leader, %error, "the request was not sent to the leader");
                Attempt::Elsewhere(None)
            }
        };
        let label = match &tried {
            Attempt::Done(Ok(_)) => "ok",
            Attempt::Done(Err(fault)) => fault.label(),
            Attempt::Elsewhere(_) => "not_leader",
        };
        let labels = [self.inner.id.to_string(), label.to_owned()];
        let forwarded = &self.inner.shared.metrics.forwarded;
        forwarded.with_label_values(&labels).inc();
        tried
    }

    /// Asks the group's leader. An answer that cannot be read counts as none.
    pub(super) async fn ask_leader(
        &self,
        leader: NodeId,
        message: &GroupRequest,
        deadline: Instant,
    ) -> Result<GroupResponse, CallError> {
        let Some(links) = &self.inner.shared.links else {
            return Err(CallError::NotSent(leader));
        };
        let body = wire::request(self.inner.id, message).map_err(|_| CallError::NotSent(leader))?;
        let answer = links.call(leader, Lane::Calls, Service::Group, body, deadline);
        wire::read_response(&answer.await?).map_err(|what| {
            tracing::debug!(group = %self.inner.id, %leader, what, "cannot decode a response");
            CallError::Lost(leader)
        })
    }

    /// A proposal of another node. Not to be dropped halfway.
    pub(super) async fn serve_proposal(&self, command: Vec<u8>, until: Instant) -> GroupResponse {
        if command.len() > ENTRY_MAX_BYTES {
            return GroupResponse::TooLarge(command.len() as u64);
        }
        if self.is_stopped() {
            return GroupResponse::Stopped("it was shut down".into());
        }
        match self.propose_here(&command, until).await {
            Attempt::Elsewhere(_) => GroupResponse::NotLeader,
            Attempt::Done(Ok(Committed { index, reply })) => GroupResponse::Committed {
                index,
                reply: ByteBuf::from(reply),
            },
            Attempt::Done(Err(fault)) => match fault {
                ProposeFault::NoLeader => GroupResponse::NotLeader,
                ProposeFault::Full => GroupResponse::Full,
                ProposeFault::Busy(again) => {
                    GroupResponse::Busy(u64::try_from(again.as_millis()).unwrap_or(u64::MAX))
                }
                // It may have reached the log before, which is all there is when the leader
                // is the only voter.
                ProposeFault::Stopped(why) => GroupResponse::Unknown(why),
                ProposeFault::Unknown(why) => GroupResponse::Unknown(why),
                ProposeFault::TooLarge(bytes) => GroupResponse::TooLarge(bytes as u64),
                ProposeFault::Refused(why) => GroupResponse::Refused(why),
            },
        }
    }
}
