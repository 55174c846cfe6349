//! The task that receives other nodes' messages and hands them to this node's subscribers.
//!
//! Gossip brings most frames. Gaps in their numbers show which ones were lost; these are fetched
//! from the node that published them.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::NodeId;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::frame::Frame;
use super::network::{Network, REQUEST_TIMEOUT};
use super::sequence::Sequence;
use super::wire::{Request, Response};
use orama_mesh::gossip::Heard;

/// How often the task checks for missing frames when nothing arrives.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// How long a missing frame may be late, because frames overtake each other. Then it is fetched.
const GAP_FETCH_DELAY: Duration = Duration::from_millis(10);
/// Pause before a failed fetch is tried again.
const FETCH_RETRY_DELAY: Duration = Duration::from_millis(250);
/// How long one fetch may take.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
/// How long missing messages are asked for while their publisher cannot be reached. Then they are
/// lost.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a new subscription waits for the positions of all nodes.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a bucket without subscribers is still followed, in case it gets one again.
const UNFOLLOW_DELAY: Duration = Duration::from_secs(30);
/// How long the positions of a removed node are kept. A worker that was cut off may join again.
pub(crate) const REMOVED_PUBLISHER_KEPT: Duration = Duration::from_secs(3600);

pub(super) enum Command {
    /// Follow a bucket, and answer once every node's position in it is known.
    Follow(u32, oneshot::Sender<()>),
    /// Another node reports the numbers of its latest messages.
    Ends {
        from: NodeId,
        epoch: u64,
        ends: Vec<(u32, u64)>,
    },
}

/// A bucket that this node follows.
struct Followed {
    since: Instant,
    /// When its last subscriber left.
    idle: Option<Instant>,
    waiting: Vec<oneshot::Sender<()>>,
    asked: Instant,
}

/// What is known of another node that publishes messages.
#[derive(Default)]
struct Publisher {
    epoch: u64,
    buckets: HashMap<u32, Line>,
    /// Whether it is being asked for its positions.
    asking: bool,
    /// Whether a frame of another run came, so that the node may have restarted.
    doubted: bool,
    removed_at: Option<Instant>,
}

struct Line {
    sequence: Sequence,
    /// Since when something is missing that is being waited for or fetched.
    gap: Option<Instant>,
}

/// The result of a call or a pause that the task waits for.
enum Outcome {
    Positions(NodeId, Result<Response, String>),
    Look(NodeId, u32),
    Fetched(NodeId, u32, Range<u64>, Result<Response, String>),
}

pub(super) struct Follower {
    network: Arc<Network>,
    heard: mpsc::Receiver<Heard>,
    commands: mpsc::Receiver<Command>,
    buckets: HashMap<u32, Followed>,
    publishers: HashMap<NodeId, Publisher>,
    calls: JoinSet<Outcome>,
}

impl Follower {
    pub(super) fn new(
        network: Arc<Network>,
        heard: mpsc::Receiver<Heard>,
        commands: mpsc::Receiver<Command>,
    ) -> Self {
        Self {
            network,
            heard,
            commands,
            buckets: HashMap::new(),
            publishers: HashMap::new(),
            calls: JoinSet::new(),
        }
    }

