//! Serves RPCs from other nodes: Raft messages for every local group, and proposals and read index requests for the
//! groups that this node leads.
//!
//! Any admitted peer may send messages, but only in its own name: a vote or an append is accepted only from the
//! node that it names.

use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Instant;

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::{
    AppendEntriesRequest, AppendError, TransferLeaderRequest, VoteRequest, VoteResponse,
};
use orama_proto::GroupId;
use orama_proto::log_limiter::LogLimiter;

use super::group::Group;
use super::groups::{Inner, running};
use super::read::ReadConfirmation;
use super::receive::ReceiveError;
use super::snapshot::SnapshotFile;
use super::types::{Position, RaftVote, Types, VoteRecord};
use super::wire::{
    self, Append, Appended, Ballot, Chunk, GroupRequest, GroupResponse, Lookup, RaftRequest,
    RaftResponse, SnapshotId, Transfer, WithCommit,
};
use orama_mesh::{BoxFuture, Declined, Handler, Incoming};

/// Serves [`orama_mesh::Service::Raft`].
pub(super) struct RaftService(pub(super) Weak<Inner>);

/// Serves [`orama_mesh::Service::Group`].
pub(super) struct GroupService(pub(super) Weak<Inner>);

fn find(groups: &Weak<Inner>, id: GroupId) -> Result<Group, Declined> {
    let group =
        running(groups, id).ok_or_else(|| Declined(format!("group {id} does not run here")))?;
    if group.inner.shared.is_suspended.load(Ordering::Relaxed) {
        return Err(declined("this node cannot write to its disk"));
    }
    Ok(group)
}

fn declined(why: impl ToString) -> Declined {
    Declined(why.to_string())
}

impl Handler for RaftService {
    fn call(&self, incoming: Incoming) -> BoxFuture<'static, Result<Bytes, Declined>> {
        let groups = self.0.clone();
        Box::pin(async move {
            let (id, message) = wire::read_request::<RaftRequest>(&incoming.body)?;
            if message.sender() != incoming.from.0 {
                return Err(declined("the message names a different node as its sender"));
            }
            let group = find(&groups, id)?;
            wire::response(&group.serve_raft(message).await?)
        })
    }
}

impl Handler for GroupService {
    fn call(&self, incoming: Incoming) -> BoxFuture<'static, Result<Bytes, Declined>> {
        let groups = self.0.clone();
        Box::pin(async move {
            let (id, message) = wire::read_request::<GroupRequest>(&incoming.body)?;
            let group = match (find(&groups, id), &message) {
                (Err(_), GroupRequest::Lookup { .. }) => {
                    return wire::response(&GroupResponse::Lookup(Lookup::Later));
                }
                (group, _) => group?,
            };
            let response = match message {
                // The proposal is spawned, so that it completes even if the caller's link breaks.
                GroupRequest::Propose(command) => {
                    let deadline = incoming.deadline;
                    let command = command.into_vec();
                    let group = group.clone();
                    tokio::spawn(async move { group.serve_proposal(command, deadline).await })
                        .await
                        .unwrap_or_else(|e| GroupResponse::Unknown(e.to_string()))
                }
                GroupRequest::ReadIndex => group.serve_index(ReadConfirmation::Quorum).await,
                GroupRequest::WeakIndex => group.serve_index(ReadConfirmation::Lease).await,
                GroupRequest::VouchedIndex(vote) => {
                    group.serve_vouched_index(incoming.from, vote).await
                }
                GroupRequest::Lookup { index, vote } => {
                    GroupResponse::Lookup(group.serve_lookup(index, vote).await)
                }
            };
            if wire::wants_commit(&incoming.body) {
                let commit = group.inner.history.log.committed();
                return wire::response(&WithCommit { response, commit });
            }
            wire::response(&response)
        })
    }
}

fn is_continuous(append: &Append) -> bool {
    let mut expected = append.prev.map_or(0, |at| at.index.saturating_add(1));
    append.entries.iter().all(|entry| {
        let is_next = entry.at.index == expected;
        expected = expected.saturating_add(1);
        is_next
    })
}

