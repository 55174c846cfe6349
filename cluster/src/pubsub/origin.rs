//! The messages that this node publishes to others. They are numbered by bucket and put into
//! frames, and the newest frames are kept for nodes that miss one.
//!
//! Messages published while a frame is being sent form the next frame, so frames grow with the load.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_proto::{Namespace, NodeId, Timestamp};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::frame::{FrameBuilder, bucket_of};
use super::metrics::Metrics;
use super::{BUCKETS, Message};
use orama_mesh::gossip::GOSSIP_FRAME_MAX;

/// The size of the ring, which keeps frames for retransmission.
const RING_BYTES: usize = 32 << 20;
/// Publishers wait while this many frames are queued for gossip.
const UNSENT_FRAMES: usize = 64;
/// How long a publisher waits for queue space. After that, the oldest queued frame is dropped, and receivers must fetch
/// it. The timeout is needed because the queue is not drained while this node is not a member.
const CAPACITY_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Origin {
    /// This node and its epoch. Sequence numbers restart with each epoch.
    source: (NodeId, u64),
    started_at: Instant,
    state: Mutex<State>,
    /// Notified when there are frames to gossip.
    work: Notify,
    /// Notified when the gossip queue has capacity again.
    capacity: Notify,
    metrics: Metrics,
}

#[derive(Default)]
struct State {
    buckets: Vec<Bucket>,
    /// The bucket of each frame in the ring, oldest first.
    retained: VecDeque<u32>,
    ring_bytes: usize,
    /// The buckets whose open frame has messages.
    open_buckets: Vec<u32>,
    /// Frames to be gossiped, with their bucket.
    unsent: VecDeque<(u32, Bytes)>,
    /// The number of frames made so far.
    frames: u64,
}

#[derive(Default)]
struct Bucket {
    builder: FrameBuilder,
    /// The number of the open frame's first message.
    next: u64,
    retained: VecDeque<RetainedFrame>,
    /// The first number and creation time of the last frame evicted from the ring.
    last_evicted: Option<(u64, Instant)>,
}

struct RetainedFrame {
    first: u64,
    at: Instant,
    frame: Bytes,
}

/// The position of a bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(super) struct Position {
    pub(super) bucket: u32,
    /// The number of the next message at the requested time.
    pub(super) then: u64,
    /// The number of the next message now.
    pub(super) now: u64,
}

impl Origin {
    pub(super) fn new(node: NodeId, epoch: u64, metrics: Metrics) -> Self {
        Self {
            source: (node, epoch),
            started_at: Instant::now(),
            state: Mutex::new(State {
                buckets: (0..BUCKETS).map(|_| Bucket::default()).collect(),
                ..State::default()
            }),
            work: Notify::new(),
            capacity: Notify::new(),
            metrics,
        }
    }

    pub(super) fn epoch(&self) -> u64 {
        self.source.1
    }

    /// Numbers messages and queues them for gossip.
    pub(super) fn publish(&self, namespace: &Namespace, messages: &[Message], at: Timestamp) {
        for message in messages {
            self.state.lock().push(self.source, namespace, message, at);
        }
        self.work.notify_one();
    }

    /// Call this before [`Self::publish`]. The queue then exceeds its limit by one batch at most.
    pub(super) async fn wait_for_capacity(&self) {
        loop {
            // Register before the check, so that no wakeup is missed.
            let freed = self.capacity.notified();
            if self.state.lock().unsent.len() < UNSENT_FRAMES {
                return;
            }
            self.work.notify_one();
            if timeout(CAPACITY_TIMEOUT, freed).await.is_err() {
                let unsent = &mut self.state.lock().unsent;
                let excess = (unsent.len() + 1).saturating_sub(UNSENT_FRAMES);
                unsent.drain(..excess);
            }
        }
    }