    pub(super) async fn run(mut self) {
        let mut links = self.network.mesh.changes();
        let mut tick = interval(CHECK_INTERVAL);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                Some(heard) = self.heard.recv() => self.on_gossip(heard),
                Some(command) = self.commands.recv() => self.on_command(command).await,
                Some(Ok(outcome)) = self.calls.join_next() => self.on_outcome(outcome),
                Ok(()) = links.changed() => self.look_around(),
                _ = tick.tick() => {
                    self.look_around();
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
                let followed = self.buckets.entry(bucket).or_insert_with(|| Followed {
                    since: now,
                    idle: None,
                    waiting: Vec::new(),
                    asked: now,
                });
                if followed.waiting.is_empty() {
                    followed.asked = now;
                }
                followed.waiting.push(done);
                self.look_around();
            }
            Command::Ends { from, epoch, ends } => {
                let Some(publisher) = self.publishers.get_mut(&from) else {
                    return;
                };
                if publisher.epoch != epoch {
                    publisher.doubted = true;
                    return self.look_around();
                }
                for (bucket, end) in ends {
                    if let Some(line) = self.line(from, bucket) {
                        line.sequence.told(end);
                        self.watch(from, bucket, GAP_FETCH_DELAY);
                    }
                }
            }
        }
    }

    fn on_gossip(&mut self, heard: Heard) {
        let Some(frame) = Frame::decode(heard.frame) else {
            return;
        };
        let (origin, bucket) = (frame.origin, frame.bucket);
        let topology = self.network.meta.topology();
        let member = |node: &NodeId| topology.knows(*node);
        let wanted = origin != self.network.node && self.buckets.contains_key(&bucket);
        if !wanted || !member(&origin) || !member(&heard.from) {
            return;
        }
        let publisher = self.publishers.entry(origin).or_default();
        if publisher.epoch != frame.epoch || !publisher.buckets.contains_key(&bucket) {
            if self.network.mesh.linked(origin) {
                // It is asked where it is, and what is missed until then is fetched.
                publisher.doubted |= publisher.epoch != frame.epoch;
                return self.look_around();
            }
            // It is heard through others only: from here on.
            self.begin_epoch(origin, frame.epoch);
            if let Some(publisher) = self.publishers.get_mut(&origin) {
                publisher.buckets.insert(bucket, Line::from(frame.first));
            }
        }
        // Without messages it is a notice of what gossip does not carry.
        let patience = match frame.count {
            0 => Duration::ZERO,
            _ => GAP_FETCH_DELAY,
        };
        self.take(frame);
        self.watch(origin, bucket, patience);
    }

    /// Hands a frame to the subscribers, with the later ones that waited for it.
    fn take(&mut self, frame: Frame) {
        let (origin, bucket) = (frame.origin, frame.bucket);
        let publisher = self.publishers.get_mut(&origin);
        let line = publisher.and_then(|publisher| publisher.buckets.get_mut(&bucket));
        if let Some(line) = line {
            let due = line.sequence.take(frame);
            self.hand_on(bucket, &due);
        }
    }

    fn hand_on(&self, bucket: u32, frames: &[Frame]) {
        for message in frames.iter().flat_map(Frame::messages) {
            self.network.subscribers.heard(bucket, &message);
        }
    }

    /// Checks for missing frames after a moment, if there are any.
    fn watch(&mut self, node: NodeId, bucket: u32, patience: Duration) {
        let Some(line) = self.line(node, bucket) else {
            return;
        };
        if line.gap.is_none() && line.sequence.missing().is_some() {
            line.gap = Some(Instant::now());
            self.look_later(node, bucket, patience);
        }
    }

    fn look_later(&mut self, node: NodeId, bucket: u32, pause: Duration) {
        self.calls.spawn(async move {
            if !pause.is_zero() {
                sleep(pause).await;
            }
            Outcome::Look(node, bucket)
        });
    }

    fn line(&mut self, node: NodeId, bucket: u32) -> Option<&mut Line> {
        self.publishers.get_mut(&node)?.buckets.get_mut(&bucket)
    }

    fn on_outcome(&mut self, outcome: Outcome) {
        match outcome {
            Outcome::Positions(node, answer) => self.on_positions(node, answer),
            Outcome::Look(node, bucket) => self.fetch(node, bucket),
            Outcome::Fetched(node, bucket, asked, Ok(Response::Frames { epoch, frames })) => {
                let frames = frames.into_iter().map(|frame| frame.into_vec().into());
                let frames = frames.filter_map(Frame::decode).collect();
                self.on_fetched(node, bucket, asked, epoch, frames);
            }
            Outcome::Fetched(node, bucket, ..) => self.look_later(node, bucket, FETCH_RETRY_DELAY),
        }
    }

    /// Fetches missing frames, or gives them up.
    fn fetch(&mut self, node: NodeId, bucket: u32) {
        let linked = self.network.mesh.linked(node);
        while let Some(line) = self.line(node, bucket) {
            let Some(missing) = line.sequence.missing() else {
                line.gap = None;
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
                    let answer = network.ask(node, request, FETCH_TIMEOUT).await;
                    Outcome::Fetched(node, bucket, missing, answer)
                });
                return;
            }
            if line
                .gap
                .is_none_or(|since| since.elapsed() < UNREACHABLE_TIMEOUT)
            {
                return self.look_later(node, bucket, FETCH_RETRY_DELAY);
            }
            self.skip_to(node, bucket, missing.end);
        }
    }

    fn on_fetched(
        &mut self,
        node: NodeId,
        bucket: u32,
        asked: Range<u64>,
        epoch: u64,
        frames: Vec<Frame>,
    ) {
        let publisher = self.publishers.get(&node);
        if publisher.is_none_or(|publisher| publisher.epoch != epoch) {
            // It has started anew: it is asked where it is.
            return self.look_later(node, bucket, FETCH_RETRY_DELAY);
        }
        // What is before the first is not kept any more.
        let kept = frames.first().map_or(asked.end, |frame| frame.first);
        let missing = self.line(node, bucket).and_then(|l| l.sequence.missing());
        if let Some(missing) = missing
            && missing.start < kept
        {
            self.skip_to(node, bucket, kept.min(missing.end));
        }
        for frame in frames {
            self.network.metrics.refilled.inc_by(u64::from(frame.count));
            self.take(frame);
        }
        self.fetch(node, bucket);
    }

    /// Goes on without what is missing before this number.
    fn skip_to(&mut self, node: NodeId, bucket: u32, next: u64) {
        let Some(line) = self.line(node, bucket) else {
            return;
        };
        let (lost, due) = line.sequence.skip_to(next);
        if lost > 0 {
            self.network.subscribers.lost(bucket, lost);
        }
        self.hand_on(bucket, &due);
    }

    fn on_positions(&mut self, node: NodeId, answer: Result<Response, String>) {
        self.publishers.entry(node).or_default().asking = false;
        let Ok(Response::Positions { epoch, positions }) = answer else {
            // Asked again with the next tick.
            return;
        };
        self.begin_epoch(node, epoch);
        let publisher = self.publishers.entry(node).or_default();
        publisher.doubted = false;
        for position in positions {
            let lines = &mut publisher.buckets;
            let line = lines
                .entry(position.bucket)
                .or_insert_with(|| Line::from(position.then));
            line.sequence.told(position.now);
        }
        let buckets: Vec<u32> = publisher.buckets.keys().copied().collect();
        for bucket in buckets {
            self.watch(node, bucket, Duration::ZERO);
        }
        self.look_around();
    }

    /// Notes which start of a node its messages come from. Those of an earlier one that are
    /// missing still are lost.
    fn begin_epoch(&mut self, node: NodeId, epoch: u64) {
        let publisher = self.publishers.entry(node).or_default();
        if publisher.epoch == epoch {
            return;
        }
        publisher.epoch = epoch;
        for (bucket, line) in std::mem::take(&mut publisher.buckets) {
            if let Some(missing) = line.sequence.missing() {
                let lost = missing.end - missing.start;
                self.network.subscribers.lost(bucket, lost);
            }
        }
    }

    /// Asks nodes for unknown positions in buckets, and answers the subscriptions that waited for
    /// them.
    fn look_around(&mut self) {
        let members = self.network.members();
        let topology = self.network.meta.topology();
        self.publishers.retain(|node, publisher| {
            let since = publisher.removed_at.unwrap_or_else(Instant::now);
            publisher.removed_at = (!topology.knows(*node)).then_some(since);
            topology.knows(*node) || since.elapsed() < REMOVED_PUBLISHER_KEPT
        });
        for node in &members {
            let publisher = self.publishers.entry(*node).or_default();
            let known = |bucket| !publisher.doubted && publisher.buckets.contains_key(bucket);
            let unknown = self.buckets.iter().filter(|(bucket, _)| !known(bucket));
            let wanted: Vec<(u32, u64)> = unknown
                .map(|(bucket, followed)| (*bucket, followed.since.elapsed().as_millis() as u64))
                .collect();
            if publisher.asking || wanted.is_empty() {
                continue;
            }
            publisher.asking = true;
            let (network, node) = (Arc::clone(&self.network), *node);
            self.calls.spawn(async move {
                let answer = network
                    .ask(node, Request::Positions(wanted), REQUEST_TIMEOUT)
                    .await;
                Outcome::Positions(node, answer)
            });
        }
        for (bucket, followed) in &mut self.buckets {
            if followed.waiting.is_empty() {
                continue;
            }
            let known = |node: &NodeId| {
                let publisher = self.publishers.get(node);
                publisher.is_some_and(|publisher| publisher.buckets.contains_key(bucket))
            };
            if members.iter().all(known) || followed.asked.elapsed() >= FOLLOW_TIMEOUT {
                self.network.subscribers.set_followed(*bucket);
                for waiting in followed.waiting.drain(..) {
                    // Who is gone does not wait.
                    let _ = waiting.send(());
                }
            }
        }
    }

    /// Stops following buckets that had no subscribers for a while.
    async fn leave_idle(&mut self) {
        let mut left = Vec::new();
        for (bucket, followed) in &mut self.buckets {
            if !followed.waiting.is_empty() || !self.network.subscribers.abandon(*bucket) {
                followed.idle = None;
            } else if followed.idle.get_or_insert_with(Instant::now).elapsed() >= UNFOLLOW_DELAY {
                left.push(*bucket);
            }
        }
        for bucket in left {
            self.buckets.remove(&bucket);
            for publisher in self.publishers.values_mut() {
                publisher.buckets.remove(&bucket);
            }
            let topic = self.network.topic(bucket);
            self.network.mesh.leave_gossip(topic).await;
        }
    }
}

impl Line {
    fn from(next: u64) -> Self {
        Self {
            sequence: Sequence::from(next),
            gap: None,
        }
    }
}
