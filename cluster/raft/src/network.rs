//! Connects openraft to the other replicas of a group.
//!
//! Heartbeats, commit marks and votes travel on their own lane, so that neither
//! entries nor snapshots ever delay them.

use std::future::Future;
use std::iter;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures::Stream;
use futures::stream::BoxStream;
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{Backoff, RPCOption, RPCTypes, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use orama_proto::{GroupId, NodeId, backoff};

use super::acknowledgements::AckTracker;
use super::commit_notices;
use super::disk_machine_driver::DiskMachineDriver;
use super::link::Links;
use super::machine::Published;
use super::metrics::Metrics;
use super::send::SnapshotTransfer;
use super::snapshot::SnapshotFile;
use super::types::{EntryRecord, Position, RaftSnapshot, RaftVote, Types, VoteRecord};
use super::wire::{self, APPEND_MAX_BYTES, Append, Appended, Ballot, RaftRequest, RaftResponse};
use orama_mesh::{BoxFuture, CallError, Lane, Service};

/// How long a replica may take to receive and sync entries. openraft's default is the heartbeat interval, which is too
/// short for a busy disk to sync a megabyte.
const APPEND_TIMEOUT: Duration = Duration::from_secs(2);
/// First and longest pause before an unreachable replica is tried again.
const RETRY_DELAY_FIRST: Duration = Duration::from_millis(50);
const RETRY_DELAY_MAX: Duration = Duration::from_millis(200);

type AppendResults<'s> = BoxStream<'s, Result<AppendResult<Types>, RPCError<Types>>>;

/// Creates the connections of one group.
#[derive(Clone)]
pub(super) struct Network {
    pub(super) group: GroupId,
    pub(super) node: NodeId,
    pub(super) links: Links,
    pub(super) is_suspended: Arc<AtomicBool>,
    pub(super) metrics: Metrics,
    /// Packs a disk machine's snapshots for sending.
    pub(super) driver: Option<Arc<DiskMachineDriver>>,
    pub(super) acks: Arc<AckTracker>,
    pub(super) published: Arc<Published>,
}

/// The connection to one replica.
#[derive(Clone)]
pub(super) struct Peer {
    pub(super) network: Network,
    pub(super) target: NodeId,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, (): &()) -> Peer {
        Peer {
            network: self.clone(),
            target: NodeId(target),
        }
    }
}

impl Peer {
    /// Sends a request and waits for the response.
    pub(super) async fn call(
        &self,
        lane: Lane,
        message: &RaftRequest,
        ttl: Duration,
        action: RPCTypes,
    ) -> Result<RaftResponse, RPCError<Types>> {
        let target = self.target;
        let Some(links) = &self.network.links else {
            let reason = format!("this node has no link to node {target}");
            return Err(Unreachable::from_string(reason).into());
        };
        if self.network.is_suspended.load(Ordering::Relaxed) {
            return Err(Unreachable::from_string("this node cannot write to its disk").into());
        }
        let body = wire::request(self.network.group, message)
            .map_err(|e| RPCError::from(NetworkError::from_string(e)))?;
        let deadline = Instant::now() + ttl;
        let response = links.call(target, lane, Service::Raft, body, deadline);
        match response.await {
            Ok(body) => wire::read_response(&body).map_err(|reason| {
                NetworkError::from_string(format!(
                    "node {target} sent an invalid response: {reason}"
                ))
                .into()
            }),
            Err(CallError::Deadline(_)) => Err(Timeout {
                action,
                id: self.network.node.0,
                target: target.0,
                timeout: ttl,
            }
            .into()),
            Err(error @ (CallError::Busy(_) | CallError::Lost(_) | CallError::Undecodable(_))) => {
                Err(NetworkError::from_string(error).into())
            }
            // The peer is down or does not run the group, so openraft should back off.
            Err(
                error @ (CallError::NotSent(_)
                | CallError::Declined { .. }
                | CallError::TooLarge { .. }),
            ) => Err(Unreachable::from_string(error).into()),
        }
    }

    /// Fails if a replica lacks an entry that it had acknowledged before the request. Such a replica must not be caught
    /// up, because it may have voted without that entry.
    fn check_for_lost_entries(&self, sent: &SentAppend) -> Result<(), RPCError<Types>> {
        let (Some(ack_id), Some(missing)) = (sent.ack_id, sent.prev) else {
            return Ok(());
        };
        // Flag the replica only once this leader has applied the entries of earlier terms. Until then, the replica may
        // simply have been removed and added again with an empty log.
        let applied = *self.network.published.applied.borrow();
        if sent
            .commit
            .is_some_and(|at| at.term == sent.term && at.index <= applied)
        {
            let acks = &self.network.acks;
            acks.mark_lost_entries(self.network.group, self.target, ack_id, missing);
        }
        let target = self.target;
        let reason = format!("node {target} lacks entry {missing}, which it had acknowledged");
        Err(Unreachable::from_string(reason).into())
    }

    fn unexpected(&self) -> RPCError<Types> {
        let reason = format!("node {} sent an unexpected response type", self.target);
        NetworkError::from_string(reason).into()
    }

    async fn ballot(
        &self,
        message: RaftRequest,
        option: &RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let ttl = option.hard_ttl();
        match self
            .call(Lane::Heartbeat, &message, ttl, RPCTypes::Vote)
            .await?
        {
            RaftResponse::Vote {
                vote,
                granted,
                last,
            } => Ok(VoteResponse {
                vote: vote.into(),
                vote_granted: granted,
                last_log_id: last.map(Into::into),
            }),
            _ => Err(self.unexpected()),
        }
    }
}

