//! The leader of a group's live state, from its election until another node leads.
//!
//! It first finds the most recent replica and brings the others up to date. It then works in rounds: it turns all
//! queued changes into effects, sends them to every holder (a node with a complete replica), and acknowledges them when
//! all holders have them. Every surviving holder therefore has every acknowledged change.

mod holders;
mod takeover;

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::time::Duration;

use futures::future::join_all;
use orama_proto::{NodeId, Timestamp};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::change::{ChangeResult, DisconnectedClients, Effect, LeaderRequest, RemovalReason};
use super::draft::{Draft, LEAVING_MAX};
use super::key::LiveKey;
use super::local::Local;
use super::metrics::Metrics;
use super::notice::{self, Notice};
use super::record::Record;
use super::replica::{Frame, Leadership, Position, Rejection};
use super::wire::{ReplicaCommand, Response};

/// How many changes one frame may have.
const CHANGES_MAX: usize = 4_096;
/// Bytes of changes in one frame.
const FRAME_BYTES: usize = 4 << 20;
/// The maximum number of expirations, and of evictions, in one round.
const REMOVALS_MAX: usize = 10_000;
/// The chunk size for filling a new replica. Chunks are small because changes wait behind them.
pub(super) const CHUNK_BYTES: u64 = 256 << 10;
/// How often an idle leader checks its replicas and removes expired entries.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The delay before the leader tries again to get enough replicas.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// A node's clients count as disconnected once the node has been unreachable for this long.
const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Limits both how long a leadership transfer pauses changes, and how long it waits for the current round.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The members of a group that can be reached now.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Members {
    /// The number of voters, including unreachable voters.
    pub(super) voters: usize,
    /// The members with a link to this node. Each should have a replica.
    pub(super) reachable: BTreeSet<NodeId>,
}

/// This node does not lead any more, or cannot find out whether it does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LeadershipLost;

/// Gives the leader access to the network, the clock and the group's register. Tests have a
/// simulated one.
pub(super) trait LeaderEnv: Send + Sync {
    fn me(&self) -> NodeId;
    fn now(&self) -> Timestamp;
    /// Whether there is a link to a node, member of the group or not.
    fn reaches(&self, node: NodeId) -> bool;
    /// Whether the links to a node flap or lose packets.
    fn is_slow(&self, node: NodeId) -> bool;
    /// Sends notices to the topic's subscribers.
    fn publish(&self, notices: Vec<Notice>);
    fn members(&self) -> Members;
    /// Whether this node leads as far as it knows.
    fn leads(&self, by: Leadership) -> bool;
    /// Reads the record of holders from the group's register, linearizably.
    fn record(&self) -> impl Future<Output = Result<Option<Record>, LeadershipLost>> + Send;
    /// Replaces the record by compare-and-set. Returns `false` if it no longer equals `before`.
    fn replace(
        &self,
        before: Option<&Record>,
        record: &Record,
    ) -> impl Future<Output = Result<bool, LeadershipLost>> + Send;
    /// Sends a command to another node's replica. Returns `None` without a response in time.
    fn send_command(
        &self,
        node: NodeId,
        by: Leadership,
        command: &ReplicaCommand,
    ) -> impl Future<Output = Option<Response>> + Send;
    /// Filters key prefixes of namespaces down to the namespaces that are certainly deleted.
    fn deleted_namespaces(
        &self,
        namespaces: Vec<String>,
    ) -> impl Future<Output = Vec<String>> + Send;
}

/// The outcome of a change.
pub(super) type ChangeOutcome = Result<ChangeResult, Failure>;

/// Why a change has no result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Failure {
    /// Nothing was done: this node does not lead.
    NotLeader,
    /// The change may have been made.
    Unknown,
}

/// An entry of the leader's queue.
pub(super) struct Work {
    /// `None` only requests a confirmation that this node still leads.
    pub(super) request: Option<LeaderRequest>,
    pub(super) done: oneshot::Sender<ChangeOutcome>,
    pub(super) pause: Option<Pause>,
}

/// Pauses the leader for a leadership transfer.
pub(super) struct Pause {
    /// Ends the pause when its sender is dropped.
    pub(super) resume: oneshot::Receiver<()>,
    /// Whether this node still publishes notices. If not, the next leader must publish the last ones.
    pub(super) publishes: bool,
}

/// The progress of a state transfer to a new holder.
#[derive(Default)]
struct ReplicaTransfer {
    started: bool,
    /// The last key that was sent.
    sent: Option<LiveKey>,
}

