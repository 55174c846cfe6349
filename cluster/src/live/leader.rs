//! The leader of a group's live state, from its election until another node leads.
//!
//! It first finds the most recent replica and brings the others up to date. It then works in rounds: it decides all
//! queued changes, sends their effects to every holder, and acknowledges them when all holders have them. Every
//! surviving holder therefore has every acknowledged change.

mod takeover;

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::time::Duration;

use futures::future::join_all;
use orama_proto::{NodeId, Timestamp};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::change::{ChangeResult, DisconnectedClients, Effect, LeaderRequest, RemovalReason};
use super::copy::{Frame, Leadership, Position, Refusal};
use super::draft::{Draft, LEAVING_MAX};
use super::key::LiveKey;
use super::local::Local;
use super::metrics::Metrics;
use super::notice::{self, Notice};
use super::record::Record;
use super::wire::{ReplicaCommand, Response};

/// How many changes one frame may have.
const CHANGES_MAX: usize = 4_096;
/// Bytes of changes in one frame.
const FRAME_BYTES: usize = 4 << 20;
/// How many entries are removed in one round because they expired, and how many for lack of room.
const ENDED_MAX: usize = 10_000;
/// Bytes of one piece of a new copy. Pieces are small because changes wait behind them.
pub(super) const PIECE_BYTES: u64 = 256 << 10;
/// How often an idle leader checks its copies and removes expired entries.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Pause before the leader tries again to get enough copies.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// Pause before a copy is offered again to a node that did not take it.
const COPY_RETRY_DELAY: Duration = Duration::from_secs(1);
/// The clients of a node count as disconnected once it could not be reached for this long.
const NODE_GONE_TIMEOUT: Duration = Duration::from_secs(3);
/// The longest that changes wait for a leadership transfer, and that a transfer waits for the current round.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The members of a group that can be reached now.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Members {
    /// How many voters it has, reached or not.
    pub(super) voters: usize,
    /// Members with a link to this node: each should have a copy.
    pub(super) reached: BTreeSet<NodeId>,
}

/// This node does not lead any more, or cannot find out whether it does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Lost;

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
    fn tell(&self, notices: Vec<Notice>);
    fn members(&self) -> Members;
    /// Whether this node leads as far as it knows.
    fn leads(&self, by: Leadership) -> bool;
    /// Reads the record of holders from the group's register, linearizably.
    fn record(&self) -> impl Future<Output = Result<Option<Record>, Lost>> + Send;
    /// Replaces the record by compare-and-set. Answers `false` when it is not `before` any more.
    fn replace(
        &self,
        before: Option<&Record>,
        record: &Record,
    ) -> impl Future<Output = Result<bool, Lost>> + Send;
    /// Sends an order to the copy on another node; `None` when no answer came in time.
    fn order(
        &self,
        node: NodeId,
        by: Leadership,
        order: &ReplicaCommand,
    ) -> impl Future<Output = Option<Response>> + Send;
    /// Of these namespaces, given as prefixes of keys, those that were certainly deleted.
    fn gone(&self, spaces: Vec<String>) -> impl Future<Output = Vec<String>> + Send;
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
    /// `None` asks for nothing but the confirmation that this node still leads.
    pub(super) wish: Option<LeaderRequest>,
    pub(super) done: oneshot::Sender<ChangeOutcome>,
    /// Pauses the leader until the sender is dropped.
    pub(super) resume: Option<oneshot::Receiver<()>>,
}

/// A copy that is being sent to a new holder.
#[derive(Default)]
struct ReplicaTransfer {
    begun: bool,
    /// The last key that was sent.
    sent: Option<LiveKey>,
}

pub(super) struct Leader<'a, S> {
    env: &'a S,
    local: &'a Local,
    metrics: &'a Metrics,
    by: Leadership,
    holders: BTreeSet<NodeId>,
    making: BTreeMap<NodeId, ReplicaTransfer>,
    /// Nodes that did not take a copy, and when to try them again.
    resting: BTreeMap<NodeId, Instant>,
    /// Nodes that cannot be reached although their clients own entries, and since when.
    silent: BTreeMap<NodeId, Instant>,
    /// Outcomes that are held back until enough copies have the changes.
    owed: Vec<(oneshot::Sender<ChangeOutcome>, ChangeOutcome)>,
    /// Requests that were taken from the queue and not decided yet.
    waiting: Vec<Work>,
    looked: Instant,
}