fn vote_response(response: &VoteResponse<Types>) -> RaftResponse {
    RaftResponse::Vote {
        vote: VoteRecord::from(&response.vote),
        granted: response.vote_granted,
        last: response.last_log_id.map(Position::from),
    }
}

impl Group {
    /// Converts a ballot. A leadership transfer overrides the lease of the leader that started it, but the wire format
    /// does not name that leader. Its target campaigns in the next term, so a delayed ballot cannot override the lease
    /// of a leader of a later term.
    async fn vote_request(&self, ballot: Ballot) -> Result<VoteRequest<Types>, Declined> {
        let mut request = VoteRequest::new(ballot.vote.into(), ballot.last.map(Into::into));
        if ballot.transfer {
            let term = RaftVote::from(ballot.vote).leader_id.term;
            let own_vote = self
                .inner
                .raft
                .with_raft_state(|state| *state.vote_ref())
                .await
                .map_err(declined)?;
            if own_vote.leader_id.term.checked_add(1) == Some(term) {
                request.leadership_transfer_from = Some(own_vote);
            }
        }
        Ok(request)
    }

    async fn serve_raft(&self, message: RaftRequest) -> Result<RaftResponse, Declined> {
        let raft = &self.inner.raft;
        if matches!(message, RaftRequest::Vote(_) | RaftRequest::PreVote(_))
            && !*self.inner.shared.votes.borrow()
        {
            return Err(declined(
                "this node does not vote until a peer has confirmed that its data directory is current",
            ));
        }
        match message {
            RaftRequest::Append(append) => self.serve_append(append).await,
            RaftRequest::Vote(request) => {
                let response = raft.vote(self.vote_request(request).await?).await;
                response.map(|a| vote_response(&a)).map_err(declined)
            }
            RaftRequest::PreVote(request) => {
                let response = raft.pre_vote(self.vote_request(request).await?).await;
                response.map(|a| vote_response(&a)).map_err(declined)
            }
            RaftRequest::Transfer(Transfer { from, to, last }) => {
                let request = TransferLeaderRequest::new(from.into(), to, last.map(Into::into));
                let response = raft
                    .handle_transfer_leader(request)
                    .await
                    .map_err(declined)?;
                Ok(RaftResponse::Transfer(response.map_err(|e| e.to_string())))
            }
            RaftRequest::Offer(vote, id) => match self.obsolete_snapshot_response(vote, id) {
                Some(response) => Ok(response),
                None => {
                    self.compare_with_sender(vote).await?;
                    let driver = self.inner.driver.clone();
                    self.receive(move |incoming| {
                        driver.map_or(Ok(()), |it| it.drop_older_snapshot())?;
                        incoming.offer(id)
                    })
                    .await
                }
            },
            RaftRequest::Chunk(vote, chunk) => {
                match self.obsolete_snapshot_response(vote, chunk.id) {
                    Some(response) => Ok(response),
                    None => self.serve_chunk(chunk).await,
                }
            }
            RaftRequest::Install(vote, id) => match self.obsolete_snapshot_response(vote, id) {
                Some(response) => Ok(response),
                None => self.serve_install(vote, id).await,
            },
        }
    }

    pub(super) async fn serve_append(&self, append: Append) -> Result<RaftResponse, Declined> {
        if !is_continuous(&append) {
            return Err(declined("the entries have a gap"));
        }
        self.compare(&append).await?;
        if !self.accepts(&append) {
            return Err(declined("not enough disk space for log entries"));
        }
        let arrived_at = Instant::now();
        let commit = append.commit.map(|at| at.index);
        let request = AppendEntriesRequest {
            vote: append.vote.into(),
            prev_log_id: append.prev.map(Into::into),
            entries: append.entries.into_iter().map(Into::into).collect(),
            leader_commit: append.commit.map(Into::into),
        };
        let response = self
            .inner
            .raft
            .append_entries(request)
            .await
            .map_err(declined)?;
        if !matches!(response, Err(AppendError::HigherVote(_))) {
            self.inner.leader_contact.record(arrived_at, commit);
        }
        Ok(RaftResponse::Append(match response {
            Ok(_) => Appended::All,
            Err(AppendError::Conflict { .. }) => Appended::Conflict,
            Err(AppendError::HigherVote(vote)) => Appended::Higher(VoteRecord::from(&vote)),
        }))
    }

