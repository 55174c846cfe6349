//! Pub/sub between nodes: background tasks and RPCs.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use orama_proto::{Namespace, NodeId, Timestamp, Topic};
use parking_lot::Mutex;
use serde_bytes::ByteBuf;
use tokio::sync::{mpsc, oneshot};

use super::Message;
use super::follow::{Command, Follower};
use super::metrics::Metrics;
use super::origin::Origin;
use super::subscribers::Subscribers;
use super::wire::{self, Request, Response};
use crate::meta::MetaStore;
use orama_mesh::{Callers, Declined, Mesh};

/// How many topics one response may list.
pub(super) const TOPICS_MAX: usize = 10_000;
/// How often this node reports its latest sequence numbers to other nodes, if they have changed.
const REPORT_INTERVAL: Duration = Duration::from_millis(250);
/// The delay when the connections accept no more frames. Publishers wait meanwhile, so that frames are not lost and
/// fetched one by one.
const BUSY_RETRY_DELAY: Duration = Duration::from_millis(10);
/// How long another node may take to respond.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The size limit of the frames in one response.
const RESPONSE_BYTES: usize = 4 << 20;
/// The capacity of the follower's command queue.
const COMMANDS: usize = 1_024;

pub(super) struct Network {
    pub(super) node: NodeId,
    pub(super) mesh: Mesh,
    pub(super) meta: MetaStore,
    pub(super) subscribers: Arc<Subscribers>,
    pub(super) metrics: Metrics,
    pub(super) origin: Origin,
    follower: mpsc::Sender<Command>,
    commands: Mutex<Option<mpsc::Receiver<Command>>>,
}

impl Network {
    pub(super) fn new(
        node: NodeId,
        mesh: Mesh,
        meta: MetaStore,
        subscribers: Arc<Subscribers>,
        metrics: Metrics,
    ) -> Arc<Self> {
        let (follower, commands) = mpsc::channel(COMMANDS);
        // The epoch only has to differ from the previous run's, so any clock will do.
        let epoch = Timestamp::now().0;
        Arc::new(Self {
            node,
            mesh,
            meta,
            subscribers,
            origin: Origin::new(node, epoch, metrics.clone()),
            metrics,
            follower,
            commands: Mutex::new(Some(commands)),
        })
    }

    /// Runs as long as the node is a member.
    pub(super) async fn run(self: &Arc<Self>) {
        let commands = self.commands.lock().take();
        let (Some(gossip), Some(commands)) = (self.mesh.listen_to_gossip(), commands) else {
            return;
        };
        let callers = Callers::Members(|network: &Self| network.meta.topology());
        wire::RPC.serve(&self.mesh, self, callers, |network, call| async move {
            network.handle(call.from, call.body).map_err(Declined)
        });
        let follower = Follower::new(Arc::clone(self), gossip, commands);
        tokio::join!(self.gossip(), self.report_positions(), follower.run());
    }

    pub(super) fn publish(&self, namespace: &Namespace, messages: &[Message], at: Timestamp) {
        self.origin.publish(namespace, messages, at);
    }

    /// Follows a bucket. Returns once the position of every reachable node in it is known.
    pub(super) async fn follow(&self, bucket: u32) {
        let (done, followed) = oneshot::channel();
        let sent = self.follower.send(Command::Follow(bucket, done)).await;
        if sent.is_ok() {
            // This only fails while the node is stopping.
            let _ = followed.await;
        }
    }

    /// The topics with subscribers on the other nodes that can be reached.
    pub(super) async fn topics(&self, namespace: &Namespace) -> Vec<Topic> {
        let members = self.members();
        let responses = members.into_iter().map(|node| {
            let request = Request::Topics(namespace.clone());
            self.call(node, request, REQUEST_TIMEOUT)
        });
        let responses = join_all(responses).await.into_iter();
        let topics = responses.filter_map(|response| match response {
            Ok(Response::Topics(topics)) => Some(topics),
            _ => None,
        });
        topics.flatten().collect()
    }