pub(super) struct Leader<'a, S> {
    env: &'a S,
    local: &'a Local,
    metrics: &'a Metrics,
    by: Leadership,
    holders: BTreeSet<NodeId>,
    transfers: BTreeMap<NodeId, ReplicaTransfer>,
    /// Nodes whose transfer failed, and when to retry them.
    retry_at: BTreeMap<NodeId, Instant>,
    /// Unreachable nodes whose clients own entries, and since when they are unreachable.
    unreachable: BTreeMap<NodeId, Instant>,
    /// Outcomes that are held back until enough replicas have the changes.
    unacknowledged: Vec<(oneshot::Sender<ChangeOutcome>, ChangeOutcome)>,
    /// Requests that were taken from the queue and not decided yet.
    waiting: Vec<Work>,
    last_check: Instant,
}

/// Leads until another node takes over, and then fails all pending requests.
pub(super) async fn lead<S: LeaderEnv>(
    env: &S,
    local: &Local,
    metrics: &Metrics,
    by: Leadership,
    work: &mut mpsc::Receiver<Work>,
) {
    let mut leader = Leader {
        env,
        local,
        metrics,
        by,
        holders: BTreeSet::new(),
        transfers: BTreeMap::new(),
        retry_at: BTreeMap::new(),
        unreachable: BTreeMap::new(),
        unacknowledged: Vec::new(),
        waiting: Vec::new(),
        last_check: Instant::now(),
    };
    let Err(LeadershipLost) = leader.run(work).await;
    local.close();
    for (done, _) in leader.unacknowledged {
        let _ = done.send(Err(Failure::Unknown));
    }
    let queued = std::iter::from_fn(|| work.try_recv().ok());
    for work in leader.waiting.into_iter().chain(queued) {
        let _ = work.done.send(Err(Failure::NotLeader));
    }
}