/// The parts of an append request that are needed to interpret its response.
struct SentAppend {
    term: u64,
    prev: Option<Position>,
    /// The last entry in the request, or `prev` if there was none.
    upto: Option<Position>,
    commit: Option<Position>,
    /// The id of the replica's acknowledgement record, if it covered `prev` when the request was sent. It is captured
    /// at send time because responses can be reordered: a conflict proves data loss only if the acknowledgement came
    /// first.
    ack_id: Option<u64>,
}

fn ballot(rpc: &VoteRequest<Types>) -> Ballot {
    Ballot {
        vote: VoteRecord::from(&rpc.vote),
        last: rpc.last_log_id.map(Into::into),
        transfer: rpc.leadership_transfer_from.is_some(),
    }
}

/// Converts as many entries as fit in one append request. openraft sends the others again.
fn take_batch(entries: &[super::types::RaftEntry]) -> Vec<EntryRecord> {
    let mut total_bytes = 0;
    let mut out = Vec::with_capacity(entries.len());
    for entry in entries {
        let record = EntryRecord::from(entry);
        total_bytes += record.size();
        if !out.is_empty() && total_bytes > APPEND_MAX_BYTES {
            break;
        }
        out.push(record);
    }
    out
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let acks = Arc::clone(&self.network.acks);
        if acks.has_lost_entries(self.target) {
            let reason = format!(
                "node {} has lost entries that it had acknowledged",
                self.target
            );
            return Err(Unreachable::from_string(reason).into());
        }
        let entries = take_batch(&rpc.entries);
        let upto = entries.last().map(|e| e.at);
        let (lane, ttl) = match upto {
            None => (Lane::Heartbeat, option.hard_ttl()),
            Some(_) => (Lane::Consensus, APPEND_TIMEOUT.max(option.hard_ttl())),
        };
        let prev = rpc.prev_log_id.map(Position::from);
        let sent = SentAppend {
            term: rpc.vote.leader_id.term,
            prev,
            upto: upto.or(prev),
            commit: rpc.leader_commit.map(Position::from),
            ack_id: prev.and_then(|at| acks.covering(self.target, at.index)),
        };
        let message = RaftRequest::Append(Append {
            vote: VoteRecord::from(&rpc.vote),
            prev,
            entries,
            commit: sent.commit,
        });
        let response = self.call(lane, &message, ttl, RPCTypes::AppendEntries);
        let RaftResponse::Append(appended) = response.await? else {
            return Err(self.unexpected());
        };
        match &appended {
            Appended::All => acks.record(self.target, sent.upto, sent.commit),
            Appended::Upto(at) => acks.record(self.target, *at, sent.commit),
            Appended::Conflict => self.check_for_lost_entries(&sent)?,
            Appended::Higher(_) => {}
        }
        Ok(match appended {
            Appended::All => Ok(sent.upto.map(Into::into)),
            Appended::Upto(at) => Ok(at.map(Into::into)),
            // The wire format has no hint, so openraft finds the last common entry by binary search.
            Appended::Conflict => Err(AppendError::Conflict {
                log_id: rpc.prev_log_id.ok_or_else(|| self.unexpected())?,
                hint: None,
            }),
            Appended::Higher(vote) => Err(AppendError::HigherVote(vote.into())),
        })
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<AppendResults<'s>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        let may_delay = commit_notices::are_delayed(self.network.group);
        let requests = commit_notices::merge(requests, may_delay);
        stream_append_sequential(self, Box::pin(requests), option)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ballot(RaftRequest::Vote(ballot(&rpc)), &option).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ballot(RaftRequest::PreVote(ballot(&rpc)), &option)
            .await
    }

    async fn full_snapshot(
        &mut self,
        vote: RaftVote,
        snapshot: RaftSnapshot<SnapshotFile>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let sending = SnapshotTransfer::new(self.clone(), vote, snapshot.snapshot);
        tokio::select! {
            sent = sending.run() => sent,
            closed = cancel => Err(closed.into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let message = RaftRequest::Transfer(wire::Transfer {
            from: VoteRecord::from(req.from_leader()),
            to: *req.to_node_id(),
            last: req.last_log_id().map(|at| Position::from(*at)),
        });
        let ttl = option.hard_ttl();
        let response = self.call(Lane::Heartbeat, &message, ttl, RPCTypes::TransferLeader);
        match response.await? {
            RaftResponse::Transfer(Ok(())) => Ok(Ok(())),
            RaftResponse::Transfer(Err(why)) => Err(NetworkError::from_string(why).into()),
            _ => Err(self.unexpected()),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        let mut delays = backoff::Backoff::new(RETRY_DELAY_FIRST, RETRY_DELAY_MAX);
        Some(Backoff::new(iter::repeat_with(move || delays.next_delay())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Command, RaftEntry};
    use openraft::EntryPayload;

    #[test]
    fn append_batch_is_size_limited_but_never_empty() {
        let entry = |index, size| RaftEntry {
            log_id: Position {
                term: 1,
                leader: 1,
                index,
            }
            .into(),
            payload: EntryPayload::Normal(Command(vec![1; size])),
        };
        let many: Vec<_> = (0..9).map(|i| entry(i, 1 << 20)).collect();
        assert_eq!(take_batch(&many).len(), 3);
        assert_eq!(take_batch(&[entry(1, 2 * APPEND_MAX_BYTES)]).len(), 1);
    }
}