    /// Waits for frames to gossip, with their bucket.
    pub(super) async fn unsent(&self) -> Vec<(u32, Bytes)> {
        loop {
            let frames: Vec<_> = {
                let mut state = self.state.lock();
                for bucket in std::mem::take(&mut state.open_buckets) {
                    state.close(self.source, bucket);
                }
                self.metrics.set_ring_bytes(state.ring_bytes);
                state.unsent.drain(..).collect()
            };
            self.capacity.notify_waiters();
            if !frames.is_empty() {
                return frames;
            }
            self.work.notified().await;
        }
    }

    /// The number of frames so far, which shows whether there are new positions to report.
    pub(super) fn frames(&self) -> u64 {
        self.state.lock().frames
    }

    /// The positions of the buckets in which messages were published.
    pub(super) fn ends(&self) -> Vec<(u32, u64)> {
        let state = self.state.lock();
        let buckets = (0..).zip(&state.buckets);
        buckets
            .filter(|(_, bucket)| bucket.next > 0)
            .map(|(number, bucket)| (number, bucket.next))
            .collect()
    }

    /// The position of a bucket now and some time ago, as far as it is known.
    pub(super) fn position(&self, bucket: u32, ago: Duration) -> Option<Position> {
        let state = self.state.lock();
        let bucket_state = state.buckets.get(bucket as usize)?;
        let now = bucket_state.next;
        let then = match Instant::now().checked_sub(ago) {
            Some(then) if then > self.started_at => match bucket_state.last_evicted {
                // Report the evicted frame's position, so that the receiver requests it and detects the loss.
                Some((first, at)) if at >= then => first,
                _ => {
                    let mut frames = bucket_state.retained.iter();
                    let later = frames.find(|retained| retained.at >= then);
                    later.map_or(now, |retained| retained.first)
                }
            },
            _ => 0,
        };
        Some(Position { bucket, then, now })
    }

    /// The ring's frames in a range of numbers: as many as fit in `bytes`, but at least one. Evicted frames are
    /// skipped.
    pub(super) fn retained_frames(
        &self,
        bucket: u32,
        from: u64,
        until: u64,
        bytes: usize,
    ) -> Vec<Bytes> {
        let state = self.state.lock();
        let Some(bucket) = state.buckets.get(bucket as usize) else {
            return Vec::new();
        };
        let begin = bucket
            .retained
            .partition_point(|retained| retained.first < from);
        let mut size = 0;
        let wanted = bucket.retained.iter().skip(begin);
        wanted
            .take_while(|retained| {
                let fits = size == 0 || size + retained.frame.len() <= bytes;
                size += retained.frame.len();
                fits && retained.first < until
            })
            .map(|retained| retained.frame.clone())
            .collect()
    }
}

impl State {
    fn push(
        &mut self,
        source: (NodeId, u64),
        namespace: &Namespace,
        message: &Message,
        at: Timestamp,
    ) {
        let number = bucket_of(namespace.as_str(), &message.topic);
        let builder = &self.buckets[number as usize].builder;
        if !builder.is_empty() && builder.len_with(namespace, message) > GOSSIP_FRAME_MAX {
            self.close(source, number);
        }
        let builder = &mut self.buckets[number as usize].builder;
        if builder.is_empty() && !self.open_buckets.contains(&number) {
            self.open_buckets.push(number);
        }
        builder.push(namespace, message, at);
    }