    /// The gossip topic of a bucket.
    pub(super) fn topic(&self, bucket: u32) -> String {
        let cluster = self
            .meta
            .topology()
            .cluster
            .map(|id| id.to_string())
            .unwrap_or_default();
        format!("{cluster}/messages/{bucket}")
    }

    /// The other linked members and workers.
    pub(super) fn members(&self) -> Vec<NodeId> {
        let topology = self.meta.topology();
        let members = topology
            .all_nodes()
            .filter(|member| member.id != self.node && self.mesh.linked(member.id));
        members.map(|member| member.id).collect()
    }

    pub(super) async fn call(
        &self,
        node: NodeId,
        request: Request,
        within: Duration,
    ) -> Result<Response, String> {
        let call = wire::RPC.call(&self.mesh, node, &request, Instant::now() + within);
        call.await.map_err(|error| error.to_string())
    }

    /// Hands frames to gossip.
    async fn gossip(&self) {
        loop {
            for (bucket, frame) in self.origin.unsent().await {
                let topic = self.topic(bucket);
                if !self.mesh.publish_gossip(topic, frame.to_vec()).await {
                    tokio::time::sleep(BUSY_RETRY_DELAY).await;
                }
            }
        }
    }

    /// Reports the latest sequence numbers to the other nodes, so that they detect the loss of the final frame.
    async fn report_positions(&self) {
        let mut reported: HashMap<NodeId, u64> = HashMap::new();
        loop {
            tokio::time::sleep(REPORT_INTERVAL).await;
            let frames = self.origin.frames();
            let mut members = self.members();
            reported.retain(|node, _| members.contains(node));
            members.retain(|node| reported.get(node).copied().unwrap_or_default() != frames);
            if members.is_empty() {
                continue;
            }
            let ends = self.origin.ends();
            let epoch = self.origin.epoch();
            let calls = members.iter().map(|node| {
                let ends = ends.clone();
                self.call(*node, Request::Ends { epoch, ends }, REQUEST_TIMEOUT)
            });
            for (node, response) in members.iter().zip(join_all(calls).await) {
                if response.is_ok() {
                    reported.insert(*node, frames);
                }
            }
        }
    }

    pub(super) async fn announce_stop(&self) {
        let calls = self.members().into_iter().map(|node| {
            let request = Request::Stopping {
                epoch: self.origin.epoch(),
                ends: self.origin.ends(),
            };
            self.call(node, request, REQUEST_TIMEOUT)
        });
        // A node that misses this only sends a needless gap notice.
        join_all(calls).await;
    }

    fn handle(&self, from: NodeId, request: Request) -> Result<Response, String> {
        let origin = &self.origin;
        let epoch = self.origin.epoch();
        let is_last = matches!(request, Request::Stopping { .. });
        match request {
            Request::Positions(buckets) => {
                let position = |(bucket, ago)| origin.position(bucket, Duration::from_millis(ago));
                let positions = buckets.into_iter().filter_map(position).collect();
                Ok(Response::Positions { epoch, positions })
            }
            Request::Frames {
                bucket,
                from,
                until,
            } => {
                let frames = origin
                    .retained_frames(bucket, from, until, RESPONSE_BYTES)
                    .iter()
                    .map(|f| ByteBuf::from(f.to_vec()))
                    .collect();
                Ok(Response::Frames { epoch, frames })
            }
            Request::Ends { epoch, ends } | Request::Stopping { epoch, ends } => {
                let command = Command::Ends {
                    from,
                    epoch,
                    ends,
                    is_last,
                };
                let sent = self.follower.try_send(command);
                sent.map(|()| Response::Done)
                    .map_err(|_| "this node is busy".to_owned())
            }
            Request::Topics(namespace) => Ok(Response::Topics(
                self.subscribers.topics(&namespace, TOPICS_MAX),
            )),
        }
    }
}