/// Leads until another node does. Requests that are still open then get a failure as their answer.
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
        making: BTreeMap::new(),
        resting: BTreeMap::new(),
        silent: BTreeMap::new(),
        owed: Vec::new(),
        waiting: Vec::new(),
        looked: Instant::now(),
    };
    let Err(Lost) = leader.run(work).await;
    local.close();
    for (done, _) in leader.owed {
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
    ) -> Result<std::convert::Infallible, Lost> {
        self.take_over().await?;
        // The leader before this one may not have come to it.
        let last = self.local.copy.read().last().map(notice::of);
        self.env.tell(last.unwrap_or_default());
        loop {
            self.still_leads()?;
            self.look_for_members();
            if self.has_enough() {
                self.local.open(self.by);
                self.answer();
                if self.making.is_empty() && self.waiting.is_empty() {
                    let next = work.recv_many(&mut self.waiting, CHANGES_MAX);
                    // Nothing is lost when the time is up: it takes either nothing or all.
                    let _ = tokio::time::timeout(CHECK_INTERVAL, next).await;
                }
                while self.waiting.len() < CHANGES_MAX
                    && let Ok(next) = work.try_recv()
                {
                    self.waiting.push(next);
                }
                if let Some(at) = self.waiting.iter().position(|work| work.resume.is_some()) {
                    let request = self.waiting.remove(at);
                    self.pause(request).await?;
                    continue;
                }
            } else {
                // What was answered is safe; more is not promised before there is a second copy.
                self.local.close();
                if self.making.is_empty() {
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
            if self.looked.elapsed() >= CHECK_INTERVAL {
                self.looked = Instant::now();
                self.look_for_clients();
                self.look_after_copies().await?;
                self.forget_namespaces().await?;
            }
            self.round().await?;
            self.make_copies().await?;
        }
    }

    /// Pauses for a leadership transfer. The next leader repeats the notices of the last frame, so that frame is an
    /// empty one, and no other follows it.
    async fn pause(&mut self, request: Work) -> Result<(), Lost> {
        self.send(Vec::new()).await?;
        let _ = request.done.send(Ok(ChangeResult::Put));
        if let Some(resume) = request.resume {
            let _ = tokio::time::timeout(PAUSE_MAX, resume).await;
        }
        Ok(())
    }

    /// Answers the changes that enough copies have.
    fn answer(&mut self) {
        for (done, fate) in self.owed.drain(..) {
            let _ = done.send(fate);
        }
    }

    fn still_leads(&self) -> Result<(), Lost> {
        match self.env.leads(self.by) {
            true => Ok(()),
            false => Err(Lost),
        }
    }

    /// A change is answered once two nodes have it, or one where the group has a single voter.
    fn has_enough(&self) -> bool {
        self.holders.len() >= self.env.members().voters.min(2)
    }

    fn position(&self) -> Position {
        self.local.copy.read().position().unwrap_or_default()
    }

    /// Sends an order to a node's copy, this node's included. `None` when no answer came; an error
    /// when the copy obeys a later leader.
    async fn order(&self, node: NodeId, order: &ReplicaCommand) -> Result<Option<Response>, Lost> {
        let response = if node == self.env.me() {
            Some(self.local.obey(self.by, order.clone()))
        } else {
            self.env.order(node, self.by, order).await
        };
        match response {
            Some(Response::Refused(Refusal::Superseded(_))) => Err(Lost),
            response => Ok(response),
        }
    }

    /// Changes the recorded list of holders. No change is answered while it is being written.
    async fn set_holders(&mut self, holders: BTreeSet<NodeId>) -> Result<(), Lost> {
        if holders == self.holders {
            return Ok(());
        }
        let record = |holders: &BTreeSet<NodeId>| Record {
            by: self.by,
            holders: holders.clone(),
        };
        let (before, after) = (record(&self.holders), record(&holders));
        if !self.env.replace(Some(&before), &after).await? {
            return Err(Lost);
        }
        self.holders = holders;
        Ok(())
    }

    /// Begins a copy for every member that has none.
    fn look_for_members(&mut self) {
        let members = self.env.members().reached;
        let now = Instant::now();
        self.resting.retain(|_, until| *until > now);
        for node in &members {
            let is_resting = self.resting.contains_key(node);
            if !self.holders.contains(node) && !is_resting && !self.is_left_out(*node) {
                self.making.entry(*node).or_default();
            }
        }
        let missing = members.difference(&self.holders).count();
        self.local.set_holders(&self.holders, missing);
    }

    /// Every change waits for all holders. So a slow node gets no copy, as long as a healthy follower has one.
    fn is_left_out(&self, node: NodeId) -> bool {
        self.env.is_slow(node) && self.others().iter().any(|other| !self.env.is_slow(*other))
    }

    /// Notes which nodes cannot be reached although clients of theirs own something.
    fn look_for_clients(&mut self) {
        let nodes = self.local.copy.read().contents.nodes_of_clients();
        let mut nodes: BTreeSet<NodeId> = nodes.into_iter().collect();
        nodes.retain(|node| !self.env.reaches(*node));
        self.silent.retain(|node, _| nodes.contains(node));
        for node in nodes {
            self.silent.entry(node).or_insert_with(Instant::now);
        }
    }

    /// Checks that every holder still has its copy: a node that restarted has lost it.
    async fn look_after_copies(&mut self) -> Result<(), Lost> {
        let others = self.others();
        let at = self.position();
        let answers = others
            .iter()
            .map(|node| self.order(*node, &ReplicaCommand::Obey));
        let answers = join_all(answers).await;
        let mut failed = BTreeSet::new();
        for (node, answer) in others.into_iter().zip(answers) {
            let is_current = matches!(answer?, Some(Response::At(Some(their))) if their == at);
            if !is_current || self.is_left_out(node) {
                failed.insert(node);
            }
        }
        self.without(&failed).await
    }

    fn others(&self) -> Vec<NodeId> {
        let me = self.env.me();
        self.holders.iter().copied().filter(|n| *n != me).collect()
    }

    async fn without(&mut self, failed: &BTreeSet<NodeId>) -> Result<(), Lost> {
        if failed.is_empty() {
            return Ok(());
        }
        tracing::info!(nodes = ?failed, "copies of a group's cache are missing");
        for node in failed {
            self.rest(*node);
        }
        let left = self.holders.difference(failed).copied().collect();
        self.set_holders(left).await?;
        if !self.has_enough() {
            // Nobody may see what one node alone has.
            self.local.close();
        }
        Ok(())
    }

    fn rest(&mut self, node: NodeId) {
        self.making.remove(&node);
        self.resting.insert(node, Instant::now() + COPY_RETRY_DELAY);
    }

    async fn forget_namespaces(&mut self) -> Result<(), Lost> {
        let spaces = self.local.copy.read().contents.spaces();
        let gone = self.env.gone(spaces).await;
        if gone.is_empty() {
            return Ok(());
        }
        let effects = {
            let copy = self.local.copy.read();
            let mut draft = Draft::new(&copy.contents, self.env.now());
            for space in gone {
                draft.remove_all(space);
            }
            draft.effects()
        };
        self.send(effects).await
    }

    /// Decides the queued changes, sends the effects to every holder, and answers the callers.
    async fn round(&mut self) -> Result<(), Lost> {
        let (effects, answers) = {
            let mut copy = self.local.copy.write();
            let surplus = copy.contents.surplus(self.local.room(), ENDED_MAX);
            let now = self.env.now();
            let ended = copy.contents.ended(now, ENDED_MAX);
            self.metrics.evicted.inc_by(surplus.len() as u64);
            self.metrics.ended.inc_by(ended.len() as u64);
            let gone = self.silent.iter().filter(|(node, since)| {
                since.elapsed() >= NODE_GONE_TIMEOUT && !self.env.reaches(**node)
            });
            let left = gone.flat_map(|(node, _)| {
                copy.contents
                    .owned(&DisconnectedClients::Node(*node), LEAVING_MAX)
            });
            let mut draft = Draft::new(&copy.contents, now).limited(self.local.room());
            for key in left {
                draft.remove(key, RemovalReason::Disconnect);
            }
            for key in surplus.into_iter().chain(ended) {
                draft.remove(key, RemovalReason::Expired);
            }
            let mut bytes = 0;
            let fits = self.waiting.iter().take_while(|work| {
                let before = bytes;
                bytes += work.wish.as_ref().map_or(0, LeaderRequest::size);
                before == 0 || bytes <= FRAME_BYTES
            });
            let fits = fits.count();
            let mut answers = Vec::with_capacity(fits);
            for work in self.waiting.drain(..fits) {
                // Whoever only asks whether this node leads takes any answer.
                let fate = work.wish.map(|wish| draft.decide(wish));
                answers.push((work.done, Ok(fate.unwrap_or(ChangeResult::Put))));
            }
            (draft.effects(), answers)
        };
        let asked = !answers.is_empty();
        self.owed.extend(answers);
        if !effects.is_empty() {
            self.send(effects).await?;
        } else if asked {
            // Nothing changes, but the answers count on this node being the leader.
            self.look_after_copies().await?;
        }
        if self.has_enough() {
            self.answer();
        }
        Ok(())
    }

    /// Applies effects on every holder, last on this node.
    async fn send(&mut self, effects: Vec<Effect>) -> Result<(), Lost> {
        let frame = Frame {
            by: self.by,
            after: self.position(),
            effects,
        };
        let order = ReplicaCommand::Take(frame);
        let others = self.others();
        let making = self.making.iter().filter(|(_, making)| making.begun);
        let making: Vec<NodeId> = making.map(|(node, _)| *node).collect();
        let to = others.iter().chain(&making);
        let answers = join_all(to.map(|node| self.order(*node, &order))).await;
        let mut failed = BTreeSet::new();
        for (node, answer) in others.iter().chain(&making).zip(answers) {
            if !matches!(answer?, Some(Response::At(_))) {
                failed.insert(*node);
            }
        }
        for node in making {
            if failed.remove(&node) {
                self.rest(node);
            }
        }
        self.without(&failed).await?;
        let ReplicaCommand::Take(frame) = order else {
            return Err(Lost);
        };
        let notices = notice::of(&frame);
        let taken = self.local.copy.write().take(self.by, frame);
        taken.map_err(|_| Lost)?;
        self.env.tell(notices);
        Ok(())
    }

    /// Sends the next piece of each new copy.
    async fn make_copies(&mut self) -> Result<(), Lost> {
        let at = self.position();
        let nodes: Vec<NodeId> = self.making.keys().copied().collect();
        let mut complete = Vec::new();
        for node in nodes {
            let Some(making) = self.making.get(&node) else {
                continue;
            };
            if !making.begun {
                let response = self.order(node, &ReplicaCommand::Begin(at)).await?;
                if !matches!(response, Some(Response::At(_))) {
                    self.rest(node);
                    continue;
                }
            }
            let sent = self.making.get(&node).and_then(|m| m.sent.clone());
            let (piece, last) = {
                let copy = self.local.copy.read();
                copy.contents.piece(sent.as_ref(), PIECE_BYTES)
            };
            let end = last.is_none();
            let order = ReplicaCommand::Fill {
                at,
                piece,
                last: end,
            };
            let response = self.order(node, &order).await?;
            match response {
                Some(Response::At(Some(their))) if end && their == at => complete.push(node),
                Some(Response::At(_)) if !end => {
                    let making = ReplicaTransfer {
                        begun: true,
                        sent: last,
                    };
                    self.making.insert(node, making);
                }
                _ => self.rest(node),
            }
        }
        if complete.is_empty() {
            return Ok(());
        }
        // Nothing changes before they count: they are as far as this node.
        let mut holders = self.holders.clone();
        for node in complete {
            self.making.remove(&node);
            holders.insert(node);
        }
        self.set_holders(holders).await
    }
}