    /// Closes a bucket's open frame.
    fn close(&mut self, source: (NodeId, u64), number: u32) {
        let bucket = &mut self.buckets[number as usize];
        if bucket.builder.is_empty() {
            return;
        }
        let first = bucket.next;
        let (frame, count) = bucket.builder.close(source, number, first);
        bucket.next += u64::from(count);
        self.frames += 1;
        if frame.len() <= GOSSIP_FRAME_MAX {
            self.unsent.push_back((number, frame.clone()));
        } else {
            // The frame is too large for gossip, so it is only announced, and receivers fetch it.
            let (notice, _) = FrameBuilder::default().close(source, number, bucket.next);
            self.unsent.push_back((number, notice));
        }
        self.ring_bytes += frame.len();
        self.retained.push_back(number);
        bucket.retained.push_back(RetainedFrame {
            first,
            at: Instant::now(),
            frame,
        });
        while self.ring_bytes > RING_BYTES
            && let Some(oldest) = self.retained.pop_front()
        {
            let bucket = &mut self.buckets[oldest as usize];
            if let Some(oldest) = bucket.retained.pop_front() {
                self.ring_bytes -= oldest.frame.len();
                bucket.last_evicted = Some((oldest.first, oldest.at));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use orama_proto::Topic;

    use super::super::frame::Frame;
    use super::*;

    #[tokio::test]
    async fn publishing_without_gossip_keeps_the_queue_bounded() {
        let origin = origin();
        let namespace = Namespace::parse("ns").unwrap();
        let long: Vec<Message> = (0..UNSENT_FRAMES + 2).map(|_| message(50_000)).collect();
        origin.publish(&namespace, &long, Timestamp(1));
        origin.wait_for_capacity().await;
        assert!(origin.state.lock().unsent.len() <= UNSENT_FRAMES);
    }

    fn origin() -> Origin {
        let metrics = Metrics::register(&prometheus::Registry::new()).unwrap();
        Origin::new(NodeId(1), 2, metrics)
    }

    fn message(size: usize) -> Message {
        Message::new(Topic::parse("t").unwrap(), vec![1; size])
    }

    async fn publish(origin: &Origin, sizes: &[usize]) -> Vec<Frame> {
        let messages: Vec<Message> = sizes.iter().copied().map(message).collect();
        let namespace = Namespace::parse("ns").unwrap();
        origin.publish(&namespace, &messages, Timestamp(1));
        let frames = origin.unsent().await;
        frames
            .into_iter()
            .map(|(_, frame)| {
                assert!(frame.len() <= GOSSIP_FRAME_MAX);
                Frame::decode(frame).unwrap()
            })
            .collect()
    }

    #[tokio::test]
    async fn small_messages_share_frames_and_large_messages_are_announced() {
        let origin = origin();
        let frames = publish(&origin, &[10, 20_000, 20_000, 30_000]).await;
        let shape = |frames: &[Frame]| {
            frames
                .iter()
                .map(|f| (f.first, f.count))
                .collect::<Vec<_>>()
        };
        assert_eq!(shape(&frames), [(0, 3), (3, 1)]);
        let bucket = frames[0].bucket;
        let frames = publish(&origin, &[1, 900 << 10, 1]).await;
        assert_eq!(shape(&frames), [(4, 1), (6, 0), (6, 1)]);
        let retained = |from, until, bytes| {
            let retained = origin.retained_frames(bucket, from, until, bytes);
            shape(
                &retained
                    .into_iter()
                    .map(|f| Frame::decode(f).unwrap())
                    .collect::<Vec<_>>(),
            )
        };
        assert_eq!(retained(5, 6, 10), [(5, 1)]);
        assert_eq!(retained(3, 9, 2 << 20), [(3, 1), (4, 1), (5, 1), (6, 1)]);
        assert_eq!(retained(3, 9, 1), [(3, 1)]);
        assert_eq!(origin.ends(), [(bucket, 7)]);
    }

    #[tokio::test]
    async fn past_positions_are_reported_and_old_frames_are_evicted() {
        let origin = origin();
        let bucket = publish(&origin, &[1]).await[0].bucket;
        let position = |ago| origin.position(bucket, ago).unwrap();
        let at = |then, now| Position { bucket, then, now };
        assert_eq!(position(Duration::ZERO), at(1, 1));
        // This is before the node started.
        assert_eq!(position(Duration::from_secs(1 << 40)), at(0, 1));
        let mut published = 1;
        while !origin.retained_frames(bucket, 0, 1, 1).is_empty() {
            publish(&origin, &[900 << 10]).await;
            published += 1;
        }
        assert!(origin.state.lock().ring_bytes <= RING_BYTES);
        assert!(published > 30);
        assert_eq!(position(Duration::ZERO), at(published, published));
        // The earliest frames were evicted, so the position is that of the last evicted frame.
        let start = origin.started_at.elapsed() - Duration::from_nanos(1);
        assert_eq!(position(start), at(1, published));
    }
}