    /// The response that ends a transfer early, if the sender is deposed or the snapshot is already applied.
    fn obsolete_snapshot_response(&self, vote: VoteRecord, id: SnapshotId) -> Option<RaftResponse> {
        let metrics = self.inner.raft.metrics();
        let status = metrics.borrow_watched();
        if status.vote > RaftVote::from(vote) {
            return Some(RaftResponse::Snapshot(VoteRecord::from(&status.vote)));
        }
        let applied = status.last_applied.as_ref().map(|at| Position::from(*at));
        (applied.is_some() && applied >= id.at).then_some(RaftResponse::Snapshot(vote))
    }

    async fn receive(
        &self,
        work: impl FnOnce(&super::receive::Incoming) -> Result<u64, ReceiveError> + Send + 'static,
    ) -> Result<RaftResponse, Declined> {
        let incoming = self.inner.incoming.clone();
        let done = tokio::task::spawn_blocking(move || work(&incoming)).await;
        let done = done.map_err(declined)?;
        static LIMITER: LogLimiter = LogLimiter::new();
        // The other reasons are a normal part of a transfer that starts again.
        if let Err(error @ (ReceiveError::DiskFull(_) | ReceiveError::Io(_))) = &done
            && LIMITER.due()
        {
            tracing::warn!(group = %self.inner.id, %error, "this replica stays behind, because it cannot take the leader's snapshot");
        }
        done.map(RaftResponse::Want).map_err(declined)
    }

    async fn serve_chunk(&self, chunk: Chunk) -> Result<RaftResponse, Declined> {
        let labels = [self.inner.id.to_string(), "received".to_owned()];
        let bytes = &self.inner.shared.metrics.snapshot_bytes;
        bytes
            .with_label_values(&labels)
            .inc_by(chunk.bytes.len() as u64);
        self.receive(move |incoming| incoming.chunk(&chunk)).await
    }

    /// Verifies and installs the received snapshot. It completes even if the caller gives up.
    async fn serve_install(
        &self,
        vote: VoteRecord,
        id: SnapshotId,
    ) -> Result<RaftResponse, Declined> {
        let group = self.clone();
        let work = async move {
            let incoming = group.inner.incoming.clone();
            let receiver = incoming.clone();
            let driver = group.inner.driver.clone();
            let group_id = group.inner.id;
            let prepare = move || -> Result<SnapshotFile, ReceiveError> {
                let file = receiver.finish(id)?;
                match driver {
                    None => Ok(file),
                    Some(driver) => driver.unpack(file).map_err(|error| {
                        receiver.done();
                        tracing::warn!(group = %group_id, %error, "cannot unpack a received snapshot; the leader will resend it");
                        ReceiveError::Io(error)
                    }),
                }
            };
            let file = tokio::task::spawn_blocking(prepare)
                .await
                .map_err(declined)?
                .map_err(declined)?;
            let response = group.install(vote, file).await;
            let cleared = tokio::task::spawn_blocking(move || incoming.done());
            cleared.await.map_err(declined)?;
            response
        };
        tokio::spawn(work).await.map_err(declined)?
    }

    async fn install(
        &self,
        vote: VoteRecord,
        file: SnapshotFile,
    ) -> Result<RaftResponse, Declined> {
        let index = file.header.at.map_or(0, |at| at.index);
        let raft = &self.inner.raft;
        let response = raft
            .install_full_snapshot(vote.into(), file.into_raft())
            .await
            .map_err(declined)?;
        tracing::info!(group = %self.inner.id, index, "a snapshot was received");
        Ok(RaftResponse::Snapshot(VoteRecord::from(&response.vote)))
    }
}
