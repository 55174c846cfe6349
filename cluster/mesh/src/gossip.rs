//! Best-effort broadcast to the nodes that have joined a topic. Frames are lost under load and may arrive out of
//! order.

use bytes::Bytes;
use libp2p::gossipsub::{IdentTopic, PublishError};
use orama_proto::NodeId;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::Mesh;

/// The length of the frame prefix that serves as its unique message id.
pub const ID_BYTES: usize = 33;
/// The size limit of a frame. gossipsub's limit of 64 KiB includes its envelope.
pub const GOSSIP_FRAME_MAX: usize = 60 << 10;
/// The capacity of the command queue and of the queue of received frames.
const QUEUE_LEN: usize = 256;

/// A command for the swarm's task about gossip.
pub(super) enum GossipCommand {
    Join(String),
    Leave(String),
    /// The reply is false if all send queues were full.
    Publish(String, Vec<u8>, oneshot::Sender<bool>),
}

/// A received frame.
#[derive(Debug)]
pub struct GossipFrame {
    /// The peer that passed the frame on, which need not be the node that published it.
    pub from: NodeId,
    /// The frame.
    pub frame: Bytes,
}

/// The side of the gossip channels that the mesh's handles use.
pub(super) struct GossipHandle {
    commands: mpsc::Sender<GossipCommand>,
    /// The received frames, taken by their one reader.
    received: Mutex<Option<mpsc::Receiver<GossipFrame>>>,
}

/// The side of the gossip channels that the swarm's task uses.
pub(super) struct GossipChannels {
    pub(super) commands: mpsc::Receiver<GossipCommand>,
    pub(super) received: mpsc::Sender<GossipFrame>,
}

pub(super) fn channels() -> (GossipHandle, GossipChannels) {
    let (commands, command_receiver) = mpsc::channel(QUEUE_LEN);
    let (received, frame_receiver) = mpsc::channel(QUEUE_LEN);
    let handle = GossipHandle {
        commands,
        received: Mutex::new(Some(frame_receiver)),
    };
    let swarm_channels = GossipChannels {
        commands: command_receiver,
        received,
    };
    (handle, swarm_channels)
}

impl Mesh {
    /// The received frames; `None` when they were taken already.
    pub fn listen_to_gossip(&self) -> Option<mpsc::Receiver<GossipFrame>> {
        self.shared.gossip.received.lock().take()
    }
    /// Subscribes to a topic.
    pub async fn join_gossip(&self, topic: String) {
        self.gossip(GossipCommand::Join(topic)).await;
    }
    /// Unsubscribes from a topic.
    pub async fn leave_gossip(&self, topic: String) {
        self.gossip(GossipCommand::Leave(topic)).await;
    }
    /// Publishes a frame to the topic's subscribers. Returns false if it was dropped because all send queues are full.
    pub async fn publish_gossip(&self, topic: String, frame: Vec<u8>) -> bool {
        let (reply, response) = oneshot::channel();
        let publish = GossipCommand::Publish(topic, frame, reply);
        self.gossip(publish).await;
        response.await.unwrap_or(true)
    }

    async fn gossip(&self, command: GossipCommand) {
        // This fails only after shutdown, when there are no peers.
        let _ = self.shared.gossip.commands.send(command).await;
    }
}

/// Executes a command in the swarm's task.
pub(super) fn execute(behaviour: &mut libp2p::gossipsub::Behaviour, command: GossipCommand) {
    match command {
        GossipCommand::Join(topic) => {
            if let Err(error) = behaviour.subscribe(&IdentTopic::new(topic)) {
                tracing::warn!(%error, "cannot join a gossip topic");
            }
        }
        GossipCommand::Leave(topic) => {
            behaviour.unsubscribe(&IdentTopic::new(topic));
        }
        GossipCommand::Publish(topic, frame, reply) => {
            let was_queued = match behaviour.publish(IdentTopic::new(topic), frame) {
                // A topic without subscribers is not an error.
                Ok(_) | Err(PublishError::NoPeersSubscribedToTopic) => true,
                // Subscribers request the frames that they miss.
                Err(PublishError::AllQueuesFull(_)) => false,
                Err(error) => {
                    tracing::warn!(%error, "cannot publish a gossip frame");
                    true
                }
            };
            // The caller may have stopped waiting.
            let _ = reply.send(was_queued);
        }
    }
}
