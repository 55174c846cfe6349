//! The task that receives other nodes' messages and hands them to this node's subscribers.
//!
//! Gossip delivers most frames. Gaps in the sequence numbers reveal lost frames, which are then fetched from their
//! origin.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::NodeId;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::frame::Frame;
use super::liveness::{Absence, Liveness};
use super::network::{Network, REQUEST_TIMEOUT};
use super::sequence::Sequence;
use super::wire::{Request, Response};
use orama_mesh::gossip::GossipFrame;

/// How often the task checks for missing frames when nothing arrives.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The wait before a missing frame is fetched, because frames may arrive out of order.
const GAP_FETCH_DELAY: Duration = Duration::from_millis(10);
/// Pause before a failed fetch is tried again.
const FETCH_RETRY_DELAY: Duration = Duration::from_millis(250);
/// How long one fetch may take.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
/// How long missing messages are awaited from an unreachable origin before they count as lost.
pub(super) const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a new subscription waits for the positions of all nodes.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a bucket is still followed after its last subscriber leaves, in case another subscribes.
const UNFOLLOW_DELAY: Duration = Duration::from_secs(30);
/// How long the positions of a removed node are kept. A worker that was cut off may join again.
pub(crate) const REMOVED_PUBLISHER_KEPT: Duration = Duration::from_secs(3600);

pub(super) enum Command {
    /// Follow a bucket, and signal once every node's position in it is known.
    Follow(u32, oneshot::Sender<()>),
    /// Another node reports the numbers of its latest messages.
    Ends {
        from: NodeId,
        epoch: u64,
        ends: Vec<(u32, u64)>,
        /// Whether the node is stopping.
        is_last: bool,
    },
}

/// A bucket that this node follows.
struct FollowedBucket {
    since: Instant,
    /// When its last subscriber left.
    idle_since: Option<Instant>,
    waiting: Vec<oneshot::Sender<()>>,
    requested: Instant,
}

/// The receive state for another node that publishes messages.
#[derive(Default)]
struct Publisher {
    epoch: u64,
    buckets: HashMap<u32, BucketStream>,
    /// Whether a request for its positions is in flight.
    request_in_flight: bool,
    /// Whether a different epoch was seen, so that the node may have restarted.
    may_have_restarted: bool,
    removed_at: Option<Instant>,
    liveness: Liveness,
}

struct BucketStream {
    sequence: Sequence,
    /// When the current gap was detected.
    gap_since: Option<Instant>,
}

/// The result of a call or a pause that the task waits for.
enum Outcome {
    Positions(NodeId, Result<Response, String>),
    CheckGap(NodeId, u32),
    Fetched(NodeId, u32, Range<u64>, Result<Response, String>),
}

pub(super) struct Follower {
    network: Arc<Network>,
    gossip: mpsc::Receiver<GossipFrame>,
    commands: mpsc::Receiver<Command>,
    buckets: HashMap<u32, FollowedBucket>,
    publishers: HashMap<NodeId, Publisher>,
    absence: Absence,
    calls: JoinSet<Outcome>,
}

impl Follower {
    pub(super) fn new(
        network: Arc<Network>,
        gossip: mpsc::Receiver<GossipFrame>,
        commands: mpsc::Receiver<Command>,
    ) -> Self {
        Self {
            network,
            gossip,
            commands,
            buckets: HashMap::new(),
            publishers: HashMap::new(),
            absence: Absence::default(),
            calls: JoinSet::new(),
        }
    }