impl<S: LeaderEnv> Leader<'_, S> {
    async fn run(
        &mut self,
        work: &mut mpsc::Receiver<Work>,
    ) -> Result<std::convert::Infallible, LeadershipLost> {
        self.take_over().await?;
        // The previous leader may not have published these notices.
        let last_notices = self.local.replica.read().last().map(notice::from_frame);
        self.env.publish(last_notices.unwrap_or_default());
        loop {
            self.still_leads()?;
            self.schedule_transfers();
            if self.has_enough_holders() {
                self.local.open(self.by);
                self.acknowledge();
                if self.transfers.is_empty() && self.waiting.is_empty() {
                    let next = work.recv_many(&mut self.waiting, CHANGES_MAX);
                    // `recv_many` is cancel safe, so the timeout loses no request.
                    let _ = tokio::time::timeout(CHECK_INTERVAL, next).await;
                    // The leadership may have moved away and back meanwhile, so that requests arrive for a later term.
                    self.still_leads()?;
                }
                while self.waiting.len() < CHANGES_MAX
                    && let Ok(next) = work.try_recv()
                {
                    self.waiting.push(next);
                }
                if let Some(at) = self.waiting.iter().position(|work| work.pause.is_some())
                    && let Work {
                        done,
                        pause: Some(pause),
                        ..
                    } = self.waiting.remove(at)
                {
                    self.pause(pause, done).await?;
                    continue;
                }
            } else {
                // Stop serving requests until there is a second replica. Acknowledged changes are not affected.
                self.local.close();
                if self.transfers.is_empty() {
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
            if self.last_check.elapsed() >= CHECK_INTERVAL {
                self.last_check = Instant::now();
                self.track_unreachable_clients();
                self.check_holders().await?;
                self.drop_deleted_namespaces().await?;
            }
            self.round().await?;
            self.advance_transfers().await?;
        }
    }

    /// Pauses for a leadership transfer. The next leader republishes the last frame's notices, so an empty frame is
    /// sent first to avoid duplicates.
    async fn pause(
        &mut self,
        pause: Pause,
        done: oneshot::Sender<ChangeOutcome>,
    ) -> Result<(), LeadershipLost> {
        let last_notices = self.local.replica.read().last().map(notice::from_frame);
        if pause.publishes && last_notices.is_some_and(|notices| !notices.is_empty()) {
            self.send(Vec::new()).await?;
        }
        let _ = done.send(Ok(ChangeResult::Put));
        let _ = tokio::time::timeout(PAUSE_MAX, pause.resume).await;
        Ok(())
    }

    /// Acknowledges the changes that enough replicas have.
    fn acknowledge(&mut self) {
        for (done, outcome) in self.unacknowledged.drain(..) {
            let _ = done.send(outcome);
        }
    }

    fn still_leads(&self) -> Result<(), LeadershipLost> {
        self.env.leads(self.by).then_some(()).ok_or(LeadershipLost)
    }

    fn position(&self) -> Position {
        self.local.replica.read().position().unwrap_or_default()
    }

    /// Sends a command to a replica, which may be this node's. Returns `None` without a response, and an error if the
    /// replica follows a later leader.
    async fn send_command(
        &self,
        node: NodeId,
        command: &ReplicaCommand,
    ) -> Result<Option<Response>, LeadershipLost> {
        let response = if node == self.env.me() {
            Some(self.local.execute(self.by, command.clone()))
        } else {
            self.env.send_command(node, self.by, command).await
        };
        match response {
            Some(Response::Rejected(Rejection::Superseded(_))) => Err(LeadershipLost),
            response => Ok(response),
        }
    }

    /// Tracks the unreachable nodes whose clients own entries.
    fn track_unreachable_clients(&mut self) {
        let nodes = self.local.replica.read().contents.nodes_of_clients();
        let mut nodes: BTreeSet<NodeId> = nodes.into_iter().collect();
        nodes.retain(|node| !self.env.reaches(*node));
        self.unreachable.retain(|node, _| nodes.contains(node));
        for node in nodes {
            self.unreachable.entry(node).or_insert_with(Instant::now);
        }
    }

    async fn drop_deleted_namespaces(&mut self) -> Result<(), LeadershipLost> {
        let namespaces = self.local.replica.read().contents.namespaces();
        let deleted = self.env.deleted_namespaces(namespaces).await;
        if deleted.is_empty() {
            return Ok(());
        }
        let effects = deleted.into_iter().map(Effect::RemoveAll).collect();
        self.send(effects).await
    }

    /// Decides the queued changes, sends the effects to every holder, and responds to the callers.
    async fn round(&mut self) -> Result<(), LeadershipLost> {
        let (effects, responses) = {
            let mut replica = self.local.replica.write();
            let budget = self.local.budget();
            let evictions = replica.contents.evictions(budget, REMOVALS_MAX);
            let now = self.env.now();
            let expired = replica
                .contents
                .expired(now.min(Timestamp::settled()), REMOVALS_MAX);
            let counted = evictions.iter().filter(|key| !key.is_response());
            self.metrics.evicted.inc_by(counted.count() as u64);
            self.metrics.expired.inc_by(expired.len() as u64);
            let disconnected_nodes = self.unreachable.iter().filter(|(node, since)| {
                since.elapsed() >= DISCONNECT_TIMEOUT && !self.env.reaches(**node)
            });
            let abandoned_keys = disconnected_nodes
                .map(|(node, _)| DisconnectedClients::Node(*node))
                .flat_map(|clients| replica.contents.owned(&clients, LEAVING_MAX));
            let mut draft = Draft::new(&replica.contents, now).limited(budget);
            for key in abandoned_keys {
                draft.remove(key, RemovalReason::Disconnect);
            }
            for key in evictions.into_iter().chain(expired) {
                draft.remove(key, RemovalReason::Expired);
            }
            let mut bytes = 0;
            let batch = self.waiting.iter().take_while(|work| {
                let bytes_before = bytes;
                bytes += work.request.as_ref().map_or(0, LeaderRequest::size);
                bytes_before == 0 || bytes <= FRAME_BYTES
            });
            let batch_len = batch.count();
            let mut responses = Vec::with_capacity(batch_len);
            for work in self.waiting.drain(..batch_len) {
                // A leadership check ignores the result, so any value will do.
                let outcome = work.request.map(|request| draft.decide(request));
                responses.push((work.done, Ok(outcome.unwrap_or(ChangeResult::Put))));
            }
            (draft.effects(), responses)
        };
        let has_requests = !responses.is_empty();
        self.unacknowledged.extend(responses);
        if !effects.is_empty() {
            self.send(effects).await?;
        } else if has_requests {
            // Nothing changes, but the results are only valid if this node still leads.
            self.check_holders().await?;
        }
        if self.has_enough_holders() {
            self.acknowledge();
        }
        Ok(())
    }

    /// Applies effects on the other holders first, and then on this node.
    async fn send(&mut self, effects: Vec<Effect>) -> Result<(), LeadershipLost> {
        let frame = Frame {
            by: self.by,
            after: self.position(),
            effects,
        };
        let command = ReplicaCommand::Apply(frame);
        let followers = self.followers();
        let transfers: Vec<NodeId> = self
            .transfers
            .iter()
            .filter(|(_, it)| it.started)
            .map(|(node, _)| *node)
            .collect();
        let recipients = followers.iter().chain(&transfers);
        let responses = join_all(recipients.map(|node| self.send_command(*node, &command))).await;
        let mut failed = BTreeSet::new();
        for (node, response) in followers.iter().chain(&transfers).zip(responses) {
            if !matches!(response?, Some(Response::At(_))) {
                failed.insert(*node);
            }
        }
        for node in transfers {
            if failed.remove(&node) {
                self.postpone_transfer(node);
            }
        }
        self.remove_holders(&failed).await?;
        let ReplicaCommand::Apply(frame) = command else {
            return Err(LeadershipLost);
        };
        let notices = notice::from_frame(&frame);
        let applied = self.local.replica.write().apply(self.by, frame);
        applied.map_err(|_| LeadershipLost)?;
        self.env.publish(notices);
        Ok(())
    }
}