    pub(super) async fn run(mut self) {
        let mut links = self.network.mesh.changes();
        let mut tick = interval(CHECK_INTERVAL);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                Some(gossip) = self.gossip.recv() => self.on_gossip(gossip),
                Some(command) = self.commands.recv() => self.on_command(command).await,
                Some(Ok(outcome)) = self.calls.join_next() => self.on_outcome(outcome),
                Ok(()) = links.changed() => self.sync_positions(),
                _ = tick.tick() => {
                    self.sync_positions();
                    self.leave_idle().await;
                }
            }
        }
    }

    async fn on_command(&mut self, command: Command) {
        match command {
            Command::Follow(bucket, done) => {
                if !self.buckets.contains_key(&bucket) {
                    let topic = self.network.topic(bucket);
                    self.network.mesh.join_gossip(topic).await;
                }
                let now = Instant::now();
                let followed = self.buckets.entry(bucket).or_insert(FollowedBucket {
                    since: now,
                    idle_since: None,
                    waiting: Vec::new(),
                    requested: now,
                });
                if followed.waiting.is_empty() {
                    followed.requested = now;
                }
                followed.waiting.push(done);
                self.sync_positions();
            }
            Command::Ends {
                from,
                epoch,
                ends,
                is_last,
            } => {
                let Some(publisher) = self.publishers.get_mut(&from) else {
                    return;
                };
                if is_last {
                    publisher.liveness.stopped(epoch);
                }
                if publisher.epoch != epoch {
                    publisher.may_have_restarted = true;
                    return self.sync_positions();
                }
                for (bucket, end) in ends {
                    if let Some(stream) = self.stream(from, bucket) {
                        stream.sequence.extend_to(end);
                        self.watch_for_gap(from, bucket, GAP_FETCH_DELAY);
                    }
                }
            }
        }
    }

    fn on_gossip(&mut self, gossip: GossipFrame) {
        let Some(frame) = Frame::decode(gossip.frame) else {
            return;
        };
        let origin = frame.origin;
        let bucket = frame.bucket;
        let topology = self.network.meta.topology();
        let is_member = |node: &NodeId| topology.knows(*node);
        let is_followed = origin != self.network.node && self.buckets.contains_key(&bucket);
        if !is_followed || !is_member(&origin) || !is_member(&gossip.from) {
            return;
        }
        let publisher = self.publishers.entry(origin).or_default();
        if publisher.epoch != frame.epoch || !publisher.buckets.contains_key(&bucket) {
            if self.network.mesh.linked(origin) {
                // Request the origin's position. Frames that are missed until then are fetched.
                publisher.may_have_restarted |= publisher.epoch != frame.epoch;
                return self.sync_positions();
            }
            // The origin is only reachable through gossip, so start at this frame.
            self.begin_epoch(origin, frame.epoch);
            if let Some(publisher) = self.publishers.get_mut(&origin) {
                publisher
                    .buckets
                    .insert(bucket, BucketStream::starting_at(frame.first));
            }
        }
        // An empty frame announces a frame that is too large for gossip.
        let delay = match frame.count {
            0 => Duration::ZERO,
            _ => GAP_FETCH_DELAY,
        };
        // Gossip also reaches a removed worker, whose subscribers may have lost their access. A fetch is authorized.
        let must_fetch =
            topology.workers.contains_key(&self.network.node) && self.network.meta.may_be_removed();
        if !must_fetch {
            self.accept(frame);
        } else if let Some(stream) = self.stream(origin, bucket) {
            stream.sequence.extend_to(frame.end());
        }
        self.watch_for_gap(origin, bucket, delay);
    }

    /// Delivers a frame, and any buffered frames that follow it.
    fn accept(&mut self, frame: Frame) {
        let origin = frame.origin;
        let bucket = frame.bucket;
        if let Some(stream) = self.stream(origin, bucket) {
            let ready = stream.sequence.accept(frame);
            self.deliver(bucket, &ready);
        }
    }

    fn deliver(&self, bucket: u32, frames: &[Frame]) {
        for message in frames.iter().flat_map(Frame::messages) {
            self.network.subscribers.deliver_remote(bucket, &message);
        }
    }

    /// If frames are missing, schedules a fetch after `delay`.
    fn watch_for_gap(&mut self, node: NodeId, bucket: u32, delay: Duration) {
        let Some(stream) = self.stream(node, bucket) else {
            return;
        };
        if stream.gap_since.is_none() && stream.sequence.missing().is_some() {
            stream.gap_since = Some(Instant::now());
            self.check_gap_later(node, bucket, delay);
        }
    }

    fn check_gap_later(&mut self, node: NodeId, bucket: u32, pause: Duration) {
        self.calls.spawn(async move {
            if !pause.is_zero() {
                sleep(pause).await;
            }
            Outcome::CheckGap(node, bucket)
        });
    }

    fn stream(&mut self, node: NodeId, bucket: u32) -> Option<&mut BucketStream> {
        self.publishers.get_mut(&node)?.buckets.get_mut(&bucket)
    }

    fn on_outcome(&mut self, outcome: Outcome) {
        match outcome {
            Outcome::Positions(node, response) => self.on_positions(node, response),
            Outcome::CheckGap(node, bucket) => self.fetch(node, bucket),
            Outcome::Fetched(node, bucket, requested, Ok(Response::Frames { epoch, frames })) => {
                let frames = frames
                    .into_iter()
                    .map(|frame| frame.into_vec().into())
                    .filter_map(Frame::decode)
                    .collect();
                self.on_fetched(node, bucket, requested, epoch, frames);
            }
            Outcome::Fetched(node, bucket, ..) => {
                self.check_gap_later(node, bucket, FETCH_RETRY_DELAY);
            }
        }
    }

    /// Fetches missing frames, or counts them as lost.
    fn fetch(&mut self, node: NodeId, bucket: u32) {
        let linked = self.network.mesh.linked(node);
        while let Some(stream) = self.stream(node, bucket) {
            let Some(missing) = stream.sequence.missing() else {
                stream.gap_since = None;
                return;
            };
            if linked {
                let network = Arc::clone(&self.network);
                self.calls.spawn(async move {
                    let request = Request::Frames {
                        bucket,
                        from: missing.start,
                        until: missing.end,
                    };
                    let response = network.call(node, request, FETCH_TIMEOUT).await;
                    Outcome::Fetched(node, bucket, missing, response)
                });
                return;
            }
            let gap_since = stream.gap_since;
            if gap_since.is_none_or(|since| since.elapsed() < UNREACHABLE_TIMEOUT) {
                return self.check_gap_later(node, bucket, FETCH_RETRY_DELAY);
            }
            self.skip_to(node, bucket, missing.end);
        }
    }

    fn on_fetched(
        &mut self,
        node: NodeId,
        bucket: u32,
        requested: Range<u64>,
        epoch: u64,
        frames: Vec<Frame>,
    ) {
        let publisher = self.publishers.get(&node);
        if publisher.is_none_or(|publisher| publisher.epoch != epoch) {
            // The origin has restarted, and its new positions will be requested.
            return self.check_gap_later(node, bucket, FETCH_RETRY_DELAY);
        }
        // The origin has evicted everything before the first returned frame.
        let first_available = frames.first().map_or(requested.end, |frame| frame.first);
        let missing = self.stream(node, bucket).and_then(|l| l.sequence.missing());
        if let Some(missing) = missing
            && missing.start < first_available
        {
            self.skip_to(node, bucket, first_available.min(missing.end));
        }
        for frame in frames {
            self.network.metrics.refilled.inc_by(u64::from(frame.count));
            self.accept(frame);
        }
        self.fetch(node, bucket);
    }

    /// Skips the missing messages before this number.
    fn skip_to(&mut self, node: NodeId, bucket: u32, next: u64) {
        let Some(stream) = self.stream(node, bucket) else {
            return;
        };
        let (lost, ready) = stream.sequence.skip_to(next);
        if lost > 0 {
            self.network.subscribers.lost(bucket, lost);
        }
        self.deliver(bucket, &ready);
    }

    fn on_positions(&mut self, node: NodeId, response: Result<Response, String>) {
        self.publishers.entry(node).or_default().request_in_flight = false;
        let Ok(Response::Positions { epoch, positions }) = response else {
            // The next tick repeats the request.
            return;
        };
        self.begin_epoch(node, epoch);
        let publisher = self.publishers.entry(node).or_default();
        publisher.may_have_restarted = false;
        publisher.liveness.responded();
        for position in positions {
            let streams = &mut publisher.buckets;
            let stream = streams
                .entry(position.bucket)
                .or_insert_with(|| BucketStream::starting_at(position.then));
            stream.sequence.extend_to(position.now);
        }
        let buckets: Vec<u32> = publisher.buckets.keys().copied().collect();
        for bucket in buckets {
            self.watch_for_gap(node, bucket, Duration::ZERO);
        }
        self.sync_positions();
    }

    /// Records a node's current epoch. Messages that are still missing from an earlier epoch count as lost.
    fn begin_epoch(&mut self, node: NodeId, epoch: u64) {
        let publisher = self.publishers.entry(node).or_default();
        if publisher.epoch == epoch {
            return;
        }
        if publisher.liveness.ended(publisher.epoch) {
            self.network
                .subscribers
                .may_have_lost(publisher.buckets.keys());
        }
        publisher.epoch = epoch;
        for (bucket, stream) in std::mem::take(&mut publisher.buckets) {
            if let Some(missing) = stream.sequence.missing() {
                let lost = missing.end - missing.start;
                self.network.subscribers.lost(bucket, lost);
            }
        }
    }

    /// Requests unknown positions from the nodes, and acknowledges the subscriptions that no longer need to wait.
    fn sync_positions(&mut self) {
        if let Some(end) = self.absence.ended(&self.network.meta) {
            let affected = self.buckets.iter().filter(|(_, it)| it.since < end);
            let buckets = affected.map(|(bucket, _)| bucket);
            self.network.subscribers.may_have_lost(buckets);
        }
        let members = self.network.members();
        let topology = self.network.meta.topology();
        self.publishers.retain(|node, publisher| {
            let since = publisher.removed_at.unwrap_or_else(Instant::now);
            publisher.removed_at = (!topology.knows(*node)).then_some(since);
            topology.knows(*node) || since.elapsed() < REMOVED_PUBLISHER_KEPT
        });
        for (node, publisher) in &mut self.publishers {
            if members.contains(node) {
                publisher.may_have_restarted |= publisher.liveness.linked();
            } else if publisher.liveness.unlinked(
                publisher.epoch,
                Instant::now(),
                topology.knows(*node),
            ) {
                self.network
                    .subscribers
                    .may_have_lost(publisher.buckets.keys());
            }
        }
        for node in &members {
            let publisher = self.publishers.entry(*node).or_default();
            let has_position =
                |bucket| !publisher.may_have_restarted && publisher.buckets.contains_key(bucket);
            let wanted: Vec<(u32, u64)> = self
                .buckets
                .iter()
                .filter(|(bucket, _)| !has_position(bucket))
                .map(|(bucket, followed)| (*bucket, followed.since.elapsed().as_millis() as u64))
                .collect();
            if publisher.request_in_flight || wanted.is_empty() {
                continue;
            }
            publisher.request_in_flight = true;
            let network = Arc::clone(&self.network);
            let node = *node;
            self.calls.spawn(async move {
                let response = network.call(node, Request::Positions(wanted), REQUEST_TIMEOUT);
                Outcome::Positions(node, response.await)
            });
        }
        for (bucket, followed) in &mut self.buckets {
            if followed.waiting.is_empty() {
                continue;
            }
            let has_position = |node: &NodeId| {
                let publisher = self.publishers.get(node);
                publisher.is_some_and(|publisher| publisher.buckets.contains_key(bucket))
            };
            if members.iter().all(has_position) || followed.requested.elapsed() >= FOLLOW_TIMEOUT {
                self.network.subscribers.set_followed(*bucket);
                for waiting in followed.waiting.drain(..) {
                    // The subscriber may have been cancelled.
                    let _ = waiting.send(());
                }
            }
        }
    }

    /// Stops following buckets that had no subscribers for a while.
    async fn leave_idle(&mut self) {
        let mut idle_buckets = Vec::new();
        for (bucket, followed) in &mut self.buckets {
            if !followed.waiting.is_empty() || !self.network.subscribers.unfollow_if_empty(*bucket)
            {
                followed.idle_since = None;
                continue;
            }
            let idle_since = followed.idle_since.get_or_insert_with(Instant::now);
            if idle_since.elapsed() >= UNFOLLOW_DELAY {
                idle_buckets.push(*bucket);
            }
        }
        for bucket in idle_buckets {
            self.buckets.remove(&bucket);
            for publisher in self.publishers.values_mut() {
                publisher.buckets.remove(&bucket);
            }
            let topic = self.network.topic(bucket);
            self.network.mesh.leave_gossip(topic).await;
        }
    }
}

impl BucketStream {
    fn starting_at(next: u64) -> Self {
        Self {
            sequence: Sequence::starting_at(next),
            gap_since: None,
        }
    }
}
